//! The cluster state and its safety rules.
//!
//! Every node computes the same [`ClusterState`] from the same decided log entries. [`ClusterState::apply`] is the only
//! place that changes it, and rejects any entry that would allow two owners (R-LEDGER-1, protocol section 6) with a
//! [`Rejection`] that names the rule.
//!
//! The crate does not track node liveness, choose a placement (the scheduler does) or replicate the log (the ledger
//! does). It has no clock. Its input is decided [`Entry`]s in index order.
//!
//! For each resource and node, the state keeps a *may-be-active flag*, or *flag* for short. An assignment sets the
//! flag, and only evidence that the resource has stopped clears it.
//!
//! Invariants ([`ClusterState::check_invariants`] has the complete list):
//! * `apply` is deterministic and accepts any input. A rejected entry changes only `applied`.
//! * An exclusive resource is assigned to one node and may be active on at most one. The exceptions are a live
//!   migration, and a node that reports having found the resource running.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod affected_groups;
mod apply;
mod assign;
mod attribute;
mod change;
mod commands;
mod configure;
mod confirmation;
mod data;
mod duplicates;
mod edits;
mod entry;
mod failure_expiry;
mod graph;
mod in_sync;
mod invariants;
mod limits;
mod list;
mod maintenance;
mod migration;
mod model;
mod nodes;
mod overrides;
mod placement;
mod readiness;
mod rejection;
mod report;
mod request;
mod responses;
mod running;
mod state;
mod stateless;
mod upgrade;
mod verification;
mod versions;
mod wire;

pub use attribute::{AttributeChange, AttributeOwner, Attributes, MAX_ATTRIBUTE_BYTES, MAX_ATTRIBUTES};
pub use change::{ChangeKind, LastChange};
pub use commands::{Author, PersistentCommand};
pub use confirmation::FenceConfirmation;
pub use duplicates::DuplicateInstances;
pub use entry::{ClearSubject, Entry, Report, ReportKind, VersionSupport};
pub use graph::ActionForecast;
pub use in_sync::{InSyncSet, InSyncUpdate, MembershipChange};
pub use maintenance::{MaintenanceRequest, MaintenanceState, MaintenanceSubject};
pub use migration::{Migration, MigrationStage};
pub use model::IndexedModel;
pub use nodes::MAX_VOTERS;
pub use overrides::{DrainGuard, Override, Overrides};
pub use placement::{ADOPTION_AUTHOR, DATA_RETURN_AUTHOR, PlacementKind};
pub use rejection::Rejection;
pub use request::{DRILL_SUFFIX, RequestId, RequestKind, RequestLabel};
pub use state::{
    Assignment, ClusterState, Failure, MAX_ANCESTORS, MIN_VOTERS_FOR_LEASES, MemberState, NodeState,
    RequestedPlacement, ResourceState, UncleanMark, Voter,
};
pub use upgrade::CrmFile;
pub use verification::{ChangeVerification, RevertTarget, VerificationStage};
pub use versions::{MAX_VERSIONS_KEPT, Versions};
