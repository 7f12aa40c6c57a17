//! The node's interfaces and addresses, as the kernel lists them.

mod snapshot;

pub(crate) use snapshot::NetworkChange;
pub use snapshot::{NetworkSnapshot, PlacementError};

use super::netlink::{AttributeIter, MessageBuilder, Netlink, NetlinkMessage, parse_string_attribute, u16_at, u32_at};
use nix::sys::socket::SockProtocol;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

pub(crate) const LINK_HEADER_LEN: usize = 16;
/// Size in bytes of `struct ifaddrmsg`.
pub const ADDRESS_HEADER_LEN: usize = 8;
const ETHERNET: u16 = libc::ARPHRD_ETHER;
/// IFA_PROTO of linux/if_addr.h.
pub(crate) const IFA_PROTO: u16 = 11;

/// One network interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// The interface index, which in practice is not reused until the next boot.
    pub index: u32,
    /// The interface name.
    pub name: String,
    /// The kind as `ip -d link` shows it (`veth`, `bridge`, `vlan`, ...); `None` for a physical device.
    pub kind: Option<String>,
    /// The index of the underlying interface (VLAN, macvlan) or of the other end (veth).
    pub lower: Option<u32>,
    /// True if the underlying interface is in another network namespace, so that its state cannot be read.
    pub is_lower_in_other_netns: bool,
    /// The index of the bridge, bond or VRF that this interface is a port of.
    pub master: Option<u32>,
    /// For a bond, the index of the port that carries the traffic.
    pub active_port: Option<u32>,
    /// True for a bond that monitors its ports (`miimon`, `arp_interval`) and switches to one that works.
    pub monitors_ports: bool,
    /// The `IFF_` flags.
    pub flags: u32,
    /// True for Ethernet, the only link type on which ARP, ND and announcements are used.
    pub is_ethernet: bool,
    /// The link-layer address.
    pub hardware_address: Vec<u8>,
}

impl Link {
    /// Queries the kernel for the interface with this name, without listing the others. Returns `None` if it does not
    /// exist.
    ///
    /// # Errors
    /// Fails if netlink fails.
    pub fn query_by_name(name: &str) -> io::Result<Option<Link>> {
        match nix::net::if_::if_nametoindex(name) {
            Err(nix::errno::Errno::ENODEV) => Ok(None),
            index => Link::query(&Netlink::open(SockProtocol::NetlinkRoute, 0)?, index?),
        }
    }

    /// Queries the kernel for one interface. Returns `None` if it does not exist.
    pub(crate) fn query(netlink: &Netlink, index: u32) -> io::Result<Option<Link>> {
        let mut header = [0; LINK_HEADER_LEN];
        header[4..8].copy_from_slice(&index.to_ne_bytes());
        match netlink.query(libc::RTM_GETLINK, &header, skip_statistics) {
            Err(error) if error.raw_os_error() == Some(libc::ENODEV) => Ok(None),
            response => Ok(Link::parse(&response?)),
        }
    }

    pub(crate) fn parse(message: &NetlinkMessage) -> Option<Link> {
        if *message.body.first()? != 0 {
            return None; // The message is a bridge's view of a port, not an interface.
        }

        let mut link = Link {
            index: u32_at(&message.body, 4)?,
            name: String::new(),
            kind: None,
            lower: None,
            is_lower_in_other_netns: false,
            master: None,
            active_port: None,
            monitors_ports: false,
            flags: u32_at(&message.body, 8)?,
            is_ethernet: u16_at(&message.body, 2)? == ETHERNET,
            hardware_address: Vec::new(),
        };

        for (kind, value) in message.attributes(LINK_HEADER_LEN) {
            match kind {
                libc::IFLA_ADDRESS => link.hardware_address = value.to_vec(),
                libc::IFLA_IFNAME => link.name = parse_string_attribute(value),
                libc::IFLA_LINK => link.lower = u32_at(value, 0).filter(|lower| *lower != 0),
                libc::IFLA_LINK_NETNSID => link.is_lower_in_other_netns = true,
                libc::IFLA_MASTER => link.master = u32_at(value, 0).filter(|master| *master != 0),
                libc::IFLA_LINKINFO => link.parse_link_info(value),
                _ => {}
            }
        }
        Some(link)
    }

    fn parse_link_info(&mut self, info: &[u8]) {
        /// Numbers of `IFLA_BOND_ACTIVE_SLAVE`, `_MIIMON` and `_ARP_INTERVAL` in linux/if_link.h.
        const BOND_ACTIVE_PORT: u16 = 2;
        const BOND_MONITOR_INTERVALS: [u16; 2] = [3, 7];

        self.kind = AttributeIter(info)
            .find(|(kind, _)| *kind == libc::IFLA_INFO_KIND)
            .map(|(_, value)| parse_string_attribute(value));
        if self.kind.as_deref() == Some("bond") {
            let data = AttributeIter(info).find(|(kind, _)| *kind == libc::IFLA_INFO_DATA).map(|(_, value)| value);
            let numbers =
                AttributeIter(data.unwrap_or_default()).filter_map(|(kind, value)| Some((kind, u32_at(value, 0)?)));
            for (kind, number) in numbers.filter(|(_, number)| *number != 0) {
                match kind {
                    BOND_ACTIVE_PORT => self.active_port = Some(number),
                    kind if BOND_MONITOR_INTERVALS.contains(&kind) => self.monitors_ports = true,
                    _ => {}
                }
            }
        }
    }

    /// Returns true if the interface is administratively up (`ip link set ... up`).
    pub fn is_up(&self) -> bool {
        self.flags & libc::IFF_UP as u32 != 0
    }

    /// Returns true for the loopback interface.
    pub fn is_loopback(&self) -> bool {
        self.flags & libc::IFF_LOOPBACK as u32 != 0
    }

    /// Returns false for loopback, dummy interfaces and tunnels, where no other host can answer ARP or neighbour discovery.
    pub fn has_neighbours(&self) -> bool {
        !self.is_loopback() && self.flags & libc::IFF_NOARP as u32 == 0
    }

    /// Returns true if the interface is up and reports a carrier. Underlying interfaces are not examined.
    pub fn has_lower_up(&self) -> bool {
        self.is_up() && self.flags & libc::IFF_LOWER_UP as u32 != 0
    }

    /// Returns the MAC address of an Ethernet interface, or `None` for any other.
    pub fn mac(&self) -> Option<[u8; 6]> {
        self.is_ethernet.then(|| self.hardware_address.as_slice().try_into().ok()).flatten()
    }
}

/// Lets the kernel omit the traffic counters of an interface, which are expensive to collect.
fn skip_statistics(request: &mut MessageBuilder) {
    const RTEXT_FILTER_SKIP_STATS: u32 = 1 << 3;
    request.attribute(libc::IFLA_EXT_MASK, &RTEXT_FILTER_SKIP_STATS.to_ne_bytes());
}

/// Queries the kernel for one IPv6 address, on any interface if `index` is 0. The response has the form of an event.
pub(crate) fn query_ipv6_address(netlink: &Netlink, ip: IpAddr, index: u32) -> io::Result<Option<NetlinkMessage>> {
    let header = [[libc::AF_INET6 as u8, 0, 0, 0], index.to_ne_bytes()].concat();
    let body = |request: &mut MessageBuilder| request.attribute(libc::IFA_ADDRESS, &crate::octets(ip));
    match netlink.query(libc::RTM_GETADDR, &header, body) {
        // A kernel without IPv6 does not support the request.
        Err(error) if matches!(error.raw_os_error(), Some(libc::EADDRNOTAVAIL | libc::EOPNOTSUPP)) => Ok(None),
        response => response.map(Some),
    }
}

/// One address of an interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The index of the interface.
    pub index: u32,
    /// The IPv4 or IPv6 address.
    pub ip: IpAddr,
    /// The prefix length of the network.
    pub prefix: u8,
    /// The `IFA_F_` flags.
    pub flags: u32,
    /// The time until the kernel removes the address; `None` if it is permanent.
    pub valid_for: Option<Duration>,
    /// The IPv4 label, which may equal the interface name.
    pub label: Option<String>,
    /// The protocol number that identifies the program that added the address. Needs Linux 5.18 or later.
    pub protocol: Option<u8>,
}

impl Address {
    /// Reads all addresses from the kernel, without the far longer list of interfaces.
    ///
    /// # Errors
    /// Fails if netlink fails.
    pub fn read_all() -> io::Result<Vec<Address>> {
        Address::read_all_with(&Netlink::open(SockProtocol::NetlinkRoute, 0)?)
    }

    fn read_all_with(netlink: &Netlink) -> io::Result<Vec<Address>> {
        let messages = netlink.dump(libc::RTM_GETADDR, &[0; ADDRESS_HEADER_LEN], |_| {})?;
        Ok(messages.iter().filter_map(Address::parse).collect())
    }

    /// Creates a permanent address without flags.
    pub(crate) fn new(index: u32, ip: IpAddr, prefix: u8) -> Address {
        Address { index, ip, prefix, flags: 0, valid_for: None, label: None, protocol: None }
    }

    /// Returns true if the kernel considers both to be the same address.
    fn is_same_address(&self, other: &Address) -> bool {
        (self.index, self.ip, self.prefix) == (other.index, other.ip, other.prefix)
    }

    /// Returns true for an IPv4 address that was added after another one of the same network and interface.
    pub(crate) fn is_secondary(&self) -> bool {
        self.ip.is_ipv4() && self.flags & libc::IFA_F_SECONDARY != 0
    }

    pub(crate) fn shares_network(&self, other: &Address) -> bool {
        (self.index, self.prefix) == (other.index, other.prefix) && network_contains(self, other.ip)
    }

    pub(crate) fn parse(message: &NetlinkMessage) -> Option<Address> {
        let prefix = *message.body.get(1)?;
        let mut flags = u32::from(*message.body.get(2)?);
        let (mut ip, mut local, mut valid_for, mut label, mut protocol) = (None, None, None, None, None);
        for (kind, value) in message.attributes(ADDRESS_HEADER_LEN) {
            match kind {
                libc::IFA_ADDRESS => ip = parse_ip_bytes(value),
                libc::IFA_LOCAL => local = parse_ip_bytes(value),
                libc::IFA_LABEL => label = Some(parse_string_attribute(value)),
                IFA_PROTO => protocol = value.first().copied().filter(|number| *number != 0),
                libc::IFA_FLAGS => flags = u32_at(value, 0)?,
                libc::IFA_CACHEINFO => {
                    valid_for = u32_at(value, 4).filter(|s| *s != u32::MAX).map(|s| Duration::from_secs(s.into()));
                }
                _ => {}
            }
        }
        Some(Address { index: u32_at(&message.body, 4)?, ip: local.or(ip)?, prefix, flags, valid_for, label, protocol })
    }
}

pub(crate) fn parse_ip_bytes(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => Some(Ipv4Addr::from(<[u8; 4]>::try_from(bytes).ok()?).into()),
        16 => Some(Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?).into()),
        _ => None,
    }
}

/// Returns true if `ip` is valid only on its own link.
pub fn is_link_local(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

/// Returns the first address of the network that contains `address`.
pub(crate) fn network_address(address: &Address) -> IpAddr {
    let host_bits = |bits: u32| bits - u32::from(address.prefix).min(bits);
    match address.ip {
        IpAddr::V4(ip) => Ipv4Addr::from_bits(ip.to_bits() & u32::MAX.checked_shl(host_bits(32)).unwrap_or(0)).into(),
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() & u128::MAX.checked_shl(host_bits(128)).unwrap_or(0)).into(),
    }
}

pub(crate) fn network_contains(network: &Address, ip: IpAddr) -> bool {
    match (network.ip, ip) {
        (IpAddr::V4(a), IpAddr::V4(b)) => {
            (a.to_bits() ^ b.to_bits()).checked_shr(32 - u32::from(network.prefix)).unwrap_or(0) == 0
        }
        (IpAddr::V6(a), IpAddr::V6(b)) => {
            (a.to_bits() ^ b.to_bits()).checked_shr(128 - u32::from(network.prefix)).unwrap_or(0) == 0
        }
        _ => false,
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn link(index: u32, name: &str, kind: Option<&str>) -> Link {
        Link {
            index,
            name: name.into(),
            kind: kind.map(Into::into),
            lower: None,
            is_lower_in_other_netns: false,
            master: None,
            active_port: None,
            monitors_ports: false,
            flags: (libc::IFF_UP | libc::IFF_LOWER_UP) as u32,
            is_ethernet: true,
            hardware_address: vec![2, 0, 0, 0, 0, index as u8],
        }
    }
}
