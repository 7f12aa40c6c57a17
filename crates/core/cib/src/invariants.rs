//! The invariants of the cluster state. [`ClusterState::apply`] preserves them for every entry.

use crate::{ClusterState, MAX_ANCESTORS, MemberState};
use alloc::collections::BTreeSet;
use hearth_types::invariant::Violation;
use hearth_types::{NodeName, ResourceId, invariant};

impl ClusterState {
    /// Checks the invariants, in time proportional to the size of the state.
    ///
    /// # Errors
    /// The first invariant that is broken.
    pub fn check_invariants(&self) -> Result<(), Violation> {
        self.check_members()?;
        self.check_assignments()?;
        self.check_active_flags()
    }

    fn check_members(&self) -> Result<(), Violation> {
        let listed: BTreeSet<&NodeName> = self.node_order.iter().collect();
        invariant!(listed.len() == self.node_order.len(), "a node is listed twice");
        invariant!(self.nodes.keys().eq(listed), "the list of nodes differs from their entries");

        let voters: BTreeSet<&NodeName> = self.voters.iter().map(|voter| &voter.name).collect();
        invariant!(voters.len() == self.voters.len(), "a node has two votes");
        invariant!(self.ancestors.len() <= MAX_ANCESTORS, "the epoch has {} ancestors", self.ancestors.len());
        invariant!(!self.ancestors.contains(&self.epoch), "epoch {} is its own ancestor", self.epoch);

        for (name, node) in &self.nodes {
            let is_known = node.identity.is_some() && node.generation.0 > 0;
            invariant!(node.member != MemberState::Admitted || is_known, "{name} is a member without an identity");
        }
        invariant!(self.requests.keys().all(|node| self.nodes.contains_key(node)), "a removed node has requests");
        Ok(())
    }

    fn check_assignments(&self) -> Result<(), Violation> {
        for (group, assignment) in &self.assignments {
            let node = &assignment.node;
            invariant!(self.model.group(group).is_some(), "the removed group {group} is assigned");
            invariant!(self.is_admitted(node), "{group} is assigned to {node}, which is not a member");
            invariant!(assignment.id.0 <= self.applied.0, "{group} was assigned by a future entry");
        }
        for group in self.placements.keys() {
            invariant!(self.model.group(group).is_some(), "the removed group {group} has a requested placement");
        }
        Ok(())
    }

    fn check_active_flags(&self) -> Result<(), Violation> {
        for ((resource, node), assignment) in &self.may_be_active {
            invariant!(self.spec(resource).is_some(), "the unknown resource {resource} may be active");
            invariant!(assignment.0 <= self.applied.0, "{resource} was assigned to {node} by a future entry");
            let member = self.nodes.get(node).map(|node| node.member);
            invariant!(member.is_some(), "{resource} may be active on the unknown node {node}");
            invariant!(self.has_at_most_one_owner(resource), "{resource} was given to {node} and to another node");
        }
        for resource in self.orphaned_resources.keys() {
            invariant!(self.active_nodes(resource).next().is_some(), "the removed resource {resource} is still kept");
        }
        Ok(())
    }

    /// Returns true unless an exclusive resource has been given to two nodes (R-TAKE-3).
    ///
    /// The resource may legitimately be flagged on a second node during a live migration, or if that node has reported
    /// finding it. Such flags are not counted.
    fn has_at_most_one_owner(&self, resource: &ResourceId) -> bool {
        let is_exclusive = self.model.resource(resource).is_some_and(|(_, spec)| !spec.exclusive_objects.is_empty());
        if !is_exclusive || self.migrations.contains_key(resource) || self.active_nodes(resource).nth(1).is_none() {
            return true;
        }
        let is_unreported = |node: &&NodeName| {
            self.is_admitted(node)
                && self.nodes.get(*node).is_some_and(|node| node.unclean.is_none() && node.has_probed)
                && !self.states.contains_key(&(resource.clone(), (*node).clone()))
        };
        self.active_nodes(resource).filter(is_unreported).count() <= 1
    }
}
