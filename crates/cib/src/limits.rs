//! Limits: a group may keep its node while only its first members run, or none of them.

use hearth_types::{GroupId, GroupSpec, ResourceId, ResourceSpec};

use crate::{ChangeKind, ClusterState, OVERRIDES_WIRE_VERSION, Rejection};

impl ClusterState {
    /// Returns the members that an assignment of a group covers: those before its limit.
    pub fn included_members<'a>(&self, group: &'a GroupSpec) -> &'a [ResourceSpec] {
        let limit = self.limits.get(&group.id).and_then(|first_excluded| self.model.location(first_excluded));
        limit.and_then(|(_, position)| group.resources.get(..position)).unwrap_or(&group.resources)
    }

    /// Returns true if the limit of its group keeps a resource from running.
    pub fn is_excluded(&self, resource: &ResourceId) -> bool {
        let limit = || self.limits.get(&self.model.resource(resource)?.0.id);
        !self.limits.is_empty()
            && limit().is_some_and(|limit| self.model.location(limit) <= self.model.location(resource))
    }

    /// Sets or removes a limit. Members that it releases are started by the next assignment, which checks their exclusivity.
    pub(crate) fn set_limit(&mut self, id: &GroupId, from: Option<&ResourceId>, reason: &str) -> Result<(), Rejection> {
        self.require_wire_version(OVERRIDES_WIRE_VERSION)?;
        let group = self.model.group(id).ok_or_else(|| Rejection::UnknownGroup { group: id.clone() })?;
        let Some(from) = from else {
            self.limits.remove(id);
            return Ok(());
        };
        if group.resources.iter().all(|member| member.id != *from) {
            return Err(Rejection::UnknownResource { resource: from.clone() });
        }

        self.limits.insert(id.clone(), from.clone());
        if let Some(node) = self.assignments.get(id).map(|assignment| assignment.node.clone()) {
            self.record_change(ChangeKind::Stopped, &[id, &node, &reason]);
        }
        Ok(())
    }

    /// Removes the limits whose member has left its group.
    pub(crate) fn drop_obsolete_limits(&mut self) {
        let model = &self.model;
        self.limits.retain(|id, from| model.resource(from).is_some_and(|(group, _)| group.id == *id));
    }
}
