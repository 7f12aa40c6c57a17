//! Checks that a new configuration can be loaded without harming the running cluster.

use crate::cluster::Cluster;
use crate::lease::Lease;
use hearth_config::{Config, HeartbeatPath, first_line_of_path, kept_paths};
use hearth_membership::PeerView;
use hearth_types::{LinkId, NodeName, Timestamp};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

/// Returns the reason why a live peer could be lost if only the `kept` heartbeat paths remained.
fn path_change_refusal(
    cluster: &Cluster,
    now: Timestamp,
    name: &NodeName,
    peer: &PeerView,
    kept: &BTreeSet<LinkId>,
) -> Option<String> {
    let warntime = cluster.config().cluster.timing.warntime;
    let mut working: Vec<LinkId> = peer.links.keys().copied().collect();

    // Paths on which the peer is late are ignored, unless it is late on all of them. After a local pause, a path that
    // is up also counts, because its packets may not have been read yet.
    let catching_up = cluster.members().is_catching_up(now);
    let is_fresh = |link: &LinkId| {
        let path = &peer.links[link];
        now.since(path.last_received_at) < warntime || (catching_up && path.up)
    };
    if working.iter().any(is_fresh) {
        working.retain(is_fresh);
    }

    let (kept_working, removed): (Vec<LinkId>, Vec<LinkId>) = working.into_iter().partition(|link| kept.contains(link));
    let remedy = "add the new heartbeat paths beside the old ones and reload every node; remove the old paths when \
        `hearth status` shows that the new ones are up";
    if kept_working.is_empty() {
        return Some(format!("this reload would remove the last working heartbeat path to {name}; {remedy}"));
    }

    // The peer reports on how many paths it receives this node's heartbeats. That count is comparable only while the
    // peer has the same `ha.cf` as this node. At least one of those paths must remain after the reload.
    let heartbeat = peer.last_heartbeat.as_ref().filter(|heartbeat| cluster.has_same_settings(heartbeat))?;
    let report = heartbeat.peers.iter().find(|report| report.node == *cluster.local())?;
    let receiving_paths = report.live_link_mask.count_ones() as usize;
    (!removed.is_empty() && receiving_paths <= removed.len()).then(|| {
        format!(
            "{name} receives this node's heartbeats on only {receiving_paths} of its paths, and this reload would remove {} of \
             the working paths, so the nodes could lose contact; reload {name} with the same files first, or repair \
             the links that are down",
            removed.len()
        )
    })
}

/// Returns the `ucast` paths that keep all their lines to a peer's source `addresses`, and have at least one. They reach
/// that peer whatever happens to their other lines.
fn ucast_paths_kept_for(addresses: &[IpAddr], old: &[HeartbeatPath], new: &[HeartbeatPath]) -> Vec<LinkId> {
    let is_to_peer =
        |line: &HeartbeatPath| matches!(line, HeartbeatPath::Ucast { peer, .. } if addresses.contains(peer));
    let is_kept = |first: &usize| {
        let mut lines = old.iter().filter(|line| is_to_peer(line) && line.is_same_path(&old[*first])).peekable();
        lines.peek().is_some() && lines.all(|line| new.contains(line))
    };
    let paths = (0..old.len()).filter(|position| first_line_of_path(old, *position) == Some(*position));
    paths.filter(is_kept).map(|first| LinkId(first as u8)).collect()
}

/// Returns a refusal if the new `deadtime` or `keepalive` is incompatible with a peer's current timing. A healthy node
/// would then be declared dead between two heartbeats, until the peer has reloaded too.
fn timing_change_refusal(cluster: &Cluster, config: &Config) -> Option<String> {
    let (old, new) = (&cluster.config().cluster.timing, &config.cluster.timing);
    if (old.deadtime, old.keepalive) == (new.deadtime, new.keepalive) {
        return None;
    }
    cluster.members().peers().filter(|(_, peer)| peer.is_alive()).find_map(|(name, peer)| {
        let deadtime = Duration::from_millis(u64::from(peer.last_heartbeat.as_ref()?.deadtime_ms));
        // A peer with the old deadtime sends at the old interval. Any other is assumed to send eight times in its
        // deadtime.
        let interval = if deadtime == old.deadtime { old.keepalive } else { deadtime / 8 };
        let (min_deadtime, max_keepalive) = (interval * 5 / 2, deadtime * 2 / 5);

        let (problem, first_step) = if new.deadtime < min_deadtime {
            (
                format!("deadtime is too short while {name} sends a heartbeat every {interval:?}"),
                format!("deadtime {min_deadtime:?}"),
            )
        } else if new.keepalive > max_keepalive {
            (format!("keepalive is too long while {name} has deadtime {deadtime:?}"), format!("keepalive {max_keepalive:?}"))
        } else {
            return None;
        };
        Some(format!(
            "{problem}: a healthy node would be declared dead; first set `{first_step}` and run `hearth reload` on every node"
        ))
    })
}

/// Returns the reasons why loading a valid configuration now would harm the running services. Each is one line, and
/// includes a remedy.
pub(crate) fn reload_refusals(lease: &Lease, cluster: &Cluster, now: Timestamp, config: &Config) -> Vec<String> {
    let mut refusals = node_list_refusals(lease, cluster, &config.cluster.nodes);
    refusals.extend(timing_change_refusal(cluster, config));
    refusals.extend(super::review::maintenance_removal_refusal(cluster, config));

    let (old, new) = (&cluster.config().cluster.heartbeat_paths, &config.cluster.heartbeat_paths);
    if old == new {
        return refusals;
    }

    let gone = cluster.removed_node_addresses(&config.cluster.nodes);
    let kept: BTreeSet<LinkId> = kept_paths(old, new, &gone).into_keys().map(|index| LinkId(index as u8)).collect();
    if cluster.connectivity().links_have_carrier() && !cluster.connectivity().would_have_carrier(&config.cluster) {
        refusals.push(
            "none of the new heartbeat interfaces has a link, so this node would be cut off; plug them in first"
                .to_owned(),
        );
    }

    let stays = |name: &NodeName| config.cluster.nodes.contains(name);
    let alive = cluster.members().peers().filter(|(name, peer)| peer.is_alive() && stays(name));
    refusals.extend(alive.filter_map(|(name, peer)| {
        let kept = kept.iter().copied().chain(ucast_paths_kept_for(&cluster.addresses_of(name), old, new)).collect();
        path_change_refusal(cluster, now, name, peer, &kept)
    }));
    refusals
}

/// Returns the reasons why this node may not switch to another node list now. Each is one line, and includes a remedy.
///
/// A node that is being removed must have released everything, or be proven to run nothing. All other nodes must be
/// online together, or the two sides of a split could use different lists.
pub(crate) fn node_list_refusals(lease: &Lease, cluster: &Cluster, nodes: &[NodeName]) -> Vec<String> {
    let old = &cluster.config().cluster.nodes;
    if old == nodes {
        return Vec::new();
    }

    let gone = old.iter().filter(|name| !nodes.contains(name));
    // Returning to the agreed list only removes names that have never been members, so it needs no quorum.
    if let Some(state) = cluster.cluster_state().filter(|state| state.node_order == nodes) {
        return gone.filter_map(|name| cluster.removal_refusal_reason(state, name)).collect();
    }
    if let Some(refusal) = hearth_config::node_list_refusal(old, nodes) {
        return vec![refusal];
    }
    let Some(state) = cluster.cluster_state().filter(|_| lease.confirmed() && cluster.has_quorum()) else {
        let reason = "the list of nodes cannot change while this node has no quorum";
        return vec![format!("{reason}: wait until `hearth status` shows every node online, or restart hearthd")];
    };

    let mut refusals: Vec<String> = gone.filter_map(|name| cluster.removal_refusal_reason(state, name)).collect();
    // A node that is in the agreed list but not in the local `ha.cf` is exempt, because its heartbeats are not accepted
    // until it is listed.
    let stays = |name: &&NodeName| nodes.contains(name) && old.contains(name) && **name != *cluster.local();
    refusals.extend(state.node_order.iter().filter(stays).filter(|name| !cluster.is_live_member(state, name)).map(|name| {
        format!(
            "{name} is offline, and the list of nodes changes only while all nodes are online: start {name}, or remove it \
             first"
        )
    }));
    refusals
}
