//! The program of `./run model`. It runs the full searches, then omits one condition at a time and prints the resulting
//! violations.

use hearth_model::in_sync::{InSyncModel, Safeguard};
use hearth_model::{Condition, Rules, format_trace, pair};
use std::process::ExitCode;
use std::time::Instant;

fn main() -> ExitCode {
    let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let mut passed = check_pair_model(threads);
    passed &= check_in_sync_model();

    let full = Rules::full();
    let searches = [
        ("all events, a lease of one tick", full),
        ("one epoch, a lease of three ticks", full.in_one_epoch().with_lease(3)),
        ("no daemon crash, a lease of two ticks", Rules { unrelated_entries: 0, ..full.without_crash().with_lease(2) }),
        ("unequal timers, one epoch", full.in_one_epoch().with_unequal_timers()),
        ("unequal timers, a voter is replaced", Rules::unequal_in_two_epochs()),
    ];

    println!("\nThree voters, all rules:");
    for (name, rules) in searches {
        passed &= check_single_owner(name, rules, threads);
    }

    println!("\nWithout one condition, the shortest trace to two owners:");
    for condition in Condition::SAFETY_CRITICAL {
        passed &= check_condition_is_needed(condition);
    }
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs and reports one search. Returns true if there are never two owners, and every required situation was reached.
fn check_single_owner(name: &str, rules: Rules, threads: usize) -> bool {
    let started_at = Instant::now();
    let result = rules.search(threads);
    let (states, seconds) = (result.states, started_at.elapsed().as_secs_f32());
    let missing = result.unreached_milestones(&rules);

    let verdict = if result.violation_trace.is_some() { "TWO OWNERS" } else { "one owner in each" };
    println!("  {name}: {states} states, {verdict} ({seconds:.1} s)");
    if let Some(trace) = &result.violation_trace {
        print!("{}", format_trace(trace));
    }
    missing.iter().for_each(|situation| println!("    NEVER SEEN: {situation}"));
    result.violation_trace.is_none() && missing.is_empty()
}

/// Runs and reports the search without one condition. Returns true if it finds two owners, as it should.
fn check_condition_is_needed(condition: Condition) -> bool {
    let (clause, text) = condition.rule_and_description();
    println!("\n  {clause} without: {text}");

    match condition.search_without().search(1).violation_trace {
        Some(trace) => print!("{}", format_trace(&trace)),
        None => {
            println!("      STILL ONE OWNER: this condition is unnecessary, or the model does not show its purpose");
            return false;
        }
    }
    true
}

/// Reports every search of the two-node model. Returns true if each has the expected result.
fn check_pair_model(threads: usize) -> bool {
    let mut passed = true;
    println!("Two nodes:");
    for (world, expected) in pair::covered_fault_searches() {
        let (name, started_at) = (world.name.clone(), Instant::now());
        let outcome = world.search(threads);
        let missing: Vec<_> =
            expected.iter().filter(|situation| !outcome.reached_situations.contains(situation)).collect();
        let verdict = outcome.violation.as_ref().map_or("holds".to_owned(), |trace| format!("VIOLATED by {trace}"));
        println!("  {name}: {} states, {verdict} ({:.1} s)", outcome.states, started_at.elapsed().as_secs_f32());
        missing.iter().for_each(|situation| println!("    NEVER SEEN: {situation}"));
        passed &= outcome.violation.is_none() && missing.is_empty();
    }

    println!("\nWith a documented exception, or without a safeguard, the shortest trace to a violation:");
    for world in pair::exception_searches()
        .into_iter()
        .chain(pair::safeguard_searches())
        .chain(pair::data_and_network_violations())
        .chain(pair::outdated_owner_searches())
    {
        let name = world.name.clone();
        let violation = world.search(1).violation;
        println!("  {name}:\n      {}", violation.as_deref().unwrap_or("NO VIOLATION"));
        passed &= violation.is_some();
    }
    passed
}

/// Reports every search of the in-sync model. Returns true if each has the expected result.
fn check_in_sync_model() -> bool {
    let mut passed = true;
    println!("\nThe in-sync set:");
    for (name, model) in InSyncModel::full_searches() {
        let started_at = Instant::now();
        let outcome = model.search();
        let verdict = outcome.violation.as_ref().map_or("holds".to_owned(), |found| format!("VIOLATED: {found:?}"));
        println!("  {name}: {} states, {verdict} ({:.1} s)", outcome.states, started_at.elapsed().as_secs_f32());
        outcome.unreached_milestones.iter().for_each(|situation| println!("    NEVER SEEN: {situation}"));
        passed &= outcome.violation.is_none() && outcome.unreached_milestones.is_empty();
    }

    println!("\nWithout one safeguard of the in-sync set, a short trace to a violation:");
    for safeguard in Safeguard::ALL {
        let violation = InSyncModel::without(safeguard).search().violation;
        match &violation {
            Some((property, trace)) => println!("  {safeguard:?} (\"{property}\"):\n      {trace:?}"),
            None => println!("  {safeguard:?}:\n      NO VIOLATION"),
        }
        passed &= violation.is_some();
    }
    passed
}
