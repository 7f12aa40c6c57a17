//! What is to be done next: what the record wants here against what is here.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_cib::{MemberState, Record};
use hearth_model::graph::Action;
use hearth_types::{
    Admission, AssignmentId, NodeName, OpAction, OpId, OpOptions, OpRequest, ResourceId, ResourceSpec, Timestamp,
};

use crate::blocker::Wait;
use crate::changes::changed_parameters;
use crate::executor::note;
use crate::local::{Local, Running, State, Why};
use crate::migration::Half;
use crate::outbox::admitted;
use crate::survey::{Intent, Survey};
use crate::{Executor, ExecutorOutput, ExecutorTimer, NoteKind};

/// Why a resource that should run here is not started now.
pub(crate) struct Hindrance {
    /// The reason as status shows it.
    pub reason: String,
    /// The resource that it waits for, if the order is the cause.
    pub wait: Option<Wait>,
    /// The cause will not pass by itself soon.
    pub is_lasting: bool,
}

impl Hindrance {
    fn passing(reason: impl Into<String>) -> Option<Hindrance> {
        Some(Hindrance { reason: reason.into(), wait: None, is_lasting: false })
    }

    pub(crate) fn lasting(reason: impl Into<String>) -> Option<Hindrance> {
        Some(Hindrance { reason: reason.into(), wait: None, is_lasting: true })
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
        ids.iter().for_each(|id| self.skip_probe(id));
        let (ids, survey) = self.survey(ids);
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
            self.reload(id, &survey, out);
            self.monitor(now, id, &survey, out);
            self.look(now, id, &survey, out);
        }
        self.tell_started(&ids, before_starts, out);
        self.tell(now, &ids, &survey, out);
        ids
    }

    fn is_urgent(&self, id: &ResourceId) -> bool {
        !self.kept && self.resources.get(id).is_some_and(Local::is_address)
    }

    fn stop(&mut self, now: Timestamp, id: &ResourceId, survey: &Survey, out: &mut Vec<ExecutorOutput>) {
        let Some(it) = self.resources.get(id) else { return };
        if it.op.is_some() || !survey.must_stop(id) || it.stop_retry_at > now || self.withholds_stop(it) {
            return;
        }
        if !self.is_urgent(id) && (survey.probing || self.blocker(it, Action::Stop, survey).is_some()) {
            return;
        }
        let spec = it.to_stop();
        let why = match survey.intent(id) {
            Intent::Stop if !self.kept => "stopping (this node is no longer allowed to run resources)",
            Intent::Stop if self.is_banned_by_check(it) => "stopping (a needs:: check fails on this node)",
            Intent::Stop => "stopping (it should no longer run on this node)",
            _ if matches!(it.state, State::Dirty(Why::StartFailed { .. })) => {
                "stopping, to clean up after its failed start"
            }
            _ => "stopping, to restart it",
        };
        if self.tells_first(id, OpAction::Stop, out) {
            return;
        }
        note(out, NoteKind::Stopping, Some(id), why);
        self.order(id, OpAction::Stop, spec, out);
    }

    /// Returns true if `resource-discovery` forbids a probe. A resource that Hearth may have started here is always probed.
    pub(crate) fn is_undiscovered(&self, it: &Local) -> bool {
        let id = &it.spec.id;
        !self.graph.is_probed_on(&it.spec, &self.local)
            && !self.adoptable.contains_key(id)
            && self.record.as_ref().is_some_and(|record| record.flag(id, &self.local).is_none())
    }

    /// Takes a resource that must not be probed for stopped.
    fn skip_probe(&mut self, id: &ResourceId) {
        let is_due = |it: &Local| it.state == State::Unknown && it.op.is_none() && self.is_undiscovered(it);
        if self.resources.get(id).is_some_and(is_due) {
            self.resources.get_mut(id).into_iter().for_each(Local::set_stopped);
        }
    }

    fn probe(&mut self, now: Timestamp, id: &ResourceId, out: &mut Vec<ExecutorOutput>) {
        let Some(it) = self.resources.get(id) else { return };
        if it.state == State::Unknown && it.op.is_none() && it.retry_at <= now && !self.is_undiscovered(it) {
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
        if self.hindrance(now, it, survey).is_some() {
            return;
        }
        let (spec, repair) = (it.spec.clone(), it.state == State::Gone);
        let half = self.half(id);
        let skips_dependent = self.restart_concerns_peers(it, survey) && self.has_stale_dependent(it);
        if self.tells_first(id, OpAction::Start, out) {
            return;
        }
        if let Some(it) = self.resources.get_mut(id) {
            it.withholds_start = skips_dependent;
            if repair {
                it.repaired_at = Some(now);
                it.repairs += 1;
            } else {
                it.started_at = Some(now);
            }
        }
        let (action, text) = match half {
            Some(Half::Takes(from)) => (OpAction::MigrateFrom, format!("migrating live from {from}")),
            _ => (OpAction::Start, "starting".into()),
        };
        if !repair {
            note(out, NoteKind::Starting, Some(id), &text);
        }
        self.order(id, action, spec, out);
    }

    /// Why something that is wanted here is not started now. Asked again immediately before the order (R-LEASE-5).
    pub(crate) fn hindrance(&self, now: Timestamp, it: &Local, survey: &Survey) -> Option<Hindrance> {
        let id = &it.spec.id;
        if let Some(reason) = self.check_hindrance(it) {
            return Hindrance::passing(reason);
        }
        if !self.rights.start || self.rights.not_after.is_some_and(|limit| now >= limit) {
            return Hindrance::passing("this node is not allowed to start resources at the moment");
        }
        if self.rights.only_again && !it.has_run {
            return Hindrance::lasting("it may be running on a node whose heartbeats are refused or blocked");
        }
        if !it.home {
            return Hindrance::lasting("there is no interface for it");
        }
        if it.retry_at > now {
            return Hindrance::passing("it failed a moment ago and will be retried soon");
        }
        if let Some(failed) = self.halted_by(id, it) {
            return Hindrance::lasting(format!(
                "{failed} has failed, and stays stopped (on_fail stop) until `hearth clear {failed}`"
            ));
        }
        if it.state == State::Gone {
            return None;
        }
        if let Some(reason) = self.foreign.get(id) {
            return Hindrance::lasting(reason.clone());
        }
        let node = self.record.as_ref().and_then(|record| admitted(record, &self.local, self.incarnation));
        if node.is_none_or(|node| node.member != MemberState::Admitted) {
            return Hindrance::passing("this node has not joined yet");
        }
        // R-TAKE-3: after a healed split the record knows what the loser still runs, though it is assigned here.
        let holder = self.record.as_ref().and_then(|record| record.active_nodes(id).find(|node| **node != self.local));
        match (self.half(id), holder.filter(|_| !it.spec.owns.is_empty())) {
            (Some(half), _) => {
                if let Some(why) = self.migration_waits(id, &half) {
                    return Hindrance::passing(why);
                }
            }
            (None, Some(holder)) => return Hindrance::lasting(format!("it may still be running on {holder}")),
            (None, None) => {}
        }
        if survey.probing {
            return Hindrance::passing("Hearth is still probing the resources on this node");
        }
        if let Some(old) = self.predecessor(it, survey) {
            return Hindrance::passing(format!("it is waiting for {old} to stop"));
        }
        if let Some(wait) = self.blocker(it, Action::Start, survey) {
            return Some(Hindrance { reason: wait.reason(), is_lasting: self.is_lasting(&wait), wait: Some(wait) });
        }
        if self.owes_wire_check(id, it) {
            match self.wire.get(id) {
                Some(Ok(())) => {}
                Some(Err(Some(hardware))) => {
                    return Hindrance::lasting(format!("another machine uses the address: {hardware}"));
                }
                Some(Err(None)) | None => {
                    return Hindrance::passing("Hearth is checking whether another machine uses the address");
                }
            }
        }
        None
    }

    /// Returns true if a wait will not end by itself soon.
    pub(crate) fn is_lasting(&self, wait: &Wait) -> bool {
        let id = match wait {
            Wait::Local(id) => id,
            Wait::Absent(_) => return true,
            Wait::Remote { is_lasting, .. } => return *is_lasting,
        };
        let is_stuck = |it: &Local| it.is_stalled || it.trouble_reported || self.intent_of(it) == Intent::Rest;
        self.resources.get(id).is_some_and(is_stuck)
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
            let settings = it.settings(action);
            let timeout = settings.and_then(|settings| settings.timeout).unwrap_or(timeout);
            let reloaded = it.running.as_ref().filter(|_| action == OpAction::Reload);
            let options = OpOptions {
                variables: it.operations.variables(settings),
                changed: reloaded.map(|running| changed_parameters(running, &spec)).unwrap_or_default(),
                explicit_monitors: !it.operations.explicit_monitors().is_empty(),
            };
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
                options,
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
