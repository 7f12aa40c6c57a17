//! Distinguishes the addresses that hearthd added from those that an operator or another program added.

use super::AddressAgent;
use crate::ScopedIp;
use crate::link::{Address, Link, NetworkSnapshot};
use crate::marker::looks_like_virtual_ip;
use hearth_types::AddressSpec;
use std::collections::BTreeSet;
use std::io;
use std::sync::{MutexGuard, PoisonError};

impl AddressAgent {
    /// Treats the short-lived addresses that have no protocol number as those of the previous daemon. Linux before 5.18
    /// stores no such number. Call this only if a daemon has run since the node booted.
    ///
    /// # Errors
    /// The addresses cannot be listed.
    pub fn inherit_unmarked_addresses(&self) -> io::Result<()> {
        let snapshot = self.cache.reload()?;
        let scoped = |address: &Address| Some(ScopedIp::on(address.ip, &snapshot.links.get(&address.index)?.name));
        self.added()
            .extend(snapshot.addresses.iter().filter(|address| looks_like_virtual_ip(address)).filter_map(scoped));
        Ok(())
    }

    pub(super) fn added(&self) -> MutexGuard<'_, BTreeSet<ScopedIp>> {
        self.added.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns true if this daemon or a previous one added or adopted the address. Any other address is neither taken over nor removed,
    /// because the node could lose its network.
    pub(crate) fn is_managed_address(&self, address: &Address) -> bool {
        self.was_added_by_hearthd(address)
            || self
                .held
                .lock()
                .range(ScopedIp::range_on_all_interfaces(address.ip))
                .any(|(_, held)| held.index == address.index)
            || self.is_adopted(address)
    }

    pub(super) fn was_added_by_hearthd(&self, address: &Address) -> bool {
        looks_like_virtual_ip(address)
            && (address.protocol.is_some()
                || self.added().range(ScopedIp::range_on_all_interfaces(address.ip)).next().is_some())
    }

    /// Returns a snapshot without the addresses that hearthd added. Searching it for hundreds of addresses takes little time.
    pub fn without_virtual_ips(&self, snapshot: &NetworkSnapshot) -> NetworkSnapshot {
        let addresses =
            snapshot.addresses.iter().filter(|address| !self.is_managed_address(address)).cloned().collect();
        NetworkSnapshot { links: snapshot.links.clone(), addresses }
    }

    /// Returns the address of `spec` and its interface if this node has the address but hearthd did not add it.
    ///
    /// A permanent address on loopback does not count unless `spec` names that interface: an LVS real server has its virtual
    /// IP there, and keeps it while it is the director (R-LEASE-13).
    pub fn find_unmanaged_address<'a>(
        &self,
        spec: &AddressSpec,
        snapshot: &'a NetworkSnapshot,
    ) -> Option<(&'a Address, &'a Link)> {
        snapshot.find_address(spec).find(|(address, link)| {
            let is_real_server =
                link.is_loopback() && address.valid_for.is_none() && spec.interface.as_ref() != Some(&link.name);
            !is_real_server && !self.is_managed_address(address)
        })
    }

    /// Returns those of `ips` that this node has although hearthd did not add them, or that were adopted and are not
    /// gated yet.
    ///
    /// # Errors
    /// The addresses cannot be listed.
    pub fn unmanaged_addresses(&self, ips: &[ScopedIp]) -> io::Result<BTreeSet<ScopedIp>> {
        let snapshot = self.cache.snapshot()?;
        let awaiting = self.addresses_awaiting_gate();
        let is_foreign = |ip: &&ScopedIp| {
            awaiting.contains(ip) || snapshot.find_address(**ip).any(|(address, _)| !self.is_managed_address(address))
        };
        Ok(ips.iter().filter(is_foreign).copied().collect())
    }

    /// Returns those of `ips` that this node has on loopback, as a real server does.
    ///
    /// # Errors
    /// The addresses cannot be listed.
    pub fn loopback_addresses(&self, ips: &BTreeSet<ScopedIp>) -> io::Result<BTreeSet<ScopedIp>> {
        let snapshot = self.cache.snapshot()?;
        let is_on_loopback = |ip: &&ScopedIp| snapshot.find_address(**ip).any(|(_, link)| link.is_loopback());
        Ok(ips.iter().filter(is_on_loopback).copied().collect())
    }
}
