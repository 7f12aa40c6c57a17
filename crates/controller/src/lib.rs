//! One node: composes membership, ledger, fencer, scheduler and executor, and routes every input to them.
//!
//! For: a deterministic whole node. It is fed [`Input`]s with the time, and returns [`Output`]s whose order is meaning;
//! the same start and inputs give the same outputs, so a recording, a simulation and a test are the same thing.
//!
//! Where to look: may this node take over alone? `hearth_fencer::decide`. May it keep what it holds? `lease/rules.rs`. The order of
//! things: `node/mod.rs`. A walk through them stands in docs/architecture.md.
//!
//! Deliberately does not know: sockets, keys, clocks, files, processes, wall time. Packets arrive authenticated.
//!
//! Invariants: an own pause is judged before anything else that one input brings (R-MEM-5); whatever depends on a write
//! stands behind its [`Output::Persist`] (R-LEDGER-3); every action has an [`Event`] with a cause.
#![forbid(unsafe_code)]

#[cfg(test)]
#[path = "../../../tests/tables/table.rs"]
mod table;

mod admin;
mod agreement;
mod alerts;
mod checkpoint;
mod cluster;
mod controller;
mod dc;
mod effects;
mod epoch;
mod fencing;
mod idle;
mod input;
mod later;
mod lease;
mod node;
mod output;
mod report;
mod requests;
mod resources;
mod start;

pub use admin::review::{Precedence, Review};
pub use agreement::persist_barrier::{Next, PersistBarrier, overtakes};
pub use controller::Controller;
pub use effects::alert::{Alert, AlertKind, DeviceState};
pub use effects::event::{Event, EventId, Severity};
pub use hearth_cib::{CLEAN_WHEN_OFF_FROM, FENCED_FROM, MemberState, NodeRecord, Record, Voter};
pub use hearth_executor::AddressChange;
pub use hearth_ledger::Draft;
pub use hearth_scheduler::{ForeignAddress, Wished};
pub use input::{Carrier, Input};
pub use later::Later;
pub use lease::batched::{PulseStep, Pulsed};
pub use lease::disk_claim::{TiebreakerOrder, TiebreakerSeen};
pub use lease::fence_slot::{SlotOrder, SlotSeen};
pub use lease::repeater::Repeater;
pub use output::Output;
pub use resources::hooks::{HookState, Notification};
pub use start::{Start, StartError, TimerKind};
