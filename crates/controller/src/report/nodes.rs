//! What is known of each node, and over which links it is heard.

use crate::cluster::Cluster;
use crate::report::is_silent;
use crate::report::view::View;
use hearth_cib::{MemberState, Record};
use hearth_config::Medium;
use hearth_control::{LinkState, LinkView, NodeState, NodeView};
use hearth_membership::Liveness;
use hearth_types::{LinkId, NodeName, Timestamp};

/// What a node is for, where that is not to run something.
fn part(cluster: &Cluster, name: &NodeName) -> Option<String> {
    let witness = cluster.config().resources.is_witness(name);
    witness.then(|| "a witness: it votes but runs no resources".to_owned())
}

fn media_views(cluster: &Cluster) -> Vec<LinkView> {
    let view = |(position, medium): (usize, &Medium)| {
        let trouble = cluster.media_trouble().get(&(position as u8)).cloned();
        LinkView {
            name: medium_name(medium),
            state: if trouble.is_some() { LinkState::Dead } else { LinkState::Up },
            loss_permille: 0,
            rtt_us: None,
            jitter_us: None,
            trouble,
        }
    };
    cluster.config().cluster.media.iter().enumerate().map(view).collect()
}

fn peer_links(cluster: &Cluster, name: &NodeName) -> Vec<LinkView> {
    let Some(peer) = cluster.members().peer(name) else { return Vec::new() };
    let mut views = Vec::new();
    for position in 0..cluster.config().cluster.media.len() {
        let link = LinkId(position as u8);
        if cluster.canonical(link) != Some(link) {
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
            trouble: cluster.media_trouble().get(&link.0).cloned(),
        });
    }
    views
}

impl View<'_> {
    pub(super) fn node_view(&self, now: Timestamp, name: &NodeName) -> NodeView {
        let record = self.cluster.ledger().record();
        let known = record.and_then(|record| record.nodes.get(name));
        let admitted = known.is_some_and(|node| node.member == MemberState::Admitted);
        let unclean = known.is_some_and(|node| node.unclean.is_some());
        let reason = known.and_then(|node| node.unclean.as_ref()).map(|unclean| unclean.reason.clone());
        let local = *name == *self.cluster.local();
        let standby = record.is_some_and(|record| record.overrides.standby.contains_key(name));
        let quarantined = self.dc.flaps().quarantine_reason(self.cluster, name).is_some();
        let witness = self.cluster.config().resources.is_witness(name);
        // What was so when it was last heard may be over.
        let current = record.filter(|_| !is_silent(self.cluster, name));
        let (unservable, lacks) = current.map_or_else(Default::default, |record| unable(record, name));
        if local {
            let state = match self.cluster.status_word() {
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
                links: media_views(self.cluster),
                pings: Some(self.cluster.connectivity().pings(now, timing.deadping)).filter(|pings| pings.1 > 0),
                unservable,
                lacks,
                watchdog: self.lease.watchdog().in_words(),
                reason: reason
                    .or_else(|| self.epoch.waits_for().filter(|_| !self.lease.confirmed()).map(str::to_owned))
                    .or_else(|| self.dc.flaps().quarantine_reason(self.cluster, name))
                    .or_else(|| part(self.cluster, name)),
            };
        }
        let Some(peer) = self.cluster.members().peer(name) else {
            return NodeView { witness, ..stranger(name) };
        };
        let claimed = peer.last_heartbeat.as_ref();
        let state = match peer.liveness {
            Liveness::NeverSeen => NodeState::NeverSeen,
            Liveness::OneWay => NodeState::OneWay,
            Liveness::Dead => NodeState::Dead,
            Liveness::Alive if self.cluster.leaving().contains(name) => NodeState::Leaving,
            Liveness::Alive => match claimed.map(|claimed| claimed.status) {
                Some(hearth_wire::NodeStatus::Active) => NodeState::Active,
                Some(hearth_wire::NodeStatus::Leaving) => NodeState::Leaving,
                Some(hearth_wire::NodeStatus::Up) => NodeState::Up,
                _ => NodeState::Init,
            },
        };
        let heard = peer.last_heard_at > Timestamp::ZERO;
        let why = peer.is_cloned().then(|| "two nodes use this name".to_owned());
        let why =
            why.or_else(|| self.cluster.says_it_cannot_write(name).then(|| "it cannot write its state".to_owned()));
        NodeView {
            name: name.to_string(),
            state,
            online: peer.is_alive() && admitted && !self.cluster.says_it_cannot_write(name),
            unclean,
            standby,
            quarantined,
            witness,
            shut_down: known.is_some_and(|node| node.member == MemberState::Left) && !peer.is_alive(),
            cannot_write: self.cluster.says_it_cannot_write(name),
            local,
            heard_ms: heard.then(|| now.since(peer.last_heard_at).as_millis() as u64),
            links: peer_links(self.cluster, name),
            pings: claimed.map(|claimed| claimed.pings).filter(|pings| pings.1 > 0),
            unservable,
            lacks,
            watchdog: claimed
                .filter(|_| peer.is_alive())
                .and_then(|claimed| claimed.watchdog.as_ref())
                .map(crate::lease::watchdog::in_words),
            reason: reason
                .or(why)
                .or_else(|| self.cluster.refusal_of(name))
                .or_else(|| self.cluster.rolled_back_reason(name))
                .or_else(|| self.dc.flaps().quarantine_reason(self.cluster, name))
                .or_else(|| part(self.cluster, name)),
        }
    }
}

/// Addresses that a node cannot serve, and scripts that it lacks.
fn unable(record: &Record, name: &NodeName) -> (Vec<String>, Vec<String>) {
    let known = record.nodes.get(name).into_iter().flat_map(|node| &node.unservable);
    let specs = known.filter_map(|id| record.model.resource(id)).map(|(_, spec)| spec);
    let (addresses, scripts): (Vec<_>, Vec<_>) = specs.partition(|spec| spec.address().is_some());
    let mut lacks: Vec<String> = scripts.into_iter().map(|spec| spec.agent.clone()).collect();
    lacks.sort();
    lacks.dedup();
    (addresses.into_iter().map(|spec| spec.id.to_string()).collect(), lacks)
}

/// A configured node of which nothing is known.
fn stranger(name: &NodeName) -> NodeView {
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
        lacks: Vec::new(),
        watchdog: None,
        reason: None,
    }
}

fn medium_name(medium: &Medium) -> String {
    match medium {
        Medium::Ucast { interface, peer, .. } => format!("{interface} ucast {peer}"),
        Medium::Bcast { interface, .. } => format!("{interface} bcast"),
        Medium::Mcast { interface, group, .. } => format!("{interface} mcast {group}"),
        Medium::Mcast6 { interface, group, .. } => format!("{interface} mcast6 {group}"),
        Medium::Serial { device, .. } => format!("{device} serial"),
        Medium::Disk { device } => format!("{device} disk"),
    }
}
