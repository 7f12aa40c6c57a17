//! Limits a group to its leading members. The limit is the first member that is disabled, is being restarted, cannot
//! run or lacks a predecessor.

use super::messages::provisional_reason;
use super::{Planner, StepError, wait_reason};
use crate::Cause;
use crate::obstacle_search::NodeObstacles;
use crate::targets::GroupTarget;
use alloc::format;
use alloc::string::String;
use hearth_cib::Entry;
use hearth_model::graph::Action;
use hearth_types::shell::quote;
use hearth_types::{GroupSpec, NodeName, ResourceSpec};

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
        if let Some((position, reason)) = self.first_held_member(group, target) {
            return GroupExtent { member_count: position, reason: Some(reason) };
        }

        let member_count = target.members;
        let reason = |next: &ResourceSpec| match self.disabled_reason(next).or_else(|| provisional_reason(target)) {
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

    /// Returns the first member that must not run on its target node now, with the reason. It has lost a predecessor, or its
    /// start has to wait.
    fn first_held_member(&self, group: &GroupSpec, target: &GroupTarget) -> Option<(usize, String)> {
        let node = target.node.as_ref().filter(|_| self.targets.contains_key(&group.id))?;
        let members = group.resources.get(..target.members)?;
        let is_released = |member: &ResourceSpec| self.cluster_state.assignment_for(&member.id, node).is_some();
        let released = members.iter().rposition(is_released).map_or(0, |last| last + 1);

        let lacks = |id| Some(format!("{} must run before it", self.group_of(id)?));
        let held = members.iter().enumerate().find_map(|(position, member)| {
            if position >= released {
                return Some((position, self.describe_blocker(self.blocker_of(member, node, Action::Start)?)));
            }
            let verdict = self.actions.verdict(&member.id, node).filter(|verdict| verdict.must_be_withdrawn)?;
            Some((position, lacks(verdict.lost_predecessor.as_ref()?)?))
        });
        held.or_else(|| {
            let next = group.resources.get(target.members)?;
            Some((target.members, lacks(self.actions.missing_predecessor(&next.id)?)?))
        })
    }

    /// Returns what must happen before a group on `node` may stop all but its first `kept` members, together with the number of
    /// members that must stay until then.
    pub(super) fn pending_before_stop(
        &self,
        group: &GroupSpec,
        node: &NodeName,
        kept: usize,
    ) -> Option<(usize, String)> {
        let members = group.resources.iter().enumerate().take(self.assigned_members(group)).skip(kept);
        members.rev().find_map(|(position, member)| {
            Some((position + 1, self.describe_blocker(self.blocker_of(member, node, Action::Stop)?)))
        })
    }

    /// Withdraws the members after the first `staying`, which must wait for `reason`. The awaited action may itself be waiting for
    /// their stop.
    pub(super) fn withdraw_later_members(&mut self, group: &GroupSpec, staying: usize, reason: &str) {
        if staying < self.assigned_members(group) {
            let _ = self.set_member_limit(group, &GroupExtent { member_count: staying, reason: Some(reason.into()) });
        }
    }

    fn disabled_reason(&self, member: &ResourceSpec) -> Option<String> {
        let (operator, name) = (self.cluster_state.overrides.disabled_by(member)?, member.primitive());
        Some(format!("{name} was disabled by {operator}; `hearth resource start {word}` starts it", word = quote(name)))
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

        let must_wait = self.pending_before_stop(group, node, 0).is_some();
        if must_wait || !NodeObstacles::evaluate(&self.cluster_state, self.view, node).can_run_operations() {
            return None;
        }

        let entry = Entry::Unassign { group: group.id.clone(), reason: reason.clone() };
        let rejection = wait_reason(self.propose(entry, Cause::Requested, &reason));
        Some((reason.clone(), Some(rejection.unwrap_or(reason))))
    }
}
