//! What is written in Pacemaker's crm syntax, and where Pacemaker would run it.
//!
//! [`read`] gives the typed model of a file and everything that there is to say about it; [`Simulation`] places it by
//! Pacemaker's rules, with agents that do what they should; [`Present`] places it on real nodes, given who can run what. It
//! touches no file, clock or socket. The same text gives the same answer, in time that grows with its length.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod beyond;
mod cluster;
mod compare;
mod date;
mod guess;
mod health;
mod locations;
mod model;
mod options;
mod orders;
mod pairs;
mod place;
mod plan;
mod present;
mod read;
mod recovery;
mod report;
mod rules;
mod score;
mod settle;
mod waits;
mod why;

pub use beyond::Beyond;
pub use compare::Numbers;
pub use date::{Defaults, Field, Moment, When};
pub use guess::{Assumed, assume};
pub use health::{HealthStrategy, NodeHealth};
pub use model::*;
pub use options::{Context, Lookup, OptionRow, Support, Values, option_rows};
pub use pairs::{After, Follows};
pub use plan::Step;
pub use present::{Before, Place, Present};
pub use read::{Definition, Translation, definitions, is_keyword, is_xml, read, split_words, translate};
pub use report::{Complaint, Level, Places, UNSUPPORTED_OPTION, allows_start};
pub use rules::Rules;
pub use score::Score;
pub use settle::{Placement, Refusal, Simulation, State};
pub use why::{Held, Line, Reason, Why};
