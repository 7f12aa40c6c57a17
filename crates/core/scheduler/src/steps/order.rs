//! Describes the groups of resources.crm to the action graph, and asks it what a start or stop must wait for.

use super::Planner;
use super::roles::removed_roles;
use crate::Obstacle;
use crate::management::management_mode;
use crate::obstacle_search::{NodeObstacles, obstacle_for_group};
use crate::targets::{GroupTarget, PlacementContext, permitted_members};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_actions::{
    ActionGraph, Blocker, BlockerKind, Control, Definitions, Instance, Presence, RemovedResource, StopCause,
};
use hearth_model::graph::{Action, Management};
use hearth_types::{GroupId, GroupSpec, MultipleActive, NodeName, OpAction, ResourceId, ResourceSpec};

/// The planner's intent for a group.
struct GroupIntent<'a> {
    /// The node on which the group will run, or `None` if it will not.
    node: Option<NodeName>,
    /// The number of leading members that may keep running there.
    members: usize,
    /// The number of leading members that will run there in the end.
    final_members: usize,
    /// The node to which the group is assigned now.
    current: Option<&'a NodeName>,
    /// True if the planner does not withdraw the group for a lost predecessor.
    is_pinned: bool,
    is_managed: bool,
    is_migrating: bool,
}

impl Planner<'_> {
    /// Returns the obstacle for a group on the node that already has it.
    pub(super) fn obstacle_on_node(&self, group: &GroupSpec, node: &NodeName) -> Option<Obstacle> {
        let general = NodeObstacles::evaluate(&self.cluster_state, self.view, node);
        obstacle_for_group(&general, &self.cluster_state, self.view, group, node)
    }

    /// Returns a graph of the configured resources that has no instances yet. The order within a group of haresources is left
    /// to its node.
    pub(super) fn empty_action_graph(&self) -> ActionGraph {
        if self.targets.is_empty() {
            return ActionGraph::default();
        }

        let (model, graph) = (&self.cluster_state.model, &self.view.model.graph);
        let removed = removed_roles(&self.cluster_state)
            .map(|spec| RemovedResource { spec, earlier: None, later: &[] })
            .collect();
        let colocated_groups = PlacementContext::new(&self.cluster_state, self.view).colocated_groups();
        let replacements = Vec::new();
        ActionGraph::new(&Definitions { model, graph, observer: None, removed, replacements, colocated_groups })
    }

    /// Returns the actions that lead from the cluster state to the targets.
    pub(crate) fn new_action_graph(&self) -> ActionGraph {
        let mut actions = self.empty_action_graph();
        self.update_action_graph(&mut actions, self.targets.keys());
        actions
    }

    /// Describes these groups to `actions` again. Returns the groups whose pending actions have changed.
    pub(crate) fn update_action_graph<'b>(
        &self,
        actions: &mut ActionGraph,
        groups: impl IntoIterator<Item = &'b GroupId>,
    ) -> Vec<GroupId> {
        let state = &self.cluster_state;
        for (group, target) in groups.into_iter().filter_map(|id| state.model.group(id).zip(self.targets.get(id))) {
            let intent = self.group_intent(group, target);
            for (position, member) in group.resources.iter().enumerate() {
                let target_node = intent.node.as_ref().filter(|_| position < intent.final_members);
                let nodes: BTreeSet<&NodeName> = state.nodes_awaiting_stop(&member.id).chain(target_node).collect();
                let instances = nodes.into_iter().map(|node| self.instance(&intent, position, member, node));
                actions.set_instances(&member.id, instances.collect());
            }
        }

        for id in actions.removed_resources() {
            let nodes = state
                .orphaned_resources
                .get(&id)
                .into_iter()
                .flat_map(|spec| state.active_nodes(&id).map(move |node| (spec, node)));
            let describe = |(spec, node)| {
                let mut instance = self.recorded_instance(spec, node);
                if self.successor_role(spec, node).is_some() {
                    instance.retain_promotion();
                }
                instance
            };
            actions.set_instances(&id, nodes.map(describe).collect());
        }
        actions.update().iter().filter_map(|id| self.group_of(id)).cloned().collect()
    }

    fn group_intent(&self, group: &GroupSpec, target: &GroupTarget) -> GroupIntent<'_> {
        let state = &self.cluster_state;
        let current = state.assignments.get(&group.id).map(|assignment| &assignment.node);
        let is_managed = management_mode(state, self.view, group) == Management::Managed;
        let must_wait = |node| self.obstacle_on_node(group, node).is_some_and(|obstacle| obstacle.eviction().is_none());
        let is_in_transit = state.migration_of(&group.id).is_some_and(|migration| migration.is_in_progress());
        let is_pinned = !is_managed || is_in_transit || current.is_some_and(must_wait);

        let (assigned, permitted) = (self.assigned_members(group), permitted_members(state, group));
        let stays_stopped =
            |member: &ResourceSpec| state.overrides.duplicates_of(&member.id, MultipleActive::StopOnly).is_some();
        let (node, members, final_members) = match self.holding_failure(group, current) {
            _ if !is_managed || is_in_transit => (current.cloned(), assigned, assigned),
            Some(failure) => (self.node_awaiting_held_group(current, &failure), permitted, permitted),
            None if is_pinned => (current.cloned(), permitted, permitted),
            None if group.resources.iter().any(stays_stopped) => (target.node.clone(), target.members, target.members),
            None => (target.node.clone(), target.members, target.final_members),
        };

        let can_migrate = |node: &NodeName| target.allows_migration && state.check_migration(&group.id, node).is_ok();
        let is_migrating = !is_pinned && members > 0 && node.as_ref().is_some_and(can_migrate);
        GroupIntent { node, members, final_members, current, is_pinned, is_managed, is_migrating }
    }

    fn recorded_instance(&self, member: &ResourceSpec, node: &NodeName) -> Instance {
        let (state, view) = (&self.cluster_state, self.view);
        let presence = match view.alive.contains(node) && !view.without_disk.contains(node) {
            _ if !state.is_admitted(node) => Presence::Lost,
            false => Presence::Silent,
            true if view.leaving.contains(node) => Presence::Leaving,
            true => Presence::Online,
        };
        Instance::recorded(state, &view.model.graph, &view.model.failure_policy, member, node, presence)
    }

    /// Returns the instance of a group's member on a node, with the planner's target instead of its assignment.
    fn instance(&self, intent: &GroupIntent<'_>, position: usize, member: &ResourceSpec, node: &NodeName) -> Instance {
        let (state, mut instance) = (&self.cluster_state, self.recorded_instance(member, node));
        // A node that shuts down also stops its unmanaged resources.
        let is_evicted = !intent.is_managed && instance.presence == Presence::Leaving;
        let is_target = intent.node.as_ref() == Some(node) && !is_evicted;
        instance.is_wanted = is_target && position < intent.final_members;
        instance.is_migrating |= intent.is_migrating;
        instance.control = match instance.control {
            Control::Unmanaged if is_evicted => Control::Managed,
            Control::Managed if !instance.is_active() && !intent.is_managed => Control::Unmanaged,
            Control::Managed if intent.is_pinned && !is_evicted => Control::Pinned,
            control => control,
        };

        let may_stay = is_target && position < intent.members;
        if instance.is_active() && instance.control != Control::Unmanaged && !may_stay {
            instance.stop_cause = Some(StopCause::Placement);
        }

        let has_failed_here =
            intent.current == Some(node) && state.failure_count(&member.id, node, OpAction::Start) > 0;
        // The probes of a node that has just joined end soon, so the order of its starts still counts.
        let is_probing = state.nodes.get(node).is_some_and(|node| !node.has_probed && node.unclean.is_none());
        instance.is_stalled |= !instance.is_assigned && ((intent.is_pinned && !is_probing) || has_failed_here);
        instance
    }

    pub(super) fn group_of(&self, id: &ResourceId) -> Option<&GroupId> {
        self.cluster_state.model.resource(id).map(|(group, _)| &group.id)
    }

    /// Returns what an action of a member on a node must wait for before the planner releases it.
    pub(super) fn blocker_of(&self, member: &ResourceSpec, node: &NodeName, action: Action) -> Option<&Blocker> {
        self.actions.pending(&member.id, node, action)?.outer_blocker.as_ref()
    }

    /// Returns the reason why a group is waiting for `blocker`.
    pub(super) fn describe_blocker(&self, blocker: &Blocker) -> String {
        let id = &blocker.resource;
        let group = self.group_of(id).map_or(id.as_str(), GroupId::as_str);
        match (blocker.kind, &blocker.node) {
            (BlockerKind::Dependent, _) => format!("{group} must stop first"),
            (BlockerKind::StaleDependent, _) => format!("{group} must stop before it starts again"),
            (BlockerKind::PromotionScore, _) => format!("{group} is still starting"),
            (BlockerKind::Demotion, Some(node)) => {
                let name = self.cluster_state.spec(id).map_or(id.as_str(), ResourceSpec::primitive);
                format!("{name} must be demoted on {node} first")
            }
            (BlockerKind::Order, Some(node)) => {
                let verb = if blocker.action == Action::Start { "start" } else { "stop" };
                format!("{id} must {verb} on {node} first")
            }
            _ => format!("{group} must run before it"),
        }
    }

    /// Returns a mandatory predecessor that a group has lost on a node, or would lack there.
    pub(super) fn lost_predecessor(&self, group: &GroupSpec, node: &NodeName) -> Option<&GroupId> {
        let verdicts = group.resources.iter().filter_map(|member| self.actions.verdict(&member.id, node));
        let mut lost = verdicts.filter_map(|verdict| self.group_of(verdict.lost_predecessor.as_ref()?));
        lost.find(|predecessor| **predecessor != group.id)
    }

    /// Returns the predecessor that a group is waiting for.
    pub(super) fn awaited_predecessor(&self, group: &GroupSpec, target: &GroupTarget) -> Option<GroupId> {
        let awaited = |(position, member): (usize, &ResourceSpec)| {
            let Some(node) = target.node.as_ref().filter(|_| position < target.members) else {
                return self.group_of(self.actions.missing_predecessor(&member.id)?);
            };
            let blocker = self.blocker_of(member, node, Action::Start)?;
            self.group_of(&blocker.resource).filter(|_| blocker.kind == BlockerKind::Predecessor)
        };
        group.resources.iter().enumerate().find_map(awaited).cloned()
    }
}
