//! Serves operators: the control socket, reloads, and the distribution of configuration files.

pub(crate) mod control;
pub(crate) mod deploy;
pub(crate) mod host_facts;
pub(super) mod main_request;
mod objections;
pub(crate) mod port_probe;
pub(crate) mod reload;
pub(crate) mod transaction;
pub(crate) mod versions;
