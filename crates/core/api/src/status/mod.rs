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
    /// The version of this format, which increases only when a field changes its meaning.
    pub schema: u32,
    /// The opening of `hearth status`: whether clients are served, what is wrong, what to do, and the last failover.
    pub summary: String,
    /// The health of the cluster.
    pub health: Health,
    /// True if the health is `degraded` only because a group would wait for an operator after a node failure, and ha.cf does
    /// not set `unfenced_takeover`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_only_unprotected: bool,
    /// Whether the groups would survive the loss of a node, and the remaining risk (R-PAIR-4).
    pub protection: String,
    /// The name of the reporting node.
    pub local: String,
    /// The name of the cluster.
    pub cluster: String,
    /// The version of the reporting daemon.
    pub version: String,
    /// The commit that the daemon was built from; `None` if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// The DC, if one is known.
    pub dc: Option<String>,
    /// True if the cluster state can be changed now.
    pub quorum: bool,
    /// True if the daemon has just restarted, and cannot tell yet whether another node has taken over its groups.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub may_be_replaced: bool,
    /// The last sentence of `summary`, if that reports the latest failover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failover: Option<String>,
    /// The interfaces of this node's heartbeat paths that have no link.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unplugged: Vec<String>,
    /// The current epoch and its origin.
    pub epoch: Option<EpochStatus>,
    /// The log index of the last entry that was applied to the cluster state.
    pub applied: u64,
    /// The protocol version in use (R-WIRE-6); `None` before the first epoch.
    #[serde(default)]
    #[serde(rename = "wire")]
    pub protocol_version: Option<u8>,
    /// The wall time of this status, in milliseconds since 1970.
    pub wall_ms: u64,
    /// The time, cause and author of the latest change to the cluster state.
    pub last_change: Option<LastChange>,
    /// All nodes in ha.cf order.
    pub nodes: Vec<NodeView>,
    /// All groups in haresources order.
    pub groups: Vec<GroupView>,
    /// The resources of all groups, as a flat list.
    pub resources: Vec<ResourceView>,
    /// The status of each ping node and ping group.
    pub pings: Vec<PingView>,
    /// Failed operations, newest first.
    pub failures: Vec<FailureView>,
    /// Notices for the operator, such as a detected split, a cloned node, rejected packets or differing files.
    pub notes: Vec<String>,
    /// The node and cluster attributes that agents have set.
    #[serde(default)]
    pub attributes: Vec<AttributeView>,
    /// The virtual IPs that cannot be added yet because another host answers for them.
    pub waiting: Vec<WaitingAddressView>,
    /// The fence devices and their history; `None` if no device is configured.
    #[serde(default)]
    pub fencing: Option<FencingView>,
    /// The nodes and groups that are in maintenance.
    #[serde(default)]
    pub maintenance: Vec<MaintenanceView>,
    /// The availability of each group, as this node observed it.
    #[serde(default)]
    #[serde(rename = "served")]
    pub availability: Vec<AvailabilityView>,
    /// The ids of the groups that are down because of a fault.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub interrupted_by_fault: Vec<String>,
    /// Totals since the daemon started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub counters: Option<Counters>,
    /// The virtual servers that the reporting node owns. The client that shows the status queries the directors to fill
    /// this in.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub directors: Vec<crate::BalanceView>,
    /// The replicated resources.
    #[serde(default)]
    pub replication: Vec<ReplicationView>,
    /// The faults, and the states that commands have caused, in the order of their importance.
    #[serde(default)]
    pub findings: Vec<crate::FindingView>,
    /// The latest failovers and moves, newest first.
    #[serde(default)]
    pub moves: Vec<MoveView>,
    /// The latest failover, until the driver has filled in its local time.
    #[serde(skip)]
    pub undated_failover: Option<LatestFailover>,
}

/// A node, a group or the whole cluster in maintenance, which suspends monitors and recovery.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MaintenanceView {
    /// `all`, or the name of a node or group.
    #[serde(rename = "of")]
    pub scope: String,
    /// The operator who began the maintenance.
    pub by: String,
    /// The start of the maintenance, in milliseconds since 1970.
    pub since_ms: u64,
}

/// Fence devices, as this node sees them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FencingView {
    /// All devices in the order in which they are tried.
    pub devices: Vec<FenceDeviceView>,
    /// Whether this node may fence now (R-PAIR-3).
    pub may_fence: bool,
    /// One sentence for each node that is being fenced.
    #[serde(rename = "under_way")]
    pub in_progress: Vec<String>,
    /// The completed fence attempts of this incarnation of the daemon, newest first.
    pub history: Vec<FenceAttemptView>,
}

/// One fence device.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FenceDeviceView {
    /// The device type, with a number.
    pub name: String,
    /// The nodes that the device can fence.
    pub nodes: Vec<String>,
    /// True if this node can use the device.
    pub usable: bool,
    /// True if the latest check of the device passed; `None` if it has not been checked yet.
    pub works: Option<bool>,
    /// The device's response to the latest check.
    #[serde(rename = "said")]
    pub last_response: Option<String>,
    /// The time since the latest check, in milliseconds.
    pub checked_ms: Option<u64>,
    /// The time since the latest successful check, in milliseconds.
    pub good_ms: Option<u64>,
}

/// A completed command to a fence device.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FenceAttemptView {
    /// The target node.
    pub node: String,
    /// The name of the device.
    pub device: String,
    /// The action that the device was given: `off`, `reboot` or `on`.
    #[serde(default)]
    pub task: String,
    /// All devices of the fencing level, including this one. All of them must succeed to fence the node.
    #[serde(default)]
    pub level: Vec<String>,
    /// True if this command completed the fencing, so that the node was known to be off.
    #[serde(default)]
    pub fenced: bool,
    /// True if the device reported success.
    pub done: bool,
    /// The device's response.
    #[serde(rename = "said")]
    pub response: String,
    /// The time since the command ended, in milliseconds.
    pub ago_ms: u64,
    /// The duration of the command, in milliseconds.
    pub took_ms: u64,
}

/// An epoch in the form in which operators see it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EpochStatus {
    /// The epoch's name.
    pub name: String,
    /// The voters of the epoch.
    pub voters: Vec<String>,
    /// The permit with which a node of a pair began this epoch without its peer; `None` if the epoch began normally.
    pub permit: Option<String>,
}

/// The latest change to the cluster state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LastChange {
    /// Wall time, milliseconds since 1970.
    pub wall_ms: u64,
    /// A description of the change.
    pub text: String,
}

/// The status of a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeView {
    /// The node's name.
    pub name: String,
    /// The state of the node's daemon, as the reporting node sees it.
    pub state: NodeState,
    /// True if the node is a member.
    pub online: bool,
    /// True if the node's resources may still be active, or if the node has reported a recovery that is not confirmed.
    pub unclean: bool,
    /// True if an operator has put the node into standby.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub standby: bool,
    /// True if the node is in quarantine.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub quarantined: bool,
    /// True if the node only votes and runs no resources.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub witness: bool,
    /// True if the node is offline because hearthd was stopped cleanly.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub shut_down: bool,
    /// True if the node is offline because its state disk is full, failing or hanging.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub cannot_write: bool,
    /// True if this is the reporting node.
    pub local: bool,
    /// The time since the node's last heartbeat, in milliseconds; `None` for the reporting node, or if none has
    /// arrived.
    pub heard_ms: Option<u64>,
    /// The links to the node. For the reporting node, these are its own heartbeat paths.
    pub links: Vec<LinkView>,
    /// The number of ping targets that the node reaches, and their total number.
    pub pings: Option<(u16, u16)>,
    /// The virtual IPs that the node cannot serve because their interface has no carrier.
    pub unservable: Vec<String>,
    /// The scripts and agents that are missing on the node. Groups that need them do not run there.
    #[serde(default)]
    #[serde(rename = "lacks")]
    pub missing_agents: Vec<String>,
    /// The driver and timeout of the watchdog that the node has armed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watchdog: Option<String>,
    /// The reason for the node's state.
    pub reason: Option<String>,
}

/// The status of one heartbeat path to a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LinkView {
    /// The name of the path, such as `eth0 ucast 10.0.0.2` or `ttyS0 serial`.
    pub name: String,
    /// Whether the heartbeat path is working.
    pub state: LinkState,
    /// The packet loss over the last thousand packets, in thousandths.
    pub loss_permille: u32,
    /// The round-trip time in microseconds; `None` until it has been measured.
    pub rtt_us: Option<u64>,
    /// Jitter in microseconds.
    pub jitter_us: Option<u64>,
    /// The reason why the link is dead or could not be opened.
    #[serde(rename = "trouble")]
    pub error: Option<String>,
}

/// The status of a group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GroupView {
    /// The id of the group.
    pub id: String,
    /// Whether the group is started, stopped or in transition.
    pub state: RunState,
    /// The node that owns the group.
    pub node: Option<String>,
    /// Nodes in order of preference.
    pub preferred: Vec<String>,
    /// Member ids in start order.
    pub resources: Vec<String>,
    /// The reason why the group is on that node, or on none.
    pub reason: String,
    /// The nodes that an operator has requested with `hearth move`, for as long as the request applies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "asked")]
    pub requested_nodes: Vec<String>,
    /// The group's state compared with its intended state; `None` only while the status is being built.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<GroupHealth>,
    /// The alias that `name::` gives the group in haresources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Up to three nodes that could take the group over now; `None` for a clone instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standbys: Option<Vec<String>>,
    /// The forecast for each node whose loss would move or stop the group, its own node first. At most eight are listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<LossView>,
}

/// The status of a resource.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ResourceView {
    /// The id of the resource.
    pub id: String,
    /// The agent, such as `native:IPaddr`, `heartbeat:MailTo` or `lsb:apache2`.
    pub agent: String,
    /// Whether the resource is started, stopped or in transition.
    pub state: RunState,
    /// The node on which the resource is running or may be active.
    pub node: Option<String>,
    /// All nodes on which the resource may be active according to the cluster state.
    pub may_be_active: Vec<String>,
    /// The id of the resource's group.
    pub group: String,
    /// For a virtual IP, whether this node's address gate lets it answer.
    pub gate: Option<String>,
    /// The address of a virtual IP.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<core::net::IpAddr>,
    /// True if the resource should be stopped, on purpose or because its clone does not need it.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub disabled: bool,
}

/// The status of a ping node or ping group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PingView {
    /// The name of the ping node or group.
    pub name: String,
    /// True if the target is replying to this node.
    pub reached: bool,
    /// The time since the last reply, in milliseconds.
    pub heard_ms: Option<u64>,
}

/// A failed resource operation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FailureView {
    /// The id of the resource.
    pub resource: String,
    /// The node on which the operation failed.
    pub node: String,
    /// The operation, such as `start`.
    pub action: String,
    /// Exit code, if there was one.
    pub code: Option<i32>,
    /// The last lines of the agent's output.
    pub message: String,
    /// The number of failures.
    pub count: u32,
    /// The wall time of the latest failure, in milliseconds since 1970.
    pub wall_ms: u64,
    /// The wall time of the failure according to the cluster state. The runtime copies it into `wall_ms` before it
    /// sends the status.
    #[serde(skip)]
    pub reported_ms: Option<u64>,
    /// The time in milliseconds until the failure expires unless it recurs (`failure_timeout`); `None` if it counts
    /// until it is cleared.
    #[serde(default)]
    #[serde(rename = "forgotten_in_ms")]
    pub expires_in_ms: Option<u64>,
}

/// A virtual IP that cannot be added yet.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WaitingAddressView {
    /// The id of the resource.
    pub resource: String,
    /// The reason why the address cannot be added yet.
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
