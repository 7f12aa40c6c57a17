//! The I/O layer of the daemon: sockets, clock, processes, stored state, control socket and log.
//!
//! This crate drives [`hearth_controller::Controller`]: it turns external events into inputs, and carries out the
//! outputs. It makes no decision about ownership and keeps no protocol state. [`run`] takes the checked configuration
//! and three directories, and returns the reason for the exit.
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
mod background;
pub mod clock;
mod control;
mod core_loop;
mod daemon;
mod deploy;
pub mod director;
mod fence_timeouts;
mod fencing;
pub mod files;
mod gatekeeper;
mod heartbeat_phase;
pub mod history;
mod hooks;
mod log;
mod main_inbox;
mod main_thread;
mod messages;
mod monitors;
mod network;
mod node_checks;
mod operations;
mod packet_cache;
mod pages;
mod peers;
mod pings;
mod poller;
mod priority;
mod realtime;
mod recorder;
mod refused;
mod reload;
mod resolution;
#[cfg(test)]
#[path = "../../wire/tests/wire/samples/mod.rs"]
#[allow(dead_code, reason = "only the sample heartbeat and key ring are used here")]
mod samples;
pub mod secrets;
mod self_fence;
mod sender;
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
mod transport;
pub mod vault;
mod volatile;
mod watchdog;

pub use daemon::run;
#[doc(hidden)]
pub use deploy::receive_frames;
pub use deploy::{config_files, random_bytes, referenced_files, with_files};
pub use fence_timeouts::read_fence_timeouts;
pub use fencing::preview_fencing as foreseen_fences;
pub use hearth_agents::http;
pub use hearth_net::address::looks_like_virtual_ip;
pub use hearth_net::{Gate, GateError, GateMode, Snapshot, TrafficBlock};
pub use log::print_error;
pub use realtime::raise_startup_priority;
pub use reload::try_new_checks;
pub use resolution::wait_for_names;
pub use self_fence::refusal_reason as self_fence_refusal;
pub use setup::{DaemonError, Directories, load_config};
pub use stalls::{kernel_tick, longest_stall};
