//! Read-only queries on the log: the leader, the decided state, and the pending entries.

use super::ReplicatedLog;
use crate::paxos::Paxos;
use hearth_cib::{ClusterState, Entry, Voter};
use hearth_types::{EpochName, Index, NodeIdentity, NodeName};

/// The number of undecided entries, or of ticks without a decision, beyond which only a new Paxos round can help.
const MAX_UNDECIDED: usize = 64;

impl ReplicatedLog {
    /// Returns the persistent identity of this node.
    pub fn identity(&self) -> NodeIdentity {
        self.durable.identity
    }

    /// Returns the cluster state as applied on this node, or `None` before the first epoch and after an epoch was
    /// abandoned.
    pub fn cluster_state(&self) -> Option<&ClusterState> {
        self.cluster_state.as_ref()
    }

    pub(crate) fn voters(&self) -> &[Voter] {
        self.cluster_state.as_ref().map_or(&[], |state| &state.voters)
    }

    /// Returns the epoch that this node is in.
    pub fn epoch(&self) -> Option<&EpochName> {
        self.cluster_state.as_ref().map(|state| &state.epoch)
    }

    /// Returns the epochs that this node has abandoned, in which it never votes again.
    pub fn abandoned_epochs(&self) -> &[EpochName] {
        &self.durable.abandoned_epochs
    }

    /// Returns the highest epoch number that this node has ever seen.
    pub fn highest_epoch_number(&self) -> u64 {
        self.durable.highest_epoch_number
    }

    /// Returns true if this node is the only voter.
    pub fn is_sole_voter(&self) -> bool {
        self.paxos.is_none() && self.is_voter()
    }

    /// Returns true if this node is a voter of its epoch.
    pub fn is_voter(&self) -> bool {
        self.voters().iter().any(|voter| voter.name == self.params.local && voter.identity == self.durable.identity)
    }

    /// Returns the DC as far as this node knows: the Paxos leader, once it is in its accept phase.
    pub fn dc(&self) -> Option<NodeName> {
        self.dc_name().cloned()
    }

    /// Returns true if this node knows of a DC.
    pub fn has_dc(&self) -> bool {
        self.dc_name().is_some()
    }

    fn dc_name(&self) -> Option<&NodeName> {
        if self.stopped {
            return None;
        }
        if self.is_sole_voter() {
            return Some(&self.params.local);
        }
        if self.is_state_ahead_of_log() {
            return None;
        }
        let (pid, accepting) = self.paxos.as_ref()?.current_leader()?;
        accepting.then(|| self.voters().get(pid as usize - 1).map(|voter| &voter.name)).flatten()
    }

    /// Returns true if this node's cluster state is ahead of its own log, because other voters have sent it decided
    /// entries (R-LEDGER-2).
    ///
    /// The leader that the local log names is then of no use, even if it is this node. Either an unreachable node has
    /// replaced it as leader, or it is unreachable itself (R-LEDGER-8).
    pub fn is_state_ahead_of_log(&self) -> bool {
        self.paxos.as_ref().is_some_and(|paxos| self.applied_count > paxos.decided_count())
    }

    /// Returns the Paxos leader to which this voter has made its promise, even if that leader has not reached the
    /// accept phase yet.
    pub fn leader(&self) -> Option<NodeName> {
        if self.is_sole_voter() {
            return Some(self.params.local.clone());
        }
        let (pid, _) = self.paxos.as_ref()?.current_leader()?;
        self.voters().get((pid as usize).checked_sub(1)?).map(|voter| voter.name.clone())
    }

    /// Returns true if this node is the DC, and may therefore propose entries.
    pub fn is_dc(&self) -> bool {
        self.dc_name() == Some(&self.params.local)
    }

    /// Returns the index of the last entry that is known to be decided.
    pub fn decided_index(&self) -> Index {
        self.cluster_state.as_ref().map_or(Index(0), |state| state.applied)
    }

    /// Returns true if an accepted entry is not decided yet.
    pub fn has_undecided_entries(&self) -> bool {
        self.accepted_count() > self.applied_count
    }

    /// Returns the number of accepted entries that are not decided yet.
    pub fn undecided_count(&self) -> usize {
        self.accepted_count().saturating_sub(self.applied_count)
    }

    fn accepted_count(&self) -> usize {
        self.paxos.as_ref().map_or(0, Paxos::accepted_idx)
    }

    /// Returns true if too many entries are undecided, or if no entry has been decided for too long. Either a voter is
    /// absent, or a new election is needed. The caller should start that election once all voters are reachable. This
    /// check bounds the size of the log while a voter is absent for a long time.
    pub fn is_stuck(&self) -> bool {
        self.stalled_ticks > MAX_UNDECIDED || self.accepted_count() > self.applied_count + MAX_UNDECIDED
    }

    /// Returns the durable note stored under `key`.
    pub(crate) fn note(&self, key: &str) -> Option<&str> {
        self.durable.notes.get(key).map(String::as_str)
    }

    /// Returns the decided entries of the current epoch, oldest first.
    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        let log = self.durable.epoch.as_ref().map_or(&[][..], |stored_epoch| stored_epoch.log.entries());
        log.iter().take(self.applied_count).map(|item| &*item.0)
    }

    /// Returns the accepted entries that are not known to be decided, oldest first and with batches flattened. A node
    /// that continues alone starts by applying them (R-LEDGER-5).
    pub fn undecided_entries(&self) -> impl Iterator<Item = &Entry> {
        let log = self.durable.epoch.as_ref().map_or(&[][..], |stored_epoch| stored_epoch.log.entries());
        log.iter().skip(self.applied_count).flat_map(|item| item.0.flatten_batch())
    }
}
