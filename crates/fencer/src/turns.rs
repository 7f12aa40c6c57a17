//! The turns in which the two nodes of a split may fence each other (R-PAIR-2).
//!
//! Both nodes are switched off if each issues its command before the other's takes effect. Time is therefore divided
//! into alternating turns, counted from the last contact, which both nodes know. A node starts an attempt only at the
//! beginning of one of its own turns, and the attempt has taken effect or failed before the peer's next turn.

use core::time::Duration;
use hearth_types::Timestamp;
use serde::{Deserialize, Serialize};

/// The inputs from which both nodes compute the same schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TurnInputs {
    /// The start of the first turn, which is one `deadtime` after the last two-way contact.
    pub origin: Timestamp,
    /// The length of this node's turn: the timeouts of its devices, plus deadtime.
    pub local_turn: Duration,
    /// The length of the peer's turn.
    pub peer_turn: Duration,
    /// True if this node has the first turn. The peer must come to the opposite result.
    pub is_first: bool,
    /// True if this node has all its carriers and reaches most ping nodes. Otherwise it skips a turn, so that a healthy
    /// peer wins.
    pub is_connected: bool,
    /// The time into its turn until which an attempt may start. Together with the difference between the two nodes'
    /// origins, it must not exceed `deadtime`.
    pub tolerance: Duration,
}

/// The schedule of this node's turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Turns {
    first: Timestamp,
    period: Duration,
    tolerance: Duration,
}

impl Turns {
    /// Computes the schedule.
    pub fn new(inputs: TurnInputs) -> Turns {
        let period = inputs.local_turn.saturating_add(inputs.peer_turn);
        let offset = if inputs.is_first { Duration::ZERO } else { inputs.peer_turn };
        let skipped = if inputs.is_connected { Duration::ZERO } else { period };
        Turns { first: inputs.origin + offset.saturating_add(skipped), period, tolerance: inputs.tolerance }
    }

    /// Returns the earliest time, at or after `at`, at which this node may start an attempt.
    pub fn next(&self, at: Timestamp) -> Timestamp {
        let at = at.max(self.first);
        let elapsed = at.since(self.first).as_nanos().checked_rem(self.period.as_nanos()).unwrap_or(0);
        // The remainder is no larger than a difference of timestamps, which fits.
        let elapsed = Duration::from_nanos(elapsed as u64);
        if elapsed <= self.tolerance { at } else { at + (self.period - elapsed) }
    }
}
