//! Presents the status and the events of a cluster to operators.
//!
//! The commands, `hearth monitor` and `hearth web` share this crate, so that they describe a state in the same words. It
//! formats values and prints nothing. Text from scripts and peers must pass through [`sanitize`] or a [`Page`] before it
//! reaches a terminal.
#![forbid(unsafe_code)]

pub mod clock;
pub mod labels;
mod page;
mod printable;
mod shell;
pub mod status;
pub mod table;
pub mod timeline;

pub use page::{OutputStyle, Page, Tone};
pub use printable::{sanitize, sanitize_lines};
pub use shell::shell_quote;
