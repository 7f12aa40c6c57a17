//! The flags of resources that hold data, and the stored forms that describe them (R-TAKE-20, R-TAKE-21).

use crate::cluster::{Cluster, test_resource};
use hearth_cib::{Entry, PlacementKind};
use hearth_types::{PermitKind, ResourceSpec};

/// Harm: a later release clears the flags when it replays the log, and mounts a disk that the lost node is using.
#[test]
fn a_stored_permit_keeps_the_flags_of_data_and_its_users() {
    let mut cluster = Cluster::new(&["10.0.0.1 /srv db", "10.0.0.2 web"]);
    cluster.apply_ok(Cluster::assign("10.0.0.1", "b"));
    cluster.apply_ok(Cluster::assign("10.0.0.2", "b"));
    cluster.continue_alone();

    let kept = cluster.0.data_users_on(&"b".into());
    let permit = Entry::Forced { node: "b".into(), permit: PermitKind::Unfenced, node_silent: true, kept };
    let stored: Vec<Entry> = serde_json::from_str(include_str!("../stored/wire-8/data.json")).unwrap();
    assert_eq!(stored, std::slice::from_ref(&permit));

    cluster.apply_ok(permit);
    cluster.assert_rejected("R-TAKE-3", Cluster::assign("10.0.0.1", "a"));
    cluster.apply_ok(Cluster::assign("10.0.0.2", "a"));
    assert!(!cluster.is_flagged("10.0.0.1", "b"), "the address gate has silenced the address");
}

/// Harm: a later release forgets a declaration, and fails the service over without proof.
#[test]
fn a_stored_declaration_still_holds_data() {
    let mut stored = serde_json::to_value(test_resource("db")).unwrap();
    assert!(stored.get("data").is_none(), "release 0.4.0 stores no such member");
    stored["data"] = true.into();
    assert!(serde_json::from_value::<ResourceSpec>(stored).unwrap().holds_data());
}

/// Harm: a later release takes the request for an operator's, and pins the group for ever.
#[test]
fn a_stored_return_to_the_data_keeps_its_kind() {
    let mut cluster = Cluster::new(&["/srv"]);
    let (request, by) = (cluster.request_id(1), "it was the last node to use the data".into());
    cluster.apply_ok(Entry::Move { request, groups: vec!["/srv".into()], to: Some("b".into()), away_from: None, by });
    assert_eq!(cluster.0.placements.values().map(|it| it.kind()).collect::<Vec<_>>(), [PlacementKind::DataReturn]);
}
