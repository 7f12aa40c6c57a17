//! Calls the programs of `notify::`, one call at a time and in the order of the changes.
//!
//! `hooks.json` in the run directory holds the state that each group's hooks were told last, so a restarted daemon repeats nothing.

use crate::messages::Post;
use hearth_agents::script::Scripts;
use hearth_controller::{HookState, Input, Notification};
use hearth_types::GroupId;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// The most changes that wait behind a hook that hangs.
const WAITING_MAX: usize = 4096;
/// How long the daemon waits for the last calls when it exits.
const LAST_CALLS: Duration = Duration::from_secs(60);

type Environment = Vec<(OsString, OsString)>;

/// The queue of calls.
pub(crate) struct Hooks {
    queue: mpsc::Sender<(Notification, Environment)>,
    worker: JoinHandle<()>,
    post: Post,
}

impl Hooks {
    pub(crate) fn start(run: &Path, post: Post) -> Hooks {
        let (queue, changes) = mpsc::channel(WAITING_MAX);
        Hooks { queue, worker: tokio::spawn(work(run.join("hooks.json"), changes, post.clone())), post }
    }

    pub(crate) fn notify(&self, change: Notification, scripts: &Scripts) {
        let environment = scripts.surroundings().into_iter().map(|(name, value)| (name.into(), value)).collect();
        if let Err(error) = self.queue.try_send((change, environment)) {
            let (change, _) = error.into_inner();
            for hook in &change.hooks {
                self.post.input(failure(&hook.program, &change, "too many calls are waiting"));
            }
        }
    }

    /// Waits for the calls that are queued.
    pub(crate) async fn finish(self) {
        drop(self.queue);
        if tokio::time::timeout(LAST_CALLS, self.worker).await.is_err() {
            tracing::warn!("hearthd is exiting before all programs of notify:: have been called");
        }
    }
}

fn failure(program: &str, change: &Notification, reason: &str) -> Input {
    let text = format!("The hook {program} failed for {} {}: {reason}.", change.name, change.state.as_str());
    Input::HookFailed { program: program.to_owned(), text }
}

/// Returns no states if the file is missing or damaged, so that the hooks are called again.
fn read_states(path: &Path) -> BTreeMap<GroupId, HookState> {
    std::fs::read(path).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
}

async fn work(path: PathBuf, mut changes: mpsc::Receiver<(Notification, Environment)>, post: Post) {
    let mut told = read_states(&path);
    while let Some((change, environment)) = changes.recv().await {
        let before = told.insert(change.group.clone(), change.state);
        if before == Some(change.state) {
            continue;
        }
        for hook in change.hooks.iter().filter(|_| !change.is_adopted) {
            let own =
                ["INSTANCE", &change.name, change.state.as_str(), &change.priority.to_string()].map(OsString::from);
            let args = hook.args.iter().map(OsString::from).chain(own).collect();
            let call = hearth_agents::alert::call(Path::new(&hook.program), args, environment.clone(), hook.timeout);
            if let Err(reason) = call.await {
                // The controller may have ended already.
                if change.state == HookState::Stop {
                    tracing::error!("the hook {} failed for {} STOP: {reason}", hook.program, change.name);
                }
                post.input(failure(&hook.program, &change, &reason));
            }
        }
        // Written after the calls: a daemon that is killed during one repeats it, which is better than leaving it out.
        if let Err(error) = crate::files::replace(&path, &serde_json::to_vec(&told).unwrap_or_default()) {
            tracing::warn!("{}: {error}", path.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: an upgrade calls every hook again.
    #[test]
    fn stored_states_open() {
        let states = read_states(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/stored/hooks.json"));
        let states: Vec<&str> = states.values().map(|state| state.as_str()).collect();
        assert_eq!(states, ["MASTER", "BACKUP", "FAULT", "STOP"]);
    }
}
