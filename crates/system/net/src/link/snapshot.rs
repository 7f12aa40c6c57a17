//! All interfaces and addresses at one moment, and the choice of an interface for a virtual IP.

use super::{Address, LINK_HEADER_LEN, Link, is_link_local, network_address, network_contains, skip_statistics};
use crate::ScopedIp;
use crate::netlink::{Netlink, NetlinkMessage, u32_at};
use hearth_types::AddressSpec;
use nix::sys::socket::SockProtocol;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;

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
    pub(crate) fn apply_event(&mut self, event: &NetlinkMessage) -> Option<NetworkChange> {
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

    /// Returns true if `ip` is not an address of this node, but is in the network of one.
    pub fn is_neighbour(&self, ip: IpAddr) -> bool {
        self.find_address(ip).next().is_none() && self.addresses.iter().any(|local| network_contains(local, ip))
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

    /// Returns true if `ip` is the primary address of a network that has further addresses on the same interface.
    pub(crate) fn has_secondaries(&self, ip: IpAddr) -> bool {
        self.find_address(ip).filter(|(primary, _)| !primary.is_secondary()).any(|(primary, _)| {
            self.addresses.iter().any(|other| other.is_secondary() && other.shares_network(primary))
        })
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::link::tests::link;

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
