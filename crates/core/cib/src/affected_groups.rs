//! Finds the groups whose placement a change of the cluster state can affect.

use alloc::collections::BTreeSet;
use hearth_types::{GroupId, ResourceId, ResourceSpec};

use crate::ClusterState;

impl ClusterState {
    /// Returns the groups whose placement may differ between `old` and this state. `None` means all groups.
    pub fn groups_affected_since(&self, old: &ClusterState) -> Option<BTreeSet<GroupId>> {
        let mut nodes = self.nodes.iter().zip(&old.nodes);
        let same_nodes = self.nodes.len() == old.nodes.len()
            && nodes
                .all(|((name, node), (other_name, old_node))| name == other_name && node.eq_ignoring_reports(old_node));
        if self.epoch != old.epoch
            || !self.model.ptr_eq(&old.model)
            || self.node_order != old.node_order
            || self.maintenance != old.maintenance
            || self.graph != old.graph
            || self.overrides != old.overrides
            || self.in_sync != old.in_sync
            || self.wire_version != old.wire_version
            || self.harmful_starts().count() != old.harmful_starts().count()
            || !same_nodes
        {
            return None;
        }

        let mut groups: BTreeSet<GroupId> =
            self.assignments.changed_keys(&old.assignments).into_iter().cloned().collect();
        groups.extend(self.placements.changed_keys(&old.placements).into_iter().cloned());
        groups.extend(self.group_limits.changed_keys(&old.group_limits).into_iter().cloned());

        let states = self.states.changed_keys(&old.states).into_iter().map(|(id, _)| id);
        let failures = self.failures.changed_keys(&old.failures).into_iter().map(|(id, ..)| id);
        let outlooks = self.action_forecasts.changed_keys(&old.action_forecasts).into_iter().map(|(id, _)| id);
        groups.extend(states.chain(failures).chain(outlooks).filter_map(|id| self.group_of(id)));

        // A changed may-be-active flag also affects every resource that shares an exclusive object with the flagged
        // resource (R-TAKE-9).
        let flags = self.may_be_active.changed_keys(&old.may_be_active).into_iter().map(|(id, _)| id);
        let migrations = self.migrations.changed_keys(&old.migrations);
        for id in flags.chain(migrations).chain(self.orphaned_resources.changed_keys(&old.orphaned_resources)) {
            groups.extend(self.group_of(id));
            let owners =
                self.spec(id).into_iter().chain(old.orphaned_resources.get(id)).chain(self.orphaned_resources.get(id));
            groups.extend(owners.flat_map(|spec| self.groups_sharing_exclusive_objects(spec)));
        }
        Some(groups)
    }

    fn group_of(&self, id: &ResourceId) -> Option<GroupId> {
        self.model.resource(id).map(|(group, _)| group.id.clone())
    }

    fn groups_sharing_exclusive_objects<'a>(&'a self, spec: &'a ResourceSpec) -> impl Iterator<Item = GroupId> + 'a {
        self.model.resources_sharing_objects(spec).filter_map(|other| self.group_of(&other.id))
    }
}
