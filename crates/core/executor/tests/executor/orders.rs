//! Tests of order constraints between groups on one node, which the executor enforces without the DC.

use crate::fixture;
use crate::fixture::{ALL_PERMISSIONS, ExecutorFixture, NO_PERMISSIONS, PEER_NODE, compile_graph, resource_model};
use hearth_cib::{Entry, Report, ReportKind};
use hearth_executor::ExecutorInput;
use hearth_types::*;
use std::time::Duration;

const SETTLE_TIME: Duration = Duration::from_secs(3);
/// A chain of order constraints. The resources are named so that alphabetical order is wrong both for stops and for
/// starts.
const ORDER_CHAIN: &str = "order first Mandatory: two one\norder second Mandatory: one three";
const PROMOTABLE_CLONE_CONFIG: &str = "clone disks disk meta promotable=true\ncolocation with inf: app disks:Promoted\n\
                          order after Mandatory: disks:promote app:start";

fn running_with_graph(groups: &[&str], text: &str) -> ExecutorFixture {
    let mut fixture = ExecutorFixture::with_running_groups(groups);
    fixture.enable_stop_all_on_lease_loss();
    fixture.load_graph(text);
    assert_eq!(fixture.run_and_take_actions(Duration::ZERO), [""; 0]);
    fixture
}

/// Finishes operations one at a time, and fails if two are ever under way together.
fn finish_ops_sequentially(fixture: &mut ExecutorFixture) -> Vec<String> {
    while !fixture.running_ops.is_empty() {
        assert_eq!(fixture.running_ops.len(), 1, "{:?}", fixture.pending_ops());
        fixture.finish_op_at(0, None);
    }
    fixture.run_and_take_actions(Duration::ZERO)
}

/// Harm: a disk is restarted under the database that uses it.
#[test]
fn a_failure_restarts_its_dependents_in_order() {
    let mut fixture = running_with_graph(&["one", "two", "three"], ORDER_CHAIN);
    fixture.fail_monitor("two");
    let expected = ["stop three", "stop one", "stop two", "start two", "start one", "start three"];
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), expected);
    fixture.fail_monitor("one");
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop three", "stop one", "start one", "start three"]);
}

#[test]
fn optional_and_asymmetrical_orders_restart_no_dependent() {
    for order in ["order o Optional: two one", "order o Mandatory: two one symmetrical=false"] {
        let mut fixture = running_with_graph(&["one", "two"], order);
        fixture.fail_monitor("two");
        assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop two", "start two"], "{order}");
    }
}

#[test]
fn a_shutdown_and_a_lost_lease_stop_in_reverse_order() {
    for loses_lease in [false, true] {
        let mut fixture = running_with_graph(&["one", "two", "three"], ORDER_CHAIN);
        match loses_lease {
            true => fixture.set_permissions(NO_PERMISSIONS),
            false => fixture.handle(ExecutorInput::StopEverything),
        }
        assert_eq!(finish_ops_sequentially(&mut fixture), ["stop three", "stop one", "stop two"]);
    }
}

/// Harm: when the lease expires, the address at the end of a group is removed first. The rest of the group then no
/// longer waits for the dependent that is ordered after that address.
#[test]
fn removing_an_address_first_preserves_the_stop_order_of_the_rest() {
    let mut fixture = running_with_graph(&["one 10.0.0.1", "two"], "group g one 10.0.0.1\norder o Mandatory: g two");
    fixture.set_permissions(NO_PERMISSIONS);
    fixture.finish_op("stop 10.0.0.1", None);
    assert_eq!(finish_ops_sequentially(&mut fixture), ["stop 10.0.0.1", "stop two", "stop one"]);
}

/// Harm: after a power failure all assignments are still there, and everything starts at once.
#[test]
fn resources_start_in_order_after_a_reboot() {
    for kind in ["Mandatory", "Optional", "Serialize"] {
        let text = ORDER_CHAIN.replace("Mandatory", kind);
        let mut fixture = running_with_graph(&["one", "two", "three"], &text);
        fixture.running_resources.clear();
        fixture.saved_started_resources.clear();
        fixture.restart_daemon();
        fixture.load_graph(&text);
        fixture.admit_local_node();
        fixture.run_until_idle();
        fixture.set_permissions(ALL_PERMISSIONS);
        assert_eq!(finish_ops_sequentially(&mut fixture), ["start two", "start one", "start three"], "{kind}");
    }
}

#[test]
fn an_optional_order_does_not_wait_for_a_resource_that_cannot_start() {
    let mut fixture = ExecutorFixture::probed(&["one", "two", "three"]);
    fixture.load_graph("order needs Mandatory: three two\norder prefers Optional: two one");
    fixture.assign("two");
    fixture.assign("one");
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["start one"]);
    assert_eq!(fixture.wait_reason("two").as_deref(), Some("it needs three, which is not running"));
}

#[test]
fn a_start_waits_until_its_predecessor_has_started_on_the_peer() {
    let mut fixture = ExecutorFixture::probed(&["one", "two"]);
    fixture.load_graph("order o Mandatory: two one");
    fixture.apply_entry(Entry::Assign { group: "two".into(), node: PEER_NODE.into(), reason: "test".into() });
    fixture.assign("one");
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), [""; 0]);
    let up_to_assignment = AssignmentId(fixture.cluster_state.applied.0);
    let (node, incarnation, kind) = (PEER_NODE.into(), Incarnation(22), ReportKind::Started);
    let resource = "two".into();
    fixture.apply_entry(Entry::Report(Report {
        node,
        incarnation,
        number: 1,
        resource,
        up_to_assignment,
        kind,
        wall_ms: None,
    }));
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["start one"]);
}

/// Harm: after its node was lost, a predecessor starts on this node while its dependent is still stopping here.
#[test]
fn a_start_waits_for_the_stop_of_a_dependent() {
    let mut fixture = ExecutorFixture::probed(&["one", "two"]);
    fixture.assign("one");
    fixture.run_and_take_actions(SETTLE_TIME);
    fixture.load_graph("order o Mandatory: two one");
    fixture.unassign("one");
    fixture.assign("two");
    assert_eq!(finish_ops_sequentially(&mut fixture), ["stop one", "start two"]);
}

#[test]
fn one_running_member_of_a_set_satisfies_its_order_constraint() {
    let mut fixture = ExecutorFixture::probed(&["one", "two", "three"]);
    fixture.load_graph("order o Mandatory: [ one two ] three");
    fixture.assign("three");
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), [""; 0]);
    fixture.assign("two");
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["start two", "start three"]);
}

/// Harm: a replicated disk is demoted while its file system is mounted.
#[test]
fn a_lost_lease_demotes_after_the_dependents_and_before_the_stop() {
    let mut fixture = running_with_graph(&["disk@a", "disk:promoted", "app"], PROMOTABLE_CLONE_CONFIG);
    fixture.set_permissions(NO_PERMISSIONS);
    assert_eq!(finish_ops_sequentially(&mut fixture), ["stop app", "stop disk:promoted", "stop disk@a"]);
}

#[test]
fn a_failed_promoted_instance_is_restarted_unless_on_fail_is_demote() {
    let groups = ["disk@a", "disk:promoted", "app"];
    let mut fixture = running_with_graph(&groups, PROMOTABLE_CLONE_CONFIG);
    fixture.fail_monitor("disk:promoted");
    let restart = ["stop app", "stop disk:promoted", "stop disk@a", "start disk@a", "start disk:promoted", "start app"];
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), restart);

    let mut fixture = running_with_graph(&groups, PROMOTABLE_CLONE_CONFIG);
    let demotes = FailureOptions { on_fail: Some(OnFail::Demote), ..FailureOptions::default() };
    fixture.handle(ExecutorInput::FailurePolicy(FailurePolicy::new(demotes, Default::default())));
    fixture.fail_monitor("disk:promoted");
    assert_eq!(
        fixture.run_and_take_actions(SETTLE_TIME),
        ["stop app", "stop disk:promoted", "start disk:promoted", "start app"]
    );
}

/// Harm: with `promoted-max=2` the unassigned role finds the instance promoted, and demotes it again and again.
#[test]
fn an_unassigned_promoted_role_does_not_demote_the_instance() {
    for (assigned, spare) in [("disk:promoted", "disk:promoted2"), ("disk:promoted2", "disk:promoted")] {
        let mut fixture = ExecutorFixture::probed(&["disk@a", "disk:promoted", "disk:promoted2"]);
        fixture.assign("disk@a");
        fixture.assign(assigned);
        assert_eq!(fixture.run_and_take_actions(SETTLE_TIME).len(), 2);
        // Both roles probe the same agent.
        fixture.running_resources.insert(spare.into(), fixture::resource_spec(spare).into());
        assert_eq!(fixture.run_and_take_actions(Duration::from_secs(200)), [""; 0]);
        fixture.restart_daemon();
        fixture.admit_local_node();
        fixture.set_permissions(ALL_PERMISSIONS);
        assert_eq!(fixture.run_and_take_actions(Duration::from_secs(200)), [""; 0]);
    }
}

#[test]
fn a_dependent_that_cannot_stop_keeps_its_predecessor_up() {
    let mut fixture = running_with_graph(&["one", "two"], "order o Mandatory: two one");
    fixture.handle(ExecutorInput::StopEverything);
    fixture.fail_op("stop one");
    assert!(fixture.pending_ops().is_empty());
    assert_eq!(fixture.wait_reason("two").as_deref(), Some("it cannot stop while one is active"));
}

#[test]
fn removed_resources_stop_in_their_old_order_and_restart_nothing() {
    let mut fixture = running_with_graph(&["one", "two", "three"], ORDER_CHAIN);
    let (remaining, _) = hearth_crm::read("primitive three Dummy");
    fixture.handle(ExecutorInput::Graph { graph: hearth_model::graph::Graph::compile(&remaining), digest: 2 });
    fixture.configure_model(resource_model(&["three"]));
    assert_eq!(finish_ops_sequentially(&mut fixture), ["stop one", "stop two"]);
}

/// The sample is the list of started resources that a daemon has saved for [`ORDER_CHAIN`].
#[test]
fn removed_resources_stop_in_their_old_order_after_a_restart_of_the_daemon() {
    let mut fixture = running_with_graph(&["one", "two", "three"], ORDER_CHAIN);
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stored/started-orders.json");
    let stored: Vec<_> = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    assert_eq!(fixture.saved_started_resources, stored);

    fixture.configure_model(resource_model(&["other"]));
    fixture.restart_daemon();
    let (remaining, _) = hearth_crm::read("primitive other Dummy");
    fixture.handle(ExecutorInput::Graph { graph: hearth_model::graph::Graph::compile(&remaining), digest: 2 });
    fixture.admit_local_node();
    fixture.op_history.clear();
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop three", "stop one", "stop two"]);
}

#[test]
fn files_that_differ_from_the_cluster_state_are_not_used() {
    let mut fixture = ExecutorFixture::with_running_groups(&["one", "two", "three"]);
    fixture.handle(ExecutorInput::Graph { graph: compile_graph(ORDER_CHAIN), digest: 77 });
    fixture.fail_monitor("two");
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop two", "start two"]);
}

#[test]
fn contradictory_orders_do_not_deadlock() {
    let text = "order up Mandatory: one two\norder down Mandatory: one:stop two:stop symmetrical=false";
    let mut fixture = running_with_graph(&["one", "two"], text);
    fixture.handle(ExecutorInput::StopEverything);
    assert_eq!(finish_ops_sequentially(&mut fixture), ["stop two", "stop one"]);
}

/// Harm: a healthy service is stopped for a restart that cannot happen until another service is managed again.
#[test]
fn a_change_stops_no_dependent_while_another_is_unmanaged() {
    let (groups, orders) = (["disk", "one", "two"], "order a Mandatory: disk one\norder b Mandatory: disk two");
    let mut fixture = running_with_graph(&groups, &format!("primitive two Dummy meta is-managed=false\n{orders}"));
    let mut changed = resource_model(&groups);
    changed.groups[0].resources[0].agent = "another".into();
    fixture.configure_model(changed);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), [""; 0]);
    assert_eq!(fixture.wait_reason("disk").as_deref(), Some("it cannot restart while two is active"));

    fixture.load_graph(orders);
    let expected = ["stop one", "stop two", "stop disk", "start disk", "start one", "start two"];
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), expected);
}

#[test]
fn an_asymmetrical_order_also_delays_the_restart_of_a_later_member() {
    let text = "group g one two\norder o Mandatory: disk g symmetrical=false";
    let mut fixture = running_with_graph(&["disk", "one two"], text);
    fixture.unassign("disk");
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop disk"]);
    fixture.fail_monitor("two");
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop two"]);
    fixture.assign("disk");
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["start disk", "start two"]);
}

#[test]
fn an_optional_order_waits_for_a_start_that_has_been_withdrawn() {
    let mut fixture = ExecutorFixture::probed(&["one", "two"]);
    fixture.load_graph("order o Optional: one two");
    fixture.assign("one");
    fixture.assign("two");
    fixture.unassign("one");
    assert_eq!(fixture.pending_ops(), ["start one"]);
    fixture.run_until_idle();
    assert_eq!(fixture.running_ids(), ["two"]);
}
