//! A deterministic simulator that runs whole clusters in one process, in virtual time and under faults.
//!
//! A [`Simulator`] drives the same [`hearth_controller::Controller`] as the daemon. It simulates kernels (addresses,
//! address gates, lifetimes), networks, serial lines, disks, agents, power switches, watchdogs, routers, ping targets
//! and the operator. A world is built from a [`Layout`] and is changed by [`Act`]s, which are faults and operator commands. It
//! sees only the inputs and outputs of each node.
//!
//! [`check`] evaluates what the simulated hardware does, never what the nodes believe. [`swarm`] generates clusters and
//! faults from a seed, [`shrink`] minimises a failing case, and [`report`] prints it. *Real time* in this crate is the
//! simulation's global virtual time, as opposed to the drifting clock of a node.
//!
//! Invariants:
//! * All randomness comes from one seed, with one generator for each purpose. The same layout, acts and seed give the
//!   same trace.
//! * Time jumps to the next event; there is no periodic tick.
#![forbid(unsafe_code)]

pub mod act;
pub mod agent;
pub mod benchmark;
mod cables;
pub mod check;
pub mod clock;
mod config_files;
pub mod crm;
pub mod database;
pub mod disk;
mod disk_lock;
pub mod disk_state;
mod driver_monitor;
pub mod duties;
mod duty_state;
pub mod excuse;
mod execute;
mod faults;
mod features;
pub mod fencing;
mod generate;
mod heal;
pub mod host;
pub mod kernel;
pub mod layout;
pub mod load;
mod migrate;
mod mutant;
pub mod network;
mod no_op;
mod node_list;
mod packets;
mod perform;
mod power;
mod queue;
mod record;
pub mod report;
mod rng;
pub mod run;
pub mod scenario;
mod shared_disk;
pub mod shrink;
mod site;
mod slow_decision;
mod specs;
pub mod swarm;
mod third_machines;
pub mod timeline;
mod twin;
mod versions;
mod world;

pub use act::{Act, FeatureAct};
pub use clock::Clock;
pub use layout::{Layout, LinkKind};
pub use mutant::Mutant;
pub use record::Recording;
pub use rng::Rng;
pub use site::{OperatorCommand, Site};
pub use third_machines::RouterMode;
pub use world::{RunHashes, Simulator};
