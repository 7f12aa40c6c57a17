//! Decides, before any operation is issued, what should become of each resource and which ones must stop.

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
pub(crate) enum Intent {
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
pub(crate) enum Effect {
    /// The dependents are not affected.
    #[default]
    None,
    /// The resource is down or about to go down, and should run here again. Its dependents must stop.
    Interrupts,
    /// The resource is stopping permanently. Its dependents must stop unless an instance on another node serves them.
    Leaves,
}

/// The result of evaluating the resources of a set of groups in one pass.
pub(crate) struct Evaluation {
    pub intent: BTreeMap<ResourceId, Intent>,
    /// For each resource, whether it is active and must be stopped, if only to be restarted.
    pub to_stop: BTreeMap<ResourceId, bool>,
    /// True if some resources have not been probed in this membership generation. Other operations wait for that.
    pub probing: bool,
    /// The progress of each group with more than one member.
    pub groups: BTreeMap<GroupId, GroupProgress>,
    /// A removed resource for whose stop the replacements in this pass wait.
    pub pending_removal: Option<ResourceId>,
}

/// The members of a group for which others may have to wait, each with its position.
#[derive(Clone, Default)]
pub(crate) struct GroupProgress {
    /// The first member that is not up.
    pub first_down: Option<(usize, ResourceId)>,
    /// The last member that is stopping or has to stop, among those that are still configured.
    pub last_stopping: Option<(usize, ResourceId)>,
}

impl Evaluation {
    pub(crate) fn intent(&self, id: &ResourceId) -> Intent {
        self.intent.get(id).copied().unwrap_or(Intent::Stop)
    }

    pub(crate) fn must_stop(&self, id: &ResourceId) -> bool {
        self.to_stop.get(id).copied().unwrap_or(false)
    }
}

impl Executor {
    /// Returns true if the cluster state assigns the resource to this node, under an id that this node has not given
    /// back.
    pub(crate) fn is_wanted(&self, id: &ResourceId) -> bool {
        let (Some(state), Some(resource)) = (&self.cluster_state, self.resources.get(id)) else { return false };
        !self.stop_everything
            && state.assignment_for(id, &self.local).is_some_and(|assignment| assignment > resource.spent)
    }

    /// Returns true for an address that an adopting node has found. It stays outside the gate until it is assigned here.
    pub(crate) fn is_found_address(&self, resource: &LocalResource) -> bool {
        let is_found =
            resource.is_address() && resource.state == ResourcePhase::Running && resource.can_be_left_untouched();
        self.context.is_adopting && is_found && !self.stop_everything && !self.is_wanted(&resource.spec.id)
    }

    pub(crate) fn intent_of(&self, resource: &LocalResource) -> Intent {
        let id = &resource.spec.id;
        match (self.is_wanted(id), self.has_lease) {
            (is_wanted, true) if self.is_hands_off(resource, is_wanted) => Intent::HandsOff,
            (false, true) if self.is_migration_source(id) => Intent::HandsOff,
            (false, true) if self.awaits_adoption(resource) || self.is_found_address(resource) => Intent::HandsOff,
            (false, _) => Intent::Stop,
            (true, true) if self.is_banned_by_check(resource) => Intent::Stop,
            (true, true) => Intent::Run,
            (true, false) if resource.is_address() || self.policy.stop_all_on_loss => Intent::Stop,
            (true, false) => Intent::Keep,
        }
    }

    /// Returns true if a changed definition can be applied now. Nothing is stopped for a restart while it could not start.
    pub(crate) fn applies_changes(&self) -> bool {
        self.permissions.start && !self.context.awaits_files
    }

    /// Returns true if a resource is active and has to stop, either permanently or for a restart.
    pub(crate) fn has_to_stop(&self, resource: &LocalResource, intent: Intent) -> bool {
        let is_dirty = matches!(resource.state, ResourcePhase::Dirty(_));
        resource.is_active()
            && match intent {
                Intent::Run => {
                    is_dirty || resource.lacks_predecessor || (self.applies_changes() && resource.needs_restart())
                }
                Intent::Keep => is_dirty || resource.lacks_predecessor,
                Intent::Stop => true,
                Intent::HandsOff => false,
            }
    }

    /// Evaluates `ids` and every resource that a stop among them affects. Returns all of those resources in order, and
    /// the result.
    pub(crate) fn resolve_intents(&mut self, ids: Vec<ResourceId>) -> (Vec<ResourceId>, Evaluation) {
        let mut intent: BTreeMap<ResourceId, Intent> = BTreeMap::new();
        let mut batch = ids;
        // This ends because effects travel only along edges, and those have no cycles.
        while !batch.is_empty() {
            intent.extend(batch.iter().filter_map(|id| Some((id.clone(), self.assess(id)?))));
            let mut affected = BTreeSet::new();
            let group_and_position =
                |id: &ResourceId| self.resources.get(id).map(|resource| (resource.group.clone(), resource.position));
            batch.sort_by_cached_key(group_and_position);
            let mut interrupted = None;
            for (id, intent) in batch.iter().filter_map(|id| intent.get_key_value(id)) {
                self.propagate(id, *intent, &mut interrupted, &mut affected);
            }
            batch = self.members_of(&affected);
        }

        let must_stop = |(id, intent): (&ResourceId, &Intent)| {
            (id.clone(), self.resources.get(id).is_some_and(|resource| self.has_to_stop(resource, *intent)))
        };
        let to_stop = intent.iter().map(must_stop).collect();

        let member = self.cluster_state.as_ref().and_then(|state| local_member(state, &self.local, self.incarnation));
        let probing = !member.is_some_and(|node| node.probed) && self.has_unknown();
        let mut evaluation = Evaluation { intent, to_stop, probing, groups: BTreeMap::new(), pending_removal: None };
        for resource in
            evaluation.intent.keys().filter_map(|id| self.resources.get(id)).filter(|resource| resource.position == 1)
        {
            evaluation.groups.insert(resource.group.clone(), self.measure_progress(resource, &evaluation));
        }
        if evaluation.intent.keys().any(|id| self.resources.get(id).is_some_and(|resource| resource.is_replacement)) {
            evaluation.pending_removal = self.pending_removal(&evaluation);
        }
        (evaluation.intent.keys().cloned().collect(), evaluation)
    }

    /// Determines the intent for one resource and updates what follows from that alone.
    fn assess(&mut self, id: &ResourceId) -> Option<Intent> {
        self.expect_arrival(id);
        let resource = self.resources.get(id)?;
        let (intent, management) = (self.intent_of(resource), self.management(resource));
        let is_changed = self.applies_changes() && resource.needs_restart();
        // A group that is stopped for its check keeps its assignment until the DC decides otherwise.
        let is_banned = self.has_lease && self.is_banned_by_check(resource) && self.is_wanted(id);
        let is_unassigned = management == Management::Managed && !self.is_wanted(id);

        let resource = self.resources.get_mut(id)?;
        // A start under a later assignment is not a restart, and interrupts no dependent.
        resource.stopped_in_maintenance &= !is_unassigned;
        // An address can always be restored underneath its dependents, without restarting them.
        let has_failed = matches!(resource.state, ResourcePhase::Dirty(_)) && !resource.is_address();
        // A restart may have become unnecessary, if the old parameters are back in the cluster state.
        let is_restart_pending = (resource.restarting || (resource.stopped_in_maintenance && !resource.is_address()))
            && resource.state != ResourcePhase::Running;
        // An unreachable peer receives no assignments, so a stop after a failure does not hand the resource over.
        let stays_here = intent != Intent::Stop || (self.permissions.restart_only && self.has_lease) || is_banned;

        resource.has_run = stays_here && (resource.has_run || resource.state == ResourcePhase::Running);
        resource.needs_monitor |= intent == Intent::HandsOff && management != Management::Unmanaged;
        resource.stopped_in_maintenance |=
            intent == Intent::HandsOff && management != Management::Managed && resource.state == ResourcePhase::Stopped;
        resource.restarting = (has_failed || is_changed || is_restart_pending) && intent == Intent::Run;
        Some(intent)
    }

    /// Updates whether a resource has lost a predecessor, and its own effect on its dependents. Adds the groups that a
    /// change affects to `affected`.
    ///
    /// The members of a group must be passed in order. `interrupted` is the last group in which one of them interrupts
    /// the later ones.
    fn propagate(
        &mut self,
        id: &ResourceId,
        intent: Intent,
        interrupted: &mut Option<GroupId>,
        affected: &mut BTreeSet<GroupId>,
    ) {
        let Some(resource) = self.resources.get(id) else { return };
        let lacks_predecessor =
            (resource.in_model && interrupted.as_ref() == Some(&resource.group)) || self.loses_predecessor(resource);
        let is_stopped_by_hand =
            resource.state == ResourcePhase::Stopped && self.management(resource) == Management::Unmanaged;
        let effect = match intent {
            Intent::Run if resource.restarting || lacks_predecessor => Effect::Interrupts,
            Intent::HandsOff if is_stopped_by_hand => Effect::Interrupts,
            Intent::Stop
                if resource.is_active()
                    && resource.state != ResourcePhase::Dirty(DirtyReason::Migrated)
                    && !self.is_wanted(id) =>
            {
                Effect::Leaves
            }
            _ => Effect::None,
        };

        if resource.in_model && effect == Effect::Interrupts {
            *interrupted = Some(resource.group.clone());
        }
        if (lacks_predecessor, effect) == (resource.lacks_predecessor, resource.effect) {
            return;
        }

        affected.insert(resource.group.clone());
        affected.extend(self.dependents(resource).map(|dependent| dependent.group.clone()));
        affected.extend(self.index.take_waiters(id));
        if let Some(resource) = self.resources.get_mut(id) {
            (resource.lacks_predecessor, resource.effect) = (lacks_predecessor, effect);
        }
    }
}
