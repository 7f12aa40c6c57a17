//! Random crm configurations under faults and live edits.
//!
//! A seed draws a [`Plan`]: a [`Design`], which the daemons receive as crm text, and a list of [`Event`]s. Simulated OCF
//! agents write what they do to a journal. The judge compares that journal with the design. It never uses the daemon's
//! parser, planner or resource graph, so it can judge the log of real agents too.

mod design;
mod draw;
mod event;
mod features;
mod gaps;
mod journal;
mod judge;
mod parse;
mod play;
mod report;
pub(crate) mod service;

pub use crate::faults::features::Features;
pub use design::{Cloning, Constraint, Design, Meta, OrderKind, Primitive, Role, Score, Target, Unit};
pub use draw::draw;
pub use event::{Edit, Episode, Event, Flag, Outage};
pub use gaps::{KNOWN_GAPS, KnownGap};
pub use journal::{Action, Ending, Entry, Fact, Instance};
pub use judge::{Judge, Kind, Violation};
pub use parse::{CrmFile, FullyInstalled};
pub use play::{Outcome, Plan, new_world, play, trace};
pub use report::{report, shrink};
pub use service::Params;
