//! Applies the reports of nodes about their resources (R-TAKE-1, R-TAKE-8).

use alloc::format;
use alloc::string::{String, ToString};
use hearth_types::{AssignmentId, NodeName, OnStopFail, OpAction, ResourceId};

use crate::state::{Failure, MemberState, ResourceState};
use crate::{ClusterState, Rejection, Report, ReportKind};

/// The maximum length of a stored agent message, which keeps the cluster state small.
const MAX_MESSAGE_BYTES: usize = 512;

impl ClusterState {
    /// Applies the next report of a node. A report is never rejected for its content, because that would block all
    /// later ones.
    pub(crate) fn apply_report(&mut self, report: &Report) -> Result<(), Rejection> {
        let name = &report.node;
        let node = self.node_mut(name)?;
        if node.member == MemberState::NeverJoined {
            return Err(Rejection::NotAdmitted { node: name.clone(), state: node.member.as_str() });
        }
        if node.incarnation != report.incarnation {
            let (known, named) = (node.incarnation, report.incarnation);
            return Err(Rejection::Incarnation { node: name.clone(), known, named });
        }
        if report.number != node.last_report_number.saturating_add(1) {
            let (number, reported) = (report.number, node.last_report_number);
            return Err(Rejection::ReportOrder { node: name.clone(), number, reported });
        }

        node.last_report_number = report.number;
        self.apply_report_kind(report);
        Ok(())
    }

    fn apply_report_kind(&mut self, report: &Report) {
        let (resource, node, upto) = (&report.resource, &report.node, report.up_to_assignment);
        match &report.kind {
            ReportKind::Started => {
                self.release_replaced_objects(resource, node);
                self.set_active_flag(resource, node, upto);
                self.set_resource_state(resource, node, ResourceState::Started);
                self.needs_address_probe.remove(resource);
                self.on_migration_arrived(resource, node);
            }
            ReportKind::Running => {
                self.set_active_flag(resource, node, upto);
                self.set_resource_state(resource, node, ResourceState::Started);
            }
            ReportKind::ProbeFailed { code, message } => {
                self.set_active_flag(resource, node, upto);
                self.set_resource_state(resource, node, ResourceState::Unknown);
                self.record_failure(report, OpAction::Probe, *code, message);
            }
            ReportKind::Stopped | ReportKind::NotRunning => self.apply_confirmed_stop(resource, node, upto),
            ReportKind::Sent => self.on_migrate_to_done(resource, node),
            ReportKind::Stale if self.active_flag(resource, node).is_none() => {}
            ReportKind::Stale => self.set_resource_state(resource, node, ResourceState::Stale),
            ReportKind::Outlook(outlook) => self.set_action_forecast(resource, node, *outlook),
            ReportKind::MigrationFailed { code, message } => {
                let is_source = self.migrations.get(resource).is_some_and(|migration| migration.from == *node);
                let action = if is_source { OpAction::MigrateTo } else { OpAction::MigrateFrom };
                self.record_failure(report, action, *code, message);
                self.abort_migration(resource);
            }
            ReportKind::StartFailed { code, message } => {
                self.record_failure(report, OpAction::Start, *code, message);
                self.apply_confirmed_stop(resource, node, upto);
                self.end_failed_placement(resource, node);
            }
            ReportKind::StopFailed { code, message } => {
                self.record_failure(report, OpAction::Stop, *code, message);
                let spec = self.spec(resource);
                if spec.is_some_and(|spec| spec.exclusive_objects.is_empty() && spec.on_stop_fail == OnStopFail::Ignore)
                {
                    self.apply_confirmed_stop(resource, node, upto);
                } else {
                    self.set_active_flag(resource, node, upto);
                    self.set_resource_state(resource, node, ResourceState::Blocked);
                }
            }
            ReportKind::StopForced { message } => {
                let message = format!("had to be forced: {message}");
                self.record_failure(report, OpAction::Stop, None, &message);
            }
            ReportKind::MonitorFailed { code, message } => {
                self.record_failure(report, OpAction::Monitor, *code, message);
                self.set_resource_state(resource, node, ResourceState::Failed);
            }
            ReportKind::ActionFailed { action, code, message } => {
                self.record_failure(report, *action, *code, message);
                self.set_resource_state(resource, node, ResourceState::Failed);
            }
            ReportKind::Unexpected { response } => {
                if let Some(message) = self.record_unexpected_instance(resource, node, *response) {
                    self.record_failure(report, OpAction::Probe, None, &message);
                }
            }
        }
    }

    /// Releases the old exclusive objects of an edited resource that has been restarted in place. This must be done
    /// explicitly, because the may-be-active flag is not cleared during such a restart.
    fn release_replaced_objects(&mut self, resource: &ResourceId, node: &NodeName) {
        let was_stale = self.states.get(&(resource.clone(), node.clone())) == Some(&ResourceState::Stale);
        let is_only_here = self.active_nodes(resource).all(|active| active == node);
        if self.has_rules_of(7) && was_stale && is_only_here && self.model.resource(resource).is_some() {
            self.orphaned_resources.remove(resource);
        }
    }

    /// Flags a resource as possibly active because the node has reported so, even if the flag had been cleared earlier.
    ///
    /// An unknown resource is not flagged, because its flag could never be cleared.
    fn set_active_flag(&mut self, resource: &ResourceId, node: &NodeName, upto: AssignmentId) {
        if self.spec(resource).is_some() {
            self.may_be_active.get_or_insert((resource.clone(), node.clone()), upto);
        }
    }

    /// Records a confirmed stop, and clears the resource's may-be-active flag.
    ///
    /// `upto` is the last assignment that the node had applied when it issued the stop. A flag from a later assignment
    /// is kept, because that assignment may have started the resource again.
    fn apply_confirmed_stop(&mut self, resource: &ResourceId, node: &NodeName, upto: AssignmentId) {
        match self.active_flag(resource, node) {
            Some(flag) if flag > upto => {}
            _ if self.may_receive_migration(resource, node) => {
                self.set_resource_state(resource, node, ResourceState::Stopped)
            }
            _ => {
                self.set_resource_state(resource, node, ResourceState::Stopped);
                self.clear_active_flag(resource, node);
            }
        }
    }

    fn set_resource_state(&mut self, resource: &ResourceId, node: &NodeName, state: ResourceState) {
        if self.spec(resource).is_some() {
            self.states.insert((resource.clone(), node.clone()), state);
        }
    }

    fn record_failure(&mut self, report: &Report, action: OpAction, code: Option<i32>, message: &str) {
        let Report { resource, node, wall_ms, .. } = report;
        if self.spec(resource).is_none() {
            return;
        }

        let key = (resource.clone(), node.clone(), action);
        let count = self.failures.get(&key).map_or(0, |failure| failure.count).saturating_add(1);
        self.failures.insert(
            key,
            Failure { count, code, message: truncate_message(message), index: self.applied, wall_ms: *wall_ms },
        );
    }

    /// Ends a requested placement that a failed start on `node` has made impossible.
    fn end_failed_placement(&mut self, resource: &ResourceId, node: &NodeName) {
        let Some((group, _)) = self.model.resource(resource) else { return };
        let id = group.id.clone();
        let is_ended = |to: Option<&NodeName>| to.is_none_or(|to| to == node);
        if self.placements.get(&id).is_some_and(|placement| is_ended(placement.to.as_ref())) {
            self.placements.remove(&id);
        }
    }
}

/// Returns the end of a message, which is where agents report the error.
fn truncate_message(message: &str) -> String {
    let mut starts = message.len().saturating_sub(MAX_MESSAGE_BYTES)..message.len();
    starts.find_map(|start| message.get(start..)).unwrap_or_default().to_string()
}
