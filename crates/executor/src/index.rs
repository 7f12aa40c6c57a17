//! Tracks which resources an input affects. The actions for a group depend only on its own resources, those that it
//! waits for, and a few facts shared by all groups. Even with hundreds of groups, the cost of an input therefore
//! depends only on those that have changed.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use hearth_cib::{ClusterState, MemberState};
use hearth_types::{GroupId, OpId, ResourceId, ResourceSpec, Timestamp};

use crate::local::{LocalResource, ResourcePhase};
use crate::outbox::local_member;
use crate::{Executor, ExecutorTimer, NodeContext};

/// The maximum number of groups evaluated for one input, at about 3 us each. The others wait for the next input, which
/// is due at once. The limit does not apply after the lease has ended.
const MAX_GROUPS_PER_INPUT: usize = 128;

/// Facts that concern every resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SharedFacts {
    has_lease: bool,
    stop_everything: bool,
    stop_all_on_loss: bool,
    /// The permission to start, and whether it is still valid at this moment.
    start: (bool, bool),
    restart_only: bool,
    /// The member state of this incarnation in the cluster state, and whether its probes are complete.
    node: Option<(MemberState, bool)>,
    probing: bool,
    context: NodeContext,
    node_in_maintenance: bool,
}

/// A cached summary of one resource.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct IndexEntry {
    due: Option<(Timestamp, ExecutorTimer)>,
    op: Option<OpId>,
    unknown: bool,
    held: bool,
    /// True if the resource is not in the model, so that it is forgotten once it is no longer active.
    stray: bool,
}

/// Lookup tables derived from the resources. The index is not serialised; when it is missing, every resource is
/// evaluated.
#[derive(Clone, Debug, Default)]
pub(crate) struct ResourceIndex {
    facts: Option<SharedFacts>,
    entries: BTreeMap<ResourceId, IndexEntry>,
    groups: BTreeMap<GroupId, BTreeSet<ResourceId>>,
    /// The groups that need to be evaluated.
    dirty: BTreeSet<GroupId>,
    /// True if some dirty groups were left for the next input.
    has_backlog: bool,
    due: BTreeSet<(Timestamp, ExecutorTimer, ResourceId)>,
    ops: BTreeMap<OpId, ResourceId>,
    unknown: usize,
    held: usize,
    strays: BTreeSet<ResourceId>,
    /// The groups with an action that is waiting for a resource of another group.
    waiters: BTreeMap<ResourceId, BTreeSet<GroupId>>,
    /// The groups with a start that is waiting for a resource that is not assigned to this node.
    awaiting_any_change: BTreeSet<GroupId>,
}

impl ResourceIndex {
    /// Marks a group as needing evaluation.
    pub(crate) fn mark_dirty(&mut self, group: &GroupId) {
        self.dirty.insert(group.clone());
    }

    /// Reconsiders a group with an input that is due at once.
    pub(crate) fn revisit_soon(&mut self, group: &GroupId) {
        self.mark_dirty(group);
        self.has_backlog = true;
    }

    /// Reconsiders a group together with the resource that it is waiting for.
    pub(crate) fn add_waiter(&mut self, awaited: &ResourceId, group: &GroupId) {
        self.waiters.entry(awaited.clone()).or_default().insert(group.clone());
    }

    /// Reconsiders a group with the next input, whatever that concerns.
    pub(crate) fn await_any_change(&mut self, group: &GroupId) {
        self.awaiting_any_change.insert(group.clone());
    }

    /// Returns the groups that are waiting for a resource. They register again if they still have to wait.
    pub(crate) fn take_waiters(&mut self, awaited: &ResourceId) -> BTreeSet<GroupId> {
        self.waiters.remove(awaited).unwrap_or_default()
    }

    fn update(&mut self, id: &ResourceId, new: IndexEntry) {
        let old = self.entries.get(id).cloned().unwrap_or_default();
        if old == new {
            self.entries.entry(id.clone()).or_default();
            return;
        }

        if let Some((at, timer)) = old.due {
            self.due.remove(&(at, timer, id.clone()));
        }
        if let Some((at, timer)) = new.due {
            self.due.insert((at, timer, id.clone()));
        }

        old.op.iter().for_each(|op| drop(self.ops.remove(op)));
        new.op.iter().for_each(|op| drop(self.ops.insert(*op, id.clone())));
        self.unknown = self.unknown + usize::from(new.unknown) - usize::from(old.unknown);
        self.held = self.held + usize::from(new.held) - usize::from(old.held);
        match new.stray {
            true => drop(self.strays.insert(id.clone())),
            false => drop(self.strays.remove(id)),
        }
        self.entries.insert(id.clone(), new);
    }

    fn remove(&mut self, id: &ResourceId, group: &GroupId) {
        self.update(id, IndexEntry::default());
        self.entries.remove(id);
        if let Some(members) = self.groups.get_mut(group) {
            members.remove(id);
            if members.is_empty() {
                self.groups.remove(group);
            }
        }
    }
}

impl Executor {
    /// Discards the index, so that the next input evaluates every resource. This must not change which operations are
    /// issued or when, which a test verifies.
    pub fn invalidate_index(&mut self) {
        self.index = ResourceIndex::default();
    }

    /// Returns the total number of group evaluations so far, as a measure of the cost of inputs.
    pub fn evaluation_count(&self) -> u64 {
        self.evaluations
    }

    /// Marks the group of a resource as needing evaluation.
    pub(crate) fn mark_dirty(&mut self, id: &ResourceId) {
        if let Some(resource) = self.resources.get(id) {
            self.index.mark_dirty(&resource.group);
        }
    }

    /// Returns the resources of a group, sorted by name.
    pub(crate) fn members(&self, group: &GroupId) -> impl Iterator<Item = &ResourceId> {
        self.index.groups.get(group).into_iter().flatten()
    }

    /// Returns true if dirty groups were left for the next input.
    pub(crate) fn has_backlog(&self) -> bool {
        self.index.has_backlog
    }

    /// Defers the evaluation of all groups if it needs more than one input, and returns true if so. The controller
    /// passes several inputs in one loop iteration, and each of them would otherwise cost a full batch.
    pub(crate) fn postpone_large_survey(&mut self) -> bool {
        let is_large = self.index.groups.len() > MAX_GROUPS_PER_INPUT;
        self.index.has_backlog |= is_large;
        is_large
    }

    /// Returns the resource on which the operation `op` is running.
    pub(crate) fn resource_of_operation(&self, op: OpId) -> Option<ResourceId> {
        if self.index.facts.is_some() {
            return self.index.ops.get(&op).cloned();
        }
        let runs_operation = |resource: &LocalResource| resource.op.as_ref().is_some_and(|running| running.id == op);
        self.resources.iter().find(|(_, resource)| runs_operation(resource)).map(|(id, _)| id.clone())
    }

    /// Returns true if any resource has not been probed yet.
    pub fn has_unknown(&self) -> bool {
        match self.index.facts {
            Some(_) => self.index.unknown > 0,
            None => self.resources.values().any(|resource| resource.state == ResourcePhase::Unknown),
        }
    }

    /// Returns true if any resource is not confirmed to be stopped on this node.
    pub fn holds_anything(&self) -> bool {
        let held = match self.index.facts {
            Some(_) => self.index.held > 0,
            None => self.resources.values().any(LocalResource::is_held),
        };
        held || !self.adoptable.is_empty()
    }

    /// Returns true if a resource is known to be active on this node, or an earlier daemon of this boot left one
    /// running.
    pub fn runs_anything(&self) -> bool {
        !self.adoptable.is_empty() || self.resources.values().any(LocalResource::is_known_held)
    }

    /// Replaces the cluster state with a later one of the same lineage, and marks only the differences as dirty.
    /// Returns false if the model or other shared data has changed; the caller must then treat the state as new.
    pub(crate) fn apply_incrementally(&mut self, state: &ClusterState) -> bool {
        let Some(old) = self.cluster_state.take_if(|old| {
            let is_compatible = old.maintenance == state.maintenance
                && old.voters == state.voters
                && old.overrides.duplicates == state.overrides.duplicates;
            self.index.facts.is_some() && old.model.ptr_eq(&state.model) && is_compatible
        }) else {
            return false;
        };

        let mut ids: BTreeSet<&ResourceId> =
            state.may_be_active.changed_keys(&old.may_be_active).iter().map(|key| &key.0).collect();
        ids.extend(state.states.changed_keys(&old.states).iter().map(|key| &key.0));
        ids.extend(state.outlooks.changed_keys(&old.outlooks).iter().map(|key| &key.0));
        ids.extend(state.migrations.changed_keys(&old.migrations));
        ids.extend(state.needs_address_probe.changed_keys(&old.needs_address_probe));
        if !self.failure_policy.is_empty() {
            ids.extend(state.failures.changed_keys(&old.failures).iter().map(|key| &key.0));
        }

        let orphans = state.orphans.changed_keys(&old.orphans);
        for id in &orphans {
            let adoptable = self.adoptable.get(*id).map(|adoptable| adoptable.spec.clone());
            let is_configured = state.spec(id).is_some();
            let spec = self.orphan(state, id).filter(|_| state.model.resource(id).is_none()).cloned();
            if let Some(spec) = spec.or(adoptable.filter(|_| !is_configured)) {
                let group = self.upsert_resource(&spec, &GroupId::from(id.as_str())).group.clone();
                self.index.groups.entry(group).or_default().insert((*id).clone());
            }
        }

        ids.extend(orphans);
        ids.into_iter().for_each(|id| self.mark_dirty(id));
        let groups = state.assignments.changed_keys(&old.assignments);
        self.index.dirty.extend(groups.into_iter().chain(state.limits.changed_keys(&old.limits)).cloned());
        for id in self.index.strays.clone() {
            self.remove_if_obsolete(state, &id);
        }
        self.cluster_state = Some(state.clone());
        true
    }

    /// Removes a resource that the cluster state no longer contains, unless it may still be active here.
    fn remove_if_obsolete(&mut self, state: &ClusterState, id: &ResourceId) {
        let Some(resource) = self.resources.get(id) else { return };
        if !self.is_tracked(state, id, resource) {
            let group = resource.group.clone();
            self.remove(id);
            self.index.remove(id, &group);
        }
    }

    /// Returns a removed resource that this node must watch.
    ///
    /// A stateless one concerns only the nodes on which it may be active. Its flag can remain on a lost node for days, and its
    /// successor runs meanwhile. A probe would mistake the successor for it, and stop it.
    pub(crate) fn orphan<'a>(&self, state: &'a ClusterState, id: &ResourceId) -> Option<&'a ResourceSpec> {
        state.orphans.get(id).filter(|spec| !spec.is_stateless() || state.flag(id, &self.local).is_some())
    }

    /// Returns true if this node must keep track of a resource.
    pub(crate) fn is_tracked(&self, state: &ClusterState, id: &ResourceId, resource: &LocalResource) -> bool {
        let recorded = resource.in_model || self.orphan(state, id).is_some() || state.flag(id, &self.local).is_some();
        recorded || resource.op.is_some() || resource.is_active() || self.adoptable.contains_key(id)
    }

    /// Returns the resources of the next batch of dirty groups, sorted by name. The other groups need no action.
    pub(crate) fn take_changed_resources(&mut self, now: Timestamp) -> Vec<ResourceId> {
        while let Some((.., id)) = self.index.due.first().filter(|(at, ..)| *at <= now).cloned() {
            self.mark_dirty(&id);
            // The deadline is recomputed after the resource has been evaluated.
            let entry = IndexEntry { due: None, ..self.index.entries.get(&id).cloned().unwrap_or_default() };
            self.index.update(&id, entry);
        }

        let ids = self.members_of(&self.index.dirty);
        self.refresh_index(&ids);

        let facts = self.facts(now);
        if self.index.facts != Some(facts) {
            if self.index.facts.is_none() {
                self.index = ResourceIndex::default();
                for (id, resource) in &self.resources {
                    self.index.groups.entry(resource.group.clone()).or_default().insert(id.clone());
                }
            }
            self.index.dirty = self.index.groups.keys().cloned().collect();
            self.refresh_index(&self.resources.keys().cloned().collect::<Vec<_>>());
            // Compute the facts again, because the complete index may reveal unprobed resources.
            self.index.facts = Some(self.facts(now));
        }

        let mut batch = core::mem::take(&mut self.index.dirty);
        if let Some(next) = batch.iter().nth(MAX_GROUPS_PER_INPUT).filter(|_| self.has_lease).cloned() {
            self.index.dirty = batch.split_off(&next);
        }
        self.index.has_backlog = !self.index.dirty.is_empty();
        self.evaluations += batch.len() as u64;
        self.add_related(&mut batch);
        self.members_of(&batch)
    }

    /// Adds the groups that may be able to act because of a change in these.
    fn add_related(&mut self, groups: &mut BTreeSet<GroupId>) {
        let ids = self.members_of(groups);
        for resource in ids.iter().filter_map(|id| self.resources.get(id)).filter(|resource| resource.spec.is_cloned())
        {
            groups.extend(
                self.roles_of(resource).chain(self.instance_of_role(resource)).map(|other| other.group.clone()),
            );
        }
        if !self.index.waiters.is_empty() {
            self.members_of(groups).iter().for_each(|id| groups.append(&mut self.index.take_waiters(id)));
        }
        groups.append(&mut self.index.awaiting_any_change);
    }

    /// Returns the resources of these groups, by name.
    pub(crate) fn members_of(&self, groups: &BTreeSet<GroupId>) -> Vec<ResourceId> {
        let groups = groups.iter().filter_map(|group| self.index.groups.get(group));
        let mut ids: Vec<ResourceId> = groups.flatten().cloned().collect();
        ids.sort_unstable();
        ids
    }

    fn facts(&self, now: Timestamp) -> SharedFacts {
        let permissions = &self.permissions;
        let node = self.cluster_state.as_ref().and_then(|state| local_member(state, &self.local, self.incarnation));
        SharedFacts {
            has_lease: self.has_lease,
            stop_everything: self.stop_everything,
            stop_all_on_loss: self.policy.stop_all_on_loss,
            start: (permissions.start, permissions.start && permissions.not_after.is_none_or(|limit| now < limit)),
            restart_only: permissions.restart_only,
            node: node.map(|node| (node.member, node.probed)),
            context: self.context,
            node_in_maintenance: self.node_in_maintenance,
            probing: !node.is_some_and(|node| node.probed) && self.has_unknown(),
        }
    }

    /// Updates the index entries of these resources.
    pub(crate) fn refresh_index(&mut self, ids: &[ResourceId]) {
        for id in ids {
            let Some(resource) = self.resources.get(id) else { continue };
            let entry = IndexEntry {
                due: self.resource_deadline(resource),
                op: resource.op.as_ref().map(|op| op.id),
                unknown: resource.state == ResourcePhase::Unknown,
                held: resource.is_held(),
                stray: !resource.in_model,
            };
            self.index.update(id, entry);
        }
    }

    /// Returns true if the index has this resource's present operation and state. A missing index is rebuilt before it is used.
    pub(crate) fn is_indexed(&self, id: &ResourceId, local: &LocalResource) -> bool {
        let is_current = |entry: &IndexEntry| {
            entry.op == local.op.as_ref().map(|op| op.id)
                && (entry.unknown, entry.held) == (local.state == ResourcePhase::Unknown, local.is_held())
        };
        self.index.facts.is_none() || self.index.has_backlog || self.index.entries.get(id).is_some_and(is_current)
    }

    /// Returns the next deadline and its reason.
    pub(crate) fn earliest_deadline(&self) -> Option<(Timestamp, ExecutorTimer)> {
        if self.index.has_backlog {
            // A deadline one nanosecond later produces a separate input.
            return Some((Timestamp(self.now.0 + 1), ExecutorTimer::Retry));
        }
        self.index.due.first().map(|(at, timer, _)| (*at, *timer))
    }
}
