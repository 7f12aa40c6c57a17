//! The files that preserve the hook table across a daemon restart and a reboot. Both are named `hooks.json`.
//!
//! The file in the run directory is exact, and is written before and after each call. The file in the state directory
//! only lists the hooks, so that a hook that is removed while the node is down still gets its last call. No call waits
//! for that disk.

use crate::config::files::{replace_atomically, write_private};
use crate::config::setup::Directories;
use crate::persistence::vault;
use crate::secrets;
use hearth_controller::HookState;
use hearth_duties::hooks::{HookEntry, HookTable, LastCall};
use hearth_types::{GroupId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;
use tokio::sync::oneshot;

const HOOKS_FILE: &str = "hooks.json";
/// How long an exiting daemon waits for the last write to the state directory.
const FINAL_WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// A call of a hook program that is in progress.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct RunningCall {
    pub(super) pid: i32,
    /// The start time of the hook's process, in clock ticks.
    pub(super) started: u64,
    /// The time at which the call times out.
    pub(super) deadline: Timestamp,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum StoredHooks {
    Table {
        hooks: Vec<HookEntry>,
        call: Option<RunningCall>,
    },
    /// The format of release 0.2.0: the last state that the hooks of each group have received.
    States(BTreeMap<GroupId, HookState>),
}

/// The writer of the hook table's files in the run directory and the state directory.
pub(super) struct HookStore {
    run_file: PathBuf,
    state_directory: PathBuf,
    /// The hooks that have been written to the state directory, or are queued for writing.
    persisted_hooks: Vec<HookEntry>,
    /// The queue of the thread that writes the hook list to the state directory, and a channel that closes when that
    /// thread exits.
    writer: Option<(mpsc::Sender<String>, oneshot::Receiver<()>)>,
}

impl HookStore {
    /// Returns the table for the `configured` hooks, and the call that the previous daemon may have left running. If a file is
    /// missing or damaged, the hooks are called again.
    pub(super) fn open(
        directories: &Directories,
        configured: Vec<HookEntry>,
    ) -> (HookStore, HookTable, Option<RunningCall>) {
        let (run_file, state_directory) = (directories.run.join(HOOKS_FILE), directories.state.clone());
        let text = std::fs::read_to_string(state_directory.join(HOOKS_FILE)).ok();
        let plaintext = text.and_then(|text| vault::decrypt(&state_directory, text));
        let persisted_hooks = match plaintext.and_then(|text| serde_json::from_str(&text).ok()) {
            Some(StoredHooks::Table { hooks, .. }) => hooks,
            _ => Vec::new(),
        };

        let (stored, call) = match std::fs::read(&run_file).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()) {
            Some(StoredHooks::Table { hooks, call }) => (hooks, call),
            Some(StoredHooks::States(states)) => {
                let with_stored_state =
                    |entry: &HookEntry| Some(entry.with_last_call(LastCall::State(*states.get(&entry.group)?)));
                (configured.iter().filter_map(with_stored_state).collect(), None)
            }
            None => (persisted_hooks.clone(), None),
        };

        // A hook that has been removed from the configuration may contain a password that no configuration file has any
        // more.
        secrets::collect_names(stored.iter().flat_map(|entry| [entry.hook.haresources_token(), entry.name.clone()]));
        (
            HookStore { run_file, state_directory, persisted_hooks, writer: None },
            HookTable::new(stored, configured),
            call,
        )
    }

    pub(super) fn save(&mut self, table: &HookTable, call: Option<RunningCall>) {
        let hooks = table.entries().to_vec();
        self.save_list(table.entries_for_next_boot());

        let is_saved = !hooks.is_empty() && {
            let written = write_private(&self.run_file, encode_table(hooks, call).as_bytes());
            written.inspect_err(|error| tracing::warn!("cannot write {}: {error}", self.run_file.display())).is_ok()
        };
        if !is_saved {
            // An outdated file could keep the next daemon from making a call.
            let _ = std::fs::remove_file(&self.run_file);
        }
    }

    /// Waits briefly for the last write to the state directory.
    pub(super) async fn close(self) {
        if let Some((queue, ended)) = self.writer {
            drop(queue);
            let _ = tokio::time::timeout(FINAL_WRITE_TIMEOUT, ended).await;
        }
    }

    fn save_list(&mut self, hooks: Vec<HookEntry>) {
        if hooks == self.persisted_hooks {
            return;
        }

        self.persisted_hooks.clone_from(&hooks);
        let (queue, _) = self.writer.get_or_insert_with(|| {
            let ((queue, texts), (running, ended)) = (mpsc::channel(), oneshot::channel::<()>());
            let directory = self.state_directory.clone();
            let write = move || {
                write_lists(&directory, &texts);
                drop(running);
            };
            if let Err(error) =
                std::thread::Builder::new().name("hooks".into()).stack_size(crate::os::sys::STACK_SIZE).spawn(write)
            {
                tracing::warn!("cannot save the list of hooks: {error}");
            }
            (queue, ended)
        });
        let _ = queue.send(encode_table(hooks, None));
    }
}

fn encode_table(hooks: Vec<HookEntry>, call: Option<RunningCall>) -> String {
    serde_json::to_string(&StoredHooks::Table { hooks, call }).unwrap_or_default()
}

fn write_lists(directory: &Path, texts: &mpsc::Receiver<String>) {
    while let Ok(text) = texts.recv() {
        let text = texts.try_iter().last().unwrap_or(text);
        let text = if secrets::has_secrets_in_names() { vault::encrypt(directory, &text) } else { Ok(text) };
        if let Err(error) = text.and_then(|text| replace_atomically(&directory.join(HOOKS_FILE), text.as_bytes())) {
            tracing::warn!("cannot save the list of hooks: {error}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_duties::hooks::HookChange;

    fn entry(group: &str, name: &str, program: &str) -> HookEntry {
        let hook = hearth_config::Hook { program: program.into(), args: Vec::new(), timeout: Duration::from_secs(20) };
        HookEntry::new(group.into(), name.into(), hook, [group.into()].into())
    }

    fn set_state(table: &mut HookTable, group: &str, state: HookState) {
        let (name, hooks, group) = (group.into(), Vec::new(), group.into());
        let change =
            hearth_controller::HookNotification { group, name, hooks, state, priority: 100, is_adopted: false };
        table.apply_change(HookChange::State(change));
    }

    /// Makes the calls that are due, and lists them.
    fn run_due_calls(table: &mut HookTable) -> String {
        let mut calls = Vec::new();
        while let Some((index, state)) = table.next_call(Timestamp::ZERO) {
            let entry = table.begin_call(index);
            calls.push(format!("{} {} {}", entry.hook.program, entry.name, state.as_str()));
            table.end_call(index, true, Timestamp::ZERO);
        }
        calls.join(", ")
    }

    /// Opens a sample of `tests/stored` in the run directory, or else in the state directory.
    fn open_sample(sample: &str, is_same_boot: bool, configured: Vec<HookEntry>) -> (HookTable, Option<RunningCall>) {
        let directory = tempfile::tempdir().unwrap();
        let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored").join(sample);
        std::fs::copy(sample, directory.path().join(HOOKS_FILE)).unwrap();
        let (with_sample, empty) = (directory.path().to_owned(), directory.path().join("empty"));
        let (run, state) = if is_same_boot { (with_sample, empty.clone()) } else { (empty.clone(), with_sample) };
        let (_, table, call) = HookStore::open(&Directories { config: empty, state, run }, configured);
        (table, call)
    }

    /// Harm: an upgrade calls every hook again.
    #[test]
    fn hook_states_stored_by_release_0_2_are_readable() {
        let groups = ["10.0.0.50/24", "10.0.0.51/24", "10.0.0.52/24", "10.0.0.53/24"];
        let (mut table, _) = open_sample("hooks.json", true, groups.map(|group| entry(group, group, "dns")).into());
        let states = [HookState::Master, HookState::Backup, HookState::Fault, HookState::Backup];
        groups.into_iter().zip(states).for_each(|(group, state)| set_state(&mut table, group, state));
        assert_eq!(run_due_calls(&mut table), "dns 10.0.0.53/24 BACKUP");
    }

    #[test]
    fn a_stored_table_keeps_its_interrupted_call_and_removed_hook() {
        let (mut table, call) =
            open_sample("hooks-2.json", true, vec![entry("ip", "web", "/dns"), entry("ip", "web", "/route")]);
        assert_eq!(call.map(|call| call.deadline), Some(Timestamp(90_000_000_000)));
        table.apply_change(HookChange::Stopped(["old".into()].into()));
        set_state(&mut table, "ip", HookState::Master);
        assert_eq!(run_due_calls(&mut table), "/mail shop STOP, /route web MASTER");
        assert_eq!(open_sample("hooks-2.json", false, Vec::new()).0.members_of_removed_hooks().count(), 3);
    }
}
