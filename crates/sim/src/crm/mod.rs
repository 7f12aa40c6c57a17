//! Random crm configurations under faults and live edits.
//!
//! A seed generates a [`CrmPlan`]: a [`CrmDesign`], which the daemons receive as crm text, and a list of [`PlanEvent`]s.
//! Simulated OCF agents write their actions to a journal, and the [`JournalChecker`] compares that journal with the
//! design. The checker never uses the daemon's parser, planner or resource graph, so it can check the log of real
//! agents too.

mod checker;
mod design;
mod draw;
mod environment;
mod event;
mod features;
mod journal;
pub(super) mod parameters;
mod parse;
mod play;
mod report;
pub(crate) mod service;

pub use crate::faults::features::Features;
pub use checker::{JournalChecker, Violation, ViolationKind};
pub use design::{
    CloneOptions, Constraint, ConstraintTarget, CrmDesign, MetaAttributes, OrderKind, Primitive, Role, Score,
    TopLevelResource,
};
pub use draw::draw_plan;
pub use environment::{Environment, draw_environment};
pub use event::{DesignEdit, Episode, MetaFlag, Outage, PlanEvent};
pub use journal::{ActionResult, AgentAction, Instance, JournalEntry, JournalFact};
pub use parameters::ServiceParams;
pub use parse::{CrmFile, FullyInstalledHost};
pub use play::{CrmPlan, PlanOutcome, hash_plan_outputs, new_world, play_plan};
pub use report::{format_failure_report, shrink_plan};
