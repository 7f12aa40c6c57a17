//! A test lab of several nodes on one machine, with fault injection and an outside observer.
//!
//! A [`Lab`] is a switch with two networks and a few hosts, all made of Linux namespaces. Each host has its own
//! network, processes, mounts and host name. A test can pull its cables, drop its packets, freeze its processes or cut
//! its power. `hearth demo` and the tests in tests/namespaces/cable use this crate.
//!
//! * [`Cluster`] writes the configuration, starts the real programs and queries their control sockets.
//! * [`Client`] sends requests to a service and measures how long it waits.
//! * [`Observer`] probes each host on its own switch port, to see which ones answer for an address.
//! * [`StallMeter`] detects when the machine was too busy for a measurement to count.
//! * [`SerialLine`] is a serial line between two hosts.
//!
//! Each host runs a helper process (see [`host`]). All times are nanoseconds of CLOCK_MONOTONIC ([`now`]).
//!
//! Invariants:
//! * Nothing outside the lab's own namespaces is changed.
//! * Every process is in a PID namespace whose first process exits when the pipe from its creator closes, so an aborted
//!   run leaves no process or interface behind.
//! * A limit is never relaxed because the machine was slow. The verdict is then [`Verdict::Inconclusive`].
//!
//! The lab works as root and, after [`ensure_root_in_namespace`], for any user who may create user namespaces.
//! Real-time priority and locked memory are then unavailable, so the daemons warn and run without them.
#![deny(unsafe_code)]

mod address_watch;
mod client;
mod clock;
mod cluster;
mod faults;
mod flood;
mod frames;
mod frames6;
pub mod host;
mod lab;
mod namespaces;
mod observer;
mod options;
mod paused_thread;
mod probe_response;
mod serial_line;
mod serve;
mod service_probe;
mod stall;
mod sys;
mod verdict;

pub use address_watch::{AddressChange, AddressChangeKind, AddressWatch};
pub use client::{Client, ClientResponse, ClientStats};
pub use clock::{millis, now, wait_until};
pub use cluster::{Cluster, ConfigFiles, Programs};
pub use faults::Direction;
pub use flood::{Flood, FloodStats};
pub use lab::{Lab, LabOptions, Net};
pub use namespaces::{HelperCommand, Namespaces, Process, ensure_root_in_namespace};
pub use observer::{Observer, Ownership, OwnershipPeriod};
pub use paused_thread::PausedThread;
pub use serial_line::SerialLine;
pub use stall::{StallMeter, ahead_of_daemons};
pub use verdict::{Verdict, check_limit};
