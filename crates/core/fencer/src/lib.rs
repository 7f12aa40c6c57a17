//! The takeover decision of a two-node cluster, and the fencing of a node.
//!
//! [`decide_takeover`] is a pure function from [`PeerEvidence`] to a [`TakeoverDecision`] (protocol section 5). A
//! [`Fence`] tries the devices that can switch one node off. [`FenceTimeSlots`] gives the two nodes alternating time
//! slots, so that they do not fence each other at the same time.
//!
//! The crate knows neither messages nor resources. The caller collects the evidence, starts the epoch and runs the
//! fence agents, which it identifies by their positions in ha.cf.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod evidence;
mod fence;
mod takeover;
mod time_slots;

pub use evidence::{
    ClusterSize, DiskLock, HostProbe, LocalFault, PeerEvidence, PingResult, PolicyMismatch, SignOfLife,
};
pub use fence::{DueDevice, Fence, FenceConfirmation, FenceProgress};
pub use takeover::{
    BlockedResources, PermitEvidence, TakeoverDecision, TakeoverPolicy, TakeoverSituation, WaitReason, decide_takeover,
    releases_data,
};
pub use time_slots::{FenceTimeSlots, TimeSlotInputs};
