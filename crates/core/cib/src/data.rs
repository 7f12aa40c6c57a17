//! Finds the resources that must not fail over without proof, because they hold data or use it (R-TAKE-20).

use alloc::collections::BTreeSet;
use hearth_types::{GroupSpec, NodeName, ResourceId, ResourceSpec};

use crate::ClusterState;

impl ClusterState {
    /// Returns the groups whose data may be in use on `node`.
    pub fn data_groups_on<'a>(&'a self, node: &'a NodeName) -> impl Iterator<Item = &'a GroupSpec> {
        let is_in_use = |spec: &ResourceSpec| self.active_flag(&spec.id, node).is_some() && spec.holds_data();
        self.model.groups.iter().filter(move |group| group.resources.iter().any(is_in_use))
    }

    /// Returns the resources that may be using data on `node`: the members of its data groups except virtual IPs, the
    /// instances below its promoted roles, and removed resources that hold data.
    pub fn data_users_on(&self, node: &NodeName) -> BTreeSet<ResourceId> {
        let members = self.data_groups_on(node).flat_map(|group| &group.resources);
        let orphans = self.orphaned_resources.values().filter(|spec| spec.holds_data());
        let names: BTreeSet<&str> =
            members.chain(orphans).filter(|spec| spec.address().is_none()).map(ResourceSpec::primitive).collect();
        let uses_data = |id: &&ResourceId| self.spec(id).is_some_and(|spec| names.contains(spec.primitive()));
        self.resources_active_on(node).filter(uses_data).cloned().collect()
    }
}
