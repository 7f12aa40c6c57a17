//! The state of the cluster as one node sees it; `hearth status --json` prints it as it is.

mod attribute;
mod counters;
mod group;
mod internal;
mod states;

use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

pub use attribute::*;
pub use counters::*;
pub use group::{GroupHealth, LossView};
pub use internal::InternalStatus;
pub use states::{Health, LinkState, NodeState, RunState};

/// Everything that a status command shows. The first thing to look at is `summary`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Status {
    /// Version of this layout; rises only when a field changes its meaning.
    pub schema: u32,
    /// Line 1 of `hearth status`: whether clients are served, what happened, and what to do.
    pub summary: String,
    /// The health of the cluster.
    pub health: Health,
    /// Line 2 of `hearth status`: whether the groups would survive the loss of a node, and the remaining risk (R-PAIR-4).
    pub protection: String,
    /// Who answers.
    pub local: String,
    /// Cluster name.
    pub cluster: String,
    /// Version of the daemon.
    pub version: String,
    /// The commit that the daemon was built from; `None` if unknown, or from an older daemon.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// The DC, if one is known.
    pub dc: Option<String>,
    /// Whether the record can change now.
    pub quorum: bool,
    /// Epoch name, and how it came about.
    pub epoch: Option<EpochStatus>,
    /// Index of the record's last applied entry.
    pub applied: u64,
    /// Wire version in use (R-WIRE-6); none before the first epoch.
    #[serde(default)]
    pub wire: Option<u8>,
    /// Wall time of this answer, milliseconds since 1970.
    pub wall_ms: u64,
    /// Wall time of the last change of the record, its cause and author.
    pub last_change: Option<LastChange>,
    /// All nodes in ha.cf order.
    pub nodes: Vec<NodeView>,
    /// All groups in haresources order.
    pub groups: Vec<GroupView>,
    /// All resources, flat: id, agent, state, node.
    pub resources: Vec<ResourceView>,
    /// Ping nodes and groups.
    pub pings: Vec<PingView>,
    /// Failed operations, newest first.
    pub failures: Vec<FailureView>,
    /// What somebody should know: split found, clone of a node, refused packets, differing files ...
    pub notes: Vec<String>,
    /// What agents have told of nodes and of the cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub attributes: Vec<AttributeView>,
    /// Addresses that wait because another machine answers for them.
    pub waiting: Vec<WaitView>,
    /// Fence devices and what they did; none: no device is configured.
    #[serde(default)]
    pub fencing: Option<FencingView>,
    /// What is in maintenance.
    #[serde(default)]
    pub maintenance: Vec<MaintenanceView>,
    /// How much of the time each group was served, as this node saw it.
    #[serde(default)]
    pub served: Vec<ServedView>,
    /// Totals since the daemon started; `None` from an older daemon.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub counters: Option<Counters>,
    /// Virtual servers that the answering machine owns; whoever shows the status asks their directors.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub directors: Vec<crate::BalanceView>,
    /// Facts that the controller passes to the runtime. Clients never receive them.
    #[serde(skip)]
    pub internal: InternalStatus,
}

/// Something whose monitors and recovery rest.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MaintenanceView {
    /// `all`, or the name of a node or group.
    pub of: String,
    /// Who said so.
    pub by: String,
    /// Since when, milliseconds since 1970.
    pub since_ms: u64,
}

/// Availability of one group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ServedView {
    /// Which.
    pub group: String,
    /// Since when it is watched, milliseconds since 1970: shares of longer times are of the time since then.
    pub since_ms: u64,
    /// Share of the last day in which it ran, from 0 to 1.
    pub day: f64,
    /// Share of the last 30 days.
    pub month: f64,
    /// Share of the last 365 days.
    pub year: f64,
    /// The last outages, newest first, planned moves among them.
    pub outages: Vec<OutageView>,
}

/// One time in which a group did not run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OutageView {
    /// When it began, milliseconds since 1970.
    pub from_ms: u64,
    /// How long it took in milliseconds; none: it goes on.
    pub took_ms: Option<u64>,
    /// Why the group did not run.
    pub cause: String,
    /// The move that ended the outage, if a fault forced the group to another node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover: Option<FailoverView>,
}

/// The nodes between which a group failed over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailoverView {
    /// The node that had the fault.
    pub from: String,
    /// The node that took over.
    pub to: String,
}

/// Fence devices, as this node sees them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FencingView {
    /// All devices in the order in which they are tried.
    pub devices: Vec<DeviceView>,
    /// Whether this node may fence now (R-PAIR-3).
    pub may_fence: bool,
    /// Machines that are being fenced, a sentence each.
    pub under_way: Vec<String>,
    /// Orders of this run of the daemon that ended, newest first.
    pub history: Vec<FenceView>,
}

/// One fence device.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeviceView {
    /// Its type, numbered.
    pub name: String,
    /// Machines that it turns off.
    pub nodes: Vec<String>,
    /// Whether this node can use it.
    pub usable: bool,
    /// Whether it would work, by its last answer; none: it was not asked yet.
    pub works: Option<bool>,
    /// That answer.
    pub said: Option<String>,
    /// Milliseconds since then.
    pub checked_ms: Option<u64>,
    /// Milliseconds since the last good one.
    pub good_ms: Option<u64>,
}

/// One order to a fence device that ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FenceView {
    /// Which machine.
    pub node: String,
    /// By which device.
    pub device: String,
    /// What the device was told: `off`, `reboot`, or `on` again.
    #[serde(default)]
    pub task: String,
    /// All devices that must work for it, itself among them; one: it is alone.
    #[serde(default)]
    pub level: Vec<String>,
    /// Whether with this the machine was known to be off.
    #[serde(default)]
    pub fenced: bool,
    /// Whether the device confirmed it.
    pub done: bool,
    /// What it said.
    pub said: String,
    /// Milliseconds since then.
    pub ago_ms: u64,
    /// Milliseconds that it took.
    pub took_ms: u64,
}

/// The epoch for people.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EpochStatus {
    /// Its name.
    pub name: String,
    /// Voters.
    pub voters: Vec<String>,
    /// Permit under which it was forced, if it was.
    pub permit: Option<String>,
}

/// The last change of the record.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LastChange {
    /// Wall time, milliseconds since 1970.
    pub wall_ms: u64,
    /// What.
    pub text: String,
}

/// One node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeView {
    /// Name.
    pub name: String,
    /// The current state.
    pub state: NodeState,
    /// Whether it takes part.
    pub online: bool,
    /// What it ran may still be active there, or it reported a heal that is not confirmed.
    pub unclean: bool,
    /// Whether an operator has put it into standby.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub standby: bool,
    /// Whether it is in quarantine.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub quarantined: bool,
    /// Whether it only votes and runs nothing.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub witness: bool,
    /// Whether it is offline because hearthd was stopped cleanly.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub shut_down: bool,
    /// Whether it is offline because its state disk is full, failing or hanging.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub cannot_write: bool,
    /// Whether it is this node.
    pub local: bool,
    /// Milliseconds since it was last heard; none for this node or never.
    pub heard_ms: Option<u64>,
    /// Links to it (for this node: its media).
    pub links: Vec<LinkView>,
    /// Ping targets that it reaches, of how many.
    pub pings: Option<(u16, u16)>,
    /// Addresses that it cannot serve for want of carrier.
    pub unservable: Vec<String>,
    /// Scripts and agents that it lacks: groups with them do not run there.
    #[serde(default)]
    pub lacks: Vec<String>,
    /// The watchdog that it has armed: driver and timeout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watchdog: Option<String>,
    /// Why it is as it is.
    pub reason: Option<String>,
}

/// One link to a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LinkView {
    /// `eth0 ucast 10.0.0.2`, `ttyS0 serial` ...
    pub name: String,
    /// The current state.
    pub state: LinkState,
    /// Lost packets of the last thousand, in thousandths.
    pub loss_permille: u32,
    /// Round trip in microseconds, none until known.
    pub rtt_us: Option<u64>,
    /// Jitter in microseconds.
    pub jitter_us: Option<u64>,
    /// Why it is dead or not open.
    pub trouble: Option<String>,
}

/// One group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GroupView {
    /// Name.
    pub id: String,
    /// The current state.
    pub state: RunState,
    /// Where.
    pub node: Option<String>,
    /// Nodes in order of preference.
    pub preferred: Vec<String>,
    /// Member ids in start order.
    pub resources: Vec<String>,
    /// Why it is there, or nowhere.
    pub reason: String,
    /// Nodes on which somebody asked it to be (`hearth move`), until that is over.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub asked: Vec<String>,
    /// How its state compares with what is wanted; `None` from an older daemon.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<GroupHealth>,
    /// The alias that `name::` gives it in haresources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Up to three nodes that could take the group over now; `None` for a clone instance, and from an older daemon.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standbys: Option<Vec<String>>,
    /// The forecast for each node whose loss would move or stop the group, its own node first. At most eight are listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<LossView>,
}

/// One resource.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ResourceView {
    /// Id.
    pub id: String,
    /// `native:IPaddr`, `heartbeat:MailTo`, `lsb:apache2`.
    pub agent: String,
    /// The current state.
    pub state: RunState,
    /// Where it runs, or may be active.
    pub node: Option<String>,
    /// All nodes on which the record says that it may be active.
    pub may_be_active: Vec<String>,
    /// Group.
    pub group: String,
    /// For an address: whether this node's gate lets it answer.
    pub gate: Option<String>,
    /// Whether it should be stopped, on purpose or because its clone does not need it.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub disabled: bool,
}

/// One ping node or group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PingView {
    /// Name.
    pub name: String,
    /// Whether it answers this node.
    pub reached: bool,
    /// Milliseconds since its last answer.
    pub heard_ms: Option<u64>,
}

/// One failed operation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FailureView {
    /// Resource.
    pub resource: String,
    /// Node.
    pub node: String,
    /// Operation.
    pub action: String,
    /// Exit code, if there was one.
    pub code: Option<i32>,
    /// Last lines of its output.
    pub message: String,
    /// How often.
    pub count: u32,
    /// Wall time of the newest, milliseconds since 1970.
    pub wall_ms: u64,
    /// The wall time that the cluster state holds for it, which the runtime moves into `wall_ms`.
    #[serde(skip)]
    pub reported_ms: Option<u64>,
    /// Milliseconds until it is forgotten if nothing fails again (`failure_timeout`); none: it counts until it is cleared.
    #[serde(default)]
    pub forgotten_in_ms: Option<u64>,
}

/// An address that is not taken yet.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WaitView {
    /// Resource.
    pub resource: String,
    /// Why.
    pub reason: String,
}
