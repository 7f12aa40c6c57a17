//! Finds the groups that are running, also across a change of the configuration.

use alloc::collections::BTreeSet;
use hearth_types::{GroupId, GroupSpec, NodeName, ResourceId, ResourceKind, ResourceSpec};

use crate::{ClusterState, IndexedModel};

impl ClusterState {
    /// Returns true if a group has enabled members and all of them are running on its node.
    pub fn is_running(&self, group: &GroupSpec) -> bool {
        let members = self.overrides.enabled_members(group);
        !members.is_empty() && members.iter().all(|member| self.running_node(&member.id).is_some())
    }

    /// Returns the groups that are running.
    pub fn running_groups(&self) -> impl Iterator<Item = &GroupSpec> {
        self.model.groups.iter().filter(|group| self.is_running(group))
    }

    /// Returns the node on which a resource is assigned and has started.
    pub fn running_node<'a>(&'a self, id: &'a ResourceId) -> Option<&'a NodeName> {
        self.active_nodes(id).find(|node| self.assignment_for(id, node).is_some() && self.is_started(id, node))
    }

    /// Returns the node that evidently serves an unassigned group (R-TAKE-14). That node runs an exclusive member that no
    /// other node has, and the other nodes have only copies of its scripts, such as a service that is enabled at boot.
    pub fn serving_node<'a>(&'a self, group: &'a GroupSpec) -> Option<&'a NodeName> {
        let exclusive = || group.resources.iter().filter(|member| !member.exclusive_objects.is_empty());
        let single = exclusive().find(|member| self.active_nodes(&member.id).count() == 1)?;
        let node = self.active_nodes(&single.id).next().filter(|node| self.is_started(&single.id, node))?;
        let has_only_copies = |member: &ResourceSpec| {
            self.active_nodes(&member.id).all(|other| other == node)
                || (member.kind == ResourceKind::Script && self.is_started(&member.id, node))
        };
        (!self.assignments.contains_key(&group.id) && exclusive().all(has_only_copies)).then_some(node)
    }

    /// Returns true if a resource that was removed from the configuration has not stopped yet.
    pub fn has_removed_resource_running(&self) -> bool {
        self.orphaned_resources
            .keys()
            .any(|id| self.model.resource(id).is_none() && self.nodes_awaiting_stop(id).next().is_some())
    }

    /// Returns the groups of the current model that correspond to the `running` groups of the old model `before`.
    ///
    /// A group corresponds to an old one if it has the same id or contains one of its resources. If an old group has no
    /// such match, all newly added groups are included, because any of them may be its replacement.
    pub fn successor_groups(&self, before: &IndexedModel, running: &BTreeSet<GroupId>) -> BTreeSet<GroupId> {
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
