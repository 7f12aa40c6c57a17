//! Group limits. A limit names the first resource of a group that must not run. The group keeps its node, and only the
//! resources before that one run.

use hearth_types::{GroupId, GroupSpec, ResourceId, ResourceSpec};

use crate::{ChangeKind, ClusterState, Rejection};

impl ClusterState {
    /// Returns the resources that an assignment of the group starts: those before the group's limit, or all if it has
    /// none.
    pub fn included_members<'a>(&self, group: &'a GroupSpec) -> &'a [ResourceSpec] {
        let limit =
            self.group_limits.get(&group.id).and_then(|first_excluded| self.model.resource_position(first_excluded));
        limit.and_then(|(_, position)| group.resources.get(..position)).unwrap_or(&group.resources)
    }

    /// Returns true if the limit of its group keeps a resource from running.
    pub fn is_excluded_by_limit(&self, resource: &ResourceId) -> bool {
        let limit = || self.group_limits.get(&self.model.resource(resource)?.0.id);
        !self.group_limits.is_empty()
            && limit()
                .is_some_and(|limit| self.model.resource_position(limit) <= self.model.resource_position(resource))
    }

    /// Sets or removes the limit of a group. Resources that are no longer excluded do not start until the next
    /// assignment, which checks that they are not active elsewhere.
    pub(crate) fn set_group_limit(
        &mut self,
        id: &GroupId,
        from: Option<&ResourceId>,
        reason: &str,
    ) -> Result<(), Rejection> {
        let group = self.model.group(id).ok_or_else(|| Rejection::UnknownGroup { group: id.clone() })?;
        let Some(from) = from else {
            self.group_limits.remove(id);
            return Ok(());
        };
        if group.resources.iter().all(|member| member.id != *from) {
            return Err(Rejection::UnknownResource { resource: from.clone() });
        }

        self.group_limits.insert(id.clone(), from.clone());
        if let Some(node) = self.assignments.get(id).map(|assignment| assignment.node.clone()) {
            self.record_change(ChangeKind::Stopped, &[id, &node, &reason]);
        }
        Ok(())
    }

    /// Removes each limit that names a resource which is no longer in the limited group.
    pub(crate) fn drop_obsolete_limits(&mut self) {
        let model = &self.model;
        self.group_limits.retain(|id, from| model.resource(from).is_some_and(|(group, _)| group.id == *id));
    }
}
