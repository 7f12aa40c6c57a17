//! The parser for Pacemaker's crm syntax and its XML form.
//!
//! [`read`] returns the typed model of a file with its diagnostics. The crate touches no file, clock or socket, and the same text
//! always gives the same result.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod agreed;
mod assumptions;
mod duration;
mod limitations;
mod options;
mod read;
mod report;

pub use agreed::{AgreedGraph, GraphSource};
pub use assumptions::{Assumptions, assumed_attributes, fill_in_assumptions};
pub use hearth_types::diagnostic::{Diagnostic, Level, UNSUPPORTED_OPTION_CODE, allows_start};
pub use limitations::{Limitation, find_limitations};
pub use options::{OptionContext, OptionLookup, OptionRow, OptionSupport, OptionValues, option_rows};
pub use read::{
    Definition, SHELL_COMMANDS, XmlTranslation, find_ignored_words, is_keyword, is_xml, placement_outline, read,
    split_definitions, split_tokens, translate_xml,
};
pub use report::LineIndex;
