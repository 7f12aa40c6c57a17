//! `hearth check --json`: the parsed configuration and its diagnostics, for programs.

use super::forecast::Forecast;
use super::{fault, interpretation};
use crate::error::{CliError, Exit};
use hearth_config::{ClusterConfig, Config, Diagnostic, FenceDevice, PingTarget, Sources};
use hearth_runtime::files;
use hearth_types::{GroupSpec, NodeName};
use serde_json::{Value, json};
use std::path::Path;

/// The version of the JSON format. It increases only when a member changes its meaning.
const SCHEMA_VERSION: u32 = 1;

/// Renders the result as one JSON object. Without a valid configuration, the members that describe it are null or
/// empty.
pub(super) fn render_check_json(
    directory: &Path,
    sources: &Sources,
    config: Option<&Config>,
    diagnostics: &[Diagnostic],
    directors: &[super::directors::DirectorReport],
) -> Result<String, CliError> {
    let cluster = config.map(|config| &config.cluster);
    let forecast = config.map(Forecast::new);
    let config_and_forecast = config.zip(forecast.as_ref());

    // JSON of `hearth check --json`
    // * `usable`: If false, hearthd would reject the files, and `complaints` explains why.
    let value = json!({
        "schema": SCHEMA_VERSION,
        "directory": directory.display().to_string(),
        "usable": config.is_some(),
        "complaints": diagnostics.iter().map(|diagnostic| diagnostic_json(sources, diagnostic)).collect::<Vec<_>>(),
        "cluster": cluster.map(|cluster| cluster.name.as_str()),
        "local": cluster.map(|cluster| cluster.local.as_str()),
        "nodes": config.map_or_else(Vec::new, nodes_json),
        "links": cluster_list(cluster, |cluster| cluster.heartbeat_paths.iter().map(|path| json!(path.to_string())).collect()),
        "pings": cluster_list(cluster, |cluster| cluster.ping_targets.iter().map(ping_json).collect()),
        "groups": config_and_forecast.map_or_else(Vec::new, |(config, forecast)| {
            let system = files::LocalEnvironment::new(directory);
            config.resources.groups.iter().map(|group| group_json(config, forecast, group, &system)).collect()
        }),
        "fence_devices": cluster_list(cluster, |cluster| cluster.fencing.devices.iter().map(device_json).collect()),
        "directors": directors.iter().map(super::directors::DirectorReport::json).collect::<Vec<_>>(),
        "protection": forecast.as_ref().map(Forecast::protection_summary),
        "faults": config_and_forecast.map_or_else(Vec::new, |(config, forecast)| faults_json(config, forecast)),
    });

    serde_json::to_string_pretty(&value)
        .map(|text| text + "\n")
        .map_err(|error| CliError::new(Exit::Error, format!("cannot encode the output as JSON: {error}")))
}

fn cluster_list(cluster: Option<&ClusterConfig>, extract: impl Fn(&ClusterConfig) -> Vec<Value>) -> Vec<Value> {
    cluster.map_or_else(Vec::new, extract)
}

fn diagnostic_json(sources: &Sources, diagnostic: &Diagnostic) -> Value {
    let (line, column) = files::line_and_column(sources, diagnostic).unzip();
    // JSON of `hearth check --json`: `complaints[]`
    // * `fix`: A replacement text.
    json!({
        "level": diagnostic.level.name(), "code": diagnostic.code, "file": diagnostic.file.name(), "line": line, "column": column,
        "text": diagnostic.title, "help": diagnostic.help, "fix": diagnostic.fix,
    })
}

fn nodes_json(config: &Config) -> Vec<Value> {
    // JSON of `hearth check --json`: `nodes[]`
    let node = |name: &NodeName| json!({ "name": name.as_str(), "witness": config.resources.is_witness(name) });
    config.cluster.nodes.iter().map(node).collect()
}

fn ping_json(target: &PingTarget) -> Value {
    let addresses: Vec<String> = target.addresses.iter().map(ToString::to_string).collect();
    // JSON of `hearth check --json`: `pings[]`
    json!({ "name": target.name, "addresses": addresses })
}

fn group_json(config: &Config, forecast: &Forecast<'_>, group: &GroupSpec, system: &files::LocalEnvironment) -> Value {
    let placement = forecast.placement(group).unwrap_or_else(|| interpretation::haresources_placement(config, group));
    let nodes: Vec<&str> = placement.nodes.into_iter().map(NodeName::as_str).collect();
    let resource = |resource: &hearth_types::ResourceSpec| {
        // JSON of `hearth check --json`: `groups[].resources[]`
        // * `does`: A description.
        json!({ "id": resource.id.as_str(), "agent": resource.qualified_agent_name(),
                "does": interpretation::describe_resource(resource, system) })
    };
    // JSON of `hearth check --json`: `groups[]`
    // * `nodes`: In order of preference.
    json!({
        "id": group.id.as_str(), "nodes": nodes,
        "fails_back": placement.fails_back,
        "resources": group.resources.iter().map(resource).collect::<Vec<_>>(),
    })
}

fn device_json(device: &FenceDevice) -> Value {
    let parameters: Vec<String> =
        device.params.iter().map(|(name, value)| hearth_config::display_parameter(name, value)).collect();
    // JSON of `hearth check --json`: `fence_devices[]`
    // * `told`: The parameters.
    // * `usable_by`: One node, or null for all.
    json!({
        "name": device.name, "program": device.program, "told": parameters,
        "nodes": device.targets.keys().map(NodeName::as_str).collect::<Vec<_>>(),
        "usable_by": device.user.as_ref().map(NodeName::as_str),
    })
}

fn faults_json(config: &Config, forecast: &Forecast<'_>) -> Vec<Value> {
    let all_groups = || config.resources.groups.iter().map(|group| group.id.to_string()).collect::<Vec<_>>();
    let fault = |outcome: fault::FaultOutcome| {
        let groups = if outcome.groups.is_empty() { all_groups() } else { outcome.groups };
        // JSON of `hearth check --json`: `faults[]`
        // * `served`: True if the service would survive without an operator.
        json!({ "fault": outcome.fault.as_str(), "served": outcome.is_automatic, "text": outcome.text,
                "groups": groups })
    };
    fault::predict_fault_outcomes(config, forecast).into_iter().map(fault).collect()
}
