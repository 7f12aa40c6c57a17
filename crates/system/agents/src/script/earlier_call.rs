//! Handles a call of a script that the previous daemon has left running (R-TAKE-4).
//!
//! The status of a service means nothing while an action is changing it. Each such call is therefore noted in a file, from
//! which a restarted daemon can find its process.

use super::record::record_path;
use super::{ScriptOperation, may_start_service};
use crate::cancel::Cancel;
use crate::process::GroupLeader;
use hearth_types::{OpAction, OpOutcome};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

/// A call of a script with an action other than its status.
#[derive(Debug, PartialEq, Eq)]
struct Call {
    action: String,
    leader: GroupLeader,
}

impl Call {
    fn serialize(&self) -> String {
        format!("{} {} {}\n", self.action, self.leader.pid, self.leader.start_time)
    }

    fn parse(text: &str) -> Option<Call> {
        let [action, pid, start_time] = text.split_whitespace().collect::<Vec<_>>()[..] else { return None };
        let leader = GroupLeader { pid: pid.parse().ok()?, start_time: start_time.parse().ok()? };
        Some(Call { action: action.to_owned(), leader })
    }
}

impl ScriptOperation<'_> {
    /// Notes a call that has begun. If that fails, a restarted daemon relies on the status alone.
    pub(super) fn note_call(&self, action: &str, leader: GroupLeader) {
        let (path, text) = (self.call_path(), Call { action: action.to_owned(), leader }.serialize());
        let created = path.parent().map_or(Ok(()), fs::create_dir_all);
        if let Err(error) = created.and_then(|()| fs::write(&path, text)) {
            tracing::debug!(resource = %self.request.resource.id, "cannot write {}: {error}", path.display());
        }
    }

    /// Removes the note of a call that has ended.
    pub(super) fn forget_call(&self) {
        // An error is harmless, because a note is ignored once its process has exited.
        let _ = fs::remove_file(self.call_path());
    }

    /// Lets a probe wait for a call of the previous daemon, and lets a stop end that call. Returns the outcome of a probe
    /// that has waited in vain.
    pub(super) async fn settle_earlier_call(&self, cancel: &Cancel) -> Option<OpOutcome> {
        if !matches!(self.request.action, OpAction::Probe | OpAction::Stop) {
            return None;
        }
        let Call { action, leader } = Call::parse(&fs::read_to_string(self.call_path()).ok()?)?;
        if self.request.action == OpAction::Stop {
            // A call that may start the service counts as one of its processes. The stop ends those after its script.
            if !may_start_service(&action) {
                leader.wait_or_terminate(Duration::ZERO).await;
            }
            return None;
        }

        let mut cancel = cancel.clone();
        tokio::select! {
            has_exited = leader.wait(self.request.timeout) => (!has_exited).then(|| OpOutcome::Failed {
                code: None,
                message: format!("the {action} that the previous hearthd began is still running (pid {})", leader.pid),
            }),
            () = cancel.cancelled() => Some(OpOutcome::Cancelled),
        }
    }

    fn call_path(&self) -> PathBuf {
        record_path(self.scripts, &self.request.resource.id).with_extension("call")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: after an upgrade or downgrade, the daemon adopts a service that is shutting down.
    #[test]
    fn a_stored_call_keeps_its_meaning() {
        let call = Call { action: "stop".into(), leader: GroupLeader { pid: 4711, start_time: 123_456 } };
        assert_eq!(call.serialize(), "stop 4711 123456\n");
        assert_eq!(Call::parse("stop 4711 123456\n"), Some(call));
        assert_eq!(Call::parse(""), None);
    }
}
