//! The reports of a node about its resources.

use alloc::string::String;
use hearth_types::{AssignmentId, Incarnation, MultipleActive, NodeName, OpAction, ResourceId};
use serde::{Deserialize, Serialize};

/// The event that a node reports about one of its resources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReportKind {
    /// A start ended well.
    Started,
    /// A stop is confirmed. Clears the flag (R-TAKE-1).
    Stopped,
    /// A probe: not running. Clears the flag.
    NotRunning,
    /// A probe: running. Sets the flag if it was not set.
    Running,
    /// A probe that gave no answer: it may be active. Sets the flag if it was not set (R-TAKE-1).
    ProbeFailed {
        /// Exit code, if a process was involved.
        code: Option<i32>,
        /// The agent's message.
        message: String,
    },
    /// The resource was sent to its migration target (R-TAKE-11). From [`crate::MIGRATES_FROM`] on.
    Sent,
    /// The migration has failed. That counts as a failure and clears no flag: both nodes stop the resource. From
    /// [`crate::MIGRATES_FROM`] on.
    MigrationFailed {
        /// Exit code, if a process was involved.
        code: Option<i32>,
        /// The agent's message.
        message: String,
    },
    /// A start failed and the stop that cleans up is confirmed. Counts, and clears the flag (R-TAKE-8).
    StartFailed {
        /// Exit code of the start, if a process was involved.
        code: Option<i32>,
        /// The agent's message.
        message: String,
    },
    /// Every stage of a stop failed. The flag stays, except as `on_stop_fail` says for what is not exclusive.
    StopFailed {
        /// Exit code, if a process was involved.
        code: Option<i32>,
        /// The agent's message.
        message: String,
    },
    /// A stop is confirmed, but TERM or KILL had to end what it left (R-TAKE-8). Counts as a failed stop and clears nothing:
    /// that is `Stopped`, or nothing where it is started again in place. From [`crate::FORGETS_FROM`] on.
    StopForced {
        /// The steps that forced the stop, for operators.
        message: String,
    },
    /// The resource is being restarted in place. Clears no flag. From [`crate::OVERRIDES_FROM`] on.
    Stale,
    /// The action that other nodes should expect. Changes no flag and no state. From [`crate::OVERRIDES_FROM`] on.
    Outlook(Option<crate::Outlook>),
    /// The monitor has found the resource stopped or unhealthy. That counts as a failure, and the flag stays.
    MonitorFailed {
        /// Exit code, if a process was involved.
        code: Option<i32>,
        /// The agent's message.
        message: String,
    },
    /// A start or stop failed, and `on-fail` asks for a response that the other reports cannot express. Counts; the flag stays.
    /// From [`crate::OVERRIDES_FROM`] on.
    ActionFailed {
        /// The action.
        action: OpAction,
        /// Exit code, if a process was involved.
        code: Option<i32>,
        /// The agent's message.
        message: String,
    },
    /// An instance was found that Hearth did not start, and that is not assigned to this node. Changes no flag. From
    /// [`crate::OVERRIDES_FROM`] on.
    Unexpected {
        /// The response if another node runs the resource too.
        response: MultipleActive,
    },
}

/// One report (R-TAKE-1). Applied in the order of `number`, each once; the sender repeats it until the record shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Who reports, of itself.
    pub node: NodeName,
    /// In which run; only the run that the record admitted counts.
    pub incarnation: Incarnation,
    /// One more than [`crate::NodeRecord::reported`] when it is applied; from 1 in each run.
    pub number: u64,
    /// Of what.
    pub resource: ResourceId,
    /// Highest assignment id applied when it was measured or ordered: only flags at or below it are cleared.
    pub upto: AssignmentId,
    /// What.
    pub what: ReportKind,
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
