//! Parses durations, in Heartbeat's syntax and with other common units.

use core::time::Duration;

/// The longest accepted duration, one year. Longer durations are typos, and sums of durations must not overflow.
const MAX_DURATION_SECONDS: u64 = 366 * 24 * 3600;

/// Parses a duration, and also returns whether Heartbeat would have accepted it. Returns `None` if it is invalid.
pub fn parse(text: &str) -> Option<(Duration, bool)> {
    let text = text.trim();
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, rest) = text.split_at(end);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') {
        return None;
    }

    let unit = rest.trim_start();
    let (unit_nanos, is_heartbeat_syntax): (u64, bool) = match unit.to_ascii_lowercase().as_str() {
        "" => (1_000_000_000, true),
        "ms" | "msec" | "msecs" | "millisecond" | "milliseconds" => (1_000_000, unit.len() == rest.len()),
        "us" | "usec" | "usecs" => (1_000, unit.len() == rest.len()),
        "s" | "sec" | "secs" | "second" | "seconds" => (1_000_000_000, false),
        "m" | "min" | "minute" | "minutes" => (60_000_000_000, false),
        _ => return None,
    };

    let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
    let mut total = u128::from(whole) * u128::from(unit_nanos);
    let mut scale = u128::from(unit_nanos);
    for digit in fraction.bytes() {
        scale /= 10;
        total += u128::from(digit - b'0') * scale;
    }

    let total = u64::try_from(total).ok().filter(|total| *total <= MAX_DURATION_SECONDS * 1_000_000_000)?;
    Some((Duration::from_nanos(total), is_heartbeat_syntax))
}
