//! Advances a simulation through a fault plan. Cases with a common prefix copy the simulation, so that the prefix is
//! simulated only once.

use crate::exhaustive::base_scenarios::BaseScenario;
use crate::exhaustive::faults::{Fault, FaultPlan};
use hearth_sim::run::Run;
use hearth_sim::{Act, Simulator, swarm};
use hearth_types::Timestamp;
use std::time::Duration;

/// A simulation and its current position in a fault plan.
pub struct PlanCursor {
    /// The current state of the simulation.
    pub world: Simulator,
    started_at: Timestamp,
    /// The number of the plan's actions that have been performed.
    performed_count: usize,
}

impl PlanCursor {
    /// Creates a simulation that is positioned at the start of a scenario.
    pub fn begin(scenario: &BaseScenario) -> PlanCursor {
        let world = Simulator::new(scenario.run.layout.clone(), scenario.run.seed, None);
        PlanCursor { started_at: world.site.now, world, performed_count: 0 }
    }

    /// Advances to just before the actions of fault `source` at time `at`.
    pub fn advance_to(&mut self, plan: &FaultPlan, at: Duration, source: usize) {
        while let Some((act_time, act)) = plan.next_before(self.performed_count, at, source) {
            self.perform_action(act_time, act);
        }
        self.world.run_before(self.started_at + at);
    }

    fn perform_action(&mut self, at: Duration, act: &Act) {
        self.run_until(at);
        self.world.act(act);
        self.performed_count += 1;
    }

    fn run_until(&mut self, at: Duration) {
        self.world.run((self.started_at + at).since(self.world.site.now));
    }

    /// Returns an independent copy. Clears the timeline first, so that the copy's timeline begins here.
    pub fn fork(&mut self) -> PlanCursor {
        self.world.site.timeline.clear();
        for host in &mut self.world.site.hosts {
            host.events.clear();
        }
        let world = self.world.fork().expect("these worlds can be forked: their epochs are short and recording is off");
        PlanCursor { world, ..*self }
    }

    /// Plays the remainder of `plan` and repairs all faults, as at the end of `run`. The cluster passes once it has
    /// been healthy for as long as the swarm requires, or has been quiet for `quiet`.
    pub fn finish_and_check(mut self, plan: &FaultPlan, run: &Run, quiet: Option<Duration>) -> Simulator {
        for (at, act) in plan.remaining(self.performed_count) {
            self.perform_action(at, act);
        }
        self.run_until(plan.end());
        swarm::recover_and_check(&mut self.world, run, quiet);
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
