//! The thread that runs the readiness tests at intervals.

use super::{ReadinessWorker, RemoteGroups, TestInputs, drivers, round};
use crate::admin::deploy::DeployService;
use crate::config::files::LocalEnvironment;
use crate::messages::LoopSender;
use hearth_agents::reason_filter::ReasonFilter;
use hearth_api::GroupReadiness;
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
/// The time after which a node that has joined repeats an interrupted first round. It doubles up to [`SETTLE_TIME`].
const FIRST_RETRY_TIME: Duration = Duration::from_millis(20);

/// The reason for each group whose test is failing.
type Failures = BTreeMap<GroupId, String>;

impl ReadinessWorker {
    /// Starts the thread.
    pub(crate) fn spawn(
        self,
        peers: DeployService,
        agent: Arc<AddressAgent>,
        to_loop: LoopSender,
    ) -> std::io::Result<()> {
        // This precedes the results of the node's probes, so that no peer counts on it before its tests have run.
        to_loop.send_input(Input::ReadinessUnknown);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.spawn(report_missing_agents(self.inputs.clone(), to_loop.clone()));
        std::thread::Builder::new()
            .name("readiness".into())
            .spawn(move || runtime.block_on(self.run(&peers, &agent, &to_loop)))
            .map(drop)
    }

    async fn run(mut self, peers: &DeployService, agent: &AddressAgent, to_loop: &LoopSender) {
        let (mut due_at, mut requesters) = (Instant::now(), Vec::new());
        // The health is degraded until the first results are reported, so the first round begins without a delay.
        let (mut reported, mut settle_time): (Option<Failures>, _) = (None, Duration::ZERO);
        let mut reasons = ReasonFilter::new(String::new(), due_at.into_std());
        loop {
            tokio::select! {
                () = tokio::time::sleep_until(due_at) => {}
                Some(requester) = self.requests.recv() => requesters.push(requester),
                Ok(()) = self.inputs.changed() => {
                    due_at = due_at.min(Instant::now() + settle_time);
                    continue;
                }
            }

            let (inputs, began_at) = (self.inputs.borrow_and_update().clone(), Instant::now());
            let results = tokio::select! {
                results = round::test_groups(&inputs, peers, agent) => Some(results),
                Ok(()) = self.inputs.changed() => None,
            };
            let Some(results) = results.filter(|_| !self.inputs.has_changed().unwrap_or(false)) else {
                settle_time = (settle_time * 2).clamp(FIRST_RETRY_TIME, SETTLE_TIME);
                due_at = Instant::now() + settle_time;
                continue;
            };

            let previous = reported.take();
            reported = inputs.remote_groups.map(|remote| current_failures(&results, previous.as_ref(), &remote));
            settle_time = if reported.is_some() { SETTLE_TIME } else { Duration::ZERO };
            due_at = Instant::now() + pause_after_round(began_at.elapsed(), previous.as_ref(), reported.as_ref());
            let is_new = previous.as_ref().map(failed_groups) != reported.as_ref().map(failed_groups);
            let (text, now) = (format!("{reported:?}"), Instant::now().into_std());
            if is_new {
                reasons = ReasonFilter::new(text.clone(), now);
            }
            if is_new || reasons.record_reason(text, now) {
                to_loop.send_input(reported.clone().map_or(Input::ReadinessUnknown, Input::Readiness));
            }
            requesters.drain(..).for_each(|requester| drop(requester.send(results.clone())));
        }
    }
}

/// Returns the failures of a round, and the earlier failures of the groups that are stopping or starting.
fn current_failures(results: &[GroupReadiness], previous: Option<&Failures>, remote: &RemoteGroups) -> Failures {
    let kept = previous.into_iter().flatten().filter(|(group, _)| remote.changing.contains(*group));
    let found = results.iter().filter_map(|result| Some((result.group.as_str().into(), result.failure()?.to_owned())));
    kept.map(|(group, reason)| (group.clone(), reason.clone())).chain(found).collect()
}

/// Returns the time until the next round.
fn pause_after_round(duration: Duration, previous: Option<&Failures>, current: Option<&Failures>) -> Duration {
    let failed = || current.into_iter().flat_map(Failures::keys);
    if failed().any(|group| previous.is_none_or(|previous| !previous.contains_key(group))) {
        return PAUSE_AFTER_NEW_FAILURE;
    }
    let max_pause = if failed().next().is_none() { MAX_PAUSE } else { MAX_PAUSE_AFTER_FAILURE };
    (duration * PAUSE_FACTOR).clamp(MIN_PAUSE, max_pause)
}

fn failed_groups(failures: &Failures) -> Vec<&GroupId> {
    failures.keys().collect()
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
