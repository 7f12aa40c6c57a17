//! Remembers the node for which a group that holds data is waiting.
//!
//! Rule R-TAKE-21: When that node returns, the group starts there. It has the newest data, and a start on any other
//! node would discard the writes that were not replicated. After both nodes of a pair have stopped cleanly, data other
//! than a file system returns to the node that stopped last.

use crate::cluster::Cluster;
use hearth_cib::{ClusterState, Entry, PlacementKind};
use hearth_types::{
    GroupId, GroupSpec, MembershipGeneration, NodeName, ResourceId, ResourceKind, ResourceSpec, Timestamp,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a group waits for a node that has rejoined but cannot run it yet, for example because its link is settling.
const RETURN_TIME: Duration = Duration::from_secs(10);

fn is_data_started(state: &ClusterState, group: &GroupSpec, node: &NodeName) -> bool {
    group.resources.iter().any(|member| member.holds_data() && state.is_started(&member.id, node))
}

/// Returns the node that was using the data of `group`, if it is not a member now. This runs for each group in every
/// decision, so its cost must not grow with the number of absent nodes.
fn absent_data_owner<'a>(state: &'a ClusterState, group: &'a GroupSpec) -> Option<&'a NodeName> {
    let flagged = group.resources.iter().filter(|spec| spec.holds_data()).flat_map(|spec| state.active_nodes(&spec.id));
    // A flag without a report only records a doubt about the node.
    let has_reported =
        |node: &NodeName| group.resources.iter().any(|it| state.states.contains_key(&(it.id.clone(), node.clone())));
    flagged.filter(|node| state.nodes.contains_key(*node) && !state.is_admitted(node) && has_reported(node)).max()
}

impl Cluster {
    /// Notes the groups whose data was in use on a node when it was lost, and forgets those that no longer wait for it.
    pub(crate) fn track_data_owners(&mut self, now: Timestamp, is_confirmed: bool) {
        let mut owners = std::mem::take(&mut self.data_owners);
        let Some(state) = self.cluster_state() else { return };
        if state.nodes.keys().any(|node| !state.is_admitted(node)) {
            let absent = state.model.groups.iter().filter_map(|group| Some((group, absent_data_owner(state, group)?)));
            owners.extend(absent.map(|(group, node)| (group.id.clone(), node.clone())));
        }
        if !is_confirmed && self.is_sole_voter() && self.pair_peer().is_some() {
            // This node was the last one to stop. Unlike a file system on a shared disk, other data may exist only here.
            let is_local = |spec: &ResourceSpec| spec.kind == ResourceKind::Script && spec.holds_data();
            let is_stopped =
                |group: &&GroupSpec| group.resources.iter().all(|it| state.active_nodes(&it.id).next().is_none());
            for group in
                state.model.groups.iter().filter(|group| group.resources.iter().any(is_local)).filter(is_stopped)
            {
                owners.entry(group.id.clone()).or_insert_with(|| self.local().clone());
            }
        }

        let is_joining = !is_confirmed || owners.values().any(|owner| state.check_node_assignable(owner).is_err());
        let ends_at = if is_joining && !owners.is_empty() { now + RETURN_TIME } else { self.data_returns_end_at };
        owners.retain(|id, owner| {
            let is_open = state.placements.get(id).is_none_or(|placement| {
                placement.kind() == PlacementKind::DataReturn && !state.assignments.contains_key(id)
            });
            let Some(group) = state.model.group(id).filter(|_| is_open && now < ends_at) else { return false };
            let is_expected = (state.is_admitted(owner) && (owner == self.local() || self.is_reachable(owner)))
                || (!is_confirmed && owner == self.local())
                || group.resources.iter().any(|member| state.active_flag(&member.id, owner).is_some());
            is_expected && !state.node_order.iter().any(|node| node != owner && is_data_started(state, group, node))
        });
        (self.data_owners, self.data_returns_end_at) = (owners, ends_at);
    }

    /// Notes that `peer` ran these resources in a diverged epoch. The data groups among them that were waiting for the peer
    /// here will return to it. So will the others, if this node had left the peer running.
    pub(crate) fn note_data_used_by(&mut self, peer: &NodeName, running: &[ResourceId]) {
        let Some(state) = self.cluster_state() else { return };
        let is_outdated = self.has_missed_writes(peer);
        let was_used = |group: &&GroupSpec| {
            (is_outdated || group.resources.iter().any(|member| member.holds_data() && running.contains(&member.id)))
                && !is_data_started(state, group, self.local())
        };
        let groups = state.data_groups_on(peer).filter(was_used);
        let groups = Vec::from_iter(groups.map(|group| (group.id.clone(), state.assignments.contains_key(&group.id))));

        for (group, is_assigned) in groups {
            if is_assigned {
                self.propose(Entry::Unassign { group: group.clone(), reason: format!("{peer} has newer data") });
            }
            self.data_owners.insert(group, peer.clone());
        }
    }

    /// Returns true if this node has left a running peer behind, and has not been in a cluster with it since.
    pub(crate) fn has_missed_writes(&self, peer: &NodeName) -> bool {
        let has_joined = |state: &ClusterState| {
            state.nodes.get(peer).is_some_and(|node| node.generation != MembershipGeneration::default())
        };
        !self.replica().abandoned_epochs().is_empty() && !self.cluster_state().is_some_and(has_joined)
    }

    pub(crate) fn data_owners(&self) -> &BTreeMap<GroupId, NodeName> {
        &self.data_owners
    }
}
