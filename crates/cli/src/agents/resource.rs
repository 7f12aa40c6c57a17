//! `crm_resource` and `crm_failcount`: what agents ask of them.

use super::options::{Given, Known, Value};
use super::{Answer, NO_SUCH, configured, node_option, set, status, usage};
use hearth_control::{AttributeOf, ResourceView, RunState, Status};
use hearth_types::{Instance, meta_variable};
use std::path::Path;
use std::time::Duration;

const OPTIONS: &[Known] = &[
    ("r", &["resource"], Value::Next),
    ("NH", &["node", "host", "host-uname"], Value::Next),
    ("W", &["locate"], Value::None),
    ("l", &["list-raw"], Value::None),
    ("O", &["list-operations"], Value::None),
    ("g", &["get-parameter"], Value::Next),
    ("p", &["set-parameter"], Value::Next),
    ("d", &["delete-parameter"], Value::Next),
    ("v", &["parameter-value"], Value::Next),
    ("m", &["meta"], Value::None),
    ("z", &["utilization"], Value::None),
    ("Q", &["quiet"], Value::None),
    ("V", &["verbose"], Value::None),
];

const CRM_FAILCOUNT: &[Known] = &[
    ("r", &["resource"], Value::Next),
    ("NU", &["node"], Value::Next),
    ("G", &["query", "get-value"], Value::None),
    ("qQ", &["quiet"], Value::None),
    ("V", &["verbose"], Value::None),
];

/// None: it is asked for something that `hearth` has another command for.
pub(super) fn run(socket: &Path, arguments: &[String]) -> Option<Answer> {
    let given = Given::read(arguments, OPTIONS).ok()?;
    let changes = given.has("utilization") && (given.has("set-parameter") || given.has("delete-parameter"));
    let asks = ["locate", "list-raw", "list-operations", "get-parameter"].iter().any(|name| given.has(name));
    (asks || changes).then(|| answer(socket, &given))
}

fn answer(socket: &Path, given: &Given) -> Answer {
    let status = status(socket)?;
    if given.has("list-raw") {
        return Ok(status.resources.iter().map(|resource| format!("{}\n", resource.id)).collect());
    }
    if given.has("list-operations") {
        return operations(given, &status);
    }
    let (name, instances) = selected(given, &status)?;
    if given.has("locate") {
        return Ok(locate(given, name, &instances));
    }
    let of = AttributeOf::Set { set: format!("{name}-utilization") };
    if let Some(param) = given.value("set-parameter") {
        let value = given.value("parameter-value").unwrap_or_default();
        set(socket, of, param, Some(value), Duration::ZERO)?;
        return Ok(format!(
            "Set '{name}' option: id={name}-utilization-{param} set={name}-utilization name={param} value={value}\n"
        ));
    }
    if let Some(param) = given.value("delete-parameter") {
        set(socket, of, param, None, Duration::ZERO)?;
        return Ok(format!("Deleted '{name}' option: id={name}-utilization-{param} name={param}\n"));
    }
    let param = given.value("get-parameter").unwrap_or_default();
    let value = match given.has("utilization") {
        true => status.attributes.iter().find(|it| it.of == of && it.name == param).map(|it| it.value.clone()),
        false => own(name, param, given.has("meta")),
    };
    match value.map_or_else(|| configured_value(given, name, param), |value| Ok(Some(value)))? {
        Some(value) => Ok(format!("{value}\n")),
        // As Pacemaker has it: nothing, and no failure.
        None => {
            eprintln!("Attribute '{param}' not found for '{name}'");
            Ok(String::new())
        }
    }
}

/// Returns the name after `--resource` and everything that it stands for: a primitive, the members of a group, or the instances
/// and promoted roles of a clone or of a primitive in it.
fn selected<'a>(given: &'a Given, status: &'a Status) -> Result<(&'a str, Vec<&'a ResourceView>), (String, u8)> {
    let name = given.value("resource").ok_or_else(|| usage("Must supply a resource id with -r".to_owned()))?;
    let named = |name: &str| -> Vec<&ResourceView> {
        let is_named = |id: &String| id == name || Instance::split(id).0 == name;
        let by = |id: fn(&ResourceView) -> &String| status.resources.iter().filter(move |it| is_named(id(it)));
        let primitives: Vec<_> = by(|it| &it.id).collect();
        if primitives.is_empty() { by(|it| &it.group).collect() } else { primitives }
    };
    let mut found = named(name);
    // Notifications name clone instances with a number, as in `db:0`.
    if let Some((primitive, _)) = name.rsplit_once(':').filter(|(_, it)| found.is_empty() && it.parse::<u32>().is_ok())
    {
        found = named(primitive);
    }
    // An agent from haresources knows its resource by a name that can be part of a file name.
    if let Some(id) = std::env::var("HEARTH_RESOURCE").ok().filter(|_| found.is_empty() && is_own(name)) {
        found = named(&id);
    }
    // The status does not name a group inside a clone.
    if found.is_empty() {
        let model = configured::model()?;
        let unit = model.units.iter().find(|unit| unit.names().any(|known| known.text == name));
        found = unit.map(|unit| named(&unit.id().text)).unwrap_or_default();
    }
    if found.is_empty() { Err((format!("Resource '{name}' not found"), NO_SUCH)) } else { Ok((name, found)) }
}

fn locate(given: &Given, name: &str, instances: &[&ResourceView]) -> String {
    let running = || instances.iter().filter(|it| it.state == RunState::Started);
    let mut nodes: Vec<&String> = Vec::new();
    for node in running().filter_map(|it| it.node.as_ref()) {
        if !nodes.contains(&node) {
            nodes.push(node);
        }
    }
    let line = |node: &&String| {
        let is_promoted =
            running().any(|it| Instance::split(&it.id).1.is_promoted() && it.node.as_ref() == Some(*node));
        // LINBIT's agent only recognises the older name of this role.
        format!("resource {name} is running on: {node}{}\n", if is_promoted { " Master" } else { "" })
    };
    match (nodes.is_empty(), given.has("quiet")) {
        (_, true) => nodes.iter().map(|node| format!("{node}\n")).collect(),
        (true, false) => format!("resource {name} is NOT running\n"),
        (false, false) => nodes.iter().map(line).collect(),
    }
}

/// Lists the last start, stop, promotion or demotion of each active resource. Agents look for lines that end with `pending`.
fn operations(given: &Given, status: &Status) -> Answer {
    let node = given.value("node").map(|_| node_option(status, given)).transpose()?;
    let resources = if given.has("resource") { selected(given, status)?.1 } else { status.resources.iter().collect() };
    let line = |resource: &ResourceView| {
        let on = resource.node.as_ref().filter(|on| node.as_ref().is_none_or(|node| node == *on))?;
        let (name, instance) = Instance::split(&resource.id);
        let (role, start, stop) =
            if instance.is_promoted() { ("Promoted", "promote", "demote") } else { ("Started", "start", "stop") };
        let (action, state) = match resource.state {
            RunState::Started => (start, "complete"),
            RunState::Starting => (start, "pending"),
            RunState::Stopping => (stop, "pending"),
            _ => return None,
        };
        Some(format!("{name}\t({}):\t {role}: {name}_{action}_0 (node={on}): {state}\n", resource.agent))
    };
    Ok(resources.into_iter().filter_map(line).collect())
}

fn is_own(name: &str) -> bool {
    std::env::var("OCF_RESOURCE_INSTANCE").is_ok_and(|own| own == name)
}

/// What the agent that asks was told of itself.
fn own(name: &str, param: &str, is_meta: bool) -> Option<String> {
    let variable = if is_meta { meta_variable(param) } else { format!("OCF_RESKEY_{param}") };
    std::env::var(variable).ok().filter(|_| is_own(name))
}

fn configured_value(given: &Given, name: &str, param: &str) -> Result<Option<String>, (String, u8)> {
    let model = configured::model()?;
    if given.has("meta") {
        return Ok(configured::meta_attribute(&model, name, param));
    }
    let primitive = model.primitives().map(|(_, primitive)| primitive).find(|primitive| primitive.id.text == name);
    Ok(primitive.and_then(|primitive| match given.has("utilization") {
        true => configured::value(&primitive.needs, param),
        false => configured::value(&primitive.params, param),
    }))
}

/// Answers a query of a fail count. Returns `None` for any other command line.
pub(super) fn crm_failcount(socket: &Path, arguments: &[String]) -> Option<Answer> {
    let given = Given::read(arguments, CRM_FAILCOUNT).ok()?;
    Some(status(socket).and_then(|status| {
        let (node, (name, instances)) = (node_option(&status, &given)?, selected(&given, &status)?);
        let failures = status.failures.iter().filter(|it| it.node == node);
        let count: u32 =
            failures.filter(|it| instances.iter().any(|own| own.id == it.resource)).map(|it| it.count).sum();
        let prefix =
            if given.has("quiet") { String::new() } else { format!("scope=status  name=fail-count-{name} value=") };
        Ok(format!("{prefix}{count}\n"))
    }))
}
