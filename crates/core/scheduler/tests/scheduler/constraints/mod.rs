//! Tests the groups of resources.crm: where they are placed, in which order they act, and that every plan converges.

mod convergence;
mod failures;
mod overrides;
mod sequences;

use crate::story::{Scenario, format_plan};
use hearth_cib::{AttributeChange, AttributeOwner, Entry, ResourceState};
use hearth_model::{Model, Rules};
use hearth_types::{
    AgentClass, CloneOptions, GroupId, GroupSpec, Instance, NodeName, OnStopFail, OpTimeouts, ResourceId, ResourceKind,
    ResourceSpec,
};
use proptest::prelude::*;
use std::collections::BTreeSet;

const NODES: [&str; 3] = ["a", "b", "c"];

fn node(name: &str) -> NodeName {
    NodeName::from(name)
}

fn resource_spec(id: &str) -> ResourceSpec {
    ResourceSpec {
        id: ResourceId::from(id),
        class: AgentClass::Heartbeat,
        agent: "ocf:heartbeat:any".into(),
        args: Vec::new(),
        kind: ResourceKind::Script,
        exclusive_objects: BTreeSet::from([id.to_owned()]),
        timeouts: OpTimeouts::default(),
        monitor: None,
        on_stop_fail: OnStopFail::Block,
        probe_before_add: true,
        is_declared_data: false,
    }
}

/// Builds the groups as the configuration parser does: one clone instance for each node, and one promoted role for each
/// allowed promotion.
fn groups_from_model(model: &Model) -> Vec<GroupSpec> {
    let mut groups = Vec::new();
    for unit in &model.units {
        let (id, names) = (&unit.id().text, || unit.members.iter().map(|member| &member.id.text));
        if unit.clone.is_none() {
            let resources = names().map(|name| resource_spec(name)).collect();
            groups.push(GroupSpec { id: GroupId::from(id.as_str()), preferred_nodes: Vec::new(), resources });
            continue;
        }

        for host in NODES {
            let resources = names()
                .map(|name| resource_spec(name).to_instance(Instance::OnNode(host), 0, &CloneOptions::default()))
                .collect();
            let preferred_nodes = vec![node(host), node("nobody")];
            groups.push(GroupSpec { id: Instance::OnNode(host).id(id), preferred_nodes, resources });
        }

        let meta = unit.meta(&model.defaults);
        let roles = if meta.promotable == Some(true) { meta.promoted_max.unwrap_or(1) as usize } else { 0 };
        for number in 0..roles {
            let resources = names()
                .map(|name| resource_spec(name).to_instance(Instance::Promoted(number), 0, &CloneOptions::default()))
                .collect();
            groups.push(GroupSpec { id: Instance::Promoted(number).id(id), preferred_nodes: Vec::new(), resources });
        }
    }
    groups
}

/// Returns a cluster of three nodes that have joined, with nothing running yet.
fn cluster_from_crm(crm: &str) -> Scenario {
    let (model, diagnostics) = hearth_crm::read(crm);
    assert!(diagnostics.is_empty(), "{diagnostics:?}");

    let mut scenario = Scenario::default();
    scenario.apply("nodes a b c");
    scenario.apply("reload");
    let configured = hearth_types::ResourceModel { groups: groups_from_model(&model), ..Default::default() };
    let nodes = NODES.map(node).to_vec();
    scenario.commit(Entry::Configure { model: configured, digest: 2, nodes });

    scenario.view.model.graph = hearth_model::graph::Graph::compile(&model);
    scenario.view.model.rules = Rules::new(model, 1);
    scenario.apply("join a b c");
    scenario
}

/// Applies an event if the cluster state accepts it. A node that joins then reports the state of every resource.
fn apply_event(scenario: &mut Scenario, event: &str) -> bool {
    let accepted = scenario.try_apply(event);
    if let Some(name) = event.strip_prefix("join ").filter(|_| accepted) {
        let ids: Vec<ResourceId> = scenario.cluster_state.model.resources().map(|(_, spec)| spec.id.clone()).collect();
        for id in ids {
            let is_active = scenario.cluster_state.active_flag(&id, &node(name)).is_some();
            scenario.apply(&format!("report {name} {id} {}", if is_active { "running" } else { "stopped" }));
        }
    }
    accepted
}

/// Computes and commits one plan, which the cluster state must accept. Returns a description of each action.
fn plan_once(scenario: &mut Scenario) -> Vec<String> {
    let planned = scenario.plan();
    let mut actions = Vec::new();
    for action in &planned.actions {
        match &action.entry {
            Entry::Assign { group, node, .. } => actions.push(format!("start {group} on {node}")),
            Entry::Migrate { group, node, .. } => actions.push(format!("move {group} to {node}")),
            Entry::Unassign { group, .. } => actions.push(format!("stop {group}")),
            Entry::Limit { group, first_excluded: Some(from), .. } => {
                actions.push(format!("limit {group} from {from}"))
            }
            _ => {}
        }
        scenario.commit(action.entry.clone());
    }
    actions
}

/// Plans and completes the operations until no action is left. Returns one line of actions for each step.
fn converge(scenario: &mut Scenario) -> Vec<String> {
    let mut all = Vec::new();
    for _ in 0..30 {
        let actions = plan_once(scenario);
        let before = scenario.cluster_state.clone();
        scenario.apply("settle");
        if actions.is_empty()
            && before.states == scenario.cluster_state.states
            && before.may_be_active == scenario.cluster_state.may_be_active
        {
            return all;
        }
        if !actions.is_empty() {
            all.push(actions.join(", "));
        }
    }
    panic!("the plan does not converge:\n{}", format_plan(&scenario.plan(), &scenario.cluster_state));
}

fn owner_of(scenario: &Scenario, group: &str) -> String {
    let assignment = scenario.cluster_state.assignments.get(&GroupId::from(group));
    assignment.map_or("-".to_owned(), |assignment| assignment.node.to_string())
}

const SHOP_CRM: &str = "
primitive disk ocf:heartbeat:Filesystem
primitive db ocf:heartbeat:pgsql
primitive vip ocf:heartbeat:IPaddr2
primitive web ocf:heartbeat:apache
group data disk db
location data-on-b data 100: b
colocation vip-with-data inf: vip data
colocation web-elsewhere -inf: web data
order data-first Mandatory: data vip
order vip-first Mandatory: vip web
";

#[test]
fn colocated_resources_move_together_and_start_in_order() {
    let mut scenario = cluster_from_crm(SHOP_CRM);
    assert_eq!(converge(&mut scenario), ["start data on b", "start vip on b", "start web on a"]);
    scenario.apply("leaving b");
    let steps = converge(&mut scenario);
    // Dependents stop before their predecessors, and start after them.
    assert_eq!(steps, ["stop web", "stop vip", "stop data", "start data on a", "start vip on a", "start web on c"]);
}

#[test]
fn resources_of_a_lost_node_move_only_after_fencing() {
    let mut scenario = cluster_from_crm(SHOP_CRM);
    converge(&mut scenario);
    scenario.apply("alive a c");
    // Nothing moves until the loss is committed.
    assert!(converge(&mut scenario).is_empty());
    scenario.apply("lost b");
    // The resources of the lost node may still be running there, and no score overrides that (R-TAKE-3).
    assert_eq!(converge(&mut scenario), ["limit web from web"]);
    let generation = scenario.cluster_state.nodes[&node("b")].generation;
    let (method, up_to_index) = ("its power is off".to_owned(), scenario.cluster_state.applied);
    scenario.commit(Entry::Fenced { node: node("b"), generation, confirmation: method, up_to_index, request: None });
    assert_eq!(converge(&mut scenario), ["stop web, start data on a", "start vip on a", "start web on c"]);
}

/// Harm: the new instance of a lost resource starts under a dependent that still uses the old one.
#[test]
fn a_replacement_starts_only_after_the_dependents_have_stopped() {
    let crm = "primitive disk Dummy\nprimitive app Dummy\nlocation l disk 100: b\nlocation m app 100: c\n\
               order o Mandatory: disk app";
    let mut scenario = cluster_from_crm(crm);
    converge(&mut scenario);
    scenario.apply("leaving b");
    scenario.commit(Entry::Unassign { group: "disk".into(), reason: "test".into() });
    scenario.apply("report b disk stopped");
    assert_eq!(converge(&mut scenario), ["limit app from app", "start disk on a", "start app on c"]);
}

/// Replaces the DC's resources.crm, without changing the cluster state.
fn set_model(scenario: &mut Scenario, crm: &str) {
    let (model, _) = hearth_crm::read(crm);
    scenario.view.model.graph = hearth_model::graph::Graph::compile(&model);
    scenario.view.model.rules = Rules::new(model, 3);
}

/// Harm: one instance is assigned and unassigned hundreds of times a second, and never runs.
#[test]
fn a_cloned_group_that_prefers_one_node_runs_on_all() {
    let mut scenario = cluster_from_crm(
        "primitive lock Dummy\nprimitive disk Dummy\ngroup base lock disk\nclone all base\nlocation l all 200: c",
    );
    assert_eq!(converge(&mut scenario), ["start all@a on a, start all@b on b, start all@c on c"]);
}

#[test]
fn an_asymmetrical_order_does_not_stop_the_dependent_when_the_predecessor_moves() {
    let crm = "primitive disk Dummy\nprimitive app Dummy\nlocation l disk 100: b\nlocation m app 100: c\n\
               order o Mandatory: disk app symmetrical=false";
    let mut scenario = cluster_from_crm(crm);
    assert_eq!(converge(&mut scenario), ["start disk on b", "start app on c"]);
    scenario.apply("leaving b");
    assert_eq!(converge(&mut scenario), ["stop disk", "start disk on a"]);
}

/// Harm: a setting that is meant to wait until management resumes stops the dependents at once.
#[test]
fn target_role_of_an_unmanaged_resource_does_not_stop_its_dependents() {
    let crm = |meta: &str| format!("primitive disk Dummy {meta}\nprimitive app Dummy\norder o Mandatory: disk app");
    let mut scenario = cluster_from_crm(&crm(""));
    converge(&mut scenario);
    set_model(&mut scenario, &crm("meta is-managed=false target-role=Stopped"));
    assert!(converge(&mut scenario).is_empty());
    set_model(&mut scenario, &crm("meta target-role=Stopped"));
    assert_eq!(converge(&mut scenario), ["stop app", "stop disk"]);
}

/// Harm: another node is reloaded before the DC, and a new resource starts where its constraints forbid it.
#[test]
fn a_resource_waits_until_the_dc_knows_its_constraints() {
    let (old, new) =
        ("primitive disk Dummy\nlocation l disk 100: c\n", "primitive app Dummy\ncolocation c inf: app disk");
    let mut scenario = cluster_from_crm(&[old, new].concat());
    set_model(&mut scenario, old);
    assert_eq!(converge(&mut scenario), ["start disk on c"]);
    set_model(&mut scenario, &[old, new].concat());
    assert_eq!(converge(&mut scenario), ["start app on c"]);
}

#[test]
fn an_ordered_clone_starts_one_instance_at_a_time() {
    let mut scenario = cluster_from_crm("primitive db Dummy\nclone dbs db meta ordered=true");
    assert_eq!(converge(&mut scenario), ["start dbs@a on a", "start dbs@b on b", "start dbs@c on c"]);
}

#[test]
fn an_unmanaged_resource_is_not_started_and_stays_where_it_is_found() {
    let mut scenario = cluster_from_crm("primitive db Dummy meta is-managed=false\nlocation l db 100: a");
    assert!(converge(&mut scenario).is_empty());
    scenario.apply("report c db running");
    assert_eq!(converge(&mut scenario), ["start db on c"]);
    scenario.apply("leaving c");
    assert_eq!(converge(&mut scenario), ["stop db"]);
}

#[test]
fn a_failed_start_moves_all_colocated_resources() {
    let mut scenario = cluster_from_crm(SHOP_CRM);
    plan_once(&mut scenario);
    scenario.apply("report b disk start-failed no such device");
    converge(&mut scenario);
    assert!(
        owner_of(&scenario, "data") != "b" && owner_of(&scenario, "data") == owner_of(&scenario, "vip"),
        "{}",
        owner_of(&scenario, "data")
    );
}

#[test]
fn operator_move_overrides_placement_scores() {
    let mut scenario = cluster_from_crm(SHOP_CRM);
    converge(&mut scenario);
    scenario.apply("takeover data a");
    converge(&mut scenario);
    assert_eq!((owner_of(&scenario, "data"), owner_of(&scenario, "vip")), ("a".to_owned(), "a".to_owned()));
    scenario.apply("clear");
    converge(&mut scenario);
    assert_eq!(owner_of(&scenario, "data"), "b");
}

const VM_CRM: &str = "
primitive vm ocf:heartbeat:VirtualDomain meta allow-migrate=true
primitive agent ocf:heartbeat:anything
primitive log ocf:heartbeat:anything
colocation agent-with-vm inf: agent vm
colocation log-elsewhere -inf: log vm
order vm-first Mandatory: vm agent
order vm-before-log Mandatory: vm log
";

/// Checks that a live migration does not stop the dependents that run on other nodes (R-TAKE-11).
#[test]
fn live_migration_keeps_remote_dependents_running() {
    let mut scenario = cluster_from_crm(VM_CRM);
    converge(&mut scenario);
    let (from, log) = (owner_of(&scenario, "vm"), owner_of(&scenario, "log"));
    let to = NODES.into_iter().find(|node| *node != from && *node != log).unwrap();
    scenario.apply(&format!("takeover vm {to}"));
    let steps = converge(&mut scenario);
    // A dependent on the same node stops before the migration, and starts on the destination.
    assert_eq!(steps, ["stop agent", &format!("move vm to {to}"), &format!("start agent on {to}")]);
    assert_eq!(owner_of(&scenario, "log"), log);
}

/// The disk can be active on only one node at a time, so the same applies to the virtual machine that needs it.
#[test]
fn a_vm_does_not_migrate_live_when_its_disk_must_move() {
    let disk =
        "primitive disk ocf:heartbeat:Filesystem\ncolocation vm-on-disk inf: vm disk\norder disk-first inf: disk vm\n";
    let mut scenario = cluster_from_crm(&format!("{VM_CRM}{disk}"));
    converge(&mut scenario);
    let (from, log) = (owner_of(&scenario, "vm"), owner_of(&scenario, "log"));
    let to = NODES.into_iter().find(|node| *node != from && *node != log).unwrap();
    scenario.apply(&format!("takeover disk {to}"));
    let steps = converge(&mut scenario);
    assert!(steps.iter().all(|step| !step.contains("move")), "{steps:?}");
    assert_eq!((owner_of(&scenario, "vm"), owner_of(&scenario, "disk")), (to.to_owned(), to.to_owned()));
}

const CACHE_CRM: &str = "
primitive cache ocf:heartbeat:redis
primitive vip ocf:heartbeat:IPaddr2
ms caches cache meta promoted-max=1 notify=true
location rather-b caches role=Promoted 50: b
location anywhere caches rule role=Promoted 1: defined #uname
colocation vip-with-promoted inf: vip caches:Promoted
order promoted-first Mandatory: caches:promote vip:start
";

#[test]
fn clone_instances_run_on_all_nodes_and_one_is_promoted() {
    let mut scenario = cluster_from_crm(CACHE_CRM);
    let steps = converge(&mut scenario);
    let instances = "start caches@a on a, start caches@b on b, start caches@c on c";
    assert_eq!(steps, [instances, "start caches:promoted on b", "start vip on b"]);
    scenario.apply("takeover caches:promoted c");
    let steps = converge(&mut scenario);
    assert_eq!(steps, ["stop vip", "stop caches:promoted", "start caches:promoted on c", "start vip on c"]);
    // An instance is demoted before it stops.
    scenario.apply("leaving c");
    let steps = converge(&mut scenario);
    let expected = ["stop vip", "stop caches:promoted", "stop caches@c, start caches:promoted on b", "start vip on b"];
    assert_eq!(steps, expected);
}

/// Harm: the MariaDB agent gives a score only to the primary, so an operator cannot switch over.
#[test]
fn an_instance_without_a_score_is_promoted_on_request() {
    let mut scenario = cluster_from_crm("primitive db ocf:heartbeat:mariadb\nms dbs db\n");
    converge(&mut scenario);
    assert_eq!(owner_of(&scenario, "dbs:promoted"), "-");
    let (a, name, value) = (node("a"), "master-db".to_owned(), Some("100".to_owned()));
    let incarnation = scenario.cluster_state.nodes[&a].incarnation;
    let changes = vec![AttributeChange { owner: AttributeOwner::Transient(a.clone()), name, value }];
    scenario.commit(Entry::Attributes { node: a, incarnation, number: 1, changes });
    converge(&mut scenario);
    assert_eq!(owner_of(&scenario, "dbs:promoted"), "a");
    scenario.apply("takeover dbs:promoted b");
    converge(&mut scenario);
    assert_eq!(owner_of(&scenario, "dbs:promoted"), "b");
}

/// Harm: after an import, no standby knows that it was the primary. Or the file's score outlives the agent's verdict,
/// and an outdated instance is promoted.
#[test]
fn a_score_in_the_file_counts_until_the_agent_withdraws_it() {
    let mut scenario = cluster_from_crm(
        "node a attributes master-db=1000\nnode b attributes master-db=1001\nprimitive db pgsqlms\nms dbs db\n",
    );
    converge(&mut scenario);
    assert_eq!(owner_of(&scenario, "dbs:promoted"), "b");

    let (b, name, value) = (node("b"), "master-db".to_owned(), Some(String::new()));
    let incarnation = scenario.cluster_state.nodes[&b].incarnation;
    let changes = vec![AttributeChange { owner: AttributeOwner::Node(b.clone()), name, value }];
    scenario.commit(Entry::Attributes { node: b, incarnation, number: 1, changes });
    converge(&mut scenario);
    assert_eq!(owner_of(&scenario, "dbs:promoted"), "a");
}

/// Harm: replicas reach their primary through the address that is colocated with it. If the address stops first, they
/// miss its last transactions, and none of them can be promoted.
#[test]
fn an_explicit_stop_order_overrides_the_reverse_start_order() {
    let mut scenario = cluster_from_crm(
        "primitive db ocf:heartbeat:pgsqlms\nms dbs db\nprimitive vip ocf:heartbeat:IPaddr2\n\
         location anywhere dbs rule role=Promoted 1: defined #uname\ncolocation with inf: vip dbs:Promoted\n\
         order up Mandatory: dbs:promote vip:start symmetrical=false\n\
         order down Mandatory: dbs:demote vip:stop symmetrical=false\n",
    );
    converge(&mut scenario);
    let (from, to) = (owner_of(&scenario, "vip"), if owner_of(&scenario, "vip") == "c" { "b" } else { "c" });
    scenario.apply(&format!("takeover dbs:promoted {to}"));
    let steps = converge(&mut scenario);
    assert_eq!(steps[0], "stop dbs:promoted", "{steps:?}");
    assert!(steps[1].contains("stop vip"), "{steps:?}");
    assert_eq!(
        (owner_of(&scenario, "vip"), owner_of(&scenario, "dbs:promoted")),
        (to.to_owned(), to.to_owned()),
        "from {from}"
    );
}

/// Harm: each of thousands of reports makes the DC recompute the whole placement.
#[test]
fn resource_report_replans_only_groups_ordered_next_to_it() {
    let chains = |number: usize| {
        let chain = |i| format!("primitive a{i} Dummy\nprimitive b{i} Dummy\norder o{i} inf: a{i} b{i}\n");
        (0..number).map(chain).collect::<String>()
    };
    let mut scenario = cluster_from_crm(&chains(40));
    converge(&mut scenario);
    scenario.planner.advance(&scenario.cluster_state, &scenario.view);
    assert_eq!(scenario.planner.advance(&scenario.cluster_state, &scenario.view), Some(BTreeSet::new()));
    let host = owner_of(&scenario, "a7");
    scenario.apply(&format!("report {host} a7 monitor-failed no"));
    let affected =
        scenario.planner.advance(&scenario.cluster_state, &scenario.view).expect("only some groups are affected");
    assert_eq!(affected, BTreeSet::from([GroupId::from("a7"), GroupId::from("b7")]));
}

const EVENTS: [&str; 30] = [
    "join a",
    "join b",
    "join c",
    "lost a",
    "lost b",
    "forced c silent",
    "left c",
    "alive a b",
    "alive a b c",
    "alive b c",
    "without-disk",
    "without-disk a",
    "leaving",
    "leaving a",
    "leaving b c",
    "settle",
    "pings a 1/2",
    "pings b 2/2",
    "pings c 1/2",
    "no-carrier a vip",
    "no-carrier a",
    "report a db start-failed no",
    "report b vip start-failed no",
    "report a vip monitor-failed no",
    "report b cache@b monitor-failed no",
    "report b cache:promoted start-failed no",
    "takeover data a",
    "takeover caches:promoted a",
    "standby all b",
    "clear",
];

/// Checks that, in a stable cluster, every running dependent is on the same node as its running primary.
fn check_invariants(scenario: &Scenario) {
    let running_on = |group: &str| {
        let spec = scenario.cluster_state.model.group(&GroupId::from(group))?;
        let host = &scenario.cluster_state.assignments.get(&spec.id)?.node;
        let started = |member: &ResourceSpec| {
            scenario.cluster_state.states.get(&(member.id.clone(), host.clone())) == Some(&ResourceState::Started)
        };
        spec.resources.iter().all(started).then(|| host.to_string())
    };

    // Resources stay as they are on a node that cannot confirm a stop.
    let (alive, without_disk) = (&scenario.view.alive, &scenario.view.without_disk);
    if NODES
        .map(node)
        .iter()
        .any(|node| scenario.cluster_state.is_admitted(node) && (!alive.contains(node) || without_disk.contains(node)))
    {
        return;
    }

    for (dependent, primary) in [("vip", "caches:promoted"), ("web", "data")] {
        if let Some(host) = running_on(dependent) {
            assert_eq!(running_on(primary), Some(host), "{dependent} runs without {primary}");
        }
    }
    if let Some(host) = running_on("caches:promoted") {
        assert!(running_on(&format!("caches@{host}")).is_some(), "promoted on {host}, where no instance is running");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_plan_converges_and_satisfies_the_constraints(
        events in proptest::collection::vec((0..EVENTS.len(), any::<bool>()), 1..30),
    ) {
        let shop = "primitive disk ocf:heartbeat:Filesystem\nprimitive db ocf:heartbeat:pgsql\ngroup data disk db\n\
                    primitive web ocf:heartbeat:apache meta allow-migrate=true\ncolocation w inf: web data\norder o Mandatory: data web\n\
                    location l data 100: b\n";
        let mut scenario = cluster_from_crm(&format!("{CACHE_CRM}{shop}"));
        converge(&mut scenario);
        for (event, should_converge) in events {
            if apply_event(&mut scenario, EVENTS[event]) && should_converge {
                converge(&mut scenario);
                check_invariants(&scenario);
            }
        }
    }
}
