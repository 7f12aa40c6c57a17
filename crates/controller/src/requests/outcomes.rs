//! What has become of the groups of an order. Of an order for hundreds only those are looked at of which something has
//! changed.

use crate::cluster::Cluster;
use crate::requests::overrides::override_outcome;
use crate::requests::{Goal, Pending, is_applied};
use hearth_cib::{Failure, Record, RequestId, ResourceState};
use hearth_control::Reply;
use hearth_scheduler::Alive;
use hearth_types::{GroupId, GroupSpec, Index, NodeName, OpAction, ResourceId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(Clone, Debug)]
enum GroupOutcome {
    Met(NodeName),
    Moving,
    Given(String),
}

/// What has become of them by a record.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outcomes {
    by: Option<Record>,
    places: BTreeMap<GroupId, usize>,
    groups: Vec<(GroupId, GroupOutcome)>,
    moving: BTreeSet<usize>,
    given: BTreeSet<usize>,
    /// The last entry of the cluster state, and when to look for a move that is stuck at it. `None` once that is done.
    stall_check: Option<(Index, Option<Timestamp>)>,
}

/// How long the cluster state must be unchanged before a move is examined with the planner.
const STALL_AFTER: Duration = Duration::from_secs(1);

impl Outcomes {
    /// Looks at these groups, of which `look` says what has become.
    fn follow(&mut self, record: &Record, groups: &[GroupId], look: impl Fn(&GroupId) -> GroupOutcome) {
        let concerned = self.by.take().and_then(|by| record.concerned_since(&by));
        self.by = Some(record.clone());
        let Some(concerned) = concerned else {
            self.groups = groups.iter().map(|group| (group.clone(), GroupOutcome::Moving)).collect();
            self.places = groups.iter().enumerate().map(|(at, group)| (group.clone(), at)).collect();
            return (0..groups.len()).for_each(|at| self.put(at, &look));
        };
        let places: Vec<usize> = concerned.iter().filter_map(|group| self.places.get(group).copied()).collect();
        places.into_iter().for_each(|at| self.put(at, &look));
    }

    fn put(&mut self, at: usize, look: impl Fn(&GroupId) -> GroupOutcome) {
        let Some((group, outcome)) = self.groups.get_mut(at) else { return };
        *outcome = look(group);
        self.moving.remove(&at);
        self.given.remove(&at);
        match outcome {
            GroupOutcome::Met(_) => {}
            GroupOutcome::Moving => drop(self.moving.insert(at)),
            GroupOutcome::Given(_) => drop(self.given.insert(at)),
        }
    }

    /// The first group that will not do what was asked for, with the reason, if none before it is under way.
    fn given_up(&self) -> Option<(&GroupId, &str)> {
        let first = self.given.first().filter(|at| self.moving.first().is_none_or(|moving| *at < moving))?;
        match self.groups.get(*first)? {
            (group, GroupOutcome::Given(reason)) => Some((group, reason)),
            _ => None,
        }
    }

    /// Returns true once for each cluster state that has lasted for [`STALL_AFTER`].
    fn is_stall_check_due(&mut self, record: &Record, now: Timestamp) -> bool {
        let known = self.stall_check.filter(|(index, _)| *index == record.applied);
        let due_at = known.map_or(Some(now + STALL_AFTER), |(_, at)| at);
        let is_due = due_at.is_some_and(|at| now >= at);
        self.stall_check = Some((record.applied, due_at.filter(|_| !is_due)));
        is_due
    }

    /// Returns the failure of a move that no node can carry out, for example because its target was lost meanwhile.
    fn stalled(&self, cluster: &Cluster, record: &Record, goal: &Goal, alive: &Alive) -> Option<Reply> {
        let plan = Some(hearth_scheduler::plan(record, alive)).filter(|plan| plan.actions.is_empty())?;
        self.moving.iter().find_map(|at| {
            let (group, _) = self.groups.get(*at)?;
            let (placement, spec) = (plan.placements.get(record.model.position(group)?)?, record.model.group(group));
            let node = placement.node.as_ref().filter(|node| !goal.is_met_by(node, spec))?;
            let mut targets = placement.alternatives.iter().filter(|it| goal.is_met_by(&it.node, spec));
            let obstacles: Vec<String> = targets.clone().map(|it| format!("{} {}", it.node, it.against)).collect();
            let group = cluster.config().label(group);
            (!targets.any(|it| it.could_run)).then(|| Reply::Failed {
                reason: format!("{group} was not moved and stays on {node}: {}", obstacles.join("; ")),
                help: Some(format!("it will move when a node can run it; `hearth clear {group}` cancels the move")),
            })
        })
    }

    /// Where all of them run; none: not all do yet.
    fn all_met(&self) -> Option<impl Iterator<Item = (&GroupId, &NodeName)>> {
        let met = self.groups.iter().filter_map(|(group, outcome)| match outcome {
            GroupOutcome::Met(node) => Some((group, node)),
            _ => None,
        });
        (self.moving.is_empty() && self.given.is_empty()).then_some(met)
    }
}

/// How an order ended, if it has.
pub(crate) fn outcome(
    cluster: &Cluster,
    now: Timestamp,
    order: &mut Pending,
    alive: impl FnOnce() -> Alive,
) -> Option<Reply> {
    let took_ms = now.since(order.since).as_millis() as u64;
    if let Some(error) = cluster.disk_failed() {
        let reason = format!(
            "{} cannot write its state ({error}), so it does not know whether the command took effect",
            *cluster.local()
        );
        let help = "see `hearth timeline` on another node; free or repair the disk; hearthd then restarts itself";
        return Some(Reply::Failed { reason, help: Some(help.to_owned()) });
    }
    let Some(record) = cluster.ledger().record() else {
        let reason = "this node lost contact with the cluster before the command was complete".to_owned();
        return Some(Reply::Failed { reason, help: Some("see `hearth timeline`".to_owned()) });
    };
    if !is_applied(cluster, &order.request) {
        return None;
    }
    if matches!(order.goal, Goal::Applied) {
        return Some(Reply::Done { text: "Failures are cleared.".to_owned(), took_ms, notes: Vec::new() });
    }
    if let Goal::Said(text) = &order.goal {
        return Some(Reply::Done { text: text.clone(), took_ms, notes: Vec::new() });
    }
    if let Goal::Released(node) = &order.goal {
        let text = format!("The quarantine of {node} has ended.");
        return Some(Reply::Done { text, took_ms, notes: Vec::new() });
    }
    if let Goal::Off(node) = &order.goal {
        let text = format!("{node} is confirmed off; its groups can fail over.");
        return Some(Reply::Done { text, took_ms, notes: Vec::new() });
    }
    if let Goal::Overridden { change, checked } = &mut order.goal {
        if !order.wait {
            return Some(Reply::Done { text: format!("In progress: {change}."), took_ms, notes: Vec::new() });
        }
        let is_new = checked.replace(record.applied) != Some(record.applied);
        return is_new.then(|| override_outcome(cluster, record, change, &order.groups, took_ms, alive))?;
    }
    if !order.wait {
        let names: Vec<&str> = order.groups.iter().map(|group| cluster.config().label(group)).collect();
        let text = format!("In progress: {}.", names.join(", "));
        return Some(Reply::Done { text, took_ms, notes: Vec::new() });
    }
    let Pending { groups, request, goal, outcomes, .. } = order;
    outcomes.follow(record, groups, |group| group_state(record, group, request, goal));
    if let Some((group, reason)) = outcomes.given_up() {
        let group = cluster.config().label(group);
        let text = format!("{group} was not moved: {reason}");
        return Some(Reply::Failed { reason: text, help: Some(format!("see `hearth why {group}`")) });
    }
    if !outcomes.moving.is_empty() && outcomes.is_stall_check_due(record, now) {
        return outcomes.stalled(cluster, record, goal, &alive());
    }
    let text =
        format!("{}.", where_they_run(outcomes.all_met()?.map(|(group, node)| (cluster.config().label(group), node))));
    Some(Reply::Done { text, took_ms, notes: Vec::new() })
}

/// As `web and mail run on b, db runs on a`.
fn where_they_run<'a>(met: impl Iterator<Item = (&'a str, &'a NodeName)>) -> String {
    let mut places: BTreeMap<&NodeName, Vec<&str>> = BTreeMap::new();
    met.for_each(|(group, node)| places.entry(node).or_default().push(group));
    let told = places.into_iter().map(|(node, groups)| match &groups[..] {
        [one] => format!("{one} is running on {node}"),
        [others @ .., last] => format!("{} and {last} are running on {node}", others.join(", ")),
        [] => String::new(),
    });
    told.collect::<Vec<_>>().join("; ")
}

fn group_state(record: &Record, group: &GroupId, request: &RequestId, goal: &Goal) -> GroupOutcome {
    let Some(spec) = record.model.group(group) else {
        return GroupOutcome::Given("it was removed from the configuration".to_owned());
    };
    let started = |node: &NodeName, id: &ResourceId| {
        record.states.get(&(id.clone(), node.clone())) == Some(&ResourceState::Started)
    };
    let blocked = spec.resources.iter().find(|it| {
        record
            .holders(&it.id)
            .any(|node| record.states.get(&(it.id.clone(), node.clone())) == Some(&ResourceState::Blocked))
    });
    if let Some(resource) = blocked {
        return GroupOutcome::Given(format!("{} could not be stopped", resource.id));
    }
    let waits = |it: &hearth_types::ResourceSpec| record.waits_for_lost(it).map(|node| (it.id.clone(), node.clone()));
    if let Some((resource, node)) = spec.resources.iter().find_map(waits) {
        return GroupOutcome::Given(format!(
            "{resource} may still be running on {node}, which is offline. Start {node}, or if it is off, run `hearth \
             node confirm-off {node}`"
        ));
    }
    let members = record.overrides.enabled_members(spec);
    match record.assignments.get(group) {
        None if members.is_empty() => GroupOutcome::Given("it is disabled".to_owned()),
        None => GroupOutcome::Moving,
        Some(assignment) => {
            let included = record.included_members(spec).len().clamp(1, members.len().max(1));
            let all = spec.resources.iter().take(included).all(|it| started(&assignment.node, &it.id));
            let met = goal.is_met_by(&assignment.node, Some(spec));
            let held = record.placements.get(group).is_some_and(|placement| placement.request == *request);
            match (met, all) {
                (true, true) => GroupOutcome::Met(assignment.node.clone()),
                // Elsewhere, and the request is not held any more: it could not be had, or another one took its place.
                (false, _) if !held => {
                    let failed = failed_start(record, spec, goal);
                    let why = failed.unwrap_or_else(|| hearth_scheduler::reason::render(&assignment.reason, |_| false));
                    GroupOutcome::Given(format!("it is assigned to {} ({why})", assignment.node))
                }
                _ => GroupOutcome::Moving,
            }
        }
    }
}

/// The start that failed where the group was to go: why it is not there.
fn failed_start(record: &Record, group: &GroupSpec, goal: &Goal) -> Option<String> {
    let failed = |((resource, node, action), failure): (&(ResourceId, NodeName, OpAction), &Failure)| {
        let there = *action == OpAction::Start && goal.is_met_by(node, Some(group));
        let of_group = group.resources.iter().any(|member| member.id == *resource);
        let reason = hearth_types::output::brief_failure(&failure.message);
        let said = if reason.is_empty() { reason } else { format!(": {reason}") };
        (there && of_group).then(|| (failure.index, format!("{resource} could not start on {node}{said}")))
    };
    record.failures.iter().filter_map(failed).max().map(|(_, text)| text)
}
