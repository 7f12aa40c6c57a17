//! Calls the hook programs of `notify::`, one at a time and in the order of the state changes, until each hook has
//! received the current state of its group.
//!
//! A state counts as delivered only when its call has succeeded. A call is repeated if it fails, or if the daemon dies
//! during it. A hook that was removed from the configuration is called *retired*. It gets a last call, `STOP`, once its
//! group is not running on this node.

mod store;

use crate::config::setup::{Directories, script_settings};
use crate::messages::LoopSender;
use crate::os::clock;
use hearth_agents::process::{GroupLeader, OnSpawn, run_program};
use hearth_agents::script::Scripts;
use hearth_config::{Config, Hook};
use hearth_controller::{HookNotification, HookState, Input};
use hearth_duties::hooks::{HookChange, HookEntry, HookTable};
use hearth_types::{GroupId, ResourceId, Timestamp};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;
use store::{HookStore, RunningCall};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// The maximum number of changes that wait for a hanging hook. Older ones are skipped.
const MAX_QUEUED_CHANGES: usize = 4096;
/// How long the daemon waits for the last calls when it exits.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(60);

/// A change for the hook worker, with the new settings if the configuration was reloaded.
type HookMessage = (HookChange, Option<Box<Scripts>>);

/// The handle of the task that calls the hooks.
pub(crate) struct Hooks {
    changes: mpsc::UnboundedSender<HookMessage>,
    worker: JoinHandle<()>,
}

impl Hooks {
    /// Starts the worker, which resumes from the state that the previous daemon saved.
    pub(crate) fn start(dirs: &Directories, config: &Config, scripts: &Scripts, to_loop: LoopSender) -> Hooks {
        let (store, table, call) = HookStore::open(dirs, HookEntry::from_config(config));
        let (changes, received) = mpsc::unbounded_channel();
        let worker = HookWorker { table, store, scripts: scripts.clone(), to_loop };
        Hooks { changes, worker: tokio::spawn(worker.run(call, received)) }
    }

    /// Switches to the hooks of a reloaded configuration. Must be called before the controller receives that
    /// configuration.
    pub(crate) fn reconfigure(&self, config: &Config, scripts: &Scripts) {
        self.send(HookChange::Configured(HookEntry::from_config(config)), Some(Box::new(scripts.clone())));
    }

    pub(crate) fn notify(&self, change: HookNotification) {
        self.send(HookChange::State(change), None);
    }

    /// Records that the resources `members` have stopped on this node, as [`hearth_controller::Output::MembersStopped`]
    /// reports.
    pub(crate) fn on_members_stopped(&self, members: BTreeSet<ResourceId>) {
        self.send(HookChange::Stopped(members), None);
    }

    /// Waits at shutdown until the remaining hook calls have finished, at most for [`SHUTDOWN_TIMEOUT`].
    pub(crate) async fn wait_for_last_calls(self) {
        drop(self.changes);
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, self.worker).await.is_err() {
            tracing::warn!("hearthd is exiting before all programs of notify:: have been called");
        }
    }

    fn send(&self, change: HookChange, scripts: Option<Box<Scripts>>) {
        // The send cannot fail, because the worker exits only after the sender has been dropped.
        let _ = self.changes.send((change, scripts));
    }
}

/// Calls a hook once. `on_spawn` receives the process of a program, but not that of a named script, which has no time limit.
async fn run_hook(
    scripts: &Scripts,
    hook: &Hook,
    (group, state, priority): (&str, HookState, usize),
    on_spawn: OnSpawn<'_>,
) -> anyhow::Result<()> {
    if let Some(name) = hook.script_name() {
        hearth_agents::named_script::run_hook(scripts, name, (state.as_str(), priority), hook.timeout).await;
        return Ok(());
    }
    let standard_args = ["INSTANCE", group, state.as_str(), &priority.to_string()].map(OsString::from);
    let args = hook.args.iter().map(OsString::from).chain(standard_args).collect();
    let environment = scripts.base_environment().into_iter().map(|(name, value)| (name.into(), value)).collect();
    run_program(Path::new(&hook.program), args, environment, hook.timeout, on_spawn).await.map(drop)
}

/// Calls the hooks of a group with `BACKUP`, for a node on which no daemon is running. Their failures are ignored.
pub async fn notify_backup(config: &Config, dirs: &Directories, group: &GroupId) {
    let scripts = script_settings(config, dirs);
    for hook in config.hooks.get(group).into_iter().flatten() {
        let _ = run_hook(&scripts, hook, (config.group_label(group), HookState::Backup, 0), &mut drop).await;
    }
}

struct HookWorker {
    table: HookTable,
    store: HookStore,
    scripts: Scripts,
    to_loop: LoopSender,
}

impl HookWorker {
    async fn run(mut self, inherited: Option<RunningCall>, mut changes: mpsc::UnboundedReceiver<HookMessage>) {
        self.watch_groups_of_removed_hooks();
        if let Some(RunningCall { pid, started: start_time, deadline }) = inherited {
            // Wait for the call that the previous daemon left running. Otherwise it could finish after the next call,
            // and leave its outdated state in effect.
            GroupLeader { pid, start_time }.wait_or_terminate(deadline.since(clock::now())).await;
        }
        self.store.save(&self.table, None);

        loop {
            let change = tokio::select! {
                biased;
                change = changes.recv() => change,
                () = sleep_until(self.table.next_retry_at()) => {
                    self.call_due_hooks().await;
                    continue;
                }
            };
            let Some(change) = change else { break };
            self.apply_change(change);

            // A daemon that is exiting has time only for the final states.
            let is_outdated = changes.len() > if changes.is_closed() { 0 } else { MAX_QUEUED_CHANGES };
            if !is_outdated {
                self.call_due_hooks().await;
            }
        }
        self.store.close().await;
    }

    fn apply_change(&mut self, (change, scripts): HookMessage) {
        // Save the table explicitly after an adoption. An adoption causes no hook call, which is what normally saves
        // it.
        let is_adoption = matches!(&change, HookChange::State(change) if change.is_adopted);
        self.table.apply_change(change);
        if is_adoption || scripts.is_some() {
            self.store.save(&self.table, None);
        }
        if let Some(scripts) = scripts {
            self.scripts = *scripts;
            self.watch_groups_of_removed_hooks();
        }
    }

    fn watch_groups_of_removed_hooks(&self) {
        self.table
            .members_of_removed_hooks()
            .for_each(|members| self.to_loop.send_input(Input::WatchMembers(members.clone())));
    }

    async fn call_due_hooks(&mut self) {
        while let Some((index, state)) = self.table.next_call(clock::now()) {
            let entry = self.table.begin_call(index);
            self.store.save(&self.table, None);
            let result = self.call_hook(&entry, state).await;
            let retry_after = self.table.end_call(index, result.is_ok(), clock::now());
            self.store.save(&self.table, None);
            if let Err(error) = result {
                self.report_failure(&entry, state, &format!("{error:#}"), retry_after);
            }
        }
    }

    async fn call_hook(&mut self, entry: &HookEntry, state: HookState) -> anyhow::Result<()> {
        let hook = &entry.hook;
        if entry.is_removed && hook.script_name().is_none() && !Path::new(&hook.program).exists() {
            tracing::info!(
                "the removed hook {} is not called for {} STOP: its program is gone",
                hook.program,
                entry.name
            );
            return Ok(());
        }

        let deadline = clock::now() + hook.timeout;
        let mut save_call = |GroupLeader { pid, start_time }| {
            self.store.save(&self.table, Some(RunningCall { pid, started: start_time, deadline }))
        };
        run_hook(&self.scripts, hook, (&entry.name, state, entry.priority), &mut save_call).await
    }

    fn report_failure(&self, entry: &HookEntry, state: HookState, reason: &str, retry_after: Option<Duration>) {
        let (program, reason) = (entry.hook.program.clone(), crate::secrets::mask_external(reason));
        let text = format!("The hook {program} failed for {} {}: {reason}.", entry.name, state.as_str());
        match retry_after {
            Some(delay) if entry.failures > 0 => tracing::warn!("{text} It will be called again in {delay:?}."),
            Some(_) => {
                // Also log a failed `STOP` directly, because the controller may already have halted.
                if state == HookState::Stop {
                    tracing::error!("{text}");
                }
                self.to_loop.send_input(Input::HookFailed { program, text });
            }
            None => {
                let text = format!("{text} This was the last attempt: fix the program, and run it by hand.");
                self.to_loop.send_input(Input::HookFailed { program, text });
            }
        }
    }
}

async fn sleep_until(at: Option<Timestamp>) {
    match at {
        Some(at) => tokio::time::sleep(at.since(clock::now())).await,
        None => std::future::pending().await,
    }
}
