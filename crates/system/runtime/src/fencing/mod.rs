//! The mechanisms that prevent two owners: fence devices, the shared disk, the watchdog and the address gate.

pub(crate) mod devices;
pub(crate) mod gatekeeper;
pub mod slots;
pub(crate) mod timeouts;
pub(crate) mod watchdog;
