//! Tests which may-be-active flags an expired lease or a watchdog reset clears in an epoch of three voters.

use crate::cluster::{Cluster, epoch, test_model, voter};
use hearth_cib::*;
use hearth_types::*;
use std::collections::BTreeSet;

const ALL_NODES: [&str; 3] = ["a", "b", "c"];

fn voters(names: &[&str]) -> Vec<Voter> {
    let numbered = |name: &&str| {
        voter(name, 1 + ALL_NODES.iter().position(|candidate| candidate == name).expect("one of three") as u64)
    };
    names.iter().map(numbered).collect()
}

/// Returns a cluster of three voters, with an address and a script assigned to node a.
fn three_node_cluster() -> Cluster {
    let mut cluster = Cluster::new(&["10.0.0.1", "web"]);
    let nodes = ALL_NODES.into_iter().map(NodeName::new).collect();
    cluster.apply_ok(Entry::Configure { model: test_model(&["10.0.0.1", "web"]), digest: 2, nodes });
    cluster.join_node("c", 3);
    cluster.apply_ok(Entry::Epoch { name: epoch(2), voters: voters(&ALL_NODES), permit: None });
    cluster.apply_ok(Cluster::assign("10.0.0.1", "a"));
    cluster.apply_ok(Cluster::assign("web", "a"));
    cluster
}

fn generation(cluster: &Cluster, node: &str) -> MembershipGeneration {
    cluster.0.nodes[&NodeName::new(node)].generation
}

fn leased_entry(cluster: &Cluster, node: &str, number: u64) -> Entry {
    let incarnation = cluster.0.nodes[&NodeName::new(node)].incarnation;
    Entry::Leased { node: node.into(), incarnation, epoch: epoch(number) }
}

fn declare_lost(cluster: &mut Cluster, node: &str) {
    let entry = Entry::Lost { node: node.into(), generation: generation(cluster, node) };
    cluster.apply_ok(entry);
}

fn lease_expired(cluster: &Cluster, node: &str) -> Entry {
    let addresses = BTreeSet::from(["10.0.0.1".into(), "web".into()]);
    Entry::LeaseExpired { node: node.into(), generation: generation(cluster, node), addresses }
}

/// R-TAKE-2: if an expired lease cleared more than addresses, two nodes could mount one file system.
#[test]
fn an_expired_lease_clears_only_addresses() {
    let mut cluster = three_node_cluster();
    cluster.apply_ok(leased_entry(&cluster, "a", 2));
    declare_lost(&mut cluster, "a");
    cluster.apply_ok(lease_expired(&cluster, "a"));
    assert!(!cluster.is_flagged("10.0.0.1", "a"));
    assert!(cluster.is_flagged("web", "a"), "only the node's report or a fence clears a script");
    assert!(cluster.0.needs_address_probe.contains(&"10.0.0.1".into()), "R-TAKE-6");
    cluster.apply_ok(Cluster::assign("10.0.0.1", "b"));
    cluster.assert_rejected("R-TAKE-3", Cluster::assign("web", "b"));
}

fn watchdog_status(cluster: &Cluster, node: &str, timeout_ms: Option<u32>) -> Entry {
    let incarnation = cluster.0.nodes[&NodeName::new(node)].incarnation;
    Entry::WatchdogStatus { node: node.into(), incarnation, timeout_ms }
}

fn watchdog_reset(cluster: &Cluster, node: &str) -> Entry {
    Entry::WatchdogReset { node: node.into(), generation: generation(cluster, node) }
}

/// A watchdog reset clears the may-be-active flags that a node had when it was lost, but not flags that were set later
/// (R-TAKE-2).
#[test]
fn only_a_node_with_a_watchdog_can_count_as_reset() {
    let mut cluster = three_node_cluster();
    cluster.apply_ok(leased_entry(&cluster, "a", 2));

    let mut without_watchdog = Cluster(cluster.0.clone());
    declare_lost(&mut without_watchdog, "a");
    without_watchdog.assert_rejected("R-TAKE-2", watchdog_reset(&without_watchdog, "a"));
    without_watchdog.assert_rejected("R-TAKE-1", watchdog_status(&without_watchdog, "a", Some(9000)));

    cluster.apply_ok(watchdog_status(&cluster, "a", Some(9000)));
    cluster.assert_rejected("R-LEASE-4", watchdog_reset(&cluster, "a"));
    declare_lost(&mut cluster, "a");

    let mut retracted = Cluster(cluster.0.clone());
    // A node that is not a member may still retract its watchdog.
    retracted.apply_ok(watchdog_status(&retracted, "a", None));
    retracted.assert_rejected("R-TAKE-2", watchdog_reset(&retracted, "a"));

    cluster.0.may_be_active.insert(("late".into(), "a".into()), AssignmentId(cluster.0.applied.0 + 1));
    cluster.apply_ok(watchdog_reset(&cluster, "a"));
    assert!(!cluster.is_flagged("10.0.0.1", "a") && !cluster.is_flagged("web", "a") && cluster.is_flagged("late", "a"));
    assert!(cluster.0.needs_address_probe.contains(&"10.0.0.1".into()), "R-TAKE-6");
    cluster.apply_ok(Cluster::assign("web", "b"));
}

/// R-LEASE-7: the report of one incarnation does not apply to the next, which may have found no device.
#[test]
fn a_watchdog_report_ends_when_the_node_rejoins() {
    let mut cluster = three_node_cluster();
    cluster.apply_ok(watchdog_status(&cluster, "a", Some(9000)));
    cluster.join_node("a", 1);
    assert_eq!(cluster.0.nodes[&NodeName::new("a")].watchdog_ms, None);
}

/// R-TAKE-2: no timeout clears the address of a node that was lost before it reported that it uses a lease.
#[test]
fn an_address_is_blocked_by_a_lost_node_without_a_lease() {
    let mut cluster = three_node_cluster();
    let blocking_node =
        |cluster: &Cluster| cluster.0.blocking_lost_node(cluster.0.spec(&"10.0.0.1".into()).unwrap()).cloned();
    let mut with_lease = Cluster(cluster.0.clone());
    with_lease.apply_ok(leased_entry(&with_lease, "a", 2));
    assert_eq!(blocking_node(&cluster), None, "the node is not lost yet");
    declare_lost(&mut with_lease, "a");
    declare_lost(&mut cluster, "a");
    assert_eq!((blocking_node(&with_lease), blocking_node(&cluster)), (None, Some("a".into())));
}

/// A lease expiry entry is rejected unless the node is lost and had reported that it uses a lease (R-LEASE-4).
#[test]
fn lease_expiry_applies_only_to_a_lost_node_that_used_a_lease() {
    let mut cluster = three_node_cluster();
    cluster.assert_rejected("R-LEASE-4", lease_expired(&cluster, "a"));
    declare_lost(&mut cluster, "a");
    // The node never reported an epoch of three voters, so it may still follow the rules of a pair.
    cluster.assert_rejected("R-LEASE-4", lease_expired(&cluster, "a"));
    assert!(cluster.is_flagged("10.0.0.1", "a"));
}

/// A node's report that it uses a lease is discarded in an epoch of fewer than three voters. Replaying the old report
/// does not restore it (R-LEASE-4).
#[test]
fn epoch_with_two_voters_resets_uses_lease() {
    let mut cluster = three_node_cluster();
    cluster.apply_ok(leased_entry(&cluster, "a", 2));
    let stale_report = leased_entry(&cluster, "a", 2);
    cluster.apply_ok(Entry::Epoch { name: epoch(3), voters: voters(&["a", "b"]), permit: None });
    cluster.assert_rejected("R-LEASE-4", stale_report.clone());
    cluster.apply_ok(Entry::Epoch { name: epoch(4), voters: voters(&ALL_NODES), permit: None });
    cluster.assert_rejected("R-LEASE-4", stale_report);
    declare_lost(&mut cluster, "a");
    cluster.assert_rejected("R-LEASE-4", lease_expired(&cluster, "a"));
}

/// Once a node has rejoined, only its own reports clear its may-be-active flags (R-LEASE-4, R-JOIN-3).
#[test]
fn lease_expiry_is_rejected_after_the_node_rejoins() {
    let mut cluster = three_node_cluster();
    cluster.apply_ok(leased_entry(&cluster, "a", 2));
    declare_lost(&mut cluster, "a");
    let proof = lease_expired(&cluster, "a");
    cluster.join_node("a", 1);
    cluster.assert_rejected("R-LEASE-4", proof);
    assert!(cluster.is_flagged("10.0.0.1", "a"));
}

/// R-LEASE-3: an entry that names the previous generation does not make a renewed node lost.
#[test]
fn a_renewed_node_is_not_lost_by_an_old_entry() {
    let mut cluster = three_node_cluster();
    let lost = Entry::Lost { node: "a".into(), generation: generation(&cluster, "a") };
    let renew = Entry::Renew { node: "a".into(), generation: generation(&cluster, "a") };
    cluster.apply_ok(renew.clone());
    cluster.assert_rejected("R-LEASE-3", lost);
    cluster.assert_rejected("R-LEASE-3", renew);
    assert!(cluster.is_flagged("web", "a"));
    assert!(cluster.0.assignments.contains_key(&"web".into()), "assignments stay");
    assert!(cluster.0.nodes[&NodeName::new("a")].has_probed);
}
