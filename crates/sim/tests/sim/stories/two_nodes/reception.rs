//! Tests of a node that cannot receive packets, or receives packets that it cannot read (R-MEM-6).

use crate::stories::cluster::*;
use crate::stories::two_nodes::faults::start_pair;
use hearth_api::{Reply, Request};
use hearth_controller::Input;
use hearth_wire::PacketErrorKind;
use std::net::IpAddr;

const PEER_ADDRESS: [u8; 4] = [10, 0, 1, 2];
const OUTSIDER_ADDRESS: [u8; 4] = [10, 0, 0, 99];

/// Reports to `node` that a packet claiming to be from `sender` was rejected.
fn reject_packet(cluster: &mut TestCluster, node: usize, sender: &str, from: [u8; 4], reason: PacketErrorKind) {
    let address = Some(IpAddr::from(from));
    cluster.feed_input(node, Input::PeerRefused { node: sender.into(), address, reason });
}

/// Returns a pair with a database on a. Only b's own decision keeps it from starting the database too.
fn pair_with_database() -> TestCluster {
    let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![script("db")])]);
    cluster.start_all();
    cluster.run(ms(3000));
    assert!(cluster.is_running(A, "db"), "{}", cluster.report());
    cluster
}

#[test]
fn r_mem_6_a_node_without_a_working_heartbeat_path_does_not_take_over() {
    let mut cluster = pair_with_database();
    cluster.cut_links_between(A, B);
    cluster.feed_input(B, Input::Listening(false));
    cluster.run(ms(5000));
    assert!(cluster.running_resources(B).is_empty(), "two databases\n{}", cluster.report());
    assert!(cluster.has_event(B, "deaf"));

    // The silence while b could not receive does not count against its peer afterwards.
    cluster.heal();
    cluster.feed_input(B, Input::Listening(true));
    cluster.run(ms(3000));
    assert!(cluster.running_resources(B).is_empty() && !cluster.has_event(B, "permit"), "{}", cluster.report());
}

#[test]
fn r_mem_6_nodes_that_reject_each_others_packets_do_not_take_over() {
    for reason in [
        PacketErrorKind::BadTag,
        PacketErrorKind::UnknownKey,
        PacketErrorKind::OtherCluster,
        PacketErrorKind::Version,
        PacketErrorKind::NotOurs,
    ] {
        let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![script("db")])]);
        cluster.cut_links_between(A, B);
        cluster.start_all();
        for _ in 0..100 {
            reject_packet(&mut cluster, A, "b", PEER_ADDRESS, reason);
            reject_packet(&mut cluster, B, "a", PEER_ADDRESS, reason);
            cluster.run(ms(100));
        }

        let runs = |cluster: &TestCluster, node: usize| !cluster.running_resources(node).is_empty();
        assert!(!runs(&cluster, A) && !runs(&cluster, B), "{reason:?}: {}", cluster.report());
        assert!(cluster.has_event(A, "peer-refused") && cluster.has_event(B, "peer-refused"));

        // Once b is off, its packets stop, and a continues alone.
        cluster.power_off(B);
        cluster.run(ms(2000));
        assert!(runs(&cluster, A), "{reason:?}: a did not start the database\n{}", cluster.report());
    }
}

#[test]
fn r_mem_6_invalid_packets_from_an_outsider_do_not_block_a_failover() {
    let mut cluster = start_pair();
    cluster.feed_input(B, Input::PeerAddress { node: "a".into(), address: PEER_ADDRESS.into() });
    cluster.power_off(A);
    for _ in 0..6 {
        reject_packet(&mut cluster, B, "a", OUTSIDER_ADDRESS, PacketErrorKind::BadTag);
        cluster.run(ms(100));
    }
    assert_eq!(cluster.owner(), Some(B), "{}", cluster.report());
    cluster.assert_max_gap(600);
}

/// Harm: the owner reports its peer as offline, and the operator looks for the wrong fault.
#[test]
fn r_mem_6_the_summary_reports_a_peer_with_a_different_key_first() {
    let mut cluster = start_pair();
    cluster.kill(B);
    for _ in 0..20 {
        reject_packet(&mut cluster, A, "b", PEER_ADDRESS, PacketErrorKind::BadTag);
        cluster.run(ms(50));
    }

    let token = cluster.request(A, Request::Status);
    let Some(Reply::Status { status }) = cluster.reply_for(token) else { panic!("no status\n{}", cluster.report()) };
    let expected = "10.0.0.50 is running on a. b (10.0.1.2) is alive, but the keys differ";
    assert!(status.summary.starts_with(expected) && !status.summary.contains("offline"), "{}", status.summary);

    let later = cluster.status(A).summary;
    assert!(later.starts_with(expected), "a watching client gets a different summary: {later}");
    assert_eq!(cluster.owner(), Some(A));
}

/// Harm: the status dates a recent change to before the start of hearthd.
#[test]
fn a_new_epoch_is_reported_with_its_time() {
    let mut cluster = start_pair();
    cluster.power_off(B);
    cluster.run(ms(3000));
    cluster.start(B);
    cluster.run(ms(5000));

    for node in [A, B] {
        let status = cluster.status(node);
        let change = status.last_change.unwrap();
        assert!(change.wall_ms > 0, "{}: {}", change.text, cluster.report());
    }
}
