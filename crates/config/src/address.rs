//! Checks whether an address belongs to a network.

use crate::Environment;
use core::net::IpAddr;

/// Returns true if the network with the given address and prefix length contains `peer`.
pub(crate) fn network_contains((ip, prefix_len): (IpAddr, u8), peer: IpAddr) -> bool {
    let shift = |bits: u128, width: u32| bits.checked_shr(width.saturating_sub(u32::from(prefix_len))).unwrap_or(0);
    match (ip, peer) {
        (IpAddr::V4(a), IpAddr::V4(b)) => shift(u32::from(a).into(), 32) == shift(u32::from(b).into(), 32),
        (IpAddr::V6(a), IpAddr::V6(b)) => shift(a.into(), 128) == shift(b.into(), 128),
        _ => false,
    }
}

/// Returns true if `ip` is in the network of any local interface.
pub(crate) fn is_on_link(ip: IpAddr, environment: &dyn Environment) -> bool {
    let names = environment.interfaces();
    let facts = names.iter().filter_map(|name| environment.interface(name));
    facts.flat_map(|facts| facts.addresses).any(|net| network_contains(net, ip))
}
