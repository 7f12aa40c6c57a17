//! Calls the programs of `notify::`, one at a time and in the order of the changes, until each has accepted the true state.
//!
//! A state counts as delivered only when its call has succeeded. A call that has failed, or whose daemon has died, is repeated.
//! A hook that has left the configuration is *retired*: it gets a last call, `STOP`, once its group is not running on this node.

mod store;

use crate::messages::LoopSender;
use crate::os::clock;
use hearth_agents::process::Leader;
use hearth_agents::script::Scripts;
use hearth_config::Config;
use hearth_controller::{HookState, Input, Notification};
use hearth_duties::hooks::{HookChange, HookEntry, HookTable};
use hearth_types::{ResourceId, Timestamp};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;
use store::{Call, Store};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// The maximum number of changes that wait for a hanging hook. Older ones are skipped.
const MAX_QUEUED_CHANGES: usize = 4096;
/// How long the daemon waits for the last calls when it exits.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(60);

/// The environment of the calls.
type Environment = Vec<(OsString, OsString)>;
/// A change, and the new environment if the files were reloaded.
type Message = (HookChange, Option<Environment>);

/// The handle of the task that calls the hooks.
pub(crate) struct Hooks {
    changes: mpsc::UnboundedSender<Message>,
    worker: JoinHandle<()>,
}

impl Hooks {
    /// Starts the worker, which resumes from the state that the previous daemon saved.
    pub(crate) fn start(
        dirs: &crate::config::setup::Directories,
        config: &Config,
        scripts: &Scripts,
        to_loop: LoopSender,
    ) -> Hooks {
        let (store, table, call) = Store::open(dirs, HookEntry::from_config(config));
        let (changes, received) = mpsc::unbounded_channel();
        let worker = Worker { table, store, environment: environment(scripts), to_loop };
        Hooks { changes, worker: tokio::spawn(worker.run(call, received)) }
    }

    /// Uses the hooks of reloaded files. Must be called before the controller gets those files.
    pub(crate) fn reconfigure(&self, config: &Config, scripts: &Scripts) {
        self.send(HookChange::Configured(HookEntry::from_config(config)), Some(environment(scripts)));
    }

    pub(crate) fn notify(&self, change: Notification) {
        self.send(HookChange::State(change), None);
    }

    /// Handles [`hearth_controller::Output::MembersStopped`].
    pub(crate) fn on_members_stopped(&self, members: BTreeSet<ResourceId>) {
        self.send(HookChange::Stopped(members), None);
    }

    /// Waits for the last calls.
    pub(crate) async fn finish(self) {
        drop(self.changes);
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, self.worker).await.is_err() {
            tracing::warn!("hearthd is exiting before all programs of notify:: have been called");
        }
    }

    fn send(&self, change: HookChange, environment: Option<Environment>) {
        // The worker ends only after the sender has been dropped.
        let _ = self.changes.send((change, environment));
    }
}

fn environment(scripts: &Scripts) -> Environment {
    scripts.base_environment().into_iter().map(|(name, value)| (name.into(), value)).collect()
}

struct Worker {
    table: HookTable,
    store: Store,
    environment: Environment,
    to_loop: LoopSender,
}

impl Worker {
    async fn run(mut self, inherited: Option<Call>, mut changes: mpsc::UnboundedReceiver<Message>) {
        self.watch_retired();
        if let Some(Call { pid, started, deadline }) = inherited {
            // Otherwise the old call could end after the next one, and leave its outdated state behind.
            Leader { pid, started }.wait_or_terminate(deadline.since(clock::now())).await;
        }
        self.store.save(&self.table, None);

        loop {
            let change = tokio::select! {
                biased;
                change = changes.recv() => change,
                () = sleep_until(self.table.next_retry_at()) => {
                    self.make_due_calls().await;
                    continue;
                }
            };
            let Some(change) = change else { break };
            self.apply(change);

            // A daemon that is exiting has time only for the final states.
            let is_outdated = changes.len() > if changes.is_closed() { 0 } else { MAX_QUEUED_CHANGES };
            if !is_outdated {
                self.make_due_calls().await;
            }
        }
        self.store.close().await;
    }

    fn apply(&mut self, (change, environment): Message) {
        // An adoption causes no call, so the table would not be saved otherwise.
        let is_adoption = matches!(&change, HookChange::State(change) if change.is_adopted);
        self.table.apply(change);
        if is_adoption || environment.is_some() {
            self.store.save(&self.table, None);
        }
        if let Some(environment) = environment {
            self.environment = environment;
            self.watch_retired();
        }
    }

    fn watch_retired(&self) {
        self.table.retired_members().for_each(|members| self.to_loop.send_input(Input::WatchMembers(members.clone())));
    }

    async fn make_due_calls(&mut self) {
        while let Some((index, state)) = self.table.next_call(clock::now()) {
            let entry = self.table.begin_call(index);
            self.store.save(&self.table, None);
            let result = self.call(&entry, state).await;
            let retry_after = self.table.end_call(index, result.is_ok(), clock::now());
            self.store.save(&self.table, None);
            if let Err(error) = result {
                self.report(&entry, state, &format!("{error:#}"), retry_after);
            }
        }
    }

    async fn call(&mut self, entry: &HookEntry, state: HookState) -> anyhow::Result<String> {
        let hook = &entry.hook;
        if entry.is_retired && !Path::new(&hook.program).exists() {
            tracing::info!(
                "the removed hook {} is not called for {} STOP: its program is gone",
                hook.program,
                entry.name
            );
            return Ok(String::new());
        }

        let standard_args = ["INSTANCE", &entry.name, state.as_str(), &entry.priority.to_string()].map(OsString::from);
        let args = hook.args.iter().map(OsString::from).chain(standard_args).collect();
        let (program, environment) = (Path::new(&hook.program), self.environment.clone());
        let deadline = clock::now() + hook.timeout;
        let mut save_call =
            |Leader { pid, started }| self.store.save(&self.table, Some(Call { pid, started, deadline }));
        hearth_agents::process::run_program(program, args, environment, hook.timeout, &mut save_call).await
    }

    fn report(&self, entry: &HookEntry, state: HookState, reason: &str, retry_after: Option<Duration>) {
        let (program, reason) = (entry.hook.program.clone(), crate::secrets::mask_external(reason));
        let text = format!("The hook {program} failed for {} {}: {reason}.", entry.name, state.as_str());
        match retry_after {
            Some(delay) if entry.failures > 0 => tracing::warn!("{text} It will be called again in {delay:?}."),
            Some(_) => {
                // The controller may have ended already.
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
