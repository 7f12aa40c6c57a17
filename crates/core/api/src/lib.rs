//! The requests and responses of the control socket.
//!
//! They are carried as JSON lines: one [`Request`] per line, followed by one or more lines of [`Reply`]. This crate
//! only defines the types and opens no socket. Scripts depend on the field names, so fields may be added but not
//! renamed or removed.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod balance;
mod change;
pub mod event_names;
mod files;
mod finding;
mod readiness;
mod reply;
mod request;
mod shared_files;
mod status;

pub use balance::*;
pub use change::*;
pub use files::*;
pub use finding::*;
pub use hearth_types::NodeFact;
pub use readiness::{GroupReadiness, ReadinessTest, TestResult, node_facts};
pub use reply::*;
pub use request::*;
pub use shared_files::*;
pub use status::*;
