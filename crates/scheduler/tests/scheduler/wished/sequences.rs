//! Orders between a stop and a start, `kind=Serialize`, and the wait for room on a node.

use super::{Story, cluster, node, plan_by, rest};
use hearth_cib::{Entry, ResourceState};

/// `old` runs on a, and `new` will run on b.
const PAIR: &str = "primitive old Dummy\nprimitive new Dummy\nlocation l old 100: a\nlocation m new 100: b\n";

/// Returns a cluster that has settled with `resource` disabled.
fn without(resource: &str, crm: &str) -> Story {
    let mut story = cluster(&disabled(resource, crm));
    rest(&mut story);
    story
}

fn disabled(resource: &str, crm: &str) -> String {
    crm.replace(&format!("{resource} Dummy"), &format!("{resource} Dummy meta target-role=Stopped"))
}

/// Returns the steps when `old` is disabled and `new` is enabled in one change.
fn switch(constraints: &str) -> Vec<String> {
    let crm = format!("{PAIR}{constraints}");
    let mut story = without("new", &crm);
    plan_by(&mut story, &disabled("old", &crm));
    rest(&mut story)
}

#[test]
fn a_start_and_a_stop_on_different_nodes_keep_their_order() {
    assert_eq!(switch(""), ["stop old, start new on b"]);
    for kind in ["Mandatory", "Optional"] {
        assert_eq!(switch(&format!("order o {kind}: old:stop new:start")), ["stop old", "start new on b"]);
        assert_eq!(switch(&format!("order o {kind}: new:start old:stop")), ["start new on b", "stop old"]);
    }
}

#[test]
fn the_reverse_order_applies_only_if_the_constraint_is_symmetrical() {
    assert_eq!(switch("order o Mandatory: new:stop old:start"), ["stop old", "start new on b"]);
    assert_eq!(switch("order o Mandatory: new:stop old:start symmetrical=false"), ["stop old, start new on b"]);
}

/// Harm: a licence server starts while its predecessor may still be running on a node that is cut off.
#[test]
fn only_a_mandatory_start_waits_for_a_stop_on_a_lost_node() {
    for (kind, before_fencing) in [("Mandatory", vec![]), ("Optional", vec!["start new on b"])] {
        let crm = format!("{PAIR}order o {kind}: old:stop new:start");
        let mut story = without("new", &crm);
        story.tell("alive b c");
        story.tell("lost a");
        plan_by(&mut story, &disabled("old", &crm));
        assert_eq!(rest(&mut story), before_fencing);
        let (admission, upto) = (story.record.nodes[&node("a")].admission, story.record.applied);
        story.decide(Entry::Fenced { node: node("a"), admission, how: "test".into(), upto, request: None });
        rest(&mut story);
        assert_eq!(story.record.states.get(&("new".into(), node("b"))), Some(&ResourceState::Started));
    }
}

#[test]
fn a_stop_waits_for_a_resource_that_moves() {
    let crm = "primitive one Dummy\nprimitive two Dummy\nlocation l one 100: a\nlocation m two 100: a\n\
               order o Mandatory: one:start two:stop symmetrical=false";
    let mut story = cluster(crm);
    rest(&mut story);
    story.tell("leaving a");
    assert_eq!(rest(&mut story), ["stop one", "start one on b", "stop two", "start two on c"]);
}

/// Harm: two resources wait for each other, and the node never shuts down.
#[test]
fn a_stop_does_not_wait_for_a_start_that_waits_for_it() {
    let crm = "primitive one Dummy\nprimitive two Dummy\nlocation l one 100: a\nlocation m two 100: a\n\
               order o Mandatory: one:start two:stop";
    let mut story = cluster(crm);
    rest(&mut story);
    story.tell("leaving a");
    rest(&mut story);
    assert_eq!(story.record.active_on(&node("a")).count(), 0);
    assert_eq!(story.record.assignments.len(), 2);
}

#[test]
fn serialized_actions_do_not_overlap_on_different_nodes() {
    assert_eq!(switch("order o Serialize: new old"), ["stop old", "start new on b"]);
}

/// Harm: a database starts while the test system that it displaces still holds the memory.
#[test]
fn a_start_waits_until_its_node_has_room() {
    let on_b = "location n old 200: b\nlocation o new inf: b\n";
    assert_eq!(switch(on_b), ["stop old, start new on b"]);
    assert_eq!(switch(&format!("{on_b}colocation c -inf: old new")), ["stop old", "start new on b"]);
    let crm = "node a\nnode b utilization ram=4\nnode c\nproperty placement-strategy=utilization\n\
               primitive old Dummy utilization ram=4\nprimitive new Dummy utilization ram=4\n";
    let mut story = without("new", crm);
    plan_by(&mut story, &disabled("old", crm));
    assert_eq!(rest(&mut story), ["stop old", "start new on b"]);
}

/// Harm: two virtual machines that exchange their nodes wait for each other for ever.
#[test]
fn migrations_that_wait_for_each_other_take_turns() {
    let crm = format!("{PAIR}colocation c -inf: old new\nrsc_defaults allow-migrate=true");
    let mut story = cluster(&crm);
    rest(&mut story);
    plan_by(&mut story, &crm.replace("old 100: a", "old inf: b").replace("new 100: b", "new inf: a"));
    let steps = rest(&mut story).join(", ");
    assert!(steps.contains("move old to b") && steps.contains("move new to a"), "{steps}");
}

/// Harm: a file server in maintenance shuts down under its client on another node.
#[test]
fn an_unmanaged_resource_on_a_node_that_shuts_down_waits_for_its_dependent() {
    let crm = format!("{PAIR}order o Mandatory: old new\n");
    let mut story = cluster(&crm);
    rest(&mut story);
    plan_by(&mut story, &crm.replace("old Dummy", "old Dummy meta is-managed=false"));
    story.tell("leaving a");
    assert_eq!(rest(&mut story)[1..], ["stop old"]);
}
