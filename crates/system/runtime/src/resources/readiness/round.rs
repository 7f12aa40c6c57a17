//! One round of readiness tests: those of the drivers, the probes of addresses and ports, and the services' own tests.

use super::drivers::{HostFacts, is_service, members_to_test};
use super::{RemoteGroups, TestInputs};
use crate::admin::deploy::DeployService;
use hearth_agents::readiness::{ReadinessContext, is_port_taken};
use hearth_api::{FileOperation, FileResult, GroupReadiness, ReadinessTest};
use hearth_config::Config;
use hearth_net::is_neighbour_answering;
use hearth_types::output::to_single_line;
use hearth_types::resource::check::HealthCheck;
use hearth_types::{GroupSpec, NodeName, Readiness, ReadinessError, ResourceSpec};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

/// Tests each group that is running on another node and could move to this one.
pub(super) async fn test_groups(
    inputs: &TestInputs,
    peers: &DeployService,
    agent: &hearth_net::AddressAgent,
) -> Vec<GroupReadiness> {
    let Some(RemoteGroups { running, .. }) = &inputs.remote_groups else { return Vec::new() };
    let config = &*inputs.config;
    // The instances of a clone are monitored instead.
    let groups = config.permitted_groups().filter(|group| group.clone_role().is_none());
    let groups: Vec<_> = groups.filter_map(|group| Some((group, running.get(&group.id)?))).collect();
    if groups.is_empty() {
        return Vec::new();
    }

    let host = HostFacts::read(config, |group| !group.is_instance() && running.contains_key(&group.id));
    let context = host.context(&inputs.scripts, true);
    let mut members = groups.iter().flat_map(|(group, _)| &group.resources);
    let gate_failure = members.any(|spec| spec.address().is_some()).then(|| agent.test_gate()).flatten();
    let mut round = Round { config, context, peers, gate_failure, probed_interfaces: BTreeMap::new() };
    let mut results = Vec::new();
    for (group, owner) in groups {
        let mut tests = round.test_group(group, owner).await;
        tests.iter_mut().for_each(|test| test.text = to_single_line(&crate::secrets::mask_external(&test.text)));
        results.push(GroupReadiness { group: group.id.to_string(), last_ran_ms: None, tests });
    }
    results
}

struct Round<'a> {
    config: &'a Config,
    context: ReadinessContext<'a>,
    peers: &'a DeployService,
    /// The reason why the address gate would not open.
    gate_failure: Option<String>,
    /// The result of the probe on each interface, by its index. One virtual IP stands for all others there.
    probed_interfaces: BTreeMap<u32, Readiness>,
}

impl Round<'_> {
    async fn test_group(&mut self, group: &GroupSpec, owner: &NodeName) -> Vec<ReadinessTest> {
        let (config, mut tests) = (self.config, Vec::new());
        for (spec, context) in members_to_test(config, group, self.context) {
            let outcome = match self.test_port(group, &spec, owner).await {
                Some(result) => result.map(|()| "its port is free"),
                None => context.test_resource(&spec).await.and_then(|verified| {
                    self.probe_address(group, &spec)
                        .map_or(Ok(verified), |result| result.map(|()| "its interface reaches the owner"))
                }),
            };
            tests.push(ReadinessTest::new(spec.id.as_str(), outcome));
        }

        let context = ReadinessContext { follows_script: group.resources.iter().any(is_service), ..self.context };
        for hook in config.hooks.get(&group.id).into_iter().flatten() {
            let outcome = match hook.script_name() {
                Some(name) => context.test_named_script(name),
                None => context.test_program(&hook.program),
            };
            let outcome = outcome.map(|()| "its program is installed");
            tests.push(ReadinessTest::new(&format!("notify::{}", hook.program), outcome));
        }
        for token in config.readiness_tests.get(&group.id).into_iter().flatten() {
            let outcome = self.context.test_service(&config.addressing.interface_names.local_check(token)).await;
            tests.push(ReadinessTest::new(&crate::secrets::mask(token), outcome.map(|()| "it has succeeded")));
        }
        tests
    }

    /// Tests whether a virtual IP answers through the interface that this node would use, which finds a missing VLAN. Returns
    /// `None` for other resources, and for an address that is routed to its owner.
    fn probe_address(&mut self, group: &GroupSpec, spec: &ResourceSpec) -> Option<Readiness> {
        let (address, network, addressing) = (spec.address()?, self.context.network, &self.config.addressing);
        if let Some(reason) = &self.gate_failure {
            return Some(Err(ReadinessError::Failed(reason.clone())));
        }
        let (link, prefix) = network.placement(address).ok()?;
        let is_routed = prefix == if address.ip.is_ipv4() { 32 } else { 128 }
            || addressing.providers.contains_key(&spec.id)
            || addressing.probes.values().any(|probed| *probed == group.id);
        if is_routed || !spec.probe_before_add || !link.has_neighbours() || !link.has_lower_up() {
            return None;
        }

        let (ip, name) = (address.ip, &link.name);
        let probe = || match is_neighbour_answering(network, link, ip) {
            Ok(true) => Ok(()),
            Ok(false) => Err(ReadinessError::Failed(format!(
                "{ip} did not answer on {name} at the last test, so one of the nodes was cut off from that network"
            ))),
            Err(error) => Err(ReadinessError::NotTested(format!("{name} cannot be probed: {error}"))),
        };
        Some(self.probed_interfaces.entry(link.index).or_insert_with(probe).clone())
    }

    /// Tests whether the local port that a check names is free. Returns `None` for any other resource.
    async fn test_port(&self, group: &GroupSpec, spec: &ResourceSpec, owner: &NodeName) -> Option<Readiness> {
        let check = HealthCheck::parse(&spec.args)
            .ok()
            .filter(|_| spec.is_check() && group.resources.iter().any(is_service))?;
        let (HealthCheck::Connect(server) | HealthCheck::Http { server, .. }) = check else { return None };
        let ip: IpAddr =
            if server.host == "localhost" { Ipv4Addr::LOCALHOST.into() } else { server.host.parse().ok()? };
        if !ip.is_loopback() && !self.context.is_virtual_ip(ip) {
            return None;
        }
        if !is_port_taken(ip, server.port) {
            return Some(Ok(()));
        }

        // The check may pass through a proxy that runs on every node.
        let port = server.port;
        Some(Err(match self.peers.run_on_node(owner, FileOperation::OwnsPort(group.id.to_string(), port)).await {
            FileResult::OwnsPort(true) => {
                ReadinessError::Failed(format!("another program is listening on port {port}"))
            }
            _ => ReadinessError::NotTested(format!("port {port} is in use, but the group is not known to need it")),
        }))
    }
}
