//! This node's half of a live migration (R-TAKE-11).

use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_cib::{ReportKind, Stage};
use hearth_types::{NodeName, OpAction, OpResult, ResourceId, ResourceSpec, Timestamp};

use crate::executor::note;
use crate::finish::failure_of;
use crate::local::{Running, State, Why};
use crate::survey::{Intent, Survey};
use crate::{Executor, ExecutorOutput, NoteKind};

/// What this node has to do with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Half {
    /// It sends it to that node.
    Sends(NodeName),
    /// It has sent it, and keeps what is left until the other node runs it.
    HasSent,
    /// It may arrive here at any moment: no look says that it does not run.
    Awaits(NodeName),
    /// It was sent here, by that node.
    Takes(NodeName),
    /// Whatever has arrived is to be stopped.
    Sweeps,
}

impl Executor {
    /// None: it is not on its way from or to this node, or is only to be stopped.
    pub(crate) fn half(&self, id: &ResourceId) -> Option<Half> {
        let it = self.record.as_ref().filter(|record| !record.migrations.is_empty())?.migrations.get(id)?;
        match it.stage {
            Stage::Sending if it.from == self.local => Some(Half::Sends(it.to.clone())),
            Stage::Taking if it.from == self.local => Some(Half::HasSent),
            _ if it.to != self.local => None,
            Stage::Sending | Stage::Ending => Some(Half::Awaits(it.from.clone())),
            Stage::Taking => Some(Half::Takes(it.from.clone())),
            Stage::Sweeping => Some(Half::Sweeps),
        }
    }

    /// Whether nothing is started, stopped or asked here because it is being sent.
    pub(crate) fn is_sent_from_here(&self, id: &ResourceId) -> bool {
        !self.stop_everything && matches!(self.half(id), Some(Half::Sends(_) | Half::HasSent))
    }

    /// What may arrive counts as held. What may have arrived before the record said that nothing more comes is stopped,
    /// whatever was found until then.
    pub(crate) fn expect_arrival(&mut self, id: &ResourceId) {
        let half = self.half(id);
        let flag = self.record.as_ref().and_then(|record| record.flag(id, &self.local));
        let Some(it) = self.resources.get_mut(id) else { return };
        it.arrives = matches!(half, Some(Half::Awaits(_) | Half::Takes(_) | Half::Sweeps));
        if half == Some(Half::Sweeps) && it.state == State::Stopped && it.op.is_none() && flag > Some(it.swept) {
            it.state = State::Dirty(Why::Cancelled);
        }
    }

    /// Sends what runs here, or says that it cannot.
    pub(crate) fn send(&mut self, now: Timestamp, id: &ResourceId, survey: &Survey, out: &mut Vec<ExecutorOutput>) {
        let Some(Half::Sends(to)) = self.half(id).filter(|_| survey.intent(id) == Intent::Rest) else { return };
        let Some(it) = self.resources.get(id).filter(|it| it.op.is_none()) else { return };
        let may_begin = self.rights.start && self.rights.not_after.is_none_or(|limit| now < limit);
        let what = match it.state {
            State::Unknown => return,
            State::Running if !may_begin => return,
            State::Running => {
                let spec = it.to_stop();
                note(out, NoteKind::Starting, Some(id), &format!("migrating live to {to}"));
                return self.order(id, OpAction::MigrateTo, spec, out);
            }
            State::Dirty(Why::Sent) => ReportKind::Sent,
            _ => ReportKind::MigrationFailed { code: None, message: "it is no longer running properly".to_string() },
        };
        let upto = self.applied();
        if !self.outbox.any(id, |said| matches!(said, ReportKind::Sent | ReportKind::MigrationFailed { .. })) {
            self.outbox.push(id, upto, what);
        }
    }

    /// Why what was sent is not taken in yet.
    pub(crate) fn migration_waits(&self, id: &ResourceId, half: &Half) -> Option<&'static str> {
        match half {
            Half::Takes(_) => {
                let has_failed = self.outbox.any(id, |said| matches!(said, ReportKind::MigrationFailed { .. }));
                has_failed.then_some("its migration has failed")
            }
            _ => Some("it is being migrated to this node"),
        }
    }

    /// The specification with what the agent is told of the two nodes.
    pub(crate) fn with_nodes(&self, id: &ResourceId, spec: &Arc<ResourceSpec>) -> Arc<ResourceSpec> {
        let it = self.record.as_ref().and_then(|record| record.migrations.get(id));
        it.map_or_else(|| spec.clone(), |it| Arc::new(spec.with_migration(it.from.as_str(), it.to.as_str())))
    }

    /// One half has ended. What comes of it follows when the record knows.
    pub(crate) fn migrated(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        op: &Running,
        result: &OpResult,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let failure = failure_of(&result.outcome);
        if failure.is_none() && op.action == OpAction::MigrateFrom {
            return self.start_ended(now, id, op, result, out);
        }
        let Some(it) = self.resources.get_mut(id) else { return };
        let took = result.took.as_millis();
        let Some((code, message)) = failure else {
            it.state = State::Dirty(Why::Sent);
            return note(out, NoteKind::Sent, Some(id), &format!("migrated live from this node in {took} ms"));
        };
        if op.action == OpAction::MigrateFrom {
            it.running = Some(op.spec.clone());
        }
        it.state = State::Dirty(Why::Cancelled);
        if !op.cancelled {
            note(out, NoteKind::MigrationFailed, Some(id), &format!("live migration failed: {message}"));
            self.outbox.push(id, op.upto, ReportKind::MigrationFailed { code, message });
        }
    }
}
