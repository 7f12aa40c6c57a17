//! Waits for the resources to follow a change, and decides whether it has taken a service down.

use super::cluster::{Cluster, poll};
use crate::connection::{PATIENCE, ask};
use crate::trouble::Trouble;
use hearth_control::{GroupHealth, GroupView, Request, RunState, Status};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// How long a group must stay down to count as failed. Between its attempts on two nodes it is down for a moment.
const FAILED_FOR: Duration = Duration::from_secs(2);

/// The state of the resources after a change.
pub(super) struct Outcome {
    /// The first line of the status.
    pub(super) summary: String,
    /// Why the resources are not as planned.
    pub(super) problem: Option<String>,
    /// A group that was running is down, or its replacement is.
    pub(super) is_harmful: bool,
}

/// Waits until the groups that were running in `earlier`, and the `planned` ones, have come to rest. Other groups do not count.
pub(super) fn verify(
    cluster: &Cluster<'_>,
    earlier: &Status,
    planned: &BTreeSet<String>,
    timeout: Duration,
) -> Result<Outcome, Trouble> {
    let running: Vec<&GroupView> = earlier.groups.iter().filter(|group| group.state == RunState::Started).collect();
    let was_running = |group: &GroupView| running.iter().any(|old| group.succeeds(old));
    let mut down_since = None;
    let settled = poll(timeout, || {
        let is_current = Cluster::open(cluster.socket, false)?.history.is_settled;
        let status = crate::status::fetch(cluster.socket, PATIENCE)?;
        let watched = || status.groups.iter().filter(|group| planned.contains(&group.id) || was_running(group));
        if !is_current || watched().any(|group| group.health == Some(GroupHealth::Changing)) {
            down_since = None;
            return Ok(Err(status.summary));
        }

        // A clone instance that has lost its node is no failure of the change.
        let is_failed = |group: &&GroupView| {
            group.health == Some(GroupHealth::Failed) || (planned.contains(&group.id) && group.is_down())
        };
        let Some(failed) = watched().filter(is_failed).max_by_key(|group| was_running(group)) else {
            return Ok(Ok(Outcome { summary: status.summary.clone(), problem: None, is_harmful: false }));
        };
        if down_since.get_or_insert_with(Instant::now).elapsed() < FAILED_FOR.min(timeout / 2) {
            return Ok(Err(status.summary.clone()));
        }
        let replaces_one = running.iter().any(|old| !status.groups.iter().any(|new| new.succeeds(old)));
        // After the loss of a node, the change is not the likely cause.
        let is_undisturbed = earlier.nodes.iter().map(|it| it.online).eq(status.nodes.iter().map(|it| it.online));
        Ok(Ok(Outcome {
            summary: status.summary.clone(),
            problem: Some(format!("{} has not started: {}", failed.label(), failed.reason)),
            is_harmful: is_undisturbed && (was_running(failed) || replaces_one),
        }))
    })?;
    Ok(settled.unwrap_or_else(|summary| {
        let problem = Some(format!("the resources have not settled within {} s", timeout.as_secs()));
        Outcome { summary, problem, is_harmful: false }
    }))
}

/// Clears the failures of resources that had none in `earlier`. They would keep the restored groups from starting.
pub(super) fn clear_new_failures(cluster: &Cluster<'_>, earlier: &Status) -> Result<(), Trouble> {
    let status = crate::status::fetch(cluster.socket, PATIENCE)?;
    let failed = |status: &Status| status.failures.iter().map(|it| it.resource.clone()).collect::<BTreeSet<_>>();
    for resource in failed(&status).difference(&failed(earlier)) {
        // The request is refused if the revert has already removed the resource.
        ask(cluster.socket, &Request::Clear { resource: Some(resource.clone()) }, PATIENCE)?;
    }
    Ok(())
}
