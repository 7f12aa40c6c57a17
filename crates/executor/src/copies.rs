//! Copies of a clone that hear of each other (`notify`): all of them are told before one is started, stopped, promoted or
//! demoted, and again when that is done. Nothing waits for that once the right to keep things has ended (R-LEASE-5).

use alloc::vec::Vec;
use hearth_types::{OpAction, OpOutcome, OpResult, ResourceId};
use serde::{Deserialize, Serialize};

use crate::local::{Local, Running};
use crate::survey::{Intent, Survey};
use crate::{Executor, ExecutorOutput};

/// What the other copies are told before it is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Word {
    pub action: OpAction,
    /// All of them have heard it.
    is_heard: bool,
}

impl Executor {
    /// True if it has to wait until the other copies have heard of it.
    pub(crate) fn tells_first(&mut self, id: &ResourceId, action: OpAction, out: &mut Vec<ExecutorOutput>) -> bool {
        let kept = self.kept;
        let Some(it) = self.resources.get_mut(id).filter(|it| kept && it.to_stop().is_notified()) else { return false };
        match it.word.filter(|word| word.action == action) {
            Some(Word { is_heard: true, .. }) => {
                it.word = None;
                return false;
            }
            Some(_) => {}
            None => {
                it.word = Some(Word { action, is_heard: false });
                out.push(ExecutorOutput::TellCopies { resource: id.clone(), action, is_done: false });
            }
        }
        true
    }

    /// The other copies have heard that.
    pub(crate) fn copies_told(&mut self, id: &ResourceId, action: OpAction) {
        self.touch(id);
        if let Some(word) = self.resources.get_mut(id).and_then(|it| it.word.as_mut()) {
            word.is_heard |= word.action == action;
        }
    }

    /// They hear that it is done.
    pub(crate) fn tell_done(
        &mut self,
        id: &ResourceId,
        op: &Running,
        result: &OpResult,
        out: &mut Vec<ExecutorOutput>,
    ) {
        if !matches!(op.action, OpAction::Start | OpAction::Stop) {
            return;
        }
        if result.outcome == OpOutcome::Ok && op.spec.is_notified() {
            out.push(ExecutorOutput::TellCopies { resource: id.clone(), action: op.action, is_done: true });
        }
    }
}

impl Local {
    /// What the others are about to hear is not to be done any more.
    pub(crate) fn take_back_word(&mut self, id: &ResourceId, survey: &Survey) {
        self.word.take_if(|word| match word.action {
            OpAction::Start => survey.intent(id) != Intent::Run,
            _ => !survey.must_stop(id),
        });
    }
}
