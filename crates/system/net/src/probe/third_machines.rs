//! Probes for third machines, which are the machines outside the cluster, with ARP and ND (R-MEM-11).
//!
//! A false response is harmful in two ways. If it comes from a peer, the peer's death looks like isolation, and nothing
//! fails over. If it comes from a local guest, a dead switch port goes unnoticed.
//!
//! Only guests on a Linux bridge are recognised as local. A guest behind Open vSwitch, or a hypervisor that answers ARP
//! itself, counts as a third machine. The split is then handled like any other.

use super::probe_source_address;
use crate::link::{Link, NetworkSnapshot, is_link_local, network_contains};
use crate::packet::{self, BROADCAST_MAC};
use crate::{InterfaceCache, tables};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use socket2::Socket;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The number of neighbours that are probed. Half of them may be earlier responders.
const MAX_NEIGHBOURS: usize = 6;
/// The number of MAC addresses of peers that are remembered, which limits the effect of forged packets.
const MAX_PEER_MACS: usize = 256;
/// The number of frames that are read from a socket at once, so that a flood cannot keep a round from ending.
const MAX_FRAMES: usize = 1024;
/// The time between two readings of the kernel's tables. It is five times as long while a third machine is answering.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// The errors that mean a missing link or a stalled transmit queue, so that the request counts as lost.
const LINK_ERRORS: [i32; 5] = [libc::ENETDOWN, libc::ENXIO, libc::ENODEV, libc::ENOBUFS, libc::EAGAIN];

/// The result of one round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoundResult {
    /// A third machine has responded.
    Answered,
    /// A machine has responded that might be a peer, or a local error has prevented the probe.
    Ambiguous,
    /// No machine has responded, although there is a default router or an earlier round was answered.
    Unanswered,
    /// No machine has responded, and no response was expected.
    NoTarget,
}

/// The settings of a [`ThirdMachineProber`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ThirdMachineSettings {
    /// The number of other nodes. 0 turns the prober off.
    pub peer_count: usize,
    /// The duration of a round. A shorter one restarts the current round.
    pub interval: Duration,
    /// The known addresses of the peers. Local addresses among them are ignored.
    pub peer_addresses: Vec<IpAddr>,
    /// The cluster's virtual IPs, which are neither the target nor the source of a request.
    pub virtual_ips: BTreeSet<IpAddr>,
    /// The names of the interfaces of the virtual IPs.
    pub interfaces: BTreeSet<String>,
    /// The addresses of the ping nodes. Only those on a local network are probed.
    pub ping_nodes: Vec<IpAddr>,
}

/// A handle to the thread that probes for third machines. The thread ends when the handle is dropped.
pub struct ThirdMachineProber {
    settings: Arc<Mutex<ThirdMachineSettings>>,
    wake: UnixStream,
}

impl ThirdMachineProber {
    /// Starts the thread, which first calls `on_thread_start`. It calls `report` as soon as it is turned on, to show
    /// whether a response is expected, and then once for each round. Probing needs CAP_NET_RAW.
    pub fn start(
        cache: Arc<InterfaceCache>,
        on_thread_start: impl FnOnce() + Send + 'static,
        report: impl Fn(RoundResult) + Send + 'static,
    ) -> io::Result<ThirdMachineProber> {
        let (wake, wake_receiver) = UnixStream::pair()?;
        wake.set_nonblocking(true)?;
        let prober = ThirdMachineProber { settings: Arc::default(), wake };
        let settings = prober.settings.clone();
        std::thread::Builder::new().name("third-machines".into()).stack_size(128 << 10).spawn(move || {
            on_thread_start();
            let read_settings = || {
                (&wake_receiver).read_exact(&mut [0]).ok()?;
                Some(settings.lock().unwrap_or_else(PoisonError::into_inner).clone())
            };
            while let Some(settings) = read_settings() {
                Worker { settings, ..Worker::default() }.run(&cache, &wake_receiver, read_settings, &report);
            }
        })?;
        Ok(prober)
    }

    /// Changes the settings, without waiting for the thread.
    pub fn configure(&self, change: impl FnOnce(&mut ThirdMachineSettings)) {
        change(&mut self.settings.lock().unwrap_or_else(PoisonError::into_inner));
        // The write fails only if wake-ups are pending already.
        let _ = (&self.wake).write(&[0]);
    }
}

/// The interface index, IP address and MAC address of a machine.
type Machine = (u32, IpAddr, [u8; 6]);

/// The state of the probing thread.
#[derive(Default)]
struct Worker {
    settings: ThirdMachineSettings,
    /// The interfaces, and the addresses that may be the source of a request.
    snapshot: NetworkSnapshot,
    refreshed_at: Option<Instant>,
    sockets: BTreeMap<u32, Socket>,
    /// The interfaces of the virtual IPs and of the default routes.
    service_links: BTreeSet<u32>,
    /// The default routers and ping nodes, which count even if the peers' MAC addresses are unknown.
    routers: Vec<(u32, IpAddr)>,
    has_default_router: bool,
    neighbours: Vec<Machine>,
    /// The machines that were chosen for the steady state, the latest first.
    responders: Vec<Machine>,
    /// The number of consecutive rounds with a response.
    streak: u32,
    /// True if the latest responder has never answered a unicast request, as some virtual switches do not.
    needs_broadcast: bool,
    has_been_answered: bool,
    peer_macs: BTreeSet<(u32, [u8; 6])>,
    /// The ports of local bridges that lead to a peer.
    peer_ports: BTreeSet<u32>,
    guest_macs: BTreeSet<[u8; 6]>,
}

impl Worker {
    /// Runs rounds until the prober is turned off or dropped. `read_settings` is called when `wake` is readable.
    fn run(
        mut self,
        cache: &InterfaceCache,
        wake: &UnixStream,
        read_settings: impl Fn() -> Option<ThirdMachineSettings>,
        report: &impl Fn(RoundResult),
    ) -> Option<()> {
        let mut previous = None;
        'rounds: while self.settings.peer_count > 0 {
            let has_failed = self.start_round(cache, previous == Some(RoundResult::Answered)).is_err();
            let silence = match (has_failed, self.has_default_router || self.has_been_answered) {
                (true, _) => RoundResult::Ambiguous,
                (false, true) => RoundResult::Unanswered,
                (false, false) => RoundResult::NoTarget,
            };
            if previous.is_none() {
                report(*previous.insert(silence));
            }

            let (ends_at, mut response) = (Instant::now() + self.settings.interval, None);
            while let Some(remaining) = ends_at.checked_duration_since(Instant::now()) {
                // After a response the sockets are not watched, so that the ARP traffic of a large network costs no wake-ups.
                let sockets = self.sockets.values().filter(|_| response.is_none()).map(Socket::as_fd);
                let fds = [wake.as_fd()].into_iter().chain(sockets);
                let mut fds = Vec::from_iter(fds.map(|fd| PollFd::new(fd, PollFlags::POLLIN)));
                let _ = poll(&mut fds, PollTimeout::try_from(remaining.as_millis() + 1).unwrap_or(PollTimeout::MAX));
                let is_woken = fds[0].any() == Some(true);
                if response.is_none() {
                    response = self.receive(cache).inspect(|result| report(*previous.insert(*result)));
                }
                if is_woken {
                    let old = std::mem::replace(&mut self.settings, read_settings()?);
                    self.refreshed_at.take_if(|_| self.settings != old);
                    if self.settings.interval < old.interval || self.settings.peer_count == 0 {
                        continue 'rounds;
                    }
                }
            }

            if response.is_none() {
                self.needs_broadcast = if self.streak == 0 { self.needs_broadcast } else { self.streak == 1 };
                self.streak = 0;
                report(*previous.insert(silence));
            }
        }
        Some(())
    }

    /// Sends the requests of one round. `is_steady` is true if a third machine has answered the previous round.
    fn start_round(&mut self, cache: &InterfaceCache, is_steady: bool) -> io::Result<()> {
        if self.streak > 0 {
            // These frames belong to a round that has its result.
            self.receive_frames(cache, false);
        }
        let max_age = if is_steady { 5 * REFRESH_INTERVAL } else { REFRESH_INTERVAL };
        if self.refreshed_at.is_none_or(|at| at.elapsed() >= max_age) {
            self.refresh(cache)?;
        }

        // The peers come first, so that their MAC addresses are known when their other addresses respond.
        let links = self.sockets.keys().filter(|index| !is_steady || !self.are_peers_known(**index));
        let peers = links.flat_map(|index| self.settings.peer_addresses.iter().map(|ip| (*index, *ip)));
        let peers = peers.filter(|&(index, ip)| !self.is_local(ip) && self.is_on_link(index, ip));
        let routers = self.routers.iter().copied().filter(|_| !is_steady);
        let mut targets = Vec::from_iter(peers.chain(routers).map(|(index, ip)| (index, ip, BROADCAST_MAC)));
        match self.responders.first().filter(|_| self.streak > 0) {
            Some(responder) => targets.push(*responder),
            None => targets.extend(&self.neighbours),
        }
        targets.into_iter().map(|target| self.send_request(target)).fold(Ok(()), Result::and)
    }

    fn send_request(&self, (index, ip, mac): Machine) -> io::Result<()> {
        let request = self.snapshot.links.get(&index).and_then(|link| {
            // A solicitation without a source would make a host that is adding the address give it up.
            let source = probe_source_address(&self.snapshot, link, ip);
            packet::neighbour_request(link.mac()?, source.unwrap_or(Ipv4Addr::UNSPECIFIED.into()), ip)
        });
        let Some(((protocol, mut frame), socket)) = request.zip(self.sockets.get(&index)) else { return Ok(()) };
        if mac != BROADCAST_MAC && !self.needs_broadcast {
            frame[..6].copy_from_slice(&mac);
        }
        match socket.send_to(&frame, &packet::egress_address(index, protocol)) {
            Err(error) if !error.raw_os_error().is_some_and(|code| LINK_ERRORS.contains(&code)) => Err(error),
            _ => Ok(()),
        }
    }

    /// Reads the kernel's tables, chooses the candidates, and opens a socket on each of their interfaces.
    fn refresh(&mut self, cache: &InterfaceCache) -> io::Result<()> {
        self.snapshot = NetworkSnapshot::clone(&*cache.snapshot()?);
        let addresses = &mut self.snapshot.addresses;
        addresses.retain(|own| own.flags & libc::IFA_F_TENTATIVE == 0 && !self.settings.virtual_ips.contains(&own.ip));
        let has_arp =
            |index: &u32| self.snapshot.links.get(index).is_some_and(|link| link.has_neighbours() && link.is_ethernet);
        let mut routes = [tables::default_routes(libc::AF_INET)?, tables::default_routes(libc::AF_INET6)?].concat();
        routes.retain(|(index, _)| has_arp(index));
        let named = self.settings.interfaces.iter().filter_map(|name| Some(self.snapshot.link(name)?.index));
        self.service_links = named.filter(has_arp).chain(routes.iter().map(|route| route.0)).collect();

        let routers = Vec::from_iter(routes.into_iter().filter_map(|(index, router)| Some((index, router?))));
        let ping_nodes = self.settings.ping_nodes.iter().filter_map(|ip| {
            let network =
                self.snapshot.addresses.iter().find(|local| network_contains(local, *ip) && has_arp(&local.index));
            Some((network?.index, *ip))
        });
        let all = BTreeSet::from_iter(ping_nodes.chain(routers.clone()));
        self.routers = all.into_iter().filter(|&(index, ip)| self.is_third((index, ip, BROADCAST_MAC))).collect();

        let links = BTreeSet::from_iter(self.routers.iter().map(|router| router.0).chain(self.service_links.clone()));
        self.sockets.retain(|index, _| links.contains(index));
        for index in links {
            let socket = self.sockets.remove(&index).map_or_else(|| packet::open_neighbour_listener(index), Ok)?;
            self.sockets.insert(index, socket);
        }

        let table = tables::neighbours()?;
        for neighbour in &table {
            self.learn_peer(*neighbour);
        }
        self.find_guests()?;
        self.has_default_router = routers.into_iter().any(|(index, ip)| {
            let entry = table.iter().find(|entry| (entry.0, entry.1) == (index, ip));
            self.is_third(entry.copied().unwrap_or((index, ip, BROADCAST_MAC)))
        });
        self.responders = self.responders.iter().copied().filter(|machine| self.is_third(*machine)).collect();
        let recent =
            table.into_iter().filter(|machine| self.is_neighbour(*machine) && !self.responders.contains(machine));
        let all = self.responders.iter().copied().chain(recent.filter(|machine| self.is_third(*machine)));
        self.neighbours = all.filter(|machine| !self.is_router(*machine)).take(MAX_NEIGHBOURS).collect();
        self.refreshed_at = Some(Instant::now());
        Ok(())
    }

    /// Finds the MAC addresses of the containers and virtual machines on the bridges below the probed interfaces.
    fn find_guests(&mut self) -> io::Result<()> {
        let (links, mut stack) = (&self.snapshot.links, BTreeSet::new());
        for link in self.sockets.keys().filter_map(|index| links.get(index)) {
            self.snapshot.collect_stack(link, &mut stack);
        }
        let ports =
            Vec::from_iter(stack.iter().filter_map(|index| links.get(index)).filter(|link| link.master.is_some()));
        let is_virtual = |port: &Link| matches!(port.kind.as_deref(), Some("tun" | "veth"));
        let entries = if ports.iter().any(|port| is_virtual(port)) { tables::bridged_macs()? } else { Vec::new() };
        let of_peers = entries.iter().filter(|(_, mac)| self.peer_macs.iter().any(|peer| peer.1 == *mac));
        self.peer_ports.extend(of_peers.map(|(port, _)| port));

        // The uplink of a node that is itself a container is a veth, so a port leads to a guest only if another is an uplink.
        let (uplinks, mut guests): (Vec<&Link>, _) =
            ports.iter().partition(|port| !is_virtual(port) || self.peer_ports.contains(&port.index));
        guests.retain(|port| uplinks.iter().any(|uplink| uplink.master == port.master));
        let of_guests = entries.into_iter().filter(|(index, _)| guests.iter().any(|port| port.index == *index));
        self.guest_macs = of_guests.map(|(_, mac)| mac).collect();
        Ok(())
    }

    /// Handles the frames that have arrived, and returns the result of the round if they decide it.
    fn receive(&mut self, cache: &InterfaceCache) -> Option<RoundResult> {
        let result = self.receive_frames(cache, true)?;
        self.has_been_answered |= result == RoundResult::Answered;
        self.streak = self.streak.saturating_add(1);
        Some(result)
    }

    /// Learns from the queued frames, and chooses the responder. Once a round has its result, only a router is chosen.
    fn receive_frames(&mut self, cache: &InterfaceCache, is_round_open: bool) -> Option<RoundResult> {
        let (mut senders, mut frame) = (Vec::new(), [0; 128]);
        for (index, mut socket) in self.sockets.iter().map(|(index, socket)| (*index, socket)) {
            let read = |_| socket.read(&mut frame).ok().map(|length| packet::parse_neighbour_sender(&frame[..length]));
            senders.extend((0..MAX_FRAMES).map_while(read).flatten().map(|(ip, mac)| (index, ip, mac)));
        }
        if senders.iter().filter(|sender| self.learn_peer(**sender)).count() > 0 {
            // A new MAC address of a peer may identify the uplink of a bridge.
            let _ = self.find_guests();
        }

        let is_candidate =
            |machine| self.is_router(machine) || self.is_neighbour(machine) || self.responders.contains(&machine);
        senders.retain(|sender| is_candidate(*sender) && self.is_third(*sender));
        let current = self.responders.first().copied().filter(|_| self.streak > 0);
        // A router is preferred, because a neighbour may be a guest of a peer, and die with it.
        senders.sort_by_key(|sender| (!self.is_router(*sender), Some(*sender) != current));
        let is_better = |best: &Machine| is_round_open || self.is_router(*best);
        if Some(senders.first().copied().filter(is_better)?) != current {
            // The sender may be a guest that has just started. After a failure, the earlier findings apply.
            let _ = self.refresh(cache);
        }

        let best = senders.into_iter().find(|sender| self.is_third(*sender))?;
        self.responders.retain(|responder| *responder != best);
        self.responders.insert(0, best);
        self.responders.truncate(MAX_NEIGHBOURS / 2);
        let is_certain = self.are_peers_known(best.0) || self.is_router(best);
        Some(if is_certain { RoundResult::Answered } else { RoundResult::Ambiguous })
    }

    /// Remembers the MAC address of a machine if it is a peer. Returns true if the address is new.
    fn learn_peer(&mut self, (index, ip, mac): Machine) -> bool {
        let is_peer = self.settings.peer_addresses.contains(&ip) && !self.is_local(ip);
        // A router that begins to answer for a dead peer (proxy ARP) must still count, or nothing would fail over.
        let is_proxy = || self.are_peers_known(index) && self.responders.iter().any(|responder| responder.2 == mac);
        is_peer && !is_proxy() && self.peer_macs.len() < MAX_PEER_MACS && self.peer_macs.insert((index, mac))
    }

    fn are_peers_known(&self, index: u32) -> bool {
        self.peer_macs.iter().filter(|peer| peer.0 == index).count() >= self.settings.peer_count
    }

    /// Returns false for this node, its guests, its peers and the virtual IPs.
    fn is_third(&self, (_, ip, mac): Machine) -> bool {
        let is_cluster_ip = self.settings.peer_addresses.contains(&ip) || self.settings.virtual_ips.contains(&ip);
        let mut macs =
            self.peer_macs.iter().map(|peer| peer.1).chain(self.snapshot.links.values().filter_map(Link::mac));
        !is_cluster_ip && !self.is_local(ip) && !self.guest_macs.contains(&mac) && !macs.any(|known| known == mac)
    }

    fn is_router(&self, (index, ip, _): Machine) -> bool {
        self.routers.contains(&(index, ip))
    }

    /// Returns true for an address of a service network. A port in the wrong VLAN receives ARP and ND packets too, but
    /// only from other networks and from link-local addresses.
    fn is_neighbour(&self, (index, ip, _): Machine) -> bool {
        self.service_links.contains(&index) && !is_link_local(ip) && self.is_on_link(index, ip)
    }

    fn is_on_link(&self, index: u32, ip: IpAddr) -> bool {
        self.snapshot.addresses.iter().any(|local| local.index == index && network_contains(local, ip))
    }

    fn is_local(&self, ip: IpAddr) -> bool {
        self.snapshot.addresses.iter().any(|local| local.ip == ip)
    }
}
