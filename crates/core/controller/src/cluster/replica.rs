//! Every operation with which the controller can change the replicated log.
//!
//! [`Replica`] owns the log, and lends it out only for reading. The operations that are `pub(super)` must stay in step
//! with other fields of `Cluster`, so the other parts reach them only through its methods.

use hearth_cib::Entry;
use hearth_ledger::{Deadtimes, JoinRequest, LogMessage, LogOutput, LogParams, Note, ReplicatedLog, RestoreError};
use hearth_types::{Incarnation, Index, NodeIdentity, NodeName, PermitKind, Timestamp};
use serde::{Deserialize, Deserializer, Serialize};
use std::ops::Deref;

/// This node's replica of the log. It dereferences to the log for queries.
#[derive(Clone, Serialize)]
#[serde(transparent)]
pub(crate) struct Replica {
    log: ReplicatedLog,
}

/// A message that helps a node to join or to catch up. Sending one changes neither the entries nor the epoch.
pub(crate) enum Transfer {
    /// This node's request to join the peer's epoch.
    Join(JoinRequest),
    /// The state at the start of the current epoch, for a voter that is behind.
    EpochOffer,
    /// The current cluster state, as the starting point of a learner.
    Snapshot,
    /// The decided entries from this index on, for a learner.
    DecidedFrom(Index),
    /// A request for the decided entries that this node lacks.
    CatchUpRequest,
}

/// The life cycle.
impl Replica {
    /// Restores the replica from its state file and journal lines, or creates an empty one without a state file.
    pub(crate) fn restore(
        params: LogParams,
        state_file: Option<&str>,
        lines: &[String],
    ) -> Result<Replica, RestoreError> {
        let mut log = ReplicatedLog::restore(params, state_file, lines)?;
        if !log.has_no_epoch() && !log.is_member() {
            // The node left the cluster cleanly, so it is no longer a member of the stored epoch.
            log.abandon_epoch();
        }
        Ok(Replica { log })
    }

    /// Sets the nodes that found a first epoch, and the digest of their list.
    pub(super) fn reconfigure(&mut self, founders: Vec<NodeName>, digest: u64) {
        self.log.reconfigure(founders, digest);
    }

    /// Stops the replica for the rest of this incarnation, because a write has failed.
    pub(super) fn stop(&mut self) {
        self.log.stop();
    }
}

/// Consensus within an epoch.
impl Replica {
    /// Appends an entry. Returns false unless this node is the DC of an epoch that is not ending.
    pub(super) fn propose(&mut self, entry: Entry) -> bool {
        self.log.propose(entry)
    }

    /// Handles a message from an authenticated peer, which may decide entries or begin an epoch.
    pub(crate) fn handle(&mut self, from: &NodeName, message: LogMessage) {
        self.log.handle(from, message);
    }

    /// Advances the logical clock that drives elections and retransmissions.
    pub(crate) fn tick(&mut self) {
        self.log.tick();
    }

    /// Tries to become the DC.
    pub(crate) fn campaign(&mut self) {
        self.log.start_election();
    }

    /// Resynchronises with a peer to which messages may have been lost.
    pub(crate) fn reconnected(&mut self, peer: &NodeName) {
        self.log.notify_reconnected(peer);
    }

    /// Queues a message for `peer`.
    pub(crate) fn send(&mut self, peer: &NodeName, transfer: Transfer) {
        match transfer {
            Transfer::Join(request) => self.log.request_join(peer, request),
            Transfer::EpochOffer => self.log.offer_epoch(peer),
            Transfer::Snapshot => self.log.offer_membership(peer),
            Transfer::DecidedFrom(index) => self.log.send_decided(peer, index),
            Transfer::CatchUpRequest => self.log.request_decided(peer),
        }
    }

    /// Takes the pending outputs, which must take effect in order.
    pub(crate) fn drain(&mut self) -> Vec<LogOutput> {
        self.log.drain()
    }

    /// Takes the pending outputs, including the writes that nothing waits for.
    pub(crate) fn drain_all(&mut self) -> Vec<LogOutput> {
        self.log.drain_all()
    }
}

/// Changes of the epoch.
impl Replica {
    /// Advances the founding of the first epoch with the `reachable` nodes (R-JOIN-1).
    pub(crate) fn poll_founding(&mut self, now: Timestamp, reachable: &[NodeName], has_waited: bool) {
        self.log.poll_founding(now, reachable, has_waited);
    }

    /// Invites `node` to become a voter, in place of `replaced` if that is given. Does nothing except on the DC.
    pub(crate) fn invite(&mut self, node: &NodeName, replaced: Option<&NodeName>) {
        self.log.invite_voter(node, replaced);
    }

    /// Proposes an epoch without the given voters (R-LEDGER-4). Does nothing except on the DC.
    pub(crate) fn remove_voters(&mut self, nodes: &[NodeName]) {
        self.log.remove_voters(nodes);
    }

    /// Proposes an epoch with the same voters. Does nothing except on the DC.
    pub(crate) fn renew_epoch(&mut self) {
        self.log.renew_epoch();
    }

    /// Begins an epoch in which this node is the only voter, **without the consent of the peer** (R-LEDGER-5). The
    /// caller must hold `permit`, or both nodes run the resources.
    ///
    /// `fork_weight` is the number of resources that are active here, and `entries` are the epoch's first entries.
    pub(crate) fn force_epoch(
        &mut self,
        permit: PermitKind,
        fork_weight: u32,
        incarnation: Incarnation,
        entries: Vec<Entry>,
    ) {
        self.log.store_note(Note::ForkWeight(fork_weight));
        self.log.store_note(Note::HeardPeer(false));
        self.log.force_epoch(permit, incarnation, entries);
    }

    /// Leaves the epoch for good, and retains the operators' changes for a merge (R-LEDGER-10).
    pub(crate) fn abandon_epoch(&mut self) {
        self.log.abandon_epoch();
    }

    /// Records an epoch number that a peer has reported, so that new epochs get a higher one.
    pub(crate) fn observe_epoch_number(&mut self, number: u64) {
        self.log.observe_epoch_number(number);
    }
}

/// The facts that are stored beside the entries.
impl Replica {
    /// Stores a note, which is durable before any later output becomes visible.
    pub(crate) fn store_note(&mut self, note: Note<'_>) {
        self.log.store_note(note);
    }

    /// Stores [`Note::LongestDeadtimes`] with the next write, for a change that nothing has to wait for.
    pub(super) fn defer_longest_deadtimes(&mut self, deadtimes: &Deadtimes) {
        self.log.defer_longest_deadtimes(deadtimes);
    }

    /// Stamps the operators' newest changes with the wall time. Returns true if that needs a write of its own.
    pub(crate) fn stamp_changes(&mut self, wall_ms: u64) -> bool {
        self.log.stamp_changes(wall_ms)
    }

    /// Records that the retained changes have been merged into the current epoch.
    pub(crate) fn finish_merge(&mut self, wall_ms: u64) {
        self.log.finish_merge(wall_ms);
    }
}

/// The protection against disks that were restored from an older copy (R-LEDGER-3).
impl Replica {
    /// Records a write counter that a peer has reported.
    pub(super) fn observe_write_counter(&mut self, identity: NodeIdentity, incarnation: Incarnation, counter: u64) {
        self.log.observe_write_counter(identity, incarnation, counter);
    }

    /// Forgets the write counter of a peer.
    pub(super) fn forget_write_counter(&mut self, identity: NodeIdentity) {
        self.log.forget_write_counter(identity);
    }

    /// Adds the peers' write counters to the next write.
    pub(super) fn journal_write_counters(&mut self) {
        self.log.journal_write_counters();
    }

    /// Takes a new identity. The epoch must already have been abandoned.
    pub(super) fn replace_identity(&mut self) {
        // The retained commands are as old as the disk, and may have been withdrawn long ago.
        self.log.discard_retained_changes();
        self.log.replace_identity();
    }
}

impl Deref for Replica {
    type Target = ReplicatedLog;

    fn deref(&self) -> &ReplicatedLog {
        &self.log
    }
}

impl<'de> Deserialize<'de> for Replica {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Replica, D::Error> {
        let mut log = ReplicatedLog::deserialize(deserializer)?;
        log.relink_journal();
        Ok(Replica { log })
    }
}
