//! Virtual IP addresses, in the syntax of the agents IPaddr, IPaddr2 and IPv6addr.

use alloc::string::String;
use core::net::IpAddr;
use serde::{Deserialize, Serialize};

/// The destination to which a provider sends the packets for an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressLocation {
    /// The provider routes the address to this node.
    Here,
    /// The provider routes the address to another host.
    Elsewhere,
    /// The provider does not route the address to any host.
    Nowhere,
}

/// The parsed form of `ip[/prefix[/interface[:label]][/broadcast]]`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AddressSpec {
    /// The IP address.
    pub ip: IpAddr,
    /// The prefix length. `None` selects that of the interface network that contains the address.
    pub prefix: Option<u8>,
    /// The interface name. `None` selects the interface whose network contains the address.
    pub interface: Option<String>,
    /// The address label (IPv4 only), without the interface name.
    pub label: Option<String>,
    /// The broadcast address (IPv4 only). If `None`, it is derived from the prefix.
    pub broadcast: Option<IpAddr>,
}

impl AddressSpec {
    /// Returns true for an IPv6 link-local address, which is unique only on its interface.
    pub fn is_link_local(&self) -> bool {
        matches!(self.ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
    }
}

/// The shortest interval between two renewals of the kernel lifetime of an address, unless that lifetime is the only
/// protection against two owners.
///
/// Each renewal is an event for every program that watches the addresses, and ntpd binds to a new address only after 3 s
/// without one.
pub const LIFETIME_RENEWAL_INTERVAL: core::time::Duration = core::time::Duration::from_secs(5);

/// Returns the time from `now` to the next multiple of `interval`. All addresses are renewed at such times, so that the events
/// of different addresses coincide.
pub fn time_to_next_renewal(now: crate::Timestamp, interval: core::time::Duration) -> core::time::Duration {
    let interval = (interval.as_nanos() as u64).max(1);
    core::time::Duration::from_nanos(interval - now.0 % interval)
}
