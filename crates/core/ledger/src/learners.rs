//! Learners are members without a vote (R-LEDGER-2). They appear in the cluster state, receive decided entries from any
//! voter, and keep no log. A voter becomes a learner if the next epoch does not list it, and a learner is promoted when
//! the cluster needs another voter.

use crate::message::LogMessage;
use crate::replicated_log::ReplicatedLog;
use hearth_cib::ClusterState;
use hearth_types::{Index, NodeIdentity, NodeName};

impl ReplicatedLog {
    /// Returns true if this node is a non-voting member of its epoch.
    pub fn is_learner(&self) -> bool {
        self.cluster_state.as_ref().is_some_and(|state| self.would_be_learner(state))
    }

    /// Returns true if this node is a voter or a learner in its epoch.
    pub fn is_member(&self) -> bool {
        self.is_voter() || self.is_learner()
    }

    pub(crate) fn would_be_learner(&self, state: &ClusterState) -> bool {
        is_learner_of(state, &self.params.local, self.durable.identity)
    }

    /// Sends the current cluster state to a learner as its starting point. Any voter may do this.
    pub fn offer_membership(&mut self, node: &NodeName) {
        let Some(state) = self.cluster_state.clone().filter(|_| self.is_voter() && !self.stopped) else { return };
        self.flush();
        self.send(node, LogMessage::Offer { state: Box::new(state) });
    }

    /// Sends a learner the decided entries starting at index `from`, as many as fit in one response.
    pub fn send_decided(&mut self, node: &NodeName, from: Index) {
        if let Some(epoch) = self.epoch().cloned().filter(|_| !self.stopped) {
            self.respond_with_decided(node, &epoch, from);
        }
    }
}

/// Returns true if the node with this name and identity is a learner in the given cluster state.
///
/// Learners exist only in epochs that have enough voters to use majority leases. Without such a lease, nothing would
/// force a disconnected learner to release its resources (protocol section 3).
pub fn is_learner_of(state: &ClusterState, name: &NodeName, identity: NodeIdentity) -> bool {
    let is_voter = || state.voters.iter().any(|voter| voter.name == *name);
    let is_registered = || state.nodes.get(name).is_some_and(|node| node.identity == Some(identity));
    state.has_leases() && !is_voter() && is_registered()
}
