//! Configuration and state machine of IPVS virtual servers: decides which real servers receive connections.
//!
//! The parsers turn the text of a file into virtual servers or diagnostics. The state machine receives [`Input`]s, such
//! as check results and the contents of the kernel's table, and returns [`Output`]s. The crate touches no socket, clock
//! or file.
//!
//! Invariants:
//! * Table entries that another program created are never changed.
//! * The same inputs give the same outputs.
//! * A failed real server is removed in the same batch of changes that adds its fallback.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod address;
pub mod balance;
mod diagnostic;
mod health;
mod hosts;
pub mod ldirectord;
pub mod short;
mod state_machine;
pub mod table;

pub use diagnostic::Diagnostic;
pub use health::HealthState;
pub use hosts::{HostMonitor, MAX_PROBED_HOSTS, PROBE_INTERVAL};
pub use state_machine::{
    CheckId, Director, DirectorEvent, DirectorRole, Input, MAX_CONCURRENT_CHECKS, Output, RealServerSelector,
    WeightOverrides,
};
pub use table::Table;

use crate::balance::VirtualServer;
use alloc::string::String;
use alloc::vec::Vec;

/// The names of the kernel's IPVS schedulers.
pub const SCHEDULERS: &[&str] =
    &["rr", "wrr", "lc", "wlc", "sh", "dh", "mh", "sed", "nq", "lblc", "lblcr", "fo", "ovf"];

/// The contents of one configuration file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalancerConfig {
    /// The virtual servers, in the order of the file.
    pub servers: Vec<VirtualServer>,
    /// A directory whose file names identify the real servers that are in maintenance (`maintenancedir`).
    pub maintenance_dir: Option<String>,
    /// True if the file is reloaded automatically when it changes (`autoreload`).
    pub autoreload: bool,
    /// Further configuration files that this one includes (`execute`).
    pub included_files: Vec<String>,
}

/// The result of parsing a file.
#[derive(Clone, Debug, Default)]
pub struct ParsedBalancer {
    /// The configuration; `None` if any diagnostic is an error.
    pub balancer: Option<BalancerConfig>,
    /// All diagnostics, in the order of the file.
    pub diagnostics: Vec<Diagnostic>,
}
