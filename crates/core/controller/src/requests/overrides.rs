//! Determines when a command that changes the overrides is complete, and with which result.

use crate::cluster::Cluster;
use crate::requests::CommandGoal;
use hearth_api::Reply;
use hearth_cib::{ClusterState, Failure, MemberState, Override};
use hearth_scheduler::{LiveView, Plan};
use hearth_types::output::summarize_failure;
use hearth_types::shell::quote;
use hearth_types::{GroupId, GroupSpec, Index, NodeName, OpAction, ResourceId, ResourceSpec};

/// The most groups that a reply names as not running.
const MAX_LISTED_GROUPS: usize = 10;

/// Returns the resources that a change names.
fn affected_resources<'a>(
    state: &'a ClusterState,
    change: &'a Override,
) -> impl Iterator<Item = (&'a GroupSpec, &'a ResourceSpec)> {
    state.model.resources().filter(move |(_, spec)| match change {
        Override::Standby(node) | Override::Online(node) => state.active_flag(&spec.id, node).is_some(),
        Override::Disable(names) | Override::Enable(names) => names.iter().any(|name| name == spec.primitive()),
        Override::Restart(ids) => ids.contains(&spec.id),
    })
}

/// Returns a group in which the change itself has not taken effect yet.
fn unfinished_group<'a>(state: &'a ClusterState, change: &'a Override) -> Option<&'a GroupSpec> {
    let has_instance = |name: &str| {
        affected_resources(state, change)
            .any(|(_, spec)| spec.primitive() == name && state.running_node(&spec.id).is_some())
    };
    let is_unfinished = |spec: &ResourceSpec| match change {
        Override::Standby(node) => state.is_admitted(node),
        Override::Online(_) => false,
        Override::Disable(_) => state.nodes_awaiting_stop(&spec.id).next().is_some(),
        Override::Enable(_) => spec.is_cloned() && !has_instance(spec.primitive()),
        Override::Restart(_) => state.overrides.restarting.contains(&spec.id),
    };
    affected_resources(state, change).find(|(_, spec)| is_unfinished(spec)).map(|(group, _)| group)
}

/// Returns true if the opposite command has undone a change.
fn is_superseded(state: &ClusterState, change: &Override) -> bool {
    let overrides = &state.overrides;
    match change {
        Override::Standby(node) => !overrides.standby.contains_key(node),
        Override::Online(node) => overrides.standby.contains_key(node),
        Override::Disable(names) => names.iter().any(|name| !overrides.disabled.contains_key(name)),
        Override::Enable(names) => names.iter().any(|name| overrides.disabled.contains_key(name)),
        Override::Restart(_) => false,
    }
}

/// Describes the failed starts of resources that the operator has started or restarted, and that now run on another node.
/// Also describes their crashes after the entry `began`, because a start can succeed although the service exits at once.
fn describe_failures(state: &ClusterState, change: &Override, began: Index) -> Vec<String> {
    let starts = matches!(change, Override::Enable(_) | Override::Restart(_));
    let is_subject = |id: &ResourceId| starts && affected_resources(state, change).any(|(_, spec)| spec.id == *id);
    let failures = state.failures.iter().filter(|((id, ..), _)| is_subject(id));
    let notes = failures.filter_map(|((id, node, action), failure)| {
        let outcome = match action {
            OpAction::Start => "failed to start",
            OpAction::Monitor if failure.index > began => "failed after its start",
            _ => return None,
        };
        Some(format!("{id} {outcome} on {node}: {}", summarize_failure(&failure.message)))
    });
    notes.take(MAX_LISTED_GROUPS).collect()
}

fn success_message(state: &ClusterState, change: &Override) -> String {
    let mut nodes: Vec<&str> = affected_resources(state, change)
        .filter_map(|(_, spec)| state.running_node(&spec.id))
        .map(NodeName::as_str)
        .collect();
    nodes.sort_unstable();
    nodes.dedup();
    let nodes = nodes.join(", ");
    match change {
        Override::Standby(node) => format!("{node} is drained; `hearth node online {node}` ends that."),
        Override::Online(node) if !state.is_admitted(node) => {
            format!("The drain of {node} has ended, but the node is offline. It can run resources once it has joined.")
        }
        Override::Online(node) => format!("{node} is online and can run resources again."),
        Override::Disable(names) => format!("Stopped and disabled: {}.", names.join(", ")),
        Override::Enable(names) if affected_resources(state, change).any(|(_, spec)| spec.is_cloned()) => {
            format!("Started on {nodes}: {}. Instances on other nodes may follow.", names.join(", "))
        }
        Override::Enable(names) => format!("Started on {nodes}: {}.", names.join(", ")),
        Override::Restart(ids) => {
            format!("Restarted on {nodes}: {}.", ids.iter().map(ResourceId::as_str).collect::<Vec<_>>().join(", "))
        }
    }
}

/// Returns those of `groups` that should be running and are not.
pub(crate) fn groups_down<'a>(
    state: &'a ClusterState,
    groups: &[GroupId],
) -> impl DoubleEndedIterator<Item = &'a GroupSpec> {
    let is_down = |group: &&GroupSpec| !state.is_running(group) && !state.overrides.enabled_members(group).is_empty();
    groups.iter().filter_map(|id| state.model.group(id)).filter(is_down)
}

/// Returns true if none of `groups` is down. The search begins at the end, because groups move in the order of the list.
pub(crate) fn are_groups_up(state: &ClusterState, groups: &[GroupId]) -> bool {
    groups_down(state, groups).next_back().is_none()
}

/// Returns the plan and its inputs, unless a node is still working on a resource or the plan has further steps.
pub(crate) fn settled_plan(
    cluster: &Cluster,
    state: &ClusterState,
    alive: impl FnOnce() -> LiveView,
) -> Option<(LiveView, Plan)> {
    if state.may_be_active.keys().any(|(id, node)| is_resource_changing(cluster, state, id, node)) {
        return None;
    }
    let alive = alive();
    let plan = hearth_scheduler::plan(state, &alive);
    plan.actions.is_empty().then_some((alive, plan))
}

/// Returns the reply to an override command that has completed or cannot make further progress, and `None` while it is
/// in progress. `groups` lists the groups that should be running afterwards. Sets `undo_reason` once the DC has undone a drain.
/// Only with `may_plan` is the planner asked whether the command has stalled.
pub(super) fn override_outcome(
    cluster: &Cluster,
    state: &ClusterState,
    (change, began, undo_reason): (&Override, Index, &mut Option<String>),
    groups: &[GroupId],
    (took_ms, may_plan): (u64, bool),
    alive: impl FnOnce() -> LiveView,
) -> Option<Reply> {
    let guard = if let Override::Standby(node) = change { state.overrides.drains.get(node) } else { None };
    *undo_reason = undo_reason.take().or_else(|| guard?.undo_reason.clone());
    if undo_reason.is_none() && is_superseded(state, change) {
        let reason = format!("`hearth {change}` was undone by a later change before it was complete");
        return Some(Reply::Failed { reason, help: Some("see `hearth timeline`".to_owned()) });
    }

    let unfinished = unfinished_group(state, change).filter(|_| undo_reason.is_none());
    if unfinished.is_none() && are_groups_up(state, groups) {
        if let Some(reason) = undo_reason {
            let help =
                "fix that, run `hearth clear`, and repeat the command; --force drains the node anyway".to_owned();
            return Some(Reply::Failed { reason: format!("the drain was undone, because {reason}"), help: Some(help) });
        }
        let notes = describe_failures(state, change, began).into_iter().chain(absent_peer_note(cluster, state, change));
        return Some(Reply::Done { text: success_message(state, change), took_ms, notes: notes.collect() });
    }

    if guard.is_some() || !may_plan {
        return None;
    }
    let (_, plan) = settled_plan(cluster, state, alive)?;
    let down: Vec<&GroupSpec> = groups_down(state, groups).collect();
    let label = |group: &GroupSpec| cluster.config().group_label(&group.id).to_owned();
    let explain =
        |group: &GroupSpec| format!("{} is not running: {}", label(group), explain_group_state(state, &plan, group));
    let (group, reason) = match unfinished {
        Some(group) if !matches!(change, Override::Enable(_)) => {
            (group, format!("{} has not stopped: {}", label(group), explain_group_state(state, &plan, group)))
        }
        None if matches!(change, Override::Standby(_)) && undo_reason.is_none() => {
            let notes = down.into_iter().take(MAX_LISTED_GROUPS).map(explain).collect();
            return Some(Reply::Done { text: success_message(state, change), took_ms, notes });
        }
        _ => unfinished.or_else(|| down.first().copied()).map(|group| (group, explain(group)))?,
    };
    let effect = if undo_reason.is_some() { "was undone" } else { "remains in effect" };
    Some(Reply::Failed {
        reason,
        help: Some(format!("the command {effect}; see `hearth why {}`", quote(label(group)))),
    })
}

/// Returns why one of these groups is down, if a fault is the cause or if all nodes are now drained.
/// A group that the configuration allows on no other node is expected to stop.
pub(crate) fn describe_harm(
    cluster: &Cluster,
    state: &ClusterState,
    alive: &LiveView,
    plan: &Plan,
    down: &[&GroupSpec],
) -> Option<String> {
    let is_unusable = |node| state.overrides.standby.contains_key(node) || state.model.is_witness(node);
    let are_all_drained = state.node_order.iter().all(is_unusable);
    down.iter().find_map(|group| {
        let has_fault = state.node_order.iter().any(|node| hearth_scheduler::has_fault(state, alive, group, node));
        let label = cluster.config().group_label(&group.id);
        let reason = || format!("{label} is not running: {}", explain_group_state(state, plan, group));
        (has_fault || are_all_drained)
            .then(|| describe_failed_start(state, group, &CommandGoal::Applied).unwrap_or_else(reason))
    })
}

/// Returns a warning if `hearth resource stop` will later reach a peer that may be running the resource on its own.
pub(super) fn absent_peer_note(cluster: &Cluster, state: &ClusterState, change: &Override) -> Option<String> {
    let peer = cluster.pair_peer().filter(|_| matches!(change, Override::Disable(_)))?;
    let local = cluster.local();
    matches!(state.nodes.get(&peer)?.member, MemberState::Lost | MemberState::NeverJoined).then(|| {
        format!(
            "{peer} is offline, and this command will also apply there when the nodes meet. To stop only the copy on {local}, run \
             `hearth node drain {local} --force`, and then undo this command with `hearth resource start`"
        )
    })
}

/// Returns true if a node is still working on a resource.
pub(crate) fn is_resource_changing(cluster: &Cluster, state: &ClusterState, id: &ResourceId, node: &NodeName) -> bool {
    let Some((group, _)) = state.model.resource(id).filter(|_| state.is_admitted(node)) else { return false };
    let is_wanted = state.assignment_for(id, node).is_some();
    let is_stuck = |member: &ResourceSpec| {
        let policy = &cluster.failure_policy();
        state.is_blocked(&member.id, node)
            || (is_wanted && state.is_banned_by_failed_start(policy, &member.id, node))
            || state.blocking_failure(policy, &member.id, node).is_some()
    };

    let is_settled = is_wanted && state.is_started(id, node);
    !is_settled
        && !group.resources.iter().any(is_stuck)
        && state.maintenance_of(&group.id).is_none()
        && cluster.unmanaged_reason(state, group).is_none()
}

/// Returns why a group is in its present state.
fn explain_group_state(state: &ClusterState, plan: &Plan, group: &GroupSpec) -> String {
    let failed_stop = group.resources.iter().find_map(|member| {
        let node = state.active_nodes(&member.id).find(|node| state.is_blocked(&member.id, node))?;
        Some(format!("the stop of {} failed on {node}", member.id))
    });
    let lost = || {
        let node = group.resources.iter().find_map(|member| state.blocking_lost_node(member))?;
        Some(format!("it may still be active on {node}, which is offline"))
    };
    let planned = || {
        let placement = plan.placements.get(state.model.group_position(&group.id)?)?;
        Some(placement.blocked.clone().unwrap_or_else(|| placement.reason.clone()))
    };
    failed_stop.or_else(lost).or_else(planned).unwrap_or_default()
}

/// Describes the newest failed start of the group on a node that meets the goal, which explains why the group is not
/// there.
pub(super) fn describe_failed_start(state: &ClusterState, group: &GroupSpec, goal: &CommandGoal) -> Option<String> {
    let describe_failure = |((resource, node, action), failure): (&(ResourceId, NodeName, OpAction), &Failure)| {
        let is_on_target = *action == OpAction::Start && goal.is_met_by(node, Some(group));
        let is_member = group.resources.iter().any(|member| member.id == *resource);
        let reason = hearth_types::output::summarize_failure(&failure.message);
        let detail = if reason.is_empty() { reason } else { format!(": {reason}") };
        (is_on_target && is_member).then(|| (failure.index, format!("{resource} could not start on {node}{detail}")))
    };
    state.failures.iter().filter_map(describe_failure).max().map(|(_, text)| text)
}
