//! The observed state of one peer.

use crate::PeerLink;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::IpAddr;
use core::time::Duration;
use hearth_types::{Incarnation, LinkId, MessageNumber, Timestamp};
use hearth_wire::{Heartbeat, NodeStatus, PacketErrorKind, PeerReport};
use serde::{Deserialize, Serialize};

/// The maximum number of replaced incarnations that are remembered for a peer. Each restart of the peer adds one, and
/// the oldest is dropped first. A replay of an incarnation that old is still rejected, because its heartbeats do not
/// name the local incarnation.
const MAX_REPLACED_INCARNATIONS: usize = 64;

/// The maximum number of unknown incarnations of a peer that are challenged at the same time. When another one appears,
/// for example through a replay, the oldest challenge is dropped.
const MAX_CHALLENGES: usize = 16;

/// The liveness of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Liveness {
    /// This incarnation has not received a heartbeat from the peer.
    NeverSeen,
    /// A heartbeat has arrived within `deadtime`, and the peer is receiving this node's heartbeats.
    Alive,
    /// A heartbeat has arrived within `deadtime`, but the peer is not receiving this node's heartbeats (R-MEM-3).
    OneWay,
    /// The peer has been silent for `deadtime`.
    Dead,
}

/// Rejected packets that claim to be from a peer. They prove nothing, but the peer may be alive with a different key
/// (R-MEM-6).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RejectedPackets {
    /// The arrival time of the first packet in the current series.
    pub first_at: Timestamp,
    /// The arrival time of the newest packet.
    pub last_at: Timestamp,
    /// The source addresses. Packets on a serial line have none.
    pub source_addresses: BTreeSet<IpAddr>,
    /// The reason why the newest packet was rejected.
    pub reason: PacketErrorKind,
    /// True if no host answers at the source addresses, in which case the packets are ignored.
    pub forged: bool,
}

/// The observed state of one peer. `last_heartbeat` is the peer's own report, and the other fields are local
/// observations.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PeerView {
    /// The peer's current incarnation.
    pub incarnation: Option<Incarnation>,
    /// The most recently seen incarnation that has not been accepted yet.
    pub(crate) candidate: Option<Incarnation>,
    /// The newest message number of the candidate incarnation. Local heartbeats echo it, so that the candidate can
    /// verify that this node is live.
    pub(crate) candidate_newest_message: MessageNumber,
    /// The pending challenges, oldest first. Each pairs an unknown incarnation of the peer with a local message number.
    /// The incarnation replaces the current one only after it has echoed that number, which a replayed packet cannot
    /// do.
    pub(crate) challenges: Vec<(Incarnation, MessageNumber)>,
    pub(crate) replaced_incarnations: Vec<Incarnation>,
    /// The liveness of the peer.
    pub liveness: Liveness,
    /// The arrival time of the last fresh packet on any path.
    pub last_received_at: Timestamp,
    /// The time at which the peer last became alive.
    pub alive_since: Timestamp,
    /// The arrival time of the last packet before the peer was declared dead.
    pub(crate) last_received_before_death: Timestamp,
    /// The arrival time of the last packet from the previous incarnation, if this node has seen one.
    pub last_received_before_restart: Option<Timestamp>,
    /// The time at which the contact became one-way, and whether that has been reported.
    pub(crate) one_way_since: Option<(Timestamp, bool)>,
    /// The last time at which the peer received a heartbeat from this node, according to its reports.
    pub received_by_peer_at: Timestamp,
    /// The newest message number received from the peer.
    pub newest_message: MessageNumber,
    /// The newest local message number that the peer has acknowledged, in any incarnation with its current identity.
    pub acked_by_peer: Option<MessageNumber>,
    /// The `deadtime` in milliseconds that the peer granted with its newest acknowledgement (R-LEASE-14).
    pub granted_deadtime_ms: Option<u32>,
    /// The arrival time of the peer's newest heartbeat that this node has acknowledged, in any incarnation of the peer.
    pub(crate) last_acked_peer_at: Option<Timestamp>,
    /// The peer's newest heartbeat.
    pub last_heartbeat: Option<Arc<Heartbeat>>,
    /// The state of each heartbeat path to the peer.
    pub links: BTreeMap<LinkId, PeerLink>,
    /// True if the current period of silence has been reported as late.
    pub(crate) is_reported_late: bool,
    /// The arrival time of the last packet from a second live incarnation.
    pub(crate) duplicate_seen_at: Option<Timestamp>,
    /// The suspected duplicate's incarnation, its newest message number, and the count of its packets with rising
    /// numbers.
    pub(crate) duplicate_packets: (Incarnation, MessageNumber, u8),
    /// A replaced incarnation that is sending while the current one is silent.
    pub(crate) fallback: Option<FallbackIncarnation>,
    /// The rejected packets that may be from this peer.
    pub(crate) rejected_packets: Option<RejectedPackets>,
    /// The time until which the peer is not lost, because its host has answered for a virtual IP assigned to it.
    pub(crate) serves_until: Timestamp,
    /// True if the peer has never been seen and its fence devices report it as off, so it is not booting.
    pub is_reported_off: bool,
}

/// A previous incarnation of a peer that is still sending. It becomes current again if the incarnation that replaced it
/// dies.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FallbackIncarnation {
    incarnation: Incarnation,
    /// The local message number that the fallback incarnation must echo. The number is chosen after the last packet of
    /// the current incarnation, so an older replay cannot contain it.
    challenge: MessageNumber,
    response: Option<ChallengeResponse>,
}

/// The newest heartbeat that proves that a fallback incarnation is live.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct ChallengeResponse {
    number: MessageNumber,
    received_at: Timestamp,
    /// The creation time of the local heartbeat that the response echoed.
    received_by_peer_at: Timestamp,
}

impl PeerView {
    pub(crate) fn new() -> PeerView {
        PeerView {
            incarnation: None,
            candidate: None,
            candidate_newest_message: MessageNumber(0),
            challenges: Vec::new(),
            replaced_incarnations: Vec::new(),
            liveness: Liveness::NeverSeen,
            last_received_at: Timestamp::ZERO,
            alive_since: Timestamp::ZERO,
            last_received_before_death: Timestamp::ZERO,
            last_received_before_restart: None,
            one_way_since: None,
            received_by_peer_at: Timestamp::ZERO,
            newest_message: MessageNumber(0),
            acked_by_peer: None,
            granted_deadtime_ms: None,
            last_acked_peer_at: None,
            last_heartbeat: None,
            links: BTreeMap::new(),
            is_reported_late: false,
            duplicate_seen_at: None,
            duplicate_packets: (Incarnation(0), MessageNumber(0), 0),
            fallback: None,
            rejected_packets: None,
            serves_until: Timestamp::ZERO,
            is_reported_off: false,
        }
    }

    /// Returns true if two live incarnations are using the peer's name.
    pub fn is_duplicated(&self) -> bool {
        self.duplicate_seen_at.is_some()
    }

    /// Returns true if there is two-way contact with the peer.
    pub fn is_alive(&self) -> bool {
        self.liveness == Liveness::Alive
    }

    /// Returns true if the peer's heartbeats are arriving, even if the contact is one-way.
    pub fn is_receiving(&self) -> bool {
        matches!(self.liveness, Liveness::Alive | Liveness::OneWay)
    }

    /// Handles a heartbeat that does not name the local incarnation. Returns true if it is fresh nevertheless.
    pub(crate) fn accept_without_echo(&mut self, heartbeat: &Heartbeat) -> bool {
        if self.incarnation == Some(heartbeat.incarnation) {
            // The peer's current incarnation named the local incarnation when it was accepted. An older heartbeat that
            // does not name it is therefore a replay (R-WIRE-4).
            return heartbeat.number > self.newest_message;
        }

        // The sender is either new or a replay. It only becomes a candidate, which the next reports name.
        let is_same_candidate = self.candidate == Some(heartbeat.incarnation);
        self.candidate_newest_message =
            if is_same_candidate { self.candidate_newest_message.max(heartbeat.number) } else { heartbeat.number };
        self.candidate = Some(heartbeat.incarnation);
        false
    }

    /// Returns true if an unknown incarnation has proved that it is live, because `echoed` answers its challenge.
    ///
    /// On first sight, the incarnation is challenged to echo `next`, the number of the next local heartbeat.
    pub(crate) fn verify_challenge(
        &mut self,
        incarnation: Incarnation,
        echoed: MessageNumber,
        next: MessageNumber,
    ) -> bool {
        if let Some((_, challenge)) = self.challenges.iter().find(|(challenged, _)| *challenged == incarnation) {
            return echoed >= *challenge;
        }

        if self.challenges.len() == MAX_CHALLENGES {
            self.challenges.remove(0);
        }
        self.challenges.push((incarnation, next));
        false
    }

    /// Returns true if a replaced incarnation has proved that it is live since the current one's last packet.
    ///
    /// As proof, the incarnation must echo the message number of its challenge or a later one. The echoed heartbeat
    /// must also have been created within `deadtime`; otherwise the caller passes `None` as `echoed_sent_at`. This
    /// rules out delayed packets, and replays from the time when both incarnations were alive (R-WIRE-4).
    pub(crate) fn verify_fallback(
        &mut self,
        received_at: Timestamp,
        heartbeat: &Heartbeat,
        echoed: MessageNumber,
        echoed_sent_at: Option<Timestamp>,
        next: MessageNumber,
    ) -> bool {
        let fallback = self.fallback.as_mut().filter(|fallback| fallback.incarnation == heartbeat.incarnation);
        let Some(fallback) = fallback else {
            let (incarnation, challenge) = (heartbeat.incarnation, next);
            self.fallback = Some(FallbackIncarnation { incarnation, challenge, response: None });
            return false;
        };

        let Some(received_by_peer_at) = echoed_sent_at.filter(|_| echoed >= fallback.challenge) else { return false };
        if fallback.response.as_ref().is_none_or(|previous| previous.number < heartbeat.number) {
            fallback.response = Some(ChallengeResponse { number: heartbeat.number, received_at, received_by_peer_at });
        }
        true
    }

    /// Makes the fallback incarnation current in place of the silent one, if the fallback has answered its challenge
    /// within `deadtime`. Returns the silent incarnation and the restored one.
    pub(crate) fn restore_fallback(
        &mut self,
        now: Timestamp,
        deadtime: Duration,
    ) -> Option<(Incarnation, Incarnation)> {
        let fallback = self.fallback.take()?;
        let response = fallback.response.filter(|response| now.since(response.received_at) < deadtime)?;
        let old = self.replace_incarnation(fallback.incarnation)?;

        self.newest_message = response.number;
        self.last_received_at = self.last_received_at.max(response.received_at);
        self.received_by_peer_at = self.received_by_peer_at.max(response.received_by_peer_at);
        Some((old, fallback.incarnation))
    }

    /// Applies the peer's report about this node, from a heartbeat that arrived at `at`. Times and acknowledgements
    /// that are older than the stored ones are ignored.
    pub(crate) fn apply_report(
        &mut self,
        at: Timestamp,
        heartbeat: &Heartbeat,
        report: &PeerReport,
        deadtime: Duration,
    ) {
        let age = Duration::from_micros(report.age_us.into());
        if age < deadtime {
            self.received_by_peer_at = self.received_by_peer_at.max(at.saturating_sub(age));
        }

        // A report without an acknowledgement neither renews nor shortens the lease. The earlier acknowledgement stays
        // valid, because the peer also measures the lease from the last heartbeat that it acknowledged (R-LEASE-1).
        if report.acknowledged.is_some() && report.acknowledged >= self.acked_by_peer {
            self.acked_by_peer = report.acknowledged;
            self.granted_deadtime_ms = Some(report.granted_deadtime_ms.unwrap_or(heartbeat.deadtime_ms));
        }
    }

    /// Discards the peer's acknowledgements if `heartbeat` is newer and has a different identity, because they came
    /// from another voter.
    pub(crate) fn discard_acks_of_other_identity(&mut self, heartbeat: &Heartbeat) {
        let is_newer = self.incarnation != Some(heartbeat.incarnation) || heartbeat.number > self.newest_message;
        if is_newer && self.last_heartbeat.as_ref().is_some_and(|last| last.identity != heartbeat.identity) {
            self.acked_by_peer = None;
        }
    }

    /// Returns true if no further heartbeats are expected, because the peer has announced its shutdown or is dead.
    pub(crate) fn is_dead_or_leaving(&self) -> bool {
        let is_leaving = self.last_heartbeat.as_ref().is_some_and(|last| last.status == NodeStatus::Leaving);
        is_leaving || self.liveness == Liveness::Dead
    }

    /// Makes `new` the current incarnation, and returns the previous one.
    pub(crate) fn replace_incarnation(&mut self, new: Incarnation) -> Option<Incarnation> {
        let old = self.incarnation.replace(new);
        self.last_received_before_restart = old.map(|_| self.last_received_at);
        self.replaced_incarnations.retain(|replaced| *replaced != new);
        self.candidate = None;
        self.fallback = None;
        self.challenges.clear();
        self.newest_message = MessageNumber(0);
        self.last_heartbeat = None;
        // The silence of the old incarnation was not caused by packet loss.
        self.is_reported_late = false;
        for link in self.links.values_mut() {
            link.on_peer_restart();
        }

        if let Some(old) = old {
            if self.replaced_incarnations.len() == MAX_REPLACED_INCARNATIONS {
                self.replaced_incarnations.remove(0);
            }
            self.replaced_incarnations.push(old);
        }
        old
    }
}
