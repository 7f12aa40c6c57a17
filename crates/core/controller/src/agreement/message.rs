//! The messages that nodes exchange over the ordered channel.

use crate::agreement::Agreement;
use crate::cluster::Cluster;
use crate::cluster::foreign_addresses::ForeignAddresses;
use hearth_cib::Entry;
use hearth_ledger::LogMessage;
use hearth_types::{Incarnation, Index, NodeName};
use hearth_wire::is_within_nesting_limit;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A message on the ordered channel between two nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum PeerMessage {
    /// A message of the replicated log.
    #[serde(rename = "Ledger")]
    Log(Box<LogMessage>),
    /// Asks the DC to propose these entries. The origin retransmits it until the cluster state reflects them.
    Propose(Vec<Entry>),
    /// Notifies the DC that the sender wants to shut down (R-LEAVE-1). It is retransmitted until the sender has left.
    WantsToLeave,
    /// Commands a node that is being removed from the node list to shut down. It is retransmitted until that node has
    /// left.
    Leave {
        /// The user who gave the command.
        by: String,
    },
    /// All private attributes of the sender, which are kept only in memory. Sent after each change.
    #[serde(rename = "Private")]
    PrivateAttributes(BTreeMap<String, String>),
    /// Notifies the receiver's clone instance of an operation on another instance. It is retransmitted until it is
    /// acknowledged.
    #[serde(rename = "Notice")]
    CloneNotice(Box<CloneNotice>),
    /// Acknowledges that a notification was delivered.
    #[serde(rename = "NoticeHeard")]
    NoticeAck {
        /// The incarnation that sent the notification.
        #[serde(rename = "run")]
        incarnation: Incarnation,
        /// The number of the notification.
        number: u64,
        /// The log position that includes the attributes that the notified agent has set.
        #[serde(default)]
        #[serde(rename = "known")]
        position: Option<LogPosition>,
    },
    /// A message for the DC from a node that cannot reach it directly (R-LEDGER-2).
    Relay {
        /// The original sender.
        origin: NodeName,
        /// The message to forward.
        message: Box<PeerMessage>,
    },
    /// All virtual IPs that are present on the sender although Hearth did not add them. Sent on each change.
    ForeignAddresses(ForeignAddresses),
    /// True if the sender is adopting resources that it found running.
    Adopting(bool),
    /// The longest deadtime that the sender has stored for each node (R-LEASE-14). The channel is ordered, so these
    /// values arrive before every later message of the replicated log.
    LeaseBounds(hearth_ledger::Deadtimes),
    /// An encrypted frame for the receiver's driver.
    Encrypted(Vec<u8>),
    /// Commands the receiver to shut down together with all other nodes. It is retransmitted until the sender has shut
    /// down.
    StopAll {
        /// The user and node that gave the command.
        by: String,
        /// Whether the sender has stopped all its resources.
        is_idle: bool,
    },
    /// An operator has confirmed that a node is off, which overrules the replies to address probes (R-TAKE-18).
    ConfirmedOff {
        /// The node that is confirmed to be off.
        node: NodeName,
        /// The user who gave the command.
        by: String,
    },
    /// The times at which the sender last saw each operator override change. They order conflicting commands in a merge
    /// (R-LEDGER-10).
    Stamps(hearth_ledger::ChangeStamps),
}

/// A notification for all instances of a clone (`notify`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CloneNotice {
    /// The incarnation of the sender.
    #[serde(rename = "run")]
    pub incarnation: Incarnation,
    /// The number of the notification within that incarnation.
    pub number: u64,
    /// The name of the resource, without an instance suffix.
    #[serde(rename = "of")]
    pub primitive: String,
    /// `promote`, `demote`, `start` or `stop`.
    pub operation: String,
    /// The node that performs the operation.
    pub node: NodeName,
    /// True after the operation, false before it.
    pub is_done: bool,
    /// The `CRM_meta_notify_*` variables that describe all instances, as agent arguments.
    #[serde(rename = "words")]
    pub variables: Vec<String>,
    /// The log position that includes the attributes that agents set before this notification.
    #[serde(default)]
    #[serde(rename = "known")]
    pub position: Option<LogPosition>,
}

/// How far a node has applied the replicated log: the epoch number and the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct LogPosition(u64, Index);

impl PeerMessage {
    /// Decodes a message, or returns `None` if the bytes are invalid. Deeply nested input is rejected without decoding,
    /// because it would overflow the stack.
    pub(crate) fn decode(bytes: &[u8]) -> Option<PeerMessage> {
        is_within_nesting_limit(bytes).then(|| minicbor_serde::from_slice(bytes).ok()).flatten()
    }

    /// Returns true if the origin retransmits this message until it takes effect. Such a message need not be queued
    /// behind an identical one, or on a stalled channel.
    pub(crate) fn is_retransmitted(&self) -> bool {
        match self {
            PeerMessage::Propose(_)
            | PeerMessage::WantsToLeave
            | PeerMessage::Leave { .. }
            | PeerMessage::StopAll { .. }
            | PeerMessage::Encrypted(_)
            | PeerMessage::CloneNotice(_)
            | PeerMessage::NoticeAck { .. } => true,
            PeerMessage::PrivateAttributes(_)
            | PeerMessage::ForeignAddresses(_)
            | PeerMessage::Adopting(_)
            | PeerMessage::ConfirmedOff { .. }
            | PeerMessage::Stamps(_)
            | PeerMessage::LeaseBounds(_) => false,
            PeerMessage::Relay { message, .. } => message.is_retransmitted(),
            PeerMessage::Log(message) => message.is_retransmitted(),
        }
    }

    /// Returns true if this message has the same form in every protocol version. That applies to a request to join and
    /// to the comparison of diverged epochs. Any other message from a node that does not support the version in use
    /// could be misunderstood.
    pub(crate) fn is_version_independent(&self) -> bool {
        let PeerMessage::Log(message) = self else { return false };
        matches!(**message, LogMessage::Join(_) | LogMessage::Diverged { .. })
    }
}

/// Returns this node's position in the log. Without a cluster state it returns `None`, which sorts before every
/// position.
pub(crate) fn applied_position(cluster: &Cluster) -> Option<LogPosition> {
    cluster.cluster_state().map(|state| LogPosition(state.epoch.number, state.applied))
}

impl Agreement {
    /// Stores the virtual IPs that are present on this node although Hearth did not add them, and reports them to every
    /// peer.
    pub(crate) fn publish_foreign_addresses(&mut self, cluster: &mut Cluster, addresses: ForeignAddresses) {
        cluster.store_foreign_addresses(&cluster.local().clone(), addresses);
        for peer in self.channels.keys().cloned().collect::<Vec<_>>() {
            self.send_foreign_addresses(cluster, &peer);
        }
    }

    /// Reports to `peer` the virtual IPs that are present on this node although Hearth did not add them. Sends nothing
    /// if there have never been any.
    pub(crate) fn send_foreign_addresses(&mut self, cluster: &Cluster, peer: &NodeName) {
        if let Some(addresses) = cluster.connectivity().foreign.report_of(cluster.local()) {
            self.send_to(cluster, peer, &PeerMessage::ForeignAddresses(addresses.clone()));
        }
    }

    /// Sends `peer` the stored deadtimes that are longer than the peer's own deadtime, if there are any.
    pub(crate) fn send_lease_bounds(&mut self, cluster: &Cluster, peer: &NodeName) {
        let bounds = cluster.lease_bounds_for(peer);
        if !bounds.is_empty() {
            self.send_to(cluster, peer, &PeerMessage::LeaseBounds(bounds));
        }
    }

    /// Sends each peer the stored deadtimes that are longer than that peer's own deadtime.
    pub(crate) fn broadcast_lease_bounds(&mut self, cluster: &Cluster) {
        if !cluster.has_equal_deadtimes() {
            cluster.members().peers().for_each(|(peer, _)| self.send_lease_bounds(cluster, peer));
        }
    }

    /// Sends `peer` the times at which this node last saw each operator override change, if there are any.
    pub(crate) fn send_change_stamps(&mut self, cluster: &Cluster, peer: &NodeName) {
        let stamps = cluster.replica().stamps();
        if !stamps.is_empty() {
            self.send_to(cluster, peer, &PeerMessage::Stamps(stamps.clone()));
        }
    }

    /// Notifies `peer` whether this node is adopting running resources. Sends nothing if this daemon has never been
    /// adopting.
    pub(crate) fn send_adoption_report(&mut self, cluster: &Cluster, peer: &NodeName) {
        if cluster.adoptions().local.is_some() {
            self.send_to(cluster, peer, &PeerMessage::Adopting(cluster.adoptions().is_in_progress()));
        }
    }
}
