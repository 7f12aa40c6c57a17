//! The single clock on which all decisions are based (R-LEASE-9), and conversions to wall time for display.

use hearth_types::Timestamp;
use nix::time::{ClockId, clock_gettime};
use std::time::Duration;

/// Returns the current time on CLOCK_BOOTTIME.
pub fn now() -> Timestamp {
    Timestamp(read_nanos(ClockId::CLOCK_BOOTTIME))
}

/// Converts a timestamp to milliseconds since the Unix epoch. Use the result only for display.
pub fn wall_ms(at: Timestamp) -> u64 {
    to_wall_nanos(at) / 1_000_000
}

/// Returns the current wall time in milliseconds since the Unix epoch. Use the result only for display.
pub(crate) fn wall_now_ms() -> u64 {
    read_nanos(ClockId::CLOCK_REALTIME) / 1_000_000
}

/// Converts a timestamp to microseconds since the Unix epoch.
pub(crate) fn wall_us(at: Timestamp) -> u64 {
    to_wall_nanos(at) / 1_000
}

/// Formats a wall time in the local time zone, for example `2026-11-21T14:05:03.250000+01:00`.
pub(crate) fn local_time(wall_us: u64) -> String {
    let at = i64::try_from(wall_us).ok().and_then(|us| jiff::Timestamp::from_microsecond(us).ok()).unwrap_or_default();
    at.to_zoned_datetime(jiff::tz::TimeZone::system()).strftime("%Y-%m-%dT%H:%M:%S.%6f%:z").to_string()
}

/// Converts a CLOCK_REALTIME timestamp from the kernel to CLOCK_BOOTTIME.
///
/// Returns the current time if `stamp` is in the future or at least 10 s old, which happens when the wall clock has
/// been stepped.
pub(crate) fn from_wall(stamp: Duration) -> Timestamp {
    let (boot, wall) = (read_nanos(ClockId::CLOCK_BOOTTIME), read_nanos(ClockId::CLOCK_REALTIME));
    match wall.checked_sub(stamp.as_nanos() as u64) {
        Some(age) if age < 10_000_000_000 => Timestamp(boot.saturating_sub(age)),
        _ => Timestamp(boot),
    }
}

fn to_wall_nanos(at: Timestamp) -> u64 {
    let (boot, wall) = (read_nanos(ClockId::CLOCK_BOOTTIME), read_nanos(ClockId::CLOCK_REALTIME));
    wall.saturating_sub(boot).saturating_add(at.0)
}

fn read_nanos(clock: ClockId) -> u64 {
    // Both clocks exist on every supported kernel. Falling back to zero would only stop time, and never extend a lease.
    clock_gettime(clock).map_or(0, |time| Duration::from(time).as_nanos() as u64)
}
