//! The parser for Pacemaker's crm syntax and its XML form.
//!
//! [`read`] returns the typed model of a file with its diagnostics. The crate touches no file, clock or socket, and the same text
//! always gives the same result.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod beyond;
mod guess;
mod options;
mod read;
mod report;

pub use beyond::{Beyond, beyond_hearthd};
pub use guess::{Assumed, assume, assumed_attributes};
pub use options::{Context, Lookup, OptionRow, Support, Values, option_rows};
pub use read::{Definition, Translation, definitions, is_keyword, is_xml, outline, read, split_words, translate};
pub use report::{Complaint, Level, Places, UNSUPPORTED_OPTION, allows_start};
