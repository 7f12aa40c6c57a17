//! Recognises a group that fails soon after each start. Every start succeeds, but clients are not served.

use hearth_types::Timestamp;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The fewest failures in a row that make a crash loop.
const MIN_FAILURES: u32 = 3;
/// The shortest time from the first to the latest of these failures. A move may still end a shorter series.
const MIN_DURATION: Duration = Duration::from_secs(10);
/// The time beyond its first monitor for which a resource must run before its start counts as a recovery.
const STABLE_MARGIN: Duration = Duration::from_secs(2);
/// The longest monitor interval that is waited for.
const MAX_MONITOR_WAIT: Duration = Duration::from_secs(60);

/// A series of failures of one group, each soon after the recovery from the previous one.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Relapses {
    pub count: u32,
    began_at: Timestamp,
    /// The time for which the group must run to end the series.
    stable_after: Duration,
    /// The time at which the series ends; `None` while the group is down.
    ends_at: Option<Timestamp>,
    /// The cause of the latest failure, if the series is a crash loop.
    pub loop_cause: Option<String>,
    /// The beginning of the crash loop on the group's present node, in milliseconds since 1970.
    pub loop_from_ms: Option<u64>,
}

impl Relapses {
    pub(super) fn is_current(&self, now: Timestamp) -> bool {
        self.count > 0 && self.ends_at.is_none_or(|at| now < at)
    }

    /// Counts the failure of a running resource that has this `monitor` interval.
    pub(super) fn count_failure(&mut self, now: Timestamp, monitor: Option<Duration>) {
        if !self.is_current(now) {
            *self = Relapses { began_at: now, ..Relapses::default() };
        }
        self.count += 1;
        (self.stable_after, self.ends_at) = (monitor.unwrap_or_default().min(MAX_MONITOR_WAIT) + STABLE_MARGIN, None);
    }

    /// Notes that the group is running again after an outage from `from_ms`. In a crash loop, returns the beginning of the one record
    /// that its restarts share, and the time at which that record will be final.
    pub(super) fn count_recovery(
        &mut self,
        now: Timestamp,
        from_ms: u64,
        has_moved: bool,
        cause: String,
    ) -> Option<(u64, Timestamp)> {
        if self.ends_at.is_some() || self.count == 0 {
            return None;
        }
        self.ends_at = Some(now + self.stable_after);
        let is_loop = !has_moved && self.count >= MIN_FAILURES && now.since(self.began_at) >= MIN_DURATION;
        self.loop_cause = (is_loop || self.loop_cause.is_some()).then_some(cause);
        self.loop_from_ms = self.loop_from_ms.or(Some(from_ms)).filter(|_| is_loop);
        self.loop_from_ms.zip(self.ends_at)
    }
}
