//! The relation between a clone instance on this node and the promoted roles of its clone.

use alloc::vec::Vec;
use hearth_types::{Instance, OnFail, OpAction, OpOutcome, ResourceId};

use crate::Executor;
use crate::local::{DirtyReason, LocalResource, ResourcePhase};

impl Executor {
    /// Returns the ids of the promoted roles of the primitive `name`.
    pub(crate) fn promoted_role_ids(&self, name: &str) -> Vec<ResourceId> {
        // Role numbers may have gaps: after `promoted-max` is lowered, a removed role may remain active longer than one
        // with a lower number.
        let named = self.resources.range(Instance::id_range(name, true));
        named
            .filter(|(_, resource)| resource.spec.is_promoted_role() && resource.spec.primitive() == name)
            .map(|(id, _)| id.clone())
            .collect()
    }

    /// Returns the promoted roles that belong to a local clone instance, or to the same clone as a given role.
    pub(crate) fn promoted_roles_of(&self, resource: &LocalResource) -> impl Iterator<Item = &LocalResource> {
        let is_local = resource.spec.is_cloned() && !resource.spec.belongs_to_other_node(self.local.as_str());
        let role_ids = if is_local { self.promoted_role_ids(resource.spec.primitive()) } else { Vec::new() };
        role_ids.into_iter().filter_map(|id| self.resources.get(&id))
    }

    /// Returns the local clone instance that a promoted role acts on.
    pub(crate) fn instance_of_role(&self, resource: &LocalResource) -> Option<&LocalResource> {
        let name = || Instance::OnNode(self.local.as_str()).id(resource.spec.primitive());
        resource.spec.is_promoted_role().then(|| self.resources.get(&name())).flatten()
    }

    /// Returns true if `id` is a promoted role, but a different role id of the same clone represents the promotion on
    /// this node.
    ///
    /// With `promoted-max` above 1, the probes of all roles call the same agent and get the same result. If every role
    /// counted as running, the unassigned roles would be stopped, which would demote the instance.
    pub(crate) fn is_redundant_role(&self, id: &ResourceId) -> bool {
        let Some(resource) = self.resources.get(id).filter(|resource| resource.spec.is_promoted_role()) else {
            return false;
        };
        let rank = |role: &&LocalResource| {
            let id = &role.spec.id;
            let is_flagged =
                self.cluster_state.as_ref().is_some_and(|state| state.active_flag(id, &self.local).is_some());
            let is_active = role.is_active() || role.is_changing_state();
            core::cmp::Reverse((
                is_active,
                self.is_assigned_here(id),
                self.adoptable_resources.contains_key(id),
                is_flagged,
            ))
        };
        self.promoted_roles_of(resource).min_by_key(rank).is_some_and(|best| best.spec.id != *id)
    }

    /// Stops a clone instance whose promotion or promoted monitor has failed, if `on-fail` asks for that.
    pub(crate) fn fail_instance_of_role(&mut self, id: &ResourceId, action: OpAction, outcome: &OpOutcome) {
        let has_failed = |resource: &&LocalResource| {
            matches!(resource.state, ResourcePhase::Dirty(DirtyReason::Failed | DirtyReason::StartFailed { .. }))
        };
        let Some(role) = self.resources.get(id).filter(has_failed) else { return };
        let stops_instance = match self.failure_policy.failure_response(id, action) {
            OnFail::Restart | OnFail::Stop => true,
            OnFail::Demote => *outcome == OpOutcome::NotRunning,
            OnFail::Ignore | OnFail::Block | OnFail::Standby | OnFail::Fence => false,
        };
        if stops_instance && self.graph.edges(&role.spec).is_some() {
            self.fail_instance(id, |state| *state == ResourcePhase::Running);
        }
    }

    /// Marks the clone instance of a promoted role as failed, so that it will be stopped. Does nothing unless the
    /// instance's state satisfies `applies`.
    pub(crate) fn fail_instance(&mut self, role: &ResourceId, applies: impl Fn(&ResourcePhase) -> bool) {
        let instance_id = self
            .resources
            .get(role)
            .and_then(|role| self.instance_of_role(role))
            .map(|instance_id| instance_id.spec.id.clone());
        if let Some(resource) =
            instance_id.and_then(|id| self.resources.get_mut(&id)).filter(|resource| applies(&resource.state))
        {
            resource.state = ResourcePhase::Dirty(DirtyReason::Failed);
        }
    }
}
