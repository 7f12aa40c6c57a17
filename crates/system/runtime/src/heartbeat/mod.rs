//! The heartbeat paths: their transports, the sending of packets, and what is known about the senders of received ones.

mod packet_cache;
pub(crate) mod peers;
pub(crate) mod phase;
pub(crate) mod refused;
pub(crate) mod sender;
pub(crate) mod signers;
pub(crate) mod transport;
