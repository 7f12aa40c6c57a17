//! Resources that Hearth must not act on: unmanaged ones, and those in maintenance.

use alloc::format;
use alloc::vec::Vec;
use hearth_cib::ReportKind;
use hearth_model::graph::Management;
use hearth_types::{MultipleActive, OnFail, OpAction, OpOutcome, ResourceId};

use crate::executor::emit_event;
use crate::local::{LocalResource, ResourcePhase, RunningOp};
use crate::outcome::failure_of;
use crate::{Executor, ExecutorOutput, ResourceEventKind};

impl Executor {
    /// Returns the management mode that resources.crm, this node's attributes and `multiple-active=block` give a resource.
    pub(crate) fn management(&self, resource: &LocalResource) -> Management {
        let overrides = self.cluster_state.as_ref().map(|state| &state.overrides);
        let is_blocked = overrides
            .is_some_and(|overrides| overrides.duplicates_of(&resource.spec.id, MultipleActive::Block).is_some());
        match self.graph.management(&resource.spec) {
            _ if self.node_in_maintenance => Management::Maintenance,
            Management::Managed if is_blocked => Management::Unmanaged,
            configured => configured,
        }
    }

    /// Returns true if nothing may be done to a resource while this node holds its lease.
    pub(crate) fn is_hands_off(&self, resource: &LocalResource, wanted: bool) -> bool {
        let by_command =
            || self.is_paused_by_command(resource, wanted) || (wanted && self.is_blocked_by_failure(&resource.spec.id));
        (resource.can_be_left_untouched() && by_command())
            || self.is_unmanaged(resource, wanted)
            || (!wanted && self.may_be_blocked(resource))
    }

    /// Returns true for a service that was found at a first start, before it can be assigned to this node.
    pub(crate) fn awaits_adoption(&self, resource: &LocalResource) -> bool {
        let was_found = resource.state == ResourcePhase::Running
            && resource.started_at.is_none()
            && resource.can_be_left_untouched();
        self.context.is_adopting && was_found && !resource.is_address() && !self.stop_everything
    }

    /// Returns true under `hearth maintenance`. A resource that runs here without an assignment was started by an
    /// operator.
    fn is_paused_by_command(&self, resource: &LocalResource, wanted: bool) -> bool {
        let Some(state) = self.cluster_state.as_ref().filter(|_| resource.in_model && !self.stop_everything) else {
            return false;
        };
        let is_foreign = || match state.assignments.get(&resource.group) {
            Some(assignment) => assignment.node != self.local || state.is_excluded(&resource.spec.id),
            None => state.nodes.get(&self.local).is_some_and(|node| node.unclean.is_none()),
        };
        let may_stay = || resource.started_at.is_none() && is_foreign() && !self.context.is_releasing;
        state.maintenance_of(&resource.group).is_some() && (wanted || may_stay())
    }

    /// Returns true if the configuration withholds a resource from Hearth. An action that has begun is completed first.
    pub(crate) fn is_unmanaged(&self, resource: &LocalResource, wanted: bool) -> bool {
        // The files that are about to arrive may say that a removed resource is in maintenance, or in which order it stops.
        let is_withheld =
            self.management(resource) != Management::Managed || (self.context.awaits_files && !resource.in_model);
        if !is_withheld
            || self.stop_everything
            || resource.is_changing()
            || self.migration_role(&resource.spec.id).is_some()
        {
            return false;
        }

        if resource.state == ResourcePhase::Stopped {
            // An address that Hearth removed when the lease expired is restored.
            return wanted && (resource.stopped_in_maintenance || !resource.needs_conflict_probe);
        }

        let node = self.cluster_state.as_ref().and_then(|state| state.nodes.get(&self.local));
        let may_stay = !self.context.is_releasing && node.is_some_and(|node| node.unclean.is_none());
        resource.can_be_left_untouched() && (wanted || may_stay)
    }

    /// Returns true if monitor results do not count for a resource.
    pub(crate) fn is_in_maintenance(&self, id: &ResourceId) -> bool {
        let Some((resource, state)) = self.resources.get(id).zip(self.cluster_state.as_ref()) else { return false };
        self.is_blocked_by_failure(id)
            || state.maintenance_of(&resource.group).is_some()
            || self.management(resource) == Management::Maintenance
    }

    /// Returns true if a resource is monitored although it is not acted on.
    pub(crate) fn is_only_monitored(&self, id: &ResourceId) -> bool {
        let is_unmanaged = |resource: &LocalResource| self.management(resource) == Management::Unmanaged;
        self.resources.get(id).is_some_and(is_unmanaged) && !self.is_in_maintenance(id)
    }

    /// Records the result of a monitor of an unmanaged resource, without recovering it.
    pub(crate) fn record_unmanaged_monitor(
        &mut self,
        id: &ResourceId,
        op: &RunningOp,
        outcome: &OpOutcome,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let wanted = self.is_wanted(id);
        // The other policies would act on the recorded failure, at the latest when management resumes.
        let counts_as_failure =
            matches!(self.failure_policy.on_fail(id), OnFail::Restart | OnFail::Demote | OnFail::Ignore);
        let Some(resource) = self.resources.get_mut(id).filter(|resource| resource.state == ResourcePhase::Running)
        else {
            return;
        };
        if op.cancelled || op.action != OpAction::Monitor || *outcome == OpOutcome::Cancelled {
            return;
        }

        resource.needs_monitor = false;
        let failure = failure_of(outcome);
        let is_known = core::mem::replace(&mut resource.ignored, failure.is_some());
        if *outcome == OpOutcome::NotRunning {
            resource.set_stopped();
            resource.stopped_in_maintenance = wanted;
            resource.needs_conflict_probe |= resource.is_address();
        }

        if let Some((code, message)) = failure.filter(|_| wanted && !is_known) {
            let text = format!("monitor failed: {message}; it is unmanaged, so it will not be recovered");
            emit_event(out, ResourceEventKind::MonitorFailed, Some(id), &text);
            let report = match counts_as_failure {
                true => ReportKind::MonitorFailed { code, message },
                false => ReportKind::ProbeFailed { code, message },
            };
            self.outbox.push(id, op.upto, report);
        }
    }
}
