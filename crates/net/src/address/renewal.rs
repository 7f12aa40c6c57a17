//! The lifetimes of addresses that are here, renewed for as long as they may answer (R-LEASE-11).

use super::{AddressAgent, not_too_late, set, unreadable, whole_seconds};
use crate::ScopedIp;
use crate::held::HeldAddress;
use crate::link::Snapshot;
use hearth_types::{AddressSpec, Timestamp};
use std::collections::VecDeque;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

/// Lifetimes that are set anew with one look, if there is time: each takes some 10 us, for which a heartbeat waits.
const RENEWED_AT_ONCE: usize = 16;

/// Addresses by the end of their lifetime; first those that have none of ours.
#[derive(Debug)]
pub(super) struct Queue {
    ends: VecDeque<(Option<Instant>, ScopedIp)>,
    /// How often anything else had been changed when it was made.
    changes: u64,
    /// Up to so much before its end a lifetime may wait for a later look.
    margin: Duration,
}

impl AddressAgent {
    /// Sets the lifetime of an address that is here, unless more than `enough` is left of the one it has. One that expired is
    /// not brought back, whoever asks (R-LEASE-11). One found here that this daemon did not set (a restarted daemon's) is taken
    /// over.
    pub fn renew(
        &self,
        spec: &AddressSpec,
        lifetime: Duration,
        enough: Duration,
        not_after: Timestamp,
    ) -> Result<(), String> {
        let is_held = self.held.lock().contains_key(&spec.into());
        if !is_held {
            self.take_over(spec, &Snapshot::read().map_err(unreadable)?)?;
        }
        // Its place in the queue is another one.
        drop(self.held.change());
        self.renew_held(spec.into(), lifetime, enough, not_after).map(drop)
    }

    /// The same with many, where some may be on their way here or away; what went wrong, for people.
    pub fn renew_all(
        &self,
        specs: &[&AddressSpec],
        lifetime: Duration,
        enough: Duration,
        not_after: Timestamp,
    ) -> Vec<String> {
        let changes = self.held.changes();
        let mut absent = self.absent.lock().unwrap_or_else(PoisonError::into_inner);
        let held = self.held.lock();
        let is_new = |spec: &&&AddressSpec| !held.contains_key(&(**spec).into()) && !absent.contains(&(**spec).into());
        let new: Vec<_> = specs.iter().filter(is_new).collect();
        drop(held);
        // Once: what a daemon before this one left is here from the beginning.
        if !new.is_empty()
            && let Ok(snapshot) = Snapshot::read()
        {
            absent.extend(
                new.iter().filter(|spec| self.take_over(spec, &snapshot).is_err()).map(|spec| ScopedIp::from(**spec)),
            );
        }
        let held = self.held.lock();
        let end = |it: &HeldAddress| it.valid_until.filter(|_| !it.needs_repair());
        let mut ends: Vec<_> =
            specs.iter().map(|spec| ScopedIp::from(*spec)).filter_map(|ip| Some((end(held.get(&ip)?), ip))).collect();
        drop(held);
        ends.sort_unstable();
        let mut queue = self.renewed.lock().unwrap_or_else(PoisonError::into_inner);
        self.renew_due(
            queue.insert(Queue { ends: ends.into(), changes, margin: Duration::ZERO }),
            lifetime,
            enough,
            not_after,
        )
    }

    /// The same with those of the last call, at the cost of what is due; none: somebody has touched one of them since.
    pub fn renew_again(&self, lifetime: Duration, enough: Duration, not_after: Timestamp) -> Option<Vec<String>> {
        let mut queue = self.renewed.lock().unwrap_or_else(PoisonError::into_inner);
        let queue = queue.as_mut().filter(|queue| queue.changes == self.held.changes())?;
        Some(self.renew_due(queue, lifetime, enough, not_after))
    }

    /// Whether a renewal would touch only a few addresses now, however many there are.
    pub fn renews_few(&self) -> bool {
        let has_time = |queue: &Queue| {
            let left = |end: Instant| end.saturating_duration_since(Instant::now());
            let first = queue.ends.front().map(|(end, _)| end.map_or(Duration::ZERO, left));
            queue.changes == self.held.changes() && first.is_none_or(|left| left > queue.margin)
        };
        let are_few = self.held.lock().len() <= RENEWED_AT_ONCE;
        are_few || self.renewed.lock().unwrap_or_else(PoisonError::into_inner).as_ref().is_some_and(has_time)
    }

    /// Everything that has to be renewed now, and some of what is only better renewed.
    fn renew_due(&self, queue: &mut Queue, lifetime: Duration, enough: Duration, not_after: Timestamp) -> Vec<String> {
        queue.margin = enough / 2;
        let now = Instant::now();
        if queue.ends.front().is_none_or(|(end, _)| end.is_some_and(|end| end.saturating_duration_since(now) > enough))
        {
            return Vec::new();
        }
        let within = |span: Duration| {
            queue.ends.partition_point(|(end, _)| end.is_none_or(|end| end.saturating_duration_since(now) <= span))
        };
        let due = within(enough).min(within(enough / 2) + RENEWED_AT_ONCE);
        let mut troubles = Vec::new();
        for (before, ip) in queue.ends.drain(..due).collect::<Vec<_>>() {
            let renewed = self.renew_held(ip, lifetime, enough, not_after);
            // What was not renewed is tried again with the next call.
            let end = renewed.map_err(|trouble| troubles.push(trouble)).unwrap_or(before);
            queue.ends.insert(queue.ends.partition_point(|(other, _)| *other <= end), (end, ip));
        }
        troubles
    }

    fn take_over(&self, spec: &AddressSpec, snapshot: &Snapshot) -> Result<(), String> {
        let mut holders = snapshot.holders(spec);
        let Some((address, link)) = holders.find(|(it, _)| self.was_added_by_hearthd(it) || self.is_adopted(it)) else {
            return Err(format!("{} is not on any interface here, so its lifetime cannot be renewed", spec.ip));
        };
        let has_route = address.flags & libc::IFA_F_NOPREFIXROUTE == 0;
        let held = HeldAddress {
            // An earlier release added addresses on a virtual MAC with the kernel's route.
            misplaced: has_route && self.parent_of(link, snapshot).is_some(),
            valid_until: address.valid.map(|left| Instant::now() + left),
            ..self.describe(spec, link, address.prefix, snapshot)?
        };
        self.reach_neighbours(spec.ip, &held)?;
        self.held.change().insert(spec.into(), held);
        Ok(())
    }

    /// When its lifetime ends now; none: it is not held.
    fn renew_held(
        &self,
        ip: ScopedIp,
        lifetime: Duration,
        enough: Duration,
        not_after: Timestamp,
    ) -> Result<Option<Instant>, String> {
        let mut all = self.held.guard();
        let Some(held) = all.get_mut(&ip) else { return Ok(None) };
        let before = Instant::now();
        if held.is_fresh(before, enough) {
            return Ok(held.valid_until);
        }
        if held.has_expired(before) {
            return Err(format!("the lifetime of {ip} has expired and can no longer be renewed"));
        }
        not_too_late(ip.ip, Some(not_after))?;
        let is_moved = std::mem::take(&mut held.misplaced);
        let renewed = match is_moved {
            true => self.add_again(ip.ip, held, lifetime),
            false => set(&self.renewals, ip.ip, held, Some(lifetime)),
        };
        renewed.map_err(|error| format!("the lifetime of {ip} cannot be renewed: {error}"))?;
        (held.valid_until, held.lost, held.changed) = (Some(before + whole_seconds(lifetime)), false, false);
        if is_moved {
            self.reach_neighbours(ip.ip, held)?;
        }
        Ok(held.valid_until)
    }
}
