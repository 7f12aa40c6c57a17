//! What runs inside of a guest beside Hearth.

pub mod holds;
pub mod init;
pub mod ports;
pub mod switch;
pub mod talker;
pub mod writer;
