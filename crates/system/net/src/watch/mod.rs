//! Reports the changes of interfaces and addresses that concern the cluster (R-MEM-7, R-TAKE-7).

mod tracker;

pub(crate) use tracker::ChangeTracker;

use super::carrier::Carrier;
use super::held::{HeldAddress, HeldAddresses};
use super::link::NetworkSnapshot;
use crate::sys::register_with_tokio;
use crate::{AddressAgent, InterfaceCache, ScopedIp};
use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Instant;
use tokio::io::unix::AsyncFd;

/// The cause of the loss of an address that this daemon holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressLoss {
    /// Another program removed the address.
    Removed,
    /// The address's kernel lifetime expired (R-LEASE-11).
    Expired,
    /// The address's interface was deleted.
    InterfaceGone,
}

/// A change to the node's interfaces or addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NetEvent {
    /// The carrier of a watched interface, as R-MEM-7 defines it, has changed.
    Carrier {
        /// The name of the interface.
        interface: String,
        /// The new state; also `Down` if the interface was deleted or renamed.
        carrier: Carrier,
    },
    /// A watched interface was created, deleted, renamed, set up or down, or has joined or left a bridge or bond. The
    /// receiver must reconfigure the gate, and determine the interface of each virtual IP again.
    InterfacesChanged,
    /// The same has happened to other interfaces, which matter only because the gate must filter them too.
    OtherInterfacesChanged,
    /// An address was added or removed, on a watched interface or in the network of a virtual IP. The receiver must
    /// determine the interface of each virtual IP again.
    AddressesChanged,
    /// A setting such as `rp_filter` or `forwarding` has changed on a watched interface, or for all interfaces.
    SettingsChanged,
    /// Neighbours must learn again where the addresses of an interface are: its MAC address has changed, or a bond has
    /// switched to another port.
    Relocated {
        /// The name of the interface.
        interface: String,
    },
    /// An address that this daemon holds has disappeared, and this daemon did not remove it.
    AddressLost {
        /// The lost address.
        ip: ScopedIp,
        /// The cause of the loss.
        loss: AddressLoss,
    },
    /// Another program has changed the lifetime of an address that this daemon holds.
    LifetimeChanged {
        /// The affected address.
        ip: ScopedIp,
    },
}

/// The receiver of the [`NetEvent`]s of an [`InterfaceCache`]. A cache has at most one.
#[derive(Debug)]
pub struct NetworkWatcher {
    cache: Arc<InterfaceCache>,
    event_socket: AsyncFd<OwnedFd>,
    held: HeldAddresses,
    /// The events that have not been returned yet, because an error occurred after they were collected.
    events: Vec<NetEvent>,
    /// The addresses that may have been removed or changed, and have not been checked yet.
    disturbed_ips: BTreeSet<IpAddr>,
}

impl InterfaceCache {
    /// Makes the watcher report these interfaces from now on, whether or not they exist. Returns the current carrier of
    /// those that exist and were not being watched.
    ///
    /// # Errors
    /// Fails if the interfaces cannot be listed.
    pub fn watch_interfaces<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> io::Result<Vec<(String, Carrier)>> {
        self.with_tracker(|tracker, snapshot| tracker.watch_interfaces(names, snapshot))
    }

    /// Makes the watcher report the networks that contain one of these addresses, on any interface.
    ///
    /// # Errors
    /// Fails if the interfaces cannot be listed.
    pub fn watch_virtual_ips(&self, ips: BTreeSet<IpAddr>) -> io::Result<()> {
        self.with_tracker(|tracker, _| tracker.virtual_ips = ips)
    }
}

impl NetworkWatcher {
    /// Starts watching the agent's cache. The agent's own changes never count as a loss. Needs a tokio runtime.
    ///
    /// # Errors
    /// Fails if the interfaces cannot be listed.
    pub fn start(agent: &AddressAgent) -> io::Result<NetworkWatcher> {
        let cache = agent.interface_cache();
        let event_socket = register_with_tokio(cache.start_tracking(ChangeTracker::new(agent.setter_port()))?)?;
        Ok(NetworkWatcher {
            cache,
            event_socket,
            held: agent.held(),
            events: Vec::new(),
            disturbed_ips: BTreeSet::new(),
        })
    }

    /// Waits for at least one event. Dropping the future loses none.
    ///
    /// # Errors
    /// Fails if the kernel's lists cannot be read. The events are returned after the next successful lookup in the cache.
    pub async fn next_events(&mut self) -> io::Result<Vec<NetEvent>> {
        loop {
            tokio::select! {
                () = self.cache.changed.notified() => {}
                ready = self.event_socket.readable() => ready?.clear_ready(),
            }

            let changes = self.cache.with_tracker(|tracker, _| tracker.take_changes())?;
            self.events.extend(changes.events);
            self.disturbed_ips.extend(changes.disturbed_ips);
            if changes.has_lost_events {
                self.disturbed_ips.extend(self.held.addresses());
            }

            self.check_disturbed_addresses()?;
            self.disturbed_ips.clear();
            if !self.events.is_empty() {
                return Ok(std::mem::take(&mut self.events));
            }
        }
    }

    /// Reports the held addresses that have been removed or have another lifetime. Each is reported once until it is
    /// repaired.
    fn check_disturbed_addresses(&mut self) -> io::Result<()> {
        let disturbed: Vec<(ScopedIp, HeldAddress)> = {
            let entries = self.held.lock();
            let disturbed =
                self.disturbed_ips.iter().flat_map(|ip| entries.range(ScopedIp::range_on_all_interfaces(*ip)));
            disturbed.map(|(ip, held)| (*ip, held.clone())).collect()
        };
        if disturbed.is_empty() {
            return Ok(());
        }
        let cached = self.cache.snapshot()?;
        if disturbed.iter().all(|(ip, held)| find_disturbance(*ip, held, &cached).is_none()) {
            return Ok(());
        }

        // A renewal may have undone the change without an event, so only the kernel's list proves it.
        let mut entries = self.held.lock_for_change();
        let snapshot = self.cache.reload()?;
        for (ip, _) in disturbed {
            let Some(held) = entries.get_mut(&ip) else { continue };
            let event = find_disturbance(ip, held, &snapshot);
            held.is_lost |= matches!(event, Some(NetEvent::AddressLost { .. }));
            held.is_lifetime_changed |= matches!(event, Some(NetEvent::LifetimeChanged { .. }));
            self.events.extend(event);
        }
        Ok(())
    }
}

/// Returns the event for a held address that differs from its entry in `snapshot`, unless that has been reported.
fn find_disturbance(ip: ScopedIp, held: &HeldAddress, snapshot: &NetworkSnapshot) -> Option<NetEvent> {
    let now = Instant::now();
    let mut listed = snapshot.addresses.iter().filter(|address| (address.index, address.ip) == (held.index, ip.ip));
    if listed.clone().next().is_some() {
        let differs =
            listed.any(|address| address.prefix == held.prefix && !held.matches_lifetime(address.valid_for, now));
        return (differs && !held.is_lifetime_changed).then_some(NetEvent::LifetimeChanged { ip });
    }

    let loss = if !snapshot.links.contains_key(&held.index) {
        AddressLoss::InterfaceGone
    } else if held.has_expired(now) {
        AddressLoss::Expired
    } else {
        AddressLoss::Removed
    };
    (!held.is_lost).then_some(NetEvent::AddressLost { ip, loss })
}
