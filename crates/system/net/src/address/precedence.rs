//! Keeps the kernel from choosing an IPv4 virtual IP as the source of the node's own traffic.
//!
//! The kernel sends from the first address of a network, and for broadcasts from the first address of the interface. A
//! virtual IP must therefore be listed after the node's own addresses, and must not bring a route that hides theirs.

use super::{AddressAgent, add_or_replace_address, make_address_request};
use crate::held::{HeldAddress, held_entry_on_interface};
use crate::link::{Address, Link, NetworkSnapshot, network_contains};
use std::io;
use std::net::IpAddr;
use std::time::Duration;

impl AddressAgent {
    /// Finds virtual IPs that take precedence over the node's own addresses, for example after a network manager has removed
    /// and added those. The next renewal of their lifetime adds them again in the right order.
    pub fn review_precedence(&self, snapshot: &NetworkSnapshot) {
        let ipv4 = || snapshot.addresses.iter().enumerate().filter(|(_, address)| address.ip.is_ipv4());
        let (ours, local): (Vec<_>, Vec<_>) = ipv4().partition(|(_, address)| self.is_managed_address(address));

        let precedes_local = |(position, address): &&(usize, &Address)| {
            let is_hidden = |other: &Address| !other.is_secondary() || address.shares_network(other);
            let is_later =
                |(other_position, other): &(usize, &Address)| other_position > position && other.index == address.index;
            !address.is_secondary() && local.iter().any(|other| is_later(other) && is_hidden(other.1))
        };
        let primaries: Vec<&Address> = ours.iter().filter(precedes_local).map(|(_, address)| *address).collect();

        for (_, address) in &ours {
            let parent = snapshot.links.get(&address.index).and_then(|link| self.virtual_mac_parent(link, snapshot));
            let overlapping = overlapping_network(local.iter().map(|(_, local)| *local), address, parent);
            let has_route = address.flags & libc::IFA_F_NOPREFIXROUTE == 0;
            let needs_route = overlapping.is_none() && parent.is_none();
            // Secondary addresses of the same network must be added again too. Otherwise the kernel would promote one
            // of them when its primary address is deleted.
            if primaries.iter().any(|primary| primary.shares_network(address)) || has_route != needs_route {
                let mut entries = self.held.lock_for_change();
                let entry = held_entry_on_interface(&mut entries, address.ip, address.index);
                if let Some((_, held)) = entry.filter(|(_, held)| held.prefix == address.prefix) {
                    (held.is_misplaced, held.overlapping_local_network, held.is_on_virtual_mac) =
                        (true, overlapping, parent.is_some());
                }
            }
        }
    }

    /// Returns the local network that overlaps the network of an address that is about to be added. `parent` is the
    /// parent interface if the address will be on a virtual MAC.
    pub(super) fn overlapping_network(
        &self,
        snapshot: &NetworkSnapshot,
        address: &Address,
        parent: Option<&Link>,
    ) -> Option<(IpAddr, u8)> {
        let index = parent.map_or(address.index, |parent| parent.index);
        let is_relevant = address.ip.is_ipv4() || parent.is_some();
        let local = snapshot
            .addresses
            .iter()
            .filter(|local| is_relevant && local.index == index && !self.is_managed_address(local));
        overlapping_network(local, address, parent)
    }

    /// Deletes an address and adds it again, which lists it last.
    ///
    /// Meanwhile the interface has the address with another prefix, so that no packet is lost and the kernel keeps the
    /// routes that name the address as their source.
    pub(super) fn re_add_as_last_address(&self, ip: IpAddr, held: &HeldAddress, lifetime: Duration) -> io::Result<()> {
        let prefix = if held.prefix == 32 { 31 } else { 32 };
        // An overlapping network is set only to keep the kernel from adding a route for the placeholder.
        let placeholder =
            HeldAddress { prefix, broadcast: None, overlapping_local_network: Some((ip, 0)), ..held.clone() };

        let delete =
            |prefix| match make_address_request(&self.netlink, libc::RTM_DELADDR, 0, ip, prefix, held.index, |_| {}) {
                Err(error) if error.raw_os_error() == Some(libc::EADDRNOTAVAIL) => Ok(()),
                other => other,
            };

        add_or_replace_address(&self.netlink, ip, &placeholder, Some(lifetime))?;
        let added = delete(held.prefix).and_then(|()| add_or_replace_address(&self.netlink, ip, held, Some(lifetime)));
        added.and(delete(prefix))
    }
}

/// Returns the address and prefix length of a local network that overlaps the network of `address`. The network is on `parent`
/// if that is given. Otherwise it is on the interface of `address`, and an equal network does not count.
fn overlapping_network<'a>(
    local: impl Iterator<Item = &'a Address> + Clone,
    address: &Address,
    parent: Option<&Link>,
) -> Option<(IpAddr, u8)> {
    if (address.ip.is_ipv4() && address.prefix == 32) || local.clone().any(|local| local.shares_network(address)) {
        return None;
    }
    let index = parent.map_or(address.index, |parent| parent.index);
    let overlaps = |local: &&Address| {
        local.index == index && (network_contains(local, address.ip) || network_contains(address, local.ip))
    };
    local.filter(overlaps).min_by_key(|local| local.prefix).map(|local| (local.ip, local.prefix))
}
