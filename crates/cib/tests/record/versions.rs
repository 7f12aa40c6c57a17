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
