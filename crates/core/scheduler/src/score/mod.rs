//! The scoring engine, which follows Pacemaker's placement rules. [`ScoringEngine`] places a model on nodes.

mod allocate;
mod arithmetic;
mod converge;
mod engine;
mod explanation;
mod health;
mod indexed;
mod locations;
mod orders;
mod rank;

pub use converge::{Arrangement, Occupancy, UnitPlacement, converge};
pub use engine::ScoringEngine;
pub use explanation::{NotRunningReason, ScoreComponent, ScoreReason, UnitExplanation};
pub use rank::NodeRank;
