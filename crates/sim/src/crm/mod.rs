//! Random crm configurations under faults and live edits.
//!
//! A seed generates a [`Plan`]: a [`Design`], which the daemons receive as crm text, and a list of [`Event`]s.
//! Simulated OCF agents write their actions to a journal, and the [`JournalChecker`] compares that journal with the
//! design. The checker never uses the daemon's parser, planner or resource graph, so it can check the log of real
//! agents too.

mod checker;
mod design;
mod draw;
mod event;
mod features;
mod gaps;
mod journal;
mod parse;
mod play;
mod report;
pub(crate) mod service;

pub use crate::faults::features::Features;
pub use checker::{JournalChecker, Violation, ViolationKind};
pub use design::{CloneOptions, Constraint, Design, Meta, OrderKind, Primitive, Role, Score, Target, Unit};
pub use draw::draw;
pub use event::{Edit, Episode, Event, Flag, Outage};
pub use gaps::{KNOWN_GAPS, KnownGap};
pub use journal::{Action, ActionResult, Entry, Fact, Instance};
pub use parse::{CrmFile, FullyInstalled};
pub use play::{Outcome, Plan, new_world, play, trace};
pub use report::{report, shrink};
pub use service::Params;
