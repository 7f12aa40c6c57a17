//! Handles groups with a failure that an operator must clear (`on_fail stop`, `on_fail block`). If the group's node
//! shuts down cleanly, no other node gets the group. The node gets it back when it rejoins.

use super::{NodeChoice, NodeObstacles, Planner, wait_reason};
use crate::Cause;
use crate::targets::{GroupTarget, permitted_members};
use alloc::format;
use alloc::string::String;
use alloc::string::ToString;
use hearth_cib::{Entry, MemberState};
use hearth_types::{GroupSpec, NodeName};

/// A failure that keeps a group on its node until an operator clears it.
pub(super) struct HoldingFailure {
    node: NodeName,
    /// The description, phrased to follow the node's name.
    description: String,
}

impl Planner<'_> {
    /// Returns the failure that keeps a group stopped while its node is shutting down, has shut down or has rejoined.
    /// Failures on a lost node are ignored, because the node that takes over starts the group without them.
    pub(super) fn holding_failure(&self, group: &GroupSpec, current: Option<&NodeName>) -> Option<HoldingFailure> {
        if self.view.model.failure_policy.is_empty() || self.cluster_state.failures.is_empty() {
            return None;
        }

        let is_relevant = |name: &NodeName, member: MemberState| match current {
            Some(current) => current == name && self.view.leaving.contains(name),
            None => {
                let requested = self.cluster_state.placements.get(&group.id);
                matches!(member, MemberState::Left | MemberState::Admitted)
                    && requested.is_none_or(|placement| placement.allows_node(name))
            }
        };

        let mut nodes = self.cluster_state.nodes.iter().filter(|(name, node)| is_relevant(name, node.member));
        nodes.find_map(|(name, _)| {
            let description =
                crate::obstacle_search::holding_failure(&self.cluster_state, self.view, group, name)?.to_string();
            Some(HoldingFailure { node: name.clone(), description })
        })
    }

    /// Returns the node on which a group with a holding failure is started again, if that node is available.
    pub(super) fn node_awaiting_held_group(
        &self,
        current: Option<&NodeName>,
        failure: &HoldingFailure,
    ) -> Option<NodeName> {
        let is_available = NodeObstacles::evaluate(&self.cluster_state, self.view, &failure.node).is_available();
        (current.is_none() && is_available).then(|| failure.node.clone())
    }

    /// Keeps a group with a holding failure from starting on any other node.
    pub(super) fn keep_held_group(
        &mut self,
        group: &GroupSpec,
        current: Option<&NodeName>,
        failure: HoldingFailure,
    ) -> (String, Option<String>) {
        let is_started_again = self.node_awaiting_held_group(current, &failure).is_some();
        let HoldingFailure { node, description } = failure;
        if current.is_some() {
            return self.release_from_leaving_node(group, &node, Some(&description));
        }

        let reason = format!("{node} {description}");
        if is_started_again {
            if let Some(target) = self.targets.get(&group.id).cloned() {
                let index = self.cluster_state.node_order.iter().position(|name| *name == node);
                let members = permitted_members(&self.cluster_state, group);
                return self
                    .start_group(group, &GroupTarget { node: Some(node), node_index: index, members, ..target });
            }
            let choice = NodeChoice { node, cause: Cause::Placed, reason: reason.clone() };
            let rejection = wait_reason(self.assign_group(group, choice));
            return (reason.clone(), Some(rejection.unwrap_or(reason)));
        }

        let message = format!("no other node will start it: {reason}");
        (message.clone(), Some(message))
    }

    /// Unassigns a group from a node that is shutting down. `hold` describes what will keep other nodes from starting it.
    pub(super) fn release_from_leaving_node(
        &mut self,
        group: &GroupSpec,
        node: &NodeName,
        hold: Option<&str>,
    ) -> (String, Option<String>) {
        if let Some((staying, reason)) = self.pending_before_stop(group, node, 0) {
            self.withdraw_later_members(group, staying, &reason);
            return (self.assignment_reason(group), Some(reason));
        }

        let consequence = hold.map(|hold| format!(", and it {hold}, so no other node will start it"));
        let reason = format!("{node} is shutting down{}", consequence.unwrap_or_default());
        let entry = Entry::Unassign { group: group.id.clone(), reason: reason.clone() };
        let rejection = wait_reason(self.propose(entry, Cause::Leaving, &reason));
        (reason.clone(), Some(rejection.unwrap_or(reason)))
    }

    /// Returns a probing node that the group must wait for. That node may report a failure that an operator must clear and
    /// that is missing from the cluster state. If the group is a promoted role, the node's instance may get the best score.
    /// Returns `None` while any node is lost, because waiting could then delay a failover.
    pub(crate) fn awaited_joining_node(&self, group: &GroupSpec) -> Option<NodeName> {
        let policy = &self.view.model.failure_policy;
        let can_hold = !policy.is_empty()
            && group.resources.iter().any(|member| policy.blocking_responses(&member.id).next().is_some());
        let mut nodes = self.cluster_state.nodes.iter();
        if !(can_hold || group.resources[0].is_promoted_role())
            || nodes.clone().any(|(_, node)| node.member == MemberState::Lost)
        {
            return None;
        }

        let joining = nodes.find(|(name, node)| {
            node.member == MemberState::Admitted && !node.has_probed && self.view.is_staying(name)
        });
        joining.map(|(name, _)| name.clone())
    }
}
