//! Restarts services when the check resource that follows them in their group fails, because that means that they are
//! not responding.

use alloc::vec::Vec;
use hearth_types::{OpAction, OpId, ResourceId, ResourceKind};

use crate::Executor;
use crate::local::{DirtyReason, LocalResource, ResourcePhase};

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
}
