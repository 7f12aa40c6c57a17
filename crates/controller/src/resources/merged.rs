//! Merges notifications that are queued for one agent.
//!
//! Every instance notifies every other one. Without merging, the start of a clone on 96 nodes would cost about 9,000 agent calls
//! in each phase.

use crate::agreement::message::Notice;
use std::collections::{BTreeMap, BTreeSet};

const PREFIX: &str = "CRM_meta_notify_";

/// Returns true if one call of the agent can deliver both. Agents take a demotion and a promotion for one switch, so those
/// stay apart.
pub(super) fn can_merge(one: &Notice, other: &Notice) -> bool {
    (&one.of, &one.operation, one.is_done) == (&other.of, &other.operation, other.is_done)
        && matches!(one.operation.as_str(), "start" | "stop")
}

/// Returns the instances in one list, each with its number and node.
pub(super) fn list<'a>(notice: &'a Notice, name: &str) -> impl Iterator<Item = (usize, (&'a str, &'a str))> {
    let values = |kind: &str| {
        let prefix = format!("{PREFIX}{name}_{kind}=");
        notice.words.iter().find_map(|word| word.strip_prefix(&prefix)).unwrap_or_default().split_whitespace()
    };
    let number = |id: &str| id.rsplit(':').next().and_then(|number| number.parse().ok()).unwrap_or(0);
    values("resource").zip(values("uname")).map(move |instance| (number(instance.0), instance))
}

/// Returns the agent's arguments for notifications that can be merged, oldest first. They describe the state before all of the
/// operations: each acting node knows best about itself, and the newest notification about the others.
pub(super) fn merged_words(notices: &[&Notice]) -> Vec<String> {
    let Some(newest) = notices.last() else { return Vec::new() };
    let actors: BTreeSet<&str> = notices.iter().map(|notice| notice.node.as_str()).collect();
    let merge = |word: &String| {
        let (key, _) = word.split_once('=')?;
        let (name, kind) = key.strip_prefix(PREFIX)?.split_once('_')?;
        let mut all: BTreeMap<_, _> = list(newest, name).filter(|(_, (_, node))| !actors.contains(node)).collect();
        for notice in notices {
            all.extend(list(notice, name).filter(|(_, (_, node))| *node == notice.node.as_str()));
        }
        let values: Vec<&str> = all.into_values().map(|(id, node)| if kind == "uname" { node } else { id }).collect();
        // Agents recognise an empty list by a blank.
        Some(format!("{key}={}", if values.is_empty() { " ".to_owned() } else { values.join(" ") }))
    };
    newest.words.iter().map(|word| merge(word).unwrap_or_else(|| word.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(lists: &[(&str, &str, &str)]) -> Vec<String> {
        let pair = |(name, ids, nodes): &(&str, &str, &str)| {
            [format!("{PREFIX}{name}_resource={ids}"), format!("{PREFIX}{name}_uname={nodes}")]
        };
        lists.iter().flat_map(pair).collect()
    }

    fn started(node: &str, lists: &[(&str, &str, &str)]) -> Notice {
        let (of, operation, words) = ("db".into(), "start".into(), words(lists));
        Notice {
            run: Default::default(),
            number: 1,
            of,
            operation,
            node: node.into(),
            is_done: true,
            words,
            known: None,
        }
    }

    /// Harm: a notification lists a replica as both starting and active, and the agent configures it twice.
    #[test]
    fn merged_starts_name_every_starting_instance_once() {
        let c = started("c", &[("start", "db:2", "c"), ("active", "db:0", "a"), ("stop", " ", " ")]);
        let b = started("b", &[("start", "db:1", "b"), ("active", "db:0 db:2", "a c"), ("stop", " ", " ")]);
        let both = words(&[("start", "db:1 db:2", "b c"), ("active", "db:0", "a"), ("stop", " ", " ")]);
        assert_eq!(merged_words(&[&c, &b]), both);
        assert_eq!(merged_words(&[&b]), b.words);
    }
}
