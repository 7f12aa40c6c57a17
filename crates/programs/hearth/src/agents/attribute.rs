//! Emulates `crm_attribute`, `crm_master` and `attrd_updater`.

use super::options::{OptionSpec, ParsedOptions, ValueMode};
use super::{
    EXIT_NO_SUCH_OBJECT, ToolError, ToolResult, configured, fetch_status, node_id, node_option, set_attribute,
    usage_error,
};
use crate::output::quote_argument;
use hearth_api::{AttributeScope, AttributeView, Status};
use std::path::Path;
use std::time::Duration;

const NOT_FOUND_MESSAGE: &str = "Error performing operation: No such device or address";
/// The property set in which a cluster property is stored if the command does not name one.
const DEFAULT_PROPERTY_SET: &str = "cib-bootstrap-options";
/// Cluster properties that would change Pacemaker's behaviour. Hearth reads them only from resources.crm.
const CONFIGURED_PROPERTIES: [&str; 8] = [
    "maintenance-mode",
    "no-quorum-policy",
    "placement-strategy",
    "start-failure-is-fatal",
    "stonith-action",
    "stonith-enabled",
    "stop-all-resources",
    "symmetric-cluster",
];

const CRM_ATTRIBUTE_OPTIONS: &[OptionSpec] = &[
    ("n", &["name", "attr-name"], ValueMode::Required),
    ("N", &["node", "uname"], ValueMode::Required),
    ("U", &["node"], ValueMode::Required),
    ("v", &["update", "attr-value"], ValueMode::Required),
    ("D", &["delete", "delete-attr"], ValueMode::None),
    ("G", &["query", "get-value"], ValueMode::None),
    ("l", &["lifetime"], ValueMode::Required),
    ("p", &["promotion"], ValueMode::Optional),
    ("t", &["type"], ValueMode::Required),
    ("s", &["set-name"], ValueMode::Required),
    ("d", &["default"], ValueMode::Required),
    ("z", &["utilization"], ValueMode::None),
    ("qQ", &["quiet"], ValueMode::None),
    ("i", &["id", "attr-id"], ValueMode::Required),
    ("V", &["verbose"], ValueMode::None),
    ("!", &["inhibit-policy-engine"], ValueMode::None),
];

const ATTRD_UPDATER_OPTIONS: &[OptionSpec] = &[
    ("n", &["name"], ValueMode::Required),
    ("UvB", &["update", "update-both"], ValueMode::Required),
    ("Y", &["update-delay"], ValueMode::None),
    ("Q", &["query"], ValueMode::None),
    ("D", &["delete"], ValueMode::None),
    ("R", &["refresh"], ValueMode::None),
    ("d", &["delay"], ValueMode::Required),
    ("s", &["set"], ValueMode::Required),
    ("S", &["section"], ValueMode::Required),
    ("N", &["node"], ValueMode::Required),
    ("A", &["all"], ValueMode::None),
    ("l", &["lifetime"], ValueMode::Required),
    ("p", &["private"], ValueMode::None),
    ("q", &["quiet"], ValueMode::None),
    ("V", &["verbose"], ValueMode::None),
];

pub(super) fn crm_attribute(socket: &Path, arguments: &[String]) -> ToolResult {
    let options = ParsedOptions::parse(arguments, CRM_ATTRIBUTE_OPTIONS)?;
    // By default, the promotion score of a clone instance is transient (lifetime `reboot`).
    run_attribute_command(socket, &options, if options.has_option("promotion") { "reboot" } else { "forever" })
}

/// Queries, sets or deletes the promotion score of the calling resource.
pub(super) fn crm_master(socket: &Path, arguments: &[String]) -> ToolResult {
    let mut specs = CRM_ATTRIBUTE_OPTIONS.to_vec();
    specs.push(("r", &["promotion", "resource"], ValueMode::Required));
    let mut options = ParsedOptions::parse(arguments, &specs)?;
    if !options.has_option("promotion") {
        options.add_flag("promotion");
    }
    run_attribute_command(socket, &options, "forever")
}

/// Queries, updates or deletes an attribute. `default_lifetime` applies to a node attribute without `--lifetime`.
fn run_attribute_command(socket: &Path, options: &ParsedOptions, default_lifetime: &str) -> ToolResult {
    let name = match options.value("name") {
        Some(name) => name.to_owned(),
        None if options.has_option("promotion") => {
            let instance = options.value("promotion").map(str::to_owned);
            let instance = instance.or_else(|| std::env::var("OCF_RESOURCE_INSTANCE").ok());
            let missing_resource = || usage_error("-p needs a resource, or OCF_RESOURCE_INSTANCE".to_owned());
            format!("master-{}", instance.filter(|instance| !instance.is_empty()).ok_or_else(missing_resource)?)
        }
        None => return Err(usage_error("Must specify -n or -p option".to_owned())),
    };

    let status = fetch_status(socket)?;
    let is_node_attribute = options.has_option("node")
        || options.has_option("lifetime")
        || options.has_option("promotion")
        || options.has_option("utilization");
    let (section, scope) = match options.value("type") {
        None | Some("nodes" | "status") if is_node_attribute || options.has_option("type") => {
            let node = node_option(&status, options)?;
            let default_lifetime = if options.value("type") == Some("status") { "reboot" } else { default_lifetime };
            match options.value("lifetime").unwrap_or(default_lifetime) {
                _ if options.has_option("utilization") => ("nodes", AttributeScope::Capacity { node }),
                "reboot" => ("status", AttributeScope::Run { node }),
                "forever" => ("nodes", AttributeScope::Node { node }),
                other => {
                    return Err(ToolError::new(format!("Valid lifetimes are reboot and forever, not {other}"), 76));
                }
            }
        }
        None | Some("crm_config") => {
            let set = options.value("set-name").unwrap_or(DEFAULT_PROPERTY_SET).to_owned();
            ("crm_config", AttributeScope::Set { set })
        }
        Some(other) => return Err(usage_error(format!("{other} is not supported by Hearth"))),
    };

    if let Some(value) = options.value("update") {
        reject_ineffective_update(&scope, &name)?;
        return set_attribute(socket, scope, &name, Some(value), Duration::ZERO).map(|()| String::new());
    }

    let found = find_attribute_value(&status.attributes, &scope, &name, options.has_option("set-name"));
    // An empty value in the cluster state hides the initial value in resources.crm, which an agent has deleted.
    let is_agent_state = configured::is_agent_state(&scope, &name);
    let has_initial_value = || Ok::<_, ToolError>(configured::configured_attribute(&scope, &name)?.is_some());
    if options.has_option("delete") {
        let replacement = (is_agent_state && has_initial_value()?).then_some("");
        if found.is_none() && replacement.is_none() {
            let refusal = format!("{name} is set in resources.crm; remove it with `hearth configure edit`");
            return if has_initial_value()? { Err(usage_error(refusal)) } else { Ok(String::new()) };
        }

        let id = match &scope {
            AttributeScope::Set { set } => format!("{set}-{name}"),
            AttributeScope::Run { node }
            | AttributeScope::Node { node }
            | AttributeScope::Capacity { node }
            | AttributeScope::Private { node } => {
                format!("{section}-{}-{name}", node_id(&status, node))
            }
        };
        set_attribute(socket, scope, &name, replacement, Duration::ZERO)?;
        return Ok(format!("Deleted {section} attribute: id={id} name={name}\n"));
    }

    let found = match found {
        Some(value) if value.is_empty() && is_agent_state && has_initial_value()? => None,
        None => initial_attribute_value(&status, &scope, &name)?,
        found => found,
    };
    let value = found.or_else(|| options.value("default").map(str::to_owned));
    let value = value.ok_or_else(|| ToolError::new(NOT_FOUND_MESSAGE.to_owned(), EXIT_NO_SUCH_OBJECT))?;
    Ok(if options.has_option("quiet") {
        format!("{value}\n")
    } else {
        format!("scope={section}  name={name} value={value}\n")
    })
}

/// Rejects an attribute update that would trigger an action in Pacemaker but would have no effect in Hearth.
fn reject_ineffective_update(scope: &AttributeScope, name: &str) -> Result<(), ToolError> {
    let remedy = match scope {
        AttributeScope::Set { .. } if CONFIGURED_PROPERTIES.contains(&name) => {
            format!("hearth configure add property {name}=VALUE")
        }
        AttributeScope::Run { node } | AttributeScope::Node { node } if name == "terminate" => {
            format!("hearth fence {}", quote_argument(node))
        }
        _ => return Ok(()),
    };
    Err(usage_error(format!("setting {name} here would have no effect; use `{remedy}`")))
}

/// Returns the value that an attribute has while no agent has set it.
fn initial_attribute_value(status: &Status, scope: &AttributeScope, name: &str) -> Result<Option<String>, ToolError> {
    let in_maintenance = status.maintenance.iter().any(|maintenance| maintenance.scope == "all");
    Ok(match (scope, name) {
        (AttributeScope::Run { .. }, _) => None,
        (AttributeScope::Set { .. }, "cluster-name") => Some(status.cluster.clone()),
        (AttributeScope::Set { .. }, "stonith-enabled") if status.fencing.is_some() => Some("true".to_owned()),
        (AttributeScope::Set { .. }, "maintenance-mode") if in_maintenance => Some("true".to_owned()),
        _ => configured::configured_attribute(scope, name)?,
    })
}

/// Returns the value of an attribute. A cluster property is found in any set, unless `is_set_named` is true.
fn find_attribute_value(
    attributes: &[AttributeView],
    scope: &AttributeScope,
    name: &str,
    is_set_named: bool,
) -> Option<String> {
    let is_match = |view: &&AttributeView| {
        let any_set =
            matches!((&view.of, scope), (AttributeScope::Set { .. }, AttributeScope::Set { .. })) && !is_set_named;
        view.name == name && (any_set || is_same_scope(&view.of, scope))
    };
    attributes.iter().find(is_match).map(|view| view.value.clone())
}

/// Returns true if two scopes are equal. Node names are compared without regard to case.
fn is_same_scope(left: &AttributeScope, right: &AttributeScope) -> bool {
    match (left, right) {
        (AttributeScope::Run { node }, AttributeScope::Run { node: other })
        | (AttributeScope::Node { node }, AttributeScope::Node { node: other })
        | (AttributeScope::Capacity { node }, AttributeScope::Capacity { node: other })
        | (AttributeScope::Private { node }, AttributeScope::Private { node: other }) => {
            node.eq_ignore_ascii_case(other)
        }
        (left, right) => left == right,
    }
}

pub(super) fn attrd_updater(socket: &Path, arguments: &[String]) -> ToolResult {
    let options = ParsedOptions::parse(arguments, ATTRD_UPDATER_OPTIONS)?;
    if options.has_option("refresh") || options.has_option("update-delay") {
        // Neither option has anything to do: an update is repeated until the cluster has stored it, and each update
        // carries its own delay.
        return Ok(String::new());
    }

    let name = options.value("name").ok_or_else(|| usage_error("Command requires --name".to_owned()))?;
    let status = fetch_status(socket)?;
    let (node, attributes) = (node_option(&status, &options)?, &status.attributes);

    if options.has_option("query") {
        let is_selected = |view: &&AttributeView| match &view.of {
            AttributeScope::Run { node: host } | AttributeScope::Private { node: host } => {
                view.name == name && (options.has_option("all") || host.eq_ignore_ascii_case(&node))
            }
            _ => false,
        };
        let line = |view: &AttributeView| match &view.of {
            AttributeScope::Run { node } | AttributeScope::Private { node } => {
                format!("name=\"{name}\" host=\"{node}\" value=\"{}\"\n", view.value)
            }
            _ => String::new(),
        };

        let text: String = attributes.iter().filter(is_selected).map(line).collect();
        let not_found = || {
            ToolError::new(format!("Could not query value of {name}: attribute does not exist"), EXIT_NO_SUCH_OBJECT)
        };
        return if text.is_empty() { Err(not_found()) } else { Ok(text) };
    }

    let value = options.value("update");
    if value.is_none() && !options.has_option("delete") {
        return Err(usage_error("Must specify one of --update, --query or --delete".to_owned()));
    }
    reject_ineffective_update(&AttributeScope::Run { node: node.clone() }, name)?;
    let delay = options.value("delay").map_or(Ok(Duration::ZERO), parse_duration)?;

    // A private attribute stays private, even if it is updated without `--private`.
    let private = AttributeScope::Private { node: node.clone() };
    let is_private = options.has_option("private")
        || attributes.iter().any(|view| view.name == name && is_same_scope(&view.of, &private));
    let scope = if is_private { private } else { AttributeScope::Run { node } };
    set_attribute(socket, scope, name, value, delay).map(|()| String::new())
}

/// Parses a duration in Pacemaker's notation: a number of seconds, or a number with a unit.
fn parse_duration(text: &str) -> Result<Duration, ToolError> {
    let invalid = || usage_error(format!("{text} is not a valid duration"));
    let digits = text.trim_end_matches(|c: char| !c.is_ascii_digit());
    let number: u64 = digits.parse().map_err(|_| invalid())?;
    match text[digits.len()..].trim() {
        "" | "s" | "sec" => Ok(Duration::from_secs(number)),
        "ms" | "msec" => Ok(Duration::from_millis(number)),
        "m" | "min" => Ok(Duration::from_secs(number.saturating_mul(60))),
        "h" | "hr" => Ok(Duration::from_secs(number.saturating_mul(3600))),
        _ => Err(invalid()),
    }
}
