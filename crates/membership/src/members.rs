//! All peers of this node.

mod boot;
mod judgement;
mod numbers;

use crate::peers::Peers;
use crate::{Change, Liveness, PeerLink, PeerView, RefusedPackets};
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::IpAddr;
use core::time::Duration;
use hearth_types::{Incarnation, LinkId, MessageNumber, NodeName, Timestamp};
use hearth_wire::{Heartbeat, PeerReport, RefusalKind, WINDOW_BITS};
use judgement::{end_clone, end_cloned, end_lateness, judge, note_clone};
use serde::{Deserialize, Serialize};

/// Addresses of refused packets that are remembered of a peer: one an interface.
const ADDRESSES_MAX: usize = 16;

/// What the judgement of peers depends on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Params {
    /// This node.
    pub local: NodeName,
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// Everybody else.
    pub peers: Vec<NodeName>,
    /// K.
    pub keepalive: Duration,
    /// D.
    pub deadtime: Duration,
    /// Lateness that is reported.
    pub warntime: Duration,
    /// Replaces D from the start until a peer's first packet (R-MEM-8).
    pub initdead: Duration,
}

/// Membership of this node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Members {
    params: Params,
    peers: Peers,
    /// From when silence counts: start, or the end of an own pause (R-MEM-5).
    listening_since: Timestamp,
    started_at: Timestamp,
    number: MessageNumber,
    sequence: u64,
    sent: VecDeque<(MessageNumber, Timestamp)>,
    own_clone: PeerView,
    stall: Duration,
    stalled_at: Option<Timestamp>,
    /// After an own stall nobody is declared dead before what arrived meanwhile can have been read.
    dead_not_before: Timestamp,
    /// Since when a machine that is none of the peers waited for has shown that the network works.
    #[serde(default)]
    answered_since: Option<Timestamp>,
}

impl Members {
    /// Nobody heard yet.
    pub fn new(params: Params, now: Timestamp) -> Members {
        let peers = Peers::new(&params.peers);
        Members {
            params,
            peers,
            listening_since: now,
            started_at: now,
            number: MessageNumber(0),
            sequence: 0,
            sent: VecDeque::new(),
            own_clone: PeerView::new(),
            stall: Duration::ZERO,
            stalled_at: None,
            dead_not_before: Timestamp::ZERO,
            answered_since: None,
        }
    }

    /// Times and peers changed by a reload; what is known of peers that stay is kept.
    pub fn reconfigure(&mut self, params: Params) {
        self.peers.retain(|name| params.peers.contains(name));
        for name in &params.peers {
            self.peers.add(name);
        }
        self.params = params;
    }

    /// The links of this node have new numbers by a reload: what `moved` leads to keeps what is known of it, what it does
    /// not name is gone without a word, and what it does not lead to begins anew.
    pub fn renumber(&mut self, moved: &BTreeMap<LinkId, LinkId>) {
        for (_, peer) in self.peers.iter_mut() {
            let links = core::mem::take(&mut peer.links);
            peer.links = links.into_iter().filter_map(|(link, known)| Some((*moved.get(&link)?, known))).collect();
        }
    }

    /// This node did not run for `gap` (R-MEM-5): nobody is accused for that time.
    pub fn paused(&mut self, now: Timestamp, gap: Duration) {
        self.stall = self.stall.max(gap);
        self.stalled_at = Some(now);
        self.dead_not_before = now + self.params.keepalive / 2;
        if gap > self.params.deadtime * 4 / 5 {
            self.listening_since = now;
        }
    }

    /// Whether this node stood still a moment ago, and may not have read yet what came meanwhile.
    pub fn is_catching_up(&self, now: Timestamp) -> bool {
        now < self.dead_not_before
    }

    /// Every link of this node was dead and one is back: nobody is accused before deadtime of listening.
    pub fn listen_anew(&mut self, now: Timestamp) {
        self.listening_since = now;
    }

    /// Longest stall since it was last asked for; asking clears it.
    pub fn take_stall(&mut self) -> Duration {
        core::mem::take(&mut self.stall)
    }

    /// Takes a heartbeat. `at` is when it was received, `link` the one of ours that it came in on. True if it was fresh
    /// and counts.
    pub fn heard(
        &mut self,
        now: Timestamp,
        at: Timestamp,
        link: LinkId,
        heartbeat: &Arc<Heartbeat>,
        out: &mut Vec<Change>,
    ) -> bool {
        if heartbeat.from == self.params.local {
            self.heard_own_name(now, heartbeat, out);
            return false;
        }
        let report = heartbeat.peers.iter().find(|report| report.node == self.params.local);
        let (by, next) = (self.judgement(now), self.number.next());
        let heard_made_at = report.and_then(|report| self.sent_at(report.heard));
        let Some(peer) = self.peers.get_mut(&heartbeat.from) else { return false };
        let names_us = report.is_some_and(|report| report.incarnation == self.params.incarnation);
        if peer.replaced.contains(&heartbeat.incarnation) {
            let heard = report.filter(|_| names_us).map_or(MessageNumber(0), |report| report.heard);
            if peer.liveness != Liveness::Dead {
                // R-WIRE-4: packets still under way, and recordings, are old news; rising numbers of somebody who hears
                // what we say after the switch are a second machine.
                let current = peer.incarnation.unwrap_or(Incarnation(0));
                let is_live = peer.is_live(heartbeat.incarnation, heard, next) && names_us;
                if is_live && note_clone(peer, heartbeat, now, current) {
                    out.push(Change::Cloned { node: heartbeat.from.clone() });
                }
            }
            let made_at = heard_made_at.filter(|made_at| names_us && now.since(*made_at) < by.deadtime);
            let answers = peer.answers(at, heartbeat, heard, made_at, next);
            if !answers || peer.liveness != Liveness::Dead {
                return false;
            }
            end_cloned(peer, &heartbeat.from, out);
        }
        let returns = peer.replaced.contains(&heartbeat.incarnation);
        if !returns && peer.incarnation.is_some_and(|known| known != heartbeat.incarnation) {
            let heard = report.filter(|_| names_us).map_or(MessageNumber(0), |report| report.heard);
            if !peer.is_live(heartbeat.incarnation, heard, next) && names_us {
                // R-WIRE-4: it names this run of ours, and so does every recording of a run before the one that counts.
                return false;
            }
        }
        if !names_us {
            // It has not heard this run of ours: it may be new, or a replay. Our reports name it; no more.
            if peer.incarnation.is_none_or(|known| known != heartbeat.incarnation) {
                let same = peer.candidate == Some(heartbeat.incarnation);
                peer.candidate_newest =
                    if same { peer.candidate_newest.max(heartbeat.number) } else { heartbeat.number };
                peer.candidate = Some(heartbeat.incarnation);
            }
            // It named us when it began to count: an older word that does not is a recording from before (R-WIRE-4).
            if peer.incarnation != Some(heartbeat.incarnation) || heartbeat.number <= peer.newest {
                return false;
            }
        }
        let was_gone = peer.has_gone();
        peer.check_identity(heartbeat);
        if peer.incarnation != Some(heartbeat.incarnation)
            && let Some(old) = peer.replace(heartbeat.incarnation)
        {
            let (node, new) = (heartbeat.from.clone(), heartbeat.incarnation);
            out.push(match returns {
                true => Change::Returned { node, old, new },
                false => Change::Restarted { node, old, new, was_gone },
            });
        }
        // A link that has not been heard remembers nothing: what no other link's window would remember is not new to it.
        if heartbeat.number.0.saturating_add(WINDOW_BITS) <= peer.newest.0 {
            return false;
        }
        let peer_link = peer.links.entry(link).or_insert_with(PeerLink::new);
        if !peer_link.window.accept(heartbeat.sequence) {
            return false;
        }
        if peer_link.heard(at, heartbeat.sequence, self.params.keepalive) {
            out.push(Change::LinkUp { node: heartbeat.from.clone(), link });
        }
        let ours = report.filter(|_| names_us);
        if let (Some(report), Some(made_at)) = (ours, heard_made_at) {
            // Only a prompt answer measures the line and not the keepalive.
            peer_link.measured(now.since(made_at).saturating_sub(Duration::from_micros(report.age_us.into())));
        }
        let silent = at.since(peer.last_heard_at);
        let first_copy = heartbeat.number > peer.newest;
        if first_copy {
            // Only what is news is a sign of life: a copy could have been kept by somebody (R-WIRE-4).
            peer.last_heard_at = peer.last_heard_at.max(at);
            peer.second = None;
            let skipped = heartbeat.number.0 - peer.newest.0 - 1;
            end_lateness(peer, heartbeat, silent, skipped, self.stalled_at, out);
            peer.newest = heartbeat.number;
            peer.last_heartbeat = Some(heartbeat.clone());
        }
        if let Some(report) = ours.filter(|_| first_copy) {
            peer.take_report(at, heartbeat, report, by.deadtime);
        }
        judge(&heartbeat.from, peer, &by, out);
        true
    }

    /// A packet was refused that says it is of that peer. True if it is news: none came within deadtime, or none from there.
    pub fn refused(&mut self, now: Timestamp, node: &NodeName, address: Option<IpAddr>, reason: RefusalKind) -> bool {
        let deadtime = self.params.deadtime;
        let Some(peer) = self.peers.get_mut(node) else { return false };
        let refused = peer.refused.get_or_insert_with(|| RefusedPackets {
            since: Timestamp::ZERO,
            at: Timestamp::ZERO,
            from: BTreeSet::new(),
            reason,
            forged: false,
        });
        let again = refused.at > Timestamp::ZERO && !now.is_past(refused.at, deadtime);
        if !again {
            refused.since = now;
        }
        refused.at = now;
        refused.reason = reason;
        let room = refused.from.len() < ADDRESSES_MAX;
        let known = address.is_none_or(|address| !room || !refused.from.insert(address));
        !again || !known
    }

    /// The machine of that peer has just shown that it serves something, which it does not without a daemon: for `span` it is
    /// not lost, whatever heartbeats do.
    pub fn serves(&mut self, now: Timestamp, node: &NodeName, span: Duration) {
        if let Some(peer) = self.peers.get_mut(node) {
            peer.serves_until = now + span;
        }
    }

    /// Whether a peer that is not heard serves something.
    pub fn is_serving(&self, node: &NodeName, now: Timestamp) -> bool {
        self.peers.get(node).is_some_and(|peer| !peer.is_alive() && now < peer.serves_until)
    }

    /// Whether anybody answers where the refused packets of a peer come from.
    pub fn judge_refused(&mut self, node: &NodeName, forged: bool) {
        if let Some(refused) = self.peers.get_mut(node).and_then(|peer| peer.refused.as_mut()) {
            refused.forged = forged;
        }
    }

    /// What was refused of a peer within deadtime, if that is all that is heard of it.
    pub fn refused_of(&self, node: &NodeName, now: Timestamp) -> Option<&RefusedPackets> {
        let refused = self.peers.get(node).filter(|peer| !peer.is_alive())?.refused.as_ref()?;
        (refused.at > Timestamp::ZERO && !now.is_past(refused.at, self.params.deadtime)).then_some(refused)
    }

    /// What we sent ourselves, or a second machine with our name.
    fn heard_own_name(&mut self, now: Timestamp, heartbeat: &Heartbeat, out: &mut Vec<Change>) {
        let own = self.params.incarnation;
        let names_us = || heartbeat.peers.iter().any(|report| self.peers.get(&report.node).is_some());
        if heartbeat.incarnation != own && names_us() && note_clone(&mut self.own_clone, heartbeat, now, own) {
            out.push(Change::Cloned { node: heartbeat.from.clone() });
        }
    }

    /// Judges everybody: to be called when [`Members::next_deadline`] has come.
    pub fn tick(&mut self, now: Timestamp, out: &mut Vec<Change>) {
        let by = self.judgement(now);
        let (warntime, deadtime, listening) = (self.params.warntime, self.params.deadtime, self.listening_since);
        for (name, peer) in self.peers.iter_mut() {
            judge(name, peer, &by, out);
        }
        for (name, peer) in self.peers.iter_mut() {
            if let Some((since, told)) = peer.one_way.as_mut().filter(|(_, told)| !told)
                && now.is_past(*since, deadtime)
            {
                *told = true;
                out.push(Change::OneWay { node: name.clone() });
            }
            let heard_at = peer.last_heard_at.max(listening);
            if !peer.late && peer.is_alive() && now.is_past(heard_at, warntime) {
                peer.late = true;
                out.push(Change::Late { node: name.clone(), silent: now.since(peer.last_heard_at) });
            }
            for (link, state) in &mut peer.links {
                if state.up && now.is_past(state.last_heard_at.max(listening), deadtime) {
                    state.died();
                    out.push(Change::LinkDied { node: name.clone(), link: *link });
                }
            }
            end_clone(name, peer, &by, out);
        }
        end_clone(&self.params.local, &mut self.own_clone, &by, out);
    }

    /// The next moment at which silence would change a judgement.
    pub fn next_deadline(&self) -> Option<Timestamp> {
        let mut next: Option<Timestamp> = None;
        let mut at_latest = |at: Timestamp| next = Some(next.map_or(at, |known| known.min(at)));
        for (_, peer) in self.peers.iter() {
            let heard_at = peer.last_heard_at.max(self.listening_since);
            if matches!(peer.liveness, Liveness::Alive | Liveness::OneWay) {
                at_latest((heard_at + self.params.deadtime).max(self.dead_not_before));
            }
            if let Some((since, false)) = peer.one_way {
                at_latest(since + self.params.deadtime);
            }
            if peer.is_alive() && !peer.late {
                at_latest(heard_at + self.params.warntime);
            }
            for link in peer.links.values().filter(|link| link.up) {
                at_latest(link.last_heard_at.max(self.listening_since) + self.params.deadtime);
            }
            if let Some(at) = peer.clone_seen_at {
                at_latest(at.max(self.listening_since) + self.params.deadtime);
            }
        }
        if let Some(at) = self.own_clone.clone_seen_at {
            at_latest(at.max(self.listening_since) + self.params.deadtime);
        }
        next
    }

    /// What our next heartbeat says of every peer. `vouch` decides for whom we may vouch (R-LEASE-1).
    pub fn reports(&mut self, now: Timestamp, vouch: impl Fn(&NodeName) -> bool) -> Vec<PeerReport> {
        let mut reports = Vec::new();
        for (name, peer) in self.peers.iter_mut() {
            // The candidate is named until it counts, or it could never count (R-WIRE-4).
            let alive = matches!(peer.liveness, Liveness::Alive | Liveness::OneWay);
            let known = peer.incarnation.filter(|_| alive || peer.candidate.is_none());
            let Some(incarnation) = known.or(peer.candidate) else { continue };
            let counts = peer.incarnation == Some(incarnation);
            let mut links = 0;
            for (link, state) in &peer.links {
                if !now.is_past(state.last_heard_at, self.params.deadtime) && link.0 < 64 {
                    links |= 1 << link.0;
                }
            }
            let age = now.since(peer.last_heard_at).as_micros().min(u128::from(u32::MAX)) as u32;
            let may_vouch = counts && peer.is_alive() && !peer.is_cloned() && vouch(name);
            if may_vouch {
                peer.last_vouched_at = Some(peer.last_heard_at);
            }
            reports.push(PeerReport {
                node: name.clone(),
                incarnation,
                heard: if counts { peer.newest } else { peer.candidate_newest },
                age_us: if counts { age } else { u32::MAX },
                links,
                vouch: may_vouch.then_some(peer.newest),
                alive: None,
                beyond: None,
                granted_ms: None,
            });
        }
        reports
    }

    /// When the newest of our heartbeats was made that this peer vouched for (R-LEASE-1); none: it vouches for nothing.
    pub fn vouched_at(&self, node: &NodeName) -> Option<Timestamp> {
        let peer = self.peers.get(node)?;
        if peer.is_cloned() || self.own_clone.is_cloned() {
            return None;
        }
        self.sent_at(peer.vouched?)
    }

    /// When the newest heartbeat of that peer that this run vouched for arrived. A run that has not vouched for it counts
    /// from its start: what the one before it vouched for it cannot know (R-LEASE-3).
    pub fn last_vouched_at(&self, node: &NodeName) -> Timestamp {
        self.peers.get(node).and_then(|peer| peer.last_vouched_at).unwrap_or(self.started_at)
    }

    /// Whether a peer has not been alive for deadtime by our own ears (R-LEASE-2); for initdead from the start if it was
    /// not heard in this run.
    pub fn is_dead(&self, node: &NodeName, now: Timestamp) -> bool {
        let Some(peer) = self.peers.get(node) else { return false };
        match peer.liveness {
            Liveness::Alive => false,
            Liveness::Dead => true,
            // Somebody who has only just been heard may not have heard us yet.
            Liveness::OneWay => peer.one_way.is_some_and(|(_, told)| told),
            Liveness::NeverSeen => now >= self.silent_until(node),
        }
    }

    /// What is known of a peer.
    #[inline]
    pub fn peer(&self, node: &NodeName) -> Option<&PeerView> {
        self.peers.get(node)
    }

    /// All peers.
    #[inline]
    pub fn peers(&self) -> impl Iterator<Item = (&NodeName, &PeerView)> + Clone {
        self.peers.iter()
    }

    /// Whether a peer counts as there for decisions.
    #[inline]
    pub fn is_alive(&self, node: &NodeName) -> bool {
        self.peers.get(node).is_some_and(PeerView::is_alive)
    }

    /// Since when a peer has been silent, as far as this node may judge: from its last packet, our start, or the end of
    /// our own pause, whichever is latest.
    pub fn silent_since(&self, node: &NodeName) -> Timestamp {
        let heard_at = self.peers.get(node).map_or(Timestamp::ZERO, |peer| peer.last_heard_at);
        heard_at.max(self.listening_since)
    }

    /// When this run began.
    pub fn started_at(&self) -> Timestamp {
        self.started_at
    }

    /// When a peer that is silent counts as lost: after deadtime if it was heard in this run, else after initdead from
    /// the start (R-MEM-8). While packets come that may be its, it is not silent (R-MEM-6).
    pub fn lost_at(&self, node: &NodeName) -> Timestamp {
        let Some(peer) = self.peers.get(node) else { return self.silent_until(node) };
        let refused = peer.refused.as_ref().filter(|refused| !refused.forged);
        let ended = refused.map_or(Timestamp::ZERO, |refused| refused.at + self.params.deadtime);
        self.silent_until(node).max(ended).max(peer.serves_until)
    }

    /// The same by what was heard alone.
    pub fn silent_until(&self, node: &NodeName) -> Timestamp {
        let known = self.peers.get(node).is_some_and(|peer| peer.liveness != Liveness::NeverSeen || peer.is_called_off);
        if known {
            (self.silent_since(node) + self.params.deadtime).max(self.dead_not_before)
        } else {
            self.boot_ends().max(self.listening_since + self.params.deadtime)
        }
    }

    /// Whether somebody else uses our own name.
    pub fn is_own_name_cloned(&self) -> bool {
        self.own_clone.is_cloned()
    }

    /// Whether anything fresh was heard of anybody since `since`.
    pub fn heard_since(&self, since: Timestamp) -> bool {
        self.peers.iter().any(|(_, peer)| peer.last_heard_at > since)
    }
}
