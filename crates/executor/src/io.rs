//! The inputs and outputs of the executor.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_cib::{ClusterState, ReportKind};
use hearth_model::graph::Graph;
use hearth_types::{
    AssignmentId, FailurePolicy, GroupId, Incarnation, NodeName, OpAction, OpId, OpRequest, OpResult, ResourceId,
    ResourceSpec, Timestamp,
};
use serde::{Deserialize, Serialize};

use crate::StartedList;

/// The actions that this node is currently allowed to take (protocol section 3). Initially it may keep resources but
/// not start any.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permissions {
    /// True if the node may keep its resources. When this ends, addresses are withdrawn and stopped at once, and
    /// [`Policy`] decides about the other resources.
    pub keep: bool,
    /// True if the node may start, restart and repair the resources that are assigned to it.
    pub start: bool,
    /// True if `start` applies only to resources that have run here since they were assigned, because another node may
    /// be running the others (R-MEM-6).
    #[serde(default)]
    #[serde(rename = "only_again")]
    pub restart_only: bool,
    /// The time at which `start` expires, or `None` if it is valid until revoked. It is passed on to agents.
    pub not_after: Option<Timestamp>,
}

impl Permissions {
    /// Returns true if `next` differs from these permissions only in its expiry time, and neither has expired at `now`.
    pub(crate) fn is_renewed_by(&self, next: &Permissions, now: Timestamp) -> bool {
        let is_valid = |permissions: &Permissions| permissions.not_after.is_none_or(|end| now < end);
        Permissions { not_after: next.not_after, ..*self } == *next && is_valid(self) && is_valid(next)
    }
}

/// The configured behaviour of the executor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecutorPolicy {
    /// True if all resources are stopped when the lease ends, and not only addresses.
    pub stop_all_on_loss: bool,
    /// The kernel lifetime with which an address is added (R-LEASE-11), or `None` for no limit.
    pub lifetime: Option<Duration>,
}

/// Circumstances of this node that the cluster state does not show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeContext {
    /// The node is shutting down or is not a member. It stops what is not assigned to it, even if that is unmanaged.
    pub is_releasing: bool,
    /// A new resources.crm is being written. Changes wait for it, because it may alter the order or the management modes.
    pub awaits_files: bool,
    /// The node has started in maintenance mode without state, and is not a member yet. Services that it finds keep running.
    #[serde(default)]
    pub is_adopting: bool,
}

/// Why this node does not satisfy the `needs::` checks of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnmetCheck {
    /// This check has no result yet. Running members keep running, but none is started.
    Pending(String),
    /// This check fails. The group is stopped, whatever the cluster state says.
    Failed(String),
}

/// A change that the kernel or another program has made to an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AddressChange {
    /// Another program removed the address. It is restored at once (R-TAKE-7).
    Removed,
    /// The kernel lifetime expired. The address is not added again until a conflict probe finds it unused (R-LEASE-11).
    Expired,
    /// Another program changed the lifetime. It is corrected at once.
    LifetimeChanged,
    /// The interface has disappeared. The address is restored as soon as there is one
    /// ([`ExecutorInput::InterfaceChanged`]), with one attempt per second.
    InterfaceGone,
}

/// A resource with the parameters that it was started with, saved for the next daemon (R-TAKE-4).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartedResource {
    /// The definition with which the resource was started.
    pub spec: ResourceSpec,
    /// The resource's group, so that it is still stopped in order after its removal from the cluster state. If the
    /// group is unknown, the resource's own name is used.
    pub group: Option<GroupId>,
    /// The position in the group, starting at 0.
    pub position: usize,
}

/// A failure that waits for an operator (`on_fail block` and `stop`), for the next daemon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenFailure {
    /// True if a start has failed, and false if a monitor has.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_start: bool,
    /// The exit code of the agent.
    pub code: Option<i32>,
    /// The agent's error message.
    pub message: String,
}

/// An event that the executor handles.
#[derive(Clone, Debug)]
pub enum ExecutorInput<'a> {
    /// The current cluster state. It may be unrelated to the previous one, if a diverged epoch has won.
    ClusterStateChanged(&'a ClusterState),
    /// The actions that this node is now allowed to take.
    Permissions(Permissions),
    /// The configured behaviour of the executor.
    Policy(ExecutorPolicy),
    /// The graph of this node's files. It takes effect when the cluster state has the same digest of resources; until then the
    /// previous graph stays in effect.
    Graph {
        /// The graph.
        graph: Graph,
        /// The digest of the resources in the same files.
        digest: u64,
    },
    /// The circumstances of this node.
    Context(NodeContext),
    /// The groups whose `needs::` checks do not all pass on this node.
    UnmetChecks(BTreeMap<GroupId, UnmetCheck>),
    /// The other nodes that can respond to a change of the cluster state, each with its incarnation. Until this is given, all can.
    Peers(BTreeMap<NodeName, Incarnation>),
    /// The configured responses to failures.
    FailurePolicy(FailurePolicy),
    /// The previous daemon's failures that are waiting for an operator, read from /run. Sent at most once, before the
    /// first cluster state.
    OpenFailures(BTreeMap<ResourceId, OpenFailure>),
    /// An operation has finished.
    OpFinished(OpResult),
    /// The kernel or another program has changed an address.
    AddressChanged {
        /// The address resource.
        resource: ResourceId,
        /// The kind of change.
        change: AddressChange,
    },
    /// The interface for an address has appeared or disappeared. Initially it is assumed to exist.
    InterfaceChanged {
        /// The address resource.
        resource: ResourceId,
        /// True if this node has an interface for the address.
        present: bool,
    },
    /// All addresses that must not be added because a node already has them, each with the reason.
    ForeignAddresses(BTreeMap<ResourceId, String>),
    /// The driver will monitor the resource by itself once the current operation has finished. No monitor is due until
    /// the driver reports a change.
    MonitorDelegated {
        /// The resource.
        resource: ResourceId,
    },
    /// A process of a service has ended, or the driver has seen a change in a resource that it monitors. A monitor is
    /// due at once.
    ProcessEnded {
        /// The resource.
        resource: ResourceId,
    },
    /// The result of a conflict probe requested by [`ExecutorOutput::ProbeAddresses`] (R-TAKE-6).
    AddressProbed {
        /// The address resource.
        resource: ResourceId,
        /// True if no host has answered for long enough.
        clear: bool,
        /// The hardware address of the host that answered.
        answered_by: Option<String>,
    },
    /// The resources that the previous daemon had started, read from /run. Sent at most once, before the first cluster
    /// state.
    Started {
        /// The previous daemon's last [`ExecutorOutput::Started`].
        adoptable: Vec<StartedResource>,
    },
    /// The other clone instances have been notified of a pending action ([`ExecutorOutput::NotifyInstances`]).
    InstancesNotified {
        /// The resource that the notification was about.
        resource: ResourceId,
        /// The action that was announced.
        action: OpAction,
    },
    /// The deadline from [`crate::Executor::next_deadline`] has expired.
    Deadline,
    /// A request to stop all resources in order, permanently (R-LEAVE-1).
    StopEverything,
}

/// A report to the DC, repeated by the controller until [`crate::Executor::unconfirmed_reports`] lacks it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutgoingReport {
    /// The sequence number, for [`hearth_cib::Report::number`].
    pub number: u64,
    /// The resource that the report is about.
    pub resource: ResourceId,
    /// The highest assignment id that had been applied when the state was measured or the operation was issued.
    pub upto: AssignmentId,
    /// The state or failure that is reported.
    #[serde(rename = "what")]
    pub kind: ReportKind,
}

impl OutgoingReport {
    /// Returns true if the report gives the assignment back, so that another node may start the resource (R-TAKE-1).
    pub fn releases_assignment(&self) -> bool {
        matches!(self.kind, ReportKind::Stopped | ReportKind::NotRunning | ReportKind::StartFailed { .. })
    }
}

/// The kind of a resource event, which determines its name in the timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ResourceEventKind {
    /// A start has been issued.
    Starting,
    /// A start has succeeded.
    Started,
    /// A stop has been issued.
    Stopping,
    /// A stop is confirmed.
    Stopped,
    /// A stop is confirmed, but TERM or KILL had to finish it (R-TAKE-8).
    StopForced,
    /// The resource was found running where it is assigned, and was left untouched (R-TAKE-4).
    Adopted,
    /// The resource was found running where it is not assigned, or with other parameters.
    FoundRunning,
    /// A probe gave no result.
    ProbeFailed,
    /// A start failed.
    StartFailed,
    /// A stop has failed.
    StopFailed,
    /// A monitor found that a started resource has stopped or failed.
    MonitorFailed,
    /// A start was cancelled because it is no longer wanted or allowed.
    StartCancelled,
    /// The resource has migrated live to another node.
    Sent,
    /// A live migration has failed on the source or the target.
    MigrationFailed,
    /// Another program has removed or changed an address.
    AddressDisturbed,
    /// An address has been restored.
    AddressRepaired,
    /// The kernel lifetime of an address, or the lease, has expired.
    AddressExpired,
    /// The node is no longer allowed to keep its resources.
    RightsEnded,
    /// Changed parameters were applied without a restart.
    Reloaded,
    /// A reload failed; a restart follows.
    ReloadFailed,
}

/// An event for the timeline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceEvent {
    /// The kind of event.
    pub kind: ResourceEventKind,
    /// The affected resource, or `None` if all are affected.
    pub resource: Option<ResourceId>,
    /// A one-sentence description.
    pub text: String,
}

/// An action that the caller must carry out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExecutorOutput {
    /// Run an operation.
    StartOp(OpRequest),
    /// Cancel an operation; its `OpFinished` will still arrive. For a finished operation, end the monitoring that the
    /// driver took over with it.
    CancelOp(OpId),
    /// Send a report to the DC. It must be persisted before it is sent (R-TAKE-1).
    Report(OutgoingReport),
    /// Every resource has been probed in this membership generation, and the cluster state shows all resulting reports.
    ProbesDone,
    /// Close the address gate for these addresses at once, and remove them before anything else (R-LEASE-5).
    #[serde(rename = "Shut")]
    WithdrawAddresses(Vec<ResourceId>),
    /// Announce an address (R-TAKE-7).
    Announce {
        /// The address resource.
        resource: ResourceId,
        /// True for a burst of announcements, and false for a single one.
        burst: bool,
    },
    /// The complete set of addresses that need a conflict probe before they may start (R-TAKE-6).
    #[serde(rename = "NeedWire")]
    ProbeAddresses(BTreeSet<ResourceId>),
    /// The reason why a resource is waiting has changed.
    Waiting {
        /// The resource.
        resource: ResourceId,
        /// The reason, or `None` if the resource is no longer waiting.
        reason: Option<String>,
        /// True if the resource should start, and the wait will not end by itself soon.
        blocks_start: bool,
    },
    /// Notify the other clone instances of an operation. After a pre-notification, the operation waits for
    /// [`ExecutorInput::InstancesNotified`].
    #[serde(rename = "TellCopies")]
    NotifyInstances {
        /// The clone instance or promoted role.
        resource: ResourceId,
        /// A start or a stop.
        action: OpAction,
        /// True after the operation, and false before it.
        is_done: bool,
    },
    /// Add an event to the timeline.
    #[serde(rename = "Note")]
    Event(ResourceEvent),
    /// Save the started resources in /run for the next daemon, replacing the previous list.
    Started(StartedList),
    /// Save the failures that are waiting for an operator in /run, replacing the previous list.
    OpenFailures(BTreeMap<ResourceId, OpenFailure>),
}

/// The reason for a deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ExecutorTimer {
    /// A stop, start or repair is tried again.
    Retry,
    /// A monitor is due.
    Monitor,
    /// An address is announced again.
    Announce,
}

/// The state of a resource on this node, as the status shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LocalState {
    /// Not probed yet.
    Unknown,
    /// Confirmed not running.
    Stopped,
    /// Being started.
    Starting,
    /// Running.
    Started,
    /// Being stopped.
    Stopping,
    /// Found failed; it is being restarted or stopped.
    Failed,
    /// A stop failed; it may be running and is tried again.
    Blocked,
}
