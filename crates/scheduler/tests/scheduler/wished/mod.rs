//! Groups that resources.crm names: where they go, in which order, and that every plan comes to rest.

mod convergence;
mod failures;
mod overrides;
mod sequences;

use crate::story::{Story, print};
use hearth_cib::{AttributeChange, Entry, Holder, ResourceState};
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

fn spec(id: &str) -> ResourceSpec {
    ResourceSpec {
        id: ResourceId::from(id),
        class: AgentClass::Heartbeat,
        agent: "ocf:heartbeat:any".into(),
        args: Vec::new(),
        kind: ResourceKind::Script,
        owns: BTreeSet::from([id.to_owned()]),
        timeouts: OpTimeouts::default(),
        monitor: None,
        on_stop_fail: OnStopFail::Block,
        wire_check: true,
    }
}

/// As the files are read: a copy for each node, and a right for each that may be promoted.
fn groups(model: &Model) -> Vec<GroupSpec> {
    let mut groups = Vec::new();
    for unit in &model.units {
        let (id, names) = (&unit.id().text, || unit.members.iter().map(|member| &member.id.text));
        if unit.clone.is_none() {
            let resources = names().map(|name| spec(name)).collect();
            groups.push(GroupSpec { id: GroupId::from(id.as_str()), preferred: Vec::new(), resources });
            continue;
        }
        for on in NODES {
            let resources =
                names().map(|name| spec(name).to_instance(Instance::OnNode(on), 0, &CloneOptions::default())).collect();
            let preferred = vec![node(on), node("nobody")];
            groups.push(GroupSpec { id: Instance::OnNode(on).id(id), preferred, resources });
        }
        let meta = unit.meta(&model.defaults);
        let rights = if meta.promotable == Some(true) { meta.promoted_max.unwrap_or(1) as usize } else { 0 };
        for number in 0..rights {
            let resources = names()
                .map(|name| spec(name).to_instance(Instance::Promoted(number), 0, &CloneOptions::default()))
                .collect();
            groups.push(GroupSpec { id: Instance::Promoted(number).id(id), preferred: Vec::new(), resources });
        }
    }
    groups
}

/// Three nodes that have joined, and nothing runs yet.
fn cluster(crm: &str) -> Story {
    let (model, complaints) = hearth_crm::read(crm);
    assert!(complaints.is_empty(), "{complaints:?}");
    let mut story = Story::default();
    story.tell("nodes a b c");
    story.tell("reload");
    let configured = hearth_types::ResourceModel { groups: groups(&model), ..Default::default() };
    let nodes = NODES.map(node).to_vec();
    story.decide(Entry::Configure { model: configured, digest: 2, nodes });
    story.view.model.graph = hearth_model::graph::Graph::compile(&model);
    story.view.model.rules = Rules::new(model, 1);
    story.tell("join a b c");
    story.record.wire_version = hearth_types::NEWEST_WIRE_VERSION;
    story
}

/// A fact, if the record accepts it. Whoever joins says of everything whether it runs there.
fn befalls(story: &mut Story, fact: &str) -> bool {
    let accepted = story.try_tell(fact);
    if let Some(name) = fact.strip_prefix("join ").filter(|_| accepted) {
        let ids: Vec<ResourceId> = story.record.model.resources().map(|(_, spec)| spec.id.clone()).collect();
        for id in ids {
            let runs = story.record.flag(&id, &node(name)).is_some();
            story.tell(&format!("report {name} {id} {}", if runs { "running" } else { "stopped" }));
        }
    }
    accepted
}

/// Plans once; the plan must be accepted.
fn step(story: &mut Story) -> Vec<String> {
    let planned = story.plan();
    let mut said = Vec::new();
    for action in &planned.actions {
        match &action.entry {
            Entry::Assign { group, node, .. } => said.push(format!("start {group} on {node}")),
            Entry::Migrate { group, node, .. } => said.push(format!("move {group} to {node}")),
            Entry::Unassign { group, .. } => said.push(format!("stop {group}")),
            Entry::Limit { group, from: Some(from), .. } => said.push(format!("limit {group} from {from}")),
            _ => {}
        }
        story.decide(action.entry.clone());
    }
    said
}

/// Plans, and lets every node do it, until nothing is planned any more. Gives what was done, each step in one line.
fn rest(story: &mut Story) -> Vec<String> {
    let mut all = Vec::new();
    for _ in 0..30 {
        let said = step(story);
        let before = story.record.clone();
        story.tell("settle");
        if said.is_empty() && before.states == story.record.states && before.may_be_active == story.record.may_be_active
        {
            return all;
        }
        if !said.is_empty() {
            all.push(said.join(", "));
        }
    }
    panic!("does not come to rest:\n{}", print(&story.plan(), &story.record));
}

fn at(story: &Story, group: &str) -> String {
    let assignment = story.record.assignments.get(&GroupId::from(group));
    assignment.map_or("-".to_owned(), |assignment| assignment.node.to_string())
}

const SHOP: &str = "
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
fn what_follows_goes_along_and_starts_in_order() {
    let mut story = cluster(SHOP);
    assert_eq!(rest(&mut story), ["start data on b", "start vip on b", "start web on a"]);
    story.tell("leaving b");
    let done = rest(&mut story);
    // Whoever is behind stops before, and starts after.
    assert_eq!(done, ["stop web", "stop vip", "stop data", "start data on a", "start vip on a", "start web on c"]);
}

#[test]
fn a_lost_node_frees_what_it_ran_and_all_that_needs_it() {
    let mut story = cluster(SHOP);
    rest(&mut story);
    story.tell("alive a c");
    // Until the loss is decided nothing moves.
    assert!(rest(&mut story).is_empty());
    story.tell("lost b");
    // What it ran may run there: no score changes that (R-TAKE-3).
    assert_eq!(rest(&mut story), ["stop web"]);
    let admission = story.record.nodes[&node("b")].admission;
    let (how, upto) = ("its power is off".to_owned(), story.record.applied);
    story.decide(Entry::Fenced { node: node("b"), admission, how, upto, request: None });
    assert_eq!(rest(&mut story), ["start data on a", "start vip on a", "start web on c"]);
}

/// Harm: the new instance of a lost resource starts under a dependent that still uses the old one.
#[test]
fn a_replacement_starts_only_after_the_dependents_have_stopped() {
    let crm = "primitive disk Dummy\nprimitive app Dummy\nlocation l disk 100: b\nlocation m app 100: c\n\
               order o Mandatory: disk app";
    let mut story = cluster(crm);
    rest(&mut story);
    story.tell("leaving b");
    story.decide(Entry::Unassign { group: "disk".into(), reason: "test".into() });
    story.tell("report b disk stopped");
    assert_eq!(rest(&mut story), ["limit app from app", "start disk on a", "start app on c"]);
}

/// Makes the DC plan by another text, without a change of the cluster state.
fn plan_by(story: &mut Story, crm: &str) {
    let (model, _) = hearth_crm::read(crm);
    story.view.model.graph = hearth_model::graph::Graph::compile(&model);
    story.view.model.rules = Rules::new(model, 3);
}

/// Harm: one instance is assigned and unassigned hundreds of times a second, and never runs.
#[test]
fn a_cloned_group_that_prefers_one_node_runs_on_all() {
    let mut story = cluster(
        "primitive lock Dummy\nprimitive disk Dummy\ngroup base lock disk\nclone all base\nlocation l all 200: c",
    );
    assert_eq!(rest(&mut story), ["start all@a on a, start all@b on b, start all@c on c"]);
}

#[test]
fn an_asymmetrical_order_does_not_stop_the_dependent_when_the_predecessor_moves() {
    let crm = "primitive disk Dummy\nprimitive app Dummy\nlocation l disk 100: b\nlocation m app 100: c\n\
               order o Mandatory: disk app symmetrical=false";
    let mut story = cluster(crm);
    assert_eq!(rest(&mut story), ["start disk on b", "start app on c"]);
    story.tell("leaving b");
    assert_eq!(rest(&mut story), ["stop disk", "start disk on a"]);
}

/// Harm: a setting that is meant to wait until management resumes stops the dependents at once.
#[test]
fn target_role_of_an_unmanaged_resource_does_not_stop_its_dependents() {
    let crm = |meta: &str| format!("primitive disk Dummy {meta}\nprimitive app Dummy\norder o Mandatory: disk app");
    let mut story = cluster(&crm(""));
    rest(&mut story);
    plan_by(&mut story, &crm("meta is-managed=false target-role=Stopped"));
    assert!(rest(&mut story).is_empty());
    plan_by(&mut story, &crm("meta target-role=Stopped"));
    assert_eq!(rest(&mut story), ["stop app", "stop disk"]);
}

/// Harm: another node is reloaded before the DC, and a new resource starts where its constraints forbid it.
#[test]
fn a_resource_waits_until_the_dc_knows_its_constraints() {
    let (old, new) =
        ("primitive disk Dummy\nlocation l disk 100: c\n", "primitive app Dummy\ncolocation c inf: app disk");
    let mut story = cluster(&[old, new].concat());
    plan_by(&mut story, old);
    assert_eq!(rest(&mut story), ["start disk on c"]);
    plan_by(&mut story, &[old, new].concat());
    assert_eq!(rest(&mut story), ["start app on c"]);
}

#[test]
fn an_ordered_clone_starts_one_instance_at_a_time() {
    let mut story = cluster("primitive db Dummy\nclone dbs db meta ordered=true");
    assert_eq!(rest(&mut story), ["start dbs@a on a", "start dbs@b on b", "start dbs@c on c"]);
}

#[test]
fn an_unmanaged_resource_is_not_started_and_stays_where_it_is_found() {
    let mut story = cluster("primitive db Dummy meta is-managed=false\nlocation l db 100: a");
    assert!(rest(&mut story).is_empty());
    story.tell("report c db running");
    assert_eq!(rest(&mut story), ["start db on c"]);
    story.tell("leaving c");
    assert_eq!(rest(&mut story), ["stop db"]);
}

#[test]
fn a_node_where_a_start_failed_is_left_by_all_that_keep_together() {
    let mut story = cluster(SHOP);
    step(&mut story);
    story.tell("report b disk start-failed no such device");
    rest(&mut story);
    assert!(at(&story, "data") != "b" && at(&story, "data") == at(&story, "vip"), "{}", at(&story, "data"));
}

#[test]
fn what_somebody_asks_for_counts_more_than_scores() {
    let mut story = cluster(SHOP);
    rest(&mut story);
    story.tell("takeover data a");
    rest(&mut story);
    assert_eq!((at(&story, "data"), at(&story, "vip")), ("a".to_owned(), "a".to_owned()));
    story.tell("clear");
    rest(&mut story);
    assert_eq!(at(&story, "data"), "b");
}

const VM: &str = "
primitive vm ocf:heartbeat:VirtualDomain meta allow-migrate=true
primitive agent ocf:heartbeat:anything
primitive log ocf:heartbeat:anything
colocation agent-with-vm inf: agent vm
colocation log-elsewhere -inf: log vm
order vm-first Mandatory: vm agent
order vm-before-log Mandatory: vm log
";

/// R-TAKE-11
#[test]
fn what_may_moves_without_a_stop_and_who_needs_it_elsewhere_goes_on() {
    let mut story = cluster(VM);
    rest(&mut story);
    let (from, log) = (at(&story, "vm"), at(&story, "log"));
    let to = NODES.into_iter().find(|node| *node != from && *node != log).unwrap();
    story.tell(&format!("takeover vm {to}"));
    let done = rest(&mut story);
    // Who runs beside it stops before, and starts where it has arrived.
    assert_eq!(done, ["stop agent", &format!("move vm to {to}"), &format!("start agent on {to}")]);
    assert_eq!(at(&story, "log"), log);
}

/// What it cannot run without is on one node at a time, and so is it then.
#[test]
fn it_is_stopped_with_what_it_needs() {
    let disk =
        "primitive disk ocf:heartbeat:Filesystem\ncolocation vm-on-disk inf: vm disk\norder disk-first inf: disk vm\n";
    let mut story = cluster(&format!("{VM}{disk}"));
    rest(&mut story);
    let (from, log) = (at(&story, "vm"), at(&story, "log"));
    let to = NODES.into_iter().find(|node| *node != from && *node != log).unwrap();
    story.tell(&format!("takeover disk {to}"));
    let done = rest(&mut story);
    assert!(done.iter().all(|step| !step.contains("move")), "{done:?}");
    assert_eq!((at(&story, "vm"), at(&story, "disk")), (to.to_owned(), to.to_owned()));
}

const CACHE: &str = "
primitive cache ocf:heartbeat:redis
primitive vip ocf:heartbeat:IPaddr2
ms caches cache meta promoted-max=1 notify=true
location rather-b caches role=Promoted 50: b
location anywhere caches rule role=Promoted 1: defined #uname
colocation vip-with-promoted inf: vip caches:Promoted
order promoted-first Mandatory: caches:promote vip:start
";

#[test]
fn copies_run_everywhere_and_one_is_promoted() {
    let mut story = cluster(CACHE);
    let done = rest(&mut story);
    let copies = "start caches@a on a, start caches@b on b, start caches@c on c";
    assert_eq!(done, [copies, "start caches:promoted on b", "start vip on b"]);
    story.tell("takeover caches:promoted c");
    let done = rest(&mut story);
    assert_eq!(done, ["stop vip", "stop caches:promoted", "start caches:promoted on c", "start vip on c"]);
    // A copy is demoted before it stops.
    story.tell("leaving c");
    let done = rest(&mut story);
    let wanted = ["stop vip", "stop caches:promoted", "stop caches@c, start caches:promoted on b", "start vip on b"];
    assert_eq!(done, wanted);
}

/// Harm: the agent of MariaDB gives a score to the primary alone, and nobody can switch by hand.
#[test]
fn a_copy_without_a_score_is_promoted_for_who_asks() {
    let mut story = cluster("primitive db ocf:heartbeat:mariadb\nms dbs db\n");
    rest(&mut story);
    assert_eq!(at(&story, "dbs:promoted"), "-");
    let (a, name, value) = (node("a"), "master-db".to_owned(), Some("100".to_owned()));
    let incarnation = story.record.nodes[&a].incarnation;
    let changes = vec![AttributeChange { of: Holder::Run(a.clone()), name, value }];
    story.decide(Entry::Attributes { node: a, incarnation, number: 1, changes });
    rest(&mut story);
    assert_eq!(at(&story, "dbs:promoted"), "a");
    story.tell("takeover dbs:promoted b");
    rest(&mut story);
    assert_eq!(at(&story, "dbs:promoted"), "b");
}

/// Harm: replicas hear their primary by the address that goes with it. Without the address they miss its last words, and
/// none of them can be promoted.
#[test]
fn what_is_written_of_stops_counts_more_than_the_way_back() {
    let mut story = cluster(
        "primitive db ocf:heartbeat:pgsqlms\nms dbs db\nprimitive vip ocf:heartbeat:IPaddr2\n\
         location anywhere dbs rule role=Promoted 1: defined #uname\ncolocation with inf: vip dbs:Promoted\n\
         order up Mandatory: dbs:promote vip:start symmetrical=false\n\
         order down Mandatory: dbs:demote vip:stop symmetrical=false\n",
    );
    rest(&mut story);
    let (from, to) = (at(&story, "vip"), if at(&story, "vip") == "c" { "b" } else { "c" });
    story.tell(&format!("takeover dbs:promoted {to}"));
    let done = rest(&mut story);
    assert_eq!(done[0], "stop dbs:promoted", "{done:?}");
    assert!(done[1].contains("stop vip"), "{done:?}");
    assert_eq!((at(&story, "vip"), at(&story, "dbs:promoted")), (to.to_owned(), to.to_owned()), "from {from}");
}

/// Harm: each of thousands of reports makes the coordinating node place everything anew.
#[test]
fn a_report_makes_only_those_around_be_looked_at() {
    let chains = |number: usize| {
        let each = |at| format!("primitive a{at} Dummy\nprimitive b{at} Dummy\norder o{at} inf: a{at} b{at}\n");
        (0..number).map(each).collect::<String>()
    };
    let mut story = cluster(&chains(40));
    rest(&mut story);
    story.course.follow(&story.record, &story.view);
    assert_eq!(story.course.follow(&story.record, &story.view), Some(BTreeSet::new()));
    let on = at(&story, "a7");
    story.tell(&format!("report {on} a7 monitor-failed no"));
    let looked = story.course.follow(&story.record, &story.view).expect("not all");
    assert_eq!(looked, BTreeSet::from([GroupId::from("a7"), GroupId::from("b7")]));
}

const FACTS: [&str; 30] = [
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

/// What must hold wherever a cluster rests: who may not run without another one runs beside it, or after it.
fn check(story: &Story) {
    let runs = |group: &str| {
        let spec = story.record.model.group(&GroupId::from(group))?;
        let on = &story.record.assignments.get(&spec.id)?.node;
        let started = |member: &ResourceSpec| {
            story.record.states.get(&(member.id.clone(), on.clone())) == Some(&ResourceState::Started)
        };
        spec.resources.iter().all(started).then(|| on.to_string())
    };
    // What is on a node that cannot say that it stopped stays as it is.
    let (alive, mute) = (&story.view.alive, &story.view.without_disk);
    if NODES
        .map(node)
        .iter()
        .any(|node| story.record.is_admitted(node) && (!alive.contains(node) || mute.contains(node)))
    {
        return;
    }
    for (follower, leader) in [("vip", "caches:promoted"), ("web", "data")] {
        if let Some(on) = runs(follower) {
            assert_eq!(runs(leader), Some(on), "{follower} runs without {leader}");
        }
    }
    if let Some(on) = runs("caches:promoted") {
        assert!(runs(&format!("caches@{on}")).is_some(), "promoted on {on}, where no copy runs");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_plan_comes_to_rest_and_keeps_to_the_rules(
        facts in proptest::collection::vec((0..FACTS.len(), any::<bool>()), 1..30),
    ) {
        let shop = "primitive disk ocf:heartbeat:Filesystem\nprimitive db ocf:heartbeat:pgsql\ngroup data disk db\n\
                    primitive web ocf:heartbeat:apache meta allow-migrate=true\ncolocation w inf: web data\norder o Mandatory: data web\n\
                    location l data 100: b\n";
        let mut story = cluster(&format!("{CACHE}{shop}"));
        rest(&mut story);
        for (fact, rests) in facts {
            if befalls(&mut story, FACTS[fact]) && rests {
                rest(&mut story);
                check(&story);
            }
        }
    }
}
