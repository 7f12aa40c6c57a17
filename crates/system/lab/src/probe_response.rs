//! The answer to a probe of an address, over IPv4 or IPv6.

use std::net::IpAddr;

/// A frame which shows that a host answers for an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProbeResponse {
    /// An ARP reply or neighbour advertisement for this address.
    Neighbour(IpAddr),
    /// A UDP packet from this address.
    Udp(IpAddr),
}
