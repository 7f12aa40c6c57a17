//! Sends decided entries to a node that does not vote or cannot reach the DC (R-LEDGER-2). Any voter can send them.
//! They update only the receiver's cluster state; a voter's own log catches up when it reaches the DC again.

use crate::message::LogMessage;
use crate::replicated_log::ReplicatedLog;
use hearth_cib::Entry;
use hearth_types::{EpochName, Index, NodeName};

/// The maximum number of entries in one response: about 10 kB at 300 bytes per entry.
const MAX_RESPONSE_ENTRIES: usize = 32;

impl ReplicatedLog {
    /// Asks `node` for the decided entries that this node has not applied yet.
    pub fn request_decided(&mut self, node: &NodeName) {
        let Some(state) = &self.cluster_state else { return };
        let message = LogMessage::RequestDecided { epoch: state.epoch.clone(), from: state.applied.next() };
        self.send(node, message);
    }

    pub(crate) fn respond_with_decided(&mut self, to: &NodeName, epoch: &EpochName, from: Index) {
        let (Some(state), Some(stored_epoch), Some(paxos)) = (&self.cluster_state, &self.durable.epoch, &self.paxos)
        else {
            return;
        };
        if state.epoch != *epoch {
            return;
        }

        // Send only the decided part of this voter's log. Later entries may never be decided.
        let decided = paxos.decided_count().min(stored_epoch.log.entries().len());
        let Some(first) = from.0.checked_sub(stored_epoch.base_state.applied.next().0).map(|first| first as usize)
        else {
            return;
        };
        let available = stored_epoch.log.entries().get(first..decided).unwrap_or_default();
        let entries: Vec<Entry> =
            available.iter().take(MAX_RESPONSE_ENTRIES).map(|item| Entry::clone(&item.0)).collect();

        if !entries.is_empty() {
            self.send(to, LogMessage::Decided { epoch: epoch.clone(), from, entries });
        }
    }

    /// Applies the entries that are new, and asks `sender` for more if its response was full. A restarted learner needs its
    /// whole epoch again before `deadtime` has passed.
    pub(crate) fn apply_received_entries(
        &mut self,
        sender: &NodeName,
        epoch: &EpochName,
        from: Index,
        entries: Vec<Entry>,
    ) {
        if self.epoch() != Some(epoch) || (self.paxos.is_none() && !self.is_learner()) {
            return;
        }

        self.flush();
        let (is_full, applied_before) = (entries.len() == MAX_RESPONSE_ENTRIES, self.applied_count);
        for (index, entry) in (from.0..u64::MAX).zip(entries) {
            if self.cluster_state.as_ref().is_some_and(|state| index == state.applied.next().0) {
                self.applied_count += 1;
                self.apply_entry(entry.into());
            }
        }
        if is_full && self.applied_count > applied_before {
            self.request_decided(sender);
        }
    }
}
