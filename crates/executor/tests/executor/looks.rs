//! What should not run here is looked for while the daemon runs; each test named for the harm it prevents.

use crate::world::{ALL, ME, NOTHING, World, model, resource};
use hearth_cib::{Entry, MAINTENANCE_FROM, Maintenance, MaintenanceSubject, RequestId};
use hearth_executor::{ExecutorInput, LocalState};
use hearth_types::*;
use std::time::Duration;

/// R-TAKE-4: by a person, or by the machine when it booted.
#[test]
fn started_by_somebody_beside_its_owner_and_only_the_next_daemon_finds_it() {
    for (id, within) in [("web", 61), ("10.0.0.1", 11), ("/srv", 11)] {
        let mut world = World::ready(&[id]);
        world.runs.insert(id.into(), resource(id).into());
        world.history.clear();
        world.pass(Duration::from_secs(within));
        assert_eq!(world.under_way(), [format!("probe {id}")], "nobody looks");
        world.finish_at(0, None);
        assert_eq!(world.executor.unconfirmed_reports().count(), 1, "the record is told");
        world.run();
        assert_eq!(world.history, [format!("probe {id}"), format!("stop {id}")]);
        assert!(world.record.may_be_active.is_empty() && world.running_ids().is_empty());
    }
}

/// Harm: a service dies, and every client is refused until its monitor is due.
#[test]
fn a_process_has_ended_and_nobody_looks_before_the_next_monitor() {
    let mut world = World::running(&["web mail"]);
    world.handle(ExecutorInput::ProcessEnded { resource: "web".into() });
    assert_eq!(world.under_way(), ["monitor web"]);
    world.finish("monitor web", Some(OpOutcome::NotRunning));
    assert_eq!(world.under_way(), ["stop mail"], "what stands behind it goes first");
}

/// Harm: of hundreds of resources at rest each one keeps the heartbeat thread busy at every monitor.
#[test]
fn what_the_driver_watches_is_asked_for_by_every_monitor_too() {
    let mut world = World::ready(&["web", "10.0.0.1", "/srv"]);
    world.watches = true;
    world.assign("web");
    world.run();
    world.assign("10.0.0.1");
    world.run();
    world.pass(Duration::from_secs(61));
    world.run();
    world.history.clear();
    world.pass(Duration::from_secs(3600));
    assert_eq!(world.history, Vec::<String>::new());
    // It says when anything is new, of what runs and of what should not.
    world.runs.remove(&"web".into());
    world.runs.insert("/srv".into(), resource("/srv").into());
    for id in ["web", "/srv"] {
        world.handle(ExecutorInput::ProcessEnded { resource: id.into() });
    }
    assert_eq!(world.under_way(), ["monitor web", "probe /srv"]);
    world.run();
    assert_eq!(world.history[2..], ["stop web", "stop /srv", "start web"]);
}

/// R-TAKE-10. Harm: people work on a service, and its status script runs all the same.
#[test]
fn what_the_driver_watches_is_looked_at_in_maintenance_too() {
    let mut world = World::ready(&["web"]);
    world.watches = true;
    world.assign("web");
    world.run();
    world.record.wire_version = MAINTENANCE_FROM;
    let request = RequestId { origin: ME.into(), incarnation: world.incarnation, number: 1 };
    let order = Maintenance { by: "root".into(), since: "noon".into(), since_ms: 1 };
    world.decide(Entry::Maintain { request, subject: MaintenanceSubject::All, begins: true, order });
    world.show();
    assert_eq!((world.cancelled.len(), world.under_way()), (1, Vec::new()), "who watches it goes on");
}

/// Harm: the script of every resource that was ever configured keeps being run, and each reload makes the node slower.
#[test]
fn the_recurring_monitor_of_a_removed_resource_ends() {
    for was_running in [false, true] {
        let mut world = World::ready(&["web"]);
        world.watches = true;
        world.pass(Duration::from_secs(61));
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
fn status_of_a_standby_that_hangs_delays_a_takeover() {
    let mut world = World::ready(&["web"]);
    world.pass(Duration::from_secs(61));
    assert_eq!((world.under_way(), world.cancelled.len()), (vec!["probe web".to_string()], 0));
    world.assign("web");
    assert_eq!(world.cancelled.len(), 1, "it is given up");
    world.finish("probe web", Some(OpOutcome::Cancelled));
    assert_eq!(world.under_way(), ["start web"]);
    // Had it ended well at that moment, it would say nothing of what is to be started.
    let mut world = World::ready(&["web"]);
    world.pass(Duration::from_secs(61));
    world.assign("web");
    world.runs.insert("web".into(), resource("web").into());
    world.finish("probe web", None);
    assert_eq!(world.under_way(), ["start web"]);
}

/// What its stop has confirmed is not taken back by an agent that cannot say: many cannot where their data is not.
#[test]
fn status_that_fails_on_a_standby_blocks_what_runs_elsewhere() {
    for outcome in [
        OpOutcome::Failed { code: Some(1), message: "no configuration".into() },
        OpOutcome::TimedOut { message: String::new() },
    ] {
        let mut world = World::ready(&["web"]);
        world.pass(Duration::from_secs(61));
        world.finish("probe web", Some(outcome));
        assert_eq!(world.executor.unconfirmed_reports().count(), 0);
        assert_eq!(world.executor.local_state(&"web".into()), LocalState::Stopped);
        assert!(world.under_way().is_empty());
    }
}

/// R-LEAVE-1
#[test]
fn look_at_what_does_not_run_keeps_a_node_from_leaving_or_counts_as_held() {
    let mut world = World::ready(&["web"]);
    world.pass(Duration::from_secs(61));
    assert_eq!(world.under_way(), ["probe web"]);
    assert!(!world.executor.holds_anything() && world.executor.held().is_empty());
}

#[test]
fn looked_at_though_its_monitor_is_off_or_nothing_vouches_for_this_node() {
    let mut quiet = model(&["web"]);
    quiet.groups[0].resources[0].monitor = None;
    let mut world = World::ready(&["web"]);
    world.configure_as(quiet);
    world.pass(Duration::from_secs(600));
    assert!(world.under_way().is_empty());
    let mut world = World::ready(&["web"]);
    world.rights(NOTHING);
    world.pass(Duration::from_secs(600));
    assert!(world.under_way().is_empty());
}

/// R-LEASE-5, R-MEM-7. Harm: the right to an address is lost for a moment while it is being looked at. It is taken away, counts
/// as running, and answers nobody until the next look finds it missing.
#[test]
fn address_that_was_taken_away_while_it_was_looked_at_counts_as_running() {
    let mut world = World::running(&["10.0.0.1 web"]);
    while !world.under_way().contains(&"monitor 10.0.0.1".to_owned()) {
        assert!(world.next(), "it is never looked at");
    }
    world.rights(NOTHING);
    world.rights(ALL);
    world.finish("monitor 10.0.0.1", Some(OpOutcome::Cancelled));
    assert!(world.executor.running_addresses().is_empty());
    assert!(world.need_wire.contains(&"10.0.0.1".into()), "another may have taken it");
}
