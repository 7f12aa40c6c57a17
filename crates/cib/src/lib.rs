//! The agreed record and its safety rules.
//!
//! For: one value, [`Record`], that every node computes alike from the same decided entries, and the one place where
//! an entry that would allow two owners is refused ([`Record::apply`], R-LEDGER-1, protocol section 6).
//!
//! Deliberately does not know: who is alive, what should run where (the scheduler), how entries are agreed (the
//! ledger), time, messages, agents.
//!
//! Inputs: decided [`Entry`]s in index order. Outputs: the record, or a [`Rejection`] that names the rule.
//!
//! Invariants: `apply` is deterministic and total; a refused entry changes nothing but `applied`; an exclusive resource
//! is assigned to one node, and may be active on at most one, except where a node itself said that it runs it, or while it
//! moves live from one to another.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod aged;
mod apply;
mod assign;
mod attribute;
mod change;
mod concerned;
mod configure;
mod digest;
mod duplicates;
mod entry;
mod graph;
mod limits;
mod list;
mod maintenance;
mod migration;
mod model;
mod nodes;
mod overrides;
mod record;
mod rejection;
mod release;
mod report;
mod responses;
mod rewrite;
mod versions;
mod wire;

pub use aged::FORGETS_FROM;
pub use attribute::{ATTRIBUTE_BYTES, ATTRIBUTES_FROM, AttributeChange, Attributes, Holder};
pub use change::Change;
pub use duplicates::Duplicates;
pub use entry::{ClearSubject, Entry, Report, ReportKind, RequestId, Speaks};
pub use graph::Outlook;
pub use maintenance::{MAINTENANCE_FROM, Maintenance, MaintenanceSubject, Resting};
pub use migration::{MIGRATES_FROM, Migration, Stage};
pub use model::Model;
pub use nodes::VOTERS_MAX;
pub use overrides::{OVERRIDES_FROM, Override, Overrides};
pub use record::{
    Assignment, Failure, LEASE_VOTERS, LINEAGE, MemberState, NodeRecord, Record, RequestedPlacement, ResourceState,
    Unclean, Voter,
};
pub use rejection::Rejection;
pub use release::release_order;
pub use rewrite::{REWRITE_BYTES, REWRITES_FROM, Text, Written};
pub use versions::{VERSIONS_FROM, VERSIONS_KEPT, Versions};
pub use wire::{CLEAN_WHEN_OFF_FROM, FENCED_FROM, WATCHED_FROM};
