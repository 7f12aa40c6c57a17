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
use hearth_cib::{ClusterState, Entry, VersionSupport};
use hearth_ledger::Note;
use hearth_membership::PeerView;
use hearth_types::{BASELINE_WIRE_VERSION, NodeName, REPLICATION_WIRE_VERSION, Timestamp};
use hearth_wire::{Heartbeat, OLDEST_VERSION};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The protocol versions of the peers, and the state of the related log messages.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct WireVersions {
    /// The newest version that each peer supports according to its last packet, and the time of that packet. This
    /// includes incarnations that are not accepted yet.
    peer_max_version: BTreeMap<NodeName, (u8, Timestamp)>,
    /// The peers whose incompatibility has been logged.
    incompatible_peers: BTreeSet<NodeName>,
    /// The last logged reason why this node is incompatible with the cluster.
    logged_incompatibility: Option<String>,
    /// The most recently refused packets.
    pub last_refused: Option<RefusedPackets>,
    /// The rate limits for log messages about refused packets, by path and reason.
    logged_refusals: BTreeMap<String, RefusalLog>,
}

/// The rate limit for one kind of refused packets: the time of the last log message, the pause until the next one, and
/// the number of packets since.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct RefusalLog {
    at: Timestamp,
    pause: Duration,
    unlogged: u64,
    /// The time of the latest refusal.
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
        // Release 0.4.0 requires the oldest version while it has no cluster state. An outdated cluster must not admit this node.
        let oldest = if self.outdated_peer().is_some() { BASELINE_WIRE_VERSION } else { OLDEST_VERSION };
        (oldest, self.config.cluster.wire_version)
    }

    pub(crate) fn supports_version(&self, version: u8) -> bool {
        version <= self.config.cluster.wire_version
    }

    /// Returns the protocol version that this node speaks. A stored state below the baseline is about to be raised to it.
    pub(crate) fn version_in_use(&self) -> u8 {
        self.cluster_state().map_or(0, |state| state.wire_version).max(BASELINE_WIRE_VERSION)
    }

    /// Returns a live peer that runs an older release with a cluster state below the baseline, and the version of that state.
    ///
    /// The two releases would derive different states from the end of that epoch, so this node must stay out of it. Returns
    /// `None` if the local state is at the baseline, because the peer is then merely behind, or on the other side of a split.
    fn outdated_peer(&self) -> Option<(&NodeName, u8)> {
        if self.cluster_state().is_some_and(|state| !state.needs_upgrade()) {
            return None;
        }
        self.members.peers().filter(|(_, peer)| peer.is_alive()).find_map(|(name, peer)| {
            let heartbeat = peer.last_heartbeat.as_ref().filter(|heartbeat| heartbeat.epoch.is_some())?;
            let version = heartbeat.wire_version.unwrap_or(OLDEST_VERSION);
            (version < BASELINE_WIRE_VERSION).then_some((name, version))
        })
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
        self.is_incompatible(from) || self.unsupported_cluster_version().is_some() || self.outdated_peer().is_some()
    }

    /// Returns an explanation with a remedy if this node does not support the cluster's protocol version.
    pub(crate) fn local_incompatibility(&self) -> Option<String> {
        if let Some((peer, version)) = self.outdated_peer() {
            return Some(format!(
                "{peer} is running an older release with protocol version {version}, but hearthd here needs \
                 {BASELINE_WIRE_VERSION}; install 0.4.0 on every node first, and remove `wire_version` from ha.cf"
            ));
        }
        let version = self.unsupported_cluster_version()?;
        let newest = self.supported_versions().1;
        Some(format!(
            "the cluster uses protocol version {version}, but hearthd here supports up to {newest}; upgrade hearthd on this node"
        ))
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

    /// Returns the newest version that a peer supports, if it is alive, is in this epoch, and is running its admitted
    /// incarnation.
    fn member_newest_version(&self, name: &NodeName) -> Option<u8> {
        let state = self.state_with_pending()?;
        let peer = self.members.peer(name).filter(|peer| peer.is_alive() && !peer.is_duplicated())?;
        let heartbeat = peer.last_heartbeat.as_ref().filter(|heartbeat| heartbeat.epoch.as_ref() == self.epoch())?;
        (heartbeat.incarnation == state.nodes.get(name)?.incarnation).then_some(heartbeat.supported_versions.1)
    }

    /// Returns false if the cluster has no use for a protocol version. It can then still return to the previous release.
    fn needs_version(&self, version: u8) -> bool {
        version != REPLICATION_WIRE_VERSION || self.cluster_state().is_some_and(ClusterState::has_replicated_resources)
    }

    /// Returns a status note that explains why the protocol version has not been raised.
    pub(crate) fn wire_version_note(&self) -> Option<String> {
        let (used, newest) = (self.version_in_use(), self.supported_versions().1);
        let mut others = self
            .cluster_state()
            .filter(|_| used < newest && self.needs_version(newest))?
            .nodes
            .keys()
            .filter(|name| **name != self.local);
        let name = others.find(|name| self.member_newest_version(name).is_none_or(|version| version <= used))?;
        Some(format!(
            "Protocol version {used} is in use; this node supports {newest}, which will be used as soon as {name} is a \
             member and supports it."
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

    /// Forgets the version for which this node has refused to join, once it is in an epoch.
    pub(super) fn clear_refused_version(&mut self) {
        if self.replica.unsupported_wire_version().is_some() {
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
            if let Some(version) = self.unsupported_cluster_version() {
                self.replica.store_note(Note::RefusedVersion(Some(version)));
            }
            if let Some(text) = &local_reason {
                let text = format!("This node is not a member: {text}.");
                fx.events.record_cause(now, Severity::Error, "wire-refused", self.local.clone(), text);
            }
            self.wire_versions.logged_incompatibility = local_reason;
        }
    }

    /// On the DC, proposes the next protocol version once every node in the cluster state is a live member and supports
    /// it.
    pub(crate) fn propose_version_upgrade(&mut self) {
        let version = self.version_in_use().saturating_add(1);
        // A node that has been seen with an older release must be able to join.
        let is_older = |(newest, _): &(u8, Timestamp)| *newest < version;
        let is_wanted = self.supports_version(version) && self.needs_version(self.supported_versions().1);
        if !is_wanted || self.wire_versions.peer_max_version.values().any(is_older) {
            return;
        }

        let Some(state) = self.state_with_pending() else { return };
        let support = state.nodes.iter().filter_map(|(name, node)| {
            let newest_version = if *name == self.local { version } else { self.member_newest_version(name)? };
            Some(VersionSupport { node: name.clone(), incarnation: node.incarnation, newest_version })
        });
        // The cluster state rejects the entry unless the list is complete.
        self.propose_once(Entry::RaiseWireVersion { version, support: support.collect() });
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
