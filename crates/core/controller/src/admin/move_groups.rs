//! `hearth move`: moves groups away from their node, optionally to a named one. A move is a temporary request, and adds
//! no constraint.

use crate::admin::MoveSpec;
use crate::cluster::Cluster;
use crate::effects::refused;
use crate::requests::names::resolve_name;
use hearth_api::Reply;
use hearth_cib::ClusterState;
use hearth_types::shell::quote;
use hearth_types::{GroupId, NodeName};

/// Resolves the arguments: the named group, or all groups on `from`, and the destination if there is one. A destination
/// alone selects the groups of all other nodes.
pub(crate) fn resolve_move(
    cluster: &Cluster,
    state: &ClusterState,
    name: Option<&str>,
    from: Option<&str>,
    to: Option<String>,
) -> Result<MoveSpec, Reply> {
    let resolve_node = |name: &str| super::resolve_node_name(state, name);
    let to = to.as_deref().map(resolve_node).transpose()?;
    if let Some(to) = to.as_ref().filter(|to| state.model.is_witness(to) || !state.is_admitted(to)) {
        let problem = if state.model.is_witness(to) { "is a witness and cannot run resources" } else { "is offline" };
        return Err(refused(format!("{to} {problem}"), Some("name another node, or omit the node"), false));
    }

    let node_of = |group: &GroupId| state.assignments.get(group).map(|assignment| assignment.node.clone());
    let Some(name) = name else {
        if from.is_none() && to.is_some() {
            let groups = state.model.groups.iter().filter(|group| !group.is_instance()).map(|group| group.id.clone());
            let groups = groups.filter(|group| node_of(group).is_some_and(|node| Some(&node) != to.as_ref()));
            return Ok(MoveSpec { groups: groups.collect(), to, away_from: None });
        }

        let from = from.map(resolve_node).transpose()?.unwrap_or_else(|| cluster.local().clone());
        // A clone instance that is bound to its node cannot move.
        let is_bound = |group: &hearth_types::GroupSpec| group.preferred_nodes.last().is_some_and(NodeName::is_nobody);
        let groups = state.model.groups.iter().filter(|group| !is_bound(group) || group.preferred_nodes.len() > 2);
        let groups = groups.map(|group| group.id.clone()).filter(|group| node_of(group).as_ref() == Some(&from));
        return Ok(MoveSpec { groups: groups.collect(), to, away_from: Some(from) });
    };

    let group = resolve_name(cluster, state, name)?.group();
    if group.is_instance() && !group.resources[0].is_numbered() {
        let help = "to keep a clone off a node, add a location with -inf, or run `hearth node drain NODE`";
        return Err(refused(format!("{name} has one instance for each node, so it cannot move"), Some(help), false));
    }

    let (label, group) = (cluster.config().group_label(&group.id), group.id.clone());
    let Some(current) = node_of(&group) else {
        let help = format!("`hearth why {word}` shows the reason", word = quote(label));
        let cause =
            if state.is_in_transit(&group) { "is already stopping or moving" } else { "is not running on any node" };
        return Err(refused(format!("{label} {cause}"), Some(&help), false));
    };

    // A move to the current node is accepted if it replaces an earlier move that has not been carried out yet.
    let is_leaving = state.placements.get(&group).is_some_and(|placement| !placement.allows_node(&current));
    if to.as_ref() == Some(&current) && !is_leaving {
        let text = match state.model.group(&group).is_some_and(|group| state.is_running(group)) {
            true => format!("Nothing to do: {label} is already running on {current}."),
            false => format!("Nothing to do: {label} is already assigned to {current}, but is not fully running."),
        };
        return Err(Reply::Done { text, took_ms: 0, notes: Vec::new() });
    }

    let away_from = to.is_none().then_some(current);
    Ok(MoveSpec { groups: vec![group], to, away_from })
}
