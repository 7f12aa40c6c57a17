//! Stateless resources on lost nodes (R-TAKE-9). Their flags remain, so that the node is still fenced, but nothing waits for them.

use hearth_types::{MultipleActive, NodeName, ResourceId, ResourceSpec};

use crate::{ClusterState, MemberState};

/// The first wire version in which such a flag delays neither a restart nor the removal of its node.
pub const STATELESS_WIRE_VERSION: u8 = 7;

impl ClusterState {
    /// Returns true if `node` is lost and the resource is stateless, so that nothing has to wait for its stop there.
    pub fn is_abandoned(&self, resource: &ResourceId, node: &NodeName) -> bool {
        self.nodes.get(node).is_some_and(|state| state.member == MemberState::Lost)
            && self.spec(resource).is_some_and(ResourceSpec::is_stateless)
    }

    /// Returns the nodes on which a resource must stop before it counts as stopped.
    pub fn holders<'a>(&'a self, resource: &'a ResourceId) -> impl Iterator<Item = &'a NodeName> {
        self.active_nodes(resource).filter(|node| !self.is_abandoned(resource, node))
    }

    /// Returns true if [`ClusterState::apply`] waits for a flag. Before [`STATELESS_WIRE_VERSION`] it waits for all, as older daemons do.
    pub fn awaits_stop(&self, resource: &ResourceId, node: &NodeName) -> bool {
        self.wire_version < STATELESS_WIRE_VERSION || !self.is_abandoned(resource, node)
    }

    /// Returns true if no flag of a resource is waited for.
    pub(crate) fn has_stopped(&self, resource: &ResourceId) -> bool {
        !self.active_nodes(resource).any(|node| self.awaits_stop(resource, node))
    }

    /// Lets a resource that has stopped for a restart start again, unless `multiple-active=stop_only` holds it.
    pub(crate) fn complete_restart(&mut self, resource: &ResourceId) {
        if self.has_stopped(resource) && self.overrides.duplicates_of(resource, MultipleActive::StopOnly).is_none() {
            self.overrides.restarting.remove(resource);
        }
    }

    /// Completes the restarts that were waiting only for stops on lost nodes.
    pub(crate) fn complete_abandoned_restarts(&mut self) {
        if self.wire_version >= STATELESS_WIRE_VERSION {
            self.overrides.restarting.clone().iter().for_each(|resource| self.complete_restart(resource));
        }
    }
}
