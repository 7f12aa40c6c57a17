//! The parser for Pacemaker's crm syntax and its XML form.
//!
//! [`read`] returns the typed model of a file with its diagnostics. The crate touches no file, clock or socket, and the same text
//! always gives the same result.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod assumptions;
mod duration;
mod limitations;
mod options;
mod read;
mod report;

pub use assumptions::{Assumptions, assumed_attributes, fill_in_assumptions};
pub use limitations::{Limitation, find_limitations};
pub use options::{Context, Lookup, OptionRow, Support, Values, option_rows};
pub use read::{
    Definition, SHELL_COMMANDS, Translation, definitions, is_keyword, is_xml, outline, read, split_tokens, translate,
};
pub use report::{CrmDiagnostic, Level, LineIndex, UNSUPPORTED_OPTION, allows_start};
