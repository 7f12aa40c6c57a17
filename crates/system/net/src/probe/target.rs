//! The addresses that are probed, and the local addresses from which the probes are sent.

use crate::link::{Address, Link, NetworkSnapshot, PlacementError, network_contains};
use crate::marker::looks_like_virtual_ip;
use hearth_types::AddressSpec;
use std::net::IpAddr;

/// An address to probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeTarget<K> {
    /// The resource or peer that the target belongs to. It is returned with every event.
    pub key: K,
    /// The IP address to probe.
    pub ip: IpAddr,
    /// The interface on which ARP or ND probes are sent; `None` sends none.
    pub interface: Option<String>,
    /// The prefix length of the network, from which unused addresses are drawn as decoys.
    pub prefix: u8,
    /// True if the address is also probed by ICMP echo.
    pub icmp: bool,
    /// True if the probes carry a local source address. Otherwise they carry none, and a host that is adding the
    /// address at that moment considers it a duplicate.
    ///
    /// A reply to a probe with a source address is only checked for coming from an ARP proxy. It is not checked for
    /// coming from a network that answers from a stored address table.
    pub uses_local_source: bool,
    /// The virtual MAC of the address, which gets a copy of each probe. The kernel delivers broadcasts to a macvlan through a
    /// work queue, so a busy owner would respond to them too late.
    pub virtual_mac: Option<[u8; 6]>,
}

impl<K> ProbeTarget<K> {
    /// Creates a target for a virtual IP, on the interface where it would be served.
    pub fn for_virtual_ip(
        key: K,
        spec: &AddressSpec,
        snapshot: &NetworkSnapshot,
    ) -> Result<ProbeTarget<K>, PlacementError> {
        let (link, prefix) = snapshot.placement(spec)?;
        Ok(ProbeTarget {
            key,
            ip: spec.ip,
            interface: Some(link.name.clone()),
            prefix,
            icmp: false,
            uses_local_source: false,
            virtual_mac: None,
        })
    }

    /// Creates a target for an address of a peer. It is probed by ICMP, and also by ARP or ND if it is in a local
    /// network.
    pub fn for_peer(key: K, ip: IpAddr, snapshot: &NetworkSnapshot) -> ProbeTarget<K> {
        let spec = AddressSpec { ip, prefix: None, interface: None, label: None, broadcast: None };
        let home = snapshot.placement(&spec).ok().filter(|(link, _)| link.mac().is_some());
        ProbeTarget {
            key,
            ip,
            interface: home.map(|(link, _)| link.name.clone()),
            prefix: home.map_or(0, |(_, prefix)| prefix),
            icmp: true,
            uses_local_source: false,
            virtual_mac: None,
        }
    }

    /// Creates a target for another host on a local network, which may be probed indefinitely. Returns `None` if `ip`
    /// is not on a local network, or belongs to this node.
    pub fn for_neighbour(key: K, ip: IpAddr, snapshot: &NetworkSnapshot) -> Option<ProbeTarget<K>> {
        let target = ProbeTarget { icmp: false, uses_local_source: true, ..ProbeTarget::for_peer(key, ip, snapshot) };
        let link = snapshot.link(target.interface.as_ref()?)?;
        (snapshot.find_address(ip).next().is_none() && neighbour_source(snapshot, link, ip).is_some()).then_some(target)
    }
}

/// Returns the source address for probing the neighbour `ip`. Addresses that are known to move between nodes are never
/// chosen.
pub(crate) fn neighbour_source(snapshot: &NetworkSnapshot, link: &Link, ip: IpAddr) -> Option<IpAddr> {
    let is_suitable = |local: IpAddr| match local {
        IpAddr::V4(_) => true,
        IpAddr::V6(local) => local.is_unicast_link_local(),
    };
    let mut local =
        snapshot.addresses.iter().filter(|local| local.index == link.index && !looks_like_virtual_ip(local));
    local
        .find(|local| {
            local.ip.is_ipv4() == ip.is_ipv4() && is_suitable(local.ip) && (ip.is_ipv6() || network_contains(local, ip))
        })
        .map(|local| local.ip)
}

/// Returns the permanent address of `link` that a host with the address `ip` is most likely to reach.
pub(super) fn probe_source_address(snapshot: &NetworkSnapshot, link: &Link, ip: IpAddr) -> Option<IpAddr> {
    let is_link_local = |ip: IpAddr| matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    let is_usable =
        |local: &&Address| local.index == link.index && local.ip.is_ipv4() == ip.is_ipv4() && local.ip != ip;
    let usable = snapshot.addresses.iter().filter(is_usable).filter(|local| !looks_like_virtual_ip(local));
    usable.min_by_key(|local| (!network_contains(local, ip), is_link_local(local.ip))).map(|local| local.ip)
}
