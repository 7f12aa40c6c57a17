//! Orders the start of a new resource after the stop of those that the same change has removed.
//!
//! The new resource may need a port or a file of an old one, and an agent may not be able to tell the two apart.

use alloc::vec::Vec;
use hearth_model::graph::Action;
use hearth_types::{Instance, ResourceId, ResourceKind, ResourceSpec};

use crate::Executor;
use crate::blocker::Wait;
use crate::evaluation::Evaluation;
use crate::local::LocalResource;

impl Executor {
    /// Returns the id that the same service has on this node after a primitive has become a clone, or the reverse.
    fn recloned_id(&self, spec: &ResourceSpec) -> Option<ResourceId> {
        match spec.is_cloned() {
            true if spec.is_promoted_role() || spec.belongs_to_other_node(self.local.as_str()) => None,
            true => Some(spec.primitive().into()),
            false => Some(Instance::OnNode(self.local.as_str()).id(spec.id.as_str())),
        }
    }

    fn still_active(&self, id: &ResourceId) -> Option<&LocalResource> {
        self.resources.get(id).filter(|resource| !resource.in_model && resource.is_active())
    }

    /// Returns the removed resources that are still active on this node.
    fn removed_resources(&self) -> impl Iterator<Item = &LocalResource> + Clone {
        self.cluster_state.iter().flat_map(|state| state.orphans.keys()).filter_map(|id| self.still_active(id))
    }

    /// Returns the removed resource that a probe of `id` could mistake for it, because both have the same agent.
    pub(crate) fn lookalike(&self, id: &ResourceId) -> Option<ResourceId> {
        let resource = self.resources.get(id)?;
        let recloned = self.recloned_id(&resource.spec).filter(|old| self.still_active(old).is_some());
        if recloned.is_some() || !resource.is_replacement || resource.spec.kind != ResourceKind::Script {
            return recloned;
        }
        self.removed_resources().find(|old| old.spec.agent == resource.spec.agent).map(|old| old.spec.id.clone())
    }

    /// Returns a removed resource that is about to stop, or `None` if one of them cannot stop. Only its lookalike then waits.
    pub(crate) fn pending_removal(&self, evaluation: &Evaluation) -> Option<ResourceId> {
        let is_stuck = |old: &LocalResource| {
            let blocker = || self.order_blocker(old, Action::Stop, evaluation);
            self.is_lasting(&Wait::Local(old.spec.id.clone())) || blocker().is_some_and(|wait| self.is_lasting(&wait))
        };
        self.removed_resources()
            .next()
            .filter(|_| !self.removed_resources().any(is_stuck))
            .map(|old| old.spec.id.clone())
    }

    /// Returns a removed resource that must stop before `resource` starts.
    pub(crate) fn predecessor(&self, resource: &LocalResource, evaluation: &Evaluation) -> Option<ResourceId> {
        evaluation
            .pending_removal
            .clone()
            .filter(|_| resource.is_replacement)
            .or_else(|| self.lookalike(&resource.spec.id))
    }

    /// Re-evaluates the resources that may be waiting for a resource whose stop has ended.
    pub(crate) fn release_successors(&mut self, stopped: &ResourceSpec) {
        let mut waiting = Vec::from_iter(self.recloned_id(stopped));
        if self.resources.get(&stopped.id).is_none_or(|resource| !resource.in_model) {
            let is_pending = self.removed_resources().next().is_some();
            for (id, resource) in self.resources.iter_mut().filter(|(_, resource)| resource.is_replacement) {
                resource.is_replacement = is_pending;
                waiting.push(id.clone());
            }
        }
        waiting.iter().for_each(|id| self.mark_dirty(id));
    }
}
