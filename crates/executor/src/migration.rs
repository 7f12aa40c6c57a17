//! This node's half of a live migration (R-TAKE-11).

use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_cib::{MigrationStage, ReportKind};
use hearth_types::{NodeName, OpAction, OpResult, ResourceId, ResourceSpec, Timestamp};

use crate::evaluation::{Evaluation, Intent};
use crate::executor::emit_event;
use crate::local::{DirtyReason, ResourcePhase, RunningOp};
use crate::outcome::failure_of;
use crate::{Executor, ExecutorOutput, ResourceEventKind};

/// This node's role in a live migration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MigrationRole {
    /// This node is migrating the resource to the given node.
    Sending(NodeName),
    /// This node has sent the resource, and keeps its remains until the target is running it.
    HasSent,
    /// The resource may arrive from the given node at any moment, so no probe can prove that it is stopped here.
    Awaiting(NodeName),
    /// The given node has sent the resource, and this node must take it over.
    Receiving(NodeName),
    /// Any part of the resource that has arrived on this node must be stopped.
    CleaningUp,
}

impl Executor {
    /// Returns this node's role in the migration of a resource, or `None` if it is not involved or only has to stop the
    /// resource.
    pub(crate) fn migration_role(&self, id: &ResourceId) -> Option<MigrationRole> {
        let migration = self.cluster_state.as_ref().filter(|state| !state.migrations.is_empty())?.migrations.get(id)?;
        match migration.stage {
            MigrationStage::Sending if migration.from == self.local => {
                Some(MigrationRole::Sending(migration.to.clone()))
            }
            MigrationStage::Receiving if migration.from == self.local => Some(MigrationRole::HasSent),
            _ if migration.to != self.local => None,
            MigrationStage::Sending | MigrationStage::StoppingSource => {
                Some(MigrationRole::Awaiting(migration.from.clone()))
            }
            MigrationStage::Receiving => Some(MigrationRole::Receiving(migration.from.clone())),
            MigrationStage::StoppingTarget => Some(MigrationRole::CleaningUp),
        }
    }

    /// Returns true if the resource is migrating away from this node, so that it is not started, stopped or monitored
    /// here.
    pub(crate) fn is_migration_source(&self, id: &ResourceId) -> bool {
        !self.stop_everything
            && matches!(self.migration_role(id), Some(MigrationRole::Sending(_) | MigrationRole::HasSent))
    }

    /// Marks a resource that may arrive as held. Once the cluster state shows that nothing more will arrive, the
    /// resource is stopped regardless of earlier probe results.
    pub(crate) fn expect_arrival(&mut self, id: &ResourceId) {
        let role = self.migration_role(id);
        let flag = self.cluster_state.as_ref().and_then(|state| state.flag(id, &self.local));
        let Some(resource) = self.resources.get_mut(id) else { return };
        resource.may_arrive =
            matches!(role, Some(MigrationRole::Awaiting(_) | MigrationRole::Receiving(_) | MigrationRole::CleaningUp));
        if role == Some(MigrationRole::CleaningUp)
            && resource.state == ResourcePhase::Stopped
            && resource.op.is_none()
            && flag > Some(resource.last_stop_index)
        {
            resource.state = ResourcePhase::Dirty(DirtyReason::Cancelled);
        }
    }

    /// Starts the migration of a running resource to its target, or reports the outcome or that it cannot be migrated.
    pub(crate) fn migrate_if_due(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        evaluation: &Evaluation,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let Some(MigrationRole::Sending(to)) =
            self.migration_role(id).filter(|_| evaluation.intent(id) == Intent::HandsOff)
        else {
            return;
        };
        let Some(resource) = self.resources.get(id).filter(|resource| resource.op.is_none()) else { return };
        let may_begin = self.permissions.start && self.permissions.not_after.is_none_or(|limit| now < limit);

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
        if !self.outbox.any(id, |pending| matches!(pending, ReportKind::Sent | ReportKind::MigrationFailed { .. })) {
            self.outbox.push(id, upto, report);
        }
    }

    /// Returns why a migrating resource cannot be taken over on this node yet.
    pub(crate) fn migration_blocker(&self, id: &ResourceId, role: &MigrationRole) -> Option<&'static str> {
        match role {
            MigrationRole::Receiving(_) => {
                let has_failed = self.outbox.any(id, |pending| matches!(pending, ReportKind::MigrationFailed { .. }));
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

    /// Handles the end of this node's half of a migration. The next step follows once the cluster state shows the
    /// result.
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
            self.outbox.push(id, op.upto, ReportKind::MigrationFailed { code, message });
        }
    }
}
