//! Where each group is, why, and what somebody can do about one that does not run.

use crate::admin::maintenance;
use crate::cluster::Cluster;
use crate::fencing::Fencing;
use crate::report::health::assess_health;
use crate::report::is_silent;
use crate::report::latest_event::latest_event;
use crate::report::view::View;
use crate::requests::names::find;
use crate::resources::Resources;
use crate::resources::blocked::start_blocker;
use hearth_cib::{Assignment, MemberState, Record, ResourceState};
use hearth_control::{GroupView, Reply, ResourceView, RunState, Why, WhyNode};
use hearth_executor::LocalState;
use hearth_scheduler::{Demand, Placement, Plan};
use hearth_types::output::brief_failure;
use hearth_types::{GroupId, GroupSpec, NodeName, OpAction, ResourceId, ResourceSpec};

/// Why a group does not run.
struct Told {
    why: String,
    /// It says what somebody can do about it.
    says_way_out: bool,
}

impl Told {
    fn plain(why: &str) -> Told {
        Told { why: why.to_owned(), says_way_out: false }
    }
}

/// Why a group does not run, and what is done about it, or what somebody can do.
fn with_way_out(
    fencing: &Fencing,
    cluster: &Cluster,
    record: &Record,
    group: &GroupSpec,
    state: &RunState,
    why: Told,
) -> String {
    fencing.group_waits_for_fence(cluster, record, group).unwrap_or_else(|| with_hands(record, group, state, why))
}

pub(crate) fn groups_started(resources: &Resources, cluster: &Cluster) -> bool {
    let state =
        |record: &Record, group: &GroupSpec| group_state(resources, cluster, record, group, None) == RunState::Started;
    cluster.ledger().record().is_none_or(|record| record.model.groups.iter().all(|group| state(record, group)))
}

/// Returns the state of a group. Members that are stopped on purpose do not count, unless all of them are.
fn group_state(
    resources: &Resources,
    cluster: &Cluster,
    record: &Record,
    group: &GroupSpec,
    placement: Option<&Placement>,
) -> RunState {
    let mut states: Vec<RunState> =
        group.resources.iter().map(|it| resource_state(resources, cluster, record, it).0).collect();
    if let Some(Demand::Members(members)) =
        placement.map(|it| it.demand).filter(|_| !states.contains(&RunState::Blocked))
    {
        states.truncate(members);
    }
    let assigned = record.assignments.contains_key(&group.id);
    // What a lost machine ran is not known to run, and nobody else may start it yet (R-TAKE-2, R-TAKE-3).
    let holder = record.assignments.get(&group.id).and_then(|it| record.nodes.get(&it.node));
    let holder_lost = holder.is_some_and(|node| node.member == MemberState::Lost)
        || record.assignments.get(&group.id).is_some_and(|it| is_silent(cluster, &it.node));
    let kept_by_lost = !assigned && group.resources.iter().any(|it| record.waits_for_lost(it).is_some());
    if states.contains(&RunState::Blocked) || (holder_lost && states.contains(&RunState::Unknown)) || kept_by_lost {
        RunState::Blocked
    } else if record.maintenance_of(&group.id).is_some() && start_blocker(record, group).is_some() {
        // In maintenance the owner reports no change of state, so the cluster state may still say that the group is running.
        RunState::Blocked
    } else if assigned && states.iter().all(|state| *state == RunState::Started) {
        RunState::Started
    } else if states.contains(&RunState::Failed) {
        RunState::Failed
    } else if assigned && !states.contains(&RunState::Stopped) {
        if start_blocker(record, group).is_some() { RunState::Blocked } else { RunState::Starting }
    } else if assigned || states.iter().all(|state| *state == RunState::Stopped) {
        RunState::Stopped
    } else {
        RunState::Stopping
    }
}

/// State of a resource and the node that it concerns.
fn resource_state(
    resources: &Resources,
    cluster: &Cluster,
    record: &Record,
    spec: &ResourceSpec,
) -> (RunState, Option<NodeName>) {
    let group = record.model.resource(&spec.id).map(|(group, _)| &group.id);
    let assigned = group.and_then(|group| record.assignments.get(group)).map(|assignment| assignment.node.clone());
    let active: Vec<&NodeName> = record.holders(&spec.id).collect();
    let has_failed = |node: &NodeName| active.is_empty() && record.failure_count(&spec.id, node, OpAction::Start) > 0;
    let wanted = assigned.filter(|node| !record.is_excluded(&spec.id) || has_failed(node));
    let node = wanted.clone().or_else(|| active.first().map(|node| (*node).clone()));
    let Some(node) = node else { return (RunState::Stopped, None) };
    let reported = record.states.get(&(spec.id.clone(), node.clone()));
    // Its start failed there and was cleaned up: nobody starts it again before that is cleared (R-TAKE-8).
    let failures = record.failure_count(&spec.id, &node, OpAction::Start);
    let given_up = failures > 0 && record.flag(&spec.id, &node).is_none();
    let will_start = wanted.is_some() && cluster.graph().management(spec) == hearth_model::graph::Management::Managed;
    if node == *cluster.local() && !cluster.ledger().has_no_epoch() {
        let state = match resources.executor().state_for_people(&spec.id) {
            LocalState::Unknown => RunState::Unknown,
            LocalState::Stopped if wanted.is_some() && given_up => RunState::Failed,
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
    let lost = record.nodes.get(&node).is_some_and(|it| it.member == MemberState::Lost);
    let state = match reported {
        Some(_) | None if (lost || is_silent(cluster, &node)) && active.contains(&&node) => RunState::Unknown,
        Some(ResourceState::Started) if wanted.is_some() => RunState::Started,
        Some(ResourceState::Stale) if wanted.is_some() => RunState::Starting,
        Some(ResourceState::Started | ResourceState::Stale) => RunState::Stopping,
        Some(ResourceState::Failed) => RunState::Failed,
        Some(ResourceState::Blocked) => RunState::Blocked,
        Some(ResourceState::Unknown) => RunState::Unknown,
        Some(ResourceState::Stopped) | None if wanted.is_some() && given_up => RunState::Failed,
        Some(ResourceState::Stopped) | None if will_start => RunState::Starting,
        Some(ResourceState::Stopped) | None => RunState::Stopped,
    };
    (state, Some(node))
}

impl View<'_> {
    pub(super) fn resource_views(&self, record: Option<&Record>, plan: &Plan) -> Vec<ResourceView> {
        let Some(record) = record else { return Vec::new() };
        let held = self.lease.held_addresses(self.resources);
        let model = record.model.resources().map(|(group, spec)| (group.id.to_string(), spec));
        let orphans = record.orphans.values().filter(|spec| record.holders(&spec.id).next().is_some());
        let orphans = orphans.map(|spec| ("(removed)".to_owned(), spec));
        let view = |(group, spec): (String, &ResourceSpec)| {
            let (state, node) = resource_state(self.resources, self.cluster, record, spec);
            let gate = spec.address().map(|_| match held.contains(&spec.id) {
                true if !self.cluster.config().is_gated() => "off",
                true if self.lease.is_suspended() => "shut",
                true => "open",
                false => "shut",
            });
            let is_wanted = |(group, position): (usize, usize)| matches!(plan.placements[group].demand, Demand::Members(members) if position < members);
            ResourceView {
                id: spec.id.to_string(),
                agent: spec.agent_of_class(),
                state,
                node: node.map(|node| node.to_string()),
                may_be_active: record.active_nodes(&spec.id).map(ToString::to_string).collect(),
                group,
                gate: gate.map(str::to_owned),
                disabled: !record.model.place(&spec.id).is_none_or(is_wanted),
            }
        };
        model.chain(orphans).map(view).collect()
    }

    pub(crate) fn group_views(&self, record: Option<&Record>, plan: &Plan) -> Vec<GroupView> {
        let Some(record) = record else { return Vec::new() };
        let view = |(group, placement): (&GroupSpec, &Placement)| {
            let (assignment, placement) = (record.assignments.get(&group.id), Some(placement));
            let state = group_state(self.resources, self.cluster, record, group, placement);
            let waits = self.wait_of(record, group);
            let reason = match (&state, blocked(placement)) {
                (RunState::Started, _) => reason_now(assignment, placement),
                (_, blocked) => {
                    let why = blocked.or(waits.map(Told::plain));
                    let why = why.unwrap_or_else(|| unblocked(self.cluster, record, group, &state, placement));
                    let why = with_way_out(self.fencing, self.cluster, record, group, &state, why);
                    // The executor or the takeover decision names the reply where this node itself is waiting for it.
                    let is_named = waits.is_some() || !self.cluster.has_quorum();
                    match self.epoch.blocking_reply(self.cluster, group).filter(|_| !is_named) {
                        Some(reply) => format!("{}. {reply}", why.trim_end_matches('.')),
                        None => why,
                    }
                }
            };
            GroupView {
                id: group.id.to_string(),
                state,
                node: assignment.map(|assignment| assignment.node.to_string()),
                preferred: group.preferred.iter().map(ToString::to_string).collect(),
                resources: group.resources.iter().map(|it| it.id.to_string()).collect(),
                reason,
                asked: nodes_asked(record, &group.id),
                health: None,
                name: self.cluster.config().names.get(&group.id).cloned(),
                standbys: group.clone_role().is_none_or(|(_, is_role)| is_role).then(Vec::new),
                losses: Vec::new(),
            }
        };
        let mut views: Vec<GroupView> = record.model.groups.iter().zip(&plan.placements).map(view).collect();
        assess_health(self.cluster, record, plan, &mut views);
        views
    }

    /// Returns what the start or stop of a group is waiting for, on this node or on its owner.
    fn wait_of<'a>(&'a self, record: &'a Record, group: &GroupSpec) -> Option<&'a str> {
        let local = group.resources.iter().find_map(|it| self.resources.waiting().get(&it.id));
        local.map(String::as_str).or_else(|| start_blocker(record, group))
    }

    /// Explains one placement.
    pub(crate) fn why(&self, name: &str) -> Reply {
        let Some(record) = self.cluster.ledger().record() else {
            if let Some(answer) = self.cluster.refused_by_failed_disk() {
                return answer;
            }
            let why = self.epoch.waits_for().unwrap_or("this node has not joined yet");
            return Reply::Refused { reason: format!("this node is not ready: {why}"), help: None, quorum: true };
        };
        match find(self.cluster, record, name) {
            Ok(named) => Reply::Why { why: self.explain_named(record, &named, name) },
            Err(answer) => answer,
        }
    }

    pub(super) fn explain(&self, record: &Record, plan: &Plan, group: &GroupSpec, name: &str) -> Why {
        let placement = plan.placements.iter().find(|placement| placement.group == group.id);
        let assignment = record.assignments.get(&group.id);
        let state = group_state(self.resources, self.cluster, record, group, placement);
        let reason = reason_now(assignment, placement);
        let waits = self.wait_of(record, group).map(Told::plain);
        let why = || blocked(placement).unwrap_or_else(|| unblocked(self.cluster, record, group, &state, placement));
        let is_state = if state == RunState::Failed { "has failed".to_owned() } else { format!("is {state}") };
        let label = self.cluster.config().label(&group.id);
        let answer = match (self.out_of_reach(record, group, label), assignment, &state) {
            (Some(text), _, _) => text,
            (None, Some(assignment), RunState::Started) => {
                let limited = blocked(placement).filter(|_| record.limits.contains_key(&group.id));
                let limited = limited.map(|it| format!(" Part of it is stopped: {}.", it.why)).unwrap_or_default();
                format!("{label} is running on {}: {reason}.{limited}", assignment.node)
            }
            (None, Some(assignment), _) => {
                let why = waits.unwrap_or_else(why);
                let why = with_way_out(self.fencing, self.cluster, record, group, &state, why);
                format!("{label} {is_state} on {}: {why}.", assignment.node)
            }
            (None, None, _) => {
                let why = with_way_out(self.fencing, self.cluster, record, group, &state, why());
                format!("{label} {is_state}: {why}.")
            }
        };
        let answer = answer + &forced_stops(record, group) + &maintenance::sentence(self.cluster, record, group);
        let mut nodes = Vec::new();
        if let Some(assignment) = assignment {
            let reason = reason_now(Some(assignment), placement);
            nodes.push(WhyNode { node: assignment.node.to_string(), chosen: true, reason, score: None });
        }
        for other in placement.into_iter().flat_map(|placement| &placement.alternatives) {
            if !nodes.iter().any(|known| known.node == other.node.as_str()) {
                nodes.push(WhyNode {
                    node: other.node.to_string(),
                    chosen: false,
                    reason: other.against.clone(),
                    score: None,
                });
            }
        }
        let mut subjects: Vec<&str> = vec![group.id.as_str()];
        subjects.extend(group.resources.iter().map(|it| it.id.as_str()));
        let history = self.fx.events.chain(&subjects);
        let mut holders = group.resources.iter().flat_map(|member| record.active_nodes(&member.id));
        let silent = holders.find(|node| state == RunState::Blocked && is_silent(self.cluster, node));
        let of_node = silent.map(|node| self.fx.events.select(Some(node.as_str()), None)).unwrap_or_default();
        let death = of_node.iter().rfind(|event| event.name == "node-died");
        let latest = latest_event(&history, &subjects, death).map(Into::into);
        Why {
            subject: name.to_owned(),
            latest: latest.map(Box::new),
            answer,
            nodes,
            history: history.iter().map(Into::into).collect(),
        }
    }
}

/// What the plan for a group waits for.
fn blocked(placement: Option<&Placement>) -> Option<Told> {
    let placement = placement?;
    Some(Told { why: placement.blocked.clone()?, says_way_out: placement.says_way_out })
}

/// Returns why a group is not running although its plan is waiting for nothing. The silence of its node or a failure there
/// explains that better than the reason for its placement.
fn unblocked(
    cluster: &Cluster,
    record: &Record,
    group: &GroupSpec,
    state: &RunState,
    placement: Option<&Placement>,
) -> Told {
    let assignment = record.assignments.get(&group.id);
    let failures = record.failures.iter().filter(|((id, node, _), _)| {
        assignment.is_some_and(|it| it.node == *node) && group.resources.iter().any(|member| member.id == *id)
    });
    let why = match (state, assignment, failures.max_by_key(|(_, failure)| failure.index)) {
        (RunState::Blocked, Some(Assignment { node, .. }), _) if is_silent(cluster, node) => {
            format!("this node is receiving no heartbeats from {node}; run `hearth status` there")
        }
        (RunState::Failed | RunState::Blocked, _, Some(((id, node, action), failure))) => {
            format!("the {action} of {id} failed on {node} ({})", brief_failure(&failure.message))
        }
        (RunState::Failed, Some(assignment), None) => format!("a resource has just failed on {}", assignment.node),
        _ => reason_now(assignment, placement),
    };
    Told { why, says_way_out: placement.is_some_and(|placement| placement.says_way_out) }
}

/// Why a group is where it is, or nowhere. While it is about to move, the plan speaks of the next node.
fn reason_now(assignment: Option<&Assignment>, placement: Option<&Placement>) -> String {
    let is_there = |placement: &&Placement| assignment.is_none_or(|at| placement.node.as_ref() == Some(&at.node));
    let planned = placement.filter(is_there).map(|placement| placement.reason.clone());
    planned.or_else(|| assignment.map(|it| hearth_scheduler::reason::render(&it.reason, |_| false))).unwrap_or_default()
}

/// Why a group does not run, and what somebody can do about it where an operation has failed.
fn with_hands(record: &Record, group: &GroupSpec, state: &RunState, told: Told) -> String {
    let Told { why, says_way_out } = told;
    for id in group.resources.iter().map(|member| &member.id) {
        if let Some(duplicates) = record.overrides.duplicates_of(id, hearth_types::MultipleActive::StopOnly) {
            return format!("{id} {}; check its data, then run `hearth clear {id}`", duplicates.describe());
        }
    }
    let lost = group.resources.iter().find_map(|it| record.waits_for_lost(it)).filter(|_| *state == RunState::Blocked);
    if let Some(node) = lost {
        if record.nodes.get(node).is_some_and(|known| known.watchdog_ms.is_some()) {
            return format!("{why}; it will move automatically once the watchdog timeout of {node} has passed");
        }
        return format!("{why}. If {node} is off, run `hearth node confirm-off {node}`; otherwise start hearthd there");
    }
    let of_group = |id: &ResourceId| group.resources.iter().any(|member| &member.id == id);
    let failed = |wanted: OpAction, count: u32| {
        let mut failures = record.failures.iter();
        failures
            .find(|((id, node, action), failure)| {
                // A stop that was forced is over: nothing is left to be done by hand.
                let open = *action != OpAction::Stop || record.is_blocked(id, node);
                *action == wanted && failure.count >= count && of_group(id) && open
            })
            .map(|((id, node, _), _)| (id, node))
    };
    match (state, failed(OpAction::Stop, 1)) {
        (RunState::Blocked | RunState::Stopping | RunState::Stopped, Some((id, node))) => {
            return format!("{why}. Stop {id} on {node} yourself, then run `hearth clear {id}`");
        }
        (RunState::Failed | RunState::Stopped | RunState::Blocked, _) => {}
        _ => return why,
    }
    match failed(OpAction::Start, 1).or_else(|| failed(OpAction::Monitor, hearth_scheduler::MONITOR_FAILURES)) {
        // It says so already where people wanted to look first.
        Some(_) if says_way_out => why,
        Some((id, _)) => format!("{why}. Fix {id}, then run `hearth clear {id}`"),
        None => why,
    }
}

/// Stops in a group that TERM or KILL had to finish (R-TAKE-8), as sentences behind others.
fn forced_stops(record: &Record, group: &GroupSpec) -> String {
    let of_group = |id: &ResourceId| group.resources.iter().any(|member| &member.id == id);
    let forced = record
        .failures
        .iter()
        .filter(|((id, node, action), _)| *action == OpAction::Stop && of_group(id) && !record.is_blocked(id, node));
    forced.map(|((id, node, _), failure)| format!(" The stop of {id} on {node} {}.", failure.message)).collect()
}

/// Nodes on which somebody asked a group to be.
fn nodes_asked(record: &Record, group: &GroupId) -> Vec<String> {
    let Some(placement) = record.placements.get(group) else { return Vec::new() };
    record.node_order.iter().filter(|node| placement.allows(node)).map(ToString::to_string).collect()
}
