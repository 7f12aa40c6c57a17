//! The status of the replicated resources, and the findings about them.

use crate::cluster::Cluster;
use crate::report::findings::Findings;
use crate::resources::replication::hosts_of;
use hearth_api::FindingSeverity::{Degraded, Info};
use hearth_api::{FindingKind, ReplicaView, ReplicationView};
use hearth_cib::{ClusterState, InSyncSet};
use hearth_model::graph::NodeCheck;
use hearth_types::replication::ServerState;
use hearth_types::{NodeFact, NodeName, ResourceId};

fn replica_view(state: &ClusterState, (id, set): (&ResourceId, &InSyncSet), node: &NodeName) -> ReplicaView {
    let server = state.fact(node, NodeFact::Server(id.as_str())).unwrap_or_default();
    let (name, problem) = server.split_once(": ").map_or((server, None), |(name, problem)| (name, Some(problem)));
    let lags = set.primary.as_ref().and_then(|primary| state.fact(primary, NodeFact::Lag(id.as_str())));
    let lag = lags.unwrap_or_default().split(' ').find_map(|lag| lag.strip_prefix(node.as_str())?.strip_prefix('='));
    ReplicaView {
        node: node.to_string(),
        state: ServerState::parse(name),
        in_sync: !set.is_recovering && set.members.contains(node),
        lag_bytes: lag.and_then(|lag| lag.parse().ok()),
        problem: problem.map(str::to_owned),
    }
}

/// Returns the state of every replicated resource.
pub(super) fn replication_views(cluster: &Cluster) -> Vec<ReplicationView> {
    let Some(state) = cluster.cluster_state() else { return Vec::new() };
    let view = |(id, set): (&ResourceId, &InSyncSet)| {
        let (group, _) = state.model.resource(id)?;
        let primary = state.running_node(id).filter(|node| state.is_admitted(node));
        Some(ReplicationView {
            resource: id.to_string(),
            group: cluster.config().group_label(&group.id).to_owned(),
            primary: primary.map(ToString::to_string),
            primary_hosts: primary
                .filter(|node| *node != cluster.local())
                .map(|node| hosts_of(cluster, node))
                .unwrap_or_default(),
            nodes: state.data_nodes(group).map(|node| replica_view(state, (id, set), node)).collect(),
        })
    };
    state.in_sync.iter().filter_map(view).collect()
}

/// Adds the findings about databases with several primaries, about sets without an available member, and about replicas that are not in sync.
pub(super) fn add_replication_findings(cluster: &Cluster, list: &mut Findings, views: &[ReplicationView]) {
    let Some(state) = cluster.cluster_state() else { return };
    let checks = cluster.graph().checks().values().flatten().map(|check| check.attribute.as_str());
    for check in checks.filter(|check| NodeCheck::asks_for_primary(check)) {
        let passes = |node: &&NodeName| NodeCheck::parse_result(state.attribute(node, check)) == Some(true);
        let nodes = Vec::from_iter(state.node_order.iter().filter(passes).map(ToString::to_string));
        list.add(Degraded, (nodes.len() > 1).then(|| FindingKind::SeveralPrimaries { check: check.into(), nodes }));
    }
    for (view, set) in views.iter().zip(state.in_sync.values()) {
        let group = || view.group.clone();
        if !set.members.iter().any(|node| state.is_admitted(node) && set.may_promote(node)) {
            let awaited = if set.is_recovering { &set.unreported } else { &set.members };
            let awaited = awaited.iter().filter(|node| !state.is_admitted(node)).map(ToString::to_string).collect();
            list.add(
                if view.primary.is_some() { Degraded } else { Info },
                FindingKind::NoPromotableNode { group: group(), awaited },
            );
            continue;
        }
        for replica in view
            .nodes
            .iter()
            .filter(|replica| view.primary.is_some() && (!replica.in_sync || replica.problem.is_some()))
        {
            let node = NodeName::new(&replica.node);
            if state.is_admitted(&node) && !state.overrides.standby.contains_key(&node) {
                list.add(Degraded, FindingKind::ReplicaOutOfSync { group: group(), replica: replica.clone() });
            }
        }
    }
}
