//! Virtual IPs that a node already has, and interfaces that a group creates.

use crate::stories::cluster::*;
use hearth_controller::{Carrier, ForeignAddress, Input};
use hearth_types::ResourceId;

fn set_preexisting_address(cluster: &mut TestCluster, node: usize, is_present: bool) {
    let found = ForeignAddress { ip: IP.parse().unwrap(), prefix: 24, interface: "eth7".into() };
    cluster.feed_input(node, Input::ForeignAddresses(is_present.then(|| (IP.into(), found)).into_iter().collect()));
}

fn set_interface(cluster: &mut TestCluster, node: usize, exists: bool) {
    cluster
        .feed_input(node, Input::AddressInterface { resource: IP.into(), interface: exists.then(|| "vlan9".into()) });
    let carrier = if exists { Carrier::Up } else { Carrier::Down };
    cluster.feed_input(node, Input::CarrierChanged { interface: "vlan9".into(), carrier });
}

fn was_started(cluster: &TestCluster, node: usize) -> bool {
    cluster.site.hosts[node].start_counts.contains_key(&ResourceId::from(IP))
}

/// R-TAKE-13. Harm: the program that Hearth replaces has left the address on one node, and two nodes answer for it.
#[test]
fn an_address_that_a_node_already_has_is_added_nowhere_until_it_is_removed() {
    for (count, holder) in [(2, A), (2, B), (3, A), (3, C)] {
        let mut cluster = TestCluster::new(count, vec![group(&["a"], vec![address(IP)])]);
        cluster.start(holder);
        set_preexisting_address(&mut cluster, holder, true);
        (0..count).filter(|node| *node != holder).for_each(|node| cluster.start(node));
        cluster.run(ms(5000));

        let remedy = format!("`ip addr del {IP}/24 dev eth7` on {}", NODE_NAMES[holder]);
        for node in 0..count {
            assert!(!was_started(&cluster, node), "{}", cluster.report());
            assert!(cluster.status(node).summary.contains(&remedy), "{:?}", cluster.status(node));
        }

        set_preexisting_address(&mut cluster, holder, false);
        cluster.wait_for(ms(1000), "the address starts", |cluster| cluster.is_running(A, IP));
        cluster.run(ms(1000));
        cluster.assert_healthy();
    }
}

#[test]
fn an_address_that_is_added_later_blocks_a_failover_while_its_node_lives() {
    let mut cluster = TestCluster::new(5, vec![group(&["a"], vec![address(IP)])]).start_serving();
    set_preexisting_address(&mut cluster, C, true);
    cluster.run(ms(1000));
    assert!(cluster.is_running(A, IP) && cluster.status(B).health == "degraded", "{}", cluster.report());

    cluster.power_off(A);
    cluster.run(ms(5000));
    assert!((1..5).all(|node| !was_started(&cluster, node)), "{}", cluster.report());

    cluster.power_off(C);
    cluster.wait_for(ms(5000), "the address fails over", |cluster| cluster.is_running(B, IP));
}

#[test]
fn a_restarted_daemon_ends_the_conflict_that_its_predecessor_reported() {
    let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![address(IP)])]);
    cluster.start(B);
    set_preexisting_address(&mut cluster, B, true);
    cluster.start(A);
    cluster.run(ms(3000));
    cluster.kill(B);
    cluster.start(B);
    cluster.wait_for(ms(3000), "the address starts", |cluster| cluster.is_running(A, IP));
}

fn cluster_without_interface() -> TestCluster {
    let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![script("vlan"), address(IP)])]);
    for node in [A, B] {
        cluster.start(node);
        set_interface(&mut cluster, node, false);
    }
    cluster.wait_for(ms(3000), "the script starts", |cluster| cluster.is_running(A, "vlan"));
    cluster
}

/// Harm: the group never starts, because the interface that it would create is missing on every node.
#[test]
fn a_group_may_create_the_interface_of_its_address() {
    let mut cluster = cluster_without_interface();
    cluster.run(ms(2000));
    assert!(!was_started(&cluster, A), "{}", cluster.report());

    set_interface(&mut cluster, A, true);
    cluster.wait_for(ms(500), "the address starts", |cluster| cluster.is_running(A, IP));
    cluster.run(ms(15_000));
    cluster.assert_healthy();

    set_interface(&mut cluster, A, false);
    cluster.wait_for(ms(1000), "the group stops for a lost interface", |cluster| !cluster.is_running(A, "vlan"));
    cluster.wait_for(ms(1000), "the script creates it again", |cluster| !cluster.nodes_running("vlan").is_empty());
    // Either node may get the group, because both lack the interface.
    let node = cluster.nodes_running("vlan")[0];
    set_interface(&mut cluster, node, true);
    cluster.wait_for(ms(500), "the address starts again", |cluster| cluster.is_running(node, IP));
}

/// Harm: the group waits for ever on a node that lacks the interface, or moves back and forth between two such nodes.
#[test]
fn a_group_leaves_a_node_where_its_interface_does_not_appear() {
    let mut cluster = cluster_without_interface();
    cluster.wait_for(ms(12_000), "the other node is tried", |cluster| cluster.is_running(B, "vlan"));
    cluster.run(ms(12_000));

    let operations = cluster.operation_count(A) + cluster.operation_count(B);
    cluster.run(ms(25_000));
    assert_eq!(cluster.operation_count(A) + cluster.operation_count(B), operations, "{}", cluster.report());

    cluster.power_off(B);
    cluster.wait_for(ms(5000), "the last node is tried again", |cluster| cluster.is_running(A, "vlan"));
}
