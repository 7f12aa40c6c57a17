//! Keeps one task running for each check of `needs::` and `prefers::`.

use crate::messages::LoopSender;
use hearth_agents::node_check;
use hearth_agents::script::Scripts;
use hearth_config::InterfaceNames;
use hearth_controller::Input;
use hearth_types::resource::check::CheckSchedule;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::task::JoinHandle;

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
                let watch = async move {
                    let report = |result: anyhow::Result<()>| {
                        let result = result.map_err(|error| format!("{error:#}"));
                        to_loop.send_input(Input::CheckResult { name: name.clone(), result });
                    };
                    node_check::run_periodically(scripts, &token, schedule, report).await;
                };
                (schedule, tokio::spawn(watch))
            });
        }
    }
}
