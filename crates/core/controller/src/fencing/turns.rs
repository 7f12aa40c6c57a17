//! Computes the alternating turns in which the nodes of a pair may fence each other (R-PAIR-2).

use crate::cluster::Cluster;
use crate::fencing::Fencing;
use crate::lease::Lease;
use crate::resources::Resources;
use hearth_cib::ClusterState;
use hearth_fencer::{FenceTimeSlots, TimeSlotInputs};
use hearth_types::NodeFact;
use hearth_types::{NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;
use std::time::Duration;

const CLAIM: &str = "first";

/// The time after the last contact, in percent of `deadtime`, from which the first node must have listened for probes.
const LISTENING_PERCENT: u32 = 55;
/// The time in which a reply proves that the probe has reached the first node while that node was listening, and before its turn.
/// The margins allow for the one `keepalive` by which the nodes may disagree about their last contact.
const PROOF_PERCENT: RangeInclusive<u32> = 68..=87;

/// The echo requests that the nodes of a pair have exchanged since they lost contact.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct HostProbes {
    /// The time since which this node has been probing the peer's host. It receives the peer's probes only meanwhile.
    listening_since: Option<Timestamp>,
    /// The time at which the peer's newest probe arrived.
    received_at: Timestamp,
    /// The time of the newest reply that arrived within [`PROOF_PERCENT`].
    proven_at: Timestamp,
}

impl Fencing {
    pub(crate) fn set_listening_since(&mut self, since: Option<Timestamp>) {
        self.probes.listening_since = since;
    }

    /// Records a probe from the peer's daemon, which is therefore running and may borrow the first turn.
    pub(crate) fn record_peer_probe(&mut self, now: Timestamp) {
        self.probes.received_at = now;
    }

    /// Records an echo reply from the host of `peer`.
    pub(crate) fn record_probe_reply(&mut self, cluster: &Cluster, now: Timestamp, peer: &NodeName) {
        let Some(contact) = last_two_way_contact(cluster, peer) else { return };
        let at = |percent: &u32| contact + cluster.longest_deadtime(peer) * *percent / 100;
        if (at(PROOF_PERCENT.start())..=at(PROOF_PERCENT.end())).contains(&now) {
            self.probes.proven_at = now;
        }
    }
}

/// Returns the time at which this node of a fenced pair begins to probe its silent peer, well before [`LISTENING_PERCENT`].
pub(crate) fn probing_begins_at(cluster: &Cluster) -> Option<Timestamp> {
    let settings = &cluster.config().cluster;
    let peer = settings.fencing.is_configured().then(|| cluster.pair_peer())??;
    Some(cluster.members().silent_since(&peer) + settings.timing.deadtime * 3 / 10)
}

/// Returns the value of [`NodeFact::FenceTurn`], or `None` unless this node is one of a fenced pair.
pub(crate) fn turn_attribute(cluster: &Cluster) -> Option<String> {
    let settings = &cluster.config().cluster;
    let has_claim = || cluster.knows_third_machine() && !settings.fencing.prefers_owner;
    (settings.fencing.is_configured() && settings.nodes.len() == 2)
        .then(|| if has_claim() { CLAIM } else { "second" }.to_owned())
}

/// The order of the turns. Both nodes derive the same one from the same cluster state.
#[derive(Clone, Copy, PartialEq, Eq)]
struct TurnOrder {
    is_local_first: bool,
    /// True if the second node may borrow the first turn.
    can_borrow: bool,
    /// True if the first node runs nothing. Only then does it get a retry window, for which no client would have to wait.
    is_first_idle: bool,
}

/// Returns the order of the turns. The backup node goes first if it can, because the clients of a hung owner are waiting, and
/// those of a healthy one are not.
fn turn_order(state: Option<&ClusterState>, local: &NodeName, peer: &NodeName) -> TurnOrder {
    let weight = |node| state.map_or(0, |state| state.resources_active_on(node).count());
    let attribute = |node| state?.fact(node, NodeFact::FenceTurn);
    let (owner, backup) = if (weight(local), peer) > (weight(peer), local) { (local, peer) } else { (peer, local) };
    let can_borrow = attribute(local).and(attribute(peer)).is_some();
    let first = if can_borrow && attribute(backup) == Some(CLAIM) { backup } else { owner };
    TurnOrder { is_local_first: first == local, can_borrow, is_first_idle: weight(first) == 0 }
}

/// Returns true if the peer may have applied entries that this node has only accepted, and that change the order of the turns.
fn is_order_in_doubt(cluster: &Cluster, peer: &NodeName) -> bool {
    let Some(state) = cluster.cluster_state() else { return false };
    let (order, mut next) = (turn_order(Some(state), cluster.local(), peer), state.clone());
    cluster.replica().undecided_entries().any(|entry| {
        next.apply(next.applied.next(), entry).is_ok() && turn_order(Some(&next), cluster.local(), peer) != order
    })
}

/// Returns the time slots in which this node may fence its peer. The slots of the two nodes alternate, so that they
/// cannot switch each other off (R-PAIR-2). Returns `None` if the peer has no fence device for this node.
pub(super) fn fencing_time_slots(
    cluster: &Cluster,
    lease: &Lease,
    probes: &HostProbes,
    now: Timestamp,
    peer: &NodeName,
) -> Option<FenceTimeSlots> {
    let (local_length, peer_length) = slot_lengths(cluster, lease, peer)?;
    let (settings, local, deadtime) = (&cluster.config().cluster, cluster.local(), cluster.longest_deadtime(peer));
    let TurnOrder { is_local_first: has_first_slot, can_borrow, is_first_idle } =
        turn_order(cluster.cluster_state(), local, peer);
    let retry_window =
        |is_first: bool| if is_first && !is_first_idle { Duration::ZERO } else { settings.fencing.retry_window };

    // The slots count from the last two-way contact. Both nodes compute nearly the same time for it, however late they
    // notice the loss.
    let contact = last_two_way_contact(cluster, peer);
    // The peer was back for a moment. If it has received a response, it counts its turns from then.
    let returned_at =
        cluster.last_heard_at(peer).filter(|at| contact.is_some_and(|contact| at.since(contact) > deadtime));
    let is_origin_shared = contact.is_some() && returned_at.is_none();
    let was_listening = probes
        .listening_since
        .zip(contact)
        .is_some_and(|(since, contact)| since <= contact + deadtime * LISTENING_PERCENT / 100);
    let yields = has_first_slot && can_borrow && (!was_listening || Some(probes.received_at) > contact);

    let (reached, total) = cluster.connectivity().ping_counts(now, settings.timing.lease());
    let is_connected = !cluster.connectivity().has_dark_address_interface() && (total == 0 || reached * 2 > total);
    let heartbeat = cluster.members().peer(peer).and_then(|view| view.last_heartbeat.as_ref());
    let is_target = heartbeat.and_then(|it| it.fence_targets.as_ref()).is_some_and(|nodes| nodes.contains(local));

    Some(FenceTimeSlots::new(TimeSlotInputs {
        origin: returned_at.or(contact).map_or(now, |at| at + deadtime),
        local_slot_length: local_length + retry_window(has_first_slot),
        peer_slot_length: peer_length + retry_window(!has_first_slot),
        has_first_slot,
        skips_slot: yields || !is_connected || is_target || !is_origin_shared || is_order_in_doubt(cluster, peer),
        borrows_slot: !has_first_slot && can_borrow && Some(probes.proven_at) > contact,
        start_window: cluster.longest_lease(peer) + retry_window(has_first_slot),
    }))
}

/// Returns the time at which both nodes have had one turn, if the lost peer may be fencing this node for a failed resource. Such a
/// fence waits for no turn (R-PAIR-2).
pub(super) fn end_of_skipped_turns(
    cluster: &Cluster,
    resources: &Resources,
    lease: &Lease,
    peer: &NodeName,
) -> Option<Timestamp> {
    let is_due = resources.executor().awaits_fence() && !cluster.members().is_alive(peer);
    let (local_length, peer_length) = slot_lengths(cluster, lease, peer).filter(|_| is_due)?;
    let period = local_length + peer_length + cluster.config().cluster.fencing.retry_window;
    Some(last_two_way_contact(cluster, peer)? + cluster.longest_deadtime(peer) + period)
}

fn last_two_way_contact(cluster: &Cluster, peer: &NodeName) -> Option<Timestamp> {
    let view = cluster.members().peer(peer)?;
    Some(view.last_received_at.min(view.received_by_peer_at)).filter(|at| *at > Timestamp::ZERO)
}

/// Returns the lengths of this node's time slot and of the peer's without their retry windows, or `None` if the peer has no fence device for this node.
fn slot_lengths(cluster: &Cluster, lease: &Lease, peer: &NodeName) -> Option<(Duration, Duration)> {
    let (fencing, local) = (&cluster.config().cluster.fencing, cluster.local());
    let pill_delay = lease.watchdog().pill_proof_delay(cluster);
    let local_time = fencing.worst_case_time(local, peer, pill_delay);
    let peer_time = match cluster.peer_may_have_own_fence_devices(peer) {
        true => local_time,
        false => Some(fencing.worst_case_time(peer, local, pill_delay)).filter(|time| !time.is_zero())?,
    };

    // Both nodes use the longer deadtime. If each used its own, their time slots could overlap and they could switch
    // each other off.
    let deadtime = cluster.longest_deadtime(peer);
    Some((local_time + deadtime, peer_time + deadtime))
}
