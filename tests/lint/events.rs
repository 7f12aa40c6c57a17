//! Generates the lists of docs/reference/events.md.
//!
//! The names and severities come from the code that emits the events, and the meanings from [`MEANINGS`].

use crate::page::{doc_list, update_section};
use crate::source::{assert_no_violations, extract_code, find_word, literal_ranges, product_code, read, rust_files};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

const MEANINGS: &str = "crates/core/api/src/event_names.rs";
const CONTROLLER: &str = "crates/core/controller/src/";
const DIRECTOR: &str = "crates/settings/director/src/state_machine.rs";

/// The variants of `Severity` with their headings, most severe first. An index into this table is a *rank*.
const SEVERITIES: [(&str, &str); 4] =
    [("Error", "Errors"), ("Warning", "Warnings"), ("Info", "Information"), ("Debug", "Debugging")];

/// Returns the contents of the string literal at the start of `text`, if they have the form of an event name.
fn name_at(text: &str) -> Option<&str> {
    let (name, _) = text.trim_start().strip_prefix('"')?.split_once('"')?;
    name.split('-').all(|word| !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_lowercase())).then_some(name)
}

/// Returns the rank of the variant of `Severity` at the start of `text`.
fn rank_at(text: &str) -> Option<usize> {
    SEVERITIES.iter().position(|(variant, _)| text.starts_with(variant))
}

/// Returns the name and rank of each event that the controller emits.
///
/// The name of an event follows its severity in the code. If one of the two is a variable, its values are taken
/// from the preceding `let`.
fn controller_events(source: &str) -> Vec<(&str, usize)> {
    let (code, mut events) = (extract_code(source), Vec::new());
    let binding = |at: usize, variable: &str| {
        let patterns = [format!("let {variable} "), format!("let ({variable},")];
        let start = patterns.iter().filter_map(|pattern| code[..at].rfind(pattern)).max();
        &source[start.expect("a variable that is bound by `let`")..at]
    };

    for at in find_word(&code, "Severity").filter_map(|at| code[at..].starts_with("Severity::").then_some(at + 10)) {
        let rank = rank_at(&code[at..]).expect("a variant of `Severity`");
        let Some(next) = source[at + SEVERITIES[rank].0.len()..].strip_prefix(',') else { continue };
        let identifier = next.trim_start().split(',').next().unwrap();
        let names = match source.split_once(&format!("const {identifier}: &str =")) {
            Some((_, value)) => Vec::from_iter(name_at(value)),
            None if identifier == "name" => {
                let text = binding(at, "name");
                text.match_indices("(\"").filter_map(|(at, _)| name_at(&text[at + 1..])).collect()
            }
            None => Vec::from_iter(name_at(next)),
        };
        events.extend(names.into_iter().map(|name| (name, rank)));
    }

    for at in find_word(&code, "severity") {
        if let Some(name) = source[at..].strip_prefix("severity,").and_then(name_at) {
            let ranks = binding(at, "severity").split("Severity::").filter_map(rank_at);
            events.extend(ranks.map(|rank| (name, rank)));
        }
    }
    events
}

/// Returns the name and rank of each event of the director. The next boolean after a name is its `is_warning`.
fn director_events(source: &str) -> Vec<(&str, usize)> {
    let code = extract_code(source);
    let names =
        literal_ranges(source).into_iter().filter_map(|range| Some((name_at(&source[range.start..])?, range.end)));
    let event = |(name, end)| {
        let next = |word| find_word(&code[end..], word).next().unwrap_or(usize::MAX);
        (name, rank_at(if next("true") < next("false") { "Warning" } else { "Info" }).unwrap())
    };
    names.filter(|(name, _)| name.contains('-')).map(event).collect()
}

/// Harm: an administrator finds an event in the log at night, and the manual does not mention it.
#[test]
fn the_manual_describes_every_event() {
    let paths = rust_files().into_iter().filter(|path| path.starts_with(CONTROLLER));
    let (controller, director) = (paths.map(|path| product_code(&path)).collect::<String>(), product_code(DIRECTOR));
    let mut highest_ranks = BTreeMap::new();
    for (name, rank) in controller_events(&controller).into_iter().chain(director_events(&director)) {
        let highest = highest_ranks.entry(name).or_insert(rank);
        *highest = rank.min(*highest);
    }

    let (mut lists, mut violations) = (SEVERITIES.map(|_| String::new()), Vec::new());
    for entry in doc_list(&read(MEANINGS), "//!") {
        let (names, _) = entry.split_once(": ").expect("names and a meaning");
        let ranks: BTreeSet<_> = names.split(", ").map(|name| highest_ranks.remove(name.trim_matches('`'))).collect();
        match Vec::from_iter(ranks)[..] {
            [Some(rank)] => writeln!(lists[rank], "* {entry}").unwrap(),
            [None, ..] => violations.push(format!("{MEANINGS}: {names}: never emitted, or described twice")),
            _ => violations.push(format!("{MEANINGS}: {names}: the severities differ")),
        }
    }
    violations.extend(highest_ranks.keys().map(|name| format!("{MEANINGS}: describe `{name}`")));
    assert_no_violations(violations);

    for ((_, heading), list) in SEVERITIES.iter().zip(lists) {
        update_section("docs/reference/events.md", heading, "* ", &list);
    }
}

#[test]
fn events_are_found_behind_constants_and_variables() {
    let source = r#"
        const SLOW: &str = "slow";
        note(Severity::Error, "direct", "subject", text);
        note(Severity::Warning, SLOW, subject, text);
        let (name, text) = match it { A => ("a", format!("Text.")), B => ("b", "other") };
        note(Severity::Debug, name, subject, text);
        let severity = if is_expected { Severity::Info } else { Severity::Warning };
        note(severity, "varies", subject, text);
        finding(FindingSeverity::Info, "no-event");"#;
    let expected = [("direct", 0), ("slow", 1), ("a", 3), ("b", 3), ("varies", 2), ("varies", 1)];
    assert_eq!(controller_events(source), expected);
}
