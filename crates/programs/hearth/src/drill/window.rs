//! The time of day during which a drill may interrupt clients.

use anyhow::{Context, anyhow};
use jiff::ZonedDateTime;
use jiff::civil::Time;
use std::fmt;

/// A range of local times of day. If it ends before it begins, it spans midnight. If it ends when it begins, it covers
/// the whole day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeWindow {
    from: Time,
    to: Time,
}

impl TimeWindow {
    /// Parses a range such as `02:00-04:30`.
    ///
    /// # Errors
    /// Fails if the text has any other format.
    pub(crate) fn parse(text: &str) -> anyhow::Result<TimeWindow> {
        let time = |text: &str| Time::strptime("%H:%M", text.trim()).map_err(|_| anyhow!("write: 02:00-04:30"));
        let (from, to) = text.split_once('-').context("write: 02:00-04:30")?;
        Ok(TimeWindow { from: time(from)?, to: time(to)? })
    }

    pub(crate) fn is_open(self) -> bool {
        self.contains(ZonedDateTime::now().time())
    }

    fn contains(self, now: Time) -> bool {
        if self.from < self.to { self.from <= now && now < self.to } else { now >= self.from || now < self.to }
    }
}

impl fmt::Display for TimeWindow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.from.strftime("%H:%M"), self.to.strftime("%H:%M"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_window_may_span_midnight() {
        let contains =
            |window: &str, hour: i8| TimeWindow::parse(window).unwrap().contains(Time::constant(hour, 30, 0, 0));
        assert_eq!([1, 2, 4].map(|hour| contains("02:00-04:30", hour)), [false, true, false]);
        assert_eq!([21, 23, 2, 12].map(|hour| contains("22:00-03:00", hour)), [false, true, true, false]);
        assert_eq!([0, 23].map(|hour| contains("00:00-00:00", hour)), [true, true]);
        assert!(TimeWindow::parse("2-4").is_err() && TimeWindow::parse("now").is_err());
        assert_eq!(TimeWindow::parse("22:00-03:00").unwrap().to_string(), "22:00-03:00");
    }
}
