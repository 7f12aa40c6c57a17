//! Tracks the progress of the groups that a command moves. A command may affect hundreds of groups, so only those that
//! have changed are evaluated again.

use super::overrides::describe_failed_start;
use crate::background::is_large_cluster;
use crate::cluster::Cluster;
use crate::requests::overrides::{absent_peer_note, override_outcome};
use crate::requests::{CommandGoal, PendingCommand, is_request_applied};
use hearth_api::Reply;
use hearth_cib::{ClusterState, RequestId, ResourceState};
use hearth_scheduler::LiveView;
use hearth_types::shell::quote;
use hearth_types::{GroupId, Index, NodeName, ResourceId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The progress of one group towards the goal of a command.
#[derive(Clone, Debug)]
enum GroupOutcome {
    Met(NodeName),
    Moving,
    Failed(String),
}

/// The progress of all groups of a command, as of one cluster state.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupOutcomes {
    evaluated_state: Option<ClusterState>,
    indices: BTreeMap<GroupId, usize>,
    groups: Vec<(GroupId, GroupOutcome)>,
    moving: BTreeSet<usize>,
    failed: BTreeSet<usize>,
    /// The last applied entry, and the time at which to check for a stalled move in that state. The time is `None`
    /// after the check.
    stall_check: Option<(Index, Option<Timestamp>)>,
}

/// How long the cluster state must be unchanged before a move is examined with the planner.
const STALL_CHECK_DELAY: Duration = Duration::from_secs(1);

impl GroupOutcomes {
    /// Calls `evaluate` for the groups that have changed since the last update, or for all groups if the changes are
    /// unknown.
    fn update_outcomes(
        &mut self,
        state: &ClusterState,
        groups: &[GroupId],
        evaluate: impl Fn(&GroupId) -> GroupOutcome,
    ) {
        let affected =
            self.evaluated_state.take().and_then(|evaluated_state| state.groups_affected_since(&evaluated_state));
        self.evaluated_state = Some(state.clone());
        let Some(affected) = affected else {
            self.groups = groups.iter().map(|group| (group.clone(), GroupOutcome::Moving)).collect();
            self.indices = groups.iter().enumerate().map(|(index, group)| (group.clone(), index)).collect();
            return (0..groups.len()).for_each(|index| self.update_group(index, &evaluate));
        };
        let indices: Vec<usize> = affected.iter().filter_map(|group| self.indices.get(group).copied()).collect();
        indices.into_iter().for_each(|index| self.update_group(index, &evaluate));
    }

    fn update_group(&mut self, index: usize, evaluate: impl Fn(&GroupId) -> GroupOutcome) {
        let Some((group, outcome)) = self.groups.get_mut(index) else { return };
        *outcome = evaluate(group);
        self.moving.remove(&index);
        self.failed.remove(&index);
        match outcome {
            GroupOutcome::Met(_) => {}
            GroupOutcome::Moving => drop(self.moving.insert(index)),
            GroupOutcome::Failed(_) => drop(self.failed.insert(index)),
        }
    }

    /// Returns the first group that has failed to reach the goal, with the reason, unless an earlier group is still
    /// moving.
    fn first_failure(&self) -> Option<(&GroupId, &str)> {
        let first = self.failed.first().filter(|index| self.moving.first().is_none_or(|moving| *index < moving))?;
        match self.groups.get(*first)? {
            (group, GroupOutcome::Failed(reason)) => Some((group, reason)),
            _ => None,
        }
    }

    /// Returns true if the cluster state has been unchanged for [`STALL_CHECK_DELAY`], so that the move must be checked
    /// for a stall. Returns true only once for each cluster state.
    fn is_stall_check_due(&mut self, state: &ClusterState, now: Timestamp) -> bool {
        let current = self.stall_check.filter(|(index, _)| *index == state.applied);
        let due_at = current.map_or(Some(now + STALL_CHECK_DELAY), |(_, at)| at);
        let is_due = due_at.is_some_and(|at| now >= at);
        self.stall_check = Some((state.applied, due_at.filter(|_| !is_due)));
        is_due
    }

    /// Returns the failure of a move that no node can carry out, for example because its target was lost meanwhile.
    fn stalled_move_reply(
        &self,
        cluster: &Cluster,
        state: &ClusterState,
        goal: &CommandGoal,
        alive: &LiveView,
    ) -> Option<Reply> {
        let plan = Some(hearth_scheduler::plan(state, alive)).filter(|plan| plan.actions.is_empty())?;
        self.moving.iter().find_map(|index| {
            let (group, _) = self.groups.get(*index)?;
            let (placement, spec) =
                (plan.placements.get(state.model.group_position(group)?)?, state.model.group(group));
            let node = placement.node.as_ref().filter(|node| !goal.is_met_by(node, spec))?;
            let mut targets =
                placement.alternatives.iter().filter(|alternative| goal.is_met_by(&alternative.node, spec));
            let obstacles: Vec<String> = targets
                .clone()
                .map(|alternative| format!("{} {}", alternative.node, alternative.rejection_reason))
                .collect();
            let group = cluster.config().group_label(group);
            (!targets.any(|alternative| alternative.could_run)).then(|| Reply::Failed {
                reason: format!("{group} was not moved and stays on {node}: {}", obstacles.join("; ")),
                help: Some(format!(
                    "it will move when a node can run it; `hearth clear {word}` cancels the move",
                    word = quote(group)
                )),
            })
        })
    }

    /// Returns the node of each group, or `None` unless all groups have reached the goal.
    fn final_locations(&self) -> Option<impl Iterator<Item = (&GroupId, &NodeName)>> {
        let met = self.groups.iter().filter_map(|(group, outcome)| match outcome {
            GroupOutcome::Met(node) => Some((group, node)),
            _ => None,
        });
        (self.moving.is_empty() && self.failed.is_empty()).then_some(met)
    }
}

/// Returns the reply to a command if it has completed or failed.
pub(crate) fn command_outcome(
    cluster: &Cluster,
    now: Timestamp,
    command: &mut PendingCommand,
    alive: impl FnOnce() -> LiveView,
) -> Option<Reply> {
    let took_ms = now.since(command.since).as_millis() as u64;
    if let Some(error) = cluster.disk_error() {
        let reason = format!(
            "{} cannot write its state ({error}), so it does not know whether the command took effect",
            *cluster.local()
        );
        let help = "see `hearth timeline` on another node; free or repair the disk; hearthd then restarts itself";
        return Some(Reply::Failed { reason, help: Some(help.to_owned()) });
    }

    let Some(state) = cluster.cluster_state() else {
        let reason = "this node lost contact with the cluster before the command was complete".to_owned();
        return Some(Reply::Failed { reason, help: Some("see `hearth timeline`".to_owned()) });
    };
    if !is_request_applied(cluster, &command.request) {
        return None;
    }

    if matches!(command.goal, CommandGoal::Applied) {
        return Some(Reply::Done { text: "Failures are cleared.".to_owned(), took_ms, notes: Vec::new() });
    }
    if let CommandGoal::Message(text) = &command.goal {
        return Some(Reply::Done { text: text.clone(), took_ms, notes: Vec::new() });
    }
    if let CommandGoal::Released(node) = &command.goal {
        let text = format!("The quarantine of {node} has ended.");
        return Some(Reply::Done { text, took_ms, notes: Vec::new() });
    }
    if let CommandGoal::Off(node) = &command.goal {
        let text = format!("{node} is confirmed off; its groups can fail over.");
        return Some(Reply::Done { text, took_ms, notes: Vec::new() });
    }
    if let CommandGoal::Overridden { change, began, checked, undo_reason } = &mut command.goal {
        if !command.wait {
            return Some(Reply::Done {
                text: format!("In progress: {change}."),
                took_ms,
                notes: Vec::from_iter(absent_peer_note(cluster, state, change)),
            });
        }
        let is_new = checked.replace(state.applied) != Some(state.applied);
        let began = *began.get_or_insert(state.applied);
        // In a large cluster, a plan for each of the many intermediate states would take longer than the command itself.
        let may_plan = if is_large_cluster(state) { command.outcomes.is_stall_check_due(state, now) } else { is_new };
        return (is_new || may_plan).then(|| {
            override_outcome(cluster, state, (change, began, undo_reason), &command.groups, (took_ms, may_plan), alive)
        })?;
    }

    if !command.wait {
        let names: Vec<&str> = command.groups.iter().map(|group| cluster.config().group_label(group)).collect();
        let text = format!("In progress: {}.", names.join(", "));
        return Some(Reply::Done { text, took_ms, notes: Vec::new() });
    }

    let PendingCommand { groups, request, goal, outcomes, .. } = command;
    outcomes.update_outcomes(state, groups, |group| group_outcome(state, group, request, goal));
    if let Some((group, reason)) = outcomes.first_failure() {
        let group = cluster.config().group_label(group);
        let text = format!("{group} was not moved: {reason}");
        return Some(Reply::Failed {
            reason: text,
            help: Some(format!("see `hearth why {word}`", word = quote(group))),
        });
    }

    if !outcomes.moving.is_empty() && outcomes.is_stall_check_due(state, now) {
        return outcomes.stalled_move_reply(cluster, state, goal, &alive());
    }
    let text = format!(
        "{}.",
        describe_locations(
            outcomes.final_locations()?.map(|(group, node)| (cluster.config().group_label(group), node))
        )
    );
    let notes = groups.iter().filter_map(|id| state.model.group(id)).filter_map(|group| {
        let disabled = group.resources.get(state.overrides.enabled_members(group).len())?.primitive();
        let label = cluster.config().group_label(&group.id);
        Some(format!("Only part of {label} is running, because {disabled} is disabled."))
    });
    Some(Reply::Done { text, took_ms, notes: notes.collect() })
}

/// Lists groups by node, as in `db is running on a; web and mail are running on b`.
fn describe_locations<'a>(met: impl Iterator<Item = (&'a str, &'a NodeName)>) -> String {
    let mut groups_by_node: BTreeMap<&NodeName, Vec<&str>> = BTreeMap::new();
    met.for_each(|(group, node)| groups_by_node.entry(node).or_default().push(group));
    let clauses = groups_by_node.into_iter().map(|(node, groups)| match &groups[..] {
        [group] => format!("{group} is running on {node}"),
        [others @ .., last] => format!("{} and {last} are running on {node}", others.join(", ")),
        [] => String::new(),
    });
    clauses.collect::<Vec<_>>().join("; ")
}

fn group_outcome(state: &ClusterState, group: &GroupId, request: &RequestId, goal: &CommandGoal) -> GroupOutcome {
    let Some(spec) = state.model.group(group) else {
        return GroupOutcome::Failed("it was removed from the configuration".to_owned());
    };
    let is_started = |node: &NodeName, id: &ResourceId| {
        state.states.get(&(id.clone(), node.clone())) == Some(&ResourceState::Started)
    };

    let blocked = spec.resources.iter().find(|member| {
        state
            .nodes_awaiting_stop(&member.id)
            .any(|node| state.states.get(&(member.id.clone(), node.clone())) == Some(&ResourceState::Blocked))
    });
    if let Some(resource) = blocked {
        return GroupOutcome::Failed(format!("{} could not be stopped", resource.id));
    }

    let awaited_lost_node = |member: &hearth_types::ResourceSpec| {
        state.blocking_lost_node(member).map(|node| (member.id.clone(), node.clone()))
    };
    if let Some((resource, node)) = spec.resources.iter().find_map(awaited_lost_node) {
        return GroupOutcome::Failed(format!(
            "{resource} may still be running on {node}, which is offline. Start {node}, or if it is off, run `hearth \
             node confirm-off {node}`"
        ));
    }

    let members = state.overrides.enabled_members(spec);
    match state.assignments.get(group) {
        None if members.is_empty() => GroupOutcome::Failed("it is disabled".to_owned()),
        None => GroupOutcome::Moving,
        Some(assignment) => {
            let included = state.included_members(spec).len().clamp(1, members.len().max(1));
            let are_all_started =
                spec.resources.iter().take(included).all(|member| is_started(&assignment.node, &member.id));
            let is_goal_met = goal.is_met_by(&assignment.node, Some(spec));
            let is_request_active = state.placements.get(group).is_some_and(|placement| placement.request == *request);
            match (is_goal_met, are_all_started) {
                (true, true) => GroupOutcome::Met(assignment.node.clone()),
                // The group is on another node, and the request is no longer active. It could not be met, or another
                // request has replaced it.
                (false, _) if !is_request_active => {
                    let start_failure = describe_failed_start(state, spec, goal);
                    let reason = start_failure
                        .unwrap_or_else(|| hearth_scheduler::reason::render_reason(&assignment.reason, |_| false));
                    GroupOutcome::Failed(format!("it is assigned to {} ({reason})", assignment.node))
                }
                _ => GroupOutcome::Moving,
            }
        }
    }
}
