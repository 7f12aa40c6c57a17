//! The clock that all measurements use.

use nix::time::{ClockId, clock_gettime};
use std::time::Duration;

/// Returns the time of CLOCK_MONOTONIC in nanoseconds.
pub fn now() -> u64 {
    read_clock(ClockId::CLOCK_MONOTONIC)
}

/// Converts nanoseconds to milliseconds for display.
pub fn millis(nanoseconds: u64) -> f64 {
    nanoseconds as f64 / 1e6
}

/// Returns the offset that converts a kernel receive timestamp (wall clock) to the time base of [`now`]. Read it again
/// for every batch of packets, so that a slewed wall clock causes no significant error.
pub(crate) fn wall_clock_offset() -> i128 {
    i128::from(now()) - i128::from(read_clock(ClockId::CLOCK_REALTIME))
}

fn read_clock(clock: ClockId) -> u64 {
    // Both clocks exist on every Linux; a kernel without them could not have started this program.
    let time = clock_gettime(clock).expect("the kernel has this clock");
    time.tv_sec() as u64 * 1_000_000_000 + time.tv_nsec() as u64
}

/// Polls `condition` every `interval` until it returns a value. Returns `None` if `timeout` expires first.
pub fn wait_until<T>(timeout: Duration, interval: Duration, mut condition: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = now() + timeout.as_nanos() as u64;
    loop {
        if let Some(value) = condition() {
            return Some(value);
        }
        if now() >= deadline {
            return None;
        }
        std::thread::sleep(interval);
    }
}
