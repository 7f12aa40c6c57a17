//! Determines whether a node can run a group, and describes the obstacle if it cannot.

use alloc::format;
use alloc::string::String;
use hearth_cib::{ClusterState, Failure, MemberState};
use hearth_model::graph::NodeCheck;
use hearth_types::{FailureScope, GroupSpec, NodeName, OnFail, OpAction, ResourceKind, ResourceSpec};

use crate::reason::Condition;
use crate::{Cause, LiveView, foreign_address, provider};

/// The number of monitor failures on a node after which another node is tried. Until then, the resource is restarted in
/// place.
pub const DEFAULT_FAILURE_THRESHOLD: u32 = 3;

/// The attribute of a node whose links have all returned after flapping, but do not count as stable yet.
pub const SETTLING_ATTRIBUTE: &str = "link-settling";

/// Why a node cannot run a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Obstacle {
    /// The description, phrased to follow the node's name.
    pub text: String,
    /// The cause for which a group on this node should move if another node can run it. `None` means that the group
    /// stays and waits.
    pub eviction: Option<Cause>,
    /// True if the group must leave even if no other node can run it.
    pub is_immediate: bool,
    /// True if the node is lost. After a failover, this is the obstacle to report.
    pub is_node_loss: bool,
    /// True if the text tells the operator what to do.
    pub includes_remedy: bool,
}

impl Obstacle {
    /// Returns true if the configuration excludes the node, as opposed to a fault or a command.
    pub(crate) fn is_due_to_config(&self) -> bool {
        self.eviction == Some(Cause::Witness)
    }

    /// Returns true for a fault that drives a group away, as opposed to a command or a passing state.
    pub(crate) fn is_fault(&self) -> bool {
        self.is_node_loss
            || matches!(self.eviction, Some(Cause::Carrier | Cause::StartFailed | Cause::MonitorFailed | Cause::Wished))
    }

    fn with_remedy(self) -> Obstacle {
        Obstacle { includes_remedy: true, ..self }
    }
}

fn waiting_obstacle(text: impl Into<String>) -> Option<Obstacle> {
    Some(Obstacle {
        text: text.into(),
        eviction: None,
        is_immediate: false,
        is_node_loss: false,
        includes_remedy: false,
    })
}

fn evicting_obstacle(cause: Cause, text: String) -> Option<Obstacle> {
    Some(Obstacle { text, eviction: Some(cause), is_immediate: false, is_node_loss: false, includes_remedy: false })
}

fn immediate_obstacle(cause: Cause, text: impl Into<String>) -> Option<Obstacle> {
    Some(Obstacle {
        text: text.into(),
        eviction: Some(cause),
        is_immediate: true,
        is_node_loss: false,
        includes_remedy: false,
    })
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
            None => waiting_obstacle(Condition::NotConfigured),
            Some(_) if state.model.is_witness(name) => immediate_obstacle(Cause::Witness, Condition::Witness),
            Some(_) => None,
        };
        let soft = standby_failure(state, view, name).and_then(|text| evicting_obstacle(Cause::MonitorFailed, text));
        NodeObstacles {
            permanent,
            temporary: temporary_obstacle(state, view, name),
            soft: soft.map(Obstacle::with_remedy),
        }
    }

    /// Returns true if the node has neither a permanent nor a temporary obstacle.
    pub(crate) fn is_available(&self) -> bool {
        self.permanent.is_none() && self.temporary.is_none()
    }

    /// Returns true if the node can start and stop resources now, even if it should give them up.
    pub(crate) fn can_run_operations(&self) -> bool {
        self.temporary.as_ref().is_none_or(|obstacle| obstacle.eviction.is_some())
    }

    /// Describes a failure of the group on this node that waits for an operator, regardless of the node's other
    /// obstacles.
    pub(crate) fn holding_failure(
        state: &ClusterState,
        view: &LiveView,
        group: &GroupSpec,
        name: &NodeName,
    ) -> Option<String> {
        holding_failure(state, view, group, name)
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
    let quarantine = || waiting_obstacle(view.quarantined.get(name)?.as_str());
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
        return immediate_obstacle(Cause::Witness, Condition::NotAllowed);
    }

    if general.temporary.is_some() {
        return general.temporary.clone();
    }
    let is_owner = || state.assignments.get(&group.id).is_some_and(|assignment| assignment.node == *name);
    if view.fence_targets.contains(name) && !is_owner() {
        return waiting_obstacle(Condition::FenceTarget);
    }
    unmet_check(state, view, group, name)
        .or_else(|| group_obstacle(state, view, group, name))
        .or_else(|| provider_obstacle(state, view, group, name))
        .or_else(|| general.soft.clone())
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
    evicting_obstacle(
        Cause::MonitorFailed,
        addresses.find_map(|address| provider::provider_drawback(state, view, name, address.ip))?,
    )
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
            immediate_obstacle(Cause::Wished, Condition::CheckFails.with_detail(check) + &failure_suffix(reason))
        }
        None => waiting_obstacle(Condition::CheckPending.with_detail(find(None)?) + " yet"),
    }
}

/// Returns why a node cannot run any resource at the moment.
fn temporary_obstacle(state: &ClusterState, view: &LiveView, name: &NodeName) -> Option<Obstacle> {
    let node = state.nodes.get(name)?;
    if node.member != MemberState::Admitted {
        return match node.member {
            MemberState::Lost => {
                waiting_obstacle(Condition::Down).map(|obstacle| Obstacle { is_node_loss: true, ..obstacle })
            }
            MemberState::Left => waiting_obstacle(Condition::ShutDown),
            _ => waiting_obstacle(Condition::NotJoined),
        };
    }

    if let Some(unclean) = &node.unclean {
        return waiting_obstacle(Condition::Unclean.with_detail(&unclean.reason));
    }
    if !view.alive.contains(name) {
        return waiting_obstacle(Condition::Silent);
    }

    // The node's groups stay, because their stop could not be confirmed.
    if view.without_disk.contains(name) {
        return waiting_obstacle(Condition::CannotWrite);
    }

    if view.leaving.contains(name) {
        return immediate_obstacle(Cause::Leaving, Condition::ShuttingDown);
    }
    if state.maintenance.nodes.contains_key(name) || crate::management::is_in_maintenance(state, view, name) {
        return waiting_obstacle(Condition::Maintenance);
    }
    if !node.has_probed {
        return waiting_obstacle(Condition::Probing);
    }
    if state.overrides.standby.contains_key(name) {
        return immediate_obstacle(Cause::Standby, Condition::Standby);
    }
    None
}

/// Returns an obstacle that is specific to this group on this node, such as a failure or a missing link.
fn group_obstacle(state: &ClusterState, view: &LiveView, group: &GroupSpec, name: &NodeName) -> Option<Obstacle> {
    let node = state.nodes.get(name)?;
    if state.failures.is_empty() && node.unservable_resources.is_empty() && view.foreign_addresses.is_empty() {
        return None;
    }

    if let Some(text) =
        holding_failure(state, view, group, name).or_else(|| stopped_by_demotion(state, view, group, name))
    {
        return waiting_obstacle(text).map(Obstacle::with_remedy);
    }

    // Keep the group here until the node is fenced, because a move would clear the failure that requires the fence.
    let awaits_fence = |member: &&ResourceSpec| {
        state.failure_count(&member.id, name, OpAction::Start) > 0
            && state.has_fatal_failure(&view.model.failure_policy, &member.id, name)
    };
    if let Some(member) = group.resources.iter().find(awaits_fence) {
        return waiting_obstacle(format!("could not start {}, and will be fenced for that (on_fail fence)", member.id));
    }

    let members = state.overrides.enabled_members(group);
    if let Some(text) =
        members.iter().find_map(|member| foreign_address::address_conflict(state, view, &member.id, name))
    {
        return evicting_obstacle(Cause::Carrier, text).map(Obstacle::with_remedy);
    }

    let failed = |action| {
        let key = move |member: &ResourceSpec| (member.id.clone(), name.clone(), action);
        members.iter().filter_map(move |member| Some((member, state.failures.get(&key(member))?)))
    };
    let bans = |(member, _): &(&ResourceSpec, &Failure)| {
        state.is_banned_by_failed_start(&view.model.failure_policy, &member.id, name)
    };
    if let Some((member, failure)) = failed(OpAction::Start).find(bans) {
        return evicting_obstacle(
            Cause::StartFailed,
            format!("could not start {}{}", member.id, failure_suffix(&failure.message)),
        );
    }

    let mut unservable = members.iter().filter(|member| node.unservable_resources.contains(&member.id));
    if let Some(member) = unservable.clone().find(|member| member.address().is_some()) {
        let is_settling = state.attribute(name, SETTLING_ATTRIBUTE).is_some();
        let condition = if is_settling { Condition::UnstableLink } else { Condition::NoLink };
        return evicting_obstacle(Cause::Carrier, condition.with_detail(&member.id));
    }
    // A resource that is already running there keeps running.
    if let Some(member) = unservable.next() {
        return waiting_obstacle(Condition::LacksAgent.with_detail(&member.agent));
    }

    // The remaining obstacles only make another node better. The group could still run here.
    let is_hard = |(member, failure): &(&ResourceSpec, &Failure)| {
        member.failure_scope(failure.code) != FailureScope::Instance
            && view.model.failure_policy.on_fail(&member.id) != OnFail::Ignore
    };
    if let Some((member, failure)) = failed(OpAction::Monitor).find(is_hard) {
        let text = format!(
            "reported a failure of {} that a restart cannot fix{}",
            member.id,
            failure_suffix(&failure.message)
        );
        return evicting_obstacle(Cause::MonitorFailed, text);
    }

    let exceeds_threshold = |(member, failure): &(&ResourceSpec, &Failure)| {
        failure_threshold(view, group, member).is_some_and(|threshold| failure.count >= threshold)
    };
    if let Some((member, failure)) = failed(OpAction::Monitor).find(exceeds_threshold) {
        let failures = if failure.count == 1 { "a failure".into() } else { format!("{} failures", failure.count) };
        let text = format!("reported {failures} of {}{}", member.id, failure_suffix(&failure.message));
        return evicting_obstacle(Cause::MonitorFailed, text);
    }
    None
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

/// Describes a failure that keeps the group on its node until an operator clears it (`on_fail block`, `on_fail stop`).
fn holding_failure(state: &ClusterState, view: &LiveView, group: &GroupSpec, name: &NodeName) -> Option<String> {
    if view.model.failure_policy.is_empty() || state.failures.is_empty() {
        return None;
    }

    let holding = |member: &ResourceSpec| state.blocking_failure(&view.model.failure_policy, &member.id, name);
    let (id, (action, on_fail, failure)) =
        group.resources.iter().find_map(|member| Some((&member.id, holding(member)?)))?;
    let fault = if action == OpAction::Start { "could not start" } else { "reported a failure of" };
    let effect = if on_fail == OnFail::Stop { "stays stopped" } else { "is left untouched" };
    Some(format!(
        "{fault} {id}{}, which {effect} (on_fail {on_fail}) until `hearth clear {id}`",
        failure_suffix(&failure.message)
    ))
}

/// Returns the failed demotion after which a clone instance stays stopped (`on-fail=stop`).
fn stopped_by_demotion(state: &ClusterState, view: &LiveView, group: &GroupSpec, name: &NodeName) -> Option<String> {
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
    Some(format!(
        "could not demote it{}, so it stays stopped until `hearth clear {id}`",
        failure_suffix(&failure.message)
    ))
}

/// Describes a failure for which all resources must leave the node (`on_fail standby`).
fn standby_failure(state: &ClusterState, view: &LiveView, name: &NodeName) -> Option<String> {
    let mut node_failures = state.failures.iter().filter(|((_, node, _), _)| node == name);
    let ((id, ..), failure) = node_failures
        .find(|((id, _, action), _)| view.model.failure_policy.failure_response(id, *action) == OnFail::Standby)?;
    Some(format!(
        "reported a failure of {id}{} and is in standby (on_fail standby) until that failure expires or is cleared",
        failure_suffix(&failure.message)
    ))
}

/// Returns the reason for a failure in parentheses, or nothing if the message is empty.
fn failure_suffix(message: &str) -> String {
    let reason = hearth_types::output::summarize_failure(message);
    if reason.is_empty() { reason } else { format!(" ({reason})") }
}
