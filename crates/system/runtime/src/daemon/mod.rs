//! The life of the daemon process: its supervisor, its start, its main thread and its exit.

mod background;
pub mod exit;
mod main_inbox;
mod main_thread;
mod resolution;
mod startup;
mod supervise;

pub use startup::{INHERITED_ATTRIBUTES_FILE, run};
pub use supervise::supervise;
