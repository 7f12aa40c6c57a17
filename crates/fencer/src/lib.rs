//! The takeover decision of a two-node cluster, and the fencing of a node.
//!
//! [`decide`] is a pure function from [`PeerEvidence`] to a [`TakeoverDecision`] (protocol section 5). A [`Fence`] tries the
//! devices that can switch one node off, and [`Turns`] keeps two nodes from fencing each other at the same time.
//!
//! The crate knows neither messages nor resources. The caller collects the evidence, starts the epoch and runs the
//! fence agents, which it identifies by their positions in ha.cf.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod evidence;
mod fence;
mod takeover;
mod turns;

pub use evidence::{ClusterSize, DiskLock, HostProbe, LocalFault, OtherRules, PeerEvidence, Pings, SignOfLife};
pub use fence::{DueDevice, Fence, FenceConfirmation, FenceProgress};
pub use takeover::{Evidence, Situation, TakeoverDecision, TakeoverPolicy, Uncleared, WaitReason, decide};
pub use turns::{TurnInputs, Turns};
