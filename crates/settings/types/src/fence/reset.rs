//! The longest time until a watchdog resets its node, as the node reports it and its peers interpret it (R-LEASE-7,
//! R-TAKE-2).
//!
//! A reset can come later than one timeout after the last ping under a valid lease. If the daemon dies, the kernel
//! closes the device and pings it once more, at worst just before the reset was due. Some hardware also resets only
//! when the timeout expires for the second time.
//!
//! A node therefore reports the total time, rounded up to whole seconds, plus 1 ms. Older daemons report the bare
//! timeout, which is always a whole number of seconds. The extra millisecond lets a peer tell the two formats apart.

use core::time::Duration;

/// Drivers that may reset the node only at the second expiry. At the first, they only notify the firmware or the
/// kernel.
const TWO_STAGE_DRIVERS: [&str; 2] = ["iTCO", "SBSA"];
/// The number of timeouts until a reset: one after the daemon's last ping, and one after the kernel's ping on close.
pub const TIMEOUTS_UNTIL_RESET: u32 = 2;
const RESET_TIME_FLAG_MS: u32 = 1;
const SECOND_MS: u32 = 1000;

fn expiries_until_reset(driver: &str) -> u32 {
    if TWO_STAGE_DRIVERS.iter().any(|name| driver.starts_with(name)) { 2 } else { 1 }
}

/// Returns the reset time that a node reports for a watchdog with this driver and timeout, in milliseconds.
pub fn encode_reset_time(driver: &str, timeout_ms: u32) -> u32 {
    let reset_ms =
        timeout_ms.saturating_mul(TIMEOUTS_UNTIL_RESET * expiries_until_reset(driver)).min(u32::MAX - SECOND_MS);
    reset_ms.next_multiple_of(SECOND_MS) + RESET_TIME_FLAG_MS
}

/// Returns the longest time from a peer's last ping under a valid lease to its reset, not including clock drift.
///
/// A bare timeout from an older daemon does not identify the driver, so the slowest hardware is assumed.
pub fn decode_reset_time(reported_ms: u32) -> Duration {
    let millis = u64::from(reported_ms);
    Duration::from_millis(if has_reset_time_flag(reported_ms) {
        millis - u64::from(RESET_TIME_FLAG_MS)
    } else {
        millis * u64::from(TIMEOUTS_UNTIL_RESET * 2)
    })
}

/// Returns the watchdog timeout that corresponds to a reported value, for display.
pub fn decode_timeout(driver: &str, reported_ms: u32) -> Duration {
    let timeout = if has_reset_time_flag(reported_ms) {
        (reported_ms - RESET_TIME_FLAG_MS) / (TIMEOUTS_UNTIL_RESET * expiries_until_reset(driver))
    } else {
        reported_ms
    };
    Duration::from_millis(u64::from(timeout))
}

fn has_reset_time_flag(reported_ms: u32) -> bool {
    reported_ms % SECOND_MS == RESET_TIME_FLAG_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reset_time_covers_a_dying_daemon_and_two_stage_hardware() {
        // Peers wait for the reported reset time before they take over, so it must cover the worst case (R-TAKE-2).
        for (driver, seconds) in [("i6300ESB timer", 20), ("iTCO_wdt", 40)] {
            let reported = encode_reset_time(driver, 10_000);
            assert_eq!(decode_reset_time(reported), Duration::from_secs(seconds));
            assert_eq!(decode_timeout(driver, reported), Duration::from_secs(10));
            // Older daemons treat the reported value as a plain timeout, so the value must be at least the real reset
            // time.
            assert!(u64::from(reported) >= seconds * 1000);
        }
    }

    #[test]
    fn a_bare_timeout_from_an_older_daemon_assumes_the_slowest_hardware() {
        assert_eq!(decode_reset_time(10_000), Duration::from_secs(40));
        assert_eq!(decode_timeout("iTCO_wdt", 10_000), Duration::from_secs(10));
        assert!(
            decode_reset_time(encode_reset_time("x", u32::MAX))
                >= Duration::from_millis(u64::from(u32::MAX - 2 * SECOND_MS))
        );
    }
}
