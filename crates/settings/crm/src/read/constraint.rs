//! Parses the constraints of crm syntax: `location`, `colocation`, `order` and `rsc_ticket`.

use super::draft::{DraftModel, parse_score};
use super::rule::parse_rule;
use super::tokens::parse_id;
use super::values::{Setting, parse_role};
use crate::options::{OptionContext, OptionLookup};
use crate::report::UNSUPPORTED_OPTION_CODE;
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use hearth_model::{
    Action, Colocation, Constraint, ConstraintMembers, Location, LocationPreference, Name, OrderConstraint, OrderKind,
    ResourceSet, Role, Score, parse_boolean,
};

const LOCATION_USAGE: &str = "write: location ID RESOURCE 100: NODE, or rule -inf: ATTRIBUTE eq VALUE";
const COLOCATION_USAGE: &str = "write: colocation ID inf: FOLLOWER LEADER";
const ORDER_USAGE: &str = "write: order ID Mandatory: FIRST THEN";

/// Parses a token as an option if it has the form NAME=VALUE. crmsh prefixes some names with a `$`.
fn parse_option(token: &Name) -> Option<Setting<'_>> {
    let (name, value) = token.text.split_once('=')?;
    Some(Setting { name: name.trim_start_matches('$'), value, range: token.range.clone() })
}

/// The options of a location constraint.
#[derive(Default)]
struct LocationOptions {
    role: Option<Role>,
    exclusive: bool,
    never_probes: bool,
}

impl LocationOptions {
    /// Reads the leading NAME=VALUE tokens, and returns the remaining tokens.
    fn read_options<'w>(&mut self, draft: &mut DraftModel<'_>, mut tokens: &'w [Name]) -> &'w [Name] {
        while let Some(option) = tokens.first().and_then(parse_option) {
            if option.name != "id" && option.is_obeyed(OptionContext::Location, &mut draft.report) {
                match option.name.eq_ignore_ascii_case("role") {
                    true => self.role = parse_role(option.value),
                    false if option.value.eq_ignore_ascii_case("never") => self.never_probes = true,
                    false => self.exclusive = true,
                }
            }
            tokens = &tokens[1..];
        }
        tokens
    }

    /// Reads the tokens of `{ RESOURCE[:ROLE] ... }`, and returns the resources.
    fn read_set(&mut self, draft: &mut DraftModel<'_>, tokens: &[Name]) -> Vec<Name> {
        let (mut members, mut roles) = (Vec::new(), Vec::new());
        for token in tokens {
            let bare = Name { text: token.text.trim_matches(['{', '}']).to_string(), range: token.range.clone() };
            if let Some(option) = parse_option(&bare) {
                match option.name {
                    "role" => _ = self.read_options(draft, core::slice::from_ref(&bare)),
                    _ => _ = option.is_obeyed(OptionContext::Set, &mut draft.report),
                }
            } else if !bare.text.is_empty() {
                let (name, suffix) = bare.text.split_once(':').unwrap_or((&bare.text, "Started"));
                members.push(Name { text: name.to_string(), range: token.range.clone() });
                roles.push(parse_role(suffix).map(|role| role == Role::Promoted));
            }
        }

        match roles.iter().position(|role| role.is_none() || *role != roles[0]) {
            Some(index) => {
                let title = "the resources of a location must all have the same, valid role";
                let help = "write one location for each role";
                draft.report.unsupported(UNSUPPORTED_OPTION_CODE, &members[index].range, title, help);
            }
            None if roles.first() == Some(&Some(true)) => self.role = Some(Role::Promoted),
            None => {}
        }
        members
    }
}

/// Reads `location ID RESOURCES [role=ROLE] SCORE: NODE`, or the form with rules. RESOURCES is a name, a `/pattern/` or
/// a `{ set }`.
pub(super) fn read_location(draft: &mut DraftModel<'_>, keyword: &Name, args: &[Name]) {
    let Some(id) = parse_id(draft, keyword, args, LOCATION_USAGE) else { return };
    let incomplete =
        |draft: &mut DraftModel<'_>, title: &str| draft.report.error("incomplete", &id.range, title, LOCATION_USAGE);

    let (mut resources, mut pattern, mut tokens) = (Vec::new(), None, &args[1..]);
    let mut options = LocationOptions::default();
    let Some(first) = tokens.first() else { return incomplete(draft, "this location names no resource") };
    let is_pattern = first.text.len() > 2 && first.text.starts_with('/') && first.text.ends_with('/');
    if is_pattern {
        pattern = Some(Name { text: first.text[1..first.text.len() - 1].to_string(), range: first.range.clone() });
        tokens = &tokens[1..];
    } else if first.text.starts_with('{') {
        let Some(end) = tokens.iter().position(|token| token.text.ends_with('}')) else {
            return draft.report.error(
                "brackets",
                &first.range,
                "this { is not closed",
                "write: { RESOURCE RESOURCE }",
            );
        };
        resources = options.read_set(draft, &tokens[..=end]);
        tokens = &tokens[end + 1..];
    } else {
        resources.push(first.clone());
        tokens = &tokens[1..];
    }

    tokens = options.read_options(draft, tokens);
    let Some(next) = tokens.first() else { return incomplete(draft, "this location has neither a score nor a rule") };
    let mut preferences = Vec::new();
    if next.text.eq_ignore_ascii_case("rule") {
        while tokens.len() > 1 {
            let Some((rule, remaining)) = parse_rule(draft, tokens, false) else { return };
            preferences.push(LocationPreference::Rule(rule));
            tokens = remaining;
        }
    } else {
        let Some((text, inline_node)) = split_score(next) else {
            let help = "write a score and a colon before the node: 100: NODE";
            return draft.report.error(
                "no-score",
                &next.range,
                format!("a score is missing before `{}`", next.text),
                help,
            );
        };
        let Some(score) = parse_score(text, &next.range, &mut draft.report) else { return };
        let node = inline_node
            .map(|text| Name { text: text.to_string(), range: next.range.clone() })
            .or(tokens.get(1).cloned());
        let Some(node) = node else { return incomplete(draft, "this location names no node") };
        tokens = options.read_options(draft, &tokens[if inline_node.is_some() { 1 } else { 2 }..]);
        preferences.push(LocationPreference::Node(score, node));
    }

    if let Some(extra) = tokens.first() {
        let title = "the location ends before this word, so the rest of the line has no effect";
        let help = "write one location for each node; if another definition begins here, put it on a new line";
        draft.report.unsupported(UNSUPPORTED_OPTION_CODE, &extra.range, title, help);
    }

    if id.text.starts_with("cli-") {
        let title = format!("`{}` was left over from a move", id.text);
        draft.report.note(
            "left-over",
            &id.range,
            title,
            "remove it, unless the resource should stay there permanently",
        );
    }

    let LocationOptions { role, exclusive, never_probes } = options;
    let location = Location { id: id.clone(), resources, role, preferences, exclusive, never_probes };
    draft.add_constraint(id, Constraint::Location(location), pattern);
}

/// Splits `100:` or `100:node` into the score and the optional node.
fn split_score(token: &Name) -> Option<(&str, Option<&str>)> {
    let (text, inline_node) = token.text.split_once(':')?;
    Some((text, (!inline_node.is_empty()).then_some(inline_node)))
}

/// Reads `colocation ID SCORE: DEPENDENT PRIMARY`, or the form with resource sets.
pub(super) fn read_colocation(draft: &mut DraftModel<'_>, keyword: &Name, args: &[Name]) {
    let Some(id) = parse_id(draft, keyword, args, COLOCATION_USAGE) else { return };
    let Some((text, args)) = split_leading_label(&args[1..]) else {
        let culprit = args.get(1).unwrap_or(id);
        return draft.report.error("no-score", &culprit.range, "a score is missing", COLOCATION_USAGE);
    };
    let Some(score) = parse_score(&text.text, &text.range, &mut draft.report) else { return };

    let (options, args) = split_options(args, OptionContext::Colocation);
    options.iter().for_each(|option| _ = option.check_support(OptionContext::Colocation, &mut draft.report));
    if let Some(parts) = parse_members(draft, id, &args, COLOCATION_USAGE, parse_role) {
        draft.add_constraint(id, Constraint::Colocation(Colocation { id: id.clone(), score, parts }), None);
    }
}

/// Separates the options of a constraint from its resources and the options of their sets.
fn split_options(tokens: &[Name], context: OptionContext) -> (Vec<Setting<'_>>, Vec<Name>) {
    let (mut options, mut members, mut is_in_set) = (Vec::new(), Vec::new(), false);
    for token in tokens {
        is_in_set |= token.text.starts_with(['(', '[']);
        let is_known_in = |context: OptionContext, setting: &Setting<'_>| {
            !matches!(context.lookup(setting.name, setting.value), OptionLookup::UnknownName)
        };
        let is_constraint_option = |setting: &Setting<'_>| {
            is_known_in(context, setting) && !(is_in_set && is_known_in(OptionContext::Set, setting))
        };
        match parse_option(token).filter(is_constraint_option) {
            Some(option) => options.push(option),
            None => members.push(token.clone()),
        }
        is_in_set &= !token.text.ends_with([')', ']']);
    }
    (options, members)
}

/// Returns the first token without its final colon, and the remaining tokens. Returns `None` if the first token does
/// not end with a colon.
fn split_leading_label(tokens: &[Name]) -> Option<(Name, &[Name])> {
    let first = tokens.first()?;
    let text = first.text.strip_suffix(':')?;
    Some((Name { text: text.to_string(), range: first.range.clone() }, &tokens[1..]))
}

/// Parses the kind of an order constraint from a keyword or a score, and reports an invalid one.
fn parse_order_kind(draft: &mut DraftModel<'_>, text: &str, token: &Name) -> Option<OrderKind> {
    let kind = match text.to_ascii_lowercase().as_str() {
        "mandatory" => Some(OrderKind::Mandatory),
        "optional" | "advisory" => Some(OrderKind::Optional),
        "serialize" => Some(OrderKind::Serialize),
        other => Score::parse(other)
            .map(|score| if score == Score::default() { OrderKind::Optional } else { OrderKind::Mandatory }),
    };
    if kind.is_none() {
        let title = format!("`{text}` is not a valid kind of order");
        draft.report.error("bad-kind", &token.range, title, "kinds are Mandatory, Optional and Serialize");
    }
    kind
}

/// Reads `order ID [KIND:] FIRST THEN ... [symmetrical=BOOL]`.
pub(super) fn read_order(draft: &mut DraftModel<'_>, keyword: &Name, args: &[Name]) {
    let Some(id) = parse_id(draft, keyword, args, ORDER_USAGE) else { return };
    let (mut kind, mut symmetrical, mut tokens) = (OrderKind::Mandatory, true, &args[1..]);
    if let Some((text, remaining)) = split_leading_label(tokens) {
        let Some(parsed_kind) = parse_order_kind(draft, &text.text, &text) else { return };
        (kind, tokens) = (parsed_kind, remaining);
    }

    let (options, mut members) = split_options(tokens, OptionContext::Order);
    for option in options {
        if !option.is_obeyed(OptionContext::Order, &mut draft.report) {
            continue;
        }
        if option.name.eq_ignore_ascii_case("symmetrical") {
            symmetrical = parse_boolean(option.value) != Some(false);
        } else {
            let Some(parsed_kind) = parse_order_kind(draft, option.value, keyword) else { return };
            kind = parsed_kind;
        }
    }

    // When `require-all=false` follows a pair of resources, one running instance of the first resource satisfies the
    // order. Rewrite the pair as sets to express that.
    let is_relaxed = |token: &mut Name| {
        parse_option(token)
            .is_some_and(|setting| (setting.name, parse_boolean(setting.value)) == ("require-all", Some(false)))
    };
    let is_pair_with_option = members.len() == 3 && !members[0].text.contains(['(', '[']);
    if is_pair_with_option && members.pop_if(is_relaxed).is_some() {
        if let (false, Some((_, action))) = (members[1].text.contains(':'), members[0].text.clone().split_once(':')) {
            members[1].text += &format!(":{action}");
        }
        members[0].text = format!("[{}]", members[0].text);
    }

    if let Some(parts) = parse_members(draft, id, &members, ORDER_USAGE, parse_action) {
        draft.add_constraint(id, Constraint::Order(OrderConstraint { id: id.clone(), kind, symmetrical, parts }), None);
    }
}

/// Parses the action of a resource in an order constraint.
fn parse_action(text: &str) -> Option<Action> {
    Some(match text.to_ascii_lowercase().as_str() {
        "start" => Action::Start,
        "stop" => Action::Stop,
        "promote" => Action::Promote,
        "demote" => Action::Demote,
        _ => return None,
    })
}

/// Reads `rsc_ticket ID TICKET: RESOURCE ...`, and reports it as unsupported. No ticket is granted initially, so none
/// of these resources runs.
pub(super) fn read_ticket(draft: &mut DraftModel<'_>, keyword: &Name, args: &[Name]) {
    let usage = "write: rsc_ticket ID TICKET: RESOURCE";
    let Some(id) = parse_id(draft, keyword, args, usage) else { return };
    let Some((_, args)) = split_leading_label(&args[1..]) else {
        return draft.report.error("incomplete", &id.range, "this rsc_ticket names no ticket", usage);
    };

    let tokens = args.iter().filter(|token| !token.text.contains('='));
    let bare =
        tokens.map(|token| (token.text.trim_matches(['(', ')', '[', ']']), token)).filter(|(text, _)| !text.is_empty());
    let to_name = |(text, token): (&str, &Name)| Name {
        text: text.split(':').next().unwrap_or(text).to_string(),
        range: token.range.clone(),
    };
    let resources: Vec<Name> = bare.map(to_name).collect();

    let title = "tickets are not supported: Hearth manages one cluster, not several sites";
    draft.report.unsupported(
        "not-here",
        &keyword.range,
        title,
        "remove the line; `hearth move` moves resources within one site",
    );
    draft.add_constraint(id, Constraint::Ticket(id.clone(), resources), None);
}

/// Parses the members of a constraint: either two resources or resource sets.
///
/// Parentheses enclose an unordered set, and square brackets a set of which one member is enough. A new set also begins
/// where the role or action changes.
fn parse_members<Q: Copy + PartialEq>(
    draft: &mut DraftModel<'_>,
    id: &Name,
    tokens: &[Name],
    usage: &str,
    parse_qualifier: fn(&str) -> Option<Q>,
) -> Option<ConstraintMembers<Q>> {
    let parse_member = |draft: &mut DraftModel<'_>, token: &Name, text: &str| {
        let Some((name, suffix)) = text.split_once(':') else {
            return Some((Name { text: text.to_string(), range: token.range.clone() }, None));
        };
        let qualifier = parse_qualifier(suffix);
        if qualifier.is_none() {
            let title = format!("`{suffix}` is not a valid role or action for `{name}` here");
            draft.report.error("bad-role", &token.range, title, usage);
        }
        qualifier.map(|qualifier| (Name { text: name.to_string(), range: token.range.clone() }, Some(qualifier)))
    };

    // crmsh writes this marker before a set that would otherwise be read as a pair.
    let is_set = tokens.first().is_some_and(|token| token.text == "_rsc_set_");
    let tokens = &tokens[usize::from(is_set)..];
    let has_brackets = is_set || tokens.iter().any(|token| token.text.contains(['(', ')', '[', ']']));
    if let ([a, b], false) = (tokens, has_brackets) {
        return Some(ConstraintMembers::Pair(parse_member(draft, a, &a.text)?, parse_member(draft, b, &b.text)?));
    }

    let (mut sets, mut open): (Vec<ResourceSet<Q>>, Option<(char, &Name)>) = (Vec::new(), None);
    let (mut sequential, mut require_all, mut starts_new_set) = (true, true, true);
    for token in tokens {
        let mut text = &*token.text;
        if let Some(bracket @ ('(' | '[')) = text.chars().next() {
            if open.is_some() {
                draft.report.error("brackets", &token.range, "brackets cannot be nested", usage);
                return None;
            }
            open = Some((bracket, token));
            sequential = false;
            require_all = bracket == '(';
            starts_new_set = true;
            text = &text[1..];
        }

        let closing = text.chars().next_back().filter(|last| matches!(last, ')' | ']'));
        text = text.trim_end_matches([')', ']']);
        if let Some((name, value)) = text.split_once('=') {
            if (Setting { name, value, range: token.range.clone() }).is_obeyed(OptionContext::Set, &mut draft.report) {
                let flag = if name.eq_ignore_ascii_case("sequential") { &mut sequential } else { &mut require_all };
                *flag = parse_boolean(value) != Some(false);
            }
            // An option applies to the whole set, whatever its position in the set.
            if let Some(set) = sets.last_mut().filter(|_| !starts_new_set) {
                (set.sequential, set.require_all) = (sequential, require_all);
            }
        } else if !text.is_empty() {
            let (name, suffix) = parse_member(draft, token, text)?;
            match sets.last_mut().filter(|set| !starts_new_set && set.qualifier == suffix) {
                Some(set) => set.members.push(name),
                None => sets.push(ResourceSet { members: [name].into(), qualifier: suffix, sequential, require_all }),
            }
            starts_new_set = false;
        }

        if let Some(bracket) = closing {
            let is_matched = open.take().is_some_and(|(open, _)| (open == '(') == (bracket == ')'));
            if !is_matched {
                draft.report.error(
                    "brackets",
                    &token.range,
                    format!("`{bracket}` has no matching opening bracket"),
                    usage,
                );
                return None;
            }
            (sequential, require_all, starts_new_set) = (true, true, true);
        }
    }

    if let Some((bracket, token)) = open {
        draft.report.error("brackets", &token.range, format!("this {bracket} is not closed"), usage);
        return None;
    }

    // A set may have a single member, which may be a tag.
    let member_count: usize = sets.iter().map(|set| set.members.len()).sum();
    let min_members = if has_brackets { 1 } else { 2 };
    if member_count < min_members {
        draft.report.error("incomplete", &id.range, format!("`{}` needs two resources", id.text), usage);
        return None;
    }
    Some(ConstraintMembers::Sets(sets))
}
