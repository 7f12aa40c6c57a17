//! Parses the failure options of ha.cf: `on_fail`, `migration_threshold` and `failure_timeout`. Each applies to all
//! resources or to one.

pub(crate) mod crm;

use crate::lex::{Word, line_and_column, parse_boolean, span_of_words};
use crate::report::{Report, error, warning};
use crate::subject::{self, GroupAliases};
use crate::{FileKind, Rules, duration};
use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;
use hearth_types::{FailureOptions, FailurePolicy, GroupSpec, OnFail, ResourceId};

/// The largest `migration_threshold`, far above any practical value.
const MAX_THRESHOLD: u32 = 1_000_000;

/// A line of ha.cf that sets a failure option.
pub(crate) struct FailureLine {
    settings: FailureOptions,
    /// The resource as written, with its span. `None` means all resources.
    subject: Option<(String, Range<usize>)>,
}

/// Returns true if the line names a resource after its value. Such lines may occur more than once.
pub(crate) fn names_resource(directive: &str, values: &[Word<'_>]) -> bool {
    match directive {
        "on_fail" | "migration_threshold" => values.len() > 1,
        "failure_timeout" => values.len() > 1 && parse_timeout(values).is_none(),
        _ => false,
    }
}

/// Parses a failure timeout. `off` yields zero, which means that failures never expire.
fn parse_timeout(words: &[Word<'_>]) -> Option<Duration> {
    match words {
        [] => None,
        [word] if word.text != "0" && parse_boolean(word.text) == Some(false) => Some(Duration::ZERO),
        _ => {
            let text = words.iter().map(|word| word.text).collect::<Vec<_>>().join(" ");
            duration::parse(&text).map(|(duration, _)| duration).filter(|duration| !duration.is_zero())
        }
    }
}

/// Parses a line of ha.cf that sets a failure option. A `failure_timeout` for all resources is parsed with the other
/// timing settings.
pub(crate) fn parse_line(name: &Word<'_>, values: &[Word<'_>], report: &mut Report) -> Option<FailureLine> {
    let (subject, values) = match values.split_last() {
        Some((last, before)) if names_resource(name.text, values) => {
            (Some((last.text.to_owned(), last.span.clone())), before)
        }
        _ => (None, values),
    };
    let span = span_of_words(values, name);
    let text = values.iter().map(|word| word.text).collect::<Vec<_>>().join(" ");

    let mut settings = FailureOptions::default();
    let help = match name.text {
        "on_fail" => {
            settings.on_fail = OnFail::ALL.into_iter().find(|word| word.as_str().eq_ignore_ascii_case(&text));
            "write restart, ignore, block, stop, standby or fence, optionally followed by a resource from haresources \
             (default: all)"
        }
        "migration_threshold" => {
            settings.threshold = match text.to_ascii_lowercase().as_str() {
                "inf" | "infinity" | "off" | "0" => Some(0),
                text => text.parse().ok().filter(|count| (1..=MAX_THRESHOLD).contains(count)),
            };
            "write the number of failures that moves a group, or `off`, optionally followed by a resource from \
             haresources (default: all)"
        }
        _ => {
            settings.timeout = parse_timeout(values);
            "write a duration such as 10m, or `off`, followed by a resource from haresources"
        }
    };

    if settings == FailureOptions::default() {
        report.push(error("bad-value", span, format!("`{text}` is not a valid value here")).help(help));
        return None;
    }
    Some(FailureLine { settings, subject })
}

/// Returns the failure policy that resources.crm defines, ignoring ha.cf and assuming that a fence device is
/// configured.
pub fn failure_policy(rules: &Rules, groups: &[GroupSpec]) -> FailurePolicy {
    let settings = crm::failure_options(rules.model(), groups, &mut Report::new(FileKind::Crm));
    FailurePolicy::default().with_crm_settings(&settings.into())
}

/// Combines the lines of ha.cf with `configured`, the settings from resources.crm.
pub(crate) fn build_policy(
    lines: &[FailureLine],
    (groups, aliases): (&[GroupSpec], &GroupAliases),
    mut configured: BTreeMap<ResourceId, FailureOptions>,
    has_device: bool,
    text: &str,
    report: &mut Report,
) -> FailurePolicy {
    let (mut defaults, mut named, mut seen) = (FailureOptions::default(), BTreeMap::new(), BTreeMap::new());
    for FailureLine { settings, subject } in lines {
        let Some((name, span)) = subject else {
            defaults = settings.with_fallback(defaults);
            continue;
        };

        let matches = subject::resolve_resources(groups, aliases, name);
        if matches.is_empty() && !report.count_if_suppressed("unknown-resource") {
            report.push(subject::unknown_resource_error(groups, name, span));
        }
        for resource in matches {
            let current: &mut FailureOptions = named.entry(resource).or_default();
            *current = settings.with_fallback(*current);
        }

        let key = (settings.on_fail.is_some(), settings.threshold.is_some(), name.as_str());
        if let Some(first) = seen.insert(key, span.clone()) {
            let (line, _) = line_and_column(text, first.start);
            let diagnostic =
                error("duplicate-directive", span.clone(), format!("this option is set twice for `{name}`"));
            report.push(diagnostic.label(format!("the first is on line {line}")).help("remove one of the two"));
        }
    }

    if !has_device {
        let all = named.values_mut().chain(configured.values_mut()).chain([&mut defaults]);
        let all = all.flat_map(|settings| [&mut settings.on_fail, &mut settings.on_start_fail]);
        let fencing = all.filter(|response| **response == Some(OnFail::Fence));
        if fencing.map(|response| *response = Some(OnFail::Standby)).count() > 0 {
            let title = "`on_fail fence` is treated as `standby`, because no fence device is configured";
            report.push(warning("no-device", None, title).help("configure one with `stonith_host`"));
        }
    }

    FailurePolicy::new(defaults, named).with_crm_settings(&configured.into())
}
