//! Tracks the failures on this node to which an `on-fail` response applies.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_cib::{ClusterState, ReportKind};
use hearth_types::{FailurePolicy, OnFail, OpAction, ResourceId, Timestamp};

use crate::local::{LocalResource, RunningOp};
use crate::outbox::local_member;
use crate::{Executor, ExecutorOutput, LocalState, UnclearedFailure};

/// How long a failed resource waits for its node to be fenced before it is restarted in place.
pub(crate) const FENCE_GRACE_PERIOD: Duration = Duration::from_secs(60);

impl Executor {
    /// Returns the failure policy that the executor received last.
    pub fn failure_policy(&self) -> &FailurePolicy {
        &self.failure_policy
    }

    /// Returns true if this node is allowed to start resources.
    pub fn may_start(&self) -> bool {
        self.permissions.may_start
    }

    /// Returns the state to show to operators. A resource that is waiting for an operator counts as failed, whether or
    /// not it is still running.
    pub fn displayed_state(&self, id: &ResourceId) -> LocalState {
        let awaits_operator = |resource: &LocalResource| match resource.reported_state() {
            LocalState::Started => {
                let has_failed = |instance: &LocalResource| instance.reported_state() == LocalState::Failed;
                self.is_blocked_by_failure(id)
                    || (resource.is_failure_ignored && self.is_only_monitored(id))
                    || (resource.is_stalled && self.instance_of_role(resource).is_some_and(has_failed))
            }
            LocalState::Stopped
                if self.is_assigned_here(id)
                    && ((self.is_unmanaged(resource, true) && !self.is_in_maintenance(id))
                        || self.is_banned_by_check(resource)) =>
            {
                true
            }
            LocalState::Stopped => {
                self.is_assigned_here(id)
                    && (self.is_blocked_by_failure(id) || self.find_halting_failure(id, resource).is_some())
            }
            _ => false,
        };
        if self.resources.get(id).is_some_and(awaits_operator) { LocalState::Failed } else { self.local_state(id) }
    }

    /// Returns true if an action has failed on this node, and the failure has not been cleared.
    pub(crate) fn has_failed(&self, id: &ResourceId, action: OpAction) -> bool {
        self.cluster_state.as_ref().is_some_and(|state| state.failure_count(id, &self.local, action) > 0)
            || self.inherited_failures.get(id).is_some_and(|failure| failure.action() == action)
            || self.outbox.has_pending_report(id, |report| failure_details(report, action).is_some())
    }

    /// Returns true if `action` has failed on the resource, and its configured `on-fail` response is `response`.
    pub(crate) fn has_failed_with_response(&self, id: &ResourceId, action: OpAction, response: OnFail) -> bool {
        self.failure_policy.failure_response(id, action) == response && self.has_failed(id, action)
    }

    /// Returns true if a failure on this node may have led another node to fence it.
    pub fn awaits_fence(&self) -> bool {
        self.resources.iter().any(|(id, resource)| {
            let is_fatal = |action| self.has_failed_with_response(id, action, OnFail::Fence);
            (resource.is_error_reported && is_fatal(OpAction::Stop))
                || is_fatal(OpAction::Start)
                || is_fatal(OpAction::Monitor)
        })
    }

    /// Reports a failed start or stop without releasing the resource's assignment. Returns false if there is no
    /// cluster state, or if the report queue is full.
    pub(crate) fn report_failure(&mut self, op: &RunningOp, code: Option<i32>, message: String) -> bool {
        self.cluster_state.is_some()
            && self.outbox.push(
                &op.spec.id,
                op.applied_index,
                ReportKind::ActionFailed { action: op.action, code, message },
            )
    }

    /// Reports the failures that the previous daemon left for an operator to clear. The cluster state forgets a node's
    /// failures when the node rejoins, but a daemon restart does not mean that anyone has investigated them.
    pub(crate) fn report_inherited_failures(&mut self) {
        let Some(state) = self.cluster_state.as_ref().filter(|_| !self.inherited_failures.is_empty()) else { return };
        if local_member(state, &self.local, self.incarnation).is_none() {
            return;
        }

        let known_index = self.applied_index();
        // A resource that has since been assigned to another node needs no operator here.
        let runs_elsewhere = |id: &ResourceId| {
            let group = state.model.resource(id).map(|(group, _)| &group.id);
            group.and_then(|group| state.assignments.get(group)).is_some_and(|assignment| assignment.node != self.local)
        };
        let is_relevant = |id: &ResourceId| self.resources.contains_key(id) && !runs_elsewhere(id);
        let (relevant, obsolete): (Vec<_>, Vec<_>) =
            self.inherited_failures.clone().into_iter().partition(|(id, _)| is_relevant(id));
        self.inherited_failures.clear();

        for (id, failure) in relevant {
            let action = failure.action();
            let UnclearedFailure { is_start, code, message } = failure;
            let report = match is_start {
                false => ReportKind::MonitorFailed { code, message },
                true => ReportKind::ActionFailed { action, code, message },
            };
            if self.failure_policy.failure_response(&id, action).needs_operator() {
                self.outbox.push(&id, known_index, report);
            }
        }
        obsolete.iter().for_each(|(id, _)| self.mark_dirty(id));
    }

    /// Schedules an immediate retry of every failed stop that `state` does not record, for example after `hearth clear`.
    /// If the retry fails too, it is reported again. That matters because a node is fenced only for a failure that the
    /// cluster state records (R-TAKE-8).
    pub(crate) fn retry_unreported_stops(&mut self, state: &ClusterState) {
        let has_failed =
            |resource: &LocalResource| resource.is_error_reported && resource.stop_retry_at > Timestamp::ZERO;
        let failed = self
            .resources
            .iter()
            .filter(|(id, resource)| has_failed(resource) && self.is_stop_failure_unreported(state, id));
        for id in failed.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.mark_dirty(&id);
            if let Some(resource) = self.resources.get_mut(&id) {
                resource.stop_retry_at = Timestamp::ZERO;
            }
        }
    }

    /// Returns true if `state` shows no failed stop of the resource on this node, and no such report is pending.
    pub(crate) fn is_stop_failure_unreported(&self, state: &ClusterState, id: &ResourceId) -> bool {
        state.failure_count(id, &self.local, OpAction::Stop) == 0
            && !self.outbox.has_pending_report(id, |report| matches!(report, ReportKind::StopFailed { .. }))
    }

    /// Outputs the open failures if they have changed, so that they are saved for the next daemon.
    pub(crate) fn persist_open_failures(&mut self, ids: &[ResourceId], out: &mut Vec<ExecutorOutput>) {
        let mut has_changed = false;
        for id in ids.iter().chain(&self.removed_ids) {
            let mut blocking = self.failure_policy.blocking_responses(id).filter(|_| self.resources.contains_key(id));
            let failure = blocking.find_map(|(action, _)| self.open_failure(id, action));
            if self.open_failures.get(id) != failure.as_ref() {
                has_changed = true;
                match failure {
                    Some(failure) => self.open_failures.insert(id.clone(), failure),
                    None => self.open_failures.remove(id),
                };
            }
        }
        if has_changed {
            out.push(ExecutorOutput::OpenFailures(self.open_failures.clone()));
        }
    }

    /// Returns the uncleared failure of a start or monitor.
    pub(crate) fn open_failure(&self, id: &ResourceId, action: OpAction) -> Option<UnclearedFailure> {
        let failure = |code, message: &str| UnclearedFailure {
            is_start: action == OpAction::Start,
            code,
            message: message.into(),
        };
        let key = (id.clone(), self.local.clone(), action);
        if let Some(recorded) = self.cluster_state.as_ref().and_then(|state| state.failures.get(&key)) {
            return Some(failure(recorded.code, &recorded.message));
        }

        let reported = self.outbox.newest_state_report(id).and_then(|report| failure_details(&report.kind, action));
        // The failure may be in an older pending report that has not been decided yet. In that case, use the details
        // that were saved earlier.
        let mut recorded =
            [&self.inherited_failures, &self.open_failures].into_iter().filter_map(|failures| failures.get(id));
        let recorded = recorded.find(|failure| failure.action() == action && self.has_failed(id, action));
        reported.map(|(code, message)| failure(code, message)).or_else(|| recorded.cloned())
    }

    /// Returns true if `on-fail=block` forbids every operation after a failed start or monitor.
    pub(crate) fn is_blocked_by_failure(&self, id: &ResourceId) -> bool {
        self.failure_policy
            .blocking_responses(id)
            .any(|(action, response)| response == OnFail::Block && self.has_failed(id, action))
    }

    /// Returns true if `on-fail=stop` keeps this resource, or an earlier member of its group, from starting again.
    pub(crate) fn is_group_halted(&self, resource: &LocalResource) -> bool {
        let mut members = self.members_of_group(&resource.group).filter_map(|id| Some((id, self.resources.get(id)?)));
        self.failure_policy.uses_response(OnFail::Stop)
            && members.any(|(id, other)| {
                other.position <= resource.position && self.find_halting_failure(id, other).is_some()
            })
    }

    /// Returns the resource whose failure under `on-fail=stop` prevents this one from starting: the resource itself,
    /// its promoted role, or the check that follows it.
    pub(crate) fn find_halting_failure(&self, id: &ResourceId, resource: &LocalResource) -> Option<ResourceId> {
        if !self.failure_policy.uses_response(OnFail::Stop) {
            return None;
        }

        let halts = |id: &ResourceId| {
            let actions = [OpAction::Monitor, OpAction::Start, OpAction::Stop];
            actions.into_iter().any(|action| self.has_failed_with_response(id, action, OnFail::Stop))
        };
        let roles =
            self.promoted_roles_of(resource).filter(|_| !resource.spec.is_promoted_role()).map(|role| &role.spec.id);
        if let Some(failed) = core::iter::once(id).chain(roles).find(|id| halts(id)) {
            return Some(failed.clone());
        }

        let is_later = |other: &&LocalResource| other.in_model && other.position > resource.position;
        let mut others: Vec<&LocalResource> =
            self.members_of_group(&resource.group).filter_map(|id| self.resources.get(id)).filter(is_later).collect();
        others.sort_by_key(|other| other.position);
        let services = others.iter().take_while(|other| !other.spec.is_check()).count();
        let mut checks = others.into_iter().skip(services).take_while(|other| other.spec.is_check());
        checks.find(|check| halts(&check.spec.id)).map(|check| check.spec.id.clone()).filter(|_| !resource.is_address())
    }
}

impl UnclearedFailure {
    fn action(&self) -> OpAction {
        if self.is_start { OpAction::Start } else { OpAction::Monitor }
    }
}

/// Returns the exit code and error message from `report`, if it reports a failure of `action`.
fn failure_details(report: &ReportKind, action: OpAction) -> Option<(Option<i32>, &str)> {
    let (failed, code, message) = match report {
        ReportKind::MonitorFailed { code, message } => (OpAction::Monitor, code, message),
        ReportKind::StartFailed { code, message } => (OpAction::Start, code, message),
        ReportKind::StopFailed { code, message } => (OpAction::Stop, code, message),
        ReportKind::ActionFailed { action, code, message } => (*action, code, message),
        _ => return None,
    };
    (failed == action).then_some((*code, message))
}
