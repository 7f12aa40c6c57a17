//! What people want to follow when something fails while it runs (`on_fail`).

use alloc::vec::Vec;
use core::time::Duration;
use hearth_cib::{Record, ReportKind};
use hearth_types::{FailurePolicy, OnFail, OpAction, ResourceId, Timestamp};

use crate::local::Local;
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
            LocalState::Stopped if self.wanted(id) && self.is_unmanaged(it, true) => true,
            LocalState::Stopped => self.wanted(id) && (self.is_left_alone(id) || self.halted_by(id, it).is_some()),
            _ => false,
        };
        if self.resources.get(id).is_some_and(waits) { LocalState::Failed } else { self.local_state(id) }
    }

    /// Whether it failed here, and nobody has cleared that.
    fn has_failed(&self, id: &ResourceId) -> bool {
        let count = self.record.as_ref().map_or(0, |record| record.failure_count(id, &self.local, OpAction::Monitor));
        let is_told = |what: &ReportKind| matches!(what, ReportKind::MonitorFailed { .. });
        count > 0 || self.failed_before.contains_key(id) || self.outbox.any(id, is_told)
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
        for (id, OpenFailure { code, message }) in told {
            if self.failing.on_fail(&id).waits_for_people() {
                self.outbox.push(&id, upto, ReportKind::MonitorFailed { code, message });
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
            let waits = self.resources.contains_key(id) && self.failing.on_fail(id).waits_for_people();
            let open = if waits { self.open_failure(id) } else { None };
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

    pub(crate) fn open_failure(&self, id: &ResourceId) -> Option<OpenFailure> {
        let key = (id.clone(), self.local.clone(), OpAction::Monitor);
        if let Some(known) = self.record.as_ref().and_then(|record| record.failures.get(&key)) {
            return Some(OpenFailure { code: known.code, message: known.message.clone() });
        }
        let told = self.outbox.newest(id).and_then(|report| match &report.what {
            ReportKind::MonitorFailed { code, message } => Some(OpenFailure { code: *code, message: message.clone() }),
            _ => None,
        });
        // What was told before that, and is not in the record yet, stays as it is known.
        let known = || self.open.get(id).filter(|_| self.has_failed(id)).cloned();
        told.or_else(|| self.failed_before.get(id).cloned()).or_else(known)
    }

    /// Whether no hand touches it: people want to see it as it is.
    pub(crate) fn is_left_alone(&self, id: &ResourceId) -> bool {
        self.failing.on_fail(id) == OnFail::Block && self.has_failed(id)
    }

    /// The failure for which it is not started again: its own, or that of the check behind it.
    pub(crate) fn halted_by(&self, id: &ResourceId, it: &Local) -> Option<ResourceId> {
        if !self.failing.has(OnFail::Stop) {
            return None;
        }
        let halts = |id: &ResourceId| self.failing.on_fail(id) == OnFail::Stop && self.has_failed(id);
        if halts(id) {
            return Some(id.clone());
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
