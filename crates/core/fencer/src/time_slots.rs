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
    /// The length of this node's time slot: the timeouts of its fence devices, the retry window and `deadtime`.
    pub local_slot_length: Duration,
    /// The length of the peer's time slot.
    pub peer_slot_length: Duration,
    /// True if this node has the first time slot. The peer must compute the opposite value.
    pub has_first_slot: bool,
    /// True if this node leaves out its first time slot, so that the peer fences first.
    pub skips_slot: bool,
    /// True if this node may also use the first time slot of the peer, because the peer is certain to leave it out.
    pub borrows_slot: bool,
    /// The time after the beginning of a slot within which a fencing attempt may start. This time, the timeouts of the devices
    /// and the difference between the two nodes' origins must fit into the slot.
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
    /// The beginning of the peer's first time slot, if this node has borrowed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    borrowed_at: Option<Timestamp>,
}

impl FenceTimeSlots {
    /// Computes this node's fencing time slots.
    pub fn new(inputs: TimeSlotInputs) -> FenceTimeSlots {
        let period = inputs.local_slot_length.saturating_add(inputs.peer_slot_length);
        let offset = if inputs.has_first_slot { Duration::ZERO } else { inputs.peer_slot_length };
        let skipped = if inputs.skips_slot { period } else { Duration::ZERO };
        FenceTimeSlots {
            first_slot_at: inputs.origin + offset.saturating_add(skipped),
            period,
            start_window: inputs.start_window,
            borrowed_at: (inputs.borrows_slot && !inputs.skips_slot).then_some(inputs.origin),
        }
    }

    /// Returns the earliest time, at or after `at`, at which this node may start a fencing attempt.
    pub fn next_start_time(&self, at: Timestamp) -> Timestamp {
        if let Some(borrowed_at) = self.borrowed_at.filter(|begin| at <= *begin + self.start_window) {
            return at.max(borrowed_at);
        }
        let at = at.max(self.first_slot_at);
        let elapsed = at.since(self.first_slot_at).as_nanos().checked_rem(self.period.as_nanos()).unwrap_or(0);
        // The remainder is at most a difference of two timestamps, so it fits into a `u64`.
        let elapsed = Duration::from_nanos(elapsed as u64);
        if elapsed <= self.start_window { at } else { at + (self.period - elapsed) }
    }
}
