//! Attribute sets: `<instance_attributes>`, `<meta_attributes>`, `<utilization>` and `<cluster_property_set>`.

use super::XmlTranslator;
use super::input::XmlElement;
use super::output::token;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;
use hearth_model::{Name, Score};

/// The property set that takes precedence over all others.
const BOOTSTRAP_SET_ID: &str = "cib-bootstrap-options";

/// One attribute set in crm syntax.
pub(super) struct AttributeSet<'a> {
    pub(super) source: XmlElement<'a>,
    /// The tokens of the set's rule, starting with `rule`. Empty if the set always applies.
    pub(super) rule: Vec<Name>,
    /// The `NAME=VALUE` tokens; never empty.
    pub(super) pairs: Vec<Name>,
}

impl<'a> XmlTranslator<'a> {
    /// Resolves references, and sorts attribute sets by precedence. If two sets have equal scores, Pacemaker 2.1.5
    /// prefers the later one, but other versions prefer the earlier one. A set with a rule is therefore sorted first
    /// among equals. That way its rule is reported, instead of the set being dropped as overridden.
    fn sort_by_precedence(&mut self, sets: Vec<XmlElement<'a>>) -> Vec<XmlElement<'a>> {
        let mut ranked = Vec::new();
        for set in sets.into_iter().rev() {
            let Some(set) = self.input.resolve_id_ref(set) else { continue };
            match self.input.value(set, "score").map_or(Some(Score::default()), Score::parse) {
                Some(score) => ranked.push((set.attribute("id") != Some(BOOTSTRAP_SET_ID), Reverse(score), set)),
                None => self.input.reject_element(set, "has an invalid score"),
            }
        }

        let has_rule = |set: &XmlElement<'a>| set.children().any(|child| child.has_tag_name("rule"));
        ranked.sort_by_key(|(is_ordinary, score, set)| (*is_ordinary, *score, !has_rule(set)));
        ranked.into_iter().map(|(.., set)| set).collect()
    }

    /// Translates sets in order of precedence. Each inner list takes precedence over the lists after it.
    ///
    /// A pair is omitted if an earlier set always overrides it, so the result does not depend on which duplicate a reader
    /// prefers.
    pub(super) fn attribute_sets(&mut self, lists: Vec<Vec<XmlElement<'a>>>) -> Vec<AttributeSet<'a>> {
        let (mut translated, mut unconditional) = (Vec::new(), BTreeSet::new());
        for source in lists.into_iter().flat_map(|sets| self.sort_by_precedence(sets)).collect::<Vec<_>>() {
            let rule = match self.input.child(source, "rule").map(|rule| self.rule_tokens(rule, None)) {
                Some(Some(rule)) => rule,
                Some(None) => {
                    self.input.reject_element(source, "depends on a rule that is left out");
                    continue;
                }
                None => Vec::new(),
            };

            let (mut pairs, mut names) = (Vec::new(), BTreeSet::new());
            for tag in self.input.children(source, &["nvpair"]) {
                let Some((name, value)) = self.read_nvpair(tag) else { continue };
                if unconditional.contains(&name) || names.contains(&name) {
                    let set = self.input.value(source, "id").unwrap_or_default();
                    self.output.push_comment(&format!("`{name}` of the set `{set}` is overridden by another value."));
                } else {
                    pairs.push(token(format!("{name}={value}"), tag));
                    names.insert(name);
                }
            }

            if rule.is_empty() {
                unconditional.extend(names);
            }
            if !pairs.is_empty() {
                translated.push(AttributeSet { source, rule, pairs });
            }
        }
        translated
    }

    /// Returns the name and value of an `<nvpair>`. Returns `None` if the pair is invalid or keeps the default value.
    fn read_nvpair(&mut self, tag: XmlElement<'a>) -> Option<(String, &'a str)> {
        let target = self.input.resolve_id_ref(tag)?;
        let name = self.input.token(tag, "name").or_else(|| self.input.required_token(target, "name"))?.text;
        if name.is_empty() || name.contains('=') || name.starts_with('$') {
            self.input.reject_element(tag, "has a name that crm syntax cannot express");
            return None;
        }

        let value = self.input.value(tag, "value").or_else(|| self.input.value(target, "value"));
        let value = value.filter(|value| !value.eq_ignore_ascii_case("#default"));
        if value.is_none() {
            self.output.push_comment(&format!("`{name}` has no value of its own, so the default applies."));
        }
        Some((name, value?))
    }

    /// Translates the attribute sets of `owner` whose XML name is `element` into crm sections that begin with
    /// `keyword`.
    pub(super) fn sections_of(&mut self, owner: XmlElement<'a>, element: &str, keyword: &str) -> Vec<Name> {
        let sets = self.input.children(owner, &[element]);
        section_tokens(keyword, self.attribute_sets([sets].into()))
    }
}

/// Returns the tokens of attribute sets in crm syntax. Without rules, the sets are merged into one section that begins
/// with `keyword`. If any set has a rule, each set gets its own section with a score.
pub(super) fn section_tokens(keyword: &str, mut sets: Vec<AttributeSet<'_>>) -> Vec<Name> {
    let (mut tokens, count) = (Vec::new(), sets.len());
    let has_rules = sets.iter().any(|set| !set.rule.is_empty());
    if !has_rules {
        sets.sort_by_key(|set| set.source.range().start);
    }

    for (index, set) in sets.into_iter().enumerate() {
        if has_rules || index == 0 {
            tokens.push(token(keyword, set.source));
        }
        if has_rules && count > 1 {
            tokens.push(token(format!("{}:", count - index), set.source));
        }
        tokens.extend(set.rule.into_iter().chain(set.pairs));
    }
    tokens
}
