//! The XML form of a configuration, as `cibadmin -Q` and `pcs cluster cib` print it. What stands in its status is not read.

use super::constraint::{action, comparison, no_dates};
use super::crm::amounts;
use super::draft::{Draft, Element, as_promotable, score};
use super::settings;
use super::values::{Setting, boolean, role};
use crate::date;
use crate::model::{
    Agent, Constraint, Kind, Location, Meta, Name, Node, Operation, Order, Parts, Primitive, Rule, Set, Shell, Test,
    Together, Wish, Worth,
};
use crate::options::Context;
use crate::score::Score;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use roxmltree::{Document, Error, Node as Tag};

/// Rules in rules, at most.
const DEPTH: usize = 16;

/// Fills the draft from XML.
pub(super) fn read(draft: &mut Draft<'_>) {
    draft.keeps_order = true;
    let text = draft.text;
    let document = match Document::parse(text) {
        Ok(document) => document,
        Err(error) => {
            let place = error.pos();
            let line =
                text.split_inclusive('\n').take((place.row as usize).saturating_sub(1)).map(str::len).sum::<usize>();
            let column = text[line..].char_indices().nth((place.col as usize).saturating_sub(1));
            let at = column.map_or(text.len(), |(at, _)| line + at);
            let title = match error {
                Error::DtdDetected => "a DOCTYPE is not taken".to_string(),
                other => format!("this is no whole XML: {other}"),
            };
            return draft.report.error("bad-xml", &(at..at), title, "write it anew: cibadmin -Q > FILE");
        }
    };
    let root = document.root_element();
    let configuration = match root.tag_name().name() {
        "cib" => child(root, "configuration"),
        "configuration" => Some(root),
        _ => None,
    };
    let Some(configuration) = configuration else {
        let title = format!("`<{}>` holds no configuration of a cluster", root.tag_name().name());
        return draft.report.error("bad-xml", &root.range(), title, "write it with: cibadmin -Q > FILE");
    };
    for (section, kind) in
        [("crm_config", "property"), ("rsc_defaults", "rsc_defaults"), ("op_defaults", "op_defaults")]
    {
        let mut sets: Vec<Tag<'_, '_>> =
            child(configuration, section).into_iter().flat_map(|tag| elements(tag, "")).collect();
        let score = |set: &Tag<'_, '_>| set.attribute("score").and_then(Score::parse).unwrap_or_default();
        sets.sort_by_key(|set| core::cmp::Reverse(score(set)));
        let mut always = Vec::new();
        for set in sets {
            let mut options = pairs_of(set);
            options.reverse();
            match child(set, "rule") {
                // Of what is no rule for resources or their operations nothing is left.
                Some(tag) => {
                    if let Some(rule) = rule(draft, tag, 0) {
                        settings::defaults(draft, kind, Some(rule), &options);
                    }
                }
                None => {
                    settings::defaults(draft, kind, None, &options);
                    always.push(set);
                }
            }
        }
        let mut options: Vec<Setting<'_>> = always.into_iter().flat_map(|set| pairs_of(set)).collect();
        // What stands first counts.
        options.reverse();
        options.iter().for_each(|option| settings::apply(draft, kind, option));
    }
    for tag in child(configuration, "nodes").into_iter().flat_map(|tag| elements(tag, "node")) {
        let attributes = pairs(tag, "instance_attributes");
        let options = elements(tag, "utilization").flat_map(pairs_of).collect();
        let room = amounts(draft, options);
        settings::add_node(draft, Node { name: name(tag, "uname"), attributes, room });
    }
    let resources = child(configuration, "resources");
    let templates = resources.into_iter().flat_map(|tag| elements(tag, "template"));
    let templates: BTreeMap<String, Tag<'_, '_>> =
        templates.map(|tag| (attribute(tag, "id").to_string(), tag)).collect();
    for tag in resources.into_iter().flat_map(|tag| elements(tag, "")) {
        resource(draft, tag, &templates);
    }
    for tag in child(configuration, "tags").into_iter().flat_map(|tag| elements(tag, "tag")) {
        let members = elements(tag, "obj_ref").map(|member| name(member, "id")).collect();
        draft.tags.insert(attribute(tag, "id").to_string(), members);
    }
    for tag in child(configuration, "constraints").into_iter().flat_map(|tag| elements(tag, "")) {
        constraint(draft, tag);
    }
}

fn child<'a, 'i>(tag: Tag<'a, 'i>, name: &str) -> Option<Tag<'a, 'i>> {
    tag.children().find(|child| child.has_tag_name(name))
}

/// Elements of that name in an element; all without one.
fn elements<'a, 'i>(tag: Tag<'a, 'i>, name: &'static str) -> impl Iterator<Item = Tag<'a, 'i>> {
    tag.children().filter(move |child| child.is_element() && (name.is_empty() || child.has_tag_name(name)))
}

fn attribute<'a>(tag: Tag<'a, '_>, name: &str) -> &'a str {
    tag.attribute(name).unwrap_or("")
}

fn name(tag: Tag<'_, '_>, key: &str) -> Name {
    let at = tag.attribute_node(key).map_or(tag.range(), |attribute| attribute.range_value());
    Name { text: attribute(tag, key).to_string(), at }
}

fn pairs_of<'a>(set: Tag<'a, '_>) -> Vec<Setting<'a>> {
    let found = elements(set, "nvpair").filter(|pair| pair.has_attribute("name"));
    found
        .map(|pair| Setting { name: attribute(pair, "name"), value: attribute(pair, "value"), at: pair.range() })
        .collect()
}

/// NAME=VALUE of all sets of that name; what stands first counts.
fn pairs(tag: Tag<'_, '_>, set: &'static str) -> Vec<(String, String)> {
    let all = elements(tag, set).flat_map(pairs_of);
    all.map(|option| (option.name.to_string(), option.value.to_string())).collect()
}

fn meta(draft: &mut Draft<'_>, tag: Tag<'_, '_>, is_clone: bool) -> Meta {
    let mut found = Meta::default();
    let is_meta = |set: &Tag<'_, '_>| {
        set.has_tag_name("meta_attributes") || (is_clone && set.has_tag_name("instance_attributes"))
    };
    let mut options: Vec<Setting<'_>> = elements(tag, "").filter(is_meta).flat_map(pairs_of).collect();
    options.reverse();
    options.iter().for_each(|option| option.meta(Context::Clone, &mut found, &mut draft.report));
    found
}

fn resource(draft: &mut Draft<'_>, tag: Tag<'_, '_>, templates: &BTreeMap<String, Tag<'_, '_>>) {
    let id = name(tag, "id");
    match tag.tag_name().name() {
        "primitive" => {
            let primitive = primitive(draft, tag, templates);
            draft.element(Element::Primitive(primitive));
        }
        "group" => {
            let mut members = Vec::new();
            for member in elements(tag, "primitive") {
                members.push(name(member, "id"));
                let primitive = primitive(draft, member, templates);
                draft.element(Element::Primitive(primitive));
            }
            let meta = meta(draft, tag, false);
            draft.element(Element::Group(Shell { id, meta }, members));
        }
        kind @ ("clone" | "master") => {
            let inner = elements(tag, "").find(|inner| inner.has_tag_name("primitive") || inner.has_tag_name("group"));
            let Some(inner) = inner else {
                let title = format!("the clone `{}` is empty", id.text);
                return draft.report.error("empty-group", &id.at, title, "remove it");
            };
            resource(draft, inner, templates);
            let mut meta = meta(draft, tag, true);
            if kind == "master" {
                meta = as_promotable(meta);
            }
            draft.element(Element::Clone(Shell { id, meta }, name(inner, "id"), kind == "master"));
        }
        "template" => {}
        kind => {
            let help = "run the container by a resource of its own, or by a systemd unit";
            draft.report.unsupported("not-here", &tag.range(), format!("`{kind}` is not in Hearth"), help);
            let inner = elements(tag, "primitive").map(|inner| attribute(inner, "id").to_string());
            draft.refused.extend(core::iter::once(id.text).chain(inner));
        }
    }
}

fn primitive(draft: &mut Draft<'_>, tag: Tag<'_, '_>, templates: &BTreeMap<String, Tag<'_, '_>>) -> Primitive {
    if let Some(template) = tag.attribute("template") {
        draft.made_from(template, &name(tag, "id"));
    }
    let template = tag.attribute("template").and_then(|name| templates.get(name)).copied();
    let mut found = Primitive { id: name(tag, "id"), ..Primitive::default() };
    for tag in [Some(tag), template].into_iter().flatten() {
        if found.agent.name.is_empty() {
            let part = |name| attribute(tag, name).to_string();
            found.agent = Agent { class: part("class"), provider: part("provider"), name: part("type") };
        }
        let known = found.params.len();
        for pair in pairs(tag, "instance_attributes") {
            if !found.params[..known].iter().any(|(name, _)| *name == pair.0) {
                found.params.push(pair);
            }
        }
        found.meta = found.meta.over(&meta(draft, tag, false));
        let needs = elements(tag, "utilization").flat_map(pairs_of).collect();
        for need in amounts(draft, needs) {
            if !found.needs.iter().any(|(name, _)| *name == need.0) {
                found.needs.push(need);
            }
        }
        for op in elements(tag, "operations").flat_map(|tag| elements(tag, "op")) {
            let mut operation = Operation { action: attribute(op, "name").to_string(), ..Operation::default() };
            for attribute in op.attributes().filter(|attribute| !matches!(attribute.name(), "id" | "name")) {
                let option = Setting { name: attribute.name(), value: attribute.value(), at: attribute.range() };
                option.operation(Context::Operation, &mut operation, &mut draft.report);
            }
            found.operations.push(operation);
        }
    }
    found
}

fn constraint(draft: &mut Draft<'_>, tag: Tag<'_, '_>) {
    let id = name(tag, "id");
    match tag.tag_name().name() {
        "rsc_location" => location(draft, tag, id),
        "rsc_colocation" => {
            let text = tag.attribute("score").unwrap_or("INFINITY");
            let Some(score) = score(text, &id.at, &mut draft.report) else { return };
            let parts = parts(tag, ["rsc", "rsc-role"], ["with-rsc", "with-rsc-role"], "role", role);
            draft.constraint(&id, Constraint::Together(Together { id: id.clone(), score, parts }), None);
        }
        "rsc_order" => {
            let kind = match (tag.attribute("kind"), tag.attribute("score")) {
                (Some("Optional"), _) | (None, Some("0")) => Kind::Optional,
                (Some("Serialize"), _) => Kind::Serialize,
                _ => Kind::Mandatory,
            };
            let and_back = tag.attribute("symmetrical").and_then(boolean).unwrap_or(true);
            let parts = parts(tag, ["first", "first-action"], ["then", "then-action"], "action", action);
            draft.constraint(&id, Constraint::Order(Order { id: id.clone(), kind, and_back, parts }), None);
        }
        "rsc_ticket" => {
            let mut of = members(tag);
            of.extend(tag.attribute("rsc").map(|_| name(tag, "rsc")));
            let title = "tickets are not in Hearth: it runs one cluster, not several sites";
            draft.report.unsupported("not-here", &tag.range(), title, "remove it; `hearth standby` moves a site");
            draft.constraint(&id, Constraint::Ticket(id.clone(), of), None);
        }
        kind => draft.report.unsupported("not-here", &tag.range(), format!("`{kind}` is not in Hearth"), "remove it"),
    }
}

/// Resources of all sets in a constraint.
fn members(tag: Tag<'_, '_>) -> Vec<Name> {
    let sets = elements(tag, "resource_set").flat_map(|set| elements(set, "resource_ref"));
    sets.map(|member| name(member, "id")).collect()
}

fn parts<Q>(
    tag: Tag<'_, '_>,
    first: [&'static str; 2],
    second: [&'static str; 2],
    what: &'static str,
    read: fn(&str) -> Option<Q>,
) -> Parts<Q> {
    let of = |tag: Tag<'_, '_>, key: &str| tag.attribute(key).and_then(read);
    if tag.has_attribute(first[0]) {
        return Parts::Pair((name(tag, first[0]), of(tag, first[1])), (name(tag, second[0]), of(tag, second[1])));
    }
    let is_on = |set: Tag<'_, '_>, key: &str| set.attribute(key).and_then(boolean).unwrap_or(true);
    let sets = elements(tag, "resource_set").map(|set| Set {
        members: elements(set, "resource_ref").map(|member| name(member, "id")).collect(),
        what: of(set, what),
        sequential: is_on(set, "sequential"),
        all: is_on(set, "require-all"),
    });
    Parts::Sets(sets.filter(|set| !set.members.is_empty()).collect())
}

fn location(draft: &mut Draft<'_>, tag: Tag<'_, '_>, id: Name) {
    let mut of = members(tag);
    of.extend(tag.attribute("rsc").map(|_| name(tag, "rsc")));
    let pattern = tag.attribute("rsc-pattern").map(|_| name(tag, "rsc-pattern"));
    let mut wishes = Vec::new();
    for rule in elements(tag, "rule") {
        wishes.extend(self::rule(draft, rule, 0).map(Wish::Rule));
    }
    if tag.has_attribute("node") {
        let text = tag.attribute("score").unwrap_or("INFINITY");
        let Some(score) = score(text, &id.at, &mut draft.report) else { return };
        wishes.push(Wish::Node(score, name(tag, "node")));
    }
    let role = tag.attribute("role").and_then(role);
    let exclusive = tag.attribute("resource-discovery") == Some("exclusive");
    let location = Location { id: id.clone(), of, role, wishes, exclusive };
    draft.constraint(&id, Constraint::Location(location), pattern);
}

fn rule(draft: &mut Draft<'_>, tag: Tag<'_, '_>, depth: usize) -> Option<Rule> {
    if depth > DEPTH {
        let help = "write it as several locations";
        draft.report.error("bad-rule", &tag.range(), "too many rules stand in each other", help);
        return None;
    }
    let worth = match tag.attribute("score-attribute") {
        Some(name) => Worth::Attribute(name.to_string()),
        None => Worth::Score(tag.attribute("score").and_then(Score::parse).unwrap_or_default()),
    };
    let mut tests = Vec::new();
    for test in elements(tag, "") {
        let (attribute, how) = (attribute(test, "attribute").to_string(), attribute(test, "operation"));
        tests.push(match (test.tag_name().name(), how) {
            ("rule", _) => Test::Rule(rule(draft, test, depth + 1)?),
            ("expression", "defined") => Test::Defined(attribute, true),
            ("expression", "not_defined") => Test::Defined(attribute, false),
            ("expression", how) if comparison(how).is_some() => Test::Compare {
                attribute,
                how: comparison(how)?,
                value: self::attribute(test, "value").to_string(),
                as_text: test.attribute("type") == Some("string"),
            },
            ("date_expression", how) => {
                no_dates(draft, &test.range());
                let inner = elements(test, "").flat_map(|tag| tag.attributes());
                let pairs = test.attributes().chain(inner).map(|pair| (pair.name(), pair.value()));
                let pairs = pairs.filter(|(name, _)| !matches!(*name, "id" | "operation"));
                let Some(when) = date::read(how, pairs) else {
                    let help = "an ISO date such as 2030-01-31 is wanted, or numbers such as hours=\"9-16\"";
                    draft.report.error("bad-rule", &test.range(), "this is no date, and no range of dates", help);
                    return None;
                };
                Test::Date(when)
            }
            (kind, _) => {
                let help = "of rules, those on attributes of nodes are";
                draft.report.unsupported("date", &test.range(), format!("`{kind}` is not in Hearth"), help);
                return None;
            }
        });
    }
    let any = tag.attribute("boolean-op").is_some_and(|how| how.eq_ignore_ascii_case("or"));
    Some(Rule { role: tag.attribute("role").and_then(role), worth, any, tests })
}
