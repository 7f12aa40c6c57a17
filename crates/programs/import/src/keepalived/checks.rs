//! Reads the scripts, processes and interfaces that a VRRP instance or a sync group tracks.

use super::KeepalivedNode;
use super::interfaces::SharedNames;
use super::programs::{quote, read_program};
use super::resources::is_plain_argument;
use super::words::leading_number;
use crate::ImportVerdict;
use crate::blocks::Statement;

/// The largest `rise` and `fall` of ha.cf.
const MAX_COUNT: f64 = 1000.0;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CheckKind {
    Script,
    Process,
    Interface,
}

/// A script, process or interface that a VRRP instance tracks on one node.
#[derive(Clone)]
pub(super) struct TrackedCheck<'a> {
    /// The entry of a `track_*` list that refers to the check.
    pub(super) statement: &'a Statement,
    pub(super) kind: CheckKind,
    pub(super) name: String,
    /// The built-in check of haresources that has the same meaning, if there is one.
    pub(super) builtin_check: Option<String>,
    /// The options and the command of the `script` line that runs the check otherwise.
    pub(super) definition: String,
    pub(super) needs_stand_in: bool,
    /// The weight, or 0 for a check that the owner must pass.
    pub(super) weight: i16,
    pub(super) schedule: Schedule,
}

/// The timing of a check. Times are in seconds, and `fall` and `rise` are whole numbers.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Schedule {
    interval: f64,
    fall: f64,
    rise: f64,
    timeout: Option<f64>,
}

impl Schedule {
    /// The schedule of a check that follows a process at once.
    pub(super) const IMMEDIATE: Schedule = Schedule { interval: 0.5, fall: 1.0, rise: 1.0, timeout: None };

    /// Returns the schedule of a check that passes again after one success.
    pub(super) fn new(interval: f64, fall: f64, timeout: f64) -> Schedule {
        let (interval, timeout) = (interval.max(0.05), Some(timeout).filter(|seconds| *seconds >= 0.05));
        Schedule { interval, fall: fall.floor().clamp(1.0, MAX_COUNT), rise: 1.0, timeout }
    }

    /// Returns the lines of ha.cf for the check `token`.
    pub(super) fn ha_cf_lines(self, token: &str) -> String {
        let Schedule { interval, fall, rise, timeout } = self;
        let timeout = timeout.map(|seconds| format!("timeout monitor {seconds} {token}\n")).unwrap_or_default();
        format!("monitor {interval} {token}\nfall {fall} {token}\nrise {rise} {token}\n{timeout}")
    }
}

impl TrackedCheck<'_> {
    /// Raises `fall` for a check with a weight. A VRRP backup preempts only after the master's priority has been lower
    /// for `dead_time` seconds, so a brief failure, such as a restart of the service, must not move the group.
    pub(super) fn outlast(&mut self, dead_time: f64) {
        let Schedule { interval, fall, rise, .. } = self.schedule;
        let extra_failures = (dead_time / interval).floor() + 1.0 - rise;
        if self.weight != 0 && extra_failures > 0.0 {
            self.schedule.fall = (fall + extra_failures).min(MAX_COUNT);
            // The built-in process check ignores `fall`.
            self.builtin_check.take_if(|_| self.kind == CheckKind::Process);
            let text = "its `fall` is raised, because keepalived moves nothing until a priority has been lower for three advertisements";
            self.statement.add_finding(ImportVerdict::Same, text);
        }
    }
}

/// Returns the checks that a block tracks. `watched` lists the local interfaces that are tracked anyway.
pub(super) fn read_tracked_checks<'a>(
    (node, names): (&'a KeepalivedNode, &SharedNames),
    block: &'a Statement,
    watched: &[&str],
) -> Vec<TrackedCheck<'a>> {
    let mut checks = Vec::new();
    for (list, kind) in [("track_script", "vrrp_script"), ("track_process", "vrrp_track_process")] {
        for entry in block.consume_entries(list) {
            let Some(definition) = node.root.children_named(kind).find(|other| other.token(1) == entry.keyword())
            else {
                let text = format!("there is no {kind} of this name, so keepalived ignores it too");
                entry.add_finding(ImportVerdict::Same, text);
                continue;
            };
            let weight = read_weight(entry, definition.consume().consume_last("weight"));
            let check = match list {
                "track_script" => script_check(node, entry, definition),
                _ => process_check(entry, definition),
            };
            checks.extend(check.map(|check| TrackedCheck { weight, ..check }));
        }
    }

    for entry in block.consume_entries("track_interface") {
        if watched.contains(&entry.keyword()) {
            entry.add_finding(ImportVerdict::Same, "Hearth watches the interface of every virtual IP");
        } else if is_plain_argument(entry.keyword()) {
            checks.push(TrackedCheck {
                weight: read_weight(entry, None),
                ..carrier_check(names, entry, entry.keyword())
            });
        } else {
            entry.add_finding(ImportVerdict::Impossible, "this is not a valid interface name");
        }
    }
    checks
}

/// Returns the weight in an entry of a `track_*` list, or else that of the check's definition.
fn read_weight(entry: &Statement, defined: Option<&Statement>) -> i16 {
    if [entry].into_iter().chain(defined).any(|statement| statement.tokens[1..].iter().any(|word| word == "reverse")) {
        entry.add_finding(ImportVerdict::Impossible, "`reverse` is not supported; negate the script instead");
    }
    if entry.tokens.len() > 1 && entry.token(1) != "weight" {
        entry.add_finding(ImportVerdict::Impossible, "only `weight` may follow the name; write one name on each line");
    }

    let text = entry.token_after("weight").or(defined.map(|setting| setting.token(1))).unwrap_or("0");
    let weight = leading_number::<i16>(text).filter(|weight| (-254..=254).contains(weight));
    if weight.is_none() {
        entry.add_finding(ImportVerdict::Impossible, format!("`{text}` is not a valid weight"));
    }
    weight.unwrap_or(0).clamp(-253, 253)
}

/// Returns a check that tests whether a local interface has a carrier.
pub(super) fn carrier_check<'a>(names: &SharedNames, statement: &'a Statement, interface: &str) -> TrackedCheck<'a> {
    let shared = names.shared_name(interface);
    let path = quote(&format!("/sys/class/net/{interface}/carrier"));
    TrackedCheck {
        statement,
        kind: CheckKind::Interface,
        name: shared.unwrap_or(interface).to_owned(),
        builtin_check: shared.map(|name| format!("carrier:{name}")),
        definition: format!("grep -qx 1 {path}"),
        needs_stand_in: false,
        weight: 0,
        schedule: Schedule { interval: 0.1, ..Schedule::IMMEDIATE },
    }
}

/// Returns the value of a setting if it is a positive number. keepalived uses the default for any other value.
fn positive_setting(definition: &Statement, keyword: &str) -> Option<f64> {
    leading_number(definition.consume_last(keyword)?.token(1)).filter(|number| *number >= 0.05)
}

/// Returns `count` as a value for `rise` or `fall`, and reports one that is too large.
fn checked_count(definition: &Statement, count: f64) -> f64 {
    if count > MAX_COUNT {
        definition.add_finding(ImportVerdict::Impossible, format!("a change may take at most {MAX_COUNT} checks"));
    }
    count.floor().max(1.0)
}

fn process_check<'a>(entry: &'a Statement, definition: &'a Statement) -> Option<TrackedCheck<'a>> {
    let is_supported = |setting: &&Statement| {
        setting.tokens.len() == 2 && is_plain_argument(setting.token(1)) && setting.token(1).len() <= 15
    };
    let Some(name) = definition.consume_last("process").filter(is_supported).map(|setting| setting.token(1)) else {
        let text = "only a process name of up to 15 characters without arguments is supported; use a script with pgrep";
        definition.add_finding(ImportVerdict::Impossible, text);
        return None;
    };

    let quorum = positive_setting(definition, "quorum").unwrap_or(1.0).floor();
    let delay = positive_setting(definition, "delay");
    let delays = ["terminate_delay", "fork_delay"].map(|keyword| positive_setting(definition, keyword).or(delay));
    // The built-in check fails as soon as the last process exits, so a delay or a quorum needs polling.
    let is_builtin = quorum <= 1.0 && delays == [None, None];
    let interval = Schedule::IMMEDIATE.interval;
    let [fall, rise] = delays.map(|delay| checked_count(definition, (delay.unwrap_or(0.0) / interval).ceil() + 1.0));

    // The brackets also keep the name out of the process list, where another check could find it.
    let bracket =
        |(index, ch): (usize, char)| if index == 0 || ".+".contains(ch) { format!("[{ch}]") } else { ch.into() };
    let pattern: String = name.char_indices().map(bracket).collect();
    let command = match quorum > 1.0 {
        true => format!("sh -c {}", quote(&format!("[ $(pgrep -c -x \"{pattern}\") -ge {quorum} ]"))),
        false => format!("pgrep -x {}", quote(&pattern)),
    };
    Some(TrackedCheck {
        statement: entry,
        kind: CheckKind::Process,
        name: entry.keyword().to_owned(),
        builtin_check: is_builtin.then(|| format!("process:{name}")),
        definition: format!("user=root {command}"),
        needs_stand_in: false,
        weight: 0,
        schedule: Schedule { interval, fall, rise, timeout: None },
    })
}

fn script_check<'a>(node: &KeepalivedNode, entry: &'a Statement, definition: &Statement) -> Option<TrackedCheck<'a>> {
    let Some(statement) = definition.consume_last("script") else {
        definition.add_finding(ImportVerdict::Same, "it has no script, so keepalived ignores it too");
        return None;
    };
    if statement.tokens.len() > 2 {
        let text = "keepalived ignores the words after the first; quote a command with arguments";
        statement.add_finding(ImportVerdict::Same, text);
    }

    let [interval, fall, rise] =
        ["interval", "fall", "rise"].map(|keyword| positive_setting(definition, keyword).unwrap_or(1.0));
    let [fall, rise] = [fall, rise].map(|count| checked_count(definition, count));
    let schedule = Schedule { interval, fall, rise, timeout: positive_setting(definition, "timeout") };

    let account = definition.consume_last("user").map_or(&[][..], |setting| &setting.tokens[1..]);
    let program = read_program(node, definition, statement, account)?;
    Some(TrackedCheck {
        statement: entry,
        kind: CheckKind::Script,
        name: entry.keyword().to_owned(),
        builtin_check: None,
        definition: program.definition,
        needs_stand_in: program.needs_stand_in,
        weight: 0,
        schedule,
    })
}
