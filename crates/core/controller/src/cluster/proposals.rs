//! Proposals to the replicated log, and the cluster state as it will be once they are decided.

use crate::cluster::Cluster;
use hearth_cib::{ClusterState, Entry};

impl Cluster {
    /// Returns the cluster state as it will be once the proposals of this DC are decided.
    pub(crate) fn state_with_pending(&self) -> Option<&ClusterState> {
        self.pending_state.as_ref().or(self.cluster_state())
    }

    /// Returns the cluster state after the pending proposals and `entry`, or `None` if `entry` would be rejected.
    pub(crate) fn would_apply(&self, entry: &Entry) -> Option<ClusterState> {
        let mut next = self.state_with_pending()?.clone();
        next.apply(next.applied.next(), entry).is_ok().then_some(next)
    }

    /// Proposes an entry. Returns false if this node is not the DC.
    pub(crate) fn propose(&mut self, mut entry: Entry) -> bool {
        if !self.is_dc() {
            return false;
        }
        self.begin_proposals();
        if let Some(pending) = self.pending_state.as_mut() {
            entry = pending.with_kept_assignments(entry);
            let index = pending.applied.next();
            // The pending state only lets the DC plan without waiting for consensus, so the error can be ignored. An
            // entry that is rejected here will be rejected again, and reported, when it is decided.
            let _ = pending.apply(index, &entry);
        }
        self.replica.propose(entry)
    }

    /// Proposes an entry that its origin retransmits until it is decided, unless the entry is already applied or
    /// pending.
    pub(crate) fn propose_once(&mut self, entry: Entry) {
        // An entry that is already applied or pending would be rejected now, so it need not be proposed.
        if self.would_apply(&entry).is_some() {
            self.propose(entry);
        }
    }

    /// Starts to track this DC's proposals, unless it already does.
    pub(crate) fn begin_proposals(&mut self) {
        if self.pending_state.is_none() {
            self.pending_state = self.cluster_state().cloned();
        }
    }

    /// Forgets the pending proposals, because they are decided or can no longer be.
    pub(crate) fn forget_proposals(&mut self) {
        self.pending_state = None;
    }
}
