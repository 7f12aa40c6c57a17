//! The history of the configuration (R-JOIN-6).

use crate::cluster::*;
use hearth_cib::*;
use hearth_types::*;

pub fn test_version(number: u64, id: u64) -> ConfigVersion {
    let (by, comment) = ("root".into(), "haresources".into());
    ConfigVersion { number, id, kind: VersionKind::Applied, by, node: "a".into(), wall_ms: 0, comment }
}

fn new_cluster(wire_version: u8) -> Cluster {
    let mut cluster = Cluster::new(&["web"]);
    (cluster.0.wire_version, cluster.0.versions) = (wire_version, Default::default());
    cluster
}

fn commit_version(cluster: &mut Cluster, number: u64, id: u64) {
    cluster.apply_ok(Entry::Version {
        request: cluster.request_id(cluster.0.applied.0),
        version: test_version(number, id),
    });
}

fn configure_with_digest(cluster: &mut Cluster, digest: u64) {
    cluster.apply_ok(Entry::Configure { model: test_model(&["web"]), digest, nodes: cluster.0.node_order.clone() });
}

/// Harm: two operators apply at once, and the second silently replaces files that it has never seen.
#[test]
fn r_join_6_first_of_two_concurrent_versions_wins() {
    let mut cluster = new_cluster(6);
    commit_version(&mut cluster, 1, 10);
    commit_version(&mut cluster, 1, 11);
    commit_version(&mut cluster, 3, 12);
    commit_version(&mut cluster, 2, 13);
    assert_eq!(cluster.0.versions.history, [test_version(1, 10), test_version(2, 13)]);
    assert_eq!((cluster.0.versions.base_digest, &cluster.0.versions.nodes), (cluster.0.digest, &cluster.0.node_order));
}

#[test]
fn only_the_latest_versions_and_digests_are_kept() {
    let mut cluster = new_cluster(6);
    for number in 1..=100 {
        commit_version(&mut cluster, number, number);
        configure_with_digest(&mut cluster, 1000 + number);
    }
    assert_eq!(
        cluster.0.versions.history.iter().map(|stored| stored.number).collect::<Vec<_>>(),
        (69..=100).collect::<Vec<_>>()
    );
    assert_eq!(cluster.0.versions.replaced_digests, (1036..1100).collect::<Vec<_>>());
}

/// Harm: after a rollback, the files that are running count as outdated.
#[test]
fn restored_configuration_is_no_longer_outdated() {
    let mut cluster = new_cluster(6);
    let first = cluster.0.digest;
    configure_with_digest(&mut cluster, 77);
    configure_with_digest(&mut cluster, 77);
    assert_eq!(cluster.0.versions.replaced_digests, [first]);
    configure_with_digest(&mut cluster, first);
    assert_eq!(cluster.0.versions.replaced_digests, [77]);
}

/// Harm: a stored log yields another state after an upgrade.
#[test]
fn a_log_of_wire_version_5_keeps_no_history() {
    let mut cluster = new_cluster(5);
    configure_with_digest(&mut cluster, 77);
    assert!(cluster.0.versions.is_empty());
}

/// Returns a cluster in which `web` is running, and version 2 has just been committed with version 1 as its fallback.
fn cluster_verifying_change() -> Cluster {
    let mut cluster = new_cluster(7);
    cluster.apply_ok(Cluster::assign("web", "a"));
    cluster.apply_report("a", "web", ReportKind::Started);
    commit_version(&mut cluster, 1, 10);
    cluster.0.applied = Index(99);
    let commit = Entry::Version { request: cluster.request_id(99), version: test_version(2, 11) };
    cluster.apply_ok(Entry::Batch(vec![commit, stored_samples().0]));
    cluster
}

/// Returns three entries, a history and an attribute, as wire version 7 stores them.
fn stored_samples() -> (Entry, Entry, Entry, Versions, Entry) {
    serde_json::from_str(include_str!("../stored/wire-7/verification.json")).unwrap()
}

/// Harm: the restored group stays down because of the failures that the bad version has caused.
#[test]
fn r_join_7_a_revert_restores_the_previous_version_and_clears_the_new_failures() {
    let mut cluster = cluster_verifying_change();
    configure_with_digest(&mut cluster, 2);
    cluster.apply_report("a", "web", monitor_failed());
    cluster.apply_ok(stored_samples().2);
    let latest = cluster.0.version_to_install(&"b".into()).unwrap();
    assert_eq!((latest.number, latest.id, latest.comment.as_str()), (3, 10, "automatic revert of version 2"));
    assert_eq!(cluster.0.failures.len(), 1);

    configure_with_digest(&mut cluster, 1);
    assert!(cluster.0.failures.is_empty() && cluster.0.versions.verification.is_none());
    assert_eq!(cluster.0.versions.last_revert, Some((Index(100), "web has not started".into())));
}

/// Harm: a late result of a verification reverts a newer change, or a revert is reverted.
#[test]
fn r_join_7_a_change_is_reverted_at_most_once_and_only_while_it_is_the_latest() {
    let newer_changes: [fn(&mut Cluster); 3] = [
        |cluster| commit_version(cluster, 3, 12),
        |cluster| configure_with_digest(cluster, 3),
        |cluster| cluster.apply_ok(stored_samples().2),
    ];
    for change in newer_changes {
        let mut cluster = cluster_verifying_change();
        configure_with_digest(&mut cluster, 2);
        change(&mut cluster);
        let before = cluster.0.versions.history.clone();
        cluster.apply_ok(stored_samples().2);
        assert_eq!(cluster.0.versions.history, before);
    }
}

/// Harm: a node that installs a version late removes a group that an operator has put back since.
#[test]
fn base_digest_is_not_reused_after_the_configuration_changes() {
    let mut cluster = cluster_verifying_change();
    assert_eq!(cluster.0.versions.base_digest, 1);
    configure_with_digest(&mut cluster, 2);
    configure_with_digest(&mut cluster, 1);
    assert_ne!(cluster.0.versions.base_digest, cluster.0.digest);
}

#[test]
fn the_stored_forms_of_a_verification_are_decoded() {
    let (_, by_text, _, versions, attribute) = stored_samples();
    assert_eq!(Entry::Verify { fallback: versions.verification.unwrap().fallback.unwrap() }, by_text);

    let mut cluster = new_cluster(7);
    cluster.apply_ok(attribute);
    assert_eq!(cluster.0.attribute(&"a".into(), "local-settings"), Some("9f3c5d2e80b17a41"));
    assert_eq!(cluster.0.attribute(&"a".into(), "reloading"), Some("yes"));
}
