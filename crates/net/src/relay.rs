//! Requests that still reach this machine when it gives an address up in order: the next owner gets them (R-TAKE-12).
//!
//! The kernel parts them from what is answered here (`rules/relay.rs`). They wait until a machine of the cluster announces the
//! address, and then go on to it, with another hardware address and nothing else changed. All of this ends a second later; till
//! the next move one thread sleeps.

mod handover;
mod unread;

use super::gate::commit;
use super::netlink::Netlink;
use super::packet::{self, ARP, IPV4, IPV6};
use super::rules::relay::{GIVEN, OTHER_HOST, TABLE};
use super::rules::{Batch, NETDEV, owned};
use crate::{ScopedIp, sys};
pub(super) use handover::Handover;
use handover::Place;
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
use unread::Programs;

/// Whoever is announced to be stopped and is not is asked again after that.
const ANNOUNCED: Duration = Duration::from_millis(50);
/// An older request is not passed on: whoever sent it has asked again, or given up.
const FRESH: Duration = Duration::from_millis(100);
/// From the stop on; by then all neighbours have heard where the address is.
const SPAN: Duration = Duration::from_secs(1);
/// Bytes of requests that wait.
const ROOM: usize = 4 << 20;
/// Frames of one socket that are looked at together.
const TOGETHER: usize = 256;
/// What the kernel puts before each frame ([`sys::with_offloads`]).
const OFFLOADS: usize = 10;
/// The longest that the kernel puts together of what belongs together, with room for headers.
const LONGEST: usize = (64 << 10) + 256;
type Hardware = [u8; 6];

enum Order {
    /// Without `done` it is announced only; it hears what else can go at once.
    GiveUp {
        ip: IpAddr,
        place: Place,
        done: Option<oneshot::Sender<BTreeSet<IpAddr>>>,
    },
    TakeBack {
        ip: IpAddr,
        done: mpsc::Sender<()>,
    },
}

/// The thread that passes requests on. It ends when this is dropped.
#[derive(Debug)]
pub struct Relay {
    orders: mpsc::Sender<Order>,
    wake: UnixStream,
}

impl Relay {
    /// Starts the thread, which does `begin` first.
    ///
    /// # Errors
    /// No thread or no socket can be had. What the kernel refuses later is logged, and then nothing is passed on.
    pub fn start(begin: impl FnOnce() + Send + 'static) -> io::Result<Relay> {
        let (wake, woken) = UnixStream::pair()?;
        wake.set_nonblocking(true)?;
        woken.set_nonblocking(true)?;
        let (orders, ordered) = mpsc::channel();
        let desk = Desk {
            netlink: Netlink::open(SockProtocol::NetlinkNetFilter, 0)?,
            interfaces: BTreeSet::new(),
            ears: BTreeMap::new(),
            given: BTreeMap::new(),
            hardware: BTreeMap::new(),
            waiting: 0,
            programs: Programs::default(),
        };
        std::thread::Builder::new().name("pass-on".into()).stack_size(256 << 10).spawn(move || {
            begin();
            desk.run(&ordered, &woken);
        })?;
        Ok(Relay { orders, wake })
    }

    fn send(&self, order: Order) {
        // Fails only when the thread has ended; whoever waits for it hears that.
        let _ = self.orders.send(order);
    }

    fn wake(&self) {
        // A full pipe wakes it already.
        let _ = (&self.wake).write(&[0]);
    }
}

/// A request that waits, as it came.
struct Waiting {
    at: Instant,
    protocol: u16,
    bytes: Vec<u8>,
}

/// An address that was given up.
struct Given {
    until: Instant,
    index: u32,
    /// Ours, to which its requests still come.
    hardware: Hardware,
    /// The source of forwarded requests. It differs from `hardware` if that is a virtual MAC, which the next owner has too.
    sender: Hardware,
    /// Who announced it last, before it was known whether that is a machine of the cluster.
    claimed: Option<Hardware>,
    next: Option<Hardware>,
    waiting: VecDeque<Waiting>,
}

struct Desk {
    /// Owns the table. Kept open: the kernel's tables stand still for a moment when such a socket is closed.
    netlink: Netlink,
    /// Those that have their rules; none: there is no table.
    interfaces: BTreeSet<String>,
    /// By interface and protocol.
    ears: BTreeMap<(u32, u16), Socket>,
    given: BTreeMap<IpAddr, Given>,
    /// Who answers for the machines of the cluster. Where two do, neither is believed.
    hardware: BTreeMap<IpAddr, BTreeSet<Hardware>>,
    /// Bytes that wait.
    waiting: usize,
    programs: Programs,
}

impl Desk {
    fn run(mut self, orders: &mpsc::Receiver<Order>, mut woken: &UnixStream) {
        loop {
            self.wait(woken);
            let _ = woken.read(&mut [0; 64]); // Only empties it.
            if !self.obey(orders) {
                return;
            }
            self.listen();
            let now = Instant::now();
            let over: Vec<IpAddr> =
                self.given.iter().filter(|(_, given)| now >= given.until).map(|(ip, _)| *ip).collect();
            if over.len() == self.given.len() {
                self.rest();
            } else {
                over.into_iter().for_each(|ip| self.take_back(ip));
            }
        }
    }

    fn wait(&self, woken: &UnixStream) {
        let mut fds = vec![PollFd::new(woken.as_fd(), PollFlags::POLLIN)];
        fds.extend(self.ears.values().map(|ear| PollFd::new(ear.as_fd(), PollFlags::POLLIN)));
        let until = self.given.values().map(|given| given.until).min();
        let timeout = until.map_or(PollTimeout::NONE, |until| {
            // One more millisecond, because poll rounds down and would spin.
            let left = until.saturating_duration_since(Instant::now()).as_millis() + 1;
            PollTimeout::try_from(left as u32).unwrap_or(PollTimeout::MAX)
        });
        // An interrupted or refused wait only makes this round come early.
        let _ = poll(&mut fds, timeout);
    }

    /// Does all that was ordered; false if nothing will be any more.
    fn obey(&mut self, orders: &mpsc::Receiver<Order>) -> bool {
        let (mut leaving, mut told) = (BTreeMap::new(), Vec::new());
        let goes_on = loop {
            match orders.try_recv() {
                Ok(Order::GiveUp { ip, place, done }) => {
                    let until = Instant::now() + if done.is_some() { SPAN } else { ANNOUNCED };
                    match self.given.get_mut(&ip) {
                        Some(given) => given.until = given.until.max(until),
                        None => drop(leaving.insert(ip, (place, until))),
                    }
                    told.extend(done);
                }
                Ok(Order::TakeBack { ip, done }) => {
                    leaving.remove(&ip);
                    self.take_back(ip);
                    // Whoever gave up waiting needs no word.
                    let _ = done.send(());
                }
                Err(error) => break error == mpsc::TryRecvError::Empty,
            }
        };
        if !leaving.is_empty() {
            match self.give_up(leaving) {
                Ok(ips) => self.programs.let_answer(&ips),
                Err(error) => tracing::debug!("requests for moving virtual IPs will not be relayed: {error}"),
            }
        }
        for done in told {
            let _ = done.send(self.given.keys().copied().collect());
        }
        goes_on
    }

    fn give_up(&mut self, leaving: BTreeMap<IpAddr, (Place, Instant)>) -> Result<Vec<IpAddr>, String> {
        let refused = |error: io::Error| error.to_string();
        let mut interfaces = self.interfaces.clone();
        for (place, _) in leaving.values() {
            for protocol in [ARP, IPV4, IPV6] {
                if let Entry::Vacant(free) = self.ears.entry((place.index, protocol)) {
                    free.insert(ear(place.index, protocol).map_err(refused)?);
                }
            }
            if place.sender != place.hardware {
                sys::accept_mac(&self.ears[&(place.index, ARP)], place.index, place.hardware).map_err(refused)?;
            }
            interfaces.insert(place.interface.clone());
        }
        let ips: Vec<IpAddr> = leaving.keys().copied().collect();
        let elements: Vec<ScopedIp> = ips.iter().map(|ip| (*ip).into()).collect();
        let extend = |batch: &mut Batch| {
            interfaces.difference(&self.interfaces).for_each(|interface| batch.relay_on(interface));
            batch.put_in(GIVEN, &elements);
        };
        let result = if self.interfaces.is_empty() {
            owned::create(&self.netlink, NETDEV, TABLE, |batch| {
                batch.relay();
                extend(batch);
            })
        } else {
            let mut batch = owned::batch(&self.netlink, NETDEV, TABLE);
            extend(&mut batch);
            commit(&self.netlink, batch)
        };
        result.map_err(|error| error.to_string())?;
        self.interfaces = interfaces;
        let mut calls = BTreeSet::new();
        for (ip, (place, until)) in leaving {
            let Place { index, hardware, sender, .. } = place;
            self.hardware.extend(place.machines.into_iter().map(|machine| (machine, BTreeSet::new())));
            calls.extend(place.calls.into_iter().map(|(protocol, frame)| (index, protocol, frame)));
            let (claimed, next, waiting) = (None, None, VecDeque::new());
            self.given.insert(ip, Given { until, index, hardware, sender, claimed, next, waiting });
        }
        for (index, protocol, frame) in calls {
            self.send((index, protocol), &[&[0; OFFLOADS], &frame[..]].concat());
        }
        Ok(ips)
    }

    fn take_back(&mut self, ip: IpAddr) {
        let Some(given) = self.given.remove(&ip) else { return };
        self.waiting -= given.waiting.iter().map(|request| request.bytes.len()).sum::<usize>();
        let mut batch = owned::batch(&self.netlink, NETDEV, TABLE);
        batch.take_out(GIVEN, &[ip.into()]);
        if let Err(error) = commit(&self.netlink, batch) {
            tracing::debug!("{error}");
            self.remove_table();
        }
    }

    fn remove_table(&mut self) {
        match owned::remove(&self.netlink, NETDEV, TABLE) {
            Ok(()) => self.interfaces.clear(),
            Err(error) => tracing::warn!("cannot remove the nftables table {TABLE}: {error}"),
        }
    }

    /// Nothing moves any more.
    fn rest(&mut self) {
        self.given.clear();
        self.hardware.clear();
        self.waiting = 0;
        if !self.interfaces.is_empty() {
            self.remove_table();
        }
        if !self.ears.is_empty() {
            let ears = std::mem::take(&mut self.ears);
            // The kernel takes some 10 ms to close each, for which the next move would wait.
            std::thread::spawn(move || drop(ears));
        }
    }

    fn listen(&mut self) {
        if self.ears.is_empty() {
            return;
        }
        let mut buffer = vec![0; LONGEST];
        for place in self.ears.keys().copied().collect::<Vec<_>>() {
            for _ in 0..TOGETHER {
                let Ok(length) = recv(self.ears[&place].as_raw_fd(), &mut buffer, MsgFlags::MSG_TRUNC) else { break };
                if let Some(bytes) = buffer.get(..length) {
                    self.hear(place, bytes);
                }
            }
        }
    }

    fn hear(&mut self, (index, protocol): (u32, u16), bytes: &[u8]) {
        let Some(frame) = bytes.get(OFFLOADS..) else { return };
        let Some(given) = destination(frame, protocol).and_then(|ip| self.given.get_mut(&ip)) else {
            let answer = match protocol {
                ARP => packet::arp_reply(frame),
                IPV6 => packet::advertised(frame),
                _ => None,
            };
            if let Some((ip, hardware)) = answer {
                self.learn(index, ip, hardware);
            }
            return;
        };
        // What is really for another host is seen, too, where somebody records the wire.
        if given.index != index || frame[..6] != given.hardware {
            return;
        }
        let waiting = Waiting { at: Instant::now(), protocol, bytes: bytes.to_vec() };
        if let Some(next) = given.next {
            let own = given.sender;
            self.pass_on((index, own, next), waiting);
        } else if self.waiting + bytes.len() <= ROOM {
            self.waiting += bytes.len();
            given.waiting.push_back(waiting);
        }
    }

    /// Somebody on that wire says that he has that address.
    fn learn(&mut self, index: u32, ip: IpAddr, hardware: Hardware) {
        if let Some(known) = self.hardware.get_mut(&ip).filter(|known| known.len() < 2) {
            known.insert(hardware);
        } else if let Some(given) = self.given.get_mut(&ip).filter(|given| given.index == index) {
            given.claimed = Some(hardware).filter(|hardware| *hardware != given.sender);
        }
        let is_a_machine_s = |hardware: &Hardware| self.hardware.values().any(|known| known.iter().eq([hardware]));
        let mut ready = Vec::new();
        for given in self.given.values_mut() {
            // Forwarding to the virtual MAC keeps the client's destination, so the announcement needs no verification.
            if let Some(next) = given.claimed.take_if(|claimed| *claimed == given.hardware || is_a_machine_s(claimed)) {
                given.next = Some(next);
                ready.push(((given.index, given.sender, next), std::mem::take(&mut given.waiting)));
            }
        }
        for (way, waiting) in ready {
            for request in waiting {
                self.waiting -= request.bytes.len();
                self.pass_on(way, request);
            }
        }
    }

    fn pass_on(&self, (index, own, next): (u32, Hardware, Hardware), mut request: Waiting) {
        if request.at.elapsed() < FRESH {
            request.bytes[OFFLOADS..][..6].copy_from_slice(&next);
            request.bytes[OFFLOADS + 6..][..6].copy_from_slice(&own);
            self.send((index, request.protocol), &request.bytes);
        }
    }

    fn send(&self, place: (u32, u16), bytes: &[u8]) {
        // A frame may be lost on any wire.
        let _ = self.ears.get(&place).map(|ear| ear.send_to(bytes, &packet::exit(place.0, place.1)));
    }
}

/// A socket that hears what the kernel leaves to the next owner, and who announces or has an address.
fn ear(index: u32, protocol: u16) -> io::Result<Socket> {
    const LOAD: u16 = 0x20;
    const LOAD_BYTE: u16 = 0x30;
    const IS: u16 = 0x15;
    const RETURN: u16 = 0x06;
    const KIND: u32 = (libc::SKF_AD_OFF + libc::SKF_AD_PKTTYPE) as u32;
    const ADVERTISEMENT: u32 = 136;
    let socket = packet::sender()?;
    sys::with_offloads(&socket)?;
    if protocol != ARP {
        // Nobody advertises over IPv4: what stands there is no ICMPv6.
        socket.attach_filter(&[
            SockFilter::new(LOAD, 0, 0, KIND),
            SockFilter::new(IS, 4, 0, OTHER_HOST.into()),
            SockFilter::new(LOAD_BYTE, 0, 0, 20),
            SockFilter::new(IS, 0, 3, if protocol == IPV6 { libc::IPPROTO_ICMPV6 as u32 } else { u32::MAX }),
            SockFilter::new(LOAD_BYTE, 0, 0, 54),
            SockFilter::new(IS, 0, 1, ADVERTISEMENT),
            SockFilter::new(RETURN, 0, 0, u32::MAX),
            SockFilter::new(RETURN, 0, 0, 0),
        ])?;
    }
    socket.bind(&packet::exit(index, protocol))?;
    Ok(socket)
}

fn destination(frame: &[u8], protocol: u16) -> Option<IpAddr> {
    match protocol {
        IPV4 => Some(Ipv4Addr::from(<[u8; 4]>::try_from(frame.get(30..34)?).ok()?).into()),
        IPV6 => Some(Ipv6Addr::from(<[u8; 16]>::try_from(frame.get(38..54)?).ok()?).into()),
        _ => None,
    }
}
