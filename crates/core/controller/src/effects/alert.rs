//! Alerts for operators, and the environment in which a script receives them: Pacemaker's alert variables and Hearth's
//! own.

use hearth_types::{FenceTask, GroupId, NodeName, OpAction, ResourceId, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// An alert for the configured recipients.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Alert {
    /// The number of this alert among those that this incarnation has sent, starting at 1.
    pub sequence: u64,
    /// The time of the event, on the node's own clock.
    pub at: Timestamp,
    /// The kind of event.
    pub kind: AlertKind,
    /// The node that the alert is about.
    pub node: NodeName,
    /// The position of that node in ha.cf, starting at 1, or zero if it is not listed.
    pub node_id: u32,
    /// The node that sends the alert.
    pub from: NodeName,
    /// A description in one sentence.
    pub text: String,
    /// The number of similar alerts that the rate limit has suppressed since the previous alert of this series.
    pub suppressed: u32,
    /// True if another node was responsible for this alert and has died, possibly after sending it.
    pub may_be_duplicate: bool,
}

/// The kind of event that an alert reports.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AlertKind {
    /// An operator is testing whether alerts arrive.
    Test,
    /// An operator is beginning or ending a drill.
    Drill,
    /// A node is lost.
    NodeLost,
    /// A lost node has rejoined.
    NodeRejoined,
    /// A node is flapping. For a while, it gets no group that another node can run.
    NodeQuarantined,
    /// Both sides of a split had continued alone. The sender keeps running, and the node in the alert stops its
    /// resources.
    Split,
    /// The node that lost a split has stopped its resources.
    SplitHealed {
        /// The time for which there may have been two owners.
        overlap: Duration,
    },
    /// A fence device was commanded to switch the node off.
    Fence {
        /// The fence action.
        task: FenceTask,
        /// True if the device confirmed the action.
        done: bool,
    },
    /// A fence device was checked.
    FenceDevice {
        /// The name of the device.
        device: String,
        /// The result of the check.
        state: DeviceState,
    },
    /// A group is running on the node because its previous owner failed.
    Takeover {
        /// The group that was taken over.
        group: GroupId,
    },
    /// A condition that the status shows has lasted for a while, or has ended.
    Condition {
        /// The condition that has begun or ended.
        condition: Condition,
        /// False if the condition has ended.
        holds: bool,
    },
    /// A resource operation has failed on the node.
    Failed {
        /// The affected resource.
        resource: ResourceId,
        /// The operation that failed.
        action: OpAction,
        /// The exit code, if a process was involved.
        code: Option<i32>,
        /// The monitor interval of the resource, if it is monitored.
        monitor: Option<Duration>,
    },
}

/// A state of the cluster that needs an operator if it lasts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Condition {
    /// This group should be running and is not.
    GroupDown(GroupId),
    /// A check of this group fails from another node, although it passes on the owner.
    Unreachable(GroupId),
    /// The shared files of this group differ between its owner and another node.
    FilesDiffer(GroupId),
    /// The failover forecast shows a risk that was caused by a fault or by an operator's command.
    AtRisk,
    /// The heartbeat path of this name passes no heartbeats from a node that is online.
    LinkDown(String),
}

/// The health of a fence device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DeviceState {
    /// The device has failed its check.
    Fails,
    /// The device has not passed a check for a day.
    Stale,
    /// The device works again.
    Works,
}

impl Alert {
    /// Returns the stable name in kebab case, on which scripts can match.
    pub fn name(&self) -> &'static str {
        match &self.kind {
            AlertKind::Test => "test",
            AlertKind::Drill => "drill",
            AlertKind::NodeLost => "node-lost",
            AlertKind::NodeRejoined => "node-back",
            AlertKind::NodeQuarantined => "node-left-out",
            AlertKind::Split => "split",
            AlertKind::SplitHealed { .. } => "split-healed",
            AlertKind::Fence { done: true, .. } => "node-fenced",
            AlertKind::Fence { done: false, .. } => "fence-failed",
            AlertKind::FenceDevice { state: DeviceState::Fails, .. } => "fence-device-fails",
            AlertKind::FenceDevice { state: DeviceState::Stale, .. } => "fence-device-stale",
            AlertKind::FenceDevice { state: DeviceState::Works, .. } => "fence-device-works",
            AlertKind::Takeover { .. } => "takeover",
            AlertKind::Failed { .. } => "resource-failed",
            AlertKind::Condition { condition, holds } => match (condition, holds) {
                (Condition::GroupDown(_), true) => "group-down",
                (Condition::GroupDown(_), false) => "group-up",
                (Condition::Unreachable(_), true) => "group-unreachable",
                (Condition::Unreachable(_), false) => "group-reachable",
                (Condition::FilesDiffer(_), true) => "files-differ",
                (Condition::FilesDiffer(_), false) => "files-equal",
                (Condition::AtRisk, true) => "failover-at-risk",
                (Condition::AtRisk, false) => "failover-ready",
                (Condition::LinkDown(_), true) => "link-down",
                (Condition::LinkDown(_), false) => "link-up",
            },
        }
    }

    /// Returns the group that the alert is about, if any.
    pub fn group(&self) -> Option<&GroupId> {
        use Condition::{FilesDiffer, GroupDown, Unreachable};
        match &self.kind {
            AlertKind::Takeover { group }
            | AlertKind::Condition { condition: GroupDown(group) | Unreachable(group) | FilesDiffer(group), .. } => {
                Some(group)
            }
            _ => None,
        }
    }

    /// Returns the key of the series that this alert belongs to. The rate limit applies to each series, and keeps only
    /// its newest alert.
    pub(crate) fn series_key(&self) -> String {
        match &self.kind {
            AlertKind::NodeLost | AlertKind::NodeRejoined => format!("node {}", self.node),
            AlertKind::Fence { .. } => format!("fence {}", self.node),
            AlertKind::FenceDevice { device, .. } => format!("device {device}"),
            AlertKind::Takeover { group } => format!("takeover {group}"),
            AlertKind::Failed { resource, action, .. } => format!("{action} {resource} {}", self.node),
            AlertKind::Condition { condition, .. } => format!("{condition:?}"),
            AlertKind::Test
            | AlertKind::Drill
            | AlertKind::NodeQuarantined
            | AlertKind::Split
            | AlertKind::SplitHealed { .. } => {
                format!("{} {}", self.name(), self.node)
            }
        }
    }

    /// Returns the environment variables that follow from the alert alone. The driver adds the time, the version and
    /// the recipient.
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        let mut variables = vec![
            ("CRM_alert_node", self.node.to_string()),
            ("CRM_alert_node_sequence", self.sequence.to_string()),
            ("HEARTH_alert_name", self.name().to_owned()),
            ("HEARTH_alert_text", self.text.clone()),
            ("HEARTH_alert_from", self.from.to_string()),
            ("HEARTH_alert_left_out", self.suppressed.to_string()),
            ("HEARTH_alert_again", if self.may_be_duplicate { "yes" } else { "no" }.to_owned()),
        ];

        let by_kind: Vec<(&'static str, String)> = match &self.kind {
            AlertKind::Fence { task, done } => {
                let outcome = if *done { "OK" } else { "failed" };
                let text = format!("{task} of {} by {}: {outcome}", self.node, self.from);
                fencing_variables(task.to_string(), i32::from(!done), text)
            }
            AlertKind::FenceDevice { state, .. } => {
                fencing_variables("monitor".to_owned(), i32::from(*state != DeviceState::Works), self.text.clone())
            }
            AlertKind::Takeover { group } => resource_variables(group.as_str(), OpAction::Start, 0, None),
            AlertKind::Failed { resource: id, action, code, monitor } => {
                // A script would interpret the exit code zero as success, so report 1 instead.
                let code = code.filter(|code| *code != 0).unwrap_or(1);
                resource_variables(id.as_str(), *action, code, monitor.filter(|_| *action == OpAction::Monitor))
            }
            AlertKind::Condition { condition: Condition::GroupDown(group) | Condition::Unreachable(group), holds } => {
                // 7 is the OCF code for "not running".
                resource_variables(group.as_str(), OpAction::Monitor, if *holds { 7 } else { 0 }, None)
            }
            AlertKind::Condition { .. } => self.node_variables(&self.name().replace('-', " ")),
            AlertKind::Test => self.node_variables("test"),
            AlertKind::Drill => self.node_variables("drill"),
            AlertKind::NodeLost => self.node_variables("lost"),
            AlertKind::NodeRejoined => self.node_variables("member"),
            AlertKind::NodeQuarantined => self.node_variables("left out"),
            AlertKind::Split => self.node_variables("split"),
            AlertKind::SplitHealed { overlap } => {
                let mut variables = self.node_variables("split healed");
                variables.push(("HEARTH_alert_overlap_ms", overlap.as_millis().to_string()));
                variables
            }
        };

        variables.extend(by_kind);
        variables
    }

    fn node_variables(&self, state: &str) -> Vec<(&'static str, String)> {
        vec![
            ("CRM_alert_kind", "node".to_owned()),
            ("CRM_alert_desc", state.to_owned()),
            ("CRM_alert_nodeid", self.node_id.to_string()),
        ]
    }
}

fn fencing_variables(task: String, rc: i32, desc: String) -> Vec<(&'static str, String)> {
    vec![
        ("CRM_alert_kind", "fencing".to_owned()),
        ("CRM_alert_task", task),
        ("CRM_alert_rc", rc.to_string()),
        ("CRM_alert_desc", desc),
    ]
}

/// Returns the variables of a resource alert. The expected exit code is always zero, and status 4 is Pacemaker's value
/// for a failed operation.
fn resource_variables(id: &str, action: OpAction, rc: i32, interval: Option<Duration>) -> Vec<(&'static str, String)> {
    // Pacemaker has no task for a probe, and reports it as a monitor.
    let task = if action == OpAction::Probe { OpAction::Monitor } else { action };
    vec![
        ("CRM_alert_kind", "resource".to_owned()),
        ("CRM_alert_rsc", id.to_owned()),
        ("CRM_alert_task", task.to_string()),
        ("CRM_alert_interval", interval.unwrap_or_default().as_millis().to_string()),
        ("CRM_alert_rc", rc.to_string()),
        ("CRM_alert_target_rc", "0".to_owned()),
        ("CRM_alert_status", if rc == 0 { "0" } else { "4" }.to_owned()),
        ("CRM_alert_desc", if rc == 0 { "ok" } else { "error" }.to_owned()),
    ]
}
