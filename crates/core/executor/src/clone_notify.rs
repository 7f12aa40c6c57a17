//! Sends clone notifications (`notify`). The instances of a clone are notified before and after one of them is started,
//! stopped, promoted or demoted. Once the lease has expired, actions no longer wait for notifications (R-LEASE-5).

use alloc::vec::Vec;
use hearth_types::{OpAction, OpOutcome, OpResult, ResourceId};

use crate::evaluation::{ResourceEvaluation, ResourceIntent};
use crate::local::{LocalResource, PendingNotification, RunningOp};
use crate::{Executor, ExecutorOutput};

impl Executor {
    /// Sends the pre-notification of `action` if one is needed. Returns true while the action must wait for it.
    pub(crate) fn awaits_notification(
        &mut self,
        id: &ResourceId,
        action: OpAction,
        out: &mut Vec<ExecutorOutput>,
    ) -> bool {
        let has_lease = self.has_lease;
        let Some(resource) =
            self.resources.get_mut(id).filter(|resource| has_lease && resource.active_spec().is_notified())
        else {
            return false;
        };
        match resource.notification.filter(|notification| notification.action == action) {
            Some(PendingNotification { is_acknowledged: true, .. }) => {
                resource.notification = None;
                return false;
            }
            Some(_) => {}
            None => {
                resource.notification = Some(PendingNotification { action, is_acknowledged: false });
                out.push(ExecutorOutput::NotifyInstances { resource: id.clone(), action, is_done: false });
            }
        }
        true
    }

    /// Records that the other instances have been notified of `action`.
    pub(crate) fn on_notification_acknowledged(&mut self, id: &ResourceId, action: OpAction) {
        self.mark_dirty(id);
        if let Some(notification) = self.resources.get_mut(id).and_then(|resource| resource.notification.as_mut()) {
            notification.is_acknowledged |= notification.action == action;
        }
    }

    /// Sends the post-notification of a successful start or stop.
    pub(crate) fn notify_completed(
        &mut self,
        id: &ResourceId,
        op: &RunningOp,
        result: &OpResult,
        out: &mut Vec<ExecutorOutput>,
    ) {
        if !matches!(op.action, OpAction::Start | OpAction::Stop) {
            return;
        }
        if result.outcome == OpOutcome::Ok && op.spec.is_notified() {
            out.push(ExecutorOutput::NotifyInstances { resource: id.clone(), action: op.action, is_done: true });
        }
    }
}

impl LocalResource {
    /// Drops the pending notification if its action is no longer wanted.
    pub(crate) fn cancel_obsolete_notification(&mut self, id: &ResourceId, evaluation: &ResourceEvaluation) {
        self.notification.take_if(|notification| match notification.action {
            OpAction::Start => evaluation.intent(id) != ResourceIntent::Run,
            _ => !evaluation.must_stop(id),
        });
    }
}
