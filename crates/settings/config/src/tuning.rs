//! The lines of ha.cf that tune single resources and node checks: `monitor`, `timeout`, `rise`, `fall` and `wire_check`.

use crate::duration;
use crate::lex::{Word, parse_boolean, span_of_words};
use crate::report::{Report, error, warning};
use crate::subject::{self, GroupAliases};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;
use hearth_model::graph::NodeChecks;
use hearth_types::lookup::NameMatch;
use hearth_types::{GroupSpec, OpAction, ResourceId};

/// The largest `rise` and `fall`.
const MAX_RISE_OR_FALL: u32 = 1000;
/// The shortest monitor interval. The limit exists because each monitor may start a process.
const MIN_MONITOR_INTERVAL: Duration = Duration::from_millis(50);

/// One tuning line of ha.cf.
pub(crate) struct TuningLine {
    setting: TuningSetting,
    /// The resource or check as written. `None` means all node checks.
    pub(crate) subject: Option<String>,
    span: Range<usize>,
}

#[derive(Clone, Copy)]
enum TuningSetting {
    /// The monitor interval, or `None` if monitoring is switched off.
    Interval(Option<Duration>),
    /// The timeout of a start, stop or monitor.
    Timeout(OpAction, Duration),
    Rise(u32),
    Fall(u32),
}

fn join_words(words: &[Word<'_>]) -> String {
    words.iter().map(|word| word.text).collect::<Vec<_>>().join(" ")
}

/// Returns the action of a `timeout` line that may name a resource.
fn timeout_action(word: &Word<'_>) -> Option<OpAction> {
    let actions = [OpAction::Start, OpAction::Stop, OpAction::Monitor];
    actions.into_iter().find(|action| word.text.eq_ignore_ascii_case(&action.to_string()))
}

/// Returns true if a line is a tuning line. Without a name, `monitor` and `timeout` set the default for all
/// resources instead.
pub(crate) fn is_tuning(directive: &str, values: &[Word<'_>]) -> bool {
    let has_name = |values: &[Word<'_>]| values.len() > 1 && duration::parse(&join_words(values)).is_none();
    match (directive, values) {
        ("rise" | "fall", _) => true,
        ("monitor", _) => has_name(values),
        ("timeout", [operation, rest @ ..]) => timeout_action(operation).is_some() && has_name(rest),
        _ => false,
    }
}

/// Parses a line for which [`is_tuning`] is true, or reports why it is invalid.
pub(crate) fn parse_line(name: &Word<'_>, values: &[Word<'_>], report: &mut Report) -> Option<TuningLine> {
    let action = values.first().and_then(timeout_action);
    let values = if name.text == "timeout" { &values[1..] } else { values };
    let (subject, value) = match values.split_last() {
        Some((last, before)) if !before.is_empty() => (Some(last), before),
        _ => (None, values),
    };

    let text = join_words(value);
    let count = text.parse().ok().filter(|count| (1..=MAX_RISE_OR_FALL).contains(count));
    let time = duration::parse(&text).map(|(time, _)| time).filter(|time| *time >= MIN_MONITOR_INTERVAL);
    let setting = match name.text {
        "rise" => count.map(TuningSetting::Rise),
        "fall" => count.map(TuningSetting::Fall),
        "timeout" => action.zip(time).map(|(action, time)| TuningSetting::Timeout(action, time)),
        _ if text != "0" && parse_boolean(&text) == Some(false) => Some(TuningSetting::Interval(None)),
        _ => time.map(|time| TuningSetting::Interval(Some(time))),
    };

    let Some(setting) = setting else {
        let help = match name.text {
            "rise" | "fall" => {
                format!("write a number from 1 to {MAX_RISE_OR_FALL}, and optionally a check: {} 3 needs", name.text)
            }
            "timeout" => {
                format!("write a time of at least {MIN_MONITOR_INTERVAL:?}, then a resource: timeout start 15m db")
            }
            _ => {
                format!("write a time of at least {MIN_MONITOR_INTERVAL:?}, then a resource or check: monitor 2 needs")
            }
        };
        report.push(
            error("bad-value", span_of_words(value, name), format!("`{text}` is not a valid value here")).help(help),
        );
        return None;
    };

    let span = subject.map_or(name.span.clone(), |word| word.span.clone());
    Some(TuningLine { setting, subject: subject.map(|word| word.text.to_string()), span })
}

/// Applies the lines to the groups and checks of haresources. A line for one check outranks a line for several.
/// Returns the resources and actions whose timeouts the lines set.
pub(crate) fn apply_tunings(
    lines: &[TuningLine],
    (groups, aliases): (&mut [GroupSpec], &GroupAliases),
    checks: &mut NodeChecks,
    addressing: &mut crate::Addressing,
    report: &mut Report,
) -> BTreeSet<(ResourceId, OpAction)> {
    let mut timeouts = BTreeSet::new();
    let mut ordered: Vec<&TuningLine> = lines.iter().collect();
    // The default timeout follows the interval, so explicit timeouts are applied last.
    ordered.sort_by_key(|line| {
        (
            matches!(line.setting, TuningSetting::Timeout(..)),
            line.subject.as_ref().map(|subject| subject.contains("::")),
        )
    });

    let mut seen = BTreeSet::new();
    for line in ordered {
        let kind = match line.setting {
            TuningSetting::Interval(_) => "monitor",
            TuningSetting::Timeout(OpAction::Start, _) => "timeout start",
            TuningSetting::Timeout(OpAction::Stop, _) => "timeout stop",
            TuningSetting::Timeout(..) => "timeout monitor",
            TuningSetting::Rise(_) => "rise",
            TuningSetting::Fall(_) => "fall",
        };

        let span = line.span.clone();
        if !seen.insert((kind, &line.subject)) {
            report.push(
                error("duplicate-directive", span, format!("`{kind}` is set twice")).help("remove one of the two"),
            );
        } else if line.tune_checks(checks, report)
            | line.tune_resources(groups, aliases, &mut timeouts)
            | line.tune_providers(addressing, report)
        {
            continue;
        } else if let Some(subject) = line.subject.as_ref().filter(|_| !report.count_if_suppressed("unknown-resource"))
        {
            let noun = if matches!(kind, "rise" | "fall") { "needs:: or prefers::" } else { "resource or check" };
            let diagnostic = error("unknown-resource", span, format!("haresources has no {noun} `{subject}`"));
            let diagnostic = diagnostic.help("use a name from haresources (the `::` arguments are optional)");
            let has_similar = groups
                .iter()
                .flat_map(|group| &group.resources)
                .any(|spec| NameMatch::of(spec.id.as_str(), subject).is_some());
            let offers_names = has_similar && !matches!(kind, "rise" | "fall");
            report.push(if offers_names {
                subject::unknown_resource_error(groups, subject, &line.span)
            } else {
                diagnostic
            });
        } else if line.subject.is_none() {
            let diagnostic = warning("no-effect", span, format!("`{kind}` has no effect"));
            report.push(diagnostic.help("it applies to the needs:: and prefers:: of haresources, and there are none"));
        }
    }
    timeouts
}

/// Returns the starts, stops and monitors of checks that have a timeout in resources.crm, or whose action has one in ha.cf (`shared`).
pub(crate) fn shared_and_crm_timeouts(
    resources: &hearth_types::ResourceModel,
    graph: &crate::Graph,
    shared: &[OpAction],
) -> Vec<(ResourceId, OpAction)> {
    let all = resources.resources().flat_map(|(_, spec)| [(spec, OpAction::Start), (spec, OpAction::Stop)]);
    let checks = resources.resources().filter(|(_, spec)| spec.is_check()).map(|(_, spec)| (spec, OpAction::Monitor));
    let configured = all.chain(checks).filter(|(spec, action)| {
        shared.contains(action) || graph.operations(spec).is_some_and(|operations| operations.has_timeout(*action))
    });
    configured.map(|(spec, action)| (spec.id.clone(), action)).collect()
}

impl TuningLine {
    /// Applies this tuning line to the node checks that it names. Returns true if there are any.
    fn tune_checks(&self, checks: &mut NodeChecks, report: &mut Report) -> bool {
        let applies_to = |name: &str| {
            self.subject.as_ref().is_none_or(|subject| subject == name || name.split("::").next() == Some(subject))
        };
        let mut is_used = false;
        for schedule in
            checks.values_mut().flatten().filter(|check| applies_to(&check.attribute)).map(|check| &mut check.schedule)
        {
            is_used = true;
            match self.setting {
                TuningSetting::Timeout(OpAction::Start | OpAction::Stop, _) => return false,
                TuningSetting::Interval(Some(time)) => {
                    (schedule.interval, schedule.timeout) = (time, time.max(Duration::from_secs(1)))
                }
                TuningSetting::Interval(None) => {
                    let diagnostic = error("bad-value", self.span.clone(), "this check cannot be switched off here");
                    report.push(diagnostic.help("remove it from haresources instead"));
                    break;
                }
                TuningSetting::Timeout(_, time) => schedule.timeout = time,
                TuningSetting::Rise(count) => schedule.rise = count,
                TuningSetting::Fall(count) => schedule.fall = count,
            }
        }
        is_used
    }

    /// Applies this tuning line to the address providers (`assigned::`) that it names. Returns true if there are any.
    fn tune_providers(&self, addressing: &mut crate::Addressing, report: &mut Report) -> bool {
        let Some(subject) = &self.subject else { return false };
        let mut is_used = false;
        for provider in
            addressing.providers.values_mut().filter(|provider| subject == "assigned" || provider.word == *subject)
        {
            match self.setting {
                TuningSetting::Interval(Some(time)) => provider.interval = time,
                TuningSetting::Interval(None) => {
                    let diagnostic =
                        error("bad-value", self.span.clone(), "the queries to a provider cannot be switched off");
                    report.push(diagnostic.help("write a longer time instead"));
                    return true;
                }
                TuningSetting::Timeout(OpAction::Monitor, time) => provider.where_timeout = time,
                TuningSetting::Timeout(..) | TuningSetting::Rise(_) | TuningSetting::Fall(_) => return false,
            }
            is_used = true;
        }
        is_used
    }

    /// Applies this tuning line to the resources that it names. Returns true if there are any.
    fn tune_resources(
        &self,
        groups: &mut [GroupSpec],
        aliases: &GroupAliases,
        timeouts: &mut BTreeSet<(ResourceId, OpAction)>,
    ) -> bool {
        let Some(subject) = &self.subject else { return false };
        let (matches, mut is_used) = (subject::resolve_resources(groups, aliases, subject), false);
        for resource in
            groups.iter_mut().flat_map(|group| &mut group.resources).filter(|resource| matches.contains(&resource.id))
        {
            match self.setting {
                TuningSetting::Interval(time) => resource.monitor = time,
                TuningSetting::Timeout(action, time) => {
                    match action {
                        OpAction::Start => resource.timeouts.start = time,
                        OpAction::Stop => resource.timeouts.stop = time,
                        _ => resource.timeouts.monitor = time,
                    }
                    timeouts.insert((resource.id.clone(), action));
                }
                TuningSetting::Rise(_) | TuningSetting::Fall(_) => return false,
            }
            is_used = true;
        }
        is_used
    }
}

/// Applies the `wire_check no RESOURCE` lines of ha.cf to the resources.
///
/// `text` is the text of haresources. A resource that appears there but was rejected gets no second diagnostic.
pub(crate) fn apply_wire_checks(
    (groups, aliases): (&mut [GroupSpec], &GroupAliases),
    names: &[(String, bool, Range<usize>)],
    text: &str,
    report: &mut Report,
) {
    if names.is_empty() {
        return;
    }
    let written: BTreeSet<&str> = text.split_whitespace().collect();
    for (name, check, span) in names {
        let matches = subject::resolve_resources(groups, aliases, name);
        for resource in
            groups.iter_mut().flat_map(|group| &mut group.resources).filter(|resource| matches.contains(&resource.id))
        {
            resource.probe_before_add = *check;
        }
        if matches.is_empty() && !written.contains(name.as_str()) && !report.count_if_suppressed("unknown-resource") {
            report.push(subject::unknown_resource_error(groups, name, span));
        }
    }
}
