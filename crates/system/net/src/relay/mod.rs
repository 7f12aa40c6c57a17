//! Forwards requests that still reach this node during a planned move to the address's next owner.
//!
//! The kernel separates these requests from the traffic that is still handled locally (`rules/relay.rs`). They are
//! queued until a node of the cluster announces the address, and are then forwarded to that node with only their MAC
//! addresses changed. Relaying ends after one second, and the thread sleeps until the next move.
//!
//! Rule R-TAKE-12: Clients learn the new location of an address slightly late, so the old owner forwards their requests
//! after a clean stop. Anyone can send an announcement, so it counts only from a live node or the address's virtual
//! MAC.

mod unread;

use super::netlink::Netlink;
use super::packet::{self, ARP, IPV4, IPV6};
use super::rules::relay::{OTHER_HOST, RELAYED_SET, TABLE};
use super::rules::{NETDEV, NftBatch, commit_batch, owned};
use crate::{ScopedIp, sys};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{MsgFlags, SockProtocol, recv};
use socket2::{SockFilter, Socket};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::net::UnixStream;
use std::sync::mpsc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use unread::SocketDrain;

/// The age beyond which a request is not forwarded, because the client has retried or given up.
pub(crate) const MAX_REQUEST_AGE: Duration = Duration::from_millis(100);
/// How long an address is relayed after its stop. By then all neighbours have learned its new location.
pub(crate) const RELAY_DURATION: Duration = Duration::from_secs(1);
/// The maximum total size of the queued requests, in bytes.
const MAX_QUEUED_BYTES: usize = 4 << 20;
/// The maximum number of frames that are read from one socket in one loop iteration.
const FRAMES_PER_READ_MAX: usize = 256;
/// The length of the header that the kernel puts before each frame (see [`sys::enable_offload_header`]).
const OFFLOAD_HEADER_LEN: usize = 10;
/// The length of the largest frame that the kernel's segmentation offloads produce, including headers.
const MAX_FRAME_LEN: usize = (64 << 10) + 256;
type MacAddress = [u8; 6];

/// The interface on which an address was served, and the means to identify the other nodes on it.
pub(crate) struct ServiceLocation {
    /// The interface that receives and forwards the requests. For a virtual MAC, which is about to be deleted, it is the parent.
    pub index: u32,
    pub interface: String,
    pub service_mac: MacAddress,
    /// The MAC address of the interface that forwards the requests.
    pub source_mac: MacAddress,
    /// The ARP or ND requests for the nodes of the cluster on this network, each with its protocol.
    pub neighbour_requests: Vec<(u16, Vec<u8>)>,
    pub node_ips: BTreeSet<IpAddr>,
}

/// A command for the relay thread.
pub(crate) enum RelayCommand {
    /// Starts relaying an address. `done` is notified once the address can be removed.
    Release { ip: IpAddr, location: ServiceLocation, done: oneshot::Sender<()> },
    /// Stops relaying an address, so that its requests are handled locally again.
    Reclaim { ip: IpAddr, done: mpsc::Sender<()> },
}

/// A handle to the thread that forwards requests. The thread ends when the handle is dropped.
#[derive(Debug)]
pub struct Relay {
    commands: mpsc::Sender<RelayCommand>,
    wake: UnixStream,
}

impl Relay {
    /// Starts the thread, which first calls `on_thread_start`.
    ///
    /// # Errors
    /// Fails if the thread or a socket cannot be created. Later refusals by the kernel are logged, and nothing is
    /// forwarded then.
    pub fn start(on_thread_start: impl FnOnce() + Send + 'static) -> io::Result<Relay> {
        let (wake, wake_receiver) = UnixStream::pair()?;
        wake.set_nonblocking(true)?;
        wake_receiver.set_nonblocking(true)?;

        let (commands, command_receiver) = mpsc::channel();
        let worker = RelayWorker {
            netlink: Netlink::open(SockProtocol::NetlinkNetFilter, 0)?,
            interfaces: BTreeSet::new(),
            sockets: BTreeMap::new(),
            relayed: BTreeMap::new(),
            node_macs: BTreeMap::new(),
            queued_bytes: 0,
            socket_drain: SocketDrain::default(),
        };

        std::thread::Builder::new().name("pass-on".into()).stack_size(256 << 10).spawn(move || {
            on_thread_start();
            worker.run(&command_receiver, &wake_receiver);
        })?;
        Ok(Relay { commands, wake })
    }

    pub(crate) fn send(&self, command: RelayCommand) {
        // Sending fails only if the thread has exited. A waiting caller notices that because its `done` channel closes.
        let _ = self.commands.send(command);
    }

    pub(crate) fn wake(&self) {
        // If the socket is full, the thread wakes anyway.
        let _ = (&self.wake).write(&[0]);
    }
}

/// A request that is waiting for the next owner, exactly as it was received.
struct QueuedRequest {
    received_at: Instant,
    protocol: u16,
    bytes: Vec<u8>,
}

/// An address that this node has released and is relaying.
struct RelayedAddress {
    until: Instant,
    index: u32,
    /// The local MAC address to which clients are still sending their requests.
    service_mac: MacAddress,
    /// The source of forwarded requests. It differs from `service_mac` if that is a virtual MAC, which the next owner
    /// has too.
    source_mac: MacAddress,
    /// The MAC address that announced the address last, as long as it is not known to belong to a node of the cluster.
    unverified_owner: Option<MacAddress>,
    next_owner: Option<MacAddress>,
    queue: VecDeque<QueuedRequest>,
}

/// The state of the relay thread.
struct RelayWorker {
    /// The socket that owns the table. It stays open, because closing such a socket briefly blocks the kernel's
    /// nftables.
    netlink: Netlink,
    /// The interfaces that have relay rules; empty if the table does not exist.
    interfaces: BTreeSet<String>,
    /// The packet sockets, by interface index and protocol.
    sockets: BTreeMap<(u32, u16), Socket>,
    relayed: BTreeMap<IpAddr, RelayedAddress>,
    /// The MAC addresses that have replied for each node's IP address. If two reply for the same node, neither is
    /// trusted.
    node_macs: BTreeMap<IpAddr, BTreeSet<MacAddress>>,
    /// The total size of the queued requests.
    queued_bytes: usize,
    socket_drain: SocketDrain,
}

impl RelayWorker {
    fn run(mut self, commands: &mpsc::Receiver<RelayCommand>, mut wake_receiver: &UnixStream) {
        loop {
            self.wait_for_input(wake_receiver);
            let _ = wake_receiver.read(&mut [0; 64]); // Only drains the socket.
            if !self.handle_commands(commands) {
                return;
            }
            self.receive_frames();

            let now = Instant::now();
            let expired: Vec<IpAddr> =
                self.relayed.iter().filter(|(_, relayed)| now >= relayed.until).map(|(ip, _)| *ip).collect();
            if expired.len() == self.relayed.len() {
                self.enter_idle();
            } else {
                self.stop_relaying(&expired);
            }
        }
    }

    fn wait_for_input(&self, wake_receiver: &UnixStream) {
        let mut fds = vec![PollFd::new(wake_receiver.as_fd(), PollFlags::POLLIN)];
        fds.extend(self.sockets.values().map(|socket| PollFd::new(socket.as_fd(), PollFlags::POLLIN)));
        let until = self.relayed.values().map(|relayed| relayed.until).min();
        let timeout = until.map_or(PollTimeout::NONE, |until| {
            // Add one millisecond, because poll would otherwise return early and spin.
            let remaining_ms = until.saturating_duration_since(Instant::now()).as_millis() + 1;
            PollTimeout::try_from(remaining_ms as u32).unwrap_or(PollTimeout::MAX)
        });
        // An interrupted or failed wait only makes the loop run early.
        let _ = poll(&mut fds, timeout);
    }

    /// Handles all pending commands. Returns false if the channel is closed.
    fn handle_commands(&mut self, commands: &mpsc::Receiver<RelayCommand>) -> bool {
        let (mut releases, mut waiters) = (BTreeMap::new(), Vec::new());
        let is_connected = loop {
            match commands.try_recv() {
                Ok(RelayCommand::Release { ip, location, done }) => {
                    let until = Instant::now() + RELAY_DURATION;
                    match self.relayed.get_mut(&ip) {
                        Some(relayed) => relayed.until = relayed.until.max(until),
                        None => drop(releases.insert(ip, (location, until))),
                    }
                    waiters.push(done);
                }
                Ok(RelayCommand::Reclaim { ip, done }) => {
                    releases.remove(&ip);
                    self.stop_relaying(&[ip]);
                    // The caller may have stopped waiting.
                    let _ = done.send(());
                }
                Err(error) => break error == mpsc::TryRecvError::Empty,
            }
        };

        if !releases.is_empty() {
            match self.start_relaying(releases) {
                Ok(ips) => self.socket_drain.wait_until_drained(&ips),
                Err(error) => tracing::debug!("requests for moving virtual IPs will not be relayed: {error}"),
            }
        }
        for done in waiters {
            let _ = done.send(());
        }
        is_connected
    }

    fn start_relaying(
        &mut self,
        releases: BTreeMap<IpAddr, (ServiceLocation, Instant)>,
    ) -> anyhow::Result<Vec<IpAddr>> {
        let mut interfaces = self.interfaces.clone();
        for (location, _) in releases.values() {
            for protocol in [ARP, IPV4, IPV6] {
                if let Entry::Vacant(entry) = self.sockets.entry((location.index, protocol)) {
                    entry.insert(open_relay_socket(location.index, protocol)?);
                }
            }
            if location.source_mac != location.service_mac {
                sys::accept_mac(&self.sockets[&(location.index, ARP)], location.index, location.service_mac)?;
            }
            interfaces.insert(location.interface.clone());
        }

        let ips: Vec<IpAddr> = releases.keys().copied().collect();
        let elements: Vec<ScopedIp> = ips.iter().map(|ip| (*ip).into()).collect();
        let add_changes = |batch: &mut NftBatch| {
            interfaces.difference(&self.interfaces).for_each(|interface| batch.add_relay_chain(interface));
            batch.add_addresses(RELAYED_SET, &elements);
        };
        let result = if self.interfaces.is_empty() {
            owned::create_owned_table(&self.netlink, NETDEV, TABLE, |batch| {
                batch.add_relay_sets();
                add_changes(batch);
            })
        } else {
            let mut batch = owned::begin_batch(&self.netlink, NETDEV, TABLE);
            add_changes(&mut batch);
            commit_batch(&self.netlink, batch)
        };
        result?;
        self.interfaces = interfaces;

        let mut neighbour_requests = BTreeSet::new();
        for (ip, (location, until)) in releases {
            let ServiceLocation { index, service_mac, source_mac, .. } = location;
            self.node_macs.extend(location.node_ips.into_iter().map(|node_ip| (node_ip, BTreeSet::new())));
            neighbour_requests
                .extend(location.neighbour_requests.into_iter().map(|(protocol, frame)| (index, protocol, frame)));
            let (unverified_owner, next_owner, queue) = (None, None, VecDeque::new());
            self.relayed.insert(
                ip,
                RelayedAddress { until, index, service_mac, source_mac, unverified_owner, next_owner, queue },
            );
        }
        for (index, protocol, frame) in neighbour_requests {
            self.send_frame((index, protocol), &[&[0; OFFLOAD_HEADER_LEN], &frame[..]].concat());
        }
        Ok(ips)
    }

    fn stop_relaying(&mut self, ips: &[IpAddr]) {
        let mut elements: Vec<ScopedIp> = Vec::new();
        for (ip, relayed) in ips.iter().filter_map(|ip| self.relayed.remove_entry(ip)) {
            self.queued_bytes -= relayed.queue.iter().map(|request| request.bytes.len()).sum::<usize>();
            elements.push(ip.into());
        }
        if elements.is_empty() {
            return;
        }
        let mut batch = owned::begin_batch(&self.netlink, NETDEV, TABLE);
        batch.remove_addresses(RELAYED_SET, &elements);
        if let Err(error) = commit_batch(&self.netlink, batch) {
            tracing::debug!("{error}");
            self.remove_table();
        }
    }

    fn remove_table(&mut self) {
        match owned::remove_owned_table(&self.netlink, NETDEV, TABLE) {
            Ok(()) => self.interfaces.clear(),
            Err(error) => tracing::warn!("cannot remove the nftables table {TABLE}: {error}"),
        }
    }

    /// Releases the table and the sockets once no address is being relayed.
    fn enter_idle(&mut self) {
        self.relayed.clear();
        self.node_macs.clear();
        self.queued_bytes = 0;
        if !self.interfaces.is_empty() {
            self.remove_table();
        }

        if !self.sockets.is_empty() {
            let sockets = std::mem::take(&mut self.sockets);
            // The kernel takes about 10 ms to close each socket, which would delay the next move.
            std::thread::spawn(move || drop(sockets));
        }
    }

    fn receive_frames(&mut self) {
        if self.sockets.is_empty() {
            return;
        }
        let mut buffer = vec![0; MAX_FRAME_LEN];
        for key in self.sockets.keys().copied().collect::<Vec<_>>() {
            for _ in 0..FRAMES_PER_READ_MAX {
                let Ok(length) = recv(self.sockets[&key].as_raw_fd(), &mut buffer, MsgFlags::MSG_TRUNC) else { break };
                if let Some(bytes) = buffer.get(..length) {
                    self.handle_frame(key, bytes);
                }
            }
        }
    }

    fn handle_frame(&mut self, (index, protocol): (u32, u16), bytes: &[u8]) {
        let Some(frame) = bytes.get(OFFLOAD_HEADER_LEN..) else { return };
        let Some(relayed) = destination_ip(frame, protocol).and_then(|ip| self.relayed.get_mut(&ip)) else {
            let announcement = match protocol {
                ARP => packet::parse_arp_reply(frame),
                IPV6 => packet::parse_advertisement(frame),
                _ => None,
            };
            if let Some((ip, mac)) = announcement {
                self.handle_announcement(index, ip, mac);
            }
            return;
        };

        // While a packet capture is running, frames that are really for another host are received too.
        if relayed.index != index || frame[..6] != relayed.service_mac {
            return;
        }
        let request = QueuedRequest { received_at: Instant::now(), protocol, bytes: bytes.to_vec() };
        if let Some(next_owner) = relayed.next_owner {
            let source_mac = relayed.source_mac;
            self.forward((index, source_mac, next_owner), request);
        } else if self.queued_bytes + bytes.len() <= MAX_QUEUED_BYTES {
            self.queued_bytes += bytes.len();
            relayed.queue.push_back(request);
        }
    }

    /// Handles an ARP reply or neighbour advertisement, which reports that `mac` has `ip`. Forwards the queued requests
    /// of each address whose next owner is now verified.
    fn handle_announcement(&mut self, index: u32, ip: IpAddr, mac: MacAddress) {
        if let Some(macs) = self.node_macs.get_mut(&ip).filter(|macs| macs.len() < 2) {
            macs.insert(mac);
        } else if let Some(relayed) = self.relayed.get_mut(&ip).filter(|relayed| relayed.index == index) {
            relayed.unverified_owner = Some(mac).filter(|mac| *mac != relayed.source_mac);
        }

        let is_node_mac = |mac: &MacAddress| self.node_macs.values().any(|macs| macs.iter().eq([mac]));
        let mut ready = Vec::new();
        for relayed in self.relayed.values_mut() {
            // Forwarding to the virtual MAC keeps the client's destination, so the announcement needs no verification.
            if let Some(next_owner) = relayed
                .unverified_owner
                .take_if(|unverified_owner| *unverified_owner == relayed.service_mac || is_node_mac(unverified_owner))
            {
                relayed.next_owner = Some(next_owner);
                ready.push(((relayed.index, relayed.source_mac, next_owner), std::mem::take(&mut relayed.queue)));
            }
        }

        for (route, queue) in ready {
            for request in queue {
                self.queued_bytes -= request.bytes.len();
                self.forward(route, request);
            }
        }
    }

    fn forward(&self, (index, source_mac, next_owner): (u32, MacAddress, MacAddress), mut request: QueuedRequest) {
        if request.received_at.elapsed() < MAX_REQUEST_AGE {
            request.bytes[OFFLOAD_HEADER_LEN..][..6].copy_from_slice(&next_owner);
            request.bytes[OFFLOAD_HEADER_LEN + 6..][..6].copy_from_slice(&source_mac);
            self.send_frame((index, request.protocol), &request.bytes);
        }
    }

    fn send_frame(&self, key: (u32, u16), bytes: &[u8]) {
        // Errors are ignored, because any network may lose a frame.
        let _ = self.sockets.get(&key).map(|socket| socket.send_to(bytes, &packet::egress_address(key.0, key.1)));
    }
}

/// Opens a socket that receives the requests that the relay rules divert, and also ARP packets and neighbour
/// advertisements.
fn open_relay_socket(index: u32, protocol: u16) -> io::Result<Socket> {
    const LOAD: u16 = 0x20;
    const LOAD_BYTE: u16 = 0x30;
    const JUMP_IF_EQUAL: u16 = 0x15;
    const RETURN: u16 = 0x06;
    const PACKET_TYPE: u32 = (libc::SKF_AD_OFF + libc::SKF_AD_PKTTYPE) as u32;
    const ADVERTISEMENT: u32 = 136;

    let socket = packet::open_sender()?;
    sys::enable_offload_header(&socket)?;
    if protocol != ARP {
        // IPv4 has no neighbour advertisements, so its filter compares the protocol with a value that never matches.
        socket.attach_filter(&[
            SockFilter::new(LOAD, 0, 0, PACKET_TYPE),
            SockFilter::new(JUMP_IF_EQUAL, 4, 0, OTHER_HOST.into()),
            SockFilter::new(LOAD_BYTE, 0, 0, 20),
            SockFilter::new(JUMP_IF_EQUAL, 0, 3, if protocol == IPV6 { libc::IPPROTO_ICMPV6 as u32 } else { u32::MAX }),
            SockFilter::new(LOAD_BYTE, 0, 0, 54),
            SockFilter::new(JUMP_IF_EQUAL, 0, 1, ADVERTISEMENT),
            SockFilter::new(RETURN, 0, 0, u32::MAX),
            SockFilter::new(RETURN, 0, 0, 0),
        ])?;
    }
    socket.bind(&packet::egress_address(index, protocol))?;
    Ok(socket)
}

fn destination_ip(frame: &[u8], protocol: u16) -> Option<IpAddr> {
    match protocol {
        IPV4 => Some(Ipv4Addr::from(<[u8; 4]>::try_from(frame.get(30..34)?).ok()?).into()),
        IPV6 => Some(Ipv6Addr::from(<[u8; 16]>::try_from(frame.get(38..54)?).ok()?).into()),
        _ => None,
    }
}
