//! Tells the addresses that hearthd added from those that an operator or another program added.

use super::AddressAgent;
use crate::ScopedIp;
use crate::link::{Address, Link, Snapshot};
use crate::onlink::MADE_BY_US;
use hearth_types::AddressSpec;
use std::collections::BTreeSet;
use std::io;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

/// The longest lifetime of an address that may have been added by hearthd without a protocol number.
pub const LONGEST_UNMARKED: Duration = Duration::from_secs(600);

/// Returns true if the address looks like one that a hearthd added.
pub fn is_a_daemons(address: &Address) -> bool {
    match address.made_by {
        Some(number) => number == MADE_BY_US,
        None => address.valid.is_some_and(|left| left <= LONGEST_UNMARKED),
    }
}

impl AddressAgent {
    /// Treats the short-lived addresses that have no protocol number as those of the previous daemon. Linux before 5.18 and
    /// the first release of hearthd store no such number. Call this only if a daemon has run since the node booted.
    ///
    /// # Errors
    /// The addresses cannot be listed.
    pub fn inherit_unmarked(&self) -> io::Result<()> {
        let snapshot = Snapshot::read()?;
        let scoped = |address: &Address| Some(ScopedIp::on(address.ip, &snapshot.links.get(&address.index)?.name));
        self.added().extend(snapshot.addresses.iter().filter(|it| is_a_daemons(it)).filter_map(scoped));
        Ok(())
    }

    pub(super) fn added(&self) -> MutexGuard<'_, BTreeSet<ScopedIp>> {
        self.added.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns true if this daemon or a previous one added or adopted the address. Any other address is neither taken over nor removed,
    /// because the node could lose its network.
    pub(crate) fn is_ours(&self, address: &Address) -> bool {
        self.held.lock().range(ScopedIp::all(address.ip)).any(|(_, held)| held.index == address.index)
            || self.was_added_by_hearthd(address)
            || self.is_adopted(address)
    }

    pub(super) fn was_added_by_hearthd(&self, address: &Address) -> bool {
        is_a_daemons(address)
            && (address.made_by.is_some() || self.added().range(ScopedIp::all(address.ip)).next().is_some())
    }

    /// Returns a snapshot without the addresses that hearthd added. Searching it for hundreds of addresses takes little time.
    pub fn without_own(&self, snapshot: &Snapshot) -> Snapshot {
        let addresses = snapshot.addresses.iter().filter(|address| !self.is_ours(address)).cloned().collect();
        Snapshot { links: snapshot.links.clone(), addresses }
    }

    /// Returns where this node has the address of `spec` although hearthd did not add it.
    ///
    /// A permanent address on loopback does not count unless `spec` names that interface: an LVS real server has its virtual
    /// IP there, and keeps it while it is the director (R-LEASE-13).
    pub fn find_foreign<'a>(&self, spec: &AddressSpec, snapshot: &'a Snapshot) -> Option<(&'a Address, &'a Link)> {
        snapshot.holders(spec).find(|(address, link)| {
            let is_real_server =
                link.is_loopback() && address.valid.is_none() && spec.interface.as_ref() != Some(&link.name);
            !is_real_server && !self.is_ours(address)
        })
    }

    /// Returns those of `ips` that this node has although hearthd did not add them.
    ///
    /// # Errors
    /// The addresses cannot be listed.
    pub fn the_machines_own(&self, ips: &[ScopedIp]) -> io::Result<BTreeSet<ScopedIp>> {
        let snapshot = Snapshot::read()?;
        let awaiting = self.awaiting_gate();
        let is_own =
            |ip: &&ScopedIp| awaiting.contains(ip) || snapshot.holders(**ip).any(|(address, _)| !self.is_ours(address));
        Ok(ips.iter().filter(is_own).copied().collect())
    }

    /// Returns those of `ips` that this node has on loopback, as a real server does.
    ///
    /// # Errors
    /// The addresses cannot be listed.
    pub fn behind_directors(&self, ips: &BTreeSet<ScopedIp>) -> io::Result<BTreeSet<ScopedIp>> {
        let snapshot = Snapshot::read()?;
        let is_behind = |ip: &&ScopedIp| snapshot.holders(**ip).any(|(_, link)| link.is_loopback());
        Ok(ips.iter().filter(is_behind).copied().collect())
    }
}
