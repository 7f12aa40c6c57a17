//! Runs resource operations on a real node: probe, start, stop and monitor.
//!
//! The crate knows nothing about clusters or plans. The caller has already decided that an operation is safe; the only
//! limit checked here is the deadline after which a start must no longer act (R-LEASE-5).
//!
//! The crate accepts any number of concurrent [`hearth_types::OpRequest`]s, each with a [`cancel::Cancel`]. Every
//! request produces one [`hearth_types::OpResult`], within a known margin of its timeout.
//!
//! Invariants:
//! * Calls of a script for one resource never overlap. No operation delays another resource, and none waits without a
//!   deadline (R-TAKE-8).
//! * A stop succeeds only if the agent, or a status check after the last escalation, confirms it (R-TAKE-8).
//! * No signal is sent to pid 1, to this process or its parents, or because a path resolved to the root file system.
//! * Processes that a start leaves running outlive this process (R-LEAVE-2).

#![deny(unsafe_code)]

mod address;
pub mod alert;
pub mod balance;
pub mod cancel;
mod check;
mod driver;
mod exit_watch;
pub mod fence;
pub mod filesystem;
mod hash;
pub mod http;
pub mod metadata;
pub mod named_script;
pub mod node_check;
mod operation;
pub mod process;
pub mod provider;
mod queue;
pub mod readiness;
pub mod reason_filter;
pub mod replication;
pub mod runner;
pub mod script;
mod sys;
