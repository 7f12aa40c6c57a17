//! Many seeds on all processors.

use hearth_sim::Mutant;
use hearth_sim::swarm::{self, Run, Verdict};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

/// Runs what seeds draw until `enough` of them failed; those, by seed. A panic of the program counts as a failure.
pub fn hunt(
    seeds: Range<u64>,
    draw: impl Fn(u64) -> Run + Sync,
    mutant: Option<Mutant>,
    enough: usize,
) -> BTreeMap<u64, Verdict> {
    let failing = |seed| Some(swarm::judge(&draw(seed), mutant)).filter(|verdict| !verdict.complaints.is_empty());
    in_parallel(seeds, failing, enough)
}

/// Calls `failing` for each seed until it has returned `enough` results, and returns those by seed.
pub fn in_parallel<T: Send>(
    seeds: Range<u64>,
    failing: impl Fn(u64) -> Option<T> + Sync,
    enough: usize,
) -> BTreeMap<u64, T> {
    let next = AtomicU64::new(seeds.start);
    let failed = Mutex::new(BTreeMap::new());
    let count = || failed.lock().unwrap_or_else(PoisonError::into_inner).len();
    let threads = std::thread::available_parallelism().map_or(2, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end || count() >= enough {
                        return;
                    }
                    if let Some(verdict) = failing(seed) {
                        failed.lock().unwrap_or_else(PoisonError::into_inner).insert(seed, verdict);
                    }
                }
            });
        }
    });
    failed.into_inner().unwrap_or_else(PoisonError::into_inner)
}
