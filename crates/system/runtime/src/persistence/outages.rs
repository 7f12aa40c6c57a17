//! Stores the outage history in the file `served` of the state directory.

use super::vault;
use hearth_controller::OutageHistory;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::watch;

const FILE_NAME: &str = "served";
/// The time after which a failed write is repeated, for example because the disk was full.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long the daemon waits at exit for the last write.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// The handle of the task that writes the newest history.
#[derive(Debug, Default)]
pub(crate) struct OutageStore {
    /// The history, and whether the file has it.
    latest: watch::Sender<(OutageHistory, bool)>,
}

/// Reads the stored history. Returns an empty one if the file is missing or unreadable.
fn read_history(state_dir: &Path) -> OutageHistory {
    let text = std::fs::read_to_string(state_dir.join(FILE_NAME)).ok().and_then(|text| vault::decrypt(state_dir, text));
    text.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
}

/// Replaces the file atomically, so that a power cut leaves either the old or the new version. `encrypt` is needed if
/// names contain passwords.
fn write_history(state_dir: &Path, history: &OutageHistory, encrypt: bool) -> std::io::Result<()> {
    let text = serde_json::to_string(history)?;
    let text = if encrypt { vault::encrypt(state_dir, &text)? } else { text };
    crate::config::files::write_private(&state_dir.join(FILE_NAME), text.as_bytes())
}

impl OutageStore {
    /// Starts the task. Returns the history that the previous daemon has saved.
    pub(crate) fn open(&self, state_dir: PathBuf) -> OutageHistory {
        let (stored, latest) = (read_history(&state_dir), self.latest.clone());
        latest.send_replace((stored.clone(), true));
        tokio::spawn(async move {
            let mut changes = latest.subscribe();
            while let Ok(history) = changes.wait_for(|(_, is_saved)| !is_saved).await.map(|latest| latest.0.clone()) {
                let state_dir = state_dir.clone();
                let write = move || write_history(&state_dir, &history, crate::secrets::has_secrets_in_names());
                match tokio::task::spawn_blocking(write).await {
                    Ok(Ok(())) if changes.has_changed().unwrap_or(true) => {}
                    Ok(Ok(())) => latest.send_modify(|(_, is_saved)| *is_saved = true),
                    _ => tokio::time::sleep(RETRY_INTERVAL).await,
                }
            }
        });
        stored
    }

    pub(crate) fn save(&self, history: OutageHistory) {
        self.latest.send_replace((history, false));
    }

    /// Returns the time at which a group was last running on this node, in milliseconds since 1970.
    pub(crate) fn last_ran_ms(&self, group: &str) -> Option<u64> {
        self.latest.borrow().0.last_ran_ms(group)
    }

    /// Waits briefly until the file has the newest history.
    pub(crate) async fn flush(&self) {
        let _ =
            tokio::time::timeout(SHUTDOWN_TIMEOUT, self.latest.subscribe().wait_for(|(_, is_saved)| *is_saved)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: an upgrade discards the figures of a year. Each text is a file as a release has stored it.
    #[test]
    fn stored_histories_are_read_and_written_unchanged() {
        let first = r#"{"seen_ms":1798124010000,"groups":{"web":{"since_ms":1798120000000,"outages":[{"from_ms":1798124000000,"to_ms":1798124002500,"cause":"web1 stopped responding","failover":{"from":"web1","to":"web2"}},{"from_ms":1798124005000,"to_ms":null,"cause":"hearthd was stopped on web2","is_incomplete":true}],"last_ran_ms":1798124005000}}}"#;
        let second = r#"{"seen_ms":1799424010000,"groups":{"web":{"since_ms":1799420000000,"outages":[{"from_ms":1799424000000,"to_ms":1799424000090,"cause":"web1 was drained","moved_to":"web2","phases":[["stop",30],["start",60]]}]}},"ongoing":{"web":{"from_ms":1799424005000,"to_ms":null,"cause":"web was disabled by root","was_disabled":true}}}"#;
        for (text, encrypt) in [(first, false), (second, true)] {
            let directory = tempfile::tempdir().unwrap();
            std::fs::write(directory.path().join(FILE_NAME), text).unwrap();
            write_history(directory.path(), &read_history(directory.path()), encrypt).unwrap();
            assert_eq!(serde_json::to_string(&read_history(directory.path())).unwrap(), text);
        }
    }
}
