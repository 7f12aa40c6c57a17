//! Proposals to the replicated log, and the cluster state as it will be once they are decided.

use crate::cluster::Cluster;
use hearth_cib::{Entry, Record};

impl Cluster {
    /// The record as it will be when what this DC has proposed is decided.
    pub(crate) fn record_with_pending(&self) -> Option<&Record> {
        self.pending_record.as_ref().or(self.ledger.record())
    }

    /// What is coming, and then this entry; none if that would be refused.
    pub(crate) fn would_apply(&self, entry: &Entry) -> Option<Record> {
        let mut next = self.record_with_pending()?.clone();
        next.apply(next.applied.next(), entry).is_ok().then_some(next)
    }

    /// Proposes an entry as the DC; false if this node is none.
    pub(crate) fn propose(&mut self, entry: Entry) -> bool {
        if !self.ledger.is_dc() {
            return false;
        }
        if self.pending_record.is_none() {
            self.pending_record = self.ledger.record().cloned();
        }
        if let Some(ahead) = self.pending_record.as_mut() {
            let index = ahead.applied.next();
            // The copy only saves a round: what it refuses is refused again, and told, when it is decided.
            let _ = ahead.apply(index, &entry);
        }
        self.ledger.propose(entry)
    }

    /// Proposes what a peer repeats until it is decided: what is under way already is not proposed again.
    pub(crate) fn propose_once(&mut self, entry: Entry) {
        let Some(record) = self.pending_record.as_ref().or(self.ledger.record()) else { return };
        let mut next: Record = record.clone();
        // What would be refused now, because it is applied or under way, needs no entry.
        if next.apply(next.applied.next(), &entry).is_ok() {
            self.propose(entry);
        }
    }

    /// Starts to track this DC's proposals, unless it already does.
    pub(crate) fn begin_proposals(&mut self) {
        if self.pending_record.is_none() {
            self.pending_record = self.ledger.record().cloned();
        }
    }

    /// Forgets the proposals: they are decided, or can no longer be.
    pub(crate) fn forget_proposals(&mut self) {
        self.pending_record = None;
    }
}
