//! Detects a voter whose disk was restored from an older copy, before it votes without the entries that it had accepted
//! (R-LEDGER-3).
//!
//! Every write that other nodes may depend on increments the *write counter* of this node's disk, and nothing
//! decrements it. A node reports its counter once it is durable. For each node identity, the peers keep the highest
//! reported counter and the daemon incarnation that reported it. If a later incarnation starts with a lower counter,
//! its disk has lost data. The check uses the counter at the start of the incarnation, because later writes could raise
//! it above the old value and hide the rollback.
//!
//! The peers' counters are written together with other journal lines, and nothing waits for them. If a crash loses
//! them, the peers report them again.

use crate::replicated_log::ReplicatedLog;
use crate::storage::{JournalLine, WRITE_COUNTERS_KEY};
use hearth_types::{Incarnation, NodeIdentity};

/// The maximum number of node identities whose write counters are tracked. When it is reached, the counters of
/// non-voters are forgotten.
const MAX_TRACKED_IDENTITIES: usize = 64;

impl ReplicatedLog {
    /// Returns the write counter that the local disk will have once the output drained so far is durable.
    pub fn write_counter(&self) -> u64 {
        self.durable.write_counter
    }

    /// Returns the write counter that this incarnation found on the disk at startup.
    pub fn write_counter_at_start(&self) -> u64 {
        self.write_counters.at_start
    }

    /// Checks whether a peer's disk was rolled back. `at_start` is the write counter with which the peer's daemon
    /// started. If another incarnation of `identity` has reported a higher counter, returns that counter. The peer has
    /// then lost its Paxos promises, and its log messages must be ignored.
    pub fn detect_rollback(&self, identity: NodeIdentity, incarnation: Incarnation, at_start: u64) -> Option<u64> {
        let (counter, reported_by) = self.write_counters.peer_counters.get(&identity)?;
        (*reported_by != incarnation && at_start < *counter).then_some(*counter)
    }

    /// Records a durable write counter that a peer has reported. The peer's incarnation must have passed the rollback
    /// check.
    pub fn observe_write_counter(&mut self, identity: NodeIdentity, incarnation: Incarnation, counter: u64) {
        let previous = self.write_counters.peer_counters.get(&identity);
        if previous.is_some_and(|(highest, reported_by)| *reported_by == incarnation && *highest >= counter) {
            return;
        }

        if previous.is_none() && self.write_counters.peer_counters.len() >= MAX_TRACKED_IDENTITIES {
            let voters: Vec<NodeIdentity> = self.voters().iter().map(|voter| voter.identity).collect();
            self.write_counters.peer_counters.retain(|identity, _| voters.contains(identity));
        }

        self.write_counters.peer_counters.insert(identity, (counter, incarnation));
        self.write_counters.is_dirty = true;
    }

    /// Forgets the write counter of a peer whose daemon does not maintain one. The stored value would not reflect that
    /// peer's writes.
    pub fn forget_write_counter(&mut self, identity: NodeIdentity) {
        self.write_counters.is_dirty |= self.write_counters.peer_counters.remove(&identity).is_some();
    }

    /// Gives this node a new persistent identity, because the local disk has lost Paxos promises made under the old
    /// one. The node then joins as if for the first time. The caller must already have abandoned the epoch.
    pub fn replace_identity(&mut self) {
        let fresh = self.params.fresh_identity.0;
        if self.durable.identity.0 == fresh {
            // The disk already uses the fresh identity, as happens with a copied disk. Derive a different identity from
            // it.
            self.params.fresh_identity = NodeIdentity(fresh.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1));
        }

        self.durable.identity = self.params.fresh_identity;
        self.founding.set_identity(self.params.fresh_identity);
        self.needs_rewrite = true;
        self.flush();
    }

    /// Adds the peers' write counters to the journal if they have changed, to be stored with the next write.
    pub fn journal_write_counters(&mut self) {
        if self.stopped || !std::mem::take(&mut self.write_counters.is_dirty) {
            return;
        }

        // Serialising a map of write counters cannot fail.
        let text = serde_json::to_string(&self.write_counters.peer_counters).unwrap_or_default();
        self.durable.notes.insert(WRITE_COUNTERS_KEY.to_owned(), text.clone());
        self.journal.push(JournalLine::Note(WRITE_COUNTERS_KEY.to_owned(), text));
    }
}
