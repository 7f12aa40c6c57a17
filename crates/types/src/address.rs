//! A service address as IPaddr, IPaddr2 and IPv6addr take it.

use alloc::string::String;
use core::net::IpAddr;
use serde::{Deserialize, Serialize};

/// The destination to which a provider sends the packets for an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Location {
    /// To this node.
    Here,
    /// To another machine.
    Elsewhere,
    /// To no machine.
    Nowhere,
}

/// `ip[/prefix[/interface[:label]][/broadcast]]`, parsed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AddressSpec {
    /// The address itself.
    pub ip: IpAddr,
    /// Prefix length; none: that of the interface network that contains the address.
    pub prefix: Option<u8>,
    /// Interface; none: the one whose network contains the address.
    pub interface: Option<String>,
    /// Label (IPv4 only), without the interface's name.
    pub label: Option<String>,
    /// Broadcast address (IPv4 only); none: derived from the prefix.
    pub broadcast: Option<IpAddr>,
}

impl AddressSpec {
    /// Returns true for an IPv6 link-local address, which is unique only on its interface.
    pub fn is_link_local(&self) -> bool {
        matches!(self.ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
    }
}
