//! The relation between a clone instance on this node and the promoted roles of its clone.
//!
//! A promotion belongs to the instance. The roles only count the promotions in the cluster state, so a promotion can pass from
//! one role to another without a call of the agent.

use alloc::vec::Vec;
use hearth_cib::ReportKind;
use hearth_types::{Instance, OnFail, OpAction, OpOutcome, ResourceId, ResourceSpec};

use crate::Executor;
use crate::changes::is_same_definition;
use crate::evaluation::ResourceIntent;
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

    /// Returns true if a promotion continues although its role was removed.
    pub(crate) fn is_promotion_retained(&self, role: &LocalResource) -> bool {
        self.intentions.retained_promotions.contains(&role.spec.id)
            && is_settled_promotion(role)
            && !self.stop_everything
    }

    /// Returns the role under which the promotion should continue, if `role` is not assigned to this node.
    ///
    /// A role that is assigned here comes first. In an adoption, every primary finds the first role running, so each one takes the
    /// first role that no node with an earlier name has.
    fn successor_role(&self, role: &LocalResource) -> Option<&LocalResource> {
        let state = self.cluster_state.as_ref().filter(|_| !self.is_assigned_here(&role.spec.id))?;
        let is_taken = |other: &LocalResource| {
            let members = state.model.group(&other.group).into_iter().flat_map(|group| &group.resources);
            !other.in_model
                || state.assignments.get(&other.group).is_some_and(|assignment| assignment.node != self.local)
                || members.flat_map(|member| state.active_nodes(&member.id)).any(|node| *node < self.local)
        };
        let may_claim = role.started_at.is_none()
            && self.intent_of(role) == ResourceIntent::HandsOff
            && role.in_model
            && is_taken(role);

        let assigned = self.promoted_roles_of(role).find(|other| self.is_assigned_here(&other.spec.id));
        assigned.or_else(|| self.promoted_roles_of(role).find(|other| may_claim && !is_taken(other)))
    }

    /// Continues the promotion of the role `id` under another role, if it should and can.
    pub(crate) fn transfer_promotion(&mut self, id: &ResourceId) {
        let role = self.resources.get(id).filter(|role| is_settled_promotion(role));
        let successor = role.and_then(|role| self.successor_role(role));
        let successor = successor.filter(|next| next.state == ResourcePhase::Stopped && next.op.is_none());
        let Some(successor) = successor.map(|next| next.spec.id.clone()) else { return };
        // This report precedes the release of the old role, so that the cluster state always shows the promotion.
        if !self.outbox.push(&successor, self.applied_index(), ReportKind::Running) {
            return self.index.reevaluate_on_next_input(id);
        }

        let Some(old) = self.resources.get_mut(id) else { return };
        if let Some(monitor) = &mut old.op {
            (monitor.cancelled, monitor.delegates_monitor) = (true, false);
            self.obsolete_monitors.insert(monitor.id);
        }
        self.obsolete_monitors.extend(old.delegated_monitor.take());
        let (started_at, started_spec) = (old.started_at.take(), old.active_spec());
        old.set_stopped();

        let Some(new) = self.resources.get_mut(&successor) else { return };
        // A demotion must use the parameters with which the instance is running.
        new.started_spec = Some(match is_same_definition(&started_spec, &new.spec) {
            true => new.spec.clone(),
            false => ResourceSpec { id: successor, ..(*started_spec).clone() }.into(),
        });
        (new.state, new.started_at, new.monitor_at) = (ResourcePhase::Running, started_at, Some(self.now));
        (new.restarting, new.stopped_in_maintenance) = (false, false);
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

/// Returns true for a running promotion whose demotion has neither begun nor been announced.
fn is_settled_promotion(role: &LocalResource) -> bool {
    role.state == ResourcePhase::Running
        && role.can_be_left_untouched()
        && role.notification.is_none()
        && role.spec.is_promoted_role()
}
