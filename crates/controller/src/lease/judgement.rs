//! Whom this node counts as dead among more than two machines, and what it states of that (R-LEASE-2).

use crate::cluster::Cluster;
use crate::cluster::vouches::Revoked;
use crate::lease::Lease;
use crate::resources::Resources;
use hearth_types::{Index, NodeName, Timestamp};
use hearth_wire::{Heartbeat, NodeStatus, PeerReport, Revocation, Statement};
use std::time::Duration;

impl Lease {
    /// Whether a node counts as dead by our own ears. A paused node accuses nobody (R-MEM-5); a machine that came up
    /// without its state is not what it was.
    fn is_dead_here(&self, cluster: &Cluster, now: Timestamp, node: &NodeName) -> bool {
        let deadtime = cluster.config().cluster.timing.deadtime;
        let unlisted = || cluster.unlisted_since(node).is_some_and(|since| now.since(since) >= deadtime);
        let gone = *node != *cluster.local()
            && (cluster.members().is_dead(node, now) || cluster.is_another(node) || unlisted());
        gone && !self.is_suspended() && cluster.connectivity().links_have_carrier()
    }

    /// Says in the reports of peers who is alive and who has not been for deadtime.
    pub(crate) fn judge_reports(&self, cluster: &Cluster, now: Timestamp, reports: &mut [PeerReport]) {
        for report in reports.iter_mut().filter(|_| cluster.is_many()) {
            let dead = self.is_dead_here(cluster, now, &report.node);
            let alive = !dead && cluster.members().is_alive(&report.node);
            report.alive = (dead || alive).then_some(alive);
        }
    }

    /// For a majority of voters, by their own heartbeats, it has not been alive for deadtime (R-LEASE-2).
    pub(crate) fn is_dead_for_majority(&self, cluster: &Cluster, now: Timestamp, node: &NodeName) -> bool {
        // Who has not applied its admission speaks of what it was before: it would be lost again as soon as it is let in.
        let since = || cluster.admissions().get(node).map_or(Index(0), |(_, since)| *since);
        let says_dead = |heartbeat: &Heartbeat| {
            heartbeat.from != *node && heartbeat.says_dead(node) && heartbeat.applied >= since()
        };
        let others = cluster.count_voters(false, says_dead);
        // With our own word it is one more at most, and most of the time that is too few anyway.
        cluster.is_majority(others + 1)
            && cluster.is_majority(others + cluster.count_own(self.is_dead_here(cluster, now, node)))
    }

    /// Whether the leader of our log is gone for a majority of voters, or says that it leaves (R-MEM-6), or that it cannot
    /// write (R-LEDGER-3).
    pub(crate) fn leader_is_gone(&self, cluster: &Cluster, now: Timestamp) -> bool {
        let Some(leader) = cluster.ledger().leader().filter(|leader| *leader != *cluster.local()) else {
            return false;
        };
        let claimed = cluster.members().peer(&leader).and_then(|peer| peer.last_heartbeat.as_ref());
        let leaves = claimed.is_some_and(|claimed| claimed.status == NodeStatus::Leaving);
        leaves || cluster.says_it_cannot_write(&leader) || self.is_dead_for_majority(cluster, now, &leader)
    }

    /// What this node states as one of more than two.
    pub(crate) fn make_statement(&self, cluster: &Cluster, now: Timestamp, epoch_age: Duration) -> Option<Statement> {
        if !cluster.is_many() {
            return None;
        }
        let unheard = |node: &NodeName| {
            cluster.members().peer(node).is_none_or(|peer| peer.liveness == hearth_membership::Liveness::NeverSeen)
        };
        let unlisted = cluster.ledger().record().into_iter().flat_map(|record| record.nodes.keys());
        let unlisted = unlisted.filter(|node| !cluster.config().cluster.nodes.contains(node));
        let others = cluster.config().cluster.nodes.iter().chain(unlisted).filter(|node| **node != *cluster.local());
        let micros = |span: Duration| span.as_micros().min(u128::from(u32::MAX)) as u32;
        let stated = |(node, revoked): (&NodeName, &Revoked)| {
            let current = cluster.ledger().record().and_then(|record| record.nodes.get(node));
            let over = current.is_some_and(|current| current.admission > revoked.admission);
            // Only what is durable: a voter that forgot it could vouch again (R-LEASE-3).
            (revoked.ticket <= cluster.durable_ticket() && !over).then(|| Revocation {
                node: node.clone(),
                admission: revoked.admission,
                age_us: micros(now.since(cluster.last_vouched_at(node, revoked))),
                granted_ms: cluster.longest_grant_ms(node),
            })
        };
        Some(Statement {
            unheard: others.filter(|node| unheard(node) && self.is_dead_here(cluster, now, node)).cloned().collect(),
            next: cluster.ledger().accepted_end(),
            revoked: cluster.revoked().iter().filter_map(stated).collect(),
            epoch_age_ms: epoch_age.as_millis().min(u128::from(u32::MAX)) as u32,
        })
    }

    /// Before anything is decided: a record that this daemon cannot speak is given up, and what runs by it is stopped.
    /// What it holds is not founded anew either, or the half of the cluster that was taken back would run beside the other.
    pub(crate) fn give_up_unspoken(&mut self, cluster: &mut Cluster, resources: &mut Resources) {
        let Some(record) = cluster.ledger().record().cloned().filter(|record| !cluster.speaks(record.wire_version))
        else {
            return;
        };
        cluster.ledger_mut().set_refused_version(Some(record.wire_version));
        cluster.ledger_mut().give_up_epoch();
        cluster.ledger_mut().discard_retained();
        let mut shadow = record;
        shadow.assignments.clear();
        resources.set_shadow(Some(shadow));
        self.confirmed = false;
    }

    /// A machine that says that it cannot write, where nothing can be decided without it.
    pub(crate) fn is_held_up_by<'a>(&self, cluster: &'a Cluster) -> Option<&'a NodeName> {
        let decides = cluster.has_quorum() && self.confirmed;
        cluster.config().cluster.nodes.iter().filter(|_| !decides).find(|name| cluster.says_it_cannot_write(name))
    }
}
