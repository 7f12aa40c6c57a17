//! Keeps one task running for each check of `needs::` and `prefers::`.

use crate::messages::LoopSender;
use hearth_agents::node_check;
use hearth_agents::script::{Scripts, is_system_stopping};
use hearth_config::InterfaceNames;
use hearth_controller::Input;
use hearth_types::resource::check::CheckSchedule;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

/// The longest time by which asking systemd for its state may delay the report of a failure.
const SYSTEM_STATE_TIMEOUT: Duration = Duration::from_millis(250);

/// The tasks that run the `needs::` and `prefers::` checks of this node.
pub(crate) struct NodeChecks {
    to_loop: LoopSender,
    /// The local names of interfaces, which a reload cannot change.
    names: InterfaceNames,
    scripts: watch::Sender<Arc<Scripts>>,
    tasks: BTreeMap<String, (CheckSchedule, JoinHandle<()>)>,
}

impl NodeChecks {
    pub(crate) fn new(scripts: Scripts, names: InterfaceNames, to_loop: LoopSender) -> NodeChecks {
        NodeChecks { to_loop, names, scripts: watch::Sender::new(Arc::new(scripts)), tasks: BTreeMap::new() }
    }

    /// Makes later runs of the checks use the environment of a reloaded configuration.
    pub(crate) fn reconfigure(&self, scripts: Scripts) {
        self.scripts.send_replace(Arc::new(scripts));
    }

    /// Starts and aborts tasks so that exactly `checks` are running. An unchanged check keeps its counts of consecutive
    /// passes and failures.
    pub(crate) fn set_checks(&mut self, checks: BTreeMap<String, CheckSchedule>) {
        self.tasks.retain(|name, (schedule, task)| {
            let is_kept = checks.get(name) == Some(schedule);
            if !is_kept {
                task.abort();
            }
            is_kept
        });
        for (name, schedule) in checks {
            self.tasks.entry(name.clone()).or_insert_with(|| {
                let (scripts, to_loop) = (self.scripts.subscribe(), self.to_loop.clone());
                let token = self.names.local_check(&name);
                (schedule, tokio::spawn(watch_check(scripts, (name.clone(), token), schedule, to_loop)))
            });
        }
    }
}

/// Runs the check `name`, which is `token` on this node, and reports its results to the core loop.
///
/// At shutdown, systemd may stop the checked service before hearthd. That is not a fault, so the daemon then begins its
/// own shutdown, which moves the groups away.
async fn watch_check(
    scripts: watch::Receiver<Arc<Scripts>>,
    (name, token): (String, String),
    schedule: CheckSchedule,
    to_loop: LoopSender,
) {
    let (sender, mut results) = mpsc::unbounded_channel();
    // The receiver lives as long as the check.
    let check = node_check::run_periodically(scripts.clone(), &token, schedule, |result| drop(sender.send(result)));
    let forward = async {
        while let Some(result) = results.recv().await {
            let scripts = scripts.borrow().clone();
            let is_stopping = tokio::time::timeout(SYSTEM_STATE_TIMEOUT, is_system_stopping(&scripts));
            to_loop.send_input(match result {
                Err(_) if is_stopping.await == Ok(true) => Input::Shutdown { by: "systemd".into() },
                result => {
                    Input::CheckResult { name: name.clone(), result: result.map_err(|error| format!("{error:#}")) }
                }
            });
        }
    };
    tokio::join!(check, forward);
}
