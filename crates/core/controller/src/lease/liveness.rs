//! Decides which nodes count as dead in a cluster of three or more, and builds the quorum report that heartbeats carry
//! about them (R-LEASE-2).

use crate::cluster::Cluster;
use crate::cluster::acknowledgements::LocalRevocation;
use crate::lease::Lease;
use hearth_types::{Index, NodeName, Timestamp};
use hearth_wire::{Heartbeat, NodeStatus, PeerReport, QuorumReport, Revocation};
use std::time::Duration;

impl Lease {
    /// Returns true if this node's own observations show that `node` is dead. A paused node declares no peer dead
    /// (R-MEM-5). A peer that has restarted without its state has a new identity, so its old identity counts as dead.
    fn is_dead_locally(&self, cluster: &Cluster, now: Timestamp, node: &NodeName) -> bool {
        let deadtime = cluster.config().cluster.timing.deadtime;
        let unlisted = || cluster.unlisted_since(node).is_some_and(|since| now.since(since) >= deadtime);
        let gone = *node != *cluster.local()
            && (cluster.members().is_dead(node, now) || cluster.has_lost_identity(node) || unlisted());
        gone && !self.is_suspended() && cluster.connectivity().links_have_carrier()
    }

    /// Marks each peer in `reports` as alive, or as dead if it has been silent for `deadtime`. A peer that is neither
    /// stays unmarked.
    pub(crate) fn add_liveness_to_reports(&self, cluster: &Cluster, now: Timestamp, reports: &mut [PeerReport]) {
        for report in reports.iter_mut().filter(|_| cluster.is_majority_mode()) {
            let dead = self.is_dead_locally(cluster, now, &report.node);
            let alive = !dead && cluster.members().is_alive(&report.node);
            report.alive = (dead || alive).then_some(alive);
        }
    }

    /// Returns true if a majority of the voters report that `node` has not been alive for `deadtime` (R-LEASE-2).
    pub(crate) fn is_dead_for_majority(&self, cluster: &Cluster, now: Timestamp, node: &NodeName) -> bool {
        // A voter that has not yet applied the node's admission is reporting on the node's previous membership
        // generation. That report is ignored, or the node would be declared lost again as soon as it joined.
        let admitted_index = || cluster.generations().get(node).map_or(Index(0), |(_, admitted_index)| *admitted_index);
        let reports_dead = |heartbeat: &Heartbeat| {
            heartbeat.from != *node && heartbeat.reports_dead(node) && heartbeat.applied_index >= admitted_index()
        };
        let others = cluster.count_voters(false, reports_dead);
        // This node's own vote adds at most one to the count, so it is evaluated only if one more vote would make a
        // majority.
        cluster.is_majority(others + 1)
            && cluster.is_majority(others + cluster.count_local_vote(self.is_dead_locally(cluster, now, node)))
    }

    /// Returns true if the leader of the replicated log is dead for a majority of the voters, or reports that it is
    /// leaving (R-MEM-6) or cannot write (R-LEDGER-3).
    pub(crate) fn is_leader_gone(&self, cluster: &Cluster, now: Timestamp) -> bool {
        let Some(leader) = cluster.replica().leader().filter(|leader| *leader != *cluster.local()) else {
            return false;
        };
        let heartbeat = cluster.members().peer(&leader).and_then(|peer| peer.last_heartbeat.as_ref());
        let is_leaving = heartbeat.is_some_and(|heartbeat| heartbeat.status == NodeStatus::Leaving);
        is_leaving || cluster.peer_cannot_write(&leader) || self.is_dead_for_majority(cluster, now, &leader)
    }

    /// Builds the quorum report for this node's heartbeats. Returns `None` unless the cluster has three or more nodes.
    pub(crate) fn build_quorum_report(
        &self,
        cluster: &Cluster,
        now: Timestamp,
        epoch_age: Duration,
    ) -> Option<QuorumReport> {
        if !cluster.is_majority_mode() {
            return None;
        }

        let never_seen = |node: &NodeName| {
            cluster.members().peer(node).is_none_or(|peer| peer.liveness == hearth_membership::Liveness::NeverSeen)
        };
        let unlisted = cluster.cluster_state().into_iter().flat_map(|state| state.nodes.keys());
        let unlisted = unlisted.filter(|node| !cluster.config().cluster.nodes.contains(node));
        let others = cluster.config().cluster.nodes.iter().chain(unlisted).filter(|node| **node != *cluster.local());

        let micros = |duration: Duration| duration.as_micros().min(u128::from(u32::MAX)) as u32;
        let revocation = |(node, revoked): (&NodeName, &LocalRevocation)| {
            let current = cluster.cluster_state().and_then(|state| state.nodes.get(node));
            let superseded = current.is_some_and(|current| current.generation > revoked.generation);
            // Only durable revocations are reported, because a voter that forgot one could acknowledge the node again
            // (R-LEASE-3).
            (revoked.ticket <= cluster.durable_ticket() && !superseded).then(|| Revocation {
                node: node.clone(),
                generation: revoked.generation,
                age_us: micros(now.since(cluster.last_acknowledged_at(node, revoked))),
                granted_deadtime_ms: cluster.longest_grant_ms(node),
            })
        };

        Some(QuorumReport {
            never_seen: others
                .filter(|node| never_seen(node) && self.is_dead_locally(cluster, now, node))
                .cloned()
                .collect(),
            next_voters: cluster.replica().pending_voters(),
            revoked: cluster.revoked().iter().filter_map(revocation).collect(),
            epoch_age_ms: epoch_age.as_millis().min(u128::from(u32::MAX)) as u32,
        })
    }

    /// Returns a node that reports that it cannot write, if the cluster is currently unable to decide anything.
    pub(crate) fn blocking_read_only_node<'a>(&self, cluster: &'a Cluster) -> Option<&'a NodeName> {
        let can_decide = cluster.has_quorum() && self.confirmed;
        cluster.config().cluster.nodes.iter().filter(|_| !can_decide).find(|name| cluster.peer_cannot_write(name))
    }
}
