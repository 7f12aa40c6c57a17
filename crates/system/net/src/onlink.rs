//! The route to the neighbours of a virtual IP that was added with IFA_F_NOPREFIXROUTE.
//!
//! The kernel's own prefix route is avoided for two reasons. For IPv6, the kernel would give the address's lifetime to
//! the network's route, even to a route from router advertisements, so the node would lose that route together with the
//! address. For IPv4, the kernel's route would use the virtual IP as its source address.
//!
//! The route added here has a high metric, so it is used only if there is no other.

use super::netlink::{ACK, APPEND, CREATE, MessageBuilder, Netlink, REPLACE, REQUEST};
use crate::link::{Address, network_address};
use crate::marker::HEARTH_PROTOCOL;
use crate::rules::octets;
use std::io;
use std::net::IpAddr;

/// A metric that loses to all other routes: the kernel's own have 256, and static ones 1024.
const ROUTE_METRIC: u32 = 4096;

/// Adds the route to the network of `address`, unless it exists. `source` is the route's preferred source address.
pub(super) fn add_route(netlink: &Netlink, address: &Address, source: Option<IpAddr>) -> io::Result<()> {
    // Replacing is needed only to change the source. It would also remove the route to the same network on another interface.
    let flags = if source.is_some() { REPLACE } else { APPEND };
    match send_route_request(netlink, libc::RTM_NEWROUTE, CREATE | flags, address, source) {
        Err(error) if error.raw_os_error() == Some(libc::EEXIST) => Ok(()),
        other => other,
    }
}

/// Removes the route. Succeeds if the route does not exist.
pub(super) fn remove_route(netlink: &Netlink, address: &Address) -> io::Result<()> {
    match send_route_request(netlink, libc::RTM_DELROUTE, 0, address, None) {
        Err(error) if matches!(error.raw_os_error(), Some(libc::ESRCH | libc::ENOENT | libc::ENODEV)) => Ok(()),
        other => other,
    }
}

fn send_route_request(
    netlink: &Netlink,
    kind: u16,
    flags: u16,
    address: &Address,
    source: Option<IpAddr>,
) -> io::Result<()> {
    if address.prefix == 128 {
        return Ok(()); // A host prefix has no neighbours.
    }

    let (family, scope) = match address.ip {
        IpAddr::V4(_) => (libc::AF_INET as u8, libc::RT_SCOPE_LINK),
        IpAddr::V6(_) => (libc::AF_INET6 as u8, libc::RT_SCOPE_UNIVERSE),
    };
    let header =
        [family, address.prefix, 0, 0, libc::RT_TABLE_MAIN, HEARTH_PROTOCOL, scope, libc::RTN_UNICAST, 0, 0, 0, 0];

    let sequence = netlink.next_sequence();
    let mut builder = MessageBuilder::default();
    builder.message(kind, REQUEST | ACK | flags, sequence, &header, |message| {
        message.attribute(libc::RTA_DST, &octets(network_address(address)));
        message.attribute(libc::RTA_OIF, &address.index.to_ne_bytes());
        message.attribute(libc::RTA_PRIORITY, &ROUTE_METRIC.to_ne_bytes());
        if let Some(source) = source {
            message.attribute(libc::RTA_PREFSRC, &octets(source));
        }
    });
    netlink.commit(builder.bytes(), sequence, sequence).map_err(|refusal| refusal.error)
}
