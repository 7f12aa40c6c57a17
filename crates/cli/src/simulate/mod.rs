//! `hearth simulate` and `hearth why-not`: where hearthd would run what a file of crm syntax describes, and what speaks
//! against a node there or in the cluster that runs.

mod json;
mod live;
mod reasons;
mod table;

use crate::crm_file::{self, File};
use crate::page::{Look, write_out};
use crate::trouble::{Exit, Trouble};
use clap::Args;
use hearth_dryrun::{NOT_RUNNING, Placement, Simulation, Step, Unknown};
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

#[derive(Debug, Args)]
pub(crate) struct WhyNotOptions {
    /// A resource, group or clone
    resource: String,
    /// The node on which the resource is not running
    node: String,
    /// Simulate this file, in crm syntax or XML, instead of querying hearthd; `-` is stdin
    #[arg(long, short, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Directory of ha.cf
    #[arg(long, short, value_name = "DIR", default_value = "/etc/ha.d", conflicts_with = "config")]
    directory: PathBuf,
}

/// What a failure led to.
struct Failure {
    /// Where the monitor failed.
    node: String,
    placement: Placement,
    steps: Vec<Step>,
}

/// Everything that came out.
struct Outcome {
    placement: Placement,
    steps: Vec<Step>,
    failures: Vec<Failure>,
}

fn refused(unknown: Unknown, file: &File) -> Trouble {
    match unknown {
        Unknown::Node(name) => Trouble::new(Exit::Usage, format!("unknown node `{name}` in {}", file.name))
            .help(format!("its nodes are: {}", file.assumed.nodes.join(" "))),
        Unknown::Resource(name) => {
            let names: Vec<&str> = file.model.primitives().take(20).map(|(_, member)| &*member.id.text).collect();
            Trouble::new(Exit::Usage, format!("there is no primitive `{name}` in {}", file.name))
                .help(format!("the first primitives are: {}", names.join(" ")))
        }
    }
}

/// Returns what the answer assumes.
fn assumptions(file: &File, simulation: &Simulation) -> Vec<String> {
    let too_large =
        "only the placement is computed, without actions, because the configuration is too large to simulate";
    file.assumed.said.iter().cloned().chain((!simulation.is_run()).then(|| too_large.to_owned())).collect()
}

/// Starts everything, then lets happen what was asked for.
fn play(options: &SimulateOptions, file: &File) -> Result<(Simulation, Outcome), Trouble> {
    let mut simulation = file.start();
    if let Some(node) = &options.lost {
        simulation.lose(node).map_err(|unknown| refused(unknown, file))?;
        simulation.settle();
    }
    let mut failures = Vec::new();
    for _ in 0..if options.failed.is_some() { 2 } else { 0 } {
        let resource = options.failed.as_deref().unwrap_or_default();
        let Some(node) = simulation.fail(resource, NOT_RUNNING).map_err(|unknown| refused(unknown, file))? else {
            break;
        };
        failures.push(Failure { node, placement: simulation.placement(), steps: simulation.steps() });
    }
    let outcome = Outcome { placement: simulation.placement(), steps: simulation.steps(), failures };
    Ok((simulation, outcome))
}

/// Shows where everything would run.
pub(crate) fn run(options: &SimulateOptions, look: &Look) -> Result<Exit, Trouble> {
    let file = crm_file::read(&options.config)?;
    let (simulation, outcome) = play(options, &file)?;
    if options.json {
        write_out(&json::text(options, &file, &simulation, &outcome))?;
    } else {
        write_out(&table::text(options, &file, &simulation, &outcome, look))?;
    }
    file.verdict()
}

/// Lists what speaks for and against a node.
pub(crate) fn why_not(socket: &Path, options: &WhyNotOptions, look: &Look) -> Result<Exit, Trouble> {
    if let Some(path) = &options.config {
        let file = crm_file::read(path)?;
        let simulation = file.start();
        let placement = simulation.placement();
        let runs_on = |member: &str| -> Vec<String> {
            placement.get(member).into_iter().flat_map(|nodes| nodes.keys()).cloned().collect()
        };
        write_out(&reasons::text(options, &file, &simulation.scores(), runs_on, look)?)?;
        return file.verdict();
    }
    live::why_not(socket, options, look)
}
