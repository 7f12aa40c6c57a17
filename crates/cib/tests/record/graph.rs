//! The agreed resource graph.

use crate::cluster::*;
use hearth_cib::*;
use hearth_model::graph::Management;

fn stored() -> Vec<Entry> {
    serde_json::from_str(include_str!("../../../../tests/cargo/stored/wire-6/graph.json")).unwrap()
}

fn cluster() -> Cluster {
    let mut it = Cluster::new(&["disk", "db"]);
    it.0.wire_version = OVERRIDES_FROM;
    ["disk", "db"].into_iter().for_each(|group| it.ok(Cluster::assign(group, "a")));
    it
}

fn outlooks(record: &Record) -> [Option<Outlook>; 2] {
    ["disk", "db"].map(|id| record.outlook(&id.into(), &"a".into()))
}

/// Harm: after an upgrade a node cannot read its state, or manages a resource that the operator has withheld.
#[test]
fn a_stored_graph_is_read_from_the_log_and_from_the_state() {
    let mut it = cluster();
    for mut entry in stored() {
        if let Entry::Report(report) = &mut entry {
            let node = &it.0.nodes[&report.node];
            (report.incarnation, report.number) = (node.incarnation, node.reported + 1);
        }
        it.ok(entry);
    }
    let json = serde_json::to_value(&it.0).unwrap();
    let sample: serde_json::Value =
        serde_json::from_str(include_str!("../../../../tests/cargo/stored/wire-6/graph.json")).unwrap();
    assert_eq!(json["graph"], sample[0]["graph"]["source"]);
    assert_eq!(json["outlooks"].to_string(), r#"[[["db","a"],"may_restart"],[["disk","a"],"stalled"]]"#);
    let record: Record = serde_json::from_value(json).unwrap();
    assert_eq!(record, it.0);
    let graph = &record.graph.as_ref().unwrap().model().graph;
    assert_eq!(graph.management(record.spec(&"db".into()).unwrap()), Management::Unmanaged);
    assert_eq!(graph.checks().len(), 1);
}

/// Harm: new resources are placed by the constraints of the old ones.
#[test]
fn a_graph_belongs_to_one_configuration() {
    let (mut it, graph) = (cluster(), stored().remove(0));
    let configure =
        |digest| Entry::Configure { model: model(&["disk", "db"]), digest, nodes: vec!["a".into(), "b".into()] };
    it.ok(graph.clone());
    assert_eq!(outlooks(&it.0), [Some(Outlook::MayRestart); 2]);
    it.ok(configure(1));
    assert!(it.0.graph.is_some());
    it.ok(configure(2));
    assert!(it.0.graph.is_none());
    assert_eq!(it.0.apply(it.0.applied.next(), &graph), Err(Rejection::Overtaken));
}

#[test]
fn a_graph_needs_wire_version_6() {
    let mut record = cluster().0;
    record.wire_version = 5;
    assert!(matches!(record.apply(record.applied.next(), &stored()[0]), Err(Rejection::NotSpokenYet { .. })));
}
