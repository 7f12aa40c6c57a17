//! The time slots in which the two nodes of a split cluster may fence each other (R-PAIR-2).
//!
//! If each node issues its fence command before the other's takes effect, both are switched off. Time is therefore
//! divided into alternating slots. They are counted from the last contact, which both nodes know. A node starts a
//! fencing attempt only at the beginning of one of its own slots, so the attempt has succeeded or failed before the
//! peer's next slot.

use core::time::Duration;
use hearth_types::Timestamp;
use serde::{Deserialize, Serialize};

/// The inputs from which both nodes compute the same schedule of fencing time slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeSlotInputs {
    /// The start of the first time slot, which is one `deadtime` after the last two-way contact.
    pub origin: Timestamp,
    /// The length of this node's time slot: the timeouts of its fence devices, plus `deadtime`.
    pub local_slot_length: Duration,
    /// The length of the peer's time slot.
    pub peer_slot_length: Duration,
    /// True if this node has the first time slot. The peer must compute the opposite value.
    pub has_first_slot: bool,
    /// True if the interfaces of all virtual IPs have carrier and this node reaches most ping nodes. Otherwise it skips
    /// its first time slot, so that a healthy peer fences first.
    pub is_connected: bool,
    /// The time after the beginning of a slot within which a fencing attempt may start. This time plus the difference
    /// between the two nodes' origins must not exceed `deadtime`.
    pub start_window: Duration,
}

/// The recurring time slots in which this node may start to fence its peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceTimeSlots {
    #[serde(rename = "first")]
    first_slot_at: Timestamp,
    period: Duration,
    #[serde(rename = "tolerance")]
    start_window: Duration,
}

impl FenceTimeSlots {
    /// Computes this node's fencing time slots.
    pub fn new(inputs: TimeSlotInputs) -> FenceTimeSlots {
        let period = inputs.local_slot_length.saturating_add(inputs.peer_slot_length);
        let offset = if inputs.has_first_slot { Duration::ZERO } else { inputs.peer_slot_length };
        let skipped = if inputs.is_connected { Duration::ZERO } else { period };
        FenceTimeSlots {
            first_slot_at: inputs.origin + offset.saturating_add(skipped),
            period,
            start_window: inputs.start_window,
        }
    }

    /// Returns the earliest time, at or after `at`, at which this node may start a fencing attempt.
    pub fn next_start_time(&self, at: Timestamp) -> Timestamp {
        let at = at.max(self.first_slot_at);
        let elapsed = at.since(self.first_slot_at).as_nanos().checked_rem(self.period.as_nanos()).unwrap_or(0);
        // The remainder is at most a difference of two timestamps, so it fits into a `u64`.
        let elapsed = Duration::from_nanos(elapsed as u64);
        if elapsed <= self.start_window { at } else { at + (self.period - elapsed) }
    }
}
