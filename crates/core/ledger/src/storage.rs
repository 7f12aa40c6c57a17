//! The omnipaxos storage for the log of one epoch. The log is kept in memory, and every change is added to a journal
//! that the caller makes durable before anything that depends on it becomes visible (R-LEDGER-3).

use hearth_cib::Entry;
use hearth_types::{MembershipGeneration, NodeName};
use omnipaxos::ballot_leader_election::Ballot;
use omnipaxos::storage::{NoSnapshot, StopSign, Storage, StorageOp, StorageResult};
use serde::{Deserialize, Serialize};
use std::sync::{Arc, Mutex, PoisonError};

/// The key of the durable note that holds the highest write counter of each identity.
pub(crate) const WRITE_COUNTERS_KEY: &str = "marks";

/// A log entry as omnipaxos carries it. It is reference-counted because omnipaxos clones it at every step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct LogItem(pub Arc<Entry>);

impl omnipaxos::storage::Entry for LogItem {
    type Snapshot = NoSnapshot;
}

/// One line of the journal: a change to the log of the current epoch, or a note stored beside it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JournalLine {
    /// Entries that replace the log from the given position onwards.
    Entries(usize, Vec<LogItem>),
    /// A round was promised.
    Promise(Ballot),
    /// A round was accepted.
    AcceptedRound(Ballot),
    /// The number of decided entries. Nothing waits for this line: the accepted entries are durable, and a peer can
    /// report the number again.
    Decided(usize),
    /// A stop-sign was accepted (`Some`) or discarded (`None`).
    StopSign(Option<StopSign>),
    /// The key and value of a durable note.
    Note(String, String),
    /// A revocation: this voter no longer acknowledges the node's membership, up to and including this generation
    /// (R-LEASE-3). The revocation remains even if the `lost` entry that caused it is discarded.
    Revoked(NodeName, MembershipGeneration),
    /// Lines that are valid only together. They are stored as one line, so that a torn write cannot keep only some of
    /// them.
    #[serde(rename = "together")]
    Atomic(Vec<JournalLine>),
}

impl JournalLine {
    /// Returns the log entries in this line, in order.
    pub(crate) fn entries(&self) -> Vec<&Entry> {
        match self {
            JournalLine::Entries(_, items) => items.iter().map(|item| &*item.0).collect(),
            JournalLine::Atomic(lines) => lines.iter().flat_map(JournalLine::entries).collect(),
            _ => Vec::new(),
        }
    }

    /// Returns true if the node's messages or actions may depend on this line, so that it must be durable first. Other
    /// lines are stored with the next write, and peers report them again if they are lost.
    pub(crate) fn must_be_durable(&self) -> bool {
        match self {
            JournalLine::Decided(_) => false,
            JournalLine::Note(key, _) => key != WRITE_COUNTERS_KEY,
            JournalLine::Atomic(lines) => lines.iter().any(JournalLine::must_be_durable),
            _ => true,
        }
    }

    /// Returns true if other nodes rely on this journal line, so that a disk without it counts as rolled back. No node
    /// relies on notes whose keys begin with `hint-`, so a backup that lacks them is still valid.
    pub(crate) fn increments_write_counter(&self) -> bool {
        self.must_be_durable() && !matches!(self, JournalLine::Note(key, _) if key.starts_with("hint-"))
    }
}

/// The Paxos state and entries of one epoch.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct EpochLog {
    promise: Option<Ballot>,
    accepted_round: Option<Ballot>,
    #[serde(rename = "decided")]
    decided_count: usize,
    entries: Vec<LogItem>,
    stopsign: Option<StopSign>,
    #[serde(skip)]
    journal: Journal,
}

/// The journal lines that are not durable yet, shared between the log and its owner.
#[derive(Clone, Debug, Default)]
pub struct Journal(Arc<Mutex<Vec<JournalLine>>>);

impl PartialEq for Journal {
    fn eq(&self, _: &Journal) -> bool {
        true
    }
}

impl Journal {
    /// Appends a line to the pending journal lines.
    pub fn push(&self, line: JournalLine) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(line);
    }

    /// Removes and returns all lines, oldest first.
    pub fn take(&self) -> Vec<JournalLine> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Replaces the pending lines with a copy of those in `other`. The two journals stay independent.
    pub(crate) fn copy_from(&self, other: &Journal) {
        let lines = other.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = lines;
    }

    /// Returns true if no line is pending.
    pub fn is_empty(&self) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    /// Returns true if a pending line must be durable before any later output becomes visible.
    pub fn must_be_durable(&self) -> bool {
        let lines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        lines.iter().any(JournalLine::must_be_durable)
    }
}

impl EpochLog {
    /// Returns the journal that records this log's changes.
    pub fn journal(&self) -> Journal {
        self.journal.clone()
    }

    /// Records future changes in `journal`.
    pub(crate) fn set_journal(&mut self, journal: Journal) {
        self.journal = journal;
    }

    /// Applies one journal line to the log, without journalling it again.
    pub fn replay(&mut self, line: JournalLine) {
        match line {
            JournalLine::Entries(from, entries) => {
                self.entries.truncate(from);
                self.entries.extend(entries);
            }
            JournalLine::Promise(ballot) => self.promise = Some(ballot),
            JournalLine::AcceptedRound(ballot) => self.accepted_round = Some(ballot),
            JournalLine::Decided(decided) => self.decided_count = decided,
            JournalLine::StopSign(stopsign) => self.stopsign = stopsign,
            JournalLine::Atomic(lines) => lines.into_iter().for_each(|line| self.replay(line)),
            JournalLine::Note(..) | JournalLine::Revoked(..) => {}
        }
    }

    /// Returns the accepted entries, decided or not.
    pub fn entries(&self) -> &[LogItem] {
        &self.entries
    }

    /// Returns the number of entries that are known to be decided.
    pub fn decided(&self) -> usize {
        self.decided_count.min(self.entries.len())
    }

    /// Returns the accepted stop-sign, which ends the epoch.
    pub fn stopsign(&self) -> Option<&StopSign> {
        self.stopsign.as_ref()
    }

    fn apply_storage_op(&mut self, operation: StorageOp<LogItem>) -> StorageResult<()> {
        match operation {
            StorageOp::AppendEntry(entry) => self.append_entry(entry),
            StorageOp::AppendEntries(entries) => self.append_entries(entries),
            StorageOp::AppendOnPrefix(from, entries) => self.append_on_prefix(from, entries),
            StorageOp::SetPromise(ballot) => self.set_promise(ballot),
            StorageOp::SetDecidedIndex(decided) => self.set_decided_idx(decided),
            StorageOp::SetAcceptedRound(ballot) => self.set_accepted_round(ballot),
            StorageOp::SetStopsign(stopsign) => self.set_stopsign(stopsign),
            // The log of an epoch is never trimmed. It ends with the epoch, and the next one starts from a snapshot.
            StorageOp::SetCompactedIdx(_) | StorageOp::Trim(_) | StorageOp::SetSnapshot(_) => Ok(()),
        }
    }

    /// Appends an entry and marks it as decided, which only a sole voter may do.
    pub fn decide_as_sole_voter(&mut self, entry: Entry) {
        let index = self.entries.len();
        let item = LogItem(entry.into());
        self.entries.push(item.clone());
        self.decided_count = self.entries.len();
        self.journal.push(JournalLine::Entries(index, vec![item]));
        self.journal.push(JournalLine::Decided(self.decided_count));
    }
}

impl Storage<LogItem> for EpochLog {
    fn write_atomically(&mut self, operations: Vec<StorageOp<LogItem>>) -> StorageResult<()> {
        // Store all operations as one journal line. Otherwise, a torn write could mark a round as accepted, or entries
        // as decided, without storing the entries. Changes that the cluster has agreed on would then be lost.
        let journal = std::mem::take(&mut self.journal);
        let result = operations.into_iter().try_for_each(|operation| self.apply_storage_op(operation));
        let mut lines = std::mem::replace(&mut self.journal, journal).take();
        match lines.len() {
            0 => {}
            1 => lines.drain(..).for_each(|line| self.journal.push(line)),
            _ => self.journal.push(JournalLine::Atomic(lines)),
        }
        result
    }

    fn append_entry(&mut self, entry: LogItem) -> StorageResult<()> {
        self.append_entries(vec![entry])
    }

    fn append_entries(&mut self, entries: Vec<LogItem>) -> StorageResult<()> {
        self.append_on_prefix(self.entries.len(), entries)
    }

    fn append_on_prefix(&mut self, from: usize, entries: Vec<LogItem>) -> StorageResult<()> {
        let line = JournalLine::Entries(from, entries);
        self.replay(line.clone());
        self.journal.push(line);
        Ok(())
    }

    fn set_promise(&mut self, ballot: Ballot) -> StorageResult<()> {
        if self.promise != Some(ballot) {
            self.promise = Some(ballot);
            self.journal.push(JournalLine::Promise(ballot));
        }
        Ok(())
    }

    fn set_decided_idx(&mut self, decided: usize) -> StorageResult<()> {
        if self.decided_count != decided {
            self.decided_count = decided;
            self.journal.push(JournalLine::Decided(decided));
        }
        Ok(())
    }

    fn get_decided_idx(&self) -> StorageResult<usize> {
        Ok(self.decided_count)
    }

    fn set_accepted_round(&mut self, ballot: Ballot) -> StorageResult<()> {
        if self.accepted_round != Some(ballot) {
            self.accepted_round = Some(ballot);
            self.journal.push(JournalLine::AcceptedRound(ballot));
        }
        Ok(())
    }

    fn get_accepted_round(&self) -> StorageResult<Option<Ballot>> {
        Ok(self.accepted_round)
    }

    fn get_entries(&self, from: usize, to: usize) -> StorageResult<Vec<LogItem>> {
        Ok(self.entries.get(from..to).unwrap_or_default().to_vec())
    }

    fn get_log_len(&self) -> StorageResult<usize> {
        Ok(self.entries.len())
    }

    fn get_suffix(&self, from: usize) -> StorageResult<Vec<LogItem>> {
        Ok(self.entries.get(from..).unwrap_or_default().to_vec())
    }

    fn get_promise(&self) -> StorageResult<Option<Ballot>> {
        Ok(self.promise)
    }

    fn set_stopsign(&mut self, stopsign: Option<StopSign>) -> StorageResult<()> {
        if self.stopsign != stopsign {
            self.stopsign = stopsign.clone();
            self.journal.push(JournalLine::StopSign(stopsign));
        }
        Ok(())
    }

    fn get_stopsign(&self) -> StorageResult<Option<StopSign>> {
        Ok(self.stopsign.clone())
    }

    fn trim(&mut self, _: usize) -> StorageResult<()> {
        Ok(())
    }

    fn set_compacted_idx(&mut self, _: usize) -> StorageResult<()> {
        Ok(())
    }

    fn get_compacted_idx(&self) -> StorageResult<usize> {
        Ok(0)
    }

    fn set_snapshot(&mut self, _: Option<NoSnapshot>) -> StorageResult<()> {
        Ok(())
    }

    fn get_snapshot(&self) -> StorageResult<Option<NoSnapshot>> {
        Ok(None)
    }
}

/// Appends every node that `entry` declares lost to `out`, with its membership generation.
pub(crate) fn collect_lost_nodes(entry: &Entry, out: &mut Vec<(NodeName, MembershipGeneration)>) {
    match entry {
        Entry::Lost { node, generation } => out.push((node.clone(), *generation)),
        Entry::Batch(entries) => entries.iter().for_each(|entry| collect_lost_nodes(entry, out)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// R-LEDGER-3: a leader synchronises a voter in one write. If that write is torn, it must not leave a round marked
    /// as accepted, or entries marked as decided, without the entries: the next leader would trust that voter.
    #[test]
    fn a_torn_write_leaves_no_round_without_its_entries() {
        let ballot = Ballot { n: 3, pid: 2, ..Ballot::default() };
        let mut log = EpochLog::default();
        let entries = vec![LogItem(Entry::Noop.into()), LogItem(Entry::Noop.into())];
        let sync = vec![
            StorageOp::SetAcceptedRound(ballot),
            StorageOp::SetDecidedIndex(2),
            StorageOp::AppendOnPrefix(0, entries.clone()),
            StorageOp::SetStopsign(None),
        ];

        assert!(log.write_atomically(sync).is_ok());
        assert_eq!((log.entries(), log.decided()), (entries.as_slice(), 2));
        let lines = log.journal().take();
        assert_eq!(lines.len(), 1, "{lines:?}");
        assert_eq!(lines[0].entries().len(), 2);

        let mut restored = EpochLog::default();
        lines.into_iter().for_each(|line| restored.replay(line));
        assert_eq!(restored, log);

        // A single operation is written as a plain line.
        assert!(log.write_atomically(vec![StorageOp::SetDecidedIndex(1)]).is_ok());
        assert_eq!(log.journal().take(), [JournalLine::Decided(1)]);
    }
}
