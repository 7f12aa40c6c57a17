//! Among more than two machines: who votes, and who takes part without a vote (R-LEDGER-2, R-LEDGER-4).
//!
//! Who takes part without a vote is in the record, holds by the lease that the voters give it, and is told by them what
//! is decided. When a voter is gone, its vote goes to such a node.

use crate::agreement::REPEAT;
use crate::cluster::Cluster;
use crate::epoch::EpochState;
use crate::epoch::proofs::must_keep_voters;
use crate::lease::Lease;
use hearth_cib::{MemberState, Record, VOTERS_MAX, Voter};
use hearth_ledger::{Join, is_learner_of};
use hearth_membership::PeerView;
use hearth_types::{Index, NodeIdentity, NodeName, Timestamp};
use hearth_wire::{Heartbeat, NodeStatus};

/// Whether a node is among those of the list that found an epoch and vote in it first.
pub(crate) fn may_found(cluster: &Cluster, name: &NodeName) -> bool {
    cluster.config().cluster.nodes.iter().take(VOTERS_MAX).any(|known| known == name)
}

/// Whether who asked to be let in was admitted in this run.
fn is_let_in(cluster: &Cluster, record: &Record, node: &NodeName, join: &Join) -> bool {
    let known = record.nodes.get(node);
    known.is_some_and(|known| known.incarnation == join.incarnation && known.identity == Some(join.identity))
        && record.is_admitted(node)
        && cluster.members().is_alive(node)
}

/// Returns true if the remaining voters sustain every owner's lease without the new voter, which acknowledges nobody before it
/// votes. Otherwise an owner would lose its majority, and stop, as soon as it accepts the new list (R-LEASE-12).
fn would_carry(cluster: &Cluster, record: &Record, new: &NodeName, gone: Option<&NodeName>) -> bool {
    let stays = |voter: &&Voter| voter.name != *new && Some(&voter.name) != gone;
    let remaining: Vec<&Voter> = record.voters.iter().filter(stays).collect();
    let is_owner = |node: &&NodeName| record.is_admitted(node) && record.active_on(node).next().is_some();
    let is_majority = |count: usize| count * 2 > remaining.len() + 1;

    let is_local = |voter: &Voter| voter.name == *cluster.local();
    let present = || remaining.iter().filter(|voter| is_local(voter) || cluster.voter_heartbeat(voter).is_some());
    // The first heartbeats of a restarted voter acknowledge nobody.
    let acknowledges = |voter: &Voter, owner: &NodeName| {
        let mut reports = cluster.voter_heartbeat(voter).into_iter().flat_map(|heartbeat| &heartbeat.peers);
        is_local(voter) || voter.name == *owner || reports.any(|it| it.node == *owner && it.vouch.is_some())
    };
    let keeps_lease = |owner: &NodeName| is_majority(present().filter(|voter| acknowledges(voter, owner)).count());
    let mut owners = record.nodes.keys().filter(is_owner).filter(|node| *node != new && is_present(cluster, node));
    !record.has_leases() || (is_majority(present().count()) && owners.all(keeps_lease))
}

fn is_present(cluster: &Cluster, node: &NodeName) -> bool {
    node == cluster.local() || cluster.members().is_alive(node)
}

/// Peers that take part in our epoch without a vote and are heard, by their newest heartbeat.
pub(crate) fn learners_here<'a>(
    cluster: &'a Cluster,
    record: &'a Record,
) -> impl Iterator<Item = (&'a NodeName, &'a Heartbeat)> {
    let heard = |peer: &&PeerView| peer.is_alive() && !peer.is_cloned();
    let peers = cluster.members().peers().filter(move |(_, peer)| heard(peer));
    let claims = peers.filter_map(|(name, peer)| Some((name, peer.last_heartbeat.as_deref()?)));
    claims.filter(|(name, claimed)| cluster.is_many() && is_learner_of(record, name, claimed.identity))
}

/// Nodes that take part by the record without a vote, and as which machine.
pub(crate) fn without_a_vote<'a>(
    cluster: &'a Cluster,
    record: &'a Record,
) -> impl Iterator<Item = (&'a NodeName, NodeIdentity)> {
    let known = record.nodes.iter().filter_map(|(name, node)| Some((name, node.identity?)));
    known.filter(|(name, identity)| cluster.is_many() && is_learner_of(record, name, *identity))
}

/// Nodes that take part without a vote and could have one, in the order of the node list.
fn spares(cluster: &Cluster, record: &Record) -> Vec<NodeName> {
    let fit = |name: &NodeName, claimed: &Heartbeat| {
        claimed.epoch.as_ref() == Some(&record.epoch)
            && claimed.status == NodeStatus::Active
            && record.is_admitted(name)
            && record.nodes.get(name).is_some_and(|node| node.incarnation == claimed.incarnation)
            && !cluster.leaving().contains(name)
            && !cluster.is_refused(name)
            && cluster.rolled_back_from(name).is_none()
            && cluster.is_alive_for_majority(name)
    };
    let here = learners_here(cluster, record).filter(|(name, claimed)| fit(name, claimed));
    let mut names: Vec<NodeName> = here.map(|(name, _)| name.clone()).collect();
    names.sort_by_key(|name| record.node_order.iter().position(|known| known == name));
    names
}

/// Whether somebody could take the vote of one that is gone: then the voters do not shrink (R-LEDGER-4).
pub(crate) fn has_spare(cluster: &Cluster) -> bool {
    cluster.ledger().record().is_some_and(|record| !spares(cluster, record).is_empty())
}

/// What was decided from that index on is told to who takes part without a vote: the DC's part, so that nobody waits
/// for a heartbeat. Whoever does not hear the DC asks another voter.
pub(crate) fn tell_learners(cluster: &mut Cluster, from: Index) {
    let Some(record) = cluster.ledger().record().filter(|_| cluster.is_many() && cluster.ledger().is_dc()) else {
        return;
    };
    let ours = |claimed: &Heartbeat| claimed.epoch.as_ref() == Some(&record.epoch);
    let here = learners_here(cluster, record).filter(|(_, claimed)| ours(claimed));
    let names: Vec<NodeName> = here.map(|(name, _)| name.clone()).collect();
    names.iter().for_each(|name| cluster.ledger_mut().tell_decided(name, from));
}

/// Whose votes others may get, or nobody (R-LEDGER-4): voters that are lost or have left, and do not speak as ones.
pub(crate) fn gone_voters(lease: &Lease, cluster: &Cluster, now: Timestamp, record: &Record) -> Vec<NodeName> {
    let is_gone = |voter: &&Voter| {
        let gone = match record.nodes.get(&voter.name).map(|node| node.member) {
            Some(MemberState::Lost | MemberState::Left) => true,
            // It founded the epoch and was gone before it took part: there is no loss to wait for.
            Some(MemberState::Out) | None => lease.is_dead_for_majority(cluster, now, &voter.name),
            Some(MemberState::Admitted) => false,
        };
        gone && voter.name != *cluster.local() && cluster.voter_heartbeat(voter).is_none()
    };
    record.voters.iter().filter(|_| cluster.is_many()).filter(is_gone).map(|voter| voter.name.clone()).collect()
}

impl EpochState {
    /// The DC: lets nodes that were admitted vote, one at a time; where there is no vote to give they take part without.
    pub(crate) fn invite(&mut self, cluster: &mut Cluster, lease: &Lease, now: Timestamp) {
        if now.since(self.invited_at) < REPEAT || !(cluster.ledger().is_sole() || cluster.is_many()) {
            return;
        }
        // A second voter would end the wait for a returning node to say what still runs there (R-MEM-8).
        if self.awaits_word(cluster, now) {
            return;
        }
        if cluster.ledger().is_sole() && !self.joins.is_empty() && lease.would_lapse_in_pair(cluster, now) {
            return;
        }
        // One change of voters at a time, and a proof under way goes first (R-LEDGER-2, R-LEASE-12).
        let changing = || {
            cluster.ledger().has_undecided()
                || !cluster.ledger().accepted_end().is_empty()
                || must_keep_voters(cluster, now)
        };
        if let Some((node, gone)) = self.next_voter(cluster, lease, now).filter(|_| !changing()) {
            self.invited_at = now;
            return cluster.ledger_mut().invite(&node, gone.as_ref());
        }
        let Some(record) = cluster.ledger().record().filter(|record| cluster.is_many() && record.has_leases()) else {
            return;
        };
        let without = self.joins.iter().filter(|(node, join)| is_let_in(cluster, record, node, join));
        let names: Vec<NodeName> = without.map(|(node, _)| node.clone()).collect();
        for node in names {
            self.invited_at = now;
            cluster.ledger_mut().offer_membership(&node);
        }
    }

    /// Who is to vote next, and whose vote it gets; none: nobody, or not now.
    fn next_voter(&self, cluster: &Cluster, lease: &Lease, now: Timestamp) -> Option<(NodeName, Option<NodeName>)> {
        let record = cluster.ledger().record()?;
        let joins = self.joins.iter().filter(|(node, join)| is_let_in(cluster, record, node, join));
        let joins = joins.map(|(node, _)| node.clone());
        let gone = gone_voters(lease, cluster, now, record).into_iter().next();
        let mut candidates = joins.chain(spares(cluster, record));
        candidates.find_map(|node| {
            let takes_own = record.voters.iter().any(|voter| voter.name == node);
            let gone = gone.clone().filter(|_| !takes_own);
            let room = takes_own || gone.is_some() || record.voters.len() < VOTERS_MAX;
            (room && would_carry(cluster, record, &node, gone.as_ref())).then_some((node, gone))
        })
    }
}
