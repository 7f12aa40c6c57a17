//! Tests with a full state disk.

use crate::node::{HA_CF, TEST_TIMEOUT, TestNode, wait_for};
use nix::sys::signal::Signal;
use std::time::Instant;

/// R-LEDGER-3: actions that depend on the disk are not carried out, but heartbeats and responses continue.
pub fn heartbeats_continue_on_a_full_disk() {
    let mut node = TestNode::new(HA_CF, "alpha 10.77.0.50\n");
    // The disk has one page, which holds the log's header but not the first state.
    node.start_with("daemon", "4k");
    node.wait_until_up();

    let start = Instant::now();
    while !node.log().contains("cannot be written") {
        assert!(start.elapsed() < TEST_TIMEOUT, "the full disk is not noticed:\n{}", node.log());
    }

    let before = node.packets_sent();
    wait_for("forty heartbeats", || (node.packets_sent() >= before + 40).then_some(()));
    let status = node.status().expect("a status response");
    assert!(!status.resources.iter().any(|resource| resource.node.is_some()), "decided without a disk: {status:?}");
    assert!(!node.run("ip addr show dev eth0").contains("10.77.0.50"));

    // An orderly stop still works.
    node.signal(Signal::SIGTERM);
    assert_eq!(node.wait_for_exit().code(), Some(0));
}
