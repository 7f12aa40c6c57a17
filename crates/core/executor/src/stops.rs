//! Handles the result of a stop or demotion, and applies the `on-fail` response if it has failed.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_cib::ReportKind;
use hearth_types::shell::quote;
use hearth_types::{
    AssignmentId, FailureScope, OnFail, OnStopFail, OpAction, OpOutcome, OpResult, ResourceId, Timestamp,
};

use crate::executor::emit_event;
use crate::failing::FENCE_GRACE_PERIOD;
use crate::local::{
    ADDRESS_STOP_RETRY_INTERVAL, CANCEL_RETRY_DELAY, DirtyReason, LocalResource, RESTART_PERIOD, ResourcePhase,
    RunningOp, STOP_RETRY_INTERVAL,
};
use crate::outcome::failure_of;
use crate::{Executor, ExecutorOutput, ResourceEventKind};

impl Executor {
    pub(crate) fn on_stop_finished(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        op: &RunningOp,
        result: &OpResult,
        out: &mut Vec<ExecutorOutput>,
    ) {
        if let Some(failure) = failure_of(&result.outcome) {
            return self.on_stop_failed(now, op, result, failure, out);
        }

        let elapsed_ms = result.duration.as_millis();
        match &result.remark {
            None => emit_event(out, ResourceEventKind::Stopped, Some(id), &format!("stopped in {elapsed_ms} ms")),
            Some(remark) => {
                emit_event(
                    out,
                    ResourceEventKind::StopForced,
                    Some(id),
                    &format!("stopped by force in {elapsed_ms} ms: {remark}"),
                );
                if self.cluster_state.is_some() {
                    self.outbox.push(id, op.applied_index, ReportKind::StopForced { message: remark.clone() });
                }
            }
        }

        self.confirm_stop(now, id, op.applied_index);
        let instance = self.resources.get(id).filter(|resource| !resource.spec.is_promoted_role());
        let roles = instance.into_iter().flat_map(|resource| self.promoted_roles_of(resource));
        let ended_roles = roles.filter(|role| role.ends_with_instance && role.op.is_none());
        for role in ended_roles.map(|role| role.spec.id.clone()).collect::<Vec<_>>() {
            emit_event(out, ResourceEventKind::Stopped, Some(&role), "stopped together with its instance");
            self.confirm_stop(now, &role, op.applied_index);
        }
    }

    fn on_stop_failed(
        &mut self,
        now: Timestamp,
        op: &RunningOp,
        result: &OpResult,
        (code, message): (Option<i32>, String),
        out: &mut Vec<ExecutorOutput>,
    ) {
        let id = &op.spec.id;
        let (has_lease, response) = (self.has_lease, self.failure_policy.failure_response(id, OpAction::Stop));
        // Report the failure again after a premature `hearth clear`, because a node is fenced only for failures in the
        // cluster state.
        let is_unreported = self.cluster_state.as_ref().is_some_and(|state| self.is_stop_failure_unreported(state, id));
        let has_instance = self.resources.get(id).is_some_and(|resource| self.instance_of_role(resource).is_some());
        let Some(resource) = self.resources.get_mut(id) else { return };

        let cancelled = result.outcome == OpOutcome::Cancelled;
        resource.stop_retry_at = match (cancelled, resource.is_address() && !has_lease) {
            (true, _) => now + CANCEL_RETRY_DELAY,
            (_, true) => now + ADDRESS_STOP_RETRY_INTERVAL,
            _ => now + STOP_RETRY_INTERVAL,
        };

        let before = resource.state.clone();
        if !matches!(resource.state, ResourcePhase::Dirty(_)) {
            resource.state = ResourcePhase::Dirty(DirtyReason::Failed);
        }
        if cancelled {
            return;
        }

        let mut report = |consequence: &str| {
            let (elapsed_ms, message) = (result.duration.as_millis(), message.trim_end_matches('.'));
            emit_event(
                out,
                ResourceEventKind::StopFailed,
                Some(id),
                &format!("stop failed after {elapsed_ms} ms: {message}{consequence}"),
            );
        };
        match response {
            // A check resource holds nothing exclusive, so its failed stop can safely be treated as a success
            // (R-TAKE-8).
            _ if op.spec.exclusive_objects.is_empty() && op.spec.on_stop_fail == OnStopFail::Ignore => {
                report("");
                self.outbox.push(id, op.applied_index, ReportKind::StopFailed { code, message });
                self.confirm_stop(now, id, op.applied_index);
            }
            OnFail::Ignore => {
                resource.state = before;
                report(". It counts as stopped (on-fail=ignore), and may still be running");
                let message = format!("failed and was ignored (on-fail=ignore), so it may still be running: {message}");
                self.report_failure(op, code, message);
                self.confirm_stop(now, id, op.applied_index);
            }
            OnFail::Restart | OnFail::Stop | OnFail::Standby if has_instance => {
                let is_first = !core::mem::replace(&mut resource.ends_with_instance, true);
                report(". The instance will be stopped instead");
                if is_first {
                    self.report_failure(
                        op,
                        code,
                        format!("failed, so the instance was stopped (on-fail={response}): {message}"),
                    );
                }
                self.fail_instance(id, |state| matches!(state, ResourcePhase::Running | ResourcePhase::Stopped));
            }
            _ => {
                let retry = match response {
                    OnFail::Block => "Hearth will not try again (on-fail=block);",
                    _ => "Hearth will retry; if that does not help,",
                };
                report(&format!(". {retry} stop it yourself, then run `hearth clear {word}`", word = quote(id)));
                if !core::mem::replace(&mut resource.is_error_reported, true) || is_unreported {
                    self.outbox.push(id, op.applied_index, ReportKind::StopFailed { code, message });
                }
            }
        }
    }

    /// Records that a resource has stopped, and when it may start again. `applied_index` is the index of the last
    /// applied log entry when the stop was issued.
    fn confirm_stop(&mut self, now: Timestamp, id: &ResourceId, applied_index: AssignmentId) {
        let (has_lease, code) =
            (self.has_lease, self.open_failure(id, OpAction::Monitor).and_then(|failure| failure.code));
        let awaits_fence =
            [OpAction::Monitor, OpAction::Start].map(|action| self.has_failed_with_response(id, action, OnFail::Fence));
        let Some(resource) = self.resources.get_mut(id) else { return };
        let pause = match resource.active_spec().failure_scope(code) {
            _ if awaits_fence.contains(&true) => FENCE_GRACE_PERIOD,
            // A restart in place would fail again, so the planner gets time to move it.
            FailureScope::Node | FailureScope::Cluster => RESTART_PERIOD,
            FailureScope::Instance => Duration::ZERO,
        };

        let before = core::mem::replace(&mut resource.state, ResourcePhase::Stopped);
        // Another node may have taken the address while this one had no lease (R-MEM-7).
        if resource.is_address() && !has_lease {
            resource.ownership.contest();
        }
        resource.set_stopped();
        resource.retry_at = now;
        resource.last_stop_index = applied_index;

        match before {
            ResourcePhase::Dirty(DirtyReason::StartFailed { code, message }) => {
                resource.released_assignment = resource.released_assignment.max(applied_index);
                self.outbox.push(id, applied_index, ReportKind::StartFailed { code, message });
            }
            ResourcePhase::Dirty(DirtyReason::Failed) => {
                resource.retry_at = resource.started_at.map_or(now, |at| now.max(at + RESTART_PERIOD)) + pause
            }
            _ => {}
        }
    }

    /// Returns true if a failed stop must not be retried now. `on-fail=block` prevents the retry, unless the lease has
    /// expired or the node is shutting down.
    pub(crate) fn is_stop_retry_blocked(&self, resource: &LocalResource) -> bool {
        let is_blocked = resource.is_error_reported
            && self.has_failed_with_response(&resource.spec.id, OpAction::Stop, OnFail::Block);
        (is_blocked && self.has_lease && !self.stop_everything)
            || (resource.ends_with_instance
                && self.instance_of_role(resource).is_some_and(|instance| instance.is_running_action(OpAction::Stop)))
    }

    /// Returns true if a resource counts as stopped although its stop has failed (`on-fail=ignore`). Such a resource is
    /// not probed, because the probe would find it running again.
    pub(crate) fn ignores_failed_stop(&self, id: &ResourceId) -> bool {
        self.has_failed_with_response(id, OpAction::Stop, OnFail::Ignore)
    }
}
