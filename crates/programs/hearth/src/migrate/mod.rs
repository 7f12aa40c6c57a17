//! `hearth migrate`: takes over a running cluster from keepalived, Heartbeat or Pacemaker, and hands it back with
//! `--undo`.
//!
//! A resource never has two owners, even if the command or a node fails at any step:
//!
//! * Before a manager is stopped on any node, it is prevented from starting on every node. A node that reboots then
//!   starts hearthd, which runs nothing until hearthd is running on all nodes.
//! * Pacemaker and Hearth are stopped in maintenance mode, in which neither takes over any resource.
//! * keepalived and Heartbeat have no maintenance mode. They are frozen on all nodes and then killed on all, well
//!   within their dead time. If the kill command does not arrive in time, a node resumes its frozen daemon. If a node
//!   receives no confirmation that all daemons were killed, it releases its resources.
//! * Until all nodes have joined, `initdead` prevents hearthd from continuing without one of them.
//! * A machine that shares an address by VRRP, but was not named, takes that address when keepalived ends on the named
//!   nodes. The migration is then undone at once.

mod node;
mod plan;
mod protocol;
mod session;

pub(crate) use node::serve_requests;

use crate::check::differences::UNFENCED_TAKEOVER;
use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use clap::Args;
use hearth_api::{GroupHealth, Health, Status};
use hearth_display::sanitize;
use protocol::{HelperRequest, HelperResponse, MigrationStep, OldManager};
use session::{NodeSessions, unexpected_response};
use std::collections::BTreeSet;
use std::net::IpAddr;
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
    /// Accept these changes in behaviour, which the command lists with their names
    #[arg(long, value_name = "NAME", value_delimiter = ',', conflicts_with = "undo")]
    accept: Vec<String>,
    /// Do not ask for confirmation. Changes in behaviour still need --accept
    #[arg(long, short)]
    yes: bool,
}

pub(crate) fn run(options: &MigrateOptions) -> Result<Exit, CliError> {
    let mut nodes = NodeSessions::open(&options.hosts)?;
    let steps: BTreeSet<MigrationStep> =
        nodes.facts.iter().filter_map(|facts| Some(facts.progress.as_ref()?.step)).collect();
    if options.undo && steps.is_empty() {
        return Err(CliError::new(Exit::Negative, format!("there is no migration to undo on {}", nodes.names())));
    }

    let from = detect_manager(&nodes)?;
    match steps.last() {
        Some(last) if options.undo => undo_migration(&mut nodes, from, *last, options),
        Some(MigrationStep::Undoing) => {
            Err(CliError::new(Exit::Error, "an undo was interrupted").help("finish it first, with --undo"))
        }
        Some(MigrationStep::Done) if steps.len() == 1 => {
            Err(CliError::new(Exit::Negative, format!("{} were migrated already", nodes.names())))
        }
        last => migrate_cluster(&mut nodes, from, last.is_some_and(|step| *step > MigrationStep::Prepared), options),
    }
}

/// Returns the cluster manager that an earlier `hearth migrate` has recorded. Without such a record, returns the
/// manager that is running on all nodes.
fn detect_manager(nodes: &NodeSessions) -> Result<OldManager, CliError> {
    if let Some(progress) = nodes.facts.iter().find_map(|facts| facts.progress.as_ref()) {
        return Ok(progress.from);
    }

    let first = &nodes.facts[0];
    match (
        &first.running_managers[..],
        nodes.facts.iter().find(|facts| facts.running_managers != first.running_managers),
    ) {
        ([manager], None) => Ok(*manager),
        (_, other) => {
            let describe = |facts: &protocol::NodeFacts| {
                let names: Vec<String> = facts.running_managers.iter().map(ToString::to_string).collect();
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
fn confirm_migration(options: &MigrateOptions) -> Result<bool, CliError> {
    if options.dry_run {
        write_stdout("Dry run: nothing was changed.\n")?;
    } else if !options.yes && !crate::output::ask_confirmation("apply")? {
        return Err(CliError::new(Exit::Negative, "not confirmed: nothing was changed").help("in a script, add --yes"));
    }
    Ok(!options.dry_run)
}

fn migrate_cluster(
    nodes: &mut NodeSessions,
    from: OldManager,
    is_resumed: bool,
    options: &MigrateOptions,
) -> Result<Exit, CliError> {
    if is_resumed {
        plan::require_all_nodes(nodes, &[])?;
        write_stdout(&format!("The migration from {from} was interrupted, and will be finished.\n"))?;
        if !confirm_migration(options)? {
            return Ok(Exit::Success);
        }
    } else {
        let plan = plan::make_plan(nodes, from, &options.accept).map_err(|error| error.help("nothing was changed"))?;
        if !confirm_migration(options)? {
            return Ok(Exit::Success);
        }
        if let Err(error) = plan.prepare_nodes(nodes, &options.accept) {
            let outcome = if nodes.call_all(&HelperRequest::Restore).is_ok() {
                "nothing was changed"
            } else {
                "--undo removes Hearth's files"
            };
            return Err(error.help(outcome));
        }
    }

    let outcome = switch_to_hearth(nodes, from, &options.accept)
        .map_err(|error| error.help("run the same command again to finish, or add --undo to go back"))?;
    let status =
        match outcome {
            SwitchOutcome::Finished(status) => status,
            SwitchOutcome::UnnamedSpeaker(source, address) => {
                let text = format!("{source} also serves {address} with VRRP, but is not one of {}", nodes.names());
                let error = CliError::new(Exit::Configuration, text);
                return Err(match hand_back(nodes, from, true, true) {
                    Ok(()) => error
                        .help(format!("the migration was undone, and {from} is running again. Name that machine too")),
                    Err(cause) => error
                        .help(format!("two machines may have the address, and the undo failed: {cause}. Add --undo")),
                });
            }
        };
    write_stdout(&format!("Hearth has taken over from {from} on {}.\n{}\n", nodes.names(), sanitize(&status.summary)))?;
    Ok(if status.health == Health::Failed { Exit::Error } else { Exit::Success })
}

/// The result of a switch in which no step has failed.
enum SwitchOutcome {
    Finished(Box<Status>),
    /// The machine with the first address has advertised the second one, which is a virtual IP of the cluster.
    UnnamedSpeaker(IpAddr, IpAddr),
}

/// Stops the old manager on all nodes, starts hearthd, and waits until hearthd has adopted the resources.
fn switch_to_hearth(
    nodes: &mut NodeSessions,
    from: OldManager,
    accepted: &[String],
) -> Result<SwitchOutcome, CliError> {
    nodes.call_all(&HelperRequest::Inhibit)?;

    if from == OldManager::Pacemaker {
        if let Some(index) = nodes.facts.iter().position(|facts| facts.running_managers.contains(&from)) {
            nodes.sessions[index].call(&HelperRequest::PacemakerMaintenance(true))?;
        }
        for unit in 0..from.units().len() {
            nodes.call_all(&HelperRequest::StopUnit(unit))?;
        }
    } else {
        nodes.call_all(&HelperRequest::Freeze)?;
        nodes.call_all(&HelperRequest::Kill)?;
        nodes.call_all(&HelperRequest::Confirm)?;
    }

    if from == OldManager::Heartbeat && accepted.iter().any(|name| name == UNFENCED_TAKEOVER) {
        nodes.call_all(&HelperRequest::AllowUnfencedTakeover)?;
    }
    nodes.call_all(&HelperRequest::Adopt)?;
    let started_at = Instant::now();
    loop {
        let mut is_listening = false;
        for response in nodes.call_all(&HelperRequest::FindSpeaker)? {
            match response {
                HelperResponse::Speaker(source, address) => return Ok(SwitchOutcome::UnnamedSpeaker(source, address)),
                other => is_listening |= matches!(other, HelperResponse::Listening),
            }
        }

        let statuses =
            nodes.call_all(&HelperRequest::Status)?.into_iter().map(expect_status).collect::<Result<Vec<_>, _>>()?;
        let is_settled = |status: &Status| {
            let is_changing = status.groups.iter().any(|group| group.health == Some(GroupHealth::Changing));
            status.quorum && status.nodes.iter().all(|node| node.online) && !is_changing
        };
        // Probes and the adoption itself can briefly appear as a failure.
        let is_overdue = started_at.elapsed() >= ADOPTION_TIMEOUT;
        match statuses.iter().find(|status| !is_settled(status) || (status.health == Health::Failed && !is_overdue)) {
            None if !is_listening => break,
            Some(waiting) if is_overdue => {
                return Err(CliError::new(Exit::Error, format!("{}: {}", waiting.local, waiting.summary)));
            }
            _ => std::thread::sleep(POLL_INTERVAL),
        }
    }

    nodes.call_all(&HelperRequest::Finish)?;
    expect_status(nodes.sessions[0].call(&HelperRequest::Status)?).map(SwitchOutcome::Finished)
}

fn expect_status(response: HelperResponse) -> Result<Box<Status>, CliError> {
    if let HelperResponse::Status(status) = response { Ok(status) } else { Err(unexpected_response()) }
}

/// Hands the resources back to the old manager. `last` is the furthest step that any node has reached.
fn undo_migration(
    nodes: &mut NodeSessions,
    from: OldManager,
    last: MigrationStep,
    options: &MigrateOptions,
) -> Result<Exit, CliError> {
    let is_switched =
        last > MigrationStep::Prepared && nodes.facts.iter().any(|facts| !facts.running_managers.contains(&from));
    if is_switched {
        plan::check_undo(nodes, from)?;
    }

    write_stdout(&format!(
        "{from} will run the resources on {} again, with its old configuration. Changes that were made with Hearth are not \
         carried over, unless they are in Heartbeat's own files.\n",
        nodes.names()
    ))?;
    if !confirm_migration(options)? {
        return Ok(Exit::Success);
    }

    hand_back(nodes, from, is_switched, last > MigrationStep::Prepared)
        .map_err(|error| error.help("run the same command again to finish"))?;
    write_stdout(&format!("{from} is running on {} again.\n", nodes.names()))?;
    Ok(Exit::Success)
}

/// Runs the steps of an undo. `is_switched` is true if the old manager has ended on any node, and `has_begun` if the
/// migration has gone beyond writing Hearth's files.
fn hand_back(nodes: &mut NodeSessions, from: OldManager, is_switched: bool, has_begun: bool) -> Result<(), CliError> {
    if is_switched {
        nodes.call_all(&HelperRequest::BeginUndo)?;
        for node in &mut nodes.sessions {
            node.call(&HelperRequest::HearthMaintenance)?;
        }
        nodes.call_all(&HelperRequest::KillHearthd)?;
        nodes.call_all(&HelperRequest::Arm)?;
        nodes.call_all(&HelperRequest::StartOld)?;
    }
    if from == OldManager::Pacemaker && has_begun {
        nodes.sessions[0].call(&HelperRequest::PacemakerMaintenance(false))?;
    }
    nodes.call_all(&HelperRequest::Restore).map(drop)
}
