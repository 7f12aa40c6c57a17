//! The resource model: resources, groups, clones and constraints, and the [`graph`] of their ordered actions.
//!
//! This crate contains neither the parser nor the placement logic.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod compare;
mod compiled;
mod constraint_pairs;
mod date;
mod evaluate;
pub mod graph;
mod health;
mod model;
mod ordered;
mod recovery;
mod rules;
mod score;

pub use compare::NumberFormat;
pub use compiled::CompiledModel;
pub use date::{DateExpression, DateField, DateTime, parse_date_condition};
pub use evaluate::{built_in_attribute, is_true, parse_boolean};
pub use health::{HealthStrategy, NodeHealth};
pub use model::*;
pub use ordered::{OrderEnd, OrderedPair};
pub use rules::Rules;
pub use score::Score;
