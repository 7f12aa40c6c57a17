//! Generates the decision tables in the `tests/tables` of a crate. It evaluates the code for every combination of inputs, formats the
//! results for a reader, and compares them with the golden file. The tests of several crates include this file, and
//! some of those crates are `no_std`.
#![allow(dead_code, reason = "each table uses its own part")]

extern crate std;

use std::borrow::ToOwned;
use std::collections::BTreeMap;
use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

/// One input of a decision: its name, and the labels of its values.
pub struct Input {
    name: &'static str,
    values: Vec<String>,
}

/// Creates an input with these values.
pub fn input<T: ToString>(name: &'static str, values: &[T]) -> Input {
    Input { name, values: values.iter().map(ToString::to_string).collect() }
}

/// Creates a boolean input with the values `no` and `yes`.
pub fn flag(name: &'static str) -> Input {
    input(name, &["no", "yes"])
}

/// Evaluates every combination of the inputs, and returns a table with as few rows as the order of the inputs allows.
///
/// `-` marks an input that does not affect the result, and values with the same result share a row. `evaluate` receives
/// the index of each input's value.
pub fn decisions(inputs: &[Input], outcome: &str, mut evaluate: impl FnMut(&[usize]) -> String) -> String {
    let total: usize = inputs.iter().map(|input| input.values.len()).product();
    let results: Vec<String> = (0..total)
        .map(|number| {
            // The digits of `number` select the values, and the last input varies fastest.
            let mut remaining = number;
            let mut indices: Vec<usize> = inputs
                .iter()
                .rev()
                .map(|input| {
                    let position = remaining % input.values.len();
                    remaining /= input.values.len();
                    position
                })
                .collect();
            indices.reverse();
            evaluate(&indices)
        })
        .collect();

    let mut rows = Vec::new();
    rows.push(inputs.iter().map(|input| input.name.to_owned()).chain([outcome.to_owned()]).collect());
    merge(inputs, &results, &mut Vec::new(), &mut rows);
    format!("{total} combinations, {} lines\n\n{}", rows.len() - 1, aligned(&rows))
}

/// Appends the rows for `inputs`, merging values with equal results. `prefix` holds the cells of the earlier inputs.
fn merge(inputs: &[Input], results: &[String], prefix: &mut Vec<String>, rows: &mut Vec<Vec<String>>) {
    let Some((first, remaining)) = inputs.split_first() else {
        rows.push(prefix.iter().cloned().chain([results[0].clone()]).collect());
        return;
    };

    let results_per_value = results.len() / first.values.len();
    let mut parts: Vec<(Vec<&str>, &[String])> = Vec::new();
    for (value, part) in first.values.iter().zip(results.chunks(results_per_value)) {
        match parts.iter_mut().find(|(_, existing)| *existing == part) {
            Some((values, _)) => values.push(value),
            None => parts.push(([value.as_str()].to_vec(), part)),
        }
    }

    for (values, part) in parts {
        let is_irrelevant = values.len() == first.values.len() && values.len() > 1;
        prefix.push(if is_irrelevant { "-".to_owned() } else { values.join(", ") });
        merge(remaining, part, prefix, rows);
        prefix.pop();
    }
}

/// Formats rows in aligned columns. The first row is the header.
pub fn aligned(rows: &[Vec<String>]) -> String {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max();
    let widths: Vec<usize> = (0..columns).map(|column| width(column).unwrap_or(0)).collect();

    let mut text = String::new();
    for (number, row) in rows.iter().enumerate() {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
        text += cells.collect::<Vec<_>>().join("  ").trim_end();
        text.push('\n');
        if number == 0 {
            text += widths.iter().map(|width| "-".repeat(*width)).collect::<Vec<_>>().join("  ").as_str();
            text.push('\n');
        }
    }
    text
}

/// The outcomes of every event in every state. A cell has several outcomes if they depend on more than the state.
#[derive(Default)]
pub struct Cells(BTreeMap<String, BTreeMap<String, Vec<String>>>);

impl Cells {
    /// Records one outcome of `event` in `state`. Duplicates are ignored.
    pub fn note(&mut self, state: &str, event: &str, outcome: String) {
        let outcomes = self.0.entry(state.to_owned()).or_default().entry(event.to_owned()).or_default();
        if let Err(index) = outcomes.binary_search(&outcome) {
            outcomes.insert(index, outcome);
        }
    }

    /// Returns the states that were recorded.
    pub fn states(&self) -> Vec<&str> {
        self.0.keys().map(String::as_str).collect()
    }

    /// Returns true if the event was recorded in any state.
    pub fn has_event(&self, event: &str) -> bool {
        self.0.values().any(|events| events.contains_key(event))
    }

    /// Formats one paragraph for each state. Events whose only outcome is `no_effect` are listed together at its end.
    pub fn print(&self, no_effect: &str) -> String {
        let cells: usize = self.0.values().map(BTreeMap::len).sum();
        let mut text = format!("{} states, {cells} cells\n", self.0.len());
        for (state, events) in &self.0 {
            text += &format!("\n{state}\n");
            let mut lines: Vec<(Vec<&str>, &Vec<String>)> = Vec::new();
            let mut idle = Vec::new();
            for (event, outcomes) in events {
                if outcomes.len() == 1 && outcomes[0] == no_effect {
                    idle.push(event.as_str());
                    continue;
                }
                match lines.iter_mut().find(|(_, existing)| *existing == outcomes) {
                    Some((same, _)) => same.push(event),
                    None => lines.push(([event.as_str()].to_vec(), outcomes)),
                }
            }

            for (events, outcomes) in lines {
                text += &wrapped(&format!("{}:  {}", events.join(", "), outcomes.join("  or  ")));
            }
            if !idle.is_empty() {
                text += &wrapped(&format!("nothing comes of: {}", idle.join(", ")));
            }
        }
        text
    }
}

/// Wraps text at 120 columns, indented by four spaces.
fn wrapped(text: &str) -> String {
    let (mut lines, mut line) = (String::new(), String::new());
    for word in text.split(' ') {
        if !line.is_empty() && line.len() + word.len() + 5 > 120 {
            lines += &format!("    {line}\n");
            line = "  ".to_owned();
        }
        if !line.trim().is_empty() {
            line.push(' ');
        }
        line += word;
    }
    lines + &format!("    {line}\n")
}

/// Compares a table with its golden file in the crate's tests/tables, or writes the file if `UPDATE_GOLDEN=1`. `head`
/// describes the table, and becomes a comment at the top.
///
/// # Panics
/// If the table differs from the file.
pub fn compare(file: &str, head: &str, text: &str) {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/tables").join(file);
    let head: String = head.lines().map(|line| format!("# {}\n", line.trim())).collect();
    let text = format!("{head}\n{text}");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, &text).expect("a table that can be written");
        return;
    }

    let written = std::fs::read_to_string(&path).unwrap_or_default();
    if let Some((number, (old, new))) =
        written.lines().chain([""]).zip(text.lines().chain([""])).enumerate().find(|(_, (old, new))| old != new)
    {
        panic!(
            "tests/tables/{file}:{}\n  written: {old}\n  decided: {new}\nUPDATE_GOLDEN=1 writes it anew.",
            number + 1
        );
    }
    assert!(
        written == text,
        "tests/tables/{file} is longer or shorter than what is decided; UPDATE_GOLDEN=1 writes it"
    );
}
