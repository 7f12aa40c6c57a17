//! The messages that log replicas exchange over the ordered channel between two incarnations.
//!
//! Rule R-LEDGER-7: Before a message reaches omnipaxos, the node checks its epoch, its sender, its receiver and their
//! positions among the voters. omnipaxos indexes by position, and would accept messages of another configuration.

use crate::founding::FoundingMessage;
use crate::storage::LogItem;
use hearth_cib::{ClusterState, Entry};
use hearth_types::{EpochName, Incarnation, Index, NodeIdentity, NodeName, PermitKind, ResourceId};
use omnipaxos::messages::Message;
use omnipaxos::messages::sequence_paxos::PaxosMsg;
use serde::{Deserialize, Serialize};

/// A message between two log replicas.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum LogMessage {
    /// An omnipaxos message, tagged with the full name of its epoch (R-LEDGER-7).
    Paxos {
        /// The epoch that the message belongs to.
        epoch: EpochName,
        /// The omnipaxos protocol message.
        message: Message<LogItem>,
    },
    /// A message about founding the first epoch (R-JOIN-1).
    #[serde(rename = "Found")]
    Founding(FoundingMessage),
    /// A join request from a node whose epoch has ended, or that never had one.
    Join(JoinRequest),
    /// A request to store the sender's cluster state before becoming a voter. It grants no lease or vote (R-LEDGER-2).
    Store {
        /// The cluster state to store.
        #[serde(rename = "record")]
        state: Box<ClusterState>,
    },
    /// The confirmation that the cluster state from `Store` is durable.
    Stored {
        /// The epoch of the stored cluster state.
        epoch: EpochName,
    },
    /// An offer of a decided epoch. A voter or learner of that epoch enters it if it has no epoch or is in an ancestor.
    Offer {
        /// The cluster state at the start of the epoch, or the current one if the recipient is a learner.
        #[serde(rename = "record")]
        state: Box<ClusterState>,
    },
    /// A request for decided entries, from a node that cannot reach the DC (R-LEDGER-2).
    #[serde(rename = "Ask")]
    RequestDecided {
        /// The sender's epoch.
        epoch: EpochName,
        /// The index of the first entry requested.
        from: Index,
    },
    /// A response with decided entries, in order.
    Decided {
        /// The epoch that the entries belong to.
        epoch: EpochName,
        /// The index of the first entry.
        from: Index,
        /// A limited number of entries. The next request fetches more.
        entries: Vec<Entry>,
    },
    /// A message for comparing two diverged epochs, to decide which one survives. Epochs have diverged if neither
    /// descends from the other (R-LEDGER-6).
    #[serde(rename = "Rival")]
    Diverged {
        /// The sender's data for the comparison. It is captured when the sender first sees the diverged epoch, and does
        /// not change afterwards.
        #[serde(rename = "own")]
        offer: DivergenceOffer,
        /// A copy of the last offer that the sender received from the recipient, as an acknowledgement.
        echo: Option<DivergenceOffer>,
    },
    /// A notice that the sender has lost its stored state and will not vote in the given epoch. Its probes have found
    /// all resources stopped. This grants the peer the permit `resigned`.
    Resigned {
        /// The epoch in which the sender's former identity was a voter.
        epoch: EpochName,
    },
}

impl LogMessage {
    /// Returns true for the heartbeats that voters exchange in each election round, most of which have no effect.
    pub fn is_election_heartbeat(&self) -> bool {
        matches!(self, LogMessage::Paxos { message: Message::BLE(_), .. })
    }

    /// Returns true if the sender repeats this message until it takes effect. Such duplicates would pile up at a node
    /// whose disk hangs. They are expensive, because most of them are answered with a part of the log.
    pub fn is_retransmitted(&self) -> bool {
        match self {
            LogMessage::Paxos { message: Message::SequencePaxos(inner), .. } => {
                matches!(inner.msg, PaxosMsg::PrepareReq(_) | PaxosMsg::Prepare(_) | PaxosMsg::Promise(_))
            }
            LogMessage::Join(_)
            | LogMessage::Diverged { .. }
            | LogMessage::Offer { .. }
            | LogMessage::RequestDecided { .. } => true,
            _ => false,
        }
    }
}

/// A request to join the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct JoinRequest {
    /// The sender's persistent identity (R-JOIN-5).
    pub identity: NodeIdentity,
    /// The incarnation of the sender's daemon.
    pub incarnation: Incarnation,
    /// The resources that may still be active on the sender, according to its previous cluster state.
    #[serde(rename = "may_run")]
    pub possibly_active: Vec<ResourceId>,
    /// The highest epoch number that the sender has ever seen.
    #[serde(rename = "number_seen")]
    pub highest_epoch_number: u64,
    /// The sender's estimate of how long resources may have been running on two nodes at once, in milliseconds
    /// (R-LEDGER-6).
    pub overlap_ms: Option<u64>,
    /// The epochs that the sender has abandoned. It does not vote in them under any identity.
    #[serde(rename = "given_up")]
    pub abandoned_epochs: Vec<EpochName>,
}

/// The data that a node submits when two diverged epochs are compared to decide which one survives. The data does not
/// change during the comparison.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DivergenceOffer {
    /// The epoch of the node that makes the offer.
    pub epoch: EpochName,
    /// The node that makes the offer.
    pub node: NodeName,
    /// The permit under which the epoch was forced.
    pub permit: Option<PermitKind>,
    /// The number of network links and ping nodes that the node had during the split.
    #[serde(rename = "reach")]
    pub connectivity: u32,
    /// The number of resources that the node owned when the epochs diverged.
    #[serde(rename = "weight")]
    pub owned_resource_count: u32,
    /// The resources that are running, or may be running, on the node.
    pub running: Vec<ResourceId>,
    /// The age of the epoch when the offer was created, in milliseconds.
    pub age_ms: u64,
    /// How long the node had been running no resources when the offer was created, in milliseconds. `None` unless the
    /// node had stopped its resources cleanly and knows the duration.
    #[serde(default)]
    pub idle_ms: Option<u64>,
}

/// The assumed maximum difference between two manually set clocks, in milliseconds.
const CLOCK_SKEW_MS: u64 = 1000;

impl DivergenceOffer {
    /// Returns true if one node had stopped before the other continued alone, so that there were never two owners.
    pub fn had_no_overlap(&self, other: &DivergenceOffer) -> bool {
        let was_off = |side: &DivergenceOffer, other: &DivergenceOffer| {
            side.idle_ms.is_some_and(|idle| idle > other.age_ms + CLOCK_SKEW_MS)
        };
        was_off(self, other) || was_off(other, self)
    }

    /// Returns true if the epoch of this offer survives the comparison with `other` (R-LEDGER-6). The stronger permit
    /// wins. Ties are broken by better connectivity, then by more owned resources, and finally by the lower node name.
    pub fn wins_against(&self, other: &DivergenceOffer) -> bool {
        let local_rank = (self.permit, self.connectivity, self.owned_resource_count);
        let other_rank = (other.permit, other.connectivity, other.owned_resource_count);
        local_rank.cmp(&other_rank).then_with(|| other.node.cmp(&self.node)).is_gt()
    }
}
