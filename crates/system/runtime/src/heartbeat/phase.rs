//! Aligns the heartbeats of a small cluster, so that each node sends and receives in one wakeup.
//!
//! Most of the cost of a heartbeat is waking a processor with cold caches. Each node therefore adopts the phase of the
//! reachable node whose name sorts first, by sending one heartbeat early. A heartbeat is never delayed for this.

use hearth_types::{NodeName, Timestamp};
use std::time::Duration;

/// The maximum distance between two heartbeats that count as being in phase. Within this time, the caches are still
/// warm.
const PHASE_TOLERANCE: Duration = Duration::from_millis(1);
/// The number of consecutive heartbeats at keepalive intervals that establish a peer's phase. Fewer could be
/// unscheduled responses.
const STEADY_HEARTBEATS: u8 = 3;
/// The largest cluster whose heartbeats are aligned. In a larger one, simultaneous packets would queue behind each
/// other.
const MAX_ALIGNED_NODES: usize = 7;

/// The phase of the node whose heartbeats this node follows.
#[derive(Debug, Default)]
pub(crate) struct HeartbeatPhase(Option<ReferenceNode>);

#[derive(Debug)]
struct ReferenceNode {
    node: NodeName,
    last_heartbeat_at: Timestamp,
    /// The number of consecutive heartbeats that arrived on schedule, but out of phase with this node's.
    out_of_phase_count: u8,
}

/// The heartbeat schedule of this node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalSchedule<'a> {
    pub(crate) node: &'a NodeName,
    pub(crate) node_count: usize,
    pub(crate) keepalive: Duration,
    pub(crate) next_beat_at: Timestamp,
}

impl HeartbeatPhase {
    /// Handles a heartbeat from a network path. Returns true if this node should send its heartbeat now, and schedule
    /// the next ones from this time.
    pub(crate) fn on_heartbeat(&mut self, local: LocalSchedule<'_>, from: &NodeName, at: Timestamp) -> bool {
        if from >= local.node || local.node_count > MAX_ALIGNED_NODES {
            return false;
        }

        let is_still_reference = |reference: &&mut ReferenceNode| {
            reference.node <= *from
                && at.since(reference.last_heartbeat_at) < local.keepalive * u32::from(STEADY_HEARTBEATS)
        };
        let Some(reference) = self.0.as_mut().filter(is_still_reference) else {
            self.0 = Some(ReferenceNode { node: from.clone(), last_heartbeat_at: at, out_of_phase_count: 0 });
            return false;
        };
        let gap = at.since(reference.last_heartbeat_at);
        // Ignore other peers, and copies of the same heartbeat from another network.
        if reference.node != *from || gap < local.keepalive / 2 {
            return false;
        }

        let is_out_of_phase = is_out_of_phase(local.keepalive, local.next_beat_at, at);
        let is_steady = gap.abs_diff(local.keepalive) < PHASE_TOLERANCE / 2;
        (reference.last_heartbeat_at, reference.out_of_phase_count) =
            (at, if is_out_of_phase && is_steady { reference.out_of_phase_count + 1 } else { 0 });
        reference.out_of_phase_count %= STEADY_HEARTBEATS;
        is_out_of_phase && is_steady && reference.out_of_phase_count == 0
    }
}

/// Returns true if a heartbeat that arrived `at` that time is close to neither the last nor the next local heartbeat.
fn is_out_of_phase(keepalive: Duration, next_beat_at: Timestamp, at: Timestamp) -> bool {
    let until_next_beat = next_beat_at.since(at);
    until_next_beat > PHASE_TOLERANCE && until_next_beat + PHASE_TOLERANCE < keepalive
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEEPALIVE: u64 = 200_000;

    /// Returns the times at which node `m`, whose first heartbeat is due at 70 ms, sends early. All times are in
    /// microseconds.
    fn early_heartbeats(node_count: usize, heartbeats: impl IntoIterator<Item = (&'static str, u64)>) -> Vec<u64> {
        let (mut phase, mut next, node) = (HeartbeatPhase::default(), 70_000, NodeName::new("m"));
        let mut is_early = |(from, at): &(&str, u64)| {
            while next <= *at {
                next += KEEPALIVE;
            }
            let (keepalive, next_beat_at) = (Duration::from_micros(KEEPALIVE), Timestamp(next * 1000));
            let local = LocalSchedule { node: &node, node_count, keepalive, next_beat_at };
            let is_early = phase.on_heartbeat(local, &NodeName::new(from), Timestamp(at * 1000));
            next = if is_early { at + KEEPALIVE } else { next };
            is_early
        };
        heartbeats.into_iter().filter(|heartbeat| is_early(heartbeat)).map(|(_, at)| at).collect()
    }

    fn heartbeats_from(from: &'static str, first: u64, period: u64) -> impl Iterator<Item = (&'static str, u64)> {
        (0..100).flat_map(move |number| [0, 80].map(|copy| (from, first + number * period + copy)))
    }

    #[test]
    fn node_aligns_once_with_the_first_node_by_name() {
        assert_eq!(early_heartbeats(2, heartbeats_from("a", 0, KEEPALIVE)), [3 * KEEPALIVE]);
        let mut both: Vec<_> =
            heartbeats_from("b", 0, KEEPALIVE).chain(heartbeats_from("a", 30_000, KEEPALIVE)).collect();
        both.sort_by_key(|(_, at)| *at);
        assert_eq!(early_heartbeats(3, both), [30_000 + 3 * KEEPALIVE]);
    }

    #[test]
    fn clock_drift_causes_an_occasional_early_heartbeat() {
        // 200 ppm: 4 ms in these 20 s.
        for period in [KEEPALIVE + 40, KEEPALIVE - 40] {
            assert_eq!(early_heartbeats(2, heartbeats_from("a", 0, period)).len(), 4, "{period}");
        }
    }

    /// Harm: two nodes chase each other's phase, or follow an irregular peer, and send extra heartbeats forever.
    #[test]
    fn no_alignment_with_later_names_irregular_peers_or_large_clusters() {
        assert_eq!(early_heartbeats(2, heartbeats_from("z", 0, KEEPALIVE)), [0; 0]);
        assert_eq!(early_heartbeats(2, heartbeats_from("a", 0, KEEPALIVE * 3 / 4)), [0; 0]);
        assert_eq!(early_heartbeats(MAX_ALIGNED_NODES + 1, heartbeats_from("a", 0, KEEPALIVE)), [0; 0]);
    }
}
