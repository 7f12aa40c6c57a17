//! `hearth maintenance`: suspends monitoring and recovery while operators work on a group, a node or the cluster
//! (R-TAKE-10).

use crate::cluster::Cluster;
use crate::effects::refused;
use crate::requests::names::resolve_group;
use crate::requests::{CommandGoal, CommandProposal, Requests};
use hearth_api::{MaintenanceView, Reply};
use hearth_cib::{ClusterState, Entry, MaintenanceRequest, MaintenanceSubject};
use hearth_types::NodeFact;
use hearth_types::shell::quote;
use hearth_types::{GroupId, GroupSpec, NodeName, ResourceId};
use std::collections::BTreeSet;

/// A command to begin or end maintenance.
pub(crate) struct MaintenanceCommand {
    pub begins: bool,
    /// The name of a group or node, or `None` for the whole cluster.
    pub name: Option<String>,
    pub since: String,
    pub since_ms: u64,
}

/// Returns the command that ends the maintenance of `subject`.
fn end_maintenance_command(cluster: &Cluster, subject: &MaintenanceSubject) -> String {
    match subject {
        MaintenanceSubject::All => "`hearth maintenance off`".to_owned(),
        named => format!("`hearth maintenance off {}`", quote(cluster.maintenance_label(named))),
    }
}

fn active_maintenance(state: &ClusterState) -> impl Iterator<Item = (MaintenanceSubject, &MaintenanceRequest)> {
    let maintenance = &state.maintenance;
    let all = maintenance.whole_cluster.iter().map(|window| (MaintenanceSubject::All, window));
    let nodes = maintenance.nodes.iter().map(|(node, window)| (MaintenanceSubject::Node(node.clone()), window));
    all.chain(nodes)
        .chain(maintenance.groups.iter().map(|(group, window)| (MaintenanceSubject::Group(group.clone()), window)))
}

fn maintenance_for<'a>(state: &'a ClusterState, subject: &MaintenanceSubject) -> Option<&'a MaintenanceRequest> {
    active_maintenance(state).find(|(candidate, _)| candidate == subject).map(|(_, window)| window)
}

/// Returns the maintenance that covers `group`. Maintenance of the whole cluster takes precedence, followed by that of
/// the group, and then that of the group's node.
fn covering_maintenance<'a>(
    state: &'a ClusterState,
    group: &GroupId,
) -> Option<(MaintenanceSubject, &'a MaintenanceRequest)> {
    state.maintenance_of(group)?;
    let of_node = state.assignments.get(group).map(|assignment| MaintenanceSubject::Node(assignment.node.clone()));
    let named = [MaintenanceSubject::All, MaintenanceSubject::Group(group.clone())].into_iter().chain(of_node);
    named.into_iter().find_map(|subject| maintenance_for(state, &subject).map(|window| (subject, window)))
}

/// Returns the maintenance of the cluster, or of a group's node, that also covers `subject`.
fn wider_maintenance(state: &ClusterState, subject: &MaintenanceSubject) -> Option<MaintenanceSubject> {
    let of_node = match subject {
        MaintenanceSubject::All => return None,
        MaintenanceSubject::Node(_) => None,
        MaintenanceSubject::Group(id) => {
            state.assignments.get(id).map(|now| MaintenanceSubject::Node(now.node.clone()))
        }
    };
    [MaintenanceSubject::All].into_iter().chain(of_node).find(|wider| maintenance_for(state, wider).is_some())
}

/// Formats the start and the requester as ` since Wed ... (root)`, as far as they are known.
fn describe_since(window: &MaintenanceRequest) -> String {
    let since = if window.since.is_empty() { String::new() } else { format!(" since {}", window.since) };
    format!("{since} ({})", window.by)
}

/// Returns the sentence about maintenance that follows the explanation of a group's placement, or an empty string if
/// the group is managed.
pub(crate) fn maintenance_explanation(cluster: &Cluster, state: &ClusterState, group: &GroupSpec) -> String {
    let from_config = || {
        cluster
            .unmanaged_reason(state, group)
            .map(|unmanaged| format!(" {}", unmanaged.status_sentence()))
            .unwrap_or_default()
    };
    covering_maintenance(state, &group.id).map_or_else(from_config, |(subject, window)| {
        let (since, end_hint) = (describe_since(window), end_maintenance_command(cluster, &subject));
        format!(" It is in maintenance{since}: neither monitored nor recovered; {end_hint} ends it.")
            + &describe_added_members(state, std::slice::from_ref(group))
    })
}

/// Returns a sentence, with a leading space, about the members that were added to `groups` in maintenance.
fn describe_added_members(state: &ClusterState, groups: &[GroupSpec]) -> String {
    let members =
        groups.iter().flat_map(|group| state.overrides.enabled_members(group).iter().map(|it| (&group.id, &it.id)));
    let added = members.filter(|(group, member)| state.is_added_in_maintenance(group, member));
    match added.map(|(_, member)| member.as_str()).collect::<Vec<_>>()[..] {
        [] => String::new(),
        [member] => format!(" {member} will start when the maintenance ends."),
        [member, ref others @ ..] => {
            format!(" {member} and {} more will start when the maintenance ends.", others.len())
        }
    }
}

fn resolve_subject(cluster: &Cluster, state: &ClusterState, name: Option<&str>) -> Result<MaintenanceSubject, Reply> {
    let Some(name) = name else { return Ok(MaintenanceSubject::All) };
    let node = NodeName::new(name);
    if state.nodes.contains_key(&node) {
        return Ok(MaintenanceSubject::Node(node));
    }
    resolve_group(cluster, state, name).map(|group| MaintenanceSubject::Group(group.id.clone()))
}

/// Returns true if this node of a pair could make decisions again by fencing its peer, but maintenance defers the
/// fence.
fn fence_is_deferred(cluster: &Cluster) -> bool {
    !cluster.is_majority_mode() && cluster.config().cluster.fencing.is_configured() && cluster.is_all_in_maintenance()
}

/// Returns true if any group is not being monitored, so that its reported state may be outdated.
pub(crate) fn has_unmonitored_group(cluster: &Cluster) -> bool {
    let in_maintenance =
        |state: &ClusterState| state.model.groups.iter().any(|group| state.maintenance_of(&group.id).is_some());
    cluster.cluster_state().is_some_and(in_maintenance)
        || cluster.first_unmanaged_reason().is_some_and(|unmanaged| !unmanaged.is_monitored)
}

/// Returns a refusal, with a remedy, if one of `groups` is in maintenance or unmanaged.
pub(crate) fn refused_by_maintenance(cluster: &Cluster, groups: &[GroupId]) -> Option<Reply> {
    let state = cluster.cluster_state()?;
    if let Some(unmanaged) = groups.iter().find_map(|group| cluster.unmanaged_reason(state, state.model.group(group)?))
    {
        return Some(refused(unmanaged.cause, Some(&format!("first {}", unmanaged.remedy)), false));
    }
    let (group, subject) = groups.iter().find_map(|group| Some((group, covering_maintenance(state, group)?.0)))?;
    let reason = format!("{} is in maintenance", cluster.config().group_label(group));
    Some(refused(reason, Some(&format!("first run {}", end_maintenance_command(cluster, &subject))), false))
}

/// Returns the remedy for a group that would not move to any of `others`: to end the standby or maintenance of one of
/// them, if that applies.
pub(crate) fn move_remedy(cluster: &Cluster, others: &BTreeSet<NodeName>) -> String {
    let mut standby = cluster.cluster_state().into_iter().flat_map(|state| state.overrides.standby.keys());
    if let Some(node) = standby.find(|node| others.contains(*node)) {
        return format!("first run `hearth node online {node}`");
    }

    let is_settling = |node: &NodeName| {
        cluster.cluster_state().is_some_and(|state| state.fact(node, NodeFact::LinkSettling).is_some())
    };
    if others.iter().any(is_settling) {
        return "wait until the link has been stable, which takes at most 5 minutes".to_owned();
    }

    let mut maintenance = cluster.cluster_state().into_iter().flat_map(|state| state.maintenance.nodes.keys());
    match maintenance
        .find(|node| others.contains(*node) && (**node == *cluster.local() || cluster.members().is_alive(node)))
    {
        Some(node) => {
            format!("first run {}", end_maintenance_command(cluster, &MaintenanceSubject::Node(node.clone())))
        }
        None => "see `hearth why GROUP`; after a failure, fix the cause, then run `hearth clear`".to_owned(),
    }
}

/// Returns warnings for an operator who stops this node, about stopped groups that no other node will start.
pub(crate) fn shutdown_warnings(cluster: &Cluster) -> Vec<String> {
    let Some(state) = cluster.cluster_state() else { return Vec::new() };
    let list = |matches: &dyn Fn(&GroupSpec) -> bool| {
        let down =
            state.model.groups.iter().filter(|group| !state.assignments.contains_key(&group.id) && matches(group));
        let labels: Vec<&str> = down.map(|group| cluster.config().group_label(&group.id)).collect();
        Some(labels.join(", ")).filter(|list| !list.is_empty())
    };

    let in_maintenance = list(&|group| state.maintenance_of(&group.id).is_some());
    let in_maintenance = in_maintenance.map(|list| {
        format!(
            "in maintenance, so no other node starts it: {list}; `hearth maintenance off` on another node ends that"
        )
    });

    let failing = &cluster.failure_policy();
    let awaits_operator = |id: &ResourceId| state.blocking_failure(failing, id, cluster.local()).is_some();
    let has_failed = |group: &GroupSpec| group.resources.iter().any(|member| awaits_operator(&member.id));
    let failed = list(&|group| !failing.is_empty() && state.maintenance_of(&group.id).is_none() && has_failed(group));
    let failed = failed.map(|list| {
        format!("failed here before, so no other node starts it: {list}; `hearth clear` on another node ends that")
    });

    let unmanaged = list(&|group| cluster.unmanaged_reason(state, group).is_some() && !group.is_instance());
    let unmanaged = unmanaged.map(|list| format!("unmanaged, so no other node will start it: {list}"));
    in_maintenance.into_iter().chain(failed).chain(unmanaged).collect()
}

/// Returns the active maintenance for the status.
pub(crate) fn maintenance_views(cluster: &Cluster) -> Vec<MaintenanceView> {
    let view = |(subject, window): (MaintenanceSubject, &MaintenanceRequest)| MaintenanceView {
        scope: if subject == MaintenanceSubject::All { "all".to_owned() } else { subject.to_string() },
        by: window.by.clone(),
        since_ms: window.since_ms,
    };
    cluster.cluster_state().into_iter().flat_map(active_maintenance).map(view).collect()
}

/// Returns the sentence about maintenance for the first line of the status. Without it, nothing would explain why a
/// stopped service is not being restarted.
pub(crate) fn maintenance_notice(cluster: &Cluster) -> Option<String> {
    let state = cluster.cluster_state()?;
    let Some((subject, window)) = active_maintenance(state).next() else {
        return cluster.first_unmanaged_reason().map(|unmanaged| unmanaged.status_sentence());
    };

    let more = active_maintenance(state).count() - 1;
    let label = cluster.maintenance_label(&subject);
    let headline = match (&subject, more) {
        (MaintenanceSubject::All, _) => "The cluster is in maintenance".to_owned(),
        (_, 0) => format!("{label} is in maintenance"),
        (_, more) => format!("{label} and {more} more are in maintenance"),
    };
    let (since, command) = (
        describe_since(window),
        end_maintenance_command(cluster, if more > 0 { &MaintenanceSubject::All } else { &subject }),
    );
    let added = describe_added_members(state, &state.model.groups);
    Some(format!("{headline}{since}, without monitoring or recovery. Run {command} to end it.{added}"))
}

/// Validates a command. Returns its subject and the message for its completion, or an immediate reply such as "nothing
/// to do".
fn validate_command(
    cluster: &Cluster,
    writable: Result<&ClusterState, Reply>,
    command: &MaintenanceCommand,
) -> Result<(MaintenanceSubject, String), Reply> {
    // A pair that has lost a node decides nothing until that node is fenced, and the fence waits for the maintenance to
    // end.
    let state = match writable {
        Err(_) if !command.begins && fence_is_deferred(cluster) => cluster.cluster_state(),
        other => Some(other?),
    };
    let Some(state) = state else { return Err(refused("this node is not ready".to_owned(), None, false)) };

    let subject = resolve_subject(cluster, state, command.name.as_deref())?;
    let nothing_to_do = |text: String| Err(Reply::Done { text, took_ms: 0, notes: Vec::new() });
    let existing = maintenance_for(state, &subject);
    let label = cluster.maintenance_label(&subject).to_owned();

    if command.begins {
        if let Some(existing) = existing {
            return nothing_to_do(format!("Nothing to do: {label} has been in maintenance since {}.", existing.since));
        }
        let text = format!(
            "Maintenance mode is on for {label}: monitoring, recovery and moves are suspended. Run {} to end it.",
            end_maintenance_command(cluster, &subject)
        );
        return Ok((subject, text));
    }

    let has_own = existing.is_some() || (subject == MaintenanceSubject::All && !state.maintenance.is_empty());
    match (has_own, wider_maintenance(state, &subject)) {
        (true, None) => return Ok((subject, format!("Maintenance mode is off for {label}."))),
        (true, Some(wider)) => {
            let wider = cluster.maintenance_label(&wider);
            let text = format!("The maintenance of {label} has ended, but {wider} is still in maintenance.");
            return Ok((subject, text));
        }
        (false, Some(wider)) => {
            let (remedy, wider) = (end_maintenance_command(cluster, &wider), cluster.maintenance_label(&wider));
            let reason = format!("{label} cannot leave maintenance separately while {wider} is in maintenance");
            return Err(refused(reason, Some(&format!("{remedy} ends that")), false));
        }
        (false, None) => {}
    }

    let is_selected = |group: &&GroupSpec| match &subject {
        MaintenanceSubject::All => true,
        MaintenanceSubject::Node(node) => {
            state.assignments.get(&group.id).is_some_and(|assignment| assignment.node == *node)
        }
        MaintenanceSubject::Group(id) => group.id == *id,
    };
    if let Some(unmanaged) =
        state.model.groups.iter().filter(is_selected).find_map(|group| cluster.unmanaged_reason(state, group))
    {
        return Err(refused(
            format!("{}; this command cannot end that", unmanaged.cause),
            Some(&unmanaged.remedy),
            false,
        ));
    }
    nothing_to_do(match subject {
        MaintenanceSubject::All => "Nothing to do: nothing is in maintenance.".to_owned(),
        _ => format!("Nothing to do: {label} is not in maintenance."),
    })
}

/// Builds the request that begins or ends maintenance.
pub(crate) fn maintenance_request(
    requests: &mut Requests,
    cluster: &Cluster,
    writable: Result<&ClusterState, Reply>,
    command: MaintenanceCommand,
    requester: &str,
) -> Result<CommandProposal, Reply> {
    let (subject, text) = validate_command(cluster, writable, &command)?;
    let mode = if command.begins { "on" } else { "off" };
    let description = format!("maintenance {mode} for {}", cluster.maintenance_label(&subject));

    let request = requests.next_request(cluster);
    let window = MaintenanceRequest { by: requester.to_owned(), since: command.since, since_ms: command.since_ms };
    let entry = Entry::Maintain { request: request.clone(), subject, is_enabled: command.begins, author: window };
    Ok(CommandProposal::new(request, entry, CommandGoal::Message(text)).with_event("record", description, requester))
}
