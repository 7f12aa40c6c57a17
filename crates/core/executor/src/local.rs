//! The state of one resource on this node.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_model::graph::Operations;
use hearth_types::{AssignmentId, GroupId, OpAction, OpId, ResourceId, ResourceSpec, Timestamp};
use serde::{Deserialize, Serialize};

use crate::ownership::Ownership;
use crate::{AddressChange, LocalState};

/// The known state of a resource on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ResourcePhase {
    /// The resource has not been probed yet.
    Unknown,
    /// The resource is confirmed to be stopped.
    Stopped,
    /// The resource is running.
    Running,
    /// The resource is a virtual IP or route of this node that is missing or was altered. It is restored without a stop.
    Missing,
    /// The resource may be partly running and cannot be relied on, so it must be stopped first.
    Dirty(DirtyReason),
}

/// The reason why a resource must be stopped before it can start again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DirtyReason {
    /// A start has failed. The failure is reported once the cleanup stop has succeeded.
    StartFailed { code: Option<i32>, message: String },
    /// A start was cancelled.
    Cancelled,
    /// The resource failed while running, or could not be probed.
    Failed,
    /// The resource has migrated to another node. Its local leftovers are cleaned up with a stop once it is running
    /// there.
    Migrated,
}

/// The state that an adopting node presumes for a resource whose agent has no usable status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Presumption {
    /// The agent has reported the state, or has not been called yet.
    #[default]
    None,
    /// No other member of the group has been found running.
    Stopped,
    /// Another member of the group is running. The next probe passes that on to the agent.
    Running,
}

/// An operation in progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RunningOp {
    pub id: OpId,
    pub action: OpAction,
    /// The index of the last applied log entry when the operation was issued. The result covers only assignments up to
    /// this index (R-TAKE-1).
    pub applied_index: AssignmentId,
    /// The definition with which the operation was issued.
    pub spec: Arc<ResourceSpec>,
    pub not_after: Option<Timestamp>,
    pub cancelled: bool,
    /// True if the driver will monitor the resource by itself after this operation.
    pub delegates_monitor: bool,
    pub delay: Option<OpDelay>,
}

/// One resource on this node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LocalResource {
    /// The latest definition from the cluster state.
    pub spec: Arc<ResourceSpec>,
    /// The definition with which the resource was started, or `None` if it is known to be stopped. A stop must use this
    /// definition, not the latest one.
    pub started_spec: Option<Arc<ResourceSpec>>,
    /// The group that contained the resource in the latest cluster state that listed it.
    pub group: GroupId,
    pub position: usize,
    /// True if the resource is in the model, and not just an orphan.
    pub in_model: bool,
    pub state: ResourcePhase,
    pub op: Option<RunningOp>,
    /// The highest assignment id that this node has released by reporting the resource as stopped. The resource is
    /// never started under this id or a lower one again (R-TAKE-1).
    pub released_assignment: AssignmentId,
    /// True while the resource is being restarted in place. Later members of its group must not run meanwhile.
    pub restarting: bool,
    /// True if the resource has run here, and cannot have been assigned to another node since.
    pub has_run: bool,
    pub ownership: Ownership,
    /// A change made to the address while it was being added, to be handled when that operation has finished.
    pub pending_change: Option<AddressChange>,
    /// True if this node has an interface for the address.
    pub has_interface: bool,
    /// True if the current failure has been reported as a failed stop or a failed repair.
    pub is_error_reported: bool,
    /// The earliest time for the next start or repair.
    pub retry_at: Timestamp,
    /// The earliest time for retrying a failed stop.
    pub stop_retry_at: Timestamp,
    /// When this incarnation last issued a start.
    pub started_at: Option<Timestamp>,
    /// The time at which the last repair of the address or route was issued.
    pub repaired_at: Option<Timestamp>,
    pub repair_count: u32,
    /// For a route, the time until which another program may still be changing the network.
    pub settles_at: Timestamp,
    pub monitor_at: Option<Timestamp>,
    /// The operation that delegated the monitoring of this resource to the driver, if any.
    pub delegated_monitor: Option<OpId>,
    pub announce_at: Option<Timestamp>,
    /// The number of announcements since the address was acquired.
    pub announcement_count: u32,
    /// The last reported reason why the resource is waiting.
    pub waiting_reason: Option<String>,
    /// True if the resource was found stopped during maintenance, so that it stays stopped until maintenance ends.
    pub stopped_in_maintenance: bool,
    /// True if the resource was not found running before Hearth had to stop it in maintenance. Unlike
    /// `stopped_in_maintenance`, this outlasts the loss of the assignment (R-TAKE-10).
    pub must_stay_stopped: bool,
    /// True if the resource has not been monitored since maintenance ended. If the first monitor finds it stopped, that
    /// does not count as a failure, because an operator may have stopped it.
    pub needs_monitor: bool,
    /// True if a failure has been reported and is not being acted on.
    pub is_failure_ignored: bool,
    /// The action that is waiting until the other clone instances have been notified.
    pub notification: Option<PendingNotification>,
    /// True if another node is migrating the resource to this node, or may have done so. The resource then counts as
    /// possibly active here (R-TAKE-11).
    pub has_incoming_migration: bool,
    /// The index of the last applied log entry when the last successful stop was issued.
    pub last_stop_index: AssignmentId,
    /// The resource's `op` definitions.
    pub operations: Operations,
    /// When each of [`Operations::explicit_monitors`] is due; empty until they are scheduled.
    pub monitors_due: Vec<Timestamp>,
    /// True if the resource is not expected to start soon, so that optional orders do not wait for it.
    pub is_stalled: bool,
    /// True if the resource kept running while a mandatory predecessor was gone, because a dependent could not stop. It restarts
    /// as soon as that is possible.
    pub has_outlived_predecessor: bool,
    /// True if the changed parameters could not be reloaded.
    pub reload_failed: bool,
    /// True if the resource was restarted while a dependent on an unresponsive node could not be stopped. The start is
    /// not reported until that dependent has stopped or its node is lost.
    pub withholds_start_report: bool,
    /// True if the demotion of this promoted role has failed. The role is then ended by stopping its clone instance.
    pub ends_with_instance: bool,
    /// Set if the resource was found running although Hearth did not start it, and `multiple-active` is configured.
    pub unexpected_instance: Option<UnexpectedInstance>,
    /// True if the configuration change that added this resource also removed resources that are still active on this
    /// node.
    pub is_replacement: bool,
    /// See [`crate::StartedResource::former_predecessor`].
    pub former_predecessor: Option<ResourceId>,
    /// See [`crate::StartedResource::former_dependents`].
    pub former_dependents: Vec<ResourceId>,
    pub presumption: Presumption,
    /// See [`crate::StartedResource::passed_after_ms`].
    pub passed_after_ms: Option<u32>,
    /// True for a check that has not been started since a member of its group failed.
    pub follows_failure: bool,
    /// For a check that is starting after a failure, the time from which the restart counts as not having helped.
    pub repair_due_at: Option<Timestamp>,
}

impl LocalResource {
    pub(crate) fn new(spec: Arc<ResourceSpec>, group: GroupId) -> LocalResource {
        LocalResource {
            spec,
            started_spec: None,
            group,
            position: 0,
            in_model: false,
            state: ResourcePhase::Unknown,
            op: None,
            released_assignment: AssignmentId(0),
            restarting: false,
            has_run: false,
            ownership: Ownership::Free,
            pending_change: None,
            has_interface: true,
            is_error_reported: false,
            retry_at: Timestamp::ZERO,
            stop_retry_at: Timestamp::ZERO,
            started_at: None,
            repaired_at: None,
            repair_count: 0,
            settles_at: Timestamp::ZERO,
            monitor_at: None,
            delegated_monitor: None,
            announce_at: None,
            announcement_count: 0,
            waiting_reason: None,
            stopped_in_maintenance: false,
            must_stay_stopped: false,
            needs_monitor: false,
            is_failure_ignored: false,
            notification: None,
            has_incoming_migration: false,
            last_stop_index: AssignmentId(0),
            operations: Operations::default(),
            monitors_due: Vec::new(),
            is_replacement: false,
            former_predecessor: None,
            former_dependents: Vec::new(),
            is_stalled: false,
            has_outlived_predecessor: false,
            reload_failed: false,
            withholds_start_report: false,
            ends_with_instance: false,
            unexpected_instance: None,
            presumption: Presumption::None,
            passed_after_ms: None,
            follows_failure: false,
            repair_due_at: None,
        }
    }

    pub(crate) fn is_address(&self) -> bool {
        self.spec.address().is_some()
    }

    /// Returns true if the resource is known to be at least partly active, so that a stop would have an effect.
    pub(crate) fn is_active(&self) -> bool {
        matches!(self.state, ResourcePhase::Running | ResourcePhase::Missing | ResourcePhase::Dirty(_))
    }

    /// Returns the definition with which the resource was started, or the current one if it is not running.
    pub(crate) fn active_spec(&self) -> Arc<ResourceSpec> {
        self.started_spec.clone().unwrap_or_else(|| self.spec.clone())
    }

    /// Returns true while an operation other than a probe or monitor is running on the resource.
    pub(crate) fn is_changing_state(&self) -> bool {
        self.op.as_ref().is_some_and(|op| !matches!(op.action, OpAction::Probe | OpAction::Monitor))
    }

    /// Returns true if the resource's current state may be left unchanged during maintenance (R-TAKE-10). An action
    /// that began before maintenance is completed first.
    pub(crate) fn can_be_left_untouched(&self) -> bool {
        match self.state {
            ResourcePhase::Running | ResourcePhase::Missing | ResourcePhase::Dirty(DirtyReason::Failed) => {
                !self.is_changing_state()
            }
            ResourcePhase::Stopped => self.stopped_in_maintenance,
            ResourcePhase::Unknown | ResourcePhase::Dirty(_) => false,
        }
    }

    /// Resets every log index that this resource has stored, so that none covers an assignment of another log.
    pub(crate) fn forget_log_indices(&mut self) {
        self.released_assignment = AssignmentId(0);
        self.last_stop_index = AssignmentId(0);
        if let Some(op) = &mut self.op {
            op.applied_index = AssignmentId(0);
        }
    }

    /// Records that the resource is confirmed to be stopped on this node.
    pub(crate) fn set_stopped(&mut self) {
        self.state = ResourcePhase::Stopped;
        self.started_spec = None;
        self.stopped_in_maintenance = false;
        self.needs_monitor = false;
        self.is_failure_ignored = false;
        self.ownership.release();
        self.is_error_reported = false;
        self.stop_retry_at = Timestamp::ZERO;
        (self.repair_count, self.settles_at) = (0, Timestamp::ZERO);
        self.reload_failed = false;
        self.has_outlived_predecessor = false;
        self.ends_with_instance = false;
        self.monitor_at = None;
        self.monitors_due.clear();
        self.announce_at = None;
    }

    pub(crate) fn is_running_action(&self, action: OpAction) -> bool {
        self.op.as_ref().is_some_and(|op| op.action == action)
    }

    /// Returns true if an address has expired or been withdrawn while its start is still in progress.
    pub(crate) fn is_lost_while_starting(&self) -> bool {
        self.pending_change.is_some_and(AddressChange::ends_ownership)
    }

    /// Returns the state as the status shows it.
    pub(crate) fn reported_state(&self) -> LocalState {
        match (&self.op.as_ref().map(|op| op.action), &self.state) {
            (Some(OpAction::Start | OpAction::MigrateFrom), ResourcePhase::Stopped) => LocalState::Starting,
            (Some(OpAction::Stop), _) if !self.is_error_reported => LocalState::Stopping,
            (_, ResourcePhase::Unknown) => LocalState::Unknown,
            (_, ResourcePhase::Stopped) => LocalState::Stopped,
            (_, ResourcePhase::Running | ResourcePhase::Missing) => LocalState::Started,
            (_, ResourcePhase::Dirty(_)) if self.is_error_reported => LocalState::Blocked,
            (_, ResourcePhase::Dirty(_)) => LocalState::Failed,
        }
    }

    /// Returns true if a probe of the resource only decides whether it may start again in maintenance.
    pub(crate) fn is_probed_before_stop(&self) -> bool {
        self.must_stay_stopped && self.is_active()
    }

    /// Returns true while a stopped resource is being probed again. It still counts as stopped.
    pub(crate) fn is_reprobing(&self) -> bool {
        self.state == ResourcePhase::Stopped && self.is_running_action(OpAction::Probe)
    }

    /// Returns true if the resource may be active, or an operation other than a recurring probe is running on it.
    pub(crate) fn may_be_active(&self) -> bool {
        self.state != ResourcePhase::Stopped
            || self.has_incoming_migration
            || (self.op.is_some() && !self.is_reprobing())
    }

    /// Returns true if there is evidence that the resource may be active. A resource that has merely not been probed
    /// yet does not count.
    pub(crate) fn is_known_active(&self) -> bool {
        self.may_be_active() && (self.state != ResourcePhase::Unknown || self.is_running_action(OpAction::Start))
    }

    /// Returns the interval between probes of a resource that should not be running, or `None` if its monitor is
    /// disabled.
    pub(crate) fn probe_period(&self) -> Option<Duration> {
        OpAction::Probe.period(&self.spec)
    }

    /// Returns the time of the first monitor after a start. The delay is a fraction of the period that depends only on
    /// the name, so that monitors are spread out and every replay is identical.
    pub(crate) fn first_monitor_at(&self, id: &ResourceId, now: Timestamp) -> Option<Timestamp> {
        Some(Self::staggered_deadline(self.spec.monitor?, id, now))
    }

    /// Returns the time of the first recurring probe after a stop, staggered like the first monitor.
    pub(crate) fn first_probe_at(&self, id: &ResourceId, now: Timestamp) -> Option<Timestamp> {
        Some(Self::staggered_deadline(self.probe_period()?, id, now))
    }

    pub(crate) fn staggered_deadline(period: Duration, id: &ResourceId, now: Timestamp) -> Timestamp {
        let hash = id.as_str().bytes().fold(0u32, |hash, byte| hash.wrapping_mul(31).wrapping_add(u32::from(byte)));
        now + period / 2 + period / 128 * (hash % 64)
    }
}

/// The interval between attempts of a failed stop.
pub(crate) const STOP_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The interval between attempts to stop an address after the lease has ended.
pub(crate) const ADDRESS_STOP_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before a cancelled stop or probe is retried.
pub(crate) const CANCEL_RETRY_DELAY: Duration = Duration::from_millis(200);
/// The longest time for which a probe delays a stop in maintenance. The lease may have ended.
pub(crate) const PROBE_BEFORE_STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// The minimum interval between two repairs of an address (R-TAKE-7).
pub(crate) const REPAIR_PERIOD: Duration = Duration::from_secs(1);
/// The minimum interval between two restarts in place of a resource other than an address.
pub(crate) const RESTART_PERIOD: Duration = Duration::from_secs(2);
/// The number of announcements that are sent at the short interval after a virtual IP was added.
pub(crate) const EARLY_ANNOUNCEMENTS: u32 = 3;
/// The interval between the first few announcements of a newly added virtual IP.
pub(crate) const EARLY_ANNOUNCE_PERIOD: Duration = Duration::from_secs(1);
/// The interval between the periodic announcements of a virtual IP, after the first few (R-TAKE-7).
pub(crate) const ANNOUNCE_PERIOD: Duration = Duration::from_secs(60);

/// An action that is waiting until the other clone instances have been notified of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PendingNotification {
    pub action: OpAction,
    /// True if all instances have been notified.
    pub is_acknowledged: bool,
}

/// The progress of the report on an instance that Hearth did not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum UnexpectedInstance {
    /// The instance was found at the given time. It will be reported once this node is a member.
    Found(Timestamp),
    /// The instance has been reported.
    Reported,
}

/// The timing of a start or stop in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OpDelay {
    pub(crate) timeout: Duration,
    /// The time at which the operation will count as delayed, or `None` once it does.
    pub delayed_at: Option<Timestamp>,
}

impl OpDelay {
    /// Returns the timing of an operation that is issued at `now`, or `None` if it cannot outlast its timeout.
    pub(crate) fn new(
        resource: &LocalResource,
        action: OpAction,
        timeout: Duration,
        now: Timestamp,
    ) -> Option<OpDelay> {
        let may_overrun = matches!(action, OpAction::Start | OpAction::Stop) && !resource.is_address();
        let timeout = timeout.min(MAX_UNREPORTED_TIME);
        may_overrun.then(|| OpDelay { timeout, delayed_at: Some(now + timeout + DELAY_MARGIN) })
    }
}

/// The time after which an operation counts as delayed even if its timeout is longer, so that an operator can end it.
const MAX_UNREPORTED_TIME: Duration = Duration::from_secs(60);
/// The time after its timeout at which an operation counts as delayed. Most operations that are killed at their timeout
/// have ended by then.
pub(crate) const DELAY_MARGIN: Duration = Duration::from_secs(1);
