//! The I/O layer of the daemon: sockets, clock, processes, stored state, control socket and log.
//!
//! This crate drives [`hearth_controller::Controller`]: it turns external events into inputs, and carries out the
//! outputs. It makes no decision about ownership and keeps no protocol state. [`run`] takes the checked configuration
//! and three directories, and returns the reason for the exit.
//!
//! Each module uses only those before it in this list: `os`, `secrets`, `heartbeat`, `messages`, `persistence`, `config`,
//! `report`, `fencing`, `network`, `resources`, `admin`, `director`, `core_loop`, `daemon`.
//!
//! Invariants:
//! * Outputs that follow a write wait until the write is durable, except heartbeats and the address gate (R-LEDGER-3).
//! * The core loop never waits for a disk, a process, a client or a heartbeat path (R-WIRE-7).

#![deny(unsafe_code)]

mod admin;
mod config;
mod core_loop;
mod daemon;
pub mod director;
mod fencing;
mod heartbeat;
mod messages;
mod network;
mod os;
mod persistence;
mod report;
mod resources;
pub mod secrets;

#[cfg(test)]
#[path = "../../../core/wire/tests/wire/samples/mod.rs"]
#[allow(dead_code, reason = "only the sample heartbeat and key ring are used here")]
mod samples;
#[cfg(test)]
#[path = "../../../../tests/cargo/table.rs"]
mod table;

pub use admin::deploy::receive_frames;
#[doc(hidden)]
pub use admin::host_facts::UNFINISHED_MIGRATION_FILE;
pub use admin::port_probe::PortProbe;
pub use admin::reload::{try_checks, try_new_checks};
pub use admin::transaction::{UNRECORDED_COMMENT, poll_until_ok};
pub use admin::versions::discovery::find_referenced_files as referenced_files;
pub use admin::versions::edit::{config_files, with_files};
pub use admin::versions::referenced::decode_contents;
pub use config::fallback::load_start_config;
pub use config::files;
/// The comparison of the files that `files::` names.
pub mod shared_files {
    pub use crate::admin::deploy::shared::scan::{Listing, Scanner, find_differences, summarize_differences};
}
pub use config::setup::{DaemonError, Directories, StartConfig, load_config};
pub use daemon::{INHERITED_ATTRIBUTES_FILE, exit, run, supervise};
pub use fencing::devices::preview_fencing as foreseen_fences;
pub use fencing::slots;
pub use fencing::timeouts::read_fence_timeouts;
pub use fencing::watchdog::refusal_reason as watchdog_refusal;
pub use hearth_agents::http;
pub use hearth_agents::process::reset_to_service_defaults;
pub use hearth_agents::script::{ActionSupport, CallingConvention, ScriptSource};
pub use hearth_net::{Gate, GateError, GateMode, NetworkSnapshot, ScopedIp, TrafficBlock, looks_like_virtual_ip};
pub use os::clock;
pub use os::random::{random_bytes, random_json_id};
pub use os::realtime::raise_startup_priority;
pub use os::self_fence::refusal_reason as self_fence_refusal;
pub use os::stalls::{kernel_tick, longest_stall};
pub use persistence::{history, stop_marker, storage, vault};
pub use report::hooks::notify_backup;
pub use report::log::print_error;
pub use resources::readiness::drivers::find_unready_resources;
