//! Tests the lifetimes of attributes, and the updates that change nothing.

use crate::cluster::*;
use hearth_cib::*;
use hearth_types::*;

fn new_cluster() -> Cluster {
    Cluster::new(&["web"])
}

fn attribute_update(
    cluster: &Cluster,
    sender: &str,
    number: u64,
    changes: &[(AttributeOwner, &str, Option<&str>)],
) -> Entry {
    let change = |(owner, name, value): &(AttributeOwner, &str, Option<&str>)| AttributeChange {
        owner: owner.clone(),
        name: (*name).into(),
        value: value.map(Into::into),
    };
    let incarnation = cluster.0.nodes[&NodeName::from(sender)].incarnation;
    Entry::Attributes { node: sender.into(), incarnation, number, changes: changes.iter().map(change).collect() }
}

/// Harm: agents that set the same value in every monitor fill the log and the disk.
#[test]
fn an_unchanged_value_is_rejected() {
    let mut cluster = new_cluster();
    let (score, deleted) = (
        (AttributeOwner::Transient("a".into()), "master-db", Some("10")),
        (AttributeOwner::Transient("a".into()), "ping", None),
    );
    let entry = attribute_update(&cluster, "a", 1, &[score.clone(), deleted.clone()]);
    cluster.apply_ok(entry);
    assert_eq!(cluster.0.promotion_score("db", &"a".into()), Some("10"));
    assert_eq!(cluster.0.promotion_score("db", &"b".into()), None);
    let again = attribute_update(&cluster, "a", 2, &[score, deleted]);
    cluster.assert_rejected("R-LEDGER-9", again);
}

/// Harm: a delayed update overwrites a newer value, and the wrong replica is promoted.
#[test]
fn a_delayed_update_does_not_overwrite_a_newer_one() {
    let mut cluster = new_cluster();
    let owner = || AttributeOwner::Transient("a".into());
    let (old, new) = (
        attribute_update(&cluster, "a", 1, &[(owner(), "x", Some("1"))]),
        attribute_update(&cluster, "a", 2, &[(owner(), "x", Some("2"))]),
    );
    cluster.apply_ok(new);
    cluster.assert_rejected("R-LEDGER-9", old);
    assert_eq!(cluster.0.attribute(&"a".into(), "x"), Some("2"));

    // Each node numbers its updates separately.
    let other = attribute_update(&cluster, "b", 1, &[(owner(), "x", Some("3"))]);
    cluster.apply_ok(other);
    assert_eq!(cluster.0.attribute(&"a".into(), "x"), Some("3"));
}

/// Harm: a node that had the best replica when it died is promoted when it returns with old data.
#[test]
fn a_lost_node_keeps_only_its_permanent_attributes() {
    let mut cluster = new_cluster();
    let changes = [
        (AttributeOwner::Transient("a".into()), "x", Some("1")),
        (AttributeOwner::Node("a".into()), "x", Some("2")),
        (AttributeOwner::Capacity("a".into()), "cpu", Some("8")),
        (AttributeOwner::Set("mysql_replication".into()), "db_REPL_INFO", Some("a|log.1|4")),
        (AttributeOwner::Transient("b".into()), "x", Some("3")),
    ];
    let entry = attribute_update(&cluster, "b", 1, &changes);
    cluster.apply_ok(entry);
    assert_eq!(cluster.0.attribute(&"a".into(), "x"), Some("1"), "the transient value takes precedence");

    let generation = cluster.0.nodes[&NodeName::from("a")].generation;
    cluster.apply_ok(Entry::Lost { node: "a".into(), generation });
    assert_eq!(cluster.0.attribute(&"a".into(), "x"), Some("2"));
    assert_eq!(cluster.0.attributes.iter().count(), 4);
    let late = attribute_update(&cluster, "b", 2, &[(AttributeOwner::Transient("a".into()), "x", Some("9"))]);
    cluster.assert_rejected("R-LEDGER-9", late);

    // The state survives serialisation.
    let text = serde_json::to_string(&cluster.0).unwrap();
    assert_eq!(serde_json::from_str::<ClusterState>(&text).unwrap(), cluster.0);
}
