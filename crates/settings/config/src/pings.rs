//! Ignores ping nodes that cannot show whether the network works: cluster nodes and virtual IPs.

use crate::ha_cf::HaCf;
use crate::report::{Report, warning};
use crate::{Environment, HeartbeatPath, PingTarget};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;
use core::net::IpAddr;
use hearth_types::GroupSpec;

/// Removes cluster nodes and virtual IPs from the ping targets, with a warning.
///
/// A cluster node stops answering exactly when it fails, which would count against the surviving node. A virtual IP
/// answers from wherever its group is running, and to every node except that one.
pub(crate) fn check_ping_targets(
    file: &mut HaCf,
    groups: &[GroupSpec],
    environment: &dyn Environment,
    report: &mut Report,
) {
    let peers = file.cluster.heartbeat_paths.iter().filter_map(|path| match path {
        HeartbeatPath::Ucast { peer, .. } if !path.is_unresolved() => Some(*peer),
        _ => None,
    });
    let peers: BTreeSet<IpAddr> = peers.collect();
    let resources = groups.iter().flat_map(|group| &group.resources);
    let virtual_ips: BTreeSet<IpAddr> =
        resources.filter_map(|resource| resource.address()).map(|address| address.ip).collect();

    let mut any_removed = false;
    for (target, span) in file.cluster.ping_targets.iter_mut().zip(&file.ping_spans) {
        let is_node_name = file.cluster.nodes.iter().any(|node| node.as_str() == target.name);
        let is_virtual_ip = |address: &IpAddr| virtual_ips.contains(address);
        let belongs_to_cluster = |address: &IpAddr| {
            is_node_name || is_virtual_ip(address) || peers.contains(address) || environment.is_local_address(*address)
        };
        let external: Vec<IpAddr> =
            target.addresses.iter().filter(|address| !belongs_to_cluster(address)).copied().collect();
        if external.len() == target.addresses.len() {
            continue;
        }

        let noun = match target.addresses.iter().any(is_virtual_ip) {
            true => ("a virtual IP", "virtual IPs"),
            false => ("a node", "nodes"),
        };
        let title = match external.is_empty() {
            true => format!("the ping node `{}` is {} of this cluster, so it is ignored", target.name, noun.0),
            false => format!("{} of this cluster in the ping group `{}` are ignored", noun.1, target.name),
        };
        let label = match target.addresses.iter().any(is_virtual_ip) {
            true => "answers wherever its group runs",
            false => "stops answering exactly when that node is down",
        };

        target.addresses = external;
        any_removed = true;
        let diagnostic = warning("own-ping", span.clone(), title).label(label);
        report.push(diagnostic.help("use a host outside the cluster instead, such as the router"));
    }

    if let Some(span) = file.tiebreaker_span.clone()
        && file.cluster.permits.tiebreaker_ping
        && any_removed
        && !file.cluster.ping_targets.iter().any(PingTarget::is_usable)
    {
        let title = "`tiebreaker ping` has no usable ping node: THERE WILL BE NO FAILOVER when a node fails";
        report.push(warning("no-ping", span, title).help("write: ping ADDRESS-OF-THE-ROUTER"));
    }
}
