//! Delays the start of a new resource until the resources that the same configuration change removed have stopped.
//!
//! The new resource may need a port or a file that a removed one is using, and an agent may not be able to tell the two
//! apart.

use alloc::vec::Vec;
use hearth_model::graph::Action;
use hearth_types::{Instance, OpAction, ResourceId, ResourceKind, ResourceSpec};

use crate::Executor;
use crate::blocker::OrderBlocker;
use crate::evaluation::{ResourceEvaluation, ResourceIntent};
use crate::local::{LocalResource, ResourcePhase};

fn is_service(spec: &ResourceSpec) -> bool {
    spec.kind == ResourceKind::Script && !spec.is_check()
}

impl Executor {
    /// Returns the id that the same service has on this node after a primitive has become a clone, or the reverse.
    fn id_after_clone_conversion(&self, spec: &ResourceSpec) -> Option<ResourceId> {
        match spec.is_cloned() {
            true if spec.is_promoted_role() || spec.belongs_to_other_node(self.local.as_str()) => None,
            true => Some(spec.primitive().into()),
            false => Some(Instance::OnNode(self.local.as_str()).id(spec.id.as_str())),
        }
    }

    fn active_removed_resource(&self, id: &ResourceId) -> Option<&LocalResource> {
        self.resources.get(id).filter(|resource| !resource.in_model && resource.is_active())
    }

    /// Returns the removed resources that are still active on this node.
    fn removed_resources(&self) -> impl Iterator<Item = &LocalResource> + Clone {
        self.cluster_state
            .iter()
            .flat_map(|state| state.orphaned_resources.keys())
            .filter_map(|id| self.active_removed_resource(id))
    }

    /// Returns a removed resource that is still active and has the same agent as `id`. A probe of `id` could mistake
    /// that resource for `id` itself.
    fn find_removed_lookalike(&self, id: &ResourceId) -> Option<ResourceId> {
        let resource = self.resources.get(id)?;
        let recloned =
            self.id_after_clone_conversion(&resource.spec).filter(|old| self.active_removed_resource(old).is_some());
        if recloned.is_some() || !resource.is_replacement || resource.spec.kind != ResourceKind::Script {
            return recloned;
        }
        self.removed_resources().find(|old| old.spec.agent == resource.spec.agent).map(|old| old.spec.id.clone())
    }

    /// Returns true if a probe that has found `id` running may have seen a removed resource instead.
    ///
    /// Different agents can control the same service, such as an init script and its systemd unit. That is assumed only
    /// for a service that will be started here anyway, so that a second instance of it is never overlooked.
    pub(crate) fn may_have_probed_removed_resource(&self, id: &ResourceId) -> bool {
        let replaces_service = |resource: &LocalResource| {
            let has_stopped_during_probe = self.removed_resources().next().is_none();
            resource.is_replacement
                && resource.state == ResourcePhase::Unknown
                && is_service(&resource.spec)
                && self.intent_of(resource) == ResourceIntent::Run
                && (has_stopped_during_probe || self.removed_resources().any(|old| is_service(&old.spec)))
        };
        self.find_removed_lookalike(id).is_some() || self.resources.get(id).is_some_and(replaces_service)
    }

    /// Returns a removed resource that is about to stop, and that new resources must wait for. Returns `None` if any
    /// removed resource cannot stop. In that case, only a new resource with the same agent waits.
    pub(crate) fn pending_removal(&self, evaluation: &ResourceEvaluation) -> Option<ResourceId> {
        let is_stuck = |old: &LocalResource| {
            let blocker = || self.order_blocker(old, Action::Stop, evaluation);
            self.is_blocker_persistent(&OrderBlocker::Local(old.spec.id.clone()))
                || blocker().is_some_and(|wait| self.is_blocker_persistent(&wait))
        };
        self.removed_resources()
            .next()
            .filter(|_| !self.removed_resources().any(is_stuck))
            .map(|old| old.spec.id.clone())
    }

    /// Returns a removed resource that must stop before `resource` starts.
    pub(crate) fn replaced_resource(
        &self,
        resource: &LocalResource,
        evaluation: &ResourceEvaluation,
    ) -> Option<ResourceId> {
        evaluation
            .pending_removal
            .clone()
            .filter(|_| resource.is_replacement)
            .or_else(|| self.find_removed_lookalike(&resource.spec.id))
    }

    /// Marks the new resources that may have been waiting for `stopped` for evaluation, now that its stop has finished.
    pub(crate) fn wake_replacements(&mut self, stopped: &ResourceSpec) {
        let mut waiting = Vec::from_iter(self.id_after_clone_conversion(stopped));
        if self.resources.get(&stopped.id).is_none_or(|resource| !resource.in_model) {
            let is_pending = self.removed_resources().next().is_some();
            for (id, resource) in self.resources.iter_mut().filter(|(_, resource)| resource.is_replacement) {
                // The result of a probe that began before this stop may be outdated when it arrives.
                resource.is_replacement =
                    is_pending || (is_service(stopped) && resource.is_running_action(OpAction::Probe));
                waiting.push(id.clone());
            }
        }
        waiting.iter().for_each(|id| self.mark_dirty(id));
    }
}
