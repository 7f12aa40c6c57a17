//! Ping nodes that are machines of the cluster.

use crate::stories::cluster::*;
use hearth_config::PingTarget;
use hearth_controller::Input;
use hearth_types::{LinkId, Timestamp};
use hearth_wire::Message;
use std::net::IpAddr;

/// R-MEM-9. Harm: the router and the other machine are asked; that one is lost, half of them answer, and nobody takes over. Or
/// somebody sends an old packet again from the router's address, and it counts no more.
#[test]
fn a_ping_node_that_a_machine_speaks_from_counts_for_nothing() {
    let mut cluster = Cluster::new(3, Vec::new());
    let (router, there) = (IpAddr::from([10, 0, 0, 254]), IpAddr::from([10, 0, 0, 2]));
    for machine in &mut cluster.site.machines {
        let target = |(name, address): (&str, IpAddr)| PingTarget { name: name.into(), addresses: vec![address] };
        machine.config.cluster.ping_targets = [("router", router), ("two", there)].map(target).into();
    }
    cluster.start_all();
    cluster.run(ms(1000));
    let mut heartbeat = (**cluster.heartbeat(B).expect("it speaks")).clone();
    cluster.run(ms(200));
    let mut hear = |cluster: &mut Cluster, address: IpAddr, newer: bool| {
        if newer {
            heartbeat = (**cluster.heartbeat(B).expect("it speaks")).clone();
            heartbeat.sequence += 1;
            heartbeat.number = heartbeat.number.next();
        }
        let (message, received_at): (_, Timestamp) =
            (Message::Heartbeat(heartbeat.clone().into()), cluster.site.machines[A].local(cluster.site.now));
        cluster.feed(A, Input::PeerAddress { node: "b".into(), address });
        cluster.feed(A, Input::Packet { link: LinkId(0), message, size: 300, received_at });
        cluster.status(A).pings.iter().map(|ping| ping.name.clone()).collect::<Vec<_>>()
    };
    assert_eq!(hear(&mut cluster, router, false), ["router", "two"]);
    assert_eq!(hear(&mut cluster, there, true), ["router"]);
    let notes = cluster.status(A).notes;
    assert!(notes.iter().any(|note| note.contains("The ping node two is b itself")), "{notes:?}");
    assert!(cluster.read_files(A).is_empty());
    assert_eq!(cluster.status(A).pings.len(), 1);
}
