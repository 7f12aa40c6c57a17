//! Updates the state of a resource when an operation on it has finished.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;
use hearth_cib::ReportKind;
use hearth_types::{OnFail, OpAction, OpOutcome, OpResult, ResourceId, Timestamp};

use crate::changes::is_same_definition;
use crate::executor::emit_event;
use crate::local::{
    CANCEL_RETRY_DELAY, DirtyReason, EARLY_ANNOUNCE_PERIOD, LocalResource, REPAIR_PERIOD, ResourcePhase, RunningOp,
};
use crate::outbox::local_member;
use crate::outcome::{failure_of, timeout_message};
use crate::ownership::Ownership;
use crate::reporting::align_announcement;
use crate::{Executor, ExecutorOutput, ResourceEventKind};

/// The interval between the executor's own monitors of a resource whose monitoring is delegated to the driver. It is
/// long because the driver reports any change at once.
const DELEGATED_MONITOR_PERIOD: Duration = Duration::from_secs(24 * 3600);
/// The exit code with which an agent reports that its software is not installed, and therefore not running.
const EXIT_NOT_INSTALLED: i32 = 5;

impl Executor {
    pub(crate) fn on_operation_finished(&mut self, now: Timestamp, result: OpResult, out: &mut Vec<ExecutorOutput>) {
        let Some(id) = self.resource_of_operation(result.id) else { return };
        self.mark_dirty(&id);
        let Some(op) = self.resources.get_mut(&id).and_then(|resource| resource.op.take()) else { return };
        self.notify_completed(&id, &op, &result, out);
        match (op.action, &result.outcome, &result.remark) {
            // The first error stays, because a process id in it must not cause a write at every monitor.
            (OpAction::Monitor, OpOutcome::Ok, Some(error)) => {
                _ = self.script_errors.entry(id.clone()).or_insert(error.clone())
            }
            (_, OpOutcome::Cancelled, _) => {}
            _ => _ = self.script_errors.remove(&id),
        }

        match op.action {
            OpAction::Probe if self.resources.get(&id).is_some_and(LocalResource::is_probed_before_stop) => {
                let is_running = result.outcome == OpOutcome::Ok && result.remark.is_none();
                self.resources.entry(id.clone()).and_modify(|resource| resource.must_stay_stopped = !is_running);
            }
            OpAction::Probe if result.outcome == OpOutcome::Ok && self.may_have_probed_removed_resource(&id) => {
                self.on_probe_finished(now, &id, &op, OpOutcome::NotRunning, out);
            }
            OpAction::Probe => {
                if result.outcome == OpOutcome::Ok {
                    self.record_unexpected_instance(now, &id);
                }
                let is_first = self.resources.get(&id).is_some_and(|resource| resource.state == ResourcePhase::Unknown);
                let was_adoptable = self.adoptable_resources.contains_key(&id);
                let lacks_status = result.outcome == OpOutcome::NotRunning && result.remark.is_some();
                self.on_probe_finished(now, &id, &op, result.outcome, out);
                if was_adoptable {
                    self.end_replacements(&op.spec);
                }
                if is_first {
                    self.begin_replacements(&id);
                    self.presume_members_running(&id, lacks_status);
                }
            }
            OpAction::Start => {
                if result.outcome == OpOutcome::Ok
                    && self.resources.get(&id).is_some_and(|it| it.is_address() && it.has_run)
                {
                    self.recheck_routes(now);
                }
                self.on_start_finished(now, &id, &op, &result, out);
                self.fail_instance_of_role(&id, op.action, &result.outcome);
            }
            OpAction::Stop => {
                self.on_stop_finished(now, &id, &op, &result, out);
                self.end_replacements(&op.spec);
            }
            OpAction::Monitor => {
                self.on_monitor_finished(now, &id, &op, result.outcome.clone(), out);
                self.begin_repair(&id);
                self.fail_instance_of_role(&id, op.action, &result.outcome);
            }
            OpAction::Reload => self.on_reload_finished(now, &id, &op, &result, out),
            // The driver's recurring monitor continues through a notification.
            OpAction::Notify => return,
            OpAction::MigrateTo | OpAction::MigrateFrom => self.on_migration_finished(now, &id, &op, &result, out),
        }

        if let Some(resource) = self.resources.get_mut(&id) {
            resource.delegated_monitor = op.delegates_monitor.then_some(op.id);
            resource.monitor_at =
                if op.delegates_monitor { Some(now + DELEGATED_MONITOR_PERIOD) } else { resource.monitor_at };
            resource.hasten_route_monitor(now);
        }
    }

    /// Returns true for a numbered instance or promoted role that a configuration change has added to this running node.
    /// Starting such an instance is not a restart, because the other instances have been serving the dependents.
    fn is_added_instance(&self, id: &ResourceId) -> bool {
        let member = self.cluster_state.as_ref().and_then(|state| local_member(state, &self.local, self.incarnation));
        member.is_some_and(|node| node.has_probed)
            && self.agreed_state(id).is_none()
            && self
                .resources
                .get(id)
                .is_some_and(|resource| resource.spec.is_promoted_role() || resource.spec.is_numbered())
    }

    /// Handles the result of a probe. A resource that is running where it is assigned, with the same parameters, is
    /// adopted (R-TAKE-4).
    fn on_probe_finished(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        op: &RunningOp,
        outcome: OpOutcome,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let is_assigned = self.is_assigned_here(id);
        let outcome =
            if outcome != OpOutcome::Cancelled && self.is_redundant_role(id) { OpOutcome::NotRunning } else { outcome };
        if self.resources.get(id).is_some_and(|resource| resource.state == ResourcePhase::Stopped) {
            return self.on_recurring_probe_finished(now, id, &outcome, is_assigned, out);
        }

        let adoptable = self.adoptable_resources.remove(id);
        let passed_after_ms = adoptable.as_ref().and_then(|started| started.passed_after_ms);
        let adoptable = adoptable.map(|started| started.spec);
        let is_added_instance = self.is_added_instance(id);
        let in_maintenance = self.is_in_maintenance(id) || self.is_only_monitored(id);
        let Some(resource) = self.resources.get_mut(id) else { return };
        let failure = match outcome {
            OpOutcome::Ok => {
                // If the previous daemon left no definition, assume the one in the cluster state, because the id
                // includes the arguments.
                let running = adoptable.map_or_else(|| op.spec.clone(), Into::into);
                let is_unchanged = is_same_definition(&running, &resource.spec);
                resource.started_spec = Some(if is_unchanged { resource.spec.clone() } else { running });
                resource.state = ResourcePhase::Running;
                resource.passed_after_ms = passed_after_ms;
                resource.ownership.adopt();
                resource.monitor_at = resource.first_monitor_at(id, now);
                resource.announce_at = resource.is_address().then_some(now);

                return match (is_assigned, is_unchanged) {
                    (true, true) => emit_event(
                        out,
                        ResourceEventKind::Adopted,
                        Some(id),
                        "found running as expected; leaving it running",
                    ),
                    (true, false) => emit_event(
                        out,
                        ResourceEventKind::FoundRunning,
                        Some(id),
                        "found running with different parameters; restarting it",
                    ),
                    (false, _) if in_maintenance => emit_event(
                        out,
                        ResourceEventKind::FoundRunning,
                        Some(id),
                        "found running while it is unmanaged",
                    ),
                    (false, _) => emit_event(
                        out,
                        ResourceEventKind::FoundRunning,
                        Some(id),
                        "found running, but it should not run here",
                    ),
                };
            }
            OpOutcome::NotRunning | OpOutcome::Failed { code: Some(EXIT_NOT_INSTALLED), .. } => {
                resource.set_stopped();
                // If the resource is assigned here, it has stopped outside Hearth's control. The later members of its
                // group have then lost their predecessor. If it is an address, another node may have taken it over
                // since.
                resource.restarting = is_assigned && !resource.is_address() && !is_added_instance;
                if is_assigned && resource.is_address() {
                    resource.ownership.contest();
                }
                resource.stopped_in_maintenance = is_assigned && in_maintenance;
                return;
            }
            OpOutcome::Cancelled => {
                resource.retry_at = now + CANCEL_RETRY_DELAY;
                return;
            }
            OpOutcome::Failed { code, message } => (code, message),
            OpOutcome::TimedOut { message } => (None, timeout_message(&message)),
        };

        resource.state = ResourcePhase::Dirty(DirtyReason::Failed);
        resource.started_spec = adoptable.map(Into::into);
        let (code, message) = failure;
        emit_event(
            out,
            ResourceEventKind::ProbeFailed,
            Some(id),
            &format!("the probe gave no result, so it may be running here: {message}"),
        );
        self.outbox.push(id, op.applied_index, ReportKind::ProbeFailed { code, message });
    }

    /// Handles a recurring probe of a resource that should not be running. A probe without a result changes nothing,
    /// because the stop was already confirmed.
    fn on_recurring_probe_finished(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        outcome: &OpOutcome,
        is_assigned: bool,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let is_unmanaged = self.is_only_monitored(id);
        let Some(resource) = self.resources.get_mut(id) else { return };
        resource.monitor_at = resource.probe_period().map(|period| now + period);
        if *outcome != OpOutcome::Ok || (is_assigned && !is_unmanaged) {
            return;
        }

        // It is unknown who started the resource and with which parameters, so assume the definition in the cluster
        // state.
        resource.started_spec = Some(resource.spec.clone());
        resource.state = ResourcePhase::Running;
        resource.started_at = None;
        if is_unmanaged {
            resource.stopped_in_maintenance = false;
            resource.ownership.adopt();
            resource.monitor_at = resource.first_monitor_at(id, now);
            return emit_event(
                out,
                ResourceEventKind::Adopted,
                Some(id),
                "found running; it is unmanaged, so it is not touched",
            );
        }
        emit_event(out, ResourceEventKind::FoundRunning, Some(id), "found running, but it should not run here");
    }

    pub(crate) fn on_start_finished(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        op: &RunningOp,
        result: &OpResult,
        out: &mut Vec<ExecutorOutput>,
    ) {
        // A start may succeed after the resource has lost its assignment or the lease, or after another machine has
        // answered for it. An address that will be removed again must not be announced.
        let is_wanted = self.has_lease && self.is_assigned_here(id) && !self.is_lost_while_starting(id);
        let Some(resource) = self.resources.get_mut(id) else { return };
        let is_repair = resource.state == ResourcePhase::Missing;
        let elapsed_ms = result.duration.as_millis();
        let (code, message) = match failure_of(&result.outcome) {
            None => {
                resource.state = ResourcePhase::Running;
                resource.started_spec = Some(op.spec.clone());
                resource.ownership = Ownership::Acquired;
                resource.restarting = false;
                resource.stopped_in_maintenance = false;
                resource.is_error_reported = false;
                resource.monitor_at = resource.first_monitor_at(id, now);
                if resource.is_address() {
                    resource.announcement_count = 0;
                    resource.announce_at = Some(align_announcement(now + EARLY_ANNOUNCE_PERIOD));
                    if is_wanted {
                        out.push(ExecutorOutput::Announce { resource: id.clone(), burst: true });
                    }
                }

                let noun = if resource.is_address() { "address" } else { "routing" };
                let (kind, text) = match is_repair {
                    true => (
                        ResourceEventKind::AddressRepaired,
                        format!("{noun} restored in {elapsed_ms} ms (repairs so far: {})", resource.repair_count),
                    ),
                    false => (ResourceEventKind::Started, format!("started in {elapsed_ms} ms")),
                };
                emit_event(out, kind, Some(id), &text);

                return match resource.pending_change.take() {
                    // It is unknown whether the lifetime expired before or after the address was added, so acquire it
                    // again (R-LEASE-11).
                    Some(change) if change.ends_ownership() => {
                        resource.state = ResourcePhase::Dirty(DirtyReason::Cancelled);
                        resource.ownership.contest();
                        emit_event(
                            out,
                            ResourceEventKind::AddressExpired,
                            Some(id),
                            "the address was lost while it was being added",
                        );
                    }
                    Some(change) => self.on_address_changed(now, id, change, out),
                    None => {}
                };
            }
            Some(failure) => failure,
        };

        if resource.is_lost_while_starting() {
            resource.ownership.contest();
        }
        resource.pending_change = None;
        if !is_repair {
            resource.started_spec = Some(op.spec.clone());
        }

        // A start that failed because the lease had expired counts as cancelled, not as a resource failure. For a
        // script, the lease is checked only before it begins, so an expiry during the script does not explain a
        // failure. For an address, the lease is also checked before the last step.
        let lease_checked_at = if resource.is_address() { now } else { now.saturating_sub(result.duration) };
        let is_too_late = op.not_after.is_some_and(|limit| lease_checked_at > limit);
        if op.cancelled || result.outcome == OpOutcome::Cancelled || is_too_late {
            // The effect of the start is unknown, so a stop must follow.
            resource.state = ResourcePhase::Dirty(DirtyReason::Cancelled);
            emit_event(out, ResourceEventKind::StartCancelled, Some(id), "its start was cancelled; stopping it");
        } else if is_repair && resource.is_route() && now < resource.settles_at {
            // The address or the gateway may not be back yet.
            resource.retry_at = now + REPAIR_PERIOD;
        } else if is_repair && resource.is_address() {
            resource.retry_at = now + REPAIR_PERIOD;
            if !resource.is_error_reported {
                resource.is_error_reported = true;
                emit_event(
                    out,
                    ResourceEventKind::AddressDisturbed,
                    Some(id),
                    &format!("could not be restored yet: {message}"),
                );
                self.outbox.push(id, op.applied_index, ReportKind::MonitorFailed { code, message });
            }
        } else {
            self.on_start_failed(now, op, elapsed_ms, (code, message), out);
        }
    }

    /// Applies the `on-fail` response to a start or promotion that failed after `elapsed_ms` milliseconds.
    fn on_start_failed(
        &mut self,
        now: Timestamp,
        op: &RunningOp,
        elapsed_ms: u128,
        (code, message): (Option<i32>, String),
        out: &mut Vec<ExecutorOutput>,
    ) {
        let id = &op.spec.id;
        let response = self.failure_policy.failure_response(id, OpAction::Start);
        emit_event(
            out,
            ResourceEventKind::StartFailed,
            Some(id),
            &format!("start failed after {elapsed_ms} ms: {message}{}", describe_response(response)),
        );

        let is_reported = match response {
            OnFail::Block => self.report_failure(op, code, message.clone()),
            // If the start fails a second time, the node has evidently not been fenced. The resource is then moved
            // instead.
            OnFail::Fence => !self.has_failed(id, OpAction::Start) && self.report_failure(op, code, message.clone()),
            OnFail::Restart | OnFail::Demote | OnFail::Ignore | OnFail::Stop | OnFail::Standby => false,
        };

        let Some(resource) = self.resources.get_mut(id) else { return };
        if response == OnFail::Ignore {
            resource.state = ResourcePhase::Running;
            resource.restarting = false;
            resource.stopped_in_maintenance = false;
            resource.monitor_at = resource.first_monitor_at(id, now);
        } else {
            resource.state = ResourcePhase::Dirty(if is_reported {
                DirtyReason::Failed
            } else {
                DirtyReason::StartFailed { code, message }
            });
        }
    }

    fn on_monitor_finished(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        op: &RunningOp,
        outcome: OpOutcome,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let in_maintenance = self.is_in_maintenance(id);
        let (on_fail, is_unmanaged) = (self.failure_policy.on_fail(id), self.is_only_monitored(id));
        let Some(resource) = self.resources.get_mut(id) else { return };
        resource.reschedule_monitor(now);
        if is_unmanaged {
            return self.record_unmanaged_monitor(id, op, &outcome, out);
        }

        let not_running = outcome == OpOutcome::NotRunning;
        if in_maintenance {
            // The monitor was issued before maintenance began.
            return;
        }
        if outcome != OpOutcome::Cancelled
            && core::mem::take(&mut resource.needs_monitor)
            && not_running
            && !resource.is_address()
            && resource.state == ResourcePhase::Running
        {
            resource.set_stopped();
            resource.restarting = true;
            return;
        }

        let (code, message) = match outcome {
            OpOutcome::Ok => return resource.is_failure_ignored = false,
            OpOutcome::Cancelled => return,
            OpOutcome::NotRunning => (None, "it is not running".to_string()),
            OpOutcome::Failed { code, message } => (code, message),
            OpOutcome::TimedOut { message } if resource.spec.is_check() => (None, message),
            OpOutcome::TimedOut { message } => (None, timeout_message(&message)),
        };

        // Ignore an outdated result. While the monitor ran, the kernel may have reported an address change, or a stop
        // may have become due.
        if resource.state != ResourcePhase::Running || op.cancelled {
            return;
        }
        let is_removed_route = not_running && resource.is_route();
        if is_removed_route && resource.schedule_route_repair(now, out) {
            return;
        }
        let message = if is_removed_route { "another program keeps removing it".to_string() } else { message };
        if core::mem::replace(&mut resource.is_failure_ignored, on_fail == OnFail::Ignore) && on_fail == OnFail::Ignore
        {
            return;
        }

        match (resource.is_address() && on_fail != OnFail::Stop, not_running) {
            _ if matches!(on_fail, OnFail::Ignore | OnFail::Block) => {}
            (false, _) => resource.state = ResourcePhase::Dirty(DirtyReason::Failed),
            // It is unknown who removed the address. It may have expired, and then it no longer belongs to this node
            // (R-LEASE-11).
            (true, true) => {
                resource.set_stopped();
                resource.ownership.contest();
            }
            (true, false) => {
                resource.state = ResourcePhase::Missing;
                resource.retry_at = resource.repaired_at.map_or(now, |at| now.max(at + REPAIR_PERIOD));
            }
        }

        emit_event(
            out,
            ResourceEventKind::MonitorFailed,
            Some(id),
            &format!("monitor failed: {message}{}", describe_response(on_fail)),
        );
        self.outbox.push(id, op.applied_index, ReportKind::MonitorFailed { code, message });
    }
}

/// Returns the text to append to a failure message to describe the `on-fail` response. It is empty for the default
/// response.
fn describe_response(response: OnFail) -> String {
    let effect = match response {
        OnFail::Restart => return String::new(),
        OnFail::Ignore => "ignore the failure",
        OnFail::Block => "leave the resource untouched",
        OnFail::Stop => "keep the resource stopped",
        OnFail::Standby => "move all resources off this node",
        OnFail::Fence => "fence this node",
        OnFail::Demote => "demote the instance",
    };
    format!("; the configured response is to {effect} (on_fail {response})")
}
