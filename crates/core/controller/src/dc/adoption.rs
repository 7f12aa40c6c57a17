//! Assigns groups to the adopting nodes that found them, and pins them there (R-TAKE-14).
//!
//! Adoption precedes planning, because a plan that did not know all adopted groups would stop or misplace their
//! dependents.

use crate::cluster::Cluster;
use crate::cluster::adoption::{AdoptionStep, is_found_running};
use crate::effects::Effects;
use crate::fencing::Fencing;
use crate::requests::Requests;
use hearth_cib::{ADOPTION_AUTHOR, Entry};
use hearth_types::{GroupId, NodeName};

/// Proposes the next log entries that assign running groups to the adopting nodes that found them. Returns true if
/// planning must wait.
pub(super) fn propose_adoptions(
    cluster: &mut Cluster,
    requests: &mut Requests,
    fencing: &mut Fencing,
    fx: &mut Effects,
) -> bool {
    // Nodes that are shutting down are skipped. The planner removes every group from such a node, so the adoption would
    // be repeated endlessly.
    let nodes: Vec<NodeName> =
        cluster.adopting_nodes().filter(|node| !cluster.leaving().contains(*node)).cloned().collect();
    let Some(state) = cluster.state_with_pending().filter(|_| !nodes.is_empty()) else { return false };
    if cluster.node_blocking_adoption(state).is_some() || fencing.wait_for_unjoined_nodes(cluster, fx) {
        return true;
    }

    let mut must_wait = false;
    for node in &nodes {
        for (group, _) in adoption_steps(cluster, node).into_iter().filter(|(_, step)| *step == AdoptionStep::Unassign)
        {
            cluster.propose(Entry::Unassign { group, reason: format!("it was found running on {node}") });
        }
        must_wait |= adoption_steps(cluster, node).iter().any(|(_, step)| *step != AdoptionStep::Assign);
    }

    for node in nodes.iter().filter(|_| !must_wait) {
        let groups: Vec<GroupId> = adoption_steps(cluster, node).into_iter().map(|(group, _)| group).collect();
        pin_groups(cluster, requests, &groups, node);
        for group in groups {
            cluster.propose(Entry::Assign { group, node: node.clone(), reason: "it was found running there".into() });
        }
    }
    must_wait || has_uncommitted_assignment(cluster, &nodes)
}

/// Returns true if an assignment to one of `nodes` is not committed yet. A node stops adopting only when it sees its assignments.
/// If a plan withdrew one in the same commit, the group would be adopted and withdrawn endlessly.
fn has_uncommitted_assignment(cluster: &Cluster, nodes: &[NodeName]) -> bool {
    let Some((pending, committed)) = cluster.state_with_pending().zip(cluster.cluster_state()) else { return false };
    let mut assignments = pending.assignments.iter().filter(|(_, assignment)| nodes.contains(&assignment.node));
    assignments.any(|(group, _)| !committed.assignments.contains_key(group))
}

/// Pins a group if the planned entry adopts it during maintenance.
pub(super) fn pin_if_adopted(cluster: &mut Cluster, requests: &mut Requests, planned: &Entry) {
    let (Entry::Assign { group, node, .. }, Some(state)) = (planned, cluster.state_with_pending()) else { return };
    let is_adopted = state.model.group(group).is_some_and(|spec| {
        spec.resources.iter().any(|member| is_found_running(state, member, node))
            && !cluster.is_managed_on(state, spec, node)
    });
    if is_adopted && !state.assignments.contains_key(group) {
        pin_groups(cluster, requests, std::slice::from_ref(group), node);
    }
}

fn adoption_steps(cluster: &Cluster, node: &NodeName) -> Vec<(GroupId, AdoptionStep)> {
    let Some(state) = cluster.state_with_pending().filter(|state| state.check_node_assignable(node).is_ok()) else {
        return Vec::new();
    };
    // A plan may be withdrawing an adopted group before the node has reported the end of its adoption.
    let committed_owner = |group| Some(&cluster.cluster_state()?.assignments.get(group)?.node);
    let groups = state.model.groups.iter().filter(|group| committed_owner(&group.id) != Some(node));
    groups.filter_map(|group| Some((group.id.clone(), cluster.adoption_step(state, group, node)?))).collect()
}

/// Requests that `groups` stay on `node`. A group that prefers that node needs no pin, and neither does a clone
/// instance. A group with priorities stays on an owner of equal priority anyway.
fn pin_groups(cluster: &mut Cluster, requests: &mut Requests, groups: &[GroupId], node: &NodeName) {
    let Some(state) = cluster.state_with_pending() else { return };
    let is_away =
        |id: &&GroupId| state.model.group(id).is_some_and(|group| group.preferred_nodes.first() != Some(node));
    let groups: Vec<GroupId> =
        groups.iter().filter(is_away).filter(|id| !cluster.graph().priorities().contains_key(*id)).cloned().collect();
    if !groups.is_empty() {
        let request = requests.next_request(cluster);
        cluster.propose(Entry::Move {
            request,
            groups,
            to: Some(node.clone()),
            away_from: None,
            by: ADOPTION_AUTHOR.into(),
        });
    }
}
