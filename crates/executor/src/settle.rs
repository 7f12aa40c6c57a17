//! What is to be done next: what the record wants here against what is here.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_cib::{MemberState, Record};
use hearth_types::{Admission, AssignmentId, NodeName, OpAction, OpId, OpRequest, ResourceId, ResourceSpec, Timestamp};

use crate::executor::note;
use crate::local::{Local, Running, State, Why};
use crate::migration::Half;
use crate::outbox::admitted;
use crate::{Executor, ExecutorOutput, ExecutorTimer, NoteKind};

/// What should become of a resource here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Intent {
    /// It is to run.
    Run,
    /// It stays as it is: we may keep it and start nothing.
    Leave,
    /// It is to stop.
    Stop,
    /// It is in maintenance: nothing is done to it.
    Rest,
}

/// What one pass has found out about the resources that it looks at, which are all of their groups.
pub(crate) struct Survey {
    pub intent: BTreeMap<ResourceId, Intent>,
    /// What holds something and must be stopped, be it to be started again.
    pub to_stop: BTreeMap<ResourceId, bool>,
    /// Not everything was probed under this admission: nothing else is done before.
    pub probing: bool,
}

impl Survey {
    pub(crate) fn intent(&self, id: &ResourceId) -> Intent {
        self.intent.get(id).copied().unwrap_or(Intent::Stop)
    }

    pub(crate) fn must_stop(&self, id: &ResourceId) -> bool {
        self.to_stop.get(id).copied().unwrap_or(false)
    }
}

impl Executor {
    /// The resources that were looked at.
    pub(crate) fn settle(&mut self, now: Timestamp, out: &mut Vec<ExecutorOutput>) -> Vec<ResourceId> {
        self.judge_rights(out);
        if self.record.is_none() {
            return Vec::new();
        }
        let ids = self.concerned(now);
        let survey = self.survey(&ids);
        for id in &ids {
            self.cancel(id, &survey, out);
        }
        // Addresses first: when the right to keep them has ended nothing may stand before them (R-LEASE-5).
        let (first, rest): (Vec<_>, Vec<_>) = ids.iter().partition(|id| self.is_urgent(id));
        for id in first.into_iter().chain(rest) {
            self.stop(now, id, &survey, out);
        }
        let before_starts = out.len();
        for id in &ids {
            self.probe(now, id, out);
            self.send(now, id, &survey, out);
            self.start(now, id, &survey, out);
            self.monitor(now, id, &survey, out);
            self.look(now, id, &survey, out);
        }
        self.tell_started(&ids, before_starts, out);
        self.tell(now, &ids, &survey, out);
        ids
    }

    /// The others of its group, by their names.
    fn beside<'a>(&'a self, it: &'a Local) -> impl Iterator<Item = (&'a ResourceId, &'a Local)> {
        self.members(&it.group).filter_map(|id| Some((id, self.resources.get(id)?)))
    }

    fn is_urgent(&self, id: &ResourceId) -> bool {
        !self.kept && self.resources.get(id).is_some_and(Local::is_address)
    }

    /// Whether the record wants it to run here, under an id that no report of ours has given back.
    pub(crate) fn wanted(&self, id: &ResourceId) -> bool {
        let (Some(record), Some(it)) = (&self.record, self.resources.get(id)) else { return false };
        !self.stop_everything && record.wants(id, &self.local).is_some_and(|assignment| assignment > it.spent)
    }

    fn intent_of(&self, id: &ResourceId, it: &Local) -> Intent {
        match (self.wanted(id), self.kept) {
            (wanted, true) if it.can_rest() && (self.rests(it, wanted) || (wanted && self.is_left_alone(id))) => {
                Intent::Rest
            }
            (false, true) if self.is_sent_from_here(id) => Intent::Rest,
            (false, _) => Intent::Stop,
            (true, true) => Intent::Run,
            (true, false) if it.is_address() || self.policy.stop_all_on_loss => Intent::Stop,
            (true, false) => Intent::Leave,
        }
    }

    /// Whether people work on it. What runs here though it is another node's was started by them, or by whoever it was.
    fn rests(&self, it: &Local, wanted: bool) -> bool {
        let Some(record) = self.record.as_ref().filter(|_| it.in_model && !self.stop_everything) else { return false };
        let is_elsewhere = || record.assignments.get(&it.group).is_some_and(|assignment| assignment.node != self.local);
        record.maintenance_of(&it.group).is_some() && (wanted || (it.started_at.is_none() && is_elsewhere()))
    }

    fn survey(&mut self, ids: &[ResourceId]) -> Survey {
        let mut intent: BTreeMap<ResourceId, Intent> = BTreeMap::new();
        // Nothing is stopped to be started again while it could not be.
        let may_start = self.rights.start;
        for id in ids {
            self.expect_arrival(id);
            let Some(wish) = self.resources.get(id).map(|it| self.intent_of(id, it)) else { continue };
            intent.insert(id.clone(), wish);
            let Some(it) = self.resources.get_mut(id) else { continue };
            let ill = matches!(it.state, State::Dirty(_)) || (may_start && it.changed());
            // It may have become well again by itself: the old parameters are back in the record.
            let on_its_way = it.restarting && it.state != State::Running;
            it.has_run = wish != Intent::Stop && (it.has_run || it.state == State::Running);
            it.unwatched |= wish == Intent::Rest;
            it.restarting = (ill || on_its_way) && !it.is_address() && wish == Intent::Run;
        }
        let mut to_stop = BTreeMap::new();
        for (id, wish) in &intent {
            let Some(it) = self.resources.get(id) else { continue };
            let own = match wish {
                Intent::Run => matches!(it.state, State::Dirty(_)) || (may_start && it.changed()),
                Intent::Leave => matches!(it.state, State::Dirty(_)),
                Intent::Stop => true,
                Intent::Rest => false,
            };
            // What leans on something that is being restarted is restarted with it. Nothing leans on an address so
            // much that it must not be put back under it.
            let leans = || {
                let before = |other: &Local| other.in_model && other.position < it.position && other.restarting;
                it.in_model && self.beside(it).any(|(_, other)| before(other))
            };
            to_stop.insert(id.clone(), it.holds() && *wish != Intent::Rest && (own || leans()));
        }
        let probed = self.record.as_ref().and_then(|record| admitted(record, &self.local, self.incarnation));
        let probing = !probed.is_some_and(|node| node.probed) && self.has_unknown();
        Survey { intent, to_stop, probing }
    }

    fn cancel(&mut self, id: &ResourceId, survey: &Survey, out: &mut Vec<ExecutorOutput>) {
        let Some(it) = self.resources.get_mut(id) else { return };
        it.take_back_word(id, survey);
        if survey.intent(id) == Intent::Rest
            && let Some(op) = it.watched.take()
        {
            // Nobody looks at it either.
            out.push(ExecutorOutput::CancelOp(op));
        }
        let (looks, group) = (it.looks(), &it.group);
        let Some(op) = it.op.as_mut() else { return };
        let unwanted = match op.action {
            OpAction::Start => survey.intent(id) != Intent::Run,
            OpAction::Monitor => survey.must_stop(id),
            // Whatever a look would find: it is to run here now.
            OpAction::Probe => looks && survey.intent(id) == Intent::Run,
            OpAction::MigrateTo => survey.intent(id) != Intent::Rest,
            OpAction::MigrateFrom => survey.intent(id) != Intent::Run,
            OpAction::Stop | OpAction::Notify | OpAction::Reload => false,
        };
        if unwanted && !op.cancelled {
            op.cancelled = true;
            self.index.touch(group);
            out.push(ExecutorOutput::CancelOp(op.id));
        }
    }

    /// Reverse order: whatever stands behind it in its group and is to stop has stopped.
    fn stop(&mut self, now: Timestamp, id: &ResourceId, survey: &Survey, out: &mut Vec<ExecutorOutput>) {
        let Some(it) = self.resources.get(id) else { return };
        if it.op.is_some() || !survey.must_stop(id) || it.stop_retry_at > now {
            return;
        }
        let urgent = self.is_urgent(id);
        let behind = self.beside(it).any(|(other_id, other)| {
            other.position > it.position && {
                let unknown = other.state == State::Unknown && survey.intent(other_id) == Intent::Stop;
                survey.must_stop(other_id) || other.doing(OpAction::Start) || unknown
            }
        });
        if !urgent && (survey.probing || behind || (self.kept && self.is_promoted(it))) {
            return;
        }
        let spec = it.to_stop();
        let why = match survey.intent(id) {
            Intent::Stop if !self.kept => "stopping (this node may no longer run it)",
            Intent::Stop => "stopping (not assigned to this node)",
            _ if matches!(it.state, State::Dirty(Why::StartFailed { .. })) => "stopping, to clean up after its start",
            _ => "stopping, to restart it",
        };
        if self.tells_first(id, OpAction::Stop, out) {
            return;
        }
        note(out, NoteKind::Stopping, Some(id), why);
        self.order(id, OpAction::Stop, spec, out);
    }

    fn probe(&mut self, now: Timestamp, id: &ResourceId, out: &mut Vec<ExecutorOutput>) {
        let Some(it) = self.resources.get(id) else { return };
        if it.state == State::Unknown && it.op.is_none() && it.retry_at <= now {
            let spec = it.spec.clone();
            self.order(id, OpAction::Probe, spec, out);
        }
    }

    fn start(&mut self, now: Timestamp, id: &ResourceId, survey: &Survey, out: &mut Vec<ExecutorOutput>) {
        let Some(it) = self.resources.get(id) else { return };
        let startable = matches!(it.state, State::Stopped | State::Gone);
        if !startable || it.op.is_some() || survey.intent(id) != Intent::Run {
            return;
        }
        if self.hindrance(now, id, it, survey).is_some() {
            return;
        }
        let (spec, repair) = (it.spec.clone(), it.state == State::Gone);
        let half = self.half(id);
        if self.tells_first(id, OpAction::Start, out) {
            return;
        }
        if let Some(it) = self.resources.get_mut(id) {
            if repair {
                it.repaired_at = Some(now);
                it.repairs += 1;
            } else {
                it.started_at = Some(now);
            }
        }
        let (action, text) = match half {
            Some(Half::Takes(from)) => (OpAction::MigrateFrom, format!("taking it in from {from} while it runs")),
            _ => (OpAction::Start, "starting".into()),
        };
        if !repair {
            note(out, NoteKind::Starting, Some(id), &text);
        }
        self.order(id, action, spec, out);
    }

    /// Why something that is wanted here is not started now. Asked again immediately before the order (R-LEASE-5).
    pub(crate) fn hindrance(&self, now: Timestamp, id: &ResourceId, it: &Local, survey: &Survey) -> Option<String> {
        if !self.rights.start || self.rights.not_after.is_some_and(|limit| now >= limit) {
            return Some("this node may not start anything now".into());
        }
        if self.rights.only_again && !it.has_run {
            return Some("a node whose heartbeats are refused, or cannot come in, may run it".into());
        }
        if !it.home {
            return Some("there is no interface for it".into());
        }
        if it.retry_at > now {
            return Some("it failed a moment ago and is tried again soon".into());
        }
        if let Some(failed) = self.halted_by(id, it) {
            return Some(format!(
                "{failed} has failed, and stays stopped (on_fail stop) until `hearth clear {failed}`"
            ));
        }
        if it.state == State::Gone {
            return None;
        }
        if let Some(reason) = self.foreign.get(id) {
            return Some(reason.clone());
        }
        let node = self.record.as_ref().and_then(|record| admitted(record, &self.local, self.incarnation));
        if node.is_none_or(|node| node.member != MemberState::Admitted) {
            return Some("this node has not joined yet".into());
        }
        // R-TAKE-3: after a healed split the record knows what the loser still runs, though it is assigned here.
        let holder = self.record.as_ref().and_then(|record| record.active_nodes(id).find(|node| **node != self.local));
        match (self.half(id), holder.filter(|_| !it.spec.owns.is_empty())) {
            (Some(half), _) => {
                if let Some(why) = self.migration_waits(id, &half) {
                    return Some(why.into());
                }
            }
            (None, Some(holder)) => return Some(format!("it may still run on {holder}")),
            (None, None) => {}
        }
        if survey.probing {
            return Some("Hearth first checks what runs here".into());
        }
        let mut group = self.beside(it).filter(|(_, other)| other.in_model);
        let in_the_way = group.find(|(other_id, other)| match other.position.cmp(&it.position) {
            core::cmp::Ordering::Less => {
                other.state != State::Running || survey.must_stop(other_id) || other.doing(OpAction::Stop)
            }
            core::cmp::Ordering::Equal => false,
            core::cmp::Ordering::Greater => survey.must_stop(other_id) || other.doing(OpAction::Stop),
        });
        if let Some((other, _)) = in_the_way {
            return Some(format!("it waits for {other}"));
        }
        if let Some(copy) = self.awaited_copy(it) {
            return Some(format!("it waits for {copy}"));
        }
        if self.owes_wire_check(id, it) {
            match self.wire.get(id) {
                Some(Ok(())) => {}
                Some(Err(Some(hardware))) => return Some(format!("another machine uses the address: {hardware}")),
                Some(Err(None)) | None => return Some("Hearth checks whether another machine uses the address".into()),
            }
        }
        None
    }

    /// R-TAKE-6. Where one of several nodes decides alone, nobody's word says that an address is free, not even one that it
    /// has stopped itself: another may have taken it since. And who has never joined may serve it by a state that nobody
    /// here knows.
    pub(crate) fn owes_wire_check(&self, id: &ResourceId, it: &Local) -> bool {
        let unvouched = |record: &Record| {
            let alone = record.voters.len() == 1 && record.node_order.len() > 1;
            alone
                || record.check_wire.contains(id)
                || record.node_order.iter().any(|name| has_never_joined(record, name))
        };
        it.is_address()
            && it.spec.wire_check
            && !it.taken
            && (it.wire_owed || self.record.as_ref().is_some_and(unvouched))
    }

    fn monitor(&mut self, now: Timestamp, id: &ResourceId, survey: &Survey, out: &mut Vec<ExecutorOutput>) {
        let Some(it) = self.resources.get_mut(id) else { return };
        let idle = it.state == State::Running && it.op.is_none() && survey.intent(id) != Intent::Rest;
        if !idle || survey.must_stop(id) {
            return;
        }
        let first = || it.monitor_at.or_else(|| it.first_monitor(id, now));
        let Some(due) = (if it.unwatched { Some(now) } else { first() }) else { return };
        it.monitor_at = Some(due);
        if due <= now && !survey.probing {
            let spec = it.to_stop();
            self.order(id, OpAction::Monitor, spec, out);
        }
    }

    /// What should not run here is looked for too, so that what somebody started by hand, or what came up with the machine,
    /// is found while this daemon runs and not by the next one.
    fn look(&mut self, now: Timestamp, id: &ResourceId, survey: &Survey, out: &mut Vec<ExecutorOutput>) {
        let takes_part = self.kept && !self.stop_everything && !survey.probing;
        let Some(it) = self.resources.get_mut(id) else { return };
        let idle = it.state == State::Stopped && it.op.is_none() && it.retry_at <= now;
        if !takes_part || !idle || survey.intent(id) != Intent::Stop {
            return;
        }
        let Some(due) = it.monitor_at.or_else(|| it.first_look(id, now)) else { return };
        it.monitor_at = Some(due);
        if due <= now {
            let spec = it.spec.clone();
            self.order(id, OpAction::Probe, spec, out);
        }
    }

    pub(crate) fn order(
        &mut self,
        id: &ResourceId,
        action: OpAction,
        spec: Arc<ResourceSpec>,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let upto: AssignmentId = self.applied();
        self.last_op += 1;
        let op = OpId(self.last_op);
        let starts = action == OpAction::Start;
        let not_after = self.rights.not_after.filter(|_| action.begins_something());
        let timeout = match action {
            OpAction::Start | OpAction::Reload => spec.timeouts.start,
            OpAction::Stop => spec.timeouts.stop,
            OpAction::Probe | OpAction::Monitor | OpAction::Notify => spec.timeouts.monitor,
            OpAction::MigrateTo | OpAction::MigrateFrom => spec.timeouts.migrate.unwrap_or(spec.timeouts.start),
        };
        let told = match action {
            OpAction::MigrateTo | OpAction::MigrateFrom => self.with_nodes(id, &spec),
            _ => spec.clone(),
        };
        let lifetime = self.policy.lifetime.filter(|_| starts && spec.address().is_some());
        if let Some(it) = self.resources.get_mut(id) {
            // What it means for the others of its group is seen with the next input.
            self.index.touch(&it.group);
            it.op = Some(Running { id: op, action, upto, spec, not_after, cancelled: false, watched: false });
            out.push(ExecutorOutput::StartOp(OpRequest {
                id: op,
                action,
                resource: told,
                timeout,
                lifetime,
                not_after,
                options: Default::default(),
            }));
        }
    }

    /// The next moment at which something of it could be due. What is due already waits for something else.
    pub(crate) fn deadline(&self, it: &Local) -> Option<(Timestamp, ExecutorTimer)> {
        let idle = it.op.is_none();
        let announced = it.state == State::Running;
        let times = [
            (Some(it.retry_at).filter(|_| idle && it.state != State::Running), ExecutorTimer::Retry),
            (Some(it.stop_retry_at).filter(|_| idle && it.holds()), ExecutorTimer::Retry),
            (
                it.monitor_at.filter(|_| idle && matches!(it.state, State::Running | State::Stopped)),
                ExecutorTimer::Monitor,
            ),
            (it.announce_at.filter(|_| announced), ExecutorTimer::Announce),
        ];
        let due = times.into_iter().filter_map(|(at, kind)| at.filter(|at| *at > self.now).map(|at| (at, kind)));
        due.min()
    }
}

fn has_never_joined(record: &Record, name: &NodeName) -> bool {
    !record.model.is_witness(name) && record.nodes.get(name).is_none_or(|node| node.admission == Admission::default())
}
