//! The faults of a node or its links, and the plans that insert two of them into a scenario.

use crate::exhaustive::base_scenarios::BaseScenario;
use hearth_sim::Act;
use hearth_sim::layout::ms;
use hearth_sim::run::{Run, Step};
use std::time::Duration;

/// How long a run continues after its last fault before all faults are repaired. This is longer than a takeover.
const TIME_BEFORE_REPAIR: Duration = ms(1500);

/// A fault: a list of actions, each with its delay from the start of the fault.
pub type Fault = Vec<(Duration, Act)>;

/// Returns every fault that the search injects.
pub fn all_faults() -> Vec<Fault> {
    let now = Duration::ZERO;
    let mut faults = Vec::new();
    for node in [0, 1] {
        let dies = |resource: &str| Act::ResourceDies { node, resource: resource.to_owned() };
        faults.extend([
            vec![(now, Act::Kill(node))],
            vec![(now, Act::Kill(node)), (ms(100), Act::Start(node))],
            vec![(now, Act::Freeze(node)), (ms(700), Act::Thaw(node))],
            vec![(now, Act::PowerOff(node)), (ms(800), Act::Start(node))],
            vec![(now, Act::LoseState(node)), (ms(100), Act::Start(node))],
            vec![(now, Act::Stop(node))],
            vec![(now, dies("10.0.0.50"))],
            vec![(now, dies("web"))],
            vec![(now, Act::Pull { node, link: 0 }), (now, Act::Pull { node, link: 1 })],
            (0..2).map(|link| (now, Act::Cut { from: node, to: 1 - node, link })).collect(),
        ]);
    }
    faults.push(vec![(now, Act::Split(vec![0]))]);
    faults
}

/// The source index of the scenario's own actions. Simultaneous actions are ordered by source, so the faults come
/// first.
const SCENARIO_SOURCE: usize = usize::MAX;

/// All actions of a case, in order.
pub struct FaultPlan {
    /// Each action with its time since the start of the scenario and its source (the index of a fault, or
    /// `SCENARIO_SOURCE`).
    acts: Vec<(Duration, usize, Act)>,
    /// The time at which all faults are repaired.
    end: Duration,
}

impl FaultPlan {
    /// Combines a scenario with faults, whose times count from the start of the scenario.
    pub fn new(scenario: &BaseScenario, faults: &[(Duration, &Fault)]) -> FaultPlan {
        let mut acts: Vec<(Duration, usize, Act)> = Vec::new();
        for (source, (at, fault)) in faults.iter().enumerate() {
            acts.extend(fault.iter().map(|(delay, act)| (*at + *delay, source, act.clone())));
        }
        let last = acts.iter().map(|(at, ..)| *at).max().unwrap_or_default();

        let mut at = Duration::ZERO;
        for step in &scenario.run.steps {
            acts.push((at, SCENARIO_SOURCE, step.act.clone()));
            at += step.wait;
        }

        // The sort is stable.
        acts.sort_by_key(|(at, source, _)| (*at, *source));
        FaultPlan { acts, end: at.max(last + TIME_BEFORE_REPAIR) }
    }

    /// Returns this plan with the end time of `other`.
    pub fn with_end_of(self, other: &FaultPlan) -> FaultPlan {
        FaultPlan { end: other.end, ..self }
    }

    /// Returns the action at index `played` if it comes before the actions of fault `source` at time `at`.
    pub fn next_before(&self, played: usize, at: Duration, source: usize) -> Option<(Duration, &Act)> {
        let (act_time, act_source, act) = self.acts.get(played)?;
        ((*act_time, *act_source) < (at, source)).then_some((*act_time, act))
    }

    /// Returns the actions that remain after the first `played`.
    pub fn remaining(&self, played: usize) -> impl Iterator<Item = (Duration, &Act)> {
        self.acts[played..].iter().map(|(at, _, act)| (*at, act))
    }

    /// Returns the time at which all faults are repaired, counted from the start of the scenario.
    pub fn end(&self) -> Duration {
        self.end
    }

    /// Converts the plan into a swarm run.
    pub fn to_run(&self, scenario: &BaseScenario) -> Run {
        let next = self.acts.iter().skip(1).map(|(at, ..)| *at).chain([self.end]);
        let steps = self.acts.iter().zip(next).map(|((at, _, act), next)| Step { act: act.clone(), wait: next - *at });
        Run { steps: steps.collect(), ..scenario.run.clone() }
    }

    /// Returns a key for deduplication. Two plans of one scenario with equal keys perform the same actions at the same
    /// times and in the same order.
    pub fn deduplication_key(&self, scenario: &BaseScenario) -> String {
        let mut key = format!("{}", self.end.as_nanos());
        for (at, _, act) in self.acts.iter().filter(|(_, source, _)| *source != SCENARIO_SOURCE) {
            key.push_str(&format!(", {} {}", at.as_nanos(), act.text(&scenario.run.layout)));
        }
        key
    }
}
