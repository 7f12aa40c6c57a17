//! The files that the daemon keeps in its state and run directories, and their encryption.

pub mod history;
pub(crate) mod outages;
pub(crate) mod recorder;
pub mod stop_marker;
pub mod storage;
pub mod vault;
pub(crate) mod volatile;
