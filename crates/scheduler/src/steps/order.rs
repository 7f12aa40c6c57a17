//! What a start or stop that the planner decides must wait for.

use super::Planner;
use crate::management::management;
use crate::targets::{ALL, Dependent, Target, missing};
use crate::verdict::{General, Obstacle, obstacle_by};
use hearth_cib::ResourceState;
use hearth_model::graph::Management;
use hearth_types::{GroupId, GroupSpec, NodeName, ResourceSpec};

impl Planner<'_> {
    /// Returns what speaks against a group on a node that has it already.
    pub(super) fn obstacle_in_place(&self, group: &GroupSpec, node: &NodeName) -> Option<Obstacle> {
        obstacle_by(&General::of(&self.record, self.view, node), &self.record, self.view, group, node)
    }

    pub(super) fn is_managed(&self, group: &GroupSpec) -> bool {
        management(&self.record, self.view, group) == Management::Managed
    }

    /// Returns true if a member from position `from` on may be active on a node for which `counts` holds.
    fn is_active(&self, group: &GroupSpec, from: usize, counts: impl Fn(&NodeName) -> bool) -> bool {
        group.resources.iter().skip(from).any(|member| self.record.active_nodes(&member.id).any(&counts))
    }

    /// Returns a dependent that has yet to stop before a group may stop all but its first `kept` members.
    pub(super) fn stops_first<'w>(&self, target: &'w Target, kept: usize) -> Option<&'w Dependent> {
        let holds_up = |later: &&Dependent| {
            let Some(group) = self.record.model.group(&later.group) else { return false };
            let is_stopping = || {
                let Some(assignment) = self.record.assignments.get(&group.id) else { return true };
                let is_stranded = |target: &Target| {
                    let running = missing(target, &self.targets, ALL).map_or(ALL, |missing| missing.from);
                    running.min(target.members) <= later.from && self.is_managed(group)
                };
                let leaves = |target: &Target| target.node.as_ref() != Some(&assignment.node) || is_stranded(target);
                self.included(group) <= later.from || self.targets.get(&group.id).is_some_and(leaves)
            };
            // A dependent that keeps running holds up nothing if the order is optional, another instance serves it, or the
            // group migrates.
            ((later.is_strict && !later.has_alternative && !target.is_live) || is_stopping())
                && self.is_active(group, later.from, |node| self.record.is_admitted(node))
        };
        target.before.iter().filter(|later| later.needs > kept).find(holds_up)
    }

    /// Returns a mandatory dependent that lost its predecessor and is stopping for that reason. If the predecessor started now,
    /// the dependent might keep running on what it had from the previous instance.
    pub(super) fn stale_dependent<'w>(&self, target: &'w Target) -> Option<&'w GroupId> {
        target
            .before
            .iter()
            .filter(|later| later.is_strict)
            .map(|later| &later.group)
            .find(|later| self.will_stop(later))
    }

    /// Returns a dependent that is going to stop. A shutdown waits for no other, or an unmanaged dependent would block it.
    pub(super) fn stopping_dependent<'w>(&self, target: &'w Target) -> Option<&'w GroupId> {
        let is_stopping = |later: &&Dependent| {
            let Some(group) = self.record.model.group(&later.group) else { return false };
            let leaves = |node: &NodeName| self.view.leaving.contains(node) && self.view.alive.contains(node);
            let can_stop = !group.resources.iter().any(|member| {
                self.record.active_nodes(&member.id).any(|node| self.record.is_blocked(&member.id, node))
            });
            can_stop && (self.is_active(group, later.from, leaves) || self.will_stop(&later.group))
        };
        target.before.iter().find(is_stopping).map(|later| &later.group)
    }

    /// Returns true if a group is active without a predecessor, and nothing keeps it from stopping.
    fn will_stop(&self, id: &GroupId) -> bool {
        let mut id = id;
        // Bounded, because orders may form a cycle.
        for _ in 0..self.targets.len() {
            let Some((group, target)) = self.record.model.group(id).zip(self.targets.get(id)) else { return false };
            let Some(lacking) = missing(target, &self.targets, ALL) else { return false };
            let can_stop = |node: &NodeName| self.obstacle_in_place(group, node).is_none_or(|it| it.leave.is_some());
            if !self.is_managed(group) || !self.is_active(group, lacking.from, can_stop) {
                return false;
            }
            match self.stops_first(target, lacking.from).filter(|_| self.included(group) > lacking.from) {
                Some(later) => id = &later.group,
                None => return true,
            }
        }
        false
    }

    /// Returns an instance that a promotion must wait for. The instance with the newest data often starts slowest, and reports
    /// its score only then.
    pub(super) fn starting_instance<'w>(&self, role: &'w Target) -> Option<&'w GroupId> {
        role.instances.iter().find(|instance| self.is_starting(instance))
    }

    /// Returns true if a group is starting, or is waiting for nothing but groups that are. Such a wait always ends.
    fn is_starting(&self, id: &GroupId) -> bool {
        let mut id = id;
        for _ in 0..self.targets.len() {
            let Some((group, target)) = self.record.model.group(id).zip(self.targets.get(id)) else { return false };
            let Some(node) = target.node.as_ref().filter(|_| target.up < target.members) else { return false };
            let has_failed = |member: &ResourceSpec| {
                let state = self.record.states.get(&(member.id.clone(), node.clone()));
                matches!(state, Some(ResourceState::Failed | ResourceState::Blocked | ResourceState::Unknown))
            };
            let is_hindered = self.obstacle_in_place(group, node).is_some() || group.resources.iter().any(has_failed);
            let is_held_elsewhere = self.record.check_exclusive(group, node).is_err();
            if is_hindered || is_held_elsewhere || !self.is_managed(group) || !target.instances.is_empty() {
                return false;
            }
            match missing(target, &self.targets, self.included(group)) {
                Some(lacking) => id = lacking.group,
                None => return true,
            }
        }
        false
    }
}
