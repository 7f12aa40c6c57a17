//! Performs this node's part of a live migration, as its source or its target (R-TAKE-11).

use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_cib::{MigrationStage, ReportKind};
use hearth_types::{NodeName, OpAction, OpResult, ResourceId, ResourceSpec, Timestamp};

use crate::evaluation::{ResourceEvaluation, ResourceIntent};
use crate::executor::emit_event;
use crate::local::{DirtyReason, ResourcePhase, RunningOp};
use crate::outcome::failure_of;
use crate::{Executor, ExecutorOutput, ResourceEventKind};

/// This node's role in a live migration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MigrationRole {
    /// This node is migrating the resource to the given node.
    MigratingOut(NodeName),
    /// This node has migrated the resource away. It delays the local cleanup until the target is running the resource.
    MigratedOut,
    /// The given node may migrate the resource here at any moment, so a probe cannot prove that it is stopped on this
    /// node.
    AwaitingSource(NodeName),
    /// The given node has finished its part of the migration, and this node must complete it as the target.
    MigratingIn(NodeName),
    /// The migration was aborted. Any part of the resource that has reached this node must be stopped.
    CleaningUp,
}

impl Executor {
    /// Returns this node's role in the migration of a resource, or `None` if it is not involved or only has to stop the
    /// resource.
    pub(crate) fn migration_role(&self, id: &ResourceId) -> Option<MigrationRole> {
        let migration = self.cluster_state.as_ref().filter(|state| !state.migrations.is_empty())?.migrations.get(id)?;
        match migration.stage {
            MigrationStage::Sending if migration.from == self.local => {
                Some(MigrationRole::MigratingOut(migration.to.clone()))
            }
            MigrationStage::Receiving if migration.from == self.local => Some(MigrationRole::MigratedOut),
            _ if migration.to != self.local => None,
            MigrationStage::Sending | MigrationStage::StoppingSource => {
                Some(MigrationRole::AwaitingSource(migration.from.clone()))
            }
            MigrationStage::Receiving => Some(MigrationRole::MigratingIn(migration.from.clone())),
            MigrationStage::StoppingTarget => Some(MigrationRole::CleaningUp),
        }
    }

    /// Returns true if the resource is migrating away from this node, so that it is not started, stopped or monitored
    /// here.
    pub(crate) fn is_migration_source(&self, id: &ResourceId) -> bool {
        !self.stop_everything
            && matches!(self.migration_role(id), Some(MigrationRole::MigratingOut(_) | MigrationRole::MigratedOut))
    }

    /// Marks a resource that is being migrated to this node as possibly active. If the cluster state shows that the
    /// migration was aborted, the resource is stopped here regardless of earlier probe results.
    pub(crate) fn track_incoming_migration(&mut self, id: &ResourceId) {
        let role = self.migration_role(id);
        let flag = self.cluster_state.as_ref().and_then(|state| state.active_flag(id, &self.local));
        let Some(resource) = self.resources.get_mut(id) else { return };
        resource.has_incoming_migration = matches!(
            role,
            Some(MigrationRole::AwaitingSource(_) | MigrationRole::MigratingIn(_) | MigrationRole::CleaningUp)
        );
        if role == Some(MigrationRole::CleaningUp)
            && resource.state == ResourcePhase::Stopped
            && resource.op.is_none()
            && flag > Some(resource.last_stop_index)
        {
            resource.state = ResourcePhase::Dirty(DirtyReason::Cancelled);
        }
    }

    /// Performs the source's next step in a live migration. Starts the migration if the resource is running. Otherwise,
    /// reports that it has been migrated or that it cannot be migrated.
    pub(crate) fn migrate_if_due(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        evaluation: &ResourceEvaluation,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let Some(MigrationRole::MigratingOut(to)) =
            self.migration_role(id).filter(|_| evaluation.intent(id) == ResourceIntent::HandsOff)
        else {
            return;
        };
        let Some(resource) = self.resources.get(id).filter(|resource| resource.op.is_none()) else { return };
        let may_begin = self.permissions.may_start && self.permissions.not_after.is_none_or(|limit| now < limit);

        let report = match resource.state {
            ResourcePhase::Unknown => return,
            ResourcePhase::Running if !may_begin => return,
            ResourcePhase::Running => {
                let spec = resource.active_spec();
                emit_event(out, ResourceEventKind::Starting, Some(id), &format!("migrating live to {to}"));
                return self.issue_operation(id, OpAction::MigrateTo, spec, out);
            }
            ResourcePhase::Dirty(DirtyReason::Migrated) => ReportKind::Sent,
            _ => ReportKind::MigrationFailed { code: None, message: "it is no longer running properly".to_string() },
        };

        let upto = self.applied_index();
        if !self
            .outbox
            .has_pending_report(id, |pending| matches!(pending, ReportKind::Sent | ReportKind::MigrationFailed { .. }))
        {
            self.outbox.push(id, upto, report);
        }
    }

    /// Returns why a migrating resource cannot be taken over on this node yet.
    pub(crate) fn migration_blocker(&self, id: &ResourceId, role: &MigrationRole) -> Option<&'static str> {
        match role {
            MigrationRole::MigratingIn(_) => {
                let has_failed =
                    self.outbox.has_pending_report(id, |pending| matches!(pending, ReportKind::MigrationFailed { .. }));
                has_failed.then_some("its migration has failed")
            }
            _ => Some("it is being migrated to this node"),
        }
    }

    /// Returns the definition with the source and target nodes added for the agent.
    pub(crate) fn spec_with_migration_nodes(&self, id: &ResourceId, spec: &Arc<ResourceSpec>) -> Arc<ResourceSpec> {
        let migration = self.cluster_state.as_ref().and_then(|state| state.migrations.get(id));
        migration.map_or_else(
            || spec.clone(),
            |migration| Arc::new(spec.with_migration(migration.from.as_str(), migration.to.as_str())),
        )
    }

    /// Handles the result of a migration operation on this node. The next step of the migration follows once the
    /// cluster state shows that result.
    pub(crate) fn on_migration_finished(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        op: &RunningOp,
        result: &OpResult,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let failure = failure_of(&result.outcome);
        if failure.is_none() && op.action == OpAction::MigrateFrom {
            return self.on_start_finished(now, id, op, result, out);
        }

        let Some(resource) = self.resources.get_mut(id) else { return };
        let elapsed_ms = result.duration.as_millis();
        let Some((code, message)) = failure else {
            resource.state = ResourcePhase::Dirty(DirtyReason::Migrated);
            return emit_event(
                out,
                ResourceEventKind::Sent,
                Some(id),
                &format!("migrated live from this node in {elapsed_ms} ms"),
            );
        };

        if op.action == OpAction::MigrateFrom {
            resource.started_spec = Some(op.spec.clone());
        }
        resource.state = ResourcePhase::Dirty(DirtyReason::Cancelled);
        if !op.cancelled {
            emit_event(out, ResourceEventKind::MigrationFailed, Some(id), &format!("live migration failed: {message}"));
            self.outbox.push(id, op.applied_index, ReportKind::MigrationFailed { code, message });
        }
    }
}
