//! Stateless resources on lost nodes (R-TAKE-9). They stay flagged as possibly active, so that the node is still
//! fenced, but no other action waits for them to stop.

use hearth_types::{MultipleActive, NodeName, ResourceId, ResourceSpec};

use crate::{ClusterState, MemberState};

impl ClusterState {
    /// Returns true if `node` is lost and the resource is stateless, so that nothing has to wait for its stop there.
    pub fn is_stateless_on_lost_node(&self, resource: &ResourceId, node: &NodeName) -> bool {
        self.nodes.get(node).is_some_and(|state| state.member == MemberState::Lost)
            && self.spec(resource).is_some_and(ResourceSpec::is_stateless)
    }

    /// Returns the nodes on which a resource must stop before it counts as stopped.
    pub fn nodes_awaiting_stop<'a>(&'a self, resource: &'a ResourceId) -> impl Iterator<Item = &'a NodeName> {
        self.active_nodes(resource).filter(|node| !self.is_stateless_on_lost_node(resource, node))
    }

    /// Returns true if [`ClusterState::apply`] must wait for the resource to stop on `node`.
    pub fn awaits_stop(&self, resource: &ResourceId, node: &NodeName) -> bool {
        !self.has_rules_of(7) || !self.is_stateless_on_lost_node(resource, node)
    }

    /// Returns true if a resource may be active on `node`, and could start elsewhere only after its stop.
    pub fn awaits_any_stop_on(&self, node: &NodeName) -> bool {
        self.resources_active_on(node).any(|id| self.awaits_stop(id, node))
    }

    /// Returns true if the resource has stopped on every node whose stop must be awaited.
    pub(crate) fn has_stopped(&self, resource: &ResourceId) -> bool {
        !self.active_nodes(resource).any(|node| self.awaits_stop(resource, node))
    }

    /// Allows a resource to start again once it has stopped for a restart, unless `multiple-active=stop_only` keeps it
    /// stopped.
    pub(crate) fn complete_restart(&mut self, resource: &ResourceId) {
        if self.has_stopped(resource) && self.overrides.duplicates_of(resource, MultipleActive::StopOnly).is_none() {
            self.overrides.restarting.remove(resource);
        }
    }

    /// Completes the restarts that were waiting only for stops on lost nodes.
    pub(crate) fn complete_abandoned_restarts(&mut self) {
        if self.has_rules_of(7) {
            self.overrides.restarting.clone().iter().for_each(|resource| self.complete_restart(resource));
        }
    }
}
