//! Reads the configuration files, and derives the daemon's directories, keys and script settings from them.

pub(crate) mod fallback;
pub mod files;
pub(crate) mod host_names;
pub(crate) mod setup;
pub(crate) mod tools;
