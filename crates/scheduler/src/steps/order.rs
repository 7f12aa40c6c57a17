//! Determines what a planned start or stop must wait for.

use super::Planner;
use crate::management::management_mode;
use crate::obstacles::{NodeObstacles, Obstacle, obstacle_for_group};
use crate::targets::{ALL_MEMBERS, Dependent, GroupTarget, missing_predecessor};
use hearth_cib::ResourceState;
use hearth_model::graph::{Action, Management};
use hearth_types::{GroupId, GroupSpec, NodeName, ResourceSpec};

impl Planner<'_> {
    /// Returns the obstacle for a group on the node that already has it.
    pub(super) fn obstacle_on_node(&self, group: &GroupSpec, node: &NodeName) -> Option<Obstacle> {
        obstacle_for_group(
            &NodeObstacles::evaluate(&self.cluster_state, self.view, node),
            &self.cluster_state,
            self.view,
            group,
            node,
        )
    }

    pub(super) fn is_managed(&self, group: &GroupSpec) -> bool {
        management_mode(&self.cluster_state, self.view, group) == Management::Managed
    }

    /// Returns true if a member from position `from` on may be active on a node for which `is_relevant` holds.
    fn may_have_active_member(&self, group: &GroupSpec, from: usize, is_relevant: impl Fn(&NodeName) -> bool) -> bool {
        group.resources.iter().skip(from).any(|member| self.cluster_state.active_nodes(&member.id).any(&is_relevant))
    }

    /// Returns a dependent that has yet to stop before a group may stop all but its first `kept` members.
    pub(super) fn blocking_dependent<'w>(&self, target: &'w GroupTarget, kept: usize) -> Option<&'w Dependent> {
        let blocks = |dependent: &&Dependent| {
            let Some(group) = self.cluster_state.model.group(&dependent.group) else { return false };
            let is_stopping = || {
                let Some(assignment) = self.cluster_state.assignments.get(&group.id) else { return true };
                let is_stranded = |target: &GroupTarget| {
                    let running = missing_predecessor(target, &self.targets, ALL_MEMBERS)
                        .map_or(ALL_MEMBERS, |missing| missing.first_member);
                    running.min(target.members) <= dependent.first_member && self.is_managed(group)
                };
                let leaves =
                    |target: &GroupTarget| target.node.as_ref() != Some(&assignment.node) || is_stranded(target);
                self.assigned_members(group) <= dependent.first_member
                    || self.targets.get(&group.id).is_some_and(leaves)
            };

            // A dependent that keeps running does not block the stop if the order is optional, another instance serves
            // it, or the group migrates.
            let requires_group = dependent.is_mandatory && !dependent.has_alternative && !target.is_migrating_live;
            (requires_group || is_stopping())
                && self
                    .may_have_active_member(group, dependent.first_member, |node| self.cluster_state.is_admitted(node))
        };

        target.dependents.iter().filter(|dependent| dependent.needed_members > kept).find(blocks)
    }

    /// Returns a mandatory dependent that lost its predecessor and is stopping for that reason. If the predecessor
    /// started now, the dependent might keep running with stale state from the previous instance.
    pub(super) fn stale_dependent<'w>(&self, target: &'w GroupTarget) -> Option<&'w GroupId> {
        target
            .dependents
            .iter()
            .filter(|dependent| dependent.is_mandatory)
            .map(|dependent| &dependent.group)
            .find(|dependent| self.will_stop(dependent))
    }

    /// Returns a dependent group that is going to stop. A shutdown waits only for such dependents, because an unmanaged
    /// dependent would otherwise block it for ever.
    pub(super) fn stopping_dependent<'w>(&self, target: &'w GroupTarget) -> Option<&'w GroupId> {
        let is_stopping = |dependent: &&Dependent| {
            let Some(group) = self.cluster_state.model.group(&dependent.group) else { return false };
            let leaves = |node: &NodeName| self.view.leaving.contains(node) && self.view.alive.contains(node);
            let can_stop = !group.resources.iter().any(|member| {
                self.cluster_state.active_nodes(&member.id).any(|node| self.cluster_state.is_blocked(&member.id, node))
            });
            can_stop
                && (self.may_have_active_member(group, dependent.first_member, leaves)
                    || self.will_stop(&dependent.group))
        };
        target.dependents.iter().find(is_stopping).map(|dependent| &dependent.group)
    }

    /// Returns true if a group is active without a predecessor, and nothing keeps it from stopping.
    fn will_stop(&self, id: &GroupId) -> bool {
        let mut id = id;
        // The loop is bounded, because order constraints may form a cycle.
        for _ in 0..self.targets.len() {
            let Some((group, target)) = self.cluster_state.model.group(id).zip(self.targets.get(id)) else {
                return false;
            };
            let Some(predecessor) = missing_predecessor(target, &self.targets, ALL_MEMBERS) else { return false };

            let can_stop =
                |node: &NodeName| self.obstacle_on_node(group, node).is_none_or(|obstacle| obstacle.eviction.is_some());
            if !self.is_managed(group) || !self.may_have_active_member(group, predecessor.first_member, can_stop) {
                return false;
            }
            match self
                .blocking_dependent(target, predecessor.first_member)
                .filter(|_| self.assigned_members(group) > predecessor.first_member)
            {
                Some(dependent) => id = &dependent.group,
                None => return true,
            }
        }
        false
    }

    /// Returns a clone instance that is still starting, and that a promotion must wait for. The instance with the
    /// newest data often starts slowest, and reports its promotion score only once it has started.
    pub(super) fn starting_instance<'w>(&self, role: &'w GroupTarget) -> Option<&'w GroupId> {
        role.instances.iter().find(|instance| self.is_group_starting(instance))
    }

    /// Returns true if a group is starting or restarting, or is waiting only for groups that are. Waiting for such a
    /// group is safe, because its start always finishes or fails.
    fn is_group_starting(&self, id: &GroupId) -> bool {
        let mut id = id;
        for _ in 0..self.targets.len() {
            let Some((group, target)) = self.cluster_state.model.group(id).zip(self.targets.get(id)) else {
                return false;
            };
            let Some(node) = target.node.as_ref() else { return false };
            let is_restarting = |member: &ResourceSpec| {
                self.cluster_state.overrides.restarting.contains(&member.id)
                    && self.cluster_state.is_action_expected(Action::Stop, &member.id, node)
            };
            if target.running >= target.members && !group.resources.iter().any(is_restarting) {
                return false;
            }

            let has_failed = |member: &ResourceSpec| {
                let state = self.cluster_state.states.get(&(member.id.clone(), node.clone()));
                matches!(state, Some(ResourceState::Failed | ResourceState::Blocked | ResourceState::Unknown))
            };
            let is_blocked = self.obstacle_on_node(group, node).is_some() || group.resources.iter().any(has_failed);
            let is_held_elsewhere = self.cluster_state.check_no_second_owner(group, node).is_err();
            if is_blocked || is_held_elsewhere || !self.is_managed(group) || !target.instances.is_empty() {
                return false;
            }

            match missing_predecessor(target, &self.targets, self.assigned_members(group)) {
                Some(predecessor) => id = predecessor.group,
                None => return true,
            }
        }
        false
    }
}
