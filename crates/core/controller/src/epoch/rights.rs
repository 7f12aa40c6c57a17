//! Decides whether this node may keep and start resources, from its lease and from the state of its peers.

use crate::cluster::Cluster;
use crate::epoch::EpochState;
use crate::epoch::survivor::awaits_possible_survivor;
use crate::lease::rules::LeaseTerm;
use crate::lease::{Lease, Participation};
use hearth_executor::Permissions;
use hearth_types::Timestamp;
use std::time::Duration;

/// The longest time that a returning node needs to probe its resources.
const MAX_PROBE_TIME: Duration = Duration::from_secs(20);

impl EpochState {
    /// Returns for how long this daemon has known that its epoch is decided (R-LEASE-12).
    pub(crate) fn epoch_age(&self, cluster: &Cluster, now: Timestamp) -> Duration {
        now.since(self.epoch_began_at.max(cluster.members().started_at()))
    }

    /// Returns true while nothing may start, because a returning peer has not reported its running resources yet.
    ///
    /// A peer that returns to a sole voter may have a new daemon and no state, while its services are still running.
    /// The wait lasts until the cluster state knows that incarnation. The same applies to the other of two voters,
    /// which may have run alone before it lost its state.
    pub(crate) fn awaits_peer_report(&self, cluster: &Cluster, now: Timestamp) -> bool {
        let Some(state) = cluster.cluster_state().filter(|state| !state.has_leases()) else {
            return false;
        };
        cluster.members().peers().any(|(name, peer)| {
            let votes = || state.voters.iter().any(|voter| voter.name == *name);
            let is_outside_epoch = peer.last_heartbeat.as_ref().is_some_and(|heartbeat| {
                heartbeat.epoch.as_ref() != Some(&state.epoch)
                    && heartbeat.status != hearth_wire::NodeStatus::Leaving
                    && (cluster.is_sole_voter() || (heartbeat.epoch.is_none() && votes()))
            });
            let is_admitted =
                state.is_admitted(name) && state.nodes.get(name).map(|node| node.incarnation) == peer.incarnation;

            peer.is_alive()
                && is_outside_epoch
                && !is_admitted
                && !self.refused_peer_has_reported(cluster, name)
                && !self.has_reported_idle(name, peer.incarnation)
                && now.since(peer.alive_since) < MAX_PROBE_TIME
        })
    }

    /// Returns what the executor may currently do: keep its resources, and start new ones.
    pub(crate) fn executor_permissions(&self, cluster: &Cluster, lease: &Lease, now: Timestamp) -> Permissions {
        let keep = lease.term().is_valid_at(now);
        let admitted = cluster.cluster_state().is_some_and(|state| state.is_admitted(cluster.local()));

        // A node that has had no confirmation for one lease must catch up with the decided log entries before it starts
        // anything (R-LEASE-5).
        let current = !cluster.has_majority_leases() || lease.is_state_current(now, cluster.lease());
        let settled = lease.participation() == Participation::Full
            && !self.awaits_peer_report(cluster, now)
            && !awaits_possible_survivor(cluster, now)
            && !cluster.is_listening();
        let no_other_owner_suspected = lease.suspected_takeover(cluster, now).is_none()
            && self.unrecorded_split.is_none()
            && !cluster.awaits_adopting_peer();
        let may_start =
            keep && settled && admitted && current && no_other_owner_suspected && cluster.disk_error().is_none();

        let not_after = match lease.term() {
            LeaseTerm::Until(end) if may_start => Some(end),
            _ => None,
        };
        Permissions {
            may_keep: keep || lease.awaits_confirmation(cluster, now) || cluster.adoptions().is_joining(),
            may_start,
            restart_only: cluster.may_peer_run_unnoticed(now),
            blocks_data: lease.blocks_data(),
            not_after,
        }
    }
}
