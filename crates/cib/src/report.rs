//! What machines say of themselves (R-TAKE-1, R-TAKE-8).

use alloc::format;
use alloc::string::{String, ToString};
use hearth_types::{AssignmentId, NodeName, OnStopFail, OpAction, ResourceId};

use crate::record::{Failure, MemberState, ResourceState};
use crate::{Record, Rejection, Report, ReportKind};

/// Longest text that is kept of an agent's output: the record stays small.
const MESSAGE_BYTES: usize = 512;

impl Record {
    /// Never refused for its content: a report that could not be applied would hold up all that follow it.
    pub(crate) fn report(&mut self, report: &Report) -> Result<(), Rejection> {
        let name = &report.node;
        let node = self.node_mut(name)?;
        if node.member == MemberState::Out {
            return Err(Rejection::NotAdmitted { node: name.clone(), state: node.member.as_str() });
        }
        if node.incarnation != report.incarnation {
            let (known, named) = (node.incarnation, report.incarnation);
            return Err(Rejection::Incarnation { node: name.clone(), known, named });
        }
        if report.number != node.reported.saturating_add(1) {
            let (number, reported) = (report.number, node.reported);
            return Err(Rejection::ReportOrder { node: name.clone(), number, reported });
        }
        node.reported = report.number;
        self.believe(report);
        Ok(())
    }

    fn believe(&mut self, report: &Report) {
        let (resource, node, upto) = (&report.resource, &report.node, report.upto);
        match &report.what {
            ReportKind::Started => {
                self.forget_replaced_keys(resource, node);
                self.may_run(resource, node, upto);
                self.set_state(resource, node, ResourceState::Started);
                self.check_wire.remove(resource);
                self.arrived(resource, node);
            }
            ReportKind::Running => {
                self.may_run(resource, node, upto);
                self.set_state(resource, node, ResourceState::Started);
            }
            ReportKind::ProbeFailed { code, message } => {
                self.may_run(resource, node, upto);
                self.set_state(resource, node, ResourceState::Unknown);
                self.count(report, OpAction::Probe, *code, message);
            }
            ReportKind::Stopped | ReportKind::NotRunning => self.stopped(resource, node, upto),
            ReportKind::Sent => self.sent(resource, node),
            ReportKind::Stale if self.flag(resource, node).is_none() => {}
            ReportKind::Stale => self.set_state(resource, node, ResourceState::Stale),
            ReportKind::Outlook(outlook) => self.set_outlook(resource, node, *outlook),
            ReportKind::MigrationFailed { code, message } => {
                let sends = self.migrations.get(resource).is_some_and(|it| it.from == *node);
                let action = if sends { OpAction::MigrateTo } else { OpAction::MigrateFrom };
                self.count(report, action, *code, message);
                self.end_migration(resource);
            }
            ReportKind::StartFailed { code, message } => {
                self.count(report, OpAction::Start, *code, message);
                self.stopped(resource, node, upto);
                self.end_failed_placement(resource, node);
            }
            ReportKind::StopFailed { code, message } => {
                self.count(report, OpAction::Stop, *code, message);
                let spec = self.spec(resource);
                if spec.is_some_and(|spec| spec.owns.is_empty() && spec.on_stop_fail == OnStopFail::Ignore) {
                    self.stopped(resource, node, upto);
                } else {
                    self.may_run(resource, node, upto);
                    self.set_state(resource, node, ResourceState::Blocked);
                }
            }
            ReportKind::StopForced { message } => {
                let message = format!("had to be forced: {message}");
                self.count(report, OpAction::Stop, None, &message);
            }
            ReportKind::MonitorFailed { code, message } => {
                self.count(report, OpAction::Monitor, *code, message);
                self.set_state(resource, node, ResourceState::Failed);
            }
            ReportKind::ActionFailed { action, code, message } => {
                self.count(report, *action, *code, message);
                self.set_state(resource, node, ResourceState::Failed);
            }
            ReportKind::Unexpected { response } => {
                if let Some(message) = self.note_unexpected(resource, node, *response) {
                    self.count(report, OpAction::Probe, None, &message);
                }
            }
        }
    }

    /// Releases the old keys of an edited resource that has been restarted in place. Its flag is never cleared during that restart.
    fn forget_replaced_keys(&mut self, resource: &ResourceId, node: &NodeName) {
        let was_stale = self.states.get(&(resource.clone(), node.clone())) == Some(&ResourceState::Stale);
        let is_only_here = self.active_nodes(resource).all(|active| active == node);
        if self.wire_version >= crate::VERIFIES_FROM
            && was_stale
            && is_only_here
            && self.model.resource(resource).is_some()
        {
            self.orphans.remove(resource);
        }
    }

    /// The node's own word that it may run: true whatever was cleared before. Not for what nobody knows: it could never
    /// be cleared by name.
    fn may_run(&mut self, resource: &ResourceId, node: &NodeName, upto: AssignmentId) {
        if self.spec(resource).is_some() {
            self.may_be_active.get_or_insert((resource.clone(), node.clone()), upto);
        }
    }

    /// Only flags at or below what the node had applied when it ordered the stop: an assignment that it did not know of
    /// then may have started it since.
    fn stopped(&mut self, resource: &ResourceId, node: &NodeName, upto: AssignmentId) {
        match self.flag(resource, node) {
            Some(flag) if flag > upto => {}
            _ if self.may_still_arrive(resource, node) => self.set_state(resource, node, ResourceState::Stopped),
            _ => {
                self.set_state(resource, node, ResourceState::Stopped);
                self.clear_flag(resource, node);
            }
        }
    }

    fn set_state(&mut self, resource: &ResourceId, node: &NodeName, state: ResourceState) {
        if self.spec(resource).is_some() {
            self.states.insert((resource.clone(), node.clone()), state);
        }
    }

    fn count(&mut self, report: &Report, action: OpAction, code: Option<i32>, message: &str) {
        let Report { resource, node, wall_ms, .. } = report;
        if self.spec(resource).is_none() {
            return;
        }
        let key = (resource.clone(), node.clone(), action);
        let count = self.failures.get(&key).map_or(0, |failure| failure.count).saturating_add(1);
        self.failures
            .insert(key, Failure { count, code, message: shortened(message), index: self.applied, wall_ms: *wall_ms });
    }

    /// What somebody asked for ends where it cannot be had.
    fn end_failed_placement(&mut self, resource: &ResourceId, node: &NodeName) {
        let Some((group, _)) = self.model.resource(resource) else { return };
        let id = group.id.clone();
        let ends = |to: Option<&NodeName>| to.is_none_or(|to| to == node);
        if self.placements.get(&id).is_some_and(|placement| ends(placement.to.as_ref())) {
            self.placements.remove(&id);
        }
    }
}

/// The last part, where agents say what went wrong.
fn shortened(message: &str) -> String {
    let mut from = message.len().saturating_sub(MESSAGE_BYTES);
    while !message.is_char_boundary(from) {
        from += 1;
    }
    message[from..].to_string()
}
