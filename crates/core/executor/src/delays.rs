//! Starts and stops that outlast their timeout. An agent allows that if the timeout is only the default (R-TAKE-8).

use crate::local::{DirtyReason, LocalResource, OpDelay, ResourcePhase};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_cib::ClusterState;
use hearth_types::{ResourceId, ResourceKind, Timestamp};

use crate::changes::is_same_definition;
use crate::executor::emit_event;
use crate::{Executor, ExecutorOutput, ResourceEventKind};

impl LocalResource {
    /// Describes the operation in progress if it is delayed.
    pub(crate) fn describe_delay(&self) -> Option<String> {
        let op = self.op.as_ref().filter(|op| !op.cancelled)?;
        let OpDelay { timeout, .. } = op.delay.filter(|delay| delay.delayed_at.is_none())?;
        Some(format!("the {} of {} is taking longer than {timeout:?}", op.action, self.spec.id))
    }
}

impl Executor {
    /// Returns true if a start or stop of the resource has outlasted its timeout, and is still in progress.
    pub fn is_delayed(&self, id: &ResourceId) -> bool {
        self.resources.get(id).is_some_and(|resource| resource.describe_delay().is_some())
    }

    /// Marks the operation of a resource as delayed once its time has passed, and reports that.
    pub(crate) fn detect_delay(&mut self, now: Timestamp, id: &ResourceId, out: &mut Vec<ExecutorOutput>) {
        let Some(resource) = self.resources.get_mut(id) else { return };
        let delay = resource.op.as_mut().and_then(|op| op.delay.as_mut());
        if delay.and_then(|delay| delay.delayed_at.take_if(|at| *at <= now)).is_some()
            && let Some(text) = resource.describe_delay()
        {
            emit_event(out, ResourceEventKind::Delayed, Some(id), &text);
        }
    }

    /// Returns true if an operator no longer wants a delayed start: the resource was stopped, removed, changed or moved, or
    /// this node was drained or is shutting down.
    pub(crate) fn is_delayed_start_revoked(&self, resource: &LocalResource) -> bool {
        let is_commanded = |state: &ClusterState| {
            let is_moved = state.placements.get(&resource.group).is_some_and(|it| !it.allows_node(&self.local));
            let is_sent_away =
                is_moved || self.context.is_releasing || state.overrides.standby.contains_key(&self.local);
            state.overrides.disabled_by(&resource.spec).is_some()
                || (is_sent_away && !self.is_assigned_here(&resource.spec.id))
        };
        let is_changed = || resource.op.as_ref().is_some_and(|op| !is_same_definition(&op.spec, &resource.spec));
        resource.describe_delay().is_some()
            && (self.stop_everything
                || !resource.in_model
                || is_changed()
                || self.cluster_state.as_ref().is_some_and(is_commanded))
    }

    /// Returns true if the resource must stop because the lease has ended, or because a resource that it may depend on has failed.
    pub(crate) fn is_stop_due_to_local_fault(&self, resource: &LocalResource) -> bool {
        let has_failed = |other: &LocalResource| {
            matches!(other.state, ResourcePhase::Dirty(DirtyReason::Failed | DirtyReason::StartFailed { .. }))
        };
        resource.spec.kind == ResourceKind::Script
            && (!self.has_lease
                || self.members_of_group(&resource.group).filter_map(|id| self.resources.get(id)).any(has_failed)
                || (self.is_assigned_here(&resource.spec.id) && self.resources.values().any(has_failed)))
    }

    /// Returns true if a stop of the resource must not outlast its timeout: the service has failed or may hang on a failed
    /// file system.
    pub(crate) fn is_stop_urgent(&self, resource: &LocalResource) -> bool {
        let is_failed_mount = |member: &LocalResource| {
            matches!(member.spec.kind, ResourceKind::Filesystem { .. })
                && member.position < resource.position
                && member.state == ResourcePhase::Dirty(DirtyReason::Failed)
        };
        resource.spec.kind == ResourceKind::Script
            && (resource.state != ResourcePhase::Running
                || self.members_of_group(&resource.group).filter_map(|id| self.resources.get(id)).any(is_failed_mount))
    }
}
