//! The parser for Pacemaker's crm syntax, and a scoring engine that follows Pacemaker's placement rules.
//!
//! [`read`] returns the typed model of a file with its diagnostics. [`Present`] places a model on nodes. The crate
//! touches no file, clock or socket, and the same text always gives the same result.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod beyond;
mod cluster;
mod compare;
mod converge;
mod date;
mod guess;
mod health;
mod locations;
mod model;
mod options;
mod orders;
mod pairs;
mod place;
mod present;
mod rank;
mod read;
mod recovery;
mod report;
mod rules;
mod score;
mod why;

pub use beyond::Beyond;
pub use compare::Numbers;
pub use converge::{Arrangement, Position, converge};
pub use date::{Defaults, Field, Moment, When};
pub use guess::{Assumed, assume, assumed_attributes};
pub use health::{HealthStrategy, NodeHealth};
pub use model::*;
pub use options::{Context, Lookup, OptionRow, Support, Values, option_rows};
pub use pairs::{After, Follows};
pub use present::{Before, Place, Present};
pub use rank::Rank;
pub use read::{Definition, Translation, definitions, is_keyword, is_xml, outline, read, split_words, translate};
pub use report::{Complaint, Level, Places, UNSUPPORTED_OPTION, allows_start};
pub use rules::Rules;
pub use score::Score;
pub use why::{Held, Line, Reason, Why};
