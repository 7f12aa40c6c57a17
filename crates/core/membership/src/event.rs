//! The events that membership tracking reports.

use core::time::Duration;
use hearth_types::{Incarnation, LinkId, NodeName};
use serde::{Deserialize, Serialize};

/// A change in the observed state of a peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerEvent {
    /// A heartbeat of the peer arrived for the first time in this incarnation, or for the first time since the peer was
    /// declared dead.
    Appeared {
        /// The name of the peer.
        node: NodeName,
        /// The duration of the peer's silence, or `None` if it had never been seen.
        silence: Option<Duration>,
    },
    /// A new incarnation of the peer replaced the previous one.
    Restarted {
        /// The name of the peer.
        node: NodeName,
        /// The replaced incarnation.
        old: Incarnation,
        /// The current incarnation.
        new: Incarnation,
        /// True if the old incarnation had announced its shutdown or was dead, so that its heartbeats were no longer
        /// expected.
        was_dead_or_leaving: bool,
    },
    /// The peer's previous incarnation has become current again. This happens when the incarnation that replaced it has
    /// been silent for `deadtime`, and the previous one has answered a challenge since then (R-WIRE-4).
    Returned {
        /// The name of the peer.
        node: NodeName,
        /// The incarnation that fell silent.
        old: Incarnation,
        /// The incarnation that is current again.
        new: Incarnation,
    },
    /// The peer has been silent for `deadtime` on every path.
    Died {
        /// The name of the peer.
        node: NodeName,
        /// The duration of the silence.
        silence: Duration,
    },
    /// The peer's heartbeats arrive, but the peer does not receive this node's (R-MEM-3).
    OneWay {
        /// The name of the peer.
        node: NodeName,
    },
    /// The peer is receiving this node's heartbeats again.
    TwoWay {
        /// The name of the peer.
        node: NodeName,
    },
    /// The peer has been silent for `warntime`. This is reported once for each period of silence.
    Late {
        /// The name of the peer.
        node: NodeName,
        /// The duration of the silence so far.
        silence: Duration,
    },
    /// The heartbeat of a late peer has arrived.
    LateEnded {
        /// The name of the peer.
        node: NodeName,
        /// The duration of the silence.
        silence: Duration,
        /// The most likely cause of the delay.
        cause: LateCause,
    },
    /// A path to the peer has carried three consecutive packets.
    LinkUp {
        /// The name of the peer.
        node: NodeName,
        /// The path that came up.
        link: LinkId,
    },
    /// A path to the peer has been silent for `deadtime`.
    LinkDied {
        /// The name of the peer.
        node: NodeName,
        /// The path that went down.
        link: LinkId,
    },
    /// Two live incarnations are using the same node name. Neither is acknowledged.
    DuplicateName {
        /// The duplicated name, which may be that of this node.
        node: NodeName,
    },
    /// The second incarnation with a duplicated name has been silent for `deadtime`.
    DuplicateGone {
        /// The name that was duplicated.
        node: NodeName,
    },
}

/// The cause of a late heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LateCause {
    /// The sender was stalled. Either it reported a stall, or its message numbers have no gap, so no packet was lost.
    SenderStalled,
    /// This node was stalled.
    ReceiverStalled,
    /// The sender kept sending, but its packets were lost in transit.
    LinkLost,
}

impl core::fmt::Display for LateCause {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.pad(match self {
            LateCause::SenderStalled => "the sender was stalled",
            LateCause::ReceiverStalled => "this node was stalled",
            LateCause::LinkLost => "packets were lost in transit",
        })
    }
}
