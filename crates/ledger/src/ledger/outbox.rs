//! What is to be written and said, the writes first: whatever is said may rest on them.

use super::{Ledger, LedgerOut};
use crate::draft::Draft;
use crate::message::LedgerMessage;
use crate::storage::{Item, Line};
use hearth_types::NodeName;
use omnipaxos::messages::Message;
use omnipaxos::messages::sequence_paxos::{PaxosMessage, PaxosMsg};

/// The state file is rewritten when the journal has this many lines, or one for each group if that is more. A rewrite takes as
/// long as the state is large, so a fixed number would make a move of many groups quadratic.
const LINES_MAX: usize = 256;

impl Ledger {
    pub(crate) fn say(&mut self, to: &NodeName, message: LedgerMessage) {
        self.out.push(LedgerOut::Say { to: to.clone(), message: Box::new(message) });
    }

    /// Moves journal lines and messages to the output, the lines first.
    pub(crate) fn flush(&mut self) {
        self.flush_lines(self.rewrite || self.journal.must_be_durable());
        self.flush_messages();
    }

    fn flush_lines(&mut self, now: bool) {
        if now {
            self.note_marks();
            self.write_deferred_notes();
            let mut lines = self.journal.take();
            self.revoke_by_lines(&mut lines);
            self.note_in_state(&lines);
            let binding = lines.iter().filter(|line| line.counts()).count() as u64;
            self.durable.mark = self.durable.mark.saturating_add(binding + u64::from(self.rewrite));
            let mark = self.durable.mark;
            self.lines_behind += lines.len();
            let groups = self.record().map_or(0, |record| record.model.groups.len());
            if self.rewrite || self.lines_behind > LINES_MAX.max(groups) {
                self.rewrite = false;
                self.lines_behind = 0;
                let durable = self.durable.clone();
                // A value of our own types always serialises.
                let state = Draft::new(move || serde_json::to_string(&durable).unwrap_or_default());
                self.out.push(LedgerOut::Persist { state: Some(state), lines: Vec::new(), mark });
            } else {
                let lines = lines.iter().map(|line| serde_json::to_string(line).unwrap_or_default()).collect();
                self.out.push(LedgerOut::Persist { state: None, lines, mark });
            }
        }
    }

    fn flush_messages(&mut self) {
        let Some(paxos) = self.paxos.as_mut() else { return };
        let mut messages = Vec::new();
        paxos.take_outgoing_messages(&mut messages);
        if messages.is_empty() {
            return;
        }
        let Some(epoch) = self.epoch().cloned() else { return };
        let length = self.durable.epoch.as_ref().map_or(0, |state| state.log.entries().len());
        for mut message in messages {
            leave_out_end(&mut message, length);
            // The receiver can come from a ballot in a peer's message, so it may be any number.
            let position = (message.get_receiver() as usize).checked_sub(1);
            let to = position.and_then(|position| self.voters().get(position)).map(|voter| voter.name.clone());
            if let Some(to) = to {
                self.say(&to, LedgerMessage::Paxos { epoch: epoch.clone(), message });
            }
        }
    }

    /// Keeps the copy in the state file's value equal to what omnipaxos holds.
    fn note_in_state(&mut self, lines: &[Line]) {
        if self.paxos.is_none() {
            return;
        }
        if let Some(state) = self.durable.epoch.as_mut() {
            for line in lines {
                state.log.repeat(line.clone());
            }
        }
    }

    /// Whether [`Ledger::drain`] would return something.
    pub fn has_output(&self) -> bool {
        !self.stopped && (!self.out.is_empty() || self.rewrite || self.journal.must_be_durable())
    }

    /// Writes what nothing waits for, so that a restarted daemon knows what this one did.
    pub fn settle(&mut self) -> Vec<LedgerOut> {
        self.flush();
        self.flush_lines(!self.journal.is_empty());
        self.take_out()
    }

    /// Takes everything that is to be done, in order.
    pub fn drain(&mut self) -> Vec<LedgerOut> {
        self.flush();
        self.take_out()
    }

    fn take_out(&mut self) -> Vec<LedgerOut> {
        if self.stopped {
            self.out.clear();
        }
        std::mem::take(&mut self.out)
    }
}

/// omnipaxos 0.2.4 counts an accepted stop-sign as an entry when it says where a follower's log is to be continued: one
/// position behind the end of the log.  The follower then answers with an index that the leader never reaches, and the
/// stop-sign is never decided.  Such a position means the end of the log.
fn leave_out_end(message: &mut Message<Item>, length: usize) {
    let Message::SequencePaxos(PaxosMessage { msg: PaxosMsg::AcceptSync(sync), .. }) = message else { return };
    let log_sync = &mut sync.log_sync;
    if log_sync.stopsign.is_some() && log_sync.suffix.is_empty() {
        log_sync.sync_idx = log_sync.sync_idx.min(length);
    }
}
