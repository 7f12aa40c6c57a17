//! Selects the changes of interfaces and addresses that concern the cluster.
//!
//! A container host has thousands of other interfaces. An event about one of them costs a few lookups.

use super::NetEvent;
use crate::carrier::Carrier;
use crate::link::{Address, Link, NetworkChange, NetworkSnapshot, is_link_local, network_address, network_contains};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The interfaces and addresses that are being watched, and their changes since the last collection.
#[derive(Debug, Default)]
pub(crate) struct ChangeTracker {
    /// The watched interfaces, each with its last reported carrier; `None` if the interface has never existed.
    carriers: BTreeMap<String, Option<Carrier>>,
    /// The indexes of the watched interfaces, and of all interfaces below them.
    stacked_indexes: BTreeSet<u32>,
    pub(super) virtual_ips: BTreeSet<IpAddr>,
    /// The port of the netlink socket with which this daemon adds and removes addresses.
    setter_port: u32,
    has_unfinished_change: bool,
    changes: TrackedChanges,
}

/// The changes between two collections.
#[derive(Debug, Default)]
pub(super) struct TrackedChanges {
    pub events: Vec<NetEvent>,
    /// The addresses that the kernel or another program has added, changed or removed.
    pub disturbed_ips: BTreeSet<IpAddr>,
    /// True if any address may have been disturbed.
    pub has_lost_events: bool,
}

impl ChangeTracker {
    pub(super) fn new(setter_port: u32) -> ChangeTracker {
        ChangeTracker { setter_port, ..ChangeTracker::default() }
    }

    /// Watches more interfaces, and returns the carrier of those that exist and were not being watched.
    pub(super) fn watch_interfaces<'a>(
        &mut self,
        names: impl IntoIterator<Item = &'a str>,
        snapshot: &NetworkSnapshot,
    ) -> Vec<(String, Carrier)> {
        let new: BTreeSet<&str> = names.into_iter().filter(|name| !self.carriers.contains_key(*name)).collect();
        if new.is_empty() {
            return Vec::new();
        }
        self.carriers.extend(new.into_iter().map(|name| (name.to_owned(), None)));
        self.update_carriers(snapshot)
    }

    /// Records a change that the netlink socket `port` has caused. `snapshot` already includes it.
    pub(crate) fn on_change(&mut self, change: NetworkChange, port: u32, snapshot: &NetworkSnapshot) {
        match change {
            NetworkChange::Link { old, index } => {
                if self.compare_links(old.as_ref(), snapshot.links.get(&index), snapshot) {
                    self.report_carriers(snapshot);
                }
            }
            NetworkChange::Address { address, is_added_or_removed } => {
                if port != self.setter_port {
                    self.changes.disturbed_ips.insert(address.ip);
                }
                let link = snapshot.links.get(&address.index).filter(|_| is_added_or_removed);
                match link {
                    // An address on lo makes this node a real server, whose address the gate must not filter.
                    Some(link) if link.is_loopback() => self.report_once(NetEvent::InterfacesChanged),
                    Some(link) if self.carriers.contains_key(&link.name) || self.covers_virtual_ip(&address) => {
                        self.report_once(NetEvent::AddressesChanged);
                    }
                    _ => {}
                }
            }
            NetworkChange::Settings { index } => {
                if index.is_none_or(|index| self.stacked_indexes.contains(&index)) {
                    self.report_once(NetEvent::SettingsChanged);
                }
            }
        }
    }

    /// Records the differences between the cached lists and those that were just read from the kernel.
    pub(crate) fn on_dump(&mut self, old: &NetworkSnapshot, new: &NetworkSnapshot, has_lost_events: bool) {
        for index in old.links.keys().chain(new.links.keys()).collect::<BTreeSet<_>>() {
            self.compare_links(old.links.get(index), new.links.get(index), new);
        }
        if has_lost_events {
            self.changes.has_lost_events = true;
            self.report_once(NetEvent::InterfacesChanged);
            self.report_once(NetEvent::SettingsChanged);
        }
        self.report_once(NetEvent::AddressesChanged);
        self.report_carriers(new);
    }

    /// Returns true if a watched interface has changed since the last call. The kernel may not have finished that change.
    pub(crate) fn take_unfinished_change(&mut self) -> bool {
        std::mem::take(&mut self.has_unfinished_change)
    }

    pub(super) fn take_changes(&mut self) -> TrackedChanges {
        std::mem::take(&mut self.changes)
    }

    pub(crate) fn has_changes(&self) -> bool {
        let TrackedChanges { events, disturbed_ips, .. } = &self.changes;
        !(events.is_empty() && disturbed_ips.is_empty())
    }

    /// Reports the difference between two states of an interface. Returns true if a watched carrier may have changed.
    fn compare_links(&mut self, old: Option<&Link>, new: Option<&Link>, snapshot: &NetworkSnapshot) -> bool {
        let states = || old.into_iter().chain(new);
        let is_watched = states().any(|link| self.carriers.contains_key(&link.name));
        let key = |link: &Link| (link.name.clone(), link.master, link.kind.clone(), link.is_up());
        if old.map(key) != new.map(key) {
            let is_candidate = |link: &Link| {
                snapshot.addresses.iter().any(|address| address.index == link.index && self.covers_virtual_ip(address))
            };
            if is_watched || new.is_some_and(is_candidate) {
                self.has_unfinished_change = true;
                self.report_once(NetEvent::InterfacesChanged);
            } else {
                self.report_once(NetEvent::OtherInterfacesChanged);
            }
        }

        if let Some((old, new)) = old.zip(new).filter(|_| is_watched)
            && (old.hardware_address != new.hardware_address
                || (old.active_port != new.active_port && new.active_port.is_some()))
        {
            self.report_once(NetEvent::Relocated { interface: new.name.clone() });
        }

        let is_stacked = |index: u32| self.stacked_indexes.contains(&index);
        is_watched || states().any(|link| is_stacked(link.index) || link.master.is_some_and(is_stacked))
    }

    /// Returns true if the network of `address` contains a virtual IP. The link-local network exists on every interface,
    /// and does not count.
    fn covers_virtual_ip(&self, address: &Address) -> bool {
        let first = self.virtual_ips.range(network_address(address)..).next();
        !is_link_local(address.ip) && first.is_some_and(|ip| network_contains(address, *ip))
    }

    fn report_carriers(&mut self, snapshot: &NetworkSnapshot) {
        let changed = self.update_carriers(snapshot).into_iter();
        self.changes.events.extend(changed.map(|(interface, carrier)| NetEvent::Carrier { interface, carrier }));
    }

    /// Determines the carrier of each watched interface and the interfaces that it depends on. Returns the changes.
    fn update_carriers(&mut self, snapshot: &NetworkSnapshot) -> Vec<(String, Carrier)> {
        let mut changed = Vec::new();
        self.stacked_indexes.clear();
        for (name, reported) in &mut self.carriers {
            let link = snapshot.link(name);
            link.into_iter().for_each(|link| snapshot.collect_stack(link, &mut self.stacked_indexes));
            if link.is_some() || reported.is_some() {
                let carrier = snapshot.carrier(name);
                if reported.replace(carrier) != Some(carrier) {
                    changed.push((name.clone(), carrier));
                }
            }
        }
        changed
    }

    fn report_once(&mut self, event: NetEvent) {
        if !self.changes.events.contains(&event) {
            self.changes.events.push(event);
        }
    }
}
