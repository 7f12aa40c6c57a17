//! Checks the ids of rules: each is defined once, a test cites it, and no citation dangles.
//!
//! A rule of the safety argument is a list item of docs/internals/protocol.md that begins with its id. Any other rule is
//! a paragraph in the module comment of the product's code, which begins with `Rule`, the id and a colon.

use crate::source::{assert_no_violations, extract_code, files, is_word_at, line_of, read, test_ranges};
use std::collections::{BTreeMap, BTreeSet};

const PROTOCOL: &str = "docs/internals/protocol.md";

/// Returns the rule ids in a text, each with the line of its first occurrence.
fn find_rule_ids(text: &str) -> BTreeMap<String, usize> {
    let mut found = BTreeMap::new();
    for (at, _) in text.match_indices("R-").filter(|(at, _)| is_word_at(text, *at, 1)) {
        let kind: String = text[at + 2..].chars().take_while(char::is_ascii_uppercase).collect();
        let suffix = &text[at + 2 + kind.len()..];
        let number: String = suffix.strip_prefix('-').unwrap_or("").chars().take_while(char::is_ascii_digit).collect();
        if !kind.is_empty() && !number.is_empty() {
            found.entry(format!("R-{kind}-{number}")).or_insert(line_of(text, at));
        }
    }
    found
}

/// Returns the id of the rule that a line of the file at `path` defines.
fn defined_rule<'a>(path: &str, line: &'a str) -> Option<&'a str> {
    let is_product = path.starts_with("crates/") && path.contains("/src/") && !path.contains("/tests");
    let (id, _) = match path {
        PROTOCOL => line.strip_prefix("* ")?.split_once(' ')?,
        _ if is_product => line.strip_prefix("//! Rule ")?.split_once(':')?,
        _ => return None,
    };
    find_rule_ids(id).contains_key(id).then_some(id)
}

/// Returns the ids that the tests in a file cite.
fn tested_rules(path: &str, text: &str) -> Vec<String> {
    if path.ends_with(".rs") {
        let parts = test_ranges(path, &extract_code(text));
        parts.into_iter().flat_map(|part| find_rule_ids(&text[part]).into_keys()).collect()
    } else if path.split('/').any(|directory| directory == "tests") {
        find_rule_ids(text).into_keys().collect()
    } else {
        Vec::new()
    }
}

#[test]
fn every_rule_is_defined_once_and_tested() {
    let paths = files().into_iter().filter(|path| path != "tests/lint/rules.rs");
    let texts: Vec<(String, String)> = paths.map(|path| (path.clone(), read(&path))).collect();

    let (mut definitions, mut violations) = (BTreeMap::new(), Vec::new());
    for (path, text) in &texts {
        for id in text.lines().filter_map(|line| defined_rule(path, line)) {
            violations.extend(definitions.insert(id, path).map(|other| format!("{path}: {other} defines {id} too")));
        }
    }
    assert!(definitions.len() > 40, "too few rules were found");

    for (path, text) in &texts {
        let dangling = find_rule_ids(text).into_iter().filter(|(id, _)| !definitions.contains_key(id.as_str()));
        violations.extend(dangling.map(|(id, line)| format!("{path}:{line}: no rule has the id {id}")));
    }

    let tested: BTreeSet<String> = texts.iter().flat_map(|(path, text)| tested_rules(path, text)).collect();
    let untested = definitions.iter().filter(|(id, _)| !tested.contains(**id));
    violations.extend(untested.map(|(id, path)| format!("{path}: no test cites {id}")));
    assert_no_violations(violations);
}

#[test]
fn rule_ids_are_whole_words() {
    assert_eq!(find_rule_ids("(R-MEM-1), R-X and XR-MEM-2").into_keys().collect::<Vec<_>>(), ["R-MEM-1"]);
}

#[test]
fn a_citation_defines_no_rule() {
    let source = "crates/core/wire/src/frame.rs";
    assert_eq!(defined_rule(PROTOCOL, "* R-MEM-2 **Liveness.** A peer is alive."), Some("R-MEM-2"));
    assert_eq!(defined_rule(source, "//! Rule R-WIRE-1: A packet has a tag."), Some("R-WIRE-1"));
    assert_eq!(defined_rule(PROTOCOL, "* See R-MEM-2 for details."), None);
    assert_eq!(defined_rule(source, "//! Packet framing (R-WIRE-1): a tag."), None);
    assert_eq!(defined_rule("crates/core/wire/tests/wire.rs", "//! Rule R-WIRE-1: A packet has a tag."), None);
}
