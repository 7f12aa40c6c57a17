//! `hearth check --json`: what was understood, and what is wrong, for programs. Its members stand in docs/cli.md.

use super::forecast::Forecast;
use super::{fault, understood};
use crate::trouble::{Exit, Trouble};
use hearth_config::{ClusterConfig, Complaint, Config, FenceDevice, Level, PingTarget, Sources};
use hearth_runtime::files;
use hearth_types::{GroupSpec, NodeName};
use serde_json::{Value, json};
use std::path::Path;

/// Version of this layout; rises only when a member changes its meaning.
const SCHEMA: u32 = 1;

/// One object. Without a configuration everything that was to be understood is null or empty.
pub(super) fn text(
    directory: &Path,
    sources: &Sources,
    config: Option<&Config>,
    complaints: &[Complaint],
    balance: &[super::balance::Found],
) -> Result<String, Trouble> {
    let cluster = config.map(|config| &config.cluster);
    let forecast = config.map(Forecast::new);
    let placed = config.zip(forecast.as_ref());
    let value = json!({
        "schema": SCHEMA,
        "directory": directory.display().to_string(),
        "usable": config.is_some(),
        "complaints": complaints.iter().map(|complaint| of_complaint(sources, complaint)).collect::<Vec<_>>(),
        "cluster": cluster.map(|cluster| cluster.name.as_str()),
        "local": cluster.map(|cluster| cluster.local.as_str()),
        "nodes": config.map_or_else(Vec::new, of_nodes),
        "links": list(cluster, |cluster| cluster.media.iter().map(|medium| json!(medium.to_string())).collect()),
        "pings": list(cluster, |cluster| cluster.ping_targets.iter().map(of_ping).collect()),
        "groups": placed.map_or_else(Vec::new, |(config, forecast)| {
            let machine = files::System::new(directory);
            config.resources.groups.iter().map(|group| of_group(config, forecast, group, &machine)).collect()
        }),
        "fence_devices": list(cluster, |cluster| cluster.fencing.devices.iter().map(of_device).collect()),
        "directors": balance.iter().map(super::balance::Found::json).collect::<Vec<_>>(),
        "protection": forecast.as_ref().map(Forecast::protection),
        "faults": placed.map_or_else(Vec::new, |(config, forecast)| of_faults(config, forecast)),
    });
    serde_json::to_string_pretty(&value)
        .map(|text| text + "\n")
        .map_err(|error| Trouble::new(Exit::Error, format!("cannot encode the output as JSON: {error}")))
}

fn list(cluster: Option<&ClusterConfig>, of: impl Fn(&ClusterConfig) -> Vec<Value>) -> Vec<Value> {
    cluster.map_or_else(Vec::new, of)
}

fn of_complaint(sources: &Sources, complaint: &Complaint) -> Value {
    let (line, column) = files::place(sources, complaint).unzip();
    let level = match complaint.level {
        Level::Error => "error",
        Level::Warning => "warning",
        Level::Note => "note",
    };
    json!({
        "level": level, "code": complaint.code, "file": complaint.file.name(), "line": line, "column": column,
        "text": complaint.title, "help": complaint.help, "fix": complaint.fix,
    })
}

fn of_nodes(config: &Config) -> Vec<Value> {
    let node = |name: &NodeName| json!({ "name": name.as_str(), "witness": config.resources.is_witness(name) });
    config.cluster.nodes.iter().map(node).collect()
}

fn of_ping(target: &PingTarget) -> Value {
    let addresses: Vec<String> = target.addresses.iter().map(ToString::to_string).collect();
    json!({ "name": target.name, "addresses": addresses })
}

fn of_group(config: &Config, forecast: &Forecast<'_>, group: &GroupSpec, machine: &files::System) -> Value {
    let home = forecast.home(group).unwrap_or_else(|| understood::home(config, group));
    let nodes: Vec<&str> = home.nodes.into_iter().map(NodeName::as_str).collect();
    let resource = |resource: &hearth_types::ResourceSpec| {
        json!({ "id": resource.id.as_str(), "agent": resource.agent_of_class(),
                "does": understood::what(resource, machine) })
    };
    json!({
        "id": group.id.as_str(), "nodes": nodes,
        "fails_back": home.fails_back,
        "resources": group.resources.iter().map(resource).collect::<Vec<_>>(),
    })
}

fn of_device(device: &FenceDevice) -> Value {
    let told: Vec<String> = device.params.iter().map(|(name, value)| hearth_config::shown(name, value)).collect();
    json!({
        "name": device.name, "program": device.program, "told": told,
        "nodes": device.targets.keys().map(NodeName::as_str).collect::<Vec<_>>(),
        "usable_by": device.user.as_ref().map(NodeName::as_str),
    })
}

fn of_faults(config: &Config, forecast: &Forecast<'_>) -> Vec<Value> {
    let all = || config.resources.groups.iter().map(|group| group.id.to_string()).collect::<Vec<_>>();
    let fault = |outcome: fault::Outcome| {
        let groups = if outcome.groups.is_empty() { all() } else { outcome.groups };
        json!({ "fault": outcome.fault.as_str(), "served": outcome.served, "text": outcome.text,
                "groups": groups })
    };
    fault::outcomes(config, forecast).into_iter().map(fault).collect()
}
