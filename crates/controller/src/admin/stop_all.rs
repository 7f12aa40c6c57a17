//! `hearth stop --all` (R-LEAVE-3): all nodes shut down at once, and none exits before every resource has stopped.

use crate::agreement::message::PeerMessage;
use crate::agreement::{Agreement, RETRY_INTERVAL};
use crate::cluster::shutdown::ClusterShutdown;
use crate::cluster::{Cluster, Shutdown};
use hearth_control::Reply;
use hearth_types::{NodeName, Timestamp};

/// Returns the peers that are stopping together with this node and are still alive.
fn reachable_participants<'a>(
    cluster: &'a Cluster,
    together: &'a ClusterShutdown,
) -> impl Iterator<Item = &'a NodeName> {
    let is_reachable = |name: &&NodeName| {
        let peer = cluster.members().peer(name).filter(|peer| peer.is_alive());
        peer.is_some_and(|peer| peer.incarnation.as_ref() == together.incarnations.get(*name))
    };
    together.incarnations.keys().filter(is_reachable)
}

fn has_stopped(cluster: &Cluster, together: &ClusterShutdown, peer: &NodeName) -> bool {
    together.idle.contains(peer) || cluster.has_announced_exit(peer)
}

/// Forwards the command to the peers. That must precede this node's request to leave, or the DC would move its groups.
pub(crate) fn broadcast_stop(
    agreement: &mut Agreement,
    cluster: &Cluster,
    now: Timestamp,
    shutdown: &mut Shutdown,
    is_idle: bool,
) {
    let Some(together) = shutdown.cluster_wide.as_mut() else { return };
    if together.last_notified.is_some_and(|(at, was_idle)| was_idle == is_idle && now.since(at) < RETRY_INTERVAL) {
        return;
    }

    together.last_notified = Some((now, is_idle));
    for peer in reachable_participants(cluster, together) {
        agreement.send_to(cluster, peer, &PeerMessage::StopAll { by: shutdown.by.clone(), is_idle });
    }
}

/// Returns true while a peer is still stopping resources. Without this node's vote it could lose its lease meanwhile.
pub(crate) fn is_vote_needed(cluster: &Cluster, together: &ClusterShutdown) -> bool {
    reachable_participants(cluster, together).any(|peer| !has_stopped(cluster, together, peer))
}

/// Returns the reply to the command.
pub(crate) fn stop_all_reply(cluster: &Cluster, together: &ClusterShutdown, took_ms: u64) -> Reply {
    if let Some(name) = together.incarnations.keys().find(|peer| !has_stopped(cluster, together, peer)) {
        let reason = format!("this node has stopped, but {name} went down before it had stopped its resources");
        return Reply::Failed { reason, help: Some(format!("run `hearth status` on {name}")) };
    }

    let is_reached = |name: &&NodeName| *name == cluster.local() || together.incarnations.contains_key(*name);
    let (reached, missed): (Vec<&NodeName>, Vec<&NodeName>) =
        cluster.config().cluster.nodes.iter().partition(is_reached);
    let names: Vec<&str> = reached.into_iter().map(NodeName::as_str).collect();
    let note = |name: &NodeName| format!("{name} was not reachable; if hearthd runs there, it may start the resources");
    let text = format!("All resources are stopped, and hearthd is exiting on {}.", names.join(", "));
    Reply::Done { text, took_ms, notes: missed.into_iter().map(note).collect() }
}
