//! R-TAKE-10: a group in maintenance keeps its node, and is not assigned to another one.

use crate::cluster::*;
use hearth_cib::*;
use hearth_types::*;

fn maintenance_entry(cluster: &Cluster, number: u64, subject: MaintenanceSubject, is_enabled: bool) -> Entry {
    let author = MaintenanceRequest { by: "root".into(), since: "noon".into(), since_ms: 1 };
    Entry::Maintain { request: cluster.request_id(number), subject, is_enabled, author }
}

fn cluster_in_maintenance(groups: &[&str], subject: MaintenanceSubject) -> Cluster {
    let mut cluster = Cluster::new(groups);
    for group in groups {
        cluster.apply_ok(Cluster::assign(group.split(' ').next().unwrap(), "a"));
    }
    let entry = maintenance_entry(&cluster, 1, subject, true);
    cluster.apply_ok(entry);
    cluster
}

/// Harm: a service fails over while an operator is working on its node, and runs twice when the operator starts it by
/// hand.
#[test]
fn a_group_that_loses_its_node_is_not_assigned_during_maintenance() {
    // A group in maintenance does not fail over when its node is lost (R-TAKE-10).
    let mut cluster = cluster_in_maintenance(&["web", "db"], MaintenanceSubject::Group("web".into()));
    let generation = cluster.0.nodes[&NodeName::from("a")].generation;
    cluster.apply_ok(Entry::Lost { node: "a".into(), generation });
    cluster.apply_ok(Entry::Resigned { node: "a".into(), generation });
    cluster.assert_rejected("R-TAKE-10", Cluster::assign("web", "b"));
    cluster.apply_ok(Cluster::assign("db", "b"));
    assert!(!cluster.0.is_all_in_maintenance(), "db is managed normally");

    let end = maintenance_entry(&cluster, 2, MaintenanceSubject::All, false);
    // This request number has already been used.
    cluster.assert_rejected("R-LEDGER-9", maintenance_entry(&cluster, 1, MaintenanceSubject::All, false));
    cluster.apply_ok(end);
    assert!(cluster.0.maintenance.is_empty());
    cluster.apply_ok(Cluster::assign("web", "b"));
}

/// Returns a cluster in maintenance whose node `a` was lost while it was running `web` and still starting `db`.
fn cluster_after_loss(wire_version: u8) -> Cluster {
    let mut cluster = cluster_in_maintenance(&["web", "db"], MaintenanceSubject::All);
    cluster.0.wire_version = wire_version;
    cluster.apply_report("a", "web", ReportKind::Started);
    let generation = cluster.0.nodes[&NodeName::from("a")].generation;
    cluster.apply_ok(Entry::Lost { node: "a".into(), generation });
    cluster.apply_ok(Entry::Resigned { node: "a".into(), generation });
    cluster
}

/// Harm: Hearth stops a service because of a network restart, and it stays down for the rest of the maintenance.
#[test]
fn a_running_group_returns_only_to_the_node_that_lost_it() {
    let mut cluster = cluster_after_loss(8);
    let stored: MaintenanceState = serde_json::from_str(include_str!("../stored/wire-8/maintenance.json")).unwrap();
    assert_eq!(cluster.0.maintenance, stored);

    cluster.join_node("a", 1);
    cluster.assert_rejected("R-TAKE-10", Cluster::assign("web", "b"));
    cluster.assert_rejected("R-TAKE-10", Cluster::assign("db", "a"));
    cluster.apply_ok(Cluster::assign("web", "a"));

    // A group that is withdrawn for another reason stays down.
    cluster.apply_ok(Cluster::unassign("web"));
    cluster.apply_report("a", "web", ReportKind::Stopped);
    cluster.assert_rejected("R-TAKE-10", Cluster::assign("web", "a"));
}

/// Harm: a node starts a service in the middle of an operator's work, after a reboot or with a new member.
#[test]
fn a_group_does_not_return_after_a_restart_or_an_edit() {
    let mut cluster = cluster_after_loss(8);
    let incarnation = Incarnation(11);
    cluster.apply_ok(Entry::Admit { node: "a".into(), identity: NodeIdentity(1), incarnation });
    cluster.apply_ok(Entry::Probed { node: "a".into(), incarnation });
    cluster.assert_rejected("R-TAKE-10", Cluster::assign("web", "a"));

    let mut cluster = cluster_after_loss(8);
    cluster.join_node("a", 1);
    let nodes = cluster.0.node_order.clone();
    cluster.apply_ok(Entry::Configure { model: test_model(&["web cache", "db"]), digest: 2, nodes });
    cluster.assert_rejected("R-TAKE-10", Cluster::assign("web", "a"));
}

/// Harm: an operator takes a lost node out of service and mounts its disk elsewhere, and the node mounts it again.
#[test]
fn a_group_does_not_return_to_a_fenced_or_drained_node() {
    let fence = |cluster: &Cluster| {
        let (generation, up_to_index) = (cluster.0.nodes[&NodeName::from("a")].generation, cluster.0.applied);
        Entry::Fenced { node: "a".into(), generation, confirmation: "pdu".into(), up_to_index, request: None }
    };
    let drain = |cluster: &Cluster| Entry::Override {
        request: cluster.request_id(2),
        change: Override::Standby("a".into()),
        by: "root".into(),
        guard: None,
    };
    for entry in [fence, drain] {
        let mut cluster = cluster_after_loss(8);
        cluster.apply_ok(entry(&cluster));
        cluster.join_node("a", 1);
        cluster.assert_rejected("R-TAKE-10", Cluster::assign("web", "a"));
    }
}

/// Harm: a stored log yields another state after an upgrade.
#[test]
fn a_log_of_wire_version_7_allows_no_return() {
    let mut cluster = cluster_after_loss(7);
    cluster.join_node("a", 1);
    cluster.assert_rejected("R-TAKE-10", Cluster::assign("web", "a"));
}

#[test]
fn the_groups_of_a_lost_node_in_maintenance_fail_over() {
    let mut cluster = cluster_in_maintenance(&["web"], MaintenanceSubject::Node("a".into()));
    assert!(cluster.0.maintenance_of(&"web".into()).is_some());

    // Once the node is lost, its groups are recovered elsewhere, as in Pacemaker.
    let generation = cluster.0.nodes[&NodeName::from("a")].generation;
    cluster.apply_ok(Entry::Lost { node: "a".into(), generation });
    cluster.apply_ok(Entry::Resigned { node: "a".into(), generation });
    assert!(cluster.0.maintenance_of(&"web".into()).is_none());
    cluster.apply_ok(Cluster::assign("web", "b"));
    let unknown = maintenance_entry(&cluster, 2, MaintenanceSubject::Group("mail".into()), true);
    cluster.assert_rejected("R-LEDGER-1", unknown);
}

/// Harm: a move stops halfway, and the service stays down for the whole maintenance.
#[test]
fn a_move_in_progress_completes_during_maintenance() {
    let mut cluster = Cluster::new(&["web"]);
    cluster.apply_ok(Cluster::assign("web", "a"));
    cluster.apply_ok(Cluster::unassign("web"));
    let entry = maintenance_entry(&cluster, 1, MaintenanceSubject::All, true);
    cluster.apply_ok(entry);
    cluster.apply_report("a", "web", ReportKind::Stopped);
    cluster.apply_ok(Cluster::assign("web", "b"));

    // From now on, the maintenance applies to the group.
    cluster.apply_ok(Cluster::unassign("web"));
    cluster.apply_report("b", "web", ReportKind::Stopped);
    cluster.assert_rejected("R-TAKE-10", Cluster::assign("web", "a"));
}

/// A group is named after its first resource. Inserting another one before it must not end the maintenance.
#[test]
fn a_reload_keeps_the_maintenance_and_starts_no_new_group() {
    let mut cluster = cluster_in_maintenance(&["web db"], MaintenanceSubject::Group("web".into()));
    let nodes = vec![NodeName::from("a"), NodeName::from("b")];
    cluster.apply_ok(Entry::Configure { model: test_model(&["first web db"]), digest: 2, nodes: nodes.clone() });
    assert!(cluster.0.maintenance_of(&"first".into()).is_some());

    let all = maintenance_entry(&cluster, 2, MaintenanceSubject::All, true);
    cluster.apply_ok(all);
    cluster.apply_ok(Entry::Configure { model: test_model(&["first web db", "new"]), digest: 3, nodes });
    cluster.assert_rejected("R-TAKE-10", Cluster::assign("new", "a"));
}
