//! Computes node scores from location constraints, which select nodes by name or by their attributes.

use crate::score::arithmetic::{INFINITY, add_scores};
use crate::score::indexed::IndexedModel;
use alloc::vec;
use alloc::vec::Vec;
use hearth_model::{Constraint, LocationPreference, Role, RuleScore, Score, built_in_attribute, is_true};

impl IndexedModel<'_> {
    /// Returns an attribute of a node. A value in the file overrides the one that an agent has set.
    pub(crate) fn attribute(&self, node: usize, name: &str) -> Option<&str> {
        let dynamic = || self.dynamic_attributes.get(name).and_then(|values| values[node].as_deref());
        built_in_attribute(&self.nodes[node], name).or_else(|| self.configured_attribute(node, name)).or_else(dynamic)
    }

    /// Returns the promotion score that the agent has set for an instance on a node.
    pub(crate) fn promotion_score(&self, member: usize, node: usize) -> Option<i32> {
        self.promotion_scores[member].get(node).copied().flatten()
    }

    /// Returns a node attribute that is set in the file.
    pub(crate) fn configured_attribute(&self, node: usize, name: &str) -> Option<&str> {
        let definition = self.definitions[node]?;
        definition.attributes.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Returns true if the file sets this node attribute to true.
    pub(crate) fn is_attribute_true(&self, node: usize, name: &str) -> bool {
        self.configured_attribute(node, name).is_some_and(is_true)
    }

    /// Calls `visit` with the node, score and constraint index of each preference. `promoted` selects the preferences
    /// for the promoted role.
    pub(crate) fn for_each_preference(
        &self,
        locations: &[usize],
        promoted: bool,
        mut visit: impl FnMut(usize, i32, usize),
    ) {
        for index in locations {
            let Constraint::Location(location) = &self.model.constraints[*index] else { continue };
            for preference in &location.preferences {
                match preference {
                    LocationPreference::Node(score, name) if (location.role == Some(Role::Promoted)) == promoted => {
                        if let Some(node) = self.node_index(&name.text) {
                            visit(node, score.value(), *index);
                        }
                    }
                    LocationPreference::Rule(rule)
                        if (rule.role.or(location.role) == Some(Role::Promoted)) == promoted =>
                    {
                        for node in (0..self.nodes.len()).filter(|node| rule.holds(&|name| self.attribute(*node, name)))
                        {
                            let score = match &rule.score {
                                RuleScore::Score(score) => *score,
                                RuleScore::Attribute(name) => match self.attribute(node, name) {
                                    Some(text) => self.model.properties.health.score(text),
                                    None => Score::NEVER,
                                },
                            };
                            visit(node, score.value(), *index);
                        }
                    }
                    _ => {}
                }
            }
        }
    }

    /// Computes the location scores of an item for each node.
    pub(crate) fn location_scores(&self, item: usize, scores: &mut [i32]) {
        scores.fill(0);
        let item = &self.items[item];
        let has_exclusive = item.locations.iter().chain(&item.group_locations).any(|index| self.is_exclusive(*index));
        if self.model.properties.symmetric != Some(false) && !has_exclusive {
            return self.for_each_preference(&item.locations, false, |node, score, _| {
                scores[node] = add_scores(scores[node], score)
            });
        }

        let mut named = vec![false; scores.len()];
        self.for_each_preference(&item.locations, false, |node, score, index| {
            scores[node] = add_scores(scores[node], score);
            named[node] |= !has_exclusive || self.is_exclusive(index);
        });
        self.for_each_preference(&item.group_locations, false, |node, _, index| {
            named[node] |= !has_exclusive || self.is_exclusive(index)
        });
        scores.iter_mut().zip(&named).filter(|(_, named)| !**named).for_each(|(score, _)| *score = -INFINITY);
    }

    /// Returns the nodes that `resource-discovery=exclusive` bans for an item, each with the index of the first such
    /// constraint.
    pub(crate) fn exclusive_bans(&self, item: usize) -> Vec<(usize, usize)> {
        let item = &self.items[item];
        let locations = item.locations.iter().chain(&item.group_locations).copied();
        let exclusive: Vec<usize> = locations.filter(|index| self.is_exclusive(*index)).collect();
        let Some(&first) = exclusive.first() else { return Vec::new() };

        let mut named = vec![false; self.nodes.len()];
        self.for_each_preference(&exclusive, false, |node, _, _| named[node] = true);
        (0..named.len()).filter(|node| !named[*node]).map(|node| (node, first)).collect()
    }

    fn is_exclusive(&self, constraint: usize) -> bool {
        matches!(&self.model.constraints[constraint], Constraint::Location(location) if location.exclusive)
    }
}
