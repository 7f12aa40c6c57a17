//! The inputs and outputs of the executor.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_cib::{ClusterState, ReportKind};
use hearth_model::graph::{Edge, Graph};
use hearth_types::{
    AssignmentId, FailurePolicy, GroupId, Incarnation, NodeName, OpAction, OpId, OpRequest, OpResult, ResourceId,
    ResourceSpec, Timestamp,
};
use serde::{Deserialize, Serialize};

use crate::StartedResourceList;

/// The actions that this node is currently allowed to take (protocol section 3). Initially it may keep resources but
/// not start any.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permissions {
    /// True if the node may keep its resources. When this becomes false, addresses are withdrawn and stopped at once.
    /// [`ExecutorPolicy`] determines whether the other resources are stopped too.
    pub may_keep: bool,
    /// True if the node may start, restart and repair the resources that are assigned to it.
    pub may_start: bool,
    /// True if the node may only restart resources that have already run here under their current assignment. Other
    /// resources may be running on another node (R-MEM-6).
    pub restart_only: bool,
    /// True if `restart_only` applies to the groups that hold data, because this node may be out of date (R-MEM-12).
    pub blocks_data: bool,
    /// The time at which the permission to start resources expires, or `None` if it is valid until revoked. It is
    /// passed on to agents.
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
    pub stop_all_on_lease_loss: bool,
    /// The kernel lifetime with which an address is added (R-LEASE-11), or `None` for no limit.
    pub address_lifetime: Option<Duration>,
}

/// Circumstances of this node that the cluster state does not show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeContext {
    /// True if the node is shutting down or is not a member. It then stops resources that are not assigned to it, even
    /// unmanaged ones.
    pub is_releasing: bool,
    /// True if the node has started in maintenance mode without stored state, and is not a member yet. Services that it
    /// finds running are left running.
    pub is_adopting: bool,
}

/// The facts that tell whether an active resource without an assignment will be stopped.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannerIntentions {
    /// The nodes that are shutting down, and therefore stop their unmanaged resources too.
    pub leaving: BTreeSet<NodeName>,
    /// The removed roles whose instances stay promoted, because they will get another role of their clone.
    pub retained_promotions: BTreeSet<ResourceId>,
}

/// The reason why this node does not satisfy the `needs::` checks of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnmetCheck {
    /// The named check has no result yet. Running members of the group keep running, but none is started.
    Pending(String),
    /// The named check is failing. The group is stopped, even if the cluster state assigns it to this node.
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
    /// The address gate did not open, so the driver has removed the address. It must be acquired again, as if it had expired.
    Silenced,
}

impl AddressChange {
    /// Returns true if another node may have taken the address over, so that it must not simply be repaired (R-LEASE-11).
    pub fn ends_ownership(self) -> bool {
        matches!(self, AddressChange::Expired | AddressChange::Silenced)
    }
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
    /// For a resource that a change has removed, the nearest earlier member of its group that is still configured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_predecessor: Option<ResourceId>,
    /// For such a resource, the later members, without the removed ones that another of them lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_dependents: Vec<ResourceId>,
    /// The actions that the resource's stop waits for. They still apply if a change removes the resource at either end.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stop_edges: Vec<Edge>,
    /// For a check that has passed within a second of its last start, the milliseconds that it needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub passed_after_ms: Option<u32>,
}

/// A resource failure that an operator must clear (`on_fail block` or `stop`). It is saved so that it survives a daemon
/// restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnclearedFailure {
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
    /// The next cluster state may hold decisions that had to wait for a quorum or a disk, so their causes may have ended.
    LateDecisions,
    /// The actions that this node is now allowed to take.
    Permissions(Permissions),
    /// The configured behaviour of the executor.
    Policy(ExecutorPolicy),
    /// The ordering graph from this node's configuration files. It takes effect once the cluster state has the same
    /// resource digest. Until then, the previous graph stays in effect.
    Graph {
        /// The graph of ordered resource actions.
        graph: Graph,
        /// The digest of the resources in the files from which the graph was compiled.
        digest: u64,
    },
    /// The circumstances of this node.
    Context(NodeContext),
    /// The planner's intentions for the cluster state that follows. They take effect together with that state.
    Intentions(PlannerIntentions),
    /// The groups for which this node has accepted a step of the planner that is not decided yet. This takes effect with the next
    /// input, which may be the cluster state that contains the earlier steps.
    UndecidedGroups(BTreeSet<GroupId>),
    /// The groups whose `needs::` checks do not all pass on this node.
    UnmetChecks(BTreeMap<GroupId, UnmetCheck>),
    /// The peers that can respond to a change of the cluster state, each with its incarnation. Until this input is
    /// received, all peers are assumed to respond.
    Peers(BTreeMap<NodeName, Incarnation>),
    /// The configured responses to failures.
    FailurePolicy(FailurePolicy),
    /// The previous daemon's failures that are waiting for an operator, read from /run. Sent at most once, before the
    /// first cluster state.
    OpenFailures(BTreeMap<ResourceId, UnclearedFailure>),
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
    /// All virtual IPs that must not be added because they are already configured on a node, each with the reason.
    ConflictingAddresses(BTreeMap<ResourceId, String>),
    /// The driver will monitor the resource by itself once the current operation has finished. No monitor is due until
    /// the driver reports a change.
    MonitorDelegated {
        /// The resource whose monitoring the driver takes over.
        resource: ResourceId,
    },
    /// A service's process has exited, or the driver has seen a change in a resource that it monitors. The resource is
    /// monitored immediately.
    ProcessExited {
        /// The resource whose process has exited or whose state has changed.
        resource: ResourceId,
    },
    /// The result of a conflict probe requested by [`ExecutorOutput::ProbeAddresses`] (R-TAKE-6).
    AddressProbed {
        /// The address resource.
        resource: ResourceId,
        /// True if no host has answered for long enough.
        is_unused: bool,
        /// The hardware address of the host that answered.
        answered_by: Option<String>,
    },
    /// The resources that the previous daemon had started, read from /run. Sent at most once, before the first cluster
    /// state.
    Started {
        /// The resources that the previous daemon last saved as started.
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

/// A resource report for the DC. The controller resends it for as long as [`crate::Executor::unconfirmed_reports`]
/// lists it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutgoingReport {
    /// The sequence number, for [`hearth_cib::Report::number`].
    pub number: u64,
    /// The resource that the report is about.
    pub resource: ResourceId,
    /// The highest assignment id that had been applied when the state was measured or the operation was issued.
    pub applied_index: AssignmentId,
    /// The state or failure that is reported.
    pub kind: ReportKind,
}

impl OutgoingReport {
    /// Returns true if the report releases this node's assignment, so that another node may start the resource
    /// (R-TAKE-1).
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
    /// The resource has stopped, but only after its processes were sent SIGTERM or SIGKILL (R-TAKE-8).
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
    /// A start or stop has outlasted its timeout, and is still in progress.
    Delayed,
    /// A check has not passed as soon after a restart as it did before.
    CheckOverdue,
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
    /// Cancel an operation; its result is still delivered as `OpFinished`. If the operation has already finished, end
    /// the recurring monitor that it delegated to the driver.
    CancelOp(OpId),
    /// Send a report to the DC. It must be persisted before it is sent (R-TAKE-1).
    Report(OutgoingReport),
    /// Every resource has been probed in this membership generation, and the cluster state shows all resulting reports.
    ProbesDone,
    /// Close the address gate for these addresses at once, and remove them before anything else (R-LEASE-5).
    WithdrawAddresses(Vec<ResourceId>),
    /// Announce an address (R-TAKE-7).
    Announce {
        /// The address resource.
        resource: ResourceId,
        /// True for a burst of announcements, and false for a single one.
        burst: bool,
    },
    /// The complete set of addresses that need a conflict probe before they may start (R-TAKE-6).
    ProbeAddresses(BTreeSet<ResourceId>),
    /// The reason why a resource is waiting has changed.
    Waiting {
        /// The resource whose reason for waiting has changed.
        resource: ResourceId,
        /// The reason, or `None` if the resource is no longer waiting.
        reason: Option<String>,
        /// True if the resource should start, but is blocked by a cause that will not go away by itself soon.
        blocks_start: bool,
    },
    /// Notify the other clone instances of an operation. After a pre-notification, the operation waits for
    /// [`ExecutorInput::InstancesNotified`].
    NotifyInstances {
        /// The clone instance or promoted role.
        resource: ResourceId,
        /// The action that the instances are notified of: a start or a stop.
        action: OpAction,
        /// True after the operation, and false before it.
        is_done: bool,
    },
    /// Add an event to the timeline.
    Event(ResourceEvent),
    /// Save the started resources in /run for the next daemon, replacing the previous list.
    Started(StartedResourceList),
    /// Save the failures that are waiting for an operator in /run, replacing the previous list.
    OpenFailures(BTreeMap<ResourceId, UnclearedFailure>),
}

/// The reason for a deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ExecutorTimer {
    /// A stop, start or repair is tried again, or has outlasted its timeout.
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
    /// The resource has not been probed yet.
    Unknown,
    /// The resource is confirmed to be stopped.
    Stopped,
    /// The resource is being started.
    Starting,
    /// The resource is running.
    Started,
    /// The resource is being stopped.
    Stopping,
    /// The resource has failed, and is being restarted or stopped.
    Failed,
    /// A stop of the resource has failed. The resource may still be running, and the stop will be retried.
    Blocked,
}
