//! The first lines of the status: what is running where, what is wrong, what to do, and the forecast.
//!
//! The daemon sends the summary and the forecast as one paragraph each. They are split only at their punctuation, so the
//! layout does not depend on the wording of any release.

use super::StatusFilter;
use crate::page::{Page, Tone};
use hearth_api::{GroupHealth, GroupView, Health, Status};
use std::collections::BTreeMap;

/// The length in bytes up to which the opening sentence shares its line with the sentence that names the problem.
const SHORT_SENTENCE_BYTES: usize = 60;
/// The length in bytes beyond which a line is also split at its semicolons.
const LONG_LINE_BYTES: usize = 120;
/// The largest number of nodes whose groups are listed. `hearth list` is easier to read for a larger cluster.
const MAX_NODES_LISTED: usize = 4;
/// The number of groups that are named for each node.
const GROUPS_NAMED: usize = 3;

pub(super) fn health_tone(status: &Status) -> Tone {
    match status.health {
        Health::Ok if !status.is_planned_work() => Tone::Good,
        Health::Ok => Tone::Warn,
        Health::Degraded => Tone::Warn,
        _ => Tone::Bad,
    }
}

/// Writes the summary and then the forecast, each as one line that is followed by indented details.
pub(super) fn write_section(page: &mut Page, status: &Status, filter: StatusFilter) {
    // A first line that only says what is running would look healthy to someone who reads no further.
    write_paragraph(page, health_tone(status), &split_into_lines(&status.summary, status.health != Health::Ok));
    if filter == StatusFilter::All {
        for line in describe_locations(status) {
            page.push("  ").push(&line).end_line();
        }
    }
    write_paragraph(page, Tone::Dim, &split_into_lines(&status.protection, false));
}

fn write_paragraph(page: &mut Page, tone: Tone, lines: &[String]) {
    for (index, line) in lines.iter().enumerate() {
        page.push(if index == 0 { "" } else { "  " }).push_line(tone, line);
    }
}

/// Returns one line for each sentence, or for each clause of a long sentence. With `joins_opening`, a short first
/// sentence stays on one line with the second.
fn split_into_lines(paragraph: &str, joins_opening: bool) -> Vec<String> {
    let mut sentences: Vec<String> = split_after(paragraph, '.').into_iter().map(str::to_owned).collect();
    if joins_opening && sentences.len() > 1 && sentences[0].len() <= SHORT_SENTENCE_BYTES {
        let opening = sentences.remove(0);
        sentences[0] = format!("{opening} {}", sentences[0]);
    }

    let clauses = sentences.iter().flat_map(|sentence| match sentence.len() > LONG_LINE_BYTES {
        true => split_after(sentence, ';'),
        false => vec![sentence.as_str()],
    });
    clauses.map(str::to_owned).collect()
}

/// Splits a text after each `mark` that a space follows. Text in parentheses may quote an agent, and is never split.
fn split_after(text: &str, mark: char) -> Vec<&str> {
    let (mut parts, mut start, mut depth) = (Vec::new(), 0, 0_usize);
    for (offset, character) in text.char_indices() {
        let end = offset + character.len_utf8();
        match character {
            '(' => depth += 1,
            ')' => depth = depth.saturating_sub(1),
            _ if character == mark && depth == 0 && text[end..].starts_with(' ') => {
                parts.push(text[start..end].trim_start());
                start = end;
            }
            _ => {}
        }
    }
    parts.extend(Some(text[start..].trim_start()).filter(|rest| !rest.is_empty()));
    parts
}

/// Returns a line such as `On web1: shop, mail` for each node that is running a group. Returns nothing if the summary
/// already names the node of the only group, or if this node's view may be out of date.
fn describe_locations(status: &Status) -> Vec<String> {
    let mut groups_by_node: BTreeMap<&str, Vec<&GroupView>> = BTreeMap::new();
    for group in status.groups.iter().filter(|group| group.health == Some(GroupHealth::Ok)) {
        if let Some(node) = &group.node {
            groups_by_node.entry(node).or_default().push(group);
        }
    }

    let wanted = status.groups.iter().filter(|group| group.is_wanted()).count();
    if !status.quorum || wanted < 2 || groups_by_node.len() > MAX_NODES_LISTED {
        return Vec::new();
    }
    let describe = |(node, groups): (&str, Vec<&GroupView>)| {
        let names: Vec<&str> = groups.iter().take(GROUPS_NAMED).map(|group| group.label()).collect();
        match groups.len() - names.len() {
            0 => format!("On {node}: {}", names.join(", ")),
            more => format!("On {node}: {} and {more} more", names.join(", ")),
        }
    };
    groups_by_node.into_iter().map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_and_the_output_of_agents_are_not_split() {
        let summary = "10.0.0.5 is running on a. web failed (Bad config. See /etc/web.conf). Fix ha.cf.";
        let lines = ["10.0.0.5 is running on a.", "web failed (Bad config. See /etc/web.conf).", "Fix ha.cf."];
        assert_eq!(split_into_lines(summary, false), lines);
        assert_eq!(split_into_lines(summary, true), [&format!("{} {}", lines[0], lines[1]), lines[2]]);
        assert_eq!(split_into_lines("", true), [""; 0]);
    }

    #[test]
    fn only_a_long_sentence_is_split_at_its_semicolons() {
        assert_eq!(
            split_into_lines("Repair the disk; hearthd restarts.", true),
            ["Repair the disk; hearthd restarts."]
        );

        let clause = format!("a could not start web ({}; für)", "x".repeat(LONG_LINE_BYTES));
        assert_eq!(split_into_lines(&format!("{clause}; b is down."), true), [&format!("{clause};"), "b is down."]);
    }
}
