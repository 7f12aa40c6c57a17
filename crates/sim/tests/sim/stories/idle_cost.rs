//! Counts the work of a simulated cluster: the inputs, packets and disk writes of its daemons. CPU time depends on the
//! host, and is measured by `./run bench`.

use hearth_sim::benchmark::{BENCHMARK_DURATION, run};

const CLUSTER_COUNT: u64 = 4;
const NODE_COUNT: u64 = 3;
const KEEPALIVE_MS: u64 = 200;

/// Harm: an idle node does more than exchange heartbeats, which makes both simulated and real clusters more expensive.
#[test]
fn an_idle_cluster_does_little_besides_exchanging_heartbeats() {
    for seed in 0..CLUSTER_COUNT {
        let work = run(seed, KEEPALIVE_MS);
        println!("seed {seed}: {work:?}");

        // Every heartbeat is sent on two networks, and each copy is received by two peers.
        let heartbeats = BENCHMARK_DURATION.as_millis() as u64 / KEEPALIVE_MS * NODE_COUNT;
        let (sent, received) = (heartbeats * 2, heartbeats * 2 * (NODE_COUNT - 1));
        assert!(work.packets_sent <= sent * 13 / 10, "{work:?}: more than {sent} heartbeats plus 30 %");
        assert!(
            work.inputs <= (received + heartbeats) * 13 / 10,
            "{work:?}: more than {received} packets, {heartbeats} heartbeat timers plus 30 %"
        );
        assert!(work.disk_writes <= 250, "{work:?}: too many disk writes for an idle cluster");
    }
}
