//! `hearth migrate`: takes over a running cluster from keepalived, Heartbeat or Pacemaker, and hands it back with
//! `--undo`.
//!
//! A resource never has two owners, even if the command or a node fails at any step:
//!
//! * Before a manager is stopped on any node, it is prevented from starting on every node. A node that reboots then
//!   runs nothing.
//! * Pacemaker and Hearth are stopped in maintenance mode, in which neither takes over any resource.
//! * keepalived and Heartbeat have no such mode. They are frozen on all nodes and then killed on all, well within their
//!   dead time. A node resumes its daemon if no kill follows, and releases its resources if it does not learn that all
//!   daemons were killed.
//! * Until all nodes have joined, `initdead` prevents hearthd from continuing without one of them.

mod node;
mod plan;
mod protocol;
mod session;

pub(crate) use node::serve;

use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use clap::Args;
use hearth_control::{GroupHealth, Health, Status};
use hearth_display::sanitize;
use protocol::{Manager, Request, Response, Step};
use session::{Nodes, unexpected_response};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// The maximum time for the nodes to join and to adopt the resources.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
pub(crate) struct MigrateOptions {
    /// The ssh host names of all nodes
    #[arg(required = true, num_args = 2..=32, value_name = "HOST")]
    hosts: Vec<String>,
    /// Return to the old cluster manager, or cancel a migration that was interrupted
    #[arg(long)]
    undo: bool,
    /// Show the translation and the plan, but change nothing
    #[arg(long, short = 'n')]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

pub(crate) fn run(options: &MigrateOptions) -> Result<Exit, CliError> {
    let mut nodes = Nodes::open(&options.hosts)?;
    let steps: BTreeSet<Step> = nodes.facts.iter().filter_map(|facts| Some(facts.progress.as_ref()?.step)).collect();
    if options.undo && steps.is_empty() {
        return Err(CliError::new(Exit::Negative, format!("there is no migration to undo on {}", nodes.names())));
    }

    let from = detect_manager(&nodes)?;
    match steps.last() {
        Some(last) if options.undo => undo(&mut nodes, from, *last, options),
        Some(Step::Undoing) => {
            Err(CliError::new(Exit::Error, "an undo was interrupted").help("finish it first, with --undo"))
        }
        Some(Step::Done) if steps.len() == 1 => {
            Err(CliError::new(Exit::Negative, format!("{} were migrated already", nodes.names())))
        }
        last => migrate(&mut nodes, from, last.is_some_and(|step| *step > Step::Prepared), options),
    }
}

/// Returns the manager that an earlier run has recorded, or else the one that is running on all nodes.
fn detect_manager(nodes: &Nodes) -> Result<Manager, CliError> {
    if let Some(progress) = nodes.facts.iter().find_map(|facts| facts.progress.as_ref()) {
        return Ok(progress.from);
    }

    let first = &nodes.facts[0];
    match (&first.running[..], nodes.facts.iter().find(|facts| facts.running != first.running)) {
        ([manager], None) => Ok(*manager),
        (_, other) => {
            let describe = |facts: &protocol::NodeFacts| {
                let names: Vec<String> = facts.running.iter().map(ToString::to_string).collect();
                format!(
                    "{} runs {}",
                    facts.name,
                    if names.is_empty() { "none".to_owned() } else { names.join(" and ") }
                )
            };
            let found: Vec<String> = std::iter::once(first).chain(other).map(describe).collect();
            let text = format!(
                "one of keepalived, Heartbeat and Pacemaker must be running on all nodes; {}",
                found.join(", and ")
            );
            Err(CliError::new(Exit::Error, text).help("it must run as a systemd unit of its usual name"))
        }
    }
}

/// Asks the operator for confirmation, and fails if it is refused. Returns false for a dry run, which must not proceed.
fn confirm(options: &MigrateOptions) -> Result<bool, CliError> {
    if options.dry_run {
        write_stdout("Dry run: nothing was changed.\n")?;
    } else if !options.yes && !crate::output::ask_confirmation(true)? {
        return Err(CliError::new(Exit::Negative, "not confirmed: nothing was changed").help("in a script, add --yes"));
    }
    Ok(!options.dry_run)
}

fn migrate(nodes: &mut Nodes, from: Manager, is_resumed: bool, options: &MigrateOptions) -> Result<Exit, CliError> {
    if is_resumed {
        plan::require_all_nodes(nodes, &[])?;
        write_stdout(&format!("The migration from {from} was interrupted, and will be finished.\n"))?;
        if !confirm(options)? {
            return Ok(Exit::Success);
        }
    } else {
        let plan = plan::make_plan(nodes, from).map_err(|error| error.help("nothing was changed"))?;
        if !confirm(options)? {
            return Ok(Exit::Success);
        }
        if let Err(error) = plan.prepare(nodes) {
            let outcome = if nodes.call_all(&Request::Restore).is_ok() {
                "nothing was changed"
            } else {
                "--undo removes Hearth's files"
            };
            return Err(error.help(outcome));
        }
    }

    let status = switch_to_hearth(nodes, from)
        .map_err(|error| error.help("run the same command again to finish, or add --undo to go back"))?;
    write_stdout(&format!("Hearth has taken over from {from} on {}.\n{}\n", nodes.names(), sanitize(&status.summary)))?;
    Ok(if status.health == Health::Failed { Exit::Error } else { Exit::Success })
}

/// Stops the old manager on all nodes, starts hearthd, and waits until hearthd has adopted the resources.
fn switch_to_hearth(nodes: &mut Nodes, from: Manager) -> Result<Box<Status>, CliError> {
    nodes.call_all(&Request::Inhibit)?;

    if from == Manager::Pacemaker {
        if let Some(index) = nodes.facts.iter().position(|facts| facts.running.contains(&from)) {
            nodes.sessions[index].call(&Request::PacemakerMaintenance(true))?;
        }
        for unit in 0..from.units().len() {
            nodes.call_all(&Request::StopUnit(unit))?;
        }
    } else {
        nodes.call_all(&Request::Freeze)?;
        nodes.call_all(&Request::Kill)?;
        nodes.call_all(&Request::Confirm)?;
    }

    nodes.call_all(&Request::Adopt)?;
    let started_at = Instant::now();
    loop {
        let statuses =
            nodes.call_all(&Request::Status)?.into_iter().map(expect_status).collect::<Result<Vec<_>, _>>()?;
        let is_settled = |status: &Status| {
            let is_changing = status.groups.iter().any(|group| group.health == Some(GroupHealth::Changing));
            status.quorum && status.nodes.iter().all(|node| node.online) && !is_changing
        };
        // Probes and the adoption itself can briefly appear as a failure.
        let is_overdue = started_at.elapsed() >= ADOPTION_TIMEOUT;
        match statuses.iter().find(|status| !is_settled(status) || (status.health == Health::Failed && !is_overdue)) {
            None => break,
            Some(waiting) if is_overdue => {
                return Err(CliError::new(Exit::Error, format!("{}: {}", waiting.local, waiting.summary)));
            }
            Some(_) => std::thread::sleep(POLL_INTERVAL),
        }
    }

    nodes.call_all(&Request::Finish)?;
    expect_status(nodes.sessions[0].call(&Request::Status)?)
}

fn expect_status(response: Response) -> Result<Box<Status>, CliError> {
    if let Response::Status(status) = response { Ok(status) } else { Err(unexpected_response()) }
}

/// Hands the resources back to the old manager. `last` is the furthest step that any node has reached.
fn undo(nodes: &mut Nodes, from: Manager, last: Step, options: &MigrateOptions) -> Result<Exit, CliError> {
    let is_switched = last > Step::Prepared && nodes.facts.iter().any(|facts| !facts.running.contains(&from));
    if is_switched {
        plan::check_undo(nodes, from)?;
    }

    write_stdout(&format!(
        "{from} will run the resources on {} again, with its old configuration. Changes that were made with Hearth are not \
         carried over, unless they are in Heartbeat's own files.\n",
        nodes.names()
    ))?;
    if !confirm(options)? {
        return Ok(Exit::Success);
    }

    let mut run_steps = || {
        if is_switched {
            nodes.call_all(&Request::BeginUndo)?;
            for node in &mut nodes.sessions {
                node.call(&Request::HearthMaintenance)?;
            }
            nodes.call_all(&Request::KillHearthd)?;
            nodes.call_all(&Request::Arm)?;
            nodes.call_all(&Request::StartOld)?;
        }
        if from == Manager::Pacemaker && last > Step::Prepared {
            nodes.sessions[0].call(&Request::PacemakerMaintenance(false))?;
        }
        nodes.call_all(&Request::Restore)
    };

    run_steps().map_err(|error| error.help("run the same command again to finish"))?;
    write_stdout(&format!("{from} is running on {} again.\n", nodes.names()))?;
    Ok(Exit::Success)
}
