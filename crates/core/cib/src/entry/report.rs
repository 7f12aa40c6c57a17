//! The reports of a node about its resources.

use alloc::string::String;
use hearth_types::{AssignmentId, Incarnation, MultipleActive, NodeName, OpAction, ResourceId};
use serde::{Deserialize, Serialize};

/// The event that a node reports about one of its resources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReportKind {
    /// A start has succeeded.
    Started,
    /// A stop is confirmed. This clears the resource's may-be-active flag (R-TAKE-1).
    Stopped,
    /// A probe has found the resource stopped. This clears its may-be-active flag.
    NotRunning,
    /// A probe has found the resource running. This sets its may-be-active flag.
    Running,
    /// A probe has failed, so the resource may be active. This sets its may-be-active flag (R-TAKE-1).
    ProbeFailed {
        /// Exit code, if a process was involved.
        code: Option<i32>,
        /// The agent's message.
        message: String,
    },
    /// The source node of a live migration has completed `migrate_to` (R-TAKE-11).
    Sent,
    /// The live migration has failed. This counts as a failure. The resource stays flagged as possibly active, because
    /// both nodes must stop it.
    MigrationFailed {
        /// Exit code, if a process was involved.
        code: Option<i32>,
        /// The agent's message.
        message: String,
    },
    /// A start has failed, and the cleanup stop is confirmed. This counts as a failure, and clears the resource's
    /// may-be-active flag (R-TAKE-8).
    StartFailed {
        /// Exit code of the start, if a process was involved.
        code: Option<i32>,
        /// The agent's message.
        message: String,
    },
    /// Every stage of a stop has failed. The resource stays flagged as possibly active, unless it is not exclusive and
    /// `on_stop_fail` is `ignore`.
    StopFailed {
        /// Exit code, if a process was involved.
        code: Option<i32>,
        /// The agent's message.
        message: String,
    },
    /// A stop has succeeded, but needed SIGTERM or SIGKILL (R-TAKE-8).
    ///
    /// This counts as a failed stop, and does not clear the may-be-active flag. A separate `Stopped` report clears the
    /// flag, unless the resource is restarted in place.
    StopForced {
        /// The steps that forced the stop, for operators.
        message: String,
    },
    /// The resource is stopping or being restarted in place, and stays flagged as possibly active.
    Stale,
    /// The node's forecast of the resource's next action, for the ordering on other nodes. This changes neither the
    /// may-be-active flag nor the resource's state.
    Outlook(Option<crate::ActionForecast>),
    /// The monitor has found the resource stopped or unhealthy. This counts as a failure, and the resource stays
    /// flagged as possibly active.
    MonitorFailed {
        /// Exit code, if a process was involved.
        code: Option<i32>,
        /// The agent's message.
        message: String,
    },
    /// A start or stop has failed, and `on-fail` selects a response that the other reports cannot express. This counts
    /// as a failure, and the resource stays flagged as possibly active.
    ActionFailed {
        /// The action that failed.
        action: OpAction,
        /// Exit code, if a process was involved.
        code: Option<i32>,
        /// The agent's message.
        message: String,
    },
    /// The node has found an instance that Hearth did not start and that is not assigned to it. This does not change
    /// the may-be-active flag.
    Unexpected {
        /// The response if another node runs the resource too.
        response: MultipleActive,
    },
}

/// A node's report about one of its resources (R-TAKE-1).
///
/// Reports are applied once each, in the order of `number`. The sender retransmits a report until the cluster state
/// shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The reporting node.
    pub node: NodeName,
    /// The node's incarnation. Only reports of the admitted incarnation are accepted.
    pub incarnation: Incarnation,
    /// The report number, which starts at 1 in each incarnation. It must be one more than
    /// [`crate::NodeState::last_report_number`].
    pub number: u64,
    /// The resource that the report is about.
    pub resource: ResourceId,
    /// The highest assignment id that the node had applied when it began the operation. The report cannot clear a
    /// may-be-active flag that a later assignment set.
    #[serde(rename = "upto")]
    pub up_to_assignment: AssignmentId,
    /// The reported event.
    #[serde(rename = "what")]
    pub kind: ReportKind,
    /// For a failure, the reporting node's wall time in milliseconds since 1970. For display only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wall_ms: Option<u64>,
}

impl ReportKind {
    /// Returns true if the report may add a [`crate::Failure`] to the cluster state.
    pub fn is_failure(&self) -> bool {
        match self {
            Self::ProbeFailed { .. }
            | Self::MigrationFailed { .. }
            | Self::StartFailed { .. }
            | Self::StopFailed { .. }
            | Self::StopForced { .. }
            | Self::ActionFailed { .. }
            | Self::Unexpected { .. }
            | Self::MonitorFailed { .. } => true,
            Self::Started
            | Self::Running
            | Self::Stopped
            | Self::NotRunning
            | Self::Sent
            | Self::Stale
            | Self::Outlook(_) => false,
        }
    }
}
