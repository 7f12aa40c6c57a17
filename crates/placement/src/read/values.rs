//! Values and options by name: what is known, what it means, and what was probably meant.

use crate::model::{Meta, OnFail, Operation, Role, Target};
use crate::report::{Level, Report, nearest};
use crate::score::Score;
use alloc::format;
use alloc::string::ToString;
use core::ops::Range;
use core::time::Duration;

/// Yes or no in every spelling that Pacemaker takes; none: neither.
pub(crate) fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "on" | "yes" | "y" | "1" => Some(true),
        "false" | "off" | "no" | "n" | "0" => Some(false),
        _ => None,
    }
}

/// `20`, `20s`, `5min`, `500ms`, `1h`, `PT5M`; a bare number is seconds.
pub(super) fn span(text: &str) -> Option<Duration> {
    let text = text.trim();
    if let Some(parts) = text.strip_prefix(['P', 'p']) {
        return iso_span(parts);
    }
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let number: u64 = text[..digits].parse().ok()?;
    let each = match text[digits..].trim().to_ascii_lowercase().as_str() {
        "" | "s" | "sec" | "second" | "seconds" => 1000,
        "ms" | "msec" => 1,
        "us" | "usec" => return Some(Duration::from_micros(number)),
        "m" | "min" | "minute" | "minutes" => 60_000,
        "h" | "hr" | "hour" | "hours" => 3_600_000,
        "d" | "day" | "days" => 86_400_000,
        _ => return None,
    };
    Some(Duration::from_millis(number.saturating_mul(each)))
}

fn iso_span(parts: &str) -> Option<Duration> {
    let (mut seconds, mut number, mut in_time) = (0u64, None::<u64>, false);
    for letter in parts.chars() {
        if let Some(digit) = letter.to_digit(10) {
            number = Some(number.unwrap_or(0).saturating_mul(10).saturating_add(u64::from(digit)));
            continue;
        }
        let each = match letter.to_ascii_uppercase() {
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
        seconds = seconds.saturating_add(number.take()?.saturating_mul(each));
    }
    number.is_none().then(|| Duration::from_secs(seconds))
}

/// A role in old and new words.
pub(super) fn role(text: &str) -> Option<Role> {
    match text.to_ascii_lowercase().as_str() {
        "master" | "promoted" => Some(Role::Promoted),
        "slave" | "unpromoted" => Some(Role::Unpromoted),
        "started" => Some(Role::Started),
        _ => None,
    }
}

/// Meta attributes that change where something runs, and those that do not.
const META: [&str; 21] = [
    "target-role",
    "is-managed",
    "maintenance",
    "priority",
    "resource-stickiness",
    "migration-threshold",
    "failure-timeout",
    "allow-migrate",
    "promotable",
    "promoted-max",
    "master-max",
    "clone-max",
    "clone-node-max",
    "interleave",
    "ordered",
    "notify",
    "globally-unique",
    "promoted-node-max",
    "master-node-max",
    "multiple-active",
    "critical",
];
/// Options of an operation.
const OPERATION: [&str; 12] = [
    "interval",
    "timeout",
    "role",
    "on-fail",
    "start-delay",
    "interval-origin",
    "enabled",
    "record-pending",
    "description",
    "requires",
    "OCF_CHECK_LEVEL",
    "depth",
];

/// One NAME=VALUE with its place.
pub(super) struct Setting<'a> {
    pub(super) name: &'a str,
    pub(super) value: &'a str,
    pub(super) at: Range<usize>,
}

impl Setting<'_> {
    fn wrong(&self, report: &mut Report, wanted: &str) {
        if !report.counts("bad-value") {
            let title = format!("`{}={}`: {wanted} is wanted", self.name, self.value);
            report.error("bad-value", &self.at, title, "without the value, the default counts");
        }
    }

    fn read<T>(&self, read: impl Fn(&str) -> Option<T>, wanted: &str, report: &mut Report) -> Option<T> {
        let value = read(self.value);
        if value.is_none() {
            self.wrong(report, wanted);
        }
        value
    }

    /// Complains if a name that nobody knows is one letter away from one that means something.
    pub(super) fn unknown<'n>(&self, known: impl Iterator<Item = &'n str>, report: &mut Report) {
        if report.counts("unknown-option") {
            return;
        }
        if let Some(meant) = nearest(self.name, known) {
            let title = format!("`{}` means nothing: did you mean `{meant}`?", self.name);
            report.push(
                Level::Unsupported,
                "unknown-option",
                &self.at,
                title,
                "Pacemaker takes it and does nothing with it",
            );
        }
    }

    /// Puts it among meta attributes.
    pub(super) fn meta(&self, meta: &mut Meta, report: &mut Report) {
        let number = |text: &str| text.parse::<u32>().ok();
        let (yes, count) = ("true or false", "a whole number");
        match self.name {
            "target-role" => {
                let target = |text: &str| match text.to_ascii_lowercase().as_str() {
                    "stopped" => Some(Target::Stopped),
                    other => role(other).map(|role| match role {
                        Role::Started => Target::Started,
                        Role::Unpromoted => Target::Unpromoted,
                        Role::Promoted => Target::Promoted,
                    }),
                };
                meta.target = self.read(target, "Started, Stopped, Promoted or Unpromoted", report);
            }
            "is-managed" => meta.managed = self.read(boolean, yes, report),
            "maintenance" => meta.maintenance = self.read(boolean, yes, report),
            "priority" => meta.priority = self.read(Score::parse, "a score", report),
            "resource-stickiness" => meta.stickiness = self.read(Score::parse, "a score", report),
            "migration-threshold" => meta.threshold = self.read(Score::parse, "a number or INFINITY", report),
            "failure-timeout" => meta.failure_timeout = self.read(span, "a time such as 60s", report),
            "allow-migrate" => meta.migrates = self.read(boolean, yes, report),
            "promotable" => meta.promotable = self.read(boolean, yes, report),
            "promoted-max" | "master-max" => meta.promoted_max = self.read(number, count, report),
            "clone-max" => meta.copies = self.read(number, count, report),
            "clone-node-max" => meta.per_node = self.read(number, count, report),
            "interleave" => meta.interleave = self.read(boolean, yes, report),
            "ordered" => meta.ordered = self.read(boolean, yes, report),
            "notify" => meta.notify = self.read(boolean, yes, report),
            "globally-unique" => meta.unique = self.read(boolean, yes, report),
            _ if META.contains(&self.name) => {}
            _ => self.unknown(META.into_iter(), report),
        }
    }

    /// Puts it among the options of an operation.
    pub(super) fn operation(&self, operation: &mut Operation, report: &mut Report) {
        let on_fail = |text: &str| {
            Some(match text.to_ascii_lowercase().as_str() {
                "restart" | "restart-container" => OnFail::Restart,
                "ignore" => OnFail::Ignore,
                "block" => OnFail::Block,
                "stop" => OnFail::Stop,
                "demote" => OnFail::Demote,
                "standby" => OnFail::Standby,
                "fence" => OnFail::Fence,
                _ => return None,
            })
        };
        let time = "a time such as 30s";
        match self.name {
            "interval" => operation.interval = self.read(span, time, report).unwrap_or_default(),
            "timeout" => operation.timeout = self.read(span, time, report),
            "role" => operation.role = self.read(role, "Started, Promoted or Unpromoted", report),
            "on-fail" => {
                operation.on_fail = self.read(on_fail, "restart, ignore, block, stop, standby or fence", report)
            }
            "enabled" => operation.enabled = self.read(boolean, "true or false", report),
            "start-delay" => operation.start_delay = self.read(span, time, report),
            "OCF_CHECK_LEVEL" => operation.params.push((self.name.to_string(), self.value.to_string())),
            _ if OPERATION.contains(&self.name) => {}
            _ => self.unknown(OPERATION.into_iter(), report),
        }
    }
}

/// Class, provider and type of an agent; `apache` alone is `ocf:heartbeat:apache`.
pub(super) fn agent(text: &str) -> Option<crate::model::Agent> {
    // pcs prints `ocf::heartbeat:IPaddr2`.
    let text = text.replacen("::", ":", 1);
    let mut parts: alloc::vec::Vec<&str> = text.split(':').collect();
    if parts.iter().any(|part| part.is_empty()) {
        return None;
    }
    let name = parts.pop()?.to_string();
    let (class, provider) = match parts[..] {
        [] => ("ocf", "heartbeat"),
        ["ocf"] => ("ocf", "heartbeat"),
        [class @ ("lsb" | "systemd" | "service" | "stonith" | "upstart" | "nagios" | "heartbeat")] => (class, ""),
        [provider] => ("ocf", provider),
        ["ocf", provider] => ("ocf", provider),
        _ => return None,
    };
    Some(crate::model::Agent { class: class.to_string(), provider: provider.to_string(), name })
}
