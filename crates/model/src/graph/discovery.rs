//! The nodes that do not probe a resource (`resource-discovery`).

use crate::{Comparison, Constraint, Location, Model, Rule, Test, Wish};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// A set of nodes. The model does not list all nodes, so the set is given by a default and the exceptions from it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Unprobed {
    by_default: bool,
    /// Names in lower case.
    exceptions: BTreeSet<String>,
}

impl Unprobed {
    pub(super) fn is_empty(&self) -> bool {
        !self.by_default && self.exceptions.is_empty()
    }

    pub(super) fn contains(&self, node: &str) -> bool {
        self.by_default != self.exceptions.iter().any(|it| it.eq_ignore_ascii_case(node))
    }
}

/// The locations of a model that have `resource-discovery=never` or `exclusive`, by the resources that they name.
pub(super) struct Discovery<'a> {
    model: &'a Model,
    locations: BTreeMap<&'a str, Vec<&'a Location>>,
}

impl<'a> Discovery<'a> {
    pub(super) fn new(model: &'a Model) -> Discovery<'a> {
        let mut locations: BTreeMap<&str, Vec<&Location>> = BTreeMap::new();
        for constraint in &model.constraints {
            let Constraint::Location(location) = constraint else { continue };
            for name in location.of.iter().filter(|_| location.exclusive || location.never_probes) {
                locations.entry(&name.text).or_default().push(location);
            }
        }
        Discovery { model, locations }
    }

    /// Returns the nodes that do not probe a primitive. `names` are its own name, and those of its group and its clone.
    pub(super) fn unprobed<'n>(&self, names: impl Iterator<Item = &'n str>) -> Unprobed {
        let locations: Vec<&Location> = names.filter_map(|name| self.locations.get(name)).flatten().copied().collect();
        if locations.is_empty() {
            return Unprobed::default();
        }

        let mut nodes: Vec<&str> = self.model.nodes.iter().map(|node| node.name.text.as_str()).collect();
        for wish in locations.iter().flat_map(|location| &location.wishes) {
            match wish {
                Wish::Node(_, name) => nodes.push(&name.text),
                Wish::Rule(rule) => collect_node_names(rule, &mut nodes),
            }
        }
        let is_unprobed = |node: &str| {
            let matches = |location: &Location, if_unknown: bool| {
                location.wishes.iter().any(|wish| self.matches(wish, node).unwrap_or(if_unknown))
            };
            let mut exclusive = locations.iter().filter(|it| it.exclusive).peekable();
            let is_left_out = exclusive.peek().is_some() && !exclusive.any(|it| matches(it, true));
            is_left_out || locations.iter().any(|it| it.never_probes && matches(it, false))
        };
        let by_default = is_unprobed("");
        let exceptions = nodes.into_iter().filter(|node| is_unprobed(node) != by_default);
        Unprobed { by_default, exceptions: exceptions.map(str::to_ascii_lowercase).collect() }
    }

    /// Returns whether a preference applies to a node, or `None` if the file alone does not tell. The node then probes.
    fn matches(&self, wish: &Wish, node: &str) -> Option<bool> {
        match wish {
            Wish::Node(_, name) => Some(name.text.eq_ignore_ascii_case(node)),
            Wish::Rule(rule) => {
                self.is_static(rule).then(|| rule.holds(&|name| self.model.fixed_attribute(node, name)))
            }
        }
    }

    fn is_static(&self, rule: &Rule) -> bool {
        let is_written = |name: &str| self.model.nodes.iter().flat_map(|it| &it.attributes).any(|(key, _)| key == name);
        rule.tests.iter().all(|test| match test {
            Test::Rule(inner) => self.is_static(inner),
            Test::Date(_) => false,
            Test::Compare { attribute, how, .. } if attribute == "#uname" => {
                matches!(how, Comparison::Equal | Comparison::Other)
            }
            Test::Defined(name, _) | Test::Compare { attribute: name, .. } => name == "#kind" || is_written(name),
        })
    }
}

fn collect_node_names<'a>(rule: &'a Rule, names: &mut Vec<&'a str>) {
    for test in &rule.tests {
        match test {
            Test::Rule(inner) => collect_node_names(inner, names),
            Test::Compare { attribute, value, .. } if attribute == "#uname" => names.push(value),
            _ => {}
        }
    }
}
