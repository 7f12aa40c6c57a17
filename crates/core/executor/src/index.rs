//! Tracks which resources an input affects, so that only those are evaluated. The actions for a resource depend only on its
//! own state, its verdict in the action graph, and a few node-wide conditions.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use hearth_actions::ActionGraph;
use hearth_cib::{ClusterState, MemberState, NodeState};
use hearth_model::graph::MAINTENANCE_ATTRIBUTE;
use hearth_types::{GroupId, OpId, ResourceId, ResourceSpec, Timestamp};

use crate::local::{LocalResource, ResourcePhase};
use crate::outbox::local_member;
use crate::{Executor, ExecutorTimer, NodeContext};

/// The maximum number of components of the action graph that are evaluated for one input. In haresources, each group is one.
/// The others are evaluated on a deadline that expires immediately. The limit does not apply after the lease has expired.
const MAX_COMPONENTS_PER_INPUT: usize = 128;

/// The node-wide conditions that affect every resource. If any of them changes, all resources are evaluated again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct GlobalConditions {
    has_lease: bool,
    stop_everything: bool,
    stop_all_on_loss: bool,
    /// Whether the node has the permission to start resources, and whether that permission has not expired yet.
    start_permission: (bool, bool),
    restart_only: bool,
    blocks_data: bool,
    /// The member state of this incarnation in the cluster state, and whether its probes are complete.
    membership: Option<(MemberState, bool)>,
    probing: bool,
    context: NodeContext,
    node_in_maintenance: bool,
}

/// A cached summary of one resource.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct IndexEntry {
    deadline: Option<(Timestamp, ExecutorTimer)>,
    op: Option<OpId>,
    is_unprobed: bool,
    may_be_active: bool,
    /// True if the resource is not in the model, so that it is forgotten once it is no longer active.
    is_orphan: bool,
}

/// Lookup tables derived from the resources. The index is not serialised; when it is missing, every resource is
/// evaluated.
#[derive(Clone, Debug, Default)]
pub(crate) struct ResourceIndex {
    conditions: Option<GlobalConditions>,
    entries: BTreeMap<ResourceId, IndexEntry>,
    groups: BTreeMap<GroupId, BTreeSet<ResourceId>>,
    pub actions: ActionGraph,
    /// The resources that need to be evaluated.
    dirty: BTreeSet<ResourceId>,
    /// True if some dirty resources were left for the next input.
    has_backlog: bool,
    deadlines: BTreeSet<(Timestamp, ExecutorTimer, ResourceId)>,
    resource_by_op: BTreeMap<OpId, ResourceId>,
    unprobed_count: usize,
    possibly_active_count: usize,
    orphans: BTreeSet<ResourceId>,
    /// The resources that are evaluated again on the next input.
    awaiting_any_change: BTreeSet<ResourceId>,
}

impl ResourceIndex {
    /// Marks a resource as needing evaluation.
    pub(crate) fn mark_dirty(&mut self, id: &ResourceId) {
        self.dirty.insert(id.clone());
    }

    pub(crate) fn mark_group_dirty(&mut self, group: &GroupId) {
        self.dirty.extend(self.groups.get(group).into_iter().flatten().cloned());
    }

    /// Marks the resources whose instances on other nodes are in the action graph, after a change that concerns whole nodes.
    pub(crate) fn mark_remote_instances_dirty(&mut self) {
        self.dirty.extend(self.actions.resources_spanning_nodes().cloned());
    }

    /// Marks a resource for evaluation, and requests an immediate deadline so that the evaluation happens soon.
    pub(crate) fn reevaluate_soon(&mut self, id: &ResourceId) {
        self.mark_dirty(id);
        self.has_backlog = true;
    }

    /// Registers a resource to be evaluated again on the next input, whichever resource that input concerns.
    pub(crate) fn reevaluate_on_next_input(&mut self, id: &ResourceId) {
        self.awaiting_any_change.insert(id.clone());
    }

    fn update_entry(&mut self, id: &ResourceId, new: IndexEntry) {
        let old = self.entries.get(id).cloned().unwrap_or_default();
        if old == new {
            self.entries.entry(id.clone()).or_default();
            return;
        }

        if let Some((at, timer)) = old.deadline {
            self.deadlines.remove(&(at, timer, id.clone()));
        }
        if let Some((at, timer)) = new.deadline {
            self.deadlines.insert((at, timer, id.clone()));
        }

        old.op.iter().for_each(|op| drop(self.resource_by_op.remove(op)));
        new.op.iter().for_each(|op| drop(self.resource_by_op.insert(*op, id.clone())));
        self.unprobed_count = self.unprobed_count + usize::from(new.is_unprobed) - usize::from(old.is_unprobed);
        self.possibly_active_count =
            self.possibly_active_count + usize::from(new.may_be_active) - usize::from(old.may_be_active);
        match new.is_orphan {
            true => drop(self.orphans.insert(id.clone())),
            false => drop(self.orphans.remove(id)),
        }
        self.entries.insert(id.clone(), new);
    }

    fn remove_entry(&mut self, id: &ResourceId, group: &GroupId) {
        self.update_entry(id, IndexEntry::default());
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

    /// Returns the total number of resource evaluations so far, as a measure of the cost of inputs.
    pub fn evaluation_count(&self) -> u64 {
        self.evaluation_count
    }

    /// Marks a resource as needing evaluation.
    pub(crate) fn mark_dirty(&mut self, id: &ResourceId) {
        self.index.mark_dirty(id);
    }

    /// Returns the resources of a group, sorted by name.
    pub(crate) fn members_of_group(&self, group: &GroupId) -> impl Iterator<Item = &ResourceId> {
        self.index.groups.get(group).into_iter().flatten()
    }

    /// Returns true if dirty resources were left for the next input.
    pub(crate) fn has_backlog(&self) -> bool {
        self.index.has_backlog
    }

    /// Defers the evaluation of all groups to a deadline if there are too many for one input. Returns true if it was
    /// deferred. The controller passes several inputs in one loop iteration, and each of them would otherwise evaluate
    /// a full batch of groups.
    pub(crate) fn defer_large_evaluation(&mut self) -> bool {
        let is_large = self.index.groups.len() > MAX_COMPONENTS_PER_INPUT;
        self.index.has_backlog |= is_large;
        is_large
    }

    /// Returns the resource on which the operation `op` is running.
    pub(crate) fn resource_of_operation(&self, op: OpId) -> Option<ResourceId> {
        if self.index.conditions.is_some() {
            return self.index.resource_by_op.get(&op).cloned();
        }
        let runs_operation = |resource: &LocalResource| resource.op.as_ref().is_some_and(|running| running.id == op);
        self.resources.iter().find(|(_, resource)| runs_operation(resource)).map(|(id, _)| id.clone())
    }

    /// Returns the resources that are not in the model.
    pub(crate) fn orphans(&self) -> Vec<&LocalResource> {
        match self.index.conditions {
            Some(_) => self.index.orphans.iter().filter_map(|id| self.resources.get(id)).collect(),
            None => self.resources.values().filter(|resource| !resource.in_model).collect(),
        }
    }

    /// Returns true if any resource has not been probed yet.
    pub fn has_unprobed_resources(&self) -> bool {
        match self.index.conditions {
            Some(_) => self.index.unprobed_count > 0,
            None => self.resources.values().any(|resource| resource.state == ResourcePhase::Unknown),
        }
    }

    /// Returns true if any resource is not confirmed to be stopped on this node.
    pub fn may_have_active_resources(&self) -> bool {
        let held = match self.index.conditions {
            Some(_) => self.index.possibly_active_count > 0,
            None => self.resources.values().any(LocalResource::may_be_active),
        };
        held || !self.adoptable_resources.is_empty()
    }

    /// Returns true if a resource is known to be active on this node, or an earlier daemon of this boot left one
    /// running.
    pub fn has_active_resources(&self) -> bool {
        !self.adoptable_resources.is_empty() || self.resources.values().any(LocalResource::is_known_active)
    }

    /// Replaces the cluster state with a later one of the same lineage, and marks only the differences as dirty.
    /// Returns false if the model or other shared data has changed; the caller must then treat the state as new.
    pub(crate) fn apply_incrementally(&mut self, state: &ClusterState) -> bool {
        let Some(old) = self.cluster_state.as_ref().filter(|_| self.index.conditions.is_some()) else { return false };
        let orphans = state.orphaned_resources.changed_keys(&old.orphaned_resources);
        let is_new_orphan =
            |id: &&ResourceId| !self.resources.contains_key(*id) && self.tracked_orphan(state, id).is_some();
        let is_compatible = old.model.ptr_eq(&state.model)
            && old.maintenance == state.maintenance
            && old.voters == state.voters
            && self.has_unreported_peer(old) == self.has_unreported_peer(state)
            && old.overrides.duplicates == state.overrides.duplicates
            && !orphans.iter().any(is_new_orphan);
        if !is_compatible {
            return false;
        }

        let mut ids: BTreeSet<&ResourceId> =
            state.may_be_active.changed_keys(&old.may_be_active).iter().map(|key| &key.0).collect();
        ids.extend(state.states.changed_keys(&old.states).iter().map(|key| &key.0));
        ids.extend(state.action_forecasts.changed_keys(&old.action_forecasts).iter().map(|key| &key.0));
        ids.extend(state.migrations.changed_keys(&old.migrations));
        ids.extend(state.needs_address_probe.changed_keys(&old.needs_address_probe));
        ids.extend(orphans);

        // A failure response, the decision to adopt, and data that another node has released can concern the other members of a group.
        let failures = state.failures.changed_keys(&old.failures);
        let failed = failures.iter().map(|key| &key.0).filter(|_| !self.failure_policy.is_empty());
        let holds_data = |id: &ResourceId| self.resources.get(id).is_some_and(|resource| resource.spec.holds_data());
        let members = failed.chain(ids.iter().copied().filter(|id| self.context.is_adopting || holds_data(id)));
        let mut groups: BTreeSet<&GroupId> = members.filter_map(|id| Some(&self.resources.get(id)?.group)).collect();
        groups.extend(state.assignments.changed_keys(&old.assignments));
        groups.extend(state.group_limits.changed_keys(&old.group_limits));

        ids.into_iter().for_each(|id| self.index.mark_dirty(id));
        groups.into_iter().for_each(|group| self.index.mark_group_dirty(group));
        let is_same_node = |((name, node), (old_name, old_node)): ((_, &NodeState), _)| {
            name == old_name
                && node.eq_ignoring_reports(old_node)
                && state.attribute(name, MAINTENANCE_ATTRIBUTE) == old.attribute(name, MAINTENANCE_ATTRIBUTE)
        };
        if !self.graph.is_empty() && !state.nodes.iter().zip(&old.nodes).all(is_same_node) {
            self.index.mark_remote_instances_dirty();
        }

        for id in self.index.orphans.clone() {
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
            self.remove_resource(id);
            self.index.remove_entry(id, &group);
        }
    }

    /// Returns the definition of a removed resource (an orphan), if this node must keep track of it.
    ///
    /// A stateless orphan is tracked only on the nodes where it may be active. It can stay marked as active on a lost
    /// node for days, while its replacement is running here. A probe would then mistake the replacement for the orphan,
    /// and stop it.
    pub(crate) fn tracked_orphan<'a>(&self, state: &'a ClusterState, id: &ResourceId) -> Option<&'a ResourceSpec> {
        state
            .orphaned_resources
            .get(id)
            .filter(|spec| !spec.is_stateless() || state.active_flag(id, &self.local).is_some())
    }

    /// Returns true if this node must keep track of a resource.
    pub(crate) fn is_tracked(&self, state: &ClusterState, id: &ResourceId, resource: &LocalResource) -> bool {
        let recorded = resource.in_model
            || self.tracked_orphan(state, id).is_some()
            || state.active_flag(id, &self.local).is_some();
        recorded || resource.op.is_some() || self.counts_as_active(id)
    }

    /// Returns the next batch of dirty resources, sorted by name. It includes all dirty resources of their components.
    pub(crate) fn take_changed_resources(&mut self, now: Timestamp) -> Vec<ResourceId> {
        while let Some((.., id)) = self.index.deadlines.first().filter(|(at, ..)| *at <= now).cloned() {
            self.mark_dirty(&id);
            // The deadline is recomputed after the resource has been evaluated.
            let entry = IndexEntry { deadline: None, ..self.index.entries.get(&id).cloned().unwrap_or_default() };
            self.index.update_entry(&id, entry);
        }

        self.refresh_index(&self.index.dirty.iter().cloned().collect::<Vec<_>>());

        if self.index.conditions != Some(self.global_conditions(now)) {
            if let Some(state) = self.cluster_state.as_ref().filter(|_| self.index.conditions.is_none()) {
                self.index = ResourceIndex { actions: self.new_action_graph(state), ..ResourceIndex::default() };
                for (id, resource) in &self.resources {
                    self.index.groups.entry(resource.group.clone()).or_default().insert(id.clone());
                }
            }
            let ids: Vec<ResourceId> = self.resources.keys().cloned().collect();
            self.refresh_index(&ids);
            self.index.dirty.extend(ids);
            self.index.mark_remote_instances_dirty();
            // Compute the conditions again, because the complete index may reveal unprobed resources.
            self.index.conditions = Some(self.global_conditions(now));
        }

        let mut dirty = core::mem::take(&mut self.index.dirty);
        dirty.extend(core::mem::take(&mut self.index.awaiting_any_change));
        let mut components = BTreeSet::new();
        let (mut batch, backlog): (BTreeSet<ResourceId>, _) = dirty.into_iter().partition(|id| {
            let component = self.index.actions.component_of(id);
            if components.len() < MAX_COMPONENTS_PER_INPUT || !self.has_lease {
                components.insert(component);
            }
            components.contains(&component)
        });
        self.index.has_backlog = !backlog.is_empty();
        self.index.dirty = backlog;

        // A result for a clone instance can change the state of its promoted role, and the reverse.
        let cloned = batch.iter().filter_map(|id| self.resources.get(id)).filter(|resource| resource.spec.is_cloned());
        let related =
            cloned.flat_map(|resource| self.promoted_roles_of(resource).chain(self.instance_of_role(resource)));
        batch.extend(related.map(|resource| resource.spec.id.clone()).collect::<Vec<_>>());
        batch.into_iter().collect()
    }

    fn global_conditions(&self, now: Timestamp) -> GlobalConditions {
        let permissions = &self.permissions;
        let node = self.cluster_state.as_ref().and_then(|state| local_member(state, &self.local, self.incarnation));
        GlobalConditions {
            has_lease: self.has_lease,
            stop_everything: self.stop_everything,
            stop_all_on_loss: self.policy.stop_all_on_lease_loss,
            start_permission: (
                permissions.may_start,
                permissions.may_start && permissions.not_after.is_none_or(|limit| now < limit),
            ),
            restart_only: permissions.restart_only,
            blocks_data: permissions.blocks_data,
            membership: node.map(|node| (node.member, node.has_probed)),
            context: self.context,
            node_in_maintenance: self.node_in_maintenance,
            probing: !node.is_some_and(|node| node.has_probed) && self.has_unprobed_resources(),
        }
    }

    /// Updates the index entries of the resources in `ids`.
    pub(crate) fn refresh_index(&mut self, ids: &[ResourceId]) {
        for id in ids {
            let Some(resource) = self.resources.get(id) else { continue };
            let entry = IndexEntry {
                deadline: self.resource_deadline(resource),
                op: resource.op.as_ref().map(|op| op.id),
                is_unprobed: resource.state == ResourcePhase::Unknown,
                may_be_active: resource.may_be_active(),
                is_orphan: !resource.in_model,
            };
            self.index.update_entry(id, entry);
        }
    }

    /// Returns true if the index entry of a resource matches its current operation and state. Also returns true if the
    /// index is missing or has a backlog, because it is then updated before use.
    pub(crate) fn is_indexed(&self, id: &ResourceId, local: &LocalResource) -> bool {
        let is_current = |entry: &IndexEntry| {
            entry.op == local.op.as_ref().map(|op| op.id)
                && (entry.is_unprobed, entry.may_be_active)
                    == (local.state == ResourcePhase::Unknown, local.may_be_active())
        };
        self.index.conditions.is_none() || self.index.has_backlog || self.index.entries.get(id).is_some_and(is_current)
    }

    /// Returns the next deadline and its reason.
    pub(crate) fn earliest_deadline(&self) -> Option<(Timestamp, ExecutorTimer)> {
        if self.index.has_backlog {
            // A deadline one nanosecond later produces a separate input.
            return Some((Timestamp(self.now.0 + 1), ExecutorTimer::Retry));
        }
        self.index.deadlines.first().map(|(at, timer, _)| (*at, *timer))
    }
}
