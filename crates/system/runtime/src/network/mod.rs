//! The networks that clients use: interfaces, virtual IPs and ping targets.

pub(crate) mod addresses;
pub(crate) mod pings;
pub(crate) mod watcher;
