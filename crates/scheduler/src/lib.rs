//! The planner: a pure function from the cluster state to a plan with reasons.
//!
//! The [`Plan`] lists the entries that the DC should propose next, and explains the placement of every group. The
//! daemon and `hearth why` use the same function. Its inputs are the cluster state, the nodes that are alive or
//! leaving, the constraints of resources.crm and the effects of failures ([`Alive`]). It has no clock and runs no
//! operations.
//!
//! The cluster state accepts every planned entry if they are applied in order. The plan is then empty until an input
//! changes, apart from starts that follow a resource that was found running. One fault therefore leads to a bounded
//! number of moves.
//!
//! The placement of resources.crm is one at which the cluster rests: planning again in the state that it leads to moves nothing.
//! The DC plans through a [`Course`], which also keeps that placement while the moves are in progress.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod course;
mod eligible;
mod explain;
mod foreign;
mod management;
mod provider;
pub mod reason;
pub mod score;
mod steps;
mod targets;
mod verdict;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use hearth_cib::{Entry, Record};
use hearth_model::CompiledModel;
use hearth_types::{GroupId, GroupSpec, NodeName, ResourceId};
use serde::{Deserialize, Serialize};

pub use course::{Course, Wished};
pub use explain::{places, scores};
pub use foreign::ForeignAddress;
pub use provider::{is_overdue, provider_attribute};
pub use steps::destination::{Blocker, Destination, destinations};
pub use targets::Demand;
pub use targets::confined::confined_groups;
pub use verdict::MONITOR_FAILURES;

/// What the record does not hold: who is there at this moment, as the DC sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alive {
    /// Nodes that are heard, this one included. Whether they take part is the record's matter.
    pub alive: BTreeSet<NodeName>,
    /// Nodes that want to stop: everything moves away from them.
    pub leaving: BTreeSet<NodeName>,
    /// Nodes that are there and cannot write their state: they can begin nothing, and confirm nothing (R-LEDGER-3).
    pub without_disk: BTreeSet<NodeName>,
    /// Nodes that were lost too often of late: they get nothing that another one can run. In words that continue the name.
    #[serde(rename = "left_out")]
    pub quarantined: BTreeMap<NodeName, String>,
    /// Virtual IPs that something other than Hearth has added on a live node. They are not started on any node.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub foreign: BTreeMap<ResourceId, BTreeMap<NodeName, ForeignAddress>>,
    /// Groups, each with a node that it prefers to its owner but whose service interface passes no heartbeats (R-MEM-7).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub blocked_ports: BTreeSet<(GroupId, NodeName)>,
    /// The constraints, orders and failure policy in force.
    #[serde(skip)]
    pub model: CompiledModel,
}

/// Which kind of fact led to an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// It ran nowhere.
    Placed,
    /// Somebody asked for it.
    Requested,
    /// Its preferred node is back and `auto_failback` is on.
    Failback,
    /// Its node stops.
    Leaving,
    /// A start failed there.
    StartFailed,
    /// It failed there too often while it ran.
    MonitorFailed,
    /// Its node cannot serve one of its addresses (R-MEM-7).
    Carrier,
    /// Its node reaches fewer ping targets than another (R-MEM-9).
    Pings,
    /// A member is to be started that this assignment does not cover yet.
    Member,
    /// Its node has become a witness.
    Witness,
    /// By resources.crm it should be elsewhere, or nowhere.
    Wished,
    /// Its node is in standby.
    Standby,
    /// A healed split is cleaned up.
    Confirmed,
}

/// One entry to propose.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Planned {
    /// The entry.
    pub entry: Entry,
    /// Why, for people.
    pub reason: String,
    /// Why, for programs.
    pub cause: Cause,
}

/// Where one group is, or will be when the actions are applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// Which.
    pub group: GroupId,
    /// Where; none: nowhere.
    pub node: Option<NodeName>,
    /// Why there, or why nowhere. What led there and is over is told in the past tense.
    pub reason: String,
    /// Every other node, best first.
    pub alternatives: Vec<Alternative>,
    /// What it waits for, if something that should happen cannot happen now.
    pub blocked: Option<String>,
    /// Whether that, or why it is nowhere, says what somebody can do about it.
    pub says_way_out: bool,
    /// Whether it should be running.
    pub demand: Demand,
    /// The predecessor that it is waiting for.
    pub waits_for: Option<GroupId>,
}

/// A node that does not have a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alternative {
    /// Which.
    pub node: NodeName,
    /// What speaks against it, in words that continue its name.
    pub against: String,
    /// Whether it could run the group: then only another one is better.
    pub could_run: bool,
}

/// What is to be done, and why everything is where it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// To be applied in this order; as one batch or one by one.
    pub actions: Vec<Planned>,
    /// All groups in file order.
    pub placements: Vec<Placement>,
}

/// Whether nothing speaks against a group on that node.
pub fn can_run(record: &Record, view: &Alive, group: &GroupSpec, node: &NodeName) -> bool {
    verdict::obstacle(record, view, group, node).is_none()
}

/// The plan for this record and these nodes.
pub fn plan(record: &Record, view: &Alive) -> Plan {
    steps::Planner::new(record, view).run()
}

/// The actions of [`plan`] that concern these groups, in the order of the model, and those that concern machines. What is
/// planned for a group depends on no other one, unless both own the same ([`Record::concerned_since`] names those with it) or
/// resources.crm names it: then on all.
pub fn plan_for<'a>(record: &Record, view: &Alive, groups: impl IntoIterator<Item = &'a GroupId>) -> Vec<Planned> {
    steps::Planner::new(record, view).run_for(groups, None)
}
