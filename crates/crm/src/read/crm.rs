//! crm syntax: nodes, resources and settings.

use super::draft::{Draft, Element, as_promotable};
use super::values::{Setting, agent};
use super::words::{SHELL, is_unreadable};
use super::{constraint, pasted, settings};
use crate::options::{Context, Lookup, Support};
use crate::report::UNSUPPORTED_OPTION;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use hearth_model::{Meta, Name, Node, Operation, Pairs, Primitive, Shell};

/// Words that begin a part of a definition.
pub(super) const SECTIONS: [&str; 8] =
    ["params", "meta", "utilization", "operations", "op", "attributes", "op_params", "op_meta"];

/// Fills the draft from the definitions of a text, each of which has at least one word.
pub(super) fn read(draft: &mut Draft<'_>, all: Vec<Vec<Name>>) {
    let mut templates: BTreeMap<String, Primitive> = BTreeMap::new();
    let mut later = Vec::new();
    for words in all {
        if is_spoilt(draft, &words) {
            continue;
        }
        if words[0].text.eq_ignore_ascii_case("rsc_template") {
            if let Some(template) = primitive(draft, &words, &BTreeMap::new()) {
                templates.insert(template.id.text.clone(), template);
            }
        } else {
            later.push(words);
        }
    }
    let (mut shell, mut changes, mut unknown) = (None, Vec::new(), Vec::new());
    for words in later {
        let (name, rest) = (&words[0], &words[1..]);
        match name.text.to_ascii_lowercase().as_str() {
            "primitive" => {
                if let Some(primitive) = primitive(draft, &words, &templates) {
                    if let Some(template) = words[2].text.strip_prefix('@') {
                        draft.made_from(template, &primitive.id);
                    }
                    draft.element(Element::Primitive(primitive));
                }
            }
            "group" => group(draft, name, rest),
            kind @ ("clone" | "ms" | "master") => clone(draft, kind != "clone", name, rest),
            "node" => node(draft, name, rest),
            "location" => constraint::location(draft, name, rest),
            "colocation" | "collocation" => constraint::colocation(draft, name, rest),
            "order" => constraint::order(draft, name, rest),
            "rsc_ticket" => constraint::ticket(draft, name, rest),
            "property" | "rsc_defaults" | "op_defaults" => settings::read(draft, name, rest),
            "modgroup" => {
                draft.keeps_order = true;
                changes.push(words);
            }
            "tag" => tag(draft, name, rest),
            // These place nothing; the configuration parser reads them.
            "fencing_topology" | "alert" => {}
            kind @ ("bundle" | "user" | "role" | "acl_target" | "acl_group") => {
                let help = match kind {
                    "bundle" => "run the container as an ordinary resource, or as a systemd unit",
                    _ => "members of the group haclient may use hearth",
                };
                draft.report.unsupported("not-here", &name.at, format!("`{kind}` is not supported"), help);
                if kind == "bundle" {
                    let inner = rest.windows(2).filter(|pair| pair[0].text == "primitive").map(|pair| &pair[1]);
                    draft.refused.extend(rest.first().into_iter().chain(inner).map(|name| name.text.clone()));
                }
            }
            // Typed, not loaded.
            word if SHELL.contains(&word) => {
                draft.keeps_order = true;
                shell.get_or_insert(name.clone());
            }
            _ => unknown.push(words),
        }
    }
    pasted::report_unknown(&unknown, &mut draft.report);
    for words in &changes {
        change_group(draft, &words[0], &words[1..]);
    }
    if let Some(word) = shell {
        let title = format!("`{}` is a shell command, not configuration", word.text);
        draft.report.note("shell", &word.at, title, "");
    }
}

/// Words that cannot be what is seen of them.
fn is_spoilt(draft: &mut Draft<'_>, words: &[Name]) -> bool {
    let Some(word) = words.iter().find(|word| word.text.chars().any(is_unreadable)) else { return false };
    if !draft.report.counts("unreadable") {
        let is_text = !word.text.contains(char::REPLACEMENT_CHARACTER);
        let title = if is_text { "this word contains an invisible character" } else { "this word is not valid UTF-8" };
        draft.report.error("unreadable", &word.at, title, "delete the word and retype it");
    }
    true
}

/// The name of a definition, or a complaint.
pub(super) fn id<'w>(draft: &mut Draft<'_>, at: &Name, rest: &'w [Name], how: &str) -> Option<&'w Name> {
    let id = rest.first().filter(|id| !id.text.is_empty() && !id.text.contains('='));
    if id.is_none() {
        let title = format!("`{}` needs a name", at.text);
        draft.report.error("incomplete", &at.at, title, how);
    }
    id
}

/// Words of each part behind its name. Words before the first part belong to `first`.
fn sections<'w>(words: &'w [Name], first: &'static str) -> Vec<(&'static str, &'w [Name])> {
    let named = |word: &Name| SECTIONS.into_iter().find(|section| section.eq_ignore_ascii_case(&word.text));
    let (mut found, mut section, mut begin) = (Vec::new(), first, 0);
    for (at, word) in words.iter().enumerate() {
        if let Some(next) = named(word) {
            found.push((section, &words[begin..at]));
            (section, begin) = (next, at + 1);
        }
    }
    found.push((section, &words[begin..]));
    found
}

/// Every NAME=VALUE of a part.
pub(super) fn options<'w>(draft: &mut Draft<'_>, words: &'w [Name]) -> Vec<Setting<'w>> {
    let mut found = Vec::new();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        match word.text.split_once('=') {
            Some(("$id", _)) => {}
            Some(("$id-ref", _)) => {
                let help = "write the referenced options here, or share them through an rsc_template";
                draft.report.unsupported(UNSUPPORTED_OPTION, &word.at, "`$id-ref` is not supported", help);
            }
            Some((name @ "description", value)) => {
                Setting { name, value, at: word.at.clone() }.check(Context::Resource, &mut draft.report);
            }
            Some((name, value)) if !name.is_empty() => found.push(Setting { name, value, at: word.at.clone() }),
            // The score that ranks this set among the others.
            _ if word.text.ends_with(':') && words.as_slice().first().is_some_and(|next| next.text == "rule") => {}
            _ if word.text == "rule" => {
                let title = "rules inside a resource are not supported";
                draft.report.unsupported("rule", &word.at, title, "write one resource for each value, with a location");
                break;
            }
            _ if word.text.starts_with("--") => {
                let title = format!("`{}` is an option of pcs, not crm syntax", word.text);
                let help = "use the configuration that pcs generated: `pcs cluster cib` prints it, and Hearth can \
                    read that output";
                draft.report.error("pcs", &word.at, title, help);
                words.next();
            }
            _ if draft.report.counts("no-value") => {}
            _ => {
                let title = format!("`{}` has no value", word.text);
                let help = "write NAME=VALUE without spaces around =, and quote a value that contains spaces";
                draft.report.unsupported("no-value", &word.at, title, help);
            }
        }
    }
    found
}

fn pairs(options: Vec<Setting<'_>>) -> Pairs {
    options.into_iter().map(|option| (option.name.to_string(), option.value.to_string())).collect()
}

/// What something needs, or a node has.
pub(super) fn amounts(draft: &mut Draft<'_>, options: Vec<Setting<'_>>) -> Vec<(String, i64)> {
    let mut found = Vec::new();
    for option in options {
        match option.value.parse::<i32>() {
            Ok(amount) => found.push((option.name.to_string(), i64::from(amount))),
            Err(_) => {
                let title = format!("`{}={}`: expected a whole number", option.name, option.value);
                draft.report.error("bad-value", &option.at, title, "utilization is counted in whole numbers");
            }
        }
    }
    found
}

/// `primitive ID AGENT ...`, also for templates.
fn primitive(draft: &mut Draft<'_>, words: &[Name], templates: &BTreeMap<String, Primitive>) -> Option<Primitive> {
    let how = "write: primitive ID ocf:heartbeat:IPaddr2 params ip=10.0.0.50";
    let id = id(draft, &words[0], &words[1..], how)?;
    let Some(kind) = words.get(2) else {
        draft.report.error("incomplete", &id.at, format!("`{}` has no agent", id.text), how);
        return None;
    };
    let mut primitive = match kind.text.strip_prefix('@') {
        Some(name) => match templates.get(name) {
            Some(template) => template.clone(),
            None => {
                let title = format!("there is no rsc_template `{name}`");
                draft.report.error("no-template", &kind.at, title, "define it, or name the agent here");
                return None;
            }
        },
        None => match agent(&kind.text) {
            Some(agent) => Primitive { agent, ..Primitive::default() },
            None => {
                let title = format!("`{}` is not a valid agent name", kind.text);
                draft.report.error(
                    "bad-agent",
                    &kind.at,
                    title,
                    "write ocf:heartbeat:IPaddr2, systemd:nginx or lsb:NAME",
                );
                return None;
            }
        },
    };
    primitive.id = id.clone();
    if (&*primitive.agent.provider, &*primitive.agent.name) == ("pacemaker", "remote") {
        let help = "run hearthd on that host, and list it in ha.cf";
        draft.report.unsupported(UNSUPPORTED_OPTION, &kind.at, "remote nodes are not supported", help);
    }
    // The daemon discards the notes about a fence device, so they must not suppress the same note about a resource.
    let noted = (primitive.agent.class == "stonith").then(|| draft.report.noted.clone());
    for (section, words) in sections(&words[3..], "params") {
        match section {
            "op" => primitive.operations.extend(operation(draft, words)),
            "op_params" | "op_meta" => extend_operation(draft, primitive.operations.last_mut(), words),
            "meta" => {
                for option in options(draft, words) {
                    option.meta(Context::Resource, &mut primitive.meta, &mut draft.report);
                }
            }
            "utilization" => {
                let options = options(draft, words);
                let needs = amounts(draft, options);
                primitive.needs.retain(|(name, _)| needs.iter().all(|(other, _)| other != name));
                primitive.needs.extend(needs);
            }
            "params" => {
                // What a template says is overruled.
                let given = options(draft, words);
                check_parameters(draft, &primitive, &given);
                let given = pairs(given);
                let names: BTreeSet<&str> = given.iter().map(|(name, _)| name.as_str()).collect();
                primitive.params.retain(|(name, _)| !names.contains(name.as_str()));
                primitive.params.extend(given);
            }
            _ => refuse_all(draft, words, "write it after `params`, `meta` or `op ACTION`"),
        }
    }
    if let Some(noted) = noted {
        draft.report.noted = noted;
    }
    primitive.operations.retain(|operation| !operation.action.is_empty());
    Some(primitive)
}

/// Reports parameters that the agent does not receive, or that were meant as meta attributes.
fn check_parameters(draft: &mut Draft<'_>, primitive: &Primitive, parameters: &[Setting<'_>]) {
    let class = primitive.agent.class.as_str();
    for parameter in parameters {
        let name = parameter.name;
        // Agents' own parameters have underscores, not dashes.
        if name.contains('-') && !matches!(Context::Clone.lookup(name, parameter.value), Lookup::UnknownName) {
            let title = format!("`{name}` is a meta attribute, and has no effect as a parameter");
            draft.report.unsupported(UNSUPPORTED_OPTION, &parameter.at, title, "write `meta` before it");
        } else if matches!(class, "lsb" | "service") {
            let title = format!("`{name}` has no effect: {class} resources take no parameters");
            draft.report.note("unused-parameter", &parameter.at, title, "");
        }
    }
}

/// Refuses every option of a section that has no meaning in this definition.
fn refuse_all(draft: &mut Draft<'_>, words: &[Name], help: &str) {
    for option in options(draft, words) {
        let title = format!("`{}` is not supported here", option.name);
        draft.report.unsupported(UNSUPPORTED_OPTION, &option.at, title, help);
    }
}

/// Reads the words after `op`: `ACTION NAME=VALUE ...`.
fn operation(draft: &mut Draft<'_>, words: &[Name]) -> Option<Operation> {
    let (action, words) = words.split_first()?;
    if action.text.contains('=') {
        let title = format!("`op` needs an action before `{}`", action.text);
        draft.report.error("incomplete", &action.at, title, "write: op monitor interval=10s timeout=20s");
        return None;
    }
    let mut operation = Operation { action: action.text.clone(), ..Operation::default() };
    let setting = Setting { name: &action.text, value: "", at: action.at.clone() };
    let is_obeyed = setting.is_obeyed(Context::Action, &mut draft.report);
    for option in options(draft, words) {
        option.operation(Context::Operation, &mut operation, &mut draft.report);
    }
    if is_obeyed && action.text.contains(char::is_uppercase) {
        let title = format!("`op {}` is ignored, because actions are case-sensitive", action.text);
        draft.report.unsupported(UNSUPPORTED_OPTION, &action.at, title, "write it in lower case");
    } else if is_obeyed && (action.text != "monitor" || operation.interval.is_zero()) {
        let unused = [
            ("interval", !operation.interval.is_zero()),
            ("start-delay", operation.start_delay.is_some_and(|delay| !delay.is_zero())),
            ("enabled", operation.enabled == Some(false)),
        ];
        for (name, _) in unused.into_iter().filter(|(_, is_set)| *is_set) {
            let title = format!("`{name}` of `op {}` has no effect: it applies to recurring monitors", action.text);
            draft.report.note("misplaced-option", &action.at, title, "");
        }
    }
    Some(operation)
}

/// Adds the options after `op_params` or `op_meta` to the preceding operation.
fn extend_operation(draft: &mut Draft<'_>, operation: Option<&mut Operation>, words: &[Name]) {
    let Some(operation) = operation else { return refuse_all(draft, words, "write `op ACTION` before it") };
    for option in options(draft, words) {
        // These three are part of the resource's definition, on which all nodes must agree whatever their version.
        let agreed = (operation.interval, operation.timeout, operation.role);
        option.operation(Context::Operation, operation, &mut draft.report);
        if agreed != (operation.interval, operation.timeout, operation.role) {
            (operation.interval, operation.timeout, operation.role) = agreed;
            let title = format!("`{}` is not supported here", option.name);
            draft.report.unsupported(UNSUPPORTED_OPTION, &option.at, title, "write it directly after `op ACTION`");
        }
    }
}

/// Reads the meta attributes of a group or clone. Old configurations write those of a clone under `params`.
fn shell(draft: &mut Draft<'_>, id: &Name, words: &[Name], context: Context) -> Shell {
    let mut meta = Meta::default();
    for (section, words) in sections(words, "params") {
        for option in options(draft, words) {
            let is_meta = !matches!(context.lookup(option.name, option.value), Lookup::UnknownName);
            if section == "meta" || (is_meta && context == Context::Clone) {
                option.meta(context, &mut meta, &mut draft.report);
                if section != "meta" {
                    let title =
                        format!("`{}` takes effect here, but Pacemaker 2 ignores it as a parameter", option.name);
                    draft.report.note("not-yet", &option.at, title, "write `meta` before it, or remove it");
                }
            } else {
                let title = format!("`{}` is not supported here: members do not inherit parameters", option.name);
                let help = "write a meta attribute after `meta`, and a parameter on each primitive";
                draft.report.unsupported(UNSUPPORTED_OPTION, &option.at, title, help);
            }
        }
    }
    Shell { id: id.clone(), meta }
}

/// `group ID PRIMITIVE PRIMITIVE ... [meta ...]`
fn group(draft: &mut Draft<'_>, at: &Name, rest: &[Name]) {
    let Some(id) = id(draft, at, rest, "write: group ID PRIMITIVE PRIMITIVE") else { return };
    let is_member = |word: &&Name| {
        !word.text.contains('=') && !SECTIONS.iter().any(|section| section.eq_ignore_ascii_case(&word.text))
    };
    let members: Vec<Name> = rest[1..].iter().take_while(is_member).cloned().collect();
    let shell = shell(draft, id, &rest[1 + members.len()..], Context::Group);
    draft.element(Element::Group(shell, members));
}

/// `clone ID RESOURCE [meta ...]`; `ms` is one that can be promoted.
fn clone(draft: &mut Draft<'_>, promotable: bool, at: &Name, rest: &[Name]) {
    let how = "write: clone ID RESOURCE meta interleave=true";
    let Some(id) = id(draft, at, rest, how) else { return };
    let Some(of) = rest.get(1).filter(|of| !of.text.contains('=')) else {
        draft.report.error("incomplete", &id.at, format!("`{}` names no resource", id.text), how);
        return;
    };
    let mut shell = shell(draft, id, &rest[2..], Context::Clone);
    if promotable {
        shell.meta = as_promotable(shell.meta);
    }
    draft.element(Element::Clone(shell, of.clone(), promotable));
}

/// `node [N:] NAME [attributes ...] [utilization ...]`
fn node(draft: &mut Draft<'_>, at: &Name, rest: &[Name]) {
    let is_number = |word: &Name| {
        word.text.to_ascii_lowercase().starts_with("$id=") || (word.text.len() > 1 && word.text.ends_with(':'))
    };
    let rest = if rest.first().is_some_and(is_number) { &rest[1..] } else { rest };
    let Some(name) = id(draft, at, rest, "write: node NAME") else { return };
    let (bare, kind) = name.text.split_once(':').unwrap_or((&name.text, "member"));
    if matches!(kind, "remote" | "ping") {
        let title = format!("`{}`: nodes of type `{kind}` are not supported", name.text);
        let help = "configure ping nodes in ha.cf; every node that runs resources must run hearthd";
        draft.report.unsupported("not-here", &name.at, title, help);
        return;
    }
    let mut node = Node { name: Name { text: bare.to_string(), at: name.at.clone() }, ..Node::default() };
    for (section, words) in sections(&rest[1..], "attributes") {
        let options = options(draft, words);
        match section {
            "utilization" => node.room.extend(amounts(draft, options)),
            _ => node.attributes.extend(options.iter().map(|option| node_attribute(draft, option))),
        }
    }
    settings::add_node(draft, node);
}

/// Returns the name and value of a node attribute, and reports it if it is a special one that Hearth does not obey.
fn node_attribute(draft: &mut Draft<'_>, option: &Setting<'_>) -> (String, String) {
    let name = match option.check(Context::Node, &mut draft.report) {
        Lookup::Found(row) if matches!(row.support, Support::Obeyed { .. }) && !row.names[0].ends_with('*') => {
            row.names[0]
        }
        _ => option.name,
    };
    (name.to_string(), option.value.to_string())
}

/// `tag ID: RESOURCE ...`
fn tag(draft: &mut Draft<'_>, at: &Name, rest: &[Name]) {
    let Some(id) = id(draft, at, rest, "write: tag ID: RESOURCE RESOURCE") else { return };
    let id = Name { text: id.text.trim_end_matches(':').to_string(), at: id.at.clone() };
    if draft.claims(&id) {
        draft.tags.insert(id.text, rest[1..].to_vec());
    }
}

/// `modgroup GROUP add PRIMITIVE [before|after PRIMITIVE]`, `modgroup GROUP remove PRIMITIVE`
fn change_group(draft: &mut Draft<'_>, at: &Name, rest: &[Name]) {
    let [group, how, member, place @ ..] = rest else {
        let help = "write: modgroup GROUP add PRIMITIVE, or remove PRIMITIVE";
        return draft.report.error("incomplete", &at.at, "`modgroup` needs a group and a primitive", help);
    };
    let found = draft.elements.iter_mut().find_map(|element| match element {
        Element::Group(shell, members) if shell.id.text == group.text => Some(members),
        _ => None,
    });
    let Some(members) = found else {
        let title = format!("unknown group `{}`", group.text);
        return draft.report.error("no-resource", &group.at, title, "define the group first");
    };
    let position = |name: &Name| members.iter().position(|member| member.text == name.text);
    let absent = place.get(1).or((how.text == "remove").then_some(member)).filter(|name| position(name).is_none());
    if let Some(name) = absent {
        let title = format!("`{}` is not a member of the group `{}`", name.text, group.text);
        draft.report.unsupported(UNSUPPORTED_OPTION, &name.at, title, "correct the name");
    }
    match &*how.text {
        "remove" => members.retain(|name| name.text != member.text),
        "add" => {
            let at = match (place.first().map(|word| &*word.text), place.get(1).and_then(position)) {
                (Some("before"), Some(at)) => at,
                (Some("after"), Some(at)) => at + 1,
                _ => members.len(),
            };
            members.insert(at, member.clone());
        }
        _ => draft.report.error(
            "incomplete",
            &how.at,
            format!("`{}`: expected add or remove", how.text),
            "write: add or remove",
        ),
    }
}
