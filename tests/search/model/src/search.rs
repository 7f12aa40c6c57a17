//! A breadth-first search of all reachable states, so the first state with two owners is reached by a shortest trace.

use crate::cluster_state::{A, B};
use crate::condition::Condition;
use crate::state::State;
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
    pub two_owners: Option<Vec<(State, Option<Step>)>>,
    /// The names of the [`MILESTONES`] that the search has reached.
    pub reached: Vec<&'static str>,
}

impl SearchResult {
    /// Returns the names of the [`MILESTONES`] that are possible under `rules`, but were not reached.
    pub fn missing(&self, rules: &Rules) -> Vec<&'static str> {
        let leaders = rules.rounds - usize::from(rules.replaces_voter);
        let required = MILESTONES
            .iter()
            .filter(|milestone| (rules.replaces_voter || !milestone.second_epoch) && milestone.leaders <= leaders);
        required.map(|milestone| milestone.name).filter(|name| !self.reached.contains(name)).collect()
    }
}

/// A situation that the search must reach. Otherwise it would pass without testing anything.
#[derive(Debug)]
pub struct Milestone {
    /// The description, which is also the name of the property.
    pub name: &'static str,
    /// True if the situation needs a second epoch.
    pub second_epoch: bool,
    /// The number of leaders that the first epoch needs for the situation.
    leaders: usize,
    is_reached: fn(&Rules, &State) -> bool,
}

/// The situations that a search must reach.
pub const MILESTONES: [Milestone; 6] = [
    Milestone {
        name: "another node may start the resource of the lost owner",
        second_epoch: false,
        leaders: 1,
        is_reached: |_, state| state.decided_state().freed,
    },
    Milestone {
        name: "the owner was declared lost, and serves in its next generation",
        second_epoch: false,
        leaders: 2,
        is_reached: |_, state| {
            state.cluster_state(A).generation == 2 && state.cluster_state(A).assigned && state.gate > 0
        },
    },
    Milestone {
        name: "a voter has accepted a loss that was overwritten, and the owner serves",
        second_epoch: false,
        leaders: 1,
        is_reached: |_, state| {
            let node_state = &state.node_states[B];
            node_state.revoked == 1 && node_state.accepted.is_none() && !state.decided_state().lost && state.gate > 0
        },
    },
    Milestone {
        name: "the owner's lease has expired, and its gate is still open",
        second_epoch: false,
        leaders: 1,
        is_reached: |rules, state| rules.lease_left(state) == 0 && state.gate > 0,
    },
    Milestone {
        name: "the lease rests on the majorities of two voter lists",
        second_epoch: true,
        leaders: 1,
        is_reached: |rules, state| {
            let has_next_voters = state.acks.iter().flatten().any(|ack| ack.next.is_some());
            has_next_voters && !state.cluster_state(A).switched && rules.lease_left(state) > 0
        },
    },
    Milestone {
        name: "a lease is proven expired in the second epoch",
        second_epoch: true,
        leaders: 1,
        is_reached: |_, state| state.decided_state().freed && state.decided_state().switched,
    },
];

impl Model for Rules {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::initial(self.lease, self.voters_lease())]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        self.steps(state, steps);
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        Some(self.after(state, step)).filter(|after| after != state)
    }

    /// Prunes the states in which the gate is closed and the owner knows that it has no assignment. The resource is
    /// never assigned to it again, so it never reopens the gate.
    fn within_boundary(&self, state: &State) -> bool {
        state.gate > 0 || state.cluster_state(A).assigned || !self.keeps(Condition::RecheckAssignment)
    }

    fn properties(&self) -> Vec<Property<Rules>> {
        let mut properties = vec![Property::always(ONE_OWNER, |_, state: &State| !state.has_two_owners())];
        properties.extend(MILESTONES.iter().map(|milestone| Property::sometimes(milestone.name, milestone.is_reached)));
        properties
    }
}

impl Rules {
    /// Looks at everything, or until there are two owners. One thread finds a shortest way; more are faster.
    pub fn search(self, threads: usize) -> SearchResult {
        let at_violation = HasDiscoveries::AnyOf([ONE_OWNER].into());
        let checker = self.checker().threads(threads).finish_when(at_violation).spawn_bfs().join();

        let into_trace = |path: Path<State, Step>| path.into_vec();
        let reached =
            MILESTONES.iter().map(|milestone| milestone.name).filter(|name| checker.discovery(name).is_some());
        SearchResult {
            states: checker.unique_state_count(),
            two_owners: checker.discovery(ONE_OWNER).map(into_trace),
            reached: reached.collect(),
        }
    }
}
