//! Reports on providers, probe ports and anycast addresses in the status. Their states are node attributes.

use crate::cluster::Cluster;
use crate::report::summary::{Headline, join_names};
use crate::resources::addressing::{AnycastStatus, anycast_attribute, probe_attribute};
use hearth_cib::{ClusterState, VERIFICATION_WIRE_VERSION};
use hearth_config::Provider;
use hearth_control::{AttributeScope, GroupHealth, GroupView, Health, RunState, Status};
use hearth_scheduler::{ProviderStatus, provider_attribute};
use hearth_types::NodeName;
use std::net::IpAddr;

/// The attribute with which nodes compare their hooks, providers, probe ports and anycast addresses. It is a stored format.
pub(crate) const LOCAL_SETTINGS: &str = "local-settings";

/// Returns the value of [`LOCAL_SETTINGS`] for this node. Older daemons publish none, so no node does in older protocol
/// versions.
pub(crate) fn local_settings(cluster: &Cluster, state: &ClusterState) -> Option<String> {
    let is_compared = state.wire_version >= VERIFICATION_WIRE_VERSION && !state.model.is_witness(cluster.local());
    hearth_config::local_settings_digest(cluster.config())
        .filter(|_| is_compared)
        .map(|digest| format!("{digest:016x}"))
}

/// A sentence for the headline, with the health that it allows at best.
pub(super) struct Finding {
    health: Health,
    text: String,
}

fn attribute<'a>(status: &'a Status, node: &str, name: &str) -> Option<&'a str> {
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
pub(super) fn review(cluster: &Cluster, status: &mut Status) -> Vec<Finding> {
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
            let value = attribute(status, owner, &provider_attribute(provider.address.ip));
            unreachable.extend(provider_wait(provider, owner, value).map(|finding| (index, finding)));
        }
        findings.extend(provider_errors(status, provider.address.ip));
    }

    for (port, id) in &addressing.probes {
        let Some((index, owner)) = running(&|group| group.id == id.as_str()) else { continue };
        if let Some(error) = attribute(status, owner, &probe_attribute(*port)) {
            let text =
                format!("The load balancer will not select {owner}: its probe port {port} cannot be opened: {error}.");
            unreachable.push((index, Finding { health: Health::Failed, text }));
        }
    }

    findings.extend(addressing.anycast_addresses().map(|ip| anycast(status, ip)));
    findings.extend(differing_settings(cluster, status));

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
fn differing_settings(cluster: &Cluster, status: &Status) -> Option<Finding> {
    let state = cluster.cluster_state()?;
    let reports =
        |node: &&NodeName| state.is_admitted(node) && state.nodes[*node].probed && !state.model.is_witness(node);
    let is_online = |node: &&NodeName| online_nodes(status).any(|name| name == node.as_str());
    let mut nodes = state.node_order.iter().filter(reports).filter(is_online);
    let first = nodes.next()?;
    let other = nodes.find(|node| state.attribute(node, LOCAL_SETTINGS) != state.attribute(first, LOCAL_SETTINGS))?;

    let text = format!(
        "{first} and {other} have loaded different hooks, providers, probe ports or anycast addresses, so a failover may not \
         work. Run `hearth apply` on the node with the right files, or `hearth reload` on every node."
    );
    Some(Finding { health: Health::Degraded, text })
}

/// Returns why the provider does not route the address to its owner, or `None` if it does or its state is unknown.
fn provider_wait(provider: &Provider, owner: &str, value: Option<&str>) -> Option<Finding> {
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
    Some(Finding { health, text })
}

fn provider_errors(status: &Status, ip: IpAddr) -> Vec<Finding> {
    let name = provider_attribute(ip);
    let finding = |node| {
        let (reported, error) = ProviderStatus::decode(attribute(status, node, &name)?)?;
        if reported == ProviderStatus::Missed {
            let error = error.map(|error| format!(": {error}")).unwrap_or_default();
            let text = format!(
                "The provider did not assign {ip} to {node}{error}. A failover to {node} may not work; fix the cause, then \
                 run `hearth clear`."
            );
            return Some(Finding { health: Health::Degraded, text });
        }

        let effect = match (reported, error?) {
            (ProviderStatus::Unknown, error) => format!("the service keeps running: {error}"),
            (ProviderStatus::Standby, error) => format!("a failover to {node} may not work: {error}"),
            _ => return None,
        };
        Some(Finding {
            health: Health::Degraded,
            text: format!("The provider of {ip} does not answer {node}; {effect}."),
        })
    };
    online_nodes(status).filter_map(finding).collect()
}

fn anycast(status: &Status, ip: IpAddr) -> Finding {
    let name = anycast_attribute(ip);
    let reported = |node: &str| attribute(status, node, &name).and_then(AnycastStatus::decode);
    let serving: Vec<&str> =
        online_nodes(status).filter(|node| reported(node) == Some(AnycastStatus::Serving)).collect();
    let failure = online_nodes(status).find_map(|node| match reported(node)? {
        AnycastStatus::Failed(reason) => Some((node, reason)),
        _ => None,
    });
    let detail = failure.map(|(node, reason)| format!(" It is withdrawn on {node}: {reason}.")).unwrap_or_default();

    match (&serving[..], failure) {
        ([], _) => {
            Finding { health: Health::Failed, text: format!("No online node serves the anycast address {ip}.{detail}") }
        }
        (_, failure) => Finding {
            health: if failure.is_some() { Health::Degraded } else { Health::Ok },
            text: format!("The anycast address {ip} is on {}.{detail}", join_names(&serving)),
        },
    }
}

/// Appends the findings to a headline, and lowers its health to theirs.
pub(super) fn add_findings(mut headline: Headline, findings: Vec<Finding>) -> Headline {
    for Finding { health, text } in findings {
        if health == Health::Failed || headline.health == Health::Ok {
            headline.health = health;
        }
        if !headline.service.contains(text.trim_end_matches('.')) {
            headline.details.push(text);
        }
    }
    headline
}
