//! Operations on resources: requests to agents and their results.

use crate::{ResourceKind, ResourceSpec, Timestamp};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// Identifies an operation. It is unique within an incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct OpId(pub u64);

/// The action that an agent performs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OpAction {
    /// Checks whether the resource is running on this node, without changing it. A probe precedes every decision
    /// (R-TAKE-4).
    Probe,
    /// Starts the resource. Succeeds if the resource is already running.
    Start,
    /// Stops the resource. Succeeds if the resource is not running. The agent runner performs all stages of R-TAKE-8 up
    /// to SIGKILL.
    Stop,
    /// Checks whether the resource is healthy.
    Monitor,
    /// Notifies the resource before or after an action on another clone instance. The result is ignored.
    Notify,
    /// Migrates the running resource to another node (R-TAKE-11).
    #[serde(rename = "migrate_to")]
    MigrateTo,
    /// Completes a live migration from another node.
    #[serde(rename = "migrate_from")]
    MigrateFrom,
    /// Apply the changed parameters named in [`OpOptions::changed_parameters`] without a restart. Any outcome other than success leads to a
    /// restart; exit code 3 means that the agent cannot reload them and was not called.
    Reload,
}

impl fmt::Display for OpAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            OpAction::Probe => "probe",
            OpAction::Start => "start",
            OpAction::Stop => "stop",
            OpAction::Monitor => "monitor",
            OpAction::Notify => "notify",
            OpAction::MigrateTo => "migrate_to",
            OpAction::MigrateFrom => "migrate_from",
            OpAction::Reload => "reload",
        })
    }
}

/// The ratio of the probe period of a stopped script to its monitor period.
const SCRIPT_PROBE_PERIOD_FACTOR: u32 = 6;

impl OpAction {
    /// Returns the interval at which a running resource is monitored, or a stopped one is probed. `None` means never.
    ///
    /// Scripts are probed less often, because each call costs a process, whereas a query to the kernel is almost free.
    pub fn period(self, resource: &ResourceSpec) -> Option<Duration> {
        match self {
            OpAction::Monitor => resource.monitor,
            OpAction::Probe if resource.kind == ResourceKind::Script => {
                resource.monitor.map(|period| period * SCRIPT_PROBE_PERIOD_FACTOR)
            }
            OpAction::Probe => resource.monitor,
            _ => None,
        }
    }

    /// Returns true if the action makes the resource active on a node, which may be this node or another.
    pub fn activates_resource(self) -> bool {
        matches!(self, OpAction::Start | OpAction::MigrateTo | OpAction::MigrateFrom)
    }
}

/// A request to an agent to perform one operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpRequest {
    /// The identifier of the operation.
    pub id: OpId,
    /// The action to perform.
    pub action: OpAction,
    /// The resource to act on.
    pub resource: Arc<ResourceSpec>,
    /// The time after which the operation counts as failed.
    pub timeout: Duration,
    /// For an address, the lifetime to set in the kernel (R-LEASE-11). `None` means unlimited.
    pub lifetime: Option<Duration>,
    /// The end of the lease, after which the agent must not start the resource (R-LEASE-5). `None` means no deadline.
    pub not_after: Option<Timestamp>,
    /// Settings from the local configuration that are not part of the resource's definition.
    pub options: OpOptions,
}

/// Settings of one operation that come from the local resource graph.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OpOptions {
    /// Environment variables for an OCF agent, by full name. They override those derived from the resource.
    pub variables: Vec<(String, String)>,
    /// For [`OpAction::Reload`]: the names of the parameters that were changed, added or removed.
    pub changed_parameters: Vec<String>,
    /// True if the executor schedules every monitor of this resource. The runtime must then not repeat monitors
    /// automatically.
    pub explicit_monitors: bool,
    /// For [`OpAction::Probe`]: true if the resource counts as running unless its agent can determine its state.
    pub presumes_running: bool,
    /// For [`OpAction::Stop`]: true if the service has failed, so that the stop must not outlast its timeout.
    pub is_urgent: bool,
    /// For [`OpAction::Stop`]: true if a fault has caused the stop, so that it may outlast its timeout only while it makes progress.
    pub follows_fault: bool,
    /// For the monitor of a check: true if a server that is much slower than usual counts as hung before the default timeout.
    /// Only then is the outcome [`OpOutcome::TimedOut`].
    pub times_out_early: bool,
}

/// The outcome of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "outcome")]
pub enum OpOutcome {
    /// The start or stop succeeded, or the probe or monitor found the resource running.
    Ok,
    /// The probe or monitor found that the resource is not running.
    NotRunning,
    /// The agent reported a failure.
    Failed {
        /// The exit code, or `None` if no process was involved.
        code: Option<i32>,
        /// The error message, with the last lines of the agent's output.
        message: String,
    },
    /// The operation exceeded its timeout and was killed.
    TimedOut {
        /// The agent's output up to that point.
        message: String,
    },
    /// The operation was cancelled before it finished, so its effect is unknown.
    Cancelled,
}

/// The result of an [`OpRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpResult {
    /// The identifier of the operation.
    pub id: OpId,
    /// The outcome of the operation.
    pub outcome: OpOutcome,
    /// The time that the operation took.
    pub duration: Duration,
    /// A note for the operator about a successful operation, for example that a stop needed SIGTERM or SIGKILL. A probe
    /// has a remark only if its outcome is presumed for lack of a usable status, and a monitor only if the script is broken.
    pub remark: Option<String>,
}
