//! The planner: a pure function from the cluster state to a plan with reasons.
//!
//! The [`Plan`] lists the entries that the DC should propose next, and explains the placement of every group. The
//! daemon and `hearth why` use the same function. Its inputs are the cluster state, the nodes that are alive or
//! leaving, the constraints of resources.crm and the effects of failures ([`LiveView`]). It has no clock and runs no
//! operations.
//!
//! The cluster state accepts every planned entry if they are applied in order. The plan is then empty until an input
//! changes, apart from starts that follow a resource that was found running. One fault therefore leads to a bounded
//! number of moves.
//!
//! The placement of resources.crm is stable: planning again in the state that it leads to moves nothing. The DC plans
//! through an [`IncrementalPlanner`], which also keeps that placement while the moves are in progress.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod eligible;
mod explain;
mod foreign_address;
mod incremental;
mod management;
mod obstacle;
mod obstacle_search;
mod provider;
pub mod reason;
pub mod score;
mod steps;
mod targets;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use hearth_cib::{ClusterState, Entry};
use hearth_model::CompiledModel;
use hearth_types::{GroupId, GroupSpec, NodeName, ResourceId};
use serde::{Deserialize, Serialize};

pub use explain::{explain_scores, unit_placements};
pub use foreign_address::ForeignAddress;
pub use incremental::{ComputedPlacement, IncrementalPlanner};
pub use obstacle::{FailureEffect, Obstacle};
pub use obstacle_search::DEFAULT_FAILURE_THRESHOLD;
pub use provider::{ProviderStatus, is_provider_overdue};
pub use steps::destination::{Destination, DestinationBlocker, DestinationSearch, destinations};
pub use steps::roles::retained_promotions;
pub use targets::Demand;
pub use targets::facts::promotion_score;

/// The planner's inputs that are not in the cluster state, such as the nodes that the DC currently sees alive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveView {
    /// The nodes that are sending heartbeats, including the local node. Only the cluster state determines whether they
    /// are members.
    pub alive: BTreeSet<NodeName>,
    /// The nodes that are shutting down. All groups move away from them.
    pub leaving: BTreeSet<NodeName>,
    /// The live nodes that cannot write their state, and can therefore neither begin nor confirm an operation
    /// (R-LEDGER-3).
    pub without_disk: BTreeSet<NodeName>,
    /// The nodes that have recently been lost too often. They get no group that another node can run. Each value is the
    /// reason, phrased to follow the node's name.
    #[serde(rename = "left_out")]
    pub quarantined: BTreeMap<NodeName, String>,
    /// Virtual IPs that something other than Hearth has added on a live node. They are not started on any node.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(rename = "foreign")]
    pub foreign_addresses: BTreeMap<ResourceId, BTreeMap<NodeName, ForeignAddress>>,
    /// Each pair of a group and a node that the group prefers to its owner, if no heartbeats pass on that node's
    /// service interface. A failback to such a node must wait (R-MEM-7).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub blocked_ports: BTreeSet<(GroupId, NodeName)>,
    /// The groups that hold data and are waiting for the node that used it last. They start nowhere else while that node
    /// is a member (R-TAKE-21).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub data_owners: BTreeMap<GroupId, NodeName>,
    /// The nodes that a fence command may still switch off. They keep their groups, but get no others (R-PAIR-9).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub fence_targets: BTreeSet<NodeName>,
    /// The constraints, orders and failure policy in force.
    #[serde(skip)]
    pub model: CompiledModel,
}

impl LiveView {
    /// Returns true if a node is alive and is not shutting down.
    pub fn is_staying(&self, node: &NodeName) -> bool {
        self.alive.contains(node) && !self.leaving.contains(node)
    }
}

/// The kind of event that led to a planned action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// The group was not running anywhere.
    Placed,
    /// The placement was requested, for example by an operator.
    Requested,
    /// The group's preferred node is back, and `auto_failback` is on.
    Failback,
    /// The owner is shutting down.
    Leaving,
    /// A start failed on the owner.
    StartFailed,
    /// A running resource failed too often on the owner.
    MonitorFailed,
    /// The owner cannot serve one of the group's addresses (R-MEM-7).
    Carrier,
    /// The owner reaches fewer ping nodes than another node (R-MEM-9).
    Pings,
    /// The set of group members that the assignment covers must change.
    Member,
    /// The owner has become a witness.
    Witness,
    /// The constraints of resources.crm place the group on another node, or on none.
    Wished,
    /// The owner is in standby.
    Standby,
    /// A node has confirmed that it is clean after a split-brain.
    Confirmed,
}

/// An entry that the DC should propose, with its reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedAction {
    /// The change to the cluster state.
    pub entry: Entry,
    /// The reason as text for operators.
    pub reason: String,
    /// The reason in machine-readable form.
    pub cause: Cause,
}

/// The location of one group after the planned actions have been applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupPlacement {
    /// The id of the group.
    pub group: GroupId,
    /// The assigned node, or `None` if the group has none.
    pub node: Option<NodeName>,
    /// Why the group is on that node, or why it has no node. Conditions that have ended are in the past tense.
    pub reason: String,
    /// All other nodes, best first.
    pub alternatives: Vec<Alternative>,
    /// The condition that the group is waiting for, if an action is due but is not possible now.
    pub blocked: Option<String>,
    /// True if the obstacle that keeps the group from running lasts until a step that its description names.
    pub awaits_operator: bool,
    /// Whether the group should be running.
    pub demand: Demand,
    /// The predecessor that the group is waiting for.
    pub waits_for: Option<GroupId>,
}

/// A node that was not chosen for a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alternative {
    /// The name of the node.
    pub node: NodeName,
    /// Why the node was not chosen, phrased to follow its name.
    pub rejection_reason: String,
    /// True if the node could run the group, and another node is merely better.
    pub could_run: bool,
}

/// The actions to propose, and an explanation of every group's placement.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The actions, which must be applied in this order, either as one batch or one by one.
    pub actions: Vec<PlannedAction>,
    /// The placements of all groups, in file order.
    pub placements: Vec<GroupPlacement>,
}

/// Returns true if the node has no obstacle to running the group.
pub fn can_run_group(state: &ClusterState, view: &LiveView, group: &GroupSpec, node: &NodeName) -> bool {
    obstacle_search::find_obstacle(state, view, group, node).is_none()
}

/// Returns true if a fault or a shutdown keeps a group off a node, as opposed to a placement command or the configuration.
pub fn has_fault(state: &ClusterState, view: &LiveView, group: &GroupSpec, node: &NodeName) -> bool {
    let is_shut_down = || {
        view.leaving.contains(node)
            || state.nodes.get(node).is_some_and(|it| it.member == hearth_cib::MemberState::Left)
    };
    obstacle_search::find_obstacle(state, view, group, node)
        .is_some_and(|obstacle| obstacle.is_fault() || (!obstacle.is_due_to_config() && is_shut_down()))
}

/// Computes the actions and placements for all groups.
pub fn plan(state: &ClusterState, view: &LiveView) -> Plan {
    steps::Planner::new(state, view).run()
}

/// Returns the actions of [`plan`] for these groups, in the order of the model, together with the actions for nodes.
///
/// The plan for a group does not depend on other groups, with two exceptions. Groups that own the same thing depend on
/// each other, and [`ClusterState::groups_affected_since`] returns them together. A group of resources.crm depends on
/// all groups.
pub fn plan_for<'a>(
    state: &ClusterState,
    view: &LiveView,
    groups: impl IntoIterator<Item = &'a GroupId>,
) -> Vec<PlannedAction> {
    steps::Planner::new(state, view).run_for(groups, None)
}
