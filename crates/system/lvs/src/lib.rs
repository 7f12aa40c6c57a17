//! Virtual servers in the kernel (IPVS) and health checks of their real servers.
//!
//! `hearth-director` decides what the table should contain; this crate reads the table, applies changes and runs checks.
#![forbid(unsafe_code)]

pub mod check;
pub mod ipvs;
pub mod real_server;
pub mod scan;
pub mod settings;
pub mod sync;
pub mod translate;

pub use check::HealthChecker;
pub use ipvs::{Ipvs, RealServerEntry, ServiceEntry, TrafficCounters};
pub use sync::SyncDaemon;
