//! A model of two nodes and one resource (protocol section 5). It calls the product's `decide_takeover`,
//! `releases_data` and `FenceTimeSlots`.
//!
//! Time passes in discrete ticks. Heartbeats are exchanged at every tick, and any number of other steps may happen
//! between two ticks.

mod data_and_network;
mod evidence;
mod properties;
mod searches;
mod state;
mod steps;
mod third_machine;
mod tick;
mod world;

pub use data_and_network::{data_and_network_violations, outdated_owner_searches};
pub use properties::PairSearchResult;
pub use searches::{CoveredSearch, covered_fault_searches, exception_searches, quick_searches, safeguard_searches};
pub use world::PairModel;
