//! What this machine has asked the wire for addresses, and when. Silence counts only where somebody asked and listened
//! (R-TAKE-6): what was missed while this node, or who asks for it, stood still is no answer.

use hearth_types::{NodeName, ResourceId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// For how long an address that was taken because the wire was silent is still asked for: an answer may have been lost.
const ASKED_AFTER: Duration = Duration::from_millis(500);
/// Hardware addresses that are remembered of a peer: one an interface.
const HARDWARE_MAX: usize = 16;

/// Describes a reply that shows a machine to be alive (R-TAKE-18).
pub(crate) fn describe_reply(hardware: Option<&str>, is_echo: bool) -> String {
    let request = if is_echo { "ping" } else { "unicast ARP or ND requests" };
    format!("{} answers {request}", hardware.unwrap_or("its address"))
}

/// State of it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Wire {
    asked_at: Timestamp,
    /// Addresses that were taken, and when.
    taken: BTreeMap<ResourceId, Timestamp>,
    /// Which hardware answers for a peer's own addresses.
    hardware: BTreeMap<NodeName, BTreeSet<String>>,
    /// When one of them answered last.
    answered: BTreeMap<NodeName, Timestamp>,
    /// The description of those replies.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    host_evidence: BTreeMap<NodeName, String>,
    /// The description of the replies for a virtual IP that count as a sign of life of the peer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) serving_evidence: Option<String>,
}

impl Wire {
    /// A question went out. True if nobody asked for so long (`pause`, three questions) that all begins anew.
    pub(crate) fn asked(&mut self, now: Timestamp, pause: Duration) -> bool {
        let paused = !self.is_asked(now, pause);
        self.asked_at = now;
        paused
    }

    /// When the last question went out.
    pub(crate) fn asked_at(&self) -> Timestamp {
        self.asked_at
    }

    /// Whether the wire is being asked: else its silence says nothing.
    pub(crate) fn is_asked(&self, now: Timestamp, pause: Duration) -> bool {
        now.since(self.asked_at) <= pause
    }

    /// An address is taken on the wire's silence.
    pub(crate) fn takes(&mut self, now: Timestamp, resource: &ResourceId) {
        self.taken.insert(resource.clone(), now);
    }

    /// Whether an address is here on that word alone, and for how short a while.
    pub(crate) fn has_just_taken(&self, now: Timestamp, resource: &ResourceId) -> bool {
        self.taken.get(resource).is_some_and(|at| now.since(*at) < ASKED_AFTER)
    }

    /// Addresses that are here and still asked for.
    pub(crate) fn just_taken(&self) -> BTreeSet<ResourceId> {
        self.taken.keys().cloned().collect()
    }

    /// These are to be taken, again or for the first time: they are not here.
    pub(crate) fn is_needed(&mut self, resources: &BTreeSet<ResourceId>) {
        self.taken.retain(|resource, _| !resources.contains(resource));
    }

    /// Those for which that is over by now.
    pub(crate) fn asked_enough(&mut self, now: Timestamp) -> BTreeSet<ResourceId> {
        if self.taken.values().all(|at| now.since(*at) < ASKED_AFTER) {
            return BTreeSet::new();
        }
        let (stay, over) =
            std::mem::take(&mut self.taken).into_iter().partition(|(_, at)| now.since(*at) < ASKED_AFTER);
        self.taken = stay;
        let over: BTreeMap<ResourceId, Timestamp> = over;
        over.into_keys().collect()
    }

    /// When the first of them is asked for no more.
    pub(crate) fn next_deadline(&self) -> Option<Timestamp> {
        self.taken.values().map(|at| *at + ASKED_AFTER).min()
    }

    /// Notes a reply from a peer's own address. Its description stays while replies arrive within `lease` of each other.
    pub(crate) fn peer_answered(
        &mut self,
        now: Timestamp,
        node: &NodeName,
        (hardware, is_echo): (Option<String>, bool),
        lease: Duration,
    ) {
        if self.host_evidence(now, node, lease).is_none() {
            let is_echo = is_echo || hardware.is_none();
            self.host_evidence.insert(node.clone(), describe_reply(hardware.as_deref(), is_echo));
        }
        self.answered.insert(node.clone(), now);
        let known = self.hardware.entry(node.clone()).or_default();
        if known.len() < HARDWARE_MAX {
            known.extend(hardware);
        }
    }

    /// Whether any own address of a peer has answered within that span.
    pub(crate) fn has_answered(&self, now: Timestamp, node: &NodeName, span: Duration) -> bool {
        self.answered.get(node).is_some_and(|at| now.since(*at) < span)
    }

    /// Describes the replies from a peer's own addresses, if one has arrived within `duration`.
    pub(crate) fn host_evidence(&self, now: Timestamp, node: &NodeName, duration: Duration) -> Option<&str> {
        self.host_evidence.get(node).filter(|_| self.has_answered(now, node, duration)).map(String::as_str)
    }

    /// Whether a hardware address is one of that peer.
    pub(crate) fn is_of(&self, node: &NodeName, hardware: &str) -> bool {
        self.hardware.get(node).is_some_and(|known| known.contains(hardware))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r_take_6_what_was_missed_during_a_pause_counts_as_silence() {
        let (at, pause) = (|ms: u64| Timestamp(ms * 1_000_000), Duration::from_millis(60));
        let mut wire = Wire::default();
        assert!(wire.asked(at(1000), pause), "nobody has asked yet");
        assert!(!wire.asked(at(1020), pause) && !wire.asked(at(1080), pause));
        assert!(wire.is_asked(at(1140), pause) && !wire.is_asked(at(1141), pause));
        assert!(wire.asked(at(1300), pause), "it stood still");
        wire.takes(at(1300), &"ip".into());
        assert!(wire.has_just_taken(at(1799), &"ip".into()) && !wire.has_just_taken(at(1800), &"ip".into()));
        assert_eq!(wire.next_deadline(), Some(at(1800)));
        assert!(wire.asked_enough(at(1799)).is_empty());
        assert_eq!(wire.asked_enough(at(1800)), ["ip".into()].into());
        assert!(wire.just_taken().is_empty());
    }
}
