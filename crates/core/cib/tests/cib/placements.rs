//! Tests requested placements, and how the loss of a node ends them.

use crate::cluster::*;
use hearth_cib::*;
use hearth_types::*;

fn move_entry(cluster: &Cluster, groups: &[&str], to: Option<&str>, away_from: Option<&str>) -> Entry {
    Entry::Move {
        request: cluster.request_id(cluster.0.applied.0),
        groups: groups.iter().copied().map(GroupId::from).collect(),
        to: to.map(Into::into),
        away_from: away_from.map(Into::into),
        by: "root".into(),
    }
}

fn failback_entry(cluster: &Cluster, group: &str) -> Entry {
    Entry::Failback { request: cluster.request_id(cluster.0.applied.0), groups: vec![group.into()], by: "root".into() }
}

fn groups_with_placement(cluster: &Cluster) -> Vec<&str> {
    cluster.0.placements.keys().map(GroupId::as_str).collect()
}

#[test]
fn a_move_needs_known_groups_and_a_direction() {
    let mut cluster = Cluster::new(&["one"]);
    assert_eq!(cluster.apply(move_entry(&cluster, &[], Some("a"), None)), Err(Rejection::EmptyMove));
    assert_eq!(cluster.apply(move_entry(&cluster, &["one"], None, None)), Err(Rejection::EmptyMove));
    let unknown = Err(Rejection::UnknownGroup { group: "two".into() });
    assert_eq!(cluster.apply(move_entry(&cluster, &["one", "two"], Some("a"), None)), unknown);
    assert_eq!(cluster.apply(failback_entry(&cluster, "two")), unknown);
    assert!(groups_with_placement(&cluster).is_empty());
}

#[test]
fn failback_requests_the_preferred_node_unless_the_group_is_there() {
    for (owner, expected) in [("a", None), ("b", Some(NodeName::from("a")))] {
        let mut cluster = Cluster::new(&["one"]);
        let mut preferring = test_model(&["one"]);
        preferring.groups[0].preferred_nodes = vec!["a".into()];
        cluster.apply_ok(Entry::Configure { model: preferring, digest: 2, nodes: cluster.0.node_order.clone() });
        cluster.apply_ok(Cluster::assign("one", owner));
        cluster.apply_ok(move_entry(&cluster, &["one"], Some(owner), None));
        cluster.apply_ok(failback_entry(&cluster, "one"));
        assert_eq!(
            cluster.0.placements.get(&GroupId::from("one")).map(|placement| placement.to.clone()),
            expected.map(Some)
        );
    }
}

/// Harm: a group returns to a node that has failed since, or another node's move is forgotten.
#[test]
fn a_lost_node_ends_only_the_placements_that_concern_it() {
    let mut cluster = Cluster::new(&["away", "other", "owned", "to"]);
    cluster.apply_ok(Cluster::assign("other", "a"));
    cluster.apply_ok(Cluster::assign("owned", "b"));
    cluster.apply_ok(move_entry(&cluster, &["away"], None, Some("b")));
    cluster.apply_ok(move_entry(&cluster, &["other", "owned"], Some("a"), None));
    cluster.apply_ok(move_entry(&cluster, &["to"], Some("b"), None));
    cluster.apply_ok(Entry::Lost { node: "b".into(), generation: cluster.0.nodes[&NodeName::from("b")].generation });
    assert_eq!(groups_with_placement(&cluster), ["other"]);
}

/// Harm: after an upgrade a node cannot read its log, or the end of an old move cancels a newer one.
#[test]
fn end_placement_entry_does_not_remove_a_newer_placement() {
    let end: Entry = serde_json::from_str(include_str!("../stored/wire-7/end-placement.json")).unwrap();
    let moved_at = |index: u64| {
        let mut cluster = Cluster::new(&["one"]);
        cluster.0.applied = Index(index - 1);
        cluster.apply_ok(move_entry(&cluster, &["one"], Some("b"), None));
        cluster
    };

    let mut cluster = moved_at(100);
    cluster.apply_ok(end.clone());
    assert!(groups_with_placement(&cluster).is_empty());

    let replaced = moved_at(101).apply(end);
    assert_eq!(replaced, Err(Rejection::PlacementReplaced { group: "one".into() }));
}
