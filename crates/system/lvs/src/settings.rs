//! The kernel settings without which a director loses connections.

use hearth_net::NetworkSnapshot;
use hearth_net::netlink::{Netlink, NetlinkMessage, u32_at};
use nix::sys::socket::SockProtocol;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;

/// The kernel settings that a director needs, each with its value and reason.
pub const REQUIRED_SETTINGS: &[(&str, &str, &str)] = &[
    ("net/ipv4/vs/expire_nodest_conn", "1", "connections to a removed server are closed at once"),
    ("net/ipv4/vs/expire_quiescent_template", "1", "persistent clients leave a server that is out of service"),
    ("net/ipv4/vs/backup_only", "0", "a director keeps forwarding while it receives connection updates"),
    ("net/ipv4/vs/sync_threshold", "2 10", "the other director learns of a connection before its third packet"),
];

/// The setting for FULLNAT, which needs connection tracking for both sides of a connection, also on a node that only
/// receives connection updates.
pub const CONNTRACK_SETTING: (&str, &str, &str) =
    ("net/ipv4/vs/conntrack", "1", "FULLNAT also translates client addresses");
/// The setting for IPv4 NAT, which must forward the packets that it translates.
pub const IPV4_FORWARDING: (&str, &str, &str) = ("net/ipv4/ip_forward", "1", "NAT needs packet forwarding");
/// The setting for IPv6 NAT, which must forward the packets that it translates.
pub const IPV6_FORWARDING: (&str, &str, &str) = ("net/ipv6/conf/all/forwarding", "1", "NAT needs packet forwarding");

/// The origin of a route that was learned from a router advertisement (linux/rtnetlink.h).
const RTPROT_RA: u8 = 9;
/// The length of `struct rtmsg`.
const ROUTE_HEADER_LEN: usize = 12;

/// Returns a warning for each interface that will lose its advertised default route when IPv6 forwarding is enabled.
/// The kernel then deletes such routes and ignores further advertisements, unless `accept_ra` is 2.
///
/// # Errors
/// The routes or the settings cannot be read.
pub fn ipv6_forwarding_warnings() -> io::Result<Vec<String>> {
    let read = |name: &str| std::fs::read_to_string(Path::new("/proc/sys").join(name));
    if read(IPV6_FORWARDING.0)?.trim() != "0" {
        return Ok(Vec::new());
    }

    let mut header = [0; ROUTE_HEADER_LEN];
    header[0] = libc::AF_INET6 as u8;
    let routes = Netlink::open(SockProtocol::NetlinkRoute, 0)?.dump(libc::RTM_GETROUTE, &header, |_| {})?;
    let interfaces: BTreeSet<u32> = routes.iter().filter_map(advertised_default_interface).collect();

    let mut warnings = Vec::new();
    for link in NetworkSnapshot::read()?.links.into_values().filter(|link| interfaces.contains(&link.index)) {
        // With 0, a network manager handles advertisements, and the kernel leaves its routes alone.
        if read(&format!("net/ipv6/conf/{}/accept_ra", link.name))?.trim() == "1" {
            warnings.push(format!(
                "IPv6 NAT enables forwarding, which will drop the default route that {} learned from router \
                 advertisements; set net.ipv6.conf.{}.accept_ra=2 in /etc/sysctl.d, or configure a static default route",
                link.name,
                link.name.replace('.', "/"),
            ));
        }
    }
    Ok(warnings)
}

/// Returns the interface index of `route` if it is a default route from a router advertisement.
fn advertised_default_interface(route: &NetlinkMessage) -> Option<u32> {
    let [_, 0, _, _, _, RTPROT_RA, ..] = route.body[..] else { return None };
    u32_at(route.attributes(ROUTE_HEADER_LEN).find(|(kind, _)| *kind == libc::RTA_OIF)?.1, 0)
}

/// Writes a sysctl unless it already has the wanted value. Returns true if the value was changed.
///
/// # Errors
/// The setting does not exist or cannot be written. The error names its path.
pub fn set_sysctl(name: &str, wanted: &str) -> io::Result<bool> {
    let path = Path::new("/proc/sys").join(name);
    let with_path = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
    let current = std::fs::read_to_string(&path).map_err(with_path)?;
    if current.split_whitespace().eq(wanted.split_whitespace()) {
        return Ok(false);
    }
    std::fs::write(&path, wanted).map_err(with_path)?;
    Ok(true)
}
