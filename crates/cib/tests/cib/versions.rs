//! The history of the configuration (R-JOIN-6).

use crate::cluster::*;
use hearth_cib::*;
use hearth_types::*;

pub fn version(number: u64, id: u64) -> ConfigVersion {
    let (by, comment) = ("root".into(), "haresources".into());
    ConfigVersion { number, id, kind: VersionKind::Applied, by, node: "a".into(), wall_ms: 0, comment }
}

fn new_cluster(wire_version: u8) -> Cluster {
    let mut cluster = Cluster::new(&["web"]);
    cluster.0.wire_version = wire_version;
    cluster
}

fn commit(cluster: &mut Cluster, number: u64, id: u64) {
    cluster.apply_ok(Entry::Version { request: cluster.request(cluster.0.applied.0), version: version(number, id) });
}

fn configure(cluster: &mut Cluster, digest: u64) {
    cluster.apply_ok(Entry::Configure { model: model(&["web"]), digest, nodes: cluster.0.node_order.clone() });
}

/// Harm: two operators apply at once, and the second silently replaces files that it has never seen.
#[test]
fn r_join_6_of_two_versions_with_one_number_the_first_wins() {
    let mut cluster = new_cluster(HISTORY_WIRE_VERSION);
    commit(&mut cluster, 1, 10);
    commit(&mut cluster, 1, 11);
    commit(&mut cluster, 3, 12);
    commit(&mut cluster, 2, 13);
    assert_eq!(cluster.0.versions.list, [version(1, 10), version(2, 13)]);
    assert_eq!((cluster.0.versions.base, &cluster.0.versions.nodes), (cluster.0.digest, &cluster.0.node_order));
}

#[test]
fn only_the_latest_versions_and_digests_are_kept() {
    let mut cluster = new_cluster(HISTORY_WIRE_VERSION);
    for number in 1..=100 {
        commit(&mut cluster, number, number);
        configure(&mut cluster, 1000 + number);
    }
    assert_eq!(
        cluster.0.versions.list.iter().map(|stored| stored.number).collect::<Vec<_>>(),
        (69..=100).collect::<Vec<_>>()
    );
    assert_eq!(cluster.0.versions.replaced, (1036..1100).collect::<Vec<_>>());
}

/// Harm: after a rollback, the files that are running count as outdated.
#[test]
fn a_configuration_that_returns_is_no_longer_outdated() {
    let mut cluster = new_cluster(HISTORY_WIRE_VERSION);
    let first = cluster.0.digest;
    configure(&mut cluster, 77);
    configure(&mut cluster, 77);
    assert_eq!(cluster.0.versions.replaced, [first]);
    configure(&mut cluster, first);
    assert_eq!(cluster.0.versions.replaced, [77]);
}

/// Harm: a daemon of the last release cannot read its own log.
#[test]
fn an_older_wire_version_keeps_no_history() {
    let mut cluster = new_cluster(HISTORY_WIRE_VERSION - 1);
    configure(&mut cluster, 77);
    let entry = Entry::Version { request: cluster.request(1), version: version(1, 1) };
    assert!(matches!(cluster.0.apply(cluster.0.applied.next(), &entry), Err(Rejection::VersionNotInUse { .. })));
    assert!(cluster.0.versions.is_empty());
}

/// Returns a cluster in which `web` is running, and version 2 has just been committed with version 1 as its fallback.
fn verifying() -> Cluster {
    let mut cluster = new_cluster(VERIFICATION_WIRE_VERSION);
    cluster.apply_ok(Cluster::assign("web", "a"));
    cluster.apply_report("a", "web", ReportKind::Started);
    commit(&mut cluster, 1, 10);
    cluster.0.applied = Index(99);
    let commit = Entry::Version { request: cluster.request(99), version: version(2, 11) };
    cluster.apply_ok(Entry::Batch(vec![commit, stored().0]));
    cluster
}

/// Returns three entries, a history and an attribute, as wire version 7 stores them.
fn stored() -> (Entry, Entry, Entry, Versions, Entry) {
    serde_json::from_str(include_str!("../../../../tests/cargo/stored/wire-7/verification.json")).unwrap()
}

/// Harm: the restored group stays down because of the failures that the bad version has caused.
#[test]
fn r_join_7_a_revert_restores_the_previous_version_and_clears_the_new_failures() {
    let mut cluster = verifying();
    configure(&mut cluster, 2);
    cluster.apply_report("a", "web", monitor_failed());
    cluster.apply_ok(stored().2);
    let latest = cluster.0.version_to_install(&"b".into()).unwrap();
    assert_eq!((latest.number, latest.id, latest.comment.as_str()), (3, 10, "automatic revert of version 2"));
    assert_eq!(cluster.0.failures.len(), 1);

    configure(&mut cluster, 1);
    assert!(cluster.0.failures.is_empty() && cluster.0.versions.verification.is_none());
    assert_eq!(cluster.0.versions.last_revert, Some((Index(100), "web has not started".into())));
}

/// Harm: a late result of a verification reverts a newer change, or a revert is reverted.
#[test]
fn r_join_7_a_change_is_reverted_at_most_once_and_only_while_it_is_the_latest() {
    let newer_changes: [fn(&mut Cluster); 3] =
        [|cluster| commit(cluster, 3, 12), |cluster| configure(cluster, 3), |cluster| cluster.apply_ok(stored().2)];
    for change in newer_changes {
        let mut cluster = verifying();
        configure(&mut cluster, 2);
        change(&mut cluster);
        let before = cluster.0.versions.list.clone();
        cluster.apply_ok(stored().2);
        assert_eq!(cluster.0.versions.list, before);
    }
}

/// Harm: a node that installs a version late removes a group that an operator has put back since.
#[test]
fn a_version_replaces_its_base_only_once() {
    let mut cluster = verifying();
    assert_eq!(cluster.0.versions.base, 1);
    configure(&mut cluster, 2);
    configure(&mut cluster, 1);
    assert_ne!(cluster.0.versions.base, cluster.0.digest);
}

#[test]
fn the_stored_forms_of_a_verification_are_decoded() {
    let (_, by_text, _, versions, attribute) = stored();
    assert_eq!(Entry::Verify { fallback: versions.verification.unwrap().fallback.unwrap() }, by_text);
    assert!(matches!(
        new_cluster(VERIFICATION_WIRE_VERSION - 1).apply(by_text),
        Err(Rejection::VersionNotInUse { .. })
    ));

    let mut cluster = new_cluster(VERIFICATION_WIRE_VERSION);
    cluster.apply_ok(attribute);
    assert_eq!(cluster.0.attribute(&"a".into(), "local-settings"), Some("9f3c5d2e80b17a41"));
    assert_eq!(cluster.0.attribute(&"a".into(), "reloading"), Some("yes"));
}
