//! The I/O layer of the daemon: sockets, clock, processes, stored state, control socket and log.
//!
//! It drives [`hearth_controller::Controller`]: it passes what happened as inputs, and carries out the outputs. It
//! makes no decision about ownership and keeps no protocol state. It is started with the checked configuration and
//! three directories, and returns the reason for its exit.
//!
//! Invariants:
//! * Outputs that follow a write wait until the write is durable, except heartbeats and the address gate (R-LEDGER-3).
//! * The core loop never waits for a disk, a process, a client or a heartbeat path (R-WIRE-7).

#![deny(unsafe_code)]

#[cfg(test)]
#[path = "../../../tests/cargo/tables/table.rs"]
mod table;

mod addresses;
mod alerts;
pub mod clock;
mod control;
mod core_loop;
mod daemon;
mod deploy;
pub mod director;
mod fence_timeouts;
mod fences;
pub mod files;
mod gatekeeper;
pub mod history;
mod hooks;
mod later;
mod log;
mod main_thread;
mod media;
mod messages;
mod network;
mod node_checks;
mod ops;
mod orders;
mod pages;
mod peers;
mod pings;
mod priority;
mod recorder;
mod refused;
mod reload;
mod resolution;
mod rhythm;
mod rounds;
#[cfg(test)]
#[path = "../../wire/tests/wire/samples/mod.rs"]
#[allow(dead_code, reason = "only the heartbeat and the ring are of use here")]
mod samples;
mod sealed;
pub mod secrets;
mod self_fence;
mod setup;
mod shared_disk;
mod signers;
pub mod slots;
mod spare;
mod stalls;
pub mod stop_marker;
pub mod storage;
pub mod supervise;
mod sys;
mod threads;
mod urgent;
pub mod vault;
mod voice;
mod volatile;
mod waiting;
mod watchdog;

pub use daemon::run;
#[doc(hidden)]
pub use deploy::receive_frames;
pub use deploy::{config_files, random_bytes, referenced_files, with_files};
pub use fence_timeouts::read_fence_timeouts;
pub use fences::foreseen as foreseen_fences;
pub use hearth_agents::http;
pub use hearth_net::address::is_a_daemons;
pub use hearth_net::{Cut, Gate, GateError, GateMode, Snapshot};
pub use log::print_error;
pub use reload::try_new_checks;
pub use resolution::wait_for_names;
pub use self_fence::refusal as self_fence_refusal;
pub use setup::{DaemonError, Folders, configuration};
pub use stalls::{kernel_step, longest_stall};
pub use urgent::hurry;
