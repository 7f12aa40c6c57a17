//! Formats and parses times and durations for display.

use anyhow::anyhow;
use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp, ZonedDateTime};

/// Converts a wall time in milliseconds since 1970 to local time. A value that is out of range is clamped.
pub fn local_time(wall_ms: u64, zone: &TimeZone) -> ZonedDateTime {
    let millis = i64::try_from(wall_ms).unwrap_or(i64::MAX);
    // Leave a margin of one day, because a zone east of Greenwich adds its offset to the latest timestamp.
    let max_millis = Timestamp::MAX.as_millisecond() - 86_400_000;
    Timestamp::from_millisecond(millis.min(max_millis)).unwrap_or(Timestamp::UNIX_EPOCH).to_zoned_datetime(zone.clone())
}

/// Formats a wall time as `crm status` does: `Sat Nov 21 00:41:50 2026`.
pub fn format_date(wall_ms: u64, zone: &TimeZone) -> String {
    local_time(wall_ms, zone).strftime("%a %b %e %H:%M:%S %Y").to_string()
}

/// Formats a wall time as `17:43:02`. The date is prepended if the time is not on the same day as `now_ms`.
pub fn format_time(wall_ms: u64, now_ms: u64, zone: &TimeZone) -> String {
    let at = local_time(wall_ms, zone);
    let is_today = at.date() == local_time(now_ms, zone).date();
    at.strftime(if is_today { "%H:%M:%S" } else { "%Y-%m-%d %H:%M:%S" }).to_string()
}

/// Formats a duration, such as `850 us`, `12 ms`, `3.2 s`, `4 min 10 s`, `2 h 5 min` or `3 d 4 h`.
pub fn format_duration(nanoseconds: u64) -> String {
    let us = nanoseconds / 1_000;
    let ms = us / 1_000;
    let seconds = ms / 1_000;
    match seconds {
        0 if ms == 0 => format!("{us} us"),
        0 => format!("{ms} ms"),
        1..=99 => format!("{seconds}.{} s", ms % 1_000 / 100),
        100..=3_599 => format!("{} min {} s", seconds / 60, seconds % 60),
        3_600..=86_399 => format!("{} h {} min", seconds / 3_600, seconds % 3_600 / 60),
        _ => format!("{} d {} h", seconds / 86_400, seconds % 86_400 / 3_600),
    }
}

/// Formats a duration in milliseconds. Zero is shown as `less than 1 ms`.
pub fn format_duration_ms(milliseconds: u64) -> String {
    if milliseconds == 0 {
        "less than 1 ms".to_owned()
    } else {
        format_duration(milliseconds.saturating_mul(1_000_000))
    }
}

/// Parses the value of `--since` into milliseconds since 1970. The value is a duration before `now`, `today`, `yesterday`, a
/// date with an optional time, or a time of day, which means its latest occurrence that is not after `now`.
pub fn parse_since(text: &str, now: &ZonedDateTime) -> anyhow::Result<u64> {
    let text = text.trim();
    let epoch_millis = |at: &ZonedDateTime| u64::try_from(at.timestamp().as_millisecond()).unwrap_or(0);

    // A number such as 12 would parse as the hour of the day.
    if text.parse::<u16>().is_ok() {
        return Err(anyhow!("`{text}` needs a unit, as in `{text}m` or `{text}h`"));
    }
    // A time such as 18:52:29 would also parse as a duration, so text with a colon is excluded.
    if let Some(span) = text.parse::<Span>().ok().filter(|_| !text.contains(':')) {
        return Ok(now.checked_sub(span.abs()).map_or(0, |at| epoch_millis(&at)));
    }
    match text {
        "today" => return Ok(epoch_millis(&now.start_of_day()?)),
        "yesterday" => return Ok(epoch_millis(&now.yesterday()?.start_of_day()?)),
        _ => {}
    }

    let to_zoned = |at: DateTime| at.to_zoned_datetime(now.time_zone().clone());
    if let Ok(at) = text.parse::<DateTime>() {
        return Ok(epoch_millis(&to_zoned(at)?));
    }

    match text.parse::<Time>() {
        Ok(time) => {
            let today = to_zoned(now.date().to_datetime(time))?;
            if today <= *now {
                return Ok(epoch_millis(&today));
            }
            let yesterday = now.date().yesterday()?;
            Ok(epoch_millis(&to_zoned(yesterday.to_datetime(time))?))
        }
        Err(_) => Err(anyhow!("`{text}` is not a valid time or duration")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_formatted_in_readable_units() {
        let cases = [
            (0, "0 us"),
            (850_000, "850 us"),
            (12_000_000, "12 ms"),
            (3_250_000_000, "3.2 s"),
            (250_000_000_000, "4 min 10 s"),
            (7_500_000_000_000, "2 h 5 min"),
            (273_600_000_000_000, "3 d 4 h"),
        ];
        for (nanoseconds, expected) in cases {
            assert_eq!(format_duration(nanoseconds), expected);
        }
    }

    #[test]
    fn formats_the_largest_wall_time() {
        let east = TimeZone::fixed(jiff::tz::offset(23));
        assert!(!format_date(u64::MAX, &east).is_empty());
        assert_eq!(format_date(0, &TimeZone::UTC), "Thu Jan  1 00:00:00 1970");
    }

    #[test]
    fn since_accepts_durations_times_and_dates() {
        let now: ZonedDateTime = "2026-11-21T12:00:00[UTC]".parse().unwrap();
        let epoch_millis = |text: &str| u64::try_from(text.parse::<Timestamp>().unwrap().as_millisecond()).unwrap();
        assert_eq!(parse_since("10m", &now).unwrap(), epoch_millis("2026-11-21T11:50:00Z"));
        assert_eq!(parse_since("2h 30m", &now).unwrap(), epoch_millis("2026-11-21T09:30:00Z"));
        assert_eq!(parse_since("11:05", &now).unwrap(), epoch_millis("2026-11-21T11:05:00Z"));
        assert_eq!(parse_since("11:05:29", &now).unwrap(), epoch_millis("2026-11-21T11:05:29Z"));
        assert_eq!(parse_since("14:05", &now).unwrap(), epoch_millis("2026-11-20T14:05:00Z"));
        assert_eq!(parse_since("2026-11-01T08:00", &now).unwrap(), epoch_millis("2026-11-01T08:00:00Z"));
        assert_eq!(parse_since("2026-11-01", &now).unwrap(), epoch_millis("2026-11-01T00:00:00Z"));
        assert_eq!(parse_since("1d", &now).unwrap(), epoch_millis("2026-11-20T12:00:00Z"));
        assert_eq!(parse_since("today", &now).unwrap(), epoch_millis("2026-11-21T00:00:00Z"));
        assert_eq!(parse_since("yesterday", &now).unwrap(), epoch_millis("2026-11-20T00:00:00Z"));
        assert!(parse_since("soon", &now).is_err());
        assert!(parse_since("12", &now).is_err());
    }
}
