//! Which groups a change of the record can mean anything for.

use alloc::collections::BTreeSet;
use hearth_types::{GroupId, ResourceId, ResourceSpec};

use crate::Record;

impl Record {
    /// Groups that could be placed elsewhere by this record than by `old`. None: all of them could.
    pub fn concerned_since(&self, old: &Record) -> Option<BTreeSet<GroupId>> {
        let mut nodes = self.nodes.iter().zip(&old.nodes);
        let same_nodes = self.nodes.len() == old.nodes.len()
            && nodes.all(|((name, node), (other, before))| name == other && node.stands_as(before));
        if self.epoch != old.epoch
            || !self.model.is_copy(&old.model)
            || self.node_order != old.node_order
            || self.maintenance != old.maintenance
            || self.graph != old.graph
            || self.overrides != old.overrides
            || self.wire_version != old.wire_version
            || !same_nodes
        {
            return None;
        }
        let mut groups: BTreeSet<GroupId> = self.assignments.differing(&old.assignments).into_iter().cloned().collect();
        groups.extend(self.placements.differing(&old.placements).into_iter().cloned());
        groups.extend(self.limits.differing(&old.limits).into_iter().cloned());
        let states = self.states.differing(&old.states).into_iter().map(|(id, _)| id);
        let failures = self.failures.differing(&old.failures).into_iter().map(|(id, ..)| id);
        let outlooks = self.outlooks.differing(&old.outlooks).into_iter().map(|(id, _)| id);
        groups.extend(states.chain(failures).chain(outlooks).filter_map(|id| self.group_of(id)));
        // Where something may be active decides about all that own the same, too (R-TAKE-9).
        let flags = self.may_be_active.differing(&old.may_be_active).into_iter().map(|(id, _)| id);
        let moving = self.migrations.differing(&old.migrations);
        for id in flags.chain(moving).chain(self.orphans.differing(&old.orphans)) {
            groups.extend(self.group_of(id));
            let owners = self.spec(id).into_iter().chain(old.orphans.get(id)).chain(self.orphans.get(id));
            groups.extend(owners.flat_map(|spec| self.sharing(spec)));
        }
        Some(groups)
    }

    fn group_of(&self, id: &ResourceId) -> Option<GroupId> {
        self.model.resource(id).map(|(group, _)| group.id.clone())
    }

    fn sharing<'a>(&'a self, spec: &'a ResourceSpec) -> impl Iterator<Item = GroupId> + 'a {
        self.model.sharing(spec).filter_map(|other| self.group_of(&other.id))
    }
}
