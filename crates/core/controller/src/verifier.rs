//! Decides on the DC whether a configuration change is kept or reverted.
//!
//! Rule R-JOIN-7: A change is kept when the groups that were running are running again. It is reverted if one of them
//! fails to start, stays down, or is blocked while all previous owners are still members. A revert is a new change,
//! which is not verified. A newer change replaces the verification, and inherits its fallback and its groups.

use crate::admin::versions::VersionInstaller;
use crate::cluster::Cluster;
use crate::report::health::root_cause_group;
use crate::report::view::ReportContext;
use crate::resources::blocked_starts::delayed_operation;
use hearth_api::{GroupHealth, RunState};
use hearth_cib::{ChangeVerification, ClusterState, Entry, VerificationStage};
use hearth_scheduler::{Demand, DestinationBlocker};
use hearth_types::NodeFact;
use hearth_types::output::summarize_failure;
use hearth_types::{Index, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The interval at which the groups are evaluated. Each evaluation costs one plan.
const EVALUATION_INTERVAL: Duration = Duration::from_millis(100);
/// The time for which a group must stay down to count as failed. A group is briefly down between its start attempts on
/// two nodes, which must not count.
const GROUP_DOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// The time for which the DC waits for a group's owner to confirm the configuration change. An owner that cannot
/// install the files never confirms it.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// The time that the nodes may take to install the configuration files. The verification is abandoned after this time.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the groups may take to settle. The change is reverted if a group is still waiting for a delayed operation by then.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(3600);

/// The DC's timers for verifying a configuration change. They are not replicated, so a new DC restarts them.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct ChangeVerifier {
    began: Index,
    stage: VerificationStage,
    stage_since: Timestamp,
    /// The index of the last applied entry when the stage began.
    stage_index: Index,
    /// True if every owner had confirmed the change at the previous evaluation. The owners' reports on their resources
    /// have then arrived.
    is_confirmed: bool,
    down_since: Option<Timestamp>,
    /// The time of the next evaluation.
    pub(crate) next_check_at: Timestamp,
}

/// The state of the groups that were running before a change.
enum ChangeOutcome {
    Changing,
    Running,
    /// A group is down. The reason is given if the change has caused that.
    Down(Option<String>),
}

impl ChangeVerifier {
    /// Advances the verification of a configuration change. Returns the updated timers, and the log entry that keeps or
    /// reverts the change once that is decided.
    pub(crate) fn advance_verification(
        old: Option<ChangeVerifier>,
        view: &ReportContext<'_>,
        installer: &VersionInstaller,
        now: Timestamp,
    ) -> (Option<ChangeVerifier>, Option<Entry>) {
        let Some(state) = view.cluster.cluster_state() else { return (None, None) };
        let Some(verification @ &ChangeVerification { began_at_index, stage, .. }) =
            state.versions.verification.as_ref()
        else {
            return (None, None);
        };

        let initial = ChangeVerifier {
            began: began_at_index,
            stage,
            stage_since: now,
            stage_index: state.applied,
            is_confirmed: false,
            down_since: None,
            next_check_at: now,
        };
        let mut timers = old.filter(|old| (old.began, old.stage) == (began_at_index, stage)).unwrap_or(initial);
        if now < timers.next_check_at {
            return (Some(timers), None);
        }

        timers.next_check_at = now + EVALUATION_INTERVAL;
        // A version that repeats the running resources causes no entry that would advance the stage.
        let is_repetition = installer.is_in_effect(view.cluster, state);
        let is_in_effect = match stage {
            VerificationStage::Installing => is_repetition,
            VerificationStage::InEffect => true,
            VerificationStage::Reverting => false,
        };
        // Until an owner has reported a restart, its group seems to be running with the new definition.
        let outcome = if is_in_effect && timers.is_confirmed {
            evaluate_groups(view, state, verification)
        } else {
            ChangeOutcome::Changing
        };
        timers.is_confirmed |= now.since(timers.stage_since) >= CONFIRM_TIMEOUT
            || verification
                .owners
                .keys()
                .all(|owner| has_applied_change(view.cluster, state, owner, timers.stage_index));
        timers.down_since = matches!(outcome, ChangeOutcome::Down(_)).then(|| timers.down_since.unwrap_or(now));

        let is_overdue = now.since(timers.stage_since) >= if is_in_effect { SETTLE_TIMEOUT } else { INSTALL_TIMEOUT };
        let failed_start = state.harmful_starts().next().filter(|_| is_in_effect).map(|(group, id, node, failure)| {
            let (label, reason) = (view.cluster.config().group_label(&group.id), summarize_failure(&failure.message));
            format!("{label} has not started: {node} could not start {id} ({reason})")
        });
        let revert_reason = match outcome {
            _ if failed_start.is_some() => failed_start,
            ChangeOutcome::Down(harm)
                if timers.down_since.is_some_and(|since| now.since(since) >= GROUP_DOWN_TIMEOUT) =>
            {
                harm
            }
            ChangeOutcome::Running => None,
            ChangeOutcome::Changing if is_overdue && is_in_effect => {
                describe_hanging_group(view.cluster, state, verification)
            }
            _ if is_overdue || (stage == VerificationStage::Reverting && is_repetition) => None,
            _ => return (Some(timers), None),
        };

        let is_proposed = view.cluster.replica().has_undecided_entries();
        let verdict =
            Entry::Verified { began_at_index, revert_reason, wall_ms: view.cluster.wall_ms(now).unwrap_or(0) };
        (Some(timers), (!is_proposed).then_some(verdict))
    }
}

/// Returns the reason for a revert if a group that the change affects is waiting for a delayed start or stop.
fn describe_hanging_group(
    cluster: &Cluster,
    state: &ClusterState,
    verification: &ChangeVerification,
) -> Option<String> {
    let mut watched = state.model.groups.iter().filter(|group| verification.watches(state, group));
    let (group, delay) = watched.find_map(|group| Some((group, delayed_operation(state, group)?)))?;
    Some(format!("{} has not started within an hour: {delay}", cluster.config().group_label(&group.id)))
}

/// Returns true if a node has loaded the files of the configured resources, and has applied the log up to `index`.
fn has_applied_change(cluster: &Cluster, state: &ClusterState, node: &NodeName, index: Index) -> bool {
    if node == cluster.local() {
        return cluster.digest().1 == state.digest;
    }
    let heartbeat = cluster.members().peer(node).and_then(|peer| peer.last_heartbeat.as_ref());
    heartbeat.is_some_and(|heartbeat| heartbeat.config_digests.1 == state.digest && heartbeat.decided_index >= index)
}

/// Determines whether the groups that the change affects are running, still changing or down.
fn evaluate_groups(view: &ReportContext<'_>, state: &ClusterState, verification: &ChangeVerification) -> ChangeOutcome {
    let alive = view.dc.live_view(view.cluster);
    let plan = hearth_scheduler::plan(state, &alive);
    let groups = view.group_views(Some(state), &plan);

    let is_watched = |index: &usize| {
        let cause = &state.model.groups[root_cause_group(state, &plan, *index)];
        matches!(plan.placements[*index].demand, Demand::Members(_))
            && verification.watches(state, &state.model.groups[*index])
            && (verification.watches(state, cause) || !verification.running_groups.contains(&cause.id))
    };
    let watched: Vec<usize> = (0..groups.len()).filter(is_watched).collect();

    let is_changing = |index: &usize| groups[*index].health == Some(GroupHealth::Changing);
    let is_reloading = alive.alive.iter().any(|node| state.fact(node, NodeFact::Reloading).is_some());
    if watched.iter().any(is_changing) || is_reloading || !plan.actions.is_empty() {
        return ChangeOutcome::Changing;
    }

    let down: Vec<usize> = watched.into_iter().filter(|index| groups[*index].is_down()).collect();
    if down.is_empty() {
        // A group may still have to stop because a resource that it needed is stopping.
        return if state.has_removed_resource_running() { ChangeOutcome::Changing } else { ChangeOutcome::Running };
    }

    // If a node was lost during the verification, the loss may explain why a group is down. The change is then blamed
    // only if an operation has failed.
    let is_undisturbed = verification.owners.iter().all(|(node, generation)| {
        let is_same_member = state.is_admitted(node) && state.nodes[node].generation == *generation;
        is_same_member && alive.is_staying(node)
    });
    // Constraints that leave a group without a node were reviewed before the change, and are intended.
    let destinations = hearth_scheduler::destinations(state, &alive, |_, _| false);
    // A database that has just been added waits for `hearth promote`, which needs the new configuration.
    let awaits_primary = |index: usize| {
        state.model.groups[index]
            .replicated()
            .any(|spec| state.in_sync.get(&spec.id).is_none_or(|set| set.is_recovering))
    };
    let is_obstructed = |index: usize| {
        groups[index].state == RunState::Blocked
            || (matches!(destinations[index].blocker, Some(DestinationBlocker::Obstacle(..))) && !awaits_primary(index))
    };
    let has_failed = |index: usize| {
        let members = &state.model.groups[index].resources;
        let mut new = state.failures.iter().filter(|(_, failure)| failure.index > verification.began_at_index);
        new.any(|((id, ..), _)| members.iter().any(|member| member.id == *id))
    };
    let is_harmed = |index: &usize| {
        let cause = root_cause_group(state, &plan, *index);
        let is_lost = groups[*index].health == Some(GroupHealth::Failed);
        let was_running = verification.running_groups.contains(&state.model.groups[*index].id);
        has_failed(*index) || has_failed(cause) || (was_running && is_lost && is_undisturbed && is_obstructed(cause))
    };

    match down.into_iter().find(is_harmed) {
        Some(index) => {
            // Prefer the planner's reason. The reason in the status includes a remedy, which is obsolete once the
            // change is reverted.
            let reason = plan.placements[index].blocked.as_ref().unwrap_or(&groups[index].reason);
            ChangeOutcome::Down(Some(format!("{} has not started: {reason}", groups[index].label())))
        }
        None if is_undisturbed => ChangeOutcome::Down(None),
        None => ChangeOutcome::Changing,
    }
}
