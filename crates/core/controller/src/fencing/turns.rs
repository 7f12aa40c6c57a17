//! Computes the alternating turns in which the nodes of a pair may fence each other (R-PAIR-2).

use crate::cluster::Cluster;
use crate::fencing::Fencing;
use crate::lease::Lease;
use crate::resources::Resources;
use hearth_fencer::{FenceTimeSlots, TimeSlotInputs};
use hearth_types::{FenceTask, NodeName, Timestamp};
use std::time::Duration;

/// The node attribute that holds the number of seconds that the node's devices are expected to need for a fence.
pub(crate) const FENCE_TIME_ATTRIBUTE: &str = "fence-seconds";

impl Fencing {
    /// Raises the expected time of a fence after a command that has succeeded. The time never falls, because a change that only one
    /// node knows of lets the turns overlap.
    pub(super) fn record_response_time(&mut self, task: FenceTask, duration: Duration) {
        let expected = match task {
            FenceTask::Check => hearth_config::expected_fence_time(duration),
            FenceTask::Off | FenceTask::Reboot => duration,
            FenceTask::On | FenceTask::Status => return,
        };
        self.measured_seconds = self.measured_seconds.max(Some(expected.as_secs().saturating_add(1)));
    }

    /// Returns the value of [`FENCE_TIME_ATTRIBUTE`], or `None` if it is not needed or a device has never responded.
    pub(crate) fn fence_time_attribute(&self, cluster: &Cluster) -> Option<String> {
        let is_needed = !cluster.has_majority_leases() && cluster.config().cluster.fencing.measures_turn;
        let is_complete = || self.device_checks.values().all(|check| check.last_success_at.is_some());
        self.measured_seconds.filter(|_| is_needed && is_complete()).map(|seconds| seconds.to_string())
    }
}

/// Returns the longer of the fence times in the cluster state, or `None` unless both nodes have published one.
fn agreed_fence_time(cluster: &Cluster, peer: &NodeName) -> Option<Duration> {
    let state = cluster.cluster_state()?;
    let seconds = |node: &NodeName| state.attribute(node, FENCE_TIME_ATTRIBUTE)?.parse::<u64>().ok();
    Some(Duration::from_secs(seconds(cluster.local())?.max(seconds(peer)?)))
}

/// Returns the time slots in which this node may fence its peer. The slots of the two nodes alternate, so that they
/// cannot switch each other off (R-PAIR-2). Returns `None` if the peer has no fence device for this node.
pub(super) fn fencing_time_slots(
    cluster: &Cluster,
    lease: &Lease,
    now: Timestamp,
    peer: &NodeName,
) -> Option<FenceTimeSlots> {
    time_slot_inputs(cluster, lease, now, peer).map(FenceTimeSlots::new)
}

/// Returns the time at which both nodes have had one turn to fence, if the lost peer may fence outside the turns that this node
/// computes (R-PAIR-2).
pub(super) fn end_of_skipped_turns(
    cluster: &Cluster,
    resources: &Resources,
    lease: &Lease,
    now: Timestamp,
    peer: &NodeName,
) -> Option<Timestamp> {
    let inputs = time_slot_inputs(cluster, lease, now, peer).filter(|_| !cluster.members().is_alive(peer))?;
    let (contact, heard_at) = (last_two_way_contact(cluster, peer)?, cluster.members().peer(peer)?.last_received_at);
    let deadtime = cluster.longest_deadtime(peer);

    let origin = if heard_at.since(contact) > deadtime && now.since(heard_at) >= cluster.config().cluster.timing.lease()
    {
        // The peer was back for a moment. If it has received a response, it counts its turns from then.
        heard_at + deadtime
    } else {
        // A fence for a failure does not wait for a turn.
        resources.executor().awaits_fence().then_some(inputs.origin)?
    };
    Some(origin + inputs.local_slot_length + inputs.peer_slot_length)
}

fn last_two_way_contact(cluster: &Cluster, peer: &NodeName) -> Option<Timestamp> {
    let view = cluster.members().peer(peer)?;
    Some(view.last_received_at.min(view.received_by_peer_at)).filter(|at| *at > Timestamp::ZERO)
}

fn time_slot_inputs(cluster: &Cluster, lease: &Lease, now: Timestamp, peer: &NodeName) -> Option<TimeSlotInputs> {
    let (settings, local) = (&cluster.config().cluster, cluster.local());
    let (timing, pill_delay) = (&settings.timing, lease.watchdog().pill_proof_delay(cluster));
    let measured = agreed_fence_time(cluster, peer);
    let local_fence_time = settings.fencing.head_start((local, peer), pill_delay, measured);
    let peer_fence_time = match cluster.peer_may_have_own_fence_devices(peer) {
        true => local_fence_time,
        false => {
            Some(settings.fencing.head_start((peer, local), pill_delay, measured)).filter(|time| !time.is_zero())?
        }
    };

    // The slots count from the last two-way contact. Both nodes compute nearly the same time for it, however late they
    // notice the loss.
    let contact = last_two_way_contact(cluster, peer);
    let (reached, total) = cluster.connectivity().ping_counts(now, timing.lease());
    let weight = |node: &NodeName| cluster.cluster_state().map_or(0, |state| state.resources_active_on(node).count());
    let (local_weight, peer_weight) = (weight(local), weight(peer));

    // Both nodes use the longer deadtime. If each used its own, their time slots could overlap and they could switch
    // each other off.
    let deadtime = cluster.longest_deadtime(peer);
    Some(TimeSlotInputs {
        origin: contact.map_or(now, |at| at + deadtime),
        local_slot_length: local_fence_time + deadtime,
        peer_slot_length: peer_fence_time + deadtime,
        has_first_slot: local_weight > peer_weight || (local_weight == peer_weight && local < peer),
        is_connected: !cluster.connectivity().has_dark_address_interface() && (total == 0 || reached * 2 > total),
        start_window: cluster.longest_lease(peer),
    })
}
