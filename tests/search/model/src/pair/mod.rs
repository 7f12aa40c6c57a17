//! A model of two nodes and one resource (protocol section 5). It calls the product's `decide` and `Turns`.
//!
//! Time passes in ticks. Heartbeats are exchanged at every tick, and any number of other steps may happen between two ticks.

mod evidence;
mod searches;
mod state;
mod steps;
mod tick;
mod world;

pub use searches::{Outcome, covered, exceptions, without_safeguards};
pub use world::World;
