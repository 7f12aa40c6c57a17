//! Watches the kernel's events about interfaces and addresses (R-MEM-7, R-TAKE-7).

use super::carrier::Carrier;
use super::held::{HeldAddresses, held_entry_on_interface};
use super::link::{Address, Link, NetworkSnapshot};
use super::netlink::{Netlink, NetlinkMessage};
use crate::ScopedIp;
use crate::sys::register_with_tokio;
use nix::sys::socket::SockProtocol;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::time::{Duration, Instant};
use tokio::io::unix::AsyncFd;
use tokio::sync::mpsc;

/// The netlink groups for links, IPv4 addresses and IPv6 addresses.
pub(super) const LINK_AND_ADDRESS_GROUPS: u32 = 0x1 | 0x10 | 0x100;
/// The groups for changes of interface settings, `RTNLGRP_IPV4_NETCONF` and `RTNLGRP_IPV6_NETCONF`.
const SETTINGS_GROUPS: u32 = 1 << 23 | 1 << 24;
/// The maximum number of unread events. Beyond it the watcher waits, and the kernel's socket buffer fills up.
const EVENT_QUEUE_LEN: usize = 1024;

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
    /// The carrier of an interface, as R-MEM-7 defines it, has changed.
    Carrier {
        /// The name of the interface.
        interface: String,
        /// The new state; also `Down` if the interface was deleted or renamed.
        carrier: Carrier,
    },
    /// Interfaces were created, deleted or renamed, or have joined or left a bridge or bond. The receiver must
    /// reconfigure the gate, and determine the interface of each virtual IP again.
    InterfacesChanged,
    /// The node's addresses were changed, by any program. The receiver must determine the interface of each virtual IP
    /// again.
    AddressesChanged,
    /// A setting such as `rp_filter` or `forwarding` has changed on some interface.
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
    /// The watcher has failed and is ending. The receiver should start a new one.
    Failed {
        /// The error message.
        error: String,
    },
}

/// A task that turns the kernel's netlink events into [`NetEvent`]s.
#[derive(Debug)]
pub struct NetworkWatcher {
    socket: AsyncFd<Netlink>,
    snapshot: NetworkSnapshot,
    carriers: BTreeMap<String, Carrier>,
    held: HeldAddresses,
    events: mpsc::Sender<NetEvent>,
}

impl NetworkWatcher {
    /// Spawns the watcher on the current tokio runtime. It runs until the receiver is dropped.
    ///
    /// The first events report the carrier of every interface. `held` comes from the [`super::AddressAgent`], whose own
    /// changes are not reported.
    pub fn start(held: HeldAddresses) -> io::Result<(NetworkSnapshot, mpsc::Receiver<NetEvent>)> {
        // Subscribe to the events before reading the lists, so that no change in between is missed.
        let socket = Netlink::open(SockProtocol::NetlinkRoute, LINK_AND_ADDRESS_GROUPS | SETTINGS_GROUPS)?;
        if let Some(port) = held.renewal_port {
            socket.ignore_port(port)?;
        }
        let socket = register_with_tokio(socket)?;

        let snapshot = NetworkSnapshot::read()?;
        let (events, receiver) = mpsc::channel(EVENT_QUEUE_LEN);
        let watcher = NetworkWatcher { socket, snapshot: snapshot.clone(), carriers: BTreeMap::new(), held, events };
        tokio::spawn(watcher.run());
        Ok((snapshot, receiver))
    }

    async fn run(mut self) {
        let mut pending = self.carrier_changes();
        loop {
            for event in pending.drain(..) {
                if self.events.send(event).await.is_err() {
                    return;
                }
            }

            pending = tokio::select! {
                () = self.events.closed() => return,
                ready = self.socket.readable() => match ready {
                    Ok(mut ready) => match ready.get_inner().receive() {
                        Ok(messages) if messages.is_empty() => {
                            ready.clear_ready();
                            Vec::new()
                        }
                        Ok(messages) => self.handle_messages(&messages),
                        Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => self.resynchronise(),
                        Err(error) => vec![NetEvent::Failed { error: error.to_string() }],
                    },
                    Err(error) => vec![NetEvent::Failed { error: error.to_string() }],
                },
            };

            if let Some(NetEvent::Failed { .. }) = pending.last() {
                // The receiver may have been dropped, and then the failure does not matter.
                let _ = self.events.send(pending.remove(pending.len() - 1)).await;
                return;
            }
        }
    }

    fn handle_messages(&mut self, messages: &[NetlinkMessage]) -> Vec<NetEvent> {
        let mut pending = Vec::new();
        for message in messages {
            match message.kind {
                libc::RTM_NEWLINK => self.on_new_link(message, &mut pending),
                libc::RTM_DELLINK => self.on_deleted_link(message, &mut pending),
                libc::RTM_NEWADDR => self.on_new_address(message, &mut pending),
                libc::RTM_DELADDR => self.on_deleted_address(message, &mut pending),
                libc::RTM_NEWNETCONF if !pending.contains(&NetEvent::SettingsChanged) => {
                    pending.push(NetEvent::SettingsChanged)
                }
                _ => {}
            }
        }
        pending
    }

    fn on_new_link(&mut self, message: &NetlinkMessage, pending: &mut Vec<NetEvent>) {
        let Some(link) = Link::parse(message) else { return };
        let old = self.snapshot.links.insert(link.index, link.clone());
        let key = |link: &Link| (link.name.clone(), link.master, link.kind.clone(), link.is_up());
        if old.as_ref().map(key) != Some(key(&link)) {
            pending.push(NetEvent::InterfacesChanged);
        }
        pending.extend(old.and_then(|old| relocation_event(&old, &link)));
        pending.extend(self.carrier_changes());
    }

    fn on_deleted_link(&mut self, message: &NetlinkMessage, pending: &mut Vec<NetEvent>) {
        let Some(link) = Link::parse(message) else { return };
        if self.snapshot.links.remove(&link.index).is_some() {
            pending.push(NetEvent::InterfacesChanged);
        }
        pending.extend(self.carrier_changes());
    }

    fn on_new_address(&mut self, message: &NetlinkMessage, pending: &mut Vec<NetEvent>) {
        let Some(address) = Address::parse(message) else { return };
        if self.snapshot.upsert_address(address.clone()) {
            pending.push(self.event_for_address(&address));
        }
        // Skip the check for the agent's own changes, because it may read a list of hundreds of addresses.
        let is_ours = self.held.setter_port == Some(message.port);
        if !is_ours && let Some(ip) = self.detect_lifetime_change(address.ip, address.index, address.valid_for) {
            pending.push(NetEvent::LifetimeChanged { ip });
        }
    }

    /// Returns the event for an address that was added or removed. An address on lo makes this node a real server,
    /// whose address the gate must not filter, so it counts as a change of interfaces.
    fn event_for_address(&self, address: &Address) -> NetEvent {
        let is_on_lo = self.snapshot.links.get(&address.index).is_some_and(Link::is_loopback);
        if is_on_lo { NetEvent::InterfacesChanged } else { NetEvent::AddressesChanged }
    }

    /// Returns a held address whose lifetime differs from the one that this daemon set. It is returned only once until
    /// it is renewed.
    ///
    /// The event may be older than the daemon's latest change, so a difference is confirmed against the kernel's
    /// current list.
    fn detect_lifetime_change(&self, ip: IpAddr, index: u32, listed: Option<Duration>) -> Option<ScopedIp> {
        let mut entries = self.held.lock_for_change();
        let (key, held) =
            held_entry_on_interface(&mut entries, ip, index).filter(|(_, held)| !held.is_lifetime_changed)?;
        if held.matches_lifetime(listed, Instant::now()) {
            return None;
        }

        let Ok(snapshot) = NetworkSnapshot::read() else { return Some(key) };
        let now = Instant::now();
        let differs = |a: &Address| {
            (a.index, a.ip, a.prefix) == (index, ip, held.prefix) && !held.matches_lifetime(a.valid_for, now)
        };
        held.is_lifetime_changed = snapshot.addresses.iter().any(differs);
        held.is_lifetime_changed.then_some(key)
    }

    fn on_deleted_address(&mut self, message: &NetlinkMessage, pending: &mut Vec<NetEvent>) {
        let Some(address) = Address::parse(message) else { return };
        if self.snapshot.remove_address(&address) {
            pending.push(self.event_for_address(&address));
        }
        self.report_loss(&address, pending);
    }

    /// Reports the loss of a held address once, unless the address has been added again in the meantime.
    fn report_loss(&mut self, address: &Address, pending: &mut Vec<NetEvent>) {
        let mut entries = self.held.lock_for_change();
        let Some((ip, held)) = held_entry_on_interface(&mut entries, address.ip, address.index) else { return };
        if held.is_lost || held.prefix != address.prefix {
            return; // Already reported, or this daemon has changed the prefix.
        }

        let loss = match NetworkSnapshot::read() {
            Ok(snapshot) if snapshot.addresses.iter().any(|a| (a.index, a.ip) == (address.index, address.ip)) => return,
            Ok(snapshot) if !snapshot.links.contains_key(&address.index) => AddressLoss::InterfaceGone,
            _ if held.has_expired(Instant::now()) => AddressLoss::Expired,
            _ => AddressLoss::Removed,
        };
        held.is_lost = true;
        pending.push(NetEvent::AddressLost { ip, loss });
    }

    fn carrier_changes(&mut self) -> Vec<NetEvent> {
        let names = self.snapshot.links.values().map(|link| link.name.clone());
        let carriers: BTreeMap<String, Carrier> =
            names.map(|name| (name.clone(), self.snapshot.carrier(&name))).collect();
        let removed =
            self.carriers.keys().filter(|name| !carriers.contains_key(*name)).map(|name| (name, &Carrier::Down));
        let changed = carriers.iter().filter(|(name, carrier)| self.carriers.get(*name) != Some(carrier));
        let pending = removed
            .chain(changed)
            .map(|(interface, carrier)| NetEvent::Carrier { interface: interface.clone(), carrier: *carrier })
            .collect();
        self.carriers = carriers;
        pending
    }

    /// Recovers from lost events by reading everything again and reporting the differences.
    fn resynchronise(&mut self) -> Vec<NetEvent> {
        let snapshot = match NetworkSnapshot::read() {
            Ok(snapshot) => snapshot,
            Err(error) => return vec![NetEvent::Failed { error: error.to_string() }],
        };

        let old = std::mem::replace(&mut self.snapshot, snapshot);
        let mut pending = vec![NetEvent::InterfacesChanged, NetEvent::AddressesChanged, NetEvent::SettingsChanged];
        pending.extend(
            self.snapshot.links.values().filter_map(|link| relocation_event(old.links.get(&link.index)?, link)),
        );

        let is_removed = |before: &&Address| {
            !self
                .snapshot
                .addresses
                .iter()
                .any(|after| (after.index, after.ip, after.prefix) == (before.index, before.ip, before.prefix))
        };
        let removed: Vec<Address> = old.addresses.iter().filter(is_removed).cloned().collect();
        for address in removed {
            self.report_loss(&address, &mut pending);
        }
        pending.extend(self.carrier_changes());
        pending
    }
}

fn relocation_event(old: &Link, new: &Link) -> Option<NetEvent> {
    let has_moved = old.hardware_address != new.hardware_address
        || (old.active_port != new.active_port && new.active_port.is_some());
    has_moved.then(|| NetEvent::Relocated { interface: new.name.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AddressAgent;

    /// Harm: the owner's main thread wakes ten times a second to read and compare addresses (R-LEASE-11).
    #[test]
    #[ignore = "needs root: ./run test"]
    fn a_local_renewal_does_not_wake_the_watcher() {
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).expect("root, to make a network namespace");
        for command in ["link add w0 type veth peer name w1", "link set w0 up", "addr add 10.77.0.1/24 dev w0"] {
            assert!(std::process::Command::new("ip").args(command.split(' ')).status().unwrap().success(), "{command}");
        }

        let agent = AddressAgent::new().unwrap();
        let spec = hearth_types::AddressSpec {
            ip: "10.77.0.50".parse().unwrap(),
            prefix: None,
            interface: None,
            label: None,
            broadcast: None,
        };

        let socket = Netlink::open(SockProtocol::NetlinkRoute, LINK_AND_ADDRESS_GROUPS).unwrap();
        socket.ignore_port(agent.held().renewal_port.unwrap()).unwrap();
        // The kernel queues an event before it acknowledges the request that caused it.
        let kinds = || -> Vec<u16> { socket.receive().unwrap().iter().map(|message| message.kind).collect() };

        let minute = Duration::from_secs(60);
        agent.start(&spec, Some(minute), None).unwrap();
        assert_eq!(kinds(), [libc::RTM_NEWADDR]);
        let not_after = hearth_types::Timestamp(u64::MAX);
        agent.renew(&spec, minute, Duration::MAX, not_after).unwrap();
        assert_eq!(kinds(), []);
        agent.withdraw(spec.ip).unwrap();
        assert_eq!(kinds(), [libc::RTM_DELADDR]);
    }

    #[test]
    #[ignore = "needs root: ./run test"]
    fn watcher_resynchronises_after_lost_events() {
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).expect("root, to make a network namespace");
        let run = |command: &str| {
            assert!(std::process::Command::new("ip").args(command.split(' ')).status().unwrap().success(), "{command}");
        };
        for command in
            ["link add w0 type veth peer name w1", "link set w0 up", "link set w1 up", "addr add 10.77.0.1/24 dev w0"]
        {
            run(command);
        }

        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let agent = AddressAgent::new().unwrap();
            let ip: IpAddr = "10.77.0.50".parse().unwrap();
            let spec = hearth_types::AddressSpec { ip, prefix: None, interface: None, label: None, broadcast: None };
            agent.start(&spec, None, None).unwrap();

            // This watcher receives no events, as if the kernel's buffer had overflowed.
            let socket = register_with_tokio(Netlink::open(SockProtocol::NetlinkRoute, 0).unwrap()).unwrap();
            let (events, _receiver) = mpsc::channel(1);
            let snapshot = NetworkSnapshot::read().unwrap();
            let mut watcher =
                NetworkWatcher { socket, snapshot, carriers: BTreeMap::new(), held: agent.held(), events };
            assert!(
                watcher.carrier_changes().contains(&NetEvent::Carrier { interface: "w0".into(), carrier: Carrier::Up })
            );

            run("addr del 10.77.0.50/24 dev w0");
            run("link set w1 down");
            let pending = watcher.resynchronise();
            assert!(
                pending.contains(&NetEvent::AddressLost { ip: ip.into(), loss: AddressLoss::Removed }),
                "{pending:?}"
            );
            assert!(
                pending.contains(&NetEvent::Carrier { interface: "w0".into(), carrier: Carrier::Down }),
                "{pending:?}"
            );
        });
    }
}
