//! Handles the end of a stop or demotion, and the `on-fail` response if it has failed.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_cib::{FORGETS_FROM, ReportKind};
use hearth_types::{
    AssignmentId, FailureScope, OnFail, OnStopFail, OpAction, OpOutcome, OpResult, ResourceId, Timestamp,
};

use crate::executor::note;
use crate::failing::FENCED_WITHIN;
use crate::finish::failure_of;
use crate::local::{Local, RESTART_PERIOD, Running, SOON, STOP_RETRY, State, URGENT_RETRY, Why};
use crate::{Executor, ExecutorOutput, NoteKind};

impl Executor {
    pub(crate) fn stop_ended(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        op: &Running,
        result: &OpResult,
        out: &mut Vec<ExecutorOutput>,
    ) {
        if let Some(failure) = failure_of(&result.outcome) {
            return self.stop_failed(now, op, result, failure, out);
        }
        let took = result.took.as_millis();
        match &result.remark {
            None => note(out, NoteKind::Stopped, Some(id), &format!("stopped in {took} ms")),
            Some(how) => {
                note(out, NoteKind::StopForced, Some(id), &format!("stopped by force in {took} ms: {how}"));
                if self.record.as_ref().is_some_and(|record| record.wire_version >= FORGETS_FROM) {
                    self.outbox.push(id, op.upto, ReportKind::StopForced { message: how.clone() });
                }
            }
        }
        self.confirm_stop(now, id, op.upto);
        let instance = self.resources.get(id).filter(|it| !it.spec.is_promoted_role());
        let roles = instance.into_iter().flat_map(|it| self.roles_of(it));
        let ended = roles.filter(|role| role.ends_with_instance && role.op.is_none());
        for role in ended.map(|role| role.spec.id.clone()).collect::<Vec<_>>() {
            note(out, NoteKind::Stopped, Some(&role), "stopped together with its instance");
            self.confirm_stop(now, &role, op.upto);
        }
    }

    fn stop_failed(
        &mut self,
        now: Timestamp,
        op: &Running,
        result: &OpResult,
        (code, message): (Option<i32>, String),
        out: &mut Vec<ExecutorOutput>,
    ) {
        let id = &op.spec.id;
        let (kept, response) = (self.kept, self.failing.response(id, OpAction::Stop));
        // Also after `hearth clear`, if that came too early: the node is fenced only for what the cluster state shows.
        let is_news = self.record.as_ref().is_some_and(|record| self.knows_no_failed_stop(record, id));
        let has_instance = self.resources.get(id).is_some_and(|it| self.copy_of_role(it).is_some());
        let Some(it) = self.resources.get_mut(id) else { return };
        let cancelled = result.outcome == OpOutcome::Cancelled;
        it.stop_retry_at = match (cancelled, it.is_address() && !kept) {
            (true, _) => now + SOON,
            (_, true) => now + URGENT_RETRY,
            _ => now + STOP_RETRY,
        };
        let before = it.state.clone();
        if !matches!(it.state, State::Dirty(_)) {
            it.state = State::Dirty(Why::Failed);
        }
        if cancelled {
            return;
        }
        let mut report = |consequence: &str| {
            let (took, message) = (result.took.as_millis(), message.trim_end_matches('.'));
            note(out, NoteKind::StopFailed, Some(id), &format!("stop failed after {took} ms: {message}{consequence}"));
        };
        match response {
            // R-TAKE-8: a check owns nothing, so its stop may be given up.
            _ if op.spec.owns.is_empty() && op.spec.on_stop_fail == OnStopFail::Ignore => {
                report("");
                self.outbox.push(id, op.upto, ReportKind::StopFailed { code, message });
                self.confirm_stop(now, id, op.upto);
            }
            OnFail::Ignore => {
                it.state = before;
                report(". It counts as stopped (on-fail=ignore), and may still be running");
                let message = format!("failed and was ignored (on-fail=ignore), so it may still be running: {message}");
                self.report_failure(op, code, message);
                self.confirm_stop(now, id, op.upto);
            }
            OnFail::Restart | OnFail::Stop | OnFail::Standby if has_instance => {
                let is_first = !core::mem::replace(&mut it.ends_with_instance, true);
                report(". The instance will be stopped instead");
                if is_first {
                    self.report_failure(
                        op,
                        code,
                        format!("failed, so the instance was stopped (on-fail={response}): {message}"),
                    );
                }
                self.fail_instance(id, |state| matches!(state, State::Running | State::Stopped));
            }
            _ => {
                let retry = match response {
                    OnFail::Block => "Hearth will not try again (on-fail=block);",
                    _ => "Hearth will retry; if that does not help,",
                };
                report(&format!(". {retry} stop it yourself, then run `hearth clear {id}`"));
                if !core::mem::replace(&mut it.trouble_reported, true) || is_news {
                    self.outbox.push(id, op.upto, ReportKind::StopFailed { code, message });
                }
            }
        }
    }

    /// Records that a resource is stopped, and when it may start again. `upto` is that of the operation that stopped it.
    fn confirm_stop(&mut self, now: Timestamp, id: &ResourceId, upto: AssignmentId) {
        let (kept, code) = (self.kept, self.open_failure(id, OpAction::Monitor).and_then(|it| it.code));
        let awaits_fence =
            [OpAction::Monitor, OpAction::Start].map(|action| self.has_failed_with(id, action, OnFail::Fence));
        let Some(it) = self.resources.get_mut(id) else { return };
        let pause = match it.to_stop().failure_scope(code) {
            _ if awaits_fence.contains(&true) => FENCED_WITHIN,
            // A restart in place would fail again, so the planner gets time to move it.
            FailureScope::Node | FailureScope::Cluster => RESTART_PERIOD,
            FailureScope::Instance => Duration::ZERO,
        };
        let before = core::mem::replace(&mut it.state, State::Stopped);
        // Another node may have taken the address while this one had no lease (R-MEM-7).
        it.wire_owed |= it.is_address() && (!kept || it.withdrawn);
        it.set_stopped();
        it.retry_at = now;
        it.swept = upto;
        match before {
            State::Dirty(Why::StartFailed { code, message }) => {
                it.spent = it.spent.max(upto);
                self.outbox.push(id, upto, ReportKind::StartFailed { code, message });
            }
            State::Dirty(Why::Failed) => {
                it.retry_at = it.started_at.map_or(now, |at| now.max(at + RESTART_PERIOD)) + pause
            }
            _ => {}
        }
    }

    /// Returns true if a failed stop must not be repeated now. `on-fail=block` yields to the loss of the lease and to a shutdown.
    pub(crate) fn withholds_stop(&self, it: &Local) -> bool {
        let is_blocked = it.trouble_reported && self.has_failed_with(&it.spec.id, OpAction::Stop, OnFail::Block);
        (is_blocked && self.kept && !self.stop_everything)
            || (it.ends_with_instance && self.copy_of_role(it).is_some_and(|copy| copy.doing(OpAction::Stop)))
    }

    /// Returns true if a resource counts as stopped although its stop has failed. A probe would only find it again.
    pub(crate) fn ignores_failed_stop(&self, id: &ResourceId) -> bool {
        self.has_failed_with(id, OpAction::Stop, OnFail::Ignore)
    }
}
