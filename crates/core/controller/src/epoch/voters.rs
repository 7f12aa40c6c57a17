//! Chooses the voters and the learners of a cluster of three or more (R-LEDGER-2, R-LEDGER-4).
//!
//! A learner is a member without a vote. It is in the cluster state, has a lease from the voters, and receives the
//! decided entries from them. When a voter is gone, a learner takes over its vote.

use crate::agreement::RETRY_INTERVAL;
use crate::cluster::Cluster;
use crate::cluster::replica::Transfer;
use crate::epoch::EpochState;
use crate::epoch::proofs::must_keep_voters;
use crate::lease::Lease;
use hearth_cib::{ClusterState, MAX_VOTERS, MemberState, Voter};
use hearth_ledger::{JoinRequest, is_learner_of};
use hearth_membership::PeerView;
use hearth_types::{Index, NodeIdentity, NodeName, Timestamp};
use hearth_wire::{Heartbeat, NodeStatus};

/// Returns true if `name` is among the first nodes of the list, which found an epoch and are its first voters.
pub(crate) fn may_found_epoch(cluster: &Cluster, name: &NodeName) -> bool {
    cluster.config().cluster.nodes.iter().take(MAX_VOTERS).any(|listed| listed == name)
}

/// Returns true if the incarnation that sent `join` has been admitted and is alive.
fn is_joiner_admitted(cluster: &Cluster, state: &ClusterState, node: &NodeName, join: &JoinRequest) -> bool {
    let member = state.nodes.get(node);
    member.is_some_and(|member| member.incarnation == join.incarnation && member.identity == Some(join.identity))
        && state.is_admitted(node)
        && cluster.members().is_alive(node)
}

/// Returns true if every resource owner would keep its lease while `new` becomes a voter (R-LEASE-12).
///
/// The new voter acknowledges no heartbeats until it votes, so the remaining voters alone must form a majority.
/// Otherwise an owner would lose its lease, and stop its resources, as soon as it accepts the new list of voters.
fn would_sustain_leases(cluster: &Cluster, state: &ClusterState, new: &NodeName, gone: Option<&NodeName>) -> bool {
    let stays = |voter: &&Voter| voter.name != *new && Some(&voter.name) != gone;
    let remaining: Vec<&Voter> = state.voters.iter().filter(stays).collect();
    let is_owner = |node: &&NodeName| state.is_admitted(node) && state.resources_active_on(node).next().is_some();
    let is_majority = |count: usize| count * 2 > remaining.len() + 1;

    let is_local = |voter: &Voter| voter.name == *cluster.local();
    let present = || remaining.iter().filter(|voter| is_local(voter) || cluster.voter_heartbeat(voter).is_some());
    // The first heartbeats of a restarted voter acknowledge nobody.
    let acknowledges = |voter: &Voter, owner: &NodeName| {
        let mut reports = cluster.voter_heartbeat(voter).into_iter().flat_map(|heartbeat| &heartbeat.peers);
        is_local(voter)
            || voter.name == *owner
            || reports.any(|report| report.node == *owner && report.acknowledged.is_some())
    };

    let keeps_lease = |owner: &NodeName| is_majority(present().filter(|voter| acknowledges(voter, owner)).count());
    let mut owners =
        state.nodes.keys().filter(is_owner).filter(|node| *node != new && is_local_or_alive(cluster, node));
    !state.has_leases() || (is_majority(present().count()) && owners.all(keeps_lease))
}

fn is_local_or_alive(cluster: &Cluster, node: &NodeName) -> bool {
    node == cluster.local() || cluster.members().is_alive(node)
}

/// Returns the learners of the local epoch that are alive, with their newest heartbeats.
pub(crate) fn alive_learners<'a>(
    cluster: &'a Cluster,
    state: &'a ClusterState,
) -> impl Iterator<Item = (&'a NodeName, &'a Heartbeat)> {
    let is_usable = |peer: &&PeerView| peer.is_alive() && !peer.is_duplicated();
    let peers = cluster.members().peers().filter(move |(_, peer)| is_usable(peer));
    let heartbeats = peers.filter_map(|(name, peer)| Some((name, peer.last_heartbeat.as_deref()?)));
    heartbeats.filter(|(name, heartbeat)| cluster.is_majority_mode() && is_learner_of(state, name, heartbeat.identity))
}

/// Returns the learners in the cluster state, with their identities.
pub(crate) fn learners<'a>(
    cluster: &'a Cluster,
    state: &'a ClusterState,
) -> impl Iterator<Item = (&'a NodeName, NodeIdentity)> {
    let identities = state.nodes.iter().filter_map(|(name, node)| Some((name, node.identity?)));
    identities.filter(|(name, identity)| cluster.is_majority_mode() && is_learner_of(state, name, *identity))
}

/// Returns the learners that could become voters, in the order of the node list.
fn eligible_learners(cluster: &Cluster, state: &ClusterState) -> Vec<NodeName> {
    let is_eligible = |name: &NodeName, heartbeat: &Heartbeat| {
        heartbeat.epoch.as_ref() == Some(&state.epoch)
            && heartbeat.status == NodeStatus::Active
            && state.is_admitted(name)
            && state.nodes.get(name).is_some_and(|node| node.incarnation == heartbeat.incarnation)
            && !cluster.leaving().contains(name)
            && !cluster.is_incompatible(name)
            && cluster.rolled_back_from(name).is_none()
            && cluster.is_alive_for_majority(name)
    };

    let reachable = alive_learners(cluster, state).filter(|(name, heartbeat)| is_eligible(name, heartbeat));
    let mut names: Vec<NodeName> = reachable.map(|(name, _)| name.clone()).collect();
    names.sort_by_key(|name| state.node_order.iter().position(|listed| listed == name));
    names
}

/// Returns true if a learner could replace a voter that is gone. The number of voters then does not shrink
/// (R-LEDGER-4).
pub(crate) fn has_eligible_learner(cluster: &Cluster) -> bool {
    cluster.cluster_state().is_some_and(|state| !eligible_learners(cluster, state).is_empty())
}

/// Sends the entries decided since `from` to the learners, so that they need not wait for a heartbeat. Only the DC does
/// this; a learner without contact to the DC queries another voter.
pub(crate) fn send_decided_to_learners(cluster: &mut Cluster, from: Index) {
    let Some(state) = cluster.cluster_state().filter(|_| cluster.is_majority_mode() && cluster.is_dc()) else {
        return;
    };

    let in_local_epoch = |heartbeat: &Heartbeat| heartbeat.epoch.as_ref() == Some(&state.epoch);
    let reachable = alive_learners(cluster, state).filter(|(_, heartbeat)| in_local_epoch(heartbeat));
    let names: Vec<NodeName> = reachable.map(|(name, _)| name.clone()).collect();
    names.iter().for_each(|name| cluster.replica_mut().send(name, Transfer::DecidedFrom(from)));
}

/// Returns the voters whose votes may be reassigned or dropped (R-LEDGER-4). These voters are lost or have left, and no
/// longer send heartbeats as voters.
pub(crate) fn departed_voters(lease: &Lease, cluster: &Cluster, now: Timestamp, state: &ClusterState) -> Vec<NodeName> {
    let is_gone = |voter: &&Voter| {
        let gone = match state.nodes.get(&voter.name).map(|node| node.member) {
            Some(MemberState::Lost | MemberState::Left) => true,
            // The voter founded the epoch, and disappeared before it was admitted. There will be no `lost` entry to
            // wait for.
            Some(MemberState::NeverJoined) | None => lease.is_dead_for_majority(cluster, now, &voter.name),
            Some(MemberState::Admitted) => false,
        };
        gone && voter.name != *cluster.local() && cluster.voter_heartbeat(voter).is_none()
    };
    state.voters.iter().filter(|_| cluster.is_majority_mode()).filter(is_gone).map(|voter| voter.name.clone()).collect()
}

/// Returns true if only this node and the heartbeat's sender vote in the two diverged epochs. The two nodes then decide
/// which epoch continues by exchanging offers.
///
/// The test uses the voters and not `ha.cf`. Otherwise two nodes that each run alone while the node list is changing
/// would never compare their epochs.
pub(super) fn involves_only_two_nodes(cluster: &Cluster, heartbeat: &Heartbeat) -> bool {
    let Some(state) = cluster.cluster_state() else { return false };
    let has_sole_voter = state.voters.len() == 1 || heartbeat.voters.len() == 1;
    let mut voters = state.voters.iter().map(|voter| &voter.name).chain(&heartbeat.voters);
    (has_sole_voter || !cluster.is_majority_mode())
        && voters.all(|name| [cluster.local(), &heartbeat.from].contains(&name))
}

impl EpochState {
    /// Makes admitted nodes voters, one at a time, or learners if no vote is available. Runs on the DC.
    pub(crate) fn invite_voters(&mut self, cluster: &mut Cluster, lease: &Lease, now: Timestamp) {
        if now.since(self.invited_at) < RETRY_INTERVAL || !(cluster.is_sole_voter() || cluster.is_majority_mode()) {
            return;
        }
        // No voter is added until a returning node has reported its running resources. A second voter would end that
        // waiting period too early (R-MEM-8).
        if self.awaits_peer_report(cluster, now) {
            return;
        }
        if cluster.is_sole_voter() && !self.join_requests.is_empty() && lease.would_expire_in_pair(cluster, now) {
            return;
        }

        // Voters change one at a time, and a proof of lease expiry that is in progress must finish first (R-LEDGER-2,
        // R-LEASE-12).
        let changing = || {
            cluster.replica().has_undecided_entries()
                || !cluster.replica().pending_voters().is_empty()
                || must_keep_voters(cluster, now)
        };
        if let Some((node, gone)) = self.next_voter(cluster, lease, now).filter(|_| !changing()) {
            self.invited_at = now;
            return cluster.replica_mut().invite(&node, gone.as_ref());
        }

        let Some(state) = cluster.cluster_state().filter(|state| cluster.is_majority_mode() && state.has_leases())
        else {
            return;
        };
        let joined = self.join_requests.iter().filter(|(node, join)| is_joiner_admitted(cluster, state, node, join));
        let names: Vec<NodeName> = joined.map(|(node, _)| node.clone()).collect();
        for node in names {
            self.invited_at = now;
            cluster.replica_mut().send(&node, Transfer::Snapshot);
        }
    }

    /// Returns the node that should become a voter next and the voter that it replaces, or `None` if there is no such
    /// node at present.
    fn next_voter(&self, cluster: &Cluster, lease: &Lease, now: Timestamp) -> Option<(NodeName, Option<NodeName>)> {
        let state = cluster.cluster_state()?;
        let joins = self.join_requests.iter().filter(|(node, join)| is_joiner_admitted(cluster, state, node, join));
        let joins = joins.map(|(node, _)| node.clone());
        let gone = departed_voters(lease, cluster, now, state).into_iter().next();
        let mut candidates = joins.chain(eligible_learners(cluster, state));
        candidates.find_map(|node| {
            let replaces_itself = state.voters.iter().any(|voter| voter.name == node);
            let gone = gone.clone().filter(|_| !replaces_itself);
            let has_seat = replaces_itself || gone.is_some() || state.voters.len() < MAX_VOTERS;
            (has_seat && would_sustain_leases(cluster, state, &node, gone.as_ref())).then_some((node, gone))
        })
    }
}
