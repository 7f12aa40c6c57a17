//! The first epoch of this node: what `founding` agrees on is written, said and entered.

use super::Ledger;
use crate::founding::{FoundMessage, Step};
use crate::message::LedgerMessage;
use hearth_cib::Record;
use hearth_types::{NodeName, Timestamp};

impl Ledger {
    /// Goes on with the first epoch: see [`crate::founding::Founding::poll`].
    pub fn poll_founding(&mut self, now: Timestamp, reachable: &[NodeName], waited_for: bool) {
        if self.stopped || self.durable.epoch.is_some() {
            return;
        }
        // A reload has no effect while an accepted proposal stands in its way, and that proposal may have been given up since.
        self.founding.reconfigure(self.params.nodes.clone(), self.params.digest);
        let (nonce, mut steps) = (self.next_nonce().0, Vec::new());
        self.founding.poll(now, reachable, waited_for, nonce, &mut steps);
        self.found(nonce, steps);
    }

    pub(super) fn handle_found(&mut self, from: &NodeName, message: FoundMessage) {
        if self.durable.epoch.is_some() {
            return self.offer(from);
        }
        let (nonce, mut steps) = (self.next_nonce().0, Vec::new());
        self.founding.handle(from, message, nonce, &mut steps);
        self.found(nonce, steps);
    }

    /// A nonce that named nothing is still the next one: names do not depend on how often it was asked.
    fn found(&mut self, nonce: u64, steps: Vec<Step>) {
        let names = |step: &Step| match step {
            Step::Say(_, FoundMessage::Accept { proposal, .. }) | Step::Founded(proposal) => {
                proposal.epoch.nonce == nonce
            }
            _ => false,
        };
        if steps.iter().any(names) {
            self.nonce();
        }
        self.carry_out(steps);
    }

    fn carry_out(&mut self, steps: Vec<Step>) {
        for step in steps {
            match step {
                Step::Persist => {
                    self.durable.consent = self.founding.consent.clone();
                    self.rewrite = true;
                    self.flush();
                }
                Step::Say(to, message) => self.say(&to, LedgerMessage::Found(message)),
                Step::Founded(proposal) => {
                    self.enter(Record::found(proposal.epoch, proposal.voters));
                    for node in self.others() {
                        self.offer(&node);
                    }
                    self.campaign();
                }
            }
        }
    }
}
