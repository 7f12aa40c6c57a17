//! Which wire version this node writes, whom it cannot talk to, and when the record's version is raised (R-WIRE-6).
//!
//! Every daemon reads a range of versions and states it in its heartbeats. What is written is the record's version;
//! to a peer that cannot read that, and for heartbeats to everybody while such a peer is heard, the newest that the
//! peer reads: it must go on hearing that this node is alive, or it would take over what runs here.

use crate::Severity;
use crate::cluster::Cluster;
use crate::effects::Effects;
use hearth_cib::{Entry, MemberState, OVERRIDES_FROM, Speaks};
use hearth_membership::PeerView;
use hearth_types::{NodeName, RELEASED_WIRE_VERSION, Timestamp};
use hearth_wire::{Heartbeat, NEWEST_VERSION, OLDEST_VERSION};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long every node must have spoken a newer version before a cluster that exists goes over to it: until then the old
/// package can be put back.
const TRIED: Duration = Duration::from_secs(15);

/// What is known of how others speak.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct WireVersions {
    /// Newest version that a peer's last packet said it reads, also of a run that does not count yet, and when.
    heard: BTreeMap<NodeName, (u8, Timestamp)>,
    /// Peers whose refusal was told.
    refused: BTreeSet<NodeName>,
    /// Our own refusal, as it was told.
    told: Option<String>,
    /// The newest packets that were refused.
    pub refused_last: Option<RefusedPackets>,
    /// Since when every node speaks the next version, while this DC waits with it.
    #[serde(default)]
    pub next_since: Option<Timestamp>,
    /// What was told of refused packets, by path and reason.
    #[serde(default)]
    told_refusals: BTreeMap<String, ToldRefusals>,
}

/// When packets were last said to be refused, how long nothing is said of more, and how many there were since then.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct ToldRefusals {
    at: Timestamp,
    pause: Duration,
    untold: u64,
}

/// Pauses between two words on the same refused packets: doubled from the first up to the second.
const TELL_REFUSALS: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(300));

/// Packets that were refused, for who asks why a node is not heard.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RefusedPackets {
    pub at: Timestamp,
    pub source: String,
    pub reason: String,
}

impl WireVersions {
    /// How many refused packets are to be told now; none: these were said to come a moment ago.
    pub(crate) fn refusals_to_tell(&mut self, now: Timestamp, key: &str, count: u64) -> Option<u64> {
        let (shortest, longest) = TELL_REFUSALS;
        let Some(told) = self.told_refusals.get_mut(key).filter(|told| now.since(told.at) < 3 * told.pause) else {
            self.told_refusals.insert(key.to_owned(), ToldRefusals { at: now, pause: shortest, untold: 0 });
            return Some(count);
        };
        told.untold += count;
        if now.since(told.at) < told.pause {
            return None;
        }
        let pause = (told.pause * 2).min(longest);
        Some(std::mem::replace(told, ToldRefusals { at: now, pause, untold: 0 }).untold)
    }

    /// Whether packets were refused for that reason a moment ago: a key that was mended is no trouble any more.
    pub(crate) fn still_refuses(&self, now: Timestamp, reason: &str) -> bool {
        let mut told = self.told_refusals.iter().filter(|(key, _)| key.ends_with(reason));
        told.any(|(_, told)| now.since(told.at) < 3 * told.pause)
    }

    /// ha.cf names that machine no more.
    pub(crate) fn forget_peer(&mut self, node: &NodeName) {
        self.heard.remove(node);
        self.refused.remove(node);
    }
}

impl Cluster {
    /// Oldest and newest version that this daemon reads and writes.
    pub(crate) fn spoken(&self) -> (u8, u8) {
        (OLDEST_VERSION, self.config.cluster.wire_version)
    }

    pub(crate) fn speaks(&self, version: u8) -> bool {
        let (oldest, newest) = self.spoken();
        (oldest..=newest).contains(&version)
    }

    pub(crate) fn in_use(&self) -> u8 {
        self.record().map_or(OLDEST_VERSION, |record| record.wire_version)
    }

    fn is_over(&self, now: Timestamp, at: Timestamp) -> bool {
        now.since(at) >= self.config.cluster.timing.deadtime
    }

    /// Version of a heartbeat, which goes to all.
    pub(crate) fn heartbeat_version(&self, now: Timestamp) -> u8 {
        let heard =
            self.wire_versions.heard.values().filter(|(_, at)| !self.is_over(now, *at)).map(|(newest, _)| *newest);
        heard.chain([self.in_use()]).min().unwrap_or(OLDEST_VERSION).max(OLDEST_VERSION)
    }

    /// Version of what only that node has to read.
    pub(crate) fn segment_version(&self, to: &NodeName) -> u8 {
        let theirs = self.wire_versions.heard.get(to).map_or(OLDEST_VERSION, |(newest, _)| *newest);
        theirs.min(self.in_use()).max(OLDEST_VERSION)
    }

    /// Whether a peer cannot speak the version that the record has in use: it takes no part, and nothing of what it says
    /// of the record is believed.
    pub(crate) fn is_refused(&self, node: &NodeName) -> bool {
        self.members.peer(node).is_some_and(|peer| self.refuses(peer))
    }

    fn refuses(&self, peer: &PeerView) -> bool {
        let in_use = self.in_use();
        peer.last_heartbeat.as_ref().is_some_and(|claimed| in_use < claimed.versions.0 || in_use > claimed.versions.1)
    }

    /// The version of the cluster that this node has to keep out of, if it cannot speak it.
    fn kept_out_by(&self) -> Option<u8> {
        if self.record().is_some() {
            return None;
        }
        let alive = self.members.peers().filter(|(_, peer)| peer.is_alive());
        let heard = alive.filter_map(|(_, peer)| peer.last_heartbeat.as_ref()?.wire).max();
        let version = heard.or_else(|| self.ledger.refused_version())?;
        (!self.speaks(version)).then_some(version)
    }

    /// Whether of a peer's messages only those count that have the same form in every version.
    pub(crate) fn hears_half(&self, from: &NodeName) -> bool {
        self.is_refused(from) || self.kept_out_by().is_some()
    }

    /// Why this node takes no part, with the way out; none if it may.
    pub(crate) fn own_refusal(&self) -> Option<String> {
        let version = self.kept_out_by()?;
        let newest = self.spoken().1;
        let way = if version <= NEWEST_VERSION {
            format!(
                "ha.cf limits this node to {newest}: remove `wire_version {newest}` from it, then run `hearth reload`"
            )
        } else {
            "upgrade hearthd on this node".to_owned()
        };
        Some(format!("the cluster uses protocol version {version}, but hearthd here supports up to {newest}; {way}"))
    }

    /// Why a peer takes no part, with the way out; none if it is not refused.
    pub(crate) fn refusal_of(&self, node: &NodeName) -> Option<String> {
        if !self.is_refused(node) {
            return None;
        }
        let (oldest, newest) = self.members.peer(node)?.last_heartbeat.as_ref()?.versions;
        let in_use = self.in_use();
        let (speaks, way) = if newest < in_use {
            (format!("up to {newest}"), format!("upgrade hearthd on {node}, or remove `wire_version` from its ha.cf"))
        } else {
            (
                format!("{oldest} and later"),
                format!("install the previous hearthd on {node} until all others are upgraded"),
            )
        };
        Some(format!("the cluster uses protocol version {in_use}, but that node supports {speaks}; {way}"))
    }

    /// When the next version has been tried for long enough.
    pub(crate) fn wire_due(&self) -> Option<Timestamp> {
        self.wire_versions.next_since.map(|since| since + TRIED)
    }

    /// The next version, if every node of the record speaks it.
    fn next_wire(&self) -> Option<(u8, Entry)> {
        let version = self.record_with_pending()?.wire_version.saturating_add(1);
        let raise = |version| Some(Entry::RaiseWire { version, stated: self.all_speak(version)? });
        // Versions 6 and 7 encode packets alike, so one entry can take both steps.
        match raise(version + 1).filter(|_| version == OVERRIDES_FROM) {
            Some(second) => Some((version + 1, Entry::Batch(vec![raise(version)?, second]))),
            None => Some((version, raise(version)?)),
        }
    }

    /// What the nodes of the record say that they speak, if all speak that version.
    pub(crate) fn all_speak(&self, version: u8) -> Option<Vec<Speaks>> {
        let record = self.record_with_pending()?;
        if !self.speaks(version) {
            return None;
        }
        let mut stated = Vec::new();
        for (name, node) in &record.nodes {
            let newest = if *name == self.local { Some(self.spoken().1) } else { self.stated_here(name) };
            let newest = newest.filter(|newest| node.member == MemberState::Admitted && *newest >= version)?;
            stated.push(Speaks { node: name.clone(), incarnation: node.incarnation, newest });
        }
        Some(stated)
    }

    /// What a peer that takes part here, in the run that the record admitted, says that it speaks.
    fn stated_here(&self, name: &NodeName) -> Option<u8> {
        let record = self.record_with_pending()?;
        let peer = self.members.peer(name).filter(|peer| peer.is_alive() && !peer.is_cloned())?;
        let claimed = peer.last_heartbeat.as_ref().filter(|claimed| claimed.epoch.as_ref() == self.ledger.epoch())?;
        (claimed.incarnation == record.nodes.get(name)?.incarnation).then_some(claimed.versions.1)
    }

    /// One line on a version that is not raised, for status.
    pub(crate) fn wire_version_note(&self) -> Option<String> {
        let (in_use, newest) = (self.record()?.wire_version, self.spoken().1);
        if newest < NEWEST_VERSION {
            return Some(format!(
                "ha.cf limits this node to protocol version {newest} (`wire_version {newest}`); hearthd supports up to \
                 {NEWEST_VERSION}."
            ));
        }
        if in_use >= newest {
            return None;
        }
        let others = self.record()?.nodes.keys().filter(|name| **name != self.local);
        let mut missing = others.filter(|name| self.stated_here(name).is_none_or(|theirs| theirs <= in_use));
        let Some(name) = missing.next() else {
            // What every release speaks is raised at once.
            let waits = in_use >= RELEASED_WIRE_VERSION && self.ledger.mark_at_start() > 0;
            let wait = TRIED.as_secs();
            return waits.then(|| {
                format!("All nodes now support protocol version {newest}; the cluster will switch to it in {wait} s.")
            });
        };
        let theirs =
            self.members.peer(name).filter(|peer| peer.is_alive()).and_then(|peer| peer.last_heartbeat.as_ref());
        let why = match theirs {
            Some(claimed) if claimed.versions.1 <= in_use => {
                format!("{name} supports it (it supports {})", claimed.versions.1)
            }
            _ => format!("{name} is a member and supports it"),
        };
        Some(format!(
            "Protocol version {in_use} is in use; this node supports {newest}, which will be used as soon as {why}."
        ))
    }

    /// Notes what a heartbeat of a listed peer says that its sender reads; also of one that is not fresh, because a peer that cannot read
    /// ours cannot make itself fresh. A replay makes us write an older version for a deadtime, which everybody reads.
    pub(crate) fn note_speech(&mut self, fx: &mut Effects, now: Timestamp, heartbeat: &Heartbeat) {
        let newest = heartbeat.versions.1;
        let known = match self.wire_versions.heard.get_mut(&heartbeat.from) {
            Some(known) => Some(std::mem::replace(known, (newest, now))),
            None => self.wire_versions.heard.insert(heartbeat.from.clone(), (newest, now)),
        };
        if newest < self.in_use() && known.is_none_or(|(known, at)| known != newest || self.is_over(now, at)) {
            // It has not understood the heartbeats of before.
            fx.beat_now = true;
        }
    }

    /// An epoch whose record is spoken has begun here: what was given up before is over.
    pub(crate) fn forget_given_up(&mut self) {
        if self.ledger.refused_version().is_some() && self.speaks(self.in_use()) {
            self.ledger.set_refused_version(None);
        }
    }

    /// Tells who is refused and who refuses, once an episode.
    pub(crate) fn judge_wire_versions(&mut self, fx: &mut Effects, now: Timestamp) {
        let found =
            self.members.peers().filter(|(_, peer)| peer.is_alive() && self.refuses(peer)).map(|(name, _)| name);
        if !found.clone().eq(&self.wire_versions.refused) {
            let refused: BTreeSet<NodeName> = found.cloned().collect();
            let before = std::mem::replace(&mut self.wire_versions.refused, refused);
            for name in self.wire_versions.refused.clone().difference(&before) {
                if let Some(text) = self.refusal_of(name) {
                    let text = format!("{name} cannot join the cluster: {text}.");
                    fx.events.record_cause(now, Severity::Error, "node-refused", name, text);
                }
            }
        }
        let own = self.own_refusal();
        if own != self.wire_versions.told {
            if let (Some(text), Some(version)) = (&own, self.kept_out_by()) {
                self.ledger.set_refused_version(Some(version));
                let text = format!("This node is not a member: {text}.");
                fx.events.record_cause(now, Severity::Error, "wire-refused", self.local.clone(), text);
            }
            self.wire_versions.told = own;
        }
    }

    /// The DC: once every node of the record is there and says that it speaks the next version, that is used.
    pub(crate) fn propose_wire(&mut self, now: Timestamp) {
        let since = self.wire_versions.next_since.take();
        let Some((version, entry)) = self.next_wire().filter(|(_, entry)| self.would_apply(entry).is_some()) else {
            return;
        };
        let since = since.unwrap_or(now);
        // There is no return to protect from a version that the abandoned epoch was using already.
        let must_wait = version > RELEASED_WIRE_VERSION.max(self.ledger.retained_wire_version().unwrap_or(0))
            && self.ledger.mark_at_start() > 0;
        if must_wait && now < since + TRIED {
            self.wire_versions.next_since = Some(since);
            return;
        }
        // Several steps in a row share one wait.
        self.wire_versions.next_since = (must_wait && self.all_speak(version + 1).is_some()).then_some(since);
        self.propose(entry);
    }

    /// Restarts the time for which all nodes must have supported the next version before it is proposed.
    pub(crate) fn postpone_wire_upgrade(&mut self) {
        self.wire_versions.next_since = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: with a wrong key the timeline is full of it within seconds, and nobody finds what else happened.
    #[test]
    fn refused_packets_fill_the_timeline() {
        let mut speech = WireVersions::default();
        let at = |seconds: u64| Timestamp(seconds * 1_000_000_000);
        let told: Vec<(u64, u64)> =
            (0..600).filter_map(|second| Some((second, speech.refusals_to_tell(at(second), "eth0", 2)?))).collect();
        assert_eq!(told.iter().map(|told| told.0).collect::<Vec<_>>(), [0, 2, 6, 14, 30, 62, 126, 254, 510]);
        assert_eq!(told.iter().map(|told| told.1).sum::<u64>(), 2 * 511, "each is counted once");
        assert_eq!(speech.refusals_to_tell(at(600), "eth1", 1), Some(1), "another path");
        assert_eq!(speech.refusals_to_tell(at(5000), "eth0", 1), Some(1), "another time");
    }
}
