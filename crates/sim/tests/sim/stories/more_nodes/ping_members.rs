//! Ping nodes that are also members of the cluster.

use crate::stories::cluster::*;
use hearth_config::PingTarget;
use hearth_controller::Input;
use hearth_types::{LinkId, Timestamp};
use hearth_wire::Message;
use std::net::IpAddr;

/// R-MEM-9. Harm: the ping nodes are the router and the peer. When the peer is lost, only half of them answer, and no
/// node takes over. Or an old packet is replayed from the router's address, and the router stops counting.
#[test]
fn a_ping_node_whose_address_sends_heartbeats_is_ignored() {
    let mut cluster = TestCluster::new(3, Vec::new());
    let (router, peer_address) = (IpAddr::from([10, 0, 0, 254]), IpAddr::from([10, 0, 0, 2]));
    for host in &mut cluster.site.hosts {
        let target = |(name, address): (&str, IpAddr)| PingTarget { name: name.into(), addresses: vec![address] };
        host.config.cluster.ping_targets = [("router", router), ("two", peer_address)].map(target).into();
    }

    cluster.start_all();
    cluster.run(ms(1000));
    let mut heartbeat = (**cluster.last_heartbeat(B).expect("b has sent a heartbeat")).clone();
    cluster.run(ms(200));

    let mut receive_from = |cluster: &mut TestCluster, address: IpAddr, newer: bool| {
        if newer {
            heartbeat = (**cluster.last_heartbeat(B).expect("b has sent a heartbeat")).clone();
            heartbeat.sequence += 1;
            heartbeat.number = heartbeat.number.next();
        }
        let message = Message::Heartbeat(heartbeat.clone().into());
        let received_at: Timestamp = cluster.site.hosts[A].local_time(cluster.site.now);
        cluster.feed_input(A, Input::PeerAddress { node: "b".into(), address });
        cluster.feed_input(A, Input::Packet { link: LinkId(0), message, size: 300, received_at });
        cluster.status(A).pings.iter().map(|ping| ping.name.clone()).collect::<Vec<_>>()
    };

    assert_eq!(receive_from(&mut cluster, router, false), ["router", "two"]);
    assert_eq!(receive_from(&mut cluster, peer_address, true), ["router"]);
    let notes = cluster.status(A).notes;
    assert!(notes.iter().any(|note| note.contains("The ping node two is b itself")), "{notes:?}");

    assert!(cluster.reload_files(A).is_empty());
    assert_eq!(cluster.status(A).pings.len(), 1);
}
