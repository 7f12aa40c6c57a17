//! A node's clock, and its relation to real time.

use hearth_types::Timestamp;
use std::time::Duration;

/// The CLOCK_BOOTTIME of one node, with drift. Any two clocks differ by at most 5 % (R-LEASE-9).
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// The real time at which the clock showed `local_anchor`.
    pub real_anchor: Timestamp,
    /// The time that the clock showed at `real_anchor`.
    pub local_anchor: Timestamp,
    /// The local nanoseconds that pass in 1000 real nanoseconds.
    pub rate: u64,
    /// The sum of all steps of the wall clock, in milliseconds. Wall time is only for display, and no decision may
    /// depend on it.
    pub wall_step_ms: i64,
}

impl Clock {
    /// Returns the clock of a node that boots at the real time `real_anchor`.
    pub fn boot(real_anchor: Timestamp, rate: u64) -> Clock {
        Clock { real_anchor, local_anchor: Timestamp(1_000_000_000), rate, wall_step_ms: 0 }
    }

    /// Converts a real time, which must not precede the anchor, to local time.
    pub fn to_local(&self, real: Timestamp) -> Timestamp {
        if self.rate == 1000 {
            return self.local_anchor + real.since(self.real_anchor);
        }
        let elapsed = u128::from(real.0.saturating_sub(self.real_anchor.0));
        self.local_anchor + Duration::from_nanos((elapsed * u128::from(self.rate) / 1000) as u64)
    }

    /// Returns the earliest real time at which the clock shows `local`.
    pub fn to_real(&self, local: Timestamp) -> Timestamp {
        let elapsed = local.0.saturating_sub(self.local_anchor.0);
        if self.rate == 1000 {
            return self.real_anchor + Duration::from_nanos(elapsed);
        }
        self.real_anchor + Duration::from_nanos((u128::from(elapsed) * 1000).div_ceil(u128::from(self.rate)) as u64)
    }

    /// Sets the clock back as if it had been stopped for the `pause` that ends `now`, as under a hypervisor.
    pub fn skip_pause(&mut self, now: Timestamp, pause: Duration) {
        let local = self.to_local(now.saturating_sub(pause));
        (self.real_anchor, self.local_anchor) = (now, local);
    }

    /// Returns the wall time at a real time, in milliseconds since the simulation began.
    pub fn wall_ms(&self, real: Timestamp) -> i64 {
        (real.0 / 1_000_000) as i64 + self.wall_step_ms
    }
}
