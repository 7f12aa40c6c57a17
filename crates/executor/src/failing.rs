//! Tracks the failures on this node to which an `on-fail` response applies.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_cib::{OVERRIDES_FROM, Record, ReportKind};
use hearth_types::{FailurePolicy, OnFail, OpAction, ResourceId, Timestamp};

use crate::local::{Local, Running};
use crate::outbox::admitted;
use crate::{Executor, ExecutorOutput, LocalState, OpenFailure};

/// How long what has failed waits for its node to be fenced; then it is started again in place.
pub(crate) const FENCED_WITHIN: Duration = Duration::from_secs(60);

impl Executor {
    /// As it was told last.
    pub fn failing(&self) -> &FailurePolicy {
        &self.failing
    }

    /// A resource on this node, for people: what waits for them has failed, whether anything of it is left or not.
    pub fn state_for_people(&self, id: &ResourceId) -> LocalState {
        let waits = |it: &Local| match it.shown() {
            LocalState::Started => self.is_left_alone(id) || (it.ignored && self.is_only_monitored(id)),
            LocalState::Stopped if self.wanted(id) && (self.is_unmanaged(it, true) || self.is_banned_by_check(it)) => {
                true
            }
            LocalState::Stopped => self.wanted(id) && (self.is_left_alone(id) || self.halted_by(id, it).is_some()),
            _ => false,
        };
        if self.resources.get(id).is_some_and(waits) { LocalState::Failed } else { self.local_state(id) }
    }

    /// Returns true if an action has failed on this node, and the failure has not been cleared.
    pub(crate) fn has_failed(&self, id: &ResourceId, action: OpAction) -> bool {
        self.record.as_ref().is_some_and(|record| record.failure_count(id, &self.local, action) > 0)
            || self.failed_before.get(id).is_some_and(|failure| failure.action() == action)
            || self.outbox.any(id, |report| failure_in(report, action).is_some())
    }

    /// Returns true if an action has failed and has this response.
    pub(crate) fn has_failed_with(&self, id: &ResourceId, action: OpAction, response: OnFail) -> bool {
        self.failing.response(id, action) == response && self.has_failed(id, action)
    }

    /// Reports a failed start or stop without giving the resource up. Returns false if that is not possible.
    pub(crate) fn report_failure(&mut self, op: &Running, code: Option<i32>, message: String) -> bool {
        self.record.as_ref().is_some_and(|record| record.wire_version >= OVERRIDES_FROM)
            && self.outbox.push(&op.spec.id, op.upto, ReportKind::ActionFailed { action: op.action, code, message })
    }

    /// The record forgets the failures of a node that joins anew. Those that wait for people are told again: a restart of this
    /// daemon is nobody's look at them.
    pub(crate) fn repeat_failures(&mut self) {
        let Some(record) = self.record.as_ref().filter(|_| !self.failed_before.is_empty()) else { return };
        if admitted(record, &self.local, self.incarnation).is_none() {
            return;
        }
        let upto = self.applied();
        // What runs on another node by now, nobody has to look at here.
        let runs_elsewhere = |id: &ResourceId| {
            let group = record.model.resource(id).map(|(group, _)| &group.id);
            group.and_then(|group| record.assignments.get(group)).is_some_and(|it| it.node != self.local)
        };
        let told = |id: &ResourceId| self.resources.contains_key(id) && !runs_elsewhere(id);
        let (told, over): (Vec<_>, Vec<_>) = self.failed_before.clone().into_iter().partition(|(id, _)| told(id));
        self.failed_before.clear();
        for (id, failure) in told {
            let action = failure.action();
            let OpenFailure { is_start, code, message } = failure;
            let report = match is_start {
                false => ReportKind::MonitorFailed { code, message },
                true if record.wire_version >= OVERRIDES_FROM => ReportKind::ActionFailed { action, code, message },
                true => continue,
            };
            if self.failing.response(&id, action).waits_for_people() {
                self.outbox.push(&id, upto, report);
            }
        }
        over.iter().for_each(|(id, _)| self.touch(id));
    }

    /// Tries every failed stop again at once that this record does not show: a machine is fenced only for a failure in the
    /// record (R-TAKE-8).
    pub(crate) fn try_stops_anew(&mut self, record: &Record) {
        let has_failed = |it: &Local| it.trouble_reported && it.stop_retry_at > Timestamp::ZERO;
        let failed = self.resources.iter().filter(|(id, it)| has_failed(it) && self.knows_no_failed_stop(record, id));
        for id in failed.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.touch(&id);
            if let Some(it) = self.resources.get_mut(&id) {
                it.stop_retry_at = Timestamp::ZERO;
            }
        }
    }

    /// Whether that record does not show that a stop of it has failed here, and is not about to be told.
    pub(crate) fn knows_no_failed_stop(&self, record: &Record, id: &ResourceId) -> bool {
        record.failure_count(id, &self.local, OpAction::Stop) == 0
            && !self.outbox.any(id, |what| matches!(what, ReportKind::StopFailed { .. }))
    }

    /// For the next daemon.
    pub(crate) fn tell_failures(&mut self, ids: &[ResourceId], out: &mut Vec<ExecutorOutput>) {
        let mut news = false;
        for id in ids.iter().chain(&self.gone) {
            let mut holding = self.failing.holding(id).filter(|_| self.resources.contains_key(id));
            let open = holding.find_map(|(action, _)| self.open_failure(id, action));
            if self.open.get(id) != open.as_ref() {
                news = true;
                match open {
                    Some(open) => self.open.insert(id.clone(), open),
                    None => self.open.remove(id),
                };
            }
        }
        if news {
            out.push(ExecutorOutput::OpenFailures(self.open.clone()));
        }
    }

    /// Returns the uncleared failure of a start or monitor.
    pub(crate) fn open_failure(&self, id: &ResourceId, action: OpAction) -> Option<OpenFailure> {
        let open =
            |code, message: &str| OpenFailure { is_start: action == OpAction::Start, code, message: message.into() };
        let key = (id.clone(), self.local.clone(), action);
        if let Some(known) = self.record.as_ref().and_then(|record| record.failures.get(&key)) {
            return Some(open(known.code, &known.message));
        }
        let reported = self.outbox.newest(id).and_then(|report| failure_in(&report.what, action));
        // A failure that was reported before the newest report, and is not agreed yet, stays as it is known.
        let mut known = [&self.failed_before, &self.open].into_iter().filter_map(|failures| failures.get(id));
        let known = known.find(|failure| failure.action() == action && self.has_failed(id, action));
        reported.map(|(code, message)| open(code, message)).or_else(|| known.cloned())
    }

    /// Returns true if `on-fail=block` forbids every operation after a failed start or monitor.
    pub(crate) fn is_left_alone(&self, id: &ResourceId) -> bool {
        self.failing.holding(id).any(|(action, response)| response == OnFail::Block && self.has_failed(id, action))
    }

    /// The failure for which it is not started again: its own, that of its promoted role, or that of the check behind it.
    pub(crate) fn halted_by(&self, id: &ResourceId, it: &Local) -> Option<ResourceId> {
        if !self.failing.has(OnFail::Stop) {
            return None;
        }
        let halts = |id: &ResourceId| {
            let actions = [OpAction::Monitor, OpAction::Start, OpAction::Stop];
            actions.into_iter().any(|action| self.has_failed_with(id, action, OnFail::Stop))
        };
        let roles = self.roles_of(it).filter(|_| !it.spec.is_promoted_role()).map(|role| &role.spec.id);
        if let Some(failed) = core::iter::once(id).chain(roles).find(|id| halts(id)) {
            return Some(failed.clone());
        }
        let behind = |other: &&Local| other.in_model && other.position > it.position;
        let mut others: Vec<&Local> =
            self.members(&it.group).filter_map(|id| self.resources.get(id)).filter(behind).collect();
        others.sort_by_key(|other| other.position);
        let services = others.iter().take_while(|other| !other.spec.is_check()).count();
        let mut checks = others.into_iter().skip(services).take_while(|other| other.spec.is_check());
        checks.find(|check| halts(&check.spec.id)).map(|check| check.spec.id.clone()).filter(|_| !it.is_address())
    }
}

impl OpenFailure {
    fn action(&self) -> OpAction {
        if self.is_start { OpAction::Start } else { OpAction::Monitor }
    }
}

/// Returns the exit code and message if a report is that of a failed `action`.
fn failure_in(report: &ReportKind, action: OpAction) -> Option<(Option<i32>, &str)> {
    let (failed, code, message) = match report {
        ReportKind::MonitorFailed { code, message } => (OpAction::Monitor, code, message),
        ReportKind::StartFailed { code, message } => (OpAction::Start, code, message),
        ReportKind::StopFailed { code, message } => (OpAction::Stop, code, message),
        ReportKind::ActionFailed { action, code, message } => (*action, code, message),
        _ => return None,
    };
    (failed == action).then_some((*code, message))
}
