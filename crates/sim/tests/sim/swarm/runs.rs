//! The main swarm tests: random faults, followed by a repair and a quiet period.

use crate::seed_search::find_failing_seeds;
use crate::seeds::seeds;
use hearth_controller::Output;
use hearth_recording::Replay;
use hearth_sim::run::Run;
use hearth_sim::swarm::{
    draw_direct_cable, draw_environment, draw_odd_scripts, draw_replication, draw_run, draw_sparse, record_run, run,
};
use hearth_sim::{report, shrink};
use std::ops::Range;
use std::path::Path;

/// The number of seeds in an ordinary test run.
const DEFAULT_SEED_COUNT: u64 = 600;
/// The number of seeds for runs with few faults.
const SPARSE_SEED_COUNT: u64 = 200;
/// The number of seeds for pairs with a direct cable.
const DIRECT_CABLE_SEED_COUNT: u64 = 100;
/// The number of seeds for runs with odd scripts.
const ODD_SCRIPT_SEED_COUNT: u64 = 100;
/// The number of seeds for clusters with a replicated database.
const REPLICATION_SEED_COUNT: u64 = 64;

/// Returns the cluster size to which `HEARTH_NODES` restricts the runs, if it is set.
pub fn requested_node_count() -> Option<usize> {
    let text = std::env::var("HEARTH_NODES").ok()?;
    Some(text.parse().expect("HEARTH_NODES is a number"))
}

fn git_commit() -> String {
    let output = std::process::Command::new("git").args(["describe", "--always", "--dirty", "--abbrev=12"]).output();
    let stdout = output.ok().filter(|output| output.status.success()).map(|output| output.stdout).unwrap_or_default();
    let description = String::from_utf8_lossy(&stdout).trim().to_owned();
    if description.is_empty() { "unknown".to_owned() } else { description }
}

/// Checks the guarantees of protocol section 8. `HEARTH_SURVEY=1` lists all failing seeds instead of stopping at the
/// first.
#[test]
fn whatever_fails_there_are_never_two_owners_and_every_resource_recovers() {
    assert_seeds_pass(seeds(0..DEFAULT_SEED_COUNT), draw_run);
}

#[test]
fn whatever_fails_alone_the_cluster_recovers_without_an_operator_and_restarts_nothing_needlessly() {
    assert_seeds_pass(seeds(0..SPARSE_SEED_COUNT), draw_sparse);
}

#[test]
fn whatever_fails_a_pair_with_a_direct_cable_keeps_the_same_guarantees() {
    assert_seeds_pass(seeds(0..DIRECT_CABLE_SEED_COUNT), |seed, _| draw_direct_cable(seed));
}

#[test]
fn whatever_fails_odd_scripts_keep_the_same_guarantees() {
    assert_seeds_pass(seeds(0..ODD_SCRIPT_SEED_COUNT), draw_odd_scripts);
}

/// R-SYNC-1, R-SYNC-2, R-SYNC-3, R-SYNC-4, R-SYNC-5.
#[test]
fn whatever_fails_a_replicated_database_loses_no_acknowledged_write() {
    assert_runs_pass(seeds(0..REPLICATION_SEED_COUNT), |seed| draw_replication(seed, requested_node_count()));
}

fn assert_seeds_pass(seeds: Range<u64>, draw: fn(u64, Option<usize>) -> Run) {
    assert_runs_pass(seeds, |seed| draw_environment(draw(seed, requested_node_count())));
}

fn assert_runs_pass(seeds: Range<u64>, draw: impl Fn(u64) -> Run + Sync) {
    let survey = std::env::var("HEARTH_SURVEY").is_ok();
    println!("seeds {seeds:?}");
    let failed = find_failing_seeds(seeds, &draw, None, if survey { usize::MAX } else { 1 });

    if survey {
        for (seed, verdict) in &failed {
            println!("{seed}: {}", report::first_violation(verdict));
        }
    }

    if let Some((seed, verdict)) = failed.first_key_value() {
        let shrunk = shrink::shrink(&draw(*seed), verdict);
        let directory = save_recordings(*seed, &shrunk);
        panic!(
            "{}",
            report::format_failure(*seed, requested_node_count(), &git_commit(), verdict, &shrunk, &directory)
        );
    }
}

/// Saves each daemon's recording for `hearth replay`, and returns the directory.
fn save_recordings(seed: u64, shrunk: &Run) -> String {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let directory = target.join(format!("seed-{seed}"));
    std::fs::create_dir_all(&directory).expect("the target directory is writable");
    for recording in record_run(shrunk) {
        std::fs::write(directory.join(format!("{}.rec", recording.name)), recording.bytes)
            .expect("the recording can be written");
    }
    directory.display().to_string()
}

#[test]
fn a_simulated_daemons_recording_replays_identically() {
    // These seeds have two and three nodes, restarts during writes, and packets that must be ignored.
    for seed in [3, 4, 9, 14] {
        let recordings = record_run(&draw_run(seed, None));
        assert!(recordings.len() > 1, "seed {seed}: {} daemons were started", recordings.len());
        for recording in recordings {
            let mut replay = Replay::new(&recording.bytes).expect("the recording is readable");
            let mut events = 0;
            while let Some(step) = replay.step().expect("the recording can be replayed") {
                assert!(
                    step.matches_recording,
                    "seed {seed}, {}: different outputs at input {}",
                    recording.name, step.input_number
                );
                events += step.outputs.iter().filter(|output| matches!(output, Output::Event(_))).count();
            }

            assert!(!replay.is_truncated() && replay.missing_inputs() == 0, "seed {seed}, {}", recording.name);
            assert!(events > 0, "seed {seed}, {} has no events", recording.name);
        }
    }
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    // Protocol section 8, item 9: the trace covers every output, in order, with its time.
    for seed in [1, 5, 10, 12, 25] {
        let first = run(&draw_run(seed, None), None, true);
        let second = run(&draw_run(seed, None), None, true);
        assert!(first.trace.is_some_and(|trace| trace.outputs != trace.state), "seed {seed}");
        assert_eq!(first.trace, second.trace, "seed {seed}");
    }
}

#[test]
fn drawn_actions_round_trip_through_text() {
    for drawn in (0..200).flat_map(|seed| [draw_environment(draw_run(seed, None)), draw_replication(seed, None)]) {
        let seed = drawn.seed;
        for step in &drawn.steps {
            let text = step.act.text(&drawn.layout);
            assert_eq!(hearth_sim::act::parse(&drawn.layout, &text), Ok(step.act.clone()), "seed {seed}: {text}");
        }
    }
}
