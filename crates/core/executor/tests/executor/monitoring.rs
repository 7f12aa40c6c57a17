//! Tests of recurring monitors, and of the probes for resources that should not be running on this node.

use crate::fixture::{ALL_PERMISSIONS, ExecutorFixture, LOCAL_NODE, NO_PERMISSIONS, resource_model, resource_spec};
use hearth_cib::{Entry, MaintenanceRequest, MaintenanceSubject, RequestId};
use hearth_executor::{ExecutorInput, LocalState};
use hearth_types::*;
use std::time::Duration;

/// A recurring probe finds a resource that an operator has started, or that the init system started at boot (R-TAKE-4).
#[test]
fn a_resource_started_outside_hearth_is_found_and_stopped() {
    for (id, within) in [("web", 61), ("10.0.0.1", 11), ("/srv", 11)] {
        let mut fixture = ExecutorFixture::probed(&[id]);
        fixture.running_resources.insert(id.into(), resource_spec(id).into());
        fixture.op_history.clear();
        fixture.advance_time(Duration::from_secs(within));
        assert_eq!(fixture.pending_ops(), [format!("probe {id}")], "the resource is not probed");
        fixture.finish_op_at(0, None);
        assert_eq!(fixture.executor.unconfirmed_reports().count(), 1, "the finding is reported");
        fixture.run_until_idle();
        assert_eq!(fixture.op_history, [format!("probe {id}"), format!("stop {id}")]);
        assert!(fixture.cluster_state.may_be_active.is_empty() && fixture.running_ids().is_empty());
    }
}

/// Harm: a service dies, and every client is refused until its monitor is due.
#[test]
fn a_process_exit_triggers_an_immediate_monitor() {
    let mut fixture = ExecutorFixture::with_running_groups(&["web mail"]);
    fixture.handle(ExecutorInput::ProcessExited { resource: "web".into() });
    assert_eq!(fixture.pending_ops(), ["monitor web"]);
    fixture.finish_op("monitor web", Some(OpOutcome::NotRunning));
    assert_eq!(fixture.pending_ops(), ["stop mail"], "the later member stops first");
}

/// Harm: each of hundreds of idle resources keeps the heartbeat thread busy at every monitor interval.
#[test]
fn the_executor_does_not_poll_resources_that_the_driver_monitors() {
    let mut fixture = ExecutorFixture::probed(&["web", "10.0.0.1", "/srv"]);
    fixture.delegates_monitors = true;
    fixture.assign("web");
    fixture.run_until_idle();
    fixture.assign("10.0.0.1");
    fixture.run_until_idle();
    fixture.advance_time(Duration::from_secs(61));
    fixture.run_until_idle();
    fixture.op_history.clear();
    fixture.advance_time(Duration::from_secs(3600));
    assert_eq!(fixture.op_history, Vec::<String>::new());

    // The driver reports any change, both for running resources and for stopped ones.
    fixture.running_resources.remove(&"web".into());
    fixture.running_resources.insert("/srv".into(), resource_spec("/srv").into());
    for id in ["web", "/srv"] {
        fixture.handle(ExecutorInput::ProcessExited { resource: id.into() });
    }
    assert_eq!(fixture.pending_ops(), ["monitor web", "probe /srv"]);
    fixture.run_until_idle();
    assert_eq!(fixture.op_history[2..], ["stop web", "stop /srv", "start web"]);
}

/// Harm: an operator shortens the timeout, and the next hang of the service still lasts for the old one.
#[test]
fn a_new_timeout_reaches_the_drivers_monitor() {
    let mut fixture = ExecutorFixture::probed(&["web"]);
    fixture.delegates_monitors = true;
    fixture.assign("web");
    fixture.run_until_idle();
    let mut model = resource_model(&["web"]);
    model.groups[0].resources[0].timeouts.monitor = Duration::from_secs(2);
    fixture.configure_model(model);
    fixture.advance_time(Duration::from_secs(61));
    assert_eq!(fixture.pending_ops(), ["monitor web"]);
}

/// Harm: the status script of a service keeps running while operators work on the service (R-TAKE-10).
#[test]
fn maintenance_cancels_the_drivers_monitor() {
    let mut fixture = ExecutorFixture::probed(&["web"]);
    fixture.delegates_monitors = true;
    fixture.assign("web");
    fixture.run_until_idle();
    let request = RequestId { origin: LOCAL_NODE.into(), incarnation: fixture.incarnation, number: 1 };
    let author = MaintenanceRequest { by: "root".into(), since: "noon".into(), since_ms: 1 };
    fixture.apply_entry(Entry::Maintain { request, subject: MaintenanceSubject::All, is_enabled: true, author });
    fixture.sync_state();
    assert_eq!(
        (fixture.cancelled_ops.len(), fixture.pending_ops()),
        (1, Vec::new()),
        "the driver's monitor must be cancelled"
    );
}

/// Harm: the script of every resource that was ever configured keeps being run, and each reload makes the node slower.
#[test]
fn the_recurring_monitor_of_a_removed_resource_is_cancelled() {
    for was_running in [false, true] {
        let mut fixture = ExecutorFixture::probed(&["web"]);
        fixture.delegates_monitors = true;
        fixture.advance_time(Duration::from_secs(61));
        fixture.run_until_idle();
        if was_running {
            fixture.assign("web");
            fixture.run_until_idle();
        }
        assert_eq!(fixture.cancelled_ops.len(), 0);
        fixture.configure_groups(&[]);
        fixture.run_until_idle();
        assert_eq!((fixture.cancelled_ops.len(), fixture.running_ids()), (1, Vec::new()), "was running: {was_running}");
    }
}

#[test]
fn a_hanging_probe_on_a_standby_does_not_delay_a_takeover() {
    let mut fixture = ExecutorFixture::probed(&["web"]);
    fixture.advance_time(Duration::from_secs(61));
    assert_eq!((fixture.pending_ops(), fixture.cancelled_ops.len()), (vec!["probe web".to_string()], 0));
    fixture.assign("web");
    assert_eq!(fixture.cancelled_ops.len(), 1, "the probe is cancelled");
    fixture.finish_op("probe web", Some(OpOutcome::Cancelled));
    assert_eq!(fixture.pending_ops(), ["start web"]);

    // Even if the probe succeeds at that moment, its result does not replace the start.
    let mut fixture = ExecutorFixture::probed(&["web"]);
    fixture.advance_time(Duration::from_secs(61));
    fixture.assign("web");
    fixture.running_resources.insert("web".into(), resource_spec("web").into());
    fixture.finish_op("probe web", None);
    assert_eq!(fixture.pending_ops(), ["start web"]);
}

/// An agent error does not undo a confirmed stop. Many agents cannot report a status on a node that lacks their data.
#[test]
fn a_failed_recurring_probe_leaves_the_resource_stopped() {
    for outcome in [
        OpOutcome::Failed { code: Some(1), message: "no configuration".into() },
        OpOutcome::TimedOut { message: String::new() },
    ] {
        let mut fixture = ExecutorFixture::probed(&["web"]);
        fixture.advance_time(Duration::from_secs(61));
        fixture.finish_op("probe web", Some(outcome));
        assert_eq!(fixture.executor.unconfirmed_reports().count(), 0);
        assert_eq!(fixture.executor.local_state(&"web".into()), LocalState::Stopped);
        assert!(fixture.pending_ops().is_empty());
    }
}

/// A recurring probe of a stopped resource must not delay a shutdown (R-LEAVE-1).
#[test]
fn a_recurring_probe_does_not_count_as_holding_the_resource() {
    let mut fixture = ExecutorFixture::probed(&["web"]);
    fixture.advance_time(Duration::from_secs(61));
    assert_eq!(fixture.pending_ops(), ["probe web"]);
    assert!(!fixture.executor.may_have_active_resources() && fixture.executor.possibly_active_resources().is_empty());
}

#[test]
fn no_recurring_probe_runs_without_a_monitor_or_a_lease() {
    let mut unmonitored = resource_model(&["web"]);
    unmonitored.groups[0].resources[0].monitor = None;
    let mut fixture = ExecutorFixture::probed(&["web"]);
    fixture.configure_model(unmonitored);
    fixture.advance_time(Duration::from_secs(600));
    assert!(fixture.pending_ops().is_empty());

    let mut fixture = ExecutorFixture::probed(&["web"]);
    fixture.set_permissions(NO_PERMISSIONS);
    fixture.advance_time(Duration::from_secs(600));
    assert!(fixture.pending_ops().is_empty());
}

/// Harm: the lease expires briefly while an address is being monitored. The address is removed but still counts as
/// running, so it is unreachable until the next monitor finds it missing (R-LEASE-5, R-MEM-7).
#[test]
fn an_address_withdrawn_during_its_monitor_does_not_count_as_running() {
    let mut fixture = ExecutorFixture::with_running_groups(&["10.0.0.1 web"]);
    while !fixture.pending_ops().contains(&"monitor 10.0.0.1".to_owned()) {
        assert!(fixture.advance_to_deadline(), "the address is never monitored");
    }
    fixture.set_permissions(NO_PERMISSIONS);
    fixture.set_permissions(ALL_PERMISSIONS);
    fixture.finish_op("monitor 10.0.0.1", Some(OpOutcome::Cancelled));
    assert!(fixture.executor.running_addresses().is_empty());
    assert!(fixture.conflict_probes.contains(&"10.0.0.1".into()), "another node may have taken the address");
}
