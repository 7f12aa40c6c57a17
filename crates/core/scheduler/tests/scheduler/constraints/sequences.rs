//! Tests orders between a stop and a start, `kind=Serialize`, and the wait for capacity on a node.

use super::{Scenario, cluster_from_crm, converge, node, set_model};
use hearth_cib::{Entry, ResourceState};

/// A configuration in which the resource `old` prefers node a, and the resource `new` prefers node b.
const OLD_AND_NEW_CRM: &str =
    "primitive old Dummy\nprimitive new Dummy\nlocation l old 100: a\nlocation m new 100: b\n";

/// Returns a cluster that has settled with `resource` disabled.
fn cluster_with_disabled(resource: &str, crm: &str) -> Scenario {
    let mut scenario = cluster_from_crm(&with_disabled(resource, crm));
    converge(&mut scenario);
    scenario
}

fn with_disabled(resource: &str, crm: &str) -> String {
    crm.replace(&format!("{resource} Dummy"), &format!("{resource} Dummy meta target-role=Stopped"))
}

/// Returns the steps when `old` is disabled and `new` is enabled in one change.
fn replace_old_with_new(constraints: &str) -> Vec<String> {
    let crm = format!("{OLD_AND_NEW_CRM}{constraints}");
    let mut scenario = cluster_with_disabled("new", &crm);
    set_model(&mut scenario, &with_disabled("old", &crm));
    converge(&mut scenario)
}

#[test]
fn a_start_and_a_stop_on_different_nodes_keep_their_order() {
    assert_eq!(replace_old_with_new(""), ["stop old, start new on b"]);
    for kind in ["Mandatory", "Optional"] {
        assert_eq!(
            replace_old_with_new(&format!("order o {kind}: old:stop new:start")),
            ["stop old", "start new on b"]
        );
        assert_eq!(
            replace_old_with_new(&format!("order o {kind}: new:start old:stop")),
            ["start new on b", "stop old"]
        );
    }
}

#[test]
fn the_reverse_order_applies_only_if_the_constraint_is_symmetrical() {
    assert_eq!(replace_old_with_new("order o Mandatory: new:stop old:start"), ["stop old", "start new on b"]);
    assert_eq!(
        replace_old_with_new("order o Mandatory: new:stop old:start symmetrical=false"),
        ["stop old, start new on b"]
    );
}

/// Harm: a licence server starts while its predecessor may still be running on a node that is cut off.
#[test]
fn only_a_mandatory_start_waits_for_a_stop_on_a_lost_node() {
    for (kind, before_fencing) in [("Mandatory", vec![]), ("Optional", vec!["start new on b"])] {
        let crm = format!("{OLD_AND_NEW_CRM}order o {kind}: old:stop new:start");
        let mut scenario = cluster_with_disabled("new", &crm);
        scenario.apply("alive b c");
        scenario.apply("lost a");
        set_model(&mut scenario, &with_disabled("old", &crm));
        assert_eq!(converge(&mut scenario), before_fencing);

        let (generation, up_to_index) =
            (scenario.cluster_state.nodes[&node("a")].generation, scenario.cluster_state.applied);
        scenario.commit(Entry::Fenced {
            node: node("a"),
            generation,
            confirmation: "test".into(),
            up_to_index,
            request: None,
        });
        converge(&mut scenario);
        assert_eq!(scenario.cluster_state.states.get(&("new".into(), node("b"))), Some(&ResourceState::Started));
    }
}

#[test]
fn a_stop_waits_for_a_resource_that_moves() {
    let crm = "primitive one Dummy\nprimitive two Dummy\nlocation l one 100: a\nlocation m two 100: a\n\
               order o Mandatory: one:start two:stop symmetrical=false";
    let mut scenario = cluster_from_crm(crm);
    converge(&mut scenario);
    scenario.apply("leaving a");
    assert_eq!(converge(&mut scenario), ["stop one", "start one on b", "stop two", "start two on c"]);
}

/// Harm: two resources wait for each other, and the node never shuts down.
#[test]
fn circular_order_between_a_stop_and_a_start_does_not_deadlock() {
    let crm = "primitive one Dummy\nprimitive two Dummy\nlocation l one 100: a\nlocation m two 100: a\n\
               order o Mandatory: one:start two:stop";
    let mut scenario = cluster_from_crm(crm);
    converge(&mut scenario);
    scenario.apply("leaving a");
    converge(&mut scenario);
    assert_eq!(scenario.cluster_state.resources_active_on(&node("a")).count(), 0);
    assert_eq!(scenario.cluster_state.assignments.len(), 2);
}

#[test]
fn serialized_actions_do_not_overlap_on_different_nodes() {
    assert_eq!(replace_old_with_new("order o Serialize: new old"), ["stop old", "start new on b"]);
}

/// Harm: a database starts while the test system that it displaces still holds the memory.
#[test]
fn a_start_waits_until_its_node_has_capacity() {
    let on_b = "location n old 200: b\nlocation o new inf: b\n";
    assert_eq!(replace_old_with_new(on_b), ["stop old, start new on b"]);
    assert_eq!(replace_old_with_new(&format!("{on_b}colocation c -inf: old new")), ["stop old", "start new on b"]);

    let crm = "node a\nnode b utilization ram=4\nnode c\nproperty placement-strategy=utilization\n\
               primitive old Dummy utilization ram=4\nprimitive new Dummy utilization ram=4\n";
    let mut scenario = cluster_with_disabled("new", crm);
    set_model(&mut scenario, &with_disabled("old", crm));
    assert_eq!(converge(&mut scenario), ["stop old", "start new on b"]);
}

/// Harm: two virtual machines that exchange their nodes wait for each other for ever.
#[test]
fn migrations_that_wait_for_each_other_do_not_deadlock() {
    let crm = format!("{OLD_AND_NEW_CRM}colocation c -inf: old new\nrsc_defaults allow-migrate=true");
    let mut scenario = cluster_from_crm(&crm);
    converge(&mut scenario);
    set_model(&mut scenario, &crm.replace("old 100: a", "old inf: b").replace("new 100: b", "new inf: a"));
    let steps = converge(&mut scenario).join(", ");
    assert!(steps.contains("move old to b") && steps.contains("move new to a"), "{steps}");
}

/// Harm: a file server in maintenance shuts down while its client on another node is still running.
#[test]
fn an_unmanaged_resource_on_a_node_that_shuts_down_waits_for_its_dependent() {
    let crm = format!("{OLD_AND_NEW_CRM}order o Mandatory: old new\n");
    let mut scenario = cluster_from_crm(&crm);
    converge(&mut scenario);
    set_model(&mut scenario, &crm.replace("old Dummy", "old Dummy meta is-managed=false"));
    scenario.apply("leaving a");
    assert_eq!(converge(&mut scenario)[1..], ["stop old"]);
}
