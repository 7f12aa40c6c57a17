//! Assigns groups to the adopting nodes that found them, and pins them there (R-TAKE-14).
//!
//! This precedes planning: a plan that did not know all adopted groups would stop or misplace their dependents.

use crate::cluster::Cluster;
use crate::cluster::adoption::{Step, is_found};
use crate::effects::Effects;
use crate::fencing::Fencing;
use crate::requests::Requests;
use hearth_cib::{ADOPTION_AUTHOR, Entry};
use hearth_types::{GroupId, NodeName};

/// Proposes the next entries. Returns true if planning must wait.
pub(super) fn propose_adoptions(
    cluster: &mut Cluster,
    requests: &mut Requests,
    fencing: &mut Fencing,
    fx: &mut Effects,
) -> bool {
    // The planner takes every group from a node that is shutting down, so adopting one there would be repeated endlessly.
    let nodes: Vec<NodeName> =
        cluster.adopting_nodes().filter(|node| !cluster.leaving().contains(*node)).cloned().collect();
    let Some(record) = cluster.record_with_pending().filter(|_| !nodes.is_empty()) else { return false };
    if cluster.adoption_waits_for(record).is_some() || fencing.waits_for_unseen(cluster, fx) {
        return true;
    }
    let mut waits = false;
    for node in &nodes {
        for (group, _) in steps(cluster, node).into_iter().filter(|(_, step)| *step == Step::Unassign) {
            cluster.propose(Entry::Unassign { group, reason: format!("it was found running on {node}") });
        }
        waits |= steps(cluster, node).iter().any(|(_, step)| *step != Step::Assign);
    }
    for node in nodes.iter().filter(|_| !waits) {
        let groups: Vec<GroupId> = steps(cluster, node).into_iter().map(|(group, _)| group).collect();
        pin(cluster, requests, &groups, node);
        for group in groups {
            cluster.propose(Entry::Assign { group, node: node.clone(), reason: "it was found running there".into() });
        }
    }
    waits
}

/// Pins a group if the planned entry adopts it during maintenance.
pub(super) fn pin_if_adopted(cluster: &mut Cluster, requests: &mut Requests, planned: &Entry) {
    let (Entry::Assign { group, node, .. }, Some(record)) = (planned, cluster.record_with_pending()) else { return };
    let is_adopted = record.model.group(group).is_some_and(|spec| {
        spec.resources.iter().any(|member| is_found(record, member, node)) && !cluster.is_managed_on(record, spec, node)
    });
    if is_adopted && !record.assignments.contains_key(group) {
        pin(cluster, requests, std::slice::from_ref(group), node);
    }
}

fn steps(cluster: &Cluster, node: &NodeName) -> Vec<(GroupId, Step)> {
    let Some(record) = cluster.record_with_pending().filter(|it| it.check_node(node).is_ok()) else {
        return Vec::new();
    };
    let groups = record.model.groups.iter();
    groups.filter_map(|group| Some((group.id.clone(), cluster.adoption_step(record, group, node)?))).collect()
}

/// Requests that groups stay on `node`. One that prefers this node needs no pin, and neither does a clone instance.
fn pin(cluster: &mut Cluster, requests: &mut Requests, groups: &[GroupId], node: &NodeName) {
    let Some(record) = cluster.record_with_pending() else { return };
    let is_away = |id: &&GroupId| record.model.group(id).is_some_and(|group| group.preferred.first() != Some(node));
    let groups: Vec<GroupId> = groups.iter().filter(is_away).cloned().collect();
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
