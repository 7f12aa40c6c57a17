//! A cable that is withdrawn by the kernel, and what puts it back.

use crate::space::{pair, until};
use hearth_net::Cut;
use std::cell::Cell;
use std::net::UdpSocket;
use std::time::Duration;

/// Harm: a drill dies, or hangs, and the node stays off its network.
#[test]
#[ignore = "needs root: ./run test"]
fn nothing_passes_until_the_holder_dies_or_the_time_is_over() {
    let peer = pair();
    let here = UdpSocket::bind("10.77.0.1:7000").unwrap();
    let there = peer.there(|| UdpSocket::bind("10.77.0.2:7000").unwrap());
    here.connect("10.77.0.2:7000").unwrap();
    there.connect("10.77.0.1:7000").unwrap();
    for socket in [&here, &there] {
        socket.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
    }
    // Each has a number: one that came too late for its own try must not pass for a later one.
    let sent = Cell::new(0_u64);
    let passes = |from: &UdpSocket, to: &UdpSocket| {
        let number = sent.replace(sent.get() + 1).to_be_bytes();
        let next = || {
            let mut came = [0; 8];
            to.recv(&mut came).ok().map(|_| came)
        };
        from.send(&number).is_ok() && std::iter::from_fn(next).any(|came| came == number)
    };
    let ways = || [passes(&here, &there), passes(&there, &here)];
    until("the wire carries", || ways() == [true; 2]);

    let held = Cut::new("eth0", Duration::from_secs(2)).unwrap();
    assert_eq!(ways(), [false; 2]);
    assert!(Cut::new("eth0", Duration::from_secs(2)).is_err(), "two drills at once");
    until("its time is over, though it is held", || ways() == [true; 2]);
    drop(held);

    // A child that another test is starting has a copy of the socket for a moment, and the table lasts as long.
    let next = std::cell::OnceCell::new();
    until("the next one is taken", || {
        Cut::new("eth0", Duration::from_secs(3600)).is_ok_and(|cut| next.set(cut).is_ok())
    });
    let held = next;
    assert_eq!(ways(), [false; 2]);
    drop(held);
    until("nobody holds it", || ways() == [true; 2]);
}
