//! The replicated log: Paxos rounds that decide one slot at a time (R-LEDGER-1, 2).
//!
//! This models what makes a `Lost` entry dangerous. A voter can accept one that is later overwritten, a majority can
//! decide one before any node knows that, and a lagging voter can still accept an old proposal.

use crate::cluster_state::{A, C, D, LogEntry, MAX_LOG_ENTRIES, NODES, Node, Voters};
use crate::condition::Condition;
use crate::leases::{decided_lost_generation, majority};
use crate::state::{ModelState, PaxosRound};
use crate::steps::{Rules, Step};

impl Rules {
    /// Appends the steps of the replicated log that are possible in `state`.
    pub(crate) fn log_steps(&self, state: &ModelState, steps: &mut Vec<Step>) {
        let decided = state.decided_state();
        let round_count = state.rounds.iter().flatten().count();
        // One round is reserved for the second epoch.
        let max_rounds = self.rounds - usize::from(self.replaces_voter && !decided.is_second_epoch);
        if round_count < max_rounds && state.log.len() < MAX_LOG_ENTRIES {
            let in_epoch = |node: &Node| state.cluster_state(*node).is_second_epoch == decided.is_second_epoch;
            let voters: Vec<Node> = decided.voters.nodes().filter(in_epoch).collect();
            for (index, first) in voters.iter().enumerate() {
                steps.extend(voters[index + 1..].iter().map(|second| Step::Elect(*first, *second)));
            }
        }

        for (index, round) in state.rounds.iter().enumerate() {
            let Some(round) = round else { continue };
            let number = index as u8 + 1;
            if round.proposed.is_none() && round.may_propose && usize::from(round.slot) < MAX_LOG_ENTRIES {
                steps.extend(self.possible_proposals(state).into_iter().map(Step::Propose));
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

    /// Returns the entries that the DC may propose. In the model, the DC may declare the owner lost at any time. The
    /// product asks the voters first (R-LEASE-2) to avoid evicting a healthy owner, but safety does not depend on that.
    fn possible_proposals(&self, state: &ModelState) -> Vec<LogEntry> {
        let (cluster, slot) = (state.decided_state(), state.log.len() as u8);

        let mut entries = Vec::new();
        if cluster.is_resource_released {
            entries.extend((cluster.is_owner_lost && cluster.generation == 1).then_some(LogEntry::Admit));
            return entries;
        }

        if !cluster.is_owner_lost {
            entries.push(LogEntry::Lost(cluster.generation));
        }
        let revoked = state.node_states.iter().any(|node_state| node_state.revoked_generation >= cluster.generation);
        if !cluster.is_owner_lost && revoked && cluster.generation == 1 {
            entries.push(LogEntry::Renew);
        }
        if cluster.is_owner_lost && cluster.generation == 1 {
            entries.push(LogEntry::Admit);
        }
        if self.is_lease_expiry_proven(state) {
            entries.push(LogEntry::Proven);
        }

        if self.replaces_voter
            && !cluster.is_second_epoch
            && !(cluster.is_owner_lost && self.enforces(Condition::ProofFirst))
        {
            // Replacing `B` is symmetrical to replacing `C`.
            entries.extend([A, C].map(|removed| LogEntry::Switch(Voters::with_replacement(removed))));
        }

        // An unrelated entry matters only if it can overwrite something.
        let accepted = state
            .node_states
            .iter()
            .any(|node_state| node_state.applied_count == slot && node_state.accepted.is_some());
        let offered = |round: &PaxosRound| !round.may_propose && round.slot == slot && round.proposed.is_some();
        let overwrites = accepted || state.rounds.iter().flatten().any(offered);
        if overwrites && state.log.count(|entry| *entry == LogEntry::Other) < self.unrelated_entries {
            entries.push(LogEntry::Other);
        }
        entries
    }

    /// Starts a round with the promises of two voters. The new leader must propose the latest entry that they have
    /// accepted.
    pub(crate) fn elect_leader(&self, state: &mut ModelState, promises: [Node; 2]) {
        let round_count = state.rounds.iter().flatten().count();
        let slot = state.log.len() as u8;
        let mut newest: Option<(u8, LogEntry)> = None;
        for node in promises {
            let node_state = &mut state.node_states[node];
            node_state.promised_round = round_count as u8 + 1;
            let accepted = node_state.accepted.filter(|_| node_state.applied_count == slot);
            newest = newest.into_iter().chain(accepted).max_by_key(|(round, _)| *round);
        }

        // The earlier leaders stop proposing. No run is lost, because they could have made any proposal just before
        // this step.
        state.rounds.iter_mut().flatten().for_each(|round| round.may_propose = false);
        let proposed = newest.map(|(_, entry)| entry);
        state.rounds[round_count] = Some(PaxosRound { slot, proposed, may_propose: true });
    }

    /// Lets a voter accept the proposal of a round and write it to disk, in one step. The time until the write is
    /// durable needs no step of its own, because the voter takes no additional action during it. A lost write is
    /// modelled by [`Rules::accept_and_forget`].
    pub(crate) fn accept(&self, state: &mut ModelState, voter: Node, number: u8) {
        let Some(entry) = state.rounds[usize::from(number) - 1].and_then(|round| round.proposed) else { return };
        self.overwrite_accepted_entry(state, voter, Some(entry));

        let node_state = &mut state.node_states[voter];
        node_state.promised_round = number;
        node_state.accepted = Some((number, entry));
        node_state.reported_lease = node_state.longest_lease;
        if let LogEntry::Lost(generation) = entry {
            node_state.revoked_generation = node_state.revoked_generation.max(generation);
        }

        self.decide_if_majority(state, voter);
    }

    /// Lets a voter accept a proposal, but kills and restarts its daemon before the write is durable.
    pub(crate) fn accept_and_forget(&self, state: &mut ModelState, voter: Node, number: u8) {
        if !self.enforces(Condition::DurableFirst) {
            let mut accepted = *state;
            self.accept(&mut accepted, voter, number);
            self.report_revocation(&mut accepted, voter);
            state.revocations = accepted.revocations;
        }
        self.crash(state, voter);
    }

    /// Decides the entry that `voter` has accepted if a majority has accepted it, whether or not any node knows that.
    fn decide_if_majority(&self, state: &mut ModelState, voter: Node) {
        let (slot, accepted) = (state.node_states[voter].applied_count, state.node_states[voter].accepted);
        let (Some((number, entry)), voters) = (accepted, state.decided_state().voters) else { return };

        let has_accepted = |node: &Node| {
            state.node_states[*node].applied_count == slot && state.node_states[*node].accepted == accepted
        };
        let count = voters.nodes().filter(has_accepted).count();
        if usize::from(slot) != state.log.len() || count < majority(voters.nodes().count()) {
            return;
        }

        let reported = voters.nodes().filter(has_accepted).map(|node| state.node_states[node].reported_lease);
        state.known_longest_lease = reported.fold(state.known_longest_lease, u8::max);
        state.log.push(entry);

        for (index, round) in state.rounds.iter_mut().enumerate() {
            let Some(round) = round else { continue };
            if index + 1 == usize::from(number) {
                // The leader continues with the next slot, unless the epoch has ended.
                let may_propose = round.may_propose && !matches!(entry, LogEntry::Switch(_));
                *round = PaxosRound { slot: slot + 1, proposed: None, may_propose };
            } else {
                round.may_propose = false;
            }
        }
    }

    /// Handles the replacement of a voter's accepted entry by `replacement`.
    fn overwrite_accepted_entry(&self, state: &mut ModelState, voter: Node, replacement: Option<LogEntry>) {
        let node_state = state.node_states[voter];
        if !self.enforces(Condition::RevokePermanently)
            && node_state.accepted.is_some_and(|(_, entry)| Some(entry) != replacement)
        {
            state.node_states[voter].revoked_generation = decided_lost_generation(state, &node_state);
        }
    }

    /// Lets a node apply the next decided entry. A node that becomes a voter receives the whole cluster state instead.
    pub(crate) fn apply_next_entry(&self, state: &mut ModelState, node: Node) {
        let applied = usize::from(state.node_states[node].applied_count);
        let becomes_voter = node == D && !state.cluster_state(D).is_second_epoch;
        let upto = if becomes_voter { state.log.second_epoch_start().unwrap_or(0) } else { applied + 1 };

        self.overwrite_accepted_entry(state, node, state.log.at(applied));
        let (before, cluster) = (state.log.cluster_state(applied), state.log.cluster_state(upto));

        let node_state = &mut state.node_states[node];
        node_state.applied_count = upto as u8;
        node_state.accepted = None;

        if cluster.is_owner_lost {
            node_state.revoked_generation = node_state.revoked_generation.max(cluster.generation);
        }
        if cluster.is_second_epoch && !before.is_second_epoch {
            state.epoch_age.get_or_insert(0);
        }
        if node == A && cluster.is_second_epoch {
            state.acks.iter_mut().flatten().for_each(|ack| ack.next_voters = None);
        }
        if node == A && cluster.generation > before.generation && !self.enforces(Condition::AnyGeneration) {
            // Without this condition, the acknowledgements of the previous generation are forgotten.
            state.node_states.iter_mut().for_each(|node_state| node_state.ack_age = self.lease);
        }
    }

    /// Clears the rounds that can have no further effect, so that states that differ only in them are merged.
    pub(crate) fn simplify_rounds(&self, state: &mut ModelState) {
        for node in NODES.into_iter().filter(|node| *node != A) {
            // A voter learns nothing from the decision of an entry that it has accepted, unless that entry ends its
            // epoch.
            let node_state = &mut state.node_states[node];
            let decided =
                state.log.at(node_state.applied_count.into()).filter(|entry| !matches!(entry, LogEntry::Switch(_)));
            if node_state.accepted.is_some_and(|(_, entry)| Some(entry) == decided) {
                node_state.applied_count += 1;
                node_state.accepted = None;
            }
        }

        let length = state.log.len();
        for (index, round) in state.rounds.iter_mut().enumerate() {
            let Some(round) = round.as_mut().filter(|round| !round.may_propose) else { continue };
            // A lagging voter may still accept the proposal, but that has an effect only for a loss or a stop sign.
            let matters = usize::from(round.slot) == length
                || matches!(round.proposed, Some(LogEntry::Lost(_) | LogEntry::Switch(_)));
            let is_acceptable = state.node_states.iter().any(|node_state| {
                node_state.applied_count <= round.slot && usize::from(node_state.promised_round) <= index + 1
            });
            if round.proposed.is_none() || !matters || !is_acceptable {
                *round = PaxosRound::default();
            }
        }

        let is_cleared = |number: u8| state.rounds[usize::from(number) - 1] == Some(PaxosRound::default());
        let round_count = state.rounds.iter().flatten().count();
        for node_state in &mut state.node_states {
            while is_cleared(node_state.promised_round) && usize::from(node_state.promised_round) < round_count {
                node_state.promised_round += 1;
            }
        }
    }
}

/// Returns true if `node` can accept the proposal of a round now.
fn can_accept(state: &ModelState, node: Node, round: &PaxosRound, number: u8) -> bool {
    let node_state = &state.node_states[node];
    round.proposed.is_some()
        && node_state.applied_count == round.slot
        && node_state.promised_round <= number
        && node_state.accepted.is_none_or(|(accepted_round, _)| accepted_round < number)
        && state.is_voter(node)
}
