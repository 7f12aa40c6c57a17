//! The flags of stateless resources on a lost node.

use crate::cluster::*;
use hearth_cib::*;
use hearth_types::*;

fn configure(nodes: &[&str]) -> Entry {
    let mut model = model(&["proxy"]);
    model.groups[0].resources[0].owns.clear();
    Entry::Configure { model, digest: 2, nodes: nodes.iter().copied().map(NodeName::from).collect() }
}

/// Returns a cluster in which the proxy has failed over from b to a.
fn failed_over(wire_version: u8) -> Cluster {
    let mut cluster = Cluster::new(&["proxy"]);
    cluster.0.wire_version = wire_version;
    cluster.apply_ok(configure(&["a", "b"]));
    cluster.apply_ok(Cluster::assign("proxy", "b"));
    cluster.apply_ok(Entry::Lost { node: "b".into(), generation: MembershipGeneration(1) });
    cluster.apply_ok(Cluster::assign("proxy", "a"));
    cluster
}

/// Harm: daemons of two releases compute different states from one log.
#[test]
fn a_restart_ignores_the_lost_node_only_from_its_wire_version_on() {
    for (version, is_complete) in [(STATELESS_WIRE_VERSION - 1, false), (STATELESS_WIRE_VERSION, true)] {
        let mut cluster = failed_over(version);
        let change = Override::Restart(vec!["proxy".into()]);
        cluster.apply_ok(Entry::Override { request: cluster.request(1), change, by: "root".into() });
        assert!(!cluster.0.overrides.restarting.is_empty());
        cluster.apply_report("a", "proxy", ReportKind::Stopped);
        assert_eq!((cluster.0.overrides.restarting.is_empty(), cluster.is_flagged("proxy", "b")), (is_complete, true));
    }
}

#[test]
fn the_lost_node_can_be_removed_only_from_that_version_on() {
    for (version, is_removed) in [(STATELESS_WIRE_VERSION - 1, false), (STATELESS_WIRE_VERSION, true)] {
        let mut cluster = failed_over(version);
        cluster.apply_ok(Entry::Epoch { name: epoch(2), voters: vec![voter("a", 1)], permit: None });
        assert_eq!(cluster.apply(configure(&["a"])).is_ok(), is_removed);
        assert_eq!(cluster.is_flagged("proxy", "b"), !is_removed);
    }
}
