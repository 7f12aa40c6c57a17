//! A model of two nodes and one resource (protocol section 5). It calls the product's `decide_takeover` and
//! `FenceTimeSlots`.
//!
//! Time passes in discrete ticks. Heartbeats are exchanged at every tick, and any number of other steps may happen
//! between two ticks.

mod evidence;
mod searches;
mod state;
mod steps;
mod tick;
mod world;

pub use searches::{PairSearchResult, covered_fault_searches, exception_searches, safeguard_searches};
pub use world::PairModel;
