//! Selects the seeds for randomized tests.

use std::ops::Range;

/// Returns the seeds that `HEARTH_SEEDS` requests (as `FROM..TO` or as a count), or `default` if the variable is not
/// set.
pub fn seeds(default: Range<u64>) -> Range<u64> {
    let Ok(text) = std::env::var("HEARTH_SEEDS") else { return default };
    let number = |text: &str| text.trim().parse().expect("HEARTH_SEEDS is a number or FROM..TO");
    match text.split_once("..") {
        Some((from, to)) => number(from)..number(to),
        None => 0..number(&text),
    }
}
