//! Resources that Hearth must not act on: unmanaged ones, and those in maintenance.

use alloc::format;
use alloc::vec::Vec;
use hearth_cib::ReportKind;
use hearth_model::graph::Management;
use hearth_types::{GroupId, MultipleActive, OnFail, OpAction, OpOutcome, ResourceId};

use crate::executor::emit_event;
use crate::local::{LocalResource, Presumption, ResourcePhase, RunningOp};
use crate::outbox::local_member;
use crate::outcome::failure_of;
use crate::ownership::Ownership;
use crate::{Executor, ExecutorOutput, ResourceEventKind};

impl Executor {
    /// Returns the management mode that resources.crm, this node's attributes and `multiple-active=block` give a resource.
    pub(crate) fn management_mode(&self, resource: &LocalResource) -> Management {
        let overrides = self.cluster_state.as_ref().map(|state| &state.overrides);
        let is_blocked = overrides
            .is_some_and(|overrides| overrides.duplicates_of(&resource.spec.id, MultipleActive::Block).is_some());
        match self.graph.management(&resource.spec) {
            _ if self.node_in_maintenance => Management::Maintenance,
            Management::Managed if is_blocked => Management::Unmanaged,
            configured => configured,
        }
    }

    /// Returns true if the resource must not be started or stopped, provided that this node holds its lease.
    pub(crate) fn must_leave_untouched(&self, resource: &LocalResource, is_assigned: bool) -> bool {
        let by_command = || {
            self.is_paused_by_command(resource, is_assigned)
                || (is_assigned && self.is_blocked_by_failure(&resource.spec.id))
        };
        (resource.can_be_left_untouched() && by_command())
            || self.is_unmanaged(resource, is_assigned)
            || (!is_assigned && self.may_be_blocked_as_duplicate(resource))
    }

    /// Returns true if a node that is adopting running services has found this one, and it cannot be assigned to the
    /// node yet.
    pub(crate) fn awaits_adoption(&self, resource: &LocalResource) -> bool {
        let was_found = resource.state == ResourcePhase::Running
            && resource.started_at.is_none()
            && resource.can_be_left_untouched();
        self.context.is_adopting
            && was_found
            && !resource.is_address()
            && !self.stop_everything
            && !self.is_served_elsewhere(&resource.group)
    }

    /// Returns true if this node has found only copies of what another node is serving. They are stopped at once, so that
    /// the other node can adopt the group. With a resource graph, that stop could wait for dependents that await adoption.
    fn is_served_elsewhere(&self, group: &GroupId) -> bool {
        let Some(state) = self.cluster_state.as_ref().filter(|_| self.graph.is_empty()) else { return false };
        local_member(state, &self.local, self.incarnation).is_some_and(|node| node.has_probed)
            && state
                .model
                .group(group)
                .and_then(|group| state.serving_node(group))
                .is_some_and(|node| *node != self.local)
    }

    /// Handles the first probe of `id`. `lacks_status` is true if its agent could not determine the state.
    ///
    /// An adopting node presumes that such a resource is running if another member of its group is. Otherwise it would
    /// be started again, which can interrupt the service, and the later members would be restarted.
    pub(crate) fn presume_members_running(&mut self, id: &ResourceId, lacks_status: bool) {
        let is_adopting = self.context.is_adopting;
        let Some(resource) = self.resources.get_mut(id) else { return };
        let is_open = is_adopting && lacks_status && resource.presumption == Presumption::None;
        resource.presumption = if is_open { Presumption::Stopped } else { Presumption::None };
        if !is_adopting {
            return;
        }

        let group = resource.group.clone();
        // The index of the groups may be invalid while an input is being applied.
        let members = self.resources.iter().filter(|(_, member)| member.group == group);
        let members: Vec<ResourceId> = members.map(|(id, _)| id.clone()).collect();
        // A check may pass on any node, because it can reach the service through the network.
        let is_running = |member: &LocalResource| member.state == ResourcePhase::Running && !member.spec.is_check();
        if !members.iter().filter_map(|id| self.resources.get(id)).any(is_running) {
            return;
        }
        for id in &members {
            let is_presumed_stopped = |member: &&mut LocalResource| {
                member.presumption == Presumption::Stopped
                    && member.state == ResourcePhase::Stopped
                    && member.op.is_none()
            };
            if let Some(member) = self.resources.get_mut(id).filter(is_presumed_stopped) {
                (member.state, member.presumption) = (ResourcePhase::Unknown, Presumption::Running);
                (member.restarting, member.stopped_in_maintenance) = (false, false);
                self.mark_dirty(id);
            }
        }
    }

    /// Returns true if `hearth maintenance` has paused the management of the resource. That includes a resource that is
    /// running here without an assignment, because an operator must have started it.
    fn is_paused_by_command(&self, resource: &LocalResource, is_assigned: bool) -> bool {
        let Some(state) = self.cluster_state.as_ref().filter(|_| resource.in_model && !self.stop_everything) else {
            return false;
        };
        let is_unassigned_here = || match state.assignments.get(&resource.group) {
            Some(assignment) => assignment.node != self.local || state.is_excluded_by_limit(&resource.spec.id),
            None => state.nodes.get(&self.local).is_some_and(|node| node.unclean.is_none()),
        };
        let may_stay = || resource.started_at.is_none() && is_unassigned_here() && !self.context.is_releasing;
        state.maintenance_of(&resource.group).is_some() && (is_assigned || may_stay())
    }

    /// Returns true if the configuration marks the resource as unmanaged or in maintenance. An action that has already
    /// begun is completed first.
    pub(crate) fn is_unmanaged(&self, resource: &LocalResource, is_assigned: bool) -> bool {
        if self.management_mode(resource) == Management::Managed
            || self.stop_everything
            || resource.is_changing_state()
            || self.migration_role(&resource.spec.id).is_some()
        {
            return false;
        }

        if resource.state == ResourcePhase::Stopped {
            // An address that Hearth removed when the lease expired is restored.
            return is_assigned && (resource.stopped_in_maintenance || resource.ownership != Ownership::Contested);
        }

        let node = self.cluster_state.as_ref().and_then(|state| state.nodes.get(&self.local));
        let may_stay = !self.context.is_releasing && node.is_some_and(|node| node.unclean.is_none());
        resource.can_be_left_untouched() && (is_assigned || may_stay)
    }

    /// Returns true if the resource is in maintenance or blocked by a failure, so that its monitor results are ignored.
    pub(crate) fn is_in_maintenance(&self, id: &ResourceId) -> bool {
        let Some((resource, state)) = self.resources.get(id).zip(self.cluster_state.as_ref()) else { return false };
        self.is_blocked_by_failure(id)
            || state.maintenance_of(&resource.group).is_some()
            || self.management_mode(resource) == Management::Maintenance
    }

    /// Probes a service that must stop in maintenance, because an operator may have stopped it already. It will be started
    /// again only if it is found running (R-TAKE-10). Returns true if the stop must wait for that probe.
    pub(crate) fn probe_before_stop(&mut self, id: &ResourceId, out: &mut Vec<ExecutorOutput>) -> bool {
        let Some((resource, state)) = self.resources.get_mut(id).zip(self.cluster_state.as_ref()) else { return false };
        let is_service = !resource.is_address() && !resource.spec.is_check();
        if !is_service
            || self.stop_everything
            || state.maintenance_of(&resource.group).is_none()
            || !core::mem::take(&mut resource.needs_monitor)
        {
            return false;
        }

        resource.must_stay_stopped = true;
        let (is_running, spec) = (resource.state == ResourcePhase::Running, resource.active_spec());
        if is_running {
            self.issue_operation(id, OpAction::Probe, spec, out);
        }
        is_running
    }

    /// Keeps a resource stopped when its group returns in maintenance, unless Hearth had found it running.
    pub(crate) fn keep_stopped_in_maintenance(&mut self, id: &ResourceId) {
        let is_assigned = self.is_assigned_here(id);
        let Some((resource, state)) = self.resources.get_mut(id).zip(self.cluster_state.as_ref()) else { return };
        if state.maintenance_of(&resource.group).is_none() {
            resource.must_stay_stopped &= !state.assignments.contains_key(&resource.group);
        } else if resource.state == ResourcePhase::Stopped {
            resource.must_stay_stopped |= resource.stopped_in_maintenance;
            resource.stopped_in_maintenance |= resource.must_stay_stopped && is_assigned;
        }
    }

    /// Returns true if a resource is monitored although it is not acted on.
    pub(crate) fn is_only_monitored(&self, id: &ResourceId) -> bool {
        let is_unmanaged = |resource: &LocalResource| self.management_mode(resource) == Management::Unmanaged;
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
        let is_assigned = self.is_assigned_here(id);
        // With any other `on-fail` response, a recorded monitor failure would trigger that response, at the latest when
        // the resource is managed again.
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
        let is_known = core::mem::replace(&mut resource.is_failure_ignored, failure.is_some());
        if *outcome == OpOutcome::NotRunning {
            resource.set_stopped();
            resource.stopped_in_maintenance = is_assigned;
            if resource.is_address() {
                resource.ownership.contest();
            }
        }

        if let Some((code, message)) = failure.filter(|_| is_assigned && !is_known) {
            let text = format!("monitor failed: {message}; it is unmanaged, so it will not be recovered");
            emit_event(out, ResourceEventKind::MonitorFailed, Some(id), &text);
            let report = match counts_as_failure {
                true => ReportKind::MonitorFailed { code, message },
                false => ReportKind::ProbeFailed { code, message },
            };
            self.outbox.push(id, op.applied_index, report);
            self.monitor_other_roles(id);
        }
    }

    /// Checks a clone instance and its promoted role at once after either has failed, so that no dependent starts on a dead service.
    fn monitor_other_roles(&mut self, failed: &ResourceId) {
        let Some(failed) = self.resources.get(failed) else { return };
        let others = self.instance_of_role(failed).into_iter().chain(self.promoted_roles_of(failed));
        for id in others.map(|other| other.spec.id.clone()).collect::<Vec<_>>() {
            self.index.mark_dirty(&id);
            self.resources.entry(id).and_modify(|other| other.needs_monitor = true);
        }
    }
}
