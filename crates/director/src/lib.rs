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

pub mod balance;
mod fault;
mod health;
mod hosts;
pub mod ldirectord;
mod machine;
mod place;
pub mod short;
pub mod table;

pub use fault::Fault;
pub use health::State;
pub use hosts::{HOSTS_MAX, Hosts, ROUND};
pub use machine::{CheckId, Director, Event, Input, OPEN_MAX, Orders, Output, Role, Target};
pub use table::Table;

use crate::balance::VirtualServer;
use alloc::string::String;
use alloc::vec::Vec;

/// Schedulers of the kernel.
pub const SCHEDULERS: &[&str] =
    &["rr", "wrr", "lc", "wlc", "sh", "dh", "mh", "sed", "nq", "lblc", "lblcr", "fo", "ovf"];

/// What one file says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Balancer {
    /// Its virtual servers, in their order.
    pub servers: Vec<VirtualServer>,
    /// A folder whose files name real servers that are to be left alone.
    pub maintenance: Option<String>,
    /// Changes of the file count by themselves (`autoreload`).
    pub is_watched: bool,
    /// Other files that belong to it (`execute`).
    pub more: Vec<String>,
}

/// Result of a read: the value where there was no error, and everything there is to say.
#[derive(Clone, Debug, Default)]
pub struct Parsed {
    /// The value; none if one complaint is an error.
    pub balancer: Option<Balancer>,
    /// All complaints, in the order of the file.
    pub faults: Vec<Fault>,
}
