//! Delays the start of a new resource until the resources that the same configuration change removed have stopped.
//!
//! The new resource may need a port or a file that a removed one is using, and an agent may not be able to tell the two
//! apart. The later members of the group are restarted around the exchange, because they may be using the old resource.

use alloc::vec::Vec;
use hearth_cib::ClusterState;
use hearth_model::graph::Action;
use hearth_types::{Instance, OpAction, ResourceId, ResourceKind, ResourceSpec};

use crate::Executor;
use crate::blocker::OrderBlocker;
use crate::evaluation::{ResourceEvaluation, ResourceIntent};
use crate::local::{LocalResource, ResourcePhase};

fn is_service(spec: &ResourceSpec) -> bool {
    spec.kind == ResourceKind::Script && !spec.is_check()
}

/// Returns true if the later members of a group cannot keep running while this member is exchanged.
fn supports_later_members(spec: &ResourceSpec) -> bool {
    spec.address().is_none() && !spec.is_check()
}

impl Executor {
    /// Records which members must stop before the resources that `state` removes. This needs the old positions, so it
    /// must be called before the definitions are updated.
    ///
    /// A member restarts if it loses a service or file system before it, and gains another. A mere removal restarts
    /// nothing.
    pub(crate) fn record_former_dependents(&mut self, state: &ClusterState) {
        let is_removed =
            |old: &&LocalResource| old.in_model && old.is_active() && state.model.resource(&old.spec.id).is_none();
        let removed: Vec<&LocalResource> = self.resources.values().filter(is_removed).collect();
        let followed = |member: &ResourceSpec, old: &LocalResource| {
            self.resources.get(&member.id).is_some_and(|kept| kept.group == old.group && kept.position > old.position)
        };
        let is_added = |spec: &ResourceSpec| supports_later_members(spec) && !self.resources.contains_key(&spec.id);
        let loses_support = |member: &ResourceSpec| {
            removed.iter().any(|old| supports_later_members(&old.spec) && followed(member, old))
        };

        let mut orders = Vec::new();
        for group in &state.model.groups {
            let members = group.resources.iter().skip_while(|member| !is_added(member));
            let restarting: Vec<&ResourceSpec> = members.skip_while(|member| !loses_support(member)).collect();
            for old in &removed {
                let dependents = restarting.iter().skip_while(|member| !followed(member, old));
                orders.extend(dependents.map(|member| (old.spec.id.clone(), member.id.clone())));
            }
        }

        for (old, dependent) in orders {
            self.resources.entry(old).and_modify(|old| old.former_dependents.push(dependent));
        }
    }

    /// Returns a replaced member of the group that is about to stop, so that `resource` must not be running.
    pub(crate) fn replaced_predecessor(&self, resource: &LocalResource) -> Option<&LocalResource> {
        self.removed_resources().find(|old| {
            old.former_dependents.contains(&resource.spec.id)
                && self.intent_of(old) == ResourceIntent::Stop
                && !old.is_error_reported
        })
    }

    /// Returns the removed members that came after `resource`, if it is restarting because of a replacement. Their group
    /// may differ from its own, because a group of haresources is named after its first member.
    pub(crate) fn removed_dependents<'a>(
        &'a self,
        resource: &'a LocalResource,
    ) -> impl Iterator<Item = &'a LocalResource> {
        self.replaced_predecessor(resource).into_iter().flat_map(move |replaced| {
            let came_later = move |old: &&LocalResource| {
                old.group == replaced.group && !old.former_dependents.contains(&resource.spec.id)
            };
            self.removed_resources().filter(came_later)
        })
    }

    /// Returns true if the positions put `other` after `resource` in their group. A removed member keeps its old position,
    /// so during a replacement its `former_dependents` take precedence. Otherwise two stops could wait for each other.
    pub(crate) fn is_later_member(&self, other: &LocalResource, resource: &LocalResource) -> bool {
        let is_replaced = |old: &LocalResource| old.group == resource.group && !old.former_dependents.is_empty();
        other.position > resource.position
            && !other.former_dependents.contains(&resource.spec.id)
            && (resource.in_model || !other.in_model || !self.removed_resources().any(is_replaced))
    }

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

    /// Returns a removed resource that is still active and has the same agent, device or mount point as `id`. A probe
    /// of `id` could mistake that resource for `id` itself.
    fn find_removed_lookalike(&self, id: &ResourceId) -> Option<ResourceId> {
        let resource = self.resources.get(id)?;
        let recloned =
            self.id_after_clone_conversion(&resource.spec).filter(|old| self.active_removed_resource(old).is_some());
        if recloned.is_some() || !resource.in_model || resource.is_address() {
            return recloned;
        }
        let is_lookalike = |old: &&LocalResource| match resource.spec.kind {
            ResourceKind::Script => resource.is_replacement && old.spec.agent == resource.spec.agent,
            _ => !old.spec.exclusive_objects.is_disjoint(&resource.spec.exclusive_objects),
        };
        self.removed_resources().find(is_lookalike).map(|old| old.spec.id.clone())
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
            .or_else(|| self.replaced_predecessor(resource).map(|old| old.spec.id.clone()))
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
