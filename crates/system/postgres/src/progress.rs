//! Tells from samples of the log positions whether a replica keeps up with its primary.

use hearth_types::replication::ReplicaProgress;
use std::time::Duration;
use tokio::time::Instant;

/// The number of stall timeouts for which one commit may wait for a replica that is still making progress.
const MAX_LAG_TIMEOUTS: u32 = 15;

/// The progress of one replica towards a position that the primary had earlier.
#[derive(Debug)]
pub(crate) struct ProgressTracker {
    target: u64,
    target_set_at: Instant,
    flushed: u64,
    advanced_at: Instant,
}

impl ProgressTracker {
    pub(crate) fn new(now: Instant, position: u64) -> ProgressTracker {
        ProgressTracker { target: position, target_set_at: now, flushed: 0, advanced_at: now }
    }

    /// Evaluates a sample. `position` is the end of the primary's log, and `flushed` is `None` if the replica is not connected.
    pub(crate) fn update(
        &mut self,
        now: Instant,
        position: u64,
        flushed: Option<u64>,
        timeout: Duration,
    ) -> ReplicaProgress {
        if let Some(flushed) = flushed.filter(|flushed| *flushed > self.flushed) {
            (self.flushed, self.advanced_at) = (flushed, now);
        }
        let waited = now - self.target_set_at;
        if flushed.is_some_and(|flushed| flushed >= self.target) {
            (self.target, self.target_set_at, self.advanced_at) = (position, now, now);
            if waited < timeout / 2 { ReplicaProgress::Current } else { ReplicaProgress::Behind }
        } else if now - self.advanced_at >= timeout || waited >= timeout * MAX_LAG_TIMEOUTS {
            ReplicaProgress::Stalled
        } else {
            ReplicaProgress::Behind
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ReplicaProgress::{Behind, Current, Stalled};

    /// Returns the progress after each half second, given the two positions at that step.
    fn sample(steps: u64, positions: impl Fn(u64) -> (u64, Option<u64>)) -> Vec<ReplicaProgress> {
        let start = Instant::now();
        let mut tracker = ProgressTracker::new(start, positions(0).0);
        let update = |step| {
            let (position, flushed) = positions(step);
            tracker.update(start + Duration::from_millis(500 * step), position, flushed, Duration::from_secs(2))
        };
        (1..=steps).map(update).collect()
    }

    #[test]
    fn an_idle_or_busy_replica_that_keeps_up_is_never_stalled() {
        assert_eq!(sample(100, |_| (7, Some(7))), [Current; 100]);
        assert_eq!(sample(100, |step| (step * 1000 + 500, Some(step * 1000))), [Current; 100]);
    }

    /// Harm: commits hang on a dead link, or hang again and again because its replica is invited after each removal.
    #[test]
    fn a_replica_that_stops_or_disconnects_stays_stalled() {
        assert_eq!(sample(7, |step| (step, Some(0))), [Current, Behind, Behind, Behind, Stalled, Stalled, Stalled]);
        assert_eq!(sample(5, |_| (7, None)), [Behind, Behind, Behind, Stalled, Stalled]);
    }

    /// Harm: a bulk load costs the only replica, or a trickling link holds up commits for ever.
    #[test]
    fn a_slow_replica_is_tolerated_for_a_limited_time() {
        let progress = sample(70, |step| (1_000_000, Some(step)));
        assert_eq!(progress.iter().position(|progress| *progress == Stalled), Some(59));
    }
}
