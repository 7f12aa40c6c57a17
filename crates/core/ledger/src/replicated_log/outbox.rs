//! Queues writes and messages. Writes come first, because any message may depend on them.

use super::{LogOutput, ReplicatedLog};
use crate::lazy_text::LazyText;
use crate::message::LogMessage;
use crate::storage::{JournalLine, LogItem};
use hearth_types::NodeName;
use omnipaxos::messages::Message;
use omnipaxos::messages::sequence_paxos::{PaxosMessage, PaxosMsg};

/// The number of journal lines after which the state file is rewritten.
const MAX_JOURNAL_LINES: usize = 256;
/// The limit for each group, if that is more. The cost of a rewrite grows with the size of the state, so with a fixed limit,
/// moving many groups would take quadratic time.
const JOURNAL_LINES_PER_GROUP: usize = 3;

impl ReplicatedLog {
    pub(crate) fn send(&mut self, to: &NodeName, message: LogMessage) {
        self.outputs.push(LogOutput::Send { to: to.clone(), message: Box::new(message) });
    }

    /// Moves journal lines and messages to the output, the lines first.
    pub(crate) fn flush(&mut self) {
        self.flush_writes();
        self.flush_messages();
    }

    /// Moves the journal lines to the output if one of them must be durable.
    pub(crate) fn flush_writes(&mut self) {
        self.flush_lines(self.needs_rewrite || self.journal.must_be_durable());
    }

    fn flush_lines(&mut self, should_write: bool) {
        if should_write {
            self.journal_write_counters();
            self.write_deferred_notes();
            let mut lines = self.journal.take();
            self.revoke_by_lines(&mut lines);
            self.apply_to_durable_log(&lines);

            let counted_lines = lines.iter().filter(|line| line.increments_write_counter()).count() as u64;
            self.durable.write_counter =
                self.durable.write_counter.saturating_add(counted_lines + u64::from(self.needs_rewrite));
            let write_counter = self.durable.write_counter;

            self.journal_line_count += lines.len();
            let groups = self.cluster_state().map_or(0, |state| state.model.groups.len());
            if self.needs_rewrite || self.journal_line_count > MAX_JOURNAL_LINES.max(JOURNAL_LINES_PER_GROUP * groups) {
                self.needs_rewrite = false;
                self.journal_line_count = 0;
                let state_file = self.state_file();
                self.outputs.push(LogOutput::Persist { state: Some(state_file), lines: Vec::new(), write_counter });
            } else {
                let lines = lines.iter().map(|line| serde_json::to_string(line).unwrap_or_default()).collect();
                self.outputs.push(LogOutput::Persist { state: None, lines, write_counter });
            }
        }
    }

    fn state_file(&self) -> LazyText {
        let durable = self.durable.clone();
        // Serialising the durable state cannot fail.
        LazyText::new(move || serde_json::to_string(&durable).unwrap_or_default())
    }

    /// Returns a state file with the effect of all writes that have been drained. Returns `None` if more are pending.
    pub fn drained_state_file(&self) -> Option<LazyText> {
        (!self.stopped && !self.has_output()).then(|| self.state_file())
    }

    fn flush_messages(&mut self) {
        let Some(paxos) = self.paxos.as_mut() else { return };
        let mut messages = Vec::new();
        paxos.take_outgoing_messages(&mut messages);
        if messages.is_empty() {
            return;
        }

        let Some(epoch) = self.epoch().cloned() else { return };
        let length = self.durable.epoch.as_ref().map_or(0, |stored_epoch| stored_epoch.log.entries().len());
        for mut message in messages {
            clamp_sync_index(&mut message, length);
            // The receiver can come from a ballot in a peer's message, so it may be any number.
            let position = (message.get_receiver() as usize).checked_sub(1);
            let to = position.and_then(|position| self.voters().get(position)).map(|voter| voter.name.clone());
            if let Some(to) = to {
                self.send(&to, LogMessage::Paxos { epoch: epoch.clone(), message });
            }
        }
    }

    /// Applies the lines to the durable copy of the log, so that the next state file matches what omnipaxos holds.
    fn apply_to_durable_log(&mut self, lines: &[JournalLine]) {
        if self.paxos.is_none() {
            return;
        }
        if let Some(stored_epoch) = self.durable.epoch.as_mut() {
            for line in lines {
                stored_epoch.log.replay(line.clone());
            }
        }
    }

    /// Returns true if [`Self::drain`] would return any output.
    pub fn has_output(&self) -> bool {
        !self.stopped && (!self.outputs.is_empty() || self.needs_rewrite || self.journal.must_be_durable())
    }

    /// Removes and returns all pending outputs, like [`Self::drain`]. Also writes the journal lines that are normally
    /// deferred, so that a restarted daemon recovers the complete state.
    pub fn drain_all(&mut self) -> Vec<LogOutput> {
        self.flush();
        self.flush_lines(!self.journal.is_empty());
        self.take_outputs()
    }

    /// Removes and returns all pending outputs, in the order in which they must take effect.
    pub fn drain(&mut self) -> Vec<LogOutput> {
        self.flush();
        self.take_outputs()
    }

    fn take_outputs(&mut self) -> Vec<LogOutput> {
        if self.stopped {
            self.outputs.clear();
        }
        std::mem::take(&mut self.outputs)
    }
}

/// Works around a bug in omnipaxos 0.2.4, which counts an accepted stop-sign as an entry when it tells a follower where
/// to continue its log, and so names a position past the end. The follower would respond with an index that the leader
/// never reaches, and the stop-sign would never be decided.
fn clamp_sync_index(message: &mut Message<LogItem>, length: usize) {
    let Message::SequencePaxos(PaxosMessage { msg: PaxosMsg::AcceptSync(sync), .. }) = message else { return };
    let log_sync = &mut sync.log_sync;
    if log_sync.stopsign.is_some() && log_sync.suffix.is_empty() {
        log_sync.sync_idx = log_sync.sync_idx.min(length);
    }
}
