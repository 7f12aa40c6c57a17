//! The way to the neighbours of an IPv6 service address: a route of its own.
//!
//! The kernel would give the address's lifetime to the route of its network, also to one that router advertisements had
//! made, and the machine would lose its neighbours with the address. So it is told to make none (IFA_F_NOPREFIXROUTE), and
//! this one counts only where there is no other.

use super::netlink::{ACK, Builder, CREATE, Netlink, REPLACE, REQUEST};
use std::io;
use std::net::Ipv6Addr;

/// Who made a route or an address, as the kernel lists it (`proto`): a number that nobody else uses.
pub(super) const MADE_BY_US: u8 = 104;
/// Behind all that others make: the kernel's own have 256, static ones 1024.
const METRIC: u32 = 4096;

/// Makes the route, if it is not there.
pub(super) fn add(netlink: &Netlink, ip: Ipv6Addr, prefix: u8, index: u32) -> io::Result<()> {
    request(netlink, libc::RTM_NEWROUTE, CREATE | REPLACE, ip, prefix, index)
}

/// Takes it away; one that is not there is no error.
pub(super) fn remove(netlink: &Netlink, ip: Ipv6Addr, prefix: u8, index: u32) -> io::Result<()> {
    match request(netlink, libc::RTM_DELROUTE, 0, ip, prefix, index) {
        Err(error) if matches!(error.raw_os_error(), Some(libc::ESRCH | libc::ENOENT | libc::ENODEV)) => Ok(()),
        other => other,
    }
}

fn request(netlink: &Netlink, kind: u16, flags: u16, ip: Ipv6Addr, prefix: u8, index: u32) -> io::Result<()> {
    if prefix == 128 {
        return Ok(()); // A network of one has no neighbours.
    }
    let network = ip.to_bits() & u128::MAX.checked_shl(128 - u32::from(prefix)).unwrap_or(0);
    let (family, table) = (libc::AF_INET6 as u8, libc::RT_TABLE_MAIN);
    let header = [family, prefix, 0, 0, table, MADE_BY_US, libc::RT_SCOPE_UNIVERSE, libc::RTN_UNICAST, 0, 0, 0, 0];
    let sequence = netlink.sequence();
    let mut builder = Builder::default();
    builder.message(kind, REQUEST | ACK | flags, sequence, &header, |message| {
        message.attribute(libc::RTA_DST, &network.to_be_bytes());
        message.attribute(libc::RTA_OIF, &index.to_ne_bytes());
        message.attribute(libc::RTA_PRIORITY, &METRIC.to_ne_bytes());
    });
    netlink.commit(builder.bytes(), sequence, sequence).map_err(|refusal| refusal.error)
}
