//! Connects the founding protocol to the log: persists its state, sends its messages, and enters the first epoch once
//! it is agreed.

use super::ReplicatedLog;
use crate::founding::{FoundingMessage, FoundingOutput};
use crate::message::LogMessage;
use hearth_cib::ClusterState;
use hearth_types::{NodeName, Timestamp};

impl ReplicatedLog {
    /// Advances the founding of the first epoch; see [`crate::founding::Founding::poll`].
    pub fn poll_founding(&mut self, now: Timestamp, reachable: &[NodeName], has_waited: bool) {
        if self.stopped || self.durable.epoch.is_some() {
            return;
        }

        // Apply the current node list again. A reload is ignored while a proposal for the old list is accepted, but
        // that proposal may have been abandoned since.
        self.founding.reconfigure(self.params.nodes.clone(), self.params.founding_digest());
        let (nonce, mut outputs) = (self.peek_nonce().0, Vec::new());
        self.founding.poll(now, reachable, has_waited, nonce, &mut outputs);
        self.process_founding_outputs(nonce, outputs);
    }

    /// Returns true if `message` is the attempt of release 0.4.0 to found an epoch with this node's settings.
    pub fn is_from_older_founder(&self, message: &FoundingMessage) -> bool {
        matches!(message, FoundingMessage::Prepare { digest, .. } if *digest == self.params.digest)
    }

    pub(super) fn handle_founding(&mut self, from: &NodeName, message: FoundingMessage) {
        if self.durable.epoch.is_some() {
            return self.offer_epoch(from);
        }
        let (nonce, mut outputs) = (self.peek_nonce().0, Vec::new());
        self.founding.handle(from, message, nonce, &mut outputs);
        self.process_founding_outputs(nonce, outputs);
    }

    /// Executes the outputs of the founding protocol. The nonce is consumed only if it was used in an epoch name, so
    /// that epoch names do not depend on how often the protocol was polled.
    fn process_founding_outputs(&mut self, nonce: u64, outputs: Vec<FoundingOutput>) {
        let uses_nonce = |output: &FoundingOutput| match output {
            FoundingOutput::Send(_, FoundingMessage::Accept { proposal, .. }) | FoundingOutput::Founded(proposal) => {
                proposal.epoch.nonce == nonce
            }
            _ => false,
        };

        if outputs.iter().any(uses_nonce) {
            self.take_nonce();
        }
        self.execute_founding_outputs(outputs);
    }

    fn execute_founding_outputs(&mut self, outputs: Vec<FoundingOutput>) {
        for output in outputs {
            match output {
                FoundingOutput::Persist => {
                    self.durable.acceptor_state = self.founding.acceptor_state.clone();
                    self.needs_rewrite = true;
                    self.flush();
                }
                FoundingOutput::Send(to, message) => self.send(&to, LogMessage::Founding(message)),
                FoundingOutput::Founded(proposal) => {
                    self.enter_epoch(ClusterState::new(proposal.epoch, proposal.voters));
                    for node in self.peers() {
                        self.offer_epoch(&node);
                    }
                    self.start_election();
                }
            }
        }
    }
}
