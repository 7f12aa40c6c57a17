//! Random runs with rarely used settings: drivers that monitor resources by themselves, and the shortest deadtime.
//!
//! `HEARTH_SEEDS=0..3000 cargo test -p hearth-sim --test sim rare_settings::` runs more seeds.

use crate::seed_search::find_failing_seeds;
use crate::seeds::seeds;
use hearth_sim::layout::ms;
use hearth_sim::run::Run;
use hearth_sim::swarm::draw_run;

fn assert_all_seeds_pass(count: u64, change: impl Fn(&mut Run) + Sync) {
    let changed = |seed| {
        let mut run = draw_run(seed, None);
        change(&mut run);
        run
    };

    let max_failures = if std::env::var("HEARTH_SURVEY").is_ok() { usize::MAX } else { 1 };
    let failed = find_failing_seeds(seeds(0..count), changed, None, max_failures);

    for (seed, verdict) in &failed {
        println!("{seed}: {:?}", verdict.violations);
    }
    if let Some((seed, verdict)) = failed.first_key_value() {
        panic!("seed {seed}: {:?}\n{}", verdict.violations, verdict.timeline);
    }
}

/// Checks that a resource never has two owners when its driver monitors it without recurring operations (R-TAKE-4).
#[test]
fn resources_monitored_by_their_driver_run_only_once() {
    assert_all_seeds_pass(60, |run| run.layout.driver_monitors = true);
}

/// Harm: the timeouts that are derived from deadtime become inconsistent when deadtime is short (R-LEASE-10, R-TAKE-6).
#[test]
fn with_the_shortest_deadtime_there_are_never_two_owners() {
    assert_all_seeds_pass(24, |run| {
        let timing = &mut run.layout.timing;
        (timing.keepalive, timing.warntime) = (ms(6), ms(25));
        (timing.deadtime, timing.deadping) = (ms(50), ms(50));
    });
}
