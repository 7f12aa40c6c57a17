//! Decides on the DC whether a configuration change is kept or reverted (R-JOIN-7).

use crate::cluster::Cluster;
use crate::report::health::root_cause;
use crate::report::view::View;
use hearth_cib::{ClusterState, Entry, Verification, VerificationStage};
use hearth_control::{GroupHealth, RunState};
use hearth_scheduler::{Demand, DestinationBlocker};
use hearth_types::{Index, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The attribute of a node that is applying new parameters by a reload, which changes no state unless it fails. It is a stored format.
pub(crate) const RELOADING: &str = "reloading";

/// The interval at which the groups are evaluated. Each evaluation costs one plan.
const INTERVAL: Duration = Duration::from_millis(100);
/// How long a group must stay down to count as failed. Between its attempts on two nodes it is down for a moment.
const FAILED_FOR: Duration = Duration::from_secs(2);
/// How long the DC waits for an owner to confirm that it has the change. One that cannot install the files never does.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(5);
/// How long the nodes may take to install files, before the verification is given up.
const INSTALLED_WITHIN: Duration = Duration::from_secs(60);
/// How long the groups may take to settle. A later failure is not attributed to the change.
const SETTLED_WITHIN: Duration = Duration::from_secs(3600);

/// The DC's timers for the verification in the cluster state. A new DC starts them again.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Verifier {
    began: Index,
    stage: VerificationStage,
    stage_since: Timestamp,
    /// The index of the last applied entry when the stage began.
    stage_index: Index,
    /// Whether every owner had confirmed the change at the previous evaluation, so that its reports have arrived by now.
    is_confirmed: bool,
    down_since: Option<Timestamp>,
    /// The time of the next evaluation.
    pub(crate) due: Timestamp,
}

/// The state of the groups that were running before a change.
enum ChangeOutcome {
    Changing,
    Running,
    /// A group is down. The reason is given if the change has caused that.
    Down(Option<String>),
}

impl Verifier {
    /// Returns the next state of the timers, and the verdict if there is one.
    pub(crate) fn advance(old: Option<Verifier>, view: &View<'_>, now: Timestamp) -> (Option<Verifier>, Option<Entry>) {
        let Some(state) = view.cluster.cluster_state() else { return (None, None) };
        let Some(verification @ &Verification { began, stage, .. }) = state.versions.verification.as_ref() else {
            return (None, None);
        };

        let initial = Verifier {
            began,
            stage,
            stage_since: now,
            stage_index: state.applied,
            is_confirmed: false,
            down_since: None,
            due: now,
        };
        let mut timers = old.filter(|old| (old.began, old.stage) == (began, stage)).unwrap_or(initial);
        if now < timers.due {
            return (Some(timers), None);
        }

        timers.due = now + INTERVAL;
        let is_in_effect = stage == VerificationStage::InEffect;
        // Until an owner has reported a restart, its group seems to be running with the new definition.
        let outcome = if is_in_effect && timers.is_confirmed {
            evaluate_groups(view, state, verification)
        } else {
            ChangeOutcome::Changing
        };
        timers.is_confirmed |= now.since(timers.stage_since) >= CONFIRMED_WITHIN
            || verification.owners.keys().all(|owner| has_change(view.cluster, state, owner, timers.stage_index));
        timers.down_since = matches!(outcome, ChangeOutcome::Down(_)).then(|| timers.down_since.unwrap_or(now));

        let is_overdue = now.since(timers.stage_since) >= if is_in_effect { SETTLED_WITHIN } else { INSTALLED_WITHIN };
        let revert_reason = match outcome {
            ChangeOutcome::Down(harm) if timers.down_since.is_some_and(|since| now.since(since) >= FAILED_FOR) => harm,
            ChangeOutcome::Running => None,
            _ if is_overdue => None,
            _ => return (Some(timers), None),
        };

        let is_proposed = view.cluster.replica().has_undecided();
        let verdict = Entry::Verified { began, revert_reason, wall_ms: view.cluster.wall_ms(now).unwrap_or(0) };
        (Some(timers), (!is_proposed).then_some(verdict))
    }
}

/// Returns true if a node has loaded the files of the configured resources, and has applied the log up to `index`.
fn has_change(cluster: &Cluster, state: &ClusterState, node: &NodeName, index: Index) -> bool {
    if node == cluster.local() {
        return cluster.digest().1 == state.digest;
    }
    let heartbeat = cluster.members().peer(node).and_then(|peer| peer.last_heartbeat.as_ref());
    heartbeat.is_some_and(|heartbeat| heartbeat.digest.1 == state.digest && heartbeat.decided >= index)
}

/// Determines whether the groups that the change affects are running, still changing or down.
fn evaluate_groups(view: &View<'_>, state: &ClusterState, verification: &Verification) -> ChangeOutcome {
    let alive = view.dc.alive(view.cluster);
    let plan = hearth_scheduler::plan(state, &alive);
    let groups = view.group_views(Some(state), &plan);
    let is_watched = |index: &usize| {
        let id = &state.model.groups[*index].id;
        let is_wanted = matches!(plan.placements[*index].demand, Demand::Members(_));
        is_wanted
            && (verification.groups.contains(id) || verification.moving.contains(id))
            && state.maintenance_of(id).is_none()
    };
    let watched: Vec<usize> = (0..groups.len()).filter(is_watched).collect();

    let is_changing = |index: &usize| groups[*index].health == Some(GroupHealth::Changing);
    let is_reloading = alive.alive.iter().any(|node| state.attribute(node, RELOADING).is_some());
    if watched.iter().any(is_changing) || is_reloading || !plan.actions.is_empty() {
        return ChangeOutcome::Changing;
    }

    let down: Vec<usize> = watched.into_iter().filter(|index| groups[*index].is_down()).collect();
    if down.is_empty() {
        // A group may still have to stop because a resource that it needed is stopping.
        return if state.has_removed_running() { ChangeOutcome::Changing } else { ChangeOutcome::Running };
    }

    // After the loss of a node, only an operation that has failed points to the change.
    let is_undisturbed = verification.owners.iter().all(|(node, generation)| {
        let is_same_member = state.is_admitted(node) && state.nodes[node].generation == *generation;
        is_same_member && alive.alive.contains(node) && !alive.leaving.contains(node)
    });
    // Constraints that leave a group without a node were reviewed before the change, and are intended.
    let destinations = hearth_scheduler::destinations(state, &alive, |_, _| false);
    let is_obstructed = |index: usize| {
        groups[index].state == RunState::Blocked
            || matches!(destinations[index].blocker, Some(DestinationBlocker::Obstacle(..)))
    };
    let has_failed = |index: usize| {
        let members = &state.model.groups[index].resources;
        let mut new = state.failures.iter().filter(|(_, failure)| failure.index > verification.began);
        new.any(|((id, ..), _)| members.iter().any(|member| member.id == *id))
    };
    let is_harmed = |index: &usize| {
        let (cause, is_lost) = (root_cause(state, &plan, *index), groups[*index].health == Some(GroupHealth::Failed));
        let was_running = verification.groups.contains(&state.model.groups[*index].id);
        has_failed(*index) || has_failed(cause) || (was_running && is_lost && is_undisturbed && is_obstructed(cause))
    };

    match down.into_iter().find(is_harmed) {
        Some(index) => {
            // The reason in the status adds a remedy, which the revert makes obsolete.
            let reason = plan.placements[index].blocked.as_ref().unwrap_or(&groups[index].reason);
            ChangeOutcome::Down(Some(format!("{} has not started: {reason}", groups[index].label())))
        }
        None if is_undisturbed => ChangeOutcome::Down(None),
        None => ChangeOutcome::Changing,
    }
}
