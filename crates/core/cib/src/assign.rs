//! Assignments of groups to nodes, and the placements that operators request.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use hearth_types::{AssignmentId, GroupId, GroupSpec, NodeName, ResourceId, ResourceSpec};

use crate::state::{Assignment, MemberState, RequestedPlacement};
use crate::{ChangeKind, ClearSubject, ClusterState, MigrationStage, Rejection, RequestId};

impl ClusterState {
    /// Checks that groups may be assigned to a node: it must be a member, be clean, and have probed its resources
    /// (R-TAKE-1, R-TAKE-4, R-LEDGER-6).
    pub fn check_node_assignable(&self, name: &NodeName) -> Result<(), Rejection> {
        let node = self.nodes.get(name).ok_or_else(|| Rejection::UnknownNode { node: name.clone() })?;
        if node.member != MemberState::Admitted {
            return Err(Rejection::NotAdmitted { node: name.clone(), state: node.member.as_str() });
        }
        if let Some(unclean) = &node.unclean {
            return Err(Rejection::NodeUnclean { node: name.clone(), reason: unclean.reason.clone() });
        }
        if !node.has_probed {
            return Err(Rejection::NotProbed { node: name.clone() });
        }
        Ok(())
    }

    /// Checks that starting `group` on `node` cannot create a second owner.
    ///
    /// No exclusive resource of the group may be active on another node (R-TAKE-3). No other resource may be using one
    /// of its exclusive objects, such as an address or a device (R-TAKE-9). [`ClusterState::check_node_assignable`]
    /// checks whether the node is usable at all.
    pub fn check_no_second_owner(&self, group: &GroupSpec, node: &NodeName) -> Result<(), Rejection> {
        let mut group_keys: BTreeSet<&str> = BTreeSet::new();
        for member in &group.resources {
            if member.exclusive_objects.is_empty() {
                continue;
            }

            if let Some(migration) = self.migrations.get(&member.id) {
                // A migration must be cleaned up first, even before an assignment to the node that has the resource.
                let holder =
                    if migration.stage == MigrationStage::StoppingTarget { &migration.to } else { &migration.from };
                return Err(Rejection::MayBeActive { resource: member.id.clone(), node: holder.clone() });
            }

            if let Some(holder) = self.active_nodes(&member.id).find(|holder| *holder != node) {
                return Err(Rejection::MayBeActive { resource: member.id.clone(), node: holder.clone() });
            }

            self.check_exclusive_objects(member, node)?;
            if let Some(key) = member.exclusive_objects.iter().find(|key| !group_keys.insert(key)) {
                let other =
                    group.resources.iter().find(|other| other.id != member.id && other.exclusive_objects.contains(key));
                let other = other.unwrap_or(member).id.clone();
                let (resource, key) = (member.id.clone(), key.clone());
                return Err(Rejection::KeyInUse { resource, key, other, node: node.clone() });
            }
        }
        Ok(())
    }

    /// Checks that no other resource may be active that uses one of the exclusive objects of `member`. Removed
    /// resources that have not stopped yet count too (R-TAKE-9).
    fn check_exclusive_objects(&self, member: &ResourceSpec, node: &NodeName) -> Result<(), Rejection> {
        let shares_key =
            |other: &&ResourceSpec| other.exclusive_objects.intersection(&member.exclusive_objects).next().is_some();
        for other in
            self.model.resources_sharing_objects(member).chain(self.orphaned_resources.values().filter(shares_key))
        {
            // An edited resource that is active on this node under the same id is restarted in place.
            let holder = self.active_nodes(&other.id).find(|holder| other.id != member.id || *holder != node);
            if let Some(holder) = holder {
                let key =
                    other.exclusive_objects.intersection(&member.exclusive_objects).next().cloned().unwrap_or_default();
                let (resource, other) = (member.id.clone(), other.id.clone());
                return Err(Rejection::KeyInUse { resource, key, other, node: holder.clone() });
            }
        }
        Ok(())
    }

    /// Assigns a group to a node, and flags each of its resources as possibly active there, unless the group's limit
    /// excludes it (R-TAKE-1).
    pub(crate) fn assign_group(&mut self, id: &GroupId, node: &NodeName, reason: &str) -> Result<(), Rejection> {
        let group = self.model.group(id).cloned().ok_or_else(|| Rejection::UnknownGroup { group: id.clone() })?;
        self.check_node_assignable(node)?;
        if let Some(assignment) = self.assignments.get(id).filter(|assignment| &assignment.node != node) {
            return Err(Rejection::AssignedElsewhere { group: id.clone(), node: assignment.node.clone() });
        }
        self.check_no_second_owner(&group, node)?;
        let is_new_assignment = !self.assignments.contains_key(id);
        let is_owner = || self.interrupted_owner(id) == Some(node) || self.is_adoption(&group, node);
        if is_new_assignment && self.maintenance_of(id).is_some() && !is_owner() {
            return Err(Rejection::InMaintenance { group: id.clone() });
        }
        self.maintenance.interrupted_groups.remove(id);
        self.promote_replicas(&group, node)?;

        // A fault has forced the group onto a node that the requested placement does not allow, so remove the
        // placement. Otherwise the group would move back each time a cable is reconnected.
        if is_new_assignment && self.placements.get(id).is_some_and(|placement| !placement.allows_node(node)) {
            self.placements.remove(id);
        }

        let assignment = AssignmentId(self.applied.0);
        for member in self.included_members(&group) {
            self.may_be_active.insert((member.id.clone(), node.clone()), assignment);
            self.forget_single_instance(&member.id);
        }

        self.assignments
            .insert(id.clone(), Assignment { node: node.clone(), id: assignment, reason: reason.to_string() });
        self.record_change(ChangeKind::Moved, &[id, node, &reason]);
        Ok(())
    }

    /// Returns true if assigning the group to `node` would start nothing, because every resource that should run is
    /// already running there.
    fn is_adoption(&self, group: &GroupSpec, node: &NodeName) -> bool {
        let is_running =
            |member: &ResourceSpec| self.active_flag(&member.id, node).is_some() && self.is_started(&member.id, node);
        self.has_rules_of(6) && self.included_members(group).iter().all(is_running)
    }

    /// Withdraws the assignment of a group. Its resources stay flagged as possibly active until the node reports that
    /// they have stopped.
    pub(crate) fn unassign_group(&mut self, id: &GroupId, reason: &str) -> Result<(), Rejection> {
        let Some(assignment) = self.assignments.remove(id) else {
            return Err(Rejection::NotAssigned { group: id.clone() });
        };

        self.mark_unplaced(BTreeSet::from([id.clone()]));
        if let Some(member) =
            self.model.group(id).and_then(|group| group.resources.first()).map(|first| first.id.clone())
        {
            self.abort_migration(&member);
        }

        self.record_change(ChangeKind::Stopped, &[id, &assignment.node, &reason]);
        Ok(())
    }

    pub(crate) fn request_placement(
        &mut self,
        request: &RequestId,
        groups: &[GroupId],
        to: Option<&NodeName>,
        away_from: Option<&NodeName>,
        by: &str,
    ) -> Result<(), Rejection> {
        if groups.is_empty() || (to.is_none() && away_from.is_none()) {
            return Err(Rejection::EmptyMove);
        }
        self.check_groups_exist(groups)?;
        if let Some(to) = to {
            self.check_node_assignable(to)?;
        }
        if let Some(node) = away_from {
            self.node_mut(node)?;
        }

        for group in groups {
            self.insert_placement(group, to.cloned(), away_from.cloned(), request, by);
        }
        self.record_change(ChangeKind::MoveRequested, &[&by, &join_names(groups)]);
        Ok(())
    }

    fn insert_placement(
        &mut self,
        group: &GroupId,
        to: Option<NodeName>,
        away_from: Option<NodeName>,
        request: &RequestId,
        by: &str,
    ) {
        let placement =
            RequestedPlacement { to, away_from, by: by.to_string(), request: request.clone(), index: self.applied };
        self.placements.insert(group.clone(), placement);
    }

    /// Requests that each group moves to its most preferred usable node. If the group is already there, or no preferred
    /// node is usable, only its requested placement is removed.
    pub(crate) fn request_failback(
        &mut self,
        request: &RequestId,
        groups: &[GroupId],
        by: &str,
    ) -> Result<(), Rejection> {
        self.check_groups_exist(groups)?;
        for id in groups {
            let preferred = self.model.group(id).and_then(|group| {
                group.preferred_nodes.iter().find(|node| self.check_node_assignable(node).is_ok()).cloned()
            });
            let is_assigned_to =
                |preferred: &NodeName| self.assignments.get(id).is_some_and(|assignment| &assignment.node == preferred);
            match preferred.filter(|preferred| !is_assigned_to(preferred)) {
                Some(preferred) => self.insert_placement(id, Some(preferred), None, request, by),
                None => drop(self.placements.remove(id)),
            }
        }

        self.record_change(ChangeKind::MoveRequested, &[&by, &join_names(groups)]);
        Ok(())
    }

    fn check_groups_exist(&self, groups: &[GroupId]) -> Result<(), Rejection> {
        match groups.iter().find(|group| self.model.group(group).is_none()) {
            Some(group) => Err(Rejection::UnknownGroup { group: group.clone() }),
            None => Ok(()),
        }
    }

    pub(crate) fn clear_failures_and_placements(&mut self, subject: &ClearSubject) -> Result<(), Rejection> {
        let (resources, group): (BTreeSet<ResourceId>, GroupId) = match subject {
            ClearSubject::All => {
                self.failures.clear();
                self.clear_duplicates(|_| true);
                self.placements.clear();
                self.record_change(ChangeKind::AllCleared, &[]);
                return Ok(());
            }
            ClearSubject::Group(id) => {
                let group = self.model.group(id).ok_or_else(|| Rejection::UnknownGroup { group: id.clone() })?;
                (group.resources.iter().map(|member| member.id.clone()).collect(), id.clone())
            }
            ClearSubject::Resource(id) => {
                let (group, _) =
                    self.model.resource(id).ok_or_else(|| Rejection::UnknownResource { resource: id.clone() })?;
                (BTreeSet::from([id.clone()]), group.id.clone())
            }
        };

        self.failures.retain(|(id, _, _), _| !resources.contains(id));
        self.clear_duplicates(|id| resources.contains(id));
        self.placements.remove(&group);
        self.record_change(ChangeKind::GroupCleared, &[&group]);
        Ok(())
    }
}

fn join_names(groups: &[GroupId]) -> String {
    groups.iter().map(GroupId::as_str).collect::<Vec<_>>().join(", ")
}
