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
mod config_version;
pub mod diagnostic;
pub mod disk_lock;
pub mod epoch;
pub mod failure_policy;
pub mod fence;
pub mod instance;
pub mod invariant;
pub mod lookup;
mod name;
pub mod named_script;
pub mod node;
pub mod op;
pub mod output;
mod readiness;
pub mod resource;
pub mod spelling;
pub mod table;
pub mod time;
mod virtual_mac;

pub use address::AddressSpec;
pub use alert::AlertId;
pub use config_version::{ConfigVersion, VersionKind};
pub use disk_lock::{DiskLockHolder, DiskLockRequest};
pub use epoch::{AssignmentId, EpochName, Incarnation, Index, MembershipGeneration, MessageNumber, PermitKind};
pub use failure_policy::{FailureOptions, FailurePolicy, FailureScope, FailureSettings, MultipleActive, OnFail};
pub use fence::{FenceId, FenceTask};
pub use instance::Instance;
pub use instance::arguments::{CloneOptions, NotifyList, meta_variable};
pub use node::{LinkId, NodeIdentity, NodeName};
pub use op::{OpAction, OpId, OpOptions, OpOutcome, OpRequest, OpResult};
pub use readiness::{Readiness, ReadinessError};
pub use resource::mount::MountPolicy;
pub use resource::{
    AgentClass, AutoFailback, GroupId, GroupSpec, OnStopFail, OpTimeouts, ResourceId, ResourceKind, ResourceModel,
    ResourceSpec, ScriptName,
};
pub use table::{Table, TableSet};
pub use time::{MAX_DURATION, Timestamp, with_clock_drift};
pub use virtual_mac::{VirtualMac, VirtualMacError};

/// The oldest wire version that this code reads and writes (R-WIRE-6).
///
/// Every cluster state starts at this version, and keeps it until all configured nodes have joined. Release 0.1.0
/// founds epochs in the same way, so an upgraded cluster may still be using it.
pub const OLDEST_WIRE_VERSION: u8 = 1;
/// The newest wire version of the first release. Every peer is able to read it.
pub const RELEASED_WIRE_VERSION: u8 = 4;
/// The newest wire version that this code reads and writes. `docs/how-to/upgrade.md` lists what each version added.
pub const NEWEST_WIRE_VERSION: u8 = 8;
