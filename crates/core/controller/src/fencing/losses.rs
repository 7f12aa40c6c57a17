//! Fences lost nodes that may still be running resources in a cluster of three or more, and records in the cluster
//! state that they are off (R-TAKE-1).

use crate::cluster::Cluster;
use crate::fencing::Fencing;
use crate::fencing::failed_stop::waits_for_fence;
use crate::lease::Lease;
use crate::requests::Requests;
use hearth_cib::{Capability, ClusterState, Entry, MemberState, NodeState, RequestId};
use hearth_types::{MembershipGeneration, NodeName, ResourceId, Timestamp};
use std::collections::BTreeSet;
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
                .and_then(|confirmation| self.fenced_entry(cluster, &node, confirmation.encode(), None));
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

    /// Returns the log entry that records a lost node as off in a cluster of three or more, or `None` if the protocol
    /// version in use cannot express that.
    ///
    /// Protocol versions without the `Fenced` entry use a batch of two older statements instead. The first is the proof
    /// of lease expiry for addresses, which makes the new owner probe them (R-TAKE-6). The second is the resignation of
    /// a node without state. Together they clear exactly the flags that `Fenced` would, because a node that was off has
    /// lost everything that it was running. An empty `Failback` entry carries the id of the operator's request.
    pub(crate) fn fenced_entry(
        &self,
        cluster: &Cluster,
        node: &NodeName,
        confirmation: String,
        request: Option<RequestId>,
    ) -> Option<Entry> {
        let state = cluster.cluster_state()?;
        let node_state = state.nodes.get(node)?;
        let (node, generation) = (node.clone(), node_state.generation);
        if cluster.supports_fenced_permit() {
            // An operator's confirmation covers the log up to now. A device's confirmation covers it only up to the
            // fence command.
            let up_to_index = if request.is_some() { state.applied } else { self.applied_at_command(&node) };
            return Some(Entry::Fenced { node, generation, confirmation, up_to_index, request });
        }

        let is_address = |id: &&ResourceId| state.spec(id).is_some_and(|spec| spec.address().is_some());
        let addresses: BTreeSet<ResourceId> = state.resources_active_on(&node).filter(is_address).cloned().collect();
        let flagged_since_loss =
            |id: &ResourceId| state.active_flag(id, &node).is_some_and(|flag| flag.0 > node_state.lost_at_index.0);
        if !state.has_leases() || state.resources_active_on(&node).any(flagged_since_loss) {
            return None;
        }

        let (incarnation, epoch) = (node_state.incarnation, state.epoch.clone());
        let request_entry = request.map(|request| Entry::Failback { request, groups: Vec::new(), by: confirmation });
        let proof = [
            Entry::Leased { node: node.clone(), incarnation, epoch },
            Entry::LeaseExpired { node: node.clone(), generation, addresses },
            Entry::Resigned { node, generation },
        ];
        Some(Entry::Batch(request_entry.into_iter().chain(proof).collect()))
    }

    /// Returns a status warning for each node that was fenced but cannot be recorded as fenced, in a cluster of three
    /// or more.
    pub(crate) fn unrecorded_fence_warnings(&self, cluster: &Cluster) -> Vec<String> {
        let Some(state) =
            cluster.cluster_state().filter(|_| cluster.is_majority_mode() && !cluster.supports_fenced_permit())
        else {
            return Vec::new();
        };

        let version = state.wire_version;
        let cannot_record =
            |confirmation: String, node: &NodeName| self.fenced_entry(cluster, node, confirmation, None).is_none();
        let is_waiting = |node: &&NodeName| {
            self.fencing_confirmation(cluster, node)
                .is_some_and(|confirmation| cannot_record(confirmation.encode(), node))
                && needs_fence(state, node)
        };
        let text = |node: &NodeName| {
            let reason = format!(
                "protocol version {version} is in use, and failover after fencing needs {}",
                Capability::Fencing.version()
            );
            format!("{node} was fenced, but its groups cannot fail over: {reason}. Start {node}.")
        };
        self.fences.keys().filter(is_waiting).map(text).collect()
    }
}

/// Returns the node and the confirmation, if `entries` is the batch that replaces `Fenced` in older protocol versions.
pub(crate) fn parse_legacy_fence_batch(entries: &[Entry]) -> Option<(&NodeName, &str)> {
    let (confirmation, proof) = match entries {
        [Entry::Failback { by, .. }, proof @ ..] => (by.as_str(), proof),
        proof => ("its fence device has switched it off", proof),
    };
    match proof {
        [Entry::Leased { .. }, Entry::LeaseExpired { .. }, Entry::Resigned { node, .. }] => Some((node, confirmation)),
        _ => None,
    }
}

/// Returns true if a lost node may be running a resource that the expiry of its lease cannot clear (R-TAKE-2).
fn needs_fence(state: &ClusterState, name: &NodeName) -> bool {
    let leased = state.nodes.get(name).is_some_and(|node| node.uses_lease);
    state.resources_active_on(name).any(|id| !leased || state.spec(id).is_none_or(|spec| spec.address().is_none()))
}
