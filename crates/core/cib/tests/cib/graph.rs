//! The agreed resource graph.

use crate::cluster::*;
use hearth_cib::*;
use hearth_model::graph::Management;

fn stored_graph_entries() -> Vec<Entry> {
    serde_json::from_str(include_str!("../stored/wire-6/graph.json")).unwrap()
}

fn new_cluster() -> Cluster {
    let mut cluster = Cluster::new(&["disk", "db"]);
    ["disk", "db"].into_iter().for_each(|group| cluster.apply_ok(Cluster::assign(group, "a")));
    cluster
}

fn action_forecasts(state: &ClusterState) -> [Option<ActionForecast>; 2] {
    ["disk", "db"].map(|id| state.action_forecast(&id.into(), &"a".into()))
}

/// Harm: after an upgrade, a node cannot read its state, or manages a resource that the operator has set to unmanaged.
#[test]
fn a_stored_graph_is_read_from_the_log_and_from_the_state() {
    let mut cluster = new_cluster();
    for mut entry in stored_graph_entries() {
        if let Entry::Report(report) = &mut entry {
            let node = &cluster.0.nodes[&report.node];
            (report.incarnation, report.number) = (node.incarnation, node.last_report_number + 1);
        }
        cluster.apply_ok(entry);
    }

    let json = serde_json::to_value(&cluster.0).unwrap();
    let sample: serde_json::Value = serde_json::from_str(include_str!("../stored/wire-6/graph.json")).unwrap();
    assert_eq!(json["graph"], sample[0]["graph"]["source"]);
    assert_eq!(json["outlooks"].to_string(), r#"[[["db","a"],"may_restart"],[["disk","a"],"stalled"]]"#);

    let state: ClusterState = serde_json::from_value(json).unwrap();
    assert_eq!(state, cluster.0);
    let graph = &state.graph.as_ref().unwrap().model().graph;
    assert_eq!(graph.management(state.spec(&"db".into()).unwrap()), Management::Unmanaged);
    assert_eq!(graph.checks().len(), 1);
}

/// Harm: new resources are placed by the constraints of the old ones.
#[test]
fn a_graph_belongs_to_one_configuration() {
    let (mut cluster, graph) = (new_cluster(), stored_graph_entries().remove(0));
    let configure =
        |digest| Entry::Configure { model: test_model(&["disk", "db"]), digest, nodes: vec!["a".into(), "b".into()] };

    cluster.apply_ok(graph.clone());
    assert_eq!(action_forecasts(&cluster.0), [Some(ActionForecast::MayRestart); 2]);
    cluster.apply_ok(configure(1));
    assert!(cluster.0.graph.is_some());
    cluster.apply_ok(configure(2));
    assert!(cluster.0.graph.is_none());
    assert_eq!(cluster.0.apply(cluster.0.applied.next(), &graph), Err(Rejection::ConcurrentChange));
}

/// Harm: after an upgrade, the graph has lost its priorities, and other owners are chosen.
#[test]
fn stored_priorities_are_read() {
    let text = include_str!("../stored/wire-7/priorities.json");
    let entry: Entry = serde_json::from_str(text).unwrap();

    let mut cluster = new_cluster();
    cluster.apply_ok(entry);
    let nodes = &cluster.0.graph.as_ref().unwrap().model().graph.priorities()[&"db".into()];
    let found: Vec<_> = nodes.values().map(|node| (node.effective(|_| false), node.preempts)).collect();
    assert_eq!(found, [(90, false), (100, true)]);
}
