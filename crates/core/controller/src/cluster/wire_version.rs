//! Chooses the protocol version that this node sends, detects incompatible peers, and raises the version in the cluster
//! state (R-WIRE-6).
//!
//! Every daemon supports a range of versions, and reports that range in its heartbeats. A node normally sends the
//! version in the cluster state. A peer that does not support that version gets the newest one that it does support,
//! and so do all heartbeats while such a peer is seen. The peer must keep receiving heartbeats, or it would take over
//! this node's resources.

use crate::Severity;
use crate::cluster::Cluster;
use crate::effects::Effects;
use hearth_cib::{Capability, Entry, MemberState, VersionSupport};
use hearth_ledger::Note;
use hearth_membership::PeerView;
use hearth_types::{NodeName, RELEASED_WIRE_VERSION, Timestamp};
use hearth_wire::{Heartbeat, NEWEST_VERSION, OLDEST_VERSION};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long all nodes must have supported a newer version before an existing cluster switches to it. Until then, the
/// old package can be reinstalled.
const VERSION_UPGRADE_DELAY: Duration = Duration::from_secs(15);

/// The protocol versions of the peers, and the state of the related log messages.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct WireVersions {
    /// The newest version that each peer supports according to its last packet, and the time of that packet. This
    /// includes incarnations that are not accepted yet.
    #[serde(rename = "heard")]
    peer_max_version: BTreeMap<NodeName, (u8, Timestamp)>,
    /// The peers whose incompatibility has been logged.
    #[serde(rename = "refused")]
    incompatible_peers: BTreeSet<NodeName>,
    /// The last logged reason why this node is incompatible with the cluster.
    #[serde(rename = "told")]
    logged_incompatibility: Option<String>,
    /// The most recently refused packets.
    #[serde(rename = "refused_last")]
    pub last_refused: Option<RefusedPackets>,
    /// The time since which every node has supported the next version, while this DC is delaying the upgrade.
    #[serde(default)]
    #[serde(rename = "next_since")]
    pub upgradable_since: Option<Timestamp>,
    /// The rate limits for log messages about refused packets, by path and reason.
    #[serde(default)]
    #[serde(rename = "told_refusals")]
    logged_refusals: BTreeMap<String, RefusalLog>,
}

/// The rate limit for one kind of refused packets: the time of the last log message, the pause until the next one, and
/// the number of packets since.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct RefusalLog {
    at: Timestamp,
    pause: Duration,
    #[serde(rename = "untold")]
    unlogged: u64,
    /// The time of the latest refusal.
    #[serde(default)]
    refused_at: Option<Timestamp>,
}

/// The shortest and longest pause between two log messages about the same kind of refused packets. The pause doubles
/// after each message.
const REFUSAL_LOG_PAUSES: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(300));

/// A batch of refused packets, kept to explain why a peer seems silent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RefusedPackets {
    pub at: Timestamp,
    pub source: String,
    pub reason: String,
}

impl WireVersions {
    /// Adds `count` refused packets, and returns how many should be logged now. Returns `None` during the pause after a
    /// message.
    pub(crate) fn refusals_to_log(&mut self, now: Timestamp, key: &str, count: u64) -> Option<u64> {
        let (shortest, longest) = REFUSAL_LOG_PAUSES;
        let Some(logged) = self.logged_refusals.get_mut(key).filter(|logged| now.since(logged.at) < 3 * logged.pause)
        else {
            self.logged_refusals
                .insert(key.to_owned(), RefusalLog { at: now, pause: shortest, unlogged: 0, refused_at: Some(now) });
            return Some(count);
        };

        (logged.unlogged, logged.refused_at) = (logged.unlogged + count, Some(now));
        if now.since(logged.at) < logged.pause {
            return None;
        }
        let pause = (logged.pause * 2).min(longest);
        Some(std::mem::replace(logged, RefusalLog { at: now, pause, unlogged: 0, refused_at: Some(now) }).unlogged)
    }

    /// Returns true if packets were refused for `reason` within `max_age`. Older refusals, such as those before a key was
    /// fixed, no longer indicate a problem.
    pub(crate) fn has_recent_refusals(&self, now: Timestamp, reason: &str, max_age: Duration) -> bool {
        let mut logged = self.logged_refusals.iter().filter(|(key, _)| key.ends_with(reason));
        logged.any(|(_, logged)| now.since(logged.refused_at.unwrap_or(logged.at)) < max_age)
    }

    /// Forgets a node that was removed from ha.cf.
    pub(crate) fn forget_peer(&mut self, node: &NodeName) {
        self.peer_max_version.remove(node);
        self.incompatible_peers.remove(node);
    }
}

impl Cluster {
    /// Returns the oldest and the newest protocol version that this daemon supports.
    pub(crate) fn supported_versions(&self) -> (u8, u8) {
        (OLDEST_VERSION, self.config.cluster.wire_version)
    }

    pub(crate) fn supports_version(&self, version: u8) -> bool {
        let (oldest, newest) = self.supported_versions();
        (oldest..=newest).contains(&version)
    }

    pub(crate) fn version_in_use(&self) -> u8 {
        self.cluster_state().map_or(OLDEST_VERSION, |state| state.wire_version)
    }

    fn is_older_than_deadtime(&self, now: Timestamp, at: Timestamp) -> bool {
        now.since(at) >= self.config.cluster.timing.deadtime
    }

    /// Returns the protocol version for a heartbeat, which every peer must be able to decode.
    pub(crate) fn heartbeat_version(&self, now: Timestamp) -> u8 {
        let peer_versions = self
            .wire_versions
            .peer_max_version
            .values()
            .filter(|(_, at)| !self.is_older_than_deadtime(now, *at))
            .map(|(newest, _)| *newest);
        peer_versions.chain([self.version_in_use()]).min().unwrap_or(OLDEST_VERSION).max(OLDEST_VERSION)
    }

    /// Returns the protocol version for a segment, which only the node `to` must be able to decode.
    pub(crate) fn segment_version(&self, to: &NodeName) -> u8 {
        let peer_max_version =
            self.wire_versions.peer_max_version.get(to).map_or(OLDEST_VERSION, |(newest, _)| *newest);
        peer_max_version.min(self.version_in_use()).max(OLDEST_VERSION)
    }

    /// Returns true if a peer does not support the protocol version in use. Such a peer cannot be a member, and its
    /// messages about the cluster state are ignored.
    pub(crate) fn is_incompatible(&self, node: &NodeName) -> bool {
        self.members.peer(node).is_some_and(|peer| self.is_incompatible_peer(peer))
    }

    fn is_incompatible_peer(&self, peer: &PeerView) -> bool {
        let version_in_use = self.version_in_use();
        peer.last_heartbeat.as_ref().is_some_and(|heartbeat| {
            version_in_use < heartbeat.supported_versions.0 || version_in_use > heartbeat.supported_versions.1
        })
    }

    /// Returns the cluster's protocol version if this node has no cluster state, and cannot join because it does not
    /// support that version.
    fn unsupported_cluster_version(&self) -> Option<u8> {
        if self.cluster_state().is_some() {
            return None;
        }
        let alive = self.members.peers().filter(|(_, peer)| peer.is_alive());
        let reported = alive.filter_map(|(_, peer)| peer.last_heartbeat.as_ref()?.wire_version).max();
        let version = reported.or_else(|| self.replica.unsupported_wire_version())?;
        (!self.supports_version(version)).then_some(version)
    }

    /// Returns true if either this node or `from` does not support the version in use. Only version-independent
    /// messages are accepted then.
    pub(crate) fn has_version_mismatch(&self, from: &NodeName) -> bool {
        self.is_incompatible(from) || self.unsupported_cluster_version().is_some()
    }

    /// Returns an explanation with a remedy if this node does not support the cluster's protocol version.
    pub(crate) fn local_incompatibility(&self) -> Option<String> {
        let version = self.unsupported_cluster_version()?;
        let newest = self.supported_versions().1;
        let remedy = if version <= NEWEST_VERSION {
            format!(
                "ha.cf limits this node to {newest}: remove `wire_version {newest}` from it, then run `hearth reload`"
            )
        } else {
            "upgrade hearthd on this node".to_owned()
        };
        Some(format!("the cluster uses protocol version {version}, but hearthd here supports up to {newest}; {remedy}"))
    }

    /// Returns an explanation with a remedy if `node` does not support the protocol version in use.
    pub(crate) fn peer_incompatibility(&self, node: &NodeName) -> Option<String> {
        if !self.is_incompatible(node) {
            return None;
        }
        let (oldest, newest) = self.members.peer(node)?.last_heartbeat.as_ref()?.supported_versions;
        let version_in_use = self.version_in_use();
        let (supported, remedy) = if newest < version_in_use {
            (format!("up to {newest}"), format!("upgrade hearthd on {node}, or remove `wire_version` from its ha.cf"))
        } else {
            (
                format!("{oldest} and later"),
                format!("install the previous hearthd on {node} until all others are upgraded"),
            )
        };
        Some(format!(
            "the cluster uses protocol version {version_in_use}, but that node supports {supported}; {remedy}"
        ))
    }

    /// Returns true if an earlier daemon on this node may have been a member, so that the operator may want to return to its release.
    fn may_have_been_upgraded(&self) -> bool {
        let node = self.state_with_pending().and_then(|state| state.nodes.get(&self.local));
        self.replica.write_counter_at_start() > 0 && node.is_none_or(|node| node.generation.0 > 1)
    }

    /// Returns true if the cluster has other nodes, but none of them has ever been a member.
    pub(super) fn is_lone_founder(&self) -> bool {
        self.state_with_pending().is_some_and(|state| state.nodes_deciding_version().count() < state.nodes.len())
    }

    /// Returns when the delay before the next version upgrade ends.
    pub(crate) fn version_upgrade_deadline(&self) -> Option<Timestamp> {
        self.wire_versions.upgradable_since.map(|since| since + VERSION_UPGRADE_DELAY)
    }

    /// Returns the next protocol version and the entry that switches to it, if every node in the cluster state supports
    /// it.
    fn next_version_entry(&self) -> Option<(u8, Entry)> {
        let version = self.state_with_pending()?.wire_version.saturating_add(1);
        let raise =
            |version| Some(Entry::RaiseWireVersion { version, support: self.unanimous_version_support(version)? });
        // Versions 6 and 7 encode packets alike, so one entry can take both steps.
        match raise(version + 1).filter(|_| version == Capability::Overrides.version()) {
            Some(second) => Some((version + 1, Entry::Batch(vec![raise(version)?, second]))),
            None => Some((version, raise(version)?)),
        }
    }

    /// Returns true if there is a cluster state, and its wire version has a capability.
    pub(crate) fn supports(&self, capability: Capability) -> bool {
        self.cluster_state().is_some_and(|state| state.supports(capability))
    }

    /// Returns the newest version of each node in the cluster state, if all of them are members and support `version`.
    pub(crate) fn unanimous_version_support(&self, version: u8) -> Option<Vec<VersionSupport>> {
        let state = self.state_with_pending()?;
        // A node that has been seen with an older release must be able to join.
        if !self.supports_version(version)
            || self.wire_versions.peer_max_version.values().any(|(newest, _)| *newest < version)
        {
            return None;
        }

        let mut support = Vec::new();
        for (name, node) in state.nodes_deciding_version() {
            let newest =
                if *name == self.local { Some(self.supported_versions().1) } else { self.member_newest_version(name) };
            let newest_version = newest.filter(|newest| node.member == MemberState::Admitted && *newest >= version)?;
            support.push(VersionSupport { node: name.clone(), incarnation: node.incarnation, newest_version });
        }
        Some(support)
    }

    /// Returns the newest version that a peer supports, if it is alive, is in this epoch, and is running its admitted
    /// incarnation.
    fn member_newest_version(&self, name: &NodeName) -> Option<u8> {
        let state = self.state_with_pending()?;
        let peer = self.members.peer(name).filter(|peer| peer.is_alive() && !peer.is_duplicated())?;
        let heartbeat = peer.last_heartbeat.as_ref().filter(|heartbeat| heartbeat.epoch.as_ref() == self.epoch())?;
        (heartbeat.incarnation == state.nodes.get(name)?.incarnation).then_some(heartbeat.supported_versions.1)
    }

    /// Returns a status note that explains why the protocol version has not been raised.
    pub(crate) fn wire_version_note(&self) -> Option<String> {
        let (version_in_use, newest) = (self.cluster_state()?.wire_version, self.supported_versions().1);
        if newest < NEWEST_VERSION {
            return Some(format!(
                "ha.cf limits this node to protocol version {newest} (`wire_version {newest}`); hearthd supports up to \
                 {NEWEST_VERSION}."
            ));
        }

        if version_in_use >= newest {
            return None;
        }

        if self.is_lone_founder() && self.unanimous_version_support(newest).is_some() {
            return Some(format!(
                "This node has founded the cluster alone, and will switch to protocol version {newest} within {} s.",
                VERSION_UPGRADE_DELAY.as_secs()
            ));
        }

        let others = self.cluster_state()?.nodes.keys().filter(|name| **name != self.local);
        let mut missing = others.filter(|name| {
            self.member_newest_version(name).is_none_or(|peer_max_version| peer_max_version <= version_in_use)
        });
        let Some(name) = missing.next() else {
            // Versions that every release supports are adopted without a delay.
            let is_delayed = version_in_use >= RELEASED_WIRE_VERSION && self.may_have_been_upgraded();
            let wait = VERSION_UPGRADE_DELAY.as_secs();
            return is_delayed.then(|| {
                format!("All nodes now support protocol version {newest}; the cluster will switch to it in {wait} s.")
            });
        };

        let last_heartbeat =
            self.members.peer(name).filter(|peer| peer.is_alive()).and_then(|peer| peer.last_heartbeat.as_ref());
        let condition = match last_heartbeat {
            Some(heartbeat) if heartbeat.supported_versions.1 <= version_in_use => {
                format!("{name} supports it (it supports {})", heartbeat.supported_versions.1)
            }
            _ => format!("{name} is a member and supports it"),
        };
        Some(format!(
            "Protocol version {version_in_use} is in use; this node supports {newest}, which will be used as soon as {condition}."
        ))
    }

    /// Records the newest version that a listed peer supports. Returns true if that version has changed.
    ///
    /// This also accepts a heartbeat that is not fresh, because a peer that cannot decode this node's packets cannot
    /// prove freshness. A replay only makes this node send an older version for one deadtime, which every peer can
    /// decode.
    pub(crate) fn note_peer_versions(&mut self, fx: &mut Effects, now: Timestamp, heartbeat: &Heartbeat) -> bool {
        let newest = heartbeat.supported_versions.1;
        let previous = match self.wire_versions.peer_max_version.get_mut(&heartbeat.from) {
            Some(previous) => Some(std::mem::replace(previous, (newest, now))),
            None => self.wire_versions.peer_max_version.insert(heartbeat.from.clone(), (newest, now)),
        };
        if newest < self.version_in_use()
            && previous.is_none_or(|(version, at)| version != newest || self.is_older_than_deadtime(now, at))
        {
            // The peer could not decode the previous heartbeats.
            fx.heartbeat_now = true;
        }
        previous.is_none_or(|(version, _)| version != newest)
    }

    /// Forgets the version for which this node abandoned an epoch, once it is in an epoch whose version it supports.
    pub(super) fn clear_refused_version(&mut self) {
        if self.replica.unsupported_wire_version().is_some() && self.supports_version(self.version_in_use()) {
            self.replica.store_note(Note::RefusedVersion(None));
        }
    }

    /// Logs that a peer or this node does not support the protocol version in use, once for each occurrence.
    pub(crate) fn report_version_mismatches(&mut self, fx: &mut Effects, now: Timestamp) {
        let current = self
            .members
            .peers()
            .filter(|(_, peer)| peer.is_alive() && self.is_incompatible_peer(peer))
            .map(|(name, _)| name);
        if !current.clone().eq(&self.wire_versions.incompatible_peers) {
            let incompatible: BTreeSet<NodeName> = current.cloned().collect();
            let before = std::mem::replace(&mut self.wire_versions.incompatible_peers, incompatible);
            for name in self.wire_versions.incompatible_peers.clone().difference(&before) {
                if let Some(text) = self.peer_incompatibility(name) {
                    let text = format!("{name} cannot join the cluster: {text}.");
                    fx.events.record_cause(now, Severity::Error, "node-refused", name, text);
                }
            }
        }

        let local_reason = self.local_incompatibility();
        if local_reason != self.wire_versions.logged_incompatibility {
            if let (Some(text), Some(version)) = (&local_reason, self.unsupported_cluster_version()) {
                self.replica.store_note(Note::RefusedVersion(Some(version)));
                let text = format!("This node is not a member: {text}.");
                fx.events.record_cause(now, Severity::Error, "wire-refused", self.local.clone(), text);
            }
            self.wire_versions.logged_incompatibility = local_reason;
        }
    }

    /// On the DC, proposes the next protocol version once every node in the cluster state is a live member and supports
    /// it.
    pub(crate) fn propose_version_upgrade(&mut self, now: Timestamp) {
        let since = self.wire_versions.upgradable_since.take();
        let Some((version, entry)) = self.next_version_entry().filter(|(_, entry)| self.would_apply(entry).is_some())
        else {
            return;
        };

        let since = since.unwrap_or(now);
        // The delay keeps a downgrade possible, which is pointless for a version that the abandoned epoch was already
        // using.
        let must_wait = version > RELEASED_WIRE_VERSION.max(self.replica.retained_wire_version().unwrap_or(0))
            && self.may_have_been_upgraded();
        // A founder's first starts must not wait for these writes.
        let must_wait = must_wait || self.is_lone_founder();
        if must_wait && now < since + VERSION_UPGRADE_DELAY {
            self.wire_versions.upgradable_since = Some(since);
            return;
        }

        // Keep the start of the delay if a further version is supported, so that consecutive upgrades wait only once.
        self.wire_versions.upgradable_since =
            (must_wait && self.unanimous_version_support(version + 1).is_some()).then_some(since);
        self.propose(entry);
    }

    /// Restarts the time for which all nodes must have supported the next version before it is proposed.
    pub(crate) fn postpone_version_upgrade(&mut self) {
        self.wire_versions.upgradable_since = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a wrong key fills the timeline within seconds, and hides all other events.
    #[test]
    fn refused_packets_do_not_flood_the_timeline() {
        let mut versions = WireVersions::default();
        let at = |seconds: u64| Timestamp(seconds * 1_000_000_000);
        let logged: Vec<(u64, u64)> =
            (0..600).filter_map(|second| Some((second, versions.refusals_to_log(at(second), "eth0", 2)?))).collect();
        assert_eq!(logged.iter().map(|logged| logged.0).collect::<Vec<_>>(), [0, 2, 6, 14, 30, 62, 126, 254, 510]);
        assert_eq!(logged.iter().map(|logged| logged.1).sum::<u64>(), 2 * 511, "each packet is counted once");
        assert_eq!(versions.refusals_to_log(at(600), "eth1", 1), Some(1), "another path has its own limit");
        assert_eq!(versions.refusals_to_log(at(5000), "eth0", 1), Some(1), "the limit is reset after a quiet time");
    }
}
