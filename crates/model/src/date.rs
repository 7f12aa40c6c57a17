//! Rules on date and time. They hold for the moment that is told: [`Model::tell_time`].

use crate::model::{Constraint, Meta, Model, Operation, Rule, Test, Wish, Worth};
use crate::score::Score;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

const DAY: i64 = 86_400;

/// When a rule on date and time holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum When {
    /// From one moment to another, both included.
    Between(Option<Moment>, Option<Moment>),
    /// Whenever each of these is in its range.
    Fields(Vec<(Field, i64, i64)>),
}

/// A moment as it is written: seconds since 1970 on that clock, and what the clock is ahead of UTC, if that is written, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    /// Seconds.
    pub seconds: i64,
    /// Seconds ahead of UTC; none: local time.
    pub ahead: Option<i64>,
}

/// What a calendar says of a moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "each is what its name says")]
pub enum Field {
    Years,
    Months,
    MonthDays,
    YearDays,
    WeekYears,
    Weeks,
    /// Monday is 1.
    WeekDays,
    Hours,
    Minutes,
    Seconds,
    Moon,
}

/// Defaults that hold where a rule does; without one always.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Defaults {
    /// When.
    pub rule: Option<Rule>,
    /// `rsc_defaults`.
    pub meta: Meta,
    /// `op_defaults`.
    pub operation: Operation,
}

/// What Pacemaker calls each of them.
const NAMES: [(&str, Field); 11] = [
    ("years", Field::Years),
    ("months", Field::Months),
    ("monthdays", Field::MonthDays),
    ("yeardays", Field::YearDays),
    ("weekyears", Field::WeekYears),
    ("weeks", Field::Weeks),
    ("weekdays", Field::WeekDays),
    ("hours", Field::Hours),
    ("minutes", Field::Minutes),
    ("seconds", Field::Seconds),
    ("moon", Field::Moon),
];

impl Field {
    /// By its name.
    pub fn named(name: &str) -> Option<Field> {
        // crmsh's manual has the second one.
        let name = if name == "yearsdays" { "yeardays" } else { name };
        NAMES.iter().find(|(known, _)| *known == name).map(|(_, field)| *field)
    }

    fn of(self, seconds: i64) -> i64 {
        let (days, second) = (seconds.div_euclid(DAY), seconds.rem_euclid(DAY));
        let (year, month, day) = civil(days);
        let year_day = days - days_of(year, 1, 1) + 1;
        let week_day = (days + 3).rem_euclid(7) + 1;
        // A week belongs to the year that has its Thursday.
        let thursday = days + 4 - week_day;
        let week_year = civil(thursday).0;
        match self {
            Field::Years => year,
            Field::Months => month,
            Field::MonthDays => day,
            Field::YearDays => year_day,
            Field::WeekYears => week_year,
            Field::Weeks => (thursday - days_of(week_year, 1, 1)) / 7 + 1,
            Field::WeekDays => week_day,
            Field::Hours => second / 3_600,
            Field::Minutes => second / 60 % 60,
            Field::Seconds => second % 60,
            Field::Moon => {
                let golden = year % 19 + 1;
                let epact = (11 * golden + 18) % 30;
                let epact = epact + i64::from((epact == 25 && golden > 11) || epact == 24);
                (((year_day + epact) * 6 + 11) % 177 / 22) & 7
            }
        }
    }
}

/// Days since 1970 of a date.
fn days_of(year: i64, month: i64, day: i64) -> i64 {
    // Years begin in March here, so that a leap day is the last of one.
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let leaps = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    365 * year + leaps + (153 * month + 2) / 5 + day - 1 - 719_468
}

/// Year, month and day of a day since 1970.
fn civil(days: i64) -> (i64, i64, i64) {
    let mut year = 1970 + days.div_euclid(366);
    while days_of(year + 1, 1, 1) <= days {
        year += 1;
    }
    let month = (1..=12).rev().find(|month| days_of(year, *month, 1) <= days).unwrap_or(1);
    (year, month, days - days_of(year, month, 1) + 1)
}

impl Moment {
    /// Reads `2030-01-31`, `2030-031` or `20300131`, with `T08:00:00` or ` 08:00` behind it, and `Z` or `+01:00`.
    pub fn parse(text: &str) -> Option<Moment> {
        let (date, rest) = text.trim().split_once(['T', ' ']).unwrap_or((text.trim(), ""));
        let number = |text: &str| {
            let is_number = !text.is_empty() && text.len() < 6 && text.bytes().all(|byte| byte.is_ascii_digit());
            text.parse::<i64>().ok().filter(|_| is_number)
        };
        let parts: Vec<&str> = date.split('-').collect();
        let days = match parts[..] {
            [year, month, day] => {
                days_of(number(year)?, number(month).filter(|it| (1..=12).contains(it))?, number(day)?)
            }
            [year, day] => days_of(number(year)?, 1, 1) + number(day)? - 1,
            [all] if all.len() == 8 && all.is_ascii() => {
                days_of(number(&all[..4])?, number(&all[4..6]).filter(|it| (1..=12).contains(it))?, number(&all[6..])?)
            }
            _ => return None,
        };
        let clock = |text: &str| {
            let mut seconds = 0;
            for (at, part) in text.split(':').enumerate() {
                seconds += number(part)? * [3_600, 60, 1].get(at)?;
            }
            Some(seconds)
        };
        let rest = rest.trim();
        let (time, ahead) = match rest.find(['Z', '+', '-']) {
            None => (rest, None),
            Some(at) if rest[at..].starts_with('Z') => (&rest[..at], Some(0)),
            Some(at) => {
                let sign = if rest[at..].starts_with('-') { -1 } else { 1 };
                (rest[..at].trim(), Some(sign * clock(&rest[at + 1..])?))
            }
        };
        let seconds = if time.is_empty() { 0 } else { clock(time)? };
        Some(Moment { seconds: days * DAY + seconds, ahead })
    }

    /// That much later: years, months, then seconds.
    pub fn after(self, years: i64, months: i64, seconds: i64) -> Moment {
        let (year, month, day) = civil(self.seconds.div_euclid(DAY));
        let month = year.saturating_add(years).clamp(0, 9_999) * 12 + month - 1 + months.clamp(-99_999, 99_999);
        let days = days_of(month.div_euclid(12), month.rem_euclid(12) + 1, day);
        let seconds = seconds.clamp(-(DAY << 24), DAY << 24);
        Moment { seconds: days * DAY + self.seconds.rem_euclid(DAY) + seconds, ..self }
    }
}

impl When {
    /// Whether it holds at that second since 1970, where clocks are `ahead` of UTC.
    fn holds(&self, now: i64, ahead: i64) -> bool {
        match self {
            When::Between(from, to) => {
                let second = |moment: &Moment| moment.seconds - moment.ahead.unwrap_or(ahead);
                from.as_ref().is_none_or(|from| second(from) <= now) && to.as_ref().is_none_or(|to| now <= second(to))
            }
            When::Fields(fields) => {
                fields.iter().all(|(field, low, high)| (*low..=*high).contains(&field.of(now + ahead)))
            }
        }
    }
}

/// What a rule says of the time: how, `start` and `end`, then the parts of a duration or a calendar. None: it says nothing.
pub fn parse_date_test<'a>(how: &str, pairs: impl Iterator<Item = (&'a str, &'a str)>) -> Option<When> {
    let (mut from, mut to, mut fields, mut spans) = (None, None, Vec::new(), [0_i64; 3]);
    for (name, value) in pairs {
        match name {
            "start" => from = Some(Moment::parse(value)?),
            "end" => to = Some(Moment::parse(value)?),
            _ if how.eq_ignore_ascii_case("date_spec") || how.eq_ignore_ascii_case("spec") => {
                let number = |text: &str| text.trim().parse::<i64>().ok();
                let (low, high) = match value.split_once('-') {
                    Some((low, high)) => (
                        if low.is_empty() { i64::MIN } else { number(low)? },
                        if high.is_empty() { i64::MAX } else { number(high)? },
                    ),
                    None => (number(value)?, number(value)?),
                };
                fields.push((Field::named(name)?, low, high));
            }
            _ => {
                let (place, seconds) = match name {
                    "years" => (0, 1),
                    "months" => (1, 1),
                    "weeks" => (2, 7 * DAY),
                    "days" => (2, DAY),
                    "hours" => (2, 3_600),
                    "minutes" => (2, 60),
                    "seconds" => (2, 1),
                    _ => return None,
                };
                spans[place] += value.parse::<i32>().ok().map(i64::from)? * seconds;
            }
        }
    }
    let later = |moment: Moment, by: i64| Moment { seconds: moment.seconds + by, ..moment };
    match how.to_ascii_lowercase().as_str() {
        "gt" => Some(When::Between(Some(later(from?, 1)), None)),
        "lt" => Some(When::Between(None, Some(later(to?, -1)))),
        "in" | "in_range" | "" if from.is_some() || to.is_some() => {
            let lasts = from.filter(|_| to.is_none() && spans != [0; 3]);
            Some(When::Between(from, to.or(lasts.map(|from| from.after(spans[0], spans[1], spans[2])))))
        }
        "date_spec" | "spec" => Some(When::Fields(fields)),
        _ => None,
    }
}

impl Model {
    /// Settles every rule on date and time for that second since 1970, where clocks are `ahead` of UTC. Untold, none holds.
    pub fn tell_time(&mut self, now: i64, ahead: i64) {
        for constraint in &mut self.constraints {
            let Constraint::Location(location) = constraint else { continue };
            for wish in &mut location.wishes {
                if let Wish::Rule(rule) = wish {
                    settle(rule, now, ahead);
                }
            }
        }
        if self.sets.is_empty() {
            return;
        }
        (self.defaults, self.operations) = (Meta::default(), Operation::default());
        // What stands first counts.
        for set in &mut self.sets {
            if let Some(rule) = &mut set.rule {
                settle(rule, now, ahead);
            }
            if set.rule.as_ref().is_none_or(|rule| rule.holds(&|_| None)) {
                self.defaults = self.defaults.over(&set.meta);
                let (all, more) = (&mut self.operations, &set.operation);
                (all.timeout, all.on_fail) = (all.timeout.or(more.timeout), all.on_fail.or(more.on_fail));
            }
        }
    }
}

/// Puts an answer in the place of each question for the time: a rule without tests.
fn settle(rule: &mut Rule, now: i64, ahead: i64) {
    for test in &mut rule.tests {
        match test {
            Test::Date(when) => {
                let any = !when.holds(now, ahead);
                *test = Test::Rule(Rule { role: None, worth: Worth::Score(Score::default()), any, tests: Vec::new() });
            }
            Test::Rule(inner) => settle(inner, now, ahead),
            _ => {}
        }
    }
}
