//! Reports the state of each node and of its heartbeat paths.

use crate::cluster::Cluster;
use crate::report::is_silent;
use crate::report::view::ReportContext;
use hearth_api::{LinkState, LinkView, NodeState, NodeView};
use hearth_cib::{ClusterState, MemberState};
use hearth_config::HeartbeatPath;
use hearth_membership::Liveness;
use hearth_types::{LinkId, NodeName, Timestamp};

/// Describes the role of a node that does not run resources.
fn role_note(cluster: &Cluster, name: &NodeName) -> Option<String> {
    let witness = cluster.config().resources.is_witness(name);
    witness.then(|| "a witness: it votes but runs no resources".to_owned())
}

fn local_path_views(cluster: &Cluster) -> Vec<LinkView> {
    let view = |(index, path): (usize, &HeartbeatPath)| {
        let error = cluster.path_errors().get(&(index as u8)).cloned();
        LinkView {
            name: path_name(path),
            state: if error.is_some() { LinkState::Dead } else { LinkState::Up },
            loss_permille: 0,
            rtt_us: None,
            jitter_us: None,
            error,
        }
    };
    cluster.config().cluster.heartbeat_paths.iter().enumerate().map(view).collect()
}

fn peer_link_views(cluster: &Cluster, name: &NodeName) -> Vec<LinkView> {
    let Some(peer) = cluster.members().peer(name) else { return Vec::new() };
    let mut views = Vec::new();
    for index in 0..cluster.config().cluster.heartbeat_paths.len() {
        let link = LinkId(index as u8);
        if cluster.canonical_link(link) != Some(link) {
            continue;
        }
        let state = peer.links.get(&link);
        let measured = |value: u64| (value > 0).then_some(value);
        views.push(LinkView {
            name: cluster.link_name(link),
            state: if state.is_some_and(|state| state.up) { LinkState::Up } else { LinkState::Dead },
            loss_permille: state.map_or(0, |state| state.loss_permille()),
            rtt_us: state.and_then(|state| measured(state.rtt_us)),
            jitter_us: state.and_then(|state| measured(state.jitter_us)),
            error: cluster.path_errors().get(&link.0).cloned(),
        });
    }
    views
}

impl ReportContext<'_> {
    pub(super) fn node_view(&self, now: Timestamp, name: &NodeName) -> NodeView {
        let cluster_state = self.cluster.cluster_state();
        let member = cluster_state.and_then(|cluster_state| cluster_state.nodes.get(name));
        let admitted = member.is_some_and(|node| node.member == MemberState::Admitted);
        let unclean = member.is_some_and(|node| node.unclean.is_some());
        let reason = member.and_then(|node| node.unclean.as_ref()).map(|unclean| unclean.reason.clone());
        let local = *name == *self.cluster.local();
        let standby = cluster_state.is_some_and(|cluster_state| cluster_state.overrides.standby.contains_key(name));
        let quarantined = self.dc.quarantine_reason(self.cluster, name).is_some();
        let witness = self.cluster.config().resources.is_witness(name);

        // The last report of a silent node may be outdated.
        let current = cluster_state.filter(|_| !is_silent(self.cluster, name));
        let (unservable, missing) =
            current.map_or_else(Default::default, |cluster_state| unservable_resources(cluster_state, name));

        if local {
            let state = match self.cluster.local_status() {
                hearth_wire::NodeStatus::Init => NodeState::Init,
                hearth_wire::NodeStatus::Up => NodeState::Up,
                hearth_wire::NodeStatus::Active if self.cluster.leaving().contains(name) => NodeState::Leaving,
                hearth_wire::NodeStatus::Active => NodeState::Active,
                hearth_wire::NodeStatus::Leaving => NodeState::Leaving,
            };
            let timing = self.cluster.config().cluster.timing;
            return NodeView {
                name: name.to_string(),
                state,
                online: admitted && self.lease.confirmed() && !self.cluster.cannot_write(),
                unclean,
                standby,
                quarantined,
                witness,
                shut_down: false,
                cannot_write: self.cluster.cannot_write(),
                local,
                heard_ms: None,
                links: local_path_views(self.cluster),
                pings: Some(self.cluster.connectivity().ping_counts(now, timing.deadping)).filter(|pings| pings.1 > 0),
                unservable,
                missing_agents: missing,
                watchdog: self.lease.watchdog().describe_watchdog(),
                reason: reason
                    .or_else(|| self.epoch.wait_reason().filter(|_| !self.lease.confirmed()).map(str::to_owned))
                    .or_else(|| self.dc.quarantine_reason(self.cluster, name))
                    .or_else(|| role_note(self.cluster, name)),
            };
        }

        let Some(peer) = self.cluster.members().peer(name) else {
            return NodeView { witness, ..unknown_node_view(name) };
        };
        let heartbeat = peer.last_heartbeat.as_ref();
        let state = match peer.liveness {
            Liveness::NeverSeen => NodeState::NeverSeen,
            Liveness::OneWay => NodeState::OneWay,
            Liveness::Dead => NodeState::Dead,
            Liveness::Alive if self.cluster.leaving().contains(name) => NodeState::Leaving,
            Liveness::Alive => match heartbeat.map(|heartbeat| heartbeat.status) {
                Some(hearth_wire::NodeStatus::Active) => NodeState::Active,
                Some(hearth_wire::NodeStatus::Leaving) => NodeState::Leaving,
                Some(hearth_wire::NodeStatus::Up) => NodeState::Up,
                _ => NodeState::Init,
            },
        };

        // A pair that may not continue without its peer never marks it as lost.
        let is_lost =
            member.is_some_and(|node| node.member == MemberState::Lost) || (admitted && state == NodeState::Dead);
        let may_be_running = |state: &ClusterState| state.awaits_any_stop_on(name);
        let unclean = unclean || (is_lost && !peer.is_alive() && cluster_state.is_some_and(may_be_running));

        let was_seen = peer.last_received_at > Timestamp::ZERO;
        let problem = peer.is_duplicated().then(|| "two nodes use this name".to_owned());
        let problem =
            problem.or_else(|| self.cluster.peer_cannot_write(name).then(|| "it cannot write its state".to_owned()));
        NodeView {
            name: name.to_string(),
            state,
            online: peer.is_alive() && admitted && !self.cluster.peer_cannot_write(name),
            unclean,
            standby,
            quarantined,
            witness,
            shut_down: member.is_some_and(|node| node.member == MemberState::Left) && !peer.is_alive(),
            cannot_write: self.cluster.peer_cannot_write(name),
            local,
            heard_ms: was_seen.then(|| now.since(peer.last_received_at).as_millis() as u64),
            links: peer_link_views(self.cluster, name),
            pings: heartbeat.map(|heartbeat| heartbeat.ping_counts).filter(|pings| pings.1 > 0),
            unservable,
            missing_agents: missing,
            watchdog: heartbeat
                .filter(|_| peer.is_alive())
                .and_then(|heartbeat| heartbeat.watchdog.as_ref())
                .map(crate::lease::watchdog::describe_properties),
            reason: reason
                .or(problem)
                .or_else(|| self.cluster.peer_incompatibility(name))
                .or_else(|| self.cluster.rolled_back_reason(name))
                .or_else(|| self.dc.quarantine_reason(self.cluster, name))
                .or_else(|| role_note(self.cluster, name)),
        }
    }
}

/// Returns the addresses that a node cannot serve, and the scripts that it lacks.
fn unservable_resources(cluster_state: &ClusterState, name: &NodeName) -> (Vec<String>, Vec<String>) {
    let unservable = cluster_state.nodes.get(name).into_iter().flat_map(|node| &node.unservable_resources);
    let specs = unservable.filter_map(|id| cluster_state.model.resource(id)).map(|(_, spec)| spec);
    let (addresses, scripts): (Vec<_>, Vec<_>) = specs.partition(|spec| spec.address().is_some());
    let mut missing: Vec<String> = scripts.into_iter().map(|spec| spec.agent.clone()).collect();
    missing.sort();
    missing.dedup();
    (addresses.into_iter().map(|spec| spec.id.to_string()).collect(), missing)
}

/// Returns the view of a configured node about which nothing is known.
fn unknown_node_view(name: &NodeName) -> NodeView {
    NodeView {
        name: name.to_string(),
        state: NodeState::NeverSeen,
        online: false,
        unclean: false,
        standby: false,
        quarantined: false,
        witness: false,
        shut_down: false,
        cannot_write: false,
        local: false,
        heard_ms: None,
        links: Vec::new(),
        pings: None,
        unservable: Vec::new(),
        missing_agents: Vec::new(),
        watchdog: None,
        reason: None,
    }
}

fn path_name(path: &HeartbeatPath) -> String {
    match path {
        HeartbeatPath::Ucast { interface, peer, .. } => format!("{interface} ucast {peer}"),
        HeartbeatPath::Bcast { interface, .. } => format!("{interface} bcast"),
        HeartbeatPath::Mcast { interface, group, .. } => format!("{interface} mcast {group}"),
        HeartbeatPath::Mcast6 { interface, group, .. } => format!("{interface} mcast6 {group}"),
        HeartbeatPath::Serial { device, .. } => format!("{device} serial"),
        HeartbeatPath::Disk { device } => format!("{device} disk"),
    }
}
