//! The state machine of one node. It combines the membership, the replicated log, the fencer, the scheduler and the
//! executor.
//!
//! The controller receives [`Input`]s with the current time, and returns [`Output`]s that must be carried out in order.
//! The same start and inputs always give the same outputs, so the daemon, the simulator and a replay all run this code.
//! The program that runs a controller is called its *driver*. The controller uses no sockets, keys, clocks, files or
//! processes. Packets are authenticated before they arrive here.
//!
//! Good places to start reading are `node/mod.rs` (the order of processing), `hearth_fencer::decide_takeover` (whether this node
//! may continue without its peer) and `lease/rules.rs` (whether it may keep its resources).
//! docs/internals/architecture.md follows a failover through the code.
//!
//! Invariants ([`InvariantChecker`] checks those of the cluster state, the lease and the executor):
//! * A pause of this node is evaluated before anything else in an input (R-MEM-5).
//! * An output that depends on a write follows that write's [`Output::Persist`] (R-LEDGER-3).
//! * Every action has an [`Event`] with a cause.
#![forbid(unsafe_code)]

#[cfg(test)]
#[path = "../../../../tests/cargo/table.rs"]
mod table;

mod admin;
mod agreement;
mod alerts;
mod background;
mod checkpoint;
mod cluster;
mod context;
mod controller;
mod dc;
mod effects;
mod epoch;
mod fencing;
mod idle;
mod input;
mod invariants;
mod lease;
mod node;
mod outages;
mod output;
mod report;
mod requests;
mod resources;
mod start;
mod verifier;

pub use admin::node_list::node_change_reply;
pub use admin::review::{ConfigReview, PreflightFailures, ReloadPrecedence};
pub use agreement::persist_barrier::{BarrierAction, PersistBarrier, bypasses_barrier};
pub use background::Deferred;
pub use controller::Controller;
pub use effects::alert::{Alert, AlertKind, Condition, DeviceState};
pub use effects::conditions::ConditionReport;
pub use effects::event::{Event, EventId, Severity};
pub use hearth_cib::{ClusterState, MemberState, NodeState, Voter};
pub use hearth_executor::AddressChange;
pub use hearth_ledger::{LazyText, apply_journal};
pub use hearth_scheduler::{ComputedPlacement, ForeignAddress};
pub use input::{Carrier, Input, THIRD_MACHINE_INTERVAL, ThirdMachineProbe};
pub use invariants::InvariantChecker;
pub use lease::disk_lock::{TiebreakerCommand, TiebreakerResponse};
pub use lease::fence_slot::{SlotCommand, SlotRead};
pub use lease::repeater::Repeater;
pub use outages::history::OutageHistory;
pub use output::Output;
pub use report::host::HostFacts;
pub use report::review::{RemoteGroups, Review};
pub use resources::addressing::{AddressDuties, AddressReport, AddressRole, ProviderState};
pub use resources::hooks::{HookNotification, HookState};
pub use resources::readiness::FailedTests;
pub use start::{Start, StartError, TimerKind};
