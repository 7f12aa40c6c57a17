//! Tests of a node as the source or the target of a live migration (R-TAKE-11).

use crate::fixture::*;
use hearth_cib::{Entry, Report, ReportKind};
use hearth_types::*;

const VM_RESOURCE: &str = "ocf:heartbeat:VirtualDomain";

fn begin_migration(fixture: &mut ExecutorFixture, to: &str) {
    fixture.apply_entry(Entry::Migrate { group: VM_RESOURCE.into(), node: to.into(), reason: "test".into() });
    fixture.sync_state();
}

/// Applies a report of the peer about the virtual machine.
fn apply_peer_report(fixture: &mut ExecutorFixture, kind: ReportKind) {
    let node = &fixture.cluster_state.nodes[&NodeName::from(PEER_NODE)];
    let (number, incarnation) = (node.last_report_number + 1, node.incarnation);
    let up_to_assignment = AssignmentId(fixture.cluster_state.applied.0);
    fixture.apply_entry(Entry::Report(Report {
        node: PEER_NODE.into(),
        incarnation,
        number,
        resource: VM_RESOURCE.into(),
        up_to_assignment,
        kind,
        wall_ms: None,
    }));
    fixture.sync_state();
}

fn migration_failed_report() -> ReportKind {
    ReportKind::MigrationFailed { code: Some(1), message: "no".into() }
}

/// Returns a node that is migrating the virtual machine to its peer.
fn source_node() -> ExecutorFixture {
    let mut fixture = ExecutorFixture::probed(&[VM_RESOURCE]);
    fixture.apply_entry(Entry::Noop);
    fixture.assign(VM_RESOURCE);
    fixture.run_until_idle();
    fixture.op_history.clear();
    begin_migration(&mut fixture, PEER_NODE);
    fixture
}

/// Returns a node to which the peer is migrating the virtual machine.
fn target_node() -> ExecutorFixture {
    let mut fixture = ExecutorFixture::probed(&[VM_RESOURCE]);
    fixture.apply_entry(Entry::Assign { group: VM_RESOURCE.into(), node: PEER_NODE.into(), reason: "test".into() });
    apply_peer_report(&mut fixture, ReportKind::Started);
    fixture.op_history.clear();
    begin_migration(&mut fixture, LOCAL_NODE);
    fixture
}

#[test]
fn the_source_cleans_up_only_after_the_target_is_running_the_resource() {
    let mut fixture = source_node();
    assert_eq!(fixture.pending_ops(), [format!("migrate_to {VM_RESOURCE}")]);
    let args = &fixture.running_ops[0].resource.args;
    assert_eq!(args[..], ["CRM_meta_migrate_source=a", "CRM_meta_migrate_target=b"]);
    fixture.run_until_idle();
    assert_eq!(
        fixture.op_history,
        [format!("migrate_to {VM_RESOURCE}")],
        "the source waits until the target has the resource"
    );
    apply_peer_report(&mut fixture, ReportKind::Started);
    assert_eq!(fixture.pending_ops(), [format!("stop {VM_RESOURCE}")]);
    fixture.run_until_idle();
    assert!(
        fixture.executor.possibly_active_resources().is_empty()
            && fixture.cluster_state.active_flag(&VM_RESOURCE.into(), &LOCAL_NODE.into()).is_none()
    );
}

#[test]
fn a_failed_migration_stops_the_resource_on_the_source() {
    let mut fixture = source_node();
    fixture.fail_op(&format!("migrate_to {VM_RESOURCE}"));
    assert!(fixture.pending_ops().is_empty());
    fixture.deliver_reports();
    assert_eq!(fixture.pending_ops(), [format!("stop {VM_RESOURCE}")]);
    fixture.run_until_idle();
    assert!(fixture.cluster_state.active_flag(&VM_RESOURCE.into(), &LOCAL_NODE.into()).is_none());
}

#[test]
fn the_target_completes_a_migration_only_after_the_source_has_finished() {
    let mut fixture = target_node();
    assert!(fixture.pending_ops().is_empty());
    assert!(fixture.executor.may_have_active_resources(), "it may arrive at any moment");
    fixture.run_until_idle();
    assert!(fixture.cluster_state.active_flag(&VM_RESOURCE.into(), &LOCAL_NODE.into()).is_some());
    apply_peer_report(&mut fixture, ReportKind::Sent);
    assert_eq!(fixture.pending_ops(), [format!("migrate_from {VM_RESOURCE}")]);
    fixture.run_until_idle();
    assert_eq!(fixture.op_history, [format!("migrate_from {VM_RESOURCE}")]);
    assert!(fixture.cluster_state.migrations.is_empty());
    // The saved definition lacks the migration arguments, so they do not cause a restart.
    fixture.run_until_idle();
    assert_eq!(fixture.running_ids(), [VM_RESOURCE]);
}

/// Harm: the virtual machine is running on the target although the source reports a failed migration. It is then
/// started on the source as well.
#[test]
fn after_a_failed_migration_the_target_stops_after_the_source() {
    let mut fixture = target_node();
    let spec = fixture.cluster_state.model.resource(&VM_RESOURCE.into()).unwrap().1.clone();
    fixture.running_resources.insert(VM_RESOURCE.into(), spec.into());
    apply_peer_report(&mut fixture, migration_failed_report());
    fixture.run_until_idle();
    assert!(
        fixture.op_history.is_empty()
            && fixture.cluster_state.active_flag(&VM_RESOURCE.into(), &LOCAL_NODE.into()).is_some()
    );
    apply_peer_report(&mut fixture, ReportKind::Stopped);
    assert_eq!(fixture.pending_ops(), [format!("stop {VM_RESOURCE}")]);
    fixture.run_until_idle();
    assert!(
        fixture.running_ids().is_empty()
            && fixture.cluster_state.active_flag(&VM_RESOURCE.into(), &LOCAL_NODE.into()).is_none()
    );
    assert!(!fixture.executor.may_have_active_resources());
}

#[test]
fn a_failed_migrate_from_is_not_repeated() {
    let mut fixture = target_node();
    apply_peer_report(&mut fixture, ReportKind::Sent);
    fixture.fail_op(&format!("migrate_from {VM_RESOURCE}"));
    fixture.run_until_idle();
    assert!(!fixture.op_history[1..].contains(&format!("migrate_from {VM_RESOURCE}")), "{:?}", fixture.op_history);
    apply_peer_report(&mut fixture, ReportKind::Stopped);
    fixture.run_until_idle();
    assert_eq!(fixture.op_history.last(), Some(&format!("stop {VM_RESOURCE}")));
    assert!(fixture.cluster_state.migrations.is_empty());
}

/// A migration must not continue after the lease has expired, because another node may take over (R-LEASE-5).
#[test]
fn the_end_of_the_lease_cancels_a_migration() {
    let mut fixture = source_node();
    fixture.enable_stop_all_on_lease_loss();
    fixture.set_permissions(NO_PERMISSIONS);
    assert_eq!(fixture.cancelled_ops.len(), 1);
    fixture.finish_op(&format!("migrate_to {VM_RESOURCE}"), Some(OpOutcome::Cancelled));
    assert_eq!(fixture.pending_ops(), [format!("stop {VM_RESOURCE}")]);
}

/// Harm: a shutdown kills the agent while the virtual machine is half on each node.
#[test]
fn a_shutdown_lets_both_halves_of_a_migration_finish() {
    let mut target_node = target_node();
    apply_peer_report(&mut target_node, ReportKind::Sent);
    for mut fixture in [source_node(), target_node] {
        fixture.handle(hearth_executor::ExecutorInput::StopEverything);
        assert_eq!((fixture.running_ops.len(), fixture.cancelled_ops.len()), (1, 0));
        fixture.run_until_idle();
        assert_eq!(fixture.op_history.last(), Some(&format!("stop {VM_RESOURCE}")));
    }
}

#[test]
fn the_loss_of_the_destination_cancels_a_migration() {
    let mut fixture = source_node();
    let generation = fixture.cluster_state.nodes[&NodeName::from(PEER_NODE)].generation;
    fixture.apply_entry(Entry::Lost { node: PEER_NODE.into(), generation });
    fixture.sync_state();
    assert_eq!(fixture.cancelled_ops.len(), 1);
}
