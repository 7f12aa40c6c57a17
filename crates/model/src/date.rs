//! Date and time expressions in rules. [`crate::Model::resolve_date_rules`] evaluates them for a given time.

use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

const DAY: i64 = 86_400;

/// The condition of a date expression in a rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DateExpression {
    /// An inclusive range of time. `None` leaves that end open.
    Between(Option<DateTime>, Option<DateTime>),
    /// A `date_spec`: every listed calendar field must be within its inclusive range.
    Fields(Vec<(DateField, i64, i64)>),
}

/// A date and time as written in the configuration, with an optional UTC offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DateTime {
    /// The seconds since 1970 in the time zone of `utc_offset`.
    pub seconds: i64,
    /// The offset from UTC in seconds, or `None` for local time.
    #[serde(rename = "ahead")]
    pub utc_offset: Option<i64>,
}

/// A calendar field of a `date_spec`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "each is what its name says")]
pub enum DateField {
    Years,
    Months,
    MonthDays,
    YearDays,
    WeekYears,
    Weeks,
    /// The day of the week; Monday is 1.
    WeekDays,
    Hours,
    Minutes,
    Seconds,
    Moon,
}

/// Pacemaker's name for each field.
const FIELD_NAMES: [(&str, DateField); 11] = [
    ("years", DateField::Years),
    ("months", DateField::Months),
    ("monthdays", DateField::MonthDays),
    ("yeardays", DateField::YearDays),
    ("weekyears", DateField::WeekYears),
    ("weeks", DateField::Weeks),
    ("weekdays", DateField::WeekDays),
    ("hours", DateField::Hours),
    ("minutes", DateField::Minutes),
    ("seconds", DateField::Seconds),
    ("moon", DateField::Moon),
];

impl DateField {
    /// Returns the field that has this name in a `date_spec`.
    pub fn from_name(name: &str) -> Option<DateField> {
        // crmsh's manual uses the spelling `yearsdays`.
        let name = if name == "yearsdays" { "yeardays" } else { name };
        FIELD_NAMES.iter().find(|(field_name, _)| *field_name == name).map(|(_, field)| *field)
    }

    /// Returns the value of this field at a local time, given in seconds since 1970.
    fn value_at(self, seconds: i64) -> i64 {
        let (days, second) = (seconds.div_euclid(DAY), seconds.rem_euclid(DAY));
        let (year, month, day) = civil_from_days(days);
        let year_day = days - days_from_civil(year, 1, 1) + 1;
        let week_day = (days + 3).rem_euclid(7) + 1;

        // An ISO week belongs to the year that contains its Thursday.
        let thursday = days + 4 - week_day;
        let week_year = civil_from_days(thursday).0;

        match self {
            DateField::Years => year,
            DateField::Months => month,
            DateField::MonthDays => day,
            DateField::YearDays => year_day,
            DateField::WeekYears => week_year,
            DateField::Weeks => (thursday - days_from_civil(week_year, 1, 1)) / 7 + 1,
            DateField::WeekDays => week_day,
            DateField::Hours => second / 3_600,
            DateField::Minutes => second / 60 % 60,
            DateField::Seconds => second % 60,
            DateField::Moon => {
                let golden = year % 19 + 1;
                let epact = (11 * golden + 18) % 30;
                let epact = epact + i64::from((epact == 25 && golden > 11) || epact == 24);
                (((year_day + epact) * 6 + 11) % 177 / 22) & 7
            }
        }
    }
}

/// Converts a calendar date to the number of days since 1970.
fn days_from_civil(year: i64, month: i64, day: i64) -> i64 {
    // Count years from March, so that a leap day is the last day of its year.
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let leaps = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    365 * year + leaps + (153 * month + 2) / 5 + day - 1 - 719_468
}

/// Converts a number of days since 1970 to the year, month and day.
fn civil_from_days(days: i64) -> (i64, i64, i64) {
    let mut year = 1970 + days.div_euclid(366);
    while days_from_civil(year + 1, 1, 1) <= days {
        year += 1;
    }
    let month = (1..=12).rev().find(|month| days_from_civil(year, *month, 1) <= days).unwrap_or(1);
    (year, month, days - days_from_civil(year, month, 1) + 1)
}

impl DateTime {
    /// Parses `2030-01-31`, `2030-031` or `20300131`, optionally followed by a time (`T08:00:00` or ` 08:00`) and a UTC
    /// offset (`Z` or `+01:00`).
    pub fn parse(text: &str) -> Option<DateTime> {
        let (date, rest) = text.trim().split_once(['T', ' ']).unwrap_or((text.trim(), ""));
        let number = |text: &str| {
            let is_number = !text.is_empty() && text.len() < 6 && text.bytes().all(|byte| byte.is_ascii_digit());
            text.parse::<i64>().ok().filter(|_| is_number)
        };

        let parts: Vec<&str> = date.split('-').collect();
        let days = match parts[..] {
            [year, month, day] => {
                days_from_civil(number(year)?, number(month).filter(|month| (1..=12).contains(month))?, number(day)?)
            }
            [year, day] => days_from_civil(number(year)?, 1, 1) + number(day)? - 1,
            [digits] if digits.len() == 8 && digits.is_ascii() => days_from_civil(
                number(&digits[..4])?,
                number(&digits[4..6]).filter(|month| (1..=12).contains(month))?,
                number(&digits[6..])?,
            ),
            _ => return None,
        };

        let parse_clock = |text: &str| {
            let mut seconds = 0;
            for (index, part) in text.split(':').enumerate() {
                seconds += number(part)? * [3_600, 60, 1].get(index)?;
            }
            Some(seconds)
        };

        let rest = rest.trim();
        let (time, utc_offset) = match rest.find(['Z', '+', '-']) {
            None => (rest, None),
            Some(offset) if rest[offset..].starts_with('Z') => (&rest[..offset], Some(0)),
            Some(offset) => {
                let sign = if rest[offset..].starts_with('-') { -1 } else { 1 };
                (rest[..offset].trim(), Some(sign * parse_clock(&rest[offset + 1..])?))
            }
        };

        let seconds = if time.is_empty() { 0 } else { parse_clock(time)? };
        Some(DateTime { seconds: days * DAY + seconds, utc_offset })
    }

    /// Adds the years and months first, and then the seconds.
    pub fn add_duration(self, years: i64, months: i64, seconds: i64) -> DateTime {
        let (year, month, day) = civil_from_days(self.seconds.div_euclid(DAY));
        let month = year.saturating_add(years).clamp(0, 9_999) * 12 + month - 1 + months.clamp(-99_999, 99_999);
        let days = days_from_civil(month.div_euclid(12), month.rem_euclid(12) + 1, day);
        let seconds = seconds.clamp(-(DAY << 24), DAY << 24);
        DateTime { seconds: days * DAY + self.seconds.rem_euclid(DAY) + seconds, ..self }
    }
}

impl DateExpression {
    /// Returns true if the expression holds at `now` (seconds since 1970). `utc_offset` is that of local time, in
    /// seconds.
    pub(crate) fn holds(&self, now: i64, utc_offset: i64) -> bool {
        match self {
            DateExpression::Between(from, to) => {
                let to_utc = |time: &DateTime| time.seconds - time.utc_offset.unwrap_or(utc_offset);
                from.as_ref().is_none_or(|from| to_utc(from) <= now) && to.as_ref().is_none_or(|to| now <= to_utc(to))
            }
            DateExpression::Fields(fields) => {
                fields.iter().all(|(field, low, high)| (*low..=*high).contains(&field.value_at(now + utc_offset)))
            }
        }
    }
}

/// Parses a date expression from its operator and its attributes: `start`, `end`, and the fields of a duration or a
/// `date_spec`. Returns `None` if the expression is invalid.
pub fn parse_date_test<'a>(operator: &str, pairs: impl Iterator<Item = (&'a str, &'a str)>) -> Option<DateExpression> {
    let (mut from, mut to, mut fields, mut duration) = (None, None, Vec::new(), [0_i64; 3]);
    for (name, value) in pairs {
        match name {
            "start" => from = Some(DateTime::parse(value)?),
            "end" => to = Some(DateTime::parse(value)?),
            _ if operator.eq_ignore_ascii_case("date_spec") || operator.eq_ignore_ascii_case("spec") => {
                let number = |text: &str| text.trim().parse::<i64>().ok();
                let (low, high) = match value.split_once('-') {
                    Some((low, high)) => (
                        if low.is_empty() { i64::MIN } else { number(low)? },
                        if high.is_empty() { i64::MAX } else { number(high)? },
                    ),
                    None => (number(value)?, number(value)?),
                };
                fields.push((DateField::from_name(name)?, low, high));
            }
            _ => {
                let (index, seconds) = match name {
                    "years" => (0, 1),
                    "months" => (1, 1),
                    "weeks" => (2, 7 * DAY),
                    "days" => (2, DAY),
                    "hours" => (2, 3_600),
                    "minutes" => (2, 60),
                    "seconds" => (2, 1),
                    _ => return None,
                };
                duration[index] += value.parse::<i32>().ok().map(i64::from)? * seconds;
            }
        }
    }

    let shift = |time: DateTime, seconds: i64| DateTime { seconds: time.seconds + seconds, ..time };
    match operator.to_ascii_lowercase().as_str() {
        "gt" => Some(DateExpression::Between(Some(shift(from?, 1)), None)),
        "lt" => Some(DateExpression::Between(None, Some(shift(to?, -1)))),
        "in" | "in_range" | "" if from.is_some() || to.is_some() => {
            let duration_start = from.filter(|_| to.is_none() && duration != [0; 3]);
            Some(DateExpression::Between(
                from,
                to.or(duration_start.map(|from| from.add_duration(duration[0], duration[1], duration[2]))),
            ))
        }
        "date_spec" | "spec" => Some(DateExpression::Fields(fields)),
        _ => None,
    }
}
