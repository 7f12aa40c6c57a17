//! One node's replica of the log: the current epoch, the handling of peer messages, and the decided entries.

mod first_epoch;
mod outbox;
mod view;

use crate::durable::{DurableState, EpochState, NextEpoch, RestoreError};
use crate::founding::Founding;
use crate::lazy_text::LazyText;
use crate::message::LogMessage;
use crate::paxos::{Paxos, PaxosInit};
use crate::retained::RetainedChanges;
use crate::storage::{EpochLog, Journal, JournalLine, LogItem};
use crate::write_counters::WriteCounters;
use hearth_cib::{ClusterState, Entry, Rejection};
use hearth_types::{BASELINE_WIRE_VERSION, EpochName, Index, NodeIdentity, NodeName};
use omnipaxos::messages::Message;
use omnipaxos::util::LogEntry;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// The number of log entries after which the DC compacts the log. It does so by starting a new epoch with the same
/// voters from a snapshot. This bounds memory, the log on disk and the restart time (about 300 bytes per entry).
const MAX_EPOCH_ENTRIES: usize = 1000;
/// The number of entries for each resource up to which a pair postpones that while entries keep coming. A move takes four, and
/// no entry is decided while a compaction sends the whole state. A larger cluster cannot wait, because the entries that a
/// voter has missed must fit into one message.
const PAIR_ENTRIES_PER_RESOURCE: usize = 5;

/// The parameters of a [`ReplicatedLog`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LogParams {
    /// The name of this node.
    pub local: NodeName,
    /// The persistent identity that the node adopts if it has no stored state.
    pub fresh_identity: NodeIdentity,
    /// The nodes listed in ha.cf.
    pub nodes: Vec<NodeName>,
    /// The digest of the node list.
    pub digest: u64,
    /// The interval after which the first epoch is proposed again.
    pub retry_interval: Duration,
    /// The seed for the nonces in epoch names.
    pub seed: u64,
}

impl LogParams {
    /// Returns the digest that the founders of an epoch must share. It differs from that of release 0.4.0, because each
    /// founder builds the first cluster state itself, and that release builds another one (R-WIRE-6).
    fn founding_digest(&self) -> u64 {
        self.digest ^ u64::from(BASELINE_WIRE_VERSION)
    }
}

/// An output of the log. Outputs must take effect in order.
#[derive(Clone, Debug)]
pub enum LogOutput {
    /// A write that must be durable before any later output becomes visible.
    Persist {
        /// A new state file, which replaces the old one and its journal.
        state: Option<LazyText>,
        /// The lines to append to the journal.
        lines: Vec<String>,
        /// This node's write counter once the write is durable (see `rollback.rs`).
        write_counter: u64,
    },
    /// A message to send to a peer.
    Send {
        /// The node that the message is sent to.
        to: NodeName,
        /// The message to send.
        message: Box<LogMessage>,
    },
    /// An entry was decided, and was either applied or rejected by the rules of the cluster state.
    Applied {
        /// The index of the entry.
        index: Index,
        /// The log entry that was decided.
        entry: Arc<Entry>,
        /// The reason why the entry had no effect, if it was rejected.
        rejection: Option<Rejection>,
    },
    /// This node has entered a new epoch.
    EpochBegan {
        /// The name of the new epoch.
        epoch: EpochName,
        /// The voters of the new epoch.
        voters: Vec<NodeName>,
    },
}

/// The relation of a peer's epoch to this node's epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EpochRelation {
    /// The epochs are equal, or at least one of the two nodes has none.
    Same,
    /// The peer's epoch descends from this node's.
    Ahead,
    /// This node's epoch descends from the peer's.
    Behind,
    /// Neither epoch descends from the other.
    Diverged,
}

/// One node's replica of the log. Serialise it only while [`Self::is_idle`] holds, and call [`Self::relink_journal`]
/// after deserialising it.
#[derive(Serialize, Deserialize)]
pub struct ReplicatedLog {
    pub(crate) params: LogParams,
    pub(crate) durable: DurableState,
    pub(crate) paxos: Option<Paxos>,
    #[serde(skip)]
    pub(crate) journal: Journal,
    pub(crate) cluster_state: Option<ClusterState>,
    pub(crate) applied_count: usize,
    pub(crate) needs_rewrite: bool,
    journal_line_count: usize,
    #[serde(skip)]
    pub(crate) outputs: Vec<LogOutput>,
    pub(crate) founding: Founding,
    nonce_state: u64,
    /// The node that is being invited to vote, and the voter that it replaces, if any.
    pub(crate) pending_invitation: Option<(NodeName, Option<NodeName>)>,
    /// The number of timer ticks for which proposed entries have been pending without any decision.
    stalled_ticks: usize,
    /// The value of `applied_count` at the last timer tick.
    #[serde(default)]
    applied_at_tick: usize,
    pub(crate) write_counters: WriteCounters,
    /// The longest deadtimes of the nodes, if they have changed and will be stored with the next disk write.
    pub(crate) deferred_deadtimes: Option<crate::Deadtimes>,
    pub(crate) retained: RetainedChanges,
    /// True if the retained operator changes have been modified and will be stored with the next disk write.
    pub(crate) is_retained_dirty: bool,
    /// True if a disk write has failed. The replica then stops, because it can no longer keep its Paxos promises
    /// (R-LEDGER-3).
    pub(crate) stopped: bool,
}

impl std::fmt::Debug for ReplicatedLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Ledger").field("epoch", &self.epoch()).field("decided", &self.decided_index()).finish()
    }
}

impl Clone for ReplicatedLog {
    /// Returns a replica that behaves exactly like this one and shares no state with it.
    ///
    /// # Panics
    /// Panics if [`Self::can_be_cloned`] returns false.
    fn clone(&self) -> ReplicatedLog {
        let mut cloned = ReplicatedLog {
            params: self.params.clone(),
            durable: self.durable.clone(),
            paxos: self.paxos.clone(),
            journal: Journal::default(),
            cluster_state: self.cluster_state.clone(),
            applied_count: self.applied_count,
            needs_rewrite: self.needs_rewrite,
            journal_line_count: self.journal_line_count,
            outputs: self.outputs.clone(),
            founding: self.founding.clone(),
            nonce_state: self.nonce_state,
            pending_invitation: self.pending_invitation.clone(),
            stalled_ticks: self.stalled_ticks,
            applied_at_tick: self.applied_at_tick,
            write_counters: self.write_counters.clone(),
            deferred_deadtimes: self.deferred_deadtimes.clone(),
            retained: self.retained.clone(),
            is_retained_dirty: self.is_retained_dirty,
            stopped: self.stopped,
        };

        if let Some(stored_epoch) = cloned.durable.epoch.as_mut() {
            stored_epoch.log.set_journal(Journal::default());
        }
        cloned.relink_journal();
        cloned.journal.copy_from(&self.journal);
        cloned
    }
}

impl ReplicatedLog {
    /// Restores the replica from its state file and journal lines, or creates an empty one if there is no state file.
    ///
    /// # Errors
    /// The state cannot be parsed or belongs to another node. Nothing has been changed.
    pub fn restore(
        params: LogParams,
        state_file: Option<&str>,
        lines: &[String],
    ) -> Result<ReplicatedLog, RestoreError> {
        let durable = match state_file {
            Some(text) => DurableState::read(text, lines)?,
            None => DurableState::fresh(params.local.clone(), params.fresh_identity),
        };

        if durable.name != params.local {
            return Err(RestoreError::OtherNode { stored: durable.name, local: params.local });
        }

        let founding = Founding::new(
            params.local.clone(),
            durable.identity,
            params.nodes.clone(),
            params.founding_digest(),
            durable.acceptor_state.clone(),
            durable.abandoned_epochs.clone(),
            params.retry_interval,
        );

        let write_counters = WriteCounters::read(&durable);
        let mut restored = ReplicatedLog {
            nonce_state: params.seed,
            params,
            durable,
            paxos: None,
            journal: Journal::default(),
            cluster_state: None,
            applied_count: 0,
            needs_rewrite: state_file.is_none(),
            journal_line_count: lines.len(),
            outputs: Vec::new(),
            founding,
            pending_invitation: None,
            stalled_ticks: 0,
            applied_at_tick: 0,
            write_counters,
            deferred_deadtimes: None,
            retained: RetainedChanges::default(),
            is_retained_dirty: false,
            stopped: false,
        };

        restored.load_epoch();
        restored.load_retained_changes();
        restored.outputs.clear();
        restored.durable.write_counter = restored.write_counters.at_start;
        Ok(restored)
    }

    /// Applies a reloaded node list, which is used to found a first epoch from now on (R-JOIN-1). A proposal accepted
    /// under the old list is carried forward unchanged.
    pub fn reconfigure(&mut self, nodes: Vec<NodeName>, digest: u64) {
        self.params.nodes.clone_from(&nodes);
        self.params.digest = digest;
        self.founding.reconfigure(nodes, self.params.founding_digest());
    }

    /// Stops the replica after a failed write has left the disk in an unknown state. Until the daemon restarts, the
    /// replica does not vote, propose, promise or send anything. The cluster state stays readable, and the restarted
    /// daemon will load its state from the disk.
    pub fn stop(&mut self) {
        self.stopped = true;
        self.outputs.clear();
    }

    /// Returns true if the replica can be serialised: no write or message is pending, and the Paxos call history is
    /// complete.
    pub fn is_idle(&self) -> bool {
        self.outputs.is_empty() && self.journal.is_empty() && self.paxos.as_ref().is_none_or(Paxos::is_idle)
    }

    /// Returns true if the replica can be cloned: no Paxos message is pending, and the call history is complete.
    /// Journal lines may still be pending.
    pub fn can_be_cloned(&self) -> bool {
        self.paxos.as_ref().is_none_or(Paxos::is_idle)
    }

    /// Makes the parts of a deserialised replica share one journal again.
    pub fn relink_journal(&mut self) {
        if let Some(stored_epoch) = self.durable.epoch.as_mut() {
            self.journal = self.paxos.as_ref().map_or_else(|| stored_epoch.log.journal(), Paxos::journal);
            stored_epoch.log.set_journal(self.journal.clone());
        }
    }

    /// Records an epoch number reported by any node, so that new epochs get a higher one.
    pub fn observe_epoch_number(&mut self, number: u64) {
        self.durable.highest_epoch_number = self.durable.highest_epoch_number.max(number);
    }

    /// Stores the text of a note under `key`.
    pub(crate) fn set_note(&mut self, key: &str, value: &str) {
        if self.note(key) != Some(value) {
            self.durable.notes.insert(key.to_owned(), value.to_owned());
            self.journal.push(JournalLine::Note(key.to_owned(), value.to_owned()));
        }
    }

    /// Proposes an entry. Returns false if this node is not the DC, the replica has stopped, or the epoch is ending.
    pub fn propose(&mut self, entry: Entry) -> bool {
        if self.stopped {
            return false;
        }
        if self.is_sole_voter() {
            if let Some(epoch) = self.durable.epoch.as_mut() {
                epoch.log.decide_as_sole_voter(entry);
            }
            self.apply_decided();
            self.compact_if_needed();
            return true;
        }

        if !self.is_dc() {
            return false;
        }
        let Some(paxos) = self.paxos.as_mut() else { return false };
        let accepted = paxos.append(LogItem(entry.into()));
        self.compact_if_needed();
        // No entry is decided before another voter has responded. The message stays in omnipaxos until the next drain,
        // so that consecutive proposals share it, and cost the other voters one write.
        self.flush_writes();
        accepted
    }

    fn compact_if_needed(&mut self) {
        let is_below_pair_limit = |state: &ClusterState| {
            state.node_order.len() <= 2 && self.applied_count < PAIR_ENTRIES_PER_RESOURCE * state.model.resource_count()
        };
        if self.applied_count >= MAX_EPOCH_ENTRIES && !self.cluster_state.as_ref().is_some_and(is_below_pair_limit) {
            self.renew_epoch();
        }
    }

    /// Ends the epoch, and begins one with the same voters and an empty log. Does nothing unless this node is the DC.
    pub fn renew_epoch(&mut self) {
        if self.is_dc() {
            self.change_voters(self.voters().to_vec());
        }
    }

    /// Advances the logical clock that drives elections and retransmissions in omnipaxos.
    pub fn tick(&mut self) {
        if self.stopped {
            return;
        }
        if let Some(paxos) = self.paxos.as_mut() {
            paxos.tick();
            self.stalled_ticks = if self.has_undecided_entries() { self.stalled_ticks + 1 } else { 0 };
            let is_retry_due = self.stalled_ticks > 1 && self.stalled_ticks.is_power_of_two();
            if self.is_dc() && is_retry_due && !self.is_stuck() {
                // omnipaxos does not resend `Accepted`, so the loss of that message would block a pair forever. A no-op
                // entry makes the follower respond again (R-LEDGER-8). Back off exponentially, because on a slow serial
                // line the extra traffic would delay the response further.
                if let Some(paxos) = self.paxos.as_mut() {
                    let _ = paxos.append(LogItem(Entry::Noop.into()));
                }
            }
        }
        self.apply_decided();

        let is_quiet = std::mem::replace(&mut self.applied_at_tick, self.applied_count) == self.applied_count;
        if is_quiet && self.applied_count >= MAX_EPOCH_ENTRIES && !self.has_undecided_entries() {
            self.renew_epoch();
        }
    }

    /// Tries to become the DC of an epoch of several voters.
    pub fn start_election(&mut self) {
        if let Some(paxos) = self.paxos.as_mut() {
            paxos.try_become_leader();
        }
    }

    /// Notifies omnipaxos that the channel to `node` was broken and has been re-established.
    pub fn notify_reconnected(&mut self, node: &NodeName) {
        let pid = self.paxos_id_of(node);
        if let (Some(paxos), Some(pid)) = (self.paxos.as_mut(), pid) {
            paxos.reconnected(pid);
        }
    }

    fn paxos_id_of(&self, node: &NodeName) -> Option<u64> {
        self.voters().iter().position(|voter| voter.name == *node).map(|position| position as u64 + 1)
    }

    /// Handles a message from an authenticated peer.
    pub fn handle(&mut self, from: &NodeName, message: LogMessage) {
        if self.stopped {
            return;
        }
        match message {
            LogMessage::Paxos { epoch, message } => self.handle_paxos(from, &epoch, message),
            LogMessage::Founding(message) => self.handle_founding(from, message),
            LogMessage::Store { state } => self.handle_store_request(from, *state),
            LogMessage::Stored { epoch } => self.handle_store_confirmation(from, &epoch),
            LogMessage::Offer { state } => self.handle_offer(*state),
            LogMessage::RequestDecided { epoch, from: index } => self.respond_with_decided(from, &epoch, index),
            LogMessage::Decided { epoch, from: index, entries } => {
                self.apply_received_entries(from, &epoch, index, entries)
            }
            // The controller handles these messages, because only it has the information that they need.
            LogMessage::Join(_) | LogMessage::Diverged { .. } | LogMessage::Resigned { .. } => {}
        }
        self.apply_decided();
    }

    fn handle_paxos(&mut self, from: &NodeName, epoch: &EpochName, message: Message<LogItem>) {
        self.observe_epoch_number(epoch.number);
        if self.epoch() != Some(epoch) {
            if self.cluster_state.as_ref().is_some_and(|state| state.ancestors.contains(epoch)) {
                self.offer_epoch(from);
            }
            return;
        }

        let local_pid = self.paxos_id_of(&self.params.local);
        let sender_pid = self.paxos_id_of(from);
        // Validate the sender and receiver ids, because omnipaxos uses them as vector indices without checking them
        // (R-LEDGER-7).
        let is_sender_valid = sender_pid == Some(message.get_sender());
        let is_receiver_valid = local_pid == Some(message.get_receiver());
        if !is_sender_valid || !is_receiver_valid {
            return;
        }

        match self.paxos.as_mut() {
            Some(paxos) if paxos.is_promise_lost(&message) => paxos.reconnected(message.get_sender()),
            Some(paxos) => paxos.handle_incoming(message),
            None => {}
        }
    }

    pub(crate) fn peers(&self) -> Vec<NodeName> {
        self.params.nodes.iter().filter(|name| **name != self.params.local).cloned().collect()
    }

    pub(crate) fn take_nonce(&mut self) -> u64 {
        let (nonce, stream) = self.peek_nonce();
        self.nonce_state = stream;
        nonce
    }

    /// Returns the next nonce and the generator state that follows it.
    fn peek_nonce(&self) -> (u64, u64) {
        // This is the splitmix64 generator. Nonces have their own generator, so that random numbers drawn for other
        // purposes do not change them.
        let stream = self.nonce_state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = stream;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31), stream)
    }

    /// Loads the stored epoch as the current one, and applies the decided part of its log.
    pub(crate) fn load_epoch(&mut self) {
        self.paxos = None;
        self.applied_count = 0;
        self.stalled_ticks = 0;
        self.cluster_state = None;

        let Some(stored_epoch) = &self.durable.epoch else { return };
        self.cluster_state = Some(stored_epoch.base_state.clone());
        self.journal = stored_epoch.log.journal();
        let (voters, epoch_number) = (stored_epoch.base_state.voters.len(), stored_epoch.base_state.epoch.number);
        let log = stored_epoch.log.clone();

        if voters > 1 && self.is_voter() {
            let pid = self.paxos_id_of(&self.params.local).unwrap_or(1);
            let voter_count = voters as u64;
            self.paxos = Some(Paxos::new(PaxosInit { pid, voter_count, epoch_number, log }));
        }
        self.apply_decided();
    }

    /// Applies the decided entries that have not been applied yet, and enters the next epoch if a stop-sign is decided.
    pub(crate) fn apply_decided(&mut self) {
        loop {
            let entries: Vec<Arc<Entry>> = match (&self.paxos, &self.durable.epoch) {
                (Some(paxos), _) => paxos
                    .read_decided_suffix(self.applied_count)
                    .unwrap_or_default()
                    .into_iter()
                    .filter_map(|entry| match entry {
                        LogEntry::Decided(item) => Some(item.0),
                        _ => None,
                    })
                    .collect(),
                // A sole voter reads its own log. A learner has no log, and has already applied the entries that it
                // received.
                (None, Some(stored_epoch)) => {
                    let decided = stored_epoch
                        .log
                        .entries()
                        .get(self.applied_count..stored_epoch.log.decided())
                        .unwrap_or_default();
                    decided.iter().map(|item| item.0.clone()).collect()
                }
                (None, None) => return,
            };

            self.flush();
            for entry in entries {
                self.applied_count += 1;
                self.apply_entry(entry);
            }

            let Some(stopsign) = self.paxos.as_ref().and_then(Paxos::decided_stop_sign) else { return };
            let next: Option<NextEpoch> =
                stopsign.metadata.as_deref().and_then(|bytes| serde_json::from_slice(bytes).ok());
            if !next.is_some_and(|next| self.enter_next_epoch(next)) {
                return;
            }
        }
    }

    pub(crate) fn apply_entry(&mut self, entry: Arc<Entry>) {
        // A `lost` entry revokes a membership generation even if this node received it from another voter and never
        // accepted it itself (R-LEASE-3).
        self.revoke_by_entry(&entry);
        let Some(state) = self.cluster_state.as_mut() else { return };
        self.stalled_ticks = 0;
        let index = state.applied.next();
        let rejection = state.apply(index, &entry).err();
        self.outputs.push(LogOutput::Applied { index, entry, rejection });
    }

    /// Applies every entry that this node has accepted, decided or not, because the peer may have decided it
    /// (R-LEDGER-5).
    pub(crate) fn apply_accepted(&mut self) {
        self.flush();
        let Some(stored_epoch) = &self.durable.epoch else { return };
        let entries: Vec<Arc<Entry>> =
            stored_epoch.log.entries().iter().skip(self.applied_count).map(|item| item.0.clone()).collect();
        for entry in entries {
            self.applied_count += 1;
            self.apply_entry(entry);
        }
    }

    /// Starts a new epoch with an empty log from the given cluster state, and persists it.
    pub(crate) fn enter_epoch(&mut self, state: ClusterState) {
        self.observe_epoch_number(state.epoch.number);
        self.revoke_by_state(&state);

        self.durable.epoch = Some(EpochState { base_state: state, log: EpochLog::default() });
        self.durable.staged_state = None;
        self.needs_rewrite = true;
        self.load_epoch();
        self.flush();

        if let Some(state) = &self.cluster_state {
            let voters = state.voters.iter().map(|voter| voter.name.clone()).collect();
            self.outputs.push(LogOutput::EpochBegan { epoch: state.epoch.clone(), voters });
        }
    }
}
