//! Clean shutdown (R-LEAVE-1): the local resources move away, the node gives up its vote, and then the daemon exits.

use crate::admin::maintenance::shutdown_warnings;
use crate::admin::stop_all::{is_vote_needed, stop_all_reply};
use crate::agreement::message::PeerMessage;
use crate::agreement::{Agreement, RETRY_INTERVAL};
use crate::cluster::quorum::ClusterMode;
use crate::cluster::{Cluster, Shutdown};
use crate::context::ContextMut;
use crate::lease::Lease;
use crate::resources::Resources;
use crate::{Output, Severity};
use hearth_api::Reply;
use hearth_cib::{ActionForecast, ClusterState, MemberState};
use hearth_ledger::Note;
use hearth_membership::PeerView;
use hearth_types::{NodeName, Timestamp};
use std::time::Duration;

/// The interval between leave requests while this node still has assignments. It is short because a newly elected DC
/// has not received the request, and would assign a group again each time that this node rejects it.
const FAST_LEAVE_RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// The time, in multiples of `deadtime`, for which a non-member of a cluster of three or more waits to join, so that it
/// can report that its resources have stopped.
const JOIN_WAIT_DEADTIMES: u32 = 4;

/// Returns true if this node can still agree on changes with others.
fn can_agree_with_peers(cluster: &Cluster) -> bool {
    let agrees = match cluster.mode() {
        ClusterMode::Single => false,
        ClusterMode::Pair(_) => {
            cluster.cluster_state().is_some_and(|state| state.voters.len() > 1) && cluster.replica().is_voter()
        }
        ClusterMode::Majority => {
            // No node may know of a DC during an election, which takes less than `deadtime`.
            let is_recent = |at| cluster.last_wake_at().since(at) < cluster.config().cluster.timing.deadtime;
            let is_electing = cluster.shutdown().is_some_and(|shutdown| shutdown.quorum_lost_at.is_none_or(is_recent))
                && cluster.is_majority(cluster.count_voters(true, |_| true));
            (cluster.has_quorum() || is_electing) && cluster.replica().is_member()
        }
    };
    agrees && cluster.disk_error().is_none() && cluster.members().peers().any(|(_, peer)| peer.is_alive())
}

fn has_assignments(cluster: &Cluster) -> bool {
    let wants = |state: &ClusterState| {
        state.model.resources().any(|(_, spec)| state.assignment_for(&spec.id, cluster.local()).is_some())
    };
    cluster.cluster_state().is_some_and(wants)
}

/// Returns true if this node has yet to complete a stop that the DC has ordered.
fn has_planned_stop(cluster: &Cluster) -> bool {
    let local = cluster.local();
    let is_stopping = |state: &ClusterState| {
        state.resources_active_on(local).any(|id| {
            let is_stuck =
                state.is_blocked(id, local) || state.action_forecast(id, local) == Some(ActionForecast::Stalled);
            state.assignment_for(id, local).is_none() && !is_stuck
        })
    };
    cluster.cluster_state().is_some_and(is_stopping)
}

/// Returns true if a peer that is shutting down too could lose its lease in the middle of a stop if this node exited now.
fn sustains_leaving_peer(cluster: &Cluster) -> bool {
    let Some(state) = cluster.cluster_state() else { return false };
    let is_stopping = |peer: &NodeName| {
        cluster.members().is_alive(peer)
            && !cluster.has_announced_exit(peer)
            && state.is_admitted(peer)
            && state.resources_active_on(peer).next().is_some()
            && !state.resources_active_on(peer).any(|id| state.is_blocked(id, peer))
    };
    let staying = cluster.count_voters(false, |heartbeat| !cluster.leaving().contains(&heartbeat.from));
    cluster.is_majority_mode()
        && !cluster.is_majority(staying)
        && can_agree_with_peers(cluster)
        && cluster.leaving().iter().any(|peer| peer != cluster.local() && is_stopping(peer))
}

/// Returns true if this node is not a member and has waited long enough to join, so that it leaves without a log entry.
/// The DC may use a node list that does not name it, and would then never record that it has left.
fn join_wait_expired(cluster: &Cluster, now: Timestamp, since: Timestamp) -> bool {
    let is_admitted = cluster.cluster_state().is_some_and(|state| state.is_admitted(cluster.local()));
    cluster.is_majority_mode()
        && !is_admitted
        && now.since(since) >= cluster.config().cluster.timing.deadtime * JOIN_WAIT_DEADTIMES
}

/// Notifies the peer of a pair that this node is leaving, even if the peer is leaving too. The peer would otherwise
/// leave its groups to this node, and could not start them if it were the first to return.
pub(crate) fn notify_peer_of_leave(
    agreement: &mut Agreement,
    cluster: &Cluster,
    now: Timestamp,
    shutdown: &mut Shutdown,
) {
    let both_vote = cluster.replica().is_voter() && cluster.cluster_state().is_some_and(|state| state.voters.len() > 1);
    let partner = cluster.pair_peer().filter(|peer| both_vote && cluster.members().is_alive(peer));
    if let Some(peer) = partner.filter(|_| now.since(shutdown.requested_at) >= RETRY_INTERVAL) {
        shutdown.requested_at = now;
        agreement.send_to(cluster, &peer, &PeerMessage::WantsToLeave);
    }
}

pub(crate) fn shutdown_deadline(cluster: &Cluster) -> Option<Timestamp> {
    let shutdown = cluster.shutdown().filter(|shutdown| !shutdown.halted)?;
    Some(shutdown.leave_at.unwrap_or(shutdown.requested_at + RETRY_INTERVAL)).filter(|at| *at > cluster.last_wake_at())
}

/// The progress of a clean shutdown.
pub(crate) struct LeaveStatus {
    /// True if another node can take over the local resources.
    has_successor: bool,
    /// True if the DC stops the local resources one by one. Otherwise this node stops them all at once.
    pub follows_plan: bool,
    /// True if the cluster still counts this node as a member or voter.
    is_still_member: bool,
}

/// Sends this node's request to leave to the DC or the peer, for as long as another node can take over its resources.
pub(crate) fn request_leave(
    agreement: &mut Agreement,
    cluster: &Cluster,
    now: Timestamp,
    shutdown: &mut Shutdown,
) -> LeaveStatus {
    shutdown.quorum_lost_at =
        (cluster.is_majority_mode() && !cluster.has_quorum()).then(|| shutdown.quorum_lost_at.unwrap_or(now));
    let can_agree = can_agree_with_peers(cluster) && !join_wait_expired(cluster, now, shutdown.since);
    let stays = |(name, peer): (&NodeName, &PeerView)| peer.is_alive() && !cluster.leaving().contains(name);
    let has_successor = can_agree && cluster.members().peers().any(stays);
    let has_assignments = has_assignments(cluster);
    // Order constraints across nodes also apply when all nodes are stopping.
    let follows_plan =
        has_successor || (can_agree && !cluster.rules().is_empty() && (has_assignments || has_planned_stop(cluster)));

    let repeat = if has_assignments { FAST_LEAVE_RETRY_INTERVAL } else { RETRY_INTERVAL };
    // Even while all nodes are stopping, a new DC must learn that this node is leaving. Otherwise it would renew this
    // node's assignments endlessly.
    let dc_must_know = has_assignments && cluster.is_majority_mode() && cluster.has_quorum() && !cluster.is_dc();
    // Orders between nodes, the exits of the peers and the first plan of the next DC depend on which nodes are leaving.
    let peers_must_know = shutdown.requested_at == Timestamp::ZERO && cluster.is_majority_mode() && can_agree;
    if (follows_plan || dc_must_know || peers_must_know) && now.since(shutdown.requested_at) >= repeat {
        if peers_must_know {
            cluster.other_nodes().for_each(|peer| agreement.send_to(cluster, peer, &PeerMessage::WantsToLeave));
        }
        shutdown.requested_at = now;
        if let Some(peer) = cluster.pair_peer().filter(|_| cluster.is_dc()) {
            // The peer decides alone as soon as this node gives up its vote, and must know by then that it is leaving.
            agreement.send_to(cluster, &peer, &PeerMessage::WantsToLeave);
        } else {
            agreement.send_to_dc(cluster, PeerMessage::WantsToLeave);
        }
    }

    // With three or more nodes, a node that leaves remains an absent voter, and the cluster state marks it as having
    // left.
    let has_left =
        |state: &ClusterState| state.nodes.get(cluster.local()).is_some_and(|node| node.member == MemberState::Left);
    let is_still_member = match cluster.is_majority_mode() {
        true => !cluster.cluster_state().is_some_and(has_left),
        false => cluster.replica().is_voter() && cluster.cluster_state().is_some_and(|state| state.voters.len() > 1),
    };
    LeaveStatus { has_successor, follows_plan, is_still_member }
}

/// Completes the shutdown when nothing is running on this node, and halts the daemon once the peers have been notified.
pub(crate) fn finish_shutdown(
    lease: &mut Lease,
    cx: &mut ContextMut<'_>,
    resources: &Resources,
    leaving: &LeaveStatus,
    shutdown: &mut Shutdown,
) {
    let now = cx.now;
    let holds_nothing = !resources.executor().may_have_active_resources();
    let is_needed = match &shutdown.cluster_wide {
        Some(together) => is_vote_needed(cx.cluster, together),
        None => sustains_leaving_peer(cx.cluster),
    };
    let awaits_successor = leaving.is_still_member && leaving.has_successor;
    if holds_nothing && !shutdown.resources_stopped && !is_needed && !awaits_successor {
        shutdown.resources_stopped = true;
        cx.fx.heartbeat_now = true;
        if cx.cluster.is_sole_voter() && cx.cluster.pair_peer().is_some() {
            cx.cluster.replica_mut().store_note(Note::StoppedCleanly(true));
        }
        // The peer receives two more heartbeats before this daemon exits.
        shutdown.leave_at = Some(now + cx.cluster.config().cluster.timing.keepalive * 2);
    }

    if !shutdown.resources_stopped || shutdown.leave_at.is_none_or(|at| now < at) {
        return;
    }
    shutdown.halted = true;
    let text = format!("{} has shut down cleanly ({}).", *cx.cluster.local(), shutdown.by);
    cx.fx.events.record_cause(now, Severity::Info, "stopped", cx.cluster.local().clone(), text.clone());

    let took_ms = now.since(shutdown.since).as_millis() as u64;
    for token in &shutdown.tokens {
        let reply = match &shutdown.cluster_wide {
            Some(together) => stop_all_reply(cx.cluster, together, took_ms),
            None => Reply::Done { text: text.clone(), took_ms, notes: shutdown_warnings(cx.cluster) },
        };
        cx.fx.reply(*token, reply, false);
    }

    lease.close_watchdog(resources, cx.fx);
    cx.fx.out.push(Output::Halt { reason: text });
}
