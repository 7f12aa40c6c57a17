//! Durable facts that a node keeps beside the log, with their types.
//!
//! Each is stored as a text under a key, and is durable before any later output becomes visible. An empty text means that
//! the note is not set. Keys that begin with `hint-` promise nothing to other nodes, so losing them is no rollback.

use crate::ReplicatedLog;
use hearth_types::{AssignmentId, EpochName, NodeName, ResourceId};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

const HEARD_PEER: &str = "heard-other";
const FORK_WEIGHT: &str = "fork-weight";
const MISMATCHED_CONFIG: &str = "other-files";
const REFUSED_VERSION: &str = "wire-given-up";
const LONGEST_DEADTIMES: &str = "longest-deadtimes";
const SPENT: &str = "spent";
const STOPPED: &str = "hint-stopped";
const PEER_ADDRESSES: &str = "hint-peer-addresses";
const PEER_WATCHDOG: &str = "hint-peer-watchdog";
const NODE_ADDRESSES: &str = "hint-own-pings";

/// For each resource, the newest assignment under which this node has reported it stopped.
pub type SpentAssignments = BTreeMap<ResourceId, AssignmentId>;

/// For each node, a deadtime in milliseconds.
pub type Deadtimes = BTreeMap<NodeName, u32>;

/// A new value for one of the notes.
#[derive(Clone, Copy, Debug)]
pub enum Note<'a> {
    /// The value of [`ReplicatedLog::has_heard_peer`].
    HeardPeer(bool),
    /// The value of [`ReplicatedLog::fork_weight`].
    ForkWeight(u32),
    /// The value of [`ReplicatedLog::mismatched_config`].
    MismatchedConfig(Option<u64>),
    /// The value of [`ReplicatedLog::refused_version`].
    RefusedVersion(Option<u8>),
    /// The value of [`ReplicatedLog::spent_assignments`].
    SpentAssignments(&'a EpochName, &'a SpentAssignments),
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
            Note::HeardPeer(heard) => self.set_flag(HEARD_PEER, heard),
            Note::ForkWeight(weight) => self.set_value(FORK_WEIGHT, Some(weight)),
            Note::MismatchedConfig(digest) => self.set_value(MISMATCHED_CONFIG, digest),
            Note::RefusedVersion(version) => self.set_value(REFUSED_VERSION, version),
            Note::SpentAssignments(epoch, spent) => self.set_value(SPENT, Some((epoch, spent))),
            Note::LongestDeadtimes(deadtimes) => {
                self.deferred_deadtimes = None;
                self.set_value(LONGEST_DEADTIMES, Some(deadtimes));
            }
            Note::StoppedCleanly(stopped) => self.set_flag(STOPPED, stopped),
            Note::PeerAddresses(peer, addresses) => self.set_value(PEER_ADDRESSES, Some((peer, addresses))),
            Note::PeerWatchdog(peer, timeout_ms) => self.set_value(PEER_WATCHDOG, Some((peer, timeout_ms))),
            Note::NodeAddresses(addresses) => self.set_value(NODE_ADDRESSES, Some(addresses)),
        }
    }

    /// Returns true if a heartbeat from the peer has arrived since this node began to run alone (R-MEM-8).
    pub fn has_heard_peer(&self) -> bool {
        self.flag(HEARD_PEER)
    }

    /// Returns how many resources this node was running when it began to run alone (R-LEDGER-6).
    pub fn fork_weight(&self) -> u32 {
        self.value(FORK_WEIGHT).unwrap_or(0)
    }

    /// Returns the digest that this node's ha.cf had when the peer reported a different one (R-JOIN-2).
    pub fn mismatched_config(&self) -> Option<u64> {
        self.value(MISMATCHED_CONFIG)
    }

    /// Returns the cluster's wire version if this node has been excluded for not supporting it (R-WIRE-6).
    pub fn refused_version(&self) -> Option<u8> {
        self.value(REFUSED_VERSION)
    }

    /// Returns the assignments under which this node starts nothing again, and their epoch (R-TAKE-1).
    pub fn spent_assignments(&self) -> Option<(EpochName, SpentAssignments)> {
        self.value(SPENT)
    }

    /// Returns the longest deadtime under which each node may still hold a lease (R-LEASE-14).
    pub fn longest_deadtimes(&self) -> Option<Deadtimes> {
        self.value(LONGEST_DEADTIMES)
    }

    /// Stores [`Self::longest_deadtimes`] together with the next write, for a change that nothing has to wait for.
    pub fn defer_longest_deadtimes(&mut self, deadtimes: &Deadtimes) {
        self.deferred_deadtimes = Some(deadtimes.clone());
    }

    /// Adds the deferred notes to the write that is being prepared.
    pub(crate) fn write_deferred_notes(&mut self) {
        self.store_retained();
        if let Some(deadtimes) = self.deferred_deadtimes.take() {
            self.store_note(Note::LongestDeadtimes(&deadtimes));
        }
    }

    /// Returns true if the previous daemon stopped all resources before it exited.
    pub fn has_stopped_cleanly(&self) -> bool {
        self.flag(STOPPED)
    }

    /// Returns the source addresses of the heartbeats of `peer`, the other node of a pair.
    pub fn peer_addresses(&self, peer: &NodeName) -> BTreeSet<IpAddr> {
        self.value_for(PEER_ADDRESSES, peer).unwrap_or_default()
    }

    /// Returns the hardware watchdog timeout in milliseconds that `peer` last reported. The outer `None` means that nothing
    /// is stored for it, the inner one that it has no such watchdog.
    pub fn peer_watchdog(&self, peer: &NodeName) -> Option<Option<u32>> {
        self.value_for(PEER_WATCHDOG, peer)
    }

    /// Returns the ping node addresses that have turned out to belong to nodes of the cluster (R-MEM-9).
    pub fn node_addresses(&self) -> Option<BTreeMap<IpAddr, NodeName>> {
        self.value(NODE_ADDRESSES)
    }

    fn flag(&self, key: &str) -> bool {
        self.note(key) == Some("yes")
    }

    fn set_flag(&mut self, key: &str, value: bool) {
        self.set_note(key, if value { "yes" } else { "" });
    }

    pub(crate) fn value<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        serde_json::from_str(self.note(key)?).ok()
    }

    fn value_for<T: DeserializeOwned>(&self, key: &str, node: &NodeName) -> Option<T> {
        self.value::<(NodeName, T)>(key).filter(|(stored, _)| stored == node).map(|(_, value)| value)
    }

    pub(crate) fn set_value<T: Serialize>(&mut self, key: &str, value: Option<T>) {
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
    const STORED: [(&str, &str); 10] = [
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
        let (spent, nodes) = ([("db".into(), AssignmentId(7))].into(), [(address, b.clone())].into());
        let (fresh_identity, retry) = (NodeIdentity(1), Duration::from_secs(1));
        let params = LogParams { local: a.clone(), fresh_identity, nodes: vec![a.clone()], digest: 1, retry, seed: 1 };
        let mut log = ReplicatedLog::restore(params, None, &[]).unwrap();

        log.store_note(Note::ForkWeight(3));
        log.store_note(Note::HeardPeer(true));
        log.store_note(Note::NodeAddresses(&nodes));
        log.store_note(Note::PeerAddresses(&b, &[address]));
        log.store_note(Note::PeerWatchdog(&b, Some(4001)));
        log.store_note(Note::StoppedCleanly(true));
        log.store_note(Note::MismatchedConfig(Some(u64::MAX)));
        log.store_note(Note::SpentAssignments(&epoch, &spent));
        log.store_note(Note::RefusedVersion(Some(6)));
        let deadtimes: Deadtimes = [(a.clone(), 2000), (b.clone(), 20_000)].into();
        log.store_note(Note::LongestDeadtimes(&deadtimes));
        assert_eq!(STORED.map(|(key, _)| (key, log.note(key).unwrap_or_default())), STORED);

        assert!(log.has_heard_peer() && log.has_stopped_cleanly());
        assert_eq!((log.fork_weight(), log.refused_version()), (3, Some(6)));
        assert_eq!((log.mismatched_config(), log.node_addresses()), (Some(u64::MAX), Some(nodes)));
        assert_eq!((log.peer_addresses(&b), log.peer_watchdog(&b)), ([address].into(), Some(Some(4001))));
        assert_eq!((log.peer_addresses(&a), log.peer_watchdog(&a)), ([].into(), None));
        assert_eq!(log.spent_assignments(), Some((epoch, spent)));
        assert_eq!(log.longest_deadtimes(), Some(deadtimes));

        STORED.iter().for_each(|(key, _)| log.set_note(key, ""));
        assert!(!log.has_heard_peer() && log.mismatched_config().is_none() && log.refused_version().is_none());
    }
}
