//! A breadth-first search of all reachable states, so the first state with two owners is reached by a shortest trace.

use crate::cluster_state::{A, B};
use crate::condition::Condition;
use crate::state::ModelState;
use crate::steps::{Rules, Step};
use stateright::{Checker, HasDiscoveries, Model, Path, Property};

/// The name of the property that must hold in every state.
pub const ONE_OWNER: &str = "one owner";

/// The result of a completed search.
#[derive(Debug)]
pub struct SearchResult {
    /// The number of states. If there are two owners, this is the number visited until then.
    pub states: usize,
    /// The shortest trace to two owners: each state, with the step that followed it.
    pub violation_trace: Option<Vec<(ModelState, Option<Step>)>>,
    /// The names of the [`MILESTONES`] that the search has reached.
    pub reached_milestones: Vec<&'static str>,
}

impl SearchResult {
    /// Returns the names of the [`MILESTONES`] that are possible under `rules`, but were not reached.
    pub fn unreached_milestones(&self, rules: &Rules) -> Vec<&'static str> {
        let leaders = rules.rounds - usize::from(rules.replaces_voter);
        let required = MILESTONES.iter().filter(|milestone| {
            (rules.replaces_voter || !milestone.needs_second_epoch) && milestone.required_leaders <= leaders
        });
        required.map(|milestone| milestone.name).filter(|name| !self.reached_milestones.contains(name)).collect()
    }
}

/// A situation that the search must reach. Otherwise it would pass without testing anything.
#[derive(Debug)]
pub struct Milestone {
    /// The description, which is also the name of the property.
    pub name: &'static str,
    /// True if the situation needs a second epoch.
    pub needs_second_epoch: bool,
    /// The number of leaders that the first epoch needs for the situation.
    required_leaders: usize,
    is_reached: fn(&Rules, &ModelState) -> bool,
}

/// The situations that a search must reach.
pub const MILESTONES: [Milestone; 6] = [
    Milestone {
        name: "another node may start the resource of the lost owner",
        needs_second_epoch: false,
        required_leaders: 1,
        is_reached: |_, state| state.decided_state().is_resource_released,
    },
    Milestone {
        name: "the owner was declared lost, and serves in its next generation",
        needs_second_epoch: false,
        required_leaders: 2,
        is_reached: |_, state| {
            state.cluster_state(A).generation == 2 && state.cluster_state(A).is_assigned && state.gate_ticks > 0
        },
    },
    Milestone {
        name: "a voter has accepted a loss that was overwritten, and the owner serves",
        needs_second_epoch: false,
        required_leaders: 1,
        is_reached: |_, state| {
            let node_state = &state.node_states[B];
            node_state.revoked_generation == 1
                && node_state.accepted.is_none()
                && !state.decided_state().is_owner_lost
                && state.gate_ticks > 0
        },
    },
    Milestone {
        name: "the owner's lease has expired, and its gate is still open",
        needs_second_epoch: false,
        required_leaders: 1,
        is_reached: |rules, state| rules.remaining_lease(state) == 0 && state.gate_ticks > 0,
    },
    Milestone {
        name: "the lease rests on the majorities of two voter lists",
        needs_second_epoch: true,
        required_leaders: 1,
        is_reached: |rules, state| {
            let has_next_voters = state.acks.iter().flatten().any(|ack| ack.next_voters.is_some());
            has_next_voters && !state.cluster_state(A).is_second_epoch && rules.remaining_lease(state) > 0
        },
    },
    Milestone {
        name: "a lease is proven expired in the second epoch",
        needs_second_epoch: true,
        required_leaders: 1,
        is_reached: |_, state| state.decided_state().is_resource_released && state.decided_state().is_second_epoch,
    },
];

impl Model for Rules {
    type State = ModelState;
    type Action = Step;

    fn init_states(&self) -> Vec<ModelState> {
        vec![ModelState::initial(self.lease, self.voters_lease())]
    }

    fn actions(&self, state: &ModelState, steps: &mut Vec<Step>) {
        self.steps(state, steps);
    }

    fn next_state(&self, state: &ModelState, step: Step) -> Option<ModelState> {
        Some(self.state_after(state, step)).filter(|after| after != state)
    }

    /// Prunes the states in which the gate is closed and the owner knows that it has no assignment. The resource is
    /// never assigned to it again, so it never reopens the gate.
    fn within_boundary(&self, state: &ModelState) -> bool {
        state.gate_ticks > 0 || state.cluster_state(A).is_assigned || !self.enforces(Condition::RecheckAssignment)
    }

    fn properties(&self) -> Vec<Property<Rules>> {
        let mut properties = vec![Property::always(ONE_OWNER, |_, state: &ModelState| !state.has_two_owners())];
        properties.extend(MILESTONES.iter().map(|milestone| Property::sometimes(milestone.name, milestone.is_reached)));
        properties
    }
}

impl Rules {
    /// Visits every reachable state, or stops at the first state with two owners. With one thread, the trace is a
    /// shortest one. More threads are faster.
    pub fn search(self, threads: usize) -> SearchResult {
        let at_violation = HasDiscoveries::AnyOf([ONE_OWNER].into());
        let checker = self.checker().threads(threads).finish_when(at_violation).spawn_bfs().join();

        let into_trace = |path: Path<ModelState, Step>| path.into_vec();
        let reached =
            MILESTONES.iter().map(|milestone| milestone.name).filter(|name| checker.discovery(name).is_some());
        SearchResult {
            states: checker.unique_state_count(),
            violation_trace: checker.discovery(ONE_OWNER).map(into_trace),
            reached_milestones: reached.collect(),
        }
    }
}
