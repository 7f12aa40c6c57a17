//! Runs many seeds in parallel, on all processors.

use hearth_sim::run::Run;
use hearth_sim::swarm::Verdict;
use hearth_sim::{Mutant, swarm};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

/// Runs the scenario that `draw` generates for each seed until `max_failures` have failed, and returns the failures by
/// seed. A panic counts as a failure.
pub fn find_failing_seeds(
    seeds: Range<u64>,
    draw: impl Fn(u64) -> Run + Sync,
    mutant: Option<Mutant>,
    max_failures: usize,
) -> BTreeMap<u64, Verdict> {
    let find_failure =
        |seed| Some(swarm::play_catching_panics(&draw(seed), mutant)).filter(|verdict| !verdict.violations.is_empty());
    search_seeds_in_parallel(seeds, find_failure, max_failures)
}

/// Calls `find_failure` for each seed until it has returned `max_failures` results, and returns those by seed.
pub fn search_seeds_in_parallel<T: Send>(
    seeds: Range<u64>,
    find_failure: impl Fn(u64) -> Option<T> + Sync,
    max_failures: usize,
) -> BTreeMap<u64, T> {
    let next_seed = AtomicU64::new(seeds.start);
    let failures = Mutex::new(BTreeMap::new());
    let failure_count = || failures.lock().unwrap_or_else(PoisonError::into_inner).len();
    let threads = std::thread::available_parallelism().map_or(2, usize::from);

    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next_seed.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end || failure_count() >= max_failures {
                        return;
                    }
                    if let Some(failure) = find_failure(seed) {
                        failures.lock().unwrap_or_else(PoisonError::into_inner).insert(seed, failure);
                    }
                }
            });
        }
    });

    failures.into_inner().unwrap_or_else(PoisonError::into_inner)
}
