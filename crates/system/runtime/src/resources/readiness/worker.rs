//! The thread that runs the readiness tests at intervals.

use super::round::{self, Progress};
use super::{ReadinessWorker, RemoteGroups, TestInputs, drivers};
use crate::admin::deploy::DeployService;
use crate::config::files::LocalEnvironment;
use crate::messages::LoopSender;
use hearth_agents::reason_filter::ReasonFilter;
use hearth_api::{GroupReadiness, ReadinessTest, TestResult};
use hearth_controller::{FailedTests, Input};
use hearth_net::AddressAgent;
use hearth_types::{GroupId, ReadinessError, TestFault};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, spawn_blocking};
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
/// The time after which a test counts as hung. Tests end sooner by their own limits, unless a system call is blocked.
const HANG_TIME: Duration = Duration::from_secs(25);

/// The results of a round.
#[derive(Default)]
struct RoundResults {
    groups: Vec<GroupReadiness>,
    failures: FailedTests,
    /// The thread of the round, if a test has hung.
    hung_thread: Option<JoinHandle<()>>,
}

impl RoundResults {
    fn add(&mut self, group: &GroupId, test: ReadinessTest, fault: TestFault) {
        if test.result == TestResult::Failed && self.failures.get(group).is_none_or(|(earlier, _)| fault < *earlier) {
            self.failures.insert(group.clone(), (fault, test.text.clone()));
        }
        match self.groups.last_mut().filter(|last| last.group == group.as_str()) {
            Some(last) => last.tests.push(test),
            None => self.groups.push(GroupReadiness { group: group.to_string(), last_ran_ms: None, tests: vec![test] }),
        }
    }
}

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

    async fn run(mut self, peers: &DeployService, agent: &Arc<AddressAgent>, to_loop: &LoopSender) {
        let (mut due_at, mut requesters) = (Instant::now(), Vec::new());
        // The health is degraded until the first results are reported, so the first round begins without a delay.
        let (mut reported, mut settle_time): (Option<FailedTests>, _) = (None, Duration::ZERO);
        let mut reasons = ReasonFilter::new(String::new(), due_at.into_std());
        let mut hung_threads: Vec<JoinHandle<()>> = Vec::new();
        loop {
            tokio::select! {
                () = tokio::time::sleep_until(due_at) => {}
                Some(requester) = self.requests.recv() => requesters.push(requester),
                Some(_) = async { Some(hung_threads.last_mut()?.await) } => drop(hung_threads.pop()),
                Ok(()) = self.inputs.changed() => {
                    due_at = due_at.min(Instant::now() + settle_time);
                    continue;
                }
            }

            let (inputs, began_at) = (self.inputs.borrow_and_update().clone(), Instant::now());
            let results = self.run_round(&inputs, peers, agent).await;
            if results.hung_thread.is_none() && self.inputs.has_changed().unwrap_or(false) {
                settle_time = (settle_time * 2).clamp(FIRST_RETRY_TIME, SETTLE_TIME);
                due_at = Instant::now() + settle_time;
                continue;
            }

            let previous = reported.take();
            reported = inputs.remote_groups.map(|remote| current_failures(&results, previous.as_ref(), &remote));
            settle_time = if reported.is_some() { SETTLE_TIME } else { Duration::ZERO };
            // A thread may hang for ever, even after the repair. The pause doubles with each one, which bounds their number.
            hung_threads.retain(|thread| !thread.is_finished());
            let factor = if results.hung_thread.is_some() { 1 << hung_threads.len().min(16) } else { 1 };
            hung_threads.extend(results.hung_thread);
            due_at =
                Instant::now() + pause_after_round(began_at.elapsed(), previous.as_ref(), reported.as_ref()) * factor;
            let is_new = previous.as_ref().map(failed_groups) != reported.as_ref().map(failed_groups);
            let (text, now) = (format!("{reported:?}"), Instant::now().into_std());
            if is_new {
                reasons = ReasonFilter::new(text.clone(), now);
            }
            if is_new || reasons.record_reason(text, now) {
                to_loop.send_input(reported.clone().map_or(Input::ReadinessUnknown, Input::Readiness));
            }
            requesters.drain(..).for_each(|requester| drop(requester.send(results.groups.clone())));
        }
    }

    /// Runs a round on another thread, until it has ended, a test has hung, or the inputs have changed.
    async fn run_round(&self, inputs: &TestInputs, peers: &DeployService, agent: &Arc<AddressAgent>) -> RoundResults {
        let (sender, mut progress) = mpsc::unbounded_channel();
        let (inputs, mut changes, peers, agent) = (inputs.clone(), self.inputs.clone(), peers.clone(), agent.clone());
        let thread = spawn_blocking(move || {
            Handle::current().block_on(async {
                tokio::select! {
                    () = round::test_groups(&inputs, &peers, &agent, &sender) => {}
                    Ok(()) = changes.changed() => {}
                    () = sender.closed() => {}
                }
            })
        });

        let (mut results, mut current) = (RoundResults::default(), None);
        loop {
            match (tokio::time::timeout(HANG_TIME, progress.recv()).await, &current) {
                (Ok(None), _) => return results,
                (Ok(Some(Progress::Began(group, subject))), _) => current = Some((group, subject)),
                (Ok(Some(Progress::Ended(test, fault))), Some((group, _))) => results.add(group, test, fault),
                (Err(_), Some((group, subject))) => {
                    let reason = format!(
                        "the test of {subject} has not ended within {HANG_TIME:?}; a file system may be hanging"
                    );
                    results.add(
                        group,
                        ReadinessTest::new(subject, Err(ReadinessError::Failed(reason))),
                        TestFault::Node,
                    );
                    return RoundResults { hung_thread: Some(thread), ..results };
                }
                (_, None) => {}
            }
        }
    }
}

/// Returns the failures of a round, and the earlier ones of the groups that are stopping or starting, or that a hang has left untested.
fn current_failures(results: &RoundResults, previous: Option<&FailedTests>, remote: &RemoteGroups) -> FailedTests {
    let is_skipped = |group: &GroupId| {
        results.hung_thread.is_some()
            && remote.running.contains_key(group)
            && results.groups.iter().all(|it| it.group != group.as_str())
    };
    let kept = previous.into_iter().flatten().filter(|(group, (fault, _))| {
        *fault != TestFault::Service && (remote.changing.contains(*group) || is_skipped(group))
    });
    kept.chain(&results.failures).map(|(group, failure)| (group.clone(), failure.clone())).collect()
}

/// Returns the time until the next round.
fn pause_after_round(duration: Duration, previous: Option<&FailedTests>, current: Option<&FailedTests>) -> Duration {
    let failed = || current.into_iter().flat_map(FailedTests::keys);
    if failed().any(|group| previous.is_none_or(|previous| !previous.contains_key(group))) {
        return PAUSE_AFTER_NEW_FAILURE;
    }
    let max_pause = if failed().next().is_none() { MAX_PAUSE } else { MAX_PAUSE_AFTER_FAILURE };
    (duration * PAUSE_FACTOR).clamp(MIN_PAUSE, max_pause)
}

fn failed_groups(failures: &FailedTests) -> Vec<(&GroupId, TestFault)> {
    failures.iter().map(|(group, (fault, _))| (group, *fault)).collect()
}

/// Reports the agents that this node lacks, after each reload and periodically, because a package can be removed at any time.
async fn report_missing_agents(mut inputs: watch::Receiver<TestInputs>, to_loop: LoopSender) {
    let mut reported = BTreeSet::new();
    while inputs.has_changed().is_ok() {
        let TestInputs { config, scripts, .. } = inputs.borrow().clone();
        let tested = config.clone();
        let search = spawn_blocking(move || drivers::missing_agents(&tested, &LocalEnvironment::new(&scripts.ha_dir)));
        let Ok(missing) = search.await else { return };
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
