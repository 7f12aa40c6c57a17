//! Turns this node's part of the plan into resource operations, in the required order.
//!
//! The executor is level-triggered: it compares what is running locally with what the cluster state assigns here, and
//! begins each operation that nothing blocks. There is no transition that could be interrupted. It receives
//! [`ExecutorInput`]s and returns [`ExecutorOutput`]s in order.
//!
//! The caller evaluates the lease and passes the result as [`Permissions`], runs the operations, and probes the network
//! for an address when [`ExecutorOutput::ProbeAddresses`] requests that.
//!
//! Invariants (see also [`Executor::check_invariants`]):
//! * Nothing is started or stopped until every resource has been probed.
//! * A start needs the permission to start resources, and an assignment in the cluster state. An assignment is no
//!   longer valid once this node has released it by reporting the resource as stopped (R-TAKE-1).
//! * Starts and stops keep the order of the action graph (`order`). The exception is the end of a lease,
//!   when addresses are removed first (R-LEASE-5).
//! * A resource has at most one operation at a time, and a resource that is in the wanted state is not touched.
//! * An action that changes a service is cancelled only for safety (`cancel`).
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod addresses;
mod announcements;
mod cancel;
mod changes;
mod checks;
mod clone_notify;
mod definitions;
mod delays;
mod duplicates;
mod evaluation;
mod executor;
mod failing;
mod index;
mod invariants;
mod io;
mod local;
mod management;
mod migration;
mod monitors;
mod node_checks;
mod op_results;
mod order;
mod outbox;
mod outcome;
mod ownership;
mod reconcile;
mod replacement;
mod reporting;
mod roles;
mod routes;
mod started;
mod stops;
#[cfg(test)]
mod table;

pub use executor::Executor;
pub use io::{
    AddressChange, ExecutorInput, ExecutorOutput, ExecutorPolicy, ExecutorTimer, LocalState, NodeContext,
    OutgoingReport, Permissions, PlannerIntentions, ResourceEvent, ResourceEventKind, StartedResource,
    UnclearedFailure, UnmetCheck,
};
pub use started::StartedResourceList;
