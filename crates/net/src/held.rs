//! What this daemon did to addresses, so that the watch can tell it from what others do.

use crate::ScopedIp;
use crate::link::Link;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::Deref;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The kernel may round an expiry down by its timer's fuzz.
const EARLY: Duration = Duration::from_millis(40);
/// Lifetimes are listed in whole seconds, and a list may be read a moment late.
const ROUNDING: Duration = Duration::from_secs(2);

/// An address that this daemon put onto an interface and has not taken away.
#[derive(Clone, Debug)]
pub(crate) struct HeldAddress {
    /// Number of the interface.
    pub index: u32,
    /// Length of its prefix.
    pub prefix: u8,
    /// Its IPv4 label.
    pub label: Option<String>,
    /// Its broadcast address.
    pub broadcast: Option<Ipv4Addr>,
    /// Not before this moment does the kernel remove it; none: never.
    pub valid_until: Option<Instant>,
    /// Somebody took it away, and that was reported.
    pub lost: bool,
    /// Somebody set another lifetime, and that was reported.
    pub changed: bool,
    /// The node's own IPv4 address and prefix length on the same interface, if its network overlaps this one without being
    /// equal. The address is then added without the kernel's route, which would make it the source for that network.
    pub overlapping: Option<(IpAddr, u8)>,
    /// True on a virtual MAC, where `overlapping` is an address of the parent. The kernel's route is omitted, because
    /// it would take the node's own traffic away from the parent.
    pub is_on_virtual_mac: bool,
    /// It takes precedence over one of the node's own addresses, and the next renewal will add it again.
    pub misplaced: bool,
    /// Clients reach it by a route that a routing daemon announces for as long as the address exists.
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
            lost: false,
            changed: false,
            overlapping: None,
            is_on_virtual_mac: false,
            misplaced: false,
            is_routed: !link.has_neighbours(),
        }
    }

    /// Returns true if the address must be set again, however long its lifetime still is.
    pub fn needs_repair(&self) -> bool {
        self.lost || self.changed || self.misplaced
    }

    /// Whether a removal now is the end of its lifetime.
    pub fn has_expired(&self, now: Instant) -> bool {
        self.valid_until.is_some_and(|end| now + EARLY >= end)
    }

    /// Whether more than `enough` is left of the lifetime that this daemon gave it.
    pub fn is_fresh(&self, now: Instant, enough: Duration) -> bool {
        let left = self.valid_until.map(|end| end.saturating_duration_since(now));
        !self.needs_repair() && left.is_some_and(|left| left > enough)
    }

    /// Whether a lifetime that the kernel lists is the one that was set.
    pub fn agrees(&self, listed: Option<Duration>, now: Instant) -> bool {
        match (self.valid_until, listed) {
            (None, None) => true,
            (Some(end), Some(listed)) => end.saturating_duration_since(now).abs_diff(listed) <= ROUNDING,
            _ => false,
        }
    }
}

/// Returns the entry for `ip` on the interface with that index.
pub(crate) fn entry_on(
    all: &mut BTreeMap<ScopedIp, HeldAddress>,
    ip: IpAddr,
    index: u32,
) -> Option<(ScopedIp, &mut HeldAddress)> {
    all.range_mut(ScopedIp::all(ip)).find(|(_, held)| held.index == index).map(|(key, held)| (*key, held))
}

/// The addresses that are ours now, shared between the agent that changes them and the watch.
#[derive(Clone, Debug, Default)]
pub struct Held {
    all: Arc<Mutex<BTreeMap<ScopedIp, HeldAddress>>>,
    changes: Arc<AtomicU64>,
    /// The netlink socket that renews their lifetimes and does nothing else.
    pub(crate) renewals: Option<u32>,
    /// The one that sets and removes them.
    pub(crate) setter: Option<u32>,
}

impl Held {
    pub(crate) fn changed_by(setter: u32, renewals: u32) -> Held {
        Held { renewals: Some(renewals), setter: Some(setter), ..Held::default() }
    }

    /// All of them, to be read.
    pub(crate) fn lock(&self) -> impl Deref<Target = BTreeMap<ScopedIp, HeldAddress>> {
        self.guard()
    }

    /// All of them, to be changed.
    pub(crate) fn change(&self) -> MutexGuard<'_, BTreeMap<ScopedIp, HeldAddress>> {
        let all = self.guard();
        self.changes.fetch_add(1, Ordering::Relaxed);
        all
    }

    /// How often anybody could have changed them.
    pub(crate) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Relaxed)
    }

    /// All of them, for a renewal: that is no change which another renewal must know.
    pub(crate) fn guard(&self) -> MutexGuard<'_, BTreeMap<ScopedIp, HeldAddress>> {
        // The map is whole between any two statements, so a panic elsewhere spoils nothing.
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Addresses that this daemon holds, whether or not somebody removed them meanwhile.
    pub fn addresses(&self) -> Vec<IpAddr> {
        self.lock().keys().map(|it| it.ip).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_and_foreign_lifetimes_are_told_apart() {
        // R-LEASE-11, R-TAKE-7
        let now = Instant::now();
        let of = |valid_until| HeldAddress {
            valid_until,
            ..HeldAddress::new(&crate::link::tests::link(2, "eth0", None), 24)
        };
        let held = of(Some(now + Duration::from_secs(3)));
        assert!(!held.has_expired(now));
        assert!(held.has_expired(now + Duration::from_secs(3)));
        assert!(held.agrees(Some(Duration::from_secs(2)), now));
        assert!(!held.agrees(Some(Duration::from_secs(86_400)), now));
        assert!(!held.agrees(None, now));
        let for_ever = of(None);
        assert!(!for_ever.has_expired(now + Duration::from_secs(1_000_000)));
        assert!(for_ever.agrees(None, now) && !for_ever.agrees(Some(Duration::from_secs(60)), now));
    }
}
