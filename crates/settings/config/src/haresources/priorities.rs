//! `priority::`, `weight::` and `nopreempt::`: the words that rank the nodes of a group by numbers.

use super::ResourceReader;
use super::observers::{NOPREEMPT_KEYWORD, PREFERS_KEYWORD, PRIORITY_KEYWORD, WEIGHT_KEYWORD, keyword};
use crate::Diagnostic;
use crate::lex::Word;
use crate::report::error;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::ToString;
use hearth_model::graph::NodePriority;
use hearth_types::{GroupId, NodeName};

/// The largest weight, which is the distance between the lowest and the highest weighted priority.
const MAX_WEIGHT: u16 = 253;

type NodePriorities = BTreeMap<NodeName, NodePriority>;

impl ResourceReader<'_> {
    /// Reads the priorities of a group from the words of its line that are not resources.
    pub(super) fn add_priorities(&mut self, group: &GroupId, listed: &[NodeName], words: &[Word<'_>]) {
        match parse_priorities(listed, words) {
            Ok(priorities) if priorities.is_empty() => {}
            Ok(priorities) => _ = self.observers.priorities.insert(group.clone(), priorities),
            Err(diagnostic) => self.report.push(*diagnostic),
        }
    }
}

type Parsed<T> = Result<T, alloc::boxed::Box<Diagnostic>>;

fn invalid<T>(word: &Word<'_>, title: &str, help: &str) -> Parsed<T> {
    Err(error("bad-priority", word.span.clone(), title).help(help).into())
}

fn arguments<'a>(word: &Word<'a>) -> impl Iterator<Item = &'a str> + use<'a> {
    word.text.split("::").skip(1)
}

fn parse_priorities(listed: &[NodeName], words: &[Word<'_>]) -> Parsed<NodePriorities> {
    let mut definitions = words.iter().filter(|word| keyword(word) == PRIORITY_KEYWORD);
    let mut nodes = definitions.next().map(|word| parse_bases(listed, word)).transpose()?.unwrap_or_default();
    if let Some(second) = definitions.next() {
        return invalid(second, "this line has `priority::` twice", "write one: priority::lb1=101::lb2=100");
    }

    for (index, word) in words.iter().enumerate() {
        match keyword(word) {
            kind @ (WEIGHT_KEYWORD | NOPREEMPT_KEYWORD) if nodes.is_empty() => {
                return invalid(word, &format!("`{kind}::` needs priorities"), "add: priority::lb1=101::lb2=100");
            }
            WEIGHT_KEYWORD => match words[..index].last().filter(|check| keyword(check) == PREFERS_KEYWORD) {
                Some(check) => add_weights(&mut nodes, check.text, word)?,
                None => return invalid(word, "`weight::` does not follow a `prefers::` check", "move it after one"),
            },
            NOPREEMPT_KEYWORD => {
                for name in arguments(word) {
                    node_entry(&mut nodes, name, word)?.preempts = false;
                }
            }
            PREFERS_KEYWORD if !nodes.is_empty() && words.get(index + 1).map(keyword) != Some(WEIGHT_KEYWORD) => {
                let title = "in a group with priorities, a `prefers::` check needs a weight";
                return invalid(word, title, "write after it: weight::-20");
            }
            _ => {}
        }
    }
    Ok(nodes)
}

/// Parses `priority::NODE=NUMBER...`. The priorities must follow the list of nodes, because `hearth move --back` and the
/// status treat the first node as the preferred one.
fn parse_bases(listed: &[NodeName], word: &Word<'_>) -> Parsed<NodePriorities> {
    let mut nodes = NodePriorities::new();
    for argument in arguments(word) {
        let (name, number) = argument.split_once('=').unwrap_or_default();
        let Some(base) = number.parse().ok().filter(|base| *base > 0) else {
            let title = format!("`{argument}` is not a node with a priority from 1 to 255");
            return invalid(word, &title, "write: priority::lb1=101::lb2=100");
        };
        let (node, priority) = (NodeName::new(name), NodePriority { base, preempts: true, weights: BTreeMap::new() });
        if !listed.contains(&node) || nodes.insert(node, priority).is_some() {
            let title = format!("`{name}` has two priorities, or is not listed at the start of this line");
            return invalid(word, &title, "give one priority to each listed node");
        }
    }

    let base = |node| nodes.get(node).map_or(0, |priority| priority.base);
    if listed.windows(2).any(|pair| base(&pair[0]) < base(&pair[1])) {
        let help = "at the start of the line, list the nodes from the highest priority to the lowest";
        return invalid(word, "the priorities contradict the order of the nodes", help);
    }
    Ok(nodes)
}

/// Parses `weight::NUMBER` or `weight::NODE=NUMBER...`.
fn add_weights(nodes: &mut NodePriorities, check: &str, word: &Word<'_>) -> Parsed<()> {
    for argument in arguments(word) {
        let (name, number) = argument.split_once('=').map_or((None, argument), |(name, number)| (Some(name), number));
        let Some(weight) = number.parse::<i16>().ok().filter(|weight| weight.unsigned_abs() <= MAX_WEIGHT) else {
            let title = format!("`{number}` is not a weight from -{MAX_WEIGHT} to {MAX_WEIGHT}");
            return invalid(word, &title, "write weight::-20, or weight::lb1=-20::lb2=-10");
        };
        let set_weight = |node: &mut NodePriority| _ = node.weights.insert(check.to_string(), weight);
        match name {
            Some(name) => set_weight(node_entry(nodes, name, word)?),
            None => nodes.values_mut().for_each(set_weight),
        }
    }
    Ok(())
}

fn node_entry<'a>(nodes: &'a mut NodePriorities, name: &str, word: &Word<'_>) -> Parsed<&'a mut NodePriority> {
    match nodes.get_mut(&NodeName::new(name)) {
        Some(priority) => Ok(priority),
        None => invalid(word, &format!("`{name}` has no priority in this group"), "name a node of `priority::`"),
    }
}
