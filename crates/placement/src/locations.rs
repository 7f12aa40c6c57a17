//! What locations say of nodes, by name or by the attributes that those have.

use crate::cluster::Cluster;
use crate::compare::Numbers;
use crate::model::{Comparison, Constraint, Location, Model, Role, Rule, Test, Wish, Worth};
use crate::score::{INFINITY, Score, add};
use alloc::borrow::Cow;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

impl Cluster<'_> {
    /// An attribute of a node: written, else set by an agent.
    pub(crate) fn attribute(&self, node: usize, name: &str) -> Option<Cow<'_, str>> {
        match name {
            "#uname" => return Some(Cow::Borrowed(&self.nodes[node])),
            "#kind" => return Some(Cow::Borrowed("cluster")),
            _ => {}
        }
        let learned = || self.learned.get(name).and_then(|values| values[node].as_deref());
        self.written(node, name).or_else(learned).map(Cow::Borrowed)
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
        self.written(node, name).is_some_and(crate::read::is_true)
    }

    /// Whether a rule fits a node.
    fn holds(&self, rule: &Rule, node: usize) -> bool {
        let fits = |test: &Test| match test {
            Test::Rule(inner) => self.holds(inner, node),
            Test::Date(_) => false,
            Test::Defined(name, wanted) => self.attribute(node, name).is_some() == *wanted,
            Test::Compare { attribute, how, value, as_text, numbers } => match self.attribute(node, attribute) {
                Some(have) => compared(&have, *how, value, (!as_text).then_some(*numbers)),
                None => *how == Comparison::Other,
            },
        };
        if rule.any { rule.tests.iter().any(fits) } else { rule.tests.iter().all(fits) }
    }

    /// Returns true if a rule only tests attributes that are built in or written in the file.
    fn is_fixed(&self, rule: &Rule) -> bool {
        rule.tests.iter().all(|test| match test {
            Test::Rule(inner) => self.is_fixed(inner),
            Test::Date(_) => false,
            Test::Defined(name, _) | Test::Compare { attribute: name, .. } => {
                (0..self.nodes.len()).any(|node| self.attribute(node, name).is_some())
            }
        })
    }

    /// Every wish of locations for an item: node, score, position of the constraint. `promoted`: those for that role.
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
                        for node in (0..self.nodes.len()).filter(|node| self.holds(rule, *node)) {
                            let score = match &rule.worth {
                                Worth::Score(score) => *score,
                                Worth::Attribute(name) => match self.attribute(node, name) {
                                    Some(text) => self.model.properties.health.score(&text),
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

    /// What locations say of an item, by node.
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

impl Model {
    /// Returns the indices of the `nodes` that a location bans whatever happens at run time, and whether it has further bans that
    /// depend on the date or on attributes that agents set.
    pub fn fixed_bans(&self, location: &Location, nodes: Vec<String>) -> (Vec<usize>, bool) {
        let cluster = Cluster::new(self, nodes);
        let (mut banned, mut has_more) = (Vec::new(), false);
        for wish in &location.wishes {
            match wish {
                Wish::Node(Score::NEVER, name) => banned.extend(cluster.node(&name.text)),
                Wish::Node(..) => {}
                Wish::Rule(rule) if rule.worth == Worth::Score(Score::NEVER) && cluster.is_fixed(rule) => {
                    banned.extend((0..cluster.nodes.len()).filter(|node| cluster.holds(rule, *node)));
                }
                Wish::Rule(rule) => has_more |= !matches!(rule.worth, Worth::Score(score) if score != Score::NEVER),
            }
        }
        (banned, has_more)
    }
}

/// Compares as text, ignoring case, unless `numbers` is given and both values are numbers.
fn compared(have: &str, how: Comparison, want: &str, numbers: Option<Numbers>) -> bool {
    let order = numbers.and_then(|numbers| numbers.compare(have, want));
    let order = order.unwrap_or_else(|| have.to_ascii_lowercase().cmp(&want.to_ascii_lowercase()));
    match how {
        Comparison::Equal => order.is_eq(),
        Comparison::Other => order.is_ne(),
        Comparison::Less => order.is_lt(),
        Comparison::AtMost => order.is_le(),
        Comparison::More => order.is_gt(),
        Comparison::AtLeast => order.is_ge(),
    }
}
