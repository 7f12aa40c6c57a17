//! What is told to others: reports to the record, addresses that need the wire, announcements, waits.

use alloc::format;
use alloc::vec::Vec;
use hearth_cib::{MemberState, ReportKind, ResourceState};
use hearth_model::graph::Action;
use hearth_types::{OnStopFail, OpAction, ResourceId, ResourceSpec, Timestamp};

use crate::blocker::Wait;
use crate::local::{ANNOUNCE_PERIOD, EARLY_PERIOD, EARLY_ROUNDS, Local, Running, State, Why};
use crate::migration::Half;
use crate::outbox::admitted;
use crate::settle::Hindrance;
use crate::survey::{Intent, Survey};
use crate::{Executor, ExecutorOutput, StartedResource};

impl Executor {
    pub(crate) fn tell(&mut self, now: Timestamp, ids: &[ResourceId], survey: &Survey, out: &mut Vec<ExecutorOutput>) {
        self.tell_wire(ids, survey, out);
        self.tell_waiting(now, ids, survey, out);
        self.announce(now, ids, survey, out);
        self.repeat_failures();
        ids.iter().for_each(|id| self.report_sighting(now, id));
        self.report_states(ids, survey);
        self.report_outlooks(ids, survey);
        self.tell_failures(ids, out);
        let Some(record) = &self.record else { return };
        let released = self.outbox.release(record, &self.local, self.incarnation);
        out.extend(released.iter().cloned().map(ExecutorOutput::Report));
        self.tell_probed(out);
    }

    /// For the next daemon, before anything of it is ordered (R-TAKE-4): inserted at `at`.
    pub(crate) fn tell_started(&mut self, ids: &[ResourceId], at: usize, out: &mut Vec<ExecutorOutput>) {
        let mut news = false;
        for id in ids.iter().chain(&self.gone) {
            let ours = self.resources.get(id).and_then(as_started);
            // What the daemon before us said holds until we have looked.
            let it = ours.or_else(|| self.adoptable.get(id).cloned());
            news |= self.started.put(id, it);
        }
        if news {
            out.insert(at, ExecutorOutput::Started(self.started.clone()));
        }
    }

    fn tell_wire(&mut self, ids: &[ResourceId], survey: &Survey, out: &mut Vec<ExecutorOutput>) {
        let asks = |id: &ResourceId| {
            self.resources.get(id).is_some_and(|it| {
                it.state == State::Stopped
                    && it.op.is_none()
                    && survey.intent(id) == Intent::Run
                    && self.owes_wire_check(id, it)
            })
        };
        let news = |id: &&ResourceId| asks(id) != self.need_wire.contains(*id);
        let news: Vec<ResourceId> = ids.iter().chain(&self.gone).filter(news).cloned().collect();
        if !news.is_empty() {
            for id in news {
                if self.need_wire.remove(&id) {
                    self.wire.remove(&id);
                } else {
                    self.need_wire.insert(id);
                }
            }
            out.push(ExecutorOutput::NeedWire(self.need_wire.clone()));
        }
    }

    /// Reports why resources are waiting, and arranges for each to be reconsidered when its obstacle changes.
    fn tell_waiting(&mut self, now: Timestamp, ids: &[ResourceId], survey: &Survey, out: &mut Vec<ExecutorOutput>) {
        let hindrance = |id: &ResourceId| {
            let it = self.resources.get(id).filter(|it| it.op.is_none())?;
            if survey.must_stop(id) {
                let wait = self.blocker(it, Action::Stop, survey)?;
                let reason = match &wait {
                    Wait::Local(other) => format!("it cannot stop while {other} is active"),
                    other => other.reason(),
                };
                return Some(Hindrance { reason, is_lasting: self.is_lasting(&wait), wait: Some(wait) });
            }
            let is_paused = || self.record.as_ref().is_some_and(|record| record.maintenance_of(&it.group).is_some());
            if it.left_off && it.state == State::Stopped && survey.intent(id) == Intent::Rest && is_paused() {
                return Hindrance::lasting(format!(
                    "{id} was not running at its last probe, and maintenance keeps it from being started"
                ));
            }
            let is_due = survey.intent(id) == Intent::Run || (self.is_banned_by_check(it) && self.wanted(id));
            let waits = matches!(it.state, State::Stopped | State::Gone) && is_due;
            waits.then(|| self.hindrance(now, it, survey)).flatten()
        };
        let hindrances: Vec<Option<Hindrance>> = ids.iter().map(hindrance).collect();
        for (id, hindrance) in ids.iter().zip(hindrances) {
            let Some(it) = self.resources.get(id) else { continue };
            let wait = hindrance.as_ref().and_then(|hindrance| hindrance.wait.as_ref());
            let is_remote = matches!(wait, Some(Wait::Remote { .. }));
            let awaited = match wait {
                Some(Wait::Local(other)) => self.resources.get(other).filter(|other| other.group != it.group),
                Some(Wait::Absent(_) | Wait::Remote { .. }) => {
                    self.index.await_any_change(&it.group);
                    None
                }
                None => None,
            };
            awaited.iter().for_each(|other| self.index.add_waiter(&other.spec.id, &it.group));
            // A stop that waits for an ordinary stop is no news, and within a group the failed member is the news.
            let is_news = |hindrance: &&Hindrance| {
                !survey.must_stop(id) || is_remote || (hindrance.is_lasting && awaited.is_some())
            };
            let reason = hindrance.as_ref().filter(is_news).map(|hindrance| hindrance.reason.clone());
            let blocks_start = !survey.must_stop(id) && hindrance.as_ref().is_some_and(|it| it.is_lasting);
            let is_stalled = !self.graph.is_empty() && hindrance.is_some_and(|hindrance| hindrance.is_lasting);
            let Some(it) = self.resources.get_mut(id) else { continue };
            if core::mem::replace(&mut it.is_stalled, is_stalled) != is_stalled {
                self.index.revisit_soon(&it.group);
            }
            if reason != it.waiting {
                it.waiting.clone_from(&reason);
                out.push(ExecutorOutput::Waiting { resource: id.clone(), reason, blocks_start });
            }
        }
    }

    fn announce(&mut self, now: Timestamp, ids: &[ResourceId], survey: &Survey, out: &mut Vec<ExecutorOutput>) {
        for id in ids.iter().filter(|id| survey.intent(id) == Intent::Run) {
            let due = |it: &&mut Local| {
                it.state == State::Running && !it.doing(OpAction::Stop) && it.announce_at.is_some_and(|at| at <= now)
            };
            let Some(it) = self.resources.get_mut(id).filter(due) else { continue };
            it.announced = it.announced.saturating_add(1);
            let period = if it.announced <= EARLY_ROUNDS { EARLY_PERIOD } else { ANNOUNCE_PERIOD };
            it.announce_at = Some(along_with_others(now + period));
            out.push(ExecutorOutput::Announce { resource: id.clone(), burst: false });
        }
    }

    /// What the record does not show of what is here, nor a report on its way.
    fn report_states(&mut self, ids: &[ResourceId], survey: &Survey) {
        let Some(record) = &self.record else { return };
        let applied = self.applied();
        for id in ids {
            let has_failed = self.resources.get(id).is_some_and(|it| it.ignored) && self.is_only_monitored(id);
            let is_left_alone = self.is_left_alone(id) || has_failed;
            // What may still arrive is not said to be stopped.
            let is_awaited = matches!(self.half(id), Some(Half::Awaits(_) | Half::Takes(_)));
            let stays_down = self.stays_down(record, id, survey);
            // The report of a stop would withdraw the failure for which this node is about to be fenced.
            let awaits_fence = record.has_fatal_failure(&self.failing, id, &self.local)
                && !record.is_admitted(&self.local)
                && !self.stop_everything;
            let Some(it) = self.resources.get(id).filter(|_| !awaits_fence) else { continue };
            let is_stale = self.reports_restart(it, survey);
            let withholds_start = it.withholds_start && self.has_stale_dependent(it);
            let Some(it) = self.resources.get_mut(id) else { continue };
            it.withholds_start = withholds_start;
            let newest = self.outbox.newest(id);
            let says_started = match newest {
                Some(report) => matches!(report.what, ReportKind::Started | ReportKind::Running),
                None => record.is_started(id, &self.local),
            };
            let flag = record.flag(id, &self.local);
            let what = match it.state {
                State::Stopped
                    if it.op.is_none()
                        && !is_awaited
                        && (stays_down
                            || (survey.intent(id) == Intent::Stop
                                && given_up(record, it, id, self.stop_everything, &self.local))) =>
                {
                    let pending = newest.is_some_and(|report| {
                        clears(&report.what, &it.spec) && flag.is_none_or(|flag| flag <= report.upto)
                    });
                    if flag.is_none() || pending {
                        continue;
                    }
                    it.spent = it.spent.max(applied);
                    if stays_down {
                        self.index.revisit_soon(&it.group);
                    }
                    match it.started_at {
                        Some(_) => ReportKind::Stopped,
                        None => ReportKind::NotRunning,
                    }
                }
                _ if is_stale && says_started => ReportKind::Stale,
                _ if is_stale => continue,
                State::Running if withholds_start && flag.is_some() => {
                    self.index.await_any_change(&it.group);
                    continue;
                }
                State::Running if record.spec(id).is_some() && !is_left_alone => {
                    if says_started && (newest.is_some() || flag.is_some()) {
                        continue;
                    }
                    match it.started_at {
                        Some(_) => ReportKind::Started,
                        None => ReportKind::Running,
                    }
                }
                // The instance of a failed promoted role has no report of its own, and its stop may wait for a long time.
                State::Dirty(Why::Failed) if it.is_stalled && newest.is_none() && says_started => {
                    ReportKind::ProbeFailed { code: None, message: "it has failed, and cannot be stopped yet".into() }
                }
                // It was said to another record, which does not count any more: this one must know it before it trusts us.
                _ if flag.is_none() && (it.holds() || it.doing(OpAction::Start)) && record.spec(id).is_some() => {
                    if newest.is_some() {
                        continue;
                    }
                    ReportKind::ProbeFailed { code: None, message: "it may still be running here from before".into() }
                }
                _ => continue,
            };
            if !self.outbox.push(id, applied, what) {
                // There is no room: it is said when there is.
                self.index.touch(&it.group);
            }
        }
    }

    /// Returns true if the record shows a resource as started that is stopped and will not start soon. The only report that
    /// corrects this also gives the assignment back, which the planner then renews.
    fn stays_down(&self, record: &hearth_cib::Record, id: &ResourceId, survey: &Survey) -> bool {
        let Some(it) = self.resources.get(id).filter(|it| it.state == State::Stopped) else { return false };
        let is_held_back = match survey.intent(id) {
            Intent::Rest => self.is_unmanaged(it, true) && record.maintenance_of(&it.group).is_none(),
            Intent::Run => it.is_stalled && self.blocker(it, Action::Start, survey).is_some(),
            Intent::Leave | Intent::Stop => false,
        };
        is_held_back
            && self.outbox.newest(id).is_none()
            && matches!(self.agreed_state(id), Some(ResourceState::Started | ResourceState::Stale))
    }

    fn tell_probed(&mut self, out: &mut Vec<ExecutorOutput>) {
        let Some(record) = &self.record else { return };
        let Some(node) = admitted(record, &self.local, self.incarnation) else { return };
        let (admission, open) = (node.admission, !node.probed && node.member == MemberState::Admitted);
        if open && self.probes_done != Some(admission) && self.probes_reported() {
            self.probes_done = Some(admission);
            out.push(ExecutorOutput::ProbesDone);
        }
    }
}

/// What runs or is being started, with its group and its place.
fn as_started(it: &Local) -> Option<StartedResource> {
    let begins = |op: &&Running| matches!(op.action, OpAction::Start | OpAction::MigrateFrom);
    let starting = it.op.as_ref().filter(begins).map(|op| &op.spec);
    let spec = ResourceSpec::clone(starting.or(it.running.as_ref())?);
    Some(StartedResource { spec, group: Some(it.group.clone()), position: it.position })
}

/// Whether a stop is for good. What was stopped only because the right to keep it ended is started again under the same
/// id: a restart in place reports no stop (R-TAKE-1).
fn given_up(
    record: &hearth_cib::Record,
    it: &Local,
    id: &ResourceId,
    stop_everything: bool,
    local: &hearth_types::NodeName,
) -> bool {
    stop_everything || record.wants(id, local).is_none_or(|assignment| assignment <= it.spent)
}

/// Whether a report clears a flag at or below its id.
fn clears(what: &ReportKind, spec: &ResourceSpec) -> bool {
    match what {
        ReportKind::Stopped | ReportKind::NotRunning | ReportKind::StartFailed { .. } => true,
        ReportKind::StopFailed { .. } => spec.owns.is_empty() && spec.on_stop_fail == OnStopFail::Ignore,
        _ => false,
    }
}

/// Announcements wait for each other: hundreds of addresses would wake the node for each of them.
pub(crate) fn along_with_others(at: Timestamp) -> Timestamp {
    const STEP_NS: u64 = 250_000_000;
    Timestamp(at.0.next_multiple_of(STEP_NS))
}
