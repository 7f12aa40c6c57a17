//! Tests what a proof of expiry clears in an epoch of three voters, and what it does not.

use crate::cluster::{Cluster, epoch, model, voter};
use hearth_cib::*;
use hearth_types::*;
use std::collections::BTreeSet;

const ALL: [&str; 3] = ["a", "b", "c"];

fn voters(names: &[&str]) -> Vec<Voter> {
    let numbered =
        |name: &&str| voter(name, 1 + ALL.iter().position(|candidate| candidate == name).expect("one of three") as u64);
    names.iter().map(numbered).collect()
}

/// Returns a cluster of three voters, with an address and a script assigned to node a.
fn trio() -> Cluster {
    let mut cluster = Cluster::new(&["10.0.0.1", "web"]);
    let nodes = ALL.into_iter().map(NodeName::new).collect();
    cluster.apply_ok(Entry::Configure { model: model(&["10.0.0.1", "web"]), digest: 2, nodes });
    cluster.join("c", 3);
    cluster.apply_ok(Entry::Epoch { name: epoch(2), voters: voters(&ALL), permit: None });
    cluster.apply_ok(Cluster::assign("10.0.0.1", "a"));
    cluster.apply_ok(Cluster::assign("web", "a"));
    cluster
}

fn generation(cluster: &Cluster, node: &str) -> MembershipGeneration {
    cluster.0.nodes[&NodeName::new(node)].generation
}

fn leased(cluster: &Cluster, node: &str, number: u64) -> Entry {
    let incarnation = cluster.0.nodes[&NodeName::new(node)].incarnation;
    Entry::Leased { node: node.into(), incarnation, epoch: epoch(number) }
}

fn lose(cluster: &mut Cluster, node: &str) {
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
    let mut cluster = trio();
    cluster.apply_ok(leased(&cluster, "a", 2));
    lose(&mut cluster, "a");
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

/// R-TAKE-2: a watchdog reset clears the flags that a node had when it was lost, but not later ones.
#[test]
fn only_a_node_with_a_watchdog_can_count_as_reset() {
    let mut cluster = trio();
    cluster.assert_rejected("R-WIRE-6", watchdog_status(&cluster, "a", Some(9000)));
    cluster.0.wire_version = WATCHDOG_WIRE_VERSION;
    cluster.apply_ok(leased(&cluster, "a", 2));

    let mut without_watchdog = Cluster(cluster.0.clone());
    lose(&mut without_watchdog, "a");
    without_watchdog.assert_rejected("R-TAKE-2", watchdog_reset(&without_watchdog, "a"));
    without_watchdog.assert_rejected("R-TAKE-1", watchdog_status(&without_watchdog, "a", Some(9000)));

    cluster.apply_ok(watchdog_status(&cluster, "a", Some(9000)));
    cluster.assert_rejected("R-LEASE-4", watchdog_reset(&cluster, "a"));
    lose(&mut cluster, "a");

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
    let mut cluster = trio();
    cluster.0.wire_version = WATCHDOG_WIRE_VERSION;
    cluster.apply_ok(watchdog_status(&cluster, "a", Some(9000)));
    cluster.join("a", 1);
    assert_eq!(cluster.0.nodes[&NodeName::new("a")].watchdog_ms, None);
}

/// R-TAKE-2: no timeout clears the address of a node that was lost before it reported that it uses a lease.
#[test]
fn an_address_is_blocked_by_a_lost_node_without_a_lease() {
    let mut cluster = trio();
    let blocking_node =
        |cluster: &Cluster| cluster.0.blocking_lost_node(cluster.0.spec(&"10.0.0.1".into()).unwrap()).cloned();
    let mut with_lease = Cluster(cluster.0.clone());
    with_lease.apply_ok(leased(&with_lease, "a", 2));
    assert_eq!(blocking_node(&cluster), None, "the node is not lost yet");
    lose(&mut with_lease, "a");
    lose(&mut cluster, "a");
    assert_eq!((blocking_node(&with_lease), blocking_node(&cluster)), (None, Some("a".into())));
}

/// R-LEASE-4
#[test]
fn a_proof_of_expiry_needs_a_lost_node_with_a_lease() {
    let mut cluster = trio();
    cluster.assert_rejected("R-LEASE-4", lease_expired(&cluster, "a"));
    lose(&mut cluster, "a");
    // The node never reported an epoch of three voters, so it may still follow the rules of a pair.
    cluster.assert_rejected("R-LEASE-4", lease_expired(&cluster, "a"));
    assert!(cluster.is_flagged("10.0.0.1", "a"));
}

/// R-LEASE-4: the mark is void in a smaller epoch, and an old report does not restore it.
#[test]
fn a_smaller_epoch_voids_the_lease_mark() {
    let mut cluster = trio();
    cluster.apply_ok(leased(&cluster, "a", 2));
    let stale_report = leased(&cluster, "a", 2);
    cluster.apply_ok(Entry::Epoch { name: epoch(3), voters: voters(&["a", "b"]), permit: None });
    cluster.assert_rejected("R-LEASE-4", stale_report.clone());
    cluster.apply_ok(Entry::Epoch { name: epoch(4), voters: voters(&ALL), permit: None });
    cluster.assert_rejected("R-LEASE-4", stale_report);
    lose(&mut cluster, "a");
    cluster.assert_rejected("R-LEASE-4", lease_expired(&cluster, "a"));
}

/// R-LEASE-4, R-JOIN-3: once a node has rejoined, only its own reports clear its flags.
#[test]
fn a_proof_of_expiry_is_rejected_after_the_node_rejoins() {
    let mut cluster = trio();
    cluster.apply_ok(leased(&cluster, "a", 2));
    lose(&mut cluster, "a");
    let proof = lease_expired(&cluster, "a");
    cluster.join("a", 1);
    cluster.assert_rejected("R-LEASE-4", proof);
    assert!(cluster.is_flagged("10.0.0.1", "a"));
}

/// R-LEASE-3: an entry that names the previous generation does not make a renewed node lost.
#[test]
fn a_renewed_node_is_not_lost_by_an_old_entry() {
    let mut cluster = trio();
    let lost = Entry::Lost { node: "a".into(), generation: generation(&cluster, "a") };
    let renew = Entry::Renew { node: "a".into(), generation: generation(&cluster, "a") };
    cluster.apply_ok(renew.clone());
    cluster.assert_rejected("R-LEASE-3", lost);
    cluster.assert_rejected("R-LEASE-3", renew);
    assert!(cluster.is_flagged("web", "a"));
    assert!(cluster.0.assignments.contains_key(&"web".into()), "assignments stay");
    assert!(cluster.0.nodes[&NodeName::new("a")].probed);
}
