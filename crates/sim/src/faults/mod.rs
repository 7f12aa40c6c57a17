//! Combinations of faults that a uniform random choice would rarely produce, or would not keep for long enough.

pub(crate) mod direct_cable;
pub(crate) mod environment;
pub(crate) mod features;
pub(crate) mod flapping;
pub(crate) mod node_list;
pub(crate) mod odd_scripts;
pub(crate) mod outages;
pub(crate) mod rare;
pub(crate) mod replication;
pub(crate) mod restores;
pub(crate) mod sick_services;
pub(crate) mod sparse;
pub(crate) mod stuck;
pub(crate) mod timers;
pub(crate) mod unprobed_freeze;
