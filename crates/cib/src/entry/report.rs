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
    /// A stop is confirmed. Clears the flag (R-TAKE-1).
    Stopped,
    /// A probe has found the resource stopped. Clears the flag.
    NotRunning,
    /// A probe has found the resource running. Sets the flag if it is not set.
    Running,
    /// A probe has failed, so the resource may be active. Sets the flag if it is not set (R-TAKE-1).
    ProbeFailed {
        /// Exit code, if a process was involved.
        code: Option<i32>,
        /// The agent's message.
        message: String,
    },
    /// The resource was sent to its migration target (R-TAKE-11). Requires [`crate::MIGRATION_WIRE_VERSION`].
    Sent,
    /// The migration has failed. This counts as a failure and clears no flag, because both nodes must stop the
    /// resource. Requires [`crate::MIGRATION_WIRE_VERSION`].
    MigrationFailed {
        /// Exit code, if a process was involved.
        code: Option<i32>,
        /// The agent's message.
        message: String,
    },
    /// A start has failed, and the stop that cleans up is confirmed. Counts as a failure, and clears the flag
    /// (R-TAKE-8).
    StartFailed {
        /// Exit code of the start, if a process was involved.
        code: Option<i32>,
        /// The agent's message.
        message: String,
    },
    /// Every stage of a stop has failed. The flag stays, unless the resource is not exclusive and `on_stop_fail` is
    /// `ignore`.
    StopFailed {
        /// Exit code, if a process was involved.
        code: Option<i32>,
        /// The agent's message.
        message: String,
    },
    /// A stop has succeeded, but needed SIGTERM or SIGKILL (R-TAKE-8). Requires [`crate::FAILURE_EXPIRY_WIRE_VERSION`].
    ///
    /// This counts as a failed stop and clears no flag. A separate `Stopped` report does that, unless the resource is
    /// restarted in place.
    StopForced {
        /// The steps that forced the stop, for operators.
        message: String,
    },
    /// The resource is being restarted in place. Clears no flag. Requires [`crate::OVERRIDES_WIRE_VERSION`].
    Stale,
    /// The action that other nodes should expect. Changes no flag and no state. Requires
    /// [`crate::OVERRIDES_WIRE_VERSION`].
    Outlook(Option<crate::Outlook>),
    /// The monitor has found the resource stopped or unhealthy. That counts as a failure, and the flag stays.
    MonitorFailed {
        /// Exit code, if a process was involved.
        code: Option<i32>,
        /// The agent's message.
        message: String,
    },
    /// A start or stop has failed, and `on-fail` selects a response that the other reports cannot express. Counts as a
    /// failure, and the flag stays. Requires [`crate::OVERRIDES_WIRE_VERSION`].
    ActionFailed {
        /// The action.
        action: OpAction,
        /// Exit code, if a process was involved.
        code: Option<i32>,
        /// The agent's message.
        message: String,
    },
    /// An instance was found that Hearth did not start, and that is not assigned to this node. Changes no flag.
    /// Requires [`crate::OVERRIDES_WIRE_VERSION`].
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
    /// [`crate::NodeState::reported`].
    pub number: u64,
    /// The resource that the report is about.
    pub resource: ResourceId,
    /// The highest assignment id that the node had applied when it began the operation. Only flags at or below it are
    /// cleared.
    pub upto: AssignmentId,
    /// The reported event.
    #[serde(rename = "what")]
    pub kind: ReportKind,
    /// For a failure, the reporting node's wall time in milliseconds since 1970. For display only; older daemons ignore it.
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
