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
    let mut it = Cluster::new(&["proxy"]);
    it.0.wire_version = wire_version;
    it.ok(configure(&["a", "b"]));
    it.ok(Cluster::assign("proxy", "b"));
    it.ok(Entry::Lost { node: "b".into(), admission: Admission(1) });
    it.ok(Cluster::assign("proxy", "a"));
    it
}

/// Harm: daemons of two releases compute different states from one log.
#[test]
fn a_restart_ignores_the_lost_node_only_from_its_wire_version_on() {
    for (version, is_complete) in [(STATELESS_FROM - 1, false), (STATELESS_FROM, true)] {
        let mut it = failed_over(version);
        let change = Override::Restart(vec!["proxy".into()]);
        it.ok(Entry::Override { request: it.request(1), change, by: "root".into() });
        assert!(!it.0.overrides.restarting.is_empty());
        it.says("a", "proxy", ReportKind::Stopped);
        assert_eq!((it.0.overrides.restarting.is_empty(), it.flagged("proxy", "b")), (is_complete, true));
    }
}

#[test]
fn the_lost_node_can_be_removed_only_from_that_version_on() {
    for (version, is_removed) in [(STATELESS_FROM - 1, false), (STATELESS_FROM, true)] {
        let mut it = failed_over(version);
        it.ok(Entry::Epoch { name: epoch(2), voters: vec![voter("a", 1)], permit: None });
        assert_eq!(it.apply(configure(&["a"])).is_ok(), is_removed);
        assert_eq!(it.flagged("proxy", "b"), !is_removed);
    }
}
