//! The readiness tests that involve the network or the owner: the probes of addresses and ports, and requests to the running service.

use super::TestInputs;
use super::drivers::is_service;
use super::round::Round;
use hearth_agents::readiness::{attempt_check, is_port_taken};
use hearth_api::{FileOperation, FileResult};
use hearth_net::is_neighbour_answering;
use hearth_types::resource::check::HealthCheck;
use hearth_types::{GroupId, GroupSpec, NodeName, Readiness, ReadinessError, ResourceSpec};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

/// The time for which a backup node waits for the running service.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// The time for which the owner waits. It is shorter, so that a slow service does not look like a blocked one.
const OWNER_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of services that may fail to answer before a round skips the others. Each costs up to 10 s.
const MAX_FAILED_REQUESTS: usize = 3;

/// Runs a network check or `ready::` test of a group for another node. Returns whether it has passed, or `None` if there is none.
pub(super) async fn run_for_peer(
    TestInputs { config, scripts, .. }: &TestInputs,
    group: &GroupId,
    name: &str,
) -> Option<bool> {
    let member = config.resources.resource(&name.into()).filter(|(_, spec)| spec.is_check());
    let args = match member {
        Some((_, spec)) => spec.args.clone(),
        None => HealthCheck::parse_arguments(config.readiness_tests.get(group)?.iter().find(|token| *token == name)?),
    };
    let check = HealthCheck::parse(&args).ok().filter(|check| check.server().is_some())?;
    Some(attempt_check(scripts, &check, OWNER_TIMEOUT).await.is_ok())
}

impl Round<'_> {
    /// Returns whether a network check or `ready::` test passes on the owner, or `None` if that is unknown.
    pub(super) async fn passes_on(&self, owner: &NodeName, group: &GroupSpec, name: &str) -> Option<bool> {
        let result = self.peers.run_on_node(owner, FileOperation::RunCheck(group.id.to_string(), name.into())).await;
        if let FileResult::CheckPassed(has_passed) = result { Some(has_passed) } else { None }
    }

    /// Runs a network check of a virtual IP from this node, as a client would. It fails only if it passes on the owner between two
    /// failures here. Returns `None` for other resources, and if a router lies between, which may filter this node but no client.
    pub(super) async fn request_service(
        &mut self,
        group: &GroupSpec,
        spec: &ResourceSpec,
        owner: &NodeName,
    ) -> Option<Readiness> {
        let check = HealthCheck::parse(&spec.args)
            .ok()
            .filter(|_| spec.is_check() && self.failed_requests < MAX_FAILED_REQUESTS)?;
        let ip: IpAddr = check.server()?.host.parse().ok()?;
        if !self.context.is_virtual_ip(ip) || !self.context.network.is_neighbour(ip) {
            return None;
        }

        let request = || attempt_check(self.context.scripts, &check, REQUEST_TIMEOUT);
        if request().await.is_ok() {
            return Some(Ok(()));
        }
        self.failed_requests += 1;
        self.passes_on(owner, group, spec.id.as_str()).await.filter(|has_passed| *has_passed)?;
        Some(request().await.map_err(|error| ReadinessError::Failed(format!("{error:#}"))))
    }

    /// Tests whether a virtual IP answers through the interface that this node would use, which finds a missing VLAN. Returns
    /// `None` for other resources, and for an address that is routed to its owner.
    pub(super) fn probe_address(&mut self, group: &GroupSpec, spec: &ResourceSpec) -> Option<Readiness> {
        let (address, network, addressing) = (spec.address()?, self.context.network, &self.config.addressing);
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
    pub(super) async fn test_port(
        &self,
        group: &GroupSpec,
        spec: &ResourceSpec,
        owner: &NodeName,
    ) -> Option<Readiness> {
        let check = HealthCheck::parse(&spec.args)
            .ok()
            .filter(|_| spec.is_check() && group.resources.iter().any(is_service))?;
        let server = check.server()?;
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
