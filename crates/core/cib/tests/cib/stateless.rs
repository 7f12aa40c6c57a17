//! Tests stateless resources that are still flagged as possibly active on a lost node.

use crate::cluster::*;
use hearth_cib::*;
use hearth_types::*;

fn configure_entry(nodes: &[&str]) -> Entry {
    let mut model = test_model(&["proxy"]);
    model.groups[0].resources[0].exclusive_objects.clear();
    Entry::Configure { model, digest: 2, nodes: nodes.iter().copied().map(NodeName::from).collect() }
}

/// Returns a cluster in which the proxy has failed over from b to a.
fn cluster_after_failover(wire_version: u8) -> Cluster {
    let mut cluster = Cluster::new(&["proxy"]);
    cluster.0.wire_version = wire_version;
    cluster.apply_ok(configure_entry(&["a", "b"]));
    cluster.apply_ok(Cluster::assign("proxy", "b"));
    cluster.apply_ok(Entry::Lost { node: "b".into(), generation: MembershipGeneration(1) });
    cluster.apply_ok(Cluster::assign("proxy", "a"));
    cluster
}

/// Harm: a stored log yields another state after an upgrade.
#[test]
fn stateless_restart_ignores_lost_node_from_wire_version_7() {
    for (version, is_complete) in [(6, false), (7, true)] {
        let mut cluster = cluster_after_failover(version);
        let change = Override::Restart(vec!["proxy".into()]);
        cluster.apply_ok(Entry::Override { request: cluster.request_id(1), change, by: "root".into(), guard: None });
        assert!(!cluster.0.overrides.restarting.is_empty());
        cluster.apply_report("a", "proxy", ReportKind::Stopped);
        assert_eq!((cluster.0.overrides.restarting.is_empty(), cluster.is_flagged("proxy", "b")), (is_complete, true));
    }
}

#[test]
fn lost_node_with_stateless_resource_is_removable_from_wire_version_7() {
    for (version, is_removed) in [(6, false), (7, true)] {
        let mut cluster = cluster_after_failover(version);
        cluster.apply_ok(Entry::Epoch { name: epoch(2), voters: vec![voter("a", 1)], permit: None });
        cluster.0.wire_version = version;
        assert_eq!(cluster.apply(configure_entry(&["a"])).is_ok(), is_removed);
        assert_eq!(cluster.is_flagged("proxy", "b"), !is_removed);
    }
}
