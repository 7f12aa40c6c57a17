//! The state of one resource on this node.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_model::graph::Operations;
use hearth_types::{AssignmentId, GroupId, OpAction, OpId, ResourceId, ResourceSpec, Timestamp};
use serde::{Deserialize, Serialize};

use crate::evaluation::Effect;
use crate::{AddressChange, LocalState};

/// The known state of a resource on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ResourcePhase {
    /// Not probed yet.
    Unknown,
    /// Confirmed not running.
    Stopped,
    /// Running.
    Running,
    /// An address of this node that is missing or was altered. It is restored without a stop.
    #[serde(rename = "Gone")]
    Missing,
    /// The resource may be partly running and cannot be relied on, so it must be stopped first.
    Dirty(DirtyReason),
}

/// The reason why a resource must be stopped before it can start again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DirtyReason {
    /// A start failed; reported when the stop is confirmed.
    StartFailed { code: Option<i32>, message: String },
    /// A start was cancelled.
    Cancelled,
    /// The resource failed while running, or could not be probed.
    Failed,
    /// The resource has migrated to another node. Its remains are cleaned up once it is running there.
    #[serde(rename = "Sent")]
    Migrated,
}

/// An operation in progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RunningOp {
    pub id: OpId,
    pub action: OpAction,
    /// The applied index when the operation was issued, up to which its result is valid (R-TAKE-1).
    pub upto: AssignmentId,
    /// The definition with which the operation was issued.
    pub spec: Arc<ResourceSpec>,
    pub not_after: Option<Timestamp>,
    pub cancelled: bool,
    /// True if the driver will monitor the resource by itself after this operation.
    #[serde(default)]
    #[serde(rename = "watched")]
    pub delegates_monitor: bool,
}

/// One resource on this node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LocalResource {
    /// The latest definition from the cluster state.
    pub spec: Arc<ResourceSpec>,
    /// The definition with which the resource was started, while it may be running. A stop must use this one.
    #[serde(rename = "running")]
    pub started_spec: Option<Arc<ResourceSpec>>,
    /// The group according to the latest cluster state that had the resource. `position` is the index in that group.
    pub group: GroupId,
    pub position: usize,
    /// True if the resource is in the model, and not just an orphan.
    pub in_model: bool,
    pub state: ResourcePhase,
    pub op: Option<RunningOp>,
    /// The highest assignment id given back by a report. Nothing is started under it or a lower id again (R-TAKE-1).
    pub spent: AssignmentId,
    /// True while the resource is being restarted in place. Later members of its group must not run meanwhile.
    pub restarting: bool,
    /// True if the resource has run here, and cannot have been assigned to another node since.
    #[serde(default)]
    pub has_run: bool,
    /// True for an address that this node has added or adopted. It can be restored without a conflict probe.
    #[serde(rename = "taken")]
    pub is_acquired: bool,
    /// True for an address that this node lost involuntarily, so that a conflict probe must precede its start
    /// (R-TAKE-6).
    #[serde(rename = "wire_owed")]
    pub needs_conflict_probe: bool,
    /// True for an address that was removed because the lease ended, and that has not been stopped yet.
    pub withdrawn: bool,
    /// A change made to the address while it was being added, to be handled when that operation has finished.
    #[serde(rename = "disturbed")]
    pub pending_change: Option<AddressChange>,
    /// True if this node has an interface for the address.
    #[serde(rename = "home")]
    pub has_interface: bool,
    /// True if the current failure has been reported as a failed stop or a failed repair.
    #[serde(rename = "trouble_reported")]
    pub is_error_reported: bool,
    /// The earliest time for the next start or repair.
    pub retry_at: Timestamp,
    /// The earliest time for retrying a failed stop.
    pub stop_retry_at: Timestamp,
    /// When this incarnation last issued a start.
    pub started_at: Option<Timestamp>,
    /// When the last repair was issued. `repairs` counts them since the address was acquired.
    pub repaired_at: Option<Timestamp>,
    pub repairs: u32,
    pub monitor_at: Option<Timestamp>,
    /// The operation since which the driver has been monitoring the resource by itself.
    #[serde(default)]
    #[serde(rename = "watched")]
    pub delegated_monitor: Option<OpId>,
    pub announce_at: Option<Timestamp>,
    /// The number of announcements since the address was acquired.
    pub announced: u32,
    /// The last reported reason why the resource is waiting.
    pub waiting: Option<String>,
    /// True if the resource was found stopped during maintenance, so that it stays stopped until maintenance ends.
    #[serde(default)]
    #[serde(rename = "left_off")]
    pub stopped_in_maintenance: bool,
    /// True if the resource has not been monitored since maintenance. If it is then found stopped, an operator left it
    /// so, and that is not a failure.
    #[serde(default)]
    #[serde(rename = "unwatched")]
    pub needs_monitor: bool,
    /// True if a failure has been reported and is not being acted on.
    #[serde(default)]
    pub ignored: bool,
    /// The action that is waiting until the other clone instances have been notified.
    #[serde(default)]
    #[serde(rename = "word")]
    pub notification: Option<PendingNotification>,
    /// True if another node is migrating the resource here, or may have done so. It then counts as held (R-TAKE-11).
    #[serde(default)]
    #[serde(rename = "arrives")]
    pub may_arrive: bool,
    /// The applied index when the last successful stop was issued.
    #[serde(default)]
    #[serde(rename = "swept")]
    pub last_stop_index: AssignmentId,
    /// The resource's `op` definitions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub operations: Operations,
    /// When each of [`Operations::explicit_monitors`] is due; empty until they are scheduled.
    #[serde(default, skip_serializing_if = "is_default")]
    pub monitors_due: Vec<Timestamp>,
    /// True if a mandatory predecessor is down or going down.
    #[serde(default, skip_serializing_if = "is_default")]
    #[serde(rename = "is_undermined")]
    pub lacks_predecessor: bool,
    /// The resource's effect on its dependents.
    #[serde(default, skip_serializing_if = "is_default")]
    pub effect: Effect,
    /// True if the resource is not expected to start soon, so that optional orders do not wait for it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_stalled: bool,
    /// True if the changed parameters could not be reloaded.
    #[serde(default, skip_serializing_if = "is_default")]
    pub reload_failed: bool,
    /// True if the resource was restarted under a dependent on an unresponsive node, so that its start is not reported
    /// yet.
    #[serde(default, skip_serializing_if = "is_default")]
    pub withholds_start: bool,
    /// True if the demotion of this role has failed, so that stopping its clone instance ends the role.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ends_with_instance: bool,
    /// Set if the resource was found running although Hearth did not start it, and `multiple-active` is configured.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sighting: Option<Sighting>,
    /// True if the change that added this resource also removed resources that are still active on this node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_replacement: bool,
}

/// Returns true for a value that need not be stored.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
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
            spent: AssignmentId(0),
            restarting: false,
            has_run: false,
            is_acquired: false,
            needs_conflict_probe: false,
            withdrawn: false,
            pending_change: None,
            has_interface: true,
            is_error_reported: false,
            retry_at: Timestamp::ZERO,
            stop_retry_at: Timestamp::ZERO,
            started_at: None,
            repaired_at: None,
            repairs: 0,
            monitor_at: None,
            delegated_monitor: None,
            announce_at: None,
            announced: 0,
            waiting: None,
            stopped_in_maintenance: false,
            needs_monitor: false,
            ignored: false,
            notification: None,
            may_arrive: false,
            last_stop_index: AssignmentId(0),
            operations: Operations::default(),
            monitors_due: Vec::new(),
            lacks_predecessor: false,
            is_replacement: false,
            effect: Effect::None,
            is_stalled: false,
            reload_failed: false,
            withholds_start: false,
            ends_with_instance: false,
            sighting: None,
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

    /// Returns true while an operation is changing its state.
    pub(crate) fn is_changing(&self) -> bool {
        self.op.as_ref().is_some_and(|op| !matches!(op.action, OpAction::Probe | OpAction::Monitor))
    }

    /// Returns true if maintenance may leave the resource as it is (R-TAKE-10). An action that began earlier is
    /// completed first.
    pub(crate) fn can_be_left_untouched(&self) -> bool {
        match self.state {
            ResourcePhase::Running | ResourcePhase::Missing | ResourcePhase::Dirty(DirtyReason::Failed) => {
                self.op.as_ref().is_none_or(|op| op.action == OpAction::Monitor)
            }
            ResourcePhase::Stopped => self.stopped_in_maintenance,
            ResourcePhase::Unknown | ResourcePhase::Dirty(_) => false,
        }
    }

    /// Records that the resource is confirmed to be stopped on this node.
    pub(crate) fn set_stopped(&mut self) {
        self.state = ResourcePhase::Stopped;
        self.started_spec = None;
        (self.stopped_in_maintenance, self.needs_monitor, self.ignored) = (false, false, false);
        self.is_acquired = false;
        self.withdrawn = false;
        self.is_error_reported = false;
        self.stop_retry_at = Timestamp::ZERO;
        self.repairs = 0;
        (self.reload_failed, self.ends_with_instance) = (false, false);
        self.monitor_at = None;
        self.monitors_due.clear();
        self.announce_at = None;
    }

    pub(crate) fn is_doing(&self, action: OpAction) -> bool {
        self.op.as_ref().is_some_and(|op| op.action == action)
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

    /// Returns true while a stopped resource is being probed again. It still counts as stopped.
    pub(crate) fn is_reprobing(&self) -> bool {
        self.state == ResourcePhase::Stopped && self.is_doing(OpAction::Probe)
    }

    /// Returns true if the resource may be active, or an operation other than a recurring probe is running on it.
    pub(crate) fn is_held(&self) -> bool {
        self.state != ResourcePhase::Stopped || self.may_arrive || (self.op.is_some() && !self.is_reprobing())
    }

    /// Returns true if the resource is held for a reason other than not having been probed yet.
    pub(crate) fn is_known_held(&self) -> bool {
        self.is_held() && (self.state != ResourcePhase::Unknown || self.is_doing(OpAction::Start))
    }

    /// Returns the interval between probes of a resource that should not be running, or `None` if its monitor is
    /// disabled.
    pub(crate) fn probe_period(&self) -> Option<Duration> {
        OpAction::Probe.period(&self.spec)
    }

    /// Returns the time of the first monitor after a start. The delay is a fraction of the period that depends only on
    /// the name, so that monitors are spread out and every replay is identical.
    pub(crate) fn first_monitor(&self, id: &ResourceId, now: Timestamp) -> Option<Timestamp> {
        Some(Self::staggered(self.spec.monitor?, id, now))
    }

    /// Returns the time of the first recurring probe after a stop, staggered like the first monitor.
    pub(crate) fn first_probe(&self, id: &ResourceId, now: Timestamp) -> Option<Timestamp> {
        Some(Self::staggered(self.probe_period()?, id, now))
    }

    pub(crate) fn staggered(period: Duration, id: &ResourceId, now: Timestamp) -> Timestamp {
        let hash = id.as_str().bytes().fold(0u32, |hash, byte| hash.wrapping_mul(31).wrapping_add(u32::from(byte)));
        now + period / 2 + period / 128 * (hash % 64)
    }
}

/// The interval between attempts of a failed stop.
pub(crate) const STOP_RETRY: Duration = Duration::from_secs(5);
/// The interval between attempts to stop an address after the lease has ended.
pub(crate) const URGENT_RETRY: Duration = Duration::from_secs(1);
/// The delay before a cancelled stop or probe is retried.
pub(crate) const CANCEL_RETRY: Duration = Duration::from_millis(200);
/// The minimum interval between two repairs of an address (R-TAKE-7).
pub(crate) const REPAIR_PERIOD: Duration = Duration::from_secs(1);
/// The minimum interval between two restarts in place of a resource other than an address.
pub(crate) const RESTART_PERIOD: Duration = Duration::from_secs(2);
/// The number of announcements that use the short interval after an address was acquired.
pub(crate) const EARLY_ANNOUNCEMENTS: u32 = 3;
/// The interval between the early announcements.
pub(crate) const EARLY_ANNOUNCE_PERIOD: Duration = Duration::from_secs(1);
/// The interval between later announcements (R-TAKE-7).
pub(crate) const ANNOUNCE_PERIOD: Duration = Duration::from_secs(60);

/// An action that is waiting until the other clone instances have been notified of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PendingNotification {
    pub action: OpAction,
    /// True if all instances have been notified.
    #[serde(rename = "is_heard")]
    pub is_acknowledged: bool,
}

/// The progress of the report on an instance that Hearth did not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Sighting {
    /// The instance was found at this time, and the report waits until this node is a member.
    Found(Timestamp),
    /// The instance has been reported.
    Reported,
}
