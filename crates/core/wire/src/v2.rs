//! Wire version 2, in which a heartbeat lists each node name once in a table and refers to it by index.
//!
//! This matters on a serial line, where the length of a heartbeat limits the `keepalive` and long names are its largest
//! part.

use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_types::{
    EpochName, Incarnation, Index, MembershipGeneration, MessageNumber, NodeIdentity, NodeName, ResourceId,
};
use minicbor::{Decode, Encode};

use crate::message::{
    Heartbeat, Message, NodeStatus, PeerReport, QuorumReport, Segment, Tiebreaker, Watchdog, WriteCounter, shared,
};

/// The payload of a packet from wire version 2 on. Segments are the same as in version 1.
#[derive(Encode, Decode)]
#[allow(clippy::large_enum_variant, reason = "one at a time, on the stack, between bytes and message")]
pub(crate) enum MessageV2 {
    #[n(0)]
    Heartbeat(#[n(0)] HeartbeatV2),
    #[n(1)]
    Segment(#[cbor(n(0), with = "shared")] Arc<Segment>),
}

/// An index into the table of names.
#[derive(Clone, Copy, Encode, Decode)]
#[cbor(transparent)]
struct NameIndex(#[n(0)] u32);

/// The fields of a [`Heartbeat`], with indices in place of names. The first name is the sender's.
#[derive(Encode, Decode)]
pub(crate) struct HeartbeatV2 {
    #[n(0)]
    names: Vec<NodeName>,
    #[n(1)]
    identity: NodeIdentity,
    #[n(2)]
    incarnation: Incarnation,
    #[n(3)]
    sequence: u64,
    #[n(4)]
    number: MessageNumber,
    #[n(5)]
    epoch: Option<EpochNameV2>,
    #[n(6)]
    ancestors: Vec<EpochNameV2>,
    #[n(7)]
    generation: Option<MembershipGeneration>,
    #[n(8)]
    applied_index: Index,
    #[n(9)]
    decided_index: Index,
    #[n(10)]
    status: NodeStatus,
    #[n(11)]
    deadtime_ms: u32,
    #[n(12)]
    supported_versions: (u8, u8),
    #[n(13)]
    config_digests: (u64, u64),
    #[n(14)]
    stall_us: u32,
    #[n(15)]
    gated_addresses: Vec<ResourceId>,
    #[n(16)]
    unservable_resources: Vec<ResourceId>,
    #[n(17)]
    ping_counts: (u16, u16),
    #[n(18)]
    peers: Vec<PeerReportV2>,
    #[n(19)]
    wants_response: bool,
    #[n(20)]
    has_carrier: bool,
    #[n(21)]
    dc: Option<NameIndex>,
    #[n(22)]
    voters: Vec<NameIndex>,
    // The quorum report contains full node names, as in wire version 1.
    #[n(23)]
    quorum_report: Option<QuorumReport>,
    #[n(24)]
    wire_version: Option<u8>,
    #[n(25)]
    write_counter: Option<WriteCounter>,
    #[n(26)]
    watchdog: Option<Watchdog>,
    #[n(27)]
    unlisted_nodes: Option<Vec<NodeName>>,
    #[n(28)]
    tiebreaker: Option<Tiebreaker>,
    #[n(29)]
    fence_targets: Option<Vec<NodeName>>,
}

#[derive(Encode, Decode)]
struct EpochNameV2 {
    #[n(0)]
    number: u64,
    #[n(1)]
    founder: NameIndex,
    #[n(2)]
    nonce: u64,
}

#[derive(Encode, Decode)]
struct PeerReportV2 {
    #[n(0)]
    node: NameIndex,
    #[n(1)]
    incarnation: Incarnation,
    #[n(2)]
    last_received: MessageNumber,
    #[n(3)]
    age_us: u32,
    #[n(4)]
    live_link_mask: u64,
    #[n(5)]
    acknowledged: Option<MessageNumber>,
    #[n(6)]
    alive: Option<bool>,
    #[n(7)]
    rolled_back_from: Option<u64>,
    #[n(8)]
    granted_deadtime_ms: Option<u32>,
}

impl From<&Heartbeat> for MessageV2 {
    fn from(heartbeat: &Heartbeat) -> MessageV2 {
        let mut names = NameTable(Vec::from([heartbeat.from.clone()]));
        MessageV2::Heartbeat(HeartbeatV2 {
            identity: heartbeat.identity,
            incarnation: heartbeat.incarnation,
            sequence: heartbeat.sequence,
            number: heartbeat.number,
            epoch: heartbeat.epoch.as_ref().map(|epoch| names.epoch(epoch)),
            ancestors: heartbeat.ancestors.iter().map(|epoch| names.epoch(epoch)).collect(),
            generation: heartbeat.generation,
            applied_index: heartbeat.applied_index,
            decided_index: heartbeat.decided_index,
            status: heartbeat.status,
            deadtime_ms: heartbeat.deadtime_ms,
            supported_versions: heartbeat.supported_versions,
            config_digests: heartbeat.config_digests,
            stall_us: heartbeat.stall_us,
            gated_addresses: heartbeat.gated_addresses.clone(),
            unservable_resources: heartbeat.unservable_resources.clone(),
            ping_counts: heartbeat.ping_counts,
            peers: heartbeat.peers.iter().map(|peer| names.intern_peer(peer)).collect(),
            wants_response: heartbeat.wants_response,
            has_carrier: heartbeat.has_carrier,
            dc: heartbeat.dc.as_ref().map(|dc| names.intern(dc)),
            voters: heartbeat.voters.iter().map(|voter| names.intern(voter)).collect(),
            quorum_report: heartbeat.quorum_report.clone(),
            wire_version: heartbeat.wire_version,
            write_counter: heartbeat.write_counter,
            watchdog: heartbeat.watchdog.clone(),
            unlisted_nodes: heartbeat.unlisted_nodes.clone(),
            tiebreaker: heartbeat.tiebreaker,
            fence_targets: heartbeat.fence_targets.clone(),
            names: names.0,
        })
    }
}

impl MessageV2 {
    /// Converts the message by replacing each index with its name. Returns `None` if an index is out of range.
    pub(crate) fn into_message(self) -> Option<Message> {
        let heartbeat = match self {
            MessageV2::Segment(segment) => return Some(Message::Segment(segment)),
            MessageV2::Heartbeat(heartbeat) => heartbeat,
        };

        let names = NameTable(heartbeat.names);
        Some(Message::Heartbeat(Arc::new(Heartbeat {
            from: names.0.first()?.clone(),
            identity: heartbeat.identity,
            incarnation: heartbeat.incarnation,
            sequence: heartbeat.sequence,
            number: heartbeat.number,
            epoch: match heartbeat.epoch {
                Some(epoch) => Some(names.resolve_epoch(epoch)?),
                None => None,
            },
            ancestors: heartbeat
                .ancestors
                .into_iter()
                .map(|epoch| names.resolve_epoch(epoch))
                .collect::<Option<_>>()?,
            generation: heartbeat.generation,
            applied_index: heartbeat.applied_index,
            decided_index: heartbeat.decided_index,
            status: heartbeat.status,
            deadtime_ms: heartbeat.deadtime_ms,
            supported_versions: heartbeat.supported_versions,
            config_digests: heartbeat.config_digests,
            stall_us: heartbeat.stall_us,
            gated_addresses: heartbeat.gated_addresses,
            unservable_resources: heartbeat.unservable_resources,
            ping_counts: heartbeat.ping_counts,
            peers: heartbeat.peers.into_iter().map(|peer| names.resolve_peer(peer)).collect::<Option<_>>()?,
            wants_response: heartbeat.wants_response,
            has_carrier: heartbeat.has_carrier,
            dc: match heartbeat.dc {
                Some(dc) => Some(names.resolve(dc)?),
                None => None,
            },
            voters: heartbeat.voters.into_iter().map(|voter| names.resolve(voter)).collect::<Option<_>>()?,
            quorum_report: heartbeat.quorum_report,
            wire_version: heartbeat.wire_version,
            write_counter: heartbeat.write_counter,
            watchdog: heartbeat.watchdog,
            unlisted_nodes: heartbeat.unlisted_nodes,
            tiebreaker: heartbeat.tiebreaker,
            fence_targets: heartbeat.fence_targets,
        })))
    }
}

struct NameTable(Vec<NodeName>);

impl NameTable {
    /// Returns the index of `name`, adding it if necessary. A packet has so few names that a linear search is cheaper
    /// than a map.
    fn intern(&mut self, name: &NodeName) -> NameIndex {
        let position = self.0.iter().position(|candidate| candidate == name).unwrap_or_else(|| {
            self.0.push(name.clone());
            self.0.len() - 1
        });
        // No message in memory has 2^32 names.
        NameIndex(position as u32)
    }

    fn epoch(&mut self, epoch: &EpochName) -> EpochNameV2 {
        EpochNameV2 { number: epoch.number, founder: self.intern(&epoch.founder), nonce: epoch.nonce }
    }

    fn intern_peer(&mut self, peer: &PeerReport) -> PeerReportV2 {
        PeerReportV2 {
            node: self.intern(&peer.node),
            incarnation: peer.incarnation,
            last_received: peer.last_received,
            age_us: peer.age_us,
            live_link_mask: peer.live_link_mask,
            acknowledged: peer.acknowledged,
            alive: peer.alive,
            rolled_back_from: peer.rolled_back_from,
            granted_deadtime_ms: peer.granted_deadtime_ms,
        }
    }

    fn resolve(&self, index: NameIndex) -> Option<NodeName> {
        self.0.get(index.0 as usize).cloned()
    }

    fn resolve_epoch(&self, epoch: EpochNameV2) -> Option<EpochName> {
        Some(EpochName { number: epoch.number, founder: self.resolve(epoch.founder)?, nonce: epoch.nonce })
    }

    fn resolve_peer(&self, peer: PeerReportV2) -> Option<PeerReport> {
        Some(PeerReport {
            node: self.resolve(peer.node)?,
            incarnation: peer.incarnation,
            last_received: peer.last_received,
            age_us: peer.age_us,
            live_link_mask: peer.live_link_mask,
            acknowledged: peer.acknowledged,
            alive: peer.alive,
            rolled_back_from: peer.rolled_back_from,
            granted_deadtime_ms: peer.granted_deadtime_ms,
        })
    }
}
