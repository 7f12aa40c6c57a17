//! The reasons for rejecting a log entry.

use alloc::string::{String, ToString};
use hearth_types::{
    EpochName, GroupId, Incarnation, MembershipGeneration, NodeIdentity, NodeName, OpAction, ResourceId,
};
use thiserror::Error;

use crate::RequestId;

/// The reason why a log entry was rejected. Every message ends with the id of the rule.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the message of each variant describes its fields")]
pub enum Rejection {
    #[error("entry {index} was already applied: the cluster state is at {applied} (R-LEDGER-1)")]
    OutOfOrder { index: u64, applied: u64 },
    #[error("node {node} is not in the cluster state (R-JOIN-5)")]
    UnknownNode { node: NodeName },
    #[error("group {group} is not in the cluster state (R-LEDGER-1)")]
    UnknownGroup { group: GroupId },
    #[error("resource {resource} is not in the cluster state (R-LEDGER-1)")]
    UnknownResource { resource: ResourceId },
    #[error("{node} is known under identity {known:?}, not {offered:?}: another machine uses its name (R-JOIN-5)")]
    Identity { node: NodeName, known: NodeIdentity, offered: NodeIdentity },
    #[error("{node} is not a member: it is {state} (R-TAKE-1)")]
    NotAdmitted { node: NodeName, state: &'static str },
    #[error("{node} has not finished probing its resources (R-TAKE-4)")]
    NotProbed { node: NodeName },
    #[error("{node} is unclean after a split: {reason} (R-LEDGER-6)")]
    NodeUnclean { node: NodeName, reason: String },
    #[error("{node} is not unclean (R-LEDGER-6)")]
    NotUnclean { node: NodeName },
    #[error("{node} is a member as run {known:?}, not {named:?} (R-TAKE-1)")]
    Incarnation { node: NodeName, known: Incarnation, named: Incarnation },
    #[error("report {number} of {node} does not follow {reported} (R-TAKE-1)")]
    ReportOrder { node: NodeName, number: u64, reported: u64 },
    #[error("{node} has membership generation {known}, not {named} (R-LEASE-3)")]
    WrongGeneration { node: NodeName, known: MembershipGeneration, named: MembershipGeneration },
    #[error("{node} is {state}, not lost: the expiry of its lease does not apply (R-LEASE-4)")]
    NotLost { node: NodeName, state: &'static str },
    #[error("{node} is {state}, not lost: it has rejoined since it was fenced (R-TAKE-1)")]
    FencedNodeNotLost { node: NodeName, state: &'static str },
    #[error(
        "{node} has not reported that it uses a lease, so a timeout does not prove that it has stopped (R-LEASE-4)"
    )]
    NotLeased { node: NodeName },
    #[error("{node} has not reported an armed watchdog, so a timeout does not prove that it has stopped (R-TAKE-2)")]
    NoWatchdog { node: NodeName },
    #[error("the epoch is {current}, not {named} (R-LEASE-4)")]
    AnotherEpoch { named: EpochName, current: EpochName },
    #[error("leases do not apply in an epoch of {count} voters (R-LEASE-4)")]
    NoLeases { count: usize },
    #[error("{resource} may still be running on {node}, so no other node may start it (R-TAKE-3)")]
    MayBeActive { resource: ResourceId, node: NodeName },
    #[error("{resource} uses {key}, which {other} may still be using on {node} (R-TAKE-9)")]
    KeyInUse { resource: ResourceId, key: String, other: ResourceId, node: NodeName },
    #[error("{group} is assigned to {node}: first stop it there (R-TAKE-5)")]
    AssignedElsewhere { group: GroupId, node: NodeName },
    #[error(
        "{group} cannot be migrated live: it must be a single healthy resource that runs only on {node} (R-TAKE-11)"
    )]
    NotMigratable { group: GroupId, node: NodeName },
    #[error("{group} is in maintenance, and will not be started until that ends (R-TAKE-10)")]
    InMaintenance { group: GroupId },
    #[error("{group} is not assigned to any node (R-TAKE-5)")]
    NotAssigned { group: GroupId },
    #[error("{resource} may still be active on {node} (R-LEAVE-1)")]
    StillActive { resource: ResourceId, node: NodeName },
    #[error("{node} is still a voter: an epoch without it must begin first (R-LEDGER-5)")]
    StillVoter { node: NodeName },
    #[error("a permit without fencing needs exactly two nodes in ha.cf, which lists {count} (R-LEDGER-4)")]
    NotAPair { count: usize },
    #[error("epoch {name} does not follow {current} (R-LEDGER-5)")]
    EpochNumber { name: EpochName, current: EpochName },
    #[error("an epoch has one to seven voters, each once; this one has {count} (R-LEDGER-2)")]
    Voters { count: usize },
    #[error("request {request} was already applied, or its daemon has restarted (R-LEDGER-9)")]
    DuplicateRequest { request: RequestId },
    #[error("a move needs a group, and a destination or source node (R-LEDGER-9)")]
    EmptyMove,
    #[error(
        "{node} cannot be removed from the node list: it is a voter, or resources may be active there (R-LEDGER-4)"
    )]
    NodeInUse { node: NodeName },
    #[error("group {group} is empty or named twice (R-LEDGER-1)")]
    BadGroup { group: GroupId },
    #[error("resource {resource} is named twice (R-TAKE-9)")]
    DuplicateResource { resource: ResourceId },
    #[error("protocol version {version} does not follow {current}: it rises by one at a time (R-WIRE-6)")]
    WireVersion { version: u8, current: u8 },
    #[error("{node} has not reported support for protocol version {version} since it started (R-WIRE-6)")]
    VersionUnsupported { node: NodeName, version: u8 },
    #[error("failure {index} of the {action} of {resource} on {node} is not the newest, or does not expire (R-TAKE-8)")]
    FailureNotExpirable { resource: ResourceId, node: NodeName, action: OpAction, index: u64 },
    #[error("the attribute update from {node} is empty or outdated (R-LEDGER-9)")]
    StaleAttributes { node: NodeName },
    #[error("resources.crm was changed by someone else in the meantime (R-JOIN-4)")]
    ConcurrentChange,
    #[error("the move of {group} has already ended or was replaced (R-TAKE-15)")]
    PlacementReplaced { group: GroupId },
    #[error("{node} may lack acknowledged writes of {resource}, so it must not be promoted (R-SYNC-3)")]
    NotInSync { resource: ResourceId, node: NodeName },
    #[error("the change of the in-sync set from {node} is outdated (R-SYNC-2)")]
    StaleInSync { node: NodeName },
    #[error("a batch inside a batch (R-LEDGER-1)")]
    NestedBatch,
}

impl Rejection {
    /// Returns the message without its rule id, for display to operators.
    pub fn without_rule_id(&self) -> String {
        let mut text = self.to_string();
        text.truncate(text.rfind(" (R-").unwrap_or(text.len()));
        text
    }
}
