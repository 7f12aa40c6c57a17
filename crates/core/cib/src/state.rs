//! The data of the cluster state, and queries on it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use hearth_types::{
    AssignmentId, EpochName, GroupId, Incarnation, Index, MembershipGeneration, NodeIdentity, NodeName,
    OLDEST_WIRE_VERSION, OpAction, PermitKind, ResourceId, ResourceSpec, Table, TableSet,
};
use serde::{Deserialize, Serialize};

use crate::{IndexedModel, LastChange, MaintenanceState, RequestId, list};

/// The number of voters from which majority leases apply (protocol section 3).
pub const MIN_VOTERS_FOR_LEASES: usize = 3;

/// The number of ancestors that are kept for an epoch, which is also the number that a heartbeat carries.
pub const MAX_ANCESTORS: usize = 8;

/// A node that votes in an epoch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Voter {
    /// The name of the node.
    pub name: NodeName,
    /// The node's persistent identity.
    pub identity: NodeIdentity,
}

/// The membership of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberState {
    /// The node is listed in ha.cf, but has never been a member.
    #[default]
    #[serde(rename = "out")]
    NeverJoined,
    /// The node is a member.
    Admitted,
    /// The node was declared lost. Resources that are flagged as possibly active there may still be running.
    Lost,
    /// The node has shut down cleanly, so no resource may be active there.
    Left,
}

/// The reason why a node is unclean.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UncleanMark {
    /// The reason, for display.
    pub reason: String,
    /// The index of the entry that marked the node as unclean.
    pub index: Index,
}

/// The data that the cluster state holds about one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeState {
    /// The identity that was bound to the name when the node first joined (R-JOIN-5).
    pub identity: Option<NodeIdentity>,
    /// The membership generation, which increases each time the node joins. It is zero before the first time.
    #[serde(rename = "admission")]
    pub generation: MembershipGeneration,
    /// The membership of the node.
    pub member: MemberState,
    /// The incarnation that was admitted most recently.
    pub incarnation: Incarnation,
    /// True if the node has reported a probe of every resource since it joined.
    #[serde(rename = "probed")]
    pub has_probed: bool,
    /// The number of the newest report that has been applied from the node's current incarnation.
    #[serde(rename = "reported")]
    pub last_report_number: u64,
    /// The resources that the node cannot run: virtual IPs whose interface has no carrier, and resources whose script
    /// is not installed.
    #[serde(rename = "unservable")]
    pub unservable_resources: BTreeSet<ResourceId>,
    /// The number of ping nodes that the node reaches, and the number that are configured.
    #[serde(rename = "pings")]
    pub ping_counts: (u16, u16),
    /// Set from the end of a split until the node has confirmed that its resources have stopped.
    pub unclean: Option<UncleanMark>,
    /// True if the node has reported that it keeps its resources only while it has a lease (R-LEASE-4). This has no
    /// effect in an epoch of fewer than three voters.
    #[serde(rename = "leased")]
    pub uses_lease: bool,
    /// The time within which the node's armed hardware watchdog resets it, in encoded milliseconds. `None` if the node
    /// has not reported a watchdog since it joined.
    ///
    /// When its lease ends, the node stops pinging the watchdog until all resources that need the lease have stopped
    /// (R-LEASE-6, R-TAKE-2).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watchdog_ms: Option<u32>,
    /// The index of the entry that last declared the node lost, or zero if there is none.
    #[serde(rename = "lost")]
    pub lost_at_index: Index,
}

/// The assignment of a group to a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The node that should run the group.
    pub node: NodeName,
    /// The index of the entry that made the assignment.
    pub id: AssignmentId,
    /// The reason, for display.
    pub reason: String,
}

/// The state of a resource, as its node last reported it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ResourceState {
    /// The resource is running.
    Started,
    /// The resource is not running.
    Stopped,
    /// The resource has stopped unexpectedly or is unhealthy, and is being restarted or moved.
    Failed,
    /// A stop has failed, so the resource may still be active and cannot move (R-TAKE-8).
    Blocked,
    /// A probe has failed to determine the state.
    Unknown,
    /// The resource is stopping or being restarted in place, so its dependents on other nodes must stop.
    Stale,
}

/// The failures of one action of one resource on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The number of failures since they were last cleared.
    pub count: u32,
    /// The exit code of the newest failure, if a process was involved.
    pub code: Option<i32>,
    /// The agent's message, truncated to 512 bytes.
    pub message: String,
    /// The index of the entry that recorded the newest failure.
    pub index: Index,
    /// The [`crate::Report::wall_ms`] of the newest failure, or `None` if its report has no time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wall_ms: Option<u64>,
}

/// A request to run a group on a given node, or away from one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestedPlacement {
    /// The destination node, if one was given.
    pub to: Option<NodeName>,
    /// The node to avoid, if one was given.
    pub away_from: Option<NodeName>,
    /// The command and its user.
    pub by: String,
    /// The id of the request.
    pub request: RequestId,
    /// The index of the entry that requested the placement.
    pub index: Index,
}

impl NodeState {
    /// Returns true if the node has reported running resources but has never been a member. It may have died since.
    pub fn is_unclean_before_joining(&self) -> bool {
        self.member == MemberState::NeverJoined && self.unclean.is_some()
    }

    /// Returns true if `resource` is a virtual IP for which the node has no link.
    pub fn lacks_link(&self, resource: &ResourceSpec) -> bool {
        resource.address().is_some() && self.unservable_resources.contains(&resource.id)
    }

    /// Returns true if both states are equal except for the number of applied reports.
    pub fn eq_ignoring_reports(&self, other: &NodeState) -> bool {
        // The pattern is exhaustive, so a new field must be compared or explicitly ignored here.
        let NodeState {
            identity,
            generation,
            member,
            incarnation,
            has_probed,
            last_report_number: _,
            unservable_resources,
            ping_counts,
            unclean,
            uses_lease,
            watchdog_ms,
            lost_at_index,
        } = self;

        (identity, generation, member, incarnation, has_probed)
            == (&other.identity, &other.generation, &other.member, &other.incarnation, &other.has_probed)
            && (unservable_resources, ping_counts, unclean, uses_lease)
                == (&other.unservable_resources, &other.ping_counts, &other.unclean, &other.uses_lease)
            && (watchdog_ms, lost_at_index) == (&other.watchdog_ms, &other.lost_at_index)
    }
}

impl RequestedPlacement {
    /// Returns true if running the group on `node` satisfies the request.
    pub fn allows_node(&self, node: &NodeName) -> bool {
        match &self.to {
            Some(to) => to == node,
            None => self.away_from.as_ref() != Some(node),
        }
    }
}

/// The state on which the cluster agrees. Every node computes it identically from the same entries (R-LEDGER-1).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterState {
    /// The current epoch.
    pub epoch: EpochName,
    /// Up to [`MAX_ANCESTORS`] ancestors of the epoch, newest first.
    #[serde(rename = "lineage")]
    pub ancestors: Vec<EpochName>,
    /// The permit, if the epoch was forced.
    pub permit: Option<PermitKind>,
    /// The voters of the epoch.
    pub voters: Vec<Voter>,
    /// The index of the last applied entry, counted across all epochs.
    pub applied: Index,
    /// The state of every configured node.
    pub nodes: BTreeMap<NodeName, NodeState>,
    /// The node names, in the order of ha.cf.
    pub node_order: Vec<NodeName>,
    /// The configured groups and resources.
    pub model: IndexedModel,
    /// The digest of the resource configuration from which `model` was read.
    pub digest: u64,
    /// The old definitions of resources that were removed from the model while they may be active (R-TAKE-9).
    #[serde(rename = "orphans")]
    pub orphaned_resources: Table<ResourceId, ResourceSpec>,
    /// The node on which each assigned group should run.
    pub assignments: Table<GroupId, Assignment>,
    /// The may-be-active flags. Each marks that a resource may be active on a node, and holds the id of the assignment
    /// that set it (R-TAKE-1).
    #[serde(with = "list")]
    pub may_be_active: Table<(ResourceId, NodeName), AssignmentId>,
    /// The live migrations that are in progress, or have failed and are not cleaned up yet (R-TAKE-11).
    #[serde(default, skip_serializing_if = "Table::is_empty")]
    pub migrations: Table<ResourceId, crate::Migration>,
    /// The last reported state of each resource on each node.
    #[serde(with = "list")]
    pub states: Table<(ResourceId, NodeName), ResourceState>,
    /// The failures, by resource, node and action.
    #[serde(with = "list")]
    pub failures: Table<(ResourceId, NodeName, OpAction), Failure>,
    /// The requested placements, by group.
    pub placements: Table<GroupId, RequestedPlacement>,
    /// The virtual IPs that must be probed on the network before they are started, because their old owner never
    /// confirmed the stop (R-TAKE-6). An address is removed when a node reports that it has started the address.
    #[serde(rename = "check_wire")]
    pub needs_address_probe: TableSet<ResourceId>,
    /// The node and cluster attributes that agents have set.
    #[serde(default, skip_serializing_if = "crate::Attributes::is_empty")]
    pub attributes: crate::Attributes,
    /// The highest applied request number of each node, with the incarnation that it belongs to (R-LEDGER-9).
    pub requests: BTreeMap<NodeName, (Incarnation, u64)>,
    /// The latest change, for display.
    pub last_change: Option<LastChange>,
    /// The wire version in use (R-WIRE-6). A stored state without this field has the oldest version.
    #[serde(default = "oldest_wire_version")]
    pub wire_version: u8,
    /// The maintenance mode of the cluster, its nodes and its groups (R-TAKE-10).
    #[serde(default, skip_serializing_if = "MaintenanceState::is_empty")]
    pub maintenance: MaintenanceState,
    /// The text of the last [`crate::Entry::Rewrite`] in a stored log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "written")]
    pub crm_file: Option<crate::CrmFile>,
    /// The first resource that must not run, for each group of which only the leading resources should run.
    #[serde(default, skip_serializing_if = "Table::is_empty")]
    #[serde(rename = "limits")]
    pub group_limits: Table<GroupId, ResourceId>,
    /// The overrides that operators have set.
    #[serde(default, skip_serializing_if = "crate::Overrides::is_empty")]
    pub overrides: crate::Overrides,
    /// The constraints, orders and operations that belong to `model`. It is `None` if only haresources is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub graph: Option<hearth_crm::AgreedGraph>,
    /// Each node's forecast for those of its instances that are ordered with instances on other nodes.
    #[serde(default, skip_serializing_if = "Table::is_empty", with = "list")]
    #[serde(rename = "outlooks")]
    pub action_forecasts: Table<(ResourceId, NodeName), crate::ActionForecast>,
    /// The history of the configuration.
    #[serde(default, skip_serializing_if = "crate::Versions::is_empty")]
    pub versions: crate::Versions,
    /// The nodes that have every acknowledged write, for each replicated resource (R-SYNC-1).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub in_sync: BTreeMap<ResourceId, crate::InSyncSet>,
}

impl ClusterState {
    /// Creates the state of a first epoch, which has no nodes or resources until entries are applied.
    pub fn new(epoch: EpochName, voters: Vec<Voter>) -> ClusterState {
        ClusterState {
            epoch,
            ancestors: Vec::new(),
            permit: None,
            voters,
            applied: Index(0),
            nodes: BTreeMap::new(),
            node_order: Vec::new(),
            model: IndexedModel::default(),
            digest: 0,
            orphaned_resources: Table::new(),
            assignments: Table::new(),
            may_be_active: Table::new(),
            migrations: Table::new(),
            states: Table::new(),
            failures: Table::new(),
            placements: Table::new(),
            needs_address_probe: TableSet::new(),
            attributes: crate::Attributes::default(),
            requests: BTreeMap::new(),
            last_change: None,
            wire_version: hearth_types::BASELINE_WIRE_VERSION,
            maintenance: MaintenanceState::default(),
            crm_file: None,
            group_limits: Table::new(),
            overrides: crate::Overrides::default(),
            graph: None,
            action_forecasts: Table::new(),
            versions: crate::Versions::default(),
            in_sync: BTreeMap::new(),
        }
    }

    /// Returns the assignment under which `node` should run a resource.
    ///
    /// Returns `None` unless the group is assigned to that node, the resource is flagged as possibly active there, and
    /// the group's limit does not exclude it.
    pub fn assignment_for(&self, resource: &ResourceId, node: &NodeName) -> Option<AssignmentId> {
        let (group, _) = self.model.resource(resource)?;
        self.assignments.get(&group.id).filter(|assignment| &assignment.node == node)?;
        self.active_flag(resource, node).filter(|_| !self.is_excluded_by_limit(resource))
    }

    /// Returns the may-be-active flag of a resource on a node, as the id of the assignment that set it (R-TAKE-1).
    /// `None` means that the resource is not active there.
    pub fn active_flag(&self, resource: &ResourceId, node: &NodeName) -> Option<AssignmentId> {
        self.may_be_active.get(&(resource.clone(), node.clone())).copied()
    }

    /// Returns true if a node has reported that a resource is running there.
    pub fn is_started(&self, resource: &ResourceId, node: &NodeName) -> bool {
        self.states.get(&(resource.clone(), node.clone())) == Some(&ResourceState::Started)
    }

    /// Returns true if a node has reported that it cannot stop a resource.
    pub fn is_blocked(&self, resource: &ResourceId, node: &NodeName) -> bool {
        self.states.get(&(resource.clone(), node.clone())) == Some(&ResourceState::Blocked)
    }

    /// Returns the nodes on which a resource may be active.
    pub fn active_nodes<'a>(&'a self, resource: &'a ResourceId) -> impl Iterator<Item = &'a NodeName> {
        self.may_be_active.range(|(id, _)| id.cmp(resource)).map(|((_, node), _)| node)
    }

    /// Returns the resources that may be active on a node.
    pub fn resources_active_on<'a>(&'a self, node: &'a NodeName) -> impl Iterator<Item = &'a ResourceId> {
        self.may_be_active.keys().filter(move |(_, holder)| holder == node).map(|(id, _)| id)
    }

    /// Returns a lost node that blocks the start of a resource: the resource may be active there, and no timeout will
    /// prove otherwise (R-TAKE-2).
    ///
    /// With three or more voters, an expired lease releases only virtual IPs, and only if the node had reported that it
    /// uses a lease. In a pair, a file system is blocked until the addresses of its old node stop answering.
    pub fn blocking_lost_node<'a>(&'a self, resource: &'a ResourceSpec) -> Option<&'a NodeName> {
        let clears_by_expiry =
            |node: &NodeState| resource.address().is_some() && (node.uses_lease || !self.has_leases());
        let is_blocking =
            |node: &NodeState| node.member == MemberState::Lost && !clears_by_expiry(node) && !resource.is_stateless();
        self.active_nodes(&resource.id).find(|node| self.nodes.get(*node).is_some_and(is_blocking))
    }

    /// Returns true if a node is marked as unclean, and every known resource in `running` is already flagged as
    /// possibly active there.
    pub fn is_unclean_with(&self, node: &NodeName, running: &[ResourceId]) -> bool {
        let is_recorded = |id: &ResourceId| self.spec(id).is_none() || self.active_flag(id, node).is_some();
        self.nodes.get(node).is_some_and(|state| state.unclean.is_some()) && running.iter().all(is_recorded)
    }

    /// Returns the definition of a resource. For a removed resource that may still be active, this is its old
    /// definition.
    pub fn spec(&self, resource: &ResourceId) -> Option<&ResourceSpec> {
        self.model.resource(resource).map(|(_, spec)| spec).or_else(|| self.orphaned_resources.get(resource))
    }

    /// Returns the number of failures of an action on a node since they were last cleared.
    pub fn failure_count(&self, resource: &ResourceId, node: &NodeName, action: OpAction) -> u32 {
        self.failures.get(&(resource.clone(), node.clone(), action)).map_or(0, |failure| failure.count)
    }

    /// Returns true if the node is a member.
    pub fn is_admitted(&self, node: &NodeName) -> bool {
        self.nodes.get(node).is_some_and(|node| node.member == MemberState::Admitted)
    }

    /// Returns true if majority leases apply in this epoch (protocol section 3).
    pub fn has_leases(&self) -> bool {
        self.voters.len() >= MIN_VOTERS_FOR_LEASES
    }

    /// Returns the number of voters that form a majority.
    pub fn majority_size(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// Returns true if the epoch is `ancestor` or descends from it. Only the stored ancestors are considered.
    pub fn descends_from(&self, ancestor: &EpochName) -> bool {
        &self.epoch == ancestor || self.ancestors.contains(ancestor)
    }
}

/// Returns the wire version of a stored state that names none.
fn oldest_wire_version() -> u8 {
    OLDEST_WIRE_VERSION
}
