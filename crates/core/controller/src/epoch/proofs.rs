//! Proves that the lease of a lost node has expired, in a cluster of three or more (R-LEASE-4, R-LEASE-12, R-TAKE-2).

use crate::cluster::Cluster;
use crate::cluster::acknowledgements::LocalRevocation;
use crate::epoch::EpochState;
use hearth_cib::{ClusterState, MemberState, NodeState};
use hearth_types::{MembershipGeneration, NodeName, ResourceId, Timestamp, with_clock_drift};
use std::time::Duration;

/// Returns the lost nodes that still have resources which a proof of lease expiry would release.
pub(crate) fn nodes_awaiting_proof(state: Option<&ClusterState>) -> Vec<(NodeName, MembershipGeneration)> {
    let Some(state) = state.filter(|state| state.has_leases()) else { return Vec::new() };
    let awaits_proof = |(name, node): &(&NodeName, &NodeState)| {
        node.member == MemberState::Lost
            && node.uses_lease
            && flagged_before_loss(state, name).any(|id| node.watchdog_ms.is_some() || is_address(state, id))
    };
    state.nodes.iter().filter(awaits_proof).map(|(name, node)| (name.clone(), node.generation)).collect()
}

/// Returns true if the voters must not be changed now, because the new epoch could delay the failover of a virtual IP.
/// A proof of lease expiry counts only once its epoch is older than a lease (R-LEASE-12). The voters are therefore kept
/// while a proof is in progress, and while an owner's heartbeats are overdue.
///
/// A proof that relies on a watchdog takes too long to justify keeping the voters. If a new epoch begins during such a
/// proof, the proof waits until that epoch is old enough.
pub(crate) fn must_keep_voters(cluster: &Cluster, now: Timestamp) -> bool {
    let Some(state) = cluster.cluster_state().filter(|state| state.has_leases()) else { return false };
    let is_proving =
        nodes_awaiting_proof(Some(state)).iter().any(|(node, _)| clearable_addresses(state, node).next().is_some());

    // The upper bound ends the wait for an owner that is silent for this node, but alive for a majority.
    let timing = cluster.config().cluster.timing;
    let overdue = timing.keepalive * 2..timing.deadtime * 2;
    let is_overdue_owner = |node: &NodeName| {
        node != cluster.local()
            && state.is_admitted(node)
            && overdue.contains(&now.since(cluster.members().silent_since(node)))
            && addresses_on(state, node).next().is_some()
    };
    is_proving || state.nodes.keys().any(is_overdue_owner)
}

/// Returns true if addresses should be probed, because a late node may have to give them up (R-TAKE-6).
pub(crate) fn address_holder_is_late(cluster: &Cluster, now: Timestamp) -> bool {
    let Some(state) = cluster.cluster_state() else { return false };
    let warntime = cluster.config().cluster.timing.warntime;
    let late = |name: &NodeName| {
        !cluster.members().is_alive(name) || now.since(cluster.members().silent_since(name)) >= warntime
    };
    let others = state.nodes.keys().filter(|name| **name != *cluster.local());

    // An address that was cleared without its old owner's report is probed until some node has started it.
    let needs_probe = !state.needs_address_probe.is_empty();
    needs_probe || others.into_iter().any(|name| addresses_on(state, name).next().is_some() && late(name))
}

impl EpochState {
    /// Returns the time since the proof that the lease of `node` has expired became complete, or `None` if there is no
    /// proof yet.
    ///
    /// The proof needs a majority of the voters to have reported the revocation. 1.05 L must have passed since the most
    /// recent of their last acknowledgements, and the epoch must be at least that old (R-LEASE-4, R-LEASE-12).
    pub(crate) fn expiry_proof_age(
        &self,
        cluster: &Cluster,
        now: Timestamp,
        node: &NodeName,
        generation: MembershipGeneration,
    ) -> Option<Duration> {
        let state = cluster.cluster_state()?;
        let node_state = state.nodes.get(node)?;
        if node_state.member != MemberState::Lost || node_state.generation != generation {
            // The loss must have been applied. An entry that was only proposed proves nothing.
            return None;
        }

        let mut ages = Vec::new();
        let mut epoch_age = self.epoch_age(cluster, now);
        for voter in &state.voters {
            if voter.name == *cluster.local() {
                let durable = |entry: &&LocalRevocation| {
                    entry.generation >= generation && entry.ticket <= cluster.durable_ticket()
                };
                let revocation = cluster.revoked().get(node).filter(durable);
                ages.extend(revocation.map(|revocation| now.since(cluster.last_acknowledged_at(node, revocation))));
                continue;
            }

            let Some(heartbeat) = cluster.voter_heartbeat(voter) else { continue };
            let Some(statement) = &heartbeat.quorum_report else { continue };
            // The reported ages have grown since the heartbeat arrived.
            let heard_at = cluster.members().peer(&voter.name).map_or(now, |peer| peer.last_received_at);
            let elapsed = now.since(heard_at);
            epoch_age = epoch_age.max(Duration::from_millis(statement.epoch_age_ms.into()) + elapsed);
            let revoked = statement.revoked.iter().find(|entry| entry.node == *node && entry.generation >= generation);
            ages.extend(revoked.map(|entry| Duration::from_micros(entry.age_us.into()) + elapsed));
        }

        ages.sort_unstable_by(|a, b| b.cmp(a));
        let youngest = ages.get(state.majority_size() - 1)?;
        let margin = with_clock_drift(cluster.longest_lease(node));
        youngest.min(&epoch_age).checked_sub(margin)
    }
}

fn is_address(state: &ClusterState, id: &ResourceId) -> bool {
    state.spec(id).is_some_and(|spec| spec.address().is_some())
}

/// Returns the virtual IPs that may be active on `node`.
fn addresses_on<'a>(state: &'a ClusterState, node: &'a NodeName) -> impl Iterator<Item = &'a ResourceId> {
    state.resources_active_on(node).filter(|id| is_address(state, id))
}

/// Returns the resources that were flagged on a lost node before its loss. The expired lease does not cover anything
/// that the node has reported as running since.
fn flagged_before_loss<'a>(state: &'a ClusterState, node: &'a NodeName) -> impl Iterator<Item = &'a ResourceId> {
    let lost_index = state.nodes.get(node).map(|node| node.lost_at_index.0);
    state.resources_active_on(node).filter(move |id| state.active_flag(id, node).map(|flag| flag.0) <= lost_index)
}

/// Returns the addresses on a lost node that the expiry of its lease clears.
pub(crate) fn clearable_addresses<'a>(
    state: &'a ClusterState,
    node: &'a NodeName,
) -> impl Iterator<Item = &'a ResourceId> {
    flagged_before_loss(state, node).filter(|id| is_address(state, id))
}
