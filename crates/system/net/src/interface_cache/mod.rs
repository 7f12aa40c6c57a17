//! The daemon's view of the kernel's interfaces and addresses, which netlink events keep current.
//!
//! The kernel queues an event before it acknowledges the request that caused it, and every lookup first applies the
//! queued events. A lookup therefore sees every change that has completed, with three exceptions:
//!
//! * A new IPv6 address is reported later, or only once its interface has a carrier. See
//!   `InterfaceCache::query_ipv6_address`.
//! * A change of carrier may be reported up to a second late. The address prober confirms the carrier itself.
//! * Routine renewals of lifetimes are filtered out. Cached lifetimes are therefore outdated, and a renewal may have
//!   restored an address that the cache lacks. The address agent allows for both.

use super::link::{Link, NetworkSnapshot};
use super::netlink::{Netlink, NetlinkMessage};
use super::packet::LOOPBACK_INDEX;
use super::watch::ChangeTracker;
use nix::sys::socket::SockProtocol;
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// The netlink groups for links, IPv4 addresses and IPv6 addresses.
const LINK_AND_ADDRESS_GROUPS: u32 = 0x1 | 0x10 | 0x100;
/// The groups for changes of interface settings, `RTNLGRP_IPV4_NETCONF` and `RTNLGRP_IPV6_NETCONF`.
const SETTINGS_GROUPS: u32 = 1 << 23 | 1 << 24;

/// The cached interfaces and addresses. A lookup blocks while another thread reads the kernel's lists.
#[derive(Debug)]
pub struct InterfaceCache {
    events: Netlink,
    requests: Netlink,
    state: Mutex<CacheState>,
    /// Wakes the watcher after another reader has consumed the events that it was waiting for.
    pub(crate) changed: Notify,
}

#[derive(Debug, Default)]
struct CacheState {
    snapshot: Arc<NetworkSnapshot>,
    /// False until the first dump, and from the loss of an event until the next dump has succeeded.
    is_complete: bool,
    dump_count: u64,
    /// The changes that the watcher has not collected yet; `None` if there is no watcher.
    tracker: Option<ChangeTracker>,
}

impl InterfaceCache {
    /// Opens the sockets. The lists are read on first use.
    ///
    /// # Errors
    /// Fails if a netlink socket cannot be opened.
    pub fn new() -> io::Result<InterfaceCache> {
        Ok(InterfaceCache {
            events: Netlink::open(SockProtocol::NetlinkRoute, LINK_AND_ADDRESS_GROUPS | SETTINGS_GROUPS)?,
            requests: Netlink::open(SockProtocol::NetlinkRoute, 0)?,
            state: Mutex::default(),
            changed: Notify::new(),
        })
    }

    /// Creates a cache that ignores the events caused by the netlink socket `port`, which renews lifetimes.
    pub(crate) fn ignoring_port(port: u32) -> io::Result<InterfaceCache> {
        let cache = InterfaceCache::new()?;
        cache.events.ignore_port(port)?;
        Ok(cache)
    }

    /// Returns the current interfaces and addresses. Drop the result soon, or the next event has to copy it.
    ///
    /// # Errors
    /// Fails if events were lost and the lists cannot be read. An outdated snapshot is never returned instead.
    pub fn snapshot(&self) -> io::Result<Arc<NetworkSnapshot>> {
        Ok(self.lock_current()?.snapshot.clone())
    }

    /// Reads both lists from the kernel, for a caller that needs exact lifetimes or the exact order of the addresses.
    ///
    /// # Errors
    /// Fails if the lists cannot be read.
    pub fn reload(&self) -> io::Result<Arc<NetworkSnapshot>> {
        let mut state = self.lock();
        self.apply_events(&mut state)?;
        self.dump_lists(&mut state)?;
        Ok(state.snapshot.clone())
    }

    /// Returns how often the kernel's lists have been read, as a measure of the cache's cost.
    pub fn dump_count(&self) -> u64 {
        self.lock().dump_count
    }

    /// Queries the kernel for an IPv6 address that no event may have reported yet, and adds it to the cache if it exists.
    /// An `index` of 0 matches any interface.
    pub(crate) fn query_ipv6_address(&self, ip: IpAddr, index: u32) -> io::Result<()> {
        // The lock is held, so that the response cannot be applied after the event of a later removal.
        let mut state = self.lock_current()?;
        if let Some(response) = crate::link::query_ipv6_address(&self.requests, ip, index)? {
            state.apply_event(&response);
            self.changed.notify_one();
        }
        Ok(())
    }

    /// Starts tracking changes, and returns a descriptor that becomes readable when the kernel queues an event.
    pub(crate) fn start_tracking(&self, tracker: ChangeTracker) -> io::Result<OwnedFd> {
        self.lock_current()?.tracker = Some(tracker);
        self.events.as_fd().try_clone_to_owned()
    }

    /// Calls `action` with the tracker and the current snapshot. Returns the default if there is no watcher.
    pub(crate) fn with_tracker<T: Default>(
        &self,
        action: impl FnOnce(&mut ChangeTracker, &NetworkSnapshot) -> T,
    ) -> io::Result<T> {
        let CacheState { tracker, snapshot, .. } = &mut *self.lock_current()?;
        Ok(tracker.as_mut().map(|tracker| action(tracker, snapshot)).unwrap_or_default())
    }

    fn lock(&self) -> MutexGuard<'_, CacheState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock_current(&self) -> io::Result<MutexGuard<'_, CacheState>> {
        let mut state = self.lock();
        self.apply_events(&mut state)?;
        if !state.is_complete {
            self.dump_lists(&mut state)?;
        }
        Ok(state)
    }

    /// Empties the event queue. Once an event has been lost, the others are discarded.
    fn apply_events(&self, state: &mut CacheState) -> io::Result<()> {
        loop {
            match self.events.receive() {
                Ok(messages) if messages.is_empty() => {
                    if !state.tracker.as_mut().is_some_and(ChangeTracker::take_unfinished_change) {
                        return Ok(());
                    }
                    // An interface that is being deleted is first reported as down. Any query waits for the kernel's
                    // lock, so the remaining events of that operation are queued when it returns.
                    Link::query(&self.requests, LOOPBACK_INDEX)?;
                }
                Ok(messages) if state.is_complete => {
                    messages.iter().for_each(|message| state.apply_event(message));
                    if state.tracker.as_ref().is_some_and(ChangeTracker::has_changes) {
                        self.changed.notify_one();
                    }
                }
                Ok(_) => {}
                Err(error) => {
                    state.is_complete = false;
                    if error.raw_os_error() != Some(libc::ENOBUFS) {
                        return Err(error);
                    }
                }
            }
        }
    }

    /// Replaces the snapshot. Changes during the dump stay in the event queue, and the next lookup applies them again.
    fn dump_lists(&self, state: &mut CacheState) -> io::Result<()> {
        state.dump_count += 1;
        // After a failure, the next lookup tries again.
        let has_lost_events = !std::mem::take(&mut state.is_complete);
        let old = std::mem::replace(&mut state.snapshot, Arc::new(NetworkSnapshot::read_with(&self.requests)?));
        state.is_complete = true;
        if let Some(tracker) = &mut state.tracker {
            tracker.on_dump(&old, &state.snapshot, has_lost_events);
            self.changed.notify_one();
        }
        Ok(())
    }
}

impl CacheState {
    fn apply_event(&mut self, event: &NetlinkMessage) {
        let change = Arc::make_mut(&mut self.snapshot).apply_event(event);
        if let Some((tracker, change)) = self.tracker.as_mut().zip(change) {
            tracker.on_change(change, event.port, &self.snapshot);
        }
    }
}

#[cfg(test)]
mod tests;
