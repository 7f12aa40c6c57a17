//! Takes over permanent addresses that an operator or another cluster manager added (R-TAKE-14).

use super::AddressAgent;
use crate::ScopedIp;
use crate::link::{Address, NetworkSnapshot, network_contains};
use anyhow::{Result, bail};
use hearth_types::AddressSpec;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{MutexGuard, PoisonError};

/// A heartbeat path over IP.
#[derive(Clone, Debug)]
pub struct HeartbeatEndpoint {
    /// The interface that sends the heartbeats.
    pub interface: String,
    /// The destination of the heartbeats, which may be a broadcast or multicast address.
    pub destination: IpAddr,
}

impl HeartbeatEndpoint {
    /// Returns true if heartbeats go to `address`, or if this path needs it as its source.
    fn uses_address(&self, address: &Address, snapshot: &NetworkSnapshot) -> bool {
        let is_on_path = snapshot.link(&self.interface).is_some_and(|link| link.index == address.index)
            && address.ip.is_ipv4() == self.destination.is_ipv4();

        let is_sibling = |other: &&Address| other.index == address.index && other.ip.is_ipv4() == address.ip.is_ipv4();
        let mut siblings = snapshot.addresses.iter().filter(is_sibling);
        let is_link_local = |ip: IpAddr| matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
        let is_source = if address.ip.is_ipv4() {
            let is_primary = address.flags & libc::IFA_F_SECONDARY == 0;
            siblings.next().is_some_and(|first| first.ip == address.ip)
                || (is_primary && network_contains(address, self.destination))
        } else {
            is_link_local(address.ip) || siblings.all(|other| other.ip == address.ip || is_link_local(other.ip))
        };
        self.destination == address.ip || (is_on_path && is_source)
    }
}

/// An adopted address.
#[derive(Clone, Copy, Debug)]
pub(super) struct AdoptedAddress {
    /// The index of the interface that has the address.
    index: u32,
    /// True once the gate has been opened for the address, so that the gate may filter it.
    is_gated: bool,
}

impl AddressAgent {
    pub(super) fn adopted(&self) -> MutexGuard<'_, BTreeMap<ScopedIp, AdoptedAddress>> {
        self.adopted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_adopted(&self, address: &Address) -> bool {
        self.adopted()
            .range(ScopedIp::range_on_all_interfaces(address.ip))
            .any(|(_, adopted)| adopted.index == address.index)
    }

    /// Adopts the address if an operator or another program has configured it. The address then counts as running, but
    /// is not changed. Does nothing if there is no such address.
    ///
    /// # Errors
    /// Returns the reason why the address cannot be adopted.
    pub fn adopt(&self, spec: &AddressSpec, snapshot: &NetworkSnapshot, paths: &[HeartbeatEndpoint]) -> Result<()> {
        let Some((address, link)) = self.find_unmanaged_address(spec, snapshot) else { return Ok(()) };
        if paths.iter().any(|path| path.uses_address(address, snapshot)) {
            bail!("heartbeats use it");
        }
        if address.valid_for.is_some() {
            bail!("it has a lifetime, so another program may be renewing it");
        }
        let (home, _) = snapshot.placement(spec)?;
        if home.index != link.index {
            bail!("it is on {} instead of {}", link.name, home.name);
        }

        self.protect_secondaries(link, address)?;
        self.adopted().insert(spec.into(), AdoptedAddress { index: address.index, is_gated: false });
        Ok(())
    }

    /// Forgets the adopted addresses that no longer exist. If another program adds one of them again, it does not count
    /// as adopted.
    pub fn forget_absent_adoptions(&self, snapshot: &NetworkSnapshot) {
        self.adopted()
            .retain(|ip, adopted| snapshot.find_address(*ip).any(|(address, _)| address.index == adopted.index));
    }

    /// Returns the adopted addresses that the gate must not filter yet.
    pub fn addresses_awaiting_gate(&self) -> Vec<ScopedIp> {
        self.adopted().iter().filter(|(_, adopted)| !adopted.is_gated).map(|(ip, _)| *ip).collect()
    }

    /// Notes that the gate is open for these adopted addresses, so that it may begin to filter them.
    pub fn mark_as_gated(&self, ips: &[ScopedIp]) {
        self.adopted().iter_mut().filter(|(ip, _)| ips.contains(ip)).for_each(|(_, adopted)| adopted.is_gated = true);
    }
}
