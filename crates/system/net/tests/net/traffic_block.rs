//! Tests of the traffic block that simulates a pulled cable, and of the ways in which it ends.

use crate::netns::{connect_pair, wait_until};
use hearth_net::TrafficBlock;
use std::cell::Cell;
use std::net::UdpSocket;
use std::time::Duration;

/// Harm: a drill dies or hangs, and the node stays cut off from its network.
#[test]
#[ignore = "needs root: ./run test"]
fn traffic_is_blocked_until_the_block_is_dropped_or_expires() {
    let peer = connect_pair();
    let local = UdpSocket::bind("10.77.0.1:7000").unwrap();
    let remote = peer.run(|| UdpSocket::bind("10.77.0.2:7000").unwrap());
    local.connect("10.77.0.2:7000").unwrap();
    remote.connect("10.77.0.1:7000").unwrap();
    for socket in [&local, &remote] {
        socket.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
    }

    // Number the datagrams, so that one that arrives late is not mistaken for a later one.
    let sent = Cell::new(0_u64);
    let passes = |from: &UdpSocket, to: &UdpSocket| {
        let number = sent.replace(sent.get() + 1).to_be_bytes();
        let next = || {
            let mut received = [0; 8];
            to.recv(&mut received).ok().map(|_| received)
        };
        from.send(&number).is_ok() && std::iter::from_fn(next).any(|received| received == number)
    };
    let both_directions = || [passes(&local, &remote), passes(&remote, &local)];
    wait_until("traffic to pass", || both_directions() == [true; 2]);

    let block = TrafficBlock::new("eth0", Duration::from_secs(2)).unwrap();
    assert_eq!(both_directions(), [false; 2]);
    assert!(TrafficBlock::new("eth0", Duration::from_secs(2)).is_err(), "a second block must be refused");
    wait_until("the block to expire while it is still held", || both_directions() == [true; 2]);
    drop(block);

    // A child process that another test is spawning briefly holds a copy of the socket. The table exists until that
    // copy is closed, so retry.
    let next = std::cell::OnceCell::new();
    wait_until("the next block to be accepted", || {
        TrafficBlock::new("eth0", Duration::from_secs(3600)).is_ok_and(|new_block| next.set(new_block).is_ok())
    });
    let block = next;
    assert_eq!(both_directions(), [false; 2]);
    drop(block);
    wait_until("traffic to pass after the block is dropped", || both_directions() == [true; 2]);
}
