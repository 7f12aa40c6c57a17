//! What a ledger knows: who leads, what is agreed, and what is under way.

use super::Ledger;
use crate::paxos::Paxos;
use hearth_cib::{Entry, Record, Voter};
use hearth_types::{EpochName, Index, NodeIdentity, NodeName};

/// Entries under way, or ticks without a decision, beyond which a new round is the only hope.
const UNDECIDED_MAX: usize = 64;

impl Ledger {
    /// The persisted identity of this machine.
    pub fn identity(&self) -> NodeIdentity {
        self.durable.identity
    }

    /// The record as applied here; none before the first epoch, or after this node's epoch was given up.
    pub fn record(&self) -> Option<&Record> {
        self.record.as_ref()
    }

    pub(crate) fn voters(&self) -> &[Voter] {
        self.record.as_ref().map_or(&[], |record| &record.voters)
    }

    /// The epoch that this node is in.
    pub fn epoch(&self) -> Option<&EpochName> {
        self.record.as_ref().map(|record| &record.epoch)
    }

    /// Epochs that this node gave up: it does not vote in them again.
    pub fn given_up(&self) -> &[EpochName] {
        &self.durable.given_up
    }

    /// Highest epoch number ever seen.
    pub fn number_seen(&self) -> u64 {
        self.durable.number_seen
    }

    /// Whether this node is the only voter.
    pub fn is_sole(&self) -> bool {
        self.record.is_some() && self.paxos.is_none() && self.is_voter()
    }

    pub(crate) fn is_voter(&self) -> bool {
        self.voters().iter().any(|voter| voter.name == self.params.local && voter.identity == self.durable.identity)
    }

    /// Whether this node is a voter of its epoch.
    pub fn is_voting(&self) -> bool {
        self.record.is_some() && self.is_voter()
    }

    /// The node that may change the record: the leader in its accept phase, as far as this node knows.
    pub fn dc(&self) -> Option<NodeName> {
        self.leading().cloned()
    }

    /// Whether there is one.
    pub fn has_dc(&self) -> bool {
        self.leading().is_some()
    }

    fn leading(&self) -> Option<&NodeName> {
        if self.stopped {
            return None;
        }
        if self.is_sole() {
            return Some(&self.params.local);
        }
        if self.is_told() {
            return None;
        }
        let (pid, accepting) = self.paxos.as_ref()?.current_leader()?;
        accepting.then(|| self.voters().get(pid as usize - 1).map(|voter| &voter.name)).flatten()
    }

    /// Whether other voters have told this one of more than its own log knows decided (R-LEDGER-2): whoever leads by that log,
    /// be it this node, has been deposed by one that is not heard here, or is not heard itself (R-LEDGER-8).
    pub fn is_told(&self) -> bool {
        self.paxos.as_ref().is_some_and(|paxos| self.applied > paxos.decided())
    }

    /// The node whose round this voter has promised, whether it leads yet or not; none: nobody's.
    pub fn leader(&self) -> Option<NodeName> {
        if self.is_sole() {
            return Some(self.params.local.clone());
        }
        let (pid, _) = self.paxos.as_ref()?.current_leader()?;
        self.voters().get((pid as usize).checked_sub(1)?).map(|voter| voter.name.clone())
    }

    /// Whether this node may propose.
    pub fn is_dc(&self) -> bool {
        self.leading() == Some(&self.params.local)
    }

    /// Index of the last entry that is known to be decided.
    pub fn decided(&self) -> Index {
        self.record.as_ref().map_or(Index(0), |record| record.applied)
    }

    /// Whether something was accepted that is not decided yet.
    pub fn has_undecided(&self) -> bool {
        self.durable_entries() > self.applied
    }

    /// How much was accepted that is not decided yet.
    pub fn undecided(&self) -> usize {
        self.durable_entries().saturating_sub(self.applied)
    }

    fn durable_entries(&self) -> usize {
        self.paxos.as_ref().map_or(0, Paxos::accepted_idx)
    }

    /// Whether so much is undecided, or for so long, that a voter is away, or only a new round helps, which the owner
    /// begins ([`Ledger::campaign`]) when all voters are together. Bounds the log while one is away for long.
    pub fn is_stuck(&self) -> bool {
        self.waited > UNDECIDED_MAX || self.durable_entries() > self.applied + UNDECIDED_MAX
    }

    /// A note that survives the daemon.
    pub(crate) fn note(&self, key: &str) -> Option<&str> {
        self.durable.notes.get(key).map(String::as_str)
    }

    /// Entries of the current epoch that were decided, oldest first.
    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        let log = self.durable.epoch.as_ref().map_or(&[][..], |state| state.log.entries());
        log.iter().take(self.applied).map(|item| &*item.0)
    }

    /// What was accepted and is not known to be decided, oldest first: whoever goes on alone begins with it (R-LEDGER-5).
    pub fn undecided_parts(&self) -> impl Iterator<Item = &Entry> {
        let log = self.durable.epoch.as_ref().map_or(&[][..], |state| state.log.entries());
        log.iter().skip(self.applied).flat_map(|item| item.0.parts())
    }
}
