//! Reports events to the outside: the log, alert scripts and notification hooks.

pub(crate) mod alerts;
pub(crate) mod hooks;
pub(crate) mod log;
