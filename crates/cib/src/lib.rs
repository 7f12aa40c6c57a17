//! The cluster state and its safety rules.
//!
//! Every node computes the same [`Record`] from the same decided log entries. [`Record::apply`] is the only place that
//! changes it, and rejects any entry that would allow two owners (R-LEDGER-1, protocol section 6) with a [`Rejection`]
//! that names the rule.
//!
//! The crate does not track node liveness, choose a placement (the scheduler does) or replicate the log (the ledger
//! does). It has no clock. Its input is decided [`Entry`]s in index order.
//!
//! Invariants ([`Record::check_invariants`] has the complete list):
//! * `apply` is deterministic and accepts any input. A rejected entry changes only `applied`.
//! * An exclusive resource is assigned to one node and may be active on at most one. The exceptions are a live
//!   migration, and a node that reports having found the resource running.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod aged;
mod apply;
mod assign;
mod attribute;
mod change;
mod commands;
mod concerned;
mod configure;
mod digest;
mod duplicates;
mod edits;
mod entry;
mod graph;
mod invariants;
mod limits;
mod list;
mod maintenance;
mod migration;
mod model;
mod nodes;
mod overrides;
mod placement;
mod record;
mod rejection;
mod release;
mod report;
mod responses;
mod rewrite;
mod running;
mod stateless;
mod verification;
mod versions;
mod wire;

pub use aged::FORGETS_FROM;
pub use attribute::{ATTRIBUTE_BYTES, ATTRIBUTES_FROM, AttributeChange, Attributes, Holder};
pub use change::{Change, ChangeKind};
pub use commands::{Author, Command};
pub use duplicates::Duplicates;
pub use entry::{ClearSubject, Entry, Report, ReportKind, RequestId, Speaks};
pub use graph::Outlook;
pub use maintenance::{MAINTENANCE_FROM, Maintenance, MaintenanceSubject, Resting};
pub use migration::{MIGRATES_FROM, Migration, Stage};
pub use model::Model;
pub use nodes::VOTERS_MAX;
pub use overrides::{OVERRIDES_FROM, Override, Overrides};
pub use placement::{ADOPTION_AUTHOR, DRILL_SUFFIX, FAILBACK_PREFIX, MOVE_PREFIX, PLACEMENTS_END_FROM, PlacementKind};
pub use record::{
    Assignment, Failure, LEASE_VOTERS, LINEAGE, MemberState, NodeRecord, Record, RequestedPlacement, ResourceState,
    Unclean, Voter,
};
pub use rejection::Rejection;
pub use release::release_order;
pub use rewrite::{REWRITE_BYTES, REWRITES_FROM, Text, Written};
pub use stateless::STATELESS_FROM;
pub use verification::{Fallback, VERIFIES_FROM, Verification, VerificationStage};
pub use versions::{VERSIONS_FROM, VERSIONS_KEPT, Versions};
pub use wire::{CLEAN_WHEN_OFF_FROM, FENCED_FROM, WATCHED_FROM};
