//! Fences lost nodes that may still be running resources in a cluster of three or more, and records in the cluster
//! state that they are off (R-TAKE-1).

use crate::cluster::Cluster;
use crate::fencing::Fencing;
use crate::fencing::failed_stop::waits_for_fence;
use crate::lease::Lease;
use crate::requests::Requests;
use hearth_cib::{ClusterState, Entry, MemberState, NodeState};
use hearth_types::{MembershipGeneration, NodeName, Timestamp};
use std::time::Duration;

impl Fencing {
    /// Fences each lost node that may be running a resource that lease expiry cannot clear, and proposes an entry once
    /// the node is off (R-TAKE-1). Runs on the DC of a cluster of three or more.
    pub(crate) fn fence_lost_nodes(
        &mut self,
        cluster: &mut Cluster,
        requests: &Requests,
        lease: &Lease,
        now: Timestamp,
    ) {
        if !cluster.config().cluster.fencing.is_configured()
            || lease.is_isolated()
            || requests.is_fencing_suspended(cluster)
        {
            return;
        }

        let Some(state) = cluster.cluster_state() else { return };
        let pending = cluster.state_with_pending().unwrap_or(state);
        let must_be_fenced = |(name, node): &(&NodeName, &NodeState)| {
            node.member == MemberState::Lost && needs_fence(state, name) && needs_fence(pending, name)
        };
        let lost: Vec<(NodeName, MembershipGeneration)> =
            state.nodes.iter().filter(must_be_fenced).map(|(name, node)| (name.clone(), node.generation)).collect();

        for (node, generation) in lost {
            if cluster.cluster_state().is_some_and(|state| waits_for_fence(cluster, state, &node)) {
                self.require_fence_after_failed_stop(cluster, now, &node, Some(generation));
            } else if cluster.members().is_alive(&node) || cluster.is_alive_for_majority(&node) {
                // A node that is alive reports for itself what it is running.
                continue;
            }

            self.require_fence(cluster, now, &node, Duration::ZERO, Some(generation));
            let same_generation = self.fences.get(&node).is_some_and(|target| target.generation == Some(generation));
            let is_proof = |state: &ClusterState| {
                !self.is_confirmation_simulated(cluster, &node)
                    || hearth_forecast::releases_data_unfenced(&cluster.config().cluster, state, &node)
            };
            let entry = self
                .fencing_confirmation(cluster, &node)
                .filter(|_| same_generation && cluster.cluster_state().is_some_and(is_proof))
                .and_then(|confirmation| self.fenced_entry(cluster, &node, confirmation.encode()));
            let Some((entry, pending)) = entry.zip(cluster.state_with_pending()) else { continue };

            let active_count = |state: &ClusterState| state.resources_active_on(&node).count();
            if cluster.would_apply(&entry).is_some_and(|next| active_count(&next) < active_count(pending)) {
                cluster.propose(entry);
            } else if self.has_activity_after_command(pending, &node) {
                // The confirmation does not cover resources that were flagged as active after the fence command, so
                // proposing it again would not help. Drop the fence, so that a new command is issued. This waits until
                // any command to switch the node on has ended.
                self.fences.remove(&node);
            }
        }
    }

    /// Returns the log entry that records the fencing of a lost node in a cluster of three or more, or `None` for an unknown node.
    pub(crate) fn fenced_entry(&self, cluster: &Cluster, node: &NodeName, confirmation: String) -> Option<Entry> {
        let generation = cluster.cluster_state()?.nodes.get(node)?.generation;
        // A device's confirmation covers the log only up to the fence command.
        let up_to_index = self.applied_at_command(node);
        Some(Entry::Fenced { node: node.clone(), generation, confirmation, up_to_index, request: None })
    }
}

/// Returns true if a lost node may be running a resource that the expiry of its lease cannot clear (R-TAKE-2).
fn needs_fence(state: &ClusterState, name: &NodeName) -> bool {
    let leased = state.nodes.get(name).is_some_and(|node| node.uses_lease);
    state.resources_active_on(name).any(|id| !leased || state.spec(id).is_none_or(|spec| spec.address().is_none()))
}
