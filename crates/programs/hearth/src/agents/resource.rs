//! Emulates the parts of `crm_resource` and `crm_failcount` that agents use.

use super::options::{OptionSpec, ParsedOptions, ValueMode};
use super::{
    EXIT_NO_SUCH_OBJECT, ToolError, ToolResult, configured, fetch_status, node_option, set_attribute, usage_error,
};
use hearth_api::{AttributeScope, ResourceView, RunState, Status};
use hearth_types::{Instance, meta_variable};
use std::path::Path;
use std::time::Duration;

const CRM_RESOURCE_OPTIONS: &[OptionSpec] = &[
    ("r", &["resource"], ValueMode::Required),
    ("NH", &["node", "host", "host-uname"], ValueMode::Required),
    ("W", &["locate"], ValueMode::None),
    ("l", &["list-raw"], ValueMode::None),
    ("O", &["list-operations"], ValueMode::None),
    ("g", &["get-parameter"], ValueMode::Required),
    ("p", &["set-parameter"], ValueMode::Required),
    ("d", &["delete-parameter"], ValueMode::Required),
    ("v", &["parameter-value"], ValueMode::Required),
    ("m", &["meta"], ValueMode::None),
    ("z", &["utilization"], ValueMode::None),
    ("Q", &["quiet"], ValueMode::None),
    ("V", &["verbose"], ValueMode::None),
];

const CRM_FAILCOUNT_OPTIONS: &[OptionSpec] = &[
    ("r", &["resource"], ValueMode::Required),
    ("NU", &["node"], ValueMode::Required),
    ("G", &["query", "get-value"], ValueMode::None),
    ("qQ", &["quiet"], ValueMode::None),
    ("V", &["verbose"], ValueMode::None),
];

/// Handles a `crm_resource` query or utilization update. Returns `None` for any other command line, which the caller
/// translates into a `hearth` command instead.
pub(super) fn run(socket: &Path, arguments: &[String]) -> Option<ToolResult> {
    let options = ParsedOptions::parse(arguments, CRM_RESOURCE_OPTIONS).ok()?;
    let is_update = options.has_option("utilization")
        && (options.has_option("set-parameter") || options.has_option("delete-parameter"));
    let is_query =
        ["locate", "list-raw", "list-operations", "get-parameter"].iter().any(|name| options.has_option(name));
    (is_query || is_update).then(|| handle_command(socket, &options))
}

fn handle_command(socket: &Path, options: &ParsedOptions) -> ToolResult {
    let status = fetch_status(socket)?;
    if options.has_option("list-raw") {
        return Ok(status.resources.iter().map(|resource| format!("{}\n", resource.id)).collect());
    }
    if options.has_option("list-operations") {
        return list_operations(options, &status);
    }

    let (name, instances) = select_resources(options, &status)?;
    if options.has_option("locate") {
        return Ok(format_locations(options, name, &instances));
    }

    let scope = AttributeScope::Set { set: format!("{name}-utilization") };
    if let Some(param) = options.value("set-parameter") {
        let value = options.value("parameter-value").unwrap_or_default();
        set_attribute(socket, scope, param, Some(value), Duration::ZERO)?;
        return Ok(format!(
            "Set '{name}' option: id={name}-utilization-{param} set={name}-utilization name={param} value={value}\n"
        ));
    }
    if let Some(param) = options.value("delete-parameter") {
        set_attribute(socket, scope, param, None, Duration::ZERO)?;
        return Ok(format!("Deleted '{name}' option: id={name}-utilization-{param} name={param}\n"));
    }

    let param = options.value("get-parameter").unwrap_or_default();
    let value = match options.has_option("utilization") {
        true => {
            status.attributes.iter().find(|view| view.of == scope && view.name == param).map(|view| view.value.clone())
        }
        false => environment_value(name, param, options.has_option("meta")),
    };
    let value = if value.is_some() { value } else { configured_value(options, name, param)? };
    match value {
        Some(value) => Ok(format!("{value}\n")),
        // As in Pacemaker, a missing attribute gives no output and is not an error.
        None => {
            eprintln!("Attribute '{param}' not found for '{name}'");
            Ok(String::new())
        }
    }
}

/// Returns the name after `--resource` and the resources that it selects: a primitive, the members of a group, or the
/// instances and promoted roles of a clone or of a primitive in a clone.
fn select_resources<'a>(
    options: &'a ParsedOptions,
    status: &'a Status,
) -> Result<(&'a str, Vec<&'a ResourceView>), ToolError> {
    let name = options.value("resource").ok_or_else(|| usage_error("Must supply a resource id with -r".to_owned()))?;
    let find_by_name = |name: &str| -> Vec<&ResourceView> {
        let is_named = |id: &String| id == name || Instance::split(id).0 == name;
        let matching =
            |id: fn(&ResourceView) -> &String| status.resources.iter().filter(move |resource| is_named(id(resource)));
        let primitives: Vec<_> = matching(|resource| &resource.id).collect();
        if primitives.is_empty() { matching(|resource| &resource.group).collect() } else { primitives }
    };

    let mut found = find_by_name(name);
    // Notifications name clone instances with a number, as in `db:0`.
    if let Some((primitive, _)) =
        name.rsplit_once(':').filter(|(_, suffix)| found.is_empty() && suffix.parse::<u32>().is_ok())
    {
        found = find_by_name(primitive);
    }
    // An agent from haresources knows its resource by a different name, which is safe to use in a file name.
    if let Some(id) = std::env::var("HEARTH_RESOURCE").ok().filter(|_| found.is_empty() && is_calling_resource(name)) {
        found = find_by_name(&id);
    }
    // The status does not contain the name of a group that is inside a clone, so look the name up in resources.crm.
    if found.is_empty() {
        let model = configured::read_model()?;
        let unit = model.units.iter().find(|unit| unit.names().any(|id| id.text == name));
        found = unit.map(|unit| find_by_name(&unit.id().text)).unwrap_or_default();
    }

    if found.is_empty() {
        Err(ToolError::new(format!("Resource '{name}' not found"), EXIT_NO_SUCH_OBJECT))
    } else {
        Ok((name, found))
    }
}

fn format_locations(options: &ParsedOptions, name: &str, instances: &[&ResourceView]) -> String {
    let running = || instances.iter().filter(|instance| instance.state == RunState::Started);
    let mut nodes: Vec<&String> = Vec::new();
    for node in running().filter_map(|instance| instance.node.as_ref()) {
        if !nodes.contains(&node) {
            nodes.push(node);
        }
    }

    let line = |node: &&String| {
        let is_promoted = running()
            .any(|instance| Instance::split(&instance.id).1.is_promoted() && instance.node.as_ref() == Some(*node));
        // LINBIT's agent only recognises the older name of this role.
        format!("resource {name} is running on: {node}{}\n", if is_promoted { " Master" } else { "" })
    };
    match (nodes.is_empty(), options.has_option("quiet")) {
        (_, true) => nodes.iter().map(|node| format!("{node}\n")).collect(),
        (true, false) => format!("resource {name} is NOT running\n"),
        (false, false) => nodes.iter().map(line).collect(),
    }
}

/// Lists the last start, stop, promotion or demotion of each active resource. Agents look for lines that end with `pending`.
fn list_operations(options: &ParsedOptions, status: &Status) -> ToolResult {
    let node = options.value("node").map(|_| node_option(status, options)).transpose()?;
    let resources = if options.has_option("resource") {
        select_resources(options, status)?.1
    } else {
        status.resources.iter().collect()
    };
    let line = |resource: &ResourceView| {
        let active_node =
            resource.node.as_ref().filter(|active_node| node.as_ref().is_none_or(|node| node == *active_node))?;
        let (name, instance) = Instance::split(&resource.id);
        let (role, start, stop) =
            if instance.is_promoted() { ("Promoted", "promote", "demote") } else { ("Started", "start", "stop") };

        let (action, state) = match resource.state {
            RunState::Started => (start, "complete"),
            RunState::Starting => (start, "pending"),
            RunState::Stopping => (stop, "pending"),
            _ => return None,
        };
        Some(format!("{name}\t({}):\t {role}: {name}_{action}_0 (node={active_node}): {state}\n", resource.agent))
    };
    Ok(resources.into_iter().filter_map(line).collect())
}

fn is_calling_resource(name: &str) -> bool {
    std::env::var("OCF_RESOURCE_INSTANCE").is_ok_and(|instance| instance == name)
}

/// Returns a parameter or meta attribute from the environment, if `name` is the resource of the calling agent.
fn environment_value(name: &str, param: &str, is_meta: bool) -> Option<String> {
    let variable = if is_meta { meta_variable(param) } else { format!("OCF_RESKEY_{param}") };
    std::env::var(variable).ok().filter(|_| is_calling_resource(name))
}

fn configured_value(options: &ParsedOptions, name: &str, param: &str) -> Result<Option<String>, ToolError> {
    let model = configured::read_model()?;
    if options.has_option("meta") {
        return Ok(configured::meta_attribute(&model, name, param));
    }
    let primitive = model.primitives().map(|(_, primitive)| primitive).find(|primitive| primitive.id.text == name);
    Ok(primitive.and_then(|primitive| match options.has_option("utilization") {
        true => configured::lookup_value(&primitive.utilization, param),
        false => configured::lookup_value(&primitive.params, param),
    }))
}

/// Answers a query of a fail count. Returns `None` for any other command line.
pub(super) fn crm_failcount(socket: &Path, arguments: &[String]) -> Option<ToolResult> {
    let options = ParsedOptions::parse(arguments, CRM_FAILCOUNT_OPTIONS).ok()?;
    Some(fetch_status(socket).and_then(|status| {
        let node = node_option(&status, &options)?;
        let (name, instances) = select_resources(&options, &status)?;

        let failures = status.failures.iter().filter(|failure| failure.node == node);
        let count: u32 = failures
            .filter(|failure| instances.iter().any(|instance| instance.id == failure.resource))
            .map(|failure| failure.count)
            .sum();

        let prefix = if options.has_option("quiet") {
            String::new()
        } else {
            format!("scope=status  name=fail-count-{name} value=")
        };
        Ok(format!("{prefix}{count}\n"))
    }))
}
