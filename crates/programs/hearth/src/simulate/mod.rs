//! `hearth simulate` and `hearth why RESOURCE NODE`. They show where hearthd would run the resources of a file in crm syntax, and
//! why a resource is not running on a node, in such a file or in the running cluster.

mod json;
mod live;
mod reasons;
mod table;

use crate::crm_file::{self, CrmFile};
use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use clap::Args;
use hearth_display::OutputStyle;
use hearth_forecast::dry_run::{AgentStep, OCF_NOT_RUNNING, SimulatedPlacement, Simulation, UnknownName};
use std::path::{Path, PathBuf};

#[derive(Debug, Args)]
pub(crate) struct SimulateOptions {
    /// File in crm syntax, or the XML that `cibadmin -Q` prints; `-` is stdin
    #[arg(long, short, value_name = "FILE")]
    config: PathBuf,
    /// Show what happens when this node is lost
    #[arg(long, value_name = "NODE")]
    lost: Option<String>,
    /// Show what happens when this resource fails, is recovered, and then fails again
    #[arg(long, value_name = "RESOURCE")]
    failed: Option<String>,
    /// Print the result as JSON
    #[arg(long, short)]
    json: bool,
}

/// The arguments of `hearth why RESOURCE NODE`.
pub(crate) struct WhyNotOptions {
    /// A resource, group or clone.
    pub(crate) resource: String,
    /// The node on which the resource is not running.
    pub(crate) node: String,
    /// The file to simulate instead of querying hearthd; `-` is stdin.
    pub(crate) config: Option<PathBuf>,
    /// The directory of resources.crm.
    pub(crate) directory: PathBuf,
}

/// The result of one simulated failure.
struct FailureStep {
    /// The node on which the monitor failed.
    node: String,
    placement: SimulatedPlacement,
    steps: Vec<AgentStep>,
}

/// The result of a whole simulation.
struct SimulationOutcome {
    placement: SimulatedPlacement,
    steps: Vec<AgentStep>,
    failures: Vec<FailureStep>,
}

fn unknown_name_error(unknown: UnknownName, file: &CrmFile) -> CliError {
    match unknown {
        UnknownName::Node(name) => CliError::new(Exit::Usage, format!("unknown node `{name}` in {}", file.name))
            .help(format!("its nodes are: {}", file.assumptions.nodes.join(" "))),
        UnknownName::Resource(name) => {
            let names: Vec<&str> = file.model.primitives().take(20).map(|(_, member)| &*member.id.text).collect();
            CliError::new(Exit::Usage, format!("there is no primitive `{name}` in {}", file.name))
                .help(format!("the first primitives are: {}", names.join(" ")))
        }
    }
}

/// Returns the assumptions on which the result is based.
fn list_assumptions(file: &CrmFile, simulation: &Simulation) -> Vec<String> {
    let too_large =
        "only the placement is computed, without actions, because the configuration is too large to simulate";
    let size_note = (!simulation.is_executable()).then(|| too_large.to_owned());
    file.assumptions.descriptions.iter().cloned().chain(size_note).collect()
}

/// Simulates the first start of the cluster, followed by the faults that the options request.
fn run_simulation(options: &SimulateOptions, file: &CrmFile) -> Result<(Simulation, SimulationOutcome), CliError> {
    let mut simulation = file.start_simulation();
    if let Some(node) = &options.lost {
        simulation.lose_node(node).map_err(|unknown| unknown_name_error(unknown, file))?;
        simulation.settle();
    }

    let mut failures = Vec::new();
    let failure_count = if options.failed.is_some() { 2 } else { 0 };
    for _ in 0..failure_count {
        let resource = options.failed.as_deref().unwrap_or_default();
        let Some(node) =
            simulation.fail_monitor(resource, OCF_NOT_RUNNING).map_err(|unknown| unknown_name_error(unknown, file))?
        else {
            break;
        };
        failures.push(FailureStep { node, placement: simulation.placement(), steps: simulation.steps() });
    }

    let outcome = SimulationOutcome { placement: simulation.placement(), steps: simulation.steps(), failures };
    Ok((simulation, outcome))
}

/// Shows where every resource would run.
pub(crate) fn run(options: &SimulateOptions, style: &OutputStyle) -> Result<Exit, CliError> {
    let file = crm_file::read_crm_file(&options.config)?;
    let (simulation, outcome) = run_simulation(options, &file)?;
    if options.json {
        write_stdout(&json::render_simulation_json(options, &file, &simulation, &outcome))?;
    } else {
        write_stdout(&table::render_simulation_table(options, &file, &simulation, &outcome, style))?;
    }
    file.require_no_errors()
}

/// Explains why a resource is or is not running on a node, with the scores of all nodes.
pub(crate) fn run_why_not(socket: &Path, options: &WhyNotOptions, style: &OutputStyle) -> Result<Exit, CliError> {
    if let Some(path) = &options.config {
        let file = crm_file::read_crm_file(path)?;
        let simulation = file.start_simulation();
        let placement = simulation.placement();
        let runs_on = |member: &str| -> Vec<String> {
            placement.get(member).into_iter().flat_map(|nodes| nodes.keys()).cloned().collect()
        };
        write_stdout(&reasons::render_node_scores(options, &file, &simulation.scores(), runs_on, style)?)?;
        return file.require_no_errors();
    }
    live::query_why_not(socket, options, style)
}
