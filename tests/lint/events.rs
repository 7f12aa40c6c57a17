//! Generates the tables of docs/reference/events.md from the events that the source code emits.
//!
//! Names and severities come from the code, and the descriptions are kept from the page. `UPDATE_GOLDEN=1` adds a row for a new
//! event, and the test fails until that row has a description.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

const EVENT_SOURCE_PATHS: [&str; 2] = ["crates/core/controller/src", "crates/settings/director/src/state_machine.rs"];

/// String literals that look like event names, but are alerts, node states, attribute values or serde options.
const NOT_EVENTS: &str = "kebab-case local-settings node-back split-healed fence-device-stale resource-failed never-seen one-way drained \
     group-down group-up group-unreachable group-reachable files-differ files-equal failover-at-risk failover-ready link-down fence-turn hearth-outages";

/// The variants of `Severity` with their headings, most severe first.
const SEVERITIES: [(&str, &str); 4] =
    [("Error", "Errors"), ("Warning", "Warnings"), ("Info", "Information"), ("Debug", "Debugging")];

/// Events whose name does not directly follow their severity in the code, by their highest severity.
const INDIRECT_EVENTS: [(&str, &str); 3] = [
    ("Error", "disk-failed superseded"),
    (
        "Warning",
        "anycast-withdrawn disk-slow node-restarted paused real-server-down real-server-held table-put-right \
         virtual-server-lost",
    ),
    (
        "Info",
        "claimed claimed-by-other disk-well node-online node-standby real-server-up resource-disabled resource-enabled \
         restart-requested resumed stopping virtual-server-back",
    ),
];

/// Appends the product code of a Rust file, or of all Rust files below a directory.
fn read_sources(path: &Path, code: &mut String) {
    if path.is_dir() {
        for entry in std::fs::read_dir(path).unwrap() {
            read_sources(&entry.unwrap().path(), code);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") && !path.ends_with("tests.rs") {
        let text = std::fs::read_to_string(path).unwrap();
        code.push_str(text.split("#[cfg(test)]\nmod tests {").next().unwrap());
    }
}

/// Returns the contents of the string literal at the start of `text`, if they have the form of an event name.
fn event_name_at(text: &str) -> Option<&str> {
    let (name, _) = text.strip_prefix('"')?.split_once('"')?;
    name.split('-').all(|word| !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_lowercase())).then_some(name)
}

/// Returns every event with the index of its highest severity in [`SEVERITIES`].
fn find_events(code: &str) -> BTreeMap<&str, usize> {
    let mut events = BTreeMap::new();
    for (rank, (severity, _)) in SEVERITIES.iter().enumerate() {
        let marker = format!("Severity::{severity},");
        let direct = code.split(&marker).skip(1).filter_map(|tail| event_name_at(tail.trim_start()));
        let indirect =
            INDIRECT_EVENTS.iter().filter(|entry| entry.0 == *severity).flat_map(|entry| entry.1.split_whitespace());
        for name in direct.chain(indirect).filter(|name| !NOT_EVENTS.split(' ').any(|other| other == *name)) {
            assert!(
                code.contains(&format!("\"{name}\"")),
                "{name} is no longer emitted: remove it from INDIRECT_EVENTS"
            );
            events.entry(name).or_insert(rank);
        }
    }
    events
}

/// Harm: an administrator finds an event in the log at night, and the manual does not mention it.
#[test]
fn the_manual_describes_every_event() {
    let (root, mut code) = (crate::root(), String::new());
    for source in EVENT_SOURCE_PATHS {
        read_sources(&root.join(source), &mut code);
    }

    let events = find_events(&code);
    let literals = code.match_indices('"').filter_map(|(at, _)| event_name_at(&code[at..]));
    let is_known = |name: &str| events.contains_key(name) || NOT_EVENTS.split(' ').any(|other| other == name);
    let unknown: Vec<_> = literals.filter(|name| name.contains('-') && !is_known(name)).collect();
    assert!(unknown.is_empty(), "add these to INDIRECT_EVENTS or NOT_EVENTS: {unknown:?}");

    let path = root.join("docs/reference/events.md");
    let page = std::fs::read_to_string(&path).unwrap();
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `")?.strip_suffix('|')?.split_once("` |"));
    let descriptions: BTreeMap<_, _> = rows.map(|(name, description)| (name, description.trim())).collect();
    let description = |name: &str| descriptions.get(name).copied().unwrap_or_default();

    let mut generated = page.split("\n## ").next().unwrap().to_owned();
    for (rank, (_, heading)) in SEVERITIES.iter().enumerate() {
        write!(generated, "\n## {heading}\n\n| event | meaning |\n| --- | --- |\n").unwrap();
        for (name, _) in events.iter().filter(|event| *event.1 == rank) {
            writeln!(generated, "| `{name}` | {} |", description(name)).unwrap();
        }
    }

    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, &generated).unwrap();
    } else {
        assert!(page == generated, "docs/reference/events.md is out of date: UPDATE_GOLDEN=1 rewrites it");
    }

    let undescribed: Vec<_> = events.keys().filter(|name| description(name).is_empty()).collect();
    assert!(undescribed.is_empty(), "describe these events in docs/reference/events.md: {undescribed:?}");
}
