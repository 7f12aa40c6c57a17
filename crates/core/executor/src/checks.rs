//! Responds to the failure of a check resource: restarts the services before it in its group, and notices when that has not helped.
//!
//! Rule R-TAKE-23: If a check that is known to pass quickly does not pass soon after a restart, its node ranks below
//! every ready backup node. The first start on a node is no restart, so a fault that all nodes share causes one such
//! move.

use alloc::vec::Vec;
use core::time::Duration;
use hearth_types::{OnFail, OpAction, OpId, OpOutcome, OpResult, ResourceId, ResourceKind, Timestamp};

use crate::executor::emit_event;
use crate::local::{DirtyReason, LocalResource, ResourcePhase};
use crate::{Executor, ExecutorOutput, ResourceEventKind};

/// The longest time after its start in which a check has passed, if its service counts as quick to start.
const MAX_QUICK_START: Duration = Duration::from_secs(1);
/// The time that such a check gets after a restart, besides twice the time that it has needed before. It covers three attempts.
const REPAIR_MARGIN: Duration = Duration::from_millis(200);

impl Executor {
    /// Returns the running check resource whose monitor is the operation `op`.
    pub(crate) fn check_monitored_by(&self, op: OpId) -> Option<ResourceId> {
        let id = self.resource_of_operation(op)?;
        let resource = self
            .resources
            .get(&id)
            .filter(|resource| resource.spec.is_check() && resource.is_running_action(OpAction::Monitor))?;
        (resource.state == ResourcePhase::Running).then_some(id)
    }

    /// If `check` has failed, marks the services that it tests as failed, so that they are restarted. A check tests the
    /// services that precede it in its group, back to the previous check.
    pub(crate) fn restart_checked_services(&mut self, check: &ResourceId) {
        let Some(resource) =
            self.resources.get(check).filter(|resource| resource.state == ResourcePhase::Dirty(DirtyReason::Failed))
        else {
            return;
        };
        let is_before = |other: &&LocalResource| {
            other.in_model && other.group == resource.group && other.position < resource.position
        };
        let mut earlier_members: Vec<&LocalResource> = self.resources.values().filter(is_before).collect();
        earlier_members.sort_by_key(|other| core::cmp::Reverse(other.position));

        let services = earlier_members.into_iter().skip_while(|other| other.spec.is_check());
        let services = services.take_while(|other| !other.spec.is_check());
        let running =
            services.filter(|other| other.spec.kind == ResourceKind::Script && other.state == ResourcePhase::Running);
        let running: Vec<ResourceId> = running.map(|other| other.spec.id.clone()).collect();

        for id in running {
            self.mark_dirty(&id);
            if let Some(resource) = self.resources.get_mut(&id) {
                resource.state = ResourcePhase::Dirty(DirtyReason::Failed);
            }
        }
    }

    /// Returns the checks that a restart on this node has not repaired (R-TAKE-23). One stays listed after its group has left, until
    /// the failure is cleared or has expired.
    pub fn unrepaired_checks(&self) -> impl Iterator<Item = &ResourceId> {
        self.overdue_checks
            .iter()
            .filter(|id| self.resources.get(*id).is_some_and(|check| self.has_failed_member(check)))
    }

    /// Sets the time by which a check that is about to start should pass, if that start ends a restart and it is known to pass quickly.
    pub(crate) fn expect_repair(&mut self, now: Timestamp, id: &ResourceId) {
        self.overdue_checks.remove(id);
        let Some(check) = self.resources.get(id).filter(|check| check.follows_failure) else { return };
        let due_at = check
            .passed_after_ms
            .filter(|_| self.is_replaceable(check))
            .map(|ms| now + REPAIR_MARGIN + Duration::from_millis(ms.into()) * 2);
        self.resources
            .entry(id.clone())
            .and_modify(|check| (check.follows_failure, check.repair_due_at) = (false, due_at));
    }

    /// Notes in the checks of a group that their next start follows the failure of `member`, if that has just failed.
    pub(crate) fn begin_repair(&mut self, member: &ResourceId) {
        let failed = self.resources.get(member).filter(|it| it.state == ResourcePhase::Dirty(DirtyReason::Failed));
        for id in Vec::from_iter(failed.into_iter().flat_map(|failed| self.members_of_group(&failed.group)).cloned()) {
            self.resources.entry(id).and_modify(|other| other.follows_failure = other.spec.is_check());
        }
    }

    /// Marks a check as overdue once that time has passed. Its start continues, because the group may have nowhere to go.
    pub(crate) fn detect_overdue_check(&mut self, now: Timestamp, id: &ResourceId, out: &mut Vec<ExecutorOutput>) {
        if self.resources.get_mut(id).and_then(|check| check.repair_due_at.take_if(|at| *at <= now)).is_some() {
            self.overdue_checks.retain(|other| self.resources.contains_key(other));
            self.overdue_checks.insert(id.clone());
            emit_event(out, ResourceEventKind::CheckOverdue, Some(id), "it is still not passing after the restart");
        }
    }

    /// Remembers how soon a check has passed, if `result` ends the start of one.
    pub(crate) fn record_check_start(&mut self, result: &OpResult) {
        let check = self.resource_of_operation(result.id).and_then(|id| self.resources.get_mut(&id));
        let Some(check) = check.filter(|it| it.spec.is_check() && it.is_running_action(OpAction::Start)) else {
            return;
        };
        check.repair_due_at = None;
        if result.outcome == OpOutcome::Ok {
            check.passed_after_ms = (result.duration <= MAX_QUICK_START).then_some(result.duration.as_millis() as u32);
            check.follows_failure = false;
            self.overdue_checks.remove(&check.spec.id);
        }
    }

    /// Returns true for a check whose service may count as hung early. The last node stays patient, because it may only be overloaded.
    pub(crate) fn may_time_out_early(&self, id: &ResourceId) -> bool {
        let (Some(check), Some(state)) = (self.resources.get(id), &self.cluster_state) else { return false };
        let has_backup =
            |group| state.node_order.iter().any(|node| *node != self.local && state.is_ready_backup(node, group));
        check.spec.is_check() && self.is_replaceable(check) && state.model.group(&check.group).is_some_and(has_backup)
    }

    /// Returns true if no member of a check's group needs patience, or has a response to failures that the operator has chosen.
    fn is_replaceable(&self, check: &LocalResource) -> bool {
        self.members_of_group(&check.group).filter_map(|id| self.resources.get(id)).all(|member| {
            let options = self.failure_policy.options_for(&member.spec.id);
            !member.spec.needs_patience()
                && options.threshold.is_none()
                && options.on_fail.is_none_or(|it| it == OnFail::Restart)
        })
    }

    fn has_failed_member(&self, check: &LocalResource) -> bool {
        self.members_of_group(&check.group).any(|id| self.has_failed(id, OpAction::Monitor))
    }
}
