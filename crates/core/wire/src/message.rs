//! The messages that nodes exchange. Fields are numbered, so that old and new releases can read each other's messages.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::hash::Hasher;
use fnv::FnvHasher;
use hearth_types::{EpochName, Incarnation, Index, MembershipGeneration, MessageNumber, NodeIdentity, NodeName};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

/// The payload of a packet.
#[derive(Clone, Debug, PartialEq, Encode, Decode, Serialize, Deserialize)]
pub enum Message {
    /// A heartbeat, which is sent on every path once per `keepalive` (R-MEM-1).
    #[n(0)]
    Heartbeat(
        // The heartbeat is shared, because it is the same on every path and receivers store it unchanged.
        #[cbor(n(0), with = "shared")] Arc<Heartbeat>,
    ),
    /// A segment of the ordered channel between two incarnations (R-LEDGER-8).
    #[n(1)]
    Segment(#[cbor(n(0), with = "shared")] Arc<Segment>),
}

impl Message {
    /// Returns the sender that the message names.
    pub fn sender(&self) -> &NodeName {
        match self {
            Message::Heartbeat(heartbeat) => &heartbeat.from,
            Message::Segment(segment) => &segment.from,
        }
    }
}

/// The status of a daemon, as its heartbeats report it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
pub enum NodeStatus {
    /// The daemon has started, and does not know of an epoch yet.
    #[n(0)]
    Init,
    /// The daemon is receiving its peer's heartbeats, but is not a member yet.
    #[n(1)]
    Up,
    /// The node is a member.
    #[n(2)]
    Active,
    /// The daemon is shutting down cleanly, and confirms that it no longer holds any resource (R-LEAVE-1).
    #[n(3)]
    Leaving,
}

/// The periodic report of a node to its peers (R-MEM-1).
#[derive(Clone, Debug, PartialEq, Encode, Decode, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The name of the sender.
    #[n(0)]
    pub from: NodeName,
    /// The sender's persistent identity (R-JOIN-5).
    #[n(1)]
    pub identity: NodeIdentity,
    /// The sender's incarnation.
    #[n(2)]
    pub incarnation: Incarnation,
    /// The sequence number for replay protection (R-WIRE-4). It increases by one with each heartbeat and is the same on
    /// all paths, each of which has its own window.
    #[n(3)]
    pub sequence: u64,
    /// The message number, which is the same on all paths.
    #[n(4)]
    pub number: MessageNumber,
    /// The sender's current epoch.
    #[n(5)]
    pub epoch: Option<EpochName>,
    /// Up to 8 epochs from which the current one descends, newest first.
    #[n(6)]
    #[serde(rename = "lineage")]
    pub ancestors: Vec<EpochName>,
    /// The sender's membership generation in its own cluster state.
    #[n(7)]
    #[serde(rename = "admission")]
    pub generation: Option<MembershipGeneration>,
    /// The index of the last entry that the sender has applied.
    #[n(8)]
    #[serde(rename = "applied")]
    pub applied_index: Index,
    /// The index of the last entry that the sender knows to be decided.
    #[n(9)]
    #[serde(rename = "decided")]
    pub decided_index: Index,
    /// The status of the sender's daemon.
    #[n(10)]
    pub status: NodeStatus,
    /// The sender's `deadtime`, in milliseconds.
    #[n(11)]
    pub deadtime_ms: u32,
    /// The oldest and the newest wire version that the sender supports.
    #[n(12)]
    #[serde(rename = "versions")]
    pub supported_versions: (u8, u8),
    /// The digests of the sender's cluster configuration and of its resource configuration (R-JOIN-4).
    #[n(13)]
    #[serde(rename = "digest")]
    pub config_digests: (u64, u64),
    /// The sender's longest stall since its previous heartbeat, in microseconds.
    #[n(14)]
    pub stall_us: u32,
    /// The virtual IPs whose address gate the sender has verified to be intact since it last renewed the gate
    /// (R-LEASE-13).
    #[n(15)]
    #[serde(rename = "gated")]
    pub gated_addresses: Vec<hearth_types::ResourceId>,
    /// The resources that the sender cannot run: virtual IPs whose interface has no carrier (R-MEM-7), and resources
    /// whose script is not installed.
    #[n(16)]
    #[serde(rename = "unservable")]
    pub unservable_resources: Vec<hearth_types::ResourceId>,
    /// The number of ping nodes that the sender reaches, and the number that are configured (R-MEM-9).
    #[n(17)]
    #[serde(rename = "pings")]
    pub ping_counts: (u16, u16),
    /// The sender's observations of each peer.
    #[n(18)]
    pub peers: Vec<PeerReport>,
    /// True if the receiver should respond at once, because more than half of the sender's lease has elapsed.
    #[n(19)]
    #[serde(rename = "answer_now")]
    pub wants_response: bool,
    /// True if any interface of the sender's heartbeat paths or virtual IPs has carrier.
    #[n(20)]
    pub has_carrier: bool,
    /// The DC, if the sender knows it.
    #[n(21)]
    pub dc: Option<NodeName>,
    /// The voters of the sender's epoch.
    #[n(22)]
    pub voters: Vec<NodeName>,
    /// The sender's report on dead and revoked nodes. It is present only in a cluster of three or more nodes.
    #[n(23)]
    #[serde(rename = "statement")]
    pub quorum_report: Option<QuorumReport>,
    /// The wire version in use in the sender's cluster state (R-WIRE-6), or `None` if it has no cluster state.
    #[n(24)]
    #[serde(rename = "wire")]
    pub wire_version: Option<u8>,
    /// The sender's write counter (R-LEDGER-3), or `None` if it keeps none.
    #[n(25)]
    #[serde(rename = "mark")]
    pub write_counter: Option<WriteCounter>,
    /// The armed watchdog, which resets the sender if it cannot stop its resources in time (R-LEASE-6).
    #[n(26)]
    pub watchdog: Option<Watchdog>,
    /// The nodes that send authentic heartbeats but are missing from the sender's node list. `None` means that there
    /// are none.
    #[n(27)]
    #[serde(rename = "strangers")]
    pub unlisted_nodes: Option<Vec<NodeName>>,
    /// The tiebreaker in the sender's ha.cf, if any (protocol section 3).
    #[n(28)]
    pub tiebreaker: Option<Tiebreaker>,
    /// The nodes that a fence command of the sender may still switch off (R-PAIR-9). `None` means that there are none.
    #[n(29)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fence_targets: Option<Vec<NodeName>>,
}

/// A means other than fencing by which one node of a pair may continue without its peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
#[cbor(index_only)]
pub enum Tiebreaker {
    /// The node that reaches the ping nodes may continue (`tiebreaker ping`).
    #[n(0)]
    Ping,
    /// The node that holds the lock on the shared disk may continue (`tiebreaker disk`).
    #[n(1)]
    Disk,
}

/// The maximum length of a watchdog driver's name in a heartbeat. It is short enough not to need an extra frame on a
/// serial line.
pub const MAX_DRIVER_NAME_LEN: usize = 20;

/// An armed watchdog, as its driver describes it (R-MEM-1).
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
pub struct Watchdog {
    /// The name of the driver, truncated to [`MAX_DRIVER_NAME_LEN`].
    #[n(0)]
    pub driver: String,
    /// The timeout read back from the driver, in milliseconds. In a heartbeat, it is the result of
    /// [`hearth_types::fence::reset::encode_reset_time`] for that timeout.
    #[n(1)]
    pub timeout_ms: u32,
    /// True if the watchdog cannot be disarmed.
    #[n(2)]
    pub nowayout: bool,
}

/// Counts a node's durable writes that other nodes rely on (R-LEDGER-3). For one node identity the counter never
/// decreases, so a lower value shows that the node's disk was rolled back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
pub struct WriteCounter {
    /// The value that the current incarnation found on disk when it started.
    #[n(0)]
    #[serde(rename = "began")]
    pub at_start: u64,
    /// The highest value that is durable.
    #[n(1)]
    #[serde(rename = "reached")]
    pub durable: u64,
}

/// The additional report of a node in a cluster of three or more.
///
/// With these reports, node loss, leases and proofs of expiry depend on the observations of all voters, not only on
/// those of the DC (R-LEASE-2, 3, 4, 12).
#[derive(Clone, Debug, Default, PartialEq, Encode, Decode, Serialize, Deserialize)]
pub struct QuorumReport {
    /// The nodes that count as dead but have no [`PeerReport`], because the sender has never received a heartbeat from
    /// them.
    #[n(0)]
    #[serde(rename = "unheard")]
    pub never_seen: Vec<NodeName>,
    /// The voters of the next epoch. The list is filled only after the sender has accepted the log entry that ends its
    /// epoch, and until the sender learns that the entry is decided.
    #[n(1)]
    #[serde(rename = "next")]
    pub next_voters: Vec<NodeName>,
    /// The membership generations that the sender has durably stopped acknowledging.
    #[n(2)]
    pub revoked: Vec<Revocation>,
    /// The time in milliseconds since the sender learned that its epoch was decided, saturating at 2^32 - 1.
    #[n(3)]
    pub epoch_age_ms: u32,
}

/// A voter's promise that it will never again acknowledge the heartbeats of a node in the given membership generation
/// or an earlier one (R-LEASE-3).
#[derive(Clone, Debug, PartialEq, Encode, Decode, Serialize, Deserialize)]
pub struct Revocation {
    /// The revoked node.
    #[n(0)]
    pub node: NodeName,
    /// The newest revoked generation.
    #[n(1)]
    #[serde(rename = "admission")]
    pub generation: MembershipGeneration,
    /// The time in microseconds since the sender received the last heartbeat that it acknowledged from the revoked
    /// node, in any generation. It saturates at 2^32 - 1.
    #[n(2)]
    pub age_us: u32,
    /// The longest deadtime, in milliseconds, that the sender may have granted the node (R-LEASE-14). `None` means the
    /// sender's own deadtime.
    #[n(3)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "granted_ms")]
    pub granted_deadtime_ms: Option<u32>,
}

/// CBOR encoding for an `Arc`, which is encoded as the value inside it.
pub(crate) mod shared {
    use super::Arc;
    use minicbor::decode::{self, Decode, Decoder};
    use minicbor::encode::{self, Encode, Encoder, Write};

    pub(crate) fn encode<C, T: Encode<C>, W: Write>(
        value: &Arc<T>,
        e: &mut Encoder<W>,
        context: &mut C,
    ) -> Result<(), encode::Error<W::Error>> {
        T::encode(value, e, context)
    }

    pub(crate) fn decode<'b, C, T: Decode<'b, C>>(
        d: &mut Decoder<'b>,
        context: &mut C,
    ) -> Result<Arc<T>, decode::Error> {
        T::decode(d, context).map(Arc::new)
    }
}

/// The observations of one peer that a heartbeat reports.
#[derive(Clone, Debug, PartialEq, Encode, Decode, Serialize, Deserialize)]
pub struct PeerReport {
    /// The name of the peer.
    #[n(0)]
    pub node: NodeName,
    /// The peer's incarnation, as the sender knows it (R-WIRE-4).
    #[n(1)]
    pub incarnation: Incarnation,
    /// The newest message number received from the peer, on any path.
    #[n(2)]
    #[serde(rename = "heard")]
    pub last_received: MessageNumber,
    /// The time in microseconds since the peer's newest heartbeat arrived, saturating at 2^32 - 1.
    #[n(3)]
    pub age_us: u32,
    /// A bit mask of the paths on which a packet from the peer has arrived within `deadtime`.
    #[n(4)]
    #[serde(rename = "links")]
    pub live_link_mask: u64,
    /// The newest message number acknowledged towards the peer's lease (R-LEASE-1). `None` if the peer is revoked or
    /// not entitled to a lease.
    #[n(5)]
    #[serde(rename = "vouch")]
    pub acknowledged: Option<MessageNumber>,
    /// With three or more nodes: true if the peer is alive, false if it has not been alive for `deadtime`, and `None`
    /// if neither is certain (R-LEASE-2).
    #[n(6)]
    pub alive: Option<bool>,
    /// Set if the peer's disk was rolled back: the peer restarted with a lower write counter than it had reported
    /// before. The value is the counter that it had reported. The sender then ignores all replicated log messages from
    /// the peer (R-LEDGER-3).
    #[n(7)]
    #[serde(rename = "beyond")]
    pub rolled_back_from: Option<u64>,
    /// The longest deadtime, in milliseconds, from which the peer may derive a lease on this acknowledgement (R-LEASE-14).
    /// `None` means the sender's own deadtime.
    #[n(8)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "granted_ms")]
    pub granted_deadtime_ms: Option<u32>,
}

impl Heartbeat {
    /// Returns true if the sender reports `node` as alive.
    pub fn reports_alive(&self, node: &NodeName) -> bool {
        self.peers.iter().any(|report| report.node == *node && report.alive == Some(true))
    }

    /// Returns true if the sender reports that `node` has not been alive for `deadtime`.
    pub fn reports_dead(&self, node: &NodeName) -> bool {
        self.peers.iter().any(|report| report.node == *node && report.alive == Some(false))
            || self.quorum_report.as_ref().is_some_and(|quorum_report| quorum_report.never_seen.contains(node))
    }
}

/// One fragment of the ordered channel between two incarnations.
#[derive(Clone, Debug, PartialEq, Encode, Decode, Serialize, Deserialize)]
pub struct Segment {
    /// The name of the sender.
    #[n(0)]
    pub from: NodeName,
    /// The sender's incarnation.
    #[n(1)]
    pub incarnation: Incarnation,
    /// The name of the receiver.
    #[n(2)]
    pub to: NodeName,
    /// The receiver's incarnation, as the sender knows it.
    #[n(3)]
    pub to_incarnation: Incarnation,
    /// The fragment number, counted from 1 without gaps. Zero marks a segment without data.
    #[n(4)]
    pub number: u64,
    /// The number up to which all fragments in the opposite direction have been received.
    #[n(5)]
    pub acknowledged: u64,
    /// True if this fragment ends a message.
    #[n(6)]
    #[serde(rename = "last")]
    pub ends_message: bool,
    /// The data of the fragment.
    #[cbor(n(7), with = "minicbor::bytes")]
    pub bytes: Vec<u8>,
    /// The sender's session number, which increases each time the channel is reset.
    #[n(8)]
    pub session: u64,
    /// The receiver's newest session that the sender knows. The data is valid only for the pair of `session` and
    /// `to_session`.
    #[n(9)]
    pub to_session: Option<u64>,
    /// True if the sender is waiting for a segment that confirms its session. The receiver must respond even if it has
    /// no data.
    #[n(10)]
    #[cbor(default)]
    #[serde(rename = "ask")]
    pub wants_response: bool,
    /// The sender's write counter ([`WriteCounter::durable`]) when the segment was sent. It tells the receiver which
    /// writes the sender's disk had completed by then.
    #[n(11)]
    #[serde(rename = "mark")]
    pub write_counter: Option<u64>,
    /// True if `bytes` is encrypted inside the packet (R-WIRE-2). `None` means that the sender cannot decrypt segments.
    #[n(12)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_encrypted: Option<bool>,
}

impl Segment {
    /// Returns a hash that is equal for all copies of a segment, so that a newer copy can replace one that is queued
    /// for a slow serial line. A collision costs one retransmission.
    pub fn dedup_key(&self) -> u64 {
        let numbers = [self.to_incarnation.0, self.session, self.number, u64::from(self.wants_response)];
        let mut hasher = FnvHasher::default();
        hasher.write(self.to.as_str().as_bytes());
        for number in numbers {
            hasher.write(&number.to_be_bytes());
        }
        hasher.finish()
    }
}
