//! Health checks against servers on the loopback interface, scans of the connection table, and kernel settings.

mod checks;
mod forwarding;
mod scans;
mod servers;
mod translation;
