//! Regression tests for the failures that swarm seeds have found. Each test takes the cluster and its randomness from
//! the seed, and replaces the actions with a shrunk script.

mod crm;
mod excused;
mod features;
mod founding;
mod more_nodes;
mod pairs;
mod returns;
mod unreadable_peer;

use hearth_sim::Mutant;
use hearth_sim::act::{parse, parse_duration};
use hearth_sim::run::{Run, Step};
use hearth_sim::swarm::{draw_without_features, play_catching_panics};
use std::time::Duration;

/// Returns the run of `seed` with the steps of `script`, which has one action or wait (`run 25037us`) per line.
fn scripted_run(seed: u64, script: &str) -> Run {
    with_script(draw_without_features(seed, None), script)
}

/// Replaces the steps of a run.
pub fn with_script(mut run: Run, script: &str) -> Run {
    run.steps.clear();
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        match line.strip_prefix("run ") {
            Some(time) => {
                run.steps.last_mut().expect("a script begins with an action").wait +=
                    parse_duration(time).expect("a duration")
            }
            None => run.steps.push(Step { act: parse(&run.layout, line).expect("an act"), wait: Duration::ZERO }),
        }
    }
    run
}

/// Asserts that the script causes no violation, with and without the seed's timing changes.
fn assert_passes(seed: u64, script: &str) {
    for run in [scripted_run(seed, script), scripted_run(seed, script).without_timing_changes()] {
        let verdict = play_catching_panics(&run, None);
        assert!(verdict.violations.is_empty(), "{:?}\n{}", verdict.violations, verdict.timeline);
    }
}

/// Replays two seeds in which a healthy node stopped its database. In the first, a node without addresses had not
/// stored its lease. In the second, a hung disk had delayed an operator's takeover command, which caused the stop.
#[test]
fn a_healthy_node_does_not_restart_its_database() {
    for seed in [7_020_102, 7_013_962] {
        let verdict = play_catching_panics(&draw_without_features(seed, None), None);
        assert!(verdict.violations.is_empty(), "seed {seed}: {:?}\n{}", verdict.violations, verdict.timeline);
    }
}

/// Asserts that the script passes, and that with `mutant` a resource runs twice.
fn assert_only_mutant_has_two_owners(mutant: Mutant, seed: u64, script: &str) {
    assert_only_mutant_fails((mutant, &["one owner", "shown"]), seed, script);
}

/// Asserts that the script passes, and that with `mutant` one of `checkers` reports a violation.
fn assert_only_mutant_fails((mutant, checkers): (Mutant, &[&str]), seed: u64, script: &str) {
    assert_passes(seed, script);
    let violations =
        play_catching_panics(&scripted_run(seed, script).without_timing_changes(), Some(mutant)).violations;
    let is_detected = violations.iter().any(|violation| checkers.contains(&violation.checker));
    assert!(is_detected, "{mutant:?} was not detected: {violations:?}");
}
