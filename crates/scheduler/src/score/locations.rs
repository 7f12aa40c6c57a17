//! What locations say of nodes, by name or by the attributes that those have.

use crate::score::arithmetic::{INFINITY, add};
use crate::score::cluster::Cluster;
use alloc::vec;
use hearth_model::{Constraint, Role, Score, Wish, Worth, built_in_attribute, is_true};

impl Cluster<'_> {
    /// Returns an attribute of a node. A value in the file overrides the one that an agent has set.
    pub(crate) fn attribute(&self, node: usize, name: &str) -> Option<&str> {
        let learned = || self.learned.get(name).and_then(|values| values[node].as_deref());
        built_in_attribute(&self.nodes[node], name).or_else(|| self.written(node, name)).or_else(learned)
    }

    /// The score that an agent gives one of its copies for promotion.
    pub(crate) fn promotion_score(&self, member: usize, node: usize) -> Option<i32> {
        self.promotion[member].get(node).copied().flatten()
    }

    /// An attribute that the file gives a node.
    pub(crate) fn written(&self, node: usize, name: &str) -> Option<&str> {
        let written = self.definitions[node]?;
        written.attributes.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Whether the file gives a node that attribute, and it is true.
    pub(crate) fn is_set(&self, node: usize, name: &str) -> bool {
        self.written(node, name).is_some_and(is_true)
    }

    /// Calls `found` with the node, score and constraint index of each preference. `promoted` selects those for that role.
    pub(crate) fn wishes(&self, locations: &[usize], promoted: bool, mut found: impl FnMut(usize, i32, usize)) {
        for at in locations {
            let Constraint::Location(location) = &self.model.constraints[*at] else { continue };
            for wish in &location.wishes {
                match wish {
                    Wish::Node(score, name) if (location.role == Some(Role::Promoted)) == promoted => {
                        if let Some(node) = self.node(&name.text) {
                            found(node, score.value(), *at);
                        }
                    }
                    Wish::Rule(rule) if (rule.role.or(location.role) == Some(Role::Promoted)) == promoted => {
                        for node in (0..self.nodes.len()).filter(|node| rule.holds(&|name| self.attribute(*node, name)))
                        {
                            let score = match &rule.worth {
                                Worth::Score(score) => *score,
                                Worth::Attribute(name) => match self.attribute(node, name) {
                                    Some(text) => self.model.properties.health.score(text),
                                    None => Score::NEVER,
                                },
                            };
                            found(node, score.value(), *at);
                        }
                    }
                    _ => {}
                }
            }
        }
    }

    /// Computes the location scores of an item for each node.
    pub(crate) fn preferences(&self, item: usize, row: &mut [i32]) {
        row.fill(0);
        let item = &self.items[item];
        let constraints = &self.model.constraints;
        let is_exclusive = |at: usize| matches!(&constraints[at], Constraint::Location(location) if location.exclusive);
        let names_all = item.locations.iter().chain(&item.around).any(|at| is_exclusive(*at));
        if self.model.properties.symmetric != Some(false) && !names_all {
            return self.wishes(&item.locations, false, |node, score, _| row[node] = add(row[node], score));
        }
        let mut named = vec![false; row.len()];
        self.wishes(&item.locations, false, |node, score, at| {
            row[node] = add(row[node], score);
            named[node] |= !names_all || is_exclusive(at);
        });
        self.wishes(&item.around, false, |node, _, at| named[node] |= !names_all || is_exclusive(at));
        row.iter_mut().zip(&named).filter(|(_, named)| !**named).for_each(|(score, _)| *score = -INFINITY);
    }
}
