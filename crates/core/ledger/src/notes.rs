//! Typed access to notes: durable key-value pairs that a node keeps beside the replicated log.
//!
//! Each note is stored as a string, and is durable before any later output becomes visible. An empty string means that
//! the note is not set. No other node relies on a note whose key begins with `hint-`, so losing such a note does not
//! count as a disk rollback.

use crate::ReplicatedLog;
use hearth_types::{AssignmentId, EpochName, NodeName, ResourceId};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

const PEER_SEEN_KEY: &str = "heard-other";
const RESOURCES_AT_SPLIT_KEY: &str = "fork-weight";
const MISMATCHED_CONFIG_KEY: &str = "other-files";
const UNSUPPORTED_VERSION_KEY: &str = "wire-given-up";
const LONGEST_DEADTIMES_KEY: &str = "longest-deadtimes";
const RELEASED_ASSIGNMENTS_KEY: &str = "spent";
const STOPPED_CLEANLY_KEY: &str = "hint-stopped";
const PEER_ADDRESSES_KEY: &str = "hint-peer-addresses";
const PEER_WATCHDOG_KEY: &str = "hint-peer-watchdog";
const NODE_ADDRESSES_KEY: &str = "hint-own-pings";

/// For each resource, the newest assignment under which this node has reported it stopped.
pub type ReleasedAssignments = BTreeMap<ResourceId, AssignmentId>;

/// For each node, a deadtime in milliseconds.
pub type Deadtimes = BTreeMap<NodeName, u32>;

/// A new value for one of the notes.
#[derive(Clone, Copy, Debug)]
pub enum Note<'a> {
    /// The value of [`ReplicatedLog::has_seen_peer`].
    HeardPeer(bool),
    /// The value of [`ReplicatedLog::resources_at_split`].
    ForkWeight(u32),
    /// The value of [`ReplicatedLog::mismatched_config`].
    MismatchedConfig(Option<u64>),
    /// The value of [`ReplicatedLog::unsupported_wire_version`].
    RefusedVersion(Option<u8>),
    /// The value of [`ReplicatedLog::released_assignments`].
    SpentAssignments(&'a EpochName, &'a ReleasedAssignments),
    /// The value of [`ReplicatedLog::longest_deadtimes`].
    LongestDeadtimes(&'a Deadtimes),
    /// The value of [`ReplicatedLog::has_stopped_cleanly`].
    StoppedCleanly(bool),
    /// The value of [`ReplicatedLog::peer_addresses`], which replaces that of any other node.
    PeerAddresses(&'a NodeName, &'a [IpAddr]),
    /// The value of [`ReplicatedLog::peer_watchdog`], which replaces that of any other node.
    PeerWatchdog(&'a NodeName, Option<u32>),
    /// The value of [`ReplicatedLog::node_addresses`].
    NodeAddresses(&'a BTreeMap<IpAddr, NodeName>),
}

impl ReplicatedLog {
    /// Stores a note, which is durable before any later output becomes visible. An unchanged value causes no write.
    pub fn store_note(&mut self, note: Note<'_>) {
        match note {
            Note::HeardPeer(heard) => self.set_flag_note(PEER_SEEN_KEY, heard),
            Note::ForkWeight(weight) => self.set_json_note(RESOURCES_AT_SPLIT_KEY, Some(weight)),
            Note::MismatchedConfig(digest) => self.set_json_note(MISMATCHED_CONFIG_KEY, digest),
            Note::RefusedVersion(version) => self.set_json_note(UNSUPPORTED_VERSION_KEY, version),
            Note::SpentAssignments(epoch, spent) => self.set_json_note(RELEASED_ASSIGNMENTS_KEY, Some((epoch, spent))),
            Note::LongestDeadtimes(deadtimes) => {
                self.deferred_deadtimes = None;
                self.set_json_note(LONGEST_DEADTIMES_KEY, Some(deadtimes));
            }
            Note::StoppedCleanly(stopped) => self.set_flag_note(STOPPED_CLEANLY_KEY, stopped),
            Note::PeerAddresses(peer, addresses) => self.set_json_note(PEER_ADDRESSES_KEY, Some((peer, addresses))),
            Note::PeerWatchdog(peer, timeout_ms) => self.set_json_note(PEER_WATCHDOG_KEY, Some((peer, timeout_ms))),
            Note::NodeAddresses(addresses) => self.set_json_note(NODE_ADDRESSES_KEY, Some(addresses)),
        }
    }

    /// Returns true if a heartbeat from the peer has arrived since this node continued without the peer (R-MEM-8).
    pub fn has_seen_peer(&self) -> bool {
        self.read_flag_note(PEER_SEEN_KEY)
    }

    /// Returns how many resources this node was running when it continued without its peer (R-LEDGER-6).
    pub fn resources_at_split(&self) -> u32 {
        self.read_json_note(RESOURCES_AT_SPLIT_KEY).unwrap_or(0)
    }

    /// Returns the digest that this node's ha.cf had when the peer reported a different one (R-JOIN-2).
    pub fn mismatched_config(&self) -> Option<u64> {
        self.read_json_note(MISMATCHED_CONFIG_KEY)
    }

    /// Returns the cluster's wire version if this node has been excluded for not supporting it (R-WIRE-6).
    pub fn unsupported_wire_version(&self) -> Option<u8> {
        self.read_json_note(UNSUPPORTED_VERSION_KEY)
    }

    /// Returns the assignments whose resources this node has already reported as stopped, and the epoch that they
    /// belong to. The node never starts a resource under these assignments again (R-TAKE-1).
    pub fn released_assignments(&self) -> Option<(EpochName, ReleasedAssignments)> {
        self.read_json_note(RELEASED_ASSIGNMENTS_KEY)
    }

    /// Returns the longest deadtime under which each node may still hold a lease (R-LEASE-14).
    pub fn longest_deadtimes(&self) -> Option<Deadtimes> {
        self.read_json_note(LONGEST_DEADTIMES_KEY)
    }

    /// Records each node's longest deadtime with the next disk write, without causing a write. Use this if no output
    /// depends on the change.
    pub fn defer_longest_deadtimes(&mut self, deadtimes: &Deadtimes) {
        self.deferred_deadtimes = Some(deadtimes.clone());
    }

    /// Adds the deferred notes to the write that is being prepared.
    pub(crate) fn write_deferred_notes(&mut self) {
        self.store_retained_changes();
        if let Some(deadtimes) = self.deferred_deadtimes.take() {
            self.store_note(Note::LongestDeadtimes(&deadtimes));
        }
    }

    /// Returns true if the previous daemon stopped all resources before it exited.
    pub fn has_stopped_cleanly(&self) -> bool {
        self.read_flag_note(STOPPED_CLEANLY_KEY)
    }

    /// Returns the source addresses of the heartbeats of `peer`, the other node of a pair.
    pub fn peer_addresses(&self, peer: &NodeName) -> BTreeSet<IpAddr> {
        self.read_node_note(PEER_ADDRESSES_KEY, peer).unwrap_or_default()
    }

    /// Returns the hardware watchdog timeout that `peer` last reported, in milliseconds. Returns `None` if nothing is
    /// stored for `peer`, and `Some(None)` if it reported that it has no hardware watchdog.
    pub fn peer_watchdog(&self, peer: &NodeName) -> Option<Option<u32>> {
        self.read_node_note(PEER_WATCHDOG_KEY, peer)
    }

    /// Returns the ping node addresses that have turned out to belong to nodes of the cluster (R-MEM-9).
    pub fn node_addresses(&self) -> Option<BTreeMap<IpAddr, NodeName>> {
        self.read_json_note(NODE_ADDRESSES_KEY)
    }

    fn read_flag_note(&self, key: &str) -> bool {
        self.note(key) == Some("yes")
    }

    fn set_flag_note(&mut self, key: &str, value: bool) {
        self.set_note(key, if value { "yes" } else { "" });
    }

    pub(crate) fn read_json_note<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        serde_json::from_str(self.note(key)?).ok()
    }

    fn read_node_note<T: DeserializeOwned>(&self, key: &str, node: &NodeName) -> Option<T> {
        self.read_json_note::<(NodeName, T)>(key).filter(|(stored, _)| stored == node).map(|(_, value)| value)
    }

    pub(crate) fn set_json_note<T: Serialize>(&mut self, key: &str, value: Option<T>) {
        match value {
            // None of the types above can fail to serialise.
            Some(value) => self.set_note(key, &serde_json::to_string(&value).unwrap_or_default()),
            None if self.note(key).is_some() => self.set_note(key, ""),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LogParams;
    use hearth_types::NodeIdentity;
    use std::time::Duration;

    /// The notes as released daemons store them.
    const STORED_NOTES: [(&str, &str); 10] = [
        ("fork-weight", "3"),
        ("heard-other", "yes"),
        ("hint-own-pings", r#"{"10.0.0.2":"b"}"#),
        ("hint-peer-addresses", r#"["b",["10.0.0.2"]]"#),
        ("hint-peer-watchdog", r#"["b",4001]"#),
        ("hint-stopped", "yes"),
        ("longest-deadtimes", r#"{"a":2000,"b":20000}"#),
        ("other-files", "18446744073709551615"),
        ("spent", r#"[{"number":2,"founder":"a","nonce":9},{"db":7}]"#),
        ("wire-given-up", "6"),
    ];

    #[test]
    fn an_upgrade_or_downgrade_loses_no_note() {
        let (a, b, address) = (NodeName::new("a"), NodeName::new("b"), IpAddr::from([10, 0, 0, 2]));
        let epoch = EpochName { number: 2, founder: a.clone(), nonce: 9 };
        let (released, nodes) = ([("db".into(), AssignmentId(7))].into(), [(address, b.clone())].into());
        let (fresh_identity, retry_interval) = (NodeIdentity(1), Duration::from_secs(1));
        let params =
            LogParams { local: a.clone(), fresh_identity, nodes: vec![a.clone()], digest: 1, retry_interval, seed: 1 };
        let mut log = ReplicatedLog::restore(params, None, &[]).unwrap();

        log.store_note(Note::ForkWeight(3));
        log.store_note(Note::HeardPeer(true));
        log.store_note(Note::NodeAddresses(&nodes));
        log.store_note(Note::PeerAddresses(&b, &[address]));
        log.store_note(Note::PeerWatchdog(&b, Some(4001)));
        log.store_note(Note::StoppedCleanly(true));
        log.store_note(Note::MismatchedConfig(Some(u64::MAX)));
        log.store_note(Note::SpentAssignments(&epoch, &released));
        log.store_note(Note::RefusedVersion(Some(6)));
        let deadtimes: Deadtimes = [(a.clone(), 2000), (b.clone(), 20_000)].into();
        log.store_note(Note::LongestDeadtimes(&deadtimes));
        assert_eq!(STORED_NOTES.map(|(key, _)| (key, log.note(key).unwrap_or_default())), STORED_NOTES);

        assert!(log.has_seen_peer() && log.has_stopped_cleanly());
        assert_eq!((log.resources_at_split(), log.unsupported_wire_version()), (3, Some(6)));
        assert_eq!((log.mismatched_config(), log.node_addresses()), (Some(u64::MAX), Some(nodes)));
        assert_eq!((log.peer_addresses(&b), log.peer_watchdog(&b)), ([address].into(), Some(Some(4001))));
        assert_eq!((log.peer_addresses(&a), log.peer_watchdog(&a)), ([].into(), None));
        assert_eq!(log.released_assignments(), Some((epoch, released)));
        assert_eq!(log.longest_deadtimes(), Some(deadtimes));

        STORED_NOTES.iter().for_each(|(key, _)| log.set_note(key, ""));
        assert!(!log.has_seen_peer() && log.mismatched_config().is_none() && log.unsupported_wire_version().is_none());
    }
}
