//! `hearth stop --all`, which shuts all nodes down at once.
//!
//! Rule R-LEAVE-3: No resource moves, and a node exits only when all others have stopped their resources or are
//! unreachable. Without its vote, they could lose their leases in the middle of a stop.

use crate::agreement::message::PeerMessage;
use crate::agreement::{Agreement, RETRY_INTERVAL};
use crate::cluster::shutdown::ClusterShutdown;
use crate::cluster::{Cluster, Shutdown};
use hearth_api::Reply;
use hearth_types::{NodeName, Timestamp};

/// Returns the peers that are stopping together with this node and are still alive.
fn reachable_participants<'a>(
    cluster: &'a Cluster,
    shutdown_all: &'a ClusterShutdown,
) -> impl Iterator<Item = &'a NodeName> {
    let is_reachable = |name: &&NodeName| {
        let peer = cluster.members().peer(name).filter(|peer| peer.is_alive());
        peer.is_some_and(|peer| peer.incarnation.as_ref() == shutdown_all.incarnations.get(*name))
    };
    shutdown_all.incarnations.keys().filter(is_reachable)
}

fn has_stopped(cluster: &Cluster, shutdown_all: &ClusterShutdown, peer: &NodeName) -> bool {
    shutdown_all.stopped_peers.contains(peer) || cluster.has_announced_exit(peer)
}

/// Forwards `hearth stop --all` to the peers. This must happen before this node requests to leave, or the DC would move
/// its groups to other nodes.
pub(crate) fn broadcast_stop(
    agreement: &mut Agreement,
    cluster: &Cluster,
    now: Timestamp,
    shutdown: &mut Shutdown,
    is_idle: bool,
) {
    let Some(shutdown_all) = shutdown.cluster_wide.as_mut() else { return };
    if shutdown_all.last_notified.is_some_and(|(at, was_idle)| was_idle == is_idle && now.since(at) < RETRY_INTERVAL) {
        return;
    }

    shutdown_all.last_notified = Some((now, is_idle));
    for peer in reachable_participants(cluster, shutdown_all) {
        agreement.send_to(cluster, peer, &PeerMessage::StopAll { by: shutdown.by.clone(), is_idle });
    }
}

/// Returns true while a peer is still stopping resources. Without this node's vote it could lose its lease meanwhile.
pub(crate) fn is_vote_needed(cluster: &Cluster, shutdown_all: &ClusterShutdown) -> bool {
    reachable_participants(cluster, shutdown_all).any(|peer| !has_stopped(cluster, shutdown_all, peer))
}

/// Returns the reply to `hearth stop --all`. It reports a failure if a peer went down before stopping its resources.
pub(crate) fn stop_all_reply(cluster: &Cluster, shutdown_all: &ClusterShutdown, took_ms: u64) -> Reply {
    if let Some(name) = shutdown_all.incarnations.keys().find(|peer| !has_stopped(cluster, shutdown_all, peer)) {
        let reason = format!("this node has stopped, but {name} went down before it had stopped its resources");
        return Reply::Failed { reason, help: Some(format!("run `hearth status` on {name}")) };
    }

    let is_reached = |name: &&NodeName| *name == cluster.local() || shutdown_all.incarnations.contains_key(*name);
    let (reached, missed): (Vec<&NodeName>, Vec<&NodeName>) =
        cluster.config().cluster.nodes.iter().partition(is_reached);
    let names: Vec<&str> = reached.into_iter().map(NodeName::as_str).collect();
    let note = |name: &NodeName| format!("{name} was not reachable; if hearthd runs there, it may start the resources");
    let text = format!("All resources are stopped, and hearthd is exiting on {}.", names.join(", "));
    Reply::Done { text, took_ms, notes: missed.into_iter().map(note).collect() }
}
