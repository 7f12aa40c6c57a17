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

/// The maximum number of replaced incarnations that are stored for a peer. Each restart adds one. The oldest is dropped
/// first, and by then a replay of it fails because it does not name the local incarnation.
const MAX_REPLACED: usize = 64;

/// The maximum number of unknown incarnations of a peer that are challenged at once. Replays of further ones evict the
/// oldest.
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
    pub since: Timestamp,
    /// The arrival time of the newest packet.
    pub at: Timestamp,
    /// The source addresses. Packets on a serial line have none.
    pub from: BTreeSet<IpAddr>,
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
    /// The candidate's newest message number. It is echoed to the candidate, which can then verify that this node is
    /// live.
    pub(crate) candidate_newest: MessageNumber,
    /// Unknown incarnations, oldest first, each with the local message number that it must echo before it replaces the
    /// current one. A replay cannot do that.
    pub(crate) challenges: Vec<(Incarnation, MessageNumber)>,
    pub(crate) replaced: Vec<Incarnation>,
    /// The liveness of the peer.
    pub liveness: Liveness,
    /// The arrival time of the last fresh packet on any path.
    #[serde(rename = "last_heard_at")]
    pub last_received_at: Timestamp,
    /// The time at which the peer last became alive.
    pub alive_since: Timestamp,
    /// The arrival time of the last packet before the peer was declared dead.
    #[serde(rename = "silent_from")]
    pub(crate) last_received_before_death: Timestamp,
    /// The time at which the contact became one-way, and whether that has been reported.
    pub(crate) one_way: Option<(Timestamp, bool)>,
    /// The last time at which the peer received a heartbeat from this node, according to its reports.
    #[serde(rename = "heard_us_at")]
    pub received_by_peer_at: Timestamp,
    /// The newest message number received from the peer.
    pub newest: MessageNumber,
    /// The newest local message number that the peer has acknowledged, in any incarnation with its current identity.
    #[serde(rename = "vouched")]
    pub acked_by_peer: Option<MessageNumber>,
    /// The `deadtime` in milliseconds that the peer granted with that acknowledgement (R-LEASE-14).
    #[serde(default)]
    pub granted_ms: Option<u32>,
    /// The arrival time of the peer's newest heartbeat that this node has acknowledged, in any incarnation of the peer.
    #[serde(rename = "last_vouched_at")]
    pub(crate) last_acked_peer_at: Option<Timestamp>,
    /// The peer's newest heartbeat.
    #[serde(alias = "claimed")]
    pub last_heartbeat: Option<Arc<Heartbeat>>,
    /// The state of each heartbeat path to the peer.
    pub links: BTreeMap<LinkId, PeerLink>,
    /// True if the current period of silence has been reported as late.
    pub(crate) late: bool,
    /// The arrival time of the last packet from a second live incarnation.
    #[serde(rename = "clone_seen_at")]
    pub(crate) duplicate_seen_at: Option<Timestamp>,
    /// The suspected duplicate's incarnation, its newest message number, and the count of its packets with rising
    /// numbers.
    #[serde(rename = "clone_numbers")]
    pub(crate) duplicate_packets: (Incarnation, MessageNumber, u8),
    /// A replaced incarnation that is sending while the current one is silent.
    #[serde(rename = "second")]
    pub(crate) fallback: Option<FallbackIncarnation>,
    /// The rejected packets that may be from this peer.
    #[serde(default)]
    #[serde(rename = "refused")]
    pub(crate) rejected: Option<RejectedPackets>,
    /// The time until which the peer is not lost, because its host has answered for a virtual IP assigned to it.
    #[serde(default)]
    pub(crate) serves_until: Timestamp,
    /// True if the peer has never been seen and its fence devices report it as off, so it is not booting.
    #[serde(default)]
    #[serde(rename = "is_called_off")]
    pub is_reported_off: bool,
}

/// A replaced incarnation that becomes current again if the current one dies.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FallbackIncarnation {
    incarnation: Incarnation,
    /// The local message number that the incarnation must echo. It was generated after the current incarnation's last
    /// packet.
    #[serde(rename = "asked")]
    challenge: MessageNumber,
    #[serde(rename = "answer")]
    response: Option<ChallengeResponse>,
}

/// The newest heartbeat that proves that a fallback incarnation is live.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct ChallengeResponse {
    number: MessageNumber,
    at: Timestamp,
    /// The creation time of the local heartbeat that it echoed.
    #[serde(rename = "heard_us_at")]
    received_by_peer_at: Timestamp,
}

impl PeerView {
    pub(crate) fn new() -> PeerView {
        PeerView {
            incarnation: None,
            candidate: None,
            candidate_newest: MessageNumber(0),
            challenges: Vec::new(),
            replaced: Vec::new(),
            liveness: Liveness::NeverSeen,
            last_received_at: Timestamp::ZERO,
            alive_since: Timestamp::ZERO,
            last_received_before_death: Timestamp::ZERO,
            one_way: None,
            received_by_peer_at: Timestamp::ZERO,
            newest: MessageNumber(0),
            acked_by_peer: None,
            granted_ms: None,
            last_acked_peer_at: None,
            last_heartbeat: None,
            links: BTreeMap::new(),
            late: false,
            duplicate_seen_at: None,
            duplicate_packets: (Incarnation(0), MessageNumber(0), 0),
            fallback: None,
            rejected: None,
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
            // The current incarnation named this node when it was accepted, so an older heartbeat that does not is a
            // replay (R-WIRE-4).
            return heartbeat.number > self.newest;
        }

        // The sender is either new or a replay. It only becomes a candidate, which the next reports name.
        let is_same_candidate = self.candidate == Some(heartbeat.incarnation);
        self.candidate_newest =
            if is_same_candidate { self.candidate_newest.max(heartbeat.number) } else { heartbeat.number };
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
    /// The incarnation must echo the number of its challenge or a later one, and that heartbeat must have been created
    /// within `deadtime`, or `echoed_sent_at` is `None`. Neither a replay from the time when both were alive nor a
    /// delayed packet can do that (R-WIRE-4).
    pub(crate) fn verify_fallback(
        &mut self,
        at: Timestamp,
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
            fallback.response = Some(ChallengeResponse { number: heartbeat.number, at, received_by_peer_at });
        }
        true
    }

    /// Replaces the silent current incarnation with the fallback, if that has answered its challenge within `deadtime`.
    /// Returns the silent incarnation and the restored one.
    pub(crate) fn restore_fallback(
        &mut self,
        now: Timestamp,
        deadtime: Duration,
    ) -> Option<(Incarnation, Incarnation)> {
        let fallback = self.fallback.take()?;
        let response = fallback.response.filter(|response| now.since(response.at) < deadtime)?;
        let old = self.replace_incarnation(fallback.incarnation)?;

        self.newest = response.number;
        self.last_received_at = self.last_received_at.max(response.at);
        self.received_by_peer_at = self.received_by_peer_at.max(response.received_by_peer_at);
        Some((old, fallback.incarnation))
    }

    /// Applies the report about this node from the peer's newest heartbeat, which arrived at `at`. Older values change
    /// nothing.
    pub(crate) fn apply_report(
        &mut self,
        at: Timestamp,
        heartbeat: &Heartbeat,
        report: &PeerReport,
        deadtime: Duration,
    ) {
        let age = Duration::from_micros(report.age_us.into());
        if age < deadtime {
            self.received_by_peer_at = self.received_by_peer_at.max(at.before(age));
        }

        // A missing acknowledgement does not renew the lease, but does not shorten it either, because the voter counts
        // from its last acknowledgement (R-LEASE-1).
        if report.acknowledged.is_some() && report.acknowledged >= self.acked_by_peer {
            self.acked_by_peer = report.acknowledged;
            self.granted_ms = Some(report.granted_ms.unwrap_or(heartbeat.deadtime_ms));
        }
    }

    /// Discards the peer's acknowledgements if `heartbeat` is newer and has a different identity, because they came
    /// from another voter.
    pub(crate) fn check_identity(&mut self, heartbeat: &Heartbeat) {
        let is_newer = self.incarnation != Some(heartbeat.incarnation) || heartbeat.number > self.newest;
        if is_newer && self.last_heartbeat.as_ref().is_some_and(|last| last.identity != heartbeat.identity) {
            self.acked_by_peer = None;
        }
    }

    /// Returns true if no further heartbeats are expected, because the peer has announced its shutdown or is dead.
    pub(crate) fn has_gone(&self) -> bool {
        let is_leaving = self.last_heartbeat.as_ref().is_some_and(|last| last.status == NodeStatus::Leaving);
        is_leaving || self.liveness == Liveness::Dead
    }

    /// Makes `new` the current incarnation, and returns the previous one.
    pub(crate) fn replace_incarnation(&mut self, new: Incarnation) -> Option<Incarnation> {
        let old = self.incarnation.replace(new);
        self.replaced.retain(|replaced| *replaced != new);
        self.candidate = None;
        self.fallback = None;
        self.challenges.clear();
        self.newest = MessageNumber(0);
        self.last_heartbeat = None;
        // The silence of the old incarnation was not caused by packet loss.
        self.late = false;
        for link in self.links.values_mut() {
            link.on_peer_restart();
        }

        if let Some(old) = old {
            if self.replaced.len() == MAX_REPLACED {
                self.replaced.remove(0);
            }
            self.replaced.push(old);
        }
        old
    }
}
