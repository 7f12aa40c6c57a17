//! The reasons why a group would not survive the loss of a node, and their remedies.

use alloc::format;
use alloc::string::{String, ToString};
use hearth_cib::ClusterState;
use hearth_config::ClusterConfig;
use hearth_scheduler::Obstacle;
use hearth_scheduler::reason::render_condition;
use hearth_types::shell::quote;
use hearth_types::{GroupSpec, NodeName, ResourceId, ResourceKind, ResourceSpec};

/// Why a group would be down or impaired after the loss of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "`node` is the surviving node that each variant is about")]
pub enum Risk {
    /// The cluster has no other node.
    SingleNode,
    /// The configuration allows the group on no other node.
    Confined,
    /// `unfenced_takeover no` leaves the takeover to an operator.
    Manual,
    /// Neither a fence device nor a hardware watchdog is configured, and the group needs proof that its node is off.
    NoProof,
    /// No heartbeat path reveals the lost node's address, so its file systems wait.
    UnknownAddress,
    /// The lost node still answers on the network, so it may still be running the group.
    HostAnswers,
    /// The configuration gives a node no device for fencing the lost one.
    NoFenceDevice { node: NodeName },
    /// The agent chooses the next primary only after the failure.
    AgentElects,
    /// The last check of a fence device has failed.
    FenceDeviceFails { node: NodeName, device: String },
    /// The watchdog that would prove the loss is not armed.
    WatchdogUnarmed,
    /// Too few voters would be left.
    NoQuorum,
    /// A node reaches too few ping nodes for the tiebreaker.
    FewPings { node: NodeName, reached: u16, total: u16 },
    /// A node reaches fewer ping nodes than the lost node.
    FewerPings { node: NodeName, reached: u16, total: u16 },
    /// A node cannot use the disk of the tiebreaker.
    NoDiskLock { node: NodeName },
    /// A node has an obstacle.
    StandbyObstacle { node: NodeName, obstacle: Obstacle },
    /// A node has an obstacle, but would get the group, or retry its start, because no other node is left.
    LastResort { node: NodeName, obstacle: Obstacle },
    /// A node has no link on any network.
    Isolated { node: NodeName },
    /// The state disk of a node is full, and the node has no reserve on it.
    NoReserve { node: NodeName },
    /// A readiness test is failing on a node.
    Unready { node: NodeName, reason: String },
    /// The shared files of a node differ from those of the owner.
    FilesDiffer { node: NodeName, reason: String },
    /// A node has joined, and has not finished its first readiness tests.
    Untested { node: NodeName },
    /// The last start of a resource on a node has failed. The failure has expired, so the node would try again.
    LastStartFailed { node: NodeName, resource: ResourceId, reason: String },
    /// The agent on a node has not reported a promotion score that allows a promotion.
    Unscored { node: NodeName },
    /// The constraints would allow another node if it were healthy.
    Constraints,
    /// The group is unmanaged or in maintenance.
    Unmanaged,
}

impl Risk {
    /// Returns true if the group would wait for proof that the configuration cannot provide, and the operator has not chosen
    /// that by writing `unfenced_takeover`.
    pub fn is_unchosen_wait(&self, settings: &ClusterConfig) -> bool {
        settings.unfenced_takeover.is_none()
            && matches!(self, Risk::NoProof | Risk::UnknownAddress | Risk::NoFenceDevice { .. })
    }

    /// Returns true if the risk follows from the configuration alone, so that `hearth check` shows it.
    pub fn is_due_to_config(&self) -> bool {
        matches!(
            self,
            Risk::SingleNode
                | Risk::Confined
                | Risk::Manual
                | Risk::NoProof
                | Risk::UnknownAddress
                | Risk::NoFenceDevice { .. }
                | Risk::AgentElects
        )
    }

    /// Returns true if an operator's command causes the risk.
    pub fn is_planned(&self) -> bool {
        matches!(self, Risk::StandbyObstacle { obstacle, .. } if obstacle.is_planned()) || *self == Risk::Unmanaged
    }

    /// Returns true if the failover would be attempted, and might succeed.
    pub fn is_uncertain(&self) -> bool {
        matches!(
            self,
            Risk::AgentElects
                | Risk::FewerPings { .. }
                | Risk::LastResort { .. }
                | Risk::Unready { .. }
                | Risk::FilesDiffer { .. }
                | Risk::Untested { .. }
                | Risk::LastStartFailed { .. }
        )
    }

    /// Describes the risk as a clause.
    pub fn reason(&self, lost: &NodeName) -> String {
        match self {
            Risk::SingleNode => "there is no other node".into(),
            Risk::Confined => "no other node is allowed to run it".into(),
            Risk::Manual => "an operator must first confirm that the node is off (unfenced_takeover no)".into(),
            Risk::NoProof => "only an operator could confirm that the node is off".into(),
            Risk::UnknownAddress => {
                "no heartbeat path uses a network, so nothing can test whether the node is off".into()
            }
            Risk::HostAnswers => format!("{lost} would still answer on the network"),
            Risk::NoFenceDevice { node } => format!("{node} has no fence device for {lost}"),
            Risk::AgentElects => "Hearth cannot tell whether the agent will then elect a new primary".into(),
            Risk::FenceDeviceFails { node, device } => format!("the fence device {device} does not work on {node}"),
            Risk::WatchdogUnarmed => format!("the watchdog of {lost} is not armed"),
            Risk::NoQuorum => "the cluster would lose quorum".into(),
            Risk::FewPings { node, reached, total } | Risk::FewerPings { node, reached, total } => {
                format!("{node} reaches only {reached} of {total} ping nodes")
            }
            Risk::NoDiskLock { node } => format!("{node} cannot use the tiebreaker disk"),
            Risk::StandbyObstacle { node, obstacle } | Risk::LastResort { node, obstacle } => {
                format!("{node} {}", render_condition(&obstacle.to_string()))
            }
            Risk::Isolated { node } => format!("{node} has no link on any network"),
            Risk::NoReserve { node } => {
                format!("the state disk of {node} is full, and its file system allows no reserve")
            }
            Risk::Unready { node, reason } | Risk::FilesDiffer { node, reason } => {
                format!("{node} is not ready ({reason})")
            }
            Risk::Untested { node } => format!("{node} has not finished its readiness tests"),
            Risk::LastStartFailed { node, resource, reason } => {
                let reason = if reason.is_empty() { String::new() } else { format!(" ({reason})") };
                format!("the last start of {resource} on {node} failed{reason}")
            }
            Risk::Unscored { node } => format!("the agent on {node} reports no promotion score of 0 or more"),
            Risk::Constraints => "resources.crm allows it on no other node at the moment".into(),
            Risk::Unmanaged => "it is unmanaged or in maintenance".into(),
        }
    }

    /// Returns a sentence that says how to remove the risk, if that is known.
    pub(crate) fn remedy(&self, state: &ClusterState, group: &GroupSpec, lost: &NodeName) -> Option<String> {
        let is_file_system = |spec: &ResourceSpec| matches!(spec.kind, ResourceKind::Filesystem { .. });
        Some(match self {
            Risk::SingleNode
            | Risk::Confined
            | Risk::Manual
            | Risk::AgentElects
            | Risk::HostAnswers
            | Risk::Unmanaged => return None,
            Risk::NoProof if state.node_order.len() == 2 => {
                "Configure a fence device, or `tiebreaker disk` with hardware watchdogs.".into()
            }
            Risk::NoProof if group.holds_data() || group.resources.iter().any(is_file_system) => {
                "Configure a fence device or a hardware watchdog.".into()
            }
            Risk::NoProof => {
                "Configure a fence device or a hardware watchdog, or declare its services `stateless`.".into()
            }
            Risk::UnknownAddress => "Add a heartbeat path over a network, or a fence device.".into(),
            Risk::NoFenceDevice { .. } => "Configure one.".into(),
            Risk::FenceDeviceFails { node, .. } => format!("Repair it, then run `hearth fence test {lost}` on {node}."),
            Risk::WatchdogUnarmed => format!("`hearth status` on {lost} shows the error."),
            Risk::NoQuorum => "Bring the other nodes back up.".into(),
            Risk::FewPings { node, .. } | Risk::FewerPings { node, .. } => {
                format!("Check the network of {node} and the `ping` lines of ha.cf.")
            }
            Risk::NoDiskLock { node } => format!("`hearth status` on {node} shows the error."),
            Risk::StandbyObstacle { node, obstacle } | Risk::LastResort { node, obstacle } => {
                return obstacle.remedy(node);
            }
            Risk::Isolated { node } => format!("Check the cable and the switch port of {node}."),
            Risk::NoReserve { node } => format!("Free space on the state disk of {node}."),
            Risk::Unready { .. } => "Fix the cause; `hearth drill --dry-run` repeats the tests.".into(),
            Risk::FilesDiffer { .. } => "Run `hearth sync` on the node whose files are right.".into(),
            Risk::Untested { node } => format!("If this lasts, check whether a file system is hanging on {node}."),
            Risk::LastStartFailed { resource, .. } => {
                format!("Fix the cause, then run `hearth clear {word}`.", word = quote(resource))
            }
            Risk::Unscored { node } => format!("Check the replication to {node}."),
            Risk::Constraints => format!("`hearth why {}` shows why each node is excluded.", quote(&group.id)),
        })
    }
}
