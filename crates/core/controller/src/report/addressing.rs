//! Reports on providers, probe ports and anycast addresses in the status. Their states are node attributes.

use crate::cluster::Cluster;
use crate::report::summary::{Headline, join_names};
use crate::resources::addressing::AnycastStatus;
use hearth_api::{AttributeScope, GroupHealth, GroupView, Health, RunState, Status};
use hearth_cib::ClusterState;
use hearth_config::ProviderConfig;
use hearth_scheduler::ProviderStatus;
use hearth_types::NodeFact;
use hearth_types::NodeName;
use std::net::IpAddr;

/// Returns the digest of this node's local settings, which it publishes as a node attribute. Returns `None` for a witness.
pub(crate) fn local_settings(cluster: &Cluster, state: &ClusterState) -> Option<String> {
    let is_compared = !state.model.is_witness(cluster.local());
    hearth_config::local_settings_digest(cluster.config())
        .filter(|_| is_compared)
        .map(|digest| format!("{digest:016x}"))
}

/// A sentence about an address for the status headline, and the best health that the cluster can have given that
/// finding.
pub(super) struct AddressFinding {
    health: Health,
    text: String,
}

fn node_attribute<'a>(status: &'a Status, node: &str, name: &str) -> Option<&'a str> {
    let is_of_node = |scope: &AttributeScope| matches!(scope, AttributeScope::Run { node: holder } if holder == node);
    status
        .attributes
        .iter()
        .find(|attribute| attribute.name == name && is_of_node(&attribute.of))
        .map(|attribute| attribute.value.as_str())
}

fn online_nodes(status: &Status) -> impl Iterator<Item = &str> {
    status.nodes.iter().filter(|node| node.online).map(|node| node.name.as_str())
}

/// Returns the findings, and marks each running group that clients cannot reach as starting or blocked, which counts as an outage.
pub(super) fn review_addresses(cluster: &Cluster, status: &mut Status) -> Vec<AddressFinding> {
    let addressing = &cluster.config().addressing;
    let mut findings = Vec::new();
    // The index of each unreachable group, with the reason.
    let mut unreachable = Vec::new();
    let running = |is_wanted: &dyn Fn(&GroupView) -> bool| {
        let index = status.groups.iter().position(|group| group.state == RunState::Started && is_wanted(group))?;
        Some((index, status.groups[index].node.as_deref()?))
    };

    for (id, provider) in &addressing.providers {
        if let Some((index, owner)) = running(&|group| group.resources.iter().any(|member| member == id.as_str())) {
            let value = node_attribute(status, owner, &NodeFact::Provider(provider.address.ip).name().into_owned());
            unreachable.extend(provider_routing_finding(provider, owner, value).map(|finding| (index, finding)));
        }
        findings.extend(provider_errors(status, provider.address.ip));
    }

    for (port, id) in &addressing.probes {
        let Some((index, owner)) = running(&|group| group.id == id.as_str()) else { continue };
        if let Some(error) = node_attribute(status, owner, &NodeFact::ProbePort(*port).name().into_owned()) {
            let text =
                format!("The load balancer will not select {owner}: its probe port {port} cannot be opened: {error}.");
            unreachable.push((index, AddressFinding { health: Health::Failed, text }));
        }
    }

    findings.extend(addressing.anycast_addresses().map(|ip| anycast_finding(status, ip)));
    findings.extend(settings_mismatch_finding(cluster, status));

    for (index, finding) in unreachable {
        let group = &mut status.groups[index];
        group.reason = finding.text.trim_end_matches('.').to_owned();
        if finding.health == Health::Failed {
            (group.state, group.health) = (RunState::Blocked, Some(GroupHealth::Failed));
        } else {
            (group.state, group.health) = (RunState::Starting, Some(GroupHealth::Changing));
        }
        findings.insert(0, finding);
    }
    findings
}

/// Returns a finding if a node would take a group over without the hook or the provider that another node has for it.
fn settings_mismatch_finding(cluster: &Cluster, status: &Status) -> Option<AddressFinding> {
    let state = cluster.cluster_state()?;
    let reports =
        |node: &&NodeName| state.is_admitted(node) && state.nodes[*node].has_probed && !state.model.is_witness(node);
    let is_online = |node: &&NodeName| online_nodes(status).any(|name| name == node.as_str());
    let mut nodes = state.node_order.iter().filter(reports).filter(is_online);
    let first = nodes.next()?;
    let other =
        nodes.find(|node| state.fact(node, NodeFact::LocalSettings) != state.fact(first, NodeFact::LocalSettings))?;

    let text = format!(
        "{first} and {other} have loaded different hooks, `ready::` tests, providers, probe ports or anycast addresses, so a failover may not \
         work. Run `hearth apply` on the node with the right files, or `hearth reload` on every node."
    );
    Some(AddressFinding { health: Health::Degraded, text })
}

/// Returns why the provider does not route the address to its owner, or `None` if it does or its state is unknown.
fn provider_routing_finding(provider: &ProviderConfig, owner: &str, value: Option<&str>) -> Option<AddressFinding> {
    let ip = provider.address.ip;
    let waiting = format!("Waiting for the provider to assign {ip} to {owner}");
    let (health, text) = match value.and_then(ProviderStatus::decode) {
        Some((ProviderStatus::Here | ProviderStatus::Unknown, _)) => return None,
        Some((ProviderStatus::Yielded, _)) => {
            let text = format!(
                "{owner} has yielded {ip}, because the other node keeps taking it back. Repair the heartbeat paths, or, if \
                 that node is down, assign the address to {owner} at the provider."
            );
            (Health::Failed, text)
        }
        Some((ProviderStatus::Overdue, None | Some(""))) => {
            (Health::Failed, format!("{waiting}, which has taken too long."))
        }
        Some((ProviderStatus::Waiting | ProviderStatus::Overdue, Some(error))) if !error.is_empty() => {
            (Health::Failed, format!("{waiting}: {error}."))
        }
        _ => (Health::Degraded, format!("{waiting}.")),
    };
    Some(AddressFinding { health, text })
}

fn provider_errors(status: &Status, ip: IpAddr) -> Vec<AddressFinding> {
    let name = NodeFact::Provider(ip).name().into_owned();
    let finding = |node| {
        let (reported, error) = ProviderStatus::decode(node_attribute(status, node, &name)?)?;
        if reported == ProviderStatus::Missed {
            let error = error.map(|error| format!(": {error}")).unwrap_or_default();
            let text = format!(
                "The provider did not assign {ip} to {node}{error}. A failover to {node} may not work; fix the cause, then \
                 run `hearth clear`."
            );
            return Some(AddressFinding { health: Health::Degraded, text });
        }

        let effect = match (reported, error?) {
            (ProviderStatus::Unknown, error) => format!("the service keeps running: {error}"),
            (ProviderStatus::Standby, error) => format!("a failover to {node} may not work: {error}"),
            _ => return None,
        };
        Some(AddressFinding {
            health: Health::Degraded,
            text: format!("The provider of {ip} does not answer {node}; {effect}."),
        })
    };
    online_nodes(status).filter_map(finding).collect()
}

fn anycast_finding(status: &Status, ip: IpAddr) -> AddressFinding {
    let name = NodeFact::Anycast(ip).name().into_owned();
    let reported = |node: &str| node_attribute(status, node, &name).and_then(AnycastStatus::decode);
    let serving: Vec<&str> =
        online_nodes(status).filter(|node| reported(node) == Some(AnycastStatus::Serving)).collect();
    let failure = online_nodes(status).find_map(|node| match reported(node)? {
        AnycastStatus::Failed(reason) => Some((node, reason)),
        _ => None,
    });
    let detail = failure.map(|(node, reason)| format!(" It is withdrawn on {node}: {reason}.")).unwrap_or_default();

    match (&serving[..], failure) {
        ([], _) => AddressFinding {
            health: Health::Failed,
            text: format!("No online node serves the anycast address {ip}.{detail}"),
        },
        (_, failure) => AddressFinding {
            health: if failure.is_some() { Health::Degraded } else { Health::Ok },
            text: format!("The anycast address {ip} is on {}.{detail}", join_names(&serving)),
        },
    }
}

/// Appends the findings to a headline, and lowers its health to theirs.
pub(super) fn add_findings(mut headline: Headline, findings: Vec<AddressFinding>) -> Headline {
    for AddressFinding { health, text } in findings {
        headline.is_only_unprotected &= health == Health::Ok;
        if health == Health::Failed || headline.health == Health::Ok {
            headline.health = health;
        }
        if !headline.service_sentence.contains(text.trim_end_matches('.')) {
            headline.details.push(text);
        }
    }
    headline
}
