//! Tests of a local restart of a resource that has an order constraint with a resource on the peer.

use crate::fixture::{ExecutorFixture, LOCAL_NODE, PEER_NODE, resource_model};
use hearth_cib::{ActionForecast, Entry, Report, ReportKind, ResourceState};
use hearth_executor::ExecutorInput;
use hearth_types::*;
use std::collections::BTreeMap;
use std::time::Duration;

const SETTLE_TIME: Duration = Duration::from_secs(3);
const ORDER_CONSTRAINT: &str = "order o Mandatory: disk app";
const RESTART_ACTIONS: [&str; 2] = ["stop disk", "start disk"];

fn apply_peer_report(fixture: &mut ExecutorFixture, id: &str, kind: ReportKind) {
    let (node, up_to_assignment) = (NodeName::from(PEER_NODE), AssignmentId(fixture.cluster_state.applied.0));
    let (number, incarnation) = (fixture.cluster_state.nodes[&node].last_report_number + 1, Incarnation(22));
    fixture.apply_entry(Entry::Report(Report {
        node,
        incarnation,
        number,
        resource: id.into(),
        up_to_assignment,
        kind,
        wall_ms: None,
    }));
}

/// Returns a node on which `local` is running, while the peer runs `remote`.
fn running_on_two_nodes(local: &str, remote: &str) -> ExecutorFixture {
    let mut fixture = ExecutorFixture::probed(&["disk", "app"]);
    fixture.apply_entry(Entry::Assign { group: remote.into(), node: PEER_NODE.into(), reason: "test".into() });
    apply_peer_report(&mut fixture, remote, ReportKind::Started);
    fixture.load_graph(ORDER_CONSTRAINT);
    fixture.assign(local);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), [format!("start {local}")]);
    fixture
}

fn disk_state(fixture: &ExecutorFixture) -> ResourceState {
    *fixture.cluster_state.states.get(&("disk".into(), LOCAL_NODE.into())).unwrap()
}

/// Harm: a file server is restarted under the application that has it mounted on another node.
#[test]
fn a_failed_resource_is_restarted_after_its_remote_dependent_has_stopped() {
    let mut fixture = running_on_two_nodes("disk", "app");
    fixture.fail_monitor("disk");
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), [""; 0]);
    assert_eq!(fixture.wait_reason("disk"), Some(format!("it is waiting for app to stop on {PEER_NODE}")));
    apply_peer_report(&mut fixture, "app", ReportKind::Stopped);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), RESTART_ACTIONS);
    assert_eq!(disk_state(&fixture), ResourceState::Started);
}

#[test]
fn a_changed_resource_is_reported_as_stale_and_not_as_failed() {
    let mut fixture = running_on_two_nodes("disk", "app");
    let mut changed = resource_model(&["disk", "app"]);
    changed.groups[0].resources[0].agent = "another".into();
    fixture.configure_model(changed);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), [""; 0]);
    assert_eq!((disk_state(&fixture), fixture.cluster_state.failures.len()), (ResourceState::Stale, 0));
    apply_peer_report(&mut fixture, "app", ReportKind::Stopped);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), RESTART_ACTIONS);
}

/// Harm: a failed resource stays stopped because the peer does not respond. Or the peer's application keeps running
/// although the resource that it depends on was restarted.
#[test]
fn a_silent_peer_is_not_waited_for_and_its_dependent_is_restarted_later() {
    let mut fixture = running_on_two_nodes("disk", "app");
    fixture.handle(ExecutorInput::Peers(BTreeMap::new()));
    fixture.fail_monitor("disk");
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), RESTART_ACTIONS);
    assert_eq!(disk_state(&fixture), ResourceState::Failed);
    apply_peer_report(&mut fixture, "app", ReportKind::Stopped);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), [""; 0]);
    assert_eq!(disk_state(&fixture), ResourceState::Started);
}

/// Harm: after a power failure an application starts because the cluster state still shows its disk as started.
#[test]
fn resource_states_from_before_a_peer_rebooted_are_ignored() {
    let mut fixture = running_on_two_nodes("app", "disk");
    let peers = |incarnation| ExecutorInput::Peers([(PEER_NODE.into(), Incarnation(incarnation))].into());
    fixture.handle(peers(23));
    fixture.fail_monitor("app");
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop app"]);
    fixture.handle(peers(22));
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["start app"]);
}

/// Stores a graph in the cluster state, as a change of the configuration does, and gives `id` another agent.
fn change_definition(fixture: &mut ExecutorFixture, constraint: &str, id: &str) {
    let mut changed = resource_model(&["disk", "app"]);
    changed
        .groups
        .iter_mut()
        .filter(|group| group.id.as_str() == id)
        .for_each(|group| group.resources[0].agent = "another".into());
    let text = format!("primitive disk Dummy\nprimitive app Dummy\n{constraint}").into();
    let source = hearth_crm::GraphSource { text, ..Default::default() };
    fixture.load_graph(constraint);
    let (digest, nodes) = (fixture.cluster_state.digest, fixture.cluster_state.node_order.clone());
    fixture.apply_entry(Entry::Batch(vec![
        Entry::Configure { model: changed, digest, nodes },
        Entry::Graph { digest, source },
    ]));
}

/// Harm: one change restarts two resources, and the faster node ignores their optional order.
#[test]
fn a_restart_waits_for_the_peer_to_report_whether_its_dependent_restarts() {
    let mut fixture = running_on_two_nodes("disk", "app");
    change_definition(&mut fixture, "order o Optional: disk app", "disk");
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), [""; 0]);
    assert_eq!(fixture.wait_reason("disk"), Some(format!("it is waiting for app to stop on {PEER_NODE}")));
    apply_peer_report(&mut fixture, "app", ReportKind::Outlook(None));
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), RESTART_ACTIONS);
    assert_eq!(fixture.cluster_state.action_forecast(&"disk".into(), &LOCAL_NODE.into()), None);
}

#[test]
fn a_restart_keeps_an_optional_order_after_a_restart_on_the_peer() {
    for report in [ReportKind::Started, ReportKind::Outlook(Some(ActionForecast::Stalled))] {
        let mut fixture = running_on_two_nodes("app", "disk");
        fixture.load_graph("order o Optional: disk app");
        apply_peer_report(&mut fixture, "disk", ReportKind::Stale);
        fixture.fail_monitor("app");
        assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop app"]);
        apply_peer_report(&mut fixture, "disk", report);
        assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["start app"]);
    }
}

/// Harm: two nodes wait for each other, and neither applies the change.
#[test]
fn a_restart_waits_for_a_remote_start_unless_that_would_deadlock() {
    for (symmetrical, expected) in [(false, &[][..]), (true, &RESTART_ACTIONS[..])] {
        let mut fixture = running_on_two_nodes("disk", "app");
        change_definition(
            &mut fixture,
            &format!("order o Mandatory: app:start disk:stop symmetrical={symmetrical}"),
            "disk",
        );
        apply_peer_report(&mut fixture, "app", ReportKind::Stale);
        assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), expected);
    }
}

/// Harm: the planner assigns a stopping disk to the same node again, and starts the application because the disk still
/// counts as started.
#[test]
fn a_stopping_predecessor_does_not_count_as_started() {
    let mut fixture = running_on_two_nodes("disk", "app");
    apply_peer_report(&mut fixture, "app", ReportKind::Stopped);
    fixture.unassign("disk");
    fixture.deliver_reports();
    assert_eq!(fixture.pending_ops(), ["stop disk"]);
    assert_eq!(disk_state(&fixture), ResourceState::Stale);

    fixture.assign("disk");
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), RESTART_ACTIONS);
    assert_eq!(disk_state(&fixture), ResourceState::Started);
}

#[test]
fn a_planned_stop_waits_for_a_remote_start_even_if_that_has_been_withdrawn() {
    for is_withdrawn in [false, true] {
        let mut fixture = running_on_two_nodes("disk", "app");
        fixture.load_graph("order o Optional: app:start disk:stop symmetrical=false");
        apply_peer_report(&mut fixture, "app", ReportKind::Stopped);
        fixture.apply_entry(Entry::Assign { group: "app".into(), node: PEER_NODE.into(), reason: "test".into() });
        if is_withdrawn {
            fixture.unassign("app");
        }
        fixture.unassign("disk");
        assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), [""; 0]);
        apply_peer_report(&mut fixture, "app", ReportKind::Started);
        assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop disk"]);
    }
}

/// Harm: the report of a restart stops the managed dependents, although an unmanaged one prevents that restart.
#[test]
fn a_restart_is_not_announced_while_a_remote_dependent_is_unmanaged() {
    let mut fixture = running_on_two_nodes("disk", "app");
    fixture.load_graph(&format!("primitive app Dummy meta is-managed=false\n{ORDER_CONSTRAINT}"));
    let mut changed = resource_model(&["disk", "app"]);
    changed.groups[0].resources[0].agent = "another".into();
    fixture.configure_model(changed);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), [""; 0]);
    assert_eq!(disk_state(&fixture), ResourceState::Started);

    fixture.load_graph(ORDER_CONSTRAINT);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), [""; 0]);
    assert_eq!(disk_state(&fixture), ResourceState::Stale);
}

#[test]
fn a_start_does_not_rely_on_a_remote_predecessor_that_is_about_to_stop() {
    let mut fixture = running_on_two_nodes("app", "disk");
    fixture.load_graph("order o Mandatory: disk app symmetrical=false");
    fixture.unassign("disk");
    fixture.fail_monitor("app");
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop app"]);
}
