//! Tracks when this node has probed the network for addresses, and which replies it has received.
//!
//! Silence counts only while probes are being sent and replies are being read (R-TAKE-6). A period in which this node
//! or its prober was paused is no evidence.

use hearth_types::{NodeName, ResourceId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long probing continues after a virtual IP was started on the evidence of silence. A reply may have been lost.
const PROBE_AFTER_START: Duration = Duration::from_millis(500);
/// The most hardware addresses that are remembered for a peer. A peer has one for each interface.
const MAX_HARDWARE_ADDRESSES: usize = 16;

/// Describes a probe reply that proves that a host is alive (R-TAKE-18).
pub(crate) fn describe_probe_reply(hardware: Option<&str>, is_echo: bool) -> String {
    let request = if is_echo { "ping" } else { "unicast ARP or ND requests" };
    format!("{} answers {request}", hardware.unwrap_or("its address"))
}

/// The state of the probes for virtual IPs and for the peers' own addresses.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct AddressProbes {
    probed_at: Timestamp,
    /// The virtual IPs that were recently started on the evidence of silence, with their start times.
    started_addresses: BTreeMap<ResourceId, Timestamp>,
    /// The hardware addresses that reply for each peer's own addresses.
    hardware_addresses: BTreeMap<NodeName, BTreeSet<String>>,
    /// The time of the last reply from each peer's own addresses.
    last_reply_at: BTreeMap<NodeName, Timestamp>,
    /// A description of the probe replies from each peer's own addresses, for the operator.
    host_evidence: BTreeMap<NodeName, String>,
    /// The description of the replies for a virtual IP that count as a sign of life of the peer.
    pub(crate) serving_evidence: Option<String>,
}

impl AddressProbes {
    /// Records that a probe was sent. Returns true if the previous one is older than `max_gap` (three probe intervals),
    /// in which case probing starts over.
    pub(crate) fn on_probe_sent(&mut self, now: Timestamp, max_gap: Duration) -> bool {
        let was_paused = !self.is_probing(now, max_gap);
        self.probed_at = now;
        was_paused
    }

    /// Returns the time of the last probe.
    pub(crate) fn probed_at(&self) -> Timestamp {
        self.probed_at
    }

    /// Returns true if a probe was sent within `max_gap`. Otherwise silence is no evidence.
    pub(crate) fn is_probing(&self, now: Timestamp, max_gap: Duration) -> bool {
        now.since(self.probed_at) <= max_gap
    }

    /// Records that a virtual IP is being started because no other host replied for it.
    pub(crate) fn on_address_started(&mut self, now: Timestamp, resource: &ResourceId) {
        self.started_addresses.insert(resource.clone(), now);
    }

    /// Returns true if a virtual IP was started on the evidence of silence so recently that it is still being probed.
    pub(crate) fn was_just_started(&self, now: Timestamp, resource: &ResourceId) -> bool {
        self.started_addresses.get(resource).is_some_and(|at| now.since(*at) < PROBE_AFTER_START)
    }

    /// Returns the virtual IPs that were started and are still being probed.
    pub(crate) fn recently_started_addresses(&self) -> BTreeSet<ResourceId> {
        self.started_addresses.keys().cloned().collect()
    }

    /// Forgets the earlier starts of virtual IPs that are waiting to be started, because this node does not have them
    /// now.
    pub(crate) fn on_start_pending(&mut self, resources: &BTreeSet<ResourceId>) {
        self.started_addresses.retain(|resource, _| !resources.contains(resource));
    }

    /// Removes and returns the started virtual IPs that need no further probing.
    pub(crate) fn take_expired_addresses(&mut self, now: Timestamp) -> BTreeSet<ResourceId> {
        if self.started_addresses.values().all(|at| now.since(*at) < PROBE_AFTER_START) {
            return BTreeSet::new();
        }
        let (active, expired) = std::mem::take(&mut self.started_addresses)
            .into_iter()
            .partition(|(_, at)| now.since(*at) < PROBE_AFTER_START);
        self.started_addresses = active;
        let expired: BTreeMap<ResourceId, Timestamp> = expired;
        expired.into_keys().collect()
    }

    /// Returns when the probing of the next started virtual IP ends.
    pub(crate) fn next_deadline(&self) -> Option<Timestamp> {
        self.started_addresses.values().map(|at| *at + PROBE_AFTER_START).min()
    }

    /// Records a probe reply from one of a peer's own addresses. The description of the first reply is kept for as long
    /// as further replies arrive within `lease` of each other.
    pub(crate) fn on_peer_reply(
        &mut self,
        now: Timestamp,
        node: &NodeName,
        (hardware, is_echo): (Option<String>, bool),
        lease: Duration,
    ) {
        if self.host_evidence(now, node, lease).is_none() {
            let is_echo = is_echo || hardware.is_none();
            self.host_evidence.insert(node.clone(), describe_probe_reply(hardware.as_deref(), is_echo));
        }

        self.last_reply_at.insert(node.clone(), now);
        let addresses = self.hardware_addresses.entry(node.clone()).or_default();
        if addresses.len() < MAX_HARDWARE_ADDRESSES {
            addresses.extend(hardware);
        }
    }

    /// Returns true if one of a peer's own addresses has replied within `duration`.
    pub(crate) fn has_answered(&self, now: Timestamp, node: &NodeName, duration: Duration) -> bool {
        self.last_reply_at.get(node).is_some_and(|at| now.since(*at) < duration)
    }

    /// Describes the replies from a peer's own addresses, if one has arrived within `duration`.
    pub(crate) fn host_evidence(&self, now: Timestamp, node: &NodeName, duration: Duration) -> Option<&str> {
        self.host_evidence.get(node).filter(|_| self.has_answered(now, node, duration)).map(String::as_str)
    }

    /// Returns true if `hardware` is a known hardware address of the peer.
    pub(crate) fn is_hardware_of(&self, node: &NodeName, hardware: &str) -> bool {
        self.hardware_addresses.get(node).is_some_and(|addresses| addresses.contains(hardware))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r_take_6_pause_in_probing_does_not_count_as_silence() {
        let (at, max_gap) = (|ms: u64| Timestamp(ms * 1_000_000), Duration::from_millis(60));
        let mut probes = AddressProbes::default();
        assert!(probes.on_probe_sent(at(1000), max_gap), "the first probe starts the procedure");
        assert!(!probes.on_probe_sent(at(1020), max_gap) && !probes.on_probe_sent(at(1080), max_gap));
        assert!(probes.is_probing(at(1140), max_gap) && !probes.is_probing(at(1141), max_gap));
        assert!(probes.on_probe_sent(at(1300), max_gap), "probing was paused");

        probes.on_address_started(at(1300), &"ip".into());
        assert!(probes.was_just_started(at(1799), &"ip".into()) && !probes.was_just_started(at(1800), &"ip".into()));
        assert_eq!(probes.next_deadline(), Some(at(1800)));
        assert!(probes.take_expired_addresses(at(1799)).is_empty());
        assert_eq!(probes.take_expired_addresses(at(1800)), ["ip".into()].into());
        assert!(probes.recently_started_addresses().is_empty());
    }
}
