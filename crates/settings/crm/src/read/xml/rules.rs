//! Translates rules and their expressions. A rule is translated completely or not at all, because without one of its
//! expressions it would match different nodes.

use super::XmlTranslator;
use super::input::XmlElement;
use super::output::{token, with_suffix};
use crate::read::rule::MAX_RULE_DEPTH;
use alloc::vec::Vec;
use alloc::{format, vec};
use hearth_model::Name;

impl<'a> XmlTranslator<'a> {
    /// Returns `rule [role=ROLE] [SCORE:] EXPRESSIONS`. `default_score` applies if the rule has no score of its own.
    pub(super) fn rule_tokens(&mut self, tag: XmlElement<'a>, default_score: Option<&str>) -> Option<Vec<Name>> {
        let tag = self.input.resolve_id_ref(tag)?;
        let mut tokens = vec![token("rule", tag)];
        tokens.extend(self.input.option(tag, "role"));
        let score = self.input.token(tag, "score").or_else(|| self.input.token(tag, "score-attribute"));
        let score = score.or(default_score.map(|score| token(score, tag)));
        tokens.extend(score.map(|score| with_suffix(score, ":")));
        tokens.extend(self.expression_tokens(tag, 0)?);
        Some(tokens)
    }

    fn expression_tokens(&mut self, rule: XmlElement<'a>, depth: usize) -> Option<Vec<Name>> {
        self.input.mark_used(rule, &["boolean-op"]);
        let children = self.input.children(rule, &["expression", "date_expression", "rule"]);
        let is_known = |tag: &XmlElement<'a>| {
            children.binary_search_by_key(&tag.range().start, |child| child.range().start).is_ok()
        };

        let reason = match rule.children().find(|child| child.is_element() && !is_known(child)) {
            Some(other) => Some(format!("contains `<{}>`, which Hearth does not support", other.tag_name().name())),
            None if children.is_empty() => Some("has no expression".into()),
            None if depth > MAX_RULE_DEPTH => Some("is nested too deeply".into()),
            None => None,
        };
        if let Some(reason) = reason {
            self.input.reject_element(rule, &reason);
            return None;
        }

        let mut tokens = Vec::new();
        for child in children {
            if !tokens.is_empty() {
                tokens.push(self.input.token(rule, "boolean-op").unwrap_or_else(|| token("and", rule)));
            }
            let translated = match child.tag_name().name() {
                "expression" => self.attribute_expression(child),
                "date_expression" => self.date_expression(child),
                _ => self.nested_rule(child, depth + 1),
            };
            let Some(translated) = translated else {
                self.input.reject_element(rule, "contains an expression that is left out");
                return None;
            };
            tokens.extend(translated);
        }
        Some(tokens)
    }

    fn nested_rule(&mut self, tag: XmlElement<'a>, depth: usize) -> Option<Vec<Name>> {
        let tag = self.input.resolve_id_ref(tag)?;
        // Only the outermost rule has a score and a role.
        self.input.mark_used(tag, &["score", "score-attribute", "role"]);
        let inner = self.expression_tokens(tag, depth)?;
        Some([token("(", tag)].into_iter().chain(inner).chain([token(")", tag)]).collect())
    }

    fn attribute_expression(&mut self, tag: XmlElement<'a>) -> Option<Vec<Name>> {
        let mut attribute = self.input.required_token(tag, "attribute")?;
        let mut operation = self.input.required_token(tag, "operation")?;
        if matches!(&*operation.text, "defined" | "not_defined") {
            self.input.mark_used(tag, &["value", "type", "value-source"]);
            return Some(vec![operation, attribute]);
        }

        let mut value = self.input.required_token(tag, "value")?;
        match self.input.value(tag, "value-source").filter(|source| *source != "literal") {
            Some(source) => value.text = format!("{source}{{{}}}", value.text),
            // Hearth has no node ids, so the expression names the node instead.
            None if attribute.text == "#id" && matches!(&*operation.text, "eq" | "ne") => {
                let node = tag.attribute("value").and_then(|id| self.input.find_by_id("node", id));
                if let Some(name) = node.and_then(|node| node.attribute("uname")) {
                    (attribute.text, value.text) = ("#uname".into(), name.into());
                }
            }
            None => {}
        }

        if let Some(kind) = self.input.value(tag, "type") {
            operation.text = format!("{kind}:{}", operation.text);
        }
        Some(vec![attribute, operation, value])
    }

    fn date_expression(&mut self, tag: XmlElement<'a>) -> Option<Vec<Name>> {
        let operation = self.input.token(tag, "operation").unwrap_or_else(|| token("in_range", tag));
        let mut tokens = vec![token("date", tag), operation];
        tokens.extend(["start", "end"].into_iter().filter_map(|key| self.input.option(tag, key)));
        for part in self.input.children(tag, &["date_spec", "duration"]) {
            tokens.extend(self.input.options(part, &[]));
        }
        Some(tokens)
    }
}
