//! The replicated log: Paxos rounds that decide one slot at a time (R-LEDGER-1, 2).
//!
//! This models what makes a `Lost` entry dangerous. A voter can accept one that is later overwritten, a majority can
//! decide one before any node knows that, and a lagging voter can still accept an old proposal.

use crate::cluster_state::{A, C, D, Entry, LOG_MAX, NODES, Node, Voters};
use crate::condition::Condition;
use crate::leases::{decided_lost_generation, majority};
use crate::state::{Round, State};
use crate::steps::{Rules, Step};

impl Rules {
    /// Appends the steps of the replicated log that are possible in `state`.
    pub(crate) fn log_steps(&self, state: &State, steps: &mut Vec<Step>) {
        let decided = state.decided_state();
        let round_count = state.rounds.iter().flatten().count();
        // One round is reserved for the second epoch.
        let max_rounds = self.rounds - usize::from(self.replaces_voter && !decided.switched);
        if round_count < max_rounds && state.log.len() < LOG_MAX {
            let in_epoch = |node: &Node| state.cluster_state(*node).switched == decided.switched;
            let voters: Vec<Node> = decided.voters.nodes().filter(in_epoch).collect();
            for (index, first) in voters.iter().enumerate() {
                steps.extend(voters[index + 1..].iter().map(|second| Step::Elect(*first, *second)));
            }
        }

        for (index, round) in state.rounds.iter().enumerate() {
            let Some(round) = round else { continue };
            let number = index as u8 + 1;
            if round.proposed.is_none() && round.leads && usize::from(round.slot) < LOG_MAX {
                steps.extend(self.proposals(state).into_iter().map(Step::Propose));
            }
            let is_acceptor = |node: &Node| can_accept(state, *node, round, number);
            for node in NODES.into_iter().filter(is_acceptor) {
                steps.push(Step::Accept(node, number));
                if state.crashes < self.crashes {
                    steps.push(Step::AcceptAndForget(node, number));
                }
            }
        }
    }

    /// Returns the entries that the DC may propose. It may declare the owner lost at any time. Asking the voters first
    /// (R-LEASE-2) spares healthy owners, but safety does not depend on it.
    fn proposals(&self, state: &State) -> Vec<Entry> {
        let (cluster, slot) = (state.decided_state(), state.log.len() as u8);

        let mut entries = Vec::new();
        if cluster.freed {
            entries.extend((cluster.lost && cluster.generation == 1).then_some(Entry::Admit));
            return entries;
        }

        if !cluster.lost {
            entries.push(Entry::Lost(cluster.generation));
        }
        let revoked = state.node_states.iter().any(|node_state| node_state.revoked >= cluster.generation);
        if !cluster.lost && revoked && cluster.generation == 1 {
            entries.push(Entry::Renew);
        }
        if cluster.lost && cluster.generation == 1 {
            entries.push(Entry::Admit);
        }
        if self.is_proven(state) {
            entries.push(Entry::Proven);
        }

        if self.replaces_voter && !cluster.switched && !(cluster.lost && self.keeps(Condition::ProofFirst)) {
            // Replacing `B` is symmetrical to replacing `C`.
            entries.extend([A, C].map(|removed| Entry::Switch(Voters::replaced(removed))));
        }

        // An unrelated entry matters only if it can overwrite something.
        let accepted =
            state.node_states.iter().any(|node_state| node_state.applied == slot && node_state.accepted.is_some());
        let offered = |round: &Round| !round.leads && round.slot == slot && round.proposed.is_some();
        let overwrites = accepted || state.rounds.iter().flatten().any(offered);
        if overwrites && state.log.count(|entry| *entry == Entry::Other) < self.unrelated_entries {
            entries.push(Entry::Other);
        }
        entries
    }

    /// Starts a round with the promises of two voters. The new leader must propose the latest entry that they have
    /// accepted.
    pub(crate) fn elect(&self, state: &mut State, promises: [Node; 2]) {
        let round_count = state.rounds.iter().flatten().count();
        let slot = state.log.len() as u8;
        let mut newest: Option<(u8, Entry)> = None;
        for node in promises {
            let node_state = &mut state.node_states[node];
            node_state.promised = round_count as u8 + 1;
            let accepted = node_state.accepted.filter(|_| node_state.applied == slot);
            newest = newest.into_iter().chain(accepted).max_by_key(|(round, _)| *round);
        }

        // Anything that an earlier leader could still propose, it could also have proposed just before this step.
        state.rounds.iter_mut().flatten().for_each(|round| round.leads = false);
        let proposed = newest.map(|(_, entry)| entry);
        state.rounds[round_count] = Some(Round { slot, proposed, leads: true });
    }

    /// Lets a voter accept the proposal of a round and write it to disk. Until the write is durable, the voter only
    /// does less than it may, which needs no separate step unless the write is lost; see [`Rules::accept_and_forget`].
    pub(crate) fn accept(&self, state: &mut State, voter: Node, number: u8) {
        let Some(entry) = state.rounds[usize::from(number) - 1].and_then(|round| round.proposed) else { return };
        self.overwrite(state, voter, Some(entry));

        let node_state = &mut state.node_states[voter];
        node_state.promised = number;
        node_state.accepted = Some((number, entry));
        node_state.reported = node_state.longest;
        if let Entry::Lost(generation) = entry {
            node_state.revoked = node_state.revoked.max(generation);
        }

        self.decide(state, voter);
    }

    /// Lets a voter accept a proposal, but kills and restarts its daemon before the write is durable.
    pub(crate) fn accept_and_forget(&self, state: &mut State, voter: Node, number: u8) {
        if !self.keeps(Condition::DurableFirst) {
            let mut accepted = *state;
            self.accept(&mut accepted, voter, number);
            self.report_revocation(&mut accepted, voter);
            state.revocations = accepted.revocations;
        }
        self.crash(state, voter);
    }

    /// Decides the entry that `voter` has accepted if a majority has accepted it, whether or not any node knows that.
    fn decide(&self, state: &mut State, voter: Node) {
        let (slot, accepted) = (state.node_states[voter].applied, state.node_states[voter].accepted);
        let (Some((number, entry)), voters) = (accepted, state.decided_state().voters) else { return };

        let has_accepted =
            |node: &Node| state.node_states[*node].applied == slot && state.node_states[*node].accepted == accepted;
        let count = voters.nodes().filter(has_accepted).count();
        if usize::from(slot) != state.log.len() || count < majority(voters.nodes().count()) {
            return;
        }

        let reported = voters.nodes().filter(has_accepted).map(|node| state.node_states[node].reported);
        state.known_longest = reported.fold(state.known_longest, u8::max);
        state.log.push(entry);

        for (index, round) in state.rounds.iter_mut().enumerate() {
            let Some(round) = round else { continue };
            if index + 1 == usize::from(number) {
                // The leader continues with the next slot, unless the epoch has ended.
                let leads = round.leads && !matches!(entry, Entry::Switch(_));
                *round = Round { slot: slot + 1, proposed: None, leads };
            } else {
                round.leads = false;
            }
        }
    }

    /// Handles the replacement of a voter's accepted entry by `replacement`.
    fn overwrite(&self, state: &mut State, voter: Node, replacement: Option<Entry>) {
        let node_state = state.node_states[voter];
        if !self.keeps(Condition::RevokePermanently)
            && node_state.accepted.is_some_and(|(_, entry)| Some(entry) != replacement)
        {
            state.node_states[voter].revoked = decided_lost_generation(state, &node_state);
        }
    }

    /// Lets a node apply the next decided entry. A node that becomes a voter receives the whole cluster state instead.
    pub(crate) fn learn(&self, state: &mut State, node: Node) {
        let applied = usize::from(state.node_states[node].applied);
        let becomes_voter = node == D && !state.cluster_state(D).switched;
        let upto = if becomes_voter { state.log.switched_at().unwrap_or(0) } else { applied + 1 };

        self.overwrite(state, node, state.log.at(applied));
        let (before, cluster) = (state.log.cluster_state(applied), state.log.cluster_state(upto));

        let node_state = &mut state.node_states[node];
        node_state.applied = upto as u8;
        node_state.accepted = None;

        if cluster.lost {
            node_state.revoked = node_state.revoked.max(cluster.generation);
        }
        if cluster.switched && !before.switched {
            state.epoch_age.get_or_insert(0);
        }
        if node == A && cluster.switched {
            state.acks.iter_mut().flatten().for_each(|ack| ack.next = None);
        }
        if node == A && cluster.generation > before.generation && !self.keeps(Condition::AnyGeneration) {
            // Without this condition, the acknowledgements of the previous generation are forgotten.
            state.node_states.iter_mut().for_each(|node_state| node_state.ack_age = self.lease);
        }
    }

    /// Clears the rounds that can have no further effect, so that states that differ only in them are merged.
    pub(crate) fn simplify_rounds(&self, state: &mut State) {
        for node in NODES.into_iter().filter(|node| *node != A) {
            // A voter learns nothing from the decision of an entry that it has accepted, unless that entry ends its
            // epoch.
            let node_state = &mut state.node_states[node];
            let decided = state.log.at(node_state.applied.into()).filter(|entry| !matches!(entry, Entry::Switch(_)));
            if node_state.accepted.is_some_and(|(_, entry)| Some(entry) == decided) {
                node_state.applied += 1;
                node_state.accepted = None;
            }
        }

        let length = state.log.len();
        for (index, round) in state.rounds.iter_mut().enumerate() {
            let Some(round) = round.as_mut().filter(|round| !round.leads) else { continue };
            // A lagging voter may still accept the proposal, but that has an effect only for a loss or a stop sign.
            let matters =
                usize::from(round.slot) == length || matches!(round.proposed, Some(Entry::Lost(_) | Entry::Switch(_)));
            let is_acceptable = state
                .node_states
                .iter()
                .any(|node_state| node_state.applied <= round.slot && usize::from(node_state.promised) <= index + 1);
            if round.proposed.is_none() || !matters || !is_acceptable {
                *round = Round::default();
            }
        }

        let is_cleared = |number: u8| state.rounds[usize::from(number) - 1] == Some(Round::default());
        let round_count = state.rounds.iter().flatten().count();
        for node_state in &mut state.node_states {
            while is_cleared(node_state.promised) && usize::from(node_state.promised) < round_count {
                node_state.promised += 1;
            }
        }
    }
}

/// Returns true if `node` can accept the proposal of a round now.
fn can_accept(state: &State, node: Node, round: &Round, number: u8) -> bool {
    let node_state = &state.node_states[node];
    round.proposed.is_some()
        && node_state.applied == round.slot
        && node_state.promised <= number
        && node_state.accepted.is_none_or(|(accepted_round, _)| accepted_round < number)
        && state.is_voter(node)
}
