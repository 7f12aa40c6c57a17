//! Steps a world through a plan. Cases with a common prefix fork the world, so the prefix is simulated only once.

use crate::exhaustive::base_scenarios::BaseScenario;
use crate::exhaustive::faults::{Fault, Plan};
use hearth_sim::swarm::{self, Run};
use hearth_sim::{Act, World};
use hearth_types::Timestamp;
use std::time::Duration;

/// A world and its position in a plan.
pub struct Walk {
    /// The current state of the simulation.
    pub world: World,
    started_at: Timestamp,
    /// The number of the plan's actions that have been performed.
    played: usize,
}

impl Walk {
    /// Creates a walk at the start of a scenario.
    pub fn begin(scenario: &BaseScenario) -> Walk {
        let world = World::new(scenario.run.layout.clone(), scenario.run.seed, None);
        Walk { started_at: world.site.now, world, played: 0 }
    }

    /// Advances to just before the actions of fault `source` at time `at`.
    pub fn advance_to(&mut self, plan: &Plan, at: Duration, source: usize) {
        while let Some((act_time, act)) = plan.next_before(self.played, at, source) {
            self.act(act_time, act);
        }
        self.world.run_before(self.started_at + at);
    }

    fn act(&mut self, at: Duration, act: &Act) {
        self.run_until(at);
        self.world.act(act);
        self.played += 1;
    }

    fn run_until(&mut self, at: Duration) {
        self.world.run((self.started_at + at).since(self.world.site.now));
    }

    /// Returns an independent copy. Clears the timeline first, so that the copy's timeline begins here.
    pub fn fork(&mut self) -> Walk {
        self.world.site.timeline.clear();
        for host in &mut self.world.site.hosts {
            host.events.clear();
        }
        let world = self.world.fork().expect("these worlds can be forked: their epochs are short and recording is off");
        Walk { world, ..*self }
    }

    /// Plays the remainder of `plan` and repairs all faults, as at the end of `run`. The cluster passes once it has
    /// been healthy for as long as the swarm requires, or has been quiet for `quiet`.
    pub fn finish(mut self, plan: &Plan, run: &Run, quiet: Option<Duration>) -> World {
        for (at, act) in plan.remaining(self.played) {
            self.act(at, act);
        }
        self.run_until(plan.end());
        swarm::finish(&mut self.world, run, quiet);
        self.world
    }

    /// Returns `fault` without the actions that would have no effect now.
    ///
    /// Delayed actions are kept, because their effect is unknown. The exception is the thaw of a second fault whose
    /// freeze has no effect: either no daemon is running on that node, or the first fault has frozen it and will thaw
    /// it no later.
    pub fn effective_acts(&self, fault: &Fault, is_second: bool) -> Fault {
        let does_nothing = |(delay, act): &(Duration, Act)| match act {
            Act::Thaw(node) => is_second && self.world.is_no_op(&Act::Freeze(*node)),
            _ => delay.is_zero() && self.world.is_no_op(act),
        };
        fault.iter().filter(|timed_act| !does_nothing(timed_act)).cloned().collect()
    }
}
