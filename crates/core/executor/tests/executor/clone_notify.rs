//! Tests of clone instances that are notified before one of them changes (`notify`).

use crate::fixture::*;
use hearth_executor::{ExecutorInput, ExecutorOutput};
use hearth_types::*;

fn acknowledge_notification(fixture: &mut ExecutorFixture, action: OpAction) {
    fixture.handle(ExecutorInput::InstancesNotified { resource: "db@a".into(), action });
}

fn sent_notifications(fixture: &ExecutorFixture) -> Vec<(OpAction, bool)> {
    let as_notification = |output: &ExecutorOutput| match output {
        ExecutorOutput::NotifyInstances { action, is_done, .. } => Some((*action, *is_done)),
        _ => None,
    };
    fixture.out.iter().filter_map(as_notification).collect()
}

/// Harm: a replica becomes the primary while another one has newer data, because they were never compared.
#[test]
fn an_action_waits_until_the_other_instances_are_notified() {
    let mut fixture = ExecutorFixture::probed(&["db@a"]);
    fixture.assign("db@a");
    assert!(fixture.pending_ops().is_empty(), "{:?}", fixture.pending_ops());
    // An acknowledgement of a different action has no effect.
    acknowledge_notification(&mut fixture, OpAction::Stop);
    assert!(fixture.pending_ops().is_empty());
    acknowledge_notification(&mut fixture, OpAction::Start);
    assert_eq!(fixture.pending_ops(), ["start db@a"]);
    fixture.run_until_idle();

    fixture.unassign("db@a");
    assert!(fixture.pending_ops().is_empty());
    acknowledge_notification(&mut fixture, OpAction::Stop);
    assert_eq!(fixture.pending_ops(), ["stop db@a"]);
    fixture.run_until_idle();
    let (start, stop) = (OpAction::Start, OpAction::Stop);
    assert_eq!(sent_notifications(&fixture), [(start, false), (start, true), (stop, false), (stop, true)]);
}

/// Harm: an isolated node keeps writing because it cannot notify the other instances of its stop (R-LEASE-5).
#[test]
fn a_node_without_a_lease_stops_without_a_notification() {
    let mut fixture = ExecutorFixture::probed(&["db@a"]);
    fixture.enable_stop_all_on_lease_loss();
    fixture.assign("db@a");
    acknowledge_notification(&mut fixture, OpAction::Start);
    fixture.run_until_idle();

    fixture.unassign("db@a");
    assert!(fixture.pending_ops().is_empty());
    fixture.set_permissions(NO_PERMISSIONS);
    assert_eq!(fixture.pending_ops(), ["stop db@a"]);
    fixture.run_until_idle();
    // The abandoned notification does not affect the next action.
    fixture.set_permissions(ALL_PERMISSIONS);
    fixture.assign("db@a");
    assert!(fixture.pending_ops().is_empty());
    acknowledge_notification(&mut fixture, OpAction::Start);
    assert_eq!(fixture.pending_ops(), ["start db@a"]);
}

/// Harm: a dead primary is stopped before it is demoted, its agent refuses, and no node serves the database.
#[test]
fn a_failed_promoted_instance_is_demoted_before_it_is_stopped() {
    let mut fixture = ExecutorFixture::probed(&["db@a", "db:promoted"]);
    fixture.assign("db@a");
    acknowledge_notification(&mut fixture, OpAction::Start);
    fixture.run_until_idle();
    fixture.assign("db:promoted");
    fixture.run_until_idle();
    while !fixture.pending_ops().contains(&"monitor db@a".to_owned()) {
        assert!(fixture.advance_to_deadline(), "db@a is never monitored");
    }

    fixture.op_history.clear();
    fixture.fail_op("monitor db@a");
    acknowledge_notification(&mut fixture, OpAction::Stop);
    fixture.run_until_idle();
    acknowledge_notification(&mut fixture, OpAction::Stop);
    fixture.run_until_idle();
    fixture.advance_time(std::time::Duration::from_secs(3));
    acknowledge_notification(&mut fixture, OpAction::Start);
    fixture.run_until_idle();
    let changes: Vec<&str> =
        fixture.op_history.iter().map(String::as_str).filter(|action| !action.starts_with("monitor")).collect();
    assert_eq!(changes, ["stop db:promoted", "stop db@a", "start db@a", "start db:promoted"]);
}
