//! Validates operator commands, and turns them into requests to the DC.

pub(crate) mod broken_scripts;
pub(crate) mod maintenance;
pub(crate) mod merge;
pub(crate) mod move_groups;
pub(crate) mod node_list;
pub(crate) mod overrides;
pub(crate) mod promote;
mod readiness;
pub(crate) mod release;
pub(crate) mod reload;
pub(crate) mod review;
pub(crate) mod shutdown;
pub(crate) mod stop_all;
pub(crate) mod versions;

use crate::admin::maintenance::{move_remedy, refused_by_maintenance};
use crate::cluster::Cluster;
use crate::cluster::adoption::is_pinned_by_adoption;
use crate::dc::Dc;
use crate::effects::{Effects, refused};
use crate::epoch::EpochState;
use crate::lease::Lease;
use crate::requests::names::{NameTarget, resolve_name};
use crate::requests::{CommandGoal, CommandProposal, Requests};
use hearth_api::{GroupSelector, Reply};
use hearth_cib::{ClearSubject, ClusterState, Entry, RequestKind, RequestLabel};
use hearth_scheduler::LiveView;
use hearth_types::shell::quote;
use hearth_types::{GroupId, GroupSpec, NodeName};
use std::collections::BTreeSet;
use std::time::Duration;

/// The time within which a decided entry reaches every node.
pub(crate) const PROPAGATION_TIME: Duration = Duration::from_millis(500);

/// The groups to move, and their destination.
pub(crate) struct MoveSpec {
    pub groups: Vec<GroupId>,
    /// The destination, if the operator has named one.
    pub to: Option<NodeName>,
    /// The node that the groups must leave.
    pub away_from: Option<NodeName>,
}

/// Returns the groups that `selector` matches, among those that are assigned to this node (`running_locally`) or those
/// that are not.
pub(crate) fn select_groups(
    cluster: &Cluster,
    state: &ClusterState,
    selector: &GroupSelector,
    running_locally: bool,
) -> Result<Vec<GroupId>, Reply> {
    let named = match selector {
        GroupSelector::Groups(names) => names
            .iter()
            .map(|name| Ok(resolve_name(cluster, state, name)?.group().id.clone()))
            .collect::<Result<Vec<GroupId>, Reply>>()?,
        _ => Vec::new(),
    };

    let mut groups = Vec::new();
    for group in &state.model.groups {
        // As in Heartbeat, "local" and "foreign" are relative to the node that gives the group up.
        let owner = state.assignments.get(&group.id).map(|assignment| &assignment.node);
        let on_preferred_node = owner.is_some() && group.preferred_nodes.first() == owner;
        let is_selected = match selector {
            GroupSelector::Groups(_) => named.contains(&group.id),
            _ if group.is_instance() => false,
            GroupSelector::All => true,
            GroupSelector::Local => on_preferred_node,
            GroupSelector::Foreign => !on_preferred_node,
        };

        if is_selected && group.is_instance() {
            let text = format!(
                "{} is the clone instance of {}, so it cannot run on another node",
                group.id, group.preferred_nodes[0]
            );
            let help = "`hearth maintenance on` suspends its management; `hearth configure role` stops all instances";
            return Err(refused(text, Some(help), false));
        }
        if is_selected && (owner == Some(cluster.local())) == running_locally {
            groups.push(group.id.clone());
        }
    }
    Ok(groups)
}

/// Returns the refusal of a takeover if this node is a witness.
pub(crate) fn refused_as_witness(cluster: &Cluster) -> Option<Reply> {
    let model = &cluster.cluster_state().filter(|state| state.model.is_witness(cluster.local()))?.model;
    let candidates = cluster.config().cluster.nodes.iter().filter(|node| !model.is_witness(node));
    let candidates = candidates.map(NodeName::as_str).collect::<Vec<_>>().join(", ");
    let help = format!("run `hearth move --to NODE` with one of: {candidates}");
    Some(refused(format!("{} is a witness and cannot run resources", *cluster.local()), Some(&help), false))
}

/// Resolves a name, which may be abbreviated, to the subject that events use for it.
pub(crate) fn event_subject(cluster: &Cluster, fx: &Effects, name: String) -> String {
    let is_exact = fx.events.latest_event_of(&name).is_some()
        || cluster.config().cluster.nodes.iter().any(|node| node.as_str() == name);
    let found =
        cluster.cluster_state().filter(|_| !is_exact).and_then(|state| resolve_name(cluster, state, &name).ok());
    match found {
        Some(NameTarget::Group(group)) => group.id.to_string(),
        Some(NameTarget::Resource(_, resource)) => resource.id.to_string(),
        Some(NameTarget::Clone(_)) | None => name,
    }
}

/// Returns the node of that name, or a refusal that lists the nodes.
fn resolve_node_name(state: &ClusterState, name: &str) -> Result<NodeName, Reply> {
    let node = NodeName::new(name);
    if state.node_order.contains(&node) {
        return Ok(node);
    }

    let nodes: Vec<&str> = state.node_order.iter().map(NodeName::as_str).collect();
    Err(refused(format!("unknown node {node}; the nodes are: {}", nodes.join(", ")), None, false))
}

/// Returns the cluster state if it can be changed now, or a refusal with the reason and a remedy.
pub(crate) fn writable_state<'a>(
    cluster: &'a Cluster,
    lease: &Lease,
    epoch: &EpochState,
) -> Result<&'a ClusterState, Reply> {
    if let Some(refusal) = cluster.disk_refusal() {
        return Err(refusal);
    }

    let Some(state) = cluster.cluster_state() else {
        let cause = epoch.wait_reason().unwrap_or("this node has not joined yet");
        let help = "wait until `hearth status` shows this node online";
        return Err(refused(format!("this node is not ready: {cause}"), Some(help), true));
    };

    if cluster.shutdown().is_some() {
        return Err(refused("this node is shutting down".to_owned(), None, false));
    }

    if let Some(read_only_node) = lease.blocking_read_only_node(cluster) {
        let help = format!(
            "free or repair the disk of {read_only_node}; hearthd there then restarts itself; running services are not affected"
        );
        let reason = format!("nothing can be changed now: {read_only_node} cannot write its state");
        return Err(refused(reason, Some(&help), true));
    }

    if !cluster.has_quorum() || !lease.confirmed() {
        let is_minority = cluster.is_majority_mode() && !cluster.is_majority(cluster.count_voters(true, |_| true));
        let cause = epoch.wait_reason().unwrap_or(match is_minority {
            true => "this node is not in contact with a majority of the nodes",
            false => "the nodes are electing a coordinator (DC)",
        });
        let help = "`hearth status` shows what is running, and what to do if this lasts";
        return Err(refused(format!("nothing can be changed now: {cause}"), Some(help), true));
    }
    Ok(state)
}

/// The reason why a group would not move.
struct MoveRefusal {
    reason: String,
    help: MoveRemedy,
}

/// The change that would let the group move.
enum MoveRemedy {
    /// The nodes that cannot run the group, and would have to become eligible.
    IneligibleNodes(BTreeSet<NodeName>),
    /// The group whose earlier move prevents this one.
    ClearMove(GroupId),
}

impl MoveRefusal {
    fn to_reply(&self, cluster: &Cluster) -> Reply {
        let help = match &self.help {
            MoveRemedy::IneligibleNodes(nodes) => move_remedy(cluster, nodes),
            MoveRemedy::ClearMove(group) => {
                format!("`hearth clear {word}` ends that move; or move {group} itself", word = quote(group))
            }
        };
        refused(self.reason.clone(), Some(&help), false)
    }
}

/// Simulates a move. Returns the stopped groups that would not move; they do not prevent the other groups from moving.
///
/// # Errors
/// Fails if a running group would not move, or if no group would move. The operator then learns the reason before
/// anything is changed.
fn check_move(
    dc: &Dc,
    cluster: &Cluster,
    entry: &Entry,
    groups: &[GroupId],
    goal: &CommandGoal,
) -> Result<BTreeSet<GroupId>, MoveRefusal> {
    let Some(mut next) = cluster.cluster_state().cloned() else { return Ok(BTreeSet::new()) };
    if let Err(rejection) = next.apply(next.applied.next(), entry) {
        return Err(MoveRefusal {
            reason: rejection.without_rule_id(),
            help: MoveRemedy::IneligibleNodes(BTreeSet::new()),
        });
    }

    let mut alive = dc.live_view(cluster);
    alive.blocked_ports = cluster.blocked_ports();
    if let CommandGoal::To(node) = goal {
        alive.quarantined.remove(node);
    }

    if let Some((first, (other, requester))) = groups.first().zip(conflicting_move(&next, &alive, groups)) {
        let reason = format!("{first} would not move: resources.crm ties it to {other}, which was moved ({requester})");
        return Err(MoveRefusal { reason, help: MoveRemedy::ClearMove(other) });
    }

    // Groups that are colocated with these, or depend on them, may have to stop first.
    if !alive.model.rules.is_empty() && !hearth_scheduler::plan(&next, &alive).actions.is_empty() {
        return Ok(BTreeSet::new());
    }

    let actions = hearth_scheduler::plan_for(&next, &alive, groups);
    let moves: BTreeSet<&GroupId> = actions.iter().filter_map(|action| moved_group(&action.entry)).collect();
    let is_at_goal = |group: &GroupId| {
        let assignment = next.assignments.get(group);
        assignment.is_some_and(|assignment| goal.is_met_by(&assignment.node, next.model.group(group)))
            // A group that is already moving will be placed when it has stopped.
            || next.is_in_transit(group)
    };
    let unmoved: Vec<&GroupId> = groups.iter().filter(|group| !moves.contains(*group) && !is_at_goal(group)).collect();

    let is_running = |group: &GroupId| {
        let resources = next.model.group(group).map(|group| &group.resources);
        resources.into_iter().flatten().any(|resource| next.nodes_awaiting_stop(&resource.id).next().is_some())
    };
    let running = unmoved.iter().find(|group| is_running(group)).copied();
    let Some(stuck) = running.or_else(|| unmoved.first().copied().filter(|_| unmoved.len() == groups.len())) else {
        return Ok(unmoved.into_iter().cloned().collect());
    };

    let plan = hearth_scheduler::plan(&next, &alive);
    let Some(placement) = plan.placements.iter().find(|placement| placement.group == *stuck) else {
        return Ok(BTreeSet::new());
    };

    let reasons: Vec<String> =
        placement.alternatives.iter().map(|other| format!("{}: {}", other.node, other.rejection_reason)).collect();
    let reasons = if reasons.is_empty() { placement.reason.clone() } else { reasons.join("; ") };
    let ineligible = placement.alternatives.iter().filter(|other| !other.could_run).map(|other| other.node.clone());
    let label = cluster.config().group_label(stuck);
    Err(MoveRefusal {
        reason: format!("{label} would not move ({reasons})"),
        help: MoveRemedy::IneligibleNodes(ineligible.collect()),
    })
}

/// Returns a group that an operator moved earlier and that this move would displace from its node, with the author of
/// that earlier move. The groups in `groups` are not considered.
fn conflicting_move(state: &ClusterState, alive: &LiveView, groups: &[GroupId]) -> Option<(GroupId, String)> {
    let is_in_effect = |(group, request): &(&GroupId, &hearth_cib::RequestedPlacement)| {
        let is_met = state.assignments.get(*group).is_some_and(|assignment| request.allows_node(&assignment.node));
        is_met && request.kind() == hearth_cib::PlacementKind::Move && !groups.contains(group)
    };
    let others: Vec<_> = state.placements.iter().filter(is_in_effect).collect();
    if alive.model.rules.is_empty() || others.is_empty() {
        return None;
    }

    let destinations = hearth_scheduler::destinations(state, alive, |_, _| false);
    let (group, request) = others.into_iter().find(|(group, request)| {
        let node = state.model.group_position(group).and_then(|index| destinations[index].node.as_ref());
        node.is_some_and(|node| !request.allows_node(node))
    })?;
    Some((group.clone(), request.by.clone()))
}

/// Returns the group whose assignment `entry` changes.
fn moved_group(entry: &Entry) -> Option<&GroupId> {
    match entry {
        Entry::Unassign { group, .. } | Entry::Assign { group, .. } | Entry::Migrate { group, .. } => Some(group),
        _ => None,
    }
}

/// Builds the request that moves groups. `requester` is stored in the cluster state.
pub(crate) fn move_request(
    requests: &mut Requests,
    cluster: &Cluster,
    dc: &Dc,
    moves: MoveSpec,
    label: RequestLabel<'_>,
    wait: bool,
) -> Result<CommandProposal, Reply> {
    let MoveSpec { mut groups, to, away_from } = moves;
    if groups.is_empty() {
        let text = match away_from {
            Some(from) => format!("Nothing to do: {from} is not running any requested group that can move."),
            None => "Nothing to do: no other node is running any of the requested groups.".to_owned(),
        };
        return Err(Reply::Done { text, took_ms: 0, notes: Vec::new() });
    }
    refused_by_maintenance(cluster, &groups).map_or(Ok(()), Err)?;
    broken_scripts::require_working_scripts(cluster, &groups)?;

    let request = requests.next_request(cluster);
    let goal = match (&to, &away_from) {
        (Some(to), _) => CommandGoal::To(to.clone()),
        (None, Some(from)) => CommandGoal::AwayFrom(from.clone()),
        (None, None) => CommandGoal::Applied,
    };

    let mut entry = Entry::Move { request: request.clone(), groups: groups.clone(), to, away_from, by: label.encode() };
    match check_move(dc, cluster, &entry, &groups, &goal) {
        Ok(idle) => exclude_groups(&idle, &mut groups, &mut entry),
        Err(refusal) => return Err(refusal.to_reply(cluster)),
    }
    // Monitoring scripts call `hb_standby` and `hb_takeover` after a failure, when any node is worth trying.
    if label.kind == RequestKind::Move {
        readiness::check_destinations(dc, cluster, &entry, &groups)?;
    }
    Ok(CommandProposal { groups, wait, ..CommandProposal::new(request, entry, goal) }.with_event(
        "record",
        label.kind,
        label.requester,
    ))
}

/// Builds the request that returns every group to its preferred node.
pub(crate) fn failback_request(
    requests: &mut Requests,
    cluster: &Cluster,
    dc: &Dc,
    state: &ClusterState,
    wait: bool,
    requester: &str,
) -> Result<CommandProposal, Reply> {
    let is_away = |group: &&GroupSpec| {
        let node = state.assignments.get(&group.id).map(|assignment| &assignment.node);
        // A group of `resources.crm` has no preferred node. It runs where its scores are best.
        node.is_some() && !group.preferred_nodes.is_empty() && node != group.preferred_nodes.first()
    };
    let mut groups: Vec<GroupId> = state.model.groups.iter().filter(is_away).map(|group| group.id.clone()).collect();

    // An adopted group of resources.crm has no preferred node: without its pin, its scores decide.
    let was_moved = |group: &GroupSpec| !group.preferred_nodes.is_empty() && state.placements.contains_key(&group.id);
    let is_unpinned =
        |group: &&GroupSpec| (is_pinned_by_adoption(state, &group.id) || was_moved(group)) && !is_away(group);
    let unpinned: Vec<GroupId> = state.model.groups.iter().filter(is_unpinned).map(|group| group.id.clone()).collect();

    let label = RequestLabel { kind: RequestKind::Failback, requester };
    if groups.is_empty() && !unpinned.is_empty() {
        let request = requests.next_request(cluster);
        let text = match unpinned.iter().any(|group| is_pinned_by_adoption(state, group)) {
            true => "The adopted groups are no longer pinned, and may move now.",
            false => "Earlier moves have ended. No group is running away from its preferred node.",
        };
        let entry = Entry::Failback { request: request.clone(), groups: unpinned, by: label.encode() };
        let goal = CommandGoal::Message(text.to_owned());
        return Ok(CommandProposal::new(request, entry, goal).with_event("record", label.kind, label.requester));
    }

    if groups.is_empty() {
        let text = "Nothing to do: no group is away from its preferred node.".to_owned();
        return Err(Reply::Done { text, took_ms: 0, notes: Vec::new() });
    }
    refused_by_maintenance(cluster, &groups).map_or(Ok(()), Err)?;
    broken_scripts::require_working_scripts(cluster, &groups)?;

    let request = requests.next_request(cluster);
    let mut entry = Entry::Failback { request: request.clone(), groups: groups.clone(), by: label.encode() };
    match check_move(dc, cluster, &entry, &groups, &CommandGoal::Preferred) {
        Ok(idle) => exclude_groups(&idle, &mut groups, &mut entry),
        Err(refusal) => return Err(refusal.to_reply(cluster)),
    }
    readiness::check_destinations(dc, cluster, &entry, &groups)?;
    if let Entry::Failback { groups: named, .. } = &mut entry {
        named.extend(unpinned);
    }
    Ok(CommandProposal { groups, wait, ..CommandProposal::new(request, entry, CommandGoal::Preferred) }.with_event(
        "record",
        label.kind,
        label.requester,
    ))
}

/// Builds the request that clears the failures of one resource or group, or all failures.
pub(crate) fn clear_request(
    requests: &mut Requests,
    cluster: &Cluster,
    state: &ClusterState,
    subject: Option<&str>,
) -> Result<CommandProposal, Reply> {
    let named = subject.map(|name| resolve_name(cluster, state, name)).transpose()?;

    let as_subject = |part: &NameTarget<'_>| match part {
        NameTarget::Resource(_, resource) => ClearSubject::Resource(resource.id.clone()),
        _ => ClearSubject::Group(part.group().id.clone()),
    };
    let subjects =
        named.as_ref().map_or(vec![ClearSubject::All], |named| named.parts().iter().map(as_subject).collect());
    let is_selected =
        |group: &GroupId| named.as_ref().is_none_or(|named| named.parts().iter().any(|part| part.group().id == *group));

    // Only groups that are placed by scores may move when their manual move is cancelled. The others stay.
    let is_constrained =
        |group: &GroupId| state.model.group(group).is_some_and(|spec| cluster.rules().has_unit(spec.configured_name()));
    let cancelled: Vec<&str> =
        state.placements.keys().filter(|id| is_selected(id) && is_constrained(id)).map(GroupId::as_str).collect();
    let goal = match cancelled[..] {
        [] => CommandGoal::Applied,
        _ => CommandGoal::Message(format!(
            "Failures are cleared. Manual moves of {} are cancelled, so resources.crm decides the placement again.",
            cancelled.join(", ")
        )),
    };

    let mut clear = |subject| (requests.next_request(cluster), subject);
    let numbered: Vec<_> = subjects.into_iter().map(&mut clear).collect();
    let request = numbered[0].0.clone();
    let mut entries: Vec<Entry> =
        numbered.into_iter().map(|(request, subject)| Entry::Clear { request, subject }).collect();
    let entry = if entries.len() == 1 { entries.remove(0) } else { Entry::Batch(entries) };
    Ok(CommandProposal::new(request, entry, goal))
}

/// Removes the `idle` groups from a move or failback.
fn exclude_groups(idle: &BTreeSet<GroupId>, groups: &mut Vec<GroupId>, entry: &mut Entry) {
    groups.retain(|group| !idle.contains(group));
    if let Entry::Move { groups: named, .. } | Entry::Failback { groups: named, .. } = entry {
        named.clone_from(groups);
    }
}
