//! Tests of clone instances that are notified before one of them changes (`notify`).

use crate::world::*;
use hearth_executor::{ExecutorInput, ExecutorOutput};
use hearth_types::*;

fn acknowledge(world: &mut World, action: OpAction) {
    world.handle(ExecutorInput::InstancesNotified { resource: "db@a".into(), action });
}

fn notifications(world: &World) -> Vec<(OpAction, bool)> {
    let as_notification = |output: &ExecutorOutput| match output {
        ExecutorOutput::NotifyInstances { action, is_done, .. } => Some((*action, *is_done)),
        _ => None,
    };
    world.out.iter().filter_map(as_notification).collect()
}

/// Harm: a replica becomes the primary while another one has newer data, because they were never compared.
#[test]
fn an_action_waits_until_the_other_instances_are_notified() {
    let mut world = World::ready(&["db@a"]);
    world.assign("db@a");
    assert!(world.pending_ops().is_empty(), "{:?}", world.pending_ops());
    // An acknowledgement of a different action has no effect.
    acknowledge(&mut world, OpAction::Stop);
    assert!(world.pending_ops().is_empty());
    acknowledge(&mut world, OpAction::Start);
    assert_eq!(world.pending_ops(), ["start db@a"]);
    world.run();

    world.unassign("db@a");
    assert!(world.pending_ops().is_empty());
    acknowledge(&mut world, OpAction::Stop);
    assert_eq!(world.pending_ops(), ["stop db@a"]);
    world.run();
    let (start, stop) = (OpAction::Start, OpAction::Stop);
    assert_eq!(notifications(&world), [(start, false), (start, true), (stop, false), (stop, true)]);
}

/// R-LEASE-5. Harm: an isolated node keeps writing because it cannot notify the others of its stop.
#[test]
fn a_node_without_a_lease_stops_without_a_notification() {
    let mut world = World::ready(&["db@a"]);
    world.stop_all_on_loss();
    world.assign("db@a");
    acknowledge(&mut world, OpAction::Start);
    world.run();

    world.unassign("db@a");
    assert!(world.pending_ops().is_empty());
    world.set_permissions(NO_PERMISSIONS);
    assert_eq!(world.pending_ops(), ["stop db@a"]);
    world.run();
    // The abandoned notification does not affect the next action.
    world.set_permissions(ALL_PERMISSIONS);
    world.assign("db@a");
    assert!(world.pending_ops().is_empty());
    acknowledge(&mut world, OpAction::Start);
    assert_eq!(world.pending_ops(), ["start db@a"]);
}

/// Harm: a dead primary is stopped before it is demoted, its agent refuses, and no node serves the database.
#[test]
fn a_failed_promoted_instance_is_demoted_before_it_is_stopped() {
    let mut world = World::ready(&["db@a", "db:promoted"]);
    world.assign("db@a");
    acknowledge(&mut world, OpAction::Start);
    world.run();
    world.assign("db:promoted");
    world.run();
    while !world.pending_ops().contains(&"monitor db@a".to_owned()) {
        assert!(world.advance_to_deadline(), "db@a is never monitored");
    }

    world.history.clear();
    world.fail("monitor db@a");
    acknowledge(&mut world, OpAction::Stop);
    world.run();
    acknowledge(&mut world, OpAction::Stop);
    world.run();
    world.advance(std::time::Duration::from_secs(3));
    acknowledge(&mut world, OpAction::Start);
    world.run();
    let changes: Vec<&str> =
        world.history.iter().map(String::as_str).filter(|action| !action.starts_with("monitor")).collect();
    assert_eq!(changes, ["stop db:promoted", "stop db@a", "start db@a", "start db:promoted"]);
}
