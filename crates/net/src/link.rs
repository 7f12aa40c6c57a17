//! The node's interfaces and addresses, as the kernel lists them.

use super::netlink::{AttributeIter, MessageBuilder, Netlink, NetlinkMessage, parse_string_attribute, u16_at, u32_at};
use crate::ScopedIp;
use hearth_types::AddressSpec;
use nix::sys::socket::SockProtocol;
use std::collections::BTreeMap;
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

fn parse_ip_bytes(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => Some(Ipv4Addr::from(<[u8; 4]>::try_from(bytes).ok()?).into()),
        16 => Some(Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?).into()),
        _ => None,
    }
}

/// The effect of one event on a [`NetworkSnapshot`].
pub(crate) enum NetworkChange {
    /// An interface was added, changed or deleted.
    Link { index: u32, old: Option<Link> },
    /// An address was added or removed, or its lifetime or flags were set.
    Address { address: Address, is_added_or_removed: bool },
    /// A setting of one interface has changed, or of all interfaces if `index` is `None`.
    Settings { index: Option<u32> },
}

/// All interfaces and addresses at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkSnapshot {
    /// The interfaces by index.
    pub links: BTreeMap<u32, Link>,
    /// Addresses in the kernel's order.
    pub addresses: Vec<Address>,
}

impl NetworkSnapshot {
    /// Reads a snapshot from the kernel, which takes some ten microseconds per interface. Code that runs repeatedly uses
    /// an [`crate::InterfaceCache`] instead. Fails if netlink fails.
    pub fn read() -> io::Result<NetworkSnapshot> {
        NetworkSnapshot::read_with(&Netlink::open(SockProtocol::NetlinkRoute, 0)?)
    }

    pub(crate) fn read_with(netlink: &Netlink) -> io::Result<NetworkSnapshot> {
        let links = netlink.dump(libc::RTM_GETLINK, &[0; LINK_HEADER_LEN], skip_statistics)?;
        Ok(NetworkSnapshot {
            links: links.iter().filter_map(Link::parse).map(|link| (link.index, link)).collect(),
            addresses: Address::read_all_with(netlink)?,
        })
    }

    /// Updates the snapshot with an event. Returns `None` for an event of an unknown kind.
    pub(super) fn apply_event(&mut self, event: &NetlinkMessage) -> Option<NetworkChange> {
        const NETCONF_HEADER_LEN: usize = 4;
        const NETCONFA_IFINDEX: u16 = 1;
        match event.kind {
            libc::RTM_NEWLINK => {
                let link = Link::parse(event)?;
                Some(NetworkChange::Link { index: link.index, old: self.links.insert(link.index, link) })
            }
            libc::RTM_DELLINK => {
                let index = Link::parse(event)?.index;
                self.addresses.retain(|address| address.index != index);
                Some(NetworkChange::Link { index, old: self.links.remove(&index) })
            }
            libc::RTM_NEWADDR => {
                let address = Address::parse(event)?;
                Some(NetworkChange::Address { is_added_or_removed: self.upsert_address(address.clone()), address })
            }
            libc::RTM_DELADDR => {
                let address = Address::parse(event)?;
                Some(NetworkChange::Address { is_added_or_removed: self.remove_address(&address), address })
            }
            libc::RTM_NEWNETCONF => {
                let (_, value) = event.attributes(NETCONF_HEADER_LEN).find(|(kind, _)| *kind == NETCONFA_IFINDEX)?;
                // Negative indexes stand for `all` and `default`.
                Some(NetworkChange::Settings { index: u32_at(value, 0).filter(|index| i32::try_from(*index).is_ok()) })
            }
            _ => None,
        }
    }

    /// Adds an address or updates the existing entry. Returns true if the address is new.
    ///
    /// As in the kernel, an IPv4 address that is added as a primary address, or is promoted to one, precedes the secondary
    /// addresses of its interface.
    fn upsert_address(&mut self, address: Address) -> bool {
        let existing = self.addresses.iter().position(|existing| existing.is_same_address(&address));
        match existing {
            Some(position) if self.addresses[position].is_secondary() == address.is_secondary() => {
                self.addresses[position] = address;
                return false;
            }
            Some(position) => drop(self.addresses.remove(position)),
            None => {}
        }

        let must_follow = |other: &Address| other.index == address.index && other.is_secondary();
        let is_primary = address.ip.is_ipv4() && !address.is_secondary();
        let position = is_primary.then(|| self.addresses.iter().position(must_follow)).flatten();
        self.addresses.insert(position.unwrap_or(self.addresses.len()), address);
        existing.is_none()
    }

    /// Removes an address, and returns true if it was present.
    fn remove_address(&mut self, address: &Address) -> bool {
        let position = self.addresses.iter().position(|existing| existing.is_same_address(address));
        position.map(|position| self.addresses.remove(position)).is_some()
    }

    /// Returns a copy with at most two addresses of each network.
    ///
    /// [`NetworkSnapshot::placement`] gives the same results on the copy, and is much faster when it is called for each of
    /// hundreds of addresses.
    pub fn reduce_to_networks(&self) -> NetworkSnapshot {
        let mut counts: BTreeMap<(u32, u8, IpAddr), u8> = BTreeMap::new();
        let is_needed = |address: &&Address| {
            let count = counts.entry((address.index, address.prefix, network_address(address))).or_default();
            *count = count.saturating_add(1);
            *count <= 2
        };
        NetworkSnapshot {
            links: self.links.clone(),
            addresses: self.addresses.iter().filter(is_needed).cloned().collect(),
        }
    }

    /// Returns the interface with that name.
    pub fn link(&self, name: &str) -> Option<&Link> {
        self.links.values().find(|link| link.name == name)
    }

    /// Returns each occurrence of `ip` with its interface. There are several only if the address was configured more
    /// than once.
    pub fn find_address<T: Into<ScopedIp>>(&self, ip: T) -> impl Iterator<Item = (&Address, &Link)> + use<'_, T> {
        let wanted: ScopedIp = ip.into();
        self.addresses
            .iter()
            .filter(move |address| address.ip == wanted.ip)
            .filter_map(|address| Some((address, self.links.get(&address.index)?)))
            .filter(move |(_, link)| wanted.applies_to_interface(&link.name))
    }

    /// Returns the parent of a macvlan interface, if it is in this network namespace.
    pub(crate) fn macvlan_parent(&self, link: &Link) -> Option<&Link> {
        let is_macvlan = link.kind.as_deref() == Some("macvlan") && !link.is_lower_in_other_netns;
        self.links.get(&link.lower.filter(|_| is_macvlan)?)
    }

    /// Returns the MAC addresses from which this node can respond to an address probe. A virtual MAC without addresses is
    /// left out, because a response from that MAC address comes from the node that is using it.
    pub(crate) fn responding_macs(&self) -> impl Iterator<Item = [u8; 6]> {
        let has_address = |link: &Link| self.addresses.iter().any(|address| address.index == link.index);
        self.links
            .values()
            .filter(move |link| self.macvlan_parent(link).is_none() || has_address(link))
            .filter_map(Link::mac)
    }

    /// Returns the interfaces that the address gate filters: all that can carry an address, which excludes loopback and
    /// the ports of a bridge or bond (R-LEASE-13).
    pub fn gate_interfaces(&self) -> Vec<String> {
        self.links.values().filter(|link| !link.is_loopback() && !self.is_port(link)).map(|l| l.name.clone()).collect()
    }

    fn is_port(&self, link: &Link) -> bool {
        let master = link.master.and_then(|master| self.links.get(&master));
        matches!(master.and_then(|master| master.kind.as_deref()), Some("bridge" | "bond" | "team" | "openvswitch"))
    }

    /// Returns the interface and prefix length with which this node would serve the address.
    ///
    /// Values that `spec` omits come from the local network that contains the address; the longest prefix wins.
    pub fn placement(&self, spec: &AddressSpec) -> Result<(&Link, u8), PlacementError> {
        let host_prefix = if spec.ip.is_ipv4() { 32 } else { 128 };
        let networks = self.addresses.iter().filter(|local| {
            local.ip != spec.ip
                && local.prefix < host_prefix
                && !is_link_local(local.ip)
                && network_contains(local, spec.ip)
        });

        if let Some(name) = &spec.interface {
            let link = self.link(name).ok_or_else(|| PlacementError::NoSuchInterface(name.clone()))?;
            let longest = |link: &Link| {
                networks.clone().filter(|address| address.index == link.index).map(|address| address.prefix).max()
            };
            let prefix = spec
                .prefix
                .or_else(|| longest(link))
                .or_else(|| longest(self.macvlan_parent(link)?))
                .ok_or_else(|| PlacementError::UnknownPrefix { interface: name.clone(), ip: spec.ip })?;
            return Ok((link, prefix));
        }

        networks
            .filter_map(|local| Some((local, self.links.get(&local.index).filter(|link| !link.is_loopback())?)))
            .max_by_key(|(local, link)| (link.is_up(), local.prefix, std::cmp::Reverse(link.index)))
            .map(|(local, link)| (link, spec.prefix.unwrap_or(local.prefix)))
            .ok_or(PlacementError::NoNetwork(spec.ip))
    }
}

/// The reason why this node has no place for a virtual IP.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    /// The configured interface does not exist.
    #[error("this node has no interface {0}")]
    NoSuchInterface(String),
    /// No prefix is configured, and no network of the interface contains the address.
    #[error("no network of {interface} contains {ip}: write the prefix, as in {ip}/24/{interface}")]
    UnknownPrefix {
        /// The configured interface.
        interface: String,
        /// The virtual IP.
        ip: IpAddr,
    },
    /// No interface is configured, and no local network contains the address.
    #[error("no interface on this node is in a network that contains {0}: name the interface after the prefix")]
    NoNetwork(IpAddr),
}

pub(crate) fn is_link_local(ip: IpAddr) -> bool {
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

    fn address(index: u32, ip: &str, prefix: u8) -> Address {
        Address { index, ip: ip.parse().unwrap(), prefix, flags: 0, valid_for: None, label: None, protocol: None }
    }

    fn spec(ip: &str, prefix: Option<u8>, interface: Option<&str>) -> AddressSpec {
        AddressSpec {
            ip: ip.parse().unwrap(),
            prefix,
            interface: interface.map(Into::into),
            label: None,
            broadcast: None,
        }
    }

    fn two_interfaces() -> NetworkSnapshot {
        NetworkSnapshot {
            links: [link(2, "eth0", None), link(3, "eth1", None)].map(|link| (link.index, link)).into(),
            addresses: vec![
                address(2, "10.0.0.1", 8),
                address(3, "10.1.2.1", 24),
                address(2, "fe80::1", 64),
                address(3, "fd00::1", 64),
                address(2, "10.1.2.50", 32),
            ],
        }
    }

    #[test]
    fn placement_uses_the_narrowest_network_that_contains_the_address() {
        let snapshot = two_interfaces();
        let placement = |spec: &AddressSpec| snapshot.placement(spec).map(|(link, prefix)| (link.name.clone(), prefix));
        assert_eq!(placement(&spec("10.1.2.50", None, None)), Ok(("eth1".into(), 24)));
        assert_eq!(placement(&spec("10.9.2.50", None, None)), Ok(("eth0".into(), 8)));
        assert_eq!(placement(&spec("10.1.2.50", Some(32), None)), Ok(("eth1".into(), 32)));
        assert_eq!(placement(&spec("fd00::50", None, None)), Ok(("eth1".into(), 64)));
        assert_eq!(placement(&spec("10.1.2.50", None, Some("eth0"))), Ok(("eth0".into(), 8)));
        assert_eq!(placement(&spec("192.0.2.1", Some(24), Some("eth0"))), Ok(("eth0".into(), 24)));
        assert!(
            placement(&spec("192.0.2.1", None, Some("eth0"))).unwrap_err().to_string().contains("write the prefix")
        );
        assert!(placement(&spec("192.0.2.1", Some(24), None)).unwrap_err().to_string().contains("name the interface"));
        assert!(
            placement(&spec("10.1.2.50", None, Some("eth9"))).unwrap_err().to_string().contains("no interface eth9")
        );
    }

    /// Harm: whenever an address is added or removed, each of hundreds of addresses is compared with hundreds of
    /// others.
    #[test]
    fn reduced_snapshot_gives_the_same_placement() {
        let mut many = two_interfaces();
        many.addresses.extend((2..250).map(|last| address(3, &format!("10.1.2.{last}"), 24)));
        many.addresses.extend((2..250).map(|last| address(2, &format!("fd01::{last}"), 64)));
        let reduced = many.reduce_to_networks();
        assert!(reduced.addresses.len() <= 8, "{:?}", reduced.addresses);
        for ip in ["10.1.2.1", "10.1.2.2", "10.1.2.3", "10.1.2.250", "10.0.0.1", "10.9.9.9", "fd01::2", "192.0.2.1"] {
            let spec = spec(ip, None, None);
            assert_eq!(reduced.placement(&spec), many.placement(&spec), "{ip}");
        }
    }

    #[test]
    fn gate_filters_every_interface_that_can_carry_an_address() {
        let mut snapshot = two_interfaces();
        snapshot.links.insert(4, link(4, "br0", Some("bridge")));
        snapshot.links.insert(5, Link { master: Some(4), ..link(5, "port", Some("veth")) });
        snapshot.links.insert(1, Link { flags: libc::IFF_LOOPBACK as u32, ..link(1, "lo", None) });
        assert_eq!(snapshot.gate_interfaces(), ["eth0", "eth1", "br0"]); // Loopback and bridge ports are not filtered (R-LEASE-13).
    }
}
