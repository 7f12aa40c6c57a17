//! Health checks against servers on the loopback interface, scans of the connection table, and kernel settings.

mod checks;
mod forwarding;
mod real_server;
mod scans;
mod servers;
mod translation;
