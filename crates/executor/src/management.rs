//! Resources that Hearth must not act on: unmanaged ones, and those in maintenance.

use alloc::format;
use alloc::vec::Vec;
use hearth_cib::ReportKind;
use hearth_model::graph::Management;
use hearth_types::{MultipleActive, OnFail, OpAction, OpOutcome, ResourceId};

use crate::executor::note;
use crate::finish::failure_of;
use crate::local::{Local, Running, State};
use crate::{Executor, ExecutorOutput, NoteKind};

impl Executor {
    /// Returns the management mode that resources.crm, this node's attributes and `multiple-active=block` give a resource.
    pub(crate) fn management(&self, it: &Local) -> Management {
        let overrides = self.record.as_ref().map(|record| &record.overrides);
        let is_blocked = overrides.is_some_and(|all| all.duplicates_of(&it.spec.id, MultipleActive::Block).is_some());
        match self.graph.management(&it.spec) {
            _ if self.node_in_maintenance => Management::Maintenance,
            Management::Managed if is_blocked => Management::Unmanaged,
            configured => configured,
        }
    }

    /// Returns true if nothing may be done to a resource while this node holds its lease.
    pub(crate) fn is_hands_off(&self, it: &Local, wanted: bool) -> bool {
        let by_command = || self.is_paused_by_command(it, wanted) || (wanted && self.is_left_alone(&it.spec.id));
        (it.can_rest() && by_command()) || self.is_unmanaged(it, wanted) || (!wanted && self.may_be_blocked(it))
    }

    /// Returns true for a service that was found at a first start, before it can be assigned to this node.
    pub(crate) fn awaits_adoption(&self, it: &Local) -> bool {
        let was_found = it.state == State::Running && it.started_at.is_none() && it.can_rest();
        self.context.is_adopting && was_found && !it.is_address() && !self.stop_everything
    }

    /// Returns true under `hearth maintenance`. What runs here without an assignment was started by an operator.
    fn is_paused_by_command(&self, it: &Local, wanted: bool) -> bool {
        let Some(record) = self.record.as_ref().filter(|_| it.in_model && !self.stop_everything) else { return false };
        let is_foreign = || match record.assignments.get(&it.group) {
            Some(assignment) => assignment.node != self.local || record.is_excluded(&it.spec.id),
            None => record.nodes.get(&self.local).is_some_and(|node| node.unclean.is_none()),
        };
        let may_stay = || it.started_at.is_none() && is_foreign() && !self.context.is_releasing;
        record.maintenance_of(&it.group).is_some() && (wanted || may_stay())
    }

    /// Returns true if the configuration withholds a resource from Hearth. An action that has begun is completed first.
    pub(crate) fn is_unmanaged(&self, it: &Local, wanted: bool) -> bool {
        // The files that are about to arrive may say that a removed resource is in maintenance, or in which order it stops.
        let is_withheld = self.management(it) != Management::Managed || (self.context.awaits_files && !it.in_model);
        if !is_withheld || self.stop_everything || it.is_changing() || self.half(&it.spec.id).is_some() {
            return false;
        }
        if it.state == State::Stopped {
            // An address that Hearth took away when the lease ran out is put back.
            return wanted && (it.left_off || !it.wire_owed);
        }
        let node = self.record.as_ref().and_then(|record| record.nodes.get(&self.local));
        let may_stay = !self.context.is_releasing && node.is_some_and(|node| node.unclean.is_none());
        it.can_rest() && (wanted || may_stay)
    }

    /// Returns true if monitor results do not count for a resource.
    pub(crate) fn is_in_maintenance(&self, id: &ResourceId) -> bool {
        let Some((it, record)) = self.resources.get(id).zip(self.record.as_ref()) else { return false };
        self.is_left_alone(id)
            || record.maintenance_of(&it.group).is_some()
            || self.management(it) == Management::Maintenance
    }

    /// Returns true if a resource is monitored although it is not acted on.
    pub(crate) fn is_only_monitored(&self, id: &ResourceId) -> bool {
        let is_unmanaged = |it: &Local| self.management(it) == Management::Unmanaged;
        self.resources.get(id).is_some_and(is_unmanaged) && !self.is_in_maintenance(id)
    }

    /// Records the result of a monitor of an unmanaged resource, without recovering it.
    pub(crate) fn observe(
        &mut self,
        id: &ResourceId,
        op: &Running,
        outcome: &OpOutcome,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let wanted = self.wanted(id);
        // The other policies would act on the recorded failure, at the latest when management resumes.
        let counts = matches!(self.failing.on_fail(id), OnFail::Restart | OnFail::Demote | OnFail::Ignore);
        let Some(it) = self.resources.get_mut(id).filter(|it| it.state == State::Running) else { return };
        if op.cancelled || op.action != OpAction::Monitor || *outcome == OpOutcome::Cancelled {
            return;
        }
        it.unwatched = false;
        let failure = failure_of(outcome);
        let is_known = core::mem::replace(&mut it.ignored, failure.is_some());
        if *outcome == OpOutcome::NotRunning {
            it.set_stopped();
            it.left_off = wanted;
            it.wire_owed |= it.is_address();
        }
        if let Some((code, message)) = failure.filter(|_| wanted && !is_known) {
            let text = format!("monitor failed: {message}; it is unmanaged, so it will not be recovered");
            note(out, NoteKind::MonitorFailed, Some(id), &text);
            let report = match counts {
                true => ReportKind::MonitorFailed { code, message },
                false => ReportKind::ProbeFailed { code, message },
            };
            self.outbox.push(id, op.upto, report);
        }
    }
}
