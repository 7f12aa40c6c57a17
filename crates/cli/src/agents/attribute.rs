//! `crm_attribute`, `crm_master` and `attrd_updater`.

use super::options::{Given, Known, Value};
use super::{Answer, NO_SUCH, configured, node_option, number, set, status, usage};
use hearth_control::{AttributeOf, AttributeView, Status};
use std::path::Path;
use std::time::Duration;

const ABSENT: &str = "Error performing operation: No such device or address";
/// Where properties of the cluster stand that name no set.
const USUAL_SET: &str = "cib-bootstrap-options";
/// Cluster properties that would change Pacemaker's behaviour. Hearth only takes them from resources.crm.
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

const CRM_ATTRIBUTE: &[Known] = &[
    ("n", &["name", "attr-name"], Value::Next),
    ("N", &["node", "uname"], Value::Next),
    ("U", &["node"], Value::Next),
    ("v", &["update", "attr-value"], Value::Next),
    ("D", &["delete", "delete-attr"], Value::None),
    ("G", &["query", "get-value"], Value::None),
    ("l", &["lifetime"], Value::Next),
    ("p", &["promotion"], Value::Maybe),
    ("t", &["type"], Value::Next),
    ("s", &["set-name"], Value::Next),
    ("d", &["default"], Value::Next),
    ("z", &["utilization"], Value::None),
    ("qQ", &["quiet"], Value::None),
    ("i", &["id", "attr-id"], Value::Next),
    ("V", &["verbose"], Value::None),
    ("!", &["inhibit-policy-engine"], Value::None),
];

const ATTRD_UPDATER: &[Known] = &[
    ("n", &["name"], Value::Next),
    ("UvB", &["update", "update-both"], Value::Next),
    ("Y", &["update-delay"], Value::None),
    ("Q", &["query"], Value::None),
    ("D", &["delete"], Value::None),
    ("R", &["refresh"], Value::None),
    ("d", &["delay"], Value::Next),
    ("s", &["set"], Value::Next),
    ("S", &["section"], Value::Next),
    ("N", &["node"], Value::Next),
    ("A", &["all"], Value::None),
    ("l", &["lifetime"], Value::Next),
    ("p", &["private"], Value::None),
    ("q", &["quiet"], Value::None),
    ("V", &["verbose"], Value::None),
];

pub(super) fn crm_attribute(socket: &Path, arguments: &[String]) -> Answer {
    let given = Given::read(arguments, CRM_ATTRIBUTE).map_err(usage)?;
    // The score of a copy is one of this run, unless it says otherwise.
    attribute(socket, &given, if given.has("promotion") { "reboot" } else { "forever" })
}

/// The promotion score of the resource that calls.
pub(super) fn crm_master(socket: &Path, arguments: &[String]) -> Answer {
    let mut known = CRM_ATTRIBUTE.to_vec();
    known.push(("r", &["promotion", "resource"], Value::Next));
    let mut given = Given::read(arguments, &known).map_err(usage)?;
    if !given.has("promotion") {
        given.add("promotion");
    }
    attribute(socket, &given, "forever")
}

fn attribute(socket: &Path, given: &Given, usual: &str) -> Answer {
    let name = match given.value("name") {
        Some(name) => name.to_owned(),
        None if given.has("promotion") => {
            let instance = given.value("promotion").map(str::to_owned);
            let instance = instance.or_else(|| std::env::var("OCF_RESOURCE_INSTANCE").ok());
            let why = || usage("-p needs a resource, or OCF_RESOURCE_INSTANCE".to_owned());
            format!("master-{}", instance.filter(|it| !it.is_empty()).ok_or_else(why)?)
        }
        None => return Err(usage("Must specify -n or -p option".to_owned())),
    };
    let status = status(socket)?;
    let of_node = given.has("node") || given.has("lifetime") || given.has("promotion") || given.has("utilization");
    let (scope, of) = match given.value("type") {
        None | Some("nodes" | "status") if of_node || given.has("type") => {
            let node = node_option(&status, given)?;
            let usual = if given.value("type") == Some("status") { "reboot" } else { usual };
            match given.value("lifetime").unwrap_or(usual) {
                _ if given.has("utilization") => ("nodes", AttributeOf::Capacity { node }),
                "reboot" => ("status", AttributeOf::Run { node }),
                "forever" => ("nodes", AttributeOf::Node { node }),
                other => return Err((format!("Valid lifetimes are reboot and forever, not {other}"), 76)),
            }
        }
        None | Some("crm_config") => {
            let set = given.value("set-name").unwrap_or(USUAL_SET).to_owned();
            ("crm_config", AttributeOf::Set { set })
        }
        Some(other) => return Err(usage(format!("{other} is not supported by Hearth"))),
    };
    if let Some(value) = given.value("update") {
        refuse_without_effect(&of, &name)?;
        return set(socket, of, &name, Some(value), Duration::ZERO).map(|()| String::new());
    }
    let found = value_of(&status.attributes, &of, &name, given.has("set-name"));
    if given.has("delete") {
        if found.is_none() {
            return match configured::attribute(&configured::model()?, &of, &name) {
                Some(_) => {
                    Err(usage(format!("{name} is set in resources.crm; remove it with `hearth configure edit`")))
                }
                None => Ok(String::new()),
            };
        }
        let id = match &of {
            AttributeOf::Set { set } => format!("{set}-{name}"),
            AttributeOf::Run { node }
            | AttributeOf::Node { node }
            | AttributeOf::Capacity { node }
            | AttributeOf::Private { node } => {
                format!("{scope}-{}-{name}", number(&status, node))
            }
        };
        set(socket, of, &name, None, Duration::ZERO)?;
        return Ok(format!("Deleted {scope} attribute: id={id} name={name}\n"));
    }
    let found = if found.is_some() { found } else { initial_value(&status, &of, &name)? };
    let value = found.or_else(|| given.value("default").map(str::to_owned));
    let value = value.ok_or_else(|| (ABSENT.to_owned(), NO_SUCH))?;
    Ok(if given.has("quiet") { format!("{value}\n") } else { format!("scope={scope}  name={name} value={value}\n") })
}

/// Refuses an update that Pacemaker would act on and that Hearth would only store.
fn refuse_without_effect(of: &AttributeOf, name: &str) -> Result<(), (String, u8)> {
    let remedy = match of {
        AttributeOf::Set { .. } if CONFIGURED_PROPERTIES.contains(&name) => {
            format!("hearth configure add property {name}=VALUE")
        }
        AttributeOf::Run { node } | AttributeOf::Node { node } if name == "terminate" => format!("hearth fence {node}"),
        _ => return Ok(()),
    };
    Err(usage(format!("setting {name} here would have no effect; use `{remedy}`")))
}

/// Returns the value that an attribute has while no agent has set it.
fn initial_value(status: &Status, of: &AttributeOf, name: &str) -> Result<Option<String>, (String, u8)> {
    let in_maintenance = status.maintenance.iter().any(|it| it.of == "all");
    Ok(match (of, name) {
        (AttributeOf::Run { .. }, _) => None,
        (AttributeOf::Set { .. }, "cluster-name") => Some(status.cluster.clone()),
        (AttributeOf::Set { .. }, "stonith-enabled") if status.fencing.is_some() => Some("true".to_owned()),
        (AttributeOf::Set { .. }, "maintenance-mode") if in_maintenance => Some("true".to_owned()),
        _ => configured::attribute(&configured::model()?, of, name),
    })
}

/// A property of the cluster is found in whatever set it stands, unless one was named.
fn value_of(all: &[AttributeView], of: &AttributeOf, name: &str, in_set: bool) -> Option<String> {
    let is_it = |view: &&AttributeView| {
        let any_set = matches!((&view.of, of), (AttributeOf::Set { .. }, AttributeOf::Set { .. })) && !in_set;
        view.name == name && (any_set || same(&view.of, of))
    };
    all.iter().find(is_it).map(|view| view.value.clone())
}

/// Names of nodes are the same in any case.
fn same(one: &AttributeOf, other: &AttributeOf) -> bool {
    match (one, other) {
        (AttributeOf::Run { node }, AttributeOf::Run { node: other })
        | (AttributeOf::Node { node }, AttributeOf::Node { node: other })
        | (AttributeOf::Capacity { node }, AttributeOf::Capacity { node: other })
        | (AttributeOf::Private { node }, AttributeOf::Private { node: other }) => node.eq_ignore_ascii_case(other),
        (one, other) => one == other,
    }
}

pub(super) fn attrd_updater(socket: &Path, arguments: &[String]) -> Answer {
    let given = Given::read(arguments, ATTRD_UPDATER).map_err(usage)?;
    if given.has("refresh") || given.has("update-delay") {
        // What was told is repeated until the cluster has it, and each change says its own delay.
        return Ok(String::new());
    }
    let name = given.value("name").ok_or_else(|| usage("Command requires --name".to_owned()))?;
    let status = status(socket)?;
    let (node, all) = (node_option(&status, &given)?, &status.attributes);
    if given.has("query") {
        let kept = |view: &&AttributeView| match &view.of {
            AttributeOf::Run { node: of } | AttributeOf::Private { node: of } => {
                view.name == name && (given.has("all") || of.eq_ignore_ascii_case(&node))
            }
            _ => false,
        };
        let line = |view: &AttributeView| match &view.of {
            AttributeOf::Run { node } | AttributeOf::Private { node } => {
                format!("name=\"{name}\" host=\"{node}\" value=\"{}\"\n", view.value)
            }
            _ => String::new(),
        };
        let text: String = all.iter().filter(kept).map(line).collect();
        let absent = || (format!("Could not query value of {name}: attribute does not exist"), NO_SUCH);
        return if text.is_empty() { Err(absent()) } else { Ok(text) };
    }
    let value = given.value("update");
    if value.is_none() && !given.has("delete") {
        return Err(usage("Must specify one of --update, --query or --delete".to_owned()));
    }
    refuse_without_effect(&AttributeOf::Run { node: node.clone() }, name)?;
    let delay = given.value("delay").map_or(Ok(Duration::ZERO), span).map_err(usage)?;
    // Once private, it stays so whoever changes it.
    let private = AttributeOf::Private { node: node.clone() };
    let is_private = given.has("private") || all.iter().any(|view| view.name == name && same(&view.of, &private));
    let of = if is_private { private } else { AttributeOf::Run { node } };
    set(socket, of, name, value, delay).map(|()| String::new())
}

/// A time as Pacemaker writes it: seconds, or with a unit.
fn span(text: &str) -> Result<Duration, String> {
    let digits = text.trim_end_matches(|letter: char| !letter.is_ascii_digit());
    let number: u64 = digits.parse().map_err(|_| format!("{text} is not a valid duration"))?;
    match text[digits.len()..].trim() {
        "" | "s" | "sec" => Ok(Duration::from_secs(number)),
        "ms" | "msec" => Ok(Duration::from_millis(number)),
        "m" | "min" => Ok(Duration::from_secs(number.saturating_mul(60))),
        "h" | "hr" => Ok(Duration::from_secs(number.saturating_mul(3600))),
        _ => Err(format!("{text} is not a valid duration")),
    }
}
