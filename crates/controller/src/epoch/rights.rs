//! What this node may keep and start, by its lease and by what it knows of others.

use crate::cluster::Cluster;
use crate::epoch::EpochState;
use crate::lease::rules::LeaseTerm;
use crate::lease::{Lease, Participation};
use hearth_executor::Rights;
use hearth_types::Timestamp;
use std::time::Duration;

/// A machine that came back has looked what runs there: no probe takes longer.
const LOOKED_WITHIN: Duration = Duration::from_secs(20);

impl EpochState {
    /// For how long this run has known its epoch decided (R-LEASE-12).
    pub(crate) fn epoch_age(&self, cluster: &Cluster, now: Timestamp) -> Duration {
        now.since(self.epoch_began_at.max(cluster.members().started_at()))
    }

    /// A machine that comes back to one that goes on alone says first what still runs there: its daemon may be new and its
    /// state lost, and its scripts are not. Until the record knows that run, nothing is started beside it. The same holds for
    /// the other one of two voters: it may have gone on alone before it forgot.
    pub(crate) fn awaits_word(&self, cluster: &Cluster, now: Timestamp) -> bool {
        let Some(record) = cluster.ledger().record().filter(|record| !record.has_leases()) else { return false };
        cluster.members().peers().any(|(name, peer)| {
            let votes = || record.voters.iter().any(|voter| voter.name == *name);
            let outside = peer.last_heartbeat.as_ref().is_some_and(|claimed| {
                claimed.epoch.as_ref() != Some(&record.epoch)
                    && claimed.status != hearth_wire::NodeStatus::Leaving
                    && (cluster.ledger().is_sole() || (claimed.epoch.is_none() && votes()))
            });
            let known =
                record.is_admitted(name) && record.nodes.get(name).map(|node| node.incarnation) == peer.incarnation;
            peer.is_alive()
                && outside
                && !known
                && !self.refused_has_spoken(cluster, name)
                && !self.is_idle(name, peer.incarnation)
                && now.since(peer.alive_since) < LOOKED_WITHIN
        })
    }

    pub(crate) fn rights(&self, cluster: &Cluster, lease: &Lease, now: Timestamp) -> Rights {
        let keep = lease.term().holds(now);
        let admitted = cluster.ledger().record().is_some_and(|record| record.is_admitted(cluster.local()));
        // R-LEASE-5: after a silence of a lease it first hears again what is decided.
        let current = !cluster.has_leases() || lease.is_current(now, cluster.lease());
        let settled =
            lease.participation() == Participation::Full && !self.awaits_word(cluster, now) && !cluster.is_listening();
        let sure =
            lease.doubted_for(cluster, now).is_none() && self.untold.is_none() && !cluster.awaits_adopting_peer();
        let start = keep && settled && admitted && current && sure && cluster.disk_failed().is_none();
        let not_after = match lease.term() {
            LeaseTerm::Until(end) if start => Some(end),
            _ => None,
        };
        Rights {
            keep: keep || lease.is_undecided(cluster, now) || cluster.adoptions().is_joining(),
            start,
            only_again: cluster.may_have_unheard_rival(now),
            not_after,
        }
    }
}
