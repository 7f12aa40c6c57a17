//! Evaluates the rules of locations, and the values of node attributes.

use crate::compare::Numbers;
use crate::model::{Comparison, Location, Model, Rule, Test, Wish, Worth};
use crate::score::Score;
use alloc::vec::Vec;

/// Parses a boolean in any spelling that Pacemaker accepts.
pub fn boolean(text: &str) -> Option<bool> {
    let is_one_of = |words: [&str; 5]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
    if is_one_of(["true", "on", "yes", "y", "1"]) {
        return Some(true);
    }
    is_one_of(["false", "off", "no", "n", "0"]).then_some(false)
}

/// Returns true if a value is a boolean and means yes.
pub fn is_true(text: &str) -> bool {
    boolean(text) == Some(true)
}

/// Returns the value of an attribute that every node has.
pub fn built_in_attribute<'a>(node: &'a str, name: &str) -> Option<&'a str> {
    match name {
        "#uname" => Some(node),
        "#kind" => Some("cluster"),
        _ => None,
    }
}

impl Rule {
    /// Returns true if the rule holds for a node with these attributes. A test of the date never holds.
    pub fn holds<'a>(&self, attribute: &impl Fn(&str) -> Option<&'a str>) -> bool {
        let passes = |test: &Test| match test {
            Test::Rule(inner) => inner.holds(attribute),
            Test::Date(_) => false,
            Test::Defined(name, wanted) => attribute(name).is_some() == *wanted,
            Test::Compare { attribute: name, how, value, as_text, numbers } => match attribute(name) {
                Some(have) => compare(have, *how, value, (!as_text).then_some(*numbers)),
                None => *how == Comparison::Other,
            },
        };
        if self.any { self.tests.iter().any(passes) } else { self.tests.iter().all(passes) }
    }

    /// Returns true if the rule tests nothing but attributes for which `is_known` holds.
    fn tests_only(&self, is_known: &impl Fn(&str) -> bool) -> bool {
        self.tests.iter().all(|test| match test {
            Test::Rule(inner) => inner.tests_only(is_known),
            Test::Date(_) => false,
            Test::Defined(name, _) | Test::Compare { attribute: name, .. } => is_known(name),
        })
    }
}

impl Model {
    /// Returns an attribute of a node that is built in or written in the file.
    pub fn fixed_attribute<'a>(&'a self, node: &'a str, name: &str) -> Option<&'a str> {
        built_in_attribute(node, name).or_else(|| {
            let definition = self.nodes.iter().rfind(|it| it.name.text.eq_ignore_ascii_case(node))?;
            definition.attributes.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
        })
    }

    /// Returns the indices of the `nodes` that a location bans whatever happens at run time, and whether it has further bans that
    /// depend on the date or on attributes that agents set.
    pub fn fixed_bans(&self, location: &Location, nodes: &[&str]) -> (Vec<usize>, bool) {
        let is_fixed = |name: &str| nodes.iter().any(|node| self.fixed_attribute(node, name).is_some());
        let (mut banned, mut has_more) = (Vec::new(), false);
        for wish in &location.wishes {
            match wish {
                Wish::Node(Score::NEVER, name) => {
                    banned.extend(nodes.iter().position(|node| node.eq_ignore_ascii_case(&name.text)));
                }
                Wish::Node(..) => {}
                Wish::Rule(rule) if rule.worth == Worth::Score(Score::NEVER) && rule.tests_only(&is_fixed) => {
                    let matches = |at: &usize| rule.holds(&|name| self.fixed_attribute(nodes[*at], name));
                    banned.extend((0..nodes.len()).filter(matches));
                }
                Wish::Rule(rule) => has_more |= !matches!(rule.worth, Worth::Score(score) if score != Score::NEVER),
            }
        }
        (banned, has_more)
    }
}

/// Compares as text, ignoring case, unless `numbers` is given and both values are numbers.
fn compare(have: &str, how: Comparison, want: &str, numbers: Option<Numbers>) -> bool {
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
