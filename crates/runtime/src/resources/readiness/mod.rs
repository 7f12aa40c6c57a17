//! Keeps testing whether this node could start the groups that it is not running.
//!
//! The tests have their own thread, because a file system may hang. A start or a change of the placement cancels them.

pub(crate) mod drivers;
mod round;

use crate::admin::deploy::DeployService;
use crate::config::files::LocalEnvironment;
use crate::messages::LoopSender;
use anyhow::Context;
use hearth_agents::readiness::owns_port;
use hearth_agents::script::Scripts;
use hearth_config::Config;
use hearth_control::{GroupReadiness, RunState, Status};
use hearth_controller::Input;
use hearth_net::AddressAgent;
use hearth_types::{GroupId, NodeName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

/// The shortest pause between two rounds of tests.
const MIN_PAUSE: Duration = Duration::from_secs(10);
/// The longest pause between two rounds.
const MAX_PAUSE: Duration = Duration::from_secs(300);
/// The longest pause while a test is failing, so that a repair is noticed soon.
const MAX_PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(20);
/// The ratio of a pause to the duration of the round before it, which bounds the cost of slow or many tests.
const PAUSE_FACTOR: u32 = 200;
/// The time from a change to the next round, so that the tests do not slow down a failover.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// The inputs of a round of tests.
#[derive(Clone)]
struct TestInputs {
    config: Arc<Config>,
    scripts: Arc<Scripts>,
    /// The groups that are running on other nodes, each with its owner.
    remote_groups: BTreeMap<GroupId, NodeName>,
}

type ResultSender = oneshot::Sender<Vec<GroupReadiness>>;

/// A handle to the thread that runs the readiness tests.
#[derive(Clone)]
pub(crate) struct ReadinessTester {
    inputs: watch::Sender<TestInputs>,
    requests: mpsc::Sender<ResultSender>,
}

/// The receiving ends of a [`ReadinessTester`].
pub(crate) struct ReadinessWorker {
    inputs: watch::Receiver<TestInputs>,
    requests: mpsc::Receiver<ResultSender>,
}

impl ReadinessTester {
    pub(crate) fn new(config: &Config, scripts: Scripts) -> (ReadinessTester, ReadinessWorker) {
        let (config, scripts) = (Arc::new(config.clone()), Arc::new(scripts));
        let (inputs, requests) =
            (watch::channel(TestInputs { config, scripts, remote_groups: BTreeMap::new() }), mpsc::channel(1));
        (
            ReadinessTester { inputs: inputs.0, requests: requests.0 },
            ReadinessWorker { inputs: inputs.1, requests: requests.1 },
        )
    }

    pub(crate) fn reconfigure(&self, config: &Config, scripts: Scripts) {
        self.inputs
            .send_modify(|inputs| (inputs.config, inputs.scripts) = (Arc::new(config.clone()), Arc::new(scripts)));
    }

    /// Learns from a status which groups are running on other nodes.
    pub(crate) fn observe(&self, status: &Status) {
        let running = status.groups.iter().filter(|group| group.state == RunState::Started);
        let owners = running.filter_map(|group| Some((group.id.as_str(), group.node.as_ref()?)));
        let remote =
            owners.filter(|(_, owner)| **owner != status.local).map(|(id, owner)| (id.into(), NodeName::new(owner)));
        let remote: BTreeMap<GroupId, NodeName> = remote.collect();
        self.inputs
            .send_if_modified(|inputs| std::mem::replace(&mut inputs.remote_groups, remote) != inputs.remote_groups);
    }

    /// Cancels the tests in progress, so that a start does not wait for them.
    pub(crate) fn interrupt(&self) {
        self.inputs.send_modify(|_| {});
    }

    /// Runs all tests now.
    pub(crate) async fn test_now(&self) -> anyhow::Result<Vec<GroupReadiness>> {
        let (sender, results) = oneshot::channel();
        self.requests.send(sender).await.ok().context("hearthd is stopping")?;
        results.await.context("hearthd is stopping")
    }

    /// Returns true if a service of a group is listening on `port` on this node.
    pub(crate) async fn owns_port(&self, group: &str, port: u16) -> bool {
        let TestInputs { config, scripts, .. } = self.inputs.borrow().clone();
        for spec in
            config.resources.groups.iter().filter(|spec| spec.id.as_str() == group).flat_map(|spec| &spec.resources)
        {
            if drivers::is_service(spec) && owns_port(&scripts, spec, port).await {
                return true;
            }
        }
        false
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
            if std::mem::replace(&mut reported, failures.iter().map(without_digits).collect()) != reported {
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
