//! Tracks scripts whose status action is unreliable.
//!
//! Old scripts have no `status` action, or always report "running". Trusting them would restart a healthy database
//! endlessly, and a standby that wrongly detects the service as running would take it from its owner. A script's status
//! is therefore compared with the last operation and with the processes that exist. Once the status has been wrong, a
//! warning is logged and the status is ignored.

use super::ScriptOperation;
use crate::process::procfs::read_error;
use std::fs;
use std::io;
use std::path::PathBuf;

/// The known state of a resource whose status action was wrong on this node. It is stored in a file until the next
/// boot, because a restarted daemon must not trust that status either.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct UnreliableStatus {
    /// True if the last operation was a start, and false if it was a stop.
    pub started: bool,
    /// True if the resource's processes are known, so it is running while one of them is alive. Otherwise it counts as
    /// running from its start to its stop.
    pub has_processes: bool,
    /// True if the status always reports "running", and false if it fails to report a running service.
    pub always_running: bool,
}

impl UnreliableStatus {
    /// Loads the stored state, if the status has been wrong before.
    pub(super) fn load(operation: &ScriptOperation<'_>) -> io::Result<Option<UnreliableStatus>> {
        let Some(path) = state_path(operation) else { return Ok(None) };
        match fs::read_to_string(&path) {
            Ok(text) => Ok(UnreliableStatus::parse(&text)),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
            Err(error) => Err(read_error(&path, &error)),
        }
    }

    /// Stores the state, and logs a warning the first time.
    pub(super) fn save(self, operation: &ScriptOperation<'_>, reason: &str) {
        let id = &operation.request.resource.id;
        if operation.distrust.is_none() {
            let fallback = match self.has_processes {
                true => "Hearth will monitor its processes instead",
                false => "the service cannot be monitored, so a crash will go unnoticed",
            };
            tracing::warn!(resource = %id, "{} is unreliable: {reason}; {fallback}", operation.status_command());
        }
        self.store(operation);
    }

    /// Stores the state of a resource whose status is already distrusted.
    pub(super) fn store(self, operation: &ScriptOperation<'_>) {
        let id = &operation.request.resource.id;
        let Some(path) = state_path(operation) else { return };
        let created = path.parent().map_or(Ok(()), fs::create_dir_all);
        if let Err(error) = created.and_then(|()| fs::write(&path, self.serialize())) {
            tracing::warn!(
                resource = %id,
                "cannot record that the status action is unreliable, so a restarted hearthd will trust it: {}: {error}",
                path.display()
            );
        }
    }

    /// Removes the stored state, once the status has proved correct.
    pub(super) fn clear(operation: &ScriptOperation<'_>) {
        if let Some(path) = state_path(operation).filter(|_| operation.distrust.is_some()) {
            let _ = fs::remove_file(path);
        }
    }

    fn serialize(self) -> String {
        let token = |flag, yes, no| if flag { yes } else { no };
        let tokens = [
            token(self.started, "started", "stopped"),
            token(self.has_processes, "processes", "orders"),
            token(self.always_running, "affirms", "denies"),
        ];
        tokens.join(" ") + "\n"
    }

    fn parse(text: &str) -> Option<UnreliableStatus> {
        let candidates = [true, false].into_iter().flat_map(|started| {
            [true, false].into_iter().flat_map(move |has_processes| {
                [true, false].map(|always_running| UnreliableStatus { started, has_processes, always_running })
            })
        });
        candidates.into_iter().find(|distrust| distrust.serialize() == text)
    }
}

/// Returns the path of the state file. It is in `HA_RSCTMP`, with the state files of other agents, which a reboot also
/// removes.
fn state_path(operation: &ScriptOperation<'_>) -> Option<PathBuf> {
    let env = operation.scripts.base_environment();
    Some(PathBuf::from(env.get("HA_RSCTMP")?).join(format!("hearth-doubt-{}", operation.processes.file_key())))
}
