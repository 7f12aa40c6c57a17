//! Stopping in order (R-LEAVE-1): what runs here moves away, the voters shrink, then the daemon exits.

use crate::admin::maintenance::kept_down;
use crate::admin::stop_all::{is_needed, stopped_together};
use crate::agreement::message::PeerMessage;
use crate::agreement::{Agreement, REPEAT};
use crate::cluster::quorum::Protocol;
use crate::cluster::{Cluster, Shutdown};
use crate::effects::Effects;
use crate::lease::Lease;
use crate::resources::Resources;
use crate::{Output, Severity};
use hearth_cib::{MemberState, Record};
use hearth_control::Reply;
use hearth_membership::PeerView;
use hearth_model::graph::Action;
use hearth_types::{NodeName, Timestamp};
use std::time::Duration;

/// Span between repeats of the wish to leave while this node is still given something: a DC that has just begun has not heard
/// it, and would give it the same again each time that it says no.
const REPEAT_SOON: Duration = Duration::from_millis(20);
/// How long one of more than two that takes no part waits to be let in, so that what it ran is known to have stopped, in
/// deadtimes.
const LET_IN_WITHIN: u32 = 4;

/// Returns true if this node can still agree on changes with others.
fn can_agree_with_peers(cluster: &Cluster) -> bool {
    let agrees = match cluster.protocol() {
        Protocol::Single => false,
        Protocol::Pair(_) => {
            cluster.ledger().record().is_some_and(|record| record.voters.len() > 1) && cluster.ledger().is_voting()
        }
        Protocol::Majority => cluster.has_quorum() && cluster.ledger().takes_part(),
    };
    agrees && cluster.disk_failed().is_none() && cluster.members().peers().any(|(_, peer)| peer.is_alive())
}

fn is_given_something(cluster: &Cluster) -> bool {
    let wants =
        |record: &Record| record.model.resources().any(|(_, it)| record.wants(&it.id, cluster.local()).is_some());
    cluster.ledger().record().is_some_and(wants)
}

/// Returns true if this node has yet to complete a stop that the DC has ordered.
fn has_planned_stop(cluster: &Cluster) -> bool {
    let local = cluster.local();
    let is_stopping = |record: &Record| record.active_on(local).any(|id| record.expects(Action::Stop, id, local));
    cluster.ledger().record().is_some_and(is_stopping)
}

/// Whether this node leaves without a word of the record: it takes no part, and has not been let in for so long. [The DC may
/// go by a list that does not name it, and would never say that it has left.]
fn stays_outside(cluster: &Cluster, now: Timestamp, since: Timestamp) -> bool {
    let takes_part = cluster.ledger().record().is_some_and(|record| record.is_admitted(cluster.local()));
    cluster.is_many() && !takes_part && now.since(since) >= cluster.config().cluster.timing.deadtime * LET_IN_WITHIN
}

/// The other one of two that leaves, too, must know. [It would leave its groups to this node, and if it is the first
/// to be back nobody may start them.]
pub(crate) fn tell_partner(agreement: &mut Agreement, cluster: &Cluster, now: Timestamp, shutdown: &mut Shutdown) {
    let both = cluster.ledger().is_voting() && cluster.ledger().record().is_some_and(|record| record.voters.len() > 1);
    let partner = cluster.peer().filter(|peer| both && cluster.members().is_alive(peer));
    if let Some(peer) = partner.filter(|_| now.since(shutdown.said_at) >= REPEAT) {
        shutdown.said_at = now;
        agreement.send_to(cluster, &peer, &PeerMessage::WantsToLeave);
    }
}

pub(crate) fn shutdown_deadline(cluster: &Cluster) -> Option<Timestamp> {
    let shutdown = cluster.shutdown().filter(|shutdown| !shutdown.halted)?;
    Some(shutdown.leave_at.unwrap_or(shutdown.said_at + REPEAT)).filter(|at| *at > cluster.last_wake_at())
}

/// How an orderly stop stands.
pub(crate) struct Leaving {
    /// Whether somebody can take over what runs here.
    has_successor: bool,
    /// Whether the DC stops the resources here one by one. Otherwise this node stops them all at once.
    pub follows_plan: bool,
    /// Whether this node still counts as one of the cluster.
    is_missed: bool,
}

/// Says to whom it concerns that this node wants to leave, as long as somebody can take over what runs here.
pub(crate) fn ask_to_leave(
    agreement: &mut Agreement,
    cluster: &Cluster,
    now: Timestamp,
    shutdown: &mut Shutdown,
) -> Leaving {
    let can_agree = can_agree_with_peers(cluster) && !stays_outside(cluster, now, shutdown.since);
    let stays = |(name, peer): (&NodeName, &PeerView)| peer.is_alive() && !cluster.leaving().contains(name);
    let has_successor = can_agree && cluster.members().peers().any(stays);
    let is_given_something = is_given_something(cluster);
    // Orders across nodes also hold when all nodes are stopping.
    let follows_plan = has_successor
        || (can_agree && !cluster.rules().is_empty() && (is_given_something || has_planned_stop(cluster)));
    let repeat = if is_given_something { REPEAT_SOON } else { REPEAT };
    // While all nodes are stopping, a new DC must still learn of this one, or it renews the assignments without end.
    let dc_must_know = is_given_something && cluster.is_many() && cluster.has_quorum() && !cluster.ledger().is_dc();
    if (follows_plan || dc_must_know) && now.since(shutdown.said_at) >= repeat {
        shutdown.said_at = now;
        if let Some(peer) = cluster.peer().filter(|_| cluster.ledger().is_dc()) {
            // It decides alone as soon as this node does not vote any more, and must know by then.
            agreement.send_to(cluster, &peer, &PeerMessage::WantsToLeave);
        } else {
            agreement.send_to_dc(cluster, PeerMessage::WantsToLeave);
        }
    }
    // Of more than two the leaver stays an absent voter: the record says that it has left.
    let left = |record: &Record| record.nodes.get(cluster.local()).is_some_and(|it| it.member == MemberState::Left);
    let is_missed = match cluster.is_many() {
        true => !cluster.ledger().record().is_some_and(left),
        false => {
            cluster.ledger().is_voting() && cluster.ledger().record().is_some_and(|record| record.voters.len() > 1)
        }
    };
    Leaving { has_successor, follows_plan, is_missed }
}

/// Ends the stop when nothing is left here, and the daemon when the others have heard of it.
pub(crate) fn end_shutdown(
    lease: &mut Lease,
    cluster: &mut Cluster,
    resources: &Resources,
    fx: &mut Effects,
    now: Timestamp,
    leaving: &Leaving,
    shutdown: &mut Shutdown,
) {
    let empty = !resources.executor().holds_anything();
    let is_needed = shutdown.together.as_ref().is_some_and(|together| is_needed(cluster, together));
    let awaits_successor = leaving.is_missed && leaving.has_successor;
    if empty && !shutdown.finished && !is_needed && !awaits_successor {
        shutdown.finished = true;
        fx.beat_now = true;
        if cluster.ledger().is_sole() && cluster.peer().is_some() {
            cluster.ledger_mut().set_stopped_cleanly(true);
        }
        // The peer hears it twice before this daemon is gone.
        shutdown.leave_at = Some(now + cluster.config().cluster.timing.keepalive * 2);
    }
    if !shutdown.finished || shutdown.leave_at.is_none_or(|at| now < at) {
        return;
    }
    shutdown.halted = true;
    let text = format!("{} has shut down cleanly ({}).", *cluster.local(), shutdown.by);
    fx.events.record_cause(now, Severity::Info, "stopped", cluster.local().clone(), text.clone());
    let took_ms = now.since(shutdown.since).as_millis() as u64;
    for token in &shutdown.tokens {
        let reply = match &shutdown.together {
            Some(together) => stopped_together(cluster, together, took_ms),
            None => Reply::Done { text: text.clone(), took_ms, notes: kept_down(cluster) },
        };
        fx.reply(*token, reply, false);
    }
    lease.close_watchdog(resources, fx);
    fx.out.push(Output::Halt { reason: text });
}
