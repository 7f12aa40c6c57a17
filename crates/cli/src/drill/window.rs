//! The hours in which a drill may disturb clients.

use jiff::Zoned;
use jiff::civil::Time;
use std::fmt;

/// Local times of day; one that ends before it begins lasts over midnight, one that ends as it begins all day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Window {
    from: Time,
    to: Time,
}

impl Window {
    /// Reads `02:00-04:30`.
    ///
    /// # Errors
    /// It is something else.
    pub(crate) fn read(text: &str) -> Result<Window, String> {
        let time = |text: &str| Time::strptime("%H:%M", text.trim()).map_err(|_| "write: 02:00-04:30".to_owned());
        let (from, to) = text.split_once('-').ok_or("write: 02:00-04:30")?;
        Ok(Window { from: time(from)?, to: time(to)? })
    }

    pub(crate) fn is_open(self) -> bool {
        self.holds(Zoned::now().time())
    }

    fn holds(self, now: Time) -> bool {
        if self.from < self.to { self.from <= now && now < self.to } else { now >= self.from || now < self.to }
    }
}

impl fmt::Display for Window {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.from.strftime("%H:%M"), self.to.strftime("%H:%M"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_may_last_over_midnight() {
        let holds = |window: &str, hour: i8| Window::read(window).unwrap().holds(Time::constant(hour, 30, 0, 0));
        assert_eq!([1, 2, 4].map(|hour| holds("02:00-04:30", hour)), [false, true, false]);
        assert_eq!([21, 23, 2, 12].map(|hour| holds("22:00-03:00", hour)), [false, true, true, false]);
        assert_eq!([0, 23].map(|hour| holds("00:00-00:00", hour)), [true, true]);
        assert!(Window::read("2-4").is_err() && Window::read("now").is_err());
        assert_eq!(Window::read("22:00-03:00").unwrap().to_string(), "22:00-03:00");
    }
}
