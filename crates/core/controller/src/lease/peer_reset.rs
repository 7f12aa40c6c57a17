//! How long the holder of the disk lock waits until its peer has certainly stopped: for the end of the peer's lease, and
//! for the peer's watchdog (protocol section 5).

use crate::cluster::Cluster;
use crate::cluster::address_names::address_list_contains;
use hearth_cib::{ClusterState, Entry};
use hearth_ledger::Note;
use hearth_types::{NodeName, Timestamp, with_clock_drift};
use hearth_wire::Heartbeat;
use std::time::Duration;

/// Returns for how long this node must hold the disk lock before it may take over the peer's virtual IPs.
///
/// The peer's address gate closes when the peer's lease ends. If the peer has not reported that the gate covers every
/// address, the delay also includes the time until the peer's kernel removes the addresses.
pub(crate) fn takeover_delay_after_lock(cluster: &Cluster, peer: &NodeName) -> Duration {
    let wait = with_clock_drift(cluster.longest_lease(peer));
    let heartbeat = cluster.members().peer(peer).and_then(|peer| peer.last_heartbeat.as_ref());
    let gated = heartbeat.map(|heartbeat| &heartbeat.gated_addresses);

    let Some(state) = cluster.cluster_state() else {
        return if heartbeat.is_none() { wait + unknown_peer_reset_delay(cluster, peer) } else { wait };
    };

    let is_address = |id: &&hearth_types::ResourceId| state.spec(id).is_some_and(|spec| spec.address().is_some());
    let is_ungated = |id: &hearth_types::ResourceId| gated.is_none_or(|gated| !address_list_contains(gated, id));
    let assigns_to_peer = |entry: &Entry| matches!(entry, Entry::Assign { node, .. } if node == peer);
    match state.resources_active_on(peer).filter(is_address).any(is_ungated)
        || cluster.replica().undecided_entries().any(assigns_to_peer)
    {
        true => wait + cluster.ungated_address_overrun(peer),
        false => wait,
    }
}

/// Returns how long this daemon must wait for the peer's watchdog to reset the peer, if it has never received a
/// heartbeat from that peer.
///
/// The local cluster state may be outdated, and the daemon could then start resources that are still running on the
/// peer. The peer's address gate does not prevent that, because it stops only virtual IPs.
pub(crate) fn unseen_peer_reset_delay(cluster: &Cluster, peer: &NodeName) -> Duration {
    let is_unseen = cluster.members().peer(peer).is_some_and(|peer| peer.last_heartbeat.is_none());
    let has_non_address_resources =
        |state: &ClusterState| state.model.resources().any(|(_, spec)| spec.address().is_none());
    match peer_reset_time(cluster, peer)
        .filter(|_| is_unseen && cluster.cluster_state().is_some_and(has_non_address_resources))
    {
        Some(timeout) => {
            with_clock_drift(cluster.longest_lease(peer) + timeout) + crate::lease::MAX_WATCHDOG_PING_DELAY
        }
        None => Duration::ZERO,
    }
}

/// Returns the additional takeover delay for a node that has no cluster state and has never received the peer's
/// heartbeat.
///
/// This node then does not know how the peer enforces the end of its lease, and assumes the worst: the peer has no
/// address gate, and hangs until its watchdog resets it. That watchdog is assumed to have the locally configured
/// timeout and an unknown driver.
fn unknown_peer_reset_delay(cluster: &Cluster, peer: &NodeName) -> Duration {
    let address_wait = cluster.ungated_address_overrun(peer);
    let Some(device) = &cluster.config().cluster.watchdog else { return address_wait };
    let timeout = u32::try_from(device.timeout.as_millis()).unwrap_or(u32::MAX);
    address_wait.max(
        with_clock_drift(hearth_types::fence::reset::decode_reset_time(timeout))
            + crate::lease::MAX_WATCHDOG_PING_DELAY,
    )
}

/// Returns the time within which the peer's hardware watchdog resets the peer, or `None` if it has no such watchdog.
/// `softdog` does not count, because it does not fire after a kernel crash (R-LEASE-7).
///
/// The value comes from the peer's heartbeats, received by this daemon or an earlier one, or else from the cluster
/// state.
pub(crate) fn peer_reset_time(cluster: &Cluster, peer: &NodeName) -> Option<Duration> {
    let state = cluster.cluster_state();
    let heartbeat = cluster.members().peer(peer)?.last_heartbeat.as_ref();
    let millis = match heartbeat.map(|heartbeat| heartbeat.watchdog.as_ref()) {
        Some(reported) => reported.filter(|armed| !crate::lease::watchdog::is_software_watchdog(armed))?.timeout_ms,
        None => match cluster.replica().peer_watchdog(peer) {
            Some(reported) => reported?,
            None => state?.nodes.get(peer)?.watchdog_ms?,
        },
    };
    Some(hearth_types::fence::reset::decode_reset_time(millis))
}

/// Stores the watchdog timeout from the peer's heartbeat on disk. The log entry that reports the timeout may never be
/// decided, and this daemon may restart before it needs the value for a takeover.
pub(crate) fn store_peer_watchdog(cluster: &mut Cluster, heartbeat: &Heartbeat) {
    if cluster.config().cluster.tiebreaker_disk.is_none() || cluster.pair_peer().as_ref() != Some(&heartbeat.from) {
        return;
    }
    let armed = heartbeat.watchdog.as_ref().filter(|armed| !crate::lease::watchdog::is_software_watchdog(armed));
    let millis = armed.map(|armed| armed.timeout_ms);
    if millis != cluster.replica().peer_watchdog(&heartbeat.from).flatten() {
        cluster.replica_mut().store_note(Note::PeerWatchdog(&heartbeat.from, millis));
    }
}

/// Returns the time by which the peer's watchdog must have reset it: `timeout` after the end of its last possible lease
/// (protocol section 5).
pub(crate) fn peer_reset_proven_at(
    cluster: &Cluster,
    peer: &NodeName,
    timeout: Duration,
    locked_at: Timestamp,
) -> Timestamp {
    let wait = cluster.longest_lease(peer) + timeout;
    cluster.members().last_acked_peer_at(peer).max(locked_at)
        + with_clock_drift(wait)
        + crate::lease::MAX_WATCHDOG_PING_DELAY
}
