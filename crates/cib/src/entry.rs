//! What may be decided.

mod report;

pub use report::{Report, ReportKind};

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use hearth_types::{
    Admission, EpochName, GroupId, Incarnation, Index, NodeIdentity, NodeName, OpAction, PermitKind, ResourceId,
    ResourceModel,
};
use serde::{Deserialize, Serialize};

use crate::{Maintenance, MaintenanceSubject, Override, Voter};

/// Number of a request: who took it from a person, in which run, the how-manieth. Applied once (R-LEDGER-9).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RequestId {
    /// Node that took the request.
    pub origin: NodeName,
    /// Its run.
    pub incarnation: Incarnation,
    /// Rises by one or more within the run; from 1.
    pub number: u64,
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.origin, self.number)
    }
}

/// What a `Clear` forgets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClearSubject {
    /// Every failure and every requested placement.
    All,
    /// Those of one group.
    Group(GroupId),
    /// Those of one resource, and the requested placement of its group.
    Resource(ResourceId),
}

/// What a node stated of the wire versions that it speaks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Speaks {
    /// Which node.
    pub node: NodeName,
    /// In which run it said so; another run may be another program.
    pub incarnation: Incarnation,
    /// Newest wire version that it speaks.
    pub newest: u8,
}

/// One entry of the history of the record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Entry {
    /// Nothing; keeps the ledger going.
    Noop,
    /// What should run and which machines there are. Touches only what differs.
    Configure {
        /// Groups.
        model: ResourceModel,
        /// Digest of the resource part of the files (R-JOIN-4).
        digest: u64,
        /// All machines in ha.cf order.
        nodes: Vec<NodeName>,
    },
    /// The resource graph of the configuration that is in force. From [`crate::OVERRIDES_FROM`] on.
    Graph {
        /// The digest of that configuration. The entry is refused if another one is in force.
        digest: u64,
        /// The graph.
        source: hearth_codec::Source,
    },
    /// A node takes part under its next admission (R-JOIN-3). Nothing is assigned to it before its probes are reported.
    Admit {
        /// Which.
        node: NodeName,
        /// Its persisted identity, bound to the name at its first admission (R-JOIN-5).
        identity: NodeIdentity,
        /// Its run.
        incarnation: Incarnation,
    },
    /// The node has reported a probe of every resource under its present admission (R-TAKE-4).
    Probed {
        /// Which.
        node: NodeName,
        /// Its run.
        incarnation: Incarnation,
    },
    /// One of two machines goes on alone: the other is lost, and flags are cleared as the permit allows (section 5).
    Forced {
        /// The lost node.
        node: NodeName,
        /// Under which permit.
        permit: PermitKind,
        /// No address of it answers ARP, or it said that it stopped: clears its file systems too. Under `watchdog`: it has
        /// been reset beyond doubt, which clears all; before that only addresses are cleared.
        node_silent: bool,
    },
    /// A node is lost (R-LEASE-2). Clears no flag.
    Lost {
        /// Which.
        node: NodeName,
        /// Its admission.
        admission: Admission,
    },
    /// A voter vouches no more for a node that is alive and not lost: a `lost` was accepted and overwritten. It goes on
    /// under its next admission, with all that is assigned to it (R-LEASE-3).
    Renew {
        /// Which.
        node: NodeName,
        /// Its admission until now.
        admission: Admission,
    },
    /// A node has applied an epoch of three or more voters and keeps things only by its lease (R-LEASE-4). Counts in the
    /// epoch that it names.
    Leased {
        /// Which.
        node: NodeName,
        /// Its run.
        incarnation: Incarnation,
        /// The epoch that it has applied.
        epoch: EpochName,
    },
    /// The lease of a lost node has ended beyond doubt (R-LEASE-4): its addresses are free, subject to the wire check
    /// (R-TAKE-2). Nothing else is cleared by that.
    Proven {
        /// The lost node.
        node: NodeName,
        /// The admission under which it was lost.
        admission: Admission,
        /// Addresses that do not answer there any more.
        addresses: BTreeSet<ResourceId>,
    },
    /// A node's watchdog is armed, and within which time it has reset the node, or it is no more (R-LEASE-7). From
    /// [`crate::WATCHED_FROM`] on.
    Watched {
        /// Which.
        node: NodeName,
        /// Its run.
        incarnation: Incarnation,
        /// In milliseconds; none: nothing resets that machine any more.
        timeout_ms: Option<u32>,
    },
    /// The watchdog of a lost node has reset its machine beyond doubt, or everything had stopped there (R-TAKE-2): clears
    /// all that it ran when it was lost. From [`crate::WATCHED_FROM`] on.
    Reset {
        /// The lost node.
        node: NodeName,
        /// The admission under which it was lost.
        admission: Admission,
    },
    /// The machine of a lost node came up without its state: its own word that nothing runs there and that it does not
    /// vote as what it was (section 5, `resigned`). Frees the name for another identity.
    Resigned {
        /// Which.
        node: NodeName,
        /// The admission under which it was lost.
        admission: Admission,
    },
    /// A lost node is off, or was: by the word of a fence device about an order that was given after the loss, or of a
    /// person (R-TAKE-1). Clears everything that it ran until then. From [`crate::FENCED_FROM`] on.
    Fenced {
        /// Which.
        node: NodeName,
        /// The admission under which it was lost.
        admission: Admission,
        /// Whose word it is, for people.
        how: String,
        /// What was decided up to there was known when the word was given, and nothing was heard of the node since: what
        /// it said of itself after its loss is over, too.
        upto: Index,
        /// The order of a person, if it is one.
        request: Option<RequestId>,
    },
    /// A node stopped in order (R-LEAVE-1); refused while anything may be active there.
    Left {
        /// Which.
        node: NodeName,
    },
    /// A split has healed and this node lost it (R-LEDGER-6): all that it ran may be active there.
    Unclean {
        /// Which.
        node: NodeName,
        /// For people.
        reason: String,
        /// What it ran by its own record.
        running: Vec<ResourceId>,
        /// Identity of the machine that said so; none: the one that the name is bound to (R-JOIN-5).
        identity: Option<NodeIdentity>,
    },
    /// An unclean node has confirmed by its reports that nothing of that runs there any more.
    Confirmed {
        /// Which.
        node: NodeName,
    },
    /// A group is to run on a node; its members may be active there from now on. The entry's index is the assignment's
    /// id. Again for the same node: a new id, and members that came in since are covered too.
    Assign {
        /// Which.
        group: GroupId,
        /// Where.
        node: NodeName,
        /// For people.
        reason: String,
    },
    /// A group that runs goes to another node without a stop; from now on it may be active on both (R-TAKE-11). From
    /// [`crate::MIGRATES_FROM`] on.
    Migrate {
        /// Which.
        group: GroupId,
        /// Where to.
        node: NodeName,
        /// For people.
        reason: String,
    },
    /// A group is to run nowhere; it is stopped where it may be active.
    Unassign {
        /// Which.
        group: GroupId,
        /// For people.
        reason: String,
    },
    /// Only the first members of a group should run. The group keeps its node. From [`crate::OVERRIDES_FROM`] on.
    Limit {
        /// The group.
        group: GroupId,
        /// The first member that must not run; `None` removes the limit.
        from: Option<ResourceId>,
        /// Why that member must not run.
        reason: String,
    },
    /// An operator changes the overrides. From [`crate::OVERRIDES_FROM`] on.
    Override {
        /// The number of the request.
        request: RequestId,
        /// The change.
        change: Override,
        /// The operator.
        by: String,
    },
    /// What a node says of one of its resources.
    Report(Report),
    /// How well a node can serve (R-MEM-7, R-MEM-9).
    Standing {
        /// Which.
        node: NodeName,
        /// Addresses that it cannot serve for want of carrier.
        unservable: BTreeSet<ResourceId>,
        /// Ping targets reached, and configured.
        pings: (u16, u16),
    },
    /// What an agent of a node tells everybody, all that the record does not show yet. From [`crate::ATTRIBUTES_FROM`] on.
    Attributes {
        /// Where it was told.
        node: NodeName,
        /// Its run.
        incarnation: Incarnation,
        /// Rises within the run: a newer entry says all that an older one did and that still holds.
        number: u64,
        /// What.
        changes: Vec<crate::AttributeChange>,
    },
    /// Somebody asked that groups run elsewhere (standby, takeover). Holds until it is ended by the loss of the node, a
    /// failed start there, a failback, a clear or [`Entry::EndPlacement`].
    Move {
        /// Its number.
        request: RequestId,
        /// Which.
        groups: Vec<GroupId>,
        /// To this node.
        to: Option<NodeName>,
        /// To any node but this.
        away_from: Option<NodeName>,
        /// Who asked, and how: `standby by root`.
        by: String,
    },
    /// Somebody asked that groups go where they prefer to run; ends their requested placements.
    Failback {
        /// Its number.
        request: RequestId,
        /// Which.
        groups: Vec<GroupId>,
        /// Who asked.
        by: String,
    },
    /// Ends a requested placement, and keeps the group's failures (R-TAKE-15). From [`crate::PLACEMENTS_END_FROM`] on.
    EndPlacement {
        /// The group.
        group: GroupId,
        /// The entry that requested the placement.
        index: Index,
        /// The node and the check that has begun to fail there. `None` if the placement has served its purpose.
        failed_check: Option<(NodeName, String)>,
    },
    /// Forgets failures and requested placements.
    Clear {
        /// Its number.
        request: RequestId,
        /// Of what.
        subject: ClearSubject,
    },
    /// Somebody begins or ends the maintenance of something. From [`crate::MAINTENANCE_FROM`] on.
    Maintain {
        /// Its number.
        request: RequestId,
        /// Of what.
        subject: MaintenanceSubject,
        /// It begins; else it ends.
        begins: bool,
        /// Who says so, and when.
        order: Maintenance,
    },
    /// Somebody changes resources.crm of all nodes (R-JOIN-4). From [`crate::REWRITES_FROM`] on.
    Rewrite {
        /// Its number.
        request: RequestId,
        /// Digest of the text that it began with; refused if another one is in force.
        before: u64,
        /// Digest of the new text.
        digest: u64,
        /// The new text, without fence devices.
        text: String,
        /// Who asked.
        by: String,
    },
    /// Commits a version of the configuration files (R-JOIN-6). From [`crate::VERSIONS_FROM`] on.
    Version {
        /// The number of the request.
        request: RequestId,
        /// The version.
        version: hearth_types::ConfigVersion,
    },
    /// Begins to verify the [`Entry::Version`] or [`Entry::Rewrite`] of the same batch (R-JOIN-7). From [`crate::VERIFIES_FROM`] on.
    Verify {
        /// The configuration that a revert restores.
        fallback: crate::Fallback,
    },
    /// Keeps or reverts a change (R-JOIN-7). From [`crate::VERIFIES_FROM`] on.
    Verified {
        /// The entry that began the verification.
        began: Index,
        /// Why the change is reverted; `None` keeps it.
        harm: Option<String>,
        /// The time for the history, in milliseconds since 1970.
        wall_ms: u64,
    },
    /// A failed start or monitor is too long ago to count (`failure_timeout`). Refused if a newer failure stands
    /// (R-TAKE-8). From [`crate::FORGETS_FROM`] on.
    Aged {
        /// Of what.
        resource: ResourceId,
        /// Where.
        node: NodeName,
        /// What had failed; a stop is never forgotten so.
        action: OpAction,
        /// The entry of the newest failure.
        index: Index,
    },
    /// From here on the next wire version is in use (R-WIRE-6). Names what every node of the record stated, so that
    /// the record itself holds nothing that an older daemon would not keep.
    RaiseWire {
        /// The version; one above that of the record.
        version: u8,
        /// The word of every node.
        stated: Vec<Speaks>,
    },
    /// Begins an epoch.
    Epoch {
        /// Its name; its number is above that of the epoch before.
        name: EpochName,
        /// Its voters.
        voters: Vec<Voter>,
        /// The permit under which it was forced, if it was.
        permit: Option<PermitKind>,
    },
    /// All of these in order, or none.
    Batch(Vec<Entry>),
}

impl Entry {
    /// What it says, one thing after the other.
    pub fn parts(&self) -> &[Entry] {
        match self {
            Entry::Batch(parts) => parts,
            one => core::slice::from_ref(one),
        }
    }
}
