//! The files in which the table of hooks outlives the daemon and a reboot. Both are called `hooks.json`.
//!
//! The one in the run directory is exact, and is written before and after each call. The one in the state directory only lists the
//! hooks, so that one which is removed while the node is down still gets its last call. No call waits for that disk.

use crate::files::{replace, write_private};
use crate::{Folders, secrets, vault};
use hearth_controller::HookState;
use hearth_duties::hooks::{Entry, LastCall, Table};
use hearth_types::{GroupId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;
use tokio::sync::oneshot;

const FILE: &str = "hooks.json";
/// How long an exiting daemon waits for the state disk.
const LAST_WRITE: Duration = Duration::from_secs(1);

/// A call that is in progress.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Call {
    pub(super) pid: i32,
    /// The start time of that process, in clock ticks.
    pub(super) started: u64,
    /// When it times out.
    pub(super) deadline: Timestamp,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Stored {
    Table {
        hooks: Vec<Entry>,
        call: Option<Call>,
    },
    /// The form of release 0.2.0: the last state that the hooks of each group have received.
    States(BTreeMap<GroupId, HookState>),
}

/// The writer of both files.
pub(super) struct Store {
    run_file: PathBuf,
    state_directory: PathBuf,
    /// The hooks that the state directory lists, or soon will.
    listed: Vec<Entry>,
    /// The queue of the thread that writes that list, and a channel that closes when the thread has ended.
    writer: Option<(mpsc::Sender<String>, oneshot::Receiver<()>)>,
}

impl Store {
    /// Returns the table for the `configured` hooks, and the call that the previous daemon may have left running. If a file is
    /// missing or damaged, the hooks are called again.
    pub(super) fn open(folders: &Folders, configured: Vec<Entry>) -> (Store, Table, Option<Call>) {
        let (run_file, state_directory) = (folders.run.join(FILE), folders.state.clone());
        let text = std::fs::read_to_string(state_directory.join(FILE)).ok();
        let listed = match text.and_then(|text| serde_json::from_str(&vault::open(&state_directory, text)?).ok()) {
            Some(Stored::Table { hooks, .. }) => hooks,
            _ => Vec::new(),
        };
        let (stored, call) = match std::fs::read(&run_file).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()) {
            Some(Stored::Table { hooks, call }) => (hooks, call),
            Some(Stored::States(states)) => {
                let told = |entry: &Entry| Some(entry.with_told(LastCall::State(*states.get(&entry.group)?)));
                (configured.iter().filter_map(told).collect(), None)
            }
            None => (listed.clone(), None),
        };
        // A retired hook may repeat a password that no file has any more.
        secrets::collect_names(stored.iter().flat_map(|entry| [entry.hook.word(), entry.name.clone()]));
        (Store { run_file, state_directory, listed, writer: None }, Table::new(stored, configured), call)
    }

    pub(super) fn save(&mut self, table: &Table, call: Option<Call>) {
        let hooks = table.entries().to_vec();
        self.list(table.for_next_boot());
        let is_saved = !hooks.is_empty() && {
            let written = write_private(&self.run_file, encode(hooks, call).as_bytes());
            written.inspect_err(|error| tracing::warn!("cannot write {}: {error}", self.run_file.display())).is_ok()
        };
        if !is_saved {
            // An outdated file could keep the next daemon from making a call.
            let _ = std::fs::remove_file(&self.run_file);
        }
    }

    /// Waits a moment for the last write to the state directory.
    pub(super) async fn close(self) {
        if let Some((queue, ended)) = self.writer {
            drop(queue);
            let _ = tokio::time::timeout(LAST_WRITE, ended).await;
        }
    }

    fn list(&mut self, hooks: Vec<Entry>) {
        if hooks == self.listed {
            return;
        }
        self.listed.clone_from(&hooks);
        let (queue, _) = self.writer.get_or_insert_with(|| {
            let ((queue, texts), (running, ended)) = (mpsc::channel(), oneshot::channel::<()>());
            let directory = self.state_directory.clone();
            let write = move || {
                write_lists(&directory, &texts);
                drop(running);
            };
            if let Err(error) =
                std::thread::Builder::new().name("hooks".into()).stack_size(crate::sys::STACK).spawn(write)
            {
                tracing::warn!("cannot save the list of hooks: {error}");
            }
            (queue, ended)
        });
        let _ = queue.send(encode(hooks, None));
    }
}

fn encode(hooks: Vec<Entry>, call: Option<Call>) -> String {
    serde_json::to_string(&Stored::Table { hooks, call }).unwrap_or_default()
}

fn write_lists(directory: &Path, texts: &mpsc::Receiver<String>) {
    while let Ok(text) = texts.recv() {
        let text = texts.try_iter().last().unwrap_or(text);
        let text = if secrets::are_in_names() { vault::close(directory, &text) } else { Ok(text) };
        if let Err(error) = text.and_then(|text| replace(&directory.join(FILE), text.as_bytes())) {
            tracing::warn!("cannot save the list of hooks: {error}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_duties::hooks::Change;

    fn entry(group: &str, name: &str, program: &str) -> Entry {
        let hook = hearth_config::Hook { program: program.into(), args: Vec::new(), timeout: Duration::from_secs(20) };
        Entry::new(group.into(), name.into(), hook, [group.into()].into())
    }

    fn set_state(table: &mut Table, group: &str, state: HookState) {
        let (name, hooks, group) = (group.into(), Vec::new(), group.into());
        let change = hearth_controller::Notification { group, name, hooks, state, priority: 100, is_adopted: false };
        table.apply(Change::State(change));
    }

    /// Makes the calls that are due, and lists them.
    fn calls(table: &mut Table) -> String {
        let mut calls = Vec::new();
        while let Some((index, state)) = table.next_call(Timestamp::ZERO) {
            let entry = table.begin_call(index);
            calls.push(format!("{} {} {}", entry.hook.program, entry.name, state.as_str()));
            table.end_call(index, true, Timestamp::ZERO);
        }
        calls.join(", ")
    }

    /// Opens a sample of `tests/cargo/stored` in the run directory, or else in the state directory.
    fn open(sample: &str, is_same_boot: bool, configured: Vec<Entry>) -> (Table, Option<Call>) {
        let directory = tempfile::tempdir().unwrap();
        let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/cargo/stored").join(sample);
        std::fs::copy(sample, directory.path().join(FILE)).unwrap();
        let (here, empty) = (directory.path().to_owned(), directory.path().join("empty"));
        let (run, state) = if is_same_boot { (here, empty.clone()) } else { (empty.clone(), here) };
        let (_, table, call) = Store::open(&Folders { config: empty, state, run }, configured);
        (table, call)
    }

    /// Harm: an upgrade calls every hook again.
    #[test]
    fn the_states_of_release_0_2_open() {
        let groups = ["10.0.0.50/24", "10.0.0.51/24", "10.0.0.52/24", "10.0.0.53/24"];
        let (mut table, _) = open("hooks.json", true, groups.map(|group| entry(group, group, "dns")).into());
        let states = [HookState::Master, HookState::Backup, HookState::Fault, HookState::Backup];
        groups.into_iter().zip(states).for_each(|(group, state)| set_state(&mut table, group, state));
        assert_eq!(calls(&mut table), "dns 10.0.0.53/24 BACKUP");
    }

    #[test]
    fn a_stored_table_opens_with_its_interrupted_call_and_its_retired_hook() {
        let (mut table, call) =
            open("hooks-2.json", true, vec![entry("ip", "web", "/dns"), entry("ip", "web", "/route")]);
        assert_eq!(call.map(|call| call.deadline), Some(Timestamp(90_000_000_000)));
        table.apply(Change::Stopped(["old".into()].into()));
        set_state(&mut table, "ip", HookState::Master);
        assert_eq!(calls(&mut table), "/mail shop STOP, /route web MASTER");
        assert_eq!(open("hooks-2.json", false, Vec::new()).0.retired_members().count(), 3);
    }
}
