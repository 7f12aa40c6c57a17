//! Decides which running operations are cancelled.
//!
//! Killing an agent in the middle of an action can kill its service too, or leave a database half promoted. An action
//! that changes a service therefore runs until it finishes or times out, even if it is no longer needed. It is
//! cancelled only if continuing would be unsafe, or if an operator revokes a start that has outlasted its timeout.

use alloc::vec::Vec;
use hearth_cib::ClusterState;
use hearth_model::graph::Action;
use hearth_types::{NodeName, OpAction, ResourceId};

use crate::evaluation::{ResourceEvaluation, ResourceIntent};
use crate::local::{LocalResource, ResourcePhase};
use crate::{Executor, ExecutorOutput};

impl Executor {
    /// Cancels the operation and the recurring monitor of a resource if they must not continue.
    pub(crate) fn cancel_obsolete_operation(
        &mut self,
        id: &ResourceId,
        evaluation: &ResourceEvaluation,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let is_paused = match evaluation.intent(id) {
            ResourceIntent::HandsOff => !self.is_only_monitored(id),
            ResourceIntent::Stop => self.is_redundant_role(id) || self.is_unmonitored(id),
            ResourceIntent::Run | ResourceIntent::Keep => false,
        };
        let must_cancel = self.resources.get(id).is_some_and(|resource| self.must_cancel(resource, evaluation));
        let Some(resource) = self.resources.get_mut(id) else { return };
        resource.cancel_obsolete_notification(id, evaluation);

        if is_paused && let Some(op) = resource.delegated_monitor.take() {
            out.push(ExecutorOutput::CancelOp(op));
            if resource.state == ResourcePhase::Stopped {
                resource.monitor_at = None;
            }
        }

        if let Some(op) = resource.op.as_mut().filter(|op| must_cancel && !op.cancelled) {
            op.cancelled = true;
            self.index.mark_dirty(id);
            out.push(ExecutorOutput::CancelOp(op.id));
        }
    }

    fn must_cancel(&self, resource: &LocalResource, evaluation: &ResourceEvaluation) -> bool {
        let Some(op) = &resource.op else { return false };
        let (intent, must_stop) = (evaluation.intent(&resource.spec.id), evaluation.must_stop(&resource.spec.id));
        match op.action {
            // A failing monitor withdraws the promotion score before it exits. The dependents must still learn of the failure.
            OpAction::Monitor if resource.spec.is_promoted_role() && intent == ResourceIntent::Stop => {
                self.is_unsafe_to_continue(resource) && self.is_about_to_stop(&resource.spec.id, evaluation)
            }
            OpAction::Monitor => self.is_about_to_stop(&resource.spec.id, evaluation),
            // The result does not matter, because the resource will be started.
            OpAction::Probe => resource.is_reprobing() && intent == ResourceIntent::Run,
            // Adding an address or waiting for a check can be cancelled without leaving partial changes. A check that waits
            // for a service that has died would delay the restart of that service until its timeout. The start of an address
            // may still be waiting for a write when another machine answers for it (R-TAKE-6).
            OpAction::Start if resource.is_address() => {
                intent != ResourceIntent::Run || resource.is_lost_while_starting()
            }
            OpAction::Start if resource.spec.is_check() => {
                let stop = self.index.actions.pending(&resource.spec.id, &self.local, Action::Stop);
                intent != ResourceIntent::Run || stop.is_some_and(|stop| stop.is_released)
            }
            OpAction::Start if self.is_delayed_start_revoked(resource) => true,
            OpAction::Start | OpAction::MigrateFrom => {
                intent != ResourceIntent::Run && self.is_unsafe_to_continue(resource)
            }
            OpAction::MigrateTo => intent != ResourceIntent::HandsOff && self.is_unsafe_to_continue(resource),
            OpAction::Reload => must_stop && self.is_unsafe_to_continue(resource),
            OpAction::Stop | OpAction::Notify => false,
        }
    }

    /// Returns true if an operation on the resource must not continue, because the resource could become active on two
    /// nodes. That is the case if another node may be running it, or may start it without waiting for this node
    /// (R-TAKE-8).
    fn is_unsafe_to_continue(&self, resource: &LocalResource) -> bool {
        let Some(state) = self.cluster_state.as_ref().filter(|_| self.has_lease) else { return true };
        let id = &resource.spec.id;
        let is_clean = state.nodes.get(&self.local).is_some_and(|node| node.unclean.is_none());
        let is_active_elsewhere = || match state.migrations.get(id) {
            // During a migration, the source and the target are stopped in a safe order, unless one of them is lost
            // (R-TAKE-11).
            Some(migration) => !are_both_members(state, [&migration.from, &migration.to]),
            None => state.active_nodes(id).any(|node| *node != self.local),
        };
        let is_flagged_here = state.active_flag(id, &self.local).is_some();
        let is_exclusive = !resource.spec.exclusive_objects.is_empty();
        !is_clean || !is_flagged_here || (is_exclusive && is_active_elsewhere())
    }
}

fn are_both_members(state: &ClusterState, nodes: [&NodeName; 2]) -> bool {
    nodes.into_iter().all(|node| state.is_admitted(node))
}
