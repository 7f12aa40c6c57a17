//! Distinguishes a live host from a network that answers ARP or neighbour solicitations from a table.
//!
//! Rule R-TAKE-18: Virtual switches, clouds and proxies also answer for a machine that is off, so only an answer that a
//! table cannot give counts. A neighbour advertisement without the Override flag does not.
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

use crate::packet::{self, BROADCAST_MAC, NeighbourReply};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// A locally administered hardware address that no interface has. Switches flood frames for it, and hosts discard them.
const UNUSED_MAC: [u8; 6] = *b"\x02HRTH\0";
/// The sender addresses of requests to [`UNUSED_MAC`]. The first is the dummy address of RFC 7600.
const CONTROL_SOURCE: (Ipv4Addr, Ipv6Addr) =
    (Ipv4Addr::new(192, 0, 0, 8), Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0x4852, 0x5448, 1));
/// The sender addresses of broadcasts on an interface that has no address. RFC 3927 lets no host select the first.
const ANONYMOUS_SOURCE: (Ipv4Addr, Ipv6Addr) =
    (Ipv4Addr::new(169, 254, 255, 254), Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0x4852, 0x5448, 2));
/// The number of initial probe rounds in which a new responder is tested for answering from an address table. The tests
/// are repeated so that a few lost packets do not delay the result.
const TEST_ROUNDS: u32 = 10;
/// The number of probe rounds (500 ms) after which a responder is tested again, or is forgotten if it has been silent
/// throughout.
const RETEST_ROUNDS: u32 = 25;
/// The number of decoys. A responder that answers for all of them answers for every address.
const DECOY_COUNT: usize = 3;
/// The maximum number of responders for one address: enough for a table and a host with several interfaces in the
/// network.
const RESPONDERS_MAX: usize = 8;

/// The local end of the requests.
#[derive(Clone, Copy)]
pub(super) struct ProbeSender {
    pub(super) mac: [u8; 6],
    /// A permanent address of the interface, if it has one.
    pub(super) ip: Option<IpAddr>,
}

/// A frame to send, with its protocol.
pub(super) type Frame = (u16, Vec<u8>);

/// The conclusion that a reply allows about a responder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResponderVerdict {
    /// The responder is new, and should be tested at once.
    Discovered,
    /// The responder is a live host that has the address.
    Alive,
    /// The ARP or ND replies come from the network's address table or a proxy, and not from a live host. Reported only
    /// once.
    AddressTable,
}

#[derive(Default)]
struct Responder {
    /// The number of rounds since the responder was discovered.
    age: u32,
    /// The responder's age, in rounds, at its latest reply of any kind.
    replied_at: u32,
    /// The responder's age, in rounds, at its latest reply to a unicast probe.
    direct_reply_at: Option<u32>,
    /// True if the responder has replied to a request that was not addressed to it.
    intercepts: bool,
    is_reported: bool,
    has_echoed: bool,
    /// The decoys for which the responder has sent an ARP or ND reply.
    resolved_decoys: BTreeSet<IpAddr>,
    /// The decoys for which an echo reply has come through the responder.
    echoed_decoys: BTreeSet<IpAddr>,
}

/// The responders for one address.
pub(super) struct Responders {
    ip: IpAddr,
    decoys: Vec<IpAddr>,
    /// The start of every echo payload.
    nonce: [u8; 8],
    /// True if any reply counts unless it comes from a proxy. See [`super::ProbeTarget::uses_local_source`].
    uses_local_source: bool,
    by_mac: BTreeMap<[u8; 6], Responder>,
}

impl Responders {
    pub(super) fn new(ip: IpAddr, decoys: Vec<IpAddr>, nonce: [u8; 8], uses_local_source: bool) -> Responders {
        Responders { ip, decoys, nonce, uses_local_source, by_mac: BTreeMap::new() }
    }

    /// Begins a round, and returns its frames.
    pub(super) fn next_round(&mut self, sender: ProbeSender) -> Vec<Frame> {
        self.by_mac.retain(|_, responder| {
            responder.age = responder.age.saturating_add(1);
            responder.age - responder.replied_at <= RETEST_ROUNDS
        });

        let source = match self.by_mac.is_empty() && !self.uses_local_source {
            true => self.unspecified_address(),
            false => sender.ip.unwrap_or(self.select_for_family(ANONYMOUS_SOURCE)),
        };
        let mut frames = Vec::from_iter(packet::neighbour_request(sender.mac, source, self.ip));
        frames.extend(self.by_mac.keys().flat_map(|mac| self.test_frames(sender, *mac)));
        frames
    }

    /// Returns the frames that test one responder. The frames that can expose an address table are sent first, so that
    /// their replies also arrive first.
    pub(super) fn test_frames(&self, sender: ProbeSender, mac: [u8; 6]) -> Vec<Frame> {
        let Some(responder) = self.by_mac.get(&mac) else { return Vec::new() };
        let request = |to: [u8; 6], source, target| {
            let (protocol, mut frame) = packet::neighbour_request(sender.mac, source, target)?;
            if to != BROADCAST_MAC {
                frame[..6].copy_from_slice(&to);
            }
            Some((protocol, frame))
        };

        let is_due =
            responder.age < TEST_ROUNDS || (responder.age.is_multiple_of(RETEST_ROUNDS) && !self.uses_local_source);
        let decoys = self.decoys.iter().copied().filter(|_| is_due);
        if self.uses_local_source {
            return decoys.filter_map(|decoy| request(BROADCAST_MAC, sender.ip?, decoy)).collect();
        }

        let mut frames = Vec::new();
        if !self.answers_from_table(responder) {
            frames.extend(request(UNUSED_MAC, self.select_for_family(CONTROL_SOURCE), self.ip).filter(|_| is_due));
            frames.extend(decoys.clone().filter_map(|decoy| request(mac, self.unspecified_address(), decoy)));
            frames.extend(request(mac, self.unspecified_address(), self.ip));
        }

        let is_proven =
            !self.answers_from_table(responder) && responder.direct_reply_at.is_some_and(|at| responder.age - at <= 1);
        if let Some(source) = sender.ip.filter(|_| responder.age > 0 && !is_proven) {
            let payload = [&self.nonce[..], &mac].concat();
            let targets = decoys.filter(|_| responder.has_echoed && self.covers_all_decoys(&responder.resolved_decoys));
            let echo = |target| packet::echo_request((sender.mac, source), (mac, target), &payload);
            frames.extend(targets.chain([self.ip]).filter_map(echo));
        }
        frames
    }

    /// Handles an ARP reply or a neighbour advertisement from another host.
    pub(super) fn on_reply(&mut self, reply: &NeighbourReply) -> Option<ResponderVerdict> {
        let is_decoy = self.decoys.contains(&reply.ip);
        if reply.ip != self.ip && !is_decoy {
            return None;
        }

        let is_control = reply.requester == Some(self.select_for_family(CONTROL_SOURCE));
        let is_new = !self.by_mac.contains_key(&reply.mac);
        if is_new && (is_decoy || self.by_mac.len() >= RESPONDERS_MAX) {
            return None;
        }

        let responder = self.by_mac.entry(reply.mac).or_default();
        responder.replied_at = responder.age;
        responder.intercepts |= is_control;
        responder.resolved_decoys.extend(is_decoy.then_some(reply.ip));
        let is_direct = !is_new && !is_decoy && reply.requester.is_none() && !reply.is_proxied;
        if is_direct {
            responder.direct_reply_at = Some(responder.age);
        }

        let ignores_direct =
            !self.uses_local_source && responder.direct_reply_at.is_none() && responder.age >= TEST_ROUNDS;
        if self.answers_from_table(&self.by_mac[&reply.mac]) || ignores_direct {
            let responder = self.by_mac.get_mut(&reply.mac)?;
            return (!std::mem::replace(&mut responder.is_reported, true)).then_some(ResponderVerdict::AddressTable);
        }
        match is_direct || (self.uses_local_source && !is_decoy) {
            true => Some(ResponderVerdict::Alive),
            false => is_new.then_some(ResponderVerdict::Discovered),
        }
    }

    /// Handles an echo reply. Returns the responder through which it came, if it proves that a live host has the
    /// address.
    pub(super) fn on_echo(&mut self, from: IpAddr, payload: &[u8]) -> Option<[u8; 6]> {
        let mac: [u8; 6] = payload.strip_prefix(&self.nonce)?.get(..6)?.try_into().ok()?;
        let responder = self.by_mac.get_mut(&mac)?;
        if self.decoys.contains(&from) {
            responder.echoed_decoys.insert(from);
            return None;
        }

        responder.replied_at = responder.age;
        let is_first = !std::mem::replace(&mut responder.has_echoed, true);
        if is_first {
            // Repeat the tests at once: a firewall that acts as a proxy may also answer every ping itself.
            (responder.age, responder.replied_at, responder.direct_reply_at) = (1, 1, None);
        }

        let responder = &self.by_mac[&mac];
        let is_untested = is_first && self.covers_all_decoys(&responder.resolved_decoys);
        (!is_untested && !self.covers_all_decoys(&responder.echoed_decoys)).then_some(mac)
    }

    /// Returns true if a responder is so new that its tests may still be in progress. The current round must then not
    /// count as unanswered.
    pub(super) fn is_undecided(&self) -> bool {
        let is_undecided = |responder: &Responder| {
            responder.age <= 1 && responder.direct_reply_at.is_none() && !self.answers_from_table(responder)
        };
        !self.uses_local_source && self.by_mac.values().any(is_undecided)
    }

    fn answers_from_table(&self, responder: &Responder) -> bool {
        responder.intercepts || self.covers_all_decoys(&responder.resolved_decoys)
    }

    fn covers_all_decoys(&self, answered: &BTreeSet<IpAddr>) -> bool {
        !self.decoys.is_empty() && answered.len() == self.decoys.len()
    }

    fn unspecified_address(&self) -> IpAddr {
        self.select_for_family((Ipv4Addr::UNSPECIFIED, Ipv6Addr::UNSPECIFIED))
    }

    fn select_for_family(&self, (v4, v6): (Ipv4Addr, Ipv6Addr)) -> IpAddr {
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
    let (max_prefix, surrounding) = if ip.is_ipv4() { (28, 24) } else { (120, 64) };
    let prefix = if prefix > max_prefix { surrounding } else { prefix };

    let mut decoys = BTreeSet::new();
    for _ in 0..4 * DECOY_COUNT {
        let mut random = [0; 16];
        if source.read_exact(&mut random).is_err() {
            return Vec::new();
        }
        let candidate: IpAddr = match ip {
            IpAddr::V4(ip) => {
                let host_mask = u32::MAX.checked_shr(prefix.into()).unwrap_or(0);
                let host = u32::from_ne_bytes([random[0], random[1], random[2], random[3]]) % (host_mask - 1) + 1;
                Ipv4Addr::from_bits(ip.to_bits() & !host_mask | host).into()
            }
            IpAddr::V6(ip) => {
                let host_mask = u128::MAX.checked_shr(prefix.into()).unwrap_or(0);
                Ipv6Addr::from_bits(ip.to_bits() & !host_mask | u128::from_ne_bytes(random) & host_mask).into()
            }
        };
        if !in_use.contains(&candidate) {
            decoys.insert(candidate);
        }
    }
    // A host may well have one or two further addresses, so fewer decoys would prove nothing.
    if decoys.len() < DECOY_COUNT { Vec::new() } else { decoys.into_iter().take(DECOY_COUNT).collect() }
}
