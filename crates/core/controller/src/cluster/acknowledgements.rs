//! Majority leases for three or more voters (R-LEASE-1, R-LEASE-3, R-LEASE-12): how long the voters' acknowledgements
//! keep this node's lease valid, and which nodes this voter still acknowledges.

use crate::cluster::Cluster;
use crate::effects::Effects;
use hearth_types::{MembershipGeneration, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// This voter's revocation of a node, whose heartbeats it no longer acknowledges.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LocalRevocation {
    /// The revoked membership generation. All lower ones are revoked too.
    pub generation: MembershipGeneration,
    /// The ticket of the write that makes the revocation durable.
    pub ticket: u64,
    /// The time at which this voter accepted the loss, or the start of this incarnation if that is later.
    pub at: Timestamp,
}

impl Cluster {
    /// Returns the end of this node's majority lease, or `None` if no majority has acknowledged it.
    ///
    /// The lease needs a majority of the current voters. It also needs a majority of every proposed list of voters that
    /// is not known to be decided or abandoned (R-LEASE-12).
    pub(crate) fn majority_lease_end(&self, now: Timestamp) -> Option<Timestamp> {
        let state = self.cluster_state()?;
        let grant_end = |name: &NodeName| {
            let since = match *name == self.local {
                true => self.acknowledges_itself().then_some(now),
                false => self.members.acked_heartbeat_sent_at(name),
            };
            Some(since? + self.lease_granted_by(name))
        };

        let current_grants = state.voters.iter().map(|voter| {
            let heartbeat = self.members.peer(&voter.name).and_then(|peer| peer.last_heartbeat.as_ref());
            let has_voter_identity =
                voter.name == self.local || heartbeat.is_some_and(|heartbeat| heartbeat.identity == voter.identity);
            has_voter_identity.then(|| grant_end(&voter.name)).flatten()
        });

        let mut until = latest_majority_time(current_grants.collect())?;
        for list in self.possible_next_voters() {
            until = until.min(latest_majority_time(list.iter().map(grant_end).collect())?);
        }
        Some(until)
    }

    /// Returns true if this node counts towards its own majority, which it does until it has accepted its own loss.
    fn acknowledges_itself(&self) -> bool {
        let generation =
            self.cluster_state().and_then(|state| state.nodes.get(&self.local)).map(|node| node.generation);
        !generation.is_some_and(|generation| self.replica.is_revoked(&self.local, generation))
    }

    /// Returns the voter lists of the epochs that may follow the current one, according to the local log and the peers'
    /// heartbeats. A list that a voter has reported counts until that voter reports otherwise, even if it falls silent.
    fn possible_next_voters(&self) -> BTreeSet<Vec<NodeName>> {
        let mut lists = BTreeSet::new();
        let accepted_voters = self.replica.pending_voters();
        if !accepted_voters.is_empty() {
            lists.insert(accepted_voters);
        }

        for (_, peer) in self.members.peers() {
            let Some(heartbeat) = &peer.last_heartbeat else { continue };
            match self.replica.epoch_relation(heartbeat.epoch.as_ref(), &heartbeat.ancestors) {
                hearth_ledger::EpochRelation::Ahead => {
                    lists.insert(heartbeat.voters.clone());
                }
                hearth_ledger::EpochRelation::Same if heartbeat.epoch.is_some() => {
                    let next = heartbeat.quorum_report.as_ref().map(|statement| &statement.next_voters);
                    lists.extend(next.filter(|next| !next.is_empty()).cloned());
                }
                _ => {}
            }
        }
        lists.retain(|list| !list.is_empty());
        lists
    }

    /// Returns the peers that this node must not acknowledge, because the generation in their heartbeats is revoked or
    /// missing (R-LEASE-3).
    pub(crate) fn unacknowledged_nodes(&self) -> BTreeSet<NodeName> {
        let if_revoked = |(name, peer): (&NodeName, &hearth_membership::PeerView)| {
            let generation = peer.last_heartbeat.as_ref().and_then(|heartbeat| heartbeat.generation);
            let is_revoked = generation.is_none_or(|generation| self.replica.is_revoked(name, generation));
            is_revoked.then(|| name.clone())
        };
        self.members.peers().filter_map(if_revoked).collect()
    }

    /// Returns when this voter last acknowledged a node that it has revoked.
    ///
    /// For the local node, this is the time at which it accepted its own loss. It counted towards its own majority
    /// until then, so its address gate may stay open for one more lease, whatever its daemon does.
    pub(crate) fn last_acknowledged_at(&self, node: &NodeName, revocation: &LocalRevocation) -> Timestamp {
        let from_membership = || self.members.last_acked_peer_at(node);
        if *node == self.local { revocation.at } else { self.unlisted_since(node).unwrap_or_else(from_membership) }
    }

    /// Records the revocations that this input has caused. Heartbeats report them once all writes so far are durable.
    pub(crate) fn note_revocations(&mut self, now: Timestamp) {
        for (node, generation) in self.replica.revoked_generations() {
            let is_known = self.revoked.get(node).is_some_and(|revocation| revocation.generation >= generation);
            if !is_known {
                self.revoked.insert(node.clone(), LocalRevocation { generation, ticket: self.ticket, at: now });
            }
        }
    }

    /// Handles the report that all writes up to `ticket` are durable.
    pub(crate) fn handle_persisted(&mut self, fx: &mut Effects, ticket: u64) {
        let before = self.durable_ticket;
        let after = before.max(ticket);
        self.durable_ticket = after;
        fx.boot_note_dirty |= self.rollback.on_persisted(after);
        self.grant_durable_bounds(fx);
        if self.revoked.values().any(|revocation| revocation.ticket > before && revocation.ticket <= after) {
            // A revocation has become durable, and the DC is waiting for this voter to report it.
            fx.heartbeat_now = true;
        }
    }
}

/// Returns the latest time that more than half of `times` have reached. `None` counts as earlier than any time.
fn latest_majority_time(mut times: Vec<Option<Timestamp>>) -> Option<Timestamp> {
    times.sort_unstable_by(|a, b| b.cmp(a));
    times.get(times.len() / 2).copied().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Option<Timestamp> {
        Some(Timestamp(ms))
    }

    #[test]
    fn half_of_the_voters_cannot_grant_a_lease() {
        // A lease needs acknowledgements from more than half of the voters (R-LEASE-1).
        assert_eq!(latest_majority_time(vec![at(9), at(5), None]), at(5));
        assert_eq!(latest_majority_time(vec![at(9), None, None]), None);
        assert_eq!(latest_majority_time(vec![at(9), at(8), None, None]), None);
        assert_eq!(latest_majority_time(vec![at(9), at(8), at(3), None]), at(3));
        assert_eq!(latest_majority_time(vec![at(9), at(1), at(8), at(3), None]), at(3));
    }
}
