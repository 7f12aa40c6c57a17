//! Finds the package upgrade, probe port or address provider that keeps clients from a running group.

use super::Cluster;
use hearth_api::FindingKind;
use hearth_api::FindingSeverity::{self, Degraded, Failed};
use hearth_scheduler::ProviderStatus;
use hearth_types::{GroupId, NodeFact, ResourceSpec};

/// Returns why clients cannot reach a group that is running on `node`, and how serious that is. `fact` looks up that node's facts.
pub(crate) fn unreachable_finding<'a>(
    cluster: &Cluster,
    members: &[ResourceSpec],
    (group, node): (&GroupId, &str),
    fact: impl Fn(NodeFact<'_>) -> Option<&'a str>,
) -> Option<(FindingSeverity, FindingKind)> {
    if fact(NodeFact::Upgrading(group.as_str())).is_some() {
        return Some((Degraded, FindingKind::AwaitsPackage { node: node.to_string() }));
    }
    let addressing = &cluster.config().addressing;
    let mut ports = addressing.probes.iter().filter(|(_, id)| *id == group);
    let closed = ports.find_map(|(&port, _)| {
        let error = fact(NodeFact::ProbePort(port))?.to_owned();
        Some((Failed, FindingKind::ProbePortClosed { port, node: node.to_string(), error }))
    });
    let mut providers = members.iter().filter_map(|member| addressing.providers.get(&member.id));
    closed.or_else(|| {
        providers.find_map(|provider| {
            let ip = provider.address.ip;
            let (reported, error) = fact(NodeFact::Provider(ip))
                .and_then(ProviderStatus::decode)
                .unwrap_or((ProviderStatus::Waiting, None));
            let (node, is_overdue) = (node.to_string(), reported == ProviderStatus::Overdue);
            let error = error
                .filter(|error| !error.is_empty() && (is_overdue || reported == ProviderStatus::Waiting))
                .map(str::to_owned);
            match reported {
                ProviderStatus::Here | ProviderStatus::Unknown => None,
                ProviderStatus::Yielded => Some((Failed, FindingKind::AddressYielded { ip, node })),
                _ => Some((
                    if is_overdue || error.is_some() { Failed } else { Degraded },
                    FindingKind::AwaitsProvider { ip, node, error, is_overdue },
                )),
            }
        })
    })
}
