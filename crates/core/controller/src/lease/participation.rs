//! Tracks how far this daemon may act on its cluster state. After a start or a pause, it must first listen to its peers
//! (R-LEASE-5, R-MEM-5).

use crate::Severity;
use crate::cluster::Cluster;
use crate::context::{Context, ContextMut};
use crate::effects::event::{PAUSED_EVENT, RESUMED_EVENT};
use crate::lease::Lease;
use crate::lease::rules::LeaseTerm;
use hearth_cib::ClusterState;
use hearth_ledger::EpochRelation;
use hearth_types::{MessageNumber, Timestamp};
use hearth_wire::Heartbeat;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The extent to which this daemon may act on its cluster state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Participation {
    /// No peer has confirmed the stored state. The node keeps what its lease allows, and starts nothing (R-LEASE-5).
    Unconfirmed,
    /// The node was paused, or had no carrier, for longer than a lease. It listens before it does anything new
    /// (R-MEM-5).
    Listening,
    /// The cluster state is current.
    Full,
}

/// A period after a local pause in which this node only listens to its peers, and starts nothing (R-MEM-5).
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Suspension {
    pub since: Timestamp,
    /// The number of this node's last message before the suspension. A heartbeat ends the suspension only if it
    /// acknowledges a higher number, which proves that it was sent after the pause.
    last_message_number: MessageNumber,
}

/// The progress of this node in ruling out that a peer took over while this node was paused or cut off.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum TakeoverDoubt {
    /// There is no reason to assume a takeover.
    None,
    /// The node is suspended, and is listening for its peers.
    Listening(Suspension),
    /// No heartbeat has arrived, but a peer that may have taken over shows a sign of life (R-MEM-6).
    SuspectsTakeover,
}

/// Returns true if a reachable peer is in a newer or diverged epoch, or its current incarnation has not reported an
/// epoch yet. The nodes must first settle which of them continues, or both would serve.
pub(super) fn sees_unresolved_epoch(cluster: &Cluster) -> bool {
    let mut reachable = cluster.members().peers().map(|(_, peer)| peer).filter(|peer| peer.is_receiving());
    reachable.any(|peer| {
        let heartbeat = peer.last_heartbeat.as_ref().filter(|last| Some(last.incarnation) == peer.incarnation);
        let relation = heartbeat.map(|last| cluster.replica().epoch_relation(last.epoch.as_ref(), &last.ancestors));
        matches!(relation, None | Some(EpochRelation::Ahead | EpochRelation::Diverged))
    })
}

/// Returns true if this node is a sole voter whose stored state shows no contact with the peer since it began to run
/// alone (R-MEM-8).
pub(crate) fn may_resume_alone(cluster: &Cluster) -> bool {
    cluster.is_sole_voter() && !cluster.replica().has_seen_peer()
}

impl Lease {
    /// Returns true if heartbeats should request an immediate response (R-MEM-1). That is the case if half of the lease
    /// has passed, if there is no lease, or if this node is unconfirmed or suspended.
    ///
    /// A missing lease, a missing confirmation and a suspension count only for `deadtime`. Otherwise two nodes in that
    /// condition would query each other for ever, at the speed of the network.
    pub(super) fn needs_immediate_response(&self, cluster: &Cluster, now: Timestamp) -> bool {
        let (timing, state) = (&cluster.config().cluster.timing, cluster.cluster_state());
        let past_half = matches!(self.term, LeaseTerm::Until(end) if end.since(now) < cluster.lease() / 2);
        let lacks_lease = state.is_some_and(ClusterState::has_leases) && !self.term.is_valid_at(now);
        let since =
            self.suspension().map_or(self.last_change_at, |suspension| suspension.since.max(self.last_change_at));
        let changed_recently = now.since(since) < timing.deadtime;
        let awaits_peers = lacks_lease || self.participation() != Participation::Full;
        past_half || (changed_recently && awaits_peers)
    }

    /// Returns the extent to which this node may act on its cluster state.
    pub(crate) fn participation(&self) -> Participation {
        match (self.confirmed, self.suspension()) {
            (false, _) => Participation::Unconfirmed,
            (true, Some(_)) => Participation::Listening,
            (true, None) => Participation::Full,
        }
    }

    /// Continues the previous daemon's lease while this daemon is unconfirmed, and returns true if it did (R-LEASE-5).
    ///
    /// Call this only on a node with the right to fence. Its wait for a turn is long, and clients should not notice a restart
    /// in that time. A lease that has never lapsed gives the peer no more cause to take over than the previous daemon did.
    pub(crate) fn extend_inherited_lease(&mut self, cluster: &Cluster, now: Timestamp) -> bool {
        let is_unbroken = self.inherited_lease_end.is_some_and(|end| now < end)
            && !self.is_suspended()
            && self.watchdog.lost_resources().is_empty()
            && !sees_unresolved_epoch(cluster);
        if !is_unbroken {
            return false;
        }
        let hold = self.provisional_term(cluster, now).gate_duration(now, cluster.lease());
        self.inherited_lease_end = self.inherited_lease_end.max(Some(now + hold));
        !hold.is_zero()
    }

    /// Returns true if a voter has confirmed within `max_age` that this node's cluster state is current (R-LEASE-5).
    pub(crate) fn is_state_current(&self, now: Timestamp, max_age: Duration) -> bool {
        now.since(self.state_confirmed_at) <= max_age
    }

    pub(crate) fn is_suspended(&self) -> bool {
        self.suspension().is_some()
    }

    pub(super) fn suspension(&self) -> Option<Suspension> {
        match self.doubt {
            TakeoverDoubt::Listening(suspension) => Some(suspension),
            TakeoverDoubt::None | TakeoverDoubt::SuspectsTakeover => None,
        }
    }

    /// Ends the suspension for `reason`, with the `doubt` that remains.
    pub(super) fn end_suspension(&mut self, cx: &mut Context<'_>, doubt: TakeoverDoubt, reason: &str) {
        self.doubt = doubt;
        let text = format!("This node is resuming normal operation: {reason}.");
        cx.note(Severity::Info, RESUMED_EVENT, cx.cluster.local().clone(), text);
        self.next_gate_tick_at = cx.now;
        cx.fx.announce_burst = true;
    }

    /// Confirms this node, and ends its suspension, if `heartbeat` shows that the local cluster state is current
    /// (R-LEASE-5, R-MEM-5).
    pub(crate) fn confirm_from_heartbeat(
        &mut self,
        cx: &mut Context<'_>,
        heartbeat: &Heartbeat,
        relation: EpochRelation,
    ) {
        let (cluster, now) = (cx.cluster, cx.now);
        let Some(state) = cluster.cluster_state() else { return };
        // A peer whose state was rolled back cannot confirm anything (R-LEDGER-3).
        let alive = cluster.members().is_alive(&heartbeat.from) && cluster.rolled_back_from(&heartbeat.from).is_none();
        if alive && heartbeat.epoch.as_ref() == Some(&state.epoch) {
            self.last_contact_at = Some(now);
        }

        let is_up_to_date = match relation {
            EpochRelation::Same if heartbeat.epoch.as_ref() == Some(&state.epoch) => {
                heartbeat.decided_index <= state.applied
            }
            // The peer reports that it knows no epoch newer than the local one.
            EpochRelation::Same | EpochRelation::Behind => cluster.is_sole_voter(),
            EpochRelation::Ahead | EpochRelation::Diverged => false,
        };
        // Only a voter knows which log entries are decided. If this node is the sole voter, it instead needs contact
        // with every node that could have continued without it.
        let is_authoritative = !cluster.is_majority_mode()
            || state.voters.iter().any(|voter| voter.name == heartbeat.from)
            || (cluster.is_sole_voter() && cluster.are_all_peers_reachable_and_behind(state));
        if !alive || !is_up_to_date || !is_authoritative || !cluster.replica().is_member() {
            return;
        }

        self.state_confirmed_at = now;
        if !self.is_suspended() {
            self.doubt = TakeoverDoubt::None;
        }
        if !self.confirmed {
            self.set_confirmed();
            let text = format!("{} has confirmed this node's cluster state.", heartbeat.from);
            cx.note(Severity::Info, "confirmed", cluster.local().clone(), text);
            cx.fx.state_changed = true;
        }

        let received =
            heartbeat.peers.iter().find(|report| report.node == *cluster.local()).map(|report| report.last_received);
        if self
            .suspension()
            .is_some_and(|suspension| received.is_some_and(|received| received > suspension.last_message_number))
        {
            self.end_suspension(cx, TakeoverDoubt::None, &format!("{} has the same cluster state", heartbeat.from));
        }
    }

    /// Handles a pause of this node that lasted longer than a lease (R-MEM-5).
    pub(crate) fn handle_pause(&mut self, cx: &mut ContextMut<'_>, gap: Duration) {
        let text = format!(
            "This node was frozen for {} ms: it will start nothing until it has contact with the cluster again.",
            gap.as_millis()
        );
        cx.fx.events.record_cause(cx.now, Severity::Warning, PAUSED_EVENT, cx.cluster.local().clone(), text);
        self.begin_suspension(cx);
        cx.cluster.schedule_keepalive(cx.now);
    }

    /// Suspends all starts, repairs and announcements until a heartbeat of the current epoch arrives, or `deadtime` has
    /// passed.
    pub(super) fn begin_suspension(&mut self, cx: &mut ContextMut<'_>) {
        let last_message_number = cx.cluster.members_mut().next_message_number(cx.now);
        self.doubt = TakeoverDoubt::Listening(Suspension { since: cx.now, last_message_number });
        cx.fx.heartbeat_now = true;
    }

    /// Returns the longest time for which the other side can have run without this node: the time since the last
    /// contact, or since this daemon started if there was none.
    pub(crate) fn max_split_duration(&self, cluster: &Cluster, now: Timestamp) -> Duration {
        now.since(self.last_contact_at.unwrap_or(cluster.members().started_at()))
    }

    /// Marks this node's cluster state as confirmed. After startup, no other function sets the `confirmed` flag.
    pub(crate) fn set_confirmed(&mut self) {
        self.confirmed = true;
    }

    /// Marks this node's cluster state as unconfirmed, because the node has abandoned its epoch.
    pub(crate) fn revoke_confirmation(&mut self, now: Timestamp) {
        self.confirmed = false;
        self.last_change_at = now;
    }

    /// Records a change among the peers, after which heartbeats request an immediate response.
    pub(crate) fn note_peer_change(&mut self, now: Timestamp) {
        self.last_change_at = now;
    }
}
