//! Tests of UDP heartbeat paths between two network namespaces.

use super::namespaces::{connect_peer, run_command};
use super::*;
use std::net::{IpAddr, UdpSocket};
use std::os::fd::AsFd;

const PORT: u16 = 694;

pub fn eth(number: u8) -> String {
    format!("eth{number}")
}

pub fn ucast(number: u8, peer: &str) -> HeartbeatPath {
    HeartbeatPath::Ucast { interface: eth(number), peer: peer.parse().unwrap(), port: PORT }
}

pub fn bcast(number: u8) -> HeartbeatPath {
    HeartbeatPath::Bcast { interface: eth(number), port: PORT }
}

pub fn mcast() -> HeartbeatPath {
    HeartbeatPath::Mcast { interface: eth(0), group: [239, 7, 7, 7].into(), port: PORT, ttl: 1, loopback: false }
}

fn mcast6() -> HeartbeatPath {
    HeartbeatPath::Mcast6 {
        interface: eth(0),
        group: "ff02::77".parse().unwrap(),
        port: PORT,
        hops: 1,
        loopback: false,
    }
}

fn source_ip(packet: &CapturedPacket) -> IpAddr {
    match &packet.source {
        PacketSource::Address(address) => address.ip(),
        other => panic!("no address: {other:?}"),
    }
}

/// Returns the payloads that the host with the number `from` has sent over `eth0`. The kernel also loops broadcasts
/// back to their sender, and the transport drops only the most recent one.
fn payloads_from(packets: &[CapturedPacket], from: &str) -> Vec<String> {
    let from: Vec<IpAddr> =
        ["10.77.0.", "fd77:0::", "fe80::"].map(|net| format!("{net}{from}").parse().unwrap()).into();
    let from_peer = packets.iter().filter(|packet| from.contains(&source_ip(packet)));
    from_peer.map(|packet| String::from_utf8_lossy(&packet.bytes).into_owned()).collect()
}

/// Returns the payloads from the host `from`, up to and including the packet `end`.
pub fn receive_until_end(ports: &mut HeartbeatPorts, from: &str) -> Vec<String> {
    let start = Instant::now();
    let mut packets = Vec::new();
    while packets.last().is_none_or(|last| last != "end") {
        assert!(start.elapsed() < TEST_TIMEOUT, "only {packets:?} arrived");
        packets.extend(payloads_from(&receive_within(ports, TEST_TIMEOUT), from));
    }
    packets
}

/// Asserts that packets travel in both directions, and that none arrives twice.
fn assert_bidirectional(local: HeartbeatPath, remote: HeartbeatPath) {
    let peer = connect_peer();
    let mut near = open_ports(&[local]);
    let mut far = peer.run_inside(move || open_ports(&[remote]));

    send_until_received(&mut near, 0, &mut far, b"from here");
    send_until_received(&mut far, 0, &mut near, b"from there");

    while !receive_within(&mut far, Duration::from_millis(1)).is_empty() {}
    send_packet(&mut near, 0, b"once");
    send_packet(&mut near, 0, b"end");
    assert_eq!(receive_until_end(&mut far, "1"), ["once", "end"]);
}

#[test]
#[ignore = "needs root: ./run test"]
fn r_wire_7_ucast_carries_packets() {
    assert_bidirectional(ucast(0, "10.77.0.2"), ucast(0, "10.77.0.1"));
}

#[test]
#[ignore = "needs root: ./run test"]
fn r_wire_7_ucast6_carries_packets() {
    assert_bidirectional(ucast(0, "fd77:0::2"), ucast(0, "fd77:0::1"));
}

#[test]
#[ignore = "needs root: ./run test"]
fn r_wire_7_ucast6_carries_packets_between_link_local_addresses() {
    assert_bidirectional(ucast(0, "fe80::2"), ucast(0, "fe80::1"));
}

#[test]
#[ignore = "needs root: ./run test"]
fn r_wire_7_bcast_carries_packets() {
    assert_bidirectional(bcast(0), bcast(0));
}

#[test]
#[ignore = "needs root: ./run test"]
fn r_wire_7_mcast_carries_packets() {
    assert_bidirectional(mcast(), mcast());
}

#[test]
#[ignore = "needs root: ./run test"]
fn r_wire_7_mcast6_carries_packets() {
    assert_bidirectional(mcast6(), mcast6());
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_looped_back_broadcast_is_dropped_without_decoding() {
    let peer = connect_peer();
    let mut near = open_ports(&[bcast(0)]);
    let mut far = peer.run_inside(|| open_ports(&[bcast(0)]));
    send_until_received(&mut near, 0, &mut far, b"to there");
    receive_now(&mut near);

    let mut looped: Vec<CapturedPacket> = Vec::new();
    for number in 0..20_u8 {
        send_packet(&mut near, 0, &[number]);
        looped.extend(receive_now(&mut near));
    }
    assert!(looped.is_empty(), "{} of 20 came back", looped.len());
    send_until_received(&mut far, 0, &mut near, b"from there");
}

#[test]
#[ignore = "needs root: ./run test"]
fn r_wire_7_udp_paths_on_one_interface_share_two_sockets_without_duplicates() {
    let peer = connect_peer();
    let lines = |host: u8| {
        let v6 = format!("fd77:0::{host}");
        vec![ucast(0, &format!("10.77.0.{host}")), bcast(0), mcast(), ucast(0, &v6), mcast6()]
    };
    let (local, remote) = (lines(2), lines(1));
    let mut near = open_ports(&local);
    let mut far = peer.run_inside(move || open_ports(&remote));
    assert_eq!((near.sockets().count(), far.sockets().count()), (2, 2));

    send_until_received(&mut near, 0, &mut far, b"v4 is there");
    send_until_received(&mut near, 3, &mut far, b"v6 is there");
    for link in 0..5 {
        while !receive_within(&mut far, Duration::from_millis(1)).is_empty() {}
        send_packet(&mut near, link, link.to_string().as_bytes());
        send_packet(&mut near, link, b"end");
        assert_eq!(receive_until_end(&mut far, "1"), [link.to_string(), "end".to_owned()]);
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn r_wire_7_each_socket_receives_only_packets_of_its_interface() {
    let peer = connect_peer();
    peer.connect(1);
    let mut near = open_ports(&[ucast(0, "10.77.0.2"), ucast(1, "10.77.1.2"), bcast(1)]);
    let mut far = peer.run_inside(|| open_ports(&[ucast(0, "10.77.0.1"), ucast(1, "10.77.1.1"), bcast(1)]));
    for link in [0, 1, 2, 0, 2, 1] {
        let found = send_until_received(&mut near, link, &mut far, &[link]);
        assert_eq!(found.link, LinkId(link), "the link is chosen by destination address, not only by port");
        assert_eq!(source_ip(&found), IpAddr::from([10, 77, link.min(1), 1]));
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn r_wire_7_a_path_returns_with_its_interface_and_never_listens_on_loopback() {
    let peer = connect_peer();
    let mut near = open_ports(&[ucast(0, "10.77.0.2"), bcast(0)]);
    let mut far = peer.run_inside(|| open_ports(&[bcast(0)]));
    send_until_received(&mut near, 1, &mut far, b"before");

    let assert_not_on_loopback = |ports: &mut HeartbeatPorts| {
        let sender = UdpSocket::bind("127.0.0.1:0").unwrap();
        // The packet is delivered or rejected before the call returns.
        sender.send_to(b"not here", ("127.0.0.1", PORT)).unwrap();
        let packets = receive_now(ports);
        assert!(packets.iter().all(|packet| packet.bytes != b"not here"), "{packets:?}");
    };
    assert_not_on_loopback(&mut near);

    let assert_closed = |ports: &mut HeartbeatPorts| {
        let error = Some("there is no interface eth0".to_owned());
        let changes = ports.reopen_ports(clock::now(), true);
        assert_eq!(changes, [(LinkId(0), error.clone()), (LinkId(1), error)]);
        assert_eq!(ports.sockets().count(), 0);
        assert!(ports.next_deadline().is_some(), "the port is retried even without an event from the kernel");
        // The error is reported only once.
        assert_eq!(ports.reopen_ports(clock::now(), true), []);
        // The packet is dropped silently, because the error has been reported.
        send_packet(ports, 0, b"nowhere");
        assert_not_on_loopback(ports);
    };
    let reopened = [(LinkId(0), None), (LinkId(1), None)];

    run_command("ip link del eth0");
    assert_closed(&mut near);
    peer.connect(0);
    assert_eq!(near.reopen_ports(clock::now(), true), reopened);
    let mut far = peer.run_inside(|| open_ports(&[bcast(0)]));
    send_until_received(&mut near, 0, &mut far, b"made again");

    run_command("ip link set eth0 down");
    run_command("ip link set eth0 name away0");
    assert_closed(&mut near);
    run_command("ip link set away0 name eth0");
    run_command("ip link set eth0 up");
    assert_eq!(near.reopen_ports(clock::now(), true), reopened);
    send_until_received(&mut near, 1, &mut far, b"its name is back");

    // Another interface takes the name between two checks. The socket follows the name.
    peer.connect(1);
    run_command("ip link set eth0 down");
    run_command("ip link set eth1 down");
    run_command("ip link set eth0 name away0");
    run_command("ip link set eth1 name eth0");
    run_command("ip link set eth0 up");
    assert_eq!(near.reopen_ports(clock::now(), true), []);
    let mut other = peer.run_inside(|| open_ports(&[bcast(1)]));
    send_until_received(&mut near, 1, &mut other, b"on the new one");

    // An interface that did not change keeps its socket.
    let before: Vec<i32> = near.sockets().map(|(_, socket)| std::os::fd::AsRawFd::as_raw_fd(&socket)).collect();
    assert_eq!(near.reopen_ports(clock::now(), true), []);
    let after: Vec<i32> = near.sockets().map(|(_, socket)| std::os::fd::AsRawFd::as_raw_fd(&socket)).collect();
    assert_eq!(before, after);
}

#[test]
#[ignore = "needs root: ./run test"]
fn r_wire_7_an_icmp_error_from_a_dead_peer_loses_no_packet_to_a_live_peer() {
    let peer = connect_peer();
    run_command("ip addr add 10.77.0.11/24 dev eth0");
    // The peer listens on one of its addresses. Packets to the other address cause an ICMP error.
    let live = peer.run_inside(|| {
        run_command("ip addr add 10.77.0.3/24 dev eth0");
        UdpSocket::bind(("10.77.0.2", PORT)).unwrap()
    });
    live.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();

    // With `bcast`, the port has one socket, which receives every ICMP error.
    let mut ports = open_ports(&[ucast(0, "10.77.0.3"), ucast(0, "10.77.0.2"), bcast(0)]);
    for round in 0..3_u8 {
        let start = Instant::now();
        while !has_pending_error(&ports) {
            assert!(start.elapsed() < TEST_TIMEOUT, "no ICMP error arrives from the dead peer");
            send_packet(&mut ports, 0, b"to the dead");
        }
        // Send once, while the dead peer's error is pending.
        send_packet(&mut ports, 1, &[round]);
        let mut buffer = [0; 16];
        let length =
            live.recv(&mut buffer).expect("the live peer's packet was lost because of another peer's ICMP error");
        assert_eq!(&buffer[..length], [round]);
    }
}

fn has_pending_error(ports: &HeartbeatPorts) -> bool {
    let sockets: Vec<BorrowedFd<'_>> = ports.sockets().map(|(_, socket)| socket).collect();
    let mut poll_fds = [PollFd::new(sockets[0].as_fd(), PollFlags::empty())];
    poll(&mut poll_fds, PollTimeout::from(20_u16)).unwrap();
    poll_fds[0].revents().is_some_and(|events| events.contains(PollFlags::POLLERR))
}

#[test]
#[ignore = "needs root: ./run test"]
fn r_wire_7_a_send_error_affects_only_its_own_line() {
    let _peer = connect_peer();
    let mut ports = open_ports(&[ucast(0, "fd77:0::2"), ucast(0, "fd99::2")]);
    let mut changes = Vec::new();
    ports.send(clock::now(), LinkId(1), b"no route", None, &mut changes);
    assert!(matches!(&changes[..], [(LinkId(1), Some(_))]), "{changes:?}");
    send_packet(&mut ports, 0, b"there is one");

    changes.clear();
    ports.send(clock::now(), LinkId(1), b"no route", None, &mut changes);
    assert_eq!(changes, [], "the error is reported only once");

    run_command("ip -6 route add fd99::/16 dev eth0");
    ports.send(clock::now(), LinkId(1), b"there is one", None, &mut changes);
    assert_eq!(changes, [(LinkId(1), None)]);
}

/// The clock is read after each call, so the duration of one call is the longest delay of a timer.
#[test]
#[ignore = "needs root: ./run test"]
fn r_wire_7_a_flood_on_one_interface_delays_neither_timers_nor_the_next_interface() {
    let peer = connect_peer();
    peer.connect(1);
    let mut near = open_ports(&[bcast(0), bcast(1)]);
    let mut far = peer.run_inside(|| open_ports(&[bcast(0), bcast(1)]));
    send_until_received(&mut far, 0, &mut near, b"wire 0 is there");
    send_until_received(&mut far, 1, &mut near, b"wire 1 is there");

    for _ in 0..2 {
        while !receive_within(&mut near, Duration::from_millis(1)).is_empty() {}
        for _ in 0..500 {
            send_packet(&mut far, 0, &[0; 40]);
        }
        send_packet(&mut far, 1, b"true");

        let (start, mut is_received) = (Instant::now(), false);
        while !is_received {
            assert!(start.elapsed() < TEST_TIMEOUT, "the packet of the other interface does not arrive");
            let ready = is_readable(&near, 1);
            let (mut count, mut changes) = (0, Vec::new());
            near.set_readable(u64::MAX);
            near.receive(clock::now(), 64, &mut changes, &mut |arrival| {
                count += 1;
                is_received |= arrival.bytes == b"true";
            });
            assert!(count <= 64, "{count} packets between two reads of the clock");
            assert!(is_received || !ready, "the packet waited behind the flood");
        }
    }
}

fn is_readable(ports: &HeartbeatPorts, socket: usize) -> bool {
    let sockets: Vec<BorrowedFd<'_>> = ports.sockets().map(|(_, socket)| socket).collect();
    let mut poll_fds = [PollFd::new(sockets[socket], PollFlags::POLLIN)];
    poll(&mut poll_fds, PollTimeout::ZERO).unwrap() == 1
}

/// A child that is being started has a copy of every descriptor until it executes its program.
#[test]
#[ignore = "needs root: ./run test"]
fn r_wire_7_a_port_is_free_once_it_is_closed_though_a_child_has_a_copy_of_its_socket() {
    let peer = connect_peer();
    for (local, remote) in [(bcast(0), bcast(0)), (mcast6(), mcast6())] {
        let old = open_ports(std::slice::from_ref(&local));
        let copy = old.sockets().next().unwrap().1.try_clone_to_owned().unwrap();
        drop(old);
        let mut near = open_ports(&[local]);
        let mut far = peer.run_inside(move || open_ports(&[remote]));
        send_until_received(&mut far, 0, &mut near, b"to the new socket");
        drop(copy);
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_port_is_released_when_the_kernel_cannot_bind_by_index() {
    let peer = connect_peer();
    let old = open_ports(&[bcast(0)]);
    let copy = socket2::Socket::from(old.sockets().next().unwrap().1.try_clone_to_owned().unwrap());
    // Every kernel refuses this index, as Linux before 5.1 refuses all.
    crate::heartbeat::transport::udp::release_port(&copy, std::num::NonZeroU32::new(u32::MAX));
    assert_eq!(copy.device().unwrap(), Some(b"lo".to_vec()));

    let mut near = open_ports(&[bcast(0)]);
    let mut far = peer.run_inside(|| open_ports(&[bcast(0)]));
    send_until_received(&mut far, 0, &mut near, b"to the new socket");
}

/// Harm: a second daemon, or the old Heartbeat, which sets SO_REUSEPORT, binds the port and takes half of the packets.
#[test]
#[ignore = "needs root: ./run test"]
fn no_other_program_can_share_the_port() {
    let _peer = connect_peer();
    let lines = [ucast(0, "10.77.0.2")];
    let _ports = open_ports(&lines);
    let error_text = format!("{:#}", prepare_ports(&[], &lines).err().expect("the port is in use"));
    assert!(error_text.contains("`ss -lnup` shows which program uses it"), "{error_text}");

    let other = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::DGRAM, None).unwrap();
    other.set_reuse_port(true).unwrap();
    other.bind_device(Some(b"eth0")).unwrap();
    let error = other.bind(&std::net::SocketAddr::from(([0, 0, 0, 0], 694)).into()).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::AddrInUse);
}
