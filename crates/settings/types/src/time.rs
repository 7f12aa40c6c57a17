//! Time as an integer. The core never reads a clock, so every trace can be replayed.

use core::fmt;
use core::ops::{Add, Sub};
use core::time::Duration;
use serde::{Deserialize, Deserializer, Serialize};

/// The longest timeout or interval of a resource: 100 years. A longer one from a file or a peer is reduced to this, which has
/// the same effect, so that sums and multiples of durations cannot overflow.
pub const MAX_DURATION: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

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
        Timestamp(self.0.saturating_sub(saturating_nanos(duration)))
    }
}

#[inline]
fn saturating_nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Deserialises a duration, and limits it to [`MAX_DURATION`].
pub(crate) fn bounded<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    Ok(Duration::deserialize(deserializer)?.min(MAX_DURATION))
}

/// Deserialises an optional duration, and limits it to [`MAX_DURATION`].
pub(crate) fn bounded_option<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    Ok(Option::<Duration>::deserialize(deserializer)?.map(|duration| duration.min(MAX_DURATION)))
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
        Timestamp(self.0.saturating_add(saturating_nanos(duration)))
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
