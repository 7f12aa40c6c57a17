//! Clusters in virtual time, a rule or a fault at a time: what must come of it.
//!
//! One program for all of them: each links the whole daemon, and both cores have work until the last one ends.

mod by_file;
mod cluster;
mod owner;

mod absent;
mod agreed_graph;
mod alone;
mod claims;
mod clock;
mod crowd;
mod databases;
mod failover_cost;
mod groups;
mod large;
mod lies;
mod lone_start;
mod merge;
mod migration;
mod more_nodes;
mod mounts;
mod notices;
mod overrides;
mod pace;
mod pairs;
mod partial;
mod pills;
mod pondering;
mod prevents;
mod promoted;
mod quorum;
pub mod readiness;
mod recovery;
mod rest;
mod restores;
mod reverts;
mod self_fence;
mod short;
mod stateless;
mod supplies;
mod switch;
mod timers;
mod two_nodes;
mod versions;
mod watchdog;
mod witness;
