//! Follows a committed change until the resources have settled. The cluster itself decides whether to revert the change
//! (R-JOIN-7).

use super::cluster::ClusterClient;
use crate::connection::RESPONSE_TIMEOUT;
use crate::error::CliError;
use crate::output::write_stdout;
use hearth_api::{GroupHealth, GroupView, LinkState, RunState, Status};
use hearth_display::sanitize;
use hearth_runtime::poll_until_ok;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

/// The time for which a group must stay down to count as failed. A group is briefly down between its start attempts on
/// two nodes.
const FAILURE_CONFIRMATION_TIME: Duration = Duration::from_secs(2);
/// The time that a new heartbeat path gets to receive its first packets, before it is reported as down.
const NEW_LINK_GRACE: Duration = Duration::from_secs(5);
/// The delay before progress is shown, so that a quick change prints none.
const PROGRESS_DELAY: Duration = Duration::from_secs(1);

/// Observes the effects of a change, by comparison with the state of the cluster just before it.
pub(super) struct ChangeObserver<'a> {
    socket: &'a Path,
    status_before: Status,
    last_revert: Option<(u64, String)>,
}

/// Returns the summary of a status without the last failover, which has nothing to do with the change.
fn present_summary(status: &Status) -> String {
    let present = status.last_failover.as_ref().and_then(|sentence| status.summary.strip_suffix(sentence));
    present.unwrap_or(&status.summary).trim_end().to_owned()
}

/// Returns the node and the name of each heartbeat link that is down.
fn dead_links(status: &Status) -> BTreeSet<(&str, &str)> {
    let links = status.nodes.iter().flat_map(|node| node.links.iter().map(move |link| (node, link)));
    links.filter(|(_, link)| link.state == LinkState::Dead).map(|(node, link)| (&*node.name, &*link.name)).collect()
}

/// The state of the resources after a change.
pub(super) struct ChangeOutcome {
    /// The first line of the status.
    pub(super) summary: String,
    /// The reason why the resources did not reach their planned state, or `None` if they did.
    pub(super) problem: Option<String>,
    /// True if the cluster has restored the previous configuration because of the problem.
    pub(super) is_reverted: bool,
}

impl<'a> ChangeObserver<'a> {
    pub(super) fn before_change(socket: &'a Path) -> Result<ChangeObserver<'a>, CliError> {
        let last_revert = ClusterClient::open(socket, false)?.history.last_revert;
        Ok(ChangeObserver {
            socket,
            status_before: crate::status::fetch_status(socket, RESPONSE_TIMEOUT)?,
            last_revert,
        })
    }

    /// Returns true if a heartbeat path that the change has added or edited is not up yet.
    fn has_new_dead_link(&self, status: &Status) -> bool {
        !dead_links(status).is_subset(&dead_links(&self.status_before))
    }

    /// Returns true if the members that `group` had before the change are running, and new ones are merely stopped.
    fn has_only_new_members_stopped(&self, status: &Status, group: &GroupView) -> bool {
        let is_new = |id: &String| self.status_before.resources.iter().all(|old| old.id != *id);
        let mut stopped = status.group_members(group).filter(|member| member.state != RunState::Started);
        group.state == RunState::Stopped && stopped.all(|member| member.disabled || is_new(&member.id))
    }

    /// Waits until the cluster has kept or reverted the change. If `planned` is given, also waits for the planned
    /// groups and for the groups that were running before the change. All other groups are ignored.
    pub(super) fn wait_for_outcome(
        &self,
        planned: Option<&BTreeSet<String>>,
        timeout: Duration,
        shows_progress: bool,
    ) -> Result<ChangeOutcome, CliError> {
        let was_running = |group: &GroupView| {
            self.status_before.groups.iter().any(|old| old.state == RunState::Started && group.is_successor_of(old))
        };
        let is_planned = |group: &GroupView| planned.is_some_and(|ids| ids.contains(&group.id));

        let (started, mut down_since, mut last_line) = (Instant::now(), None, String::new());
        let mut revert = None;
        let settled = poll_until_ok(timeout, || -> Result<_, CliError> {
            let history = ClusterClient::open(self.socket, false)?.history;
            let status = crate::status::fetch_status(self.socket, RESPONSE_TIMEOUT)?;
            revert = history
                .last_revert
                .filter(|revert| Some(revert) != self.last_revert.as_ref())
                .map(|(_, reason)| reason);

            let watched = || status.groups.iter().filter(|group| is_planned(group) || was_running(group));
            let changing = watched().find(|group| group.health == Some(GroupHealth::Changing));
            if let Some(group) = changing.filter(|_| shows_progress && started.elapsed() >= PROGRESS_DELAY) {
                show_progress(group, &mut last_line)?;
            }

            let awaits_plan = planned.is_some() || revert.is_some();
            if history.is_verifying || (awaits_plan && (!history.is_settled || changing.is_some())) {
                down_since = None;
                return Ok(Err(present_summary(&status)));
            }

            if self.has_new_dead_link(&status) && started.elapsed() < NEW_LINK_GRACE.min(timeout / 2) {
                return Ok(Err(present_summary(&status)));
            }

            // A clone instance that has lost its node does not mean that the change has failed, and neither does a new
            // member that maintenance keeps stopped.
            let is_failed = |group: &&GroupView| match is_planned(group) {
                true => group.health == Some(GroupHealth::Failed) || group.is_down(),
                false => {
                    group.health == Some(GroupHealth::Failed) && !self.has_only_new_members_stopped(&status, group)
                }
            };
            let failed = watched().filter(is_failed).max_by_key(|group| was_running(group));
            let Some(failed) = failed.filter(|_| awaits_plan) else { return Ok(Ok((present_summary(&status), None))) };
            if down_since.get_or_insert_with(Instant::now).elapsed() < FAILURE_CONFIRMATION_TIME.min(timeout / 2) {
                return Ok(Err(present_summary(&status)));
            }

            let problem = format!("{} has not started: {}", failed.label(), failed.reason);
            Ok(Ok((present_summary(&status), Some(problem))))
        })?;

        let timed_out = || Some(format!("the resources have not settled within {} s", timeout.as_secs()));
        let (summary, problem) = settled.unwrap_or_else(|summary| (summary, timed_out()));
        Ok(ChangeOutcome { summary, is_reverted: revert.is_some(), problem: revert.or(problem) })
    }
}

/// Prints the state of a group, unless the line is the same as `last_line`.
fn show_progress(group: &GroupView, last_line: &mut String) -> Result<(), CliError> {
    let node = group.node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
    let line = format!("Waiting: {} is {}{node}.\n", sanitize(group.label()), group.state);
    if *last_line != line {
        write_stdout(&line)?;
        *last_line = line;
    }
    Ok(())
}
