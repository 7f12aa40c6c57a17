//! The entries of the replicated log.

mod report;

pub use report::{Report, ReportKind};

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_types::{
    EpochName, GroupId, Incarnation, Index, MembershipGeneration, NodeIdentity, NodeName, OpAction, PermitKind,
    ResourceId, ResourceModel,
};
use serde::{Deserialize, Serialize};

use crate::{MaintenanceRequest, MaintenanceSubject, Override, RequestId, RequestKind, RequestLabel, Voter};

/// The scope of an [`Entry::Clear`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClearSubject {
    /// All failures and requested placements.
    All,
    /// The failures and the requested placement of one group.
    Group(GroupId),
    /// The failures of one resource, and the requested placement of its group.
    Resource(ResourceId),
}

/// A node's report of the wire versions that it supports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionSupport {
    /// The reporting node.
    pub node: NodeName,
    /// The incarnation that reported it. Another incarnation may be a different release.
    pub incarnation: Incarnation,
    /// The newest supported wire version.
    #[serde(rename = "newest")]
    pub newest_version: u8,
}

/// An entry of the replicated log, which describes one change of the cluster state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Entry {
    /// Changes nothing. It keeps the replicated log making progress.
    Noop,
    /// Sets the configured resources and nodes. The state of everything that is unchanged is kept.
    Configure {
        /// The groups and their resources.
        model: ResourceModel,
        /// The digest of the resource configuration (R-JOIN-4).
        digest: u64,
        /// All nodes, in the order of ha.cf.
        nodes: Vec<NodeName>,
    },
    /// Sets the resource graph of the current configuration.
    Graph {
        /// The digest of the configuration to which the graph belongs. The entry is rejected if another configuration
        /// is in force.
        digest: u64,
        /// The resource graph, in its stored form.
        source: hearth_crm::GraphSource,
    },
    /// Makes a node a member, with its next generation (R-JOIN-3). Nothing is assigned to it until it has reported its
    /// probes.
    Admit {
        /// The joining node.
        node: NodeName,
        /// The node's persistent identity, which is bound to its name when it first joins (R-JOIN-5).
        identity: NodeIdentity,
        /// The node's incarnation.
        incarnation: Incarnation,
    },
    /// Records that a node has reported a probe of every resource since it joined (R-TAKE-4).
    Probed {
        /// The reporting node.
        node: NodeName,
        /// The node's incarnation.
        incarnation: Incarnation,
    },
    /// Lets one node of a pair continue without its peer. The peer is declared lost, and its may-be-active flags are
    /// cleared as far as the permit allows (protocol section 5).
    Forced {
        /// The lost node.
        node: NodeName,
        /// The permit under which the other node continues.
        permit: PermitKind,
        /// True if no address of the lost node answers probes, or if the node has reported that its resources have
        /// stopped. Its file systems may then be taken over too.
        ///
        /// With the permit `watchdog`, true means that the node has provably been reset, which clears all resources.
        /// Until then, only virtual IPs are cleared.
        node_silent: bool,
        /// The resources that stay flagged, because they hold data and the permit is no proof (R-TAKE-20). Release 0.4.0
        /// ignores this field, so only a sole voter may fill it.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        kept: BTreeSet<ResourceId>,
    },
    /// Declares a node lost (R-LEASE-2). Its resources stay flagged as possibly active there.
    Lost {
        /// The lost node.
        node: NodeName,
        /// The node's current membership generation.
        #[serde(rename = "admission")]
        generation: MembershipGeneration,
    },
    /// Moves a live node to its next membership generation, and keeps its assignments (R-LEASE-3).
    ///
    /// A voter that receives a `Lost` entry revokes the node's current generation. If that entry is later overwritten,
    /// the node is still a member but needs a new generation.
    Renew {
        /// The node to renew.
        node: NodeName,
        /// The generation that ends.
        #[serde(rename = "admission")]
        generation: MembershipGeneration,
    },
    /// Records that a node has applied an epoch of three or more voters, and keeps its resources only while it has a
    /// lease (R-LEASE-4). The entry is valid only in the epoch that it names.
    Leased {
        /// The reporting node.
        node: NodeName,
        /// The node's incarnation.
        incarnation: Incarnation,
        /// The epoch that the node has applied.
        epoch: EpochName,
    },
    /// Records that the lease of a lost node has provably expired (R-LEASE-4). This clears only the may-be-active flags
    /// of its virtual IPs. Each address must still be probed before it is started elsewhere (R-TAKE-2).
    #[serde(rename = "proven")]
    LeaseExpired {
        /// The lost node.
        node: NodeName,
        /// The generation in which the node was lost.
        #[serde(rename = "admission")]
        generation: MembershipGeneration,
        /// The virtual IPs that can no longer answer on that node.
        addresses: BTreeSet<ResourceId>,
    },
    /// Records that a node has armed its watchdog, or no longer has one (R-LEASE-7).
    #[serde(rename = "watched")]
    WatchdogStatus {
        /// The reporting node.
        node: NodeName,
        /// The node's incarnation.
        incarnation: Incarnation,
        /// The time within which the watchdog resets the node, in milliseconds, as
        /// [`hearth_types::fence::reset::encode_reset_time`] encodes it. `None` if no watchdog would reset the node any
        /// more.
        timeout_ms: Option<u32>,
    },
    /// Records that a lost node has provably either stopped all its resources or been reset by its watchdog (R-TAKE-2).
    /// This clears every may-be-active flag that the node had when it was lost.
    #[serde(rename = "reset")]
    WatchdogReset {
        /// The lost node.
        node: NodeName,
        /// The generation in which the node was lost.
        #[serde(rename = "admission")]
        generation: MembershipGeneration,
    },
    /// Records that a lost node has restarted without its state, and has reported that it runs nothing and will not
    /// vote under its old identity (protocol section 5, `resigned`). This frees its name for a new identity.
    Resigned {
        /// The lost node.
        node: NodeName,
        /// The generation in which the node was lost.
        #[serde(rename = "admission")]
        generation: MembershipGeneration,
    },
    /// Records that a lost node has been powered off or rebooted, which clears the may-be-active flags that it had
    /// until then (R-TAKE-1).
    ///
    /// The confirmation comes from an operator, or from a fence device for a command issued after the loss.
    Fenced {
        /// The fenced node.
        node: NodeName,
        /// The generation in which the node was lost.
        #[serde(rename = "admission")]
        generation: MembershipGeneration,
        /// The source of the confirmation, for display.
        #[serde(rename = "how")]
        confirmation: String,
        /// The last log index that was known to be decided when the fence was confirmed. No packet from the node has
        /// arrived since. The may-be-active flags up to this index are cleared, including those that the node itself
        /// reported after it was lost.
        #[serde(rename = "upto")]
        up_to_index: Index,
        /// The operator's request, if there is one.
        request: Option<RequestId>,
    },
    /// Records that a node has shut down cleanly (R-LEAVE-1). The entry is rejected while any resource may be active
    /// there.
    Left {
        /// The node that has left.
        node: NodeName,
    },
    /// Marks the loser of a healed split as unclean (R-LEDGER-6). Every resource that it was running may still be
    /// active there.
    Unclean {
        /// The unclean node.
        node: NodeName,
        /// The reason, for display.
        reason: String,
        /// The resources that the node was running, according to its own cluster state.
        running: Vec<ResourceId>,
        /// The identity of the reporting host. `None` means the identity that is bound to the name (R-JOIN-5).
        identity: Option<NodeIdentity>,
    },
    /// Marks an unclean node as clean, after it has reported that all its resources have stopped.
    #[serde(rename = "confirmed")]
    ConfirmedClean {
        /// The node that is clean again.
        node: NodeName,
    },
    /// Assigns a group to a node, where its members may be active from now on.
    ///
    /// The index of the entry becomes the assignment id. Assigning the group to the same node again gives it a new id,
    /// and also covers members that were added since.
    Assign {
        /// The group to assign.
        group: GroupId,
        /// The new owner.
        node: NodeName,
        /// The reason, for display.
        reason: String,
    },
    /// Begins the live migration of a running group, which may be active on both nodes from now on (R-TAKE-11).
    Migrate {
        /// The group to migrate.
        group: GroupId,
        /// The destination node.
        node: NodeName,
        /// The reason, for display.
        reason: String,
    },
    /// Withdraws the assignment of a group, so that it is stopped wherever it may be active.
    Unassign {
        /// The group to stop.
        group: GroupId,
        /// The reason, for display.
        reason: String,
    },
    /// Restricts a group to its first members. The group keeps its node.
    Limit {
        /// The group to restrict.
        group: GroupId,
        /// The first member that must not run; `None` removes the limit.
        #[serde(rename = "from")]
        first_excluded: Option<ResourceId>,
        /// The reason why that member must not run.
        reason: String,
    },
    /// Applies an operator's change of the overrides.
    Override {
        /// The id of the request.
        request: RequestId,
        /// The change of the overrides to apply.
        change: Override,
        /// The name of the operator who issued the command.
        by: String,
        /// For a drain or its end: the new watch over the drain. `None` keeps the current one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        guard: Option<crate::DrainGuard>,
    },
    /// A node's report about one of its resources.
    Report(Report),
    /// Records how well a node is connected (R-MEM-7, R-MEM-9).
    #[serde(rename = "standing")]
    Connectivity {
        /// The node that the entry describes.
        node: NodeName,
        /// The virtual IPs that the node cannot serve for lack of carrier.
        unservable: BTreeSet<ResourceId>,
        /// The number of ping nodes that the node reaches, and the number that are configured.
        pings: (u16, u16),
    },
    /// Applies the attribute changes that a node's agents have made and that are not in the cluster state yet.
    Attributes {
        /// The node on which the changes were made.
        node: NodeName,
        /// The node's incarnation.
        incarnation: Incarnation,
        /// The update number, which increases within the incarnation. A newer update includes all changes of an older
        /// one that still apply.
        number: u64,
        /// The changed attributes.
        changes: Vec<crate::AttributeChange>,
    },
    /// Requests that groups move to another node (standby, takeover).
    ///
    /// The placement lasts until the node is lost, a start fails there, or a failback, a clear or an
    /// [`Entry::EndPlacement`] ends it.
    Move {
        /// The id of the request.
        request: RequestId,
        /// The groups to move.
        groups: Vec<GroupId>,
        /// The destination node, if one was given.
        to: Option<NodeName>,
        /// The node to avoid, if one was given.
        away_from: Option<NodeName>,
        /// The command and its user, such as `standby by root`.
        by: String,
    },
    /// Requests that groups return to their preferred nodes, replacing their requested placements.
    Failback {
        /// The id of the request.
        request: RequestId,
        /// The groups to move.
        groups: Vec<GroupId>,
        /// The command and its user.
        by: String,
    },
    /// Ends a requested placement, and keeps the group's failures (R-TAKE-15).
    EndPlacement {
        /// The group whose requested placement ends.
        group: GroupId,
        /// The index of the log entry that requested the placement.
        index: Index,
        /// The node and the name of the node check whose failure ends the placement. `None` if the placement ends
        /// because the group has arrived.
        failed_check: Option<(NodeName, String)>,
    },
    /// Clears failures and requested placements.
    Clear {
        /// The id of the request.
        request: RequestId,
        /// The groups or resources to clear.
        subject: ClearSubject,
    },
    /// Begins or ends maintenance mode.
    Maintain {
        /// The id of the request.
        request: RequestId,
        /// The cluster, node or group that is affected.
        subject: MaintenanceSubject,
        /// True to begin the maintenance, and false to end it.
        #[serde(rename = "begins")]
        is_enabled: bool,
        /// The user who issued the command, and the time.
        #[serde(rename = "order")]
        author: MaintenanceRequest,
    },
    /// Records a new text of resources.crm. Only stored logs contain this entry.
    Rewrite {
        /// The id of the request.
        request: RequestId,
        /// The digest of the text that was edited. The entry is rejected if a different text is current.
        #[serde(rename = "before")]
        base_digest: u64,
        /// The digest of the new text.
        digest: u64,
        /// The new text, without fence devices.
        text: String,
        /// The user who made the change.
        by: String,
    },
    /// Commits a version of the configuration files (R-JOIN-6).
    Version {
        /// The id of the request.
        request: RequestId,
        /// The metadata of the new configuration version.
        version: hearth_types::ConfigVersion,
    },
    /// Begins to verify the [`Entry::Version`] or [`Entry::Rewrite`] of the same batch (R-JOIN-7).
    Verify {
        /// The configuration that a revert restores.
        fallback: crate::RevertTarget,
    },
    /// Keeps or reverts a change (R-JOIN-7).
    Verified {
        /// The index of the log entry that began the verification.
        #[serde(rename = "began")]
        began_at_index: Index,
        /// The reason for reverting the change, or `None` to keep it.
        #[serde(rename = "harm")]
        revert_reason: Option<String>,
        /// The time for the history, in milliseconds since 1970.
        wall_ms: u64,
    },
    /// Expires a failed start or monitor (`failure_timeout`). The entry is rejected if there is a newer failure
    /// (R-TAKE-8).
    #[serde(rename = "aged")]
    FailureExpired {
        /// The resource that failed.
        resource: ResourceId,
        /// The node on which it failed.
        node: NodeName,
        /// The action that failed. A failed stop never expires.
        action: OpAction,
        /// The index of the entry that recorded the newest failure.
        index: Index,
    },
    /// Changes the in-sync set of a replicated resource (R-SYNC-2, R-SYNC-4). It needs wire version 9.
    InSync {
        /// The replicated resource.
        resource: ResourceId,
        /// The author of the change.
        node: NodeName,
        /// The author's incarnation.
        incarnation: Incarnation,
        /// The epoch from whose set the change was derived.
        epoch: EpochName,
        /// The change.
        update: crate::InSyncUpdate,
    },
    /// Forces the promotion of a node that may lack acknowledged writes (R-SYNC-5). It needs wire version 9.
    Promote {
        /// The id of the request.
        request: RequestId,
        /// The replicated resource.
        resource: ResourceId,
        /// The new primary.
        node: NodeName,
        /// The name of the operator who issued the command.
        by: String,
    },
    /// Switches the cluster to the next wire version (R-WIRE-6).
    #[serde(rename = "raise_wire")]
    RaiseWireVersion {
        /// The new version, which is one above the current one.
        version: u8,
        /// The supported versions that each node has reported.
        #[serde(rename = "stated")]
        support: Vec<VersionSupport>,
    },
    /// Begins an epoch.
    Epoch {
        /// The name of the epoch, whose number must be above that of the current one.
        name: EpochName,
        /// The voters of the epoch.
        voters: Vec<Voter>,
        /// The permit, if the epoch was forced.
        permit: Option<PermitKind>,
    },
    /// Applies all of these entries in order, or none of them.
    Batch(Vec<Entry>),
}

impl Entry {
    /// Returns the group that a step of the planner starts, stops or moves.
    pub fn planned_group(&self) -> Option<&GroupId> {
        match self {
            Entry::Assign { group, .. }
            | Entry::Migrate { group, .. }
            | Entry::Unassign { group, .. }
            | Entry::Limit { group, .. } => Some(group),
            _ => None,
        }
    }

    /// Returns the node that this entry releases from quarantine, or `None` for any other entry.
    pub fn released_node(&self) -> Option<NodeName> {
        let Entry::Failback { groups, by, .. } = self else { return None };
        match RequestLabel::decode(by)?.kind {
            RequestKind::Release { node } if groups.is_empty() => Some(NodeName::new(node)),
            _ => None,
        }
    }

    /// Returns the entries of a batch, or else this entry alone.
    pub fn flatten_batch(&self) -> &[Entry] {
        match self {
            Entry::Batch(entries) => entries,
            single => core::slice::from_ref(single),
        }
    }
}
