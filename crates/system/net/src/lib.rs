//! Virtual IPs: netlink, the address gate, announcements, address probes and ICMP.
//!
//! The crate uses its own sockets to talk to the kernel. It starts no program, and writes no file except the interface
//! settings that R-LEASE-11 and R-LEASE-16 need, and their original values. Its functions make short system calls and may be called
//! from any thread. Only [`watch`] needs a tokio runtime, and only [`probe`] has threads of its own.
#![deny(unsafe_code)]

pub mod address;
pub mod announce;
pub mod carrier;
pub mod gate;
pub mod held;
pub mod icmp;
pub mod interface_cache;
pub mod link;
pub mod netlink;
pub mod probe;
pub mod tables;
pub mod tcp;
pub mod watch;

mod link_request;
mod marker;
mod onlink;
mod packet;
mod relay;
mod rules;
mod scoped;
mod source;
mod sys;
mod sysctl;

pub use address::AddressAgent;
pub use announce::{ANNOUNCE_BURST, Announcer};
pub use carrier::Carrier;
pub use gate::{Gate, GateMode, GateTicker, TickOutcome};
pub use held::HeldAddresses;
pub use icmp::Pinger;
pub use interface_cache::InterfaceCache;
pub use link::{Address, Link, NetworkSnapshot, PlacementError};
pub use marker::{MAX_UNMARKED_LIFETIME, looks_like_virtual_ip};
pub use packet::checksum;
pub use probe::{AddressProber, ECHO_RESPONDER, ProbeEvent, ProbeTarget, is_neighbour_answering};
pub use relay::Relay;
pub use rules::saved::{FULLNAT_PREFIX, remove_saved_tables};
pub use rules::{GateError, PortGuard, TrafficBlock, encode_identifier, octets};
pub use scoped::ScopedIp;
pub use source::{SourceSelector, lacks_source};
pub use sysctl::hides_other_addresses;
pub use watch::{AddressLoss, NetEvent, NetworkWatcher};
