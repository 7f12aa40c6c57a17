//! Live migration, which moves a running resource to another node. Until both nodes have reported, the resource may be
//! active on either (R-TAKE-11).

use alloc::collections::BTreeSet;
use alloc::string::ToString;
use hearth_types::{AssignmentId, GroupId, NodeName, ResourceId, ResourceSpec, ScriptName};
use serde::{Deserialize, Serialize};

use crate::state::{Assignment, ResourceState};
use crate::{ChangeKind, ClusterState, Rejection};

/// A live migration that is in progress or is being cleaned up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Migration {
    /// The source node.
    pub from: NodeName,
    /// The destination node.
    pub to: NodeName,
    /// The progress of the migration.
    pub stage: MigrationStage,
}

/// The progress of a live migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MigrationStage {
    /// The source node is running `migrate_to`.
    Sending,
    /// The target node is running `migrate_from`. When that completes, the migration ends and the source cleans up with
    /// a stop.
    #[serde(rename = "taking")]
    Receiving,
    /// The migration has failed, and the source is stopping the resource. After that, no more data can arrive.
    #[serde(rename = "ending")]
    StoppingSource,
    /// The migration has failed, and the target node is stopping any partly migrated instance.
    #[serde(rename = "sweeping")]
    StoppingTarget,
}

impl Migration {
    /// Returns true if the migration has not failed.
    pub fn is_in_progress(&self) -> bool {
        matches!(self.stage, MigrationStage::Sending | MigrationStage::Receiving)
    }
}

impl ClusterState {
    /// Returns the migration of a group, if one is in progress or has failed and is not cleaned up yet.
    pub fn migration_of(&self, group: &GroupId) -> Option<&Migration> {
        if self.migrations.is_empty() {
            return None;
        }
        self.model.group(group)?.resources.iter().find_map(|member| self.migrations.get(&member.id))
    }

    /// Checks that a group may be migrated to `to`, and returns its resource and its source node.
    ///
    /// The group must consist of one exclusive OCF resource that is healthy and active only on its owner, and the
    /// destination must be able to start it (R-TAKE-11).
    pub fn check_migration(&self, id: &GroupId, to: &NodeName) -> Result<(&ResourceSpec, &NodeName), Rejection> {
        let group = self.model.group(id).ok_or_else(|| Rejection::UnknownGroup { group: id.clone() })?;
        let assignment = self.assignments.get(id).ok_or_else(|| Rejection::NotAssigned { group: id.clone() })?;
        let from = &assignment.node;

        if self.maintenance_of(id).is_some() {
            return Err(Rejection::InMaintenance { group: id.clone() });
        }
        self.check_node_assignable(from)?;
        self.check_node_assignable(to)?;

        let not_migratable = || Rejection::NotMigratable { group: id.clone(), node: from.clone() };
        let [member] = &group.resources[..] else { return Err(not_migratable()) };
        let is_ocf = matches!(ScriptName::parse(&member.agent), ScriptName::Ocf { .. });
        let is_running = self.states.get(&(member.id.clone(), from.clone())) == Some(&ResourceState::Started);
        let is_only_on_source =
            self.active_flag(&member.id, from).is_some() && self.active_nodes(&member.id).eq([from]);
        let is_free = !self.migrations.contains_key(&member.id) && !self.orphaned_resources.contains_key(&member.id);
        let is_migratable = is_ocf && is_running && is_only_on_source && is_free;
        if from == to || member.exclusive_objects.is_empty() || !is_migratable {
            return Err(not_migratable());
        }
        Ok((member, from))
    }

    /// Begins a live migration, and flags the resource as possibly active on the target node as well.
    pub(crate) fn begin_migration(&mut self, id: &GroupId, to: &NodeName, reason: &str) -> Result<(), Rejection> {
        let (member, from) = self.check_migration(id, to)?;
        let (member, from) = (member.id.clone(), from.clone());
        if self.placements.get(id).is_some_and(|placement| !placement.allows_node(to)) {
            self.placements.remove(id);
        }

        let assignment = AssignmentId(self.applied.0);
        self.may_be_active.insert((member.clone(), to.clone()), assignment);
        self.assignments
            .insert(id.clone(), Assignment { node: to.clone(), id: assignment, reason: reason.to_string() });
        self.migrations.insert(member, Migration { from, to: to.clone(), stage: MigrationStage::Sending });

        self.record_change(ChangeKind::Moved, &[id, to, &reason]);
        Ok(())
    }

    /// Handles the source node's report that `migrate_to` has succeeded.
    pub(crate) fn on_migrate_to_done(&mut self, resource: &ResourceId, node: &NodeName) {
        if let Some(migration) = self
            .migrations
            .get(resource)
            .filter(|migration| migration.from == *node && migration.stage == MigrationStage::Sending)
        {
            let receiving = Migration { stage: MigrationStage::Receiving, ..migration.clone() };
            self.migrations.insert(resource.clone(), receiving);
        }
    }

    /// Handles the destination's report that the resource is running, which completes the migration.
    pub(crate) fn on_migration_arrived(&mut self, resource: &ResourceId, node: &NodeName) {
        if self
            .migrations
            .get(resource)
            .is_some_and(|migration| migration.to == *node && migration.stage == MigrationStage::Receiving)
        {
            self.migrations.remove(resource);
        }
    }

    /// Aborts a live migration. The source node stops the resource first. Then the target node stops any partly
    /// migrated instance.
    pub(crate) fn abort_migration(&mut self, resource: &ResourceId) {
        let Some(migration) = self.migrations.get(resource).filter(|migration| migration.is_in_progress()).cloned()
        else {
            return;
        };
        if let Some((group, _)) = self.model.resource(resource) {
            let id = group.id.clone();
            if self.assignments.remove(&id).is_some() {
                self.mark_unplaced(BTreeSet::from([id]));
            }
        }

        self.migrations.insert(resource.clone(), Migration { stage: MigrationStage::StoppingSource, ..migration });
        self.advance_migration_cleanup(resource);
    }

    /// Aborts the migrations that depend on a node that has left or whose daemon has restarted. A migration no longer
    /// depends on its source node once `migrate_to` has succeeded.
    pub(crate) fn abort_migrations_of(&mut self, name: &NodeName) {
        let is_affected = |migration: &Migration| {
            migration.to == *name || (migration.from == *name && migration.stage == MigrationStage::Sending)
        };
        let failed = self.migrations.iter().filter(|(_, migration)| is_affected(migration)).map(|(id, _)| id.clone());
        for resource in failed.collect::<alloc::vec::Vec<_>>() {
            self.abort_migration(&resource);
        }
    }

    /// Aborts the migrations whose group is no longer assigned to the destination after a change of the model.
    pub(crate) fn abort_unassigned_migrations(&mut self) {
        let is_assigned = |id: &ResourceId, migration: &Migration| {
            let group = self.model.resource(id).map(|(group, _)| &group.id);
            group
                .and_then(|group| self.assignments.get(group))
                .is_some_and(|assignment| assignment.node == migration.to)
        };

        let unassigned =
            self.migrations.iter().filter(|(id, migration)| !is_assigned(id, migration)).map(|(id, _)| id.clone());
        for resource in unassigned.collect::<alloc::vec::Vec<_>>() {
            self.abort_migration(&resource);
        }
    }

    /// Returns true if a migration may still start the resource on `node`. A stop report from that node must then not
    /// clear its may-be-active flag.
    pub(crate) fn may_receive_migration(&self, resource: &ResourceId, node: &NodeName) -> bool {
        self.migrations
            .get(resource)
            .is_some_and(|migration| migration.to == *node && migration.stage != MigrationStage::StoppingTarget)
    }

    /// Advances the cleanup of a migration after one of the resource's may-be-active flags has been cleared.
    pub(crate) fn advance_migration_cleanup(&mut self, resource: &ResourceId) {
        let Some(migration) = self.migrations.get(resource).cloned() else { return };
        let (source_flagged, target_flagged) = (
            self.active_flag(resource, &migration.from).is_some(),
            self.active_flag(resource, &migration.to).is_some(),
        );
        match migration.stage {
            // The source node stopped the resource before `migrate_to` had completed.
            MigrationStage::Sending if !source_flagged => self.abort_migration(resource),
            MigrationStage::StoppingSource if !source_flagged && target_flagged => {
                // Move the target's may-be-active flag to the current index, so that a stop report from before this
                // point cannot clear it.
                let since = AssignmentId(self.applied.0);
                self.may_be_active.insert((resource.clone(), migration.to.clone()), since);
                self.migrations
                    .insert(resource.clone(), Migration { stage: MigrationStage::StoppingTarget, ..migration });
            }
            MigrationStage::StoppingSource | MigrationStage::StoppingTarget if !source_flagged && !target_flagged => {
                drop(self.migrations.remove(resource))
            }
            _ => {}
        }
    }
}
