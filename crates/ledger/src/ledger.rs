//! One node's ledger: the current epoch, what others say about it, and what is decided.

mod first_epoch;
mod outbox;
mod view;

use crate::draft::Draft;
use crate::durable::{Durable, EpochState, NextEpoch};
use crate::founding::Founding;
use crate::message::LedgerMessage;
use crate::paxos::{Beginning, Paxos};
use crate::retained::Retained;
use crate::rollback::Marks;
use crate::storage::{Item, Journal, Line, Log};
use hearth_cib::{Entry, Record, Rejection};
use hearth_types::{EpochName, Index, NodeIdentity, NodeName};
use omnipaxos::messages::Message;
use omnipaxos::util::LogEntry;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// Entries after which the DC ends an epoch in favour of an equal one that begins with a snapshot: bounds memory, the
/// log on disk and the time of a restart (about 300 bytes an entry).
const ENTRIES_MAX: usize = 1000;

/// What a ledger depends on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Params {
    /// This node.
    pub local: NodeName,
    /// Identity for a node without state.
    pub fresh_identity: NodeIdentity,
    /// Machines of ha.cf.
    pub nodes: Vec<NodeName>,
    /// Digest of that list.
    pub digest: u64,
    /// Span after which the first epoch is proposed again.
    pub retry: Duration,
    /// Seed of nonces.
    pub seed: u64,
}

/// What is to be done, in order.
#[derive(Clone, Debug)]
pub enum LedgerOut {
    /// Make durable before what follows becomes visible.
    Persist {
        /// New state file, which ends the log behind it.
        state: Option<Draft>,
        /// Lines to append.
        lines: Vec<String>,
        /// This node's mark once that is durable (see `rollback.rs`).
        mark: u64,
    },
    /// Say it to that node.
    Say {
        /// Node.
        to: NodeName,
        /// Message.
        message: Box<LedgerMessage>,
    },
    /// An entry was decided and applied (or rejected by the rules of the record).
    Applied {
        /// Its index.
        index: Index,
        /// The entry.
        entry: Arc<Entry>,
        /// Why it changed nothing, if so.
        rejection: Option<Rejection>,
    },
    /// Another epoch began on this node.
    EpochBegan {
        /// Its name.
        epoch: EpochName,
        /// Its voters.
        voters: Vec<NodeName>,
    },
}

/// How a peer's epoch stands to ours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// Equal, or at least one of us has none.
    Same,
    /// The peer's descends from ours.
    Ahead,
    /// Ours descends from the peer's.
    Behind,
    /// Neither descends from the other.
    Rival,
}

/// The ledger of one node. It is serialised only at rest ([`Ledger::is_at_rest`]), and [`Ledger::join_up`] follows.
#[derive(Serialize, Deserialize)]
pub struct Ledger {
    pub(crate) params: Params,
    pub(crate) durable: Durable,
    pub(crate) paxos: Option<Paxos>,
    #[serde(skip)]
    pub(crate) journal: Journal,
    pub(crate) record: Option<Record>,
    pub(crate) applied: usize,
    pub(crate) rewrite: bool,
    lines_behind: usize,
    #[serde(skip)]
    pub(crate) out: Vec<LedgerOut>,
    pub(crate) founding: Founding,
    nonces: u64,
    /// Who is being let in to vote, and whose vote it gets.
    pub(crate) inviting: Option<(NodeName, Option<NodeName>)>,
    /// Ticks for which something has waited and nothing was decided.
    waited: usize,
    pub(crate) marks: Marks,
    /// A note that waits for the next write.
    #[serde(default)]
    pub(crate) deferred_deadtimes: Option<crate::Deadtimes>,
    #[serde(default)]
    pub(crate) retained: Retained,
    /// True if `retained` waits for the next write.
    #[serde(default)]
    pub(crate) is_retained_unstored: bool,
    /// A write failed: nothing that this run promises can be kept (R-LEDGER-3).
    pub(crate) stopped: bool,
}

impl std::fmt::Debug for Ledger {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Ledger").field("epoch", &self.epoch()).field("decided", &self.decided()).finish()
    }
}

impl Clone for Ledger {
    /// A ledger that goes on exactly as this one does, and shares nothing with it.
    ///
    /// # Panics
    /// Where [`Ledger::can_be_cloned`] says no.
    fn clone(&self) -> Ledger {
        let mut copy = Ledger {
            params: self.params.clone(),
            durable: self.durable.clone(),
            paxos: self.paxos.clone(),
            journal: Journal::default(),
            record: self.record.clone(),
            applied: self.applied,
            rewrite: self.rewrite,
            lines_behind: self.lines_behind,
            out: self.out.clone(),
            founding: self.founding.clone(),
            nonces: self.nonces,
            inviting: self.inviting.clone(),
            waited: self.waited,
            marks: self.marks.clone(),
            deferred_deadtimes: self.deferred_deadtimes.clone(),
            retained: self.retained.clone(),
            is_retained_unstored: self.is_retained_unstored,
            stopped: self.stopped,
        };
        if let Some(state) = copy.durable.epoch.as_mut() {
            state.log.write_to(Journal::default());
        }
        copy.join_up();
        copy.journal.copy(&self.journal);
        copy
    }
}

impl Ledger {
    /// Restores a node from its state file and the lines behind it, or begins without any.
    ///
    /// # Errors
    /// The state cannot be read; nothing was changed.
    pub fn restore(params: Params, state: Option<&str>, lines: &[String]) -> Result<Ledger, String> {
        let durable = match state {
            Some(text) => Durable::read(text, lines)?,
            None => Durable::fresh(params.local.clone(), params.fresh_identity),
        };
        if durable.name != params.local {
            return Err(format!(
                "it belongs to node {}, and this node is {}: a copied disk, or a renamed machine",
                durable.name, params.local
            ));
        }
        let founding = Founding::new(
            params.local.clone(),
            durable.identity,
            params.nodes.clone(),
            params.digest,
            durable.consent.clone(),
            durable.given_up.clone(),
            params.retry,
        );
        let marks = Marks::read(&durable);
        let mut ledger = Ledger {
            nonces: params.seed,
            params,
            durable,
            paxos: None,
            journal: Journal::default(),
            record: None,
            applied: 0,
            rewrite: state.is_none(),
            lines_behind: lines.len(),
            out: Vec::new(),
            founding,
            inviting: None,
            waited: 0,
            marks,
            deferred_deadtimes: None,
            retained: Retained::default(),
            is_retained_unstored: false,
            stopped: false,
        };
        ledger.load_epoch();
        ledger.load_retained();
        ledger.out.clear();
        ledger.durable.mark = ledger.marks.began;
        Ok(ledger)
    }

    /// The files were read again. The list counts for a first epoch from now on (R-JOIN-1); what was consented to under
    /// another one is carried on as it is.
    pub fn reconfigure(&mut self, nodes: Vec<NodeName>, digest: u64) {
        self.params.nodes.clone_from(&nodes);
        self.params.digest = digest;
        self.founding.reconfigure(nodes, digest);
    }

    /// A write failed, and what is on disk is not known: this run votes, proposes, promises and says nothing more.  What
    /// was agreed stays readable; the next run begins from what the disk holds.
    pub fn stop(&mut self) {
        self.stopped = true;
        self.out.clear();
    }

    /// Whether nothing waits to be written or said, and all that led here is known, so that it can be serialised.
    pub fn is_at_rest(&self) -> bool {
        self.out.is_empty() && self.journal.is_empty() && self.paxos.as_ref().is_none_or(Paxos::is_at_rest)
    }

    /// Whether all that led here is known and nothing waits to be said, so that a second ledger can be made of it. Lines
    /// may wait to be written.
    pub fn can_be_cloned(&self) -> bool {
        self.paxos.as_ref().is_none_or(Paxos::is_at_rest)
    }

    /// Joins the parts of a deserialised ledger: they share one journal.
    pub fn join_up(&mut self) {
        if let Some(state) = self.durable.epoch.as_mut() {
            self.journal = self.paxos.as_ref().map_or_else(|| state.log.journal(), Paxos::journal);
            state.log.write_to(self.journal.clone());
        }
    }

    /// Notes an epoch number that somebody stated.
    pub fn saw_number(&mut self, number: u64) {
        self.durable.number_seen = self.durable.number_seen.max(number);
    }

    /// Writes a note; durable before what follows becomes visible.
    pub(crate) fn set_note(&mut self, key: &str, value: &str) {
        if self.note(key) != Some(value) {
            self.durable.notes.insert(key.to_owned(), value.to_owned());
            self.journal.note(Line::Note(key.to_owned(), value.to_owned()));
        }
    }

    /// Proposes an entry; only the DC's proposals are taken. False: not the DC, or the epoch is ending.
    pub fn propose(&mut self, entry: Entry) -> bool {
        if self.stopped {
            return false;
        }
        if self.is_sole() {
            if let Some(epoch) = self.durable.epoch.as_mut() {
                epoch.log.decide_alone(entry);
            }
            self.take_decided();
            self.renew_if_long();
            return true;
        }
        if !self.is_dc() {
            return false;
        }
        let Some(paxos) = self.paxos.as_mut() else { return false };
        let accepted = paxos.append(Item(entry.into()));
        self.renew_if_long();
        self.take_decided();
        accepted
    }

    fn renew_if_long(&mut self) {
        if self.applied >= ENTRIES_MAX && self.is_dc() {
            let voters = self.voters().to_vec();
            self.change_voters(voters);
        }
    }

    /// The ledger's clock: elections, and repeats of what omnipaxos repeats by itself.
    pub fn tick(&mut self) {
        if self.stopped {
            return;
        }
        if let Some(paxos) = self.paxos.as_mut() {
            paxos.tick();
            self.waited = if self.has_undecided() { self.waited + 1 } else { 0 };
            if self.is_dc() && self.waited > 1 && self.waited.is_power_of_two() && !self.is_stuck() {
                // R-LEDGER-8: one lost Accepted would freeze a pair, omnipaxos does not repeat it. More and more rarely:
                // over a slow line the answer is late because of what is on it.
                if let Some(paxos) = self.paxos.as_mut() {
                    let _ = paxos.append(Item(Entry::Noop.into()));
                }
            }
        }
        self.take_decided();
    }

    /// Tries to become the DC of an epoch of several voters.
    pub fn campaign(&mut self) {
        if let Some(paxos) = self.paxos.as_mut() {
            paxos.try_become_leader();
        }
    }

    /// The channel to that node broke and began anew.
    pub fn reconnected(&mut self, node: &NodeName) {
        let pid = self.pid_of(node);
        if let (Some(paxos), Some(pid)) = (self.paxos.as_mut(), pid) {
            paxos.reconnected(pid);
        }
    }

    fn pid_of(&self, node: &NodeName) -> Option<u64> {
        self.voters().iter().position(|voter| voter.name == *node).map(|position| position as u64 + 1)
    }

    /// Takes a message of that node; the sender is authenticated.
    pub fn handle(&mut self, from: &NodeName, message: LedgerMessage) {
        if self.stopped {
            return;
        }
        match message {
            LedgerMessage::Paxos { epoch, message } => self.handle_paxos(from, &epoch, message),
            LedgerMessage::Found(message) => self.handle_found(from, message),
            LedgerMessage::Store { record } => self.store(from, *record),
            LedgerMessage::Stored { epoch } => self.stored(from, &epoch),
            LedgerMessage::Offer { record } => self.take_offer(*record),
            LedgerMessage::Ask { epoch, from: index } => self.answer(from, &epoch, index),
            LedgerMessage::Decided { epoch, from: index, entries } => self.learn(&epoch, index, entries),
            // Those need knowledge that only the owner has; it calls the matching functions.
            LedgerMessage::Join(_) | LedgerMessage::Rival { .. } | LedgerMessage::Resigned { .. } => {}
        }
        self.take_decided();
    }

    fn handle_paxos(&mut self, from: &NodeName, epoch: &EpochName, message: Message<Item>) {
        self.saw_number(epoch.number);
        if self.epoch() != Some(epoch) {
            if self.record.as_ref().is_some_and(|record| record.lineage.contains(epoch)) {
                self.offer(from);
            }
            return;
        }
        let ours = self.pid_of(&self.params.local);
        let theirs = self.pid_of(from);
        // R-LEDGER-7: omnipaxos indexes vectors by these numbers and believes them.
        if theirs.is_none() || Some(message.get_sender()) != theirs || Some(message.get_receiver()) != ours {
            return;
        }
        if let Some(paxos) = self.paxos.as_mut() {
            paxos.handle_incoming(message);
        }
    }

    pub(crate) fn others(&self) -> Vec<NodeName> {
        self.params.nodes.iter().filter(|name| **name != self.params.local).cloned().collect()
    }

    pub(crate) fn nonce(&mut self) -> u64 {
        let (nonce, stream) = self.next_nonce();
        self.nonces = stream;
        nonce
    }

    /// The next nonce, and where the stream stands behind it.
    fn next_nonce(&self) -> (u64, u64) {
        // splitmix64: one stream per purpose, so a new draw elsewhere shifts nothing here.
        let stream = self.nonces.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = stream;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31), stream)
    }

    /// Makes the epoch of the state the running one: its log is read up to what is decided.
    pub(crate) fn load_epoch(&mut self) {
        self.paxos = None;
        self.applied = 0;
        self.record = None;
        let Some(state) = &self.durable.epoch else { return };
        self.record = Some(state.base.clone());
        self.journal = state.log.journal();
        let (voters, number) = (state.base.voters.len(), state.base.epoch.number);
        let log = state.log.clone();
        if voters > 1 && self.is_voter() {
            let pid = self.pid_of(&self.params.local).unwrap_or(1);
            let voters = voters as u64;
            self.paxos = Some(Paxos::begin(Beginning { pid, voters, number, log }));
        }
        self.take_decided();
    }

    /// Applies what is decided and not applied yet, and ends the epoch where its end is decided.
    pub(crate) fn take_decided(&mut self) {
        loop {
            let entries: Vec<Arc<Entry>> = match (&self.paxos, &self.durable.epoch) {
                (Some(paxos), _) => paxos
                    .read_decided_suffix(self.applied)
                    .unwrap_or_default()
                    .into_iter()
                    .filter_map(|entry| match entry {
                        LogEntry::Decided(item) => Some(item.0),
                        _ => None,
                    })
                    .collect(),
                // Who does not vote has applied what it was told, and has no log of it.
                (None, Some(state)) => {
                    let decided = state.log.entries().get(self.applied..state.log.decided()).unwrap_or_default();
                    decided.iter().map(|item| item.0.clone()).collect()
                }
                (None, None) => return,
            };
            self.flush();
            for entry in entries {
                self.applied += 1;
                self.apply(entry);
            }
            let Some(stopsign) = self.paxos.as_ref().and_then(Paxos::is_reconfigured) else { return };
            let next: Option<NextEpoch> =
                stopsign.metadata.as_deref().and_then(|bytes| serde_json::from_slice(bytes).ok());
            if !next.is_some_and(|next| self.succeed(next)) {
                return;
            }
        }
    }

    pub(crate) fn apply(&mut self, entry: Arc<Entry>) {
        // Also what was learned from another voter binds this one (R-LEASE-3).
        self.revoke_by(&entry);
        let Some(record) = self.record.as_mut() else { return };
        self.waited = 0;
        let index = record.applied.next();
        let rejection = record.apply(index, &entry).err();
        self.out.push(LedgerOut::Applied { index, entry, rejection });
    }

    /// Applies every entry that was accepted here, decided or not (R-LEDGER-5): the peer may have decided it.
    pub(crate) fn apply_accepted(&mut self) {
        self.flush();
        let Some(state) = &self.durable.epoch else { return };
        let entries: Vec<Arc<Entry>> =
            state.log.entries().iter().skip(self.applied).map(|item| item.0.clone()).collect();
        for entry in entries {
            self.applied += 1;
            self.apply(entry);
        }
    }

    pub(crate) fn enter(&mut self, record: Record) {
        self.saw_number(record.epoch.number);
        self.revoke_by_record(&record);
        self.durable.epoch = Some(EpochState { base: record, log: Log::default() });
        self.durable.stored = None;
        self.rewrite = true;
        self.load_epoch();
        self.flush();
        if let Some(record) = &self.record {
            let voters = record.voters.iter().map(|voter| voter.name.clone()).collect();
            self.out.push(LedgerOut::EpochBegan { epoch: record.epoch.clone(), voters });
        }
    }
}
