//! Turns this node's part of the plan into resource operations, in the required order.
//!
//! The executor is level-triggered: it compares what is running locally with what the cluster state assigns here, and
//! begins each operation that nothing blocks. There is no transition that could be interrupted. It receives
//! [`ExecutorInput`]s and returns [`ExecutorOutput`]s in order.
//!
//! The caller evaluates the lease and passes the result as [`Rights`], runs the operations, and probes the network for
//! an address when [`ExecutorOutput::NeedWire`] requests that.
//!
//! Invariants (see also [`Executor::check_invariants`]):
//! * Nothing is started or stopped until every resource has been probed.
//! * A start needs the right to run resources, and an assignment in the cluster state that no report of this node has
//!   used up (R-TAKE-1).
//! * Starts and stops keep the order of groups, roles and constraints (`blocker`). The exception is the end of a lease,
//!   when addresses are removed first (R-LEASE-5).
//! * A resource has at most one operation at a time, and a resource that is in the wanted state is not touched.
//! * An action that changes a service is cancelled only for safety (`cancel`).
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod blocker;
mod cancel;
mod changes;
mod checks;
mod copies;
mod definitions;
mod duplicates;
mod executor;
mod failing;
mod finish;
mod index;
mod invariants;
mod io;
mod local;
mod management;
mod migration;
mod monitors;
mod node_checks;
mod outbox;
mod peers;
mod remote;
mod replacement;
mod roles;
mod settle;
mod started;
mod stops;
mod survey;
#[cfg(test)]
mod table;
mod tell;

pub use executor::Executor;
pub use io::{
    AddressChange, Context, ExecutorInput, ExecutorOutput, ExecutorTimer, LocalState, Note, NoteKind, OpenFailure,
    OutgoingReport, Policy, Rights, StartedResource, UnmetCheck,
};
pub use started::StartedList;
