//! Reports where each group is and why, and what an operator can do about a group that is not running.

use crate::admin::maintenance;
use crate::cluster::Cluster;
use crate::fencing::Fencing;
use crate::lease::rules::LeaseTerm;
use crate::report::health::assess_group_health;
use crate::report::is_silent;
use crate::report::latest_event::latest_event;
use crate::report::view::ReportContext;
use crate::requests::names::resolve_name;
use crate::resources::Resources;
use crate::resources::blocked_starts::{delayed_operation, start_blocker};
use hearth_api::{Explanation, GroupView, PlacementCandidate, Reply, ResourceView, RunState};
use hearth_cib::{Assignment, ClusterState, MemberState, ResourceState};
use hearth_executor::LocalState;
use hearth_scheduler::{Demand, GroupPlacement, Plan};
use hearth_types::output::summarize_failure;
use hearth_types::shell::quote;
use hearth_types::{GroupId, GroupSpec, NodeName, OpAction, ResourceId, ResourceSpec};

/// The reason why a group is not running.
struct StopReason {
    text: String,
    /// True if the cause lasts until a step that the text names.
    awaits_operator: bool,
}

impl StopReason {
    fn without_remedy(text: &str) -> StopReason {
        StopReason { text: text.to_owned(), awaits_operator: false }
    }
}

/// Explains why a group is not running, and adds what the cluster is doing about it or what an operator can do.
fn describe_with_remedy(
    fencing: &Fencing,
    cluster: &Cluster,
    cluster_state: &ClusterState,
    group: &GroupSpec,
    state: &RunState,
    reason: StopReason,
) -> String {
    fencing
        .describe_fence_wait(cluster, cluster_state, group)
        .unwrap_or_else(|| add_manual_remedy(cluster, cluster_state, group, state, reason))
}

pub(crate) fn all_groups_started(resources: &Resources, cluster: &Cluster) -> bool {
    let is_started = |cluster_state: &ClusterState, group: &GroupSpec| {
        group_state(resources, cluster, cluster_state, group, None) == RunState::Started
    };
    cluster
        .cluster_state()
        .is_none_or(|cluster_state| cluster_state.model.groups.iter().all(|group| is_started(cluster_state, group)))
}

/// Returns the state of a group. Members that are stopped on purpose or were added in maintenance do not count, unless no
/// other member remains.
fn group_state(
    resources: &Resources,
    cluster: &Cluster,
    cluster_state: &ClusterState,
    group: &GroupSpec,
    placement: Option<&GroupPlacement>,
) -> RunState {
    let mut states: Vec<RunState> =
        group.resources.iter().map(|member| resource_state(resources, cluster, cluster_state, member).0).collect();
    if let Some(Demand::Members(members)) =
        placement.map(|placement| placement.demand).filter(|_| !states.contains(&RunState::Blocked))
    {
        states.truncate(members);
    }

    let wanted = &group.resources[..states.len()];
    let is_added = |member: &ResourceSpec| cluster_state.is_added_in_maintenance(&group.id, &member.id);
    if !wanted.iter().all(is_added) {
        states = wanted.iter().zip(states).filter(|(member, _)| !is_added(member)).map(|(_, state)| state).collect();
    }

    let assigned = cluster_state.assignments.contains_key(&group.id);
    // The resources of a lost node are not known to be running, and no other node may start them yet (R-TAKE-2,
    // R-TAKE-3).
    let owner =
        cluster_state.assignments.get(&group.id).and_then(|assignment| cluster_state.nodes.get(&assignment.node));
    let owner_lost = owner.is_some_and(|node| node.member == MemberState::Lost)
        || cluster_state.assignments.get(&group.id).is_some_and(|assignment| is_silent(cluster, &assignment.node));
    let held_by_lost_node =
        !assigned && group.resources.iter().any(|member| cluster_state.blocking_lost_node(member).is_some());

    // An owner without a link keeps its assignment if no other node has one.
    let lacks_link = owner.is_some_and(|node| wanted.iter().any(|it| node.lacks_link(it)));

    if states.contains(&RunState::Blocked)
        || (owner_lost && states.contains(&RunState::Unknown))
        || held_by_lost_node
        || lacks_link
    {
        RunState::Blocked
    } else if cluster_state.maintenance_of(&group.id).is_some() && start_blocker(cluster_state, group).is_some() {
        // In maintenance the owner reports no change of state, so the cluster state may still say that the group is running.
        RunState::Blocked
    } else if assigned && states.iter().all(|state| *state == RunState::Started) {
        RunState::Started
    } else if states.contains(&RunState::Failed) {
        RunState::Failed
    } else if assigned && !states.contains(&RunState::Stopped) {
        if start_blocker(cluster_state, group).is_some() { RunState::Blocked } else { RunState::Starting }
    } else if assigned || states.iter().all(|state| *state == RunState::Stopped) {
        RunState::Stopped
    } else {
        RunState::Stopping
    }
}

/// Returns the state of a resource, and the node to which that state applies.
fn resource_state(
    resources: &Resources,
    cluster: &Cluster,
    cluster_state: &ClusterState,
    spec: &ResourceSpec,
) -> (RunState, Option<NodeName>) {
    let (state, name) = observed_state(resources, cluster, cluster_state, spec);
    let waits_for_link = || {
        let node = cluster_state.nodes.get(name.as_ref()?).filter(|node| !node.unservable_resources.is_empty())?;
        let (group, position) = cluster_state.model.resource_position(&spec.id)?;
        Some(cluster_state.model.groups[group].resources[..=position].iter().any(|member| node.lacks_link(member)))
    };
    (if state == RunState::Starting && waits_for_link() == Some(true) { RunState::Stopped } else { state }, name)
}

/// Returns the state of a resource according to the executor or its node's reports. A pending start counts as starting.
fn observed_state(
    resources: &Resources,
    cluster: &Cluster,
    cluster_state: &ClusterState,
    spec: &ResourceSpec,
) -> (RunState, Option<NodeName>) {
    let group = cluster_state.model.resource(&spec.id).map(|(group, _)| &group.id);
    let assigned =
        group.and_then(|group| cluster_state.assignments.get(group)).map(|assignment| assignment.node.clone());
    let active: Vec<&NodeName> = cluster_state.nodes_awaiting_stop(&spec.id).collect();
    let has_failed =
        |node: &NodeName| active.is_empty() && cluster_state.failure_count(&spec.id, node, OpAction::Start) > 0;
    let wanted = assigned.filter(|node| !cluster_state.is_excluded_by_limit(&spec.id) || has_failed(node));
    let node = wanted.clone().or_else(|| active.first().map(|node| (*node).clone()));
    let Some(node) = node else { return (RunState::Stopped, None) };

    let reported = cluster_state.states.get(&(spec.id.clone(), node.clone()));
    // After a failed start has been cleaned up, the node does not start the resource again until the failure is cleared
    // (R-TAKE-8).
    let failures = cluster_state.failure_count(&spec.id, &node, OpAction::Start);
    let start_abandoned = failures > 0 && cluster_state.active_flag(&spec.id, &node).is_none();
    // In maintenance, the DC assigns no further member.
    let is_paused = group.is_some_and(|group| cluster_state.maintenance_of(group).is_some())
        && cluster_state.active_flag(&spec.id, &node).is_none();
    let will_start = wanted.is_some() && !is_paused && cluster_state.crm_manages(cluster.graph(), spec, &node);

    if node == *cluster.local() && !cluster.has_no_epoch() {
        let will_start = will_start && (cluster.has_quorum() || resources.executor().may_start());
        let state = match resources.executor().displayed_state(&spec.id) {
            LocalState::Unknown => RunState::Unknown,
            LocalState::Stopped if wanted.is_some() && start_abandoned => RunState::Failed,
            LocalState::Stopped if will_start => RunState::Starting,
            LocalState::Stopped => RunState::Stopped,
            LocalState::Starting => RunState::Starting,
            LocalState::Started => RunState::Started,
            LocalState::Stopping => RunState::Stopping,
            LocalState::Failed => RunState::Failed,
            LocalState::Blocked => RunState::Blocked,
        };
        return (state, Some(node));
    }

    let lost = cluster_state.nodes.get(&node).is_some_and(|node| node.member == MemberState::Lost);
    // A node does not report that it has withdrawn an address for lack of a link.
    let lacks_link = cluster_state.nodes.get(&node).is_some_and(|node| node.lacks_link(spec));
    // A failed check remains failed in the cluster state while its node, after a restart, waits for it to pass.
    let is_awaited_check = || {
        let group = cluster_state.model.resource(&spec.id).filter(|_| spec.is_check());
        group.is_some_and(|(group, _)| delayed_operation(cluster_state, group).is_some())
    };
    let state = match reported.filter(|state| !(lacks_link && **state == ResourceState::Started)) {
        Some(_) | None if (lost || is_silent(cluster, &node)) && active.contains(&&node) => RunState::Unknown,
        Some(ResourceState::Started) if wanted.is_some() => RunState::Started,
        Some(ResourceState::Stale) if wanted.is_some() => RunState::Starting,
        Some(ResourceState::Started | ResourceState::Stale) => RunState::Stopping,
        Some(ResourceState::Failed) if wanted.is_some() && is_awaited_check() => RunState::Starting,
        Some(ResourceState::Failed) => RunState::Failed,
        Some(ResourceState::Blocked) => RunState::Blocked,
        Some(ResourceState::Unknown) => RunState::Unknown,
        Some(ResourceState::Stopped) | None if wanted.is_some() && start_abandoned => RunState::Failed,
        Some(ResourceState::Stopped) | None if will_start => RunState::Starting,
        Some(ResourceState::Stopped) | None => RunState::Stopped,
    };
    (state, Some(node))
}

impl ReportContext<'_> {
    pub(super) fn resource_views(&self, cluster_state: Option<&ClusterState>, plan: &Plan) -> Vec<ResourceView> {
        let Some(cluster_state) = cluster_state else { return Vec::new() };
        let held = self.lease.held_addresses(self.resources);
        let model = cluster_state.model.resources().map(|(group, spec)| (group.id.to_string(), spec));
        let orphans = cluster_state
            .orphaned_resources
            .values()
            .filter(|spec| cluster_state.nodes_awaiting_stop(&spec.id).next().is_some());
        let orphans = orphans.map(|spec| ("(removed)".to_owned(), spec));

        let view = |(group, spec): (String, &ResourceSpec)| {
            let (state, node) = resource_state(self.resources, self.cluster, cluster_state, spec);
            let gate = spec.address().map(|_| match held.contains(&spec.id) {
                true if !self.cluster.config().is_gated() => "off",
                true if self.lease.is_suspended() || self.lease.term() == LeaseTerm::No => "shut",
                true => "open",
                false => "shut",
            });
            let is_wanted = |(group, position): (usize, usize)| matches!(plan.placements[group].demand, Demand::Members(members) if position < members);
            ResourceView {
                id: spec.id.to_string(),
                agent: spec.qualified_agent_name(),
                state,
                node: node.map(|node| node.to_string()),
                may_be_active: cluster_state.active_nodes(&spec.id).map(ToString::to_string).collect(),
                group,
                gate: gate.map(str::to_owned),
                address: spec.address().map(|address| address.ip),
                disabled: !cluster_state.model.resource_position(&spec.id).is_none_or(is_wanted),
            }
        };
        model.chain(orphans).map(view).collect()
    }

    pub(crate) fn group_views(&self, cluster_state: Option<&ClusterState>, plan: &Plan) -> Vec<GroupView> {
        let Some(cluster_state) = cluster_state else { return Vec::new() };
        let view = |(group, placement): (&GroupSpec, &GroupPlacement)| {
            let (assignment, placement) = (cluster_state.assignments.get(&group.id), Some(placement));
            let state = group_state(self.resources, self.cluster, cluster_state, group, placement);
            let waiting_for = self.wait_reason(cluster_state, group);
            let reason = match (&state, self.isolation_reason().or_else(|| planner_stop_reason(placement))) {
                (RunState::Started, _) => placement_reason(assignment, placement),
                (_, planner_block) => {
                    let reason = planner_block.or(waiting_for.map(StopReason::without_remedy));
                    let reason = reason
                        .unwrap_or_else(|| fallback_stop_reason(self.cluster, cluster_state, group, &state, placement));
                    let reason = describe_with_remedy(self.fencing, self.cluster, cluster_state, group, &state, reason);
                    // If this node is itself waiting for the address to become free, the executor's or the takeover's
                    // reason already mentions the probe reply.
                    let is_named = waiting_for.is_some() || !self.cluster.has_quorum();
                    match self.epoch.describe_blocking_reply(self.cluster, group).filter(|_| !is_named) {
                        Some(reply) => format!("{}. {reply}", reason.trim_end_matches('.')),
                        None => reason,
                    }
                }
            };

            GroupView {
                id: group.id.to_string(),
                state,
                node: assignment.map(|assignment| assignment.node.to_string()),
                preferred: group.preferred_nodes.iter().map(ToString::to_string).collect(),
                resources: group.resources.iter().map(|member| member.id.to_string()).collect(),
                reason,
                requested_nodes: requested_nodes(cluster_state, &group.id),
                health: None,
                name: self.cluster.config().names.get(&group.id).cloned(),
                standbys: group.clone_role().is_none_or(|(_, is_role)| is_role).then(Vec::new),
                losses: Vec::new(),
            }
        };

        let mut views: Vec<GroupView> = cluster_state.model.groups.iter().zip(&plan.placements).map(view).collect();
        assess_group_health(self.cluster, cluster_state, plan, &mut views);
        views
    }

    /// Returns what the start or stop of a group is waiting for, on this node or on its owner.
    fn wait_reason<'a>(&'a self, cluster_state: &'a ClusterState, group: &GroupSpec) -> Option<&'a str> {
        let local = group.resources.iter().find_map(|member| self.resources.wait_reasons().get(&member.id));
        delayed_operation(cluster_state, group)
            .or(local.map(String::as_str))
            .or_else(|| start_blocker(cluster_state, group))
    }

    /// Handles `hearth why NAME`.
    pub(crate) fn explain_request(&self, name: &str) -> Reply {
        let Some(cluster_state) = self.cluster.cluster_state() else {
            if let Some(refusal) = self.cluster.failed_disk_refusal() {
                return refusal;
            }
            let cause = self.epoch.wait_reason().unwrap_or("this node has not joined yet");
            return Reply::Refused { reason: format!("this node is not ready: {cause}"), help: None, quorum: true };
        };
        match resolve_name(self.cluster, cluster_state, name) {
            Ok(named) => Reply::Why { why: self.explain_named(cluster_state, &named, name) },
            Err(refusal) => refusal,
        }
    }

    /// Returns the reason for every outage that an unplugged node sees. Any other reason would blame its peers.
    fn isolation_reason(&self) -> Option<StopReason> {
        let (cause, suspects) =
            self.lease.is_isolated().then(|| crate::lease::isolation::describe_isolation(self.cluster))?;
        Some(StopReason { text: format!("no {cause}; check {suspects}"), awaits_operator: true })
    }

    pub(super) fn explain_group(
        &self,
        cluster_state: &ClusterState,
        plan: &Plan,
        group: &GroupSpec,
        name: &str,
    ) -> Explanation {
        let placement = plan.placements.iter().find(|placement| placement.group == group.id);
        let assignment = cluster_state.assignments.get(&group.id);
        let state = group_state(self.resources, self.cluster, cluster_state, group, placement);
        let reason = placement_reason(assignment, placement);
        let waiting_for = self.wait_reason(cluster_state, group).map(StopReason::without_remedy);
        let waiting_for = self.isolation_reason().or(waiting_for);
        let stop_reason = || {
            planner_stop_reason(placement)
                .unwrap_or_else(|| fallback_stop_reason(self.cluster, cluster_state, group, &state, placement))
        };

        let is_running =
            |member| resource_state(self.resources, self.cluster, cluster_state, member).0 == RunState::Started;
        let state_text = match state {
            RunState::Failed => "has failed".to_owned(),
            RunState::Stopped if group.resources.iter().any(is_running) => "is only partly running".to_owned(),
            _ => format!("is {state}"),
        };
        let label = self.cluster.config().group_label(&group.id);
        let answer = match (self.silent_owner(cluster_state, group, label), assignment, &state) {
            (Some(finding), _, _) => finding.to_string(),
            (None, Some(assignment), RunState::Started) => {
                let limited =
                    planner_stop_reason(placement).filter(|_| cluster_state.group_limits.contains_key(&group.id));
                let limited =
                    limited.map(|block| format!(" Part of it is stopped: {}.", block.text)).unwrap_or_default();
                match cluster_state.maintenance_of(&group.id) {
                    Some(_) => {
                        format!("{label} was running on {} when last checked: {reason}.{limited}", assignment.node)
                    }
                    None => format!("{label} is running on {}: {reason}.{limited}", assignment.node),
                }
            }
            (None, Some(assignment), _) => {
                let cause = waiting_for.unwrap_or_else(stop_reason);
                let cause = describe_with_remedy(self.fencing, self.cluster, cluster_state, group, &state, cause);
                format!("{label} {state_text} on {}: {cause}.", assignment.node)
            }
            (None, None, _) => {
                let cause =
                    describe_with_remedy(self.fencing, self.cluster, cluster_state, group, &state, stop_reason());
                format!("{label} {state_text}: {cause}.")
            }
        };
        let answer = answer
            + &describe_forced_stops(cluster_state, group)
            + &maintenance::maintenance_explanation(self.cluster, cluster_state, group);

        let mut nodes = Vec::new();
        if let Some(assignment) = assignment {
            let reason = placement_reason(Some(assignment), placement);
            nodes.push(PlacementCandidate { node: assignment.node.to_string(), chosen: true, reason, score: None });
        }
        for other in placement.into_iter().flat_map(|placement| &placement.alternatives) {
            if !nodes.iter().any(|candidate| candidate.node == other.node.as_str()) {
                nodes.push(PlacementCandidate {
                    node: other.node.to_string(),
                    chosen: false,
                    reason: other.rejection_reason.clone(),
                    score: None,
                });
            }
        }

        let mut subjects: Vec<&str> = vec![group.id.as_str()];
        subjects.extend(group.resources.iter().map(|member| member.id.as_str()));
        let history = self.fx.events.cause_chain(&subjects);
        let mut holders = group.resources.iter().flat_map(|member| cluster_state.active_nodes(&member.id));
        let silent = holders.find(|node| state == RunState::Blocked && is_silent(self.cluster, node));
        let node_events =
            silent.map(|node| self.fx.events.select_events(Some(node.as_str()), None)).unwrap_or_default();
        let death = node_events.iter().rfind(|event| event.name == "node-died");
        let latest = latest_event(&history, &subjects, assignment.map(|it| &it.node), death).map(Into::into);

        Explanation {
            subject: name.to_owned(),
            latest: latest.map(Box::new),
            answer,
            nodes,
            history: history.iter().map(Into::into).collect(),
        }
    }
}

/// Returns the reason why the planner cannot place a group, if there is one.
fn planner_stop_reason(placement: Option<&GroupPlacement>) -> Option<StopReason> {
    let placement = placement?;
    Some(StopReason { text: placement.blocked.clone()?, awaits_operator: placement.awaits_operator })
}

/// Returns why a group is not running although the planner reports no blocker. A silent owner, a failure on the owner
/// or a missing quorum is preferred to the reason for the group's placement, because it explains more.
fn fallback_stop_reason(
    cluster: &Cluster,
    cluster_state: &ClusterState,
    group: &GroupSpec,
    state: &RunState,
    placement: Option<&GroupPlacement>,
) -> StopReason {
    let assignment = cluster_state.assignments.get(&group.id);
    let failures = cluster_state.failures.iter().filter(|((id, node, _), _)| {
        assignment.is_some_and(|assignment| assignment.node == *node)
            && group.resources.iter().any(|member| member.id == *id)
    });
    let text = match (state, assignment, failures.max_by_key(|(_, failure)| failure.index)) {
        (RunState::Blocked, Some(Assignment { node, .. }), _) if is_silent(cluster, node) => {
            format!("this node is receiving no heartbeats from {node}; run `hearth status` there")
        }
        (RunState::Failed | RunState::Blocked, _, Some(((id, node, action), failure))) => {
            format!("the {action} of {id} failed on {node} ({})", summarize_failure(&failure.message))
        }
        (RunState::Failed, Some(assignment), None) => format!("a resource has just failed on {}", assignment.node),
        (RunState::Stopped, Some(_), _) if !cluster.has_quorum() => cluster.describe_missing_peers(),
        _ => placement_reason(assignment, placement),
    };
    StopReason { text, awaits_operator: placement.is_some_and(|placement| placement.awaits_operator) }
}

/// Returns why a group is on its current node, or on none. While the group is about to move, the plan describes the
/// next node, so the assignment's reason is used.
fn placement_reason(assignment: Option<&Assignment>, placement: Option<&GroupPlacement>) -> String {
    let is_current = |placement: &&GroupPlacement| {
        assignment.is_none_or(|assignment| placement.node.as_ref() == Some(&assignment.node))
    };
    let planned = placement.filter(is_current).map(|placement| placement.reason.clone());
    planned
        .or_else(|| assignment.map(|assignment| hearth_scheduler::reason::render_reason(&assignment.reason, |_| false)))
        .unwrap_or_default()
}

/// Appends what an operator can do to the reason why a group is not running, if an operation has failed or a node is
/// lost.
fn add_manual_remedy(
    cluster: &Cluster,
    cluster_state: &ClusterState,
    group: &GroupSpec,
    state: &RunState,
    stop_reason: StopReason,
) -> String {
    let StopReason { text, awaits_operator } = stop_reason;
    for id in group.resources.iter().map(|member| &member.id) {
        if let Some(duplicates) = cluster_state.overrides.duplicates_of(id, hearth_types::MultipleActive::StopOnly) {
            return format!(
                "{id} {}; check its data, then run `hearth clear {word}`",
                duplicates.describe_finding(),
                word = quote(id)
            );
        }
    }

    let lost = group
        .resources
        .iter()
        .find_map(|member| cluster_state.blocking_lost_node(member))
        .filter(|_| *state == RunState::Blocked);
    if let Some(node) = lost {
        if group.holds_data() && !cluster.has_three_or_more_nodes() && cluster.has_missed_writes(node) {
            return format!(
                "{text}. {node} kept running after this node stopped, and has newer data. Boot {node}, or start hearthd there. Run \
                 `hearth node confirm-off {node}` only if {node} is off and this node's data is good enough"
            );
        }
        // A pair can rely on a watchdog only with the disk lock.
        let can_prove = cluster.has_three_or_more_nodes() || cluster.config().cluster.tiebreaker_disk.is_some();
        if can_prove && cluster_state.nodes.get(node).is_some_and(|node| node.watchdog_ms.is_some()) {
            return format!("{text}; it will move automatically once the watchdog timeout of {node} has passed");
        }
        return format!(
            "{text}. If {node} is off, run `hearth node confirm-off {node}`; otherwise start hearthd there"
        );
    }

    let is_member = |id: &ResourceId| group.resources.iter().any(|member| &member.id == id);
    let failed = |wanted: OpAction, count: u32| {
        let mut failures = cluster_state.failures.iter();
        failures
            .find(|((id, node, action), failure)| {
                // A stop that was forced is complete, and leaves nothing to do by hand.
                let needs_action = *action != OpAction::Stop || cluster_state.is_blocked(id, node);
                *action == wanted && failure.count >= count && is_member(id) && needs_action
            })
            .map(|((id, node, _), _)| (id, node))
    };

    match (state, failed(OpAction::Stop, 1)) {
        (RunState::Blocked | RunState::Stopping | RunState::Stopped, Some((id, node))) => {
            return format!("{text}. Stop {id} on {node} yourself, then run `hearth clear {word}`", word = quote(id));
        }
        (RunState::Failed | RunState::Stopped | RunState::Blocked, _) => {}
        _ => return text,
    }
    match failed(OpAction::Start, 1).or_else(|| failed(OpAction::Monitor, hearth_scheduler::DEFAULT_FAILURE_THRESHOLD))
    {
        // The reason already has a remedy if the failure policy waits for an operator.
        Some(_) if awaits_operator => text,
        Some((id, _)) => format!("{text}. Fix {id}, then run `hearth clear {word}`", word = quote(id)),
        None => text,
    }
}

/// Returns sentences about the stops in a group that needed SIGTERM or SIGKILL (R-TAKE-8). Each begins with a space, so
/// that it can be appended.
fn describe_forced_stops(cluster_state: &ClusterState, group: &GroupSpec) -> String {
    let is_member = |id: &ResourceId| group.resources.iter().any(|member| &member.id == id);
    let forced = cluster_state.failures.iter().filter(|((id, node, action), _)| {
        *action == OpAction::Stop && is_member(id) && !cluster_state.is_blocked(id, node)
    });
    forced.map(|((id, node, _), failure)| format!(" The stop of {id} on {node} {}.", failure.message)).collect()
}

/// Returns the nodes that a requested placement allows for `group`.
fn requested_nodes(cluster_state: &ClusterState, group: &GroupId) -> Vec<String> {
    let Some(placement) = cluster_state.placements.get(group) else { return Vec::new() };
    cluster_state.node_order.iter().filter(|node| placement.allows_node(node)).map(ToString::to_string).collect()
}
