//! Exhaustive tests of a pair: injects two faults, in every order, at every step of a takeover, a healed split, a
//! standby and a join. The results are checked by the same checkers as the swarm's (protocol section 8).

mod base_scenarios;
mod cases;
mod faults;
mod regressions;
mod walk;

use cases::{CaseSearch, FaultCase, SearchResults};
use hearth_sim::{report, shrink, swarm};

/// The number of cases sampled for each step in an ordinary test run. `HEARTH_EXHAUSTIVE=N` samples N cases, and
/// `HEARTH_EXHAUSTIVE=all` runs every case.
const CASES_PER_STEP: usize = 2;
/// The maximum number of failures that are shrunk and reported.
const MAX_REPORTED_FAILURES: usize = 3;

/// Returns the number of cases to run for each step, or `None` for all of them.
fn cases_per_step() -> Option<usize> {
    match std::env::var("HEARTH_EXHAUSTIVE") {
        Ok(text) if text == "all" => None,
        Ok(text) => Some(text.parse().expect("HEARTH_EXHAUSTIVE is a number or all")),
        Err(_) => Some(CASES_PER_STEP),
    }
}

/// Replays and shrinks a failed case, and returns a report of it.
fn report_failure(search: &CaseSearch<'_>, case: &FaultCase) -> String {
    let run = search.plan(case).to_run(search.scenario);
    let verdict = swarm::play_catching_panics(&run, None);
    if verdict.violations.is_empty() {
        return "the case passes when replayed, so a forked world differs from its original".to_owned();
    }

    let shrunk = shrink::shrink(&run, &verdict);
    format!("{}\n{}", report::first_violation(&verdict), report::format_run(&shrunk))
}

#[test]
fn two_faults_at_any_step_leave_one_owner_and_a_cluster_that_heals() {
    let (scenarios, faults) = (base_scenarios::all_scenarios(), faults::all_faults());
    let mut failures = Vec::new();
    let (mut total_cases, mut total_duplicates) = (0, 0);
    let name_filter = std::env::var("HEARTH_STORY").unwrap_or_default();

    for scenario in scenarios.iter().filter(|scenario| scenario.name.contains(&name_filter)) {
        let search = CaseSearch::new(scenario, &faults, cases_per_step());
        let SearchResults { cases: count, duplicates, failed } = search.run_all();
        let name = &scenario.name;
        println!(
            "{name}: {} steps, {count} cases, {duplicates} duplicates, {} failed",
            search.step_count(),
            failed.len()
        );
        total_cases += count;
        total_duplicates += duplicates;

        for case in failed {
            if failures.len() < MAX_REPORTED_FAILURES {
                failures.push(format!("{name}, {}: {}", search.describe_case(&case), report_failure(&search, &case)));
                println!("{}", failures[failures.len() - 1]);
            }
        }
    }

    assert!(total_cases > 0, "HEARTH_STORY={name_filter} selects no scenario");
    println!("{total_cases} cases, of which {total_duplicates} are duplicates");
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}
