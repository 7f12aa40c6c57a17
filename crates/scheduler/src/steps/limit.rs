//! Limits a group to its leading members. The limit is the first member that is disabled, is being restarted, cannot
//! run or lacks a predecessor.

use super::{Planner, StepError, wait_reason};
use crate::Cause;
use crate::obstacles::NodeObstacles;
use crate::targets::{GroupTarget, missing_predecessor, missing_predecessor_except, supports_partial_groups};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use hearth_cib::Entry;
use hearth_model::graph::Vertex;
use hearth_types::{GroupId, GroupSpec, NodeName, ResourceSpec};

/// The number of a group's leading members that should be running now, with the reason for any limit.
pub(super) struct GroupExtent {
    /// The number of leading members.
    pub(super) member_count: usize,
    /// Why the next member should not run, or `None` if the whole group should.
    pub(super) reason: Option<String>,
}

impl Planner<'_> {
    /// Returns the number of members that the group's assignment covers, or 0 if it has none.
    pub(super) fn assigned_members(&self, group: &GroupSpec) -> usize {
        if self.cluster_state.assignments.contains_key(&group.id) {
            self.cluster_state.included_members(group).len()
        } else {
            0
        }
    }

    /// Returns how many of a group's leading members should be running now.
    pub(super) fn group_extent(&self, group: &GroupSpec, target: &GroupTarget) -> GroupExtent {
        let extent = self.runnable_extent(group, target);
        match self
            .delayed_start(group, target, self.assigned_members(group))
            .filter(|(from, _)| *from < extent.member_count)
        {
            Some((from, reason)) => GroupExtent {
                member_count: if supports_partial_groups(&self.cluster_state) { from } else { 0 },
                reason: Some(reason),
            },
            None => extent,
        }
    }

    /// Returns the extent of a group's leading members that are enabled, have a node, and whose predecessors are
    /// running.
    fn runnable_extent(&self, group: &GroupSpec, target: &GroupTarget) -> GroupExtent {
        let (member_count, missing) =
            (target.members, missing_predecessor(target, &self.targets, self.assigned_members(group)));
        let missing = missing.filter(|_| !self.recovers_locally(group));
        if let Some(missing) = missing
            .filter(|missing| missing.first_member <= member_count && missing.first_member < group.resources.len())
        {
            return GroupExtent {
                member_count: missing.first_member,
                reason: Some(format!("{} must run before it", missing.group)),
            };
        }

        let reason = |next: &ResourceSpec| match self.disabled_reason(next) {
            Some(reason) => reason,
            None if self.cluster_state.overrides.restarting.contains(&next.id) => {
                format!("{} is being restarted", next.id)
            }
            None => format!(
                "{} cannot run{}",
                next.id,
                self.list_obstacles(group).map(|obstacles| format!(": {obstacles}")).unwrap_or_default()
            ),
        };
        GroupExtent { member_count, reason: group.resources.get(member_count).map(reason) }
    }

    /// Returns true if every predecessor that a group lacks is being restarted on the group's own node, and no stop of
    /// another group is waiting for this group.
    ///
    /// The node then restarts the groups in the right order without the DC. A member limit from the DC would arrive
    /// after that restart, and would stop `group` a second time.
    pub(super) fn recovers_locally(&self, group: &GroupSpec) -> bool {
        let node_of = |id: &GroupId| self.cluster_state.assignments.get(id).map(|assignment| &assignment.node);
        let Some(node) = node_of(&group.id) else { return false };
        let is_local = |id: &GroupId, needs: usize| {
            let is_ready = |spec| {
                self.assigned_members(spec) >= needs && self.is_managed(spec) && !self.is_down_everywhere(spec, node)
            };
            node_of(id) == Some(node) && self.cluster_state.model.group(id).is_some_and(is_ready)
        };

        let (mut stack, mut seen) = (vec![&group.id], BTreeSet::new());
        while let Some(id) = stack.pop() {
            let Some((spec, target)) = self.cluster_state.model.group(id).zip(self.targets.get(id)) else { continue };
            let included = self.assigned_members(spec);
            if included == 0 {
                continue;
            }
            if target.node.as_ref() != node_of(id) || target.members < included {
                return false;
            }

            if missing_predecessor(target, &self.targets, included).is_none() {
                continue;
            }
            if node_of(id) != Some(node)
                || missing_predecessor_except(target, &self.targets, included, is_local).is_some()
            {
                return false;
            }
            stack.extend(target.stops_after.iter().filter(|earlier| seen.insert(*earlier)));
        }
        self.assigned_members(group) > 0
    }

    /// Returns true if a clone has instances on nodes other than `node`, and none of its instances is running. Each
    /// instance can then restart only after the planner has stopped the dependents on the other nodes.
    fn is_down_everywhere(&self, instance: &GroupSpec, node: &NodeName) -> bool {
        let is_awaited = |member: &&ResourceSpec| {
            self.view.model.graph.edges(member).is_some_and(|edges| !edges.remote_dependents.is_empty())
        };
        instance.resources.iter().filter(is_awaited).any(|member| {
            let vertex = Vertex::from_spec(member);
            let ids =
                self.cluster_state.model.instances(&vertex).map(|(group, position)| &group.resources[position].id);
            let active: Vec<_> = ids
                .flat_map(|id| self.cluster_state.active_nodes(id).map(move |active_node| (id, active_node)))
                .collect();
            active.iter().any(|(_, active_node)| *active_node != node)
                && !active.iter().any(|(id, active_node)| self.cluster_state.is_started(id, active_node))
        })
    }

    fn disabled_reason(&self, member: &ResourceSpec) -> Option<String> {
        let (operator, name) = (self.cluster_state.overrides.disabled_by(member)?, member.primitive());
        Some(format!("{name} was disabled by {operator}; `hearth resource start {name}` starts it"))
    }

    /// Changes the group's member limit to match `extent`.
    ///
    /// # Errors
    /// Fails if the cluster state rejects the limit, or if a member that the new limit would allow to start is still
    /// stopping. That stop must complete first, because the member may have lost a predecessor in the meantime.
    pub(super) fn set_member_limit(&mut self, group: &GroupSpec, extent: &GroupExtent) -> Result<(), StepError> {
        let included = self.cluster_state.included_members(group).len();
        if extent.member_count == included {
            return Ok(());
        }

        let node = self.cluster_state.assignments.get(&group.id).map(|assignment| &assignment.node);
        let is_active = |member: &&ResourceSpec| {
            node.is_some_and(|node| self.cluster_state.active_flag(&member.id, node).is_some())
        };
        if let Some(member) = group.resources.iter().take(extent.member_count).skip(included).find(is_active) {
            return Err(StepError::MemberStopping(member.id.clone()));
        }

        let first_excluded = group.resources.get(extent.member_count).map(|member| member.id.clone());
        let reason = extent.reason.clone().unwrap_or_else(|| "all members can run".into());
        self.propose(
            Entry::Limit { group: group.id.clone(), first_excluded, reason: reason.clone() },
            Cause::Member,
            &reason,
        )
    }

    /// Leaves a group unassigned if its first member is disabled. Returns `None` if the first member is enabled, or if
    /// the group cannot stop yet because of its dependents or its node.
    pub(super) fn keep_disabled(
        &mut self,
        group: &GroupSpec,
        current: Option<&NodeName>,
    ) -> Option<(String, Option<String>)> {
        let reason = self.disabled_reason(group.resources.first()?)?;
        let Some(node) = current else { return Some((reason.clone(), Some(reason))) };

        let must_wait =
            self.targets.get(&group.id).is_some_and(|target| self.pending_before_stop(group, target, 0).is_some());
        if must_wait || !NodeObstacles::evaluate(&self.cluster_state, self.view, node).can_run_operations() {
            return None;
        }

        let entry = Entry::Unassign { group: group.id.clone(), reason: reason.clone() };
        let rejection = wait_reason(self.propose(entry, Cause::Requested, &reason));
        Some((reason.clone(), Some(rejection.unwrap_or(reason))))
    }
}
