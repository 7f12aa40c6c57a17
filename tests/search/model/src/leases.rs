//! The rules of protocol section 3: how long the voters' acknowledgements extend the lease, what the owner does with
//! its lease, and when elapsed time proves that it has expired.

use crate::cluster_state::{A, Generation, LogEntry, Node, Voters};
use crate::condition::Condition;
use crate::state::{Ack, ModelState, NodeState, Revocation, Ticks};
use crate::steps::Rules;

/// Returns the size of the smallest majority of `count` voters.
pub(crate) const fn majority(count: usize) -> usize {
    count / 2 + 1
}

impl Rules {
    // --- the lease (R-LEASE-1, 3, 12) --------------------------------------------------------------------------------

    /// Returns true if a voter refuses to acknowledge the owner in the generation that the owner reports. This includes
    /// the owner itself, which stops counting its own vote once it has accepted its own loss.
    pub(crate) fn refuses_to_acknowledge(&self, state: &ModelState, voter: Node) -> bool {
        let node_state = &state.node_states[voter];
        let revoked = if self.enforces(Condition::RevokeOnAccept) {
            node_state.revoked_generation
        } else {
            decided_lost_generation(state, node_state)
        };
        revoked >= state.cluster_state(A).generation
    }

    /// Lets a voter acknowledge a heartbeat. If the acknowledgement counts, the owner's lease runs from that heartbeat.
    pub(crate) fn acknowledge(&self, state: &mut ModelState, voter: Node) {
        let cluster = state.cluster_state(voter);
        // A voter that is already in the next epoch reports that epoch's voters.
        let next = state.accepted_stop_sign(voter).or(cluster.is_second_epoch.then_some(cluster.voters));
        // An owner that is already in the next epoch knows its voters, so the report would add nothing.
        let next_voters =
            next.filter(|_| self.enforces(Condition::ReportNextVoters) && !state.cluster_state(A).is_second_epoch);
        let granted_lease = if self.enforces(Condition::OnlyGranted) { state.configured_lease } else { self.lease };

        state.acks[voter] = Some(Ack { age: 0, granted_lease, next_voters });
        state.node_states[voter].longest_lease = state.node_states[voter].longest_lease.max(state.configured_lease);
        state.node_states[voter].ack_age = 0;
    }

    /// Returns for how many more ticks a majority of `list` supports the owner's lease.
    fn majority_lease(&self, state: &ModelState, list: Voters) -> Ticks {
        let remaining = |voter: Node| match voter {
            A if self.refuses_to_acknowledge(state, A) => 0,
            A => state.configured_lease,
            _ => {
                state.acks[voter].map_or(0, |ack| ack.granted_lease.min(state.configured_lease).saturating_sub(ack.age))
            }
        };

        let mut remaining: Vec<Ticks> = list.nodes().map(remaining).collect();
        remaining.sort_unstable_by(|first, second| second.cmp(first));
        remaining[majority(remaining.len()) - 1]
    }

    /// Returns the remaining ticks of the owner's lease. It needs a majority of the voters of its epoch, and of every
    /// next voter list that it has accepted or that a voter has reported (R-LEASE-12).
    pub(crate) fn remaining_lease(&self, state: &ModelState) -> Ticks {
        let cluster = state.cluster_state(A);
        if cluster.is_owner_lost {
            return 0;
        }

        let lease = self.majority_lease(state, cluster.voters);
        if cluster.is_second_epoch {
            return lease;
        }

        let accepted_list = state.accepted_stop_sign(A).filter(|_| self.enforces(Condition::AcceptedStopSign));
        let reported_lists = state.acks.iter().flatten().filter_map(|ack| ack.next_voters);
        let next_lists = accepted_list.into_iter().chain(reported_lists);
        next_lists.map(|list| self.majority_lease(state, list)).fold(lease, Ticks::min)
    }

    // --- the owner acts (R-LEASE-5, R-LEASE-8) -----------------------------------------------------------------------

    /// Opens the owner's address gate for the remainder of its lease, whenever that is allowed. Opening the gate later,
    /// for less time or not at all cannot cause two owners, so the model has no separate steps for those cases.
    pub(crate) fn open_gate(&self, state: &mut ModelState) {
        if state.cluster_state(A).is_assigned {
            state.gate_ticks = state.gate_ticks.max(self.remaining_lease(state));
        }
    }

    /// Lets the owner carry out a decision to open its gate that it made before a pause of any length.
    pub(crate) fn open_gate_after_pause(&self, state: &mut ModelState) {
        // The earlier decision was for at most a full lease.
        let lease = if self.enforces(Condition::RecheckLease) { self.remaining_lease(state) } else { self.lease };
        if state.cluster_state(A).is_assigned || !self.enforces(Condition::RecheckAssignment) {
            state.gate_ticks = state.gate_ticks.max(lease);
        }
    }

    // --- proof by time (R-LEASE-3, 4, 12) ----------------------------------------------------------------------------

    /// Lets a voter report its revocation as early as possible. A DC that receives the report later, or never, only
    /// obtains its proof later.
    pub(crate) fn report_revocation(&self, state: &mut ModelState, voter: Node) {
        let node_state = &state.node_states[voter];
        let generation = node_state.revoked_generation;
        let is_superseded = node_state.revoked_generation < state.cluster_state(voter).generation;
        if generation == 0 || is_superseded {
            return;
        }

        let age =
            if voter == A && !self.enforces(Condition::SelfAcknowledgement) { self.lease } else { node_state.ack_age };
        let is_newer = |previous: Revocation| previous.generation < generation || previous.age < age;
        if state.revocations[voter].is_none_or(is_newer) {
            state.revocations[voter] = Some(Revocation { generation, age, longest_lease: node_state.longest_lease });
        }
    }

    /// Returns true if any DC could prove that the owner's lease has expired. The proof has four conditions:
    ///
    /// * The owner's loss has been applied.
    /// * A majority of the voters has reported its revocation.
    /// * 1.05 times the lease has passed since the latest acknowledgement of those voters.
    /// * The epoch is at least as old as that.
    pub(crate) fn is_lease_expiry_proven(&self, state: &ModelState) -> bool {
        let cluster = state.decided_state();
        let known_lease =
            if self.enforces(Condition::LongestLease) { state.known_longest_lease } else { self.voters_lease() };
        let wait = |lease: Ticks| if self.enforces(Condition::DriftMargin) { lease } else { lease - 1 };
        let lease = |revocation: &Revocation| {
            if self.enforces(Condition::ReportedGrant) {
                known_lease.max(revocation.longest_lease)
            } else {
                known_lease
            }
        };

        let reported = cluster.voters.nodes().filter_map(|voter| state.revocations[voter]);
        let revocations: Vec<Revocation> =
            reported.filter(|revocation| revocation.generation >= cluster.generation).collect();
        let expired = revocations.iter().filter(|revocation| revocation.age >= wait(lease(revocation))).count();

        let quorum = majority(cluster.voters.nodes().count());
        let has_enough = match self.omitted_condition {
            Some(Condition::Majority) => expired >= 1,
            Some(Condition::LatestAck) => expired >= 1 && revocations.len() >= quorum,
            _ => expired >= quorum,
        };

        let is_epoch_old_enough = !cluster.is_second_epoch
            || state.epoch_age.is_some_and(|age| age >= wait(known_lease))
            || !self.enforces(Condition::EpochAge);
        cluster.is_owner_lost && !cluster.is_resource_released && has_enough && is_epoch_old_enough
    }
}

/// Returns the highest generation of the owner that is lost according to the entries that a node has applied.
pub(crate) fn decided_lost_generation(state: &ModelState, node_state: &NodeState) -> Generation {
    let lost = |slot: usize| match state.log.at(slot) {
        Some(LogEntry::Lost(generation)) => generation,
        _ => 0,
    };
    (0..usize::from(node_state.applied_count)).map(lost).max().unwrap_or(0)
}
