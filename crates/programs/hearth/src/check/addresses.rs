//! Explains how clients reach each virtual IP that needs more than ARP, and which faults that setup tolerates.

use super::guarantees::format_duration;
use hearth_config::{Config, HeartbeatPath, ProviderConfig};
use hearth_types::ResourceSpec;
use std::time::Duration;

/// Returns one paragraph for each addressing feature that the configuration uses, such as client resets,
/// provider-assigned addresses, probe ports and anycast.
pub(super) fn describe_addressing(config: &Config) -> Vec<String> {
    let addressing = &config.addressing;
    let addresses: Vec<&ResourceSpec> = config
        .resources
        .resources()
        .map(|(_, resource)| resource)
        .filter(|resource| resource.address().is_some())
        .collect();
    let mut lines = Vec::from_iter(describe_resets(config, &addresses));
    lines.extend(addressing.providers.values().map(|provider| describe_provider(config, provider)));

    let deadtime_secs = config.cluster.timing.deadtime.as_secs_f64().ceil() as u64;
    let lifetime = format_duration(Duration::from_secs(deadtime_secs));
    lines.extend(addressing.probes.iter().map(|(port, group)| {
        format!(
            "TCP port {port} answers HTTP 200 on the node where all of {group} is running. It closes within {lifetime} if \
             hearthd freezes. The load balancer's probe interval adds to every failover."
        )
    }));

    let routing = format!(
        "A routing daemon must announce it. The kernel removes it about {lifetime} after hearthd freezes or dies; after a \
         power loss, only BFD makes the router drop the route in time."
    );
    let on_loopback = addresses
        .iter()
        .filter_map(|resource| resource.address())
        .filter(|address| address.interface.as_deref() == Some("lo"));
    let routed =
        on_loopback.filter(|address| !addressing.providers.values().any(|provider| provider.address == **address));
    let routed: Vec<String> = routed.map(|address| address.ip.to_string()).collect();
    lines.extend((!routed.is_empty()).then(|| format!("On lo of one owner: {}. {routing}", routed.join(", "))));

    for line in &addressing.anycast {
        let ips: Vec<String> = line.addresses.iter().map(|address| address.ip.to_string()).collect();
        let checks: Vec<&str> = line.checks.iter().map(|check| check.attribute.as_str()).collect();
        let condition = match checks.is_empty() {
            true => "even if its service is down, because the line has no needs::".to_owned(),
            false => format!("that passes {}", checks.join(" and ")),
        };
        lines.push(format!(
            "Anycast of {}: on every node {condition}, with or without a quorum. {routing}",
            ips.join(", ")
        ));
    }

    let is_unicast = |path: &HeartbeatPath| matches!(path, HeartbeatPath::Ucast { .. });
    let is_cloud = !addressing.providers.is_empty() || !addressing.probes.is_empty();
    if is_cloud && !config.cluster.heartbeat_paths.iter().any(is_unicast) {
        lines.push("ha.cf has no ucast line, but most clouds deliver neither broadcast nor multicast.".to_owned());
    }
    lines
}

/// Returns true if something other than ARP directs clients to any address.
pub(super) fn depends_on_external_routing(config: &Config) -> bool {
    let mut addresses = config.resources.resources().filter_map(|(_, resource)| resource.address());
    config.addressing.attribute_count() > 0 || addresses.any(|address| address.interface.as_deref() == Some("lo"))
}

fn describe_resets(config: &Config, addresses: &[&ResourceSpec]) -> Option<String> {
    let exempt = &config.addressing.without_reset;
    let has_network = config
        .cluster
        .heartbeat_paths
        .iter()
        .any(|path| !matches!(path, HeartbeatPath::Serial { .. } | HeartbeatPath::Disk { .. }));

    let text = if addresses.is_empty() || config.cluster.nodes.len() < 2 {
        return None;
    } else if exempt.len() == addresses.len() {
        "Waiting TCP clients are not reset after a move (reset_clients no): they hang until their own timeout."
            .to_owned()
    } else if !has_network {
        "Waiting TCP clients are not reset after a move, because no heartbeat path is a network.".to_owned()
    } else {
        let names: Vec<&str> = exempt.iter().map(|id| id.as_str()).collect();
        let except = if names.is_empty() { String::new() } else { format!(", except those of {}", names.join(", ")) };
        format!("Waiting TCP clients are reset once their group is running on another node{except}.")
    };
    Some(text)
}

fn describe_provider(config: &Config, provider: &ProviderConfig) -> String {
    let cluster = &config.cluster;
    let split = match &cluster.nodes[..] {
        [_, second] if !cluster.fencing.is_configured() => format!(" In a split-brain, {second} yields the address."),
        _ => String::new(),
    };
    format!(
        "{} is requested by {}; the provider's own delay adds to every move. The owner verifies it every {}, and backup \
         nodes test their credentials every {}. If the provider does not answer, the service keeps running, but the address \
         cannot move. If the address has not arrived after {}, another node tries.{split}",
        provider.address.ip,
        provider.word,
        format_duration(provider.interval),
        format_duration(provider.standby_interval()),
        format_duration(provider.take_timeout)
    )
}
