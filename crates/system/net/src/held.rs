//! Tracks the addresses that this daemon has added, so that the network watcher can distinguish its changes from those
//! of other programs.

use crate::ScopedIp;
use crate::link::Link;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::Deref;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The margin by which the kernel may expire an address early, because of its timer's fuzz.
const EXPIRY_TOLERANCE: Duration = Duration::from_millis(40);
/// The tolerance for comparing lifetimes. The kernel lists them in whole seconds, and a list may be read slightly late.
const LIFETIME_TOLERANCE: Duration = Duration::from_secs(2);

/// An address that this daemon has added to an interface and has not removed.
#[derive(Clone, Debug)]
pub(crate) struct HeldAddress {
    /// The index of the interface.
    pub index: u32,
    /// The prefix length.
    pub prefix: u8,
    /// The IPv4 label.
    pub label: Option<String>,
    /// The broadcast address.
    pub broadcast: Option<Ipv4Addr>,
    /// The earliest time at which the kernel removes the address; `None` if it is permanent.
    pub valid_until: Option<Instant>,
    /// True if another program has removed the address, and that has been reported.
    pub is_lost: bool,
    /// True if another program has changed the lifetime, and that has been reported.
    pub is_lifetime_changed: bool,
    /// The node's own IPv4 address and prefix length on the same interface, if its network overlaps this one without being
    /// equal. The address is then added without the kernel's route, which would make it the source for that network.
    pub overlapping_local_network: Option<(IpAddr, u8)>,
    /// True if the address is on a virtual MAC interface; the overlapping network then belongs to the parent interface.
    /// The kernel's route is omitted, because it would divert the node's own traffic from the parent.
    pub is_on_virtual_mac: bool,
    /// True if the address takes precedence over one of the node's own addresses. The next renewal will add it again.
    pub is_misplaced: bool,
    /// True if clients reach the address by a route that a routing daemon announces for as long as the address exists.
    pub is_routed: bool,
}

impl HeldAddress {
    /// Creates the entry for a permanent address on `link`.
    pub fn new(link: &Link, prefix: u8) -> HeldAddress {
        HeldAddress {
            index: link.index,
            prefix,
            label: None,
            broadcast: None,
            valid_until: None,
            is_lost: false,
            is_lifetime_changed: false,
            overlapping_local_network: None,
            is_on_virtual_mac: false,
            is_misplaced: false,
            is_routed: !link.has_neighbours(),
        }
    }

    /// Returns true if the address must be set again, however long its lifetime still is.
    pub fn needs_repair(&self) -> bool {
        self.is_lost || self.is_lifetime_changed || self.is_misplaced
    }

    /// Returns true if a removal at `now` can be explained by the end of the address's lifetime.
    pub fn has_expired(&self, now: Instant) -> bool {
        self.valid_until.is_some_and(|end| now + EXPIRY_TOLERANCE >= end)
    }

    /// Returns true if the address needs no repair, and more than `min_remaining` is left of the lifetime that this
    /// daemon set.
    pub fn is_fresh(&self, now: Instant, min_remaining: Duration) -> bool {
        let remaining = self.valid_until.map(|end| end.saturating_duration_since(now));
        !self.needs_repair() && remaining.is_some_and(|remaining| remaining > min_remaining)
    }

    /// Returns true if the lifetime that the kernel lists is the one that this daemon set.
    pub fn matches_lifetime(&self, listed: Option<Duration>, now: Instant) -> bool {
        match (self.valid_until, listed) {
            (None, None) => true,
            (Some(end), Some(listed)) => end.saturating_duration_since(now).abs_diff(listed) <= LIFETIME_TOLERANCE,
            _ => false,
        }
    }
}

/// Returns the entry for `ip` on the interface with that index.
pub(crate) fn held_entry_on_interface(
    entries: &mut BTreeMap<ScopedIp, HeldAddress>,
    ip: IpAddr,
    index: u32,
) -> Option<(ScopedIp, &mut HeldAddress)> {
    entries
        .range_mut(ScopedIp::range_on_all_interfaces(ip))
        .find(|(_, held)| held.index == index)
        .map(|(key, held)| (*key, held))
}

/// The addresses that this daemon holds, shared between the address agent and the network watcher.
#[derive(Clone, Debug, Default)]
pub struct HeldAddresses {
    entries: Arc<Mutex<BTreeMap<ScopedIp, HeldAddress>>>,
    change_count: Arc<AtomicU64>,
}

impl HeldAddresses {
    /// Locks the entries for reading.
    pub(crate) fn lock(&self) -> impl Deref<Target = BTreeMap<ScopedIp, HeldAddress>> {
        self.lock_for_renewal()
    }

    /// Locks the entries for writing, and counts a change.
    pub(crate) fn lock_for_change(&self) -> MutexGuard<'_, BTreeMap<ScopedIp, HeldAddress>> {
        let entries = self.lock_for_renewal();
        self.change_count.fetch_add(1, Ordering::Relaxed);
        entries
    }

    /// Returns how often the entries have been locked for a change.
    pub(crate) fn change_count(&self) -> u64 {
        self.change_count.load(Ordering::Relaxed)
    }

    /// Locks the entries without incrementing the change count. A lifetime renewal does not invalidate the renewal
    /// queue, so it need not be counted.
    pub(crate) fn lock_for_renewal(&self) -> MutexGuard<'_, BTreeMap<ScopedIp, HeldAddress>> {
        // The map is consistent between any two statements, so a poisoned lock is harmless.
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the addresses that this daemon holds, including those that another program has removed.
    pub fn addresses(&self) -> Vec<IpAddr> {
        self.lock().keys().map(|key| key.ip).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_is_distinguished_from_a_lifetime_set_by_another_program() {
        // An expired lifetime must not be mistaken for a change by another program (R-LEASE-11, R-TAKE-7).
        let now = Instant::now();
        let entry_until = |valid_until| HeldAddress {
            valid_until,
            ..HeldAddress::new(&crate::link::tests::link(2, "eth0", None), 24)
        };
        let held = entry_until(Some(now + Duration::from_secs(3)));
        assert!(!held.has_expired(now));
        assert!(held.has_expired(now + Duration::from_secs(3)));
        assert!(held.matches_lifetime(Some(Duration::from_secs(2)), now));
        assert!(!held.matches_lifetime(Some(Duration::from_secs(86_400)), now));
        assert!(!held.matches_lifetime(None, now));
        let permanent = entry_until(None);
        assert!(!permanent.has_expired(now + Duration::from_secs(1_000_000)));
        assert!(
            permanent.matches_lifetime(None, now) && !permanent.matches_lifetime(Some(Duration::from_secs(60)), now)
        );
    }
}
