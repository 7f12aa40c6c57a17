//! Translates location, colocation, order and ticket constraints, and their resource sets.

use super::XmlTranslator;
use super::input::XmlElement;
use super::output::{token, with_suffix};
use alloc::vec::Vec;
use alloc::{format, vec};
use hearth_model::{Name, Score, parse_boolean};

/// A `<resource_set>` with at least one member.
struct ResourceSet<'a> {
    source: XmlElement<'a>,
    members: Vec<Name>,
    sequential: bool,
    require_all: bool,
}

impl<'a> XmlTranslator<'a> {
    pub(super) fn translate_constraint(&mut self, tag: XmlElement<'a>) {
        let Some(id) = self.input.name_token(tag, "id") else { return };
        let (keyword, body) = match tag.tag_name().name() {
            "rsc_location" => ("location", self.location_tokens(tag)),
            "rsc_colocation" => ("colocation", self.colocation_tokens(tag)),
            "rsc_order" => ("order", self.order_tokens(tag)),
            _ => ("rsc_ticket", self.ticket_tokens(tag)),
        };
        match body {
            Some(body) => self.emit_definition(tag, [token(keyword, tag), id].into_iter().chain(body).collect()),
            None => self.input.reject_element(tag, "is incomplete, or a part of it is left out"),
        }
    }

    fn location_tokens(&mut self, tag: XmlElement<'a>) -> Option<Vec<Name>> {
        let (mut tokens, mut role, mut score) = (Vec::new(), self.input.option(tag, "role"), None);
        if tag.has_attribute("rsc") {
            tokens.push(self.input.name_token(tag, "rsc")?);
        } else if let Some(pattern) = self.input.token(tag, "rsc-pattern") {
            tokens.push(Name { text: format!("/{}/", pattern.text), range: pattern.range });
        } else {
            let sets = self.resource_sets(tag)?;
            role = self.common_option(&sets, "role").or(role);
            score = self.common_option(&sets, "score").and_then(|_| self.input.token(sets[0].source, "score"));
            tokens.push(token("{", tag));
            tokens.extend(sets.into_iter().flat_map(|set| set.members));
            tokens.push(token("}", tag));
        }

        let has_ignored_role =
            !tag.has_attribute("node") && role.take().is_some_and(|role| role.text != "role=Started");
        if has_ignored_role {
            self.output.push_comment(
                "Pacemaker ignores the role of a location that has rules: only a rule's own role counts.",
            );
        }
        tokens.extend(role.into_iter().chain(self.input.option(tag, "resource-discovery")));

        if tag.has_attribute("node") {
            let constraint_score = self.input.token(tag, "score");
            let score = score.or(constraint_score).or_else(|| self.input.required_token(tag, "score"))?;
            tokens.extend([with_suffix(score, ":"), self.input.required_token(tag, "node")?]);
            return Some(tokens);
        }

        let rules = self.input.children(tag, &["rule"]);
        for rule in &rules {
            tokens.extend(self.rule_tokens(*rule, Some("0"))?);
        }
        (!rules.is_empty()).then_some(tokens)
    }

    fn colocation_tokens(&mut self, tag: XmlElement<'a>) -> Option<Vec<Name>> {
        let mut score = self.input.token(tag, "score").unwrap_or_else(|| token("0", tag));
        let members = if tag.has_attribute("rsc") {
            vec![self.member_token(tag, "rsc", "rsc-role")?, self.member_token(tag, "with-rsc", "with-rsc-role")?]
        } else {
            let mut sets = self.resource_sets(tag)?;
            score = self.effective_option(&sets, "score", score);
            let is_single = sets.len() == 1;
            for set in &mut sets {
                // With `listed`, each member follows the next one instead of the previous one.
                let is_reversed = set.source.attribute("ordering") == Some("listed")
                    && set.sequential
                    && set.members.len() > 1
                    && Score::parse(&score.text) > Some(Score::default());
                if is_single || !is_reversed {
                    self.input.mark_used(set.source, &["ordering"]);
                }
                if is_single && is_reversed {
                    set.members.reverse();
                }
            }
            self.set_tokens(sets, "role")
        };

        let mut tokens: Vec<Name> = [with_suffix(score, ":")].into_iter().chain(members).collect();
        tokens.extend(["node-attribute", "influence"].into_iter().filter_map(|key| self.input.option(tag, key)));
        Some(tokens)
    }

    fn order_tokens(&mut self, tag: XmlElement<'a>) -> Option<Vec<Name>> {
        let score = self.input.token(tag, "score");
        let mut kind = self.input.token(tag, "kind").or(score).unwrap_or_else(|| token("Mandatory", tag));
        let members = if tag.has_attribute("first") {
            let pair =
                [self.member_token(tag, "first", "first-action")?, self.member_token(tag, "then", "then-action")?];
            pair.into_iter().chain(self.input.option(tag, "require-all")).collect()
        } else {
            let sets = self.resource_sets(tag)?;
            kind = self.effective_option(&sets, "kind", kind);
            // Pacemaker ignores the following attributes in an order constraint with resource sets, so they are not
            // reported.
            self.input.mark_used(tag, &["require-all"]);
            sets.iter().for_each(|set| self.input.mark_used(set.source, &["score", "ordering", "role"]));
            self.set_tokens(sets, "action")
        };

        let symmetrical = self.input.option(tag, "symmetrical");
        Some([with_suffix(kind, ":")].into_iter().chain(members).chain(symmetrical).collect())
    }

    fn ticket_tokens(&mut self, tag: XmlElement<'a>) -> Option<Vec<Name>> {
        let mut tokens = vec![with_suffix(self.input.name_token(tag, "ticket")?, ":")];
        if tag.has_attribute("rsc") {
            tokens.push(self.member_token(tag, "rsc", "rsc-role")?);
        } else {
            let sets = self.resource_sets(tag)?;
            tokens.extend(sets.into_iter().flat_map(|set| self.set_members(set, "role")));
        }
        tokens.extend(self.input.option(tag, "loss-policy"));
        Some(tokens)
    }

    /// Returns `RESOURCE[:ROLE]` or `RESOURCE[:ACTION]`, from two attributes.
    fn member_token(&mut self, tag: XmlElement<'a>, resource: &str, qualifier: &str) -> Option<Name> {
        let suffix = self.input.value(tag, qualifier).map(|text| format!(":{text}")).unwrap_or_default();
        Some(with_suffix(self.input.name_token(tag, resource)?, &suffix))
    }

    /// Returns the sets of a constraint, or `None` if it has none or one of them is invalid.
    fn resource_sets(&mut self, constraint: XmlElement<'a>) -> Option<Vec<ResourceSet<'a>>> {
        let mut sets = Vec::new();
        for tag in self.input.children(constraint, &["resource_set"]) {
            let source = self.input.resolve_id_ref(tag)?;
            let members = self.input.children(source, &["resource_ref"]);
            let members: Vec<Name> =
                members.into_iter().map(|reference| self.input.name_token(reference, "id")).collect::<Option<_>>()?;

            let mut flag = |key| self.input.value(source, key).map_or(Some(true), parse_boolean);
            let (sequential, require_all) = (flag("sequential")?, flag("require-all")?);
            if members.is_empty() {
                return None;
            }
            sets.push(ResourceSet { source, members, sequential, require_all });
        }
        (!sets.is_empty()).then_some(sets)
    }

    /// Returns the option `key` if all resource sets have the same value for it. Otherwise the attribute is left
    /// unused, so that it is reported as omitted.
    fn common_option(&mut self, sets: &[ResourceSet<'a>], key: &str) -> Option<Name> {
        let is_common = sets.iter().all(|set| set.source.attribute(key) == sets[0].source.attribute(key));
        sets.iter().filter(|_| is_common).filter_map(|set| self.input.option(set.source, key)).last()
    }

    /// Returns the effective score or kind of a constraint. If the constraint has a single resource set, that set's
    /// value overrides the constraint's. With several sets, crm syntax cannot express an override, so a differing value
    /// is left unused and reported as omitted.
    fn effective_option(&mut self, sets: &[ResourceSet<'a>], key: &str, constraint_value: Name) -> Name {
        if let [set] = sets {
            return self.input.token(set.source, key).unwrap_or(constraint_value);
        }
        for set in sets.iter().filter(|set| set.source.attribute(key) == Some(&constraint_value.text)) {
            self.input.mark_used(set.source, &[key]);
        }
        constraint_value
    }

    fn set_members(&mut self, set: ResourceSet<'a>, qualifier: &str) -> Vec<Name> {
        let qualified = |member| match self.input.value(set.source, qualifier) {
            Some(text) => with_suffix(member, &format!(":{text}")),
            None => member,
        };
        set.members.into_iter().map(qualified).collect()
    }

    /// Returns the tokens of all resource sets of a constraint. A sequential set is written without brackets, except in
    /// two cases: if it would merge with the previous set, or if the constraint would be parsed as a plain pair. The
    /// latter matters because a colocation pair has the opposite direction to a set.
    fn set_tokens(&mut self, sets: Vec<ResourceSet<'a>>, qualifier: &str) -> Vec<Name> {
        let mut tokens = Vec::new();
        let mut may_be_bare = sets.len() > 1 || sets[0].members.len() > 2;
        for set in sets {
            let (source, sequential, require_all) = (set.source, set.sequential, set.require_all);
            let members = self.set_members(set, qualifier);
            let is_bare = may_be_bare && sequential && require_all;
            may_be_bare = !is_bare;
            if is_bare {
                tokens.extend(members);
                continue;
            }

            let (open, close) = if require_all { ("(", ")") } else { ("[", "]") };
            tokens.push(token(open, source));
            tokens.extend(members);
            tokens.extend(sequential.then(|| token("sequential=true", source)));
            tokens.push(token(close, source));
        }
        tokens
    }
}
