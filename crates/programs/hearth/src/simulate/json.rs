//! Renders the result of a simulation as JSON. `placement` maps each resource to its nodes, and each node to a role.

use super::{SimulateOptions, SimulationOutcome, list_assumptions};
use crate::crm_file::CrmFile;
use hearth_forecast::dry_run::{AgentStep, Instance, SimulatedPlacement, Simulation};
use serde_json::{Map, Value, json};

fn placement_json(placement: &SimulatedPlacement) -> Value {
    let nodes = |nodes: &std::collections::BTreeMap<String, Instance>| {
        nodes.iter().map(|(node, state)| (node.clone(), Value::from(state.to_string()))).collect::<Map<_, _>>()
    };
    placement
        .iter()
        .map(|(name, instances)| (name.clone(), Value::from(nodes(instances))))
        .collect::<Map<_, _>>()
        .into()
}

fn steps_json(steps: &[AgentStep]) -> Value {
    steps.iter().map(|step| Value::from(step.to_string())).collect()
}

/// Returns one JSON object, followed by a newline.
pub(super) fn render_simulation_json(
    options: &SimulateOptions,
    file: &CrmFile,
    simulation: &Simulation,
    outcome: &SimulationOutcome,
) -> String {
    let situation = match (&options.lost, &options.failed) {
        (_, Some(_)) => "failed-twice",
        (Some(_), _) => "node-lost",
        _ => "first-start",
    };

    let diagnostics = file.diagnostics.iter().map(|(line, column, diagnostic)| {
        // JSON of `hearth simulate --json`: `complaints[]`
        json!({ "level": diagnostic.level.name(), "code": diagnostic.code, "line": line, "column": column, "title": diagnostic.title, "help": diagnostic.advice() })
    });
    let unsupported = file.unsupported_by_hearthd();
    // JSON of `hearth simulate --json`: `hearthd.not_yet[]`
    let unsupported_json = unsupported.iter().map(|(line, text)| json!({ "line": line, "text": text }));

    // JSON of `hearth simulate --json`
    // * `situation`: `first-start`, `node-lost` or `failed-twice`.
    // * `placement`: The role of each resource on each node.
    // * `at_rest`: False if the actions never ended.
    // * `hearthd.runs_it`: False if hearthd does not support the lines in `not_yet`.
    // * `lost`?: The lost node.
    // * `resource`?: The failed resource.
    // * `steps`?: The steps of its recovery.
    let mut object = json!({
        "file": file.name,
        "situation": situation,
        "nodes": file.assumptions.nodes,
        "assumed": list_assumptions(file, simulation),
        "placement": placement_json(&outcome.placement),
        "actions": steps_json(&outcome.steps),
        "at_rest": simulation.is_settled(),
        "hearthd": { "runs_it": unsupported.is_empty(), "not_yet": unsupported_json.collect::<Vec<_>>() },
        "complaints": diagnostics.collect::<Vec<_>>(),
    });

    if let Some(node) = &options.lost {
        object["lost"] = json!(node);
    }
    if let Some(resource) = &options.failed {
        let steps = outcome.failures.iter().map(|failure| {
            let failed = format!("monitor of {resource} on {}", failure.node);
            // JSON of `hearth simulate --json`: `steps[]`
            json!({ "failed": failed, "placement": placement_json(&failure.placement), "actions": steps_json(&failure.steps) })
        });
        object["steps"] = steps.collect();
        object["resource"] = json!(resource);
    }
    format!("{object:#}\n")
}
