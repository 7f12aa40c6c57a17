//! A deterministic simulator that runs whole clusters in one process, in virtual time and under faults.
//!
//! A [`World`] drives the same [`hearth_controller::Controller`] as the daemon. It simulates kernels (addresses, gates,
//! lifetimes), networks, serial lines, disks, agents, power switches, watchdogs, ping targets and the operator. It is
//! built from a [`Layout`] and [`Act`]s, and sees only the inputs and outputs of each node.
//!
//! [`check`] evaluates what the simulated hardware does, never what the nodes believe. [`swarm`] generates clusters and
//! faults from a seed, [`shrink`] minimises a failing case, and [`report`] prints it.
//!
//! Invariants:
//! * All randomness comes from one seed, with one generator for each purpose. The same layout, acts and seed give the
//!   same trace.
//! * Time jumps to the next event; there is no periodic tick.
#![forbid(unsafe_code)]

pub mod act;
pub mod agent;
pub mod check;
mod claims;
pub mod clock;
pub mod crm;
pub mod crowd;
pub mod disk;
mod draw;
pub mod duties;
pub mod excuse;
mod execute;
mod faults;
mod features;
pub mod fencing;
mod files;
mod heal;
mod idle;
pub mod kernel;
pub mod layout;
pub mod machine;
mod migrate;
mod mutant;
pub mod network;
pub mod pace;
mod perform;
mod ponder;
mod post;
mod power;
mod queue;
mod record;
pub mod report;
mod rng;
pub mod scenario;
pub mod shared;
pub mod shrink;
mod site;
pub mod story;
pub mod swarm;
mod twin;
mod versions;
mod watch;
mod world;

pub use act::{Act, FeatureAct};
pub use clock::Clock;
pub use layout::{Layout, LinkKind};
pub use mutant::Mutant;
pub use record::Recording;
pub use rng::Rng;
pub use site::{Order, Site};
pub use world::{Trace, World};
