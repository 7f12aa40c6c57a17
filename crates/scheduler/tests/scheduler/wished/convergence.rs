//! Random configurations come to rest, in whichever order the nodes complete their actions.
//!
//! `HEARTH_SEEDS=FROM..TO` selects other seeds.

use super::{NODES, at, cluster, node, rest};
use crate::seeds::seeds;
use crate::story::Story;
use hearth_cib::{AttributeChange, Entry, Holder, Stage};
use hearth_crm::Level;
use hearth_scheduler::score::{Position, Present};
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

/// Draws a configuration of `units` resources. Constraints point to earlier units, so they form no cycle.
fn draw(rng: &mut Rng, nodes: &[&str], units: usize, kinds: &[&str]) -> String {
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
        let needs = format!("Dummy utilization cpu={} memory={}", rng.below(4), rng.below(3));
        let meta = format!("interleave={} clone-max={}", rng.pick(&["true", "false"]), rng.pick(&["2", "3", "3"]));
        let priority = rng.pick(&["0", "0", "0", "5"]);
        crm += &match *kind {
            "primitive" => format!("primitive u{unit} {needs} meta priority={priority}\n"),
            "vm" => format!("primitive u{unit} {needs} meta allow-migrate=true\n"),
            "group" => format!("primitive p{unit} {needs}\nprimitive q{unit} Dummy\ngroup u{unit} p{unit} q{unit}\n"),
            _ => format!("primitive p{unit} {needs}\n{kind} u{unit} p{unit} meta {meta}\n"),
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
            let (follower, leader) = (end(unit, &roles), end(other, &roles));
            crm += &match rng.pick(&["inf", "-inf", "100", "-100", "-100", "-5", "Mandatory", "Optional"]) {
                kind @ ("Mandatory" | "Optional") => format!("order o{unit}-{number} {kind}: {first} {then}\n"),
                score => format!("colocation c{unit}-{number} {score}: {follower} {leader}\n"),
            };
        }
    }
    crm
}

/// Sets or deletes a promotion score, as the agent of an instance does.
fn set_score(story: &mut Story, resource: &str, on: &NodeName, value: Option<String>) {
    let name = format!("master-{resource}");
    if story.record.attribute(on, &name) != value.as_deref() {
        let incarnation = story.record.nodes[on].incarnation;
        let number = story.record.attributes.said_by(on, incarnation) + 1;
        let changes = vec![AttributeChange { of: Holder::Run(on.clone()), name, value }];
        story.decide(Entry::Attributes { node: on.clone(), incarnation, number, changes });
    }
}

/// Returns the actions in progress, each with the report that ends it.
fn pending(story: &Story) -> Vec<(ResourceId, NodeName, &'static str)> {
    let record = &story.record;
    let report = |(id, on): &(ResourceId, NodeName)| {
        let what = match record.migrations.get(id).map(|it| (it.stage, it.from == *on)) {
            Some((Stage::Sending, true)) => "sent",
            Some((Stage::Sending | Stage::Ending, false) | (Stage::Taking, true)) => return None,
            _ if record.wants(id, on).is_none() => "stopped",
            _ if record.is_started(id, on) => return None,
            _ => "started",
        };
        Some((id.clone(), on.clone(), what))
    };
    record.may_be_active.keys().filter_map(report).collect()
}

/// Completes one action. An instance of a promotable clone sets its score when it starts, and deletes it when it stops.
fn complete(story: &mut Story, seed: u64, (id, on, what): &(ResourceId, NodeName, &str)) {
    let (name, instance) = Instance::split(id.as_str());
    let is_role = instance.is_promoted();
    if !is_role && story.record.model.resource(&format!("{name}:promoted").into()).is_some() {
        let hash = name.bytes().chain(on.as_str().bytes()).fold(seed, |hash, byte| hash * 31 + u64::from(byte));
        let score = Rng(hash).pick(&["10", "10", "100", "1000"]);
        set_score(story, name, on, (*what == "started").then(|| score.into()));
    }
    story.tell(&format!("report {on} {id} {what}"));
}

/// Plans and completes actions in random order until nothing is left to do. Returns how often each group had to leave a node.
fn run(story: &mut Story, rng: &mut Rng, seed: u64) -> Result<BTreeMap<GroupId, usize>, String> {
    let (mut moves, mut log) = (BTreeMap::new(), String::new());
    for _ in 0..200 {
        let all = || story.record.model.groups.iter().map(|group| group.id.clone()).collect();
        let concerned = story.course.follow(&story.record, &story.view).unwrap_or_else(all);
        let actions = story.course.plan_for(&concerned);
        for action in &actions {
            if let Entry::Unassign { group, .. } | Entry::Migrate { group, .. } = &action.entry {
                *moves.entry(group.clone()).or_default() += 1;
                write!(log, "{group} leaves {}; ", at(story, group.as_str())).unwrap();
            }
            story.decide(action.entry.clone());
        }
        let pending = pending(story);
        if actions.is_empty() && pending.is_empty() {
            let again = hearth_scheduler::plan(&story.record, &story.view).actions;
            return if again.is_empty() { Ok(moves) } else { Err(format!("a new DC would plan {again:?}")) };
        }
        if moves.values().any(|count| *count > 8) {
            break;
        }
        for action in pending.iter().filter(|_| rng.below(2) == 0) {
            complete(story, seed, action);
        }
    }
    Err(format!("it does not come to rest: {log}"))
}

/// Starts a random cluster, loses a node, lets it return, fails a start and moves a resource.
fn play(seed: u64, kinds: &[&str], moves_max: usize) -> Result<(), String> {
    let rng = &mut Rng(seed);
    let units = 2 + rng.below(5);
    let crm = draw(rng, &NODES, units, kinds);
    let mut story = cluster(&crm);
    let (lost, other) = (rng.pick(&["b", "c"]), rng.pick(&NODES));
    let unit = story.record.model.groups[rng.below(units)].clone();
    let events = [
        vec![],
        vec![format!("alive a {}", if lost == "b" { "c" } else { "b" }), format!("lost {lost}")],
        vec![format!("join {lost}")],
        vec![format!("report {other} {} start-failed no", unit.resources[0].id)],
        vec!["clear".into(), format!("takeover {} {other}", unit.id)],
    ];
    for event in events {
        for fact in &event {
            story.try_tell(fact);
            if fact.starts_with("lost") {
                let (admission, upto) = (story.record.nodes[&node(lost)].admission, story.record.applied);
                story.decide(Entry::Fenced { node: node(lost), admission, how: "off".into(), upto, request: None });
            }
        }
        let context = |error: String| format!("seed {seed}, after {event:?}: {error}\n{crm}");
        let moves = run(&mut story, rng, seed).map_err(context)?;
        if moves.values().any(|count| *count > moves_max) {
            return Err(context(format!("needless moves: {moves:?}")));
        }
    }
    Ok(())
}

fn assert_all(failures: impl Iterator<Item = String>) {
    let mut failures: Vec<String> = failures.collect();
    failures.sort_by_key(String::len);
    assert!(failures.is_empty(), "{} seeds fail:\n{}", failures.len(), failures[..failures.len().min(4)].join("\n"));
}

/// Harm: a group that has been stopped for a move is sent back, and the planner loops.
#[test]
fn one_event_moves_each_group_at_most_once() {
    assert_all(seeds(0..150).filter_map(|seed| play(seed, &["primitive", "vm", "group", "clone"], 1).err()));
}

/// The planner cannot foresee promotion scores, so each score that appears may move a group again.
#[test]
fn promotable_clones_come_to_rest() {
    // In the first four, the rules let the score of an instance drive it from its node. In the others, it moves a predecessor.
    let seeds = [1762, 1916, 2066, 2181, 6401, 6637].into_iter().chain(seeds(0..150));
    assert_all(seeds.filter_map(|seed| play(seed, &["primitive", "group", "clone", "ms", "ms"], 4).err()));
}

#[test]
fn placing_a_large_cluster_again_changes_nothing() {
    let nodes = ["a", "b", "c", "d", "e", "f"];
    let check = |seed: u64| {
        let crm = draw(&mut Rng(seed), &nodes, 30, &["primitive", "primitive", "primitive", "group", "clone"]);
        let (model, complaints) = hearth_crm::read(&crm);
        assert!(complaints.iter().all(|it| it.level != Level::Error), "{complaints:?}");
        let place = |positions: &[Position], online: usize| {
            let mut present = Present::new(&model, nodes.map(String::from).to_vec());
            present.set_positions(positions);
            (0..online).for_each(|node| present.open(node));
            let places = present.place_at_rest().into_iter();
            places.map(|place| Position { nodes: place.nodes, promoted: place.promoted }).collect::<Vec<_>>()
        };
        let first = place(&[], 6);
        let second = place(&first, 5);
        (place(&first, 6) != first || place(&second, 5) != second).then(|| format!("seed {seed}"))
    };
    assert_all(seeds(0..30).filter_map(check));
}

/// Harm: a healthy virtual machine is stopped to balance the load, and then started on the same node.
#[test]
fn a_balanced_cluster_moves_only_what_a_leaving_node_ran() {
    let each = |name| format!("node {name} utilization cpu=4\nprimitive on-{name} Dummy utilization cpu=1\n");
    let mut story = cluster(&(NODES.map(each).concat() + "property placement-strategy=balanced"));
    rest(&mut story);
    story.tell("leaving a");
    assert_eq!(rest(&mut story), ["stop on-a", "start on-a on b"]);
}
