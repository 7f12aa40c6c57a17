//! Shrinks a failing run by removing acts and shortening waits until nothing more can be removed.

use crate::run::Run;
use crate::swarm;
use crate::swarm::Verdict;
use std::time::Duration;

/// The maximum number of simulation runs that shrinking may execute.
const SHRINK_ATTEMPTS_MAX: usize = 600;
/// The smallest reduction of the delay after a step that is worth trying.
const WAIT_REDUCTION_MIN: Duration = Duration::from_millis(1);

/// Returns the smallest run found in which the same checker still reports a violation.
pub fn shrink(run: &Run, verdict: &Verdict) -> Run {
    let Some(checker) = verdict.violations.first().map(|violation| violation.checker) else { return run.clone() };
    let mut search = ShrinkSearch { checker, tries: 0 };
    let mut best = run.clone();

    loop {
        let previous_len = best.steps.len();
        let mut chunk_len = best.steps.len().div_ceil(2);
        while chunk_len > 0 {
            let mut index = 0;
            while index < best.steps.len() {
                let mut smaller = best.clone();
                let end = (index + chunk_len).min(smaller.steps.len());
                // Keep the waits of the removed steps for now; they are shortened afterwards.
                let removed_wait: Duration = smaller.steps.drain(index..end).map(|step| step.wait).sum();
                if index > 0 {
                    smaller.steps[index - 1].wait += removed_wait;
                }

                if search.still_fails(&smaller) {
                    best = smaller;
                } else {
                    index += chunk_len;
                }
            }
            chunk_len /= 2;
        }

        search.shorten_waits(&mut best);
        if best.steps.len() == previous_len || search.tries >= SHRINK_ATTEMPTS_MAX {
            return best;
        }
    }
}

struct ShrinkSearch {
    checker: &'static str,
    tries: usize,
}

impl ShrinkSearch {
    fn still_fails(&mut self, run: &Run) -> bool {
        if self.tries >= SHRINK_ATTEMPTS_MAX {
            return false;
        }
        self.tries += 1;
        swarm::play_catching_panics(run, None).violations.iter().any(|violation| violation.checker == self.checker)
    }

    fn shorten_waits(&mut self, best: &mut Run) {
        for index in 0..best.steps.len() {
            for shorter in [Duration::ZERO, best.steps[index].wait / 4, best.steps[index].wait / 2] {
                if best.steps[index].wait.saturating_sub(shorter) < WAIT_REDUCTION_MIN {
                    continue;
                }
                let mut smaller = best.clone();
                smaller.steps[index].wait = shorter;
                if self.still_fails(&smaller) {
                    *best = smaller;
                    break;
                }
            }
        }
    }
}
