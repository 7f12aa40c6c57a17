//! The kernel's default routes, neighbour table and bridge forwarding database.

use crate::link::parse_ip_bytes;
use crate::netlink::{AttributeIter, Netlink, u32_at};
use nix::sys::socket::SockProtocol;
use std::io;
use std::net::IpAddr;

/// The size in bytes of both `struct rtmsg` and `struct ndmsg`.
const HEADER_LEN: usize = 12;
/// The number of routes that are read. A router may have a million, and its IPv4 default routes come first.
const MAX_ROUTES: usize = 1024;

/// Returns the interface index and the router of each next hop of the main table's default routes. `family` is `AF_INET`
/// or `AF_INET6`. Fails if netlink fails.
pub fn default_routes(family: i32) -> io::Result<Vec<(u32, Option<IpAddr>)>> {
    let router = |attributes: &[u8]| {
        let via = || find(attributes, libc::RTA_VIA)?.get(2..);
        parse_ip_bytes(find(attributes, libc::RTA_GATEWAY).or_else(via)?)
    };
    let routes = dump(libc::RTM_GETROUTE, family, MAX_ROUTES, |header, attributes| {
        let [_, 0, _, _, libc::RT_TABLE_MAIN, _, _, libc::RTN_UNICAST, ..] = header else { return None };
        // A `struct rtnexthop` has the layout of an attribute whose value begins with the interface index.
        let hops = AttributeIter(find(attributes, libc::RTA_MULTIPATH).unwrap_or_default());
        let hops = hops.filter_map(|(_, hop)| Some((u32_at(hop, 0)?, router(&hop[4..]))));
        let single = find(attributes, libc::RTA_OIF).and_then(|index| Some((u32_at(index, 0)?, router(attributes))));
        Some(Vec::from_iter(hops.chain(single)))
    });
    Ok(routes?.concat())
}

/// Returns the interface index, IP address and MAC address of each resolved neighbour, the most recent first.
pub(crate) fn neighbours() -> io::Result<Vec<(u32, IpAddr, [u8; 6])>> {
    let mut entries = dump(libc::RTM_GETNEIGH, libc::AF_UNSPEC, usize::MAX, |header, attributes| {
        // `struct nda_cacheinfo` holds the times since the entry was confirmed, used and updated.
        let times = find(attributes, libc::NDA_CACHEINFO)?;
        let ip = parse_ip_bytes(find(attributes, libc::NDA_DST)?)?;
        Some((u32_at(times, 0).min(u32_at(times, 8)), (u32_at(header, 4)?, ip, find_mac(attributes)?)))
    })?;
    entries.sort_unstable();
    Ok(entries.into_iter().map(|(_, neighbour)| neighbour).collect())
}

/// Returns the MAC addresses that the local bridges have learned, each after the index of its port.
pub(crate) fn bridged_macs() -> io::Result<Vec<(u32, [u8; 6])>> {
    dump(libc::RTM_GETNEIGH, libc::AF_BRIDGE, usize::MAX, |header, attributes| {
        u32_at(header, 4).zip(find_mac(attributes))
    })
}

/// Parses the header and the attributes of the first `limit` entries of a table.
fn dump<T>(kind: u16, family: i32, limit: usize, parse: impl Fn(&[u8], &[u8]) -> Option<T>) -> io::Result<Vec<T>> {
    let (mut request, mut entries) = ([0; HEADER_LEN], Vec::new());
    request[0] = family as u8;
    Netlink::open(SockProtocol::NetlinkRoute, 0)?.stream_dump(kind, &request, limit, |body| {
        entries.extend(body.split_at_checked(HEADER_LEN).and_then(|(header, attributes)| parse(header, attributes)));
    })?;
    Ok(entries)
}

fn find(attributes: &[u8], wanted: u16) -> Option<&[u8]> {
    AttributeIter(attributes).find_map(|(kind, value)| (kind == wanted).then_some(value))
}

/// Returns the MAC address of a neighbour entry, unless it is a broadcast or multicast address.
fn find_mac(attributes: &[u8]) -> Option<[u8; 6]> {
    find(attributes, libc::NDA_LLADDR).filter(|mac| mac.first().is_some_and(|byte| byte & 1 == 0))?.try_into().ok()
}
