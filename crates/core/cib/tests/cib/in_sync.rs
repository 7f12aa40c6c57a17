//! The in-sync set of a replicated resource, and its stored forms.

use crate::cluster::*;
use hearth_cib::MembershipChange::{Admit, Invite, Remove};
use hearth_cib::*;
use hearth_types::replication::{DataStamp, REPLICATED_AGENT};
use hearth_types::*;

const DATABASE: &str = "replicated::postgresql::/db";

/// Returns a pair with a database, whose nodes have not reported their stamps.
fn new_cluster() -> Cluster {
    let mut cluster = Cluster::new(&[]);
    while cluster.0.wire_version < REPLICATION_WIRE_VERSION {
        let version = cluster.0.wire_version + 1;
        let support = cluster.0.nodes.iter().map(|(name, node)| VersionSupport {
            node: name.clone(),
            incarnation: node.incarnation,
            newest_version: version,
        });
        cluster.apply_ok(Entry::RaiseWireVersion { version, support: support.collect() });
    }

    let mut model = test_model(&[DATABASE]);
    let spec = &mut model.groups[0].resources[0];
    (spec.class, spec.agent, spec.args) =
        (AgentClass::Native, REPLICATED_AGENT.into(), vec!["postgresql".into(), "/db".into()]);
    spec.exclusive_objects.clear();
    cluster.apply_ok(Entry::Configure { model, digest: 2, nodes: vec!["a".into(), "b".into()] });
    cluster
}

/// Returns a pair in which a is the assigned primary and the only member.
fn cluster_with_primary() -> Cluster {
    let mut cluster = new_cluster();
    cluster.apply_ok(stamp_entry(&cluster, "a", 3, false));
    cluster.apply_ok(stamp_entry(&cluster, "b", 0, false));
    cluster.apply_ok(Cluster::assign(DATABASE, "a"));
    cluster
}

fn set_of(cluster: &Cluster) -> &InSyncSet {
    &cluster.0.in_sync[&ResourceId::from(DATABASE)]
}

fn update_entry(cluster: &Cluster, node: &str, update: InSyncUpdate) -> Entry {
    let (incarnation, epoch) = (cluster.0.nodes[&NodeName::from(node)].incarnation, cluster.0.epoch.clone());
    Entry::InSync { resource: DATABASE.into(), node: node.into(), incarnation, epoch, update }
}

pub fn stamp_entry(cluster: &Cluster, node: &str, revision: u64, is_alone: bool) -> Entry {
    update_entry(cluster, node, InSyncUpdate::Stamp(DataStamp { lineage: 7, revision, is_alone }))
}

fn change_entry(cluster: &Cluster, node: &str, change: MembershipChange) -> Entry {
    update_entry(cluster, node, InSyncUpdate::Members(set_of(cluster).revision, change))
}

pub fn promote_entry(cluster: &Cluster, node: &str) -> Entry {
    Entry::Promote { request: cluster.request_id(1), resource: DATABASE.into(), node: node.into(), by: "root".into() }
}

fn stop_primary(cluster: &mut Cluster) {
    cluster.apply_ok(Cluster::unassign(DATABASE));
    cluster.apply_report("a", DATABASE, ReportKind::Stopped);
}

/// R-SYNC-1, R-SYNC-3. Harm: a replica is promoted before it has caught up.
#[test]
fn a_joining_replica_is_not_promoted() {
    let mut cluster = cluster_with_primary();
    cluster.assert_rejected("R-SYNC-2", change_entry(&cluster, "a", Admit("b".into())));
    cluster.apply_ok(change_entry(&cluster, "a", Invite("b".into())));
    stop_primary(&mut cluster);
    cluster.assert_rejected("R-SYNC-3", Cluster::assign(DATABASE, "b"));
}

/// R-SYNC-2. Harm: a deposed primary stops waiting for its successor, and acknowledges writes alone.
#[test]
fn the_log_decides_between_a_removal_and_a_promotion() {
    for is_removal_first in [true, false] {
        let mut cluster = cluster_with_primary();
        cluster.apply_ok(change_entry(&cluster, "a", Invite("b".into())));
        cluster.apply_ok(change_entry(&cluster, "a", Admit("b".into())));
        let removal = change_entry(&cluster, "a", Remove("b".into()));
        if is_removal_first {
            cluster.apply_ok(removal);
            stop_primary(&mut cluster);
            cluster.assert_rejected("R-SYNC-3", Cluster::assign(DATABASE, "b"));
        } else {
            stop_primary(&mut cluster);
            cluster.apply_ok(Cluster::assign(DATABASE, "b"));
            cluster.assert_rejected("R-SYNC-2", removal);
            assert_eq!(set_of(&cluster).members, ["b".into()].into());
        }
    }
}

/// R-SYNC-4. Harm: the first node to report is promoted, although its peer was a later primary.
#[test]
fn a_recovery_waits_for_every_stamp_unless_one_proves_that_its_node_was_alone() {
    for is_alone in [false, true] {
        let mut cluster = cluster_with_primary();
        cluster.0.recover_in_sync_sets();
        cluster.apply_ok(stamp_entry(&cluster, "a", 4, is_alone));
        assert_eq!(set_of(&cluster).may_promote(&"a".into()), is_alone);
        if !is_alone {
            cluster.apply_ok(stamp_entry(&cluster, "b", 5, false));
            assert_eq!(set_of(&cluster).members, ["b".into()].into());
            assert!(set_of(&cluster).may_promote(&"b".into()));
        }
    }
}

/// R-SYNC-5. Harm: the old primary is rewound, and loses writes that it has acknowledged.
#[test]
fn a_forced_promotion_begins_a_new_lineage() {
    let mut cluster = cluster_with_primary();
    stop_primary(&mut cluster);
    let before = set_of(&cluster).clone();
    cluster.apply_ok(promote_entry(&cluster, "b"));
    assert!(set_of(&cluster).lineage != before.lineage && set_of(&cluster).revision > before.revision);
    cluster.assert_rejected("R-SYNC-3", Cluster::assign(DATABASE, "a"));
    cluster.apply_ok(Cluster::assign(DATABASE, "b"));
}

/// Harm: the chosen node restarts before it has stored its new stamp, and the database never starts. Or data of the abandoned
/// lineage counts on another node, or after the new primary has found a replica.
#[test]
fn only_a_forced_primary_may_report_a_stamp_of_the_old_lineage() {
    let (a, b) = (NodeName::new("a"), NodeName::new("b"));
    let old_stamp = Some(DataStamp { lineage: 1, revision: 5, is_alone: false });
    let mut set = InSyncSet::default();
    set.force(&a, 2);
    set.unreported.extend([a.clone(), b.clone()]);
    assert!(!set.report(&a, None) && !set.report(&b, old_stamp));
    assert!(set.report(&a, old_stamp) && set.is_led_by(&a) && set.stamp().lineage == 2);

    assert!(set.change(&a, set.revision, &Invite(b)));
    set.unreported.insert(a.clone());
    assert!(!set.report(&a, old_stamp));
}

/// Harm: a later release misreads its log or its state, and promotes a node that lacks acknowledged writes.
#[test]
fn the_stored_entries_yield_the_stored_state() {
    let sample = include_str!("../stored/wire-9/in-sync-entries.json");
    let entries: Vec<Entry> = serde_json::from_str(sample).unwrap();
    assert_eq!(serde_json::to_value(&entries).unwrap(), serde_json::from_str::<serde_json::Value>(sample).unwrap());

    let mut cluster = new_cluster();
    entries.into_iter().for_each(|entry| cluster.apply_ok(entry));
    let stored: ClusterState = serde_json::from_str(include_str!("../stored/wire-9/in-sync-state.json")).unwrap();
    assert_eq!(stored, cluster.0);
    assert!(set_of(&cluster).is_led_by(&"a".into()) && set_of(&cluster).joining == Some("b".into()));
}
