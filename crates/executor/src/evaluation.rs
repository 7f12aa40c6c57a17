//! Decides whether each resource should run, stop or be left alone, before any operation is issued.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use hearth_model::graph::Management;
use hearth_types::{GroupId, ResourceId};
use serde::{Deserialize, Serialize};

use crate::Executor;
use crate::local::{DirtyReason, LocalResource, ResourcePhase};
use crate::outbox::local_member;

/// The desired treatment of a resource on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ResourceIntent {
    /// The resource should run.
    Run,
    /// The lease has ended. The resource may keep running, but is not started.
    Keep,
    /// The resource should stop.
    Stop,
    /// The resource is unmanaged, in maintenance, migrating away or awaiting adoption, so it is neither started nor
    /// stopped.
    HandsOff,
}

/// The effect of a resource on its mandatory dependents on this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DependentEffect {
    /// The dependents are not affected.
    #[default]
    None,
    /// The resource is down or about to go down, and should run here again. Its dependents must stop.
    Interrupts,
    /// The resource is stopping permanently. Its dependents must stop unless an instance on another node serves them.
    Leaves,
}

/// The result of evaluating the resources of a set of groups in one pass.
pub(crate) struct ResourceEvaluation {
    pub intent: BTreeMap<ResourceId, ResourceIntent>,
    /// For each resource, whether it is active and must be stopped. That includes a stop for a restart.
    pub to_stop: BTreeMap<ResourceId, bool>,
    /// True if some resources have not been probed in this membership generation. Other operations wait for that.
    pub probing: bool,
    /// The progress of each group with more than one member.
    pub groups: BTreeMap<GroupId, GroupProgress>,
    /// A removed resource that must stop before the newly added resources may start.
    pub pending_removal: Option<ResourceId>,
    /// The address that is joining the start or stop of its neighbour, and need not wait for the rest of its group.
    pub address_in_run: Option<ResourceId>,
}

/// The members of a group that can block the starts and stops of other members, each with its position in the group.
#[derive(Clone, Default)]
pub(crate) struct GroupProgress {
    /// The first member of the group that is not running, or not expected to keep running.
    pub first_down: Option<(usize, ResourceId)>,
    /// The last member that is stopping or has to stop, among those that are still configured.
    pub last_stopping: Option<(usize, ResourceId)>,
}

impl ResourceEvaluation {
    pub(crate) fn intent(&self, id: &ResourceId) -> ResourceIntent {
        self.intent.get(id).copied().unwrap_or(ResourceIntent::Stop)
    }

    /// Returns true if the resource has to wait for the other members of its group.
    pub(crate) fn follows_group_order(&self, resource: &LocalResource) -> bool {
        self.address_in_run.as_ref() != Some(&resource.spec.id)
    }

    pub(crate) fn must_stop(&self, id: &ResourceId) -> bool {
        self.to_stop.get(id).copied().unwrap_or(false)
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
        self.permissions.may_start && !self.context.awaits_files
    }

    /// Returns true if a resource is active and has to stop, either permanently or for a restart.
    pub(crate) fn has_to_stop(&self, resource: &LocalResource, intent: ResourceIntent) -> bool {
        let is_dirty = matches!(resource.state, ResourcePhase::Dirty(_));
        resource.is_active()
            && match intent {
                ResourceIntent::Run => {
                    is_dirty || resource.lacks_predecessor || (self.can_apply_changes() && resource.needs_restart())
                }
                ResourceIntent::Keep => is_dirty || resource.lacks_predecessor,
                ResourceIntent::Stop => true,
                ResourceIntent::HandsOff => false,
            }
    }

    /// Evaluates `ids` and every resource that a stop among them affects. Returns all of those resources in order, and
    /// the result.
    pub(crate) fn resolve_intents(&mut self, ids: Vec<ResourceId>) -> (Vec<ResourceId>, ResourceEvaluation) {
        let mut intent: BTreeMap<ResourceId, ResourceIntent> = BTreeMap::new();
        let mut batch = ids;
        // The loop terminates because effects propagate only along ordering edges, and the graph has no cycles.
        while !batch.is_empty() {
            intent.extend(batch.iter().filter_map(|id| Some((id.clone(), self.update_intent(id)?))));
            let mut affected = BTreeSet::new();
            let group_and_position =
                |id: &ResourceId| self.resources.get(id).map(|resource| (resource.group.clone(), resource.position));
            batch.sort_by_cached_key(group_and_position);
            let mut interrupted = None;
            for (id, intent) in batch.iter().filter_map(|id| intent.get_key_value(id)) {
                self.propagate_effect(id, *intent, &mut interrupted, &mut affected);
            }
            batch = self.members_of_groups(&affected);
        }

        let must_stop = |(id, intent): (&ResourceId, &ResourceIntent)| {
            (id.clone(), self.resources.get(id).is_some_and(|resource| self.has_to_stop(resource, *intent)))
        };
        let to_stop = intent.iter().map(must_stop).collect();

        let member = self.cluster_state.as_ref().and_then(|state| local_member(state, &self.local, self.incarnation));
        let probing = !member.is_some_and(|node| node.has_probed)
            && (self.has_unprobed_resources() || self.awaits_first_configuration());
        let mut evaluation = ResourceEvaluation {
            intent,
            to_stop,
            probing,
            groups: BTreeMap::new(),
            pending_removal: None,
            address_in_run: None,
        };
        for resource in
            evaluation.intent.keys().filter_map(|id| self.resources.get(id)).filter(|resource| resource.position == 1)
        {
            evaluation.groups.insert(resource.group.clone(), self.compute_group_progress(resource, &evaluation));
        }
        if evaluation.intent.keys().any(|id| self.resources.get(id).is_some_and(|resource| resource.is_replacement)) {
            evaluation.pending_removal = self.pending_removal(&evaluation);
        }
        (evaluation.intent.keys().cloned().collect(), evaluation)
    }

    /// Returns true while a new cluster has no configuration. The resources that the previous daemon has found may be
    /// only part of a group, so they cannot be stopped in order yet.
    fn awaits_first_configuration(&self) -> bool {
        let may_wait = self.has_lease && !self.stop_everything && !self.context.is_releasing;
        may_wait && self.cluster_state.as_ref().is_some_and(|state| state.node_order.is_empty())
    }

    /// Determines whether a resource should run, stop or be left alone. Also updates the resource's flags that do not
    /// depend on other resources.
    fn update_intent(&mut self, id: &ResourceId) -> Option<ResourceIntent> {
        self.track_incoming_migration(id);
        let resource = self.resources.get(id)?;
        let (intent, management) = (self.intent_of(resource), self.management_mode(resource));
        let is_changed =
            self.can_apply_changes() && resource.needs_restart() && self.postponed_restart(resource).is_none();
        // A group that is stopped because a `needs::` check fails keeps its assignment until the DC decides otherwise.
        let is_banned = self.has_lease && self.is_banned_by_check(resource) && self.is_assigned_here(id);
        let is_unassigned = management == Management::Managed && !self.is_assigned_here(id);

        let resource = self.resources.get_mut(id)?;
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
        resource.restarting = (has_failed || is_changed || is_restart_pending) && intent == ResourceIntent::Run;
        Some(intent)
    }

    /// Updates whether a resource has lost a predecessor, and its own effect on its dependents. Adds the groups that a
    /// change affects to `affected`.
    ///
    /// The members of a group must be passed in order. `interrupted` carries state between the calls: it is the latest
    /// group in which a member is down or restarting, so that the later members must stop.
    fn propagate_effect(
        &mut self,
        id: &ResourceId,
        intent: ResourceIntent,
        interrupted: &mut Option<GroupId>,
        affected: &mut BTreeSet<GroupId>,
    ) {
        let Some(resource) = self.resources.get(id) else { return };
        let lacks_predecessor = (resource.in_model && interrupted.as_ref() == Some(&resource.group))
            || self.is_losing_predecessor(resource);
        let is_stopped_by_hand =
            resource.state == ResourcePhase::Stopped && self.management_mode(resource) == Management::Unmanaged;
        let effect = match intent {
            ResourceIntent::Run if resource.restarting || lacks_predecessor => DependentEffect::Interrupts,
            ResourceIntent::HandsOff if is_stopped_by_hand => DependentEffect::Interrupts,
            ResourceIntent::Stop
                if resource.is_active()
                    && resource.state != ResourcePhase::Dirty(DirtyReason::Migrated)
                    && !self.is_assigned_here(id) =>
            {
                DependentEffect::Leaves
            }
            _ => DependentEffect::None,
        };

        if resource.in_model && effect == DependentEffect::Interrupts {
            *interrupted = Some(resource.group.clone());
        }
        if (lacks_predecessor, effect) == (resource.lacks_predecessor, resource.effect_on_dependents) {
            return;
        }

        affected.insert(resource.group.clone());
        affected.extend(self.dependents(resource).map(|dependent| dependent.group.clone()));
        affected.extend(self.index.take_waiters(id));
        if let Some(resource) = self.resources.get_mut(id) {
            (resource.lacks_predecessor, resource.effect_on_dependents) = (lacks_predecessor, effect);
        }
    }
}
