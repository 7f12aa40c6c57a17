//! The nodes that do not probe a resource (`resource-discovery`).

use crate::{Comparison, Constraint, Location, LocationPreference, Model, Rule, RuleExpression};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// A set of nodes. The model does not list all nodes, so the set is given by a default and the exceptions from it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct UnprobedNodes {
    by_default: bool,
    /// The lower-case names of the nodes to which the default does not apply.
    exceptions: BTreeSet<String>,
}

impl UnprobedNodes {
    pub(super) fn is_empty(&self) -> bool {
        !self.by_default && self.exceptions.is_empty()
    }

    pub(super) fn contains(&self, node: &str) -> bool {
        self.by_default != self.exceptions.iter().any(|exception| exception.eq_ignore_ascii_case(node))
    }
}

/// The location constraints that have `resource-discovery=never` or `exclusive`, indexed by the resources that they
/// name.
pub(super) struct DiscoveryConstraints<'a> {
    model: &'a Model,
    locations: BTreeMap<&'a str, Vec<&'a Location>>,
}

impl<'a> DiscoveryConstraints<'a> {
    pub(super) fn new(model: &'a Model) -> DiscoveryConstraints<'a> {
        let mut locations: BTreeMap<&str, Vec<&Location>> = BTreeMap::new();
        for constraint in &model.constraints {
            let Constraint::Location(location) = constraint else { continue };
            for name in location.resources.iter().filter(|_| location.exclusive || location.never_probes) {
                locations.entry(&name.text).or_default().push(location);
            }
        }
        DiscoveryConstraints { model, locations }
    }

    /// Returns the nodes that do not probe a primitive. `names` are its own name, and those of its group and its clone.
    pub(super) fn unprobed_nodes<'n>(&self, names: impl Iterator<Item = &'n str>) -> UnprobedNodes {
        let locations: Vec<&Location> = names.filter_map(|name| self.locations.get(name)).flatten().copied().collect();
        if locations.is_empty() {
            return UnprobedNodes::default();
        }

        let mut nodes: Vec<&str> = self.model.nodes.iter().map(|node| node.name.text.as_str()).collect();
        for preference in locations.iter().flat_map(|location| &location.preferences) {
            match preference {
                LocationPreference::Node(_, name) => nodes.push(&name.text),
                LocationPreference::Rule(rule) => collect_node_names(rule, &mut nodes),
            }
        }

        let is_unprobed = |node: &str| {
            let matches = |location: &Location, if_unknown: bool| {
                location
                    .preferences
                    .iter()
                    .any(|preference| self.preference_applies(preference, node).unwrap_or(if_unknown))
            };
            let mut exclusive = locations.iter().filter(|location| location.exclusive).peekable();
            let is_excluded = exclusive.peek().is_some() && !exclusive.any(|location| matches(location, true));
            is_excluded || locations.iter().any(|location| location.never_probes && matches(location, false))
        };

        let by_default = is_unprobed("");
        let exceptions = nodes.into_iter().filter(|node| is_unprobed(node) != by_default);
        UnprobedNodes { by_default, exceptions: exceptions.map(str::to_ascii_lowercase).collect() }
    }

    /// Returns whether a location preference applies to a node. Returns `None` if that depends on the date or on
    /// attributes that are set at run time; the caller then lets the node probe the resource.
    fn preference_applies(&self, preference: &LocationPreference, node: &str) -> Option<bool> {
        match preference {
            LocationPreference::Node(_, name) => Some(name.text.eq_ignore_ascii_case(node)),
            LocationPreference::Rule(rule) => {
                self.is_static_rule(rule).then(|| rule.holds(&|name| self.model.fixed_attribute(node, name)))
            }
        }
    }

    /// Returns true if the result of a rule follows from the file alone.
    fn is_static_rule(&self, rule: &Rule) -> bool {
        let is_configured =
            |name: &str| self.model.nodes.iter().flat_map(|node| &node.attributes).any(|(key, _)| key == name);
        rule.tests.iter().all(|test| match test {
            RuleExpression::Rule(inner) => self.is_static_rule(inner),
            RuleExpression::Date(_) => false,
            RuleExpression::Compare { attribute, comparison, .. } if attribute == "#uname" => {
                matches!(comparison, Comparison::Equal | Comparison::NotEqual)
            }
            RuleExpression::Defined(name, _) | RuleExpression::Compare { attribute: name, .. } => {
                name == "#kind" || is_configured(name)
            }
        })
    }
}

fn collect_node_names<'a>(rule: &'a Rule, names: &mut Vec<&'a str>) {
    for test in &rule.tests {
        match test {
            RuleExpression::Rule(inner) => collect_node_names(inner, names),
            RuleExpression::Compare { attribute, value, .. } if attribute == "#uname" => names.push(value),
            _ => {}
        }
    }
}
