//! R-TAKE-11: this node's half of a live migration.

use crate::world::*;
use hearth_cib::{Entry, MIGRATION_WIRE_VERSION, Report, ReportKind};
use hearth_types::*;

const VM: &str = "ocf:heartbeat:VirtualDomain";

fn migrate(world: &mut World, to: &str) {
    world.decide(Entry::Migrate { group: VM.into(), node: to.into(), reason: "test".into() });
    world.sync_state();
}

/// Applies a report of the peer about the virtual machine.
fn peer_reports(world: &mut World, kind: ReportKind) {
    let node = &world.cluster_state.nodes[&NodeName::from(PEER)];
    let (number, incarnation) = (node.reported + 1, node.incarnation);
    let upto = AssignmentId(world.cluster_state.applied.0);
    world.decide(Entry::Report(Report {
        node: PEER.into(),
        incarnation,
        number,
        resource: VM.into(),
        upto,
        kind,
        wall_ms: None,
    }));
    world.sync_state();
}

fn failed() -> ReportKind {
    ReportKind::MigrationFailed { code: Some(1), message: "no".into() }
}

/// Returns a node that is migrating the virtual machine to its peer.
fn source_node() -> World {
    let mut world = World::ready(&[VM]);
    world.decide(Entry::Noop);
    world.cluster_state.wire_version = MIGRATION_WIRE_VERSION;
    world.assign(VM);
    world.run();
    world.history.clear();
    migrate(&mut world, PEER);
    world
}

/// Returns a node to which the peer is migrating the virtual machine.
fn target_node() -> World {
    let mut world = World::ready(&[VM]);
    world.cluster_state.wire_version = MIGRATION_WIRE_VERSION;
    world.decide(Entry::Assign { group: VM.into(), node: PEER.into(), reason: "test".into() });
    peer_reports(&mut world, ReportKind::Started);
    world.history.clear();
    migrate(&mut world, LOCAL);
    world
}

#[test]
fn the_source_stops_the_resource_only_after_it_has_arrived() {
    let mut world = source_node();
    assert_eq!(world.pending_ops(), [format!("migrate_to {VM}")]);
    let args = &world.ops[0].resource.args;
    assert_eq!(args[..], ["CRM_meta_migrate_source=a", "CRM_meta_migrate_target=b"]);
    world.run();
    assert_eq!(world.history, [format!("migrate_to {VM}")], "the source waits until the target has the resource");
    peer_reports(&mut world, ReportKind::Started);
    assert_eq!(world.pending_ops(), [format!("stop {VM}")]);
    world.run();
    assert!(
        world.executor.held_resources().is_empty() && world.cluster_state.flag(&VM.into(), &LOCAL.into()).is_none()
    );
}

#[test]
fn a_failed_migration_stops_the_resource_on_the_source() {
    let mut world = source_node();
    world.fail(&format!("migrate_to {VM}"));
    assert!(world.pending_ops().is_empty());
    world.deliver_reports();
    assert_eq!(world.pending_ops(), [format!("stop {VM}")]);
    world.run();
    assert!(world.cluster_state.flag(&VM.into(), &LOCAL.into()).is_none());
}

#[test]
fn the_target_takes_over_only_after_the_source_has_sent() {
    let mut world = target_node();
    assert!(world.pending_ops().is_empty());
    assert!(world.executor.holds_anything(), "it may arrive at any moment");
    world.run();
    assert!(world.cluster_state.flag(&VM.into(), &LOCAL.into()).is_some());
    peer_reports(&mut world, ReportKind::Sent);
    assert_eq!(world.pending_ops(), [format!("migrate_from {VM}")]);
    world.run();
    assert_eq!(world.history, [format!("migrate_from {VM}")]);
    assert!(world.cluster_state.migrations.is_empty());
    // The saved definition lacks the migration arguments, so they do not cause a restart.
    world.run();
    assert_eq!(world.running_ids(), [VM]);
}

/// Harm: the virtual machine has come up here although the source reports a failed migration, and then also runs on the
/// source again.
#[test]
fn after_a_failed_migration_the_target_stops_after_the_source() {
    let mut world = target_node();
    let spec = world.cluster_state.model.resource(&VM.into()).unwrap().1.clone();
    world.active.insert(VM.into(), spec.into());
    peer_reports(&mut world, failed());
    world.run();
    assert!(world.history.is_empty() && world.cluster_state.flag(&VM.into(), &LOCAL.into()).is_some());
    peer_reports(&mut world, ReportKind::Stopped);
    assert_eq!(world.pending_ops(), [format!("stop {VM}")]);
    world.run();
    assert!(world.running_ids().is_empty() && world.cluster_state.flag(&VM.into(), &LOCAL.into()).is_none());
    assert!(!world.executor.holds_anything());
}

#[test]
fn a_failed_migrate_from_is_not_repeated() {
    let mut world = target_node();
    peer_reports(&mut world, ReportKind::Sent);
    world.fail(&format!("migrate_from {VM}"));
    world.run();
    assert!(!world.history[1..].contains(&format!("migrate_from {VM}")), "{:?}", world.history);
    peer_reports(&mut world, ReportKind::Stopped);
    world.run();
    assert_eq!(world.history.last(), Some(&format!("stop {VM}")));
    assert!(world.cluster_state.migrations.is_empty());
}

/// R-LEASE-5
#[test]
fn the_end_of_the_lease_cancels_a_migration() {
    let mut world = source_node();
    world.stop_all_on_loss();
    world.set_permissions(NO_PERMISSIONS);
    assert_eq!(world.cancelled.len(), 1);
    world.finish(&format!("migrate_to {VM}"), Some(OpOutcome::Cancelled));
    assert_eq!(world.pending_ops(), [format!("stop {VM}")]);
}

/// Harm: a shutdown kills the agent while the virtual machine is half on each node.
#[test]
fn a_shutdown_lets_both_halves_of_a_migration_finish() {
    let mut target_node = target_node();
    peer_reports(&mut target_node, ReportKind::Sent);
    for mut world in [source_node(), target_node] {
        world.handle(hearth_executor::ExecutorInput::StopEverything);
        assert_eq!((world.ops.len(), world.cancelled.len()), (1, 0));
        world.run();
        assert_eq!(world.history.last(), Some(&format!("stop {VM}")));
    }
}

#[test]
fn the_loss_of_the_destination_cancels_a_migration() {
    let mut world = source_node();
    let generation = world.cluster_state.nodes[&NodeName::from(PEER)].generation;
    world.decide(Entry::Lost { node: PEER.into(), generation });
    world.sync_state();
    assert_eq!(world.cancelled.len(), 1);
}
