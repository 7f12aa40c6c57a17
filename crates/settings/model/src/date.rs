//! Date and time expressions in rules. [`crate::Model::resolve_date_rules`] evaluates them for a given time.

use alloc::vec::Vec;
use jiff::{SignedDuration, Span, civil};
use serde::{Deserialize, Serialize};

const SECONDS_PER_DAY: i64 = 86_400;
const UNIX_EPOCH: civil::DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);
/// The longest number of months that jiff can add.
const MAX_MONTHS: i64 = 239_976;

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

/// Pacemaker's name for each calendar field of a `date_spec`.
const DATE_FIELD_NAMES: [(&str, DateField); 11] = [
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
        DATE_FIELD_NAMES.iter().find(|(field_name, _)| *field_name == name).map(|(_, field)| *field)
    }

    /// Returns the value of this field at a local time, given in seconds since 1970.
    fn value_at(self, seconds: i64) -> i64 {
        let time = to_civil(seconds);
        match self {
            DateField::Years => time.year().into(),
            DateField::Months => time.month().into(),
            DateField::MonthDays => time.day().into(),
            DateField::YearDays => time.day_of_year().into(),
            DateField::WeekYears => time.iso_week_date().year().into(),
            DateField::Weeks => time.iso_week_date().week().into(),
            DateField::WeekDays => time.weekday().to_monday_one_offset().into(),
            DateField::Hours => time.hour().into(),
            DateField::Minutes => time.minute().into(),
            DateField::Seconds => time.second().into(),
            DateField::Moon => moon_phase(time.date()),
        }
    }
}

/// Returns the phase of the moon from 0 (new) to 7, as Pacemaker approximates it.
fn moon_phase(date: civil::Date) -> i64 {
    let golden = i64::from(date.year()) % 19 + 1;
    let epact = (11 * golden + 18) % 30;
    let epact = epact + i64::from((epact == 25 && golden > 11) || epact == 24);
    (((i64::from(date.day_of_year()) + epact) * 6 + 11) % 177 / 22) & 7
}

/// Converts seconds since 1970 to a calendar time. The result saturates at the years -9999 and 9999.
fn to_civil(seconds: i64) -> civil::DateTime {
    UNIX_EPOCH.saturating_add(SignedDuration::from_secs(seconds))
}

/// Converts a calendar time to seconds since 1970.
fn to_seconds(time: civil::DateTime) -> i64 {
    time.duration_since(UNIX_EPOCH).as_secs()
}

/// Parses a decimal number without a sign.
fn parse_number<T: core::str::FromStr>(text: &str) -> Option<T> {
    text.parse().ok().filter(|_| text.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Parses `2030-01-31`, `2030-031` or `20300131`. Returns `None` for a day that does not exist.
fn parse_date(text: &str) -> Option<civil::Date> {
    let date = |year, month, day| civil::Date::new(parse_number(year)?, parse_number(month)?, parse_number(day)?).ok();
    match text.split('-').collect::<Vec<_>>()[..] {
        [year, month, day] => date(year, month, day),
        [year, day] => date(year, "1", "1")?.with().day_of_year(parse_number(day)?).build().ok(),
        [digits] if digits.len() == 8 && digits.is_ascii() => date(&digits[..4], &digits[4..6], &digits[6..]),
        _ => None,
    }
}

/// Parses a time of day or an unsigned UTC offset into seconds: `08`, `08:30`, `08:30:00`, `0830` or `083000`.
fn parse_clock(text: &str) -> Option<i64> {
    let parts: Vec<&str> = match text.len() {
        4 | 6 if !text.contains(':') => {
            (0..text.len()).step_by(2).map(|at| text.get(at..at + 2)).collect::<Option<_>>()?
        }
        _ => text.split(':').collect(),
    };

    // ISO 8601 allows 24:00 for the end of a day, and a 60th second for a leap second.
    let mut fields = [(3_600, 24), (60, 59), (1, 60)].into_iter();
    let to_seconds = |part| {
        let (unit, max) = fields.next()?;
        parse_number::<i64>(part).filter(|value| *value <= max).map(|value| value * unit)
    };
    parts.into_iter().map(to_seconds).sum()
}

impl DateTime {
    /// Parses `2030-01-31`, `2030-031` or `20300131`, optionally followed by a time (`T08:00:00` or ` 08:00`) and a UTC
    /// offset (`Z` or `+01:00`). The colons are optional.
    pub fn parse(text: &str) -> Option<DateTime> {
        let (date, rest) = text.trim().split_once(['T', ' ']).unwrap_or((text.trim(), ""));
        let midnight = to_seconds(parse_date(date)?.into());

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
        Some(DateTime { seconds: midnight + seconds, utc_offset })
    }

    /// Adds the years and months first, and then the seconds. A day that the resulting month lacks becomes its last day.
    pub fn add_duration(self, years: i64, months: i64, seconds: i64) -> DateTime {
        let months = years.saturating_mul(12).saturating_add(months).clamp(-MAX_MONTHS, MAX_MONTHS);
        let time = to_civil(self.seconds).saturating_add(Span::new().months(months));
        DateTime { seconds: to_seconds(time.saturating_add(SignedDuration::from_secs(seconds))), ..self }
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
pub fn parse_date_condition<'a>(
    operator: &str,
    pairs: impl Iterator<Item = (&'a str, &'a str)>,
) -> Option<DateExpression> {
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
                    "weeks" => (2, 7 * SECONDS_PER_DAY),
                    "days" => (2, SECONDS_PER_DAY),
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
