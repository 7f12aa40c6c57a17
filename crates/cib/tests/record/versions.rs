//! The history of the configuration (R-JOIN-6).

use crate::cluster::*;
use hearth_cib::*;
use hearth_types::*;

pub fn version(number: u64, id: u64) -> ConfigVersion {
    let (by, comment) = ("root".into(), "haresources".into());
    ConfigVersion { number, id, kind: VersionKind::Applied, by, node: "a".into(), wall_ms: 0, comment }
}

fn cluster(wire_version: u8) -> Cluster {
    let mut it = Cluster::new(&["web"]);
    it.0.wire_version = wire_version;
    it
}

fn commit(it: &mut Cluster, number: u64, id: u64) {
    it.ok(Entry::Version { request: it.request(it.0.applied.0), version: version(number, id) });
}

fn configure(it: &mut Cluster, digest: u64) {
    it.ok(Entry::Configure { model: model(&["web"]), digest, nodes: it.0.node_order.clone() });
}

/// Harm: two operators apply at once, and the second silently replaces files that it has never seen.
#[test]
fn r_join_6_of_two_versions_with_one_number_the_first_wins() {
    let mut it = cluster(VERSIONS_FROM);
    commit(&mut it, 1, 10);
    commit(&mut it, 1, 11);
    commit(&mut it, 3, 12);
    commit(&mut it, 2, 13);
    assert_eq!(it.0.versions.list, [version(1, 10), version(2, 13)]);
    assert_eq!((it.0.versions.base, &it.0.versions.nodes), (it.0.digest, &it.0.node_order));
}

#[test]
fn only_the_latest_versions_and_digests_are_kept() {
    let mut it = cluster(VERSIONS_FROM);
    for number in 1..=100 {
        commit(&mut it, number, number);
        configure(&mut it, 1000 + number);
    }
    assert_eq!(it.0.versions.list.iter().map(|it| it.number).collect::<Vec<_>>(), (69..=100).collect::<Vec<_>>());
    assert_eq!(it.0.versions.replaced, (1036..1100).collect::<Vec<_>>());
}

/// Harm: after a rollback, the files that are running count as outdated.
#[test]
fn a_configuration_that_returns_is_no_longer_outdated() {
    let mut it = cluster(VERSIONS_FROM);
    let first = it.0.digest;
    configure(&mut it, 77);
    configure(&mut it, 77);
    assert_eq!(it.0.versions.replaced, [first]);
    configure(&mut it, first);
    assert_eq!(it.0.versions.replaced, [77]);
}

/// Harm: a daemon of the last release cannot read its own log.
#[test]
fn an_older_wire_version_keeps_no_history() {
    let mut it = cluster(VERSIONS_FROM - 1);
    configure(&mut it, 77);
    let entry = Entry::Version { request: it.request(1), version: version(1, 1) };
    assert!(matches!(it.0.apply(it.0.applied.next(), &entry), Err(Rejection::NotSpokenYet { .. })));
    assert!(it.0.versions.is_empty());
}

/// Returns a cluster in which `web` is running, and version 2 has just been committed with version 1 as its fallback.
fn verifying() -> Cluster {
    let mut it = cluster(VERIFIES_FROM);
    it.ok(Cluster::assign("web", "a"));
    it.says("a", "web", ReportKind::Started);
    commit(&mut it, 1, 10);
    it.0.applied = Index(99);
    let commit = Entry::Version { request: it.request(99), version: version(2, 11) };
    it.ok(Entry::Batch(vec![commit, stored().0]));
    it
}

/// Returns three entries, a history and an attribute, as wire version 7 stores them.
fn stored() -> (Entry, Entry, Entry, Versions, Entry) {
    serde_json::from_str(include_str!("../../../../tests/cargo/stored/wire-7/verification.json")).unwrap()
}

/// Harm: the restored group stays down because of the failures that the bad version has caused.
#[test]
fn r_join_7_a_revert_restores_the_previous_version_and_clears_the_new_failures() {
    let mut it = verifying();
    configure(&mut it, 2);
    it.says("a", "web", monitor_failed());
    it.ok(stored().2);
    let latest = it.0.version_to_install(&"b".into()).unwrap();
    assert_eq!((latest.number, latest.id, latest.comment.as_str()), (3, 10, "automatic revert of version 2"));
    assert_eq!(it.0.failures.len(), 1);

    configure(&mut it, 1);
    assert!(it.0.failures.is_empty() && it.0.versions.verification.is_none());
    assert_eq!(it.0.versions.last_revert, Some((Index(100), "web has not started".into())));
}

/// Harm: a late verdict takes back a newer change, or a revert is reverted.
#[test]
fn r_join_7_a_change_is_reverted_at_most_once_and_only_while_it_is_the_latest() {
    let newer_changes: [fn(&mut Cluster); 3] = [|it| commit(it, 3, 12), |it| configure(it, 3), |it| it.ok(stored().2)];
    for change in newer_changes {
        let mut it = verifying();
        configure(&mut it, 2);
        change(&mut it);
        let before = it.0.versions.list.clone();
        it.ok(stored().2);
        assert_eq!(it.0.versions.list, before);
    }
}

/// Harm: a node that installs a version late removes a group that an operator has put back since.
#[test]
fn a_version_replaces_its_base_only_once() {
    let mut it = verifying();
    assert_eq!(it.0.versions.base, 1);
    configure(&mut it, 2);
    configure(&mut it, 1);
    assert_ne!(it.0.versions.base, it.0.digest);
}

#[test]
fn the_stored_forms_of_a_verification_open() {
    let (_, by_text, _, versions, attribute) = stored();
    assert_eq!(Entry::Verify { fallback: versions.verification.unwrap().fallback.unwrap() }, by_text);
    assert!(matches!(cluster(VERIFIES_FROM - 1).apply(by_text), Err(Rejection::NotSpokenYet { .. })));

    let mut it = cluster(VERIFIES_FROM);
    it.ok(attribute);
    assert_eq!(it.0.attribute(&"a".into(), "local-settings"), Some("9f3c5d2e80b17a41"));
    assert_eq!(it.0.attribute(&"a".into(), "reloading"), Some("yes"));
}
