//! Renews the kernel lifetimes of the local virtual IPs for as long as they may answer (R-LEASE-11).

use super::{AddressAgent, READ_FAILED, add_or_replace_address, check_deadline, round_up_to_seconds};
use crate::ScopedIp;
use crate::held::HeldAddress;
use crate::link::NetworkSnapshot;
use anyhow::{Context, Result, bail};
use hearth_types::{AddressSpec, Timestamp};
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

/// The maximum number of lifetimes that one call renews early, before they become urgent. Each renewal takes about 10
/// µs, and delays a heartbeat by that time.
const MAX_EARLY_RENEWALS: usize = 16;

/// The held addresses, ordered by the end of their lifetime. Those without a valid lifetime from this daemon come
/// first.
#[derive(Debug)]
pub(super) struct RenewalQueue {
    expiries: VecDeque<(Option<Instant>, ScopedIp)>,
    /// The change count of the held addresses when the queue was built.
    change_count: u64,
    /// The remaining lifetime below which a renewal cannot wait for a later call.
    urgency_margin: Duration,
}

impl AddressAgent {
    /// Renews the lifetime of a local address, unless more than `min_remaining` is left.
    ///
    /// An expired address is never restored (R-LEASE-11). An address that a previous daemon added is taken over.
    pub fn renew(
        &self,
        spec: &AddressSpec,
        lifetime: Duration,
        min_remaining: Duration,
        not_after: Timestamp,
    ) -> Result<()> {
        let is_held = self.held.lock().contains_key(&spec.into());
        if !is_held {
            self.hold_existing_address(spec, &*self.cache.reload().context(READ_FAILED)?)?;
        }
        // Count a change, because the renewal invalidates the order of the queue.
        drop(self.held.lock_for_change());
        self.renew_held_address(spec.into(), lifetime, min_remaining, not_after).map(drop)
    }

    /// Renews many addresses like [`AddressAgent::renew`], and skips those that are absent because they are starting or
    /// stopping. Returns an error message for each failure.
    pub fn renew_all(
        &self,
        specs: &[&AddressSpec],
        lifetime: Duration,
        min_remaining: Duration,
        not_after: Timestamp,
    ) -> Vec<String> {
        let change_count = self.held.change_count();
        let mut absent = self.absent.lock().unwrap_or_else(PoisonError::into_inner);
        let held = self.held.lock();
        let is_new = |spec: &&&AddressSpec| !held.contains_key(&(**spec).into()) && !absent.contains(&(**spec).into());
        let unknown: Vec<_> = specs.iter().filter(is_new).copied().collect();
        drop(held);

        // Search for each address only once, because those of a previous daemon are present from the start.
        if !unknown.is_empty()
            && let Ok(snapshot) = self.read_lifetimes(&unknown)
        {
            let is_absent = |spec: &&AddressSpec| {
                let is_held = self.held.lock().contains_key(&(*spec).into());
                !is_held && self.hold_existing_address(spec, &snapshot).is_err()
            };
            absent.extend(unknown.into_iter().filter(is_absent).map(ScopedIp::from));
        }

        let held = self.held.lock();
        let expiry = |entry: &HeldAddress| entry.valid_until.filter(|_| !entry.needs_repair());
        let mut expiries: Vec<_> = specs
            .iter()
            .map(|spec| ScopedIp::from(*spec))
            .filter_map(|ip| Some((expiry(held.get(&ip)?), ip)))
            .collect();
        drop(held);
        expiries.sort_unstable();

        let mut queue = self.renewal_queue.lock().unwrap_or_else(PoisonError::into_inner);
        self.renew_due_addresses(
            queue.insert(RenewalQueue { expiries: expiries.into(), change_count, urgency_margin: Duration::ZERO }),
            lifetime,
            min_remaining,
            not_after,
        )
    }

    /// Repeats the latest [`AddressAgent::renew_all`], but examines only the addresses that are due. Returns `None` if
    /// the held addresses have changed since that call, in which case a full renewal is needed.
    pub fn repeat_last_renewal(
        &self,
        lifetime: Duration,
        min_remaining: Duration,
        not_after: Timestamp,
    ) -> Option<Vec<String>> {
        let mut queue = self.renewal_queue.lock().unwrap_or_else(PoisonError::into_inner);
        let queue = queue.as_mut().filter(|queue| queue.change_count == self.held.change_count())?;
        Some(self.renew_due_addresses(queue, lifetime, min_remaining, not_after))
    }

    /// Returns true if a renewal would touch only a few addresses now, however many are held.
    pub fn is_renewal_cheap(&self) -> bool {
        let has_time = |queue: &RenewalQueue| {
            let remaining = |expiry: Instant| expiry.saturating_duration_since(Instant::now());
            let first = queue.expiries.front().map(|(expiry, _)| expiry.map_or(Duration::ZERO, remaining));
            queue.change_count == self.held.change_count()
                && first.is_none_or(|remaining| remaining > queue.urgency_margin)
        };
        let are_few = self.held.lock().len() <= MAX_EARLY_RENEWALS;
        are_few || self.renewal_queue.lock().unwrap_or_else(PoisonError::into_inner).as_ref().is_some_and(has_time)
    }

    /// Renews all urgent addresses, and a limited number of those that are due but could wait. Returns the errors.
    fn renew_due_addresses(
        &self,
        queue: &mut RenewalQueue,
        lifetime: Duration,
        min_remaining: Duration,
        not_after: Timestamp,
    ) -> Vec<String> {
        queue.urgency_margin = min_remaining / 4;
        let now = Instant::now();
        let is_distant = |expiry: Instant| expiry.saturating_duration_since(now) > min_remaining;
        if queue.expiries.front().is_none_or(|(expiry, _)| expiry.is_some_and(is_distant)) {
            return Vec::new();
        }

        let count_within = |duration: Duration| {
            queue.expiries.partition_point(|(expiry, _)| {
                expiry.is_none_or(|expiry| expiry.saturating_duration_since(now) <= duration)
            })
        };
        let due = count_within(min_remaining).min(count_within(queue.urgency_margin) + MAX_EARLY_RENEWALS);

        let mut errors = Vec::new();
        for (old_expiry, ip) in queue.expiries.drain(..due).collect::<Vec<_>>() {
            let renewed = self.renew_held_address(ip, lifetime, min_remaining, not_after);
            // A failed renewal keeps its old expiry, so the next call retries it.
            let expiry = renewed.map_err(|error| errors.push(format!("{error:#}"))).unwrap_or(old_expiry);
            queue.expiries.insert(queue.expiries.partition_point(|(other, _)| *other <= expiry), (expiry, ip));
        }
        errors
    }

    /// Returns a snapshot with exact lifetimes if one of `specs` is present but not held. Usually they are all starting.
    fn read_lifetimes(&self, specs: &[&AddressSpec]) -> io::Result<Arc<NetworkSnapshot>> {
        let snapshot = self.cache.snapshot()?;
        let is_inherited = |spec: &&AddressSpec| {
            snapshot.find_address(*spec).next().is_some() && !self.held.lock().contains_key(&(*spec).into())
        };
        if specs.iter().any(is_inherited) { self.cache.reload() } else { Ok(snapshot) }
    }

    /// Starts holding an address that a previous daemon added, or that was adopted.
    fn hold_existing_address(&self, spec: &AddressSpec, snapshot: &NetworkSnapshot) -> Result<()> {
        let mut occurrences = snapshot.find_address(spec);
        let Some((address, link)) =
            occurrences.find(|(address, _)| self.was_added_by_hearthd(address) || self.is_adopted(address))
        else {
            bail!("{} is not on any interface here, so its lifetime cannot be renewed", spec.ip);
        };

        let has_route = address.flags & libc::IFA_F_NOPREFIXROUTE == 0;
        let held = HeldAddress {
            // An adopted address on a virtual MAC may have the kernel's route.
            is_misplaced: has_route && self.virtual_mac_parent(link, snapshot).is_some(),
            valid_until: address.valid_for.map(|remaining| Instant::now() + remaining),
            ..self.new_held_address(spec, link, address.prefix, snapshot)?
        };
        self.add_prefix_route(spec.ip, &held)?;
        self.held.lock_for_change().insert(spec.into(), held);
        Ok(())
    }

    /// Renews a held address if necessary, and returns the end of its lifetime. Returns `None` if the address is not
    /// held.
    fn renew_held_address(
        &self,
        ip: ScopedIp,
        lifetime: Duration,
        min_remaining: Duration,
        not_after: Timestamp,
    ) -> Result<Option<Instant>> {
        let mut entries = self.held.lock_for_renewal();
        let Some(held) = entries.get_mut(&ip) else { return Ok(None) };
        let now = Instant::now();
        if held.is_fresh(now, min_remaining) {
            return Ok(held.valid_until);
        }
        if held.has_expired(now) {
            bail!("the lifetime of {ip} has expired and can no longer be renewed");
        }

        check_deadline(ip.ip, Some(not_after))?;
        // The cache must learn of a renewal that restores the address, or that gives it its first lifetime.
        let is_routine = held.valid_until.is_some() && !held.needs_repair();
        let socket = if is_routine { &self.renewal_socket } else { &self.netlink };
        let needs_re_add = std::mem::take(&mut held.is_misplaced);
        let renewed = match needs_re_add {
            true => self.re_add_as_last_address(ip.ip, held, lifetime),
            false => add_or_replace_address(socket, ip.ip, held, Some(lifetime)),
        };
        renewed.with_context(|| format!("the lifetime of {ip} cannot be renewed"))?;

        held.valid_until = Some(now + round_up_to_seconds(lifetime));
        held.is_lost = false;
        held.is_lifetime_changed = false;
        if needs_re_add {
            self.add_prefix_route(ip.ip, held)?;
        }
        Ok(held.valid_until)
    }
}
