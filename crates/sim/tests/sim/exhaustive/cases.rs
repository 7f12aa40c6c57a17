//! Enumerates the combinations of two faults for a scenario, and runs each distinct one once.

use crate::exhaustive::base_scenarios::BaseScenario;
use crate::exhaustive::faults::{Fault, Plan};
use crate::exhaustive::walk::Walk;
use hearth_sim::{Rng, swarm};
use std::collections::HashSet;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The number of steps between two progress reports of a full run.
const PROGRESS_INTERVAL: usize = 10;
/// Most cases end as soon as the cluster has been healthy and quiet for deadtime. One case in this many must instead
/// stay healthy for as long as a swarm run.
const FULL_LENGTH_INTERVAL: u128 = 16;
/// The maximum number of failures per scenario that are printed as soon as they are found.
const MAX_PRINTED: usize = 20;

/// One test case: two faults, as indices into the list of all faults, and the times at which they occur.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Case {
    first_at: Duration,
    first: usize,
    second_at: Duration,
    second: usize,
}

/// The results of all cases of a scenario.
#[derive(Default)]
pub struct SearchResults {
    /// The total number of cases.
    pub cases: usize,
    /// The number of cases that were skipped because they equal another case.
    pub duplicates: usize,
    /// The cases in which a checker reported a violation.
    pub failed: Vec<Case>,
}

/// The search through all cases of one scenario.
pub struct CaseSearch<'a> {
    /// The scenario into which the faults are injected.
    pub scenario: &'a BaseScenario,
    faults: &'a [Fault],
    steps: Vec<Duration>,
    per_step: Option<usize>,
    /// The keys of the plans from which ineffective actions were removed. Only such plans can be duplicates.
    reduced_plans: Mutex<HashSet<String>>,
    results: Mutex<SearchResults>,
    started_at: Instant,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl CaseSearch<'_> {
    /// Creates a search that samples `per_step` cases for each step, or runs all cases if that is `None`.
    pub fn new<'a>(scenario: &'a BaseScenario, faults: &'a [Fault], per_step: Option<usize>) -> CaseSearch<'a> {
        let (reduced_plans, results) = (Mutex::default(), Mutex::default());
        CaseSearch {
            scenario,
            faults,
            steps: step_times(scenario),
            per_step,
            reduced_plans,
            results,
            started_at: Instant::now(),
        }
    }

    /// Returns the number of steps in the scenario.
    pub fn step_count(&self) -> usize {
        self.steps.len()
    }

    /// Returns the complete plan of a case: the scenario's actions and both faults.
    pub fn plan(&self, case: &Case) -> Plan {
        let faults = [(case.first_at, &self.faults[case.first]), (case.second_at, &self.faults[case.second])];
        Plan::new(self.scenario, &faults)
    }

    /// Describes a case for a failure report.
    pub fn describe(&self, case: &Case) -> String {
        let fault = |fault: usize| {
            let acts = self.faults[fault].iter().map(|(_, act)| act.text(&self.scenario.run.layout));
            acts.collect::<Vec<_>>().join(" and ")
        };
        format!("{:?} {}, {:?} {}", case.first_at, fault(case.first), case.second_at, fault(case.second))
    }

    /// Returns the cases whose first fault occurs at `step`. The second fault occurs at the same step, or one, two,
    /// four, eight ... steps later. The cases are sorted, so those with a common prefix are adjacent.
    fn cases(&self, step: usize) -> Vec<Case> {
        let (steps, faults) = (&self.steps, self.faults.len());
        let later = (0..).map(|power| step + (1 << power)).take_while(|later| *later < steps.len());
        let second_times: Vec<Duration> = [step].into_iter().chain(later).map(|at| steps[at]).collect();
        let count = faults * faults * second_times.len();

        let mut numbers: Vec<usize> = (0..count).collect();
        if let Some(sample_size) = self.per_step.filter(|sample_size| *sample_size < count) {
            let mut rng = Rng::new(step as u64, &self.scenario.name);
            for index in 0..sample_size {
                let other = index + rng.index(count - index);
                numbers.swap(index, other);
            }
            numbers.truncate(sample_size);
        }

        let case = |number: usize| {
            let (first, remainder) = (number % faults, number / faults);
            Case {
                first_at: steps[step],
                first,
                second_at: second_times[remainder / faults],
                second: remainder % faults,
            }
        };
        let mut cases: Vec<Case> = numbers.into_iter().map(case).collect();
        cases.sort();
        cases
    }

    /// Runs and checks all cases, on all processors.
    pub fn run_all(&self) -> SearchResults {
        let next = AtomicUsize::new(0);
        let threads = std::thread::available_parallelism().map_or(2, usize::from);
        std::thread::scope(|scope| {
            for _ in 0..threads {
                scope.spawn(|| {
                    let mut trunk = Trunk::new(self);
                    loop {
                        let step = next.fetch_add(1, Ordering::Relaxed);
                        if step >= self.steps.len() {
                            break;
                        }
                        trunk.run_step(step);
                        self.print_progress(step);
                    }
                });
            }
        });

        let mut results = std::mem::take(&mut *lock(&self.results));
        results.failed.sort();
        results
    }

    /// Prints the progress of a full run, which takes a long time.
    fn print_progress(&self, step: usize) {
        if self.per_step.is_none() && step.is_multiple_of(PROGRESS_INTERVAL) {
            let (results, name, step_count) = (lock(&self.results), &self.scenario.name, self.steps.len());
            let (cases, duplicates, failed) = (results.cases, results.duplicates, results.failed.len());
            let secs = self.started_at.elapsed().as_secs();
            println!(
                "  {name}: step {step} of {step_count}, {cases} cases, {duplicates} duplicates, {failed} failed, {secs} s"
            );
        }
    }

    fn record_outcome(&self, case: &Case, outcome: Outcome) {
        let mut results = lock(&self.results);
        results.cases += 1;
        match outcome {
            Outcome::Passed => {}
            Outcome::Duplicate => results.duplicates += 1,
            Outcome::Failed => {
                if results.failed.len() < MAX_PRINTED {
                    println!("  failed: {}, {}", self.scenario.name, self.describe(case));
                }
                results.failed.push(*case);
            }
        }
    }
}

/// Returns the times just before each step of a scenario, and one time after the last step.
fn step_times(scenario: &BaseScenario) -> Vec<Duration> {
    let moments = swarm::event_times(&scenario.run);
    let mut steps: Vec<Duration> = moments.into_iter().filter(|at| *at >= scenario.from).collect();
    steps.extend(steps.last().map(|at| *at + Duration::from_micros(1)));
    steps
}

/// The outcome of one case.
enum Outcome {
    Passed,
    /// The case equals another one and was skipped.
    Duplicate,
    Failed,
}

/// The fault-free run of a scenario, from which the cases are forked.
struct Trunk<'a> {
    search: &'a CaseSearch<'a>,
    walk: Walk,
    plan: Plan,
}

/// A fork of the trunk into which the first fault has been injected.
struct Branch {
    first: usize,
    /// The actions of the first fault that have an effect.
    effect: Fault,
    plan: Plan,
    walk: Walk,
}

impl<'a> Trunk<'a> {
    fn new(search: &'a CaseSearch<'a>) -> Trunk<'a> {
        Trunk { search, walk: Walk::begin(search.scenario), plan: Plan::new(search.scenario, &[]) }
    }

    /// Runs all cases of a step. The step must be later than that of the previous call.
    fn run_step(&mut self, step: usize) {
        self.walk.advance_to(&self.plan, self.search.steps[step], 0);
        let mut branch = None;
        for case in self.search.cases(step) {
            let outcome = std::panic::catch_unwind(AssertUnwindSafe(|| self.run_case(&mut branch, &case)));
            let outcome = outcome.unwrap_or_else(|_| {
                // The panic may have left the branch in an inconsistent state.
                branch = None;
                Outcome::Failed
            });
            self.search.record_outcome(&case, outcome);
        }
    }

    fn run_case(&mut self, branch: &mut Option<Branch>, case: &Case) -> Outcome {
        let (search, scenario) = (self.search, self.search.scenario);
        let branch = match branch {
            Some(branch) if branch.first == case.first => branch,
            _ => branch.insert(self.fork_branch(case)),
        };

        branch.walk.advance_to(&branch.plan, case.second_at, 1);
        let (first_fault, second_fault) = (&search.faults[case.first], &search.faults[case.second]);
        let effect = branch.walk.effective_acts(second_fault, true);
        let is_reduced = branch.effect.len() < first_fault.len() || effect.len() < second_fault.len();
        let plan = Plan::new(scenario, &[(case.first_at, &branch.effect), (case.second_at, &effect)]);
        let plan = plan.with_end_of(&search.plan(case));

        // The same actions in the same order at the same times give the same result.
        if is_reduced && !lock(&search.reduced_plans).insert(plan.key(scenario)) {
            return Outcome::Duplicate;
        }

        let case_number = case.second_at.as_nanos() + (case.first * search.faults.len() + case.second) as u128;
        let quiet = scenario.run.layout.timing.deadtime;
        // Some cases run to full length, to detect violations that only appear late.
        let may_end_early = !case_number.is_multiple_of(FULL_LENGTH_INTERVAL);
        let mut fails = |quiet| !branch.walk.fork().finish(&plan, &scenario.run, quiet).violations.is_empty();
        let failed = (!may_end_early || fails(Some(quiet))) && fails(None);
        if failed { Outcome::Failed } else { Outcome::Passed }
    }

    fn fork_branch(&mut self, case: &Case) -> Branch {
        let effect = self.walk.effective_acts(&self.search.faults[case.first], false);
        let plan = Plan::new(self.search.scenario, &[(case.first_at, &effect)]);
        Branch { first: case.first, effect, plan, walk: self.walk.fork() }
    }
}

#[test]
fn a_forked_world_equals_a_replay_from_the_start() {
    let (scenarios, faults) = (crate::exhaustive::base_scenarios::all(), crate::exhaustive::faults::all());
    let (mut compared, mut reduced) = (0, 0);
    for scenario in &scenarios {
        let search = CaseSearch::new(scenario, &faults, Some(3));
        let mut trunk = Trunk::new(&search);
        trunk.walk.world.hash_outputs();

        for step in (0..search.step_count()).step_by(29) {
            trunk.walk.advance_to(&trunk.plan, search.steps[step], 0);
            let mut branch = trunk.fork_branch(&search.cases(step)[0]);
            for case in search.cases(step) {
                if branch.first != case.first {
                    branch = trunk.fork_branch(&case);
                }

                branch.walk.advance_to(&branch.plan, case.second_at, 1);
                let effect = branch.walk.effective_acts(&faults[case.second], true);
                let kept = [(case.first_at, &branch.effect), (case.second_at, &effect)];
                let full_plan = search.plan(&case);
                let plan = Plan::new(scenario, &kept).with_end_of(&full_plan);

                let replayed = swarm::run(&full_plan.to_run(scenario), None, true);
                let forked = branch.walk.fork().finish(&plan, &scenario.run, None);

                // A stop command that no daemon receives still uses up a request token, so later requests have
                // different tokens and the traces differ.
                let has_stop = |fault: &Fault| fault.iter().any(|(_, act)| matches!(act, hearth_sim::Act::Stop(_)));
                let dropped_stop = has_stop(&faults[case.first]) != has_stop(&branch.effect)
                    || has_stop(&faults[case.second]) != has_stop(&effect);
                if !dropped_stop {
                    assert_eq!(forked.trace, replayed.trace, "{}, {}", scenario.name, search.describe(&case));
                    compared += 1;
                    reduced += usize::from(plan.key(scenario) != full_plan.key(scenario));
                }
                assert_eq!(forked.violations, replayed.violations, "{}, {}", scenario.name, search.describe(&case));
            }
        }
    }

    assert!(compared > 120 && reduced > 20, "{compared} cases compared, {reduced} of them with a reduced plan");
}
