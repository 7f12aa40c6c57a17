//! Identifiers, times and constants that all crates share.
//!
//! The types only implement parsing, ordering and display, and nothing here touches a clock, socket or file. Every
//! identifier is a newtype. Points in time are [`Timestamp`]s on a clock that counts suspend, and durations are
//! [`core::time::Duration`].
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod address;
pub mod alert;
pub mod claim;
mod config_version;
pub mod epoch;
pub mod failing;
pub mod fence;
pub mod instance;
pub mod invariant;
pub mod lookup;
mod name;
pub mod node;
pub mod op;
pub mod output;
pub mod resource;
pub mod slip;
pub mod table;
pub mod time;
mod virtual_mac;

pub use address::AddressSpec;
pub use alert::AlertId;
pub use claim::{ClaimHolder, ClaimWant};
pub use config_version::{ConfigVersion, VersionKind};
pub use epoch::{Admission, AssignmentId, EpochName, Incarnation, Index, MessageNumber, PermitKind};
pub use failing::{Failing, FailurePolicy, FailureScope, FailureSettings, MultipleActive, OnFail};
pub use fence::{FenceId, FenceTask};
pub use instance::Instance;
pub use instance::arguments::{CloneOptions, NotifyList, meta_variable};
pub use node::{LinkId, NodeIdentity, NodeName};
pub use op::{OpAction, OpId, OpOptions, OpOutcome, OpRequest, OpResult};
pub use resource::mount::MountPolicy;
pub use resource::{
    AgentClass, AutoFailback, GroupId, GroupSpec, OnStopFail, OpTimeouts, ResourceId, ResourceKind, ResourceModel,
    ResourceSpec, ScriptName,
};
pub use table::{Roll, Table};
pub use time::{Timestamp, by_any_clock};
pub use virtual_mac::VirtualMac;

/// Oldest wire version that this code reads and writes (R-WIRE-6). Every record begins with it, and stays there until all nodes
/// of the list have joined: release 0.1.0 founds epochs that way, too, so clusters that are upgraded may have it in use.
pub const OLDEST_WIRE_VERSION: u8 = 1;
/// Newest wire version of the first release: every daemon that is met reads it.
pub const RELEASED_WIRE_VERSION: u8 = 4;
/// Newest wire version that this code reads and writes. What each one brought stands in `docs/operations.md`.
pub const NEWEST_WIRE_VERSION: u8 = 7;
