//! `hearth migrate`: takes a running cluster over from keepalived, Heartbeat or Pacemaker, and gives it back with `--undo`.
//!
//! There are never two owners, wherever the command or a node fails:
//!
//! * Before a manager is ended anywhere, it is kept from starting on every node. A node that reboots then runs nothing.
//! * Pacemaker and Hearth are ended in maintenance mode, in which neither takes anything over.
//! * keepalived and Heartbeat have no such mode. They are frozen on all nodes, then killed on all, well within their dead time.
//!   A node continues its daemon if no kill follows, and releases its resources if it does not learn that all were killed.
//! * Until all nodes have joined, `initdead` keeps hearthd from continuing without one of them.

mod node;
mod plan;
mod protocol;
mod session;

pub(crate) use node::serve;

use crate::page::{clean, write_out};
use crate::trouble::{Exit, Trouble};
use clap::Args;
use hearth_control::{GroupHealth, Health, Status};
use protocol::{Manager, Request, Response, Step};
use session::{Nodes, unexpected};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// How long the nodes may take to join and to adopt the resources.
const ADOPTED_WITHIN: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(200);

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

pub(crate) fn run(options: &MigrateOptions) -> Result<Exit, Trouble> {
    let mut nodes = Nodes::open(&options.hosts)?;
    let steps: BTreeSet<Step> = nodes.facts.iter().filter_map(|facts| Some(facts.progress.as_ref()?.step)).collect();
    if options.undo && steps.is_empty() {
        return Err(Trouble::new(Exit::False, format!("there is no migration to undo on {}", nodes.names())));
    }
    let from = manager(&nodes)?;
    match steps.last() {
        Some(last) if options.undo => undo(&mut nodes, from, *last, options),
        Some(Step::Undoing) => {
            Err(Trouble::new(Exit::Error, "an undo was interrupted").help("finish it first, with --undo"))
        }
        Some(Step::Done) if steps.len() == 1 => {
            Err(Trouble::new(Exit::False, format!("{} were migrated already", nodes.names())))
        }
        last => migrate(&mut nodes, from, last.is_some_and(|step| *step > Step::Prepared), options),
    }
}

/// Returns the manager that an earlier run has noted, or else the one that is running on all nodes.
fn manager(nodes: &Nodes) -> Result<Manager, Trouble> {
    if let Some(progress) = nodes.facts.iter().find_map(|facts| facts.progress.as_ref()) {
        return Ok(progress.from);
    }
    let first = &nodes.facts[0];
    match (&first.running[..], nodes.facts.iter().find(|facts| facts.running != first.running)) {
        ([manager], None) => Ok(*manager),
        (_, other) => {
            let describe = |facts: &protocol::Facts| {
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
            Err(Trouble::new(Exit::Error, text).help("it must run as a systemd unit of its usual name"))
        }
    }
}

/// Returns false after a dry run.
fn confirm(options: &MigrateOptions) -> Result<bool, Trouble> {
    if options.dry_run {
        write_out("Dry run: nothing was changed.\n")?;
    } else if !options.yes && !crate::configure::confirmed(true)? {
        return Err(Trouble::new(Exit::False, "not confirmed: nothing was changed").help("in a script, add --yes"));
    }
    Ok(!options.dry_run)
}

fn migrate(nodes: &mut Nodes, from: Manager, is_resumed: bool, options: &MigrateOptions) -> Result<Exit, Trouble> {
    if is_resumed {
        plan::require_all_nodes(nodes, &[])?;
        write_out(&format!("The migration from {from} was interrupted, and will be finished.\n"))?;
        if !confirm(options)? {
            return Ok(Exit::Done);
        }
    } else {
        let plan = plan::make(nodes, from).map_err(|trouble| trouble.help("nothing was changed"))?;
        if !confirm(options)? {
            return Ok(Exit::Done);
        }
        if let Err(trouble) = plan.prepare(nodes) {
            let outcome = if nodes.all(&Request::Restore).is_ok() {
                "nothing was changed"
            } else {
                "--undo removes Hearth's files"
            };
            return Err(trouble.help(outcome));
        }
    }
    let status = switch(nodes, from)
        .map_err(|trouble| trouble.help("run the same command again to finish, or add --undo to go back"))?;
    write_out(&format!("Hearth has taken over from {from} on {}.\n{}\n", nodes.names(), clean(&status.summary)))?;
    Ok(if status.health == Health::Failed { Exit::Error } else { Exit::Done })
}

fn switch(nodes: &mut Nodes, from: Manager) -> Result<Box<Status>, Trouble> {
    nodes.all(&Request::Inhibit)?;
    if from == Manager::Pacemaker {
        if let Some(index) = nodes.facts.iter().position(|facts| facts.running.contains(&from)) {
            nodes.sessions[index].ask(&Request::PacemakerMaintenance(true))?;
        }
        (0..from.units().len()).try_for_each(|unit| nodes.all(&Request::StopUnit(unit)).map(drop))?;
    } else {
        [Request::Freeze, Request::Kill, Request::Confirm].iter().try_for_each(|step| nodes.all(step).map(drop))?;
    }
    nodes.all(&Request::Adopt)?;
    let began = Instant::now();
    loop {
        let statuses = nodes.all(&Request::Status)?.into_iter().map(status).collect::<Result<Vec<_>, _>>()?;
        let is_settled = |status: &Status| {
            let is_changing = status.groups.iter().any(|group| group.health == Some(GroupHealth::Changing));
            status.quorum && status.nodes.iter().all(|node| node.online) && !is_changing
        };
        // Probes and the adoption itself look like a failure for a moment.
        let is_late = began.elapsed() >= ADOPTED_WITHIN;
        match statuses.iter().find(|it| !is_settled(it) || (it.health == Health::Failed && !is_late)) {
            None => break,
            Some(waiting) if is_late => {
                return Err(Trouble::new(Exit::Error, format!("{}: {}", waiting.local, waiting.summary)));
            }
            Some(_) => std::thread::sleep(POLL),
        }
    }
    nodes.all(&Request::Finish)?;
    status(nodes.sessions[0].ask(&Request::Status)?)
}

fn status(response: Response) -> Result<Box<Status>, Trouble> {
    if let Response::Status(status) = response { Ok(status) } else { Err(unexpected()) }
}

fn undo(nodes: &mut Nodes, from: Manager, last: Step, options: &MigrateOptions) -> Result<Exit, Trouble> {
    let is_switched = last > Step::Prepared && nodes.facts.iter().any(|facts| !facts.running.contains(&from));
    if is_switched {
        plan::check_undo(nodes, from)?;
    }
    write_out(&format!(
        "{from} will run the resources on {} again, with its old configuration. Changes that were made with Hearth are not \
         carried over, unless they are in Heartbeat's own files.\n",
        nodes.names()
    ))?;
    if !confirm(options)? {
        return Ok(Exit::Done);
    }
    let mut steps = || {
        if is_switched {
            nodes.all(&Request::BeginUndo)?;
            nodes.sessions.iter_mut().try_for_each(|node| node.ask(&Request::HearthMaintenance).map(drop))?;
            [Request::Leave, Request::Arm, Request::StartOld].iter().try_for_each(|step| nodes.all(step).map(drop))?;
        }
        if from == Manager::Pacemaker && last > Step::Prepared {
            nodes.sessions[0].ask(&Request::PacemakerMaintenance(false))?;
        }
        nodes.all(&Request::Restore)
    };
    steps().map_err(|trouble| trouble.help("run the same command again to finish"))?;
    write_out(&format!("{from} is running on {} again.\n", nodes.names()))?;
    Ok(Exit::Done)
}
