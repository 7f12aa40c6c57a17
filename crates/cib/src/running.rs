//! Finds the groups that are running, also across a change of the configuration.

use alloc::collections::BTreeSet;
use hearth_types::{GroupId, GroupSpec, NodeName, ResourceId};

use crate::{ClusterState, IndexedModel};

impl ClusterState {
    /// Returns true if a group has enabled members and all of them are running on its node.
    pub fn is_running(&self, group: &GroupSpec) -> bool {
        let members = self.overrides.enabled_members(group);
        !members.is_empty() && members.iter().all(|member| self.node_running(&member.id).is_some())
    }

    /// Returns the groups that are running.
    pub fn running_groups(&self) -> impl Iterator<Item = &GroupSpec> {
        self.model.groups.iter().filter(|group| self.is_running(group))
    }

    /// Returns the node on which a resource is assigned and has started.
    pub fn node_running<'a>(&'a self, id: &'a ResourceId) -> Option<&'a NodeName> {
        self.active_nodes(id).find(|node| self.assignment_for(id, node).is_some() && self.is_started(id, node))
    }

    /// Returns true if a resource that was removed from the configuration has not stopped yet.
    pub fn has_removed_running(&self) -> bool {
        self.orphans.keys().any(|id| self.model.resource(id).is_none() && self.holders(id).next().is_some())
    }

    /// Returns the groups that continue the `running` ones of the model `before`. If one of those has no successor with its id or
    /// one of its resources, every new group may be its replacement.
    pub fn successors(&self, before: &IndexedModel, running: &BTreeSet<GroupId>) -> BTreeSet<GroupId> {
        let mut successors = BTreeSet::new();
        let mut has_removal = false;
        for old in running.iter().filter_map(|id| before.group(id)) {
            let by_member = old.resources.iter().filter_map(|member| Some(self.model.resource(&member.id)?.0));
            let mut found = self.model.group(&old.id).into_iter().chain(by_member).peekable();
            has_removal |= found.peek().is_none();
            successors.extend(found.map(|group| group.id.clone()));
        }

        let added = self.model.groups.iter().filter(|group| has_removal && before.group(&group.id).is_none());
        successors.extend(added.map(|group| group.id.clone()));
        successors
    }
}
