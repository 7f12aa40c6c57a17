//! Keeps testing whether this node could start the groups that it is not running.
//!
//! Each round of tests has its own thread, because a file system may hang. A start, a stop or a change of the placement makes them begin again.

pub(crate) mod drivers;
mod network;
mod new_files;
mod round;
mod worker;

use anyhow::Context;
use hearth_agents::readiness::owns_port;
use hearth_agents::script::Scripts;
use hearth_api::GroupReadiness;
use hearth_config::Config;
use hearth_controller::RemoteGroups;
use hearth_types::{GroupId, NodeName};
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot, watch};

/// The inputs of a round of tests.
#[derive(Clone)]
struct TestInputs {
    config: Arc<Config>,
    scripts: Arc<Scripts>,
    /// The groups of other nodes, or `None` while this node is not a member.
    remote_groups: Option<RemoteGroups>,
}

type ResultSender = oneshot::Sender<Vec<GroupReadiness>>;

/// A handle to the thread that runs the readiness tests.
#[derive(Clone)]
pub(crate) struct ReadinessTester {
    inputs: watch::Sender<TestInputs>,
    requests: mpsc::Sender<ResultSender>,
    copy: watch::Sender<new_files::CopyState>,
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
            (watch::channel(TestInputs { config, scripts, remote_groups: None }), mpsc::channel(1));
        (
            ReadinessTester { inputs: inputs.0, requests: requests.0, copy: watch::Sender::default() },
            ReadinessWorker { inputs: inputs.1, requests: requests.1 },
        )
    }

    pub(crate) fn reconfigure(&self, config: &Config, scripts: Scripts) {
        self.inputs
            .send_modify(|inputs| (inputs.config, inputs.scripts) = (Arc::new(config.clone()), Arc::new(scripts)));
    }

    /// Learns the groups of other nodes from a review. `None` means that this node is not a member.
    pub(crate) fn observe(&self, remote: Option<RemoteGroups>) {
        self.inputs
            .send_if_modified(|inputs| std::mem::replace(&mut inputs.remote_groups, remote) != inputs.remote_groups);
    }

    /// Cancels the tests in progress, so that a start does not wait for them, and repeats them soon.
    pub(crate) fn retest(&self) {
        self.inputs.send_modify(|_| {});
    }

    /// Returns the running configuration.
    pub(crate) fn config(&self) -> Arc<Config> {
        self.inputs.borrow().config.clone()
    }

    /// Returns the groups with shared files that other nodes are running, each with its owner.
    pub(crate) fn remote_sharing_groups(&self) -> Vec<(GroupId, NodeName)> {
        let TestInputs { config, remote_groups, .. } = &*self.inputs.borrow();
        let sharing = config.readiness_tests.keys().filter(|group| !config.shared_paths(group).is_empty());
        sharing.filter_map(|group| Some((group.clone(), remote_groups.as_ref()?.running.get(group)?.clone()))).collect()
    }

    /// Makes a resource that is running on this node read its files again. Returns false if it has no such action.
    pub(crate) async fn reload_service(&self, id: &str) -> anyhow::Result<bool> {
        let TestInputs { config, scripts, .. } = self.inputs.borrow().clone();
        let mut spec =
            config.resources.resource(&id.into()).context("that node has not loaded the resource")?.1.clone();
        config.addressing.interface_names.localize(&mut spec);
        hearth_agents::script::reload_service(&scripts, &spec).await
    }

    /// Runs all tests now.
    pub(crate) async fn test_now(&self) -> anyhow::Result<Vec<GroupReadiness>> {
        let (sender, results) = oneshot::channel();
        self.requests.send(sender).await.ok().context("hearthd is stopping")?;
        results.await.context("hearthd is stopping")
    }

    /// Returns true if a network check or `ready::` test of a group passes promptly on this node.
    pub(crate) async fn run_check(&self, group: &str, name: &str) -> anyhow::Result<bool> {
        let inputs = self.inputs.borrow().clone();
        network::run_for_peer(&inputs, &group.into(), name).await.context("this node has no such check")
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
