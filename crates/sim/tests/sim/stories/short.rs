//! Random worlds of machines that use what few others do: drivers that look after resources by themselves, and the shortest
//! deadtime.
//!
//! `HEARTH_SEEDS=0..3000 cargo test -p hearth-sim --test sim short::` looks at more of them.

use crate::hunt::hunt;
use crate::seeds::seeds;
use hearth_sim::layout::ms;
use hearth_sim::swarm::{Run, draw};

fn all_are_well(count: u64, change: impl Fn(&mut Run) + Sync) {
    let changed = |seed| {
        let mut run = draw(seed, None);
        change(&mut run);
        run
    };
    let enough = if std::env::var("HEARTH_SURVEY").is_ok() { usize::MAX } else { 1 };
    let failed = hunt(seeds(0..count), changed, None, enough);
    for (seed, verdict) in &failed {
        println!("{seed}: {:?}", verdict.complaints);
    }
    if let Some((seed, verdict)) = failed.first_key_value() {
        panic!("seed {seed}: {:?}\n{}", verdict.complaints, verdict.story);
    }
}

/// R-TAKE-4
#[test]
fn what_drivers_watch_runs_once() {
    all_are_well(60, |run| run.layout.watches = true);
}

/// R-LEASE-10, R-TAKE-6. Harm: what follows from deadtime no longer fits together where that is short.
#[test]
fn with_the_shortest_deadtime_there_are_never_two_owners() {
    all_are_well(24, |run| {
        let timing = &mut run.layout.timing;
        (timing.keepalive, timing.warntime) = (ms(6), ms(25));
        (timing.deadtime, timing.deadping) = (ms(50), ms(50));
    });
}
