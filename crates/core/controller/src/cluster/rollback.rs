//! Detects a state disk that was rolled back to an older copy (R-LEDGER-3), for example by a VM snapshot, a file system
//! rollback, or a backup that was restored while the daemon was stopped.
//!
//! Heartbeats and segments carry the sender's write counter, and never a value that is not durable yet. A node that has
//! seen a higher counter than a peer's incarnation started with ignores that peer's log messages and notifies it. The
//! peer then rejoins under a new identity.
//!
//! With three or more nodes, a restarted voter stays out of the replicated log until the others have had time to notify
//! it. The first peers that it reaches may be those that do not know of the rollback.

use crate::Severity;
use crate::cluster::Cluster;
use crate::effects::Effects;
use hearth_cib::ClusterState;
use hearth_ledger::{EpochRelation, Note};
use hearth_membership::PeerView;
use hearth_types::{MessageNumber, NodeName, Timestamp};
use hearth_wire::{Heartbeat, PeerReport, WriteCounter};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, VecDeque};

/// This node's write counter, and the rollbacks of peers that it has reported.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RollbackDetector {
    /// The value of the write counter that is durable on this disk.
    durable_counter: u64,
    /// The ticket of each write in progress and the counter that it will make durable, oldest first.
    pending: VecDeque<(u64, u64)>,
    /// True while this incarnation stays out of the replicated log, so that the peers have time to report a rollback.
    pub listening: bool,
    /// The peers whose rollback has been logged.
    reported_peers: BTreeSet<NodeName>,
    /// The reason why this node has taken a new identity. It is cleared when the node rejoins.
    pub identity_change_reason: Option<String>,
    /// The last message number that this node used under a previous identity. Reports on messages up to this one refer
    /// to that identity.
    pub identity_changed_at: MessageNumber,
}

impl RollbackDetector {
    /// Creates a detector for a disk with the given write counter. `listening` is true if the node may have voted
    /// before.
    pub(crate) fn new(durable_counter: u64, listening: bool) -> RollbackDetector {
        RollbackDetector { durable_counter, listening, ..RollbackDetector::default() }
    }

    pub(crate) fn on_write_started(&mut self, ticket: u64, counter: u64) {
        self.pending.push_back((ticket, counter));
    }

    /// Returns the value that the write counter will have once all writes in progress are durable.
    pub(crate) fn pending_counter(&self) -> u64 {
        self.pending.back().map_or(self.durable_counter, |(_, counter)| *counter)
    }

    /// Returns the durable value of the write counter.
    pub(crate) fn durable_counter(&self) -> u64 {
        self.durable_counter
    }

    /// Forgets the writes in progress after one has failed, because they will never be durable.
    pub(crate) fn on_write_failed(&mut self) {
        self.pending.clear();
    }

    /// Records that all writes up to `ticket` are durable. Returns true if the counter has risen.
    pub(crate) fn on_persisted(&mut self, ticket: u64) -> bool {
        let before = self.durable_counter;
        while let Some((_, counter)) = self.pending.front().filter(|(pending_ticket, _)| *pending_ticket <= ticket) {
            self.durable_counter = self.durable_counter.max(*counter);
            self.pending.pop_front();
        }
        self.durable_counter > before
    }
}

impl Cluster {
    /// Returns the write counter for this node's heartbeats. It includes only durable writes, because a lost write
    /// would otherwise look like a rollback.
    pub(crate) fn local_write_counter(&self) -> WriteCounter {
        WriteCounter { at_start: self.replica.write_counter_at_start(), durable: self.rollback.durable_counter }
    }

    /// Returns the write counter that `peer` had reached before its disk was rolled back, or `None` if it was not.
    ///
    /// This applies only if the peer could vote with its remaining state. A peer that has since continued alone under a
    /// permit is handled like any other diverged epoch (R-LEDGER-6).
    pub(crate) fn rolled_back_from(&self, peer: &NodeName) -> Option<u64> {
        self.rolled_back_counter(self.members.peer(peer)?.last_heartbeat.as_ref()?)
    }

    /// Returns the write counter that the sender of `heartbeat` had reached before its disk was rolled back, or `None`
    /// if it was not rolled back or could not vote.
    pub(crate) fn rolled_back_counter(&self, heartbeat: &Heartbeat) -> Option<u64> {
        let could_vote = || {
            let relation = self.replica.epoch_relation(heartbeat.epoch.as_ref(), &heartbeat.ancestors);
            matches!(relation, EpochRelation::Same | EpochRelation::Behind)
        };
        let highest_seen = self.replica.detect_rollback(
            heartbeat.identity,
            heartbeat.incarnation,
            heartbeat.write_counter?.at_start,
        )?;
        (!self.has_no_epoch() && could_vote()).then_some(highest_seen)
    }

    /// Adds the lost write counter to the report on each peer whose disk was rolled back.
    pub(crate) fn add_rollback_reports(&self, reports: &mut [PeerReport]) {
        for report in reports {
            let heartbeat = self.members.peer(&report.node).and_then(|peer| peer.last_heartbeat.as_ref());
            let heartbeat = heartbeat.filter(|heartbeat| heartbeat.incarnation == report.incarnation);
            report.rolled_back_from = heartbeat.and_then(|heartbeat| self.rolled_back_counter(heartbeat));
        }
    }

    /// Returns true if every peer has either received a heartbeat of this incarnation, or been silent for `warntime`
    /// (R-MEM-2).
    fn have_peers_checked_counter(&self, now: Timestamp) -> bool {
        let warntime = self.config.cluster.timing.warntime;
        let has_seen_local = |peer: &PeerView| {
            let is_about_local =
                |report: &&PeerReport| report.node == self.local && report.incarnation == self.incarnation;
            let report = peer.last_heartbeat.as_ref().and_then(|heartbeat| heartbeat.peers.iter().find(is_about_local));
            // A peer that has not accepted this incarnation yet has not checked its counter either.
            peer.is_alive() && report.is_some_and(|report| report.age_us < u32::MAX)
        };
        let is_late = |name: &NodeName| now.since(self.members.silent_since(name)) >= warntime;
        self.members.peers().all(|(name, peer)| has_seen_local(peer) || is_late(name))
    }

    /// Returns true if this node must stay out of the replicated log and only receive heartbeats. That is the case
    /// shortly after a restart. It is also the case if a slow disk has delayed a failover and the peer has since shown
    /// a sign of life.
    pub(crate) fn is_listening(&self) -> bool {
        self.rollback.listening || self.is_failover_contradicted()
    }

    /// Returns a clause for the status if the disk of `peer` was rolled back.
    pub(crate) fn rolled_back_reason(&self, peer: &NodeName) -> Option<String> {
        self.rollback.reported_peers.contains(peer).then(|| {
            "its saved state is older than the state it reported earlier, so it will rejoin as a new member".to_owned()
        })
    }

    /// Schedules the peers' write counters to be stored with the next write, unless a write is in progress. Called at
    /// each tick of the replicated log.
    pub(crate) fn persist_peer_counters(&mut self) {
        if self.rollback.pending.is_empty() {
            self.replica.journal_write_counters();
        }
    }

    fn note_peer_counter(&mut self, heartbeat: &Heartbeat, value: u64) {
        let Some(counter) = heartbeat.write_counter else { return };
        if self.replica.detect_rollback(heartbeat.identity, heartbeat.incarnation, counter.at_start).is_none() {
            self.replica.observe_write_counter(heartbeat.identity, heartbeat.incarnation, value);
        }
    }

    /// Records the write counter in a segment. A node that acts on a segment must know the writes that it depends on,
    /// even if no heartbeat follows.
    pub(crate) fn note_segment_counter(&mut self, from: &NodeName, value: u64) {
        if let Some(heartbeat) = self.members.peer(from).and_then(|peer| peer.last_heartbeat.clone()) {
            self.note_peer_counter(&heartbeat, value);
        }
    }

    /// Ends the listening period once the peers have checked this node's counter, and logs newly detected rollbacks of
    /// peers.
    pub(crate) fn evaluate_rollbacks(&mut self, fx: &mut Effects, now: Timestamp) {
        if self.rollback.listening && self.have_peers_checked_counter(now) {
            self.rollback.listening = false;
            let peers: Vec<NodeName> = self.members.peers().map(|(name, _)| name.clone()).collect();
            // Report a reconnection, so that the log retransmits the messages that were dropped while this node was
            // listening.
            peers.iter().for_each(|peer| self.replica.reconnected(peer));
        }

        // One-way contact suffices, because a notified peer may take a new identity before the contact is two-way.
        let is_rolled_back = |peer: &PeerView| {
            peer.is_receiving()
                && peer.last_heartbeat.as_ref().is_some_and(|heartbeat| self.rolled_back_counter(heartbeat).is_some())
        };
        let rolled_back = self.members.peers().filter(|(_, peer)| is_rolled_back(peer)).map(|(name, _)| name);
        if rolled_back.clone().eq(&self.rollback.reported_peers) {
            return;
        }

        let rolled_back: BTreeSet<NodeName> = rolled_back.cloned().collect();
        for name in rolled_back.difference(&self.rollback.reported_peers) {
            let text = format!(
                "The state of {name} is older than the state it reported earlier. Was a snapshot or a backup restored? \
                 Its vote is ignored, and it will rejoin as a new member."
            );
            fx.events.record_cause(now, Severity::Error, "node-rolled-back", name, text);
        }
        self.rollback.reported_peers = rolled_back;
    }

    /// Records the sender's write counter from a fresh heartbeat. If the heartbeat shows that the local disk was rolled
    /// back, returns a description of the rollback.
    pub(crate) fn check_write_counters(&mut self, heartbeat: &Heartbeat) -> Option<String> {
        match heartbeat.write_counter {
            Some(counter) => self.note_peer_counter(heartbeat, counter.durable),
            None => self.replica.forget_write_counter(heartbeat.identity),
        }

        let is_about_local = |report: &&PeerReport| report.node == self.local && report.incarnation == self.incarnation;
        // An identity that this incarnation has created cannot have been rolled back, unless a copied disk has it too.
        let is_about_current_identity = |report: &&PeerReport| report.last_received > self.rollback.identity_changed_at;
        let highest_seen = heartbeat
            .peers
            .iter()
            .find(is_about_local)
            .filter(is_about_current_identity)
            .and_then(|report| report.rolled_back_from);
        let initial = self.replica.write_counter_at_start();
        let lost_counter = highest_seen.filter(|highest_seen| *highest_seen > initial);
        lost_counter.map(|highest_seen| {
            format!(
                "older than the state it reported earlier ({initial} writes, but {} has seen {highest_seen})",
                heartbeat.from
            )
        })
    }

    /// Describes a rollback within one boot, which the note in /run has revealed without the help of a peer.
    pub(crate) fn describe_local_rollback(&self, highest_seen: u64) -> String {
        let initial = self.replica.write_counter_at_start();
        format!("older than the state it has reported since it booted ({initial} writes instead of {highest_seen})")
    }

    /// Returns true if `state` belongs to a later epoch, in which this node's name votes under another identity. The
    /// node must then have lost its disk and rejoined, and the local state is a copy from before that.
    pub(crate) fn is_superseded_by(&self, state: &ClusterState) -> bool {
        let is_descendant = self.epoch().is_some_and(|epoch| state.ancestors.contains(epoch));
        let local_voter = state.voters.iter().find(|voter| voter.name == self.local);
        is_descendant && local_voter.is_some_and(|local_voter| local_voter.identity != self.replica.identity())
    }

    /// Takes a new identity, because the disk was restored from an older copy.
    pub(crate) fn replace_identity(&mut self, now: Timestamp) {
        self.replica.replace_identity();
        self.rollback.identity_changed_at = self.members.next_message_number(now);
        let cause = "its disk was restored from an older copy, so it must rejoin as a new member";
        self.rollback.identity_change_reason = Some(cause.to_owned());
    }

    /// Clears the reasons why this node had no epoch. Called when a new epoch has begun.
    pub(crate) fn on_epoch_began(&mut self) {
        self.clear_refused_version();
        self.replica.store_note(Note::MismatchedConfig(None));
        self.rollback.identity_change_reason = None;
    }
}
