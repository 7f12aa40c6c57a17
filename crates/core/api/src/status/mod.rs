//! The state of the cluster as one node sees it. `hearth status --json` prints these types unchanged.

mod attribute;
mod counters;
mod group;
mod outage;
mod replication;
mod states;

use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

pub use attribute::*;
pub use counters::*;
pub use group::{GroupHealth, LossView};
pub use outage::*;
pub use replication::{ReplicaView, ReplicationView};
pub use states::{Health, LinkState, NodeState, RunState};

/// All the data that a status command shows. `summary` is the most important field.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Status {
    /// The format's version, currently 1.
    ///
    /// The version increases only when a field changes its meaning.
    pub schema: u32,
    /// The opening text of `hearth status`.
    ///
    /// The text states whether clients are served, what is wrong, what to do, and the last failover.
    pub summary: String,
    /// The health of the cluster.
    pub health: Health,
    /// True if the health is `degraded` only because a group would not fail over by itself, and ha.cf lacks
    /// `unfenced_takeover`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_only_unprotected: bool,
    /// Whether the running groups would survive the loss of a node (R-PAIR-4).
    pub protection: String,
    /// The name of this node.
    pub local: String,
    /// The cluster's name.
    pub cluster: String,
    /// The daemon's version.
    pub version: String,
    /// The daemon's source commit.
    ///
    /// The value is `None` if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// The DC, if one is known.
    pub dc: Option<String>,
    /// True if the cluster state can be changed now.
    pub quorum: bool,
    /// True while a restarted daemon cannot tell whether its groups have been taken over.
    ///
    /// The doubt lasts for at most `initdead`. Meanwhile, `/owner/GROUP` responds with 503.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub may_be_replaced: bool,
    /// The sentence of `summary` about the latest failover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failover: Option<String>,
    /// This node's heartbeat interfaces without a link.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unplugged: Vec<String>,
    /// The current epoch, if any.
    pub epoch: Option<EpochStatus>,
    /// The log index of the last applied change.
    pub applied: u64,
    /// The protocol version in use (R-WIRE-6); `None` before the first epoch.
    #[serde(default)]
    #[serde(rename = "wire")]
    pub protocol_version: Option<u8>,
    /// The time of this status, in milliseconds since 1970.
    pub wall_ms: u64,
    /// The latest change to the cluster state.
    pub last_change: Option<LastChange>,
    /// All nodes in ha.cf order.
    pub nodes: Vec<NodeView>,
    /// All groups in haresources order.
    pub groups: Vec<GroupView>,
    /// The resources of all groups.
    pub resources: Vec<ResourceView>,
    /// The ping nodes and ping groups.
    pub pings: Vec<PingView>,
    /// Failed operations, newest first.
    pub failures: Vec<FailureView>,
    /// Notices for the operator.
    ///
    /// Examples are a detected split, a cloned node, rejected packets and differing files.
    pub notes: Vec<String>,
    /// The node and cluster attributes.
    #[serde(default)]
    pub attributes: Vec<AttributeView>,
    /// The resources whose start is waiting on this node.
    ///
    /// An example is a virtual IP for which another host answers.
    pub waiting: Vec<WaitingAddressView>,
    /// The state of fencing; `None` without fence devices.
    #[serde(default)]
    pub fencing: Option<FencingView>,
    /// The nodes and groups in maintenance.
    #[serde(default)]
    pub maintenance: Vec<MaintenanceView>,
    /// The availability of each group, kept across restarts.
    #[serde(default)]
    #[serde(rename = "served")]
    pub availability: Vec<AvailabilityView>,
    /// The groups that are down because of a fault.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub interrupted_by_fault: Vec<String>,
    /// Totals since the daemon started, without zeros.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub counters: Option<Counters>,
    /// This node's virtual servers.
    ///
    /// The client that shows the status queries the directors to fill this in.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub directors: Vec<crate::BalanceView>,
    /// The replicated resources.
    #[serde(default)]
    pub replication: Vec<ReplicationView>,
    /// Faults and the effects of commands, most important first.
    #[serde(default)]
    pub findings: Vec<crate::FindingView>,
    /// The last ten failovers and moves, newest first.
    #[serde(default)]
    pub moves: Vec<MoveView>,
    /// The latest failover, until the driver has filled in its local time.
    #[serde(skip)]
    pub undated_failover: Option<LatestFailover>,
}

/// A node, a group or the whole cluster in maintenance, which suspends monitors and recovery.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MaintenanceView {
    /// `all`, a node or a group.
    #[serde(rename = "of")]
    pub scope: String,
    /// The operator.
    pub by: String,
    /// The start, in milliseconds since 1970.
    pub since_ms: u64,
}

/// Fence devices, as this node sees them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FencingView {
    /// The devices, in order of use.
    pub devices: Vec<FenceDeviceView>,
    /// Whether this node may fence now (R-PAIR-3).
    pub may_fence: bool,
    /// One sentence for each running fence.
    #[serde(rename = "under_way")]
    pub in_progress: Vec<String>,
    /// Completed attempts, newest first.
    ///
    /// The list begins with the start of the daemon.
    pub history: Vec<FenceAttemptView>,
}

/// One fence device.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FenceDeviceView {
    /// The name of the device.
    ///
    /// The name consists of the device's type and a number.
    pub name: String,
    /// The nodes that the device can fence.
    pub nodes: Vec<String>,
    /// True if this node can use the device.
    pub usable: bool,
    /// True if its latest check passed; `None` before the first.
    pub works: Option<bool>,
    /// The output of that check.
    #[serde(rename = "said")]
    pub last_response: Option<String>,
    /// The age of that check, in milliseconds.
    pub checked_ms: Option<u64>,
    /// The age of the last successful check, in milliseconds.
    pub good_ms: Option<u64>,
}

/// A completed command to a fence device.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FenceAttemptView {
    /// The target node.
    pub node: String,
    /// The name of the device.
    pub device: String,
    /// `off`, `reboot` or `on`.
    #[serde(default)]
    pub task: String,
    /// The devices that must all succeed.
    #[serde(default)]
    pub level: Vec<String>,
    /// True if the node was then known to be off.
    #[serde(default)]
    pub fenced: bool,
    /// True if the device reported success.
    pub done: bool,
    /// The device's output.
    #[serde(rename = "said")]
    pub response: String,
    /// How long ago the command ended, in milliseconds.
    pub ago_ms: u64,
    /// How long the command took, in milliseconds.
    pub took_ms: u64,
}

/// An epoch in the form in which operators see it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EpochStatus {
    /// The epoch's name.
    pub name: String,
    /// The voters of the epoch.
    pub voters: Vec<String>,
    /// The permit under which one node continues alone.
    ///
    /// The value is `None` if the epoch began normally.
    pub permit: Option<String>,
}

/// The latest change to the cluster state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LastChange {
    /// The time, in milliseconds since 1970; 0 if before the daemon's start.
    pub wall_ms: u64,
    /// The text that describes the change.
    pub text: String,
}

/// The status of a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeView {
    /// The node's name.
    pub name: String,
    /// The daemon's state; `one-way` if it does not receive this node's heartbeats.
    pub state: NodeState,
    /// True if the node is a member.
    pub online: bool,
    /// True if a lost node may still run resources.
    ///
    /// The value is also true if the node has reported a recovery that is not confirmed.
    pub unclean: bool,
    /// True if the node is drained.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub standby: bool,
    /// True if the node is quarantined.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub quarantined: bool,
    /// True if the node is a witness.
    ///
    /// A witness only votes, and runs no resources.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub witness: bool,
    /// True if hearthd was shut down cleanly.
    ///
    /// The node is then offline.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub shut_down: bool,
    /// True if its state disk has taken it offline.
    ///
    /// The disk is full, failing or hanging.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub cannot_write: bool,
    /// True if this is the local node.
    pub local: bool,
    /// The age of its last heartbeat, in milliseconds.
    ///
    /// The value is `None` for the reporting node, or if none has arrived.
    pub heard_ms: Option<u64>,
    /// The links to the node.
    ///
    /// For the reporting node, these are its own heartbeat paths.
    pub links: Vec<LinkView>,
    /// The ping nodes, as `[reached, total]`.
    pub pings: Option<(u16, u16)>,
    /// The virtual IPs whose interface has no link.
    pub unservable: Vec<String>,
    /// The missing scripts and units.
    ///
    /// Masked units count as missing. Groups that need them do not run there.
    #[serde(default)]
    #[serde(rename = "lacks")]
    pub missing_agents: Vec<String>,
    /// The driver and timeout of its armed watchdog.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watchdog: Option<String>,
    /// The reason for the node's state.
    pub reason: Option<String>,
}

/// The status of one heartbeat path to a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LinkView {
    /// The name of the path.
    ///
    /// Examples are `eth0 ucast 10.0.0.2` and `ttyS0 serial`.
    pub name: String,
    /// The state of the path.
    pub state: LinkState,
    /// The packets lost of the last thousand.
    pub loss_permille: u32,
    /// The round-trip time in microseconds.
    ///
    /// The value is `None` until it has been measured.
    pub rtt_us: Option<u64>,
    /// Jitter in microseconds.
    pub jitter_us: Option<u64>,
    /// Why the path is dead.
    ///
    /// This includes the reason why it could not be opened.
    #[serde(rename = "trouble")]
    pub error: Option<String>,
}

/// The status of a group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GroupView {
    /// The id of the group.
    pub id: String,
    /// The state of the group.
    pub state: RunState,
    /// The node that owns the group.
    pub node: Option<String>,
    /// The nodes in order of preference.
    pub preferred: Vec<String>,
    /// The resource ids, in start order.
    pub resources: Vec<String>,
    /// The reason for the placement.
    pub reason: String,
    /// The targets of a `hearth move` that still applies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "asked")]
    pub requested_nodes: Vec<String>,
    /// The health of the group.
    ///
    /// The health compares the state with the intended one, and is `None` only while the status is being built.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<GroupHealth>,
    /// The `name::` in haresources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Up to three backup nodes that could take over now.
    ///
    /// The value is `None` for a clone instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standbys: Option<Vec<String>>,
    /// The forecast for up to eight node losses, its own node first.
    ///
    /// Only losses that would move or stop the group are listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<LossView>,
}

/// The status of a resource.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ResourceView {
    /// The id of the resource.
    pub id: String,
    /// The class and name, such as `lsb:apache2`.
    pub agent: String,
    /// The state of the resource.
    pub state: RunState,
    /// The resource's node.
    ///
    /// The resource is running or may be active there.
    pub node: Option<String>,
    /// The nodes where it may be active.
    ///
    /// This is taken from the cluster state.
    pub may_be_active: Vec<String>,
    /// The id of the resource's group.
    pub group: String,
    /// This node's address gate: `open`, `shut` or `off`.
    ///
    /// The value is `None` unless the resource is a virtual IP.
    pub gate: Option<String>,
    /// The address of a virtual IP.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<core::net::IpAddr>,
    /// True if it is disabled or a surplus clone instance.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub disabled: bool,
}

/// The status of a ping node or ping group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PingView {
    /// The name of the ping target.
    pub name: String,
    /// True if this node has reached it.
    pub reached: bool,
    /// The age of its last reply, in milliseconds.
    pub heard_ms: Option<u64>,
}

/// A failed resource operation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FailureView {
    /// The id of the resource.
    pub resource: String,
    /// The node on which the operation failed.
    pub node: String,
    /// The action that failed.
    pub action: String,
    /// The exit code.
    pub code: Option<i32>,
    /// The last lines of output.
    pub message: String,
    /// The count of failures.
    pub count: u32,
    /// The wall time of the latest failure, in milliseconds since 1970.
    pub wall_ms: u64,
    /// The wall time of the failure according to the cluster state. The runtime copies it into `wall_ms` before it
    /// sends the status.
    #[serde(skip)]
    pub reported_ms: Option<u64>,
    /// The time until `failure_timeout`, in milliseconds.
    ///
    /// The value is `None` if the failure counts until it is cleared. A new failure restarts the timeout.
    #[serde(default)]
    #[serde(rename = "forgotten_in_ms")]
    pub expires_in_ms: Option<u64>,
}

/// A virtual IP that cannot be added yet.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WaitingAddressView {
    /// The id of the resource.
    pub resource: String,
    /// The reason for waiting.
    pub reason: String,
}

impl Status {
    /// Returns true if the group, its node or the whole cluster is in maintenance.
    pub fn is_in_maintenance(&self, group: &GroupView) -> bool {
        let covers = |scope: &String| *scope == "all" || *scope == group.id || group.node.as_ref() == Some(scope);
        self.maintenance.iter().any(|maintenance| covers(&maintenance.scope))
    }

    /// Returns true if nothing is wrong at the moment, even if the configuration leaves a group without automatic failover.
    pub fn is_free_of_faults(&self) -> bool {
        self.health == Health::Ok || self.is_only_unprotected
    }

    /// Returns the resources of a group in start order.
    pub fn group_members<'a>(&'a self, group: &'a GroupView) -> impl Iterator<Item = &'a ResourceView> {
        self.resources.iter().filter(|resource| resource.group == group.id)
    }

    /// Returns the first virtual IP of a group. If a script manages it, only the resource id shows the address, as in
    /// `IPaddr::10.0.0.50/24/eth0`.
    pub fn virtual_ip_of(&self, group: &GroupView) -> Option<core::net::IpAddr> {
        let from_id = |id: &String| id.split_once("::").map_or(&**id, |(_, rest)| rest).split('/').next()?.parse().ok();
        self.group_members(group).find_map(|member| member.address).or_else(|| group.resources.iter().find_map(from_id))
    }
}
