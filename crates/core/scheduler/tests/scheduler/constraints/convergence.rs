//! Checks that random configurations converge, in whichever order the nodes complete their actions.
//!
//! `HEARTH_SEEDS=FROM..TO` selects other seeds.

use super::{NODES, cluster_from_crm, converge, node, owner_of};
use crate::seeds::seeds;
use crate::story::Scenario;
use hearth_cib::{AttributeChange, AttributeOwner, Entry, MigrationStage};
use hearth_crm::Level;
use hearth_scheduler::score::{Occupancy, ScoringEngine};
use hearth_types::{GroupId, Instance, NodeName, ResourceId};
use std::collections::BTreeMap;
use std::fmt::Write;

/// A SplitMix64 generator.
struct Rng(u64);

impl Rng {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) as usize % limit
    }

    fn pick<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[self.below(choices.len())]
    }
}

/// Generates a configuration of `units` resources. Constraints point to earlier units, so they form no cycle.
fn random_config(rng: &mut Rng, nodes: &[&str], units: usize, kinds: &[&str]) -> String {
    let mut crm = format!(
        "property placement-strategy={}\nrsc_defaults resource-stickiness={}\n",
        rng.pick(&["default", "utilization", "minimal", "balanced", "balanced"]),
        rng.pick(&["0", "0", "0", "1", "60"]),
    );

    let share = 2 * units / nodes.len();
    for name in nodes {
        let (cpu, memory) = (share + rng.below(2 * share + 4), share + rng.below(2 * share + 4));
        writeln!(crm, "node {name} utilization cpu={cpu} memory={memory}").unwrap();
    }

    let kinds: Vec<&str> = (0..units).map(|_| rng.pick(kinds)).collect();
    for (unit, kind) in kinds.iter().enumerate() {
        let agent = format!("Dummy utilization cpu={} memory={}", rng.below(4), rng.below(3));
        let meta = format!("interleave={} clone-max={}", rng.pick(&["true", "false"]), rng.pick(&["2", "3", "3"]));
        let priority = rng.pick(&["0", "0", "0", "5"]);
        crm += &match *kind {
            "primitive" => format!("primitive u{unit} {agent} meta priority={priority}\n"),
            "vm" => format!("primitive u{unit} {agent} meta allow-migrate=true\n"),
            "group" => format!("primitive p{unit} {agent}\nprimitive q{unit} Dummy\ngroup u{unit} p{unit} q{unit}\n"),
            _ => format!("primitive p{unit} {agent}\n{kind} u{unit} p{unit} meta {meta}\n"),
        };

        if rng.below(3) == 0 {
            let score = rng.pick(&["10", "50", "100", "-inf"]);
            writeln!(crm, "location l{unit} u{unit} {score}: {}", rng.pick(nodes)).unwrap();
        }

        for number in 0..if unit > 0 { rng.below(3) } else { 0 } {
            let other = rng.below(unit);
            let mut end = |unit: usize, roles: &[&str]| {
                format!("u{unit}{}", if kinds[unit] == "ms" { rng.pick(roles) } else { "" })
            };
            let (first, then) = (end(other, &[":start", ":promote"]), format!("u{unit}:start"));
            let roles = ["", "", ":Promoted", ":Promoted", ":Unpromoted"];
            let (dependent, primary) = (end(unit, &roles), end(other, &roles));
            crm += &match rng.pick(&["inf", "-inf", "100", "-100", "-100", "-5", "Mandatory", "Optional"]) {
                kind @ ("Mandatory" | "Optional") => format!("order o{unit}-{number} {kind}: {first} {then}\n"),
                score => format!("colocation c{unit}-{number} {score}: {dependent} {primary}\n"),
            };
        }
    }
    crm
}

/// Sets or deletes a promotion score, as the agent of an instance does.
fn set_promotion_score(scenario: &mut Scenario, resource: &str, host: &NodeName, value: Option<String>) {
    let name = format!("master-{resource}");
    if scenario.cluster_state.attribute(host, &name) != value.as_deref() {
        let incarnation = scenario.cluster_state.nodes[host].incarnation;
        let number = scenario.cluster_state.attributes.last_update_number(host, incarnation) + 1;
        let changes = vec![AttributeChange { owner: AttributeOwner::Transient(host.clone()), name, value }];
        scenario.commit(Entry::Attributes { node: host.clone(), incarnation, number, changes });
    }
}

/// Returns the actions in progress, each with the report that ends it.
fn pending_actions(scenario: &Scenario) -> Vec<(ResourceId, NodeName, &'static str)> {
    let state = &scenario.cluster_state;
    let report = |(id, host): &(ResourceId, NodeName)| {
        let kind = match state.migrations.get(id).map(|migration| (migration.stage, migration.from == *host)) {
            Some((MigrationStage::Sending, true)) => "sent",
            Some(
                (MigrationStage::Sending | MigrationStage::StoppingSource, false) | (MigrationStage::Receiving, true),
            ) => return None,
            _ if state.assignment_for(id, host).is_none() => "stopped",
            _ if state.is_started(id, host) => return None,
            _ => "started",
        };
        Some((id.clone(), host.clone(), kind))
    };
    state.may_be_active.keys().filter_map(report).collect()
}

/// Completes one action. An instance of a promotable clone sets its score when it starts, and deletes it when it stops.
fn complete_action(scenario: &mut Scenario, seed: u64, (id, host, kind): &(ResourceId, NodeName, &str)) {
    let (name, instance) = Instance::split(id.as_str());
    let is_role = instance.is_promoted();
    if !is_role && scenario.cluster_state.model.resource(&format!("{name}:promoted").into()).is_some() {
        let hash = name.bytes().chain(host.as_str().bytes()).fold(seed, |hash, byte| hash * 31 + u64::from(byte));
        let score = Rng(hash).pick(&["10", "10", "100", "1000"]);
        set_promotion_score(scenario, name, host, (*kind == "started").then(|| score.into()));
    }
    scenario.apply(&format!("report {host} {id} {kind}"));
}

/// Plans and completes actions in random order until nothing is left to do. Returns how often each group had to leave a node.
fn run_until_settled(scenario: &mut Scenario, rng: &mut Rng, seed: u64) -> Result<BTreeMap<GroupId, usize>, String> {
    let (mut moves, mut log) = (BTreeMap::new(), String::new());
    for _ in 0..200 {
        let all = || scenario.cluster_state.model.groups.iter().map(|group| group.id.clone()).collect();
        let affected = scenario.planner.advance(&scenario.cluster_state, &scenario.view).unwrap_or_else(all);
        let actions = scenario.planner.plan_for(&affected);
        for action in &actions {
            if let Entry::Unassign { group, .. } | Entry::Migrate { group, .. } = &action.entry {
                *moves.entry(group.clone()).or_default() += 1;
                write!(log, "{group} leaves {}; ", owner_of(scenario, group.as_str())).unwrap();
            }
            scenario.commit(action.entry.clone());
        }

        let pending = pending_actions(scenario);
        if actions.is_empty() && pending.is_empty() {
            let again = hearth_scheduler::plan(&scenario.cluster_state, &scenario.view).actions;
            return if again.is_empty() { Ok(moves) } else { Err(format!("a new DC would plan {again:?}")) };
        }
        if moves.values().any(|count| *count > 8) {
            break;
        }
        for action in pending.iter().filter(|_| rng.below(2) == 0) {
            complete_action(scenario, seed, action);
        }
    }

    Err(format!("the plan does not converge: {log}"))
}

/// Starts a random cluster, loses a node, lets it return, fails a start and moves a resource.
fn run_seed(seed: u64, kinds: &[&str], max_moves: usize) -> Result<(), String> {
    let rng = &mut Rng(seed);
    let units = 2 + rng.below(5);
    let crm = random_config(rng, &NODES, units, kinds);
    let mut scenario = cluster_from_crm(&crm);

    let (lost, other) = (rng.pick(&["b", "c"]), rng.pick(&NODES));
    let unit = scenario.cluster_state.model.groups[rng.below(units)].clone();
    let events = [
        vec![],
        vec![format!("alive a {}", if lost == "b" { "c" } else { "b" }), format!("lost {lost}")],
        vec![format!("join {lost}")],
        vec![format!("report {other} {} start-failed no", unit.resources[0].id)],
        vec!["clear".into(), format!("takeover {} {other}", unit.id)],
    ];

    for event in events {
        for line in &event {
            scenario.try_apply(line);
            if line.starts_with("lost") {
                let (generation, up_to_index) =
                    (scenario.cluster_state.nodes[&node(lost)].generation, scenario.cluster_state.applied);
                scenario.commit(Entry::Fenced {
                    node: node(lost),
                    generation,
                    confirmation: "off".into(),
                    up_to_index,
                    request: None,
                });
            }
        }

        let context = |error: String| format!("seed {seed}, after {event:?}: {error}\n{crm}");
        let moves = run_until_settled(&mut scenario, rng, seed).map_err(context)?;
        if moves.values().any(|count| *count > max_moves) {
            return Err(context(format!("needless moves: {moves:?}")));
        }
    }
    Ok(())
}

fn assert_no_failures(failures: impl Iterator<Item = String>) {
    let mut failures: Vec<String> = failures.collect();
    failures.sort_by_key(String::len);
    assert!(failures.is_empty(), "{} seeds fail:\n{}", failures.len(), failures[..failures.len().min(4)].join("\n"));
}

/// Harm: a group that has been stopped for a move is sent back, and the planner loops.
#[test]
fn one_event_moves_each_group_at_most_once() {
    assert_no_failures(
        seeds(0..150).filter_map(|seed| run_seed(seed, &["primitive", "vm", "group", "clone"], 1).err()),
    );
}

/// The planner cannot foresee promotion scores, so each score that appears may move a group again.
#[test]
fn promotable_clones_converge() {
    // These fixed seeds are regression cases. In the first four, an instance's promotion score would move that instance
    // off its node. In the next two, the score would move a predecessor. In 5088, incomplete scores would move a group
    // repeatedly, and in 5687 an interleaved clone avoids another clone.
    let seeds = [1762, 1916, 2066, 2181, 6401, 6637, 5088, 5687].into_iter().chain(seeds(0..150));
    assert_no_failures(seeds.filter_map(|seed| run_seed(seed, &["primitive", "group", "clone", "ms", "ms"], 4).err()));
}

#[test]
fn placing_a_large_cluster_again_changes_nothing() {
    let nodes = ["a", "b", "c", "d", "e", "f"];
    let check = |seed: u64| {
        let crm = random_config(&mut Rng(seed), &nodes, 30, &["primitive", "primitive", "primitive", "group", "clone"]);
        let (model, diagnostics) = hearth_crm::read(&crm);
        assert!(diagnostics.iter().all(|diagnostic| diagnostic.level != Level::Error), "{diagnostics:?}");
        let place = |positions: &[Occupancy], online: usize| {
            let mut engine = ScoringEngine::new(&model, nodes.map(String::from).to_vec());
            engine.set_positions(positions);
            (0..online).for_each(|node| engine.set_online(node));
            let placements = engine.place_stable().into_iter();
            placements
                .map(|placement| Occupancy { nodes: placement.nodes, promoted: placement.promoted })
                .collect::<Vec<_>>()
        };

        let first = place(&[], 6);
        let second = place(&first, 5);
        (place(&first, 6) != first || place(&second, 5) != second).then(|| format!("seed {seed}"))
    };
    assert_no_failures(seeds(0..30).filter_map(check));
}

/// Harm: a healthy virtual machine is stopped to balance the load, and then started on the same node.
#[test]
fn balanced_placement_moves_only_the_resources_of_the_leaving_node() {
    let definitions = |name| format!("node {name} utilization cpu=4\nprimitive on-{name} Dummy utilization cpu=1\n");
    let mut scenario = cluster_from_crm(&(NODES.map(definitions).concat() + "property placement-strategy=balanced"));
    converge(&mut scenario);
    scenario.apply("leaving a");
    assert_eq!(converge(&mut scenario), ["stop on-a", "start on-a on b"]);
}
