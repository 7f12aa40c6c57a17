//! Tells a live machine from a network that answers ARP or neighbour solicitations from a table (R-TAKE-18).
//!
//! A reply to a broadcast only identifies a *responder*, by its hardware address. Further requests then test that responder:
//!
//! | request | live machine | table |
//! | --- | --- | --- |
//! | the probe, sent to the responder's hardware address | replies | most stay silent |
//! | the probe, sent to a hardware address that nobody has | stays silent | replies, if it intercepts all requests |
//! | probes for unused addresses (*decoys*) | stays silent | replies, if it is a proxy |
//! | an ICMP echo request | replies, unless its firewall drops it | stays silent |
//!
//! A reply repeats the sender address of its request. Each kind of request has its own sender address, so a late reply is never
//! attributed to the wrong test.

use crate::packet::{self, BROADCAST, NeighbourReply};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// A locally administered hardware address that no interface has. Switches flood frames for it, and hosts discard them.
const NOBODY: [u8; 6] = *b"\x02HRTH\0";
/// The sender addresses of requests to [`NOBODY`]. The first is the dummy address of RFC 7600.
const CONTROL: (Ipv4Addr, Ipv6Addr) =
    (Ipv4Addr::new(192, 0, 0, 8), Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0x4852, 0x5448, 1));
/// The sender addresses of broadcasts on an interface that has no address. RFC 3927 lets no host select the first.
const ANONYMOUS: (Ipv4Addr, Ipv6Addr) =
    (Ipv4Addr::new(169, 254, 255, 254), Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0x4852, 0x5448, 2));
/// The tests for a table run in each of a responder's first rounds, so that a few lost packets do not delay the result.
const TEST_ROUNDS: u32 = 10;
/// The tests are repeated after this many rounds, and a responder that has been silent for as many is forgotten: 500 ms.
const LONG_ROUNDS: u32 = 25;
/// The number of decoys. A responder that answers for all of them answers for every address.
const DECOYS: usize = 3;
/// The most responders for one address: a table, and a machine with several interfaces in the network.
const RESPONDERS_MAX: usize = 8;

/// The local end of the requests.
#[derive(Clone, Copy)]
pub(super) struct Sender {
    pub(super) hardware: [u8; 6],
    /// A permanent address of the interface, if it has one.
    pub(super) ip: Option<IpAddr>,
}

/// A frame to send, with its protocol.
pub(super) type Frame = (u16, Vec<u8>);

/// The conclusion that a reply allows about a responder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    /// The responder is new, and should be tested at once.
    Discovered,
    /// The responder is a live machine that has the address.
    Alive,
    /// The ARP or ND replies come from a table. Reported once.
    Table,
}

#[derive(Default)]
struct Responder {
    /// The rounds since it was discovered.
    age: u32,
    /// The age at the latest reply of any kind.
    replied_at: u32,
    /// The age at the latest reply to a direct probe.
    direct_at: Option<u32>,
    /// Whether it has replied to a request that was not addressed to it.
    intercepts: bool,
    is_reported: bool,
    has_echoed: bool,
    /// The decoys for which it has sent an ARP or ND reply.
    resolved_decoys: BTreeSet<IpAddr>,
    /// The decoys for which an echo reply has come through it.
    echoed_decoys: BTreeSet<IpAddr>,
}

/// The responders for one address.
pub(super) struct Responders {
    ip: IpAddr,
    decoys: Vec<IpAddr>,
    /// The start of every echo payload.
    nonce: [u8; 8],
    /// Whether any reply counts unless it comes from a proxy. See [`super::Question::is_open`].
    is_open: bool,
    all: BTreeMap<[u8; 6], Responder>,
}

impl Responders {
    pub(super) fn new(ip: IpAddr, decoys: Vec<IpAddr>, nonce: [u8; 8], is_open: bool) -> Responders {
        Responders { ip, decoys, nonce, is_open, all: BTreeMap::new() }
    }

    /// Begins a round, and returns its frames.
    pub(super) fn next_round(&mut self, sender: Sender) -> Vec<Frame> {
        self.all.retain(|_, responder| {
            responder.age = responder.age.saturating_add(1);
            responder.age - responder.replied_at <= LONG_ROUNDS
        });
        let source = match self.all.is_empty() && !self.is_open {
            true => self.unspecified(),
            false => sender.ip.unwrap_or(self.of_family(ANONYMOUS)),
        };
        let mut frames = Vec::from_iter(packet::question(sender.hardware, source, self.ip));
        frames.extend(self.all.keys().flat_map(|hardware| self.tests(sender, *hardware)));
        frames
    }

    /// Returns the frames that test one responder. Those that can expose a table come first, and so do their replies.
    pub(super) fn tests(&self, sender: Sender, hardware: [u8; 6]) -> Vec<Frame> {
        let Some(responder) = self.all.get(&hardware) else { return Vec::new() };
        let request = |to: [u8; 6], source, target| {
            let (protocol, mut frame) = packet::question(sender.hardware, source, target)?;
            if to != BROADCAST {
                frame[..6].copy_from_slice(&to);
            }
            Some((protocol, frame))
        };
        let is_due = responder.age < TEST_ROUNDS || (responder.age.is_multiple_of(LONG_ROUNDS) && !self.is_open);
        let decoys = self.decoys.iter().copied().filter(|_| is_due);
        if self.is_open {
            return decoys.filter_map(|decoy| request(BROADCAST, sender.ip?, decoy)).collect();
        }
        let mut frames = Vec::new();
        if !self.is_table(responder) {
            frames.extend(request(NOBODY, self.of_family(CONTROL), self.ip).filter(|_| is_due));
            frames.extend(decoys.clone().filter_map(|decoy| request(hardware, self.unspecified(), decoy)));
            frames.extend(request(hardware, self.unspecified(), self.ip));
        }
        let is_proven = !self.is_table(responder) && responder.direct_at.is_some_and(|at| responder.age - at <= 1);
        if let Some(source) = sender.ip.filter(|_| responder.age > 0 && !is_proven) {
            let payload = [&self.nonce[..], &hardware].concat();
            let targets = decoys.filter(|_| responder.has_echoed && self.covers_decoys(&responder.resolved_decoys));
            let echo = |target| packet::echo_request((sender.hardware, source), (hardware, target), &payload);
            frames.extend(targets.chain([self.ip]).filter_map(echo));
        }
        frames
    }

    /// Handles an ARP reply or a neighbour advertisement from another machine.
    pub(super) fn on_reply(&mut self, reply: &NeighbourReply) -> Option<Finding> {
        let is_decoy = self.decoys.contains(&reply.ip);
        if reply.ip != self.ip && !is_decoy {
            return None;
        }
        let is_control = reply.requester == Some(self.of_family(CONTROL));
        let is_new = !self.all.contains_key(&reply.hardware);
        if is_new && (is_decoy || self.all.len() >= RESPONDERS_MAX) {
            return None;
        }
        let responder = self.all.entry(reply.hardware).or_default();
        responder.replied_at = responder.age;
        responder.intercepts |= is_control;
        responder.resolved_decoys.extend(is_decoy.then_some(reply.ip));
        let is_direct = !is_new && !is_decoy && reply.requester.is_none() && !reply.is_proxied;
        if is_direct {
            responder.direct_at = Some(responder.age);
        }
        let ignores_direct = !self.is_open && responder.direct_at.is_none() && responder.age >= TEST_ROUNDS;
        if self.is_table(&self.all[&reply.hardware]) || ignores_direct {
            let responder = self.all.get_mut(&reply.hardware)?;
            return (!std::mem::replace(&mut responder.is_reported, true)).then_some(Finding::Table);
        }
        match is_direct || (self.is_open && !is_decoy) {
            true => Some(Finding::Alive),
            false => is_new.then_some(Finding::Discovered),
        }
    }

    /// Handles an echo reply. Returns the responder through which it came, if it proves a live machine.
    pub(super) fn on_echo(&mut self, from: IpAddr, payload: &[u8]) -> Option<[u8; 6]> {
        let hardware: [u8; 6] = payload.strip_prefix(&self.nonce)?.get(..6)?.try_into().ok()?;
        let responder = self.all.get_mut(&hardware)?;
        if self.decoys.contains(&from) {
            responder.echoed_decoys.insert(from);
            return None;
        }
        responder.replied_at = responder.age;
        let is_first = !std::mem::replace(&mut responder.has_echoed, true);
        if is_first {
            // Repeat the tests at once: a firewall that acts as a proxy may also answer every ping itself.
            (responder.age, responder.replied_at, responder.direct_at) = (1, 1, None);
        }
        let responder = &self.all[&hardware];
        let is_untested = is_first && self.covers_decoys(&responder.resolved_decoys);
        (!is_untested && !self.covers_decoys(&responder.echoed_decoys)).then_some(hardware)
    }

    /// Returns true if a responder is so new that its tests may still be under way. Silence must not count yet.
    pub(super) fn is_undecided(&self) -> bool {
        let is_undecided = |it: &Responder| it.age <= 1 && it.direct_at.is_none() && !self.is_table(it);
        !self.is_open && self.all.values().any(is_undecided)
    }

    fn is_table(&self, responder: &Responder) -> bool {
        responder.intercepts || self.covers_decoys(&responder.resolved_decoys)
    }

    fn covers_decoys(&self, answered: &BTreeSet<IpAddr>) -> bool {
        !self.decoys.is_empty() && answered.len() == self.decoys.len()
    }

    fn unspecified(&self) -> IpAddr {
        self.of_family((Ipv4Addr::UNSPECIFIED, Ipv6Addr::UNSPECIFIED))
    }

    fn of_family(&self, (v4, v6): (Ipv4Addr, Ipv6Addr)) -> IpAddr {
        if self.ip.is_ipv4() { v4.into() } else { v6.into() }
    }
}

/// Returns random addresses of the same network, or of the surrounding /24 or /64 if the network is too small to have
/// unused ones.
pub(super) fn draw_decoys(
    source: &mut impl Read,
    (ip, prefix): (IpAddr, u8),
    in_use: &BTreeSet<IpAddr>,
) -> Vec<IpAddr> {
    let (longest, surrounding) = if ip.is_ipv4() { (28, 24) } else { (120, 64) };
    let prefix = if prefix > longest { surrounding } else { prefix };
    let mut found = BTreeSet::new();
    for _ in 0..4 * DECOYS {
        let mut random = [0; 16];
        if source.read_exact(&mut random).is_err() {
            return Vec::new();
        }
        let candidate: IpAddr = match ip {
            IpAddr::V4(ip) => {
                let hosts = u32::MAX.checked_shr(prefix.into()).unwrap_or(0);
                let host = u32::from_ne_bytes([random[0], random[1], random[2], random[3]]) % (hosts - 1) + 1;
                Ipv4Addr::from_bits(ip.to_bits() & !hosts | host).into()
            }
            IpAddr::V6(ip) => {
                let hosts = u128::MAX.checked_shr(prefix.into()).unwrap_or(0);
                Ipv6Addr::from_bits(ip.to_bits() & !hosts | u128::from_ne_bytes(random) & hosts).into()
            }
        };
        if !in_use.contains(&candidate) {
            found.insert(candidate);
        }
    }
    // A machine may well have one or two further addresses.
    if found.len() < DECOYS { Vec::new() } else { found.into_iter().take(DECOYS).collect() }
}
