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
mod node_fact;
pub mod op;
pub mod output;
mod readiness;
pub mod replication;
pub mod resource;
pub mod shell;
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
pub use node_fact::NodeFact;
pub use op::{OpAction, OpId, OpOptions, OpOutcome, OpRequest, OpResult};
pub use readiness::{Readiness, ReadinessError, TestFault};
pub use resource::mount::MountPolicy;
pub use resource::{
    AgentClass, AutoFailback, GroupId, GroupSpec, OnStopFail, OpTimeouts, ResourceId, ResourceKind, ResourceModel,
    ResourceSpec, ScriptName,
};
pub use table::{Table, TableSet};
pub use time::{MAX_DURATION, Timestamp, with_clock_drift};
pub use virtual_mac::{VirtualMac, VirtualMacError};

/// The oldest wire version of a packet that this code reads, and the oldest that it advertises (R-WIRE-6). Release 0.4.0
/// uses it for client lists, and while it has no cluster state.
pub const OLDEST_WIRE_VERSION: u8 = 1;
/// The oldest wire version with which a cluster runs, which is that of the previous release.
pub const BASELINE_WIRE_VERSION: u8 = 8;
/// The newest wire version that this code reads and writes.
pub const NEWEST_WIRE_VERSION: u8 = 9;
/// The wire version that adds the in-sync sets. A cluster switches to it only when it has a replicated resource.
pub const REPLICATION_WIRE_VERSION: u8 = 9;
