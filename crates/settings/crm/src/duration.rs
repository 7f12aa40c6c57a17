//! Parses durations in Pacemaker's notations.

use core::time::Duration;
use hearth_types::MAX_DURATION;

/// Parses a duration such as `20s`, `5min`, `500ms`, `1h` or `PT5M`. A number without a unit means seconds. The result
/// is at most [`MAX_DURATION`].
pub(crate) fn parse_duration(text: &str) -> Option<Duration> {
    let text = text.trim();
    let duration = text.strip_prefix(['P', 'p']).map_or_else(|| parse_number_with_unit(text), parse_iso_duration)?;
    Some(duration.min(MAX_DURATION))
}

fn parse_number_with_unit(text: &str) -> Option<Duration> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let number: u64 = text[..digits].parse().ok()?;
    let unit_ms = match text[digits..].trim().to_ascii_lowercase().as_str() {
        "" | "s" | "sec" | "second" | "seconds" => 1000,
        "ms" | "msec" => 1,
        "us" | "usec" => return Some(Duration::from_micros(number)),
        "m" | "min" | "minute" | "minutes" => 60_000,
        "h" | "hr" | "hour" | "hours" => 3_600_000,
        "d" | "day" | "days" => 86_400_000,
        _ => return None,
    };
    Some(Duration::from_millis(number.saturating_mul(unit_ms)))
}

/// Parses an ISO 8601 duration after its leading `P`. Years and months are not supported.
fn parse_iso_duration(parts: &str) -> Option<Duration> {
    let (mut seconds, mut number, mut in_time) = (0u64, None::<u64>, false);
    for ch in parts.chars() {
        if let Some(digit) = ch.to_digit(10) {
            number = Some(number.unwrap_or(0).saturating_mul(10).saturating_add(u64::from(digit)));
            continue;
        }
        let unit_seconds = match ch.to_ascii_uppercase() {
            'T' if number.is_none() => {
                in_time = true;
                continue;
            }
            'D' => 86_400,
            'W' => 604_800,
            'H' => 3600,
            'M' if in_time => 60,
            'S' => 1,
            _ => return None,
        };
        seconds = seconds.saturating_add(number.take()?.saturating_mul(unit_seconds));
    }
    number.is_none().then(|| Duration::from_secs(seconds))
}
