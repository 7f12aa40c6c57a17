//! One round of readiness tests: those of the drivers, the tests of the network, and the services' own tests.

use super::drivers::{HostFacts, is_service, members_to_test};
use super::{RemoteGroups, TestInputs};
use crate::admin::deploy::DeployService;
use hearth_agents::readiness::ReadinessContext;
use hearth_api::ReadinessTest;
use hearth_config::Config;
use hearth_types::output::to_single_line;
use hearth_types::{GroupId, GroupSpec, NodeName, Readiness, ReadinessError, ResourceSpec, TestFault};
use std::collections::BTreeMap;
use tokio::sync::mpsc;

/// The progress of a round, which shows the test that hangs.
pub(super) enum Progress {
    /// The test of this subject has begun.
    Began(GroupId, String),
    /// The last test that began has ended. The fault applies if it has failed.
    Ended(ReadinessTest, TestFault),
}

/// Tests each group that is running on another node and could move to this one.
pub(super) async fn test_groups(
    inputs: &TestInputs,
    peers: &DeployService,
    agent: &hearth_net::AddressAgent,
    progress: &mpsc::UnboundedSender<Progress>,
) {
    let Some(RemoteGroups { running, .. }) = &inputs.remote_groups else { return };
    let config = &*inputs.config;
    // The instances of a clone are monitored instead.
    let groups = config.permitted_groups().filter(|group| group.clone_role().is_none());
    let groups: Vec<_> = groups.filter_map(|group| Some((group, running.get(&group.id)?))).collect();
    if groups.is_empty() {
        return;
    }

    let host = HostFacts::read(config, |group| !group.is_instance() && running.contains_key(&group.id));
    let context = host.context(&inputs.scripts, true);
    let mut members = groups.iter().flat_map(|(group, _)| &group.resources);
    let gate_failure = members.any(|spec| spec.address().is_some()).then(|| agent.test_gate()).flatten();
    let mut round =
        Round { config, context, peers, gate_failure, probed_interfaces: BTreeMap::new(), failed_requests: 0 };
    for (group, owner) in groups {
        round.test_group(group, owner, progress).await;
    }
}

/// Returns the `ready::` words of a group.
pub(super) fn own_tests<'a>(config: &'a Config, group: &GroupId) -> impl Iterator<Item = &'a String> + use<'a> {
    config
        .readiness_tests
        .get(group)
        .into_iter()
        .flatten()
        .filter(|word| hearth_config::paths_of(word).next().is_none())
}

/// The result of a test, with the place of the fault if it has failed.
pub(super) type Verdict = (Readiness<&'static str>, TestFault);

pub(super) struct Round<'a> {
    pub config: &'a Config,
    pub context: ReadinessContext<'a>,
    pub peers: &'a DeployService,
    /// The reason why the address gate would not open.
    gate_failure: Option<String>,
    /// The result of the probe on each interface, by its index. One virtual IP stands for all others there.
    pub probed_interfaces: BTreeMap<u32, Readiness>,
    /// The number of running services that have not answered this node.
    pub failed_requests: usize,
}

impl Round<'_> {
    async fn test_group(&mut self, group: &GroupSpec, owner: &NodeName, progress: &mpsc::UnboundedSender<Progress>) {
        let config = self.config;
        let begin = |subject: &str| {
            let subject = crate::secrets::mask(subject).to_string();
            _ = progress.send(Progress::Began(group.id.clone(), subject.clone()));
            move |(outcome, fault): Verdict| {
                let mut test = ReadinessTest::new(&subject, outcome);
                test.text = to_single_line(&crate::secrets::mask_external(&test.text));
                _ = progress.send(Progress::Ended(test, fault));
            }
        };

        for (spec, context) in members_to_test(config, group, self.context) {
            begin(spec.id.as_str())(self.test_member(group, &spec, context, owner).await);
        }
        let context = ReadinessContext { follows_script: group.resources.iter().any(is_service), ..self.context };
        for hook in config.hooks.get(&group.id).into_iter().flatten() {
            let end = begin(&format!("notify::{}", hook.program));
            let outcome = match hook.script_name() {
                Some(name) => context.test_named_script(name),
                None => context.test_program(&hook.program),
            };
            end((outcome.map(|()| "its program is installed"), TestFault::Node));
        }
        for token in own_tests(config, &group.id) {
            let end = begin(token);
            let outcome = self.context.test_service(&config.addressing.interface_names.local_check(token)).await;
            // A server that the owner cannot reach either is no reason to keep the group there.
            let is_shared = outcome.is_err() && self.passes_on(owner, group, token).await == Some(false);
            end((outcome.map(|()| "it has succeeded"), if is_shared { TestFault::Path } else { TestFault::Node }));
        }
        let paths = config.shared_paths(&group.id);
        if !paths.is_empty() {
            begin(&format!("files::{}", paths.join("::")))(self.peers.test_files(&group.id, owner).await);
        }
    }

    async fn test_member(
        &mut self,
        group: &GroupSpec,
        spec: &ResourceSpec,
        context: ReadinessContext<'_>,
        owner: &NodeName,
    ) -> Verdict {
        let outcome = match self.test_port(group, spec, owner).await {
            Some(result) => result.map(|()| "its port is free"),
            None => context.test_resource(spec).await,
        };
        if let Some(reason) = self.gate_failure.clone().filter(|_| outcome.is_ok() && spec.address().is_some()) {
            return (Err(ReadinessError::Failed(reason)), TestFault::Node);
        }
        if let Some(result) = outcome.is_ok().then(|| self.probe_address(group, spec)).flatten() {
            return (result.map(|()| "its interface reaches the owner"), TestFault::Path);
        }
        if !matches!(outcome, Err(ReadinessError::Failed(_)))
            && let Some(result) = self.request_service(group, spec, owner).await
        {
            return (result.and(outcome.map(|_| "its port is free, and the owner answers on it")), TestFault::Service);
        }
        (outcome, TestFault::Node)
    }
}
