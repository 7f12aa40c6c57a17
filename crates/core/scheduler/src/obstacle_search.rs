//! Determines whether a node can run a group, and finds the obstacle if it cannot.

use hearth_cib::{ClusterState, Failure, MemberState};
use hearth_model::graph::NodeCheck;
use hearth_types::NodeFact;
use hearth_types::{FailureScope, GroupSpec, NodeName, OnFail, OpAction, ResourceId, ResourceKind, ResourceSpec};

use crate::reason::Condition;
use crate::{FailureEffect, LiveView, Obstacle, foreign_address, provider};

/// The number of monitor failures on a node after which another node is tried. Until then, the resource is restarted in
/// place.
pub const DEFAULT_FAILURE_THRESHOLD: u32 = 3;

fn failure_obstacle(id: &ResourceId, effect: FailureEffect, failure: &Failure) -> Option<Obstacle> {
    Some(Obstacle::Failure(id.clone(), effect, failure.message.clone()))
}

/// The obstacles of a node that apply to all groups. They are evaluated once, because there may be thousands of groups.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeObstacles {
    /// Why the node never runs resources.
    permanent: Option<Obstacle>,
    /// Why the node cannot run resources at the moment.
    temporary: Option<Obstacle>,
    /// Why another node is better, although this one could run resources.
    soft: Option<Obstacle>,
}

impl NodeObstacles {
    pub(crate) fn evaluate(state: &ClusterState, view: &LiveView, name: &NodeName) -> NodeObstacles {
        let permanent = match state.nodes.get(name) {
            None => Some(Obstacle::State(Condition::NotConfigured)),
            Some(_) if state.model.is_witness(name) => Some(Obstacle::State(Condition::Witness)),
            Some(_) => None,
        };
        NodeObstacles {
            permanent,
            temporary: temporary_obstacle(state, view, name),
            soft: standby_failure(state, view, name),
        }
    }

    /// Returns true if the node has neither a permanent nor a temporary obstacle.
    pub(crate) fn is_available(&self) -> bool {
        self.permanent.is_none() && self.temporary.is_none()
    }

    /// Returns true if the node can start and stop resources now, even if it should give them up.
    pub(crate) fn can_run_operations(&self) -> bool {
        self.temporary.as_ref().is_none_or(|obstacle| obstacle.eviction().is_some())
    }
}

/// Returns the obstacle that prevents a node from getting a group. This includes a quarantine, although the planner
/// ignores a quarantine if no other node is left.
pub(crate) fn find_obstacle(
    state: &ClusterState,
    view: &LiveView,
    group: &GroupSpec,
    name: &NodeName,
) -> Option<Obstacle> {
    let quarantine = || view.quarantined.get(name).cloned().map(Obstacle::Quarantined);
    obstacle_for_group(&NodeObstacles::evaluate(state, view, name), state, view, group, name).or_else(quarantine)
}

/// Returns what keeps a node from running a group. `general` holds the obstacles that apply to all groups.
pub(crate) fn obstacle_for_group(
    general: &NodeObstacles,
    state: &ClusterState,
    view: &LiveView,
    group: &GroupSpec,
    name: &NodeName,
) -> Option<Obstacle> {
    if general.permanent.is_some() {
        return general.permanent.clone();
    }

    let ends_list = |named: &NodeName| named.is_nobody() && !state.nodes.contains_key(named);
    if !group.preferred_nodes.contains(name) && group.preferred_nodes.iter().any(ends_list) {
        return Some(Obstacle::State(Condition::NotAllowed));
    }

    if general.temporary.is_some() {
        return general.temporary.clone();
    }
    let is_owner = || state.assignments.get(&group.id).is_some_and(|assignment| assignment.node == *name);
    if view.fence_targets.contains(name) && !is_owner() {
        return Some(Obstacle::State(Condition::FenceTarget));
    }
    replication_obstacle(state, group, name)
        .or_else(|| unmet_check(state, view, group, name))
        .or_else(|| group_obstacle(state, view, group, name))
        .or_else(|| provider_obstacle(state, view, group, name))
        .or_else(|| general.soft.clone())
}

/// Returns an obstacle if a node must not become the primary of one of the group's replicated resources. A primary that is
/// running keeps its role while the set is unknown, because it still waits for all of its replicas.
fn replication_obstacle(state: &ClusterState, group: &GroupSpec, name: &NodeName) -> Option<Obstacle> {
    group.replicated().find_map(|spec| {
        let Some(set) = state.in_sync.get(&spec.id) else { return Some(Obstacle::NotInSync) };
        let is_assigned = state.assignment_for(&spec.id, name).is_some();
        let is_primary = set.primary.as_ref() == Some(name);
        if is_assigned && state.is_started(&spec.id, name) && (set.is_recovering || is_primary) {
            None
        } else if set.is_recovering || !set.members.contains(name) {
            Some(Obstacle::NotInSync)
        } else {
            set.unreported.contains(name).then_some(Obstacle::DataUnreported)
        }
    })
}

/// Returns an obstacle if the provider of one of the group's virtual IPs makes another node a better owner. Like
/// repeated failures, this obstacle is ignored if no other node can run the group.
pub(crate) fn provider_obstacle(
    state: &ClusterState,
    view: &LiveView,
    group: &GroupSpec,
    name: &NodeName,
) -> Option<Obstacle> {
    if state.attributes.is_empty() {
        return None;
    }
    let mut addresses = state.overrides.enabled_members(group).iter().filter_map(ResourceSpec::address);
    addresses.find_map(|address| provider::provider_drawback(state, view, name, address.ip)).map(Obstacle::Provider)
}

/// Returns the results of a group's required or preferred checks on a node, each with the name of the check.
pub(crate) fn check_results<'a>(
    state: &'a ClusterState,
    view: &'a LiveView,
    (group, node): (&GroupSpec, &'a NodeName),
    is_required: bool,
) -> impl Iterator<Item = (&'a str, Option<bool>)> + Clone + use<'a> {
    let checks = view.model.graph.checks().get(&group.id).into_iter().flatten();
    let names = checks.filter(move |check| check.is_required == is_required).map(|check| check.attribute.as_str());
    names.map(move |name| (name, NodeCheck::parse_result(state.attribute(node, name))))
}

/// Returns the obstacle for a required check that does not pass on a node. A missing result does not evict a running
/// group, so that a restart of the daemon causes no move.
pub(crate) fn unmet_check(
    state: &ClusterState,
    view: &LiveView,
    group: &GroupSpec,
    name: &NodeName,
) -> Option<Obstacle> {
    let results = check_results(state, view, (group, name), true);
    let find = |expected: Option<bool>| results.clone().find(|(_, result)| *result == expected).map(|(check, _)| check);
    match find(Some(false)) {
        Some(check) => {
            let reason = state.attribute(name, check).and_then(NodeCheck::failure_reason).unwrap_or_default();
            Some(Obstacle::CheckFails(check.into(), reason.into()))
        }
        None => Some(Obstacle::CheckPending(find(None)?.into())),
    }
}

/// Returns why a node cannot run any resource at the moment.
fn temporary_obstacle(state: &ClusterState, view: &LiveView, name: &NodeName) -> Option<Obstacle> {
    let node = state.nodes.get(name)?;
    if node.member != MemberState::Admitted {
        return match node.member {
            MemberState::Lost => Some(Obstacle::State(Condition::Down)),
            MemberState::Left => Some(Obstacle::State(Condition::ShutDown)),
            _ => Some(Obstacle::State(Condition::NotJoined)),
        };
    }

    if let Some(unclean) = &node.unclean {
        return Some(Obstacle::Unclean(unclean.reason.clone()));
    }
    if !view.alive.contains(name) {
        return Some(Obstacle::State(Condition::Silent));
    }

    // The node's groups stay, because their stop could not be confirmed.
    if view.without_disk.contains(name) {
        return Some(Obstacle::State(Condition::CannotWrite));
    }

    if view.leaving.contains(name) {
        return Some(Obstacle::State(Condition::ShuttingDown));
    }
    if state.maintenance.nodes.contains_key(name) || crate::management::is_in_maintenance(state, view, name) {
        return Some(Obstacle::State(Condition::Maintenance));
    }
    if !node.has_probed {
        return Some(Obstacle::State(Condition::Probing));
    }
    if state.overrides.standby.contains_key(name) {
        return Some(Obstacle::State(Condition::Standby));
    }
    None
}

/// Returns an obstacle that is specific to this group on this node, such as a failure or a missing link.
fn group_obstacle(state: &ClusterState, view: &LiveView, group: &GroupSpec, name: &NodeName) -> Option<Obstacle> {
    let node = state.nodes.get(name)?;
    if state.failures.is_empty() && node.unservable_resources.is_empty() && view.foreign_addresses.is_empty() {
        return None;
    }

    let held = holding_failure(state, view, group, name).or_else(|| stopped_by_demotion(state, view, group, name));
    if held.is_some() {
        return held;
    }

    // Keep the group here until the node is fenced, because a move would clear the failure that requires the fence.
    let awaits_fence = |member: &&ResourceSpec| {
        state.failure_count(&member.id, name, OpAction::Start) > 0
            && state.has_fatal_failure(&view.model.failure_policy, &member.id, name)
    };
    if let Some(member) = group.resources.iter().find(awaits_fence) {
        return Some(Obstacle::Failure(member.id.clone(), FailureEffect::AwaitsFence, Default::default()));
    }

    let members = state.overrides.enabled_members(group);
    if let Some(text) =
        members.iter().find_map(|member| foreign_address::address_conflict(state, view, &member.id, name))
    {
        return Some(Obstacle::AddressConflict(text));
    }

    let failed = |action| {
        let key = move |member: &ResourceSpec| (member.id.clone(), name.clone(), action);
        members.iter().filter_map(move |member| Some((member, state.failures.get(&key(member))?)))
    };
    let bans = |(member, _): &(&ResourceSpec, &Failure)| {
        state.is_banned_by_failed_start(&view.model.failure_policy, &member.id, name)
    };
    if let Some((member, failure)) = failed(OpAction::Start).find(bans) {
        return failure_obstacle(&member.id, FailureEffect::Start, failure);
    }

    let mut unservable = members.iter().filter(|member| node.unservable_resources.contains(&member.id));
    if let Some(member) = unservable.clone().find(|member| member.address().is_some()) {
        let is_settling = state.fact(name, NodeFact::LinkSettling).is_some();
        return Some(if is_settling { Obstacle::UnstableLink } else { Obstacle::NoLink }(member.id.clone()));
    }
    // A resource that is already running there keeps running.
    if let Some(member) = unservable.next() {
        return Some(Obstacle::LacksAgent(member.agent.clone()));
    }

    // The remaining obstacles only make another node better. The group could still run here.
    let is_hard = |(member, failure): &(&ResourceSpec, &Failure)| {
        member.failure_scope(failure.code) != FailureScope::Instance
            && view.model.failure_policy.on_fail(&member.id) != OnFail::Ignore
    };
    if let Some((member, failure)) = failed(OpAction::Monitor).find(is_hard) {
        return failure_obstacle(&member.id, FailureEffect::Permanent, failure);
    }

    let exceeds_threshold = |(member, failure): &(&ResourceSpec, &Failure)| {
        failure_threshold(view, group, member).is_some_and(|threshold| failure.count >= threshold)
    };
    let (member, failure) = failed(OpAction::Monitor).find(exceeds_threshold)?;
    failure_obstacle(&member.id, FailureEffect::Repeated(failure.count), failure)
}

/// Returns the number of failures on a node after which another node is preferred, or `None` if there is no limit.
fn failure_threshold(view: &LiveView, group: &GroupSpec, member: &ResourceSpec) -> Option<u32> {
    let policy = view.model.failure_policy.options_for(&member.id);
    let counts = policy.on_fail != Some(OnFail::Ignore);
    let default = if is_standalone_check(group, member) { 1 } else { DEFAULT_FAILURE_THRESHOLD };
    Some(policy.threshold.unwrap_or(default)).filter(|threshold| counts && *threshold > 0)
}

/// Returns true if `member` is a check that has no service before it in its group. A restart on the same node cannot
/// repair the failure of such a check.
fn is_standalone_check(group: &GroupSpec, member: &ResourceSpec) -> bool {
    let before =
        group.resources.iter().rev().skip_while(|other| other.id != member.id).skip_while(|other| other.is_check());
    member.is_check() && !before.take_while(|other| !other.is_check()).any(|other| other.kind == ResourceKind::Script)
}

/// Returns a failure that keeps the group on its node until an operator clears it (`on_fail block`, `on_fail stop`).
pub(crate) fn holding_failure(
    state: &ClusterState,
    view: &LiveView,
    group: &GroupSpec,
    name: &NodeName,
) -> Option<Obstacle> {
    if view.model.failure_policy.is_empty() || state.failures.is_empty() {
        return None;
    }

    let holding = |member: &ResourceSpec| state.blocking_failure(&view.model.failure_policy, &member.id, name);
    let (id, (action, on_fail, failure)) =
        group.resources.iter().find_map(|member| Some((&member.id, holding(member)?)))?;
    failure_obstacle(id, FailureEffect::Holds(action, on_fail), failure)
}

/// Returns the failed demotion after which a clone instance stays stopped (`on-fail=stop`).
fn stopped_by_demotion(state: &ClusterState, view: &LiveView, group: &GroupSpec, name: &NodeName) -> Option<Obstacle> {
    if !group.is_instance() {
        return None;
    }

    let ((id, ..), failure) = state.failures.iter().find(|((id, node, action), _)| {
        (node, *action) == (name, OpAction::Stop)
            && view.model.failure_policy.failure_response(id, OpAction::Stop) == OnFail::Stop
            && group.resources.iter().any(|member| {
                !member.is_promoted_role() && member.primitive() == hearth_types::Instance::split(id.as_str()).0
            })
    })?;
    failure_obstacle(id, FailureEffect::Demotion, failure)
}

/// Returns a failure for which all resources must leave the node (`on_fail standby`).
fn standby_failure(state: &ClusterState, view: &LiveView, name: &NodeName) -> Option<Obstacle> {
    let mut node_failures = state.failures.iter().filter(|((_, node, _), _)| node == name);
    let ((id, ..), failure) = node_failures
        .find(|((id, _, action), _)| view.model.failure_policy.failure_response(id, *action) == OnFail::Standby)?;
    failure_obstacle(id, FailureEffect::Standby, failure)
}
