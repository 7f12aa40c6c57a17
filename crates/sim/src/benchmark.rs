//! The benchmark for the simulator's speed: three nodes on two networks run for five minutes, and one node is off for a
//! while in the middle.

use crate::layout::{Layout, address, group, ms, script};
use crate::{Act, Simulator};
use std::time::Duration;

/// The simulated time of one benchmark run.
pub const BENCHMARK_DURATION: Duration = Duration::from_secs(300);

/// The work that the daemons did during a benchmark run.
#[derive(Clone, Copy, Debug)]
pub struct WorkCounts {
    /// The number of inputs that the daemons handled.
    pub inputs: u64,
    /// The number of packets sent, counted once for each heartbeat path.
    pub packets_sent: u64,
    /// The number of writes to disk.
    pub disk_writes: u64,
}

/// Runs the benchmark once. `keepalive` is in milliseconds, and deadtime is ten times as long.
///
/// # Panics
/// Panics if a checker reports a violation, which would be a bug in the daemon.
pub fn run(seed: u64, keepalive: u64) -> WorkCounts {
    let mut layout = Layout::new(3);
    layout.variants = vec![vec![group(&["a"], vec![address("10.0.0.50"), script("web")])]];
    let timing = &mut layout.timing;
    (timing.keepalive, timing.warntime) = (ms(keepalive), ms(keepalive * 5));
    (timing.deadtime, timing.initdead) = (ms(keepalive * 10), ms(keepalive * 50));
    timing.deadping = timing.deadtime;

    let mut world = Simulator::new(layout, seed, None);
    for node in 0..3 {
        world.act(&Act::Start(node));
    }
    world.run(BENCHMARK_DURATION / 2);
    world.act(&Act::PowerOff(0));
    world.run(BENCHMARK_DURATION / 10);
    world.act(&Act::Start(0));
    world.run(BENCHMARK_DURATION / 2 - BENCHMARK_DURATION / 10);

    world.run_final_checks();
    assert!(world.violations.is_empty(), "seed {seed}: {:?}", world.violations);
    WorkCounts { inputs: world.inputs, packets_sent: world.packets_sent, disk_writes: world.disk_writes }
}
