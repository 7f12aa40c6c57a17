//! The rules of protocol section 3: how long the voters' acknowledgements extend the lease, what the owner does with
//! its lease, and when elapsed time proves that it has expired.

use crate::cluster_state::{A, Entry, Generation, Node, Voters};
use crate::condition::Condition;
use crate::state::{Ack, NodeState, Revocation, State, Ticks};
use crate::steps::Rules;

/// Returns the size of the smallest majority of `count` voters.
pub(crate) const fn majority(count: usize) -> usize {
    count / 2 + 1
}

impl Rules {
    // --- the lease (R-LEASE-1, 3, 12) --------------------------------------------------------------------------------

    /// Returns true if a voter refuses to acknowledge the owner in the generation that the owner reports. This includes
    /// the owner itself, which stops counting its own vote once it has accepted its own loss.
    pub(crate) fn refuses(&self, state: &State, voter: Node) -> bool {
        let node_state = &state.node_states[voter];
        let revoked = if self.keeps(Condition::RevokeOnAccept) {
            node_state.revoked
        } else {
            decided_lost_generation(state, node_state)
        };
        revoked >= state.cluster_state(A).generation
    }

    /// Lets a voter acknowledge a heartbeat. If the acknowledgement counts, the owner's lease runs from that heartbeat.
    pub(crate) fn acknowledge(&self, state: &mut State, voter: Node) {
        let cluster = state.cluster_state(voter);
        // A voter that is already in the next epoch reports that epoch's voters.
        let next = state.accepted_stop_sign(voter).or(cluster.switched.then_some(cluster.voters));
        // That is no new information for an owner that is in the next epoch too.
        let next = next.filter(|_| self.keeps(Condition::ReportNextVoters) && !state.cluster_state(A).switched);
        let granted = if self.keeps(Condition::OnlyGranted) { state.configured } else { self.lease };

        state.acks[voter] = Some(Ack { age: 0, granted, next });
        state.node_states[voter].longest = state.node_states[voter].longest.max(state.configured);
        state.node_states[voter].ack_age = 0;
    }

    /// Returns for how many more ticks a majority of `list` supports the owner's lease.
    fn majority_lease(&self, state: &State, list: Voters) -> Ticks {
        let remaining = |voter: Node| match voter {
            A if self.refuses(state, A) => 0,
            A => state.configured,
            _ => state.acks[voter].map_or(0, |ack| ack.granted.min(state.configured).saturating_sub(ack.age)),
        };

        let mut remaining: Vec<Ticks> = list.nodes().map(remaining).collect();
        remaining.sort_unstable_by(|first, second| second.cmp(first));
        remaining[majority(remaining.len()) - 1]
    }

    /// Returns the remaining ticks of the owner's lease. It needs a majority of the voters of its epoch, and of every
    /// next voter list that it has accepted or that a voter has reported (R-LEASE-12).
    pub(crate) fn lease_left(&self, state: &State) -> Ticks {
        let cluster = state.cluster_state(A);
        if cluster.lost {
            return 0;
        }

        let lease = self.majority_lease(state, cluster.voters);
        if cluster.switched {
            return lease;
        }

        let accepted_list = state.accepted_stop_sign(A).filter(|_| self.keeps(Condition::AcceptedStopSign));
        let reported_lists = state.acks.iter().flatten().filter_map(|ack| ack.next);
        let next_lists = accepted_list.into_iter().chain(reported_lists);
        next_lists.map(|list| self.majority_lease(state, list)).fold(lease, Ticks::min)
    }

    // --- the owner acts (R-LEASE-5, R-LEASE-8) -----------------------------------------------------------------------

    /// Opens the owner's gate for the remainder of its lease, whenever that is allowed. An owner that opens it later,
    /// for less time or not at all cannot cause two owners, so those runs need no steps of their own.
    pub(crate) fn open_gate(&self, state: &mut State) {
        if state.cluster_state(A).assigned {
            state.gate = state.gate.max(self.lease_left(state));
        }
    }

    /// Lets the owner carry out a decision to open its gate that it made before a pause of any length.
    pub(crate) fn act_late(&self, state: &mut State) {
        // The earlier decision was for at most a full lease.
        let lease = if self.keeps(Condition::RecheckLease) { self.lease_left(state) } else { self.lease };
        if state.cluster_state(A).assigned || !self.keeps(Condition::RecheckAssignment) {
            state.gate = state.gate.max(lease);
        }
    }

    // --- proof by time (R-LEASE-3, 4, 12) ----------------------------------------------------------------------------

    /// Lets a voter report its revocation as early as possible. A DC that receives the report later, or never, only
    /// obtains its proof later.
    pub(crate) fn report_revocation(&self, state: &mut State, voter: Node) {
        let node_state = &state.node_states[voter];
        let generation = node_state.revoked;
        let is_superseded = node_state.revoked < state.cluster_state(voter).generation;
        if generation == 0 || is_superseded {
            return;
        }

        let age =
            if voter == A && !self.keeps(Condition::SelfAcknowledgement) { self.lease } else { node_state.ack_age };
        let is_newer = |previous: Revocation| previous.generation < generation || previous.age < age;
        if state.revocations[voter].is_none_or(is_newer) {
            state.revocations[voter] = Some(Revocation { generation, age, longest: node_state.longest });
        }
    }

    /// Returns true if any DC could prove that the lease has expired. The loss must be applied, a majority of the
    /// voters must have reported the revocation, and 1.05 L must have passed since the latest of their
    /// acknowledgements. The epoch must be at least as old.
    pub(crate) fn is_proven(&self, state: &State) -> bool {
        let cluster = state.decided_state();
        let known_lease = if self.keeps(Condition::LongestLease) { state.known_longest } else { self.voters_lease() };
        let wait = |lease: Ticks| if self.keeps(Condition::DriftMargin) { lease } else { lease - 1 };
        let lease = |revocation: &Revocation| {
            if self.keeps(Condition::ReportedGrant) { known_lease.max(revocation.longest) } else { known_lease }
        };

        let reported = cluster.voters.nodes().filter_map(|voter| state.revocations[voter]);
        let revocations: Vec<Revocation> =
            reported.filter(|revocation| revocation.generation >= cluster.generation).collect();
        let expired = revocations.iter().filter(|revocation| revocation.age >= wait(lease(revocation))).count();

        let quorum = majority(cluster.voters.nodes().count());
        let has_enough = match self.omitted {
            Some(Condition::Majority) => expired >= 1,
            Some(Condition::LatestAck) => expired >= 1 && revocations.len() >= quorum,
            _ => expired >= quorum,
        };

        let is_epoch_old_enough = !cluster.switched
            || state.epoch_age.is_some_and(|age| age >= wait(known_lease))
            || !self.keeps(Condition::EpochAge);
        cluster.lost && !cluster.freed && has_enough && is_epoch_old_enough
    }
}

/// Returns the highest generation of the owner that is lost according to the entries that a node has applied.
pub(crate) fn decided_lost_generation(state: &State, node_state: &NodeState) -> Generation {
    let lost = |slot: usize| match state.log.at(slot) {
        Some(Entry::Lost(generation)) => generation,
        _ => 0,
    };
    (0..usize::from(node_state.applied)).map(lost).max().unwrap_or(0)
}
