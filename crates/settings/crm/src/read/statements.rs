//! Dispatches the definitions of crm syntax by keyword, and parses nodes, resources and tags.

use super::draft::{DraftModel, UnresolvedResource, as_promotable};
use super::keywords::{SECTION_KEYWORDS, SHELL_COMMANDS};
use super::lexer::is_unreadable;
use super::tokens::{parse_id, parse_options};
use super::values::{Setting, parse_agent};
use super::{constraint, pasted, settings};
use crate::options::{OptionContext, OptionLookup, OptionSupport};
use crate::report::UNSUPPORTED_OPTION_CODE;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use hearth_model::{CollectiveResource, MetaAttributes, Name, NameValuePairs, Node, Operation, Primitive};

/// Fills the draft from the definitions of a text. Each definition must have at least one token.
pub(super) fn read_definitions(draft: &mut DraftModel<'_>, definitions: Vec<Vec<Name>>) {
    // Templates are read first, because a primitive may use a template that is defined after it.
    let mut templates: BTreeMap<String, Primitive> = BTreeMap::new();
    let mut deferred = Vec::new();
    for tokens in definitions {
        if has_unreadable_token(draft, &tokens) {
            continue;
        }
        if tokens[0].text.eq_ignore_ascii_case("rsc_template") {
            if let Some(template) = parse_primitive(draft, &tokens, &BTreeMap::new()) {
                templates.insert(template.id.text.clone(), template);
            }
        } else {
            deferred.push(tokens);
        }
    }

    let (mut shell_command, mut group_changes, mut unknown) = (None, Vec::new(), Vec::new());
    for tokens in deferred {
        let (name, args) = (&tokens[0], &tokens[1..]);
        match name.text.to_ascii_lowercase().as_str() {
            "primitive" => {
                if let Some(primitive) = parse_primitive(draft, &tokens, &templates) {
                    if let Some(template) = tokens[2].text.strip_prefix('@') {
                        draft.add_template_user(template, &primitive.id);
                    }
                    draft.add_element(UnresolvedResource::Primitive(primitive));
                }
            }
            "group" => read_group(draft, name, args),
            kind @ ("clone" | "ms" | "master") => read_clone(draft, kind != "clone", name, args),
            "node" => read_node(draft, name, args),
            "location" => constraint::read_location(draft, name, args),
            "colocation" | "collocation" => constraint::read_colocation(draft, name, args),
            "order" => constraint::read_order(draft, name, args),
            "rsc_ticket" => constraint::read_ticket(draft, name, args),
            "property" | "rsc_defaults" | "op_defaults" => settings::read_settings(draft, name, args),
            "modgroup" => {
                draft.keeps_order = true;
                group_changes.push(tokens);
            }
            "tag" => read_tag(draft, name, args),
            // These definitions do not affect placement. The configuration parser reads them.
            "fencing_topology" | "alert" => {}
            kind @ ("bundle" | "user" | "role" | "acl_target" | "acl_group") => {
                let help = match kind {
                    "bundle" => "run the container as an ordinary resource, or as a systemd unit",
                    _ => "members of the group haclient may use hearth",
                };
                draft.report.unsupported("not-here", &name.range, format!("`{kind}` is not supported"), help);
                if kind == "bundle" {
                    let inner = args.windows(2).filter(|pair| pair[0].text == "primitive").map(|pair| &pair[1]);
                    draft.refused_resources.extend(args.first().into_iter().chain(inner).map(|name| name.text.clone()));
                }
            }
            // A shell command shows that the text was typed into crmsh, and not loaded as a file.
            token if SHELL_COMMANDS.contains(&token) => {
                draft.keeps_order = true;
                shell_command.get_or_insert(name.clone());
            }
            _ => unknown.push(tokens),
        }
    }

    pasted::report_unknown_lines(&unknown, &mut draft.report);
    for tokens in &group_changes {
        read_modgroup(draft, &tokens[0], &tokens[1..]);
    }
    if let Some(token) = shell_command {
        let title = format!("`{}` is a shell command, not configuration", token.text);
        draft.report.note("shell", &token.range, title, "");
    }
}

/// Returns true, and reports an error, if a token contains an invisible character or invalid UTF-8.
fn has_unreadable_token(draft: &mut DraftModel<'_>, tokens: &[Name]) -> bool {
    let Some(token) = tokens.iter().find(|token| token.text.chars().any(is_unreadable)) else { return false };
    if !draft.report.count_if_suppressed("unreadable") {
        let is_text = !token.text.contains(char::REPLACEMENT_CHARACTER);
        let title = if is_text { "this word contains an invisible character" } else { "this word is not valid UTF-8" };
        draft.report.error("unreadable", &token.range, title, "delete the word and retype it");
    }
    true
}

/// Splits tokens at the section keywords, and returns each keyword with its tokens. Tokens before the first keyword
/// belong to `default_section`.
fn split_sections<'w>(tokens: &'w [Name], default_section: &'static str) -> Vec<(&'static str, &'w [Name])> {
    let section_of =
        |token: &Name| SECTION_KEYWORDS.into_iter().find(|section| section.eq_ignore_ascii_case(&token.text));
    let (mut sections, mut section, mut start) = (Vec::new(), default_section, 0);
    for (index, token) in tokens.iter().enumerate() {
        if let Some(next) = section_of(token) {
            sections.push((section, &tokens[start..index]));
            (section, start) = (next, index + 1);
        }
    }
    sections.push((section, &tokens[start..]));
    sections
}

fn to_pairs(options: Vec<Setting<'_>>) -> NameValuePairs {
    options.into_iter().map(|option| (option.name.to_string(), option.value.to_string())).collect()
}

/// Parses the utilization of a resource or the capacity of a node.
pub(super) fn parse_utilization(draft: &mut DraftModel<'_>, options: Vec<Setting<'_>>) -> Vec<(String, i64)> {
    let mut amounts = Vec::new();
    for option in options {
        match option.value.parse::<i32>() {
            Ok(amount) => amounts.push((option.name.to_string(), i64::from(amount))),
            Err(_) => {
                let title = format!("`{}={}`: expected a whole number", option.name, option.value);
                draft.report.error("bad-value", &option.range, title, "utilization is counted in whole numbers");
            }
        }
    }
    amounts
}

/// Parses `primitive ID AGENT ...`, or an `rsc_template`, which has the same form.
fn parse_primitive(
    draft: &mut DraftModel<'_>,
    tokens: &[Name],
    templates: &BTreeMap<String, Primitive>,
) -> Option<Primitive> {
    let usage = "write: primitive ID ocf:heartbeat:IPaddr2 params ip=10.0.0.50";
    let id = parse_id(draft, &tokens[0], &tokens[1..], usage)?;
    let Some(agent_token) = tokens.get(2) else {
        draft.report.error("incomplete", &id.range, format!("`{}` has no agent", id.text), usage);
        return None;
    };

    let mut primitive = match agent_token.text.strip_prefix('@') {
        Some(name) => match templates.get(name) {
            Some(template) => template.clone(),
            None => {
                let title = format!("there is no rsc_template `{name}`");
                draft.report.error("no-template", &agent_token.range, title, "define it, or name the agent here");
                return None;
            }
        },
        None => match parse_agent(&agent_token.text) {
            Some(agent) => Primitive { agent, ..Primitive::default() },
            None => {
                let title = format!("`{}` is not a valid agent name", agent_token.text);
                draft.report.error(
                    "bad-agent",
                    &agent_token.range,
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
        draft.report.unsupported(UNSUPPORTED_OPTION_CODE, &agent_token.range, "remote nodes are not supported", help);
    }

    // The daemon discards the notes about a fence device, so they must not suppress the same note about a resource.
    let noted_options = (primitive.agent.class == "stonith").then(|| draft.report.noted_options.clone());
    for (section, tokens) in split_sections(&tokens[3..], "params") {
        match section {
            "op" => primitive.operations.extend(parse_operation(draft, tokens)),
            "op_params" | "op_meta" => extend_operation(draft, primitive.operations.last_mut(), tokens),
            "meta" => {
                for option in parse_options(draft, tokens) {
                    option.store_meta(OptionContext::Resource, &mut primitive.meta, &mut draft.report);
                }
            }
            "utilization" => {
                let options = parse_options(draft, tokens);
                let amounts = parse_utilization(draft, options);
                primitive.utilization.retain(|(name, _)| amounts.iter().all(|(other, _)| other != name));
                primitive.utilization.extend(amounts);
            }
            "params" => {
                // The primitive's parameters override those of its template.
                let settings = parse_options(draft, tokens);
                check_parameters(draft, &primitive, &settings);
                let settings = to_pairs(settings);
                let names: BTreeSet<&str> = settings.iter().map(|(name, _)| name.as_str()).collect();
                primitive.params.retain(|(name, _)| !names.contains(name.as_str()));
                primitive.params.extend(settings);
            }
            _ => refuse_section_options(draft, tokens, "write it after `params`, `meta` or `op ACTION`"),
        }
    }
    if let Some(noted_options) = noted_options {
        draft.report.noted_options = noted_options;
    }

    primitive.operations.retain(|operation| !operation.action.is_empty());
    Some(primitive)
}

/// Reports parameters that the agent does not receive, or that were meant as meta attributes.
fn check_parameters(draft: &mut DraftModel<'_>, primitive: &Primitive, parameters: &[Setting<'_>]) {
    let class = primitive.agent.class.as_str();
    for parameter in parameters {
        let name = parameter.name;
        // Agents' own parameters have underscores, not dashes.
        if name.contains('-')
            && !matches!(OptionContext::Clone.lookup(name, parameter.value), OptionLookup::UnknownName)
        {
            draft.report.ignored_words.push(parameter.range.clone());
            let title = format!("`{name}` is a meta attribute, and has no effect as a parameter");
            draft.report.unsupported(UNSUPPORTED_OPTION_CODE, &parameter.range, title, "write `meta` before it");
        } else if matches!(class, "lsb" | "service") {
            let title = format!("`{name}` has no effect: {class} resources take no parameters");
            draft.report.note("unused-parameter", &parameter.range, title, "");
        }
    }
}

/// Refuses every option of a section that has no meaning in this definition.
fn refuse_section_options(draft: &mut DraftModel<'_>, tokens: &[Name], help: &str) {
    for option in parse_options(draft, tokens) {
        let title = format!("`{}` is not supported here", option.name);
        draft.report.unsupported(UNSUPPORTED_OPTION_CODE, &option.range, title, help);
    }
}

/// Parses the tokens after `op`: `ACTION NAME=VALUE ...`.
fn parse_operation(draft: &mut DraftModel<'_>, tokens: &[Name]) -> Option<Operation> {
    let (action, tokens) = tokens.split_first()?;
    if action.text.contains('=') {
        let title = format!("`op` needs an action before `{}`", action.text);
        draft.report.error("incomplete", &action.range, title, "write: op monitor interval=10s timeout=20s");
        return None;
    }

    let mut operation = Operation { action: action.text.clone(), ..Operation::default() };
    let setting = Setting { name: &action.text, value: "", range: action.range.clone() };
    let is_obeyed = setting.is_obeyed(OptionContext::Action, &mut draft.report);
    for option in parse_options(draft, tokens) {
        option.store_in_operation(OptionContext::Operation, &mut operation, &mut draft.report);
    }

    if is_obeyed && action.text.contains(char::is_uppercase) {
        let title = format!("`op {}` is ignored, because actions are case-sensitive", action.text);
        draft.report.unsupported(UNSUPPORTED_OPTION_CODE, &action.range, title, "write it in lower case");
    } else if is_obeyed && (action.text != "monitor" || operation.interval.is_zero()) {
        let unused = [
            ("interval", !operation.interval.is_zero()),
            ("start-delay", operation.start_delay.is_some_and(|delay| !delay.is_zero())),
            ("enabled", operation.enabled == Some(false)),
        ];
        for (name, _) in unused.into_iter().filter(|(_, is_set)| *is_set) {
            let title = format!("`{name}` of `op {}` has no effect: it applies to recurring monitors", action.text);
            draft.report.note("misplaced-option", &action.range, title, "");
        }
    }
    Some(operation)
}

/// Adds the options after `op_params` or `op_meta` to the preceding operation.
fn extend_operation(draft: &mut DraftModel<'_>, operation: Option<&mut Operation>, tokens: &[Name]) {
    let Some(operation) = operation else {
        return refuse_section_options(draft, tokens, "write `op ACTION` before it");
    };
    for option in parse_options(draft, tokens) {
        // The interval, timeout and role are part of the resource definition, on which nodes of all versions must
        // agree. They therefore cannot be set in this section.
        let shared_fields = (operation.interval, operation.timeout, operation.role);
        option.store_in_operation(OptionContext::Operation, operation, &mut draft.report);
        if shared_fields != (operation.interval, operation.timeout, operation.role) {
            (operation.interval, operation.timeout, operation.role) = shared_fields;
            let title = format!("`{}` is not supported here", option.name);
            draft.report.unsupported(
                UNSUPPORTED_OPTION_CODE,
                &option.range,
                title,
                "write it directly after `op ACTION`",
            );
        }
    }
}

/// Reads the meta attributes of a group or clone. Old configurations write those of a clone under `params`.
fn parse_group_or_clone(
    draft: &mut DraftModel<'_>,
    id: &Name,
    tokens: &[Name],
    context: OptionContext,
) -> CollectiveResource {
    let mut meta = MetaAttributes::default();
    for (section, tokens) in split_sections(tokens, "params") {
        for option in parse_options(draft, tokens) {
            let is_meta = !matches!(context.lookup(option.name, option.value), OptionLookup::UnknownName);
            if section == "meta" || (is_meta && context == OptionContext::Clone) {
                option.store_meta(context, &mut meta, &mut draft.report);
                if section != "meta" {
                    draft.report.ignored_words.push(option.range.clone());
                    let title =
                        format!("`{}` takes effect here, but Pacemaker 2 ignores it as a parameter", option.name);
                    draft.report.note("not-yet", &option.range, title, "write `meta` before it, or remove it");
                }
            } else {
                let title = format!("`{}` is not supported here: members do not inherit parameters", option.name);
                let help = "write a meta attribute after `meta`, and a parameter on each primitive";
                draft.report.unsupported(UNSUPPORTED_OPTION_CODE, &option.range, title, help);
            }
        }
    }
    CollectiveResource { id: id.clone(), meta }
}

/// Reads `group ID PRIMITIVE PRIMITIVE ... [meta ...]`.
fn read_group(draft: &mut DraftModel<'_>, keyword: &Name, args: &[Name]) {
    let Some(id) = parse_id(draft, keyword, args, "write: group ID PRIMITIVE PRIMITIVE") else { return };
    let is_member = |token: &&Name| {
        !token.text.contains('=') && !SECTION_KEYWORDS.iter().any(|section| section.eq_ignore_ascii_case(&token.text))
    };
    let members: Vec<Name> = args[1..].iter().take_while(is_member).cloned().collect();
    let collective = parse_group_or_clone(draft, id, &args[1 + members.len()..], OptionContext::Group);
    draft.add_element(UnresolvedResource::Group(collective, members));
}

/// Reads `clone ID RESOURCE [meta ...]`, or `ms`, which defines a promotable clone.
fn read_clone(draft: &mut DraftModel<'_>, promotable: bool, keyword: &Name, args: &[Name]) {
    let usage = "write: clone ID RESOURCE meta interleave=true";
    let Some(id) = parse_id(draft, keyword, args, usage) else { return };
    let Some(resource) = args.get(1).filter(|resource| !resource.text.contains('=')) else {
        draft.report.error("incomplete", &id.range, format!("`{}` names no resource", id.text), usage);
        return;
    };

    let mut collective = parse_group_or_clone(draft, id, &args[2..], OptionContext::Clone);
    if promotable {
        collective.meta = as_promotable(collective.meta);
    }
    draft.add_element(UnresolvedResource::Clone(collective, resource.clone(), promotable));
}

/// Reads `node [N:] NAME [attributes ...] [utilization ...]`.
fn read_node(draft: &mut DraftModel<'_>, keyword: &Name, args: &[Name]) {
    let is_node_id = |token: &Name| {
        token.text.to_ascii_lowercase().starts_with("$id=") || (token.text.len() > 1 && token.text.ends_with(':'))
    };
    let args = if args.first().is_some_and(is_node_id) { &args[1..] } else { args };
    let Some(name) = parse_id(draft, keyword, args, "write: node NAME") else { return };

    let (bare, kind) = name.text.split_once(':').unwrap_or((&name.text, "member"));
    if matches!(kind, "remote" | "ping") {
        let title = format!("`{}`: nodes of type `{kind}` are not supported", name.text);
        let help = "configure ping nodes in ha.cf; every node that runs resources must run hearthd";
        draft.report.unsupported("not-here", &name.range, title, help);
        return;
    }

    let mut node = Node { name: Name { text: bare.to_string(), range: name.range.clone() }, ..Node::default() };
    for (section, tokens) in split_sections(&args[1..], "attributes") {
        let options = parse_options(draft, tokens);
        match section {
            "utilization" => node.capacity.extend(parse_utilization(draft, options)),
            _ => node.attributes.extend(options.iter().map(|option| node_attribute(draft, option))),
        }
    }
    settings::add_node(draft, node);
}

/// Returns the name and value of a node attribute. Reports a diagnostic if the attribute has a special meaning in
/// Pacemaker that Hearth does not implement.
fn node_attribute(draft: &mut DraftModel<'_>, option: &Setting<'_>) -> (String, String) {
    let name = match option.check_support(OptionContext::Node, &mut draft.report) {
        OptionLookup::Found(row)
            if matches!(row.support, OptionSupport::Obeyed { .. }) && !row.names[0].ends_with('*') =>
        {
            row.names[0]
        }
        _ => option.name,
    };
    (name.to_string(), option.value.to_string())
}

/// Reads `tag ID: RESOURCE ...`.
fn read_tag(draft: &mut DraftModel<'_>, keyword: &Name, args: &[Name]) {
    let Some(id) = parse_id(draft, keyword, args, "write: tag ID: RESOURCE RESOURCE") else { return };
    let id = Name { text: id.text.trim_end_matches(':').to_string(), range: id.range.clone() };
    if draft.register_id(&id) {
        draft.tags.insert(id.text, args[1..].to_vec());
    }
}

/// Applies `modgroup GROUP add PRIMITIVE [before|after PRIMITIVE]` or `modgroup GROUP remove PRIMITIVE`.
fn read_modgroup(draft: &mut DraftModel<'_>, keyword: &Name, args: &[Name]) {
    let [group, verb, member, placement @ ..] = args else {
        let help = "write: modgroup GROUP add PRIMITIVE, or remove PRIMITIVE";
        return draft.report.error("incomplete", &keyword.range, "`modgroup` needs a group and a primitive", help);
    };

    let group_members = draft.elements.iter_mut().find_map(|element| match element {
        UnresolvedResource::Group(collective, members) if collective.id.text == group.text => Some(members),
        _ => None,
    });
    let Some(members) = group_members else {
        let title = format!("unknown group `{}`", group.text);
        return draft.report.error("no-resource", &group.range, title, "define the group first");
    };

    let position = |name: &Name| members.iter().position(|member| member.text == name.text);
    let removed = (verb.text == "remove").then_some(member);
    let absent = placement.get(1).or(removed).filter(|name| position(name).is_none());
    if let Some(name) = absent {
        let title = format!("`{}` is not a member of the group `{}`", name.text, group.text);
        draft.report.unsupported(UNSUPPORTED_OPTION_CODE, &name.range, title, "correct the name");
    }

    match &*verb.text {
        "remove" => members.retain(|name| name.text != member.text),
        "add" => {
            let index = match (placement.first().map(|token| &*token.text), placement.get(1).and_then(position)) {
                (Some("before"), Some(index)) => index,
                (Some("after"), Some(index)) => index + 1,
                _ => members.len(),
            };
            members.insert(index, member.clone());
        }
        _ => draft.report.error(
            "incomplete",
            &verb.range,
            format!("`{}`: expected add or remove", verb.text),
            "write: add or remove",
        ),
    }
}
