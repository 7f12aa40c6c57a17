//! How much work a simulated cluster is, in what can be counted: what its daemons are told, say and write. Seconds are
//! the machine's, and are measured by `./run bench`.

use hearth_sim::pace::{LIFE, live};

const CLUSTERS: u64 = 4;
const NODES: u64 = 3;
const KEEPALIVE_MS: u64 = 200;

/// Harm: a node at rest has more to do than its heartbeats, so that a cluster costs more, simulated or real.
#[test]
fn a_quiet_cluster_does_little_but_hear_and_send_heartbeats() {
    for seed in 0..CLUSTERS {
        let work = live(seed, KEEPALIVE_MS);
        println!("seed {seed}: {work:?}");
        // Each beat of a node goes over two networks, and two others hear each copy.
        let beats = LIFE.as_millis() as u64 / KEEPALIVE_MS * NODES;
        let (sent, heard) = (beats * 2, beats * 2 * (NODES - 1));
        assert!(work.sent <= sent * 13 / 10, "{work:?}: more than {sent} heartbeats and a third");
        assert!(
            work.inputs <= (heard + beats) * 13 / 10,
            "{work:?}: more than {heard} packets, {beats} beats and a third"
        );
        assert!(work.written <= 250, "{work:?}: a quiet cluster writes to its disks");
    }
}
