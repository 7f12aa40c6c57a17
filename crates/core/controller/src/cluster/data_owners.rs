//! Remembers the node for which a group that holds data is waiting. When that node returns, it has the newest data, and a start
//! on any other node would discard the writes that were not replicated (R-TAKE-21).

use crate::cluster::Cluster;
use hearth_cib::{ClusterState, Entry};
use hearth_types::{GroupId, GroupSpec, NodeName, ResourceId};
use std::collections::BTreeMap;

fn is_data_started(state: &ClusterState, group: &GroupSpec, node: &NodeName) -> bool {
    group.resources.iter().any(|member| member.holds_data() && state.is_started(&member.id, node))
}

impl Cluster {
    /// Notes the groups whose data was in use on a node when it was lost, and forgets those that no longer wait for it.
    pub(crate) fn track_data_owners(&mut self) {
        let mut owners = std::mem::take(&mut self.data_owners);
        let Some(state) = self.cluster_state() else { return };
        for node in state.nodes.keys().filter(|node| !state.is_admitted(node)) {
            // A flag without a report only records a doubt about the node.
            let was_used = |group: &&GroupSpec| {
                group.resources.iter().any(|member| state.states.contains_key(&(member.id.clone(), node.clone())))
            };
            owners.extend(state.data_groups_on(node).filter(was_used).map(|group| (group.id.clone(), node.clone())));
        }

        owners.retain(|id, owner| {
            let Some(group) = state.model.group(id).filter(|_| !state.placements.contains_key(id)) else {
                return false;
            };
            let is_expected = (state.is_admitted(owner) && self.is_reachable(owner))
                || group.resources.iter().any(|member| state.active_flag(&member.id, owner).is_some());
            is_expected && !state.node_order.iter().any(|node| node != owner && is_data_started(state, group, node))
        });
        self.data_owners = owners;
    }

    /// Notes that `peer` ran these resources in a diverged epoch. The data groups among them that were waiting for the peer
    /// here will return to it.
    pub(crate) fn note_data_used_by(&mut self, peer: &NodeName, running: &[ResourceId]) {
        let Some(state) = self.cluster_state() else { return };
        let was_used = |group: &&GroupSpec| {
            group.resources.iter().any(|member| member.holds_data() && running.contains(&member.id))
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

    pub(crate) fn data_owners(&self) -> &BTreeMap<GroupId, NodeName> {
        &self.data_owners
    }
}
