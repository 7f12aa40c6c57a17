//! Nodes of a small cluster beat at the same moment: one wake-up sends and receives.
//!
//! Most of what a beat costs is to wake a processor with cold caches. So each node follows the first by name that it hears,
//! by one heartbeat that is sent early. None is ever sent later for it.

use hearth_types::{NodeName, Timestamp};
use std::time::Duration;

/// Beats that are no further apart find the caches warm.
const TOGETHER: Duration = Duration::from_millis(1);
/// So many heartbeats that follow each other by a keepalive are the peer's rhythm, and no answers out of turn.
const STEADY: u8 = 3;
/// The packets of more nodes at one moment would have to wait for each other.
const NODES_MAX: usize = 7;

/// What is known of the rhythm of the node that is followed.
#[derive(Debug, Default)]
pub(crate) struct Rhythm(Option<Followed>);

#[derive(Debug)]
struct Followed {
    node: NodeName,
    heard_at: Timestamp,
    /// Heartbeats in a row that came in their turn, and not with ours.
    apart: u8,
}

/// This node's side.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Own<'a> {
    pub(crate) node: &'a NodeName,
    pub(crate) nodes: usize,
    pub(crate) keepalive: Duration,
    pub(crate) next_beat_at: Timestamp,
}

impl Rhythm {
    /// A heartbeat came over a network. Whether the own one is to be sent now, and to follow from here.
    pub(crate) fn heard(&mut self, own: Own<'_>, from: &NodeName, at: Timestamp) -> bool {
        if from >= own.node || own.nodes > NODES_MAX {
            return false;
        }
        let lasts = |it: &&mut Followed| it.node <= *from && at.since(it.heard_at) < own.keepalive * u32::from(STEADY);
        let Some(followed) = self.0.as_mut().filter(lasts) else {
            self.0 = Some(Followed { node: from.clone(), heard_at: at, apart: 0 });
            return false;
        };
        let gap = at.since(followed.heard_at);
        // Its copy on another network.
        if followed.node != *from || gap < own.keepalive / 2 {
            return false;
        }
        let is_apart = is_apart(own.keepalive, own.next_beat_at, at);
        let is_steady = gap.abs_diff(own.keepalive) < TOGETHER / 2;
        (followed.heard_at, followed.apart) = (at, if is_apart && is_steady { followed.apart + 1 } else { 0 });
        followed.apart %= STEADY;
        is_apart && is_steady && followed.apart == 0
    }
}

/// Whether a heartbeat that came `at` that time came neither with our last one nor with our next.
fn is_apart(keepalive: Duration, next_beat_at: Timestamp, at: Timestamp) -> bool {
    let ahead = next_beat_at.since(at);
    ahead > TOGETHER && ahead + TOGETHER < keepalive
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEEPALIVE: u64 = 200_000;

    /// When node `m`, which would beat at 70 ms, is told to beat early; heartbeats and answer are in microseconds.
    fn early(nodes: usize, heartbeats: impl IntoIterator<Item = (&'static str, u64)>) -> Vec<u64> {
        let (mut rhythm, mut next, node) = (Rhythm::default(), 70_000, NodeName::new("m"));
        let mut is_early = |(from, at): &(&str, u64)| {
            while next <= *at {
                next += KEEPALIVE;
            }
            let (keepalive, next_beat_at) = (Duration::from_micros(KEEPALIVE), Timestamp(next * 1000));
            let own = Own { node: &node, nodes, keepalive, next_beat_at };
            let is_early = rhythm.heard(own, &NodeName::new(from), Timestamp(at * 1000));
            next = if is_early { at + KEEPALIVE } else { next };
            is_early
        };
        heartbeats.into_iter().filter(|heartbeat| is_early(heartbeat)).map(|(_, at)| at).collect()
    }

    fn beats(from: &'static str, first: u64, period: u64) -> impl Iterator<Item = (&'static str, u64)> {
        (0..100).flat_map(move |number| [0, 80].map(|copy| (from, first + number * period + copy)))
    }

    #[test]
    fn a_node_falls_in_with_the_first_one_once() {
        assert_eq!(early(2, beats("a", 0, KEEPALIVE)), [3 * KEEPALIVE]);
        let mut both: Vec<_> = beats("b", 0, KEEPALIVE).chain(beats("a", 30_000, KEEPALIVE)).collect();
        both.sort_by_key(|(_, at)| *at);
        assert_eq!(early(3, both), [30_000 + 3 * KEEPALIVE]);
    }

    #[test]
    fn clocks_that_drift_apart_cost_a_heartbeat_now_and_then() {
        // 200 ppm: 4 ms in these 20 s.
        for period in [KEEPALIVE + 40, KEEPALIVE - 40] {
            assert_eq!(early(2, beats("a", 0, period)).len(), 4, "{period}");
        }
    }

    /// Harm: two nodes chase each other, or follow what has no rhythm, and send more than their share for ever.
    #[test]
    fn nothing_else_is_followed() {
        assert_eq!(early(2, beats("z", 0, KEEPALIVE)), [0; 0]);
        assert_eq!(early(2, beats("a", 0, KEEPALIVE * 3 / 4)), [0; 0]);
        assert_eq!(early(NODES_MAX + 1, beats("a", 0, KEEPALIVE)), [0; 0]);
    }
}
