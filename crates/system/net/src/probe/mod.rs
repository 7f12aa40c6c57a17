//! Probes the network for hosts that have an address (R-TAKE-6).
//!
//! ARP probes and neighbour solicitations without a source address are sent every 20 ms. The addresses of a peer are
//! also probed by ICMP echo. Neighbours are probed with ordinary requests from a local address.

mod interfaces;
mod once;
mod responders;
mod target;
pub mod third_machines;

pub use once::is_neighbour_answering;
pub use target::ProbeTarget;
pub(crate) use target::neighbour_source;

use super::carrier::Carrier;
use super::icmp::Pinger;
use super::interface_cache::InterfaceCache;
use super::link::NetworkSnapshot;
use super::netlink::Netlink;
use super::packet::{self, ARP, IPV4, IPV6};
use anyhow::{Context, Result, bail};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::SockProtocol;
use responders::{Frame, ProbeSender, ResponderVerdict, Responders, draw_decoys};
use socket2::Socket;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use target::probe_source_address;
use tokio::sync::mpsc;

/// The interval between probe rounds, unless the caller sets another.
const DEFAULT_PROBE_INTERVAL: Duration = Duration::from_millis(20);
/// The text that an ICMP response reports in place of a MAC address.
pub const ECHO_RESPONDER: &str = "ICMP echo";
/// The number of recent echo requests whose replies are still accepted.
const MAX_PENDING_PINGS: usize = 256;

/// A result of probing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeEvent<K> {
    /// A round of probes was sent.
    Sent {
        /// The keys of all probed targets, so that hundreds of targets cause only one event.
        keys: Vec<K>,
    },
    /// A live host has the address (R-TAKE-18). Reported at most once per round and MAC address.
    Responded {
        /// The target's key.
        key: K,
        /// The responder's MAC address, or [`ECHO_RESPONDER`].
        mac: String,
        /// Whether the evidence is an echo reply, and not an ARP reply or a neighbour advertisement.
        is_echo: bool,
    },
    /// The ARP or ND replies with this MAC address come from a proxy or from the network's address table, so they do
    /// not indicate a live host. Reported only once.
    Proxy {
        /// The target's key.
        key: K,
        /// The MAC address in the replies.
        mac: String,
    },
    /// Another prober has sent an echo request to this host. Reported only while a target is probed by ICMP.
    ProbedByPeer,
    /// The probe could not be sent, or its responses could not be read.
    Failed {
        /// The target's key.
        key: K,
        /// A message for the operator.
        reason: String,
    },
}

fn format_mac(mac: [u8; 6]) -> String {
    mac.map(|byte| format!("{byte:02x}")).join(":")
}

/// The settings that an [`AddressProber`] shares with its thread.
struct ProbeSettings<K> {
    targets: Option<Vec<ProbeTarget<K>>>,
    /// Addresses that must not serve as decoys.
    virtual_ips: Arc<BTreeSet<IpAddr>>,
    period: Duration,
    stop: bool,
}

/// A handle to a thread that probes its targets periodically, and sleeps while there are none.
pub struct AddressProber<K> {
    settings: Arc<Mutex<ProbeSettings<K>>>,
    wake: UnixStream,
    thread: Option<JoinHandle<()>>,
}

impl<K: Clone + Ord + Send + 'static> AddressProber<K> {
    /// Starts the thread, and returns a channel with its events. Probing needs CAP_NET_RAW.
    pub fn start() -> io::Result<(AddressProber<K>, mpsc::UnboundedReceiver<ProbeEvent<K>>)> {
        let (events, receiver) = mpsc::unbounded_channel();
        // Sending fails only if the receiver has been dropped.
        let cache = Arc::new(InterfaceCache::new()?);
        Ok((AddressProber::with_callback(cache, || {}, move |event| drop(events.send(event)))?, receiver))
    }

    /// Starts the thread, which first calls `on_thread_start` and then `on_event` for each event.
    pub fn with_callback(
        cache: Arc<InterfaceCache>,
        on_thread_start: impl FnOnce() + Send + 'static,
        on_event: impl Fn(ProbeEvent<K>) + Send + 'static,
    ) -> io::Result<AddressProber<K>> {
        let (wake, wake_receiver) = UnixStream::pair()?;
        wake.set_nonblocking(true)?;
        wake_receiver.set_nonblocking(true)?;

        let settings = Arc::new(Mutex::new(ProbeSettings {
            targets: None,
            virtual_ips: Arc::default(),
            period: DEFAULT_PROBE_INTERVAL,
            stop: false,
        }));
        let worker = ProbeWorker {
            cache,
            netlink: Netlink::open(SockProtocol::NetlinkRoute, 0)?,
            sender: packet::open_sender()?,
            random: File::open("/dev/urandom")?,
            pinger: None,
            pending_pings: VecDeque::new(),
            listeners: BTreeMap::new(),
            local_macs: BTreeSet::new(),
            target_states: Vec::new(),
            on_event: Box::new(on_event),
        };

        let shared_settings = settings.clone();
        let thread = std::thread::Builder::new().name("ask-wire".into()).stack_size(256 << 10).spawn(move || {
            on_thread_start();
            worker.run(&shared_settings, &wake_receiver);
        })?;
        Ok(AddressProber { settings, wake, thread: Some(thread) })
    }

    /// Sets the interval between rounds, starting with the next round.
    pub fn set_period(&self, period: Duration) {
        self.settings.lock().unwrap_or_else(PoisonError::into_inner).period = period;
    }

    /// Sets the cluster's virtual IPs, which must not be used as decoys. A node that owns many of them would otherwise
    /// look like a proxy.
    pub fn set_virtual_ips(&self, ips: BTreeSet<IpAddr>) {
        self.settings.lock().unwrap_or_else(PoisonError::into_inner).virtual_ips = Arc::new(ips);
    }

    /// Replaces all targets. An unchanged target keeps its knowledge of proxies, and a new one is probed at once.
    pub fn set_targets(&self, targets: Vec<ProbeTarget<K>>) {
        self.settings.lock().unwrap_or_else(PoisonError::into_inner).targets = Some(targets);
        self.wake();
    }
}

impl<K> AddressProber<K> {
    fn wake(&self) {
        // The write fails only when thousands of wake-ups are pending, and then the thread wakes anyway.
        let _ = (&self.wake).write(&[0]);
    }
}

impl<K> Drop for AddressProber<K> {
    fn drop(&mut self) {
        self.settings.lock().unwrap_or_else(PoisonError::into_inner).stop = true;
        self.wake();
        if let Some(thread) = self.thread.take() {
            // The thread has already printed its panic, if it had one.
            let _ = thread.join();
        }
    }
}

/// A target and the evidence from its responses.
struct TargetState<K> {
    target: ProbeTarget<K>,
    responders: Responders,
    /// The index of the interface and the sender of the latest round.
    origin: Option<(u32, ProbeSender)>,
    reported_macs: BTreeSet<[u8; 6]>,
}

/// The state of the probing thread.
struct ProbeWorker<K> {
    cache: Arc<InterfaceCache>,
    netlink: Netlink,
    sender: Socket,
    random: File,
    pinger: Option<Pinger>,
    pending_pings: VecDeque<(IpAddr, u64)>,
    listeners: BTreeMap<(u32, u16), Socket>,
    local_macs: BTreeSet<[u8; 6]>,
    target_states: Vec<TargetState<K>>,
    on_event: Box<dyn Fn(ProbeEvent<K>) + Send>,
}

impl<K: Clone + Ord> ProbeWorker<K> {
    fn run(mut self, settings: &Mutex<ProbeSettings<K>>, wake_receiver: &UnixStream) {
        let mut next_round = Instant::now();
        loop {
            self.wait_for_input(wake_receiver, (!self.target_states.is_empty()).then_some(next_round));
            let _ = (&*wake_receiver).read(&mut [0; 64]); // Only drains the socket; the changes are in `settings`.

            let period = {
                let mut settings = settings.lock().unwrap_or_else(PoisonError::into_inner);
                if settings.stop {
                    return;
                }
                if settings.targets.take().is_some_and(|targets| self.replace_targets(targets, &settings.virtual_ips)) {
                    next_round = Instant::now();
                }
                settings.period
            };

            self.read_responses();
            let now = Instant::now();
            if now >= next_round && !self.target_states.is_empty() {
                self.send_round();
                next_round = (next_round + period).max(now);
            }
        }
    }

    fn wait_for_input(&self, wake_receiver: &UnixStream, until: Option<Instant>) {
        let mut fds = vec![PollFd::new(wake_receiver.as_fd(), PollFlags::POLLIN)];
        fds.extend(self.listeners.values().map(|socket| PollFd::new(socket.as_fd(), PollFlags::POLLIN)));
        if let Some(pinger) = &self.pinger {
            fds.extend(pinger.sockets().map(|socket| PollFd::new(socket, PollFlags::POLLIN)));
        }

        let timeout = until.map_or(PollTimeout::NONE, |until| {
            // Round up to whole milliseconds, because poll would otherwise return early and spin.
            let remaining_ms = until.saturating_duration_since(Instant::now()).as_micros().div_ceil(1000);
            PollTimeout::try_from(remaining_ms as u32).unwrap_or(PollTimeout::MAX)
        });
        // An interrupted or failed wait only makes the loop run early.
        let _ = poll(&mut fds, timeout);
    }

    /// Replaces the targets, and returns true if one of them is new.
    fn replace_targets(&mut self, targets: Vec<ProbeTarget<K>>, virtual_ips: &BTreeSet<IpAddr>) -> bool {
        let mut is_new = false;
        let identity = |target: &ProbeTarget<K>| (target.key.clone(), target.ip);
        let old = std::mem::take(&mut self.target_states);
        let mut old: BTreeMap<_, _> = old.into_iter().map(|state| (identity(&state.target), state)).collect();
        let excluded: BTreeSet<IpAddr> = targets.iter().map(|target| target.ip).chain(virtual_ips.clone()).collect();

        for target in targets {
            let existing = old.remove(&identity(&target)).filter(|state| state.target == target);
            is_new |= existing.is_none();
            let state = existing.unwrap_or_else(|| {
                let mut nonce = [0; 8];
                // If no random bytes are available, the payload still identifies the responder. Replies merely become
                // easier to forge.
                let _ = self.random.read_exact(&mut nonce);
                let decoys = draw_decoys(&mut self.random, (target.ip, target.prefix), &excluded);
                let responders = Responders::new(target.ip, decoys, nonce, target.uses_local_source);
                TargetState { target, responders, origin: None, reported_macs: BTreeSet::new() }
            });
            self.target_states.push(state);
        }

        if self.target_states.is_empty() {
            self.listeners.clear();
            self.pending_pings.clear();
            self.pinger = None;
        }
        is_new
    }

    fn send_round(&mut self) {
        let snapshot = match self.read_interfaces() {
            Ok(snapshot) => snapshot,
            Err(error) => return self.report_failure(&format!("the list of interfaces cannot be read: {error}")),
        };
        self.local_macs = snapshot.responding_macs().collect();

        let (mut used, mut keys) = (BTreeSet::new(), Vec::new());
        for position in 0..self.target_states.len() {
            self.target_states[position].reported_macs.clear();
            let target = self.target_states[position].target.clone();
            let probed = self.send_probes(&target, position, &snapshot, &mut used);
            let pinged = if target.icmp { self.ping(target.ip) } else { Ok(false) };
            match (probed, pinged) {
                _ if self.target_states[position].responders.is_undecided() => {}
                (Ok(true), _) | (_, Ok(true)) => keys.push(target.key),
                (Err(error), _) | (_, Err(error)) => {
                    self.emit(ProbeEvent::Failed { key: target.key, reason: format!("{error:#}") })
                }
                (Ok(false), Ok(false)) => {}
            }
        }

        if !keys.is_empty() {
            self.emit(ProbeEvent::Sent { keys });
        }
        self.listeners.retain(|listener, _| used.contains(listener));
    }

    /// Sends one round of ARP or ND probes for a target, and adds the listeners that it needs to `used`. Returns false
    /// if the target has no interface.
    fn send_probes(
        &mut self,
        target: &ProbeTarget<K>,
        position: usize,
        snapshot: &NetworkSnapshot,
        used: &mut BTreeSet<(u32, u16)>,
    ) -> Result<bool> {
        let Some(name) = &target.interface else { return Ok(false) };
        let (ip, link) = (target.ip, snapshot.link(name).with_context(|| format!("there is no interface {name}"))?);
        if !link.is_up() || snapshot.carrier(name) == Carrier::Down {
            bail!("no link on {name}, so it cannot be probed for {ip}");
        }
        if !link.has_neighbours() {
            return Ok(true);
        }

        let mac = link.mac().with_context(|| {
            format!("{name} is not Ethernet, so it cannot be probed for {ip} (`wire_check no` skips the probe)")
        })?;
        let source = if target.uses_local_source {
            neighbour_source(snapshot, link, ip)
        } else {
            probe_source_address(snapshot, link, ip)
        };
        if target.uses_local_source && source.is_none() {
            bail!("{name} has no address of its own from which to probe for {ip}");
        }

        let protocols: &[u16] = if ip.is_ipv4() { &[ARP, IPV4] } else { &[IPV6] };
        used.extend(protocols.iter().map(|protocol| (link.index, *protocol)));
        let sender = ProbeSender { mac, ip: source };
        self.target_states[position].origin = Some((link.index, sender));

        let mut frames = self.target_states[position].responders.next_round(sender);
        let unicast = target.virtual_mac.zip(frames.first());
        frames.extend(unicast.map(|(mac, (protocol, probe))| (*protocol, [&mac, &probe[mac.len()..]].concat())));
        self.send_frames(link.index, frames).with_context(|| format!("cannot probe for {ip} on {name}"))?;
        Ok(true)
    }

    /// Sends frames on an interface, and listens there for their replies.
    fn send_frames(&mut self, index: u32, frames: Vec<Frame>) -> io::Result<()> {
        for (protocol, frame) in frames {
            if let Entry::Vacant(entry) = self.listeners.entry((index, protocol)) {
                entry.insert(packet::open_reply_listener((index, protocol))?);
            }
            self.sender.send_to(&frame, &packet::egress_address(index, protocol))?;
        }
        Ok(())
    }

    fn ping(&mut self, ip: IpAddr) -> Result<bool> {
        let failed = || format!("cannot ping {ip}");
        let pinger = match self.pinger.take() {
            Some(pinger) => pinger,
            None => Pinger::new().with_context(failed)?,
        };
        let sent = self.pinger.insert(pinger).probe_peer(ip).with_context(failed)?;
        self.pending_pings.push_back((ip, sent));
        if self.pending_pings.len() > MAX_PENDING_PINGS {
            self.pending_pings.pop_front();
        }
        Ok(true)
    }

    fn read_responses(&mut self) {
        let (mut responses, mut failure) = (Vec::new(), None);
        for ((index, protocol), socket) in &self.listeners {
            let mut frame = [0; 1514];
            loop {
                match (&*socket).read(&mut frame) {
                    Ok(length) => responses.push((*index, *protocol, frame[..length].to_vec())),
                    Err(error) if error.raw_os_error() == Some(Errno::EINTR as i32) => {}
                    // The next round reports an interface that is down.
                    Err(error) if matches!(error.raw_os_error(), Some(libc::EAGAIN | libc::ENETDOWN)) => break,
                    Err(error) => {
                        failure = Some(format!("responses cannot be read: {error}"));
                        break;
                    }
                }
            }
        }
        if let Some(reason) = failure {
            self.report_failure(&reason);
        }

        for (index, protocol, frame) in responses {
            if let Some(reply) =
                packet::parse_neighbour_reply(protocol, &frame).filter(|reply| !self.local_macs.contains(&reply.mac))
            {
                self.on_reply(index, &reply);
            } else if let Some((from, payload)) = packet::parse_echo_reply(protocol, &frame) {
                for position in 0..self.target_states.len() {
                    if let Some(mac) = self.target_states[position].responders.on_echo(from, payload) {
                        self.report_alive(position, mac, true);
                    }
                }
            }
        }

        let (echoes, is_probed) = self.pinger.as_ref().map(Pinger::receive_with_probes).unwrap_or_default();
        if is_probed {
            self.emit(ProbeEvent::ProbedByPeer);
        }
        for echo in echoes.into_iter().filter(|echo| self.pending_pings.contains(echo)) {
            let pinged = self.target_states.iter().filter(|state| state.target.icmp && state.target.ip == echo.0);
            for state in pinged {
                let key = state.target.key.clone();
                self.emit(ProbeEvent::Responded { key, mac: ECHO_RESPONDER.into(), is_echo: true });
            }
        }
    }

    fn on_reply(&mut self, index: u32, reply: &packet::NeighbourReply) {
        for position in 0..self.target_states.len() {
            let state = &mut self.target_states[position];
            let Some((_, sender)) = state.origin.filter(|(origin, _)| *origin == index) else { continue };
            match state.responders.on_reply(reply) {
                Some(ResponderVerdict::Alive) => self.report_alive(position, reply.mac, false),
                Some(ResponderVerdict::AddressTable) => {
                    let key = state.target.key.clone();
                    self.emit(ProbeEvent::Proxy { key, mac: format_mac(reply.mac) });
                }
                Some(ResponderVerdict::Discovered) => {
                    let frames = state.responders.test_frames(sender, reply.mac);
                    // The next round repeats the tests, and reports an error.
                    let _ = self.send_frames(index, frames);
                }
                None => {}
            }
        }
    }

    fn report_alive(&mut self, position: usize, mac: [u8; 6], is_echo: bool) {
        if self.target_states[position].reported_macs.insert(mac) {
            let key = self.target_states[position].target.key.clone();
            self.emit(ProbeEvent::Responded { key, mac: format_mac(mac), is_echo });
        }
    }

    fn report_failure(&self, reason: &str) {
        for state in &self.target_states {
            self.emit(ProbeEvent::Failed { key: state.target.key.clone(), reason: reason.to_owned() });
        }
    }

    fn emit(&self, event: ProbeEvent<K>) {
        (self.on_event)(event);
    }
}
