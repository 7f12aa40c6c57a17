//! Tracks the liveness of all peers of this node.

mod boot;
mod liveness;
mod sequence;

use crate::peers::PeerMap;
use crate::{Liveness, PeerEvent, PeerLink, PeerView, RejectedPackets};
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::IpAddr;
use core::time::Duration;
use hearth_types::{Incarnation, LinkId, MessageNumber, NodeName, Timestamp};
use hearth_wire::{Heartbeat, PacketErrorKind, PeerReport, WINDOW_BITS};
use liveness::{clear_duplicate, expire_duplicate, record_duplicate, report_late_ended, update_liveness};
use serde::{Deserialize, Serialize};

/// The maximum number of source addresses of rejected packets that are stored for a peer. Each interface contributes
/// one.
const MAX_REJECTED_SOURCES: usize = 16;

/// The names and timers on which membership tracking depends.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MembershipParams {
    /// The name of this node.
    pub local: NodeName,
    /// The incarnation of this node's daemon.
    pub incarnation: Incarnation,
    /// All other configured nodes.
    pub peers: Vec<NodeName>,
    /// The interval between heartbeats (K).
    pub keepalive: Duration,
    /// The duration of silence after which a peer counts as dead (D).
    pub deadtime: Duration,
    /// The duration of silence after which a peer is reported as late.
    pub warntime: Duration,
    /// The silence timeout that applies instead of `deadtime` from the start of the daemon until a peer's first packet
    /// (R-MEM-8).
    pub initdead: Duration,
}

/// This node's view of its peers, and the message numbers and creation times of its own heartbeats.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Membership {
    params: MembershipParams,
    peers: PeerMap,
    /// The time from which the silence of peers is measured: the start of the daemon, or the end of a local pause
    /// (R-MEM-5).
    listening_since: Timestamp,
    started_at: Timestamp,
    /// The time from which `initdead` is measured.
    boot_wait_from: Timestamp,
    last_message_number: MessageNumber,
    last_sequence: u64,
    /// The creation times of the most recent local heartbeats, oldest first.
    send_times: VecDeque<(MessageNumber, Timestamp)>,
    /// Tracks another host that uses this node's name.
    local_duplicate: PeerView,
    longest_stall: Duration,
    stalled_at: Option<Timestamp>,
    /// After a local stall, no peer is declared dead before this time, so that the packets that arrived meanwhile can
    /// be read first.
    dead_not_before: Timestamp,
    /// The time since which a witness or tiebreaker has been responding, which shows that the network works.
    network_up_since: Option<Timestamp>,
}

impl Membership {
    /// Creates a view in which no peer has been seen yet.
    pub fn new(params: MembershipParams, now: Timestamp) -> Membership {
        let peers = PeerMap::new(&params.peers);
        Membership {
            params,
            peers,
            listening_since: now,
            started_at: now,
            boot_wait_from: now,
            last_message_number: MessageNumber(0),
            last_sequence: 0,
            send_times: VecDeque::new(),
            local_duplicate: PeerView::new(),
            longest_stall: Duration::ZERO,
            stalled_at: None,
            dead_not_before: Timestamp::ZERO,
            network_up_since: None,
        }
    }

    /// Applies the timers and the node list of a reload. The state of the remaining peers is kept.
    pub fn reconfigure(&mut self, params: MembershipParams) {
        self.peers.retain(|name| params.peers.contains(name));
        for name in &params.peers {
            self.peers.add(name);
        }
        self.params = params;
    }

    /// Renumbers the heartbeat paths after a reload.
    ///
    /// A path that `new_ids` maps keeps its state under the new number. Any other old path is removed without an event,
    /// and any other new path starts without state.
    pub fn renumber_links(&mut self, new_ids: &BTreeMap<LinkId, LinkId>) {
        for (_, peer) in self.peers.iter_mut() {
            let links = core::mem::take(&mut peer.links);
            peer.links = links.into_iter().filter_map(|(link, state)| Some((*new_ids.get(&link)?, state))).collect();
        }
    }

    /// Records that this node did not run for `gap` (R-MEM-5). No peer is declared dead because of that time.
    pub fn on_local_stall(&mut self, now: Timestamp, gap: Duration) {
        self.longest_stall = self.longest_stall.max(gap);
        self.stalled_at = Some(now);
        self.dead_not_before = now + self.params.keepalive / 2;
        if gap > self.params.deadtime * 4 / 5 {
            self.listening_since = now;
        }
    }

    /// Returns true if this node has just been stalled, and may not have read the packets that arrived meanwhile.
    pub fn is_catching_up(&self, now: Timestamp) -> bool {
        now < self.dead_not_before
    }

    /// Restarts the silence timers when a path returns after all local paths were down. No peer is declared dead for
    /// another `deadtime`.
    pub fn restart_silence_timers(&mut self, now: Timestamp) {
        self.listening_since = now;
    }

    /// Returns the longest local stall since the previous call, and resets it.
    pub fn take_stall(&mut self) -> Duration {
        core::mem::take(&mut self.longest_stall)
    }

    /// Handles a heartbeat that arrived at `received_at` on the local path `link`. Returns true if it was fresh and was
    /// accepted.
    pub fn on_heartbeat(
        &mut self,
        now: Timestamp,
        received_at: Timestamp,
        link: LinkId,
        heartbeat: &Arc<Heartbeat>,
        out: &mut Vec<PeerEvent>,
    ) -> bool {
        if heartbeat.from == self.params.local {
            self.on_heartbeat_with_local_name(now, heartbeat, out);
            return false;
        }

        let report = heartbeat.peers.iter().find(|report| report.node == self.params.local);
        let (context, next_number) = (self.liveness_context(now), self.last_message_number.next());
        let echoed_sent_at = report.and_then(|report| self.sent_at(report.last_received));
        let Some(peer) = self.peers.get_mut(&heartbeat.from) else { return false };
        let names_local_incarnation = report.is_some_and(|report| report.incarnation == self.params.incarnation);

        let local_report = report.filter(|_| names_local_incarnation);
        let echoed = local_report.map_or(MessageNumber(0), |report| report.last_received);

        // A replaced incarnation is accepted again only if the peer is dead and the incarnation has answered a
        // challenge.
        if peer.replaced_incarnations.contains(&heartbeat.incarnation) {
            if peer.liveness != Liveness::Dead {
                // Delayed and replayed packets from a replaced incarnation are harmless. But if its message numbers
                // keep rising and it echoes heartbeats that were sent after it was replaced, then a second host is
                // using the same name (R-WIRE-4).
                let current = peer.incarnation.unwrap_or(Incarnation(0));
                let is_live =
                    peer.verify_challenge(heartbeat.incarnation, echoed, next_number) && names_local_incarnation;
                if is_live && record_duplicate(peer, heartbeat, now, current) {
                    out.push(PeerEvent::DuplicateName { node: heartbeat.from.clone() });
                }
            }

            let sent_at =
                echoed_sent_at.filter(|sent_at| names_local_incarnation && now.since(*sent_at) < context.deadtime);
            let has_answered_challenge = peer.verify_fallback(received_at, heartbeat, echoed, sent_at, next_number);
            if !has_answered_challenge || peer.liveness != Liveness::Dead {
                return false;
            }
            clear_duplicate(peer, &heartbeat.from, out);
        }

        let is_returning = peer.replaced_incarnations.contains(&heartbeat.incarnation);
        let is_new = !is_returning && peer.incarnation.is_some_and(|current| current != heartbeat.incarnation);
        if is_new && !peer.verify_challenge(heartbeat.incarnation, echoed, next_number) && names_local_incarnation {
            // The new incarnation must answer a challenge first. It is not enough that its heartbeat names the
            // local incarnation, because a replay from an earlier incarnation of the peer can do that too (R-WIRE-4).
            return false;
        }

        if !names_local_incarnation && !peer.accept_without_echo(heartbeat) {
            return false;
        }

        let was_dead_or_leaving = peer.is_dead_or_leaving();
        peer.discard_acks_of_other_identity(heartbeat);
        if peer.incarnation != Some(heartbeat.incarnation)
            && let Some(old) = peer.replace_incarnation(heartbeat.incarnation)
        {
            let (node, new) = (heartbeat.from.clone(), heartbeat.incarnation);
            out.push(match is_returning {
                true => PeerEvent::Returned { node, old, new },
                false => PeerEvent::Restarted { node, old, new, was_dead_or_leaving },
            });
        }

        // A path that has carried no traffic has an empty replay window, which would accept any old packet. So also
        // reject message numbers that are a whole window behind the newest one from any path.
        if heartbeat.number.0.saturating_add(WINDOW_BITS) <= peer.newest_message.0 {
            return false;
        }
        let peer_link = peer.links.entry(link).or_insert_with(PeerLink::new);
        if !peer_link.window.accept(heartbeat.sequence) {
            return false;
        }

        if peer_link.on_packet(received_at, heartbeat.sequence, self.params.keepalive) {
            out.push(PeerEvent::LinkUp { node: heartbeat.from.clone(), link });
        }

        if let (Some(report), Some(sent_at)) = (local_report, echoed_sent_at) {
            // Subtract the time that the peer waited before responding, or the sample would measure the `keepalive`
            // instead of the path.
            peer_link.record_rtt(now.since(sent_at).saturating_sub(Duration::from_micros(report.age_us.into())));
        }

        let silence = received_at.since(peer.last_received_at);
        let is_first_copy = heartbeat.number > peer.newest_message;
        if is_first_copy {
            // Only the first copy is a sign of life, because an attacker could have held back another copy (R-WIRE-4).
            peer.last_received_at = peer.last_received_at.max(received_at);
            peer.fallback = None;
            let skipped = heartbeat.number.0 - peer.newest_message.0 - 1;
            report_late_ended(peer, heartbeat, silence, skipped, self.stalled_at, out);
            peer.newest_message = heartbeat.number;
            peer.last_heartbeat = Some(heartbeat.clone());
        }

        if let Some(report) = local_report.filter(|_| is_first_copy) {
            peer.apply_report(received_at, heartbeat, report, context.deadtime);
        }

        update_liveness(&heartbeat.from, peer, &context, out);
        true
    }

    /// Records a rejected packet that claims to be from `node`. Returns true if it is the first within `deadtime`, or
    /// the first from `address`.
    pub fn on_rejected_packet(
        &mut self,
        now: Timestamp,
        node: &NodeName,
        address: Option<IpAddr>,
        reason: PacketErrorKind,
    ) -> bool {
        let deadtime = self.params.deadtime;
        let Some(peer) = self.peers.get_mut(node) else { return false };
        let rejected = peer.rejected_packets.get_or_insert_with(|| RejectedPackets {
            first_at: Timestamp::ZERO,
            last_at: Timestamp::ZERO,
            source_addresses: BTreeSet::new(),
            reason,
            forged: false,
        });

        let is_ongoing = rejected.last_at > Timestamp::ZERO && !now.has_elapsed(rejected.last_at, deadtime);
        if !is_ongoing {
            rejected.first_at = now;
        }
        rejected.last_at = now;
        rejected.reason = reason;

        let has_space = rejected.source_addresses.len() < MAX_REJECTED_SOURCES;
        let is_known_source = address.is_none_or(|address| !has_space || !rejected.source_addresses.insert(address));
        !is_ongoing || !is_known_source
    }

    /// Records that the peer's host has just answered for a virtual IP. The address gate allows that only while the
    /// peer's daemon is running, so the peer does not count as lost for `duration`, even without heartbeats.
    pub fn on_virtual_ip_answered(&mut self, now: Timestamp, node: &NodeName, duration: Duration) {
        if let Some(peer) = self.peers.get_mut(node) {
            peer.serves_until = peer.serves_until.max(now + duration);
        }
    }

    /// Returns true if there is no two-way contact with the peer, but its host has recently answered for a virtual IP.
    pub fn is_silent_but_serving(&self, node: &NodeName, now: Timestamp) -> bool {
        self.peers.get(node).is_some_and(|peer| !peer.is_alive() && now < peer.serves_until)
    }

    /// Records whether the peer's rejected packets are forged, which is assumed when their source address does not
    /// answer probes.
    pub fn set_rejected_forged(&mut self, node: &NodeName, forged: bool) {
        if let Some(rejected) = self.peers.get_mut(node).and_then(|peer| peer.rejected_packets.as_mut()) {
            rejected.forged = forged;
        }
    }

    /// Returns the rejected packets that claim to be from the peer. Returns `None` if the peer is alive, or if no such
    /// packet has arrived within `deadtime`.
    pub fn rejected_packets(&self, node: &NodeName, now: Timestamp) -> Option<&RejectedPackets> {
        let rejected = self.peers.get(node).filter(|peer| !peer.is_alive())?.rejected_packets.as_ref()?;
        (rejected.last_at > Timestamp::ZERO && !now.has_elapsed(rejected.last_at, self.params.deadtime))
            .then_some(rejected)
    }

    /// Handles a heartbeat with this node's name, which is either its own or comes from a second host with that name.
    fn on_heartbeat_with_local_name(&mut self, now: Timestamp, heartbeat: &Heartbeat, out: &mut Vec<PeerEvent>) {
        let local_incarnation = self.params.incarnation;
        let names_a_peer = || heartbeat.peers.iter().any(|report| self.peers.get(&report.node).is_some());
        if heartbeat.incarnation != local_incarnation
            && names_a_peer()
            && record_duplicate(&mut self.local_duplicate, heartbeat, now, local_incarnation)
        {
            out.push(PeerEvent::DuplicateName { node: heartbeat.from.clone() });
        }
    }

    /// Evaluates the timers of all peers. Call this when [`Membership::next_deadline`] is reached.
    pub fn evaluate_timers(&mut self, now: Timestamp, out: &mut Vec<PeerEvent>) {
        let context = self.liveness_context(now);
        let (warntime, deadtime, listening_since) = (self.params.warntime, self.params.deadtime, self.listening_since);
        for (name, peer) in self.peers.iter_mut() {
            update_liveness(name, peer, &context, out);
        }

        for (name, peer) in self.peers.iter_mut() {
            if let Some((since, reported)) = peer.one_way_since.as_mut().filter(|(_, reported)| !reported)
                && now.has_elapsed(*since, deadtime)
            {
                *reported = true;
                out.push(PeerEvent::OneWay { node: name.clone() });
            }

            let silent_since = peer.last_received_at.max(listening_since);
            if !peer.is_reported_late && peer.is_alive() && now.has_elapsed(silent_since, warntime) {
                peer.is_reported_late = true;
                out.push(PeerEvent::Late { node: name.clone(), silence: now.since(peer.last_received_at) });
            }

            for (link, state) in &mut peer.links {
                if state.up && now.has_elapsed(state.last_received_at.max(listening_since), deadtime) {
                    state.mark_down();
                    out.push(PeerEvent::LinkDied { node: name.clone(), link: *link });
                }
            }

            expire_duplicate(name, peer, &context, out);
        }
        expire_duplicate(&self.params.local, &mut self.local_duplicate, &context, out);
    }

    /// Returns the next time at which continued silence would change the state of a peer or path.
    pub fn next_deadline(&self) -> Option<Timestamp> {
        let mut next: Option<Timestamp> = None;
        let mut consider = |at: Timestamp| next = Some(next.map_or(at, |earliest| earliest.min(at)));
        for (_, peer) in self.peers.iter() {
            let silent_since = peer.last_received_at.max(self.listening_since);
            if matches!(peer.liveness, Liveness::Alive | Liveness::OneWay) {
                consider((silent_since + self.params.deadtime).max(self.dead_not_before));
            }
            if let Some((since, false)) = peer.one_way_since {
                consider(since + self.params.deadtime);
            }
            if peer.is_alive() && !peer.is_reported_late {
                consider(silent_since + self.params.warntime);
            }
            for link in peer.links.values().filter(|link| link.up) {
                consider(link.last_received_at.max(self.listening_since) + self.params.deadtime);
            }
            if let Some(at) = peer.duplicate_seen_at {
                consider(at.max(self.listening_since) + self.params.deadtime);
            }
        }

        if let Some(at) = self.local_duplicate.duplicate_seen_at {
            consider(at.max(self.listening_since) + self.params.deadtime);
        }
        next
    }

    /// Returns the peer reports for the next heartbeat. `may_acknowledge` decides which peers may be acknowledged
    /// (R-LEASE-1).
    pub fn build_peer_reports(
        &mut self,
        now: Timestamp,
        may_acknowledge: impl Fn(&NodeName) -> bool,
    ) -> Vec<PeerReport> {
        let mut reports = Vec::new();
        for (name, peer) in self.peers.iter_mut() {
            // Unless the current incarnation is still sending, report the candidate incarnation. A candidate is
            // accepted only after it has seen itself named and has responded (R-WIRE-4).
            let is_receiving = matches!(peer.liveness, Liveness::Alive | Liveness::OneWay);
            let current = peer.incarnation.filter(|_| is_receiving || peer.candidate.is_none());
            let Some(incarnation) = current.or(peer.candidate) else { continue };
            let is_current = peer.incarnation == Some(incarnation);

            let mut live_link_mask = 0;
            for (link, state) in &peer.links {
                if !now.has_elapsed(state.last_received_at, self.params.deadtime) && link.0 < 64 {
                    live_link_mask |= 1 << link.0;
                }
            }

            let age = now.since(peer.last_received_at).as_micros().min(u128::from(u32::MAX)) as u32;
            let acknowledges = is_current && peer.is_alive() && !peer.is_duplicated() && may_acknowledge(name);
            if acknowledges {
                peer.last_acked_peer_at = Some(peer.last_received_at);
            }

            reports.push(PeerReport {
                node: name.clone(),
                incarnation,
                last_received: if is_current { peer.newest_message } else { peer.candidate_newest_message },
                age_us: if is_current { age } else { u32::MAX },
                live_link_mask,
                acknowledged: acknowledges.then_some(peer.newest_message),
                alive: None,
                rolled_back_from: None,
                granted_deadtime_ms: None,
            });
        }
        reports
    }

    /// Returns the creation time of the newest local heartbeat that `node` has acknowledged (R-LEASE-1). Returns `None`
    /// if there is none, or if either name is duplicated.
    pub fn acked_heartbeat_sent_at(&self, node: &NodeName) -> Option<Timestamp> {
        let peer = self.peers.get(node)?;
        if peer.is_duplicated() || self.local_duplicate.is_duplicated() {
            return None;
        }
        self.sent_at(peer.acked_by_peer?)
    }

    /// Returns the arrival time of the newest heartbeat of `node` that this incarnation has acknowledged.
    ///
    /// If this incarnation has acknowledged none, returns the start time of the daemon. The previous daemon may have
    /// acknowledged heartbeats until then, and those times are not known (R-LEASE-3).
    pub fn last_acked_peer_at(&self, node: &NodeName) -> Timestamp {
        self.peers.get(node).and_then(|peer| peer.last_acked_peer_at).unwrap_or(self.started_at)
    }

    /// Returns true if this node has not seen the peer alive for `deadtime` (R-LEASE-2). For a peer that this
    /// incarnation has never seen, `initdead` applies instead.
    pub fn is_dead(&self, node: &NodeName, now: Timestamp) -> bool {
        let Some(peer) = self.peers.get(node) else { return false };
        match peer.liveness {
            Liveness::Alive => false,
            Liveness::Dead => true,
            // A peer that has only just appeared may not have received a heartbeat from this node yet.
            Liveness::OneWay => peer.one_way_since.is_some_and(|(_, reported)| reported),
            Liveness::NeverSeen => now >= self.silence_deadline(node),
        }
    }

    /// Returns the observed state of a peer.
    #[inline]
    pub fn peer(&self, node: &NodeName) -> Option<&PeerView> {
        self.peers.get(node)
    }

    /// Iterates over all peers, ordered by name.
    #[inline]
    pub fn peers(&self) -> impl Iterator<Item = (&NodeName, &PeerView)> + Clone {
        self.peers.iter()
    }

    /// Returns true if there is two-way contact with the peer.
    #[inline]
    pub fn is_alive(&self, node: &NodeName) -> bool {
        self.peers.get(node).is_some_and(PeerView::is_alive)
    }

    /// Returns the time from which the peer's silence counts: its last packet, the start of the daemon or the end of a
    /// local pause, whichever is latest.
    pub fn silent_since(&self, node: &NodeName) -> Timestamp {
        let silent_since = self.peers.get(node).map_or(Timestamp::ZERO, |peer| peer.last_received_at);
        silent_since.max(self.listening_since)
    }

    /// Returns the time at which this incarnation started.
    pub fn started_at(&self) -> Timestamp {
        self.started_at
    }

    /// Returns the time at which a silent peer counts as lost.
    ///
    /// A peer that this incarnation has seen is lost after `deadtime` of silence. A peer that it has never seen is lost
    /// `initdead` after the daemon's start (R-MEM-8). Signs of life, such as rejected packets in the peer's name,
    /// postpone the loss (R-MEM-6).
    pub fn lost_at(&self, node: &NodeName) -> Timestamp {
        let Some(peer) = self.peers.get(node) else { return self.silence_deadline(node) };
        let rejected = peer.rejected_packets.as_ref().filter(|rejected| !rejected.forged);
        let rejected_until = rejected.map_or(Timestamp::ZERO, |rejected| rejected.last_at + self.params.deadtime);
        self.silence_deadline(node).max(rejected_until).max(peer.serves_until)
    }

    /// Returns the time at which the peer counts as lost by its heartbeats alone, without regard to other signs of
    /// life.
    pub fn silence_deadline(&self, node: &NodeName) -> Timestamp {
        let uses_deadtime =
            self.peers.get(node).is_some_and(|peer| peer.liveness != Liveness::NeverSeen || peer.is_reported_off);
        if uses_deadtime {
            (self.silent_since(node) + self.params.deadtime).max(self.dead_not_before)
        } else {
            self.boot_deadline().max(self.listening_since + self.params.deadtime)
        }
    }

    /// Returns true if another host is using this node's name.
    pub fn is_local_name_duplicated(&self) -> bool {
        self.local_duplicate.is_duplicated()
    }
}
