//! Requested placements, and what a node's departure and return remove from the cluster state.

use crate::cluster::*;
use hearth_cib::*;
use hearth_types::*;

fn moving(it: &Cluster, groups: &[&str], to: Option<&str>, away_from: Option<&str>) -> Entry {
    Entry::Move {
        request: it.request(it.0.applied.0),
        groups: groups.iter().copied().map(GroupId::from).collect(),
        to: to.map(Into::into),
        away_from: away_from.map(Into::into),
        by: "root".into(),
    }
}

fn failback(it: &Cluster, group: &str) -> Entry {
    Entry::Failback { request: it.request(it.0.applied.0), groups: vec![group.into()], by: "root".into() }
}

fn placed(it: &Cluster) -> Vec<&str> {
    it.0.placements.keys().map(GroupId::as_str).collect()
}

#[test]
fn a_move_needs_known_groups_and_a_direction() {
    let mut it = Cluster::new(&["one"]);
    assert_eq!(it.apply(moving(&it, &[], Some("a"), None)), Err(Rejection::EmptyMove));
    assert_eq!(it.apply(moving(&it, &["one"], None, None)), Err(Rejection::EmptyMove));
    let unknown = Err(Rejection::UnknownGroup { group: "two".into() });
    assert_eq!(it.apply(moving(&it, &["one", "two"], Some("a"), None)), unknown);
    assert_eq!(it.apply(failback(&it, "two")), unknown);
    assert!(placed(&it).is_empty());
}

#[test]
fn failback_requests_the_preferred_node_unless_the_group_is_there() {
    for (owner, expected) in [("a", None), ("b", Some(NodeName::from("a")))] {
        let mut it = Cluster::new(&["one"]);
        let mut preferring = model(&["one"]);
        preferring.groups[0].preferred = vec!["a".into()];
        it.ok(Entry::Configure { model: preferring, digest: 2, nodes: it.0.node_order.clone() });
        it.ok(Cluster::assign("one", owner));
        it.ok(moving(&it, &["one"], Some(owner), None));
        it.ok(failback(&it, "one"));
        assert_eq!(it.0.placements.get(&GroupId::from("one")).map(|it| it.to.clone()), expected.map(Some));
    }
}

/// Harm: a group returns to a node that has failed since, or another node's move is forgotten.
#[test]
fn a_lost_node_ends_only_the_placements_that_concern_it() {
    let mut it = Cluster::new(&["away", "other", "owned", "to"]);
    it.ok(Cluster::assign("other", "a"));
    it.ok(Cluster::assign("owned", "b"));
    it.ok(moving(&it, &["away"], None, Some("b")));
    it.ok(moving(&it, &["other", "owned"], Some("a"), None));
    it.ok(moving(&it, &["to"], Some("b"), None));
    it.ok(Entry::Lost { node: "b".into(), admission: it.0.nodes[&NodeName::from("b")].admission });
    assert_eq!(placed(&it), ["other"]);
}

/// Harm: after an upgrade a node cannot read its log, or the end of an old move cancels a newer one.
#[test]
fn a_stored_end_of_a_placement_removes_only_the_placement_that_it_names() {
    let end: Entry =
        serde_json::from_str(include_str!("../../../../tests/cargo/stored/wire-7/end-placement.json")).unwrap();
    let moved_at = |index: u64, wire_version| {
        let mut it = Cluster::new(&["one"]);
        (it.0.applied, it.0.wire_version) = (Index(index - 1), wire_version);
        it.ok(moving(&it, &["one"], Some("b"), None));
        it
    };
    let mut it = moved_at(100, PLACEMENTS_END_FROM);
    it.ok(end.clone());
    assert!(placed(&it).is_empty());
    let replaced = moved_at(101, PLACEMENTS_END_FROM).apply(end.clone());
    assert_eq!(replaced, Err(Rejection::PlacementReplaced { group: "one".into() }));
    assert!(matches!(moved_at(100, PLACEMENTS_END_FROM - 1).apply(end), Err(Rejection::NotSpokenYet { .. })));
}
