//! Translates the configuration of keepalived or Pacemaker into Hearth's files.
//!
//! An importer reads the original files from a [`FileSource`], and writes nothing. Its result is a [`ImportResult`], which
//! has a finding for every input line, so that nothing is dropped silently.
#![forbid(unsafe_code)]

mod blocks;
mod files;
pub mod keepalived;
pub mod pacemaker;
mod translation;

pub use blocks::Statement;
pub use files::{FileSource, LocalFiles};
pub use translation::{ImportResult, OutputFile};

use translation::ImportVerdict;
