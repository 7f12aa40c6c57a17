//! Enumerates the combinations of two faults for a scenario, and runs each distinct one once.

use crate::exhaustive::base_scenarios::BaseScenario;
use crate::exhaustive::faults::{Fault, FaultPlan};
use crate::exhaustive::walk::PlanCursor;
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
const MAX_PRINTED_FAILURES: usize = 20;

/// One test case: two faults, as indices into the list of all faults, and the times at which they occur.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FaultCase {
    first_at: Duration,
    first_fault: usize,
    second_at: Duration,
    second_fault: usize,
}

/// The results of all cases of a scenario.
#[derive(Default)]
pub struct SearchResults {
    /// The total number of cases.
    pub cases: usize,
    /// The number of cases that were skipped because they equal another case.
    pub duplicates: usize,
    /// The cases in which a checker reported a violation.
    pub failed: Vec<FaultCase>,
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
    pub fn plan(&self, case: &FaultCase) -> FaultPlan {
        let faults =
            [(case.first_at, &self.faults[case.first_fault]), (case.second_at, &self.faults[case.second_fault])];
        FaultPlan::new(self.scenario, &faults)
    }

    /// Describes a case for a failure report.
    pub fn describe_case(&self, case: &FaultCase) -> String {
        let fault = |fault: usize| {
            let acts = self.faults[fault].iter().map(|(_, act)| act.text(&self.scenario.run.layout));
            acts.collect::<Vec<_>>().join(" and ")
        };
        format!("{:?} {}, {:?} {}", case.first_at, fault(case.first_fault), case.second_at, fault(case.second_fault))
    }

    /// Returns the cases whose first fault occurs at `step`. The second fault occurs at the same step, or one, two,
    /// four, eight ... steps later. The cases are sorted, so those with a common prefix are adjacent.
    fn cases(&self, step: usize) -> Vec<FaultCase> {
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
            let (first_fault, remainder) = (number % faults, number / faults);
            FaultCase {
                first_at: steps[step],
                first_fault,
                second_at: second_times[remainder / faults],
                second_fault: remainder % faults,
            }
        };
        let mut cases: Vec<FaultCase> = numbers.into_iter().map(case).collect();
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
                    let mut trunk = FaultFreeRun::new(self);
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

    fn record_outcome(&self, case: &FaultCase, outcome: CaseOutcome) {
        let mut results = lock(&self.results);
        results.cases += 1;
        match outcome {
            CaseOutcome::Passed => {}
            CaseOutcome::Duplicate => results.duplicates += 1,
            CaseOutcome::Failed => {
                if results.failed.len() < MAX_PRINTED_FAILURES {
                    println!("  failed: {}, {}", self.scenario.name, self.describe_case(case));
                }
                results.failed.push(*case);
            }
        }
    }
}

/// Returns the times just before each step of a scenario, and one time after the last step.
fn step_times(scenario: &BaseScenario) -> Vec<Duration> {
    let moments = swarm::event_times(&scenario.run);
    let mut steps: Vec<Duration> = moments.into_iter().filter(|at| *at >= scenario.faults_from).collect();
    steps.extend(steps.last().map(|at| *at + Duration::from_micros(1)));
    steps
}

/// The outcome of one case.
enum CaseOutcome {
    Passed,
    /// The case equals another one and was skipped.
    Duplicate,
    Failed,
}

/// The fault-free run of a scenario, from which the cases are forked.
struct FaultFreeRun<'a> {
    search: &'a CaseSearch<'a>,
    walk: PlanCursor,
    plan: FaultPlan,
}

/// A copy of the fault-free run into which the first fault has been injected.
struct FirstFaultFork {
    first_fault: usize,
    /// The actions of the first fault that have an effect.
    effective_acts: Fault,
    plan: FaultPlan,
    walk: PlanCursor,
}

impl<'a> FaultFreeRun<'a> {
    fn new(search: &'a CaseSearch<'a>) -> FaultFreeRun<'a> {
        FaultFreeRun { search, walk: PlanCursor::begin(search.scenario), plan: FaultPlan::new(search.scenario, &[]) }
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
                CaseOutcome::Failed
            });
            self.search.record_outcome(&case, outcome);
        }
    }

    fn run_case(&mut self, branch: &mut Option<FirstFaultFork>, case: &FaultCase) -> CaseOutcome {
        let (search, scenario) = (self.search, self.search.scenario);
        let branch = match branch {
            Some(branch) if branch.first_fault == case.first_fault => branch,
            _ => branch.insert(self.fork_branch(case)),
        };

        branch.walk.advance_to(&branch.plan, case.second_at, 1);
        let (first_fault, second_fault) = (&search.faults[case.first_fault], &search.faults[case.second_fault]);
        let effect = branch.walk.effective_acts(second_fault, true);
        let is_reduced = branch.effective_acts.len() < first_fault.len() || effect.len() < second_fault.len();
        let plan = FaultPlan::new(scenario, &[(case.first_at, &branch.effective_acts), (case.second_at, &effect)]);
        let plan = plan.with_end_of(&search.plan(case));

        // The same actions in the same order at the same times give the same result.
        if is_reduced && !lock(&search.reduced_plans).insert(plan.deduplication_key(scenario)) {
            return CaseOutcome::Duplicate;
        }

        let case_number =
            case.second_at.as_nanos() + (case.first_fault * search.faults.len() + case.second_fault) as u128;
        let quiet = scenario.run.layout.timing.deadtime;
        // Some cases run to full length, to detect violations that only appear late.
        let may_end_early = !case_number.is_multiple_of(FULL_LENGTH_INTERVAL);
        let mut fails = |quiet| !branch.walk.fork().finish_and_check(&plan, &scenario.run, quiet).violations.is_empty();
        let failed = (!may_end_early || fails(Some(quiet))) && fails(None);
        if failed { CaseOutcome::Failed } else { CaseOutcome::Passed }
    }

    fn fork_branch(&mut self, case: &FaultCase) -> FirstFaultFork {
        let effective_acts = self.walk.effective_acts(&self.search.faults[case.first_fault], false);
        let plan = FaultPlan::new(self.search.scenario, &[(case.first_at, &effective_acts)]);
        FirstFaultFork { first_fault: case.first_fault, effective_acts, plan, walk: self.walk.fork() }
    }
}

#[test]
fn a_forked_world_equals_a_replay_from_the_start() {
    let (scenarios, faults) =
        (crate::exhaustive::base_scenarios::all_scenarios(), crate::exhaustive::faults::all_faults());
    let (mut compared, mut reduced) = (0, 0);
    for scenario in &scenarios {
        let search = CaseSearch::new(scenario, &faults, Some(3));
        let mut trunk = FaultFreeRun::new(&search);
        trunk.walk.world.hash_outputs();

        for step in (0..search.step_count()).step_by(25) {
            trunk.walk.advance_to(&trunk.plan, search.steps[step], 0);
            let mut branch = trunk.fork_branch(&search.cases(step)[0]);
            for case in search.cases(step) {
                if branch.first_fault != case.first_fault {
                    branch = trunk.fork_branch(&case);
                }

                branch.walk.advance_to(&branch.plan, case.second_at, 1);
                let effect = branch.walk.effective_acts(&faults[case.second_fault], true);
                let kept = [(case.first_at, &branch.effective_acts), (case.second_at, &effect)];
                let full_plan = search.plan(&case);
                let plan = FaultPlan::new(scenario, &kept).with_end_of(&full_plan);

                let replayed = swarm::run(&full_plan.to_run(scenario), None, true);
                let forked = branch.walk.fork().finish_and_check(&plan, &scenario.run, None);

                // A stop command that no daemon receives still uses up a request token, so later requests have
                // different tokens and the traces differ.
                let has_stop = |fault: &Fault| fault.iter().any(|(_, act)| matches!(act, hearth_sim::Act::Stop(_)));
                let dropped_stop = has_stop(&faults[case.first_fault]) != has_stop(&branch.effective_acts)
                    || has_stop(&faults[case.second_fault]) != has_stop(&effect);
                if !dropped_stop {
                    assert_eq!(forked.trace, replayed.trace, "{}, {}", scenario.name, search.describe_case(&case));
                    compared += 1;
                    reduced += usize::from(plan.deduplication_key(scenario) != full_plan.deduplication_key(scenario));
                }
                assert_eq!(
                    forked.violations,
                    replayed.violations,
                    "{}, {}",
                    scenario.name,
                    search.describe_case(&case)
                );
            }
        }
    }

    assert!(compared > 120 && reduced > 20, "{compared} cases compared, {reduced} of them with a reduced plan");
}
