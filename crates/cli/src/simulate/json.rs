//! The outcome as JSON: `placement` is resource, node, role.

use super::{Outcome, SimulateOptions, assumptions};
use crate::crm_file::File;
use hearth_dryrun::{Instance, Placement, Simulation, Step};
use serde_json::{Map, Value, json};

fn placed(placement: &Placement) -> Value {
    let nodes = |nodes: &std::collections::BTreeMap<String, Instance>| {
        nodes.iter().map(|(node, state)| (node.clone(), Value::from(state.to_string()))).collect::<Map<_, _>>()
    };
    placement.iter().map(|(name, at)| (name.clone(), Value::from(nodes(at)))).collect::<Map<_, _>>().into()
}

fn done(steps: &[Step]) -> Value {
    steps.iter().map(|step| Value::from(step.to_string())).collect()
}

/// One object, ended by a newline.
pub(super) fn text(options: &SimulateOptions, file: &File, simulation: &Simulation, outcome: &Outcome) -> String {
    let situation = match (&options.lost, &options.failed) {
        (_, Some(_)) => "failed-twice",
        (Some(_), _) => "node-lost",
        _ => "first-start",
    };
    let complaints = file.complaints.iter().map(|(line, column, it)| {
        json!({ "level": it.level.name(), "code": it.code, "line": line, "column": column, "title": it.title, "help": it.help })
    });
    let beyond = file.beyond_hearthd();
    let not_yet = beyond.iter().map(|(line, text)| json!({ "line": line, "text": text }));
    let mut all = json!({
        "file": file.name,
        "situation": situation,
        "nodes": file.assumed.nodes,
        "assumed": assumptions(file, simulation),
        "placement": placed(&outcome.placement),
        "actions": done(&outcome.steps),
        "at_rest": simulation.is_settled(),
        "hearthd": { "runs_it": beyond.is_empty(), "not_yet": not_yet.collect::<Vec<_>>() },
        "complaints": complaints.collect::<Vec<_>>(),
    });
    if let Some(node) = &options.lost {
        all["lost"] = json!(node);
    }
    if let Some(resource) = &options.failed {
        let steps = outcome.failures.iter().map(|it| {
            let failed = format!("monitor of {resource} on {}", it.node);
            json!({ "failed": failed, "placement": placed(&it.placement), "actions": done(&it.steps) })
        });
        all["steps"] = steps.collect();
        all["resource"] = json!(resource);
    }
    format!("{all:#}\n")
}
