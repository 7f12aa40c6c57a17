//! New files under what runs: what of them may not be taken over now, and what follows when they are.

use crate::cluster::Cluster;
use crate::lease::Lease;
use hearth_config::{Config, kept_paths};
use hearth_membership::PeerView;
use hearth_types::{LinkId, NodeName, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

/// Why a peer that is alive could be lost if only these links went on.
fn would_lose(
    cluster: &Cluster,
    now: Timestamp,
    name: &NodeName,
    peer: &PeerView,
    kept: &BTreeSet<LinkId>,
) -> Option<String> {
    let warntime = cluster.config().cluster.timing.warntime;
    let mut heard: Vec<LinkId> = peer.links.keys().copied().collect();
    // Of a peer that is late on all of them none is better than another. After a pause of this node one network may
    // have been read before the other.
    let catching_up = cluster.members().is_catching_up(now);
    let is_fresh = |link: &LinkId| {
        let known = &peer.links[link];
        now.since(known.last_heard_at) < warntime || (catching_up && known.up)
    };
    if heard.iter().any(is_fresh) {
        heard.retain(is_fresh);
    }
    let (stay, go): (Vec<LinkId>, Vec<LinkId>) = heard.into_iter().partition(|link| kept.contains(link));
    let way = "add the new heartbeat paths beside the old ones and reload every node; remove the old paths when \
        `hearth status` shows that the new ones are up";
    if stay.is_empty() {
        return Some(format!("this reload would remove the last working heartbeat path to {name}; {way}"));
    }
    // Of a peer with the same files as ours until now the number of links says something: one that it does not hear
    // us on must not be the one that is left.
    let claimed = peer.last_heartbeat.as_ref().filter(|claimed| claimed.digest.0 == cluster.digest().0)?;
    let report = claimed.peers.iter().find(|report| report.node == *cluster.local())?;
    let hears = report.links.count_ones() as usize;
    (!go.is_empty() && hears <= go.len()).then(|| {
        format!(
            "{name} receives this node's heartbeats on only {hears} of its paths, and this reload would remove {} of \
             the working paths, so the nodes could lose contact; reload {name} with the same files first, or repair \
             the links that are down",
            go.len()
        )
    })
}

/// Why a healthy peer would count as dead between two heartbeats, here or there, until it has the new files, too.
fn objection_to_times(cluster: &Cluster, config: &Config) -> Option<String> {
    let (old, new) = (&cluster.config().cluster.timing, &config.cluster.timing);
    if (old.deadtime, old.keepalive) == (new.deadtime, new.keepalive) {
        return None;
    }
    cluster.members().peers().filter(|(_, peer)| peer.is_alive()).find_map(|(name, peer)| {
        let deadtime = Duration::from_millis(u64::from(peer.last_heartbeat.as_ref()?.deadtime_ms));
        // With the files of before it sends as this node did; with any, eight times in its deadtime.
        let interval = if deadtime == old.deadtime { old.keepalive } else { deadtime / 8 };
        let (least, most) = (interval * 5 / 2, deadtime * 2 / 5);
        let (what, first) = if new.deadtime < least {
            (
                format!("deadtime is too short while {name} sends a heartbeat every {interval:?}"),
                format!("deadtime {least:?}"),
            )
        } else if new.keepalive > most {
            (format!("keepalive is too long while {name} has deadtime {deadtime:?}"), format!("keepalive {most:?}"))
        } else {
            return None;
        };
        Some(format!(
            "{what}: a healthy node would be declared dead; first set `{first}` and run `hearth reload` on every node"
        ))
    })
}

/// Returns why a node could not rejoin with a lower `wire_version`.
fn objection_to_wire_version(cluster: &Cluster, config: &Config) -> Option<String> {
    let (used, new) = (cluster.record()?.wire_version, config.cluster.wire_version);
    (new < used && new < cluster.config().cluster.wire_version).then(|| {
        format!(
            "the cluster already uses protocol version {used} and never returns to an older one, so a node with `wire_version {new}` \
             could not rejoin; remove that line, or write at least {used}"
        )
    })
}

/// Why files that are good in themselves would harm what runs if they were taken over now, one line each with the
/// way out.
pub(crate) fn objections(lease: &Lease, cluster: &Cluster, now: Timestamp, config: &Config) -> Vec<String> {
    let mut objections = objections_to_list(lease, cluster, &config.cluster.nodes);
    objections.extend(objection_to_times(cluster, config));
    objections.extend(objection_to_wire_version(cluster, config));
    objections.extend(super::review::objection_to_removal(cluster, config));
    let (old, new) = (&cluster.config().cluster.media, &config.cluster.media);
    if old == new {
        return objections;
    }
    let gone = cluster.gone_addresses(&config.cluster.nodes);
    let kept: BTreeSet<LinkId> =
        kept_paths(old, new, &gone).into_keys().map(|position| LinkId(position as u8)).collect();
    if cluster.connectivity().links_have_carrier() && !cluster.connectivity().would_have_carrier(&config.cluster) {
        objections.push(
            "none of the new heartbeat interfaces has a link, so this node would be cut off and stop its groups; plug \
             them in first"
                .to_owned(),
        );
    }
    let stays = |name: &NodeName| config.cluster.nodes.contains(name);
    let alive = cluster.members().peers().filter(|(name, peer)| peer.is_alive() && stays(name));
    objections.extend(alive.filter_map(|(name, peer)| would_lose(cluster, now, name, peer, &kept)));
    objections
}

/// Why this node may not go over to another list now, one line each with the way out; empty: it may. Who is taken out has
/// given up everything, or is proven to run nothing; and all others take part together, or two sides of a split could
/// go by two lists.
pub(crate) fn objections_to_list(lease: &Lease, cluster: &Cluster, nodes: &[NodeName]) -> Vec<String> {
    let old = &cluster.config().cluster.nodes;
    if old == nodes {
        return Vec::new();
    }
    let gone = old.iter().filter(|name| !nodes.contains(name));
    // Returning to the agreed list only removes names that have never been members, so it needs no quorum.
    if let Some(record) = cluster.record().filter(|record| record.node_order == nodes) {
        return gone.filter_map(|name| cluster.objection_to_loss(record, name)).collect();
    }
    if let Some(refusal) = hearth_config::list_refusal(old, nodes) {
        return vec![refusal];
    }
    let Some(record) = cluster.ledger().record().filter(|_| lease.confirmed() && cluster.has_quorum()) else {
        let why = "the list of nodes cannot change while this node has no quorum";
        return vec![format!("{why}: wait until `hearth status` shows every node online, or restart hearthd")];
    };
    let mut objections: Vec<String> = gone.filter_map(|name| cluster.objection_to_loss(record, name)).collect();
    // Who is agreed on already and not named here cannot be heard before it is.
    let stays = |name: &&NodeName| nodes.contains(name) && old.contains(name) && **name != *cluster.local();
    objections.extend(record.node_order.iter().filter(stays).filter(|name| !cluster.is_with_us(record, name)).map(|name| {
        format!(
            "{name} is offline, and the list of nodes changes only while all nodes are online: start {name}, or remove it \
             first"
        )
    }));
    objections
}
