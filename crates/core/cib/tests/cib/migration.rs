//! R-TAKE-11: a migrating resource may be active on two nodes, and is not assigned again until both have reported.

use crate::cluster::*;
use hearth_cib::*;
use hearth_types::*;

const VM_RESOURCE: &str = "ocf:heartbeat:VirtualDomain";

fn migrate_entry(node: &str) -> Entry {
    Entry::Migrate { group: VM_RESOURCE.into(), node: node.into(), reason: "test".into() }
}

fn migration_failed() -> ReportKind {
    failure_report(|code, message| ReportKind::MigrationFailed { code, message })
}

/// Returns a cluster in which the virtual machine is running on node a.
fn cluster_with_running_vm() -> Cluster {
    let mut cluster = Cluster::new(&[VM_RESOURCE, "web"]);
    cluster.apply_ok(Cluster::assign(VM_RESOURCE, "a"));
    cluster.apply_report("a", VM_RESOURCE, ReportKind::Started);
    cluster
}

fn migration_stage(cluster: &Cluster) -> Option<MigrationStage> {
    cluster.0.migration_of(&VM_RESOURCE.into()).map(|migration| migration.stage)
}

#[test]
fn both_nodes_are_flagged_until_the_source_has_cleaned_up() {
    let mut cluster = cluster_with_running_vm();
    cluster.apply_ok(migrate_entry("b"));
    assert!(cluster.is_flagged(VM_RESOURCE, "a") && cluster.is_flagged(VM_RESOURCE, "b"));
    assert_eq!(cluster.0.assignments[&GroupId::from(VM_RESOURCE)].node.as_str(), "b");

    // A probe on the destination before the transfer says nothing about what will arrive.
    cluster.apply_report("b", VM_RESOURCE, ReportKind::NotRunning);
    assert!(cluster.is_flagged(VM_RESOURCE, "b"));

    cluster.apply_report("a", VM_RESOURCE, ReportKind::Sent);
    cluster.apply_report("b", VM_RESOURCE, ReportKind::Started);
    assert_eq!(migration_stage(&cluster), None);
    assert!(cluster.is_flagged(VM_RESOURCE, "a"), "the source stays flagged until its stop");
    cluster.apply_report("a", VM_RESOURCE, ReportKind::Stopped);
    assert!(!cluster.is_flagged(VM_RESOURCE, "a") && cluster.is_flagged(VM_RESOURCE, "b"));
}

/// Harm: the virtual machine comes up on the destination after it was restarted elsewhere, and both write to its disk.
#[test]
fn a_failed_migration_blocks_assignment_until_both_nodes_have_stopped() {
    // After a failed migration, the source node must stop the resource first, and then the target node (R-TAKE-11).
    for reporter in ["a", "b"] {
        let mut cluster = cluster_with_running_vm();
        cluster.apply_ok(migrate_entry("b"));
        if reporter == "b" {
            cluster.apply_report("a", VM_RESOURCE, ReportKind::Sent);
        }
        cluster.apply_report(reporter, VM_RESOURCE, migration_failed());
        let early = cluster.0.applied.0;

        // The resource cannot even be assigned to a node on which it may already be active.
        ["a", "b"].iter().for_each(|node| cluster.assert_rejected("R-TAKE-3", Cluster::assign(VM_RESOURCE, node)));
        cluster.apply_report("b", VM_RESOURCE, ReportKind::Stopped);
        assert!(cluster.is_flagged(VM_RESOURCE, "b"), "data may still arrive until the source has stopped");
        cluster.apply_report("a", VM_RESOURCE, ReportKind::Stopped);
        assert_eq!(migration_stage(&cluster), Some(MigrationStage::StoppingTarget));

        let old = cluster.report_entry("b", VM_RESOURCE, early, ReportKind::Stopped);
        cluster.apply_ok(old);
        assert!(cluster.is_flagged(VM_RESOURCE, "b"), "a stop from before the source's stop does not count");
        ["a", "b"].iter().for_each(|node| cluster.assert_rejected("R-TAKE-3", Cluster::assign(VM_RESOURCE, node)));
        cluster.apply_report("b", VM_RESOURCE, ReportKind::Stopped);
        assert_eq!(migration_stage(&cluster), None);
        cluster.apply_ok(Cluster::assign(VM_RESOURCE, "a"));
    }
}

#[test]
fn a_node_lost_during_a_migration_keeps_its_flag() {
    let lose = |cluster: &mut Cluster, node: &str| {
        let generation = cluster.0.nodes[&NodeName::from(node)].generation;
        cluster.apply_ok(Entry::Lost { node: node.into(), generation });
        generation
    };
    let fence = |cluster: &mut Cluster, node: &str, generation| {
        let (confirmation, up_to_index) = ("its power is off".to_owned(), cluster.0.applied);
        cluster.apply_ok(Entry::Fenced { node: node.into(), generation, confirmation, up_to_index, request: None });
    };

    // The destination is lost. The source stops the resource, and may restart it only after the destination is fenced.
    let mut cluster = cluster_with_running_vm();
    cluster.apply_ok(migrate_entry("b"));
    let generation = lose(&mut cluster, "b");
    cluster.apply_report("a", VM_RESOURCE, ReportKind::Stopped);
    cluster.assert_rejected("R-TAKE-3", Cluster::assign(VM_RESOURCE, "a"));
    fence(&mut cluster, "b", generation);
    cluster.apply_ok(Cluster::assign(VM_RESOURCE, "a"));

    // The source is lost while it is sending, so it is unknown how much has arrived.
    let mut cluster = cluster_with_running_vm();
    cluster.apply_ok(migrate_entry("b"));
    let generation = lose(&mut cluster, "a");
    fence(&mut cluster, "a", generation);
    assert_eq!(migration_stage(&cluster), Some(MigrationStage::StoppingTarget));
    cluster.apply_report("b", VM_RESOURCE, ReportKind::Stopped);
    cluster.apply_ok(Cluster::assign(VM_RESOURCE, "b"));

    // The source node is lost after `migrate_to` has succeeded, so the target node keeps the resource.
    let mut cluster = cluster_with_running_vm();
    cluster.apply_ok(migrate_entry("b"));
    cluster.apply_report("a", VM_RESOURCE, ReportKind::Sent);
    let generation = lose(&mut cluster, "a");
    cluster.apply_report("b", VM_RESOURCE, ReportKind::Started);
    assert_eq!(cluster.0.assignments[&GroupId::from(VM_RESOURCE)].node.as_str(), "b");
    fence(&mut cluster, "a", generation);
    assert!(cluster.is_flagged(VM_RESOURCE, "b") && !cluster.is_flagged(VM_RESOURCE, "a"));
}

#[test]
fn only_a_single_healthy_ocf_resource_is_migrated() {
    let mut cluster = cluster_with_running_vm();
    cluster.apply_ok(Cluster::assign("web", "a"));
    cluster.apply_report("a", "web", ReportKind::Started);
    let web = Entry::Migrate { group: "web".into(), node: "b".into(), reason: "test".into() };
    cluster.assert_rejected("R-TAKE-11", web);
    cluster.assert_rejected("R-TAKE-11", migrate_entry("a"));

    cluster.apply_report("a", VM_RESOURCE, monitor_failed());
    cluster.assert_rejected("R-TAKE-11", migrate_entry("b"));
    cluster.apply_report("a", VM_RESOURCE, ReportKind::Started);

    cluster.apply_ok(migrate_entry("b"));
    cluster.assert_rejected("R-TAKE-11", migrate_entry("a"));

    // Withdrawing the assignment aborts the migration on both nodes.
    cluster.apply_ok(Cluster::unassign(VM_RESOURCE));
    assert_eq!(migration_stage(&cluster), Some(MigrationStage::StoppingSource));
}

#[test]
fn failures_and_rejections_name_the_side_of_the_migration() {
    for (node, action) in [("a", OpAction::MigrateTo), ("b", OpAction::MigrateFrom)] {
        let mut cluster = cluster_with_running_vm();
        cluster.apply_ok(migrate_entry("b"));
        let rejection =
            cluster.0.check_no_second_owner(cluster.0.model.group(&VM_RESOURCE.into()).unwrap(), &"b".into());
        assert_eq!(rejection, Err(Rejection::MayBeActive { resource: VM_RESOURCE.into(), node: "a".into() }));
        cluster.apply_report(node, VM_RESOURCE, migration_failed());
        assert_eq!(cluster.0.failure_count(&VM_RESOURCE.into(), &node.into(), action), 1);
    }
}
