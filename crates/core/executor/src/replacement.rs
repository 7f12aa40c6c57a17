//! Relates the resources that a configuration change has removed to those that it has kept or added.
//!
//! A new resource may need a port or a file that a removed one is using, and an agent may not be able to tell the two apart.
//! The later members of a group may be using a removed member.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use hearth_cib::ClusterState;
use hearth_types::{GroupId, Instance, OpAction, ResourceId, ResourceKind, ResourceSpec};

use crate::Executor;
use crate::evaluation::ResourceIntent;
use crate::local::{LocalResource, ResourcePhase};

/// The place that a removed resource had in its group, which determines the order of its stop.
pub(crate) struct FormerPosition {
    pub id: ResourceId,
    pub predecessor: Option<ResourceId>,
    pub dependents: Vec<ResourceId>,
}

fn is_service(spec: &ResourceSpec) -> bool {
    spec.kind == ResourceKind::Script && !spec.is_check()
}

/// Returns the place of each removed member of a group. `members` holds the old definitions in their order.
fn positions_in_group(state: &ClusterState, members: &[&ResourceSpec]) -> Vec<FormerPosition> {
    let is_removed = |member: &ResourceSpec| state.model.resource(&member.id).is_none();
    let (mut positions, mut earlier) = (Vec::new(), None);
    for (index, member) in members.iter().enumerate() {
        if !is_removed(member) {
            earlier = Some(member.id.clone());
            continue;
        }

        let later = &members[index + 1..];
        let lists_rest = |next: &&ResourceSpec| {
            !member.supports_later_members() || (is_removed(next) && next.supports_later_members())
        };
        let count = later.iter().position(lists_rest).map_or(later.len(), |last| last + 1);
        let kept = later[count..].iter().filter(|next| member.supports_later_members() && !is_removed(next));
        let dependents = later[..count].iter().chain(kept).map(|next| next.id.clone()).collect();
        positions.push(FormerPosition { id: member.id.clone(), predecessor: earlier.clone(), dependents });
    }
    positions
}

impl Executor {
    /// Returns the places of the active resources that `state` removes. This must be called before the definitions are updated.
    /// A new daemon takes the old groups from the list that its predecessor has saved.
    pub(crate) fn former_positions(&self, state: &ClusterState) -> Vec<FormerPosition> {
        let is_relevant = |resource: &&LocalResource| {
            resource.in_model && (resource.may_be_active() || state.model.resource(&resource.spec.id).is_some())
        };
        let known = self.resources.values().filter(is_relevant);
        let known = known.map(|resource| ((&resource.group, resource.position), &*resource.spec));
        let saved = self.adoptable_resources.values().filter(|saved| {
            saved.former_predecessor.is_none()
                && saved.former_dependents.is_empty()
                && !self.resources.contains_key(&saved.spec.id)
        });
        let saved = saved.filter_map(|saved| Some(((saved.group.as_ref()?, saved.position), &saved.spec)));

        let mut members: Vec<_> = known.chain(saved).collect();
        members.sort_by_key(|(place, _)| *place);
        let mut groups: BTreeMap<&GroupId, Vec<&ResourceSpec>> = BTreeMap::new();
        members.into_iter().for_each(|((group, _), spec)| groups.entry(group).or_default().push(spec));
        groups.values().flat_map(|members| positions_in_group(state, members)).collect()
    }

    /// Keeps the order between the neighbours of a removed resource when the executor forgets it.
    pub(crate) fn close_gap(&mut self, forgotten: &LocalResource) {
        let later: Vec<&ResourceId> =
            forgotten.former_dependents.iter().filter(|id| self.resources.contains_key(*id)).collect();
        if later.is_empty() {
            return;
        }

        for (id, resource) in &mut self.resources {
            let dependents = &mut resource.former_dependents;
            if dependents.contains(&forgotten.spec.id) {
                let added: Vec<ResourceId> =
                    later.iter().copied().filter(|id| !dependents.contains(id)).cloned().collect();
                dependents.extend(added);
                self.index.mark_dirty(id);
            }
        }
    }

    /// Returns the id that the same service has on this node after a primitive has become a clone, or the reverse.
    fn id_after_clone_conversion(&self, spec: &ResourceSpec) -> Option<ResourceId> {
        match spec.is_cloned() {
            true if spec.is_promoted_role() || spec.belongs_to_other_node(self.local.as_str()) => None,
            true => Some(spec.primitive().into()),
            false => Some(Instance::OnNode(self.local.as_str()).id(spec.id.as_str())),
        }
    }

    /// Returns true if a resource is active, or if the previous daemon has started it and its probe is still to come.
    pub(crate) fn counts_as_active(&self, id: &ResourceId) -> bool {
        self.adoptable_resources.contains_key(id) || self.resources.get(id).is_some_and(LocalResource::is_active)
    }

    /// Returns the removed resources that are still active on this node, whether or not the cluster state knows them.
    fn removed_resources(&self) -> impl Iterator<Item = &LocalResource> + Clone {
        self.orphans().into_iter().filter(|resource| self.counts_as_active(&resource.spec.id))
    }

    /// Returns the resources among `removed` that are the same service as `resource`, or have its agent, address, device or mount
    /// point. A probe could mistake them for `resource` itself.
    pub(crate) fn lookalikes<'a>(
        &self,
        resource: &LocalResource,
        removed: impl Iterator<Item = &'a LocalResource>,
    ) -> Vec<&'a ResourceId> {
        let recloned = self.id_after_clone_conversion(&resource.spec);
        let is_lookalike = |old: &&LocalResource| match resource.spec.kind {
            _ if recloned.as_ref() == Some(&old.spec.id) => true,
            _ if !resource.in_model => false,
            ResourceKind::Script => resource.is_replacement && old.spec.agent == resource.spec.agent,
            _ => !old.spec.exclusive_objects.is_disjoint(&resource.spec.exclusive_objects),
        };
        removed.filter(is_lookalike).map(|old| &old.spec.id).collect()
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
        self.resources.get(id).is_some_and(|resource| {
            replaces_service(resource) || !self.lookalikes(resource, self.removed_resources()).is_empty()
        })
    }

    /// Determines the resources that must wait for the removed ones. `added` holds those that a change has just added.
    pub(crate) fn mark_replacements(&mut self, state: &ClusterState, added: &BTreeSet<&ResourceId>) {
        let mut known = self.resources.keys().chain(self.adoptable_resources.keys());
        let has_removed_resources = known.any(|id| state.model.resource(id).is_none() && self.counts_as_active(id));
        for (group, spec) in state.model.resources() {
            // A new daemon does not know what the change has added, only what its predecessor had not started.
            let runs_elsewhere = state.assignments.get(&group.id).is_some_and(|assigned| assigned.node != self.local);
            let is_known = self.probed_generation.is_some() || runs_elsewhere || self.counts_as_active(&spec.id);
            if let Some(resource) = self.resources.get_mut(&spec.id) {
                let may_be_new = resource.is_replacement || added.contains(&spec.id) || !is_known;
                resource.is_replacement = has_removed_resources && may_be_new;
            }
        }
    }

    /// Determines the replacements if the probe of `probed` has revealed the first removed resource that is active.
    pub(crate) fn begin_replacements(&mut self, probed: &ResourceId) {
        let is_removed = self.resources.get(probed).is_some_and(|resource| !resource.in_model);
        let is_only_one = is_removed && self.removed_resources().map(|old| &old.spec.id).eq([probed]);
        if let Some(state) = self.cluster_state.as_ref().filter(|_| is_only_one).cloned() {
            self.mark_replacements(&state, &BTreeSet::new());
            self.invalidate_index();
        }
    }

    /// Ends the replacement once the last removed resource has stopped.
    pub(crate) fn end_replacements(&mut self, stopped: &ResourceSpec) {
        let is_removed = self.resources.get(&stopped.id).is_none_or(|resource| !resource.in_model);
        if !is_removed || self.removed_resources().next().is_some() {
            return;
        }

        if self.resources.values().any(|resource| resource.is_replacement) {
            self.invalidate_index();
        }
        for resource in self.resources.values_mut() {
            // The result of a probe that began before this stop may be outdated when it arrives.
            resource.is_replacement &= is_service(stopped) && resource.is_running_action(OpAction::Probe);
        }
    }
}
