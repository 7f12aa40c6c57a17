//! Compares a measurement with its limit, taking stalls of the test machine into account.

/// The result of comparing a measurement with its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The measurement is within the limit.
    WithinLimit,
    /// The limit was exceeded, and no stall of the test machine explains it.
    Exceeded,
    /// The limit was exceeded by no more than the test machine's stall time, which is given in nanoseconds.
    Inconclusive(u64),
}

/// Compares `measured` with `limit`, given that the test machine was stalled for `stalled` meanwhile (all in
/// nanoseconds). The limit is never relaxed: a stalled run does not count as a success.
pub fn check_limit(measured: u64, limit: u64, stalled: u64) -> Verdict {
    if measured <= limit {
        Verdict::WithinLimit
    } else if measured.saturating_sub(stalled) <= limit {
        Verdict::Inconclusive(stalled)
    } else {
        Verdict::Exceeded
    }
}
