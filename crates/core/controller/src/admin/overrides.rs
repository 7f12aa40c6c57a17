//! `hearth node drain` and `online`, and `hearth resource stop`, `start` and `restart`.

use crate::admin::broken_scripts::require_working_scripts;
use crate::admin::maintenance::refused_by_maintenance;
use crate::cluster::Cluster;
use crate::dc::Dc;
use crate::effects::refused;
use crate::requests::names::{NameTarget, resolve_name};
use crate::requests::overrides::is_resource_changing;
use crate::requests::{CommandGoal, CommandProposal, Requests};
use crate::resources::addressing::AnycastStatus;
use hearth_api::{Reply, ResourceAction};
use hearth_cib::{ClusterState, DrainGuard, Entry, Override};
use hearth_types::NodeFact;
use hearth_types::shell::quote;
use hearth_types::{GroupId, GroupSpec, NodeName, ResourceId, ResourceSpec};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// A validated command.
pub(crate) struct OverrideCommand {
    change: Override,
    /// The groups that should be running when the command is complete.
    groups: Vec<GroupId>,
    /// True if the command is undone when one of those groups fails to start.
    may_undo: bool,
}

/// A list of resources, each with the group that contains it.
type GroupMembers<'a> = Vec<(&'a GroupSpec, &'a ResourceSpec)>;

fn nothing_to_do<T>(reason: &str) -> Result<T, Reply> {
    Err(Reply::Done { text: format!("Nothing to do: {reason}."), took_ms: 0, notes: Vec::new() })
}

/// Validates `hearth node drain` or `online`.
pub(crate) fn standby_command(
    (dc, cluster): (&Dc, &Cluster),
    state: &ClusterState,
    name: Option<&str>,
    on: bool,
    force: bool,
) -> Result<OverrideCommand, Reply> {
    let node = name.map_or_else(|| Ok(cluster.local().clone()), |name| super::resolve_node_name(state, name))?;
    // An earlier drain may yet be undone, so a repeated command waits for the result too.
    let is_draining = || {
        let mut guarded = guarded_groups(cluster, state, &node);
        on && (state.resources_active_on(&node).next().is_some() || guarded.any(|group| !state.is_running(group)))
    };
    if state.overrides.standby.contains_key(&node) == on && !is_draining() {
        return nothing_to_do(&format!("{node} is {} drained", if on { "already" } else { "not" }));
    }
    if !on {
        return Ok(OverrideCommand { change: Override::Online(node), groups: Vec::new(), may_undo: false });
    }

    let assigned: Vec<GroupId> = state
        .assignments
        .iter()
        .filter(|(_, assignment)| assignment.node == node)
        .map(|(group, _)| group.clone())
        .collect();
    refused_by_maintenance(cluster, &assigned).map_or(Ok(()), Err)?;
    if !force {
        require_working_scripts(cluster, &assigned)?;
    }

    let is_available = |other: &NodeName| {
        let is_online = state.is_admitted(other) && (*other == *cluster.local() || cluster.is_reachable(other));
        let is_busy = state.overrides.standby.contains_key(other) || state.maintenance.nodes.contains_key(other);
        *other != node && is_online && !is_busy && !state.model.is_witness(other)
    };
    if !force && !assigned.is_empty() && !state.node_order.iter().any(is_available) {
        let reason = format!("no other node is available, so the resources of {node} would stop");
        return Err(refused(reason, Some("bring another node online first, or add --force"), false));
    }
    if let Some(reason) = (!force).then(|| describe_stranded_group(dc, cluster, state, &node)).flatten() {
        return Err(refused(reason, Some("fix that first, or add --force"), false));
    }

    if let Some(ip) = last_anycast_instance(cluster, state, &node).filter(|_| !force) {
        let reason = format!("{node} is the last node that serves the anycast address {ip}");
        return Err(refused(reason, Some("bring another node into service first, or add --force"), false));
    }

    let can_run_elsewhere = |group: &&GroupSpec| !group.is_instance() || !assigned.contains(&group.id);
    let groups =
        guarded_groups(cluster, state, &node).filter(can_run_elsewhere).map(|group| group.id.clone()).collect();
    Ok(OverrideCommand { change: Override::Standby(node), groups, may_undo: !force })
}

/// Returns the groups that a drain of `node` must not leave down. Those are the running groups, and those that a change, a move or
/// an earlier drain has interrupted, or that `node` is starting.
fn guarded_groups<'a>(
    cluster: &'a Cluster,
    state: &'a ClusterState,
    node: &'a NodeName,
) -> impl Iterator<Item = &'a GroupSpec> {
    state.model.groups.iter().filter(move |group| {
        let is_moving = state.placements.contains_key(&group.id) || state.overrides.standby.contains_key(node);
        let is_changing = |member: &ResourceSpec| {
            let mut nodes = state.active_nodes(&member.id).filter(|other| is_moving || *other == node);
            nodes.any(|other| is_resource_changing(cluster, state, &member.id, other))
        };
        state.is_running(group)
            || state.overrides.drains.get(node).is_some_and(|guard| guard.groups.contains(&group.id))
            || state.versions.verification.as_ref().is_some_and(|verification| verification.watches(state, group))
            || group.resources.iter().any(is_changing)
    })
}

/// Returns an anycast address that `node` is serving, and that no other node will keep serving.
fn last_anycast_instance(cluster: &Cluster, state: &ClusterState, node: &NodeName) -> Option<IpAddr> {
    let serves = |ip, node: &NodeName| {
        state.fact(node, NodeFact::Anycast(ip)).and_then(AnycastStatus::decode) == Some(AnycastStatus::Serving)
            && (node == cluster.local() || cluster.is_live_member(state, node))
            && !state.overrides.standby.contains_key(node)
    };
    cluster
        .config()
        .addressing
        .anycast_addresses()
        .find(|ip| state.node_order.iter().filter(|other| serves(*ip, other)).eq([node]))
}

/// Returns why a group that is running or starting on `node` would stop, because a fault keeps every other node from running it.
fn describe_stranded_group(dc: &Dc, cluster: &Cluster, state: &ClusterState, node: &NodeName) -> Option<String> {
    let stranded = hearth_forecast::groups_stranded_without(state, &dc.live_view(cluster), node);
    let guarded: BTreeSet<&GroupId> = guarded_groups(cluster, state, node).map(|group| &group.id).collect();
    let (group, risk) = stranded.into_iter().find(|(group, _)| guarded.contains(&group.id))?;
    Some(format!("{} would stop: {risk}", cluster.config().group_label(&group.id)))
}

/// Validates `hearth resource stop`, `start` or `restart`.
pub(crate) fn resource_command(
    cluster: &Cluster,
    state: &ClusterState,
    action: ResourceAction,
    name: &str,
) -> Result<OverrideCommand, Reply> {
    let members = resolve_members(cluster, state, name, action)?;
    let groups = Vec::from_iter(members.iter().map(|(group, _)| group.id.clone()).collect::<BTreeSet<_>>());
    refused_by_maintenance(cluster, &groups).map_or(Ok(()), Err)?;
    if action != ResourceAction::Start {
        require_working_scripts(cluster, &groups)?;
    }

    let names = |disabled: bool| -> Vec<String> {
        let mut seen = BTreeSet::new();
        let specs =
            members.iter().map(|(_, spec)| spec).filter(|spec| state.overrides.disabled_by(spec).is_some() == disabled);
        specs.map(|spec| spec.primitive()).filter(|name| seen.insert(*name)).map(str::to_owned).collect()
    };

    match action {
        ResourceAction::Stop if names(false).is_empty() => nothing_to_do(&format!("{name} is already disabled")),
        ResourceAction::Stop => {
            Ok(OverrideCommand { change: Override::Disable(names(false)), groups: Vec::new(), may_undo: false })
        }
        ResourceAction::Start => {
            check_startable(cluster, state, &members, name)?;
            if names(true).is_empty() {
                return nothing_to_do(&format!(
                    "{name} is not disabled; `hearth why {word}` explains its state",
                    word = quote(name)
                ));
            }
            let single = members.first().filter(|(_, spec)| !spec.is_cloned()).map(|(group, _)| group.id.clone());
            Ok(OverrideCommand {
                change: Override::Enable(names(true)),
                groups: single.into_iter().collect(),
                may_undo: false,
            })
        }
        ResourceAction::Restart => {
            let is_active = |spec: &&ResourceSpec| {
                state.active_nodes(&spec.id).any(|node| state.assignment_for(&spec.id, node).is_some())
            };
            let ids: Vec<_> =
                members.iter().map(|(_, spec)| *spec).filter(is_active).map(|spec| spec.id.clone()).collect();
            if ids.is_empty() {
                return Err(refused(
                    format!("{name} is not running"),
                    Some(&format!("`hearth why {word}` shows the reason", word = quote(name))),
                    false,
                ));
            }
            check_restartable(cluster, state, &ids)?;
            let is_awaited = |group: &&GroupSpec| {
                state.is_running(group) || group.resources.iter().any(|member| ids.contains(&member.id))
            };
            let groups = state.model.groups.iter().filter(is_awaited).map(|group| group.id.clone()).collect();
            Ok(OverrideCommand { change: Override::Restart(ids), groups, may_undo: false })
        }
    }
}

/// Refuses a restart that would stop resources, and then wait for an operator.
fn check_restartable(cluster: &Cluster, state: &ClusterState, ids: &[ResourceId]) -> Result<(), Reply> {
    let mut flags = ids.iter().flat_map(|id| state.active_nodes(id).map(move |node| (id, node)));
    let policy = &cluster.failure_policy();
    if let Some((id, node)) = flags.find(|(id, node)| state.blocking_failure(policy, id, node).is_some()) {
        let reason = format!("{id} has failed on {node}, and its `on_fail` response prevents a restart");
        return Err(refused(
            reason,
            Some(&format!("fix the cause, then run `hearth clear {word}`", word = quote(id))),
            false,
        ));
    }
    Ok(())
}

/// Refuses to enable resources that would stay stopped for a reason that another command removes.
fn check_startable(
    cluster: &Cluster,
    state: &ClusterState,
    members: &GroupMembers<'_>,
    name: &str,
) -> Result<(), Reply> {
    let Some((group, first)) = members.first() else { return Ok(()) };
    let unit = group.configured_name();
    if cluster.rules().is_disabled(unit) {
        let help = format!("run `hearth configure role {word} Started`", word = quote(unit));
        return Err(refused(format!("{name} is stopped by resources.crm"), Some(&help), false));
    }

    let mut earlier = group.resources.iter().take_while(|member| member.id != first.id);
    match earlier.find(|member| state.overrides.disabled_by(member).is_some()).map(ResourceSpec::primitive) {
        Some(other) => {
            let reason = format!("{name} needs {other}, which is disabled");
            Err(refused(reason, Some(&format!("first run `hearth resource start {word}`", word = quote(other))), false))
        }
        None => Ok(()),
    }
}

/// Returns the resources that `name` refers to. The name of a clone, or of its primitive, refers to all instances.
fn resolve_members<'a>(
    cluster: &Cluster,
    state: &'a ClusterState,
    name: &str,
    action: ResourceAction,
) -> Result<GroupMembers<'a>, Reply> {
    let named = resolve_name(cluster, state, name)?;
    let members_of = |part: &NameTarget<'a>| match *part {
        NameTarget::Resource(group, member) => vec![(group, member)],
        _ => part.group().resources.iter().map(|member| (part.group(), member)).collect(),
    };
    let members: GroupMembers<'a> = named.parts().iter().flat_map(members_of).collect();

    if matches!(named, NameTarget::Clone(_)) {
        return Ok(members.into_iter().filter(|(_, spec)| !spec.is_promoted_role()).collect());
    }
    match members.first().filter(|(_, spec)| spec.is_cloned() && action != ResourceAction::Restart) {
        Some((group, _)) => {
            let clone = group.configured_name();
            let help =
                format!("name the clone {clone} for all instances; to keep it off one node, add a location with -inf");
            Err(refused(format!("{} is only one part of a clone", group.id), Some(&help), false))
        }
        None => Ok(members),
    }
}

/// Turns a validated command into a request to the DC.
pub(crate) fn override_request(
    requests: &mut Requests,
    cluster: &Cluster,
    command: OverrideCommand,
    wait: bool,
    requester: &str,
) -> CommandProposal {
    let OverrideCommand { change, groups, may_undo } = command;
    let request = requests.next_request(cluster);
    let description = change.to_string();
    let is_guarded = matches!(change, Override::Standby(_)) && !groups.is_empty();
    let guard = is_guarded.then(|| DrainGuard { groups: groups.clone(), may_undo, undo_reason: None });
    let entry = Entry::Override { request: request.clone(), change: change.clone(), by: requester.to_owned(), guard };
    let goal = CommandGoal::Overridden { change, began: None, checked: None, undo_reason: None };
    CommandProposal { groups, wait, ..CommandProposal::new(request, entry, goal) }.with_event(
        "record",
        description,
        requester,
    )
}
