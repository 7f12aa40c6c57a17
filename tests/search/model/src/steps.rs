//! The steps of the model. No step is forced: every event may also happen later or never, so the runs include every
//! delay, packet loss, partition and pause.

use crate::cluster_state::LogEntry;
use crate::cluster_state::{A, D, NODES, Node};
use crate::condition::Condition;
use crate::state::{ModelState, Ticks};

/// One transition of the model.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Step {
    /// One tick of real time passes on all nodes.
    Tick,
    /// A voter acknowledges a heartbeat of the owner, and the owner receives the acknowledgement.
    Acknowledge(Node),
    /// The owner opens its gate, following a decision that it made before a pause.
    ActLate,
    /// A new Paxos round begins with the promises of these two voters.
    Elect(Node, Node),
    /// The leader of the latest round proposes an entry.
    Propose(LogEntry),
    /// A voter accepts the proposal of this round, and writes it to disk.
    Accept(Node, u8),
    /// A voter accepts the proposal of this round, but its daemon is killed and restarted before the write is durable.
    AcceptAndForget(Node, u8),
    /// A node learns the next decided entry.
    Learn(Node),
    /// A daemon is killed and restarted.
    Crash(Node),
    /// The owner's deadtime is changed, to the longest lease or back to that of the voters.
    Reconfigure,
}

/// The parameters of a search: the omitted condition, and the limits on the events that may occur.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// The condition that is omitted, to show what happens without it.
    pub omitted_condition: Option<Condition>,
    /// The length of a lease on the slowest permitted clock, and of the wait for a proof on the fastest, in ticks of
    /// real time. The protocol's margin (1.05 L) ensures that the wait is no shorter than the lease despite drift. The
    /// model assumes the worst case, in which they are equal.
    pub lease: Ticks,
    /// The maximum number of Paxos rounds, at most [`crate::state::MAX_ROUNDS`]. Each round after the first deposes a
    /// leader.
    pub rounds: usize,
    /// True if a voter may be replaced. One round is then reserved for the second epoch.
    pub replaces_voter: bool,
    /// The maximum number of daemon crashes.
    pub crashes: u8,
    /// The maximum number of log entries that are unrelated to the owner.
    pub unrelated_entries: usize,
    /// True if the other nodes are configured for a lease that is one tick shorter than `lease`. The owner can then
    /// switch between the two lengths.
    pub has_unequal_timers: bool,
}

impl Rules {
    /// Returns the search with all rules and all events: a crash, a replaced voter, a rejoin or a renewal, and two
    /// deposed leaders.
    pub fn full() -> Rules {
        Rules {
            omitted_condition: None,
            lease: 1,
            rounds: 3,
            replaces_voter: true,
            crashes: 1,
            unrelated_entries: 1,
            has_unequal_timers: false,
        }
    }

    /// Sets the length of a lease in ticks. A longer lease distinguishes more times within it, which multiplies the
    /// number of states.
    pub fn with_lease(self, lease: Ticks) -> Rules {
        Rules { lease, ..self }
    }

    /// Lets the owner switch between a lease of one tick, which the other nodes have, and one of two ticks.
    pub fn with_unequal_timers(self) -> Rules {
        Rules { lease: 2, has_unequal_timers: true, unrelated_entries: 0, ..self }
    }

    /// Returns the smallest search with unequal timers in which a voter is replaced.
    pub fn unequal_in_two_epochs() -> Rules {
        Rules { rounds: 2, ..Rules::full().without_crash().with_unequal_timers() }
    }

    /// Returns the length of a lease by the configuration of the other nodes.
    pub(crate) fn voters_lease(&self) -> Ticks {
        self.lease - Ticks::from(self.has_unequal_timers)
    }

    /// Keeps the initial voters for the whole search.
    pub fn in_one_epoch(self) -> Rules {
        Rules { rounds: 2, replaces_voter: false, ..self }
    }

    /// Disables daemon crashes.
    pub fn without_crash(self) -> Rules {
        Rules { crashes: 0, ..self }
    }

    /// Omits one condition of the rules.
    pub fn without_condition(self, condition: Condition) -> Rules {
        Rules { omitted_condition: Some(condition), ..self }
    }

    pub(crate) fn enforces(&self, condition: Condition) -> bool {
        self.omitted_condition != Some(condition)
    }

    /// Appends every step that is possible in `state`.
    pub fn steps(&self, state: &ModelState, steps: &mut Vec<Step>) {
        steps.extend([Step::Tick, Step::ActLate]);
        // Where a voter is replaced, the lease is only lengthened. Otherwise there would be too many states.
        let may_change = self.has_unequal_timers && (state.configured_lease < self.lease || !self.replaces_voter);
        steps.extend(may_change.then_some(Step::Reconfigure));

        for node in NODES {
            if node != A && state.is_voter(node) && !self.refuses_to_acknowledge(state, node) {
                steps.push(Step::Acknowledge(node));
            }
            let is_behind = usize::from(state.node_states[node].applied_count) < state.log.len();
            if is_behind && (node != D || state.epoch_age.is_some()) {
                steps.push(Step::Learn(node));
            }
            if state.crashes < self.crashes && (node == A || state.is_voter(node)) {
                steps.push(Step::Crash(node));
            }
        }

        self.log_steps(state, steps);
    }

    /// Returns the state after `step`.
    pub fn state_after(&self, before: &ModelState, step: Step) -> ModelState {
        let mut state = *before;
        match step {
            Step::Tick => state.tick(self.lease),
            Step::Acknowledge(voter) => self.acknowledge(&mut state, voter),
            Step::ActLate => self.open_gate_after_pause(&mut state),
            Step::Elect(first, second) => self.elect_leader(&mut state, [first, second]),
            Step::Propose(entry) => {
                if let Some(round) = state.rounds.iter_mut().flatten().last() {
                    round.proposed = Some(entry);
                }
            }
            Step::Accept(voter, round) => self.accept(&mut state, voter, round),
            Step::AcceptAndForget(voter, round) => self.accept_and_forget(&mut state, voter, round),
            Step::Learn(node) => self.apply_next_entry(&mut state, node),
            Step::Crash(node) => self.crash(&mut state, node),
            Step::Reconfigure => {
                state.configured_lease =
                    if state.configured_lease == self.lease { self.voters_lease() } else { self.lease };
                state.node_states[A].longest_lease = state.node_states[A].longest_lease.max(state.configured_lease);
            }
        }

        self.apply_consequences(&mut state);
        state
    }

    /// Kills and restarts a daemon. Its disk survives, and so does the owner's gate, which the kernel closes.
    pub(crate) fn crash(&self, state: &mut ModelState, node: Node) {
        state.crashes += 1;
        state.node_states[node].ack_age = if self.enforces(Condition::AgeSinceRestart) { 0 } else { self.lease };
        if !self.enforces(Condition::StoredGrant) {
            state.node_states[node].longest_lease =
                if node == A { state.configured_lease } else { self.voters_lease() };
        }

        if node == A {
            state.acks = [None; 4];
        } else if !self.enforces(Condition::LogFirst) {
            self.acknowledge(state, node);
        }
    }

    /// Applies the immediate consequences of any step.
    fn apply_consequences(&self, state: &mut ModelState) {
        self.open_gate(state);
        if state.is_voter(A) && !self.refuses_to_acknowledge(state, A) {
            // The owner's own vote counts, which amounts to a continuous acknowledgement.
            state.node_states[A].ack_age = 0;
        }

        NODES.into_iter().for_each(|node| self.report_revocation(state, node));
        self.simplify_rounds(state);
        for ack in &mut state.acks {
            *ack = ack.filter(|ack| ack.age < ack.granted_lease || ack.next_voters.is_some());
        }

        if state.decided_state().is_resource_released {
            // Nothing remains to be proven, so merge the states that differ only in the evidence.
            state.revocations = [None; 4];
            state.epoch_age = state.epoch_age.map(|_| self.lease);
            state.node_states.iter_mut().for_each(|node_state| node_state.ack_age = self.lease);
        }
    }
}
