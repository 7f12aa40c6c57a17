//! Derives the state of a peer from its packets: alive, dead, one-way, late, or duplicated.

use super::Membership;
use crate::{LateCause, Liveness, PeerEvent, PeerView};
use alloc::vec::Vec;
use core::time::Duration;
use hearth_types::{Incarnation, MessageNumber, NodeName, Timestamp};
use hearth_wire::Heartbeat;

/// The number of packets with rising message numbers that a second incarnation of a node must send before it counts as
/// a live duplicate. Fewer packets may merely have been delayed.
const PACKETS_UNTIL_DUPLICATE: u8 = 3;

/// The times on which an evaluation of liveness depends.
pub(super) struct LivenessContext {
    now: Timestamp,
    pub(super) deadtime: Duration,
    listening_since: Timestamp,
    dead_not_before: Timestamp,
}

impl Membership {
    pub(super) fn liveness_context(&self, now: Timestamp) -> LivenessContext {
        LivenessContext {
            now,
            deadtime: self.params.deadtime,
            listening_since: self.listening_since,
            dead_not_before: self.dead_not_before,
        }
    }
}

/// Updates the liveness of a peer from the packets received so far, and reports any change.
pub(super) fn update_liveness(
    name: &NodeName,
    peer: &mut PeerView,
    context: &LivenessContext,
    out: &mut Vec<PeerEvent>,
) {
    let LivenessContext { now, deadtime, listening_since, dead_not_before } = *context;
    if peer.incarnation.is_none() {
        return;
    }

    let is_silent = |peer: &PeerView| {
        now.has_elapsed(peer.last_received_at.max(listening_since), deadtime) && now >= dead_not_before
    };
    if peer.liveness != Liveness::Dead
        && is_silent(peer)
        && let Some((old, new)) = peer.restore_fallback(now, deadtime)
    {
        // A peer is not dead while any host with its name is responding (R-WIRE-4). Otherwise the resources of a live
        // node would be taken over.
        out.push(PeerEvent::Returned { node: name.clone(), old, new });
        clear_duplicate(peer, name, out);
    }

    let silent_since = peer.last_received_at.max(listening_since);
    let unconfirmed_since = peer.received_by_peer_at.max(listening_since);
    let liveness = if peer.last_received_at == Timestamp::ZERO {
        Liveness::NeverSeen
    } else if now.has_elapsed(silent_since, deadtime) && now < dead_not_before {
        peer.liveness
    } else if now.has_elapsed(silent_since, deadtime) {
        Liveness::Dead
    } else if peer.received_by_peer_at == Timestamp::ZERO || silent_since.has_elapsed(unconfirmed_since, deadtime) {
        // A peer becomes one-way only if its own reports show that it is not receiving this node (R-MEM-3). Silence
        // does not show what the peer receives.
        Liveness::OneWay
    } else {
        Liveness::Alive
    };

    let before = peer.liveness;
    // Restarting the silence timers must not improve a peer's state either. A dead peer returns only with a new packet,
    // and a one-way peer only with a report that it receives this node again (R-MEM-3, R-MEM-5).
    let is_still_dead = before == Liveness::Dead && peer.last_received_at == peer.last_received_before_death;
    let is_still_one_way =
        before == Liveness::OneWay && peer.last_received_at.has_elapsed(peer.received_by_peer_at, deadtime);
    if liveness == before || is_still_dead || (is_still_one_way && liveness == Liveness::Alive) {
        return;
    }

    peer.liveness = liveness;
    let node = name.clone();
    match (before, liveness) {
        (_, Liveness::Dead) => {
            out.push(PeerEvent::Died { node, silence: now.since(peer.last_received_at) });
            peer.last_received_before_death = peer.last_received_at;
            peer.is_reported_late = false;
            peer.one_way_since = None;
        }
        (Liveness::Alive, Liveness::OneWay) => {
            peer.one_way_since = Some((now, true));
            out.push(PeerEvent::OneWay { node });
        }
        // A peer that has only just appeared may not have received a heartbeat yet. One-way contact is therefore
        // reported only after it has lasted for `deadtime`.
        (_, Liveness::OneWay) => peer.one_way_since = Some((now, false)),
        (_, Liveness::Alive) => {
            let reported = peer.one_way_since.take().is_some_and(|(_, reported)| reported);
            let silence =
                (peer.last_received_before_death > Timestamp::ZERO).then(|| now.since(peer.last_received_before_death));
            peer.alive_since = now;
            out.push(if reported { PeerEvent::TwoWay { node } } else { PeerEvent::Appeared { node, silence } });
        }
        (_, Liveness::NeverSeen) => {}
    }
}

/// Counts a packet from an unexpected incarnation. Returns true if the name has just been found to be duplicated.
pub(super) fn record_duplicate(
    peer: &mut PeerView,
    heartbeat: &Heartbeat,
    now: Timestamp,
    current: Incarnation,
) -> bool {
    let (incarnation, newest, count) = peer.duplicate_packets;
    if heartbeat.incarnation == current || (incarnation == heartbeat.incarnation && heartbeat.number <= newest) {
        return false;
    }

    let count = if incarnation == heartbeat.incarnation { count.saturating_add(1) } else { 1 };
    peer.duplicate_packets = (heartbeat.incarnation, heartbeat.number, count);
    if count < PACKETS_UNTIL_DUPLICATE {
        return false;
    }
    peer.duplicate_seen_at.replace(now).is_none()
}

pub(super) fn expire_duplicate(
    name: &NodeName,
    peer: &mut PeerView,
    context: &LivenessContext,
    out: &mut Vec<PeerEvent>,
) {
    // The time in which this node was paused does not count as silence (R-MEM-5).
    let silence = |at: Timestamp| context.now.since(at.max(context.listening_since));
    if peer.duplicate_seen_at.is_some_and(|at| silence(at) >= context.deadtime) {
        clear_duplicate(peer, name, out);
    }
}

pub(super) fn clear_duplicate(peer: &mut PeerView, name: &NodeName, out: &mut Vec<PeerEvent>) {
    peer.duplicate_packets = (Incarnation(0), MessageNumber(0), 0);
    if peer.duplicate_seen_at.take().is_some() {
        out.push(PeerEvent::DuplicateGone { node: name.clone() });
    }
}

/// Reports that a late peer's heartbeat has arrived, with the most likely cause of the delay. Does nothing unless the
/// peer had been reported as late.
pub(super) fn report_late_ended(
    peer: &mut PeerView,
    heartbeat: &Heartbeat,
    silence: Duration,
    skipped: u64,
    stalled_at: Option<Timestamp>,
    out: &mut Vec<PeerEvent>,
) {
    if !core::mem::take(&mut peer.is_reported_late) {
        return;
    }

    let stall = Duration::from_micros(heartbeat.stall_us.into());
    let was_receiver_stalled = stalled_at.is_some_and(|at| at + silence >= peer.last_received_at);
    let cause = if was_receiver_stalled && stall < silence / 2 {
        LateCause::ReceiverStalled
    } else if stall >= silence / 2 || skipped == 0 {
        LateCause::SenderStalled
    } else {
        LateCause::LinkLost
    };
    out.push(PeerEvent::LateEnded { node: heartbeat.from.clone(), silence, cause });
}
