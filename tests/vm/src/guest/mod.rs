//! The helper programs that run inside a guest, next to Hearth.

pub mod fence_agent;
pub mod holds;
pub mod init;
pub mod ports;
pub mod talker;
pub mod writer;
