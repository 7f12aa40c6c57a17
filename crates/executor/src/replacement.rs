//! Orders the start of a new resource after the stop of those that the same change has removed.
//!
//! The new resource may need a port or a file of an old one, and an agent may not be able to tell the two apart.

use alloc::vec::Vec;
use hearth_types::{ResourceId, ResourceKind, ResourceSpec, copy_name};

use crate::Executor;
use crate::blocker::Wait;
use crate::local::Local;

impl Executor {
    /// Returns the id that the same service has on this node after a primitive has become a clone, or the reverse.
    fn other_id(&self, spec: &ResourceSpec) -> Option<ResourceId> {
        match spec.is_copy() {
            true if spec.is_right() || spec.is_copy_of_another(self.local.as_str()) => None,
            true => Some(spec.primitive().into()),
            false => Some(copy_name(spec.id.as_str(), self.local.as_str()).into()),
        }
    }

    fn still_active(&self, id: &ResourceId) -> Option<&Local> {
        self.resources.get(id).filter(|it| !it.in_model && it.holds())
    }

    /// Returns the removed resource that a probe of `id` could mistake for it, because both have the same agent.
    pub(crate) fn lookalike(&self, id: &ResourceId) -> Option<ResourceId> {
        let it = self.resources.get(id)?;
        let has_same_agent = |old: &&ResourceId| {
            self.still_active(old)
                .is_some_and(|old| old.spec.kind == ResourceKind::Script && old.spec.agent == it.spec.agent)
        };
        let recloned = self.other_id(&it.spec).filter(|old| self.still_active(old).is_some());
        recloned.or_else(|| it.replaces.iter().find(has_same_agent).cloned())
    }

    /// Returns a removed resource that must stop before `it` starts. One that cannot stop holds up only its lookalike.
    pub(crate) fn predecessor(&self, it: &Local) -> Option<ResourceId> {
        let will_stop =
            |old: &&ResourceId| self.still_active(old).is_some() && !self.is_lasting(&Wait::Local((*old).clone()));
        self.lookalike(&it.spec.id).or_else(|| it.replaces.iter().find(will_stop).cloned())
    }

    /// Re-evaluates the resources that may be waiting for a removed resource, whose stop has ended.
    pub(crate) fn touch_successors(&mut self, stopped: &ResourceSpec) {
        let mut waiting = Vec::from_iter(self.other_id(stopped));
        if self.resources.get(&stopped.id).is_some_and(|it| !it.in_model) {
            waiting.extend(self.resources.iter().filter(|(_, it)| !it.replaces.is_empty()).map(|(id, _)| id.clone()));
        }
        waiting.iter().for_each(|id| self.touch(id));
    }
}
