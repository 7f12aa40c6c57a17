//! Recognises a resource after an edit, and keeps its group on the same node. In haresources the id of a resource includes its
//! arguments, so every edit gives it a new id.

use crate::{ClusterState, Entry, IndexedModel};
use alloc::vec::Vec;
use hearth_types::{GroupSpec, ResourceSpec};

impl ClusterState {
    /// Returns `entry`, followed by an assignment for each group that the new configuration in it would leave without a node.
    ///
    /// An edit that changes a group's exclusive objects drops its assignment, so that the next one repeats all checks. If that
    /// next one were a separate entry, the node would stop the unchanged members too, and the group might start elsewhere.
    #[must_use]
    pub fn with_kept_assignments(&self, entry: Entry) -> Entry {
        let configures = entry.flatten_batch().iter().any(|entry| matches!(entry, Entry::Configure { .. }));
        if !configures {
            return entry;
        }
        let mut next = self.clone();
        if next.apply(next.applied.next(), &entry).is_err() {
            return entry;
        }

        let mut kept = Vec::new();
        for (id, assignment) in self.assignments.iter() {
            let edited = self.model.group(id).and_then(|old| next.model.find_edited_group(&self.model, old));
            let Some(group) = edited.filter(|group| !next.assignments.contains_key(&group.id)) else { continue };
            let (group, node, reason) = (group.id.clone(), assignment.node.clone(), assignment.reason.clone());
            let assign = Entry::Assign { group, node, reason };
            if next.apply(next.applied.next(), &assign).is_ok() {
                kept.push(assign);
            }
        }
        if kept.is_empty() { entry } else { Entry::Batch([entry.flatten_batch(), &kept].concat()) }
    }
}

impl IndexedModel {
    /// Returns the group that `old` has become. Only a group of haresources is named after its first member, and can change its id.
    fn find_edited_group(&self, before: &IndexedModel, old: &GroupSpec) -> Option<&GroupSpec> {
        self.group(&old.id).or_else(|| {
            let first = old.resources.first().filter(|_| !old.preferred_nodes.is_empty() && !old.is_instance())?;
            let (group, _) = self.resource(&self.find_edited_resource(before, first)?.id)?;
            (group.preferred_nodes == old.preferred_nodes && before.group(&group.id).is_none()).then_some(group)
        })
    }

    /// Returns the resource that `old` has become through an edit, which is the most similar new resource with the same
    /// agent. Returns `None` if the id of `old` still exists.
    pub(crate) fn find_edited_resource(&self, before: &IndexedModel, old: &ResourceSpec) -> Option<&ResourceSpec> {
        if self.resource(&old.id).is_some() {
            return None;
        }

        let similarity = |new: &&ResourceSpec| {
            let shared_args = new.args.iter().filter(|arg| old.args.contains(arg)).count();
            let shared_prefix =
                new.id.as_str().bytes().zip(old.id.as_str().bytes()).take_while(|(a, b)| a == b).count();
            (!new.exclusive_objects.is_disjoint(&old.exclusive_objects), shared_args, shared_prefix)
        };

        let added = self.resources().map(|(_, spec)| spec).filter(|spec| before.resource(&spec.id).is_none());
        added.filter(|new| new.agent == old.agent && new.is_cloned() == old.is_cloned()).max_by_key(similarity)
    }
}
