//! Takes over permanent addresses that an operator or another cluster manager added (R-TAKE-14).

use super::AddressAgent;
use crate::ScopedIp;
use crate::link::{Address, Snapshot, network_contains};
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
    /// Their destination, which may be a broadcast or multicast address.
    pub destination: IpAddr,
}

impl HeartbeatEndpoint {
    /// Returns true if heartbeats go to `address`, or if this path needs it as its source.
    fn uses(&self, address: &Address, snapshot: &Snapshot) -> bool {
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
pub(super) struct Adopted {
    /// The index of its interface.
    index: u32,
    /// True once the gate has been opened for the address, so that the gate may filter it.
    is_gated: bool,
}

impl AddressAgent {
    pub(super) fn adopted(&self) -> MutexGuard<'_, BTreeMap<ScopedIp, Adopted>> {
        self.adopted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_adopted(&self, address: &Address) -> bool {
        self.adopted().range(ScopedIp::all(address.ip)).any(|(_, adopted)| adopted.index == address.index)
    }

    /// Treats a foreign copy of the address as running from now on, without changing it. Does nothing if there is none.
    ///
    /// # Errors
    /// The reason why the address stays foreign.
    pub fn adopt(&self, spec: &AddressSpec, snapshot: &Snapshot, paths: &[HeartbeatEndpoint]) -> Result<()> {
        let Some((address, link)) = self.find_foreign(spec, snapshot) else { return Ok(()) };
        if paths.iter().any(|path| path.uses(address, snapshot)) {
            bail!("heartbeats use it");
        }
        if address.valid_for.is_some() {
            bail!("it has a lifetime, so another program may be renewing it");
        }
        let (home, _) = snapshot.placement(spec)?;
        if home.index != link.index {
            bail!("it is on {} instead of {}", link.name, home.name);
        }

        super::promote_secondaries(link, spec.ip)?;
        self.adopted().insert(spec.into(), Adopted { index: address.index, is_gated: false });
        Ok(())
    }

    /// Forgets the adopted addresses that are gone, so that a later copy is foreign again.
    pub fn forget_absent(&self, snapshot: &Snapshot) {
        self.adopted()
            .retain(|ip, adopted| snapshot.find_address(*ip).any(|(address, _)| address.index == adopted.index));
    }

    /// Returns the adopted addresses that the gate must not filter yet.
    pub fn awaiting_gate(&self) -> Vec<ScopedIp> {
        self.adopted().iter().filter(|(_, adopted)| !adopted.is_gated).map(|(ip, _)| *ip).collect()
    }

    /// Notes that the gate is open for these adopted addresses, so that it may begin to filter them.
    pub fn enter_gate(&self, ips: &[ScopedIp]) {
        self.adopted().iter_mut().filter(|(ip, _)| ips.contains(ip)).for_each(|(_, adopted)| adopted.is_gated = true);
    }
}
