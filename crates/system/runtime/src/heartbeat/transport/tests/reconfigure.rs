//! Tests of changing the heartbeat lines while ports are open.

use super::namespaces::{connect_peer, run_command};
use super::udp::{bcast, eth, mcast, receive_until_end, ucast};
use super::*;

/// Changes the lines, and asserts that every new line opens without an error.
fn change_paths(ports: &mut HeartbeatPorts, old: &[HeartbeatPath], new: &[HeartbeatPath]) {
    let ready = prepare_ports(old, new).unwrap();
    ports.reconfigure(new, ready);
    for (link, error) in ports.reopen_ports(clock::now(), false) {
        assert_eq!(error, None, "{link}");
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn queued_packets_survive_a_change_of_heartbeat_paths() {
    let peer = connect_peer();
    peer.connect(1);
    let (old, new) = ([ucast(0, "10.77.0.2"), bcast(1)], [bcast(1), ucast(1, "10.77.1.2")]);
    let mut near = open_ports(&old);
    let mut far = peer.run_inside(|| open_ports(&[bcast(1), ucast(0, "10.77.0.1")]));

    send_until_received(&mut far, 0, &mut near, b"first");
    while !receive_within(&mut near, RESEND_INTERVAL).is_empty() {}
    send_packet(&mut far, 0, b"before");
    // The packet is in the kernel's queue of a socket that must not be closed.
    let mut waiting: Vec<PollFd<'_>> = near.sockets().map(|(_, fd)| PollFd::new(fd, PollFlags::POLLIN)).collect();
    assert_eq!(poll(&mut waiting, PollTimeout::from(5000u16)), Ok(1));

    change_paths(&mut near, &old, &new);
    assert_eq!(near.sockets().count(), 1, "eth0 is closed, eth1 was open already");
    send_packet(&mut far, 0, b"end");

    let texts: Vec<Vec<u8>> = {
        let start = Instant::now();
        let mut received: Vec<Vec<u8>> = Vec::new();
        while received.last().is_none_or(|last| last != b"end") {
            assert!(start.elapsed() < TEST_TIMEOUT, "{received:?}");
            received.extend(receive_within(&mut near, RESEND_INTERVAL).into_iter().map(|packet| packet.bytes));
        }
        received
    };
    assert_eq!(texts, [b"before".to_vec(), b"end".to_vec()]);

    send_until_received(&mut near, 0, &mut far, b"by broadcast");
    send_until_received(&mut near, 1, &mut far, b"to its address");
}

#[test]
#[ignore = "needs root: ./run test"]
fn an_open_port_joins_and_leaves_groups_and_an_unused_port_is_closed() {
    let peer = connect_peer();
    let mut near = open_ports(&[bcast(0)]);
    let mut far = peer.run_inside(|| open_ports(&[bcast(0), mcast()]));

    change_paths(&mut near, &[bcast(0)], &[mcast(), bcast(0)]);
    assert_eq!(near.sockets().count(), 1);

    // The number of hops may change alone.
    let with_ttl =
        |ttl| HeartbeatPath::Mcast { interface: eth(0), group: [239, 7, 7, 7].into(), port: 694, ttl, loopback: false };
    change_paths(&mut near, &[mcast(), bcast(0)], &[with_ttl(2), bcast(0)]);
    change_paths(&mut near, &[with_ttl(2), bcast(0)], &[mcast(), bcast(0)]);
    send_until_received(&mut far, 1, &mut near, b"to the group");
    send_until_received(&mut near, 0, &mut far, b"from the group");

    change_paths(&mut near, &[mcast(), bcast(0)], &[ucast(0, "10.77.0.2")]);
    send_until_received(&mut near, 0, &mut far, b"as before");
    while !receive_within(&mut near, RESEND_INTERVAL).is_empty() {}
    send_packet(&mut far, 1, b"to nobody");
    send_packet(&mut far, 0, b"end");
    assert_eq!(receive_until_end(&mut near, "2"), ["end"], "the port has left the group");

    near.reconfigure(&[], Vec::new());
    assert_eq!(near.sockets().count(), 0);
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_port_that_cannot_be_opened_is_detected_before_anything_changes() {
    let peer = connect_peer();
    peer.connect(1);
    let occupant = std::net::UdpSocket::bind("0.0.0.0:694").unwrap();
    let mut near = open_ports(&[]);

    let error = format!("{:#}", prepare_ports(&[], &[bcast(1)]).err().unwrap());
    assert!(error.contains("port 694 on eth1 cannot be used") && error.contains("`ss -lnup`"), "{error}");

    // Closing alone frees nothing while the child of another test has a copy.
    socket2::SockRef::from(&occupant).bind_device(Some(b"lo")).unwrap();
    drop(occupant);
    let missing = HeartbeatPath::Bcast { interface: eth(7), port: 694 };
    assert!(prepare_ports(&[], &[missing]).unwrap().is_empty(), "the port is opened when its interface appears");

    change_paths(&mut near, &[], &[bcast(1)]);
    // A port that is already open, or is being retried, must not be opened a second time.
    run_command("ip link del eth1");
    assert!(prepare_ports(&[bcast(1)], &[bcast(1)]).unwrap().is_empty());
}

#[test]
fn a_packet_belongs_to_the_receiving_port_whichever_link_its_header_names() {
    let links = LinkSet(0b1_0110);
    assert_eq!(links.first(), LinkId(1));
    for (claimed, local_link) in [(1, 1), (2, 2), (4, 4), (0, 1), (3, 1), (63, 1), (64, 1), (255, 1)] {
        assert_eq!(links.resolve(LinkId(claimed)), LinkId(local_link), "{claimed}");
    }
}

/// Harm: after one node has removed a line from its file, the other node attributes the packets of the next line to the
/// removed one, and refuses to remove it too.
#[test]
#[ignore = "needs root: ./run test"]
fn packets_are_attributed_to_the_right_link_if_ha_cf_differs_between_nodes() {
    let peer = connect_peer();
    let mut near = open_ports(&[mcast(), bcast(0), ucast(0, "10.77.0.2")]);
    let mut far = peer.run_inside(|| open_ports(&[ucast(0, "10.77.0.1"), mcast(), bcast(0)]));
    for (remote_link, local_link) in [(0, 2), (1, 0), (2, 1)] {
        assert_eq!(send_until_received(&mut far, remote_link, &mut near, &[remote_link]).link, LinkId(local_link));
    }
}
