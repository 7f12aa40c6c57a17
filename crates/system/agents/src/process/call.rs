//! Notes a running program in a file, from which a restarted daemon can find its process (R-TAKE-4).
//!
//! The status of a resource means nothing while a program is changing it, and that program outlives a killed daemon.

use super::GroupLeader;
use crate::cancel::Cancel;
use hearth_types::OpOutcome;
use std::fs;
use std::path::Path;
use std::time::Duration;

/// A call of a program that changes a resource.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Call {
    /// The action of a script, or the name of a helper program.
    pub action: String,
    /// The program's process.
    pub leader: GroupLeader,
}

impl Call {
    /// Notes a call that has begun. If that fails, a restarted daemon relies on the status alone.
    pub fn note(path: &Path, action: &str, leader: GroupLeader) {
        let text = Call { action: action.to_owned(), leader }.serialize();
        let created = path.parent().map_or(Ok(()), fs::create_dir_all);
        if let Err(error) = created.and_then(|()| fs::write(path, text)) {
            tracing::debug!("cannot write {}: {error}", path.display());
        }
    }

    /// Removes the note of a call that has ended.
    pub fn forget(path: &Path) {
        // An error is harmless, because a note is ignored once its process has exited.
        let _ = fs::remove_file(path);
    }

    /// Returns the noted call if it is still running.
    pub fn find_running(path: &Path) -> Option<Call> {
        Call::parse(&fs::read_to_string(path).ok()?).filter(|call| call.leader.is_alive())
    }

    /// Waits for the end of the call. Returns the outcome of an operation that has waited in vain.
    pub async fn wait(&self, timeout: Duration, cancel: &Cancel) -> Option<OpOutcome> {
        let (Call { action, leader }, mut cancel) = (self, cancel.clone());
        tokio::select! {
            has_exited = leader.wait(timeout) => (!has_exited).then(|| OpOutcome::Failed {
                code: None,
                message: format!("the {action} that the previous hearthd began is still running (pid {})", leader.pid),
            }),
            () = cancel.cancelled() => Some(OpOutcome::Cancelled),
        }
    }

    fn serialize(&self) -> String {
        format!("{} {} {}\n", self.action, self.leader.pid, self.leader.start_time)
    }

    fn parse(text: &str) -> Option<Call> {
        let [action, pid, start_time] = text.split_whitespace().collect::<Vec<_>>()[..] else { return None };
        let leader = GroupLeader { pid: pid.parse().ok()?, start_time: start_time.parse().ok()? };
        Some(Call { action: action.to_owned(), leader })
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
