//! `hearth node standby` and `online`, and `hearth resource stop`, `start` and `restart`.

use crate::admin::maintenance::refused_by_maintenance;
use crate::admin::versions::require_wire_version;
use crate::cluster::Cluster;
use crate::dc::Dc;
use crate::effects::refused;
use crate::requests::names::{Named, find};
use crate::requests::{Goal, Requests, Wish};
use hearth_cib::{Entry, Override, Record, STATELESS_FROM};
use hearth_control::{Reply, ResourceAction};
use hearth_types::{GroupId, GroupSpec, NodeName, ResourceId, ResourceSpec};
use std::collections::BTreeSet;

/// A valid command.
pub(crate) struct Command {
    change: Override,
    /// The groups that should be running when the command is complete.
    groups: Vec<GroupId>,
}

/// Resources with their groups.
type Members<'a> = Vec<(&'a GroupSpec, &'a ResourceSpec)>;

fn nothing_to_do<T>(why: &str) -> Result<T, Reply> {
    Err(Reply::Done { text: format!("Nothing to do: {why}."), took_ms: 0, notes: Vec::new() })
}

/// Validates `hearth node standby` or `online`.
pub(crate) fn standby_command(
    (dc, cluster): (&Dc, &Cluster),
    record: &Record,
    name: Option<&str>,
    on: bool,
    force: bool,
) -> Result<Command, Reply> {
    let node = name.map_or_else(|| Ok(cluster.local().clone()), |name| super::known_node(record, name))?;
    if record.overrides.standby.contains_key(&node) == on {
        return nothing_to_do(&format!("{node} is {} in standby", if on { "already" } else { "not" }));
    }
    if !on {
        return Ok(Command { change: Override::Online(node), groups: Vec::new() });
    }
    let assigned: Vec<GroupId> =
        record.assignments.iter().filter(|(_, it)| it.node == node).map(|(group, _)| group.clone()).collect();
    refused_by_maintenance(cluster, &assigned).map_or(Ok(()), Err)?;
    let is_available = |other: &NodeName| {
        let is_online = record.is_admitted(other) && (*other == *cluster.local() || cluster.is_there(other));
        let is_busy = record.overrides.standby.contains_key(other) || record.maintenance.nodes.contains_key(other);
        *other != node && is_online && !is_busy && !record.model.is_witness(other)
    };
    if !force && !assigned.is_empty() && !record.node_order.iter().any(is_available) {
        let reason = format!("no other node is available, so the resources of {node} would stop");
        return Err(refused(reason, Some("bring another node online first, or add --force"), false));
    }
    if let Some(reason) = (!force).then(|| stranded_group(dc, cluster, record, &node)).flatten() {
        return Err(refused(reason, Some("fix that first, or add --force"), false));
    }
    let can_run_elsewhere = |group: &&GroupSpec| !group.is_instance() || !assigned.contains(&group.id);
    let groups = record.running_groups().filter(can_run_elsewhere).map(|group| group.id.clone()).collect();
    Ok(Command { change: Override::Standby(node), groups })
}

/// Returns why a group that is running on `node` would stop, because a fault keeps every other node from running it.
fn stranded_group(dc: &Dc, cluster: &Cluster, record: &Record, node: &NodeName) -> Option<String> {
    let stranded = hearth_forecast::stranded_without(record, &dc.alive(cluster), node);
    let (group, risk) = stranded.into_iter().find(|(group, _)| record.is_running(group))?;
    Some(format!("{} would stop: {risk}", cluster.config().label(&group.id)))
}

/// Validates `hearth resource stop`, `start` or `restart`.
pub(crate) fn resource_command(
    cluster: &Cluster,
    record: &Record,
    action: ResourceAction,
    name: &str,
) -> Result<Command, Reply> {
    let members = members_named(cluster, record, name, action)?;
    let groups: BTreeSet<&GroupId> = members.iter().map(|(group, _)| &group.id).collect();
    refused_by_maintenance(cluster, &groups.into_iter().cloned().collect::<Vec<_>>()).map_or(Ok(()), Err)?;
    let names = |disabled: bool| -> Vec<String> {
        let mut seen = BTreeSet::new();
        let specs =
            members.iter().map(|(_, it)| it).filter(|it| record.overrides.disabled_by(it).is_some() == disabled);
        specs.map(|it| it.primitive()).filter(|name| seen.insert(*name)).map(str::to_owned).collect()
    };
    match action {
        ResourceAction::Stop if names(false).is_empty() => nothing_to_do(&format!("{name} is already disabled")),
        ResourceAction::Stop => Ok(Command { change: Override::Disable(names(false)), groups: Vec::new() }),
        ResourceAction::Start => {
            check_startable(cluster, record, &members, name)?;
            if names(true).is_empty() {
                return nothing_to_do(&format!("{name} is not disabled; `hearth why {name}` explains its state"));
            }
            let single = members.first().filter(|(_, it)| !it.is_cloned()).map(|(group, _)| group.id.clone());
            Ok(Command { change: Override::Enable(names(true)), groups: single.into_iter().collect() })
        }
        ResourceAction::Restart => {
            let is_active =
                |it: &&ResourceSpec| record.active_nodes(&it.id).any(|node| record.wants(&it.id, node).is_some());
            let ids: Vec<_> = members.iter().map(|(_, it)| *it).filter(is_active).map(|it| it.id.clone()).collect();
            if ids.is_empty() {
                return Err(refused(
                    format!("{name} is not running"),
                    Some(&format!("`hearth why {name}` shows the reason")),
                    false,
                ));
            }
            check_restartable(record, &ids)?;
            let groups = record.running_groups().map(|group| group.id.clone()).collect();
            Ok(Command { change: Override::Restart(ids), groups })
        }
    }
}

/// Refuses a restart that would stop a resource, and then wait for its stop on a lost node.
fn check_restartable(record: &Record, ids: &[ResourceId]) -> Result<(), Reply> {
    let mut flags = ids.iter().flat_map(|id| record.active_nodes(id).map(move |node| (id, node)));
    let Some((id, node)) = flags.find(|(id, node)| record.is_abandoned(id, node) && record.awaits_stop(id, node))
    else {
        return Ok(());
    };
    let reason = format!(
        "{id} may still be running on {node}, which is offline, and a restart would wait for that node before protocol \
         version {STATELESS_FROM}"
    );
    let help = format!("run `hearth resource stop {id}` and then `hearth resource start {id}`");
    Err(refused(reason, Some(&help), false))
}

/// Refuses to enable resources that would stay stopped for a reason that another command removes.
fn check_startable(cluster: &Cluster, record: &Record, members: &Members<'_>, name: &str) -> Result<(), Reply> {
    let Some((group, first)) = members.first() else { return Ok(()) };
    let unit = group.unit();
    if cluster.rules().is_off(unit) {
        let help = format!("run `hearth configure role {unit} Started`");
        return Err(refused(format!("{name} is stopped by resources.crm"), Some(&help), false));
    }
    let mut earlier = group.resources.iter().take_while(|member| member.id != first.id);
    match earlier.find(|member| record.overrides.disabled_by(member).is_some()).map(ResourceSpec::primitive) {
        Some(other) => {
            let reason = format!("{name} needs {other}, which is disabled");
            Err(refused(reason, Some(&format!("first run `hearth resource start {other}`")), false))
        }
        None => Ok(()),
    }
}

/// Returns the resources that a name stands for. The name of a clone or of its primitive stands for all instances.
fn members_named<'a>(
    cluster: &Cluster,
    record: &'a Record,
    name: &str,
    action: ResourceAction,
) -> Result<Members<'a>, Reply> {
    let named = find(cluster, record, name)?;
    let members_of = |part: &Named<'a>| match *part {
        Named::Resource(group, member) => vec![(group, member)],
        _ => part.group().resources.iter().map(|member| (part.group(), member)).collect(),
    };
    let members: Members<'a> = named.parts().iter().flat_map(members_of).collect();
    if matches!(named, Named::Clone(_)) {
        return Ok(members.into_iter().filter(|(_, it)| !it.is_promoted_role()).collect());
    }
    match members.first().filter(|(_, it)| it.is_cloned() && action != ResourceAction::Restart) {
        Some((group, _)) => {
            let clone = group.unit();
            let help =
                format!("name the clone {clone} for all instances; to keep it off one node, add a location with -inf");
            Err(refused(format!("{} is only one part of a clone", group.id), Some(&help), false))
        }
        None => Ok(members),
    }
}

/// Turns a valid command into a request to the DC.
pub(crate) fn overriding(
    requests: &mut Requests,
    cluster: &Cluster,
    command: Command,
    wait: bool,
    by: &str,
) -> Result<Wish, Reply> {
    require_wire_version(cluster)?;
    let Command { change, groups } = command;
    let request = requests.next_request(cluster);
    let told = format!("{change} by {by}");
    let entry = Entry::Override { request: request.clone(), change: change.clone(), by: by.to_owned() };
    let goal = Goal::Overridden { change, checked: None };
    Ok(Wish { groups, wait, ..Wish::new(request, entry, goal) }.told("record", &told))
}
