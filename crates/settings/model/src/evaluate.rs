//! Evaluates the rules of location constraints, and the values of node attributes.

use crate::compare::NumberFormat;
use crate::model::{
    Comparison, Constraint, Location, LocationPreference, MetaAttributes, Model, Operation, Rule, RuleExpression,
    RuleScore,
};
use crate::score::Score;
use alloc::vec::Vec;

/// Parses a boolean in any spelling that Pacemaker accepts.
pub fn parse_boolean(text: &str) -> Option<bool> {
    let is_one_of = |spellings: [&str; 5]| spellings.iter().any(|spelling| spelling.eq_ignore_ascii_case(text));
    if is_one_of(["true", "on", "yes", "y", "1"]) {
        return Some(true);
    }
    is_one_of(["false", "off", "no", "n", "0"]).then_some(false)
}

/// Returns true if `text` is one of Pacemaker's spellings of the boolean true.
pub fn is_true(text: &str) -> bool {
    parse_boolean(text) == Some(true)
}

/// Returns the value of a built-in node attribute (`#uname` or `#kind`), or `None` for any other name.
pub fn built_in_attribute<'a>(node: &'a str, name: &str) -> Option<&'a str> {
    match name {
        "#uname" => Some(node),
        "#kind" => Some("cluster"),
        _ => None,
    }
}

impl crate::Model {
    /// Returns the resources whose location constraints give `node` the score `-inf` by its name.
    pub fn resources_banned_from(&self, node: &str) -> alloc::collections::BTreeSet<&str> {
        let is_ban = |preference: &crate::LocationPreference| matches!(preference, crate::LocationPreference::Node(score, name) if *score == crate::Score::NEVER && name.text.eq_ignore_ascii_case(node));
        let banned = self.constraints.iter().flat_map(|constraint| match constraint {
            crate::Constraint::Location(location)
                if location.role.is_none() && location.preferences.iter().any(is_ban) =>
            {
                &location.resources[..]
            }
            _ => &[],
        });
        banned.map(|name| name.text.as_str()).collect()
    }

    /// Returns true if a rule uses an attribute that only an agent can set, because no `node` line does.
    pub fn needs_reported_attribute(&self, rule: &Rule) -> bool {
        let is_reported = |name: &str| {
            let mut configured = self.nodes.iter().flat_map(|node| &node.attributes);
            (!name.starts_with('#') || name.starts_with("#health")) && !configured.any(|(key, _)| key == name)
        };
        let tests_reported = |test: &RuleExpression| match test {
            RuleExpression::Defined(attribute, _) | RuleExpression::Compare { attribute, .. } => is_reported(attribute),
            RuleExpression::Rule(inner) => self.needs_reported_attribute(inner),
            RuleExpression::Date(_) => false,
        };
        matches!(&rule.score, crate::RuleScore::Attribute(name) if is_reported(name))
            || rule.tests.iter().any(tests_reported)
    }
}

impl Rule {
    /// Returns true if the rule holds for a node with these attributes. An unresolved date expression never holds.
    pub fn holds<'a>(&self, attribute: &impl Fn(&str) -> Option<&'a str>) -> bool {
        let passes = |test: &RuleExpression| match test {
            RuleExpression::Rule(inner) => inner.holds(attribute),
            RuleExpression::Date(_) => false,
            RuleExpression::Defined(name, wanted) => attribute(name).is_some() == *wanted,
            RuleExpression::Compare { attribute: name, comparison, value, as_text, numbers } => match attribute(name) {
                Some(actual) => compare_values(actual, *comparison, value, (!as_text).then_some(*numbers)),
                None => *comparison == Comparison::NotEqual,
            },
        };
        if self.any { self.tests.iter().any(passes) } else { self.tests.iter().all(passes) }
    }

    /// Returns true if the rule tests nothing but attributes for which `is_known` holds.
    fn uses_only_attributes(&self, is_known: &impl Fn(&str) -> bool) -> bool {
        self.tests.iter().all(|test| match test {
            RuleExpression::Rule(inner) => inner.uses_only_attributes(is_known),
            RuleExpression::Date(_) => false,
            RuleExpression::Defined(name, _) | RuleExpression::Compare { attribute: name, .. } => is_known(name),
        })
    }
}

impl Model {
    /// Returns an attribute of a node that is built in or written in the file.
    pub fn fixed_attribute<'a>(&'a self, node: &'a str, name: &str) -> Option<&'a str> {
        built_in_attribute(node, name).or_else(|| {
            let definition = self.nodes.iter().rfind(|definition| definition.name.text.eq_ignore_ascii_case(node))?;
            definition.attributes.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
        })
    }

    /// Returns the indices of the `nodes` that a location constraint always bans, and whether it has further bans that
    /// depend on the date or on attributes that agents set.
    pub fn fixed_bans(&self, location: &Location, nodes: &[&str]) -> (Vec<usize>, bool) {
        let is_fixed = |name: &str| nodes.iter().any(|node| self.fixed_attribute(node, name).is_some());
        let (mut banned, mut has_dynamic_bans) = (Vec::new(), false);

        for preference in &location.preferences {
            match preference {
                LocationPreference::Node(Score::NEVER, name) => {
                    banned.extend(nodes.iter().position(|node| node.eq_ignore_ascii_case(&name.text)));
                }
                LocationPreference::Node(..) => {}
                LocationPreference::Rule(rule)
                    if rule.score == RuleScore::Score(Score::NEVER) && rule.uses_only_attributes(&is_fixed) =>
                {
                    let matches = |index: &usize| rule.holds(&|name| self.fixed_attribute(nodes[*index], name));
                    banned.extend((0..nodes.len()).filter(matches));
                }
                LocationPreference::Rule(rule) => {
                    has_dynamic_bans |= !matches!(rule.score, RuleScore::Score(score) if score != Score::NEVER)
                }
            }
        }

        (banned, has_dynamic_bans)
    }
}

/// Compares as text, ignoring case, unless `numbers` is given and both values are numbers.
fn compare_values(actual: &str, comparison: Comparison, expected: &str, numbers: Option<NumberFormat>) -> bool {
    let order = numbers.and_then(|numbers| numbers.compare(actual, expected));
    let order = order.unwrap_or_else(|| actual.to_ascii_lowercase().cmp(&expected.to_ascii_lowercase()));
    match comparison {
        Comparison::Equal => order.is_eq(),
        Comparison::NotEqual => order.is_ne(),
        Comparison::Less => order.is_lt(),
        Comparison::AtMost => order.is_le(),
        Comparison::Greater => order.is_gt(),
        Comparison::AtLeast => order.is_ge(),
    }
}

impl Model {
    /// Evaluates every date expression at `now` (seconds since 1970), and recomputes the defaults. `utc_offset` is that
    /// of local time, in seconds. Until this is called, no date expression holds.
    pub fn resolve_date_rules(&mut self, now: i64, utc_offset: i64) {
        for constraint in &mut self.constraints {
            let Constraint::Location(location) = constraint else { continue };
            for preference in &mut location.preferences {
                if let LocationPreference::Rule(rule) = preference {
                    resolve_date_expressions(rule, now, utc_offset);
                }
            }
        }

        if self.sets.is_empty() {
            return;
        }
        (self.defaults, self.operations) = (MetaAttributes::default(), Operation::default());
        // Earlier sets take precedence.
        for set in &mut self.sets {
            if let Some(rule) = &mut set.rule {
                resolve_date_expressions(rule, now, utc_offset);
            }
            if set.rule.as_ref().is_none_or(|rule| rule.holds(&|_| None)) {
                self.defaults = self.defaults.with_fallback(&set.meta);
                let (merged, fallback) = (&mut self.operations, &set.operation);
                merged.timeout = merged.timeout.or(fallback.timeout);
                merged.on_fail = merged.on_fail.or(fallback.on_fail);
            }
        }
    }
}

/// Replaces each date expression with its result, which is encoded as an empty rule: an empty "and" is true, and an
/// empty "or" is false.
fn resolve_date_expressions(rule: &mut Rule, now: i64, utc_offset: i64) {
    for test in &mut rule.tests {
        match test {
            RuleExpression::Date(when) => {
                let any = !when.holds(now, utc_offset);
                *test = RuleExpression::Rule(Rule {
                    role: None,
                    score: RuleScore::Score(Score::default()),
                    any,
                    tests: Vec::new(),
                });
            }
            RuleExpression::Rule(inner) => resolve_date_expressions(inner, now, utc_offset),
            _ => {}
        }
    }
}
