//! Tests of recurring monitors, and of the probes for resources that should not be running on this node.

use crate::world::{ALL_PERMISSIONS, LOCAL, NO_PERMISSIONS, World, model, resource};
use hearth_cib::{Entry, MAINTENANCE_WIRE_VERSION, Maintenance, MaintenanceSubject, RequestId};
use hearth_executor::{ExecutorInput, LocalState};
use hearth_types::*;
use std::time::Duration;

/// R-TAKE-4: the resource was started by an operator, or by the init system at boot.
#[test]
fn a_resource_started_outside_hearth_is_found_and_stopped() {
    for (id, within) in [("web", 61), ("10.0.0.1", 11), ("/srv", 11)] {
        let mut world = World::ready(&[id]);
        world.active.insert(id.into(), resource(id).into());
        world.history.clear();
        world.advance(Duration::from_secs(within));
        assert_eq!(world.pending_ops(), [format!("probe {id}")], "the resource is not probed");
        world.finish_at(0, None);
        assert_eq!(world.executor.unconfirmed_reports().count(), 1, "the finding is reported");
        world.run();
        assert_eq!(world.history, [format!("probe {id}"), format!("stop {id}")]);
        assert!(world.cluster_state.may_be_active.is_empty() && world.running_ids().is_empty());
    }
}

/// Harm: a service dies, and every client is refused until its monitor is due.
#[test]
fn the_end_of_a_process_triggers_an_immediate_monitor() {
    let mut world = World::running(&["web mail"]);
    world.handle(ExecutorInput::ProcessEnded { resource: "web".into() });
    assert_eq!(world.pending_ops(), ["monitor web"]);
    world.finish("monitor web", Some(OpOutcome::NotRunning));
    assert_eq!(world.pending_ops(), ["stop mail"], "the later member stops first");
}

/// Harm: each of hundreds of idle resources keeps the heartbeat thread busy at every monitor interval.
#[test]
fn the_executor_does_not_poll_resources_that_the_driver_monitors() {
    let mut world = World::ready(&["web", "10.0.0.1", "/srv"]);
    world.delegates_monitors = true;
    world.assign("web");
    world.run();
    world.assign("10.0.0.1");
    world.run();
    world.advance(Duration::from_secs(61));
    world.run();
    world.history.clear();
    world.advance(Duration::from_secs(3600));
    assert_eq!(world.history, Vec::<String>::new());

    // The driver reports any change, both for running resources and for stopped ones.
    world.active.remove(&"web".into());
    world.active.insert("/srv".into(), resource("/srv").into());
    for id in ["web", "/srv"] {
        world.handle(ExecutorInput::ProcessEnded { resource: id.into() });
    }
    assert_eq!(world.pending_ops(), ["monitor web", "probe /srv"]);
    world.run();
    assert_eq!(world.history[2..], ["stop web", "stop /srv", "start web"]);
}

/// R-TAKE-10. Harm: the status script of a service keeps running while operators work on it.
#[test]
fn maintenance_cancels_the_drivers_monitor() {
    let mut world = World::ready(&["web"]);
    world.delegates_monitors = true;
    world.assign("web");
    world.run();
    world.cluster_state.wire_version = MAINTENANCE_WIRE_VERSION;
    let request = RequestId { origin: LOCAL.into(), incarnation: world.incarnation, number: 1 };
    let author = Maintenance { by: "root".into(), since: "noon".into(), since_ms: 1 };
    world.decide(Entry::Maintain { request, subject: MaintenanceSubject::All, begins: true, author });
    world.sync_state();
    assert_eq!((world.cancelled.len(), world.pending_ops()), (1, Vec::new()), "the driver's monitor must be cancelled");
}

/// Harm: the script of every resource that was ever configured keeps being run, and each reload makes the node slower.
#[test]
fn the_recurring_monitor_of_a_removed_resource_ends() {
    for was_running in [false, true] {
        let mut world = World::ready(&["web"]);
        world.delegates_monitors = true;
        world.advance(Duration::from_secs(61));
        world.run();
        if was_running {
            world.assign("web");
            world.run();
        }
        assert_eq!(world.cancelled.len(), 0);
        world.configure(&[]);
        world.run();
        assert_eq!((world.cancelled.len(), world.running_ids()), (1, Vec::new()), "was running: {was_running}");
    }
}

#[test]
fn a_hanging_probe_on_a_standby_does_not_delay_a_takeover() {
    let mut world = World::ready(&["web"]);
    world.advance(Duration::from_secs(61));
    assert_eq!((world.pending_ops(), world.cancelled.len()), (vec!["probe web".to_string()], 0));
    world.assign("web");
    assert_eq!(world.cancelled.len(), 1, "the probe is cancelled");
    world.finish("probe web", Some(OpOutcome::Cancelled));
    assert_eq!(world.pending_ops(), ["start web"]);

    // Even if the probe succeeds at that moment, its result does not replace the start.
    let mut world = World::ready(&["web"]);
    world.advance(Duration::from_secs(61));
    world.assign("web");
    world.active.insert("web".into(), resource("web").into());
    world.finish("probe web", None);
    assert_eq!(world.pending_ops(), ["start web"]);
}

/// An agent error does not undo a confirmed stop. Many agents cannot report a status on a node that lacks their data.
#[test]
fn a_failed_recurring_probe_leaves_the_resource_stopped() {
    for outcome in [
        OpOutcome::Failed { code: Some(1), message: "no configuration".into() },
        OpOutcome::TimedOut { message: String::new() },
    ] {
        let mut world = World::ready(&["web"]);
        world.advance(Duration::from_secs(61));
        world.finish("probe web", Some(outcome));
        assert_eq!(world.executor.unconfirmed_reports().count(), 0);
        assert_eq!(world.executor.local_state(&"web".into()), LocalState::Stopped);
        assert!(world.pending_ops().is_empty());
    }
}

/// R-LEAVE-1
#[test]
fn a_recurring_probe_does_not_count_as_holding_the_resource() {
    let mut world = World::ready(&["web"]);
    world.advance(Duration::from_secs(61));
    assert_eq!(world.pending_ops(), ["probe web"]);
    assert!(!world.executor.holds_anything() && world.executor.held_resources().is_empty());
}

#[test]
fn no_recurring_probe_runs_without_a_monitor_or_a_lease() {
    let mut unmonitored = model(&["web"]);
    unmonitored.groups[0].resources[0].monitor = None;
    let mut world = World::ready(&["web"]);
    world.configure_as(unmonitored);
    world.advance(Duration::from_secs(600));
    assert!(world.pending_ops().is_empty());

    let mut world = World::ready(&["web"]);
    world.set_permissions(NO_PERMISSIONS);
    world.advance(Duration::from_secs(600));
    assert!(world.pending_ops().is_empty());
}

/// R-LEASE-5, R-MEM-7. Harm: the lease lapses briefly while an address is being monitored. The address is removed but
/// counts as running, and is unreachable until the next monitor finds it missing.
#[test]
fn an_address_withdrawn_during_its_monitor_does_not_count_as_running() {
    let mut world = World::running(&["10.0.0.1 web"]);
    while !world.pending_ops().contains(&"monitor 10.0.0.1".to_owned()) {
        assert!(world.advance_to_deadline(), "the address is never monitored");
    }
    world.set_permissions(NO_PERMISSIONS);
    world.set_permissions(ALL_PERMISSIONS);
    world.finish("monitor 10.0.0.1", Some(OpOutcome::Cancelled));
    assert!(world.executor.running_addresses().is_empty());
    assert!(world.conflict_probes.contains(&"10.0.0.1".into()), "another node may have taken the address");
}
