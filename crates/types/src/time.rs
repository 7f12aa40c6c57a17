//! Time as an integer. The core never reads a clock, so every trace can be replayed.

use core::fmt;
use core::ops::{Add, Sub};
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// A point in time, in nanoseconds on `CLOCK_BOOTTIME` (R-LEASE-9). That clock is monotonic, counts suspend and ignores
/// wall time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// The earliest point in time.
    pub const ZERO: Timestamp = Timestamp(0);

    /// Returns the time since `earlier`, or zero if `earlier` is in the future.
    #[inline]
    pub fn since(self, earlier: Timestamp) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// Returns true if `duration` has elapsed since `earlier`. This equals `self.since(earlier) >= duration`, but
    /// avoids the conversion to seconds.
    #[inline]
    pub fn has_elapsed(self, earlier: Timestamp, duration: Duration) -> bool {
        u128::from(self.0.saturating_sub(earlier.0)) >= duration.as_nanos()
    }

    /// Returns this time minus `duration`, saturating at zero.
    #[inline]
    pub fn saturating_sub(self, duration: Duration) -> Timestamp {
        Timestamp(self.0.saturating_sub(duration.as_nanos() as u64))
    }
}

/// Returns the longest time that `duration` can take on another node's clock. Clock rates differ by at most 5 %
/// (R-LEASE-9).
pub fn with_clock_drift(duration: Duration) -> Duration {
    duration.saturating_add(duration / 20)
}

impl Add<Duration> for Timestamp {
    type Output = Timestamp;
    #[inline]
    fn add(self, duration: Duration) -> Timestamp {
        Timestamp(self.0.saturating_add(duration.as_nanos() as u64))
    }
}

impl Sub<Timestamp> for Timestamp {
    type Output = Duration;
    #[inline]
    fn sub(self, earlier: Timestamp) -> Duration {
        self.since(earlier)
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03}s", self.0 / 1_000_000_000, self.0 / 1_000_000 % 1000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn has_elapsed_agrees_with_since() {
        let durations = [Duration::ZERO, Duration::from_nanos(1), Duration::from_nanos(1_500_000_000), Duration::MAX];
        let times = [0, 1, 2, 1_500_000_000, 1_500_000_001, u64::MAX].map(Timestamp);
        for (now, earlier) in times.into_iter().flat_map(|now| times.map(|earlier| (now, earlier))) {
            for duration in durations {
                assert_eq!(
                    now.has_elapsed(earlier, duration),
                    now.since(earlier) >= duration,
                    "{now:?} {earlier:?} {duration:?}"
                );
            }
        }
    }
}
