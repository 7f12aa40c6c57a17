//! Decides which running operations are cancelled.
//!
//! Killing an agent in the middle of an action can kill its service too, or leave a database half promoted. An action that changes
//! a service therefore runs to its end or its timeout, even if it is no longer wanted, unless that would be unsafe.

use alloc::vec::Vec;
use hearth_cib::Record;
use hearth_types::{NodeName, OpAction, ResourceId};

use crate::local::{Local, State};
use crate::survey::{Intent, Survey};
use crate::{Executor, ExecutorOutput};

impl Executor {
    /// Cancels the operation and the recurring monitor of a resource if they must not continue.
    pub(crate) fn cancel(&mut self, id: &ResourceId, survey: &Survey, out: &mut Vec<ExecutorOutput>) {
        let is_paused = match survey.intent(id) {
            Intent::Rest => !self.is_only_monitored(id),
            Intent::Stop => self.is_spare_role(id) || self.is_unmonitored(id),
            Intent::Run | Intent::Leave => false,
        };
        let must_cancel = self.resources.get(id).is_some_and(|it| self.must_cancel(it, survey));
        let Some(it) = self.resources.get_mut(id) else { return };
        it.take_back_word(id, survey);
        if is_paused && let Some(op) = it.watched.take() {
            out.push(ExecutorOutput::CancelOp(op));
            if it.state == State::Stopped {
                it.monitor_at = None;
            }
        }
        if let Some(op) = it.op.as_mut().filter(|op| must_cancel && !op.cancelled) {
            op.cancelled = true;
            self.index.touch(&it.group);
            out.push(ExecutorOutput::CancelOp(op.id));
        }
    }

    fn must_cancel(&self, it: &Local, survey: &Survey) -> bool {
        let Some(op) = &it.op else { return false };
        let (intent, must_stop) = (survey.intent(&it.spec.id), survey.must_stop(&it.spec.id));
        match op.action {
            OpAction::Monitor => must_stop,
            // The result does not matter, because the resource will be started.
            OpAction::Probe => it.looks() && intent == Intent::Run,
            // Adding an address and waiting for a check leave nothing half done.
            OpAction::Start if it.is_address() || it.spec.is_check() => intent != Intent::Run,
            OpAction::Start | OpAction::MigrateFrom => intent != Intent::Run && self.is_unsafe(it),
            OpAction::MigrateTo => intent != Intent::Rest && self.is_unsafe(it),
            OpAction::Reload => must_stop && self.is_unsafe(it),
            OpAction::Stop | OpAction::Notify => false,
        }
    }

    /// Returns true if another node may be running a resource, or may start it without waiting for this node (R-TAKE-8).
    fn is_unsafe(&self, it: &Local) -> bool {
        let Some(record) = self.record.as_ref().filter(|_| self.kept) else { return true };
        let id = &it.spec.id;
        let is_clean = record.nodes.get(&self.local).is_some_and(|node| node.unclean.is_none());
        let has_rival = || match record.migrations.get(id) {
            // The two ends are stopped in order, unless one of them is lost (R-TAKE-11).
            Some(migration) => !are_members(record, [&migration.from, &migration.to]),
            None => record.active_nodes(id).any(|node| *node != self.local),
        };
        !is_clean || record.flag(id, &self.local).is_none() || (!it.spec.owns.is_empty() && has_rival())
    }
}

fn are_members(record: &Record, nodes: [&NodeName; 2]) -> bool {
    nodes.into_iter().all(|node| record.is_admitted(node))
}
