//! Decides whether each resource should run, stop or be left alone, before any operation is issued.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use hearth_model::graph::{Action, Management};
use hearth_types::ResourceId;

use crate::Executor;
use crate::local::{LocalResource, ResourcePhase};
use crate::outbox::local_member;

/// The desired treatment of a resource on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ResourceIntent {
    /// The resource should run.
    Run,
    /// The resource may keep running, but is not started. The lease has ended, or a promotion is waiting for another role.
    Keep,
    /// The resource should stop.
    Stop,
    /// The resource is unmanaged, in maintenance, migrating away or awaiting adoption, so it is neither started nor
    /// stopped.
    HandsOff,
}

/// The result of evaluating some resources in one pass.
pub(crate) struct ResourceEvaluation {
    /// The intent of each resource, and whether it is active and must be stopped. That includes a stop for a restart.
    resources: BTreeMap<ResourceId, (ResourceIntent, bool)>,
    /// True if some resources have not been probed in this membership generation. Other operations wait for that.
    pub probing: bool,
}

impl ResourceEvaluation {
    /// Returns the evaluated resources, sorted by name.
    pub(crate) fn ids(&self) -> Vec<ResourceId> {
        self.resources.keys().cloned().collect()
    }

    pub(crate) fn intent(&self, id: &ResourceId) -> ResourceIntent {
        self.resources.get(id).map_or(ResourceIntent::Stop, |(intent, _)| *intent)
    }

    pub(crate) fn must_stop(&self, id: &ResourceId) -> bool {
        self.resources.get(id).is_some_and(|(_, must_stop)| *must_stop)
    }
}

impl Executor {
    /// Returns true if the cluster state assigns the resource to this node, and this node has not released that
    /// assignment.
    pub(crate) fn is_assigned_here(&self, id: &ResourceId) -> bool {
        let (Some(state), Some(resource)) = (&self.cluster_state, self.resources.get(id)) else { return false };
        !self.stop_everything
            && state.assignment_for(id, &self.local).is_some_and(|assignment| assignment > resource.released_assignment)
    }

    /// Returns true for a virtual IP that an adopting node has found running, and that is not assigned here yet. The
    /// address gate does not manage it until it is assigned.
    pub(crate) fn is_unassigned_found_address(&self, resource: &LocalResource) -> bool {
        let is_found =
            resource.is_address() && resource.state == ResourcePhase::Running && resource.can_be_left_untouched();
        self.context.is_adopting && is_found && !self.stop_everything && !self.is_assigned_here(&resource.spec.id)
    }

    pub(crate) fn intent_of(&self, resource: &LocalResource) -> ResourceIntent {
        let id = &resource.spec.id;
        match (self.is_assigned_here(id), self.has_lease) {
            (is_wanted, true) if self.must_leave_untouched(resource, is_wanted) => ResourceIntent::HandsOff,
            (false, true) if self.is_migration_source(id) => ResourceIntent::HandsOff,
            (false, true) if self.awaits_adoption(resource) || self.is_unassigned_found_address(resource) => {
                ResourceIntent::HandsOff
            }
            (false, true) if self.is_promotion_retained(resource) => ResourceIntent::Keep,
            (false, _) => ResourceIntent::Stop,
            (true, true) if self.is_banned_by_check(resource) => ResourceIntent::Stop,
            (true, true) => ResourceIntent::Run,
            (true, false) if resource.is_address() || self.policy.stop_all_on_lease_loss => ResourceIntent::Stop,
            (true, false) => ResourceIntent::Keep,
        }
    }

    /// Returns true if a changed definition can be applied now. A resource is not stopped for a restart while it would
    /// not be allowed to start again.
    pub(crate) fn can_apply_changes(&self) -> bool {
        self.permissions.may_start
    }

    /// Evaluates the resources in `changed`, and those whose pending actions they affect.
    pub(crate) fn resolve_intents(&mut self, changed: Vec<ResourceId>) -> ResourceEvaluation {
        for id in &changed {
            self.update_flags(id);
            let instances = self.instances_of(id);
            self.index.actions.set_instances(id, instances);
        }

        let member = self.cluster_state.as_ref().and_then(|state| local_member(state, &self.local, self.incarnation));
        let probing = !member.is_some_and(|node| node.has_probed)
            && (self.has_unprobed_resources() || self.awaits_first_configuration());
        let mut evaluation = ResourceEvaluation { resources: BTreeMap::new(), probing };
        let affected = self.index.actions.update();
        // The verdict of an address does not show whether the one that it follows has begun.
        let followers = changed.iter().flat_map(|id| self.index.actions.followers(id, &self.local));
        let followers: Vec<ResourceId> = followers.cloned().collect();
        for id in changed.iter().chain(&affected).chain(&followers) {
            self.add_to_evaluation(id, &mut evaluation);
            self.track_missing_predecessor(id, &evaluation);
        }
        evaluation
    }

    fn has_no_predecessor(&self, id: &ResourceId) -> bool {
        self.index.actions.verdict(id, &self.local).is_some_and(|verdict| verdict.has_no_predecessor)
    }

    /// Remembers that a resource is running without a predecessor. The planner normally stops it before the predecessor starts
    /// again, but does not wait for a stop that cannot happen.
    fn track_missing_predecessor(&mut self, id: &ResourceId, evaluation: &ResourceEvaluation) {
        let is_missing = self.has_no_predecessor(id);
        let is_informed = self.can_apply_changes() && !evaluation.probing && !self.context.is_adopting;
        let is_wanted = evaluation.intent(id) == ResourceIntent::Run;
        let Some(resource) = self.resources.get_mut(id).filter(|it| it.state == ResourcePhase::Running) else { return };

        resource.has_outlived_predecessor |= is_missing && is_informed && is_wanted;
        if resource.has_outlived_predecessor && !is_missing && !resource.restarting && is_informed && is_wanted {
            self.index.reevaluate_soon(id);
        }
    }

    pub(crate) fn add_to_evaluation(&mut self, id: &ResourceId, evaluation: &mut ResourceEvaluation) {
        let Some(resource) = self.resources.get(id).filter(|_| !evaluation.resources.contains_key(id)) else { return };
        let stop = self.index.actions.pending(id, &self.local, Action::Stop);
        let must_stop = resource.is_active() && stop.is_some_and(|stop| stop.is_released);
        evaluation.resources.insert(id.clone(), (self.intent_of(resource), must_stop));
        self.evaluation_count += 1;
    }

    /// Returns true while a new cluster has no configuration. The resources that the previous daemon has found may be
    /// only part of a group, so they cannot be stopped in order yet.
    fn awaits_first_configuration(&self) -> bool {
        let may_wait = self.has_lease && !self.stop_everything && !self.context.is_releasing;
        may_wait && self.cluster_state.as_ref().is_some_and(|state| state.node_order.is_empty())
    }

    /// Updates the flags of a resource that follow from its intent.
    fn update_flags(&mut self, id: &ResourceId) {
        self.track_incoming_migration(id);
        self.keep_stopped_in_maintenance(id);
        let Some(resource) = self.resources.get(id) else { return };
        let (intent, management) = (self.intent_of(resource), self.management_mode(resource));
        let is_stale = resource.has_outlived_predecessor && !self.has_no_predecessor(id);
        let is_changed = self.can_apply_changes() && (resource.needs_restart() || is_stale);
        // A group that is stopped because a `needs::` check fails keeps its assignment until the DC decides otherwise.
        let is_banned = self.has_lease && self.is_banned_by_check(resource) && self.is_assigned_here(id);
        let will_return = intent == ResourceIntent::Stop && self.awaits_assignment(resource);
        let is_unassigned = management == Management::Managed && !self.is_assigned_here(id) && !will_return;

        let Some(resource) = self.resources.get_mut(id) else { return };
        // A start under a later assignment is not a restart, and interrupts no dependent.
        resource.stopped_in_maintenance &= !is_unassigned;
        // An address can always be restored underneath its dependents, without restarting them.
        let has_failed = matches!(resource.state, ResourcePhase::Dirty(_)) && !resource.is_address();
        // A restart may have become unnecessary, if the old parameters are back in the cluster state.
        let is_restart_pending = (resource.restarting || (resource.stopped_in_maintenance && !resource.is_address()))
            && resource.state != ResourcePhase::Running;
        // While the peer is unreachable, it cannot be assigned the resource. A stop after a failure therefore leaves
        // the resource with this node.
        let stays_here =
            intent != ResourceIntent::Stop || (self.permissions.restart_only && self.has_lease) || is_banned;

        resource.has_run = stays_here && (resource.has_run || resource.state == ResourcePhase::Running);
        resource.needs_monitor |= intent == ResourceIntent::HandsOff && management != Management::Unmanaged;
        resource.stopped_in_maintenance |= intent == ResourceIntent::HandsOff
            && management != Management::Managed
            && resource.state == ResourcePhase::Stopped;
        resource.restarting =
            (has_failed || is_changed || is_restart_pending) && (intent == ResourceIntent::Run || will_return);
    }
}
