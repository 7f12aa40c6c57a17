//! `on_fail`, `migration_threshold` and `failure_timeout` of ha.cf, for all resources or for one.

pub(crate) mod crm;

use crate::lex::{Word, boolean, place, whole};
use crate::report::{Report, error, warning};
use crate::subject::{self, Aliases};
use crate::{FileKind, Rules, span};
use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;
use hearth_types::{Failing, FailurePolicy, GroupSpec, OnFail, ResourceId};

/// More failures than anybody counts.
const MOST: u32 = 1_000_000;

/// One line of ha.cf.
pub(crate) struct Line {
    says: Failing,
    /// Of which resource, as people wrote it; none: of all.
    of: Option<(String, Range<usize>)>,
}

/// Whether a line with that directive names a resource behind its value: such lines may stand more than once.
pub(crate) fn names_one(directive: &str, values: &[Word<'_>]) -> bool {
    match directive {
        "on_fail" | "migration_threshold" => values.len() > 1,
        "failure_timeout" => values.len() > 1 && time(values).is_none(),
        _ => false,
    }
}

/// The time that these words are; zero: for ever.
fn time(words: &[Word<'_>]) -> Option<Duration> {
    match words {
        [] => None,
        [word] if word.text != "0" && boolean(word.text) == Some(false) => Some(Duration::ZERO),
        _ => {
            let text = words.iter().map(|word| word.text).collect::<Vec<_>>().join(" ");
            span::parse(&text).map(|(span, _)| span).filter(|span| !span.is_zero())
        }
    }
}

/// Reads one line; a `failure_timeout` for all is read elsewhere.
pub(crate) fn line(name: &Word<'_>, values: &[Word<'_>], report: &mut Report) -> Option<Line> {
    let (of, values) = match values.split_last() {
        Some((last, before)) if names_one(name.text, values) => {
            (Some((last.text.to_owned(), last.span.clone())), before)
        }
        _ => (None, values),
    };
    let at = whole(values, name);
    let text = values.iter().map(|word| word.text).collect::<Vec<_>>().join(" ");
    let mut says = Failing::default();
    let help = match name.text {
        "on_fail" => {
            says.on_fail = OnFail::ALL.into_iter().find(|word| word.as_str().eq_ignore_ascii_case(&text));
            "write restart, ignore, block, stop, standby or fence, optionally followed by a resource from haresources \
             (default: all)"
        }
        "migration_threshold" => {
            says.threshold = match text.to_ascii_lowercase().as_str() {
                "inf" | "infinity" | "off" | "0" => Some(0),
                text => text.parse().ok().filter(|count| (1..=MOST).contains(count)),
            };
            "write the number of failures that moves a group, or `off`, optionally followed by a resource from \
             haresources (default: all)"
        }
        _ => {
            says.timeout = time(values);
            "write a duration such as 10m, or `off`, followed by a resource from haresources"
        }
    };
    if says == Failing::default() {
        report.push(error("bad-value", at, format!("`{text}` is not a valid value here")).help(help));
        return None;
    }
    Some(Line { says, of })
}

/// Returns the failure policy of resources.crm alone, in a cluster that can fence.
pub fn failure_policy(rules: &Rules, groups: &[GroupSpec]) -> FailurePolicy {
    let settings = crm::settings(rules.model(), groups, &mut Report::new(FileKind::Crm));
    FailurePolicy::default().with_configured(&settings.into())
}

/// Combines the lines of ha.cf with `configured`, the settings from resources.crm.
pub(crate) fn policy(
    lines: &[Line],
    (groups, aliases): (&[GroupSpec], &Aliases),
    mut configured: BTreeMap<ResourceId, Failing>,
    has_device: bool,
    text: &str,
    report: &mut Report,
) -> FailurePolicy {
    let (mut usual, mut named, mut seen) = (Failing::default(), BTreeMap::new(), BTreeMap::new());
    for Line { says, of } in lines {
        let Some((name, span)) = of else {
            usual = says.over(usual);
            continue;
        };
        let meant = subject::resolve(groups, aliases, name);
        if meant.is_empty() && !report.counts("unknown-resource") {
            report.push(subject::unknown(groups, name, span));
        }
        for resource in meant {
            let own: &mut Failing = named.entry(resource).or_default();
            *own = says.over(*own);
        }
        let what = (says.on_fail.is_some(), says.threshold.is_some(), name.as_str());
        if let Some(first) = seen.insert(what, span.clone()) {
            let (line, _) = place(text, first.start);
            let wrong = error("duplicate-directive", span.clone(), format!("this option is set twice for `{name}`"));
            report.push(wrong.label(format!("the first is on line {line}")).help("remove one of the two"));
        }
    }
    if !has_device {
        let all = named.values_mut().chain(configured.values_mut()).chain([&mut usual]);
        let all = all.flat_map(|it| [&mut it.on_fail, &mut it.on_start_fail]);
        let fencing = all.filter(|response| **response == Some(OnFail::Fence));
        if fencing.map(|response| *response = Some(OnFail::Standby)).count() > 0 {
            let title = "`on_fail fence` is treated as `standby`, because no fence device is configured";
            report.push(warning("no-device", None, title).help("configure one with `stonith_host`"));
        }
    }
    FailurePolicy::new(usual, named).with_configured(&configured.into())
}
