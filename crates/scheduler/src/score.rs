//! The scoring engine, which follows Pacemaker's placement rules. [`Present`] places a model on nodes.

mod arithmetic;
mod cluster;
mod converge;
mod health;
mod locations;
mod orders;
mod place;
mod present;
mod rank;
mod why;

pub use converge::{Arrangement, Position, converge};
pub use present::{Place, Present};
pub use rank::Rank;
pub use why::{Held, Line, Reason, Why};
