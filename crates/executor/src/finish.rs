//! What follows for a resource when an operation on it has ended.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;
use hearth_cib::ReportKind;
use hearth_types::{OnFail, OpAction, OpOutcome, OpResult, ResourceId, Timestamp};

use crate::changes::same_thing;
use crate::executor::note;
use crate::local::{EARLY_PERIOD, REPAIR_PERIOD, Running, SOON, State, Why};
use crate::tell::along_with_others;
use crate::{AddressChange, Executor, ExecutorOutput, NoteKind};

/// Between two looks at what the driver watches: it says at once when anything is new.
const WATCHED_PERIOD: Duration = Duration::from_secs(24 * 3600);
/// Exit code by which an agent says that what it would run is not installed: then it does not run.
const NOT_INSTALLED: i32 = 5;

impl Executor {
    pub(crate) fn finish(&mut self, now: Timestamp, result: OpResult, out: &mut Vec<ExecutorOutput>) {
        let Some(id) = self.of_operation(result.id) else { return };
        self.touch(&id);
        let Some(op) = self.resources.get_mut(&id).and_then(|it| it.op.take()) else { return };
        self.tell_done(&id, &op, &result, out);
        match op.action {
            OpAction::Probe if result.outcome == OpOutcome::Ok && self.lookalike(&id).is_some() => {
                self.probed(now, &id, &op, OpOutcome::NotRunning, out);
            }
            OpAction::Probe => {
                if result.outcome == OpOutcome::Ok {
                    self.note_sighting(now, &id);
                }
                self.probed(now, &id, &op, result.outcome, out);
            }
            OpAction::Start => {
                self.start_ended(now, &id, &op, &result, out);
                self.fail_copy_of_role(&id, op.action, &result.outcome);
            }
            OpAction::Stop => {
                self.stop_ended(now, &id, &op, &result, out);
                self.release_successors(&op.spec);
            }
            OpAction::Monitor => {
                self.monitored(now, &id, &op, result.outcome.clone(), out);
                self.fail_copy_of_role(&id, op.action, &result.outcome);
            }
            OpAction::Reload => self.reload_ended(now, &id, &op, &result, out),
            // The driver's recurring monitor continues through a notification.
            OpAction::Notify => return,
            OpAction::MigrateTo | OpAction::MigrateFrom => self.migrated(now, &id, &op, &result, out),
        }
        if let Some(it) = self.resources.get_mut(&id) {
            it.watched = op.watched.then_some(op.id);
            it.monitor_at = if op.watched { Some(now + WATCHED_PERIOD) } else { it.monitor_at };
        }
    }

    /// R-TAKE-4: what is found where the record wants it, with equal parameters, is adopted.
    fn probed(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        op: &Running,
        outcome: OpOutcome,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let wanted = self.wanted(id);
        let outcome =
            if outcome != OpOutcome::Cancelled && self.is_spare_role(id) { OpOutcome::NotRunning } else { outcome };
        if self.resources.get(id).is_some_and(|it| it.state == State::Stopped) {
            return self.looked(now, id, &outcome, wanted, out);
        }
        let adoptable = self.adoptable.remove(id).map(|left| left.spec);
        let in_maintenance = self.is_in_maintenance(id) || self.is_only_monitored(id);
        let Some(it) = self.resources.get_mut(id) else { return };
        let failed = match outcome {
            OpOutcome::Ok => {
                // Without a note of the daemon before us it counts as what the record names: the id holds its arguments.
                let running = adoptable.map_or_else(|| op.spec.clone(), Into::into);
                let equal = same_thing(&running, &it.spec);
                it.running = Some(if equal { it.spec.clone() } else { running });
                it.state = State::Running;
                it.taken = true;
                it.monitor_at = it.first_monitor(id, now);
                it.announce_at = it.is_address().then_some(now);
                return match (wanted, equal) {
                    (true, true) => {
                        note(out, NoteKind::Adopted, Some(id), "found running as expected; leaving it running")
                    }
                    (true, false) => note(
                        out,
                        NoteKind::FoundRunning,
                        Some(id),
                        "found running with different parameters; restarting it",
                    ),
                    (false, _) if in_maintenance => {
                        note(out, NoteKind::FoundRunning, Some(id), "found running while it is unmanaged")
                    }
                    (false, _) => {
                        note(out, NoteKind::FoundRunning, Some(id), "found running, but it should not run here")
                    }
                };
            }
            OpOutcome::NotRunning | OpOutcome::Failed { code: Some(NOT_INSTALLED), .. } => {
                it.set_stopped();
                // Wanted and not there: it ended without us. What runs behind it in the group leans on nothing, and an
                // address may have been taken by another since.
                it.restarting = wanted && !it.is_address();
                it.wire_owed |= wanted && it.is_address();
                it.left_off = wanted && in_maintenance;
                return;
            }
            OpOutcome::Cancelled => {
                it.retry_at = now + SOON;
                return;
            }
            OpOutcome::Failed { code, message } => (code, message),
            OpOutcome::TimedOut { message } => (None, timed_out(&message)),
        };
        it.state = State::Dirty(Why::Failed);
        it.running = adoptable.map(Into::into);
        let (code, message) = failed;
        note(
            out,
            NoteKind::ProbeFailed,
            Some(id),
            &format!("the probe gave no result, so it may be running here: {message}"),
        );
        self.outbox.push(id, op.upto, ReportKind::ProbeFailed { code, message });
    }

    /// Of what should not run here. No answer says nothing: that it was stopped has been confirmed.
    fn looked(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        outcome: &OpOutcome,
        wanted: bool,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let is_unmanaged = self.is_only_monitored(id);
        let Some(it) = self.resources.get_mut(id) else { return };
        it.monitor_at = it.look_period().map(|period| now + period);
        if *outcome != OpOutcome::Ok || (wanted && !is_unmanaged) {
            return;
        }
        // By whom, and with which parameters, nobody knows: it counts as what the record names.
        it.running = Some(it.spec.clone());
        it.state = State::Running;
        it.started_at = None;
        if is_unmanaged {
            (it.left_off, it.taken, it.monitor_at) = (false, true, it.first_monitor(id, now));
            return note(out, NoteKind::Adopted, Some(id), "found running; it is unmanaged, so it is not touched");
        }
        note(out, NoteKind::FoundRunning, Some(id), "found running, but it should not run here");
    }

    pub(crate) fn start_ended(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        op: &Running,
        result: &OpResult,
        out: &mut Vec<ExecutorOutput>,
    ) {
        // A start that was given up may end well all the same: who gives the address up leads no client to it.
        let stays = self.kept && self.wanted(id);
        let Some(it) = self.resources.get_mut(id) else { return };
        let repair = it.state == State::Gone;
        let took = result.took.as_millis();
        let (code, message) = match failure_of(&result.outcome) {
            None => {
                it.state = State::Running;
                it.running = Some(op.spec.clone());
                it.taken = true;
                it.wire_owed = false;
                (it.restarting, it.left_off) = (false, false);
                it.trouble_reported = false;
                it.monitor_at = it.first_monitor(id, now);
                if it.is_address() {
                    (it.announced, it.announce_at) = (0, Some(along_with_others(now + EARLY_PERIOD)));
                    if stays {
                        out.push(ExecutorOutput::Announce { resource: id.clone(), burst: true });
                    }
                }
                let (kind, text) = match repair {
                    true => (
                        NoteKind::AddressRepaired,
                        format!("address restored in {took} ms (repairs so far: {})", it.repairs),
                    ),
                    false => (NoteKind::Started, format!("started in {took} ms")),
                };
                note(out, kind, Some(id), &text);
                return match it.disturbed.take() {
                    // It ran out before or after it was put there: nobody can tell, so it is taken anew (R-LEASE-11).
                    Some(AddressChange::Expired) => {
                        it.state = State::Dirty(Why::Cancelled);
                        it.wire_owed = true;
                        note(
                            out,
                            NoteKind::AddressExpired,
                            Some(id),
                            "its kernel lifetime expired while the address was being added",
                        );
                    }
                    Some(change) => self.disturbed(now, id, change, out),
                    None => {}
                };
            }
            Some(failure) => failure,
        };
        it.disturbed = None;
        if !repair {
            it.running = Some(op.spec.clone());
        }
        // An agent that found its right at an end did nothing. A script looks before it begins, an address also before
        // the last step; a script that fails later has failed.
        let looked_at = if it.is_address() { now } else { now.before(result.took) };
        let too_late = op.not_after.is_some_and(|limit| looked_at > limit);
        if op.cancelled || result.outcome == OpOutcome::Cancelled || too_late {
            // Its effect is unknown: a stop follows.
            it.state = State::Dirty(Why::Cancelled);
            note(out, NoteKind::StartCancelled, Some(id), "its start was cancelled; stopping it");
        } else if repair {
            it.retry_at = now + REPAIR_PERIOD;
            if !it.trouble_reported {
                it.trouble_reported = true;
                note(out, NoteKind::AddressDisturbed, Some(id), &format!("could not be restored yet: {message}"));
                self.outbox.push(id, op.upto, ReportKind::MonitorFailed { code, message });
            }
        } else {
            self.start_failed(now, op, took, (code, message), out);
        }
    }

    /// Applies the `on-fail` response to a failed start or promotion that ran for `took` milliseconds.
    fn start_failed(
        &mut self,
        now: Timestamp,
        op: &Running,
        took: u128,
        (code, message): (Option<i32>, String),
        out: &mut Vec<ExecutorOutput>,
    ) {
        let id = &op.spec.id;
        let response = self.failing.response(id, OpAction::Start);
        note(
            out,
            NoteKind::StartFailed,
            Some(id),
            &format!("start failed after {took} ms: {message}{}", mention(response)),
        );
        let is_reported = match response {
            OnFail::Block => self.report_failure(op, code, message.clone()),
            // After a second failure the node has evidently not been fenced, so the resource moves.
            OnFail::Fence => !self.has_failed(id, OpAction::Start) && self.report_failure(op, code, message.clone()),
            OnFail::Restart | OnFail::Demote | OnFail::Ignore | OnFail::Stop | OnFail::Standby => false,
        };
        let Some(it) = self.resources.get_mut(id) else { return };
        if response == OnFail::Ignore {
            (it.state, it.restarting, it.left_off) = (State::Running, false, false);
            it.monitor_at = it.first_monitor(id, now);
        } else {
            it.state = State::Dirty(if is_reported { Why::Failed } else { Why::StartFailed { code, message } });
        }
    }

    fn monitored(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        op: &Running,
        outcome: OpOutcome,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let in_maintenance = self.is_in_maintenance(id);
        let (on_fail, is_unmanaged) = (self.failing.on_fail(id), self.is_only_monitored(id));
        let Some(it) = self.resources.get_mut(id) else { return };
        it.reschedule_monitor(now);
        if is_unmanaged {
            return self.observe(id, op, &outcome, out);
        }
        let not_running = outcome == OpOutcome::NotRunning;
        if in_maintenance {
            // It was asked before that began.
            return;
        }
        if outcome != OpOutcome::Cancelled
            && core::mem::take(&mut it.unwatched)
            && not_running
            && !it.is_address()
            && it.state == State::Running
        {
            it.set_stopped();
            it.restarting = true;
            return;
        }
        let (code, message) = match outcome {
            OpOutcome::Ok => return it.ignored = false,
            OpOutcome::Cancelled => return,
            OpOutcome::NotRunning => (None, "it is not running".to_string()),
            OpOutcome::Failed { code, message } => (code, message),
            OpOutcome::TimedOut { message } => (None, timed_out(&message)),
        };
        // Meanwhile the kernel may have told us, or it is on its way out.
        if it.state != State::Running || op.cancelled {
            return;
        }
        if core::mem::replace(&mut it.ignored, on_fail == OnFail::Ignore) && on_fail == OnFail::Ignore {
            return;
        }
        match (it.is_address() && on_fail != OnFail::Stop, not_running) {
            _ if matches!(on_fail, OnFail::Ignore | OnFail::Block) => {}
            (false, _) => it.state = State::Dirty(Why::Failed),
            // Nobody saw who removed it: it may have run out, and then it is not ours (R-LEASE-11).
            (true, true) => {
                it.set_stopped();
                it.wire_owed = true;
            }
            (true, false) => {
                it.state = State::Gone;
                it.retry_at = it.repaired_at.map_or(now, |at| now.max(at + REPAIR_PERIOD));
            }
        }
        note(out, NoteKind::MonitorFailed, Some(id), &format!("monitor failed: {message}{}", mention(on_fail)));
        self.outbox.push(id, op.upto, ReportKind::MonitorFailed { code, message });
    }
}

/// Returns a suffix for a message that names a response other than the default.
fn mention(response: OnFail) -> String {
    let effect = match response {
        OnFail::Restart => return String::new(),
        OnFail::Ignore => "ignore the failure",
        OnFail::Block => "leave the resource untouched",
        OnFail::Stop => "keep the resource stopped",
        OnFail::Standby => "move all resources off this node",
        OnFail::Fence => "fence this node",
        OnFail::Demote => "demote the instance",
    };
    format!("; the configured response is to {effect} (on_fail {response})")
}

/// What went wrong with a start or stop; none: nothing.
pub(crate) fn failure_of(outcome: &OpOutcome) -> Option<(Option<i32>, String)> {
    match outcome {
        OpOutcome::Ok => None,
        OpOutcome::NotRunning => Some((None, "it is not running".to_string())),
        OpOutcome::Failed { code, message } => Some((*code, message.clone())),
        OpOutcome::TimedOut { message } => Some((None, timed_out(message))),
        OpOutcome::Cancelled => Some((None, "cancelled".to_string())),
    }
}

fn timed_out(message: &str) -> String {
    match message.trim() {
        "" => "timed out".to_string(),
        said => format!("timed out; output: {said}"),
    }
}
