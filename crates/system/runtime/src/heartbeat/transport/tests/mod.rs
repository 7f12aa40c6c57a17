//! Tests of the heartbeat transports against a real kernel. Each test runs in the network namespaces of its own
//! threads, which end with the threads, so nothing is left behind. The tests need CAP_SYS_ADMIN and CAP_NET_ADMIN, and
//! fail without them.

mod namespaces;
mod reconfigure;
mod serial;
mod udp;

use super::*;
use crate::os::clock;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::time::Instant;

/// The time after which a test fails if an expected event has not happened.
const TEST_TIMEOUT: Duration = Duration::from_secs(5);
/// A packet that has not arrived after this time is sent again, as heartbeats are.
const RESEND_INTERVAL: Duration = Duration::from_millis(50);

/// A copy of a received packet.
#[derive(Clone, Debug, PartialEq, Eq)]
struct CapturedPacket {
    bytes: Vec<u8>,
    link: LinkId,
    source: PacketSource,
}

/// Opens the ports for these lines, and asserts that all of them open at once.
fn open_ports(lines: &[HeartbeatPath]) -> HeartbeatPorts {
    let mut ports = HeartbeatPorts::new(lines);
    let changes = ports.reopen_ports(clock::now(), false);
    let expected: Vec<LinkChange> = (0..lines.len()).map(|number| (LinkId(number as u8), None)).collect();
    assert_eq!(changes, expected);
    ports
}

/// Sends a packet, and asserts that no link changes its state.
fn send_packet(ports: &mut HeartbeatPorts, link: u8, packet: &[u8]) {
    let mut changes = Vec::new();
    // The source address is selected by the routes of the sending thread.
    let namespace = ports.sockets().find_map(|(_, socket)| namespaces::namespace_of(socket));
    namespaces::in_namespace(namespace, || ports.send(clock::now(), LinkId(link), packet, None, &mut changes));
    assert_eq!(changes, []);
}

fn poll_fds(ports: &HeartbeatPorts) -> Vec<PollFd<'_>> {
    ports.sockets().map(|(_, socket)| PollFd::new(socket, PollFlags::POLLIN)).collect()
}

/// Waits up to `timeout` for a packet, and returns all packets that are available then.
fn receive_within(ports: &mut HeartbeatPorts, timeout: Duration) -> Vec<CapturedPacket> {
    let end = Instant::now() + timeout;
    let mut packets = Vec::new();
    while packets.is_empty() && Instant::now() < end {
        let remaining = end.saturating_duration_since(Instant::now()).as_millis() as u16;
        poll(&mut poll_fds(ports), PollTimeout::from(remaining.max(1))).unwrap();
        packets = receive_now(ports);
    }
    packets
}

fn receive_now(ports: &mut HeartbeatPorts) -> Vec<CapturedPacket> {
    let (mut packets, mut changes) = (Vec::new(), Vec::new());
    loop {
        ports.set_readable(u64::MAX);
        ports.receive(clock::now(), 64, &mut changes, &mut |arrival| {
            packets.push(CapturedPacket {
                bytes: arrival.bytes.to_vec(),
                link: arrival.links.first(),
                source: arrival.source,
            });
        });
        assert_eq!(changes, []);
        if poll(&mut poll_fds(ports), PollTimeout::ZERO).unwrap() == 0 {
            return packets;
        }
    }
}

/// Repeats a packet until it arrives, and returns the received copy.
fn send_until_received(from: &mut HeartbeatPorts, link: u8, to: &mut HeartbeatPorts, packet: &[u8]) -> CapturedPacket {
    let start = Instant::now();
    loop {
        assert!(start.elapsed() < TEST_TIMEOUT, "nothing was received from link {link} for {TEST_TIMEOUT:?}");
        send_packet(from, link, packet);
        let found = receive_within(to, RESEND_INTERVAL).into_iter().find(|received| received.bytes == packet);
        if let Some(found) = found {
            return found;
        }
    }
}
