//! Spaces out the iterations of the core loop while many resources are starting or stopping.
//!
//! The loop has a higher priority than the thread that runs the operations. Without a pause, it would handle each result as
//! soon as it exists, and every result would cost an evaluation, a write and a round trip of its own on all nodes.

use hearth_controller::Output;
use hearth_types::{OpAction, Timestamp};
use std::collections::VecDeque;
use std::time::Duration;

/// The number of starts and stops within `BULK_WINDOW` from which the loop pauses. An ordinary move has fewer, and never waits.
const BULK_OPERATIONS: usize = 32;
const BULK_WINDOW: Duration = Duration::from_millis(100);
/// The pause before each iteration, unless `keepalive` is short.
const MAX_PAUSE: Duration = Duration::from_millis(3);

/// The times of the latest starts and stops, oldest first.
#[derive(Default)]
pub(super) struct Pacing(VecDeque<Timestamp>);

impl Pacing {
    /// Notes the starts and stops among the outputs of one input.
    pub(super) fn note_outputs(&mut self, now: Timestamp, outputs: &[Output]) {
        for output in outputs {
            if matches!(output, Output::StartOp(request) if matches!(request.action, OpAction::Start | OpAction::Stop))
            {
                self.note_operation(now);
            }
        }
    }

    fn note_operation(&mut self, now: Timestamp) {
        if self.0.len() == BULK_OPERATIONS {
            self.0.pop_front();
        }
        self.0.push_back(now);
    }

    /// Returns the pause before the next iteration. It is too short to make a heartbeat or the renewal of a lease late.
    pub(super) fn pause(&self, now: Timestamp, keepalive: Duration) -> Duration {
        let is_bulk = self.0.len() == BULK_OPERATIONS && now.since(self.0[0]) < BULK_WINDOW;
        if is_bulk { MAX_PAUSE.min(keepalive / 8) } else { Duration::ZERO }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEEPALIVE: Duration = Duration::from_millis(200);

    /// Harm: each step of an ordinary move waits, or the pauses outlast a large move and delay the next failover.
    #[test]
    fn the_loop_pauses_only_while_many_operations_begin() {
        let (mut pacing, now) = (Pacing::default(), Timestamp::ZERO + Duration::from_secs(1));
        (1..BULK_OPERATIONS).for_each(|_| pacing.note_operation(now));
        assert_eq!(pacing.pause(now, KEEPALIVE), Duration::ZERO);

        (0..100).for_each(|_| pacing.note_operation(now));
        assert_eq!(pacing.pause(now, KEEPALIVE), MAX_PAUSE);
        assert_eq!(pacing.pause(now, Duration::from_millis(8)), Duration::from_millis(1));

        let later = now + BULK_WINDOW;
        pacing.note_operation(later);
        assert_eq!(pacing.pause(later, KEEPALIVE), Duration::ZERO);
    }
}
