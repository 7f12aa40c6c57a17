//! crm syntax: location, colocation, order and rsc_ticket.

use super::crm::id;
use super::draft::{Draft, score};
use super::rule::rule;
use super::values::{Setting, boolean, role};
use crate::options::{Context, Lookup};
use crate::report::UNSUPPORTED_OPTION;
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use hearth_model::Score;
use hearth_model::{Action, Constraint, Kind, Location, Name, Order, Parts, Role, Set, Together, Wish};

const LOCATION: &str = "write: location ID RESOURCE 100: NODE, or rule -inf: ATTRIBUTE eq VALUE";
const COLOCATION: &str = "write: colocation ID inf: FOLLOWER LEADER";
const ORDER: &str = "write: order ID Mandatory: FIRST THEN";

/// Returns the word as an option if it is NAME=VALUE. crmsh writes some names with a `$`.
fn option(word: &Name) -> Option<Setting<'_>> {
    let (name, value) = word.text.split_once('=')?;
    Some(Setting { name: name.trim_start_matches('$'), value, at: word.at.clone() })
}

/// The options of a location.
#[derive(Default)]
struct LocationOptions {
    role: Option<Role>,
    exclusive: bool,
    never_probes: bool,
}

impl LocationOptions {
    /// Reads the leading NAME=VALUE words, and returns the rest.
    fn read<'w>(&mut self, draft: &mut Draft<'_>, mut words: &'w [Name]) -> &'w [Name] {
        while let Some(option) = words.first().and_then(option) {
            if option.name != "id" && option.is_obeyed(Context::Location, &mut draft.report) {
                match option.name.eq_ignore_ascii_case("role") {
                    true => self.role = role(option.value),
                    false if option.value.eq_ignore_ascii_case("never") => self.never_probes = true,
                    false => self.exclusive = true,
                }
            }
            words = &words[1..];
        }
        words
    }

    /// Reads the words of `{ RESOURCE[:ROLE] ... }`, and returns the resources.
    fn read_set(&mut self, draft: &mut Draft<'_>, words: &[Name]) -> Vec<Name> {
        let (mut members, mut roles) = (Vec::new(), Vec::new());
        for word in words {
            let bare = Name { text: word.text.trim_matches(['{', '}']).to_string(), at: word.at.clone() };
            if let Some(option) = option(&bare) {
                match option.name {
                    "role" => _ = self.read(draft, core::slice::from_ref(&bare)),
                    _ => _ = option.is_obeyed(Context::Set, &mut draft.report),
                }
            } else if !bare.text.is_empty() {
                let (name, suffix) = bare.text.split_once(':').unwrap_or((&bare.text, "Started"));
                members.push(Name { text: name.to_string(), at: word.at.clone() });
                roles.push(role(suffix).map(|role| role == Role::Promoted));
            }
        }
        match roles.iter().position(|role| role.is_none() || *role != roles[0]) {
            Some(index) => {
                let title = "the resources of a location must all have the same, valid role";
                let help = "write one location for each role";
                draft.report.unsupported(UNSUPPORTED_OPTION, &members[index].at, title, help);
            }
            None if roles.first() == Some(&Some(true)) => self.role = Some(Role::Promoted),
            None => {}
        }
        members
    }
}

/// `location ID WHAT [role=ROLE] SCORE: NODE`, or rules.
pub(super) fn location(draft: &mut Draft<'_>, at: &Name, rest: &[Name]) {
    let Some(id) = id(draft, at, rest, LOCATION) else { return };
    let incomplete = |draft: &mut Draft<'_>, title: &str| draft.report.error("incomplete", &id.at, title, LOCATION);
    let (mut of, mut pattern, mut words) = (Vec::new(), None, &rest[1..]);
    let mut options = LocationOptions::default();
    let Some(first) = words.first() else { return incomplete(draft, "this location names no resource") };
    if first.text.len() > 2 && first.text.starts_with('/') && first.text.ends_with('/') {
        pattern = Some(Name { text: first.text[1..first.text.len() - 1].to_string(), at: first.at.clone() });
        words = &words[1..];
    } else if first.text.starts_with('{') {
        let Some(end) = words.iter().position(|word| word.text.ends_with('}')) else {
            return draft.report.error("brackets", &first.at, "this { is not closed", "write: { RESOURCE RESOURCE }");
        };
        of = options.read_set(draft, &words[..=end]);
        words = &words[end + 1..];
    } else {
        of.push(first.clone());
        words = &words[1..];
    }
    words = options.read(draft, words);
    let Some(next) = words.first() else { return incomplete(draft, "this location has neither a score nor a rule") };
    let mut wishes = Vec::new();
    if next.text.eq_ignore_ascii_case("rule") {
        while words.len() > 1 {
            let Some((rule, rest)) = rule(draft, words, false) else { return };
            wishes.push(Wish::Rule(rule));
            words = rest;
        }
    } else {
        let Some((text, after)) = score_word(next) else {
            let help = "write a score and a colon before the node: 100: NODE";
            return draft.report.error(
                "no-score",
                &next.at,
                format!("a score is missing before `{}`", next.text),
                help,
            );
        };
        let Some(score) = score(text, &next.at, &mut draft.report) else { return };
        let node = after.map(|text| Name { text: text.to_string(), at: next.at.clone() }).or(words.get(1).cloned());
        let Some(node) = node else { return incomplete(draft, "this location names no node") };
        words = options.read(draft, &words[if after.is_some() { 1 } else { 2 }..]);
        wishes.push(Wish::Node(score, node));
    }
    if let Some(extra) = words.first() {
        let title = "the location ends before this word, so the rest of the line has no effect";
        let help = "write one location for each node; if another definition begins here, put it on a new line";
        draft.report.unsupported(UNSUPPORTED_OPTION, &extra.at, title, help);
    }
    if id.text.starts_with("cli-") {
        let title = format!("`{}` was left over from a move", id.text);
        draft.report.note("left-over", &id.at, title, "remove it, unless the resource should stay there permanently");
    }
    let LocationOptions { role, exclusive, never_probes } = options;
    let location = Location { id: id.clone(), of, role, wishes, exclusive, never_probes };
    draft.constraint(id, Constraint::Location(location), pattern);
}

/// `100:` or `100:node`.
fn score_word(word: &Name) -> Option<(&str, Option<&str>)> {
    let (text, after) = word.text.split_once(':')?;
    Some((text, (!after.is_empty()).then_some(after)))
}

pub(super) fn known_role(draft: &mut Draft<'_>, text: &str, at: &Name) -> Option<Role> {
    let found = role(text);
    if found.is_none() {
        let title = format!("`{text}` is not a valid role");
        draft.report.error("bad-role", &at.at, title, "roles are Started, Promoted and Unpromoted");
    }
    found
}

/// `colocation ID SCORE: FOLLOWER LEADER`, or sets.
pub(super) fn colocation(draft: &mut Draft<'_>, at: &Name, rest: &[Name]) {
    let Some(id) = id(draft, at, rest, COLOCATION) else { return };
    let Some((text, rest)) = before_colon(&rest[1..]) else {
        let at = rest.get(1).unwrap_or(id);
        return draft.report.error("no-score", &at.at, "a score is missing", COLOCATION);
    };
    let Some(score) = score(&text.text, &text.at, &mut draft.report) else { return };
    let (options, rest) = split_options(rest, Context::Colocation);
    options.iter().for_each(|option| _ = option.check(Context::Colocation, &mut draft.report));
    if let Some(parts) = parts(draft, id, &rest, COLOCATION, role) {
        draft.constraint(id, Constraint::Together(Together { id: id.clone(), score, parts }), None);
    }
}

/// Separates the options of a constraint from its resources and the options of their sets.
fn split_options(words: &[Name], context: Context) -> (Vec<Setting<'_>>, Vec<Name>) {
    let (mut options, mut members, mut is_in_set) = (Vec::new(), Vec::new(), false);
    for word in words {
        is_in_set |= word.text.starts_with(['(', '[']);
        let knows =
            |context: Context, it: &Setting<'_>| !matches!(context.lookup(it.name, it.value), Lookup::UnknownName);
        match option(word).filter(|option| knows(context, option) && !(is_in_set && knows(Context::Set, option))) {
            Some(option) => options.push(option),
            None => members.push(word.clone()),
        }
        is_in_set &= !word.text.ends_with([')', ']']);
    }
    (options, members)
}

/// The word before a colon, and what is behind it.
fn before_colon(words: &[Name]) -> Option<(Name, &[Name])> {
    let first = words.first()?;
    let text = first.text.strip_suffix(':')?;
    Some((Name { text: text.to_string(), at: first.at.clone() }, &words[1..]))
}

/// How strict an order is by a word or a score.
fn kind_of(draft: &mut Draft<'_>, text: &str, at: &Name) -> Option<Kind> {
    let found = match text.to_ascii_lowercase().as_str() {
        "mandatory" => Some(Kind::Mandatory),
        "optional" | "advisory" => Some(Kind::Optional),
        "serialize" => Some(Kind::Serialize),
        other => {
            Score::parse(other).map(|score| if score == Score::default() { Kind::Optional } else { Kind::Mandatory })
        }
    };
    if found.is_none() {
        let title = format!("`{text}` is not a valid kind of order");
        draft.report.error("bad-kind", &at.at, title, "kinds are Mandatory, Optional and Serialize");
    }
    found
}

/// `order ID [KIND:] FIRST THEN ... [symmetrical=BOOL]`
pub(super) fn order(draft: &mut Draft<'_>, at: &Name, rest: &[Name]) {
    let Some(id) = id(draft, at, rest, ORDER) else { return };
    let (mut kind, mut and_back, mut words) = (Kind::Mandatory, true, &rest[1..]);
    if let Some((text, behind)) = before_colon(words) {
        let Some(found) = kind_of(draft, &text.text, &text) else { return };
        (kind, words) = (found, behind);
    }
    let (options, mut members) = split_options(words, Context::Order);
    for option in options {
        if !option.is_obeyed(Context::Order, &mut draft.report) {
            continue;
        }
        if option.name.eq_ignore_ascii_case("symmetrical") {
            and_back = boolean(option.value) != Some(false);
        } else {
            let Some(found) = kind_of(draft, option.value, at) else { return };
            kind = found;
        }
    }
    // After a pair, `require-all=false` means that one instance of the first resource is enough.
    let is_relaxed =
        |word: &mut Name| option(word).is_some_and(|it| (it.name, boolean(it.value)) == ("require-all", Some(false)));
    if members.len() == 3 && !members[0].text.contains(['(', '[']) && members.pop_if(is_relaxed).is_some() {
        if let (false, Some((_, action))) = (members[1].text.contains(':'), members[0].text.clone().split_once(':')) {
            members[1].text += &format!(":{action}");
        }
        members[0].text = format!("[{}]", members[0].text);
    }
    if let Some(parts) = parts(draft, id, &members, ORDER, action) {
        draft.constraint(id, Constraint::Order(Order { id: id.clone(), kind, and_back, parts }), None);
    }
}

/// An action of an order.
fn action(text: &str) -> Option<Action> {
    Some(match text.to_ascii_lowercase().as_str() {
        "start" => Action::Start,
        "stop" => Action::Stop,
        "promote" => Action::Promote,
        "demote" => Action::Demote,
        _ => return None,
    })
}

/// `rsc_ticket ID TICKET: RESOURCE ...`: no node has a ticket at first, so nothing of it runs.
pub(super) fn ticket(draft: &mut Draft<'_>, at: &Name, rest: &[Name]) {
    let how = "write: rsc_ticket ID TICKET: RESOURCE";
    let Some(id) = id(draft, at, rest, how) else { return };
    let Some((_, rest)) = before_colon(&rest[1..]) else {
        return draft.report.error("incomplete", &id.at, "this rsc_ticket names no ticket", how);
    };
    let words = rest.iter().filter(|word| !word.text.contains('='));
    let bare =
        words.map(|word| (word.text.trim_matches(['(', ')', '[', ']']), word)).filter(|(text, _)| !text.is_empty());
    let name = |(text, word): (&str, &Name)| Name {
        text: text.split(':').next().unwrap_or(text).to_string(),
        at: word.at.clone(),
    };
    let of: Vec<Name> = bare.map(name).collect();
    let title = "tickets are not supported: Hearth manages one cluster, not several sites";
    draft.report.unsupported(
        "not-here",
        &at.at,
        title,
        "remove the line; `hearth standby` moves resources within one site",
    );
    draft.constraint(id, Constraint::Ticket(id.clone(), of), None);
}

/// Two resources, or sets: round brackets hold what is alike, square ones what of which one is enough. A set ends where
/// role or action change.
fn parts<Q: Copy + PartialEq>(
    draft: &mut Draft<'_>,
    id: &Name,
    words: &[Name],
    how: &str,
    read: fn(&str) -> Option<Q>,
) -> Option<Parts<Q>> {
    let member = |draft: &mut Draft<'_>, word: &Name, text: &str| {
        let Some((name, what)) = text.split_once(':') else {
            return Some((Name { text: text.to_string(), at: word.at.clone() }, None));
        };
        let found = read(what);
        if found.is_none() {
            let title = format!("`{what}` is not a valid role or action for `{name}` here");
            draft.report.error("bad-role", &word.at, title, how);
        }
        found.map(|found| (Name { text: name.to_string(), at: word.at.clone() }, Some(found)))
    };
    // What crmsh writes before a set that would else read as a pair.
    let is_set = words.first().is_some_and(|word| word.text == "_rsc_set_");
    let words = &words[usize::from(is_set)..];
    let has_brackets = is_set || words.iter().any(|word| word.text.contains(['(', ')', '[', ']']));
    if let ([a, b], false) = (words, has_brackets) {
        return Some(Parts::Pair(member(draft, a, &a.text)?, member(draft, b, &b.text)?));
    }
    let (mut sets, mut open): (Vec<Set<Q>>, Option<(char, &Name)>) = (Vec::new(), None);
    let (mut sequential, mut all, mut begins) = (true, true, true);
    for word in words {
        let mut text = &*word.text;
        if let Some(bracket @ ('(' | '[')) = text.chars().next() {
            if open.is_some() {
                draft.report.error("brackets", &word.at, "brackets cannot be nested", how);
                return None;
            }
            (open, sequential, all, begins) = (Some((bracket, word)), false, bracket == '(', true);
            text = &text[1..];
        }
        let closing = text.chars().next_back().filter(|last| matches!(last, ')' | ']'));
        text = text.trim_end_matches([')', ']']);
        if let Some((name, value)) = text.split_once('=') {
            if (Setting { name, value, at: word.at.clone() }).is_obeyed(Context::Set, &mut draft.report) {
                let flag = if name.eq_ignore_ascii_case("sequential") { &mut sequential } else { &mut all };
                *flag = boolean(value) != Some(false);
            }
            // It counts for the whole set, wherever it stands.
            if let Some(set) = sets.last_mut().filter(|_| !begins) {
                (set.sequential, set.all) = (sequential, all);
            }
        } else if !text.is_empty() {
            let (name, what) = member(draft, word, text)?;
            match sets.last_mut().filter(|set| !begins && set.what == what) {
                Some(set) => set.members.push(name),
                None => sets.push(Set { members: [name].into(), what, sequential, all }),
            }
            begins = false;
        }
        if let Some(bracket) = closing {
            let fits = open.take().is_some_and(|(open, _)| (open == '(') == (bracket == ')'));
            if !fits {
                draft.report.error("brackets", &word.at, format!("`{bracket}` has no matching opening bracket"), how);
                return None;
            }
            (sequential, all, begins) = (true, true, true);
        }
    }
    if let Some((bracket, word)) = open {
        draft.report.error("brackets", &word.at, format!("this {bracket} is not closed"), how);
        return None;
    }
    // A set may have a single member, which may be a tag.
    if sets.iter().map(|set| set.members.len()).sum::<usize>() < if has_brackets { 1 } else { 2 } {
        draft.report.error("incomplete", &id.at, format!("`{}` needs two resources", id.text), how);
        return None;
    }
    Some(Parts::Sets(sets))
}
