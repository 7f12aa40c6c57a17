//! Follows a committed change until the resources have come to rest. The cluster itself decides whether to revert it (R-JOIN-7).

use super::cluster::{Cluster, poll};
use crate::connection::PATIENCE;
use crate::page::{clean, write_out};
use crate::trouble::Trouble;
use hearth_control::{GroupHealth, GroupView, RunState, Status};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

/// How long a group must stay down to count as failed. Between its attempts on two nodes it is down for a moment.
const FAILED_FOR: Duration = Duration::from_secs(2);
/// A quicker change shows no progress.
const PROGRESS_AFTER: Duration = Duration::from_secs(1);

/// The cluster just before a change.
pub(crate) struct Observer<'a> {
    socket: &'a Path,
    earlier: Status,
    last_revert: Option<(u64, String)>,
}

/// The state of the resources after a change.
pub(crate) struct Outcome {
    /// The first line of the status.
    pub(crate) summary: String,
    /// Why the resources are not as planned.
    pub(crate) problem: Option<String>,
    /// The cluster has restored the previous configuration because of that.
    pub(crate) is_reverted: bool,
}

impl<'a> Observer<'a> {
    pub(crate) fn before_change(socket: &'a Path) -> Result<Observer<'a>, Trouble> {
        let last_revert = Cluster::open(socket, false)?.history.last_revert;
        Ok(Observer { socket, earlier: crate::status::fetch(socket, PATIENCE)?, last_revert })
    }

    /// Waits until the cluster has kept or reverted the change. With `planned`, also waits for those groups and for the ones that were
    /// running before. Other groups do not count.
    pub(crate) fn wait(
        &self,
        planned: Option<&BTreeSet<String>>,
        timeout: Duration,
        shows_progress: bool,
    ) -> Result<Outcome, Trouble> {
        let was_running = |group: &GroupView| {
            self.earlier.groups.iter().any(|old| old.state == RunState::Started && group.succeeds(old))
        };
        let is_planned = |group: &GroupView| planned.is_some_and(|ids| ids.contains(&group.id));
        let (began, mut down_since, mut shown) = (Instant::now(), None, String::new());
        let mut revert = None;
        let settled = poll(timeout, || {
            let history = Cluster::open(self.socket, false)?.history;
            let status = crate::status::fetch(self.socket, PATIENCE)?;
            revert = history.last_revert.filter(|it| Some(it) != self.last_revert.as_ref()).map(|(_, harm)| harm);
            let watched = || status.groups.iter().filter(|group| is_planned(group) || was_running(group));
            let changing = watched().find(|group| group.health == Some(GroupHealth::Changing));
            if let Some(group) = changing.filter(|_| shows_progress && began.elapsed() >= PROGRESS_AFTER) {
                show_progress(group, &mut shown)?;
            }

            let awaits_plan = planned.is_some() || revert.is_some();
            if history.is_verifying || (awaits_plan && (!history.is_settled || changing.is_some())) {
                down_since = None;
                return Ok(Err(status.summary));
            }

            // A clone instance that has lost its node is no failure of the change.
            let is_failed = |group: &&GroupView| {
                group.health == Some(GroupHealth::Failed) || (is_planned(group) && group.is_down())
            };
            let failed = watched().filter(is_failed).max_by_key(|group| was_running(group));
            let Some(failed) = failed.filter(|_| awaits_plan) else { return Ok(Ok((status.summary.clone(), None))) };
            if down_since.get_or_insert_with(Instant::now).elapsed() < FAILED_FOR.min(timeout / 2) {
                return Ok(Err(status.summary.clone()));
            }
            Ok(Ok((status.summary.clone(), Some(format!("{} has not started: {}", failed.label(), failed.reason)))))
        })?;

        let timed_out = || Some(format!("the resources have not settled within {} s", timeout.as_secs()));
        let (summary, problem) = settled.unwrap_or_else(|summary| (summary, timed_out()));
        Ok(Outcome { summary, is_reverted: revert.is_some(), problem: revert.or(problem) })
    }
}

/// Prints the state of a group, unless it is the line that was `shown` last.
fn show_progress(group: &GroupView, shown: &mut String) -> Result<(), Trouble> {
    let node = group.node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
    let line = format!("Waiting: {} is {}{node}.\n", clean(group.label()), group.state);
    if *shown != line {
        write_out(&line)?;
        *shown = line;
    }
    Ok(())
}
