//! The thread that runs the readiness tests at intervals.

use super::{ReadinessWorker, TestInputs, drivers, round};
use crate::admin::deploy::DeployService;
use crate::config::files::LocalEnvironment;
use crate::messages::LoopSender;
use hearth_controller::Input;
use hearth_net::AddressAgent;
use hearth_types::GroupId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The shortest pause between two rounds of tests.
const MIN_PAUSE: Duration = Duration::from_secs(10);
/// The longest pause between two rounds.
const MAX_PAUSE: Duration = Duration::from_secs(300);
/// The longest pause while a test is failing, so that a repair is noticed soon.
const MAX_PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(20);
/// The pause after a group's first failure. It is short, so that a fault that has already ended causes no alert.
const PAUSE_AFTER_NEW_FAILURE: Duration = Duration::from_secs(6);
/// The ratio of a pause to the duration of the round before it, which bounds the cost of slow or many tests.
const PAUSE_FACTOR: u32 = 200;
/// The time from a change to the next round, so that the tests do not slow down a failover.
const SETTLE_TIME: Duration = Duration::from_secs(2);

impl ReadinessWorker {
    /// Starts the thread.
    pub(crate) fn spawn(
        self,
        peers: DeployService,
        agent: Arc<AddressAgent>,
        to_loop: LoopSender,
    ) -> std::io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.spawn(report_missing_agents(self.inputs.clone(), to_loop.clone()));
        std::thread::Builder::new()
            .name("readiness".into())
            .spawn(move || runtime.block_on(self.run(&peers, &agent, &to_loop)))
            .map(drop)
    }

    async fn run(mut self, peers: &DeployService, agent: &AddressAgent, to_loop: &LoopSender) {
        let (mut reported, mut due_at, mut requesters) = (BTreeMap::new(), Instant::now() + SETTLE_TIME, Vec::new());
        to_loop.send_input(Input::Readiness(BTreeMap::new()));
        loop {
            tokio::select! {
                () = tokio::time::sleep_until(due_at) => {}
                Some(requester) = self.requests.recv() => requesters.push(requester),
                Ok(()) = self.inputs.changed() => {
                    due_at = due_at.min(Instant::now() + SETTLE_TIME);
                    continue;
                }
            }

            let (inputs, began_at) = (self.inputs.borrow_and_update().clone(), Instant::now());
            let results = tokio::select! {
                results = round::test_groups(&inputs, peers, agent) => Some(results),
                Ok(()) = self.inputs.changed() => None,
            };
            let Some(results) = results.filter(|_| !self.inputs.has_changed().unwrap_or(false)) else {
                due_at = Instant::now() + SETTLE_TIME;
                continue;
            };

            let failures =
                results.iter().filter_map(|result| Some((result.group.as_str().into(), result.failure()?.to_owned())));
            let failures: BTreeMap<GroupId, String> = failures.collect();
            let max_pause = if failures.is_empty() { MAX_PAUSE } else { MAX_PAUSE_AFTER_FAILURE };
            due_at = Instant::now() + (began_at.elapsed() * PAUSE_FACTOR).clamp(MIN_PAUSE, max_pause);

            // A reason may contain a time or a process id, which must not cause a write in every round.
            let without_digits =
                |(group, reason): (&GroupId, &String)| (group.clone(), reason.replace(char::is_numeric, ""));
            let previous = std::mem::replace(&mut reported, failures.iter().map(without_digits).collect());
            if reported.keys().any(|group| !previous.contains_key(group)) {
                due_at = Instant::now() + PAUSE_AFTER_NEW_FAILURE;
            }
            if previous != reported {
                to_loop.send_input(Input::Readiness(failures));
            }
            requesters.drain(..).for_each(|requester| drop(requester.send(results.clone())));
        }
    }
}

/// Reports the agents that this node lacks, after each reload and periodically, because a package can be removed at any time.
async fn report_missing_agents(mut inputs: watch::Receiver<TestInputs>, to_loop: LoopSender) {
    let mut reported = BTreeSet::new();
    while inputs.has_changed().is_ok() {
        let TestInputs { config, scripts, .. } = inputs.borrow().clone();
        let missing = drivers::missing_agents(&config, &LocalEnvironment::new(&scripts.ha_dir));
        for resource in missing.difference(&reported).cloned() {
            tracing::warn!(
                "{resource} cannot start on this node: its script is not installed here, or its unit is masked"
            );
            to_loop.send_input(Input::AddressInterface { resource, interface: None });
        }
        for resource in reported.difference(&missing).cloned() {
            tracing::info!("the script of {resource} is now available");
            to_loop.send_input(Input::AddressInterface { resource, interface: Some(String::new()) });
        }
        reported = missing;
        let _ = tokio::time::timeout(MIN_PAUSE, inputs.wait_for(|new| !Arc::ptr_eq(&new.config, &config))).await;
    }
}
