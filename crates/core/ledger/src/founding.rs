//! Agrees on the first epoch (R-JOIN-1) with single-decree Paxos among the configured nodes.
//!
//! A round is a pair (count, name). A node makes its promise or acceptance durable before it sends it, and only a
//! higher round supersedes it. The proposer of a higher round adopts the newest proposal that any node of its majority
//! has accepted. Two concurrent proposers therefore found the same epoch.

use hearth_cib::Voter;
use hearth_types::{EpochName, NodeIdentity, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// A Paxos round number, ordered by count and then by the proposer's name.
pub type FoundingRound = (u64, NodeName);

/// A proposal for the first epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundingProposal {
    /// The name of the first epoch.
    pub epoch: EpochName,
    /// The voters of the epoch, by name and persistent identity.
    pub voters: Vec<Voter>,
    /// The digest of the proposer's node list. An acceptor makes a promise only if its own list has the same digest.
    pub digest: u64,
}

/// The durable state of a Paxos acceptor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptorState {
    /// The highest round that this node has promised.
    pub promised: Option<FoundingRound>,
    /// The highest round that this node has accepted, with its proposal.
    pub accepted: Option<(FoundingRound, FoundingProposal)>,
}

/// A Paxos message about the first epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FoundingMessage {
    /// Phase one: a request for a promise.
    Prepare {
        /// The proposer's round.
        round: FoundingRound,
        /// The digest of the proposer's node list.
        digest: u64,
    },
    /// The response to `Prepare`.
    Promise {
        /// The round that is promised.
        round: FoundingRound,
        /// The persistent identity of the sender.
        identity: NodeIdentity,
        /// The highest proposal that the sender has accepted.
        accepted: Option<(FoundingRound, FoundingProposal)>,
    },
    /// Phase two: a request to accept a proposal.
    Accept {
        /// The proposer's round.
        round: FoundingRound,
        /// The proposal to accept.
        proposal: FoundingProposal,
    },
    /// The response to `Accept`.
    Accepted {
        /// The round that was accepted.
        round: FoundingRound,
    },
}

/// An action that the caller must carry out, in order.
#[derive(Clone, Debug, PartialEq)]
pub enum FoundingOutput {
    /// The acceptor state has changed, and must be durable before later messages are sent.
    Persist,
    /// Send the message to the node.
    Send(NodeName, FoundingMessage),
    /// A majority has accepted the proposal, so its epoch begins.
    Founded(FoundingProposal),
}

/// One node's state as proposer and acceptor of the first epoch.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Founding {
    local: NodeName,
    identity: NodeIdentity,
    nodes: Vec<NodeName>,
    digest: u64,
    /// The promises and acceptances of this node.
    pub acceptor_state: AcceptorState,
    /// The epochs that this node has abandoned. They must never be founded again: each already has log entries, so the
    /// same epoch name would refer to two different histories.
    pub abandoned_epochs: Vec<EpochName>,
    attempt: Option<FoundingAttempt>,
    retry_interval: Duration,
    retry_at: Timestamp,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct FoundingAttempt {
    round: FoundingRound,
    promises: BTreeMap<NodeName, (NodeIdentity, Option<(FoundingRound, FoundingProposal)>)>,
    proposal: Option<FoundingProposal>,
    accepted_by: Vec<NodeName>,
    /// The number of promises to wait for. Every node that promises becomes a voter.
    required_promises: usize,
}

impl Founding {
    /// Creates the state of a node that has not proposed anything yet.
    pub fn new(
        local: NodeName,
        identity: NodeIdentity,
        nodes: Vec<NodeName>,
        digest: u64,
        acceptor_state: AcceptorState,
        abandoned_epochs: Vec<EpochName>,
        retry_interval: Duration,
    ) -> Founding {
        Founding {
            local,
            identity,
            nodes,
            digest,
            acceptor_state,
            abandoned_epochs,
            attempt: None,
            retry_interval,
            retry_at: Timestamp::ZERO,
        }
    }

    /// Forgets the accepted proposal after its epoch was abandoned. Promises remain in force.
    ///
    /// Does nothing unless a majority consists of all nodes. Only then is it certain that no node is still in the old
    /// epoch when a new one is founded.
    pub fn forget_proposal(&mut self) {
        if self.majority() == self.nodes.len() {
            self.acceptor_state.accepted = None;
            self.attempt = None;
        }
    }

    /// Changes this node's identity, and cancels any founding attempt that used the old identity. Promises and
    /// acceptances remain in force.
    pub fn set_identity(&mut self, identity: NodeIdentity) {
        self.identity = identity;
        self.attempt = None;
    }

    /// Applies a changed node list or digest, and ends any attempt that used the old one. Does nothing if a proposal
    /// with a different digest was accepted, because that proposal may already be decided (R-JOIN-1).
    pub fn reconfigure(&mut self, nodes: Vec<NodeName>, digest: u64) {
        if self.accepted_proposal().is_some_and(|(_, proposal)| proposal.digest != digest) {
            return;
        }
        if self.nodes != nodes || self.digest != digest {
            self.attempt = None;
        }
        self.nodes = nodes;
        self.digest = digest;
    }

    fn majority(&self) -> usize {
        self.nodes.len() / 2 + 1
    }

    /// Starts a new round if one is due.
    ///
    /// `reachable` lists the peers that have two-way contact, the same node list and no epoch. All nodes must be
    /// reachable until `has_waited` is true, so that a node that boots a moment later does not have to join separately;
    /// after that, a majority is enough. The node with the lowest name proposes at once, and the others only if it does
    /// not succeed.
    pub fn poll(
        &mut self,
        now: Timestamp,
        reachable: &[NodeName],
        has_waited: bool,
        nonce: u64,
        out: &mut Vec<FoundingOutput>,
    ) {
        let are_all_reachable = reachable.len() + 1 >= self.nodes.len();
        if reachable.len() + 1 < self.majority() || !(are_all_reachable || has_waited) {
            self.retry_at = Timestamp::ZERO;
            return;
        }

        let has_lowest_name = reachable.iter().all(|name| &self.local < name);
        if self.retry_at == Timestamp::ZERO {
            self.retry_at = if has_lowest_name { now } else { now + self.retry_interval };
        }
        if now < self.retry_at {
            return;
        }

        self.retry_at = now + self.retry_interval * if has_lowest_name { 1 } else { 2 };
        let count = self.acceptor_state.promised.as_ref().map_or(0, |(count, _)| *count).saturating_add(1);
        let round = (count, self.local.clone());
        self.acceptor_state.promised = Some(round.clone());
        let local_promise = (self.identity, self.accepted_proposal());
        self.attempt = Some(FoundingAttempt {
            round: round.clone(),
            promises: BTreeMap::from([(self.local.clone(), local_promise)]),
            proposal: None,
            accepted_by: Vec::new(),
            required_promises: reachable.len() + 1,
        });

        out.push(FoundingOutput::Persist);
        for node in self.peers() {
            out.push(FoundingOutput::Send(
                node,
                FoundingMessage::Prepare { round: round.clone(), digest: self.digest },
            ));
        }
        self.propose_if_promised(nonce, out);
    }

    /// Returns true unless this node has abandoned the proposed epoch.
    fn is_not_abandoned(&self, proposal: &FoundingProposal) -> bool {
        !self.abandoned_epochs.contains(&proposal.epoch)
    }

    fn accepted_proposal(&self) -> Option<(FoundingRound, FoundingProposal)> {
        self.acceptor_state.accepted.clone().filter(|(_, proposal)| self.is_not_abandoned(proposal))
    }

    fn peers(&self) -> Vec<NodeName> {
        self.nodes.iter().filter(|name| **name != self.local).cloned().collect()
    }

    /// Handles a message from another configured node.
    pub fn handle(&mut self, from: &NodeName, message: FoundingMessage, nonce: u64, out: &mut Vec<FoundingOutput>) {
        match message {
            FoundingMessage::Prepare { round, digest } => {
                let is_current_round = self.acceptor_state.promised.as_ref().is_none_or(|promised| round >= *promised);
                if digest == self.digest && round.1 == *from && is_current_round {
                    self.acceptor_state.promised = Some(round.clone());
                    out.push(FoundingOutput::Persist);
                    let accepted = self.accepted_proposal();
                    let identity = self.identity;
                    out.push(FoundingOutput::Send(
                        from.clone(),
                        FoundingMessage::Promise { round, identity, accepted },
                    ));
                }
            }
            FoundingMessage::Promise { round, identity, accepted } => {
                if let Some(attempt) = self.attempt.as_mut().filter(|attempt| attempt.round == round) {
                    attempt.promises.insert(from.clone(), (identity, accepted));
                    self.propose_if_promised(nonce, out);
                }
            }
            FoundingMessage::Accept { round, proposal } => {
                let is_current_round =
                    self.acceptor_state.promised.as_ref().is_none_or(|is_current_round| round >= *is_current_round);
                let is_eligible = self.is_not_abandoned(&proposal);
                // A proposal made for a different node list may already be decided, so a proposer with this node's list
                // may carry it forward.
                let is_acceptable =
                    proposal.digest == self.digest || self.acceptor_state.promised.as_ref() == Some(&round);
                if is_current_round && is_eligible && round.1 == *from && is_acceptable {
                    self.acceptor_state.promised = Some(round.clone());
                    self.acceptor_state.accepted = Some((round.clone(), proposal));
                    out.push(FoundingOutput::Persist);
                    out.push(FoundingOutput::Send(from.clone(), FoundingMessage::Accepted { round }));
                }
            }
            FoundingMessage::Accepted { round } => {
                let majority = self.majority();
                if let Some(attempt) = self.attempt.as_mut().filter(|attempt| attempt.round == round) {
                    if !attempt.accepted_by.contains(from) {
                        attempt.accepted_by.push(from.clone());
                    }
                    if let Some(proposal) = attempt.proposal.clone().filter(|_| attempt.accepted_by.len() >= majority) {
                        self.attempt = None;
                        out.push(FoundingOutput::Founded(proposal));
                    }
                }
            }
        }
    }

    fn propose_if_promised(&mut self, nonce: u64, out: &mut Vec<FoundingOutput>) {
        let (majority, peers) = (self.majority(), self.peers());
        let Some(attempt) = self.attempt.as_mut() else { return };
        if attempt.proposal.is_some() || attempt.promises.len() < majority.max(attempt.required_promises) {
            return;
        }

        // The proposer must keep its own promise, like any other acceptor. If it accepted a round below the one that it
        // has promised, the proposer of the higher round would not learn of that, and two epochs could be founded.
        if self.acceptor_state.promised.as_ref().is_some_and(|promised| *promised > attempt.round) {
            self.attempt = None;
            return;
        }

        let highest =
            attempt.promises.values().filter_map(|(_, accepted)| accepted.clone()).max_by(|a, b| a.0.cmp(&b.0));
        let highest = highest.filter(|(_, proposal)| !self.abandoned_epochs.contains(&proposal.epoch));
        if highest.as_ref().is_some_and(|(_, proposal)| !proposal.voters.iter().any(|voter| voter.name == self.local)) {
            // This node is not a voter in the adopted proposal. One of its voters must found that epoch.
            self.attempt = None;
            return;
        }

        let number = 1 + self.abandoned_epochs.iter().map(|epoch| epoch.number).max().unwrap_or(0);
        let proposal = match highest {
            Some((_, proposal)) => proposal,
            None => FoundingProposal {
                epoch: EpochName { number, founder: self.local.clone(), nonce },
                voters: attempt
                    .promises
                    .iter()
                    .map(|(name, (identity, _))| Voter { name: name.clone(), identity: *identity })
                    .collect(),
                digest: self.digest,
            },
        };

        attempt.proposal = Some(proposal.clone());
        attempt.accepted_by = vec![self.local.clone()];
        let round = attempt.round.clone();
        self.acceptor_state.accepted = Some((round.clone(), proposal.clone()));
        out.push(FoundingOutput::Persist);
        for node in peers {
            out.push(FoundingOutput::Send(
                node,
                FoundingMessage::Accept { round: round.clone(), proposal: proposal.clone() },
            ));
        }

        // A single node is its own majority.
        if majority <= 1 {
            self.attempt = None;
            out.push(FoundingOutput::Founded(proposal));
        }
    }
}
