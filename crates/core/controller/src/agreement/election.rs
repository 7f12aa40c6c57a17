//! Decides when this node campaigns to become the DC.

use crate::agreement::Agreement;
use crate::cluster::Cluster;
use hearth_cib::Voter;
use hearth_types::{NodeName, Timestamp};
use std::time::Duration;

impl Agreement {
    /// Starts an election if enough voters are in contact, and there is no suitable DC or the log is stuck.
    ///
    /// The best-ranked voter campaigns first, and the others only if it fails. A pair needs both voters, and a larger
    /// cluster needs a majority. `is_dc_lost` means that a majority considers the leader lost. `dc_needs_fencing` means
    /// that the leader must be fenced because of a failed stop.
    pub(crate) fn campaign_if_needed(
        &mut self,
        cluster: &mut Cluster,
        now: Timestamp,
        is_dc_lost: bool,
        dc_needs_fencing: bool,
    ) {
        let timing = cluster.config().cluster.timing;
        let is_stuck = cluster.replica().is_stuck();
        let is_witness = |name: &NodeName| cluster.config().resources.is_witness(name);
        let needs_election = cluster.replica().is_voter()
            && !cluster.cannot_write()
            && !cluster.is_listening()
            && !cluster.follows_indirect_dc()
            && (!cluster.replica().has_dc()
                || is_stuck
                || is_dc_lost
                || is_led_by_worse_candidate(cluster, now)
                || dc_needs_fencing);
        let has_backlog = || self.channels.keys().any(|node| self.has_serial_backlog(cluster, node));
        let Some(state) = cluster.cluster_state().filter(|_| needs_election && !has_backlog()) else {
            self.without_dc_since = None;
            return;
        };

        let is_present = |voter: &&Voter| match cluster.is_majority_mode() {
            true => cluster
                .voter_heartbeat(voter)
                .is_some_and(|heartbeat| heartbeat.status != hearth_wire::NodeStatus::Leaving),
            false => {
                let peer = cluster.members().peer(&voter.name).filter(|peer| peer.is_alive());
                let heartbeat = peer.and_then(|peer| peer.last_heartbeat.as_ref());
                heartbeat.is_some_and(|heartbeat| heartbeat.epoch.as_ref() == Some(&state.epoch))
            }
        };
        let present: Vec<&Voter> =
            state.voters.iter().filter(|voter| voter.name == *cluster.local() || is_present(voter)).collect();
        let required = if cluster.is_majority_mode() { state.majority_size() } else { state.voters.len() };
        if present.len() < required {
            self.without_dc_since = None;
            return;
        }

        let is_deposed = |name: &NodeName| dc_needs_fencing && cluster.replica().dc().as_ref() == Some(name);
        let rank = |name: &NodeName| {
            (has_unlisted_member(cluster, now, name), is_witness(name) || is_deposed(name), name.clone())
        };
        // A voter that is shutting down never campaigns first. Otherwise, two such voters would keep deposing each
        // other without delay.
        let is_leaving = is_dc_lost && cluster.shutdown().is_some();
        let is_first = !is_leaving && present.iter().all(|voter| rank(cluster.local()) <= rank(&voter.name));
        let delay = match (is_first && !is_stuck, is_dc_lost) {
            // The other voters have just reported the loss too, so there is nothing to wait for.
            (true, true) => Duration::ZERO,
            // A new campaign aborts the previous one, so leave time for the responses. Otherwise, no campaign could
            // ever win over a slow serial line.
            (true, false) | (false, true) => (timing.keepalive * 2).max(consensus_round_time(cluster, &present)),
            (false, false) => timing.deadtime,
        };

        let since = *self.without_dc_since.get_or_insert(now);
        if now.since(since) >= delay {
            self.without_dc_since = Some(now);
            cluster.replica_mut().campaign();
        }
    }
}

/// Returns true if the DC is a witness and this node is not. A witness should be the DC only while no other node can
/// be.
pub(crate) fn is_led_by_witness(cluster: &Cluster) -> bool {
    let is_witness = |name: &NodeName| cluster.config().resources.is_witness(name);
    !cluster.config().resources.witnesses.is_empty()
        && !is_witness(cluster.local())
        && cluster.replica().dc().is_some_and(|dc| is_witness(&dc))
}

/// Returns true if this voter is a better candidate than the current DC, and should replace it.
fn is_led_by_worse_candidate(cluster: &Cluster, now: Timestamp) -> bool {
    let lacks_member = |name: &NodeName| has_unlisted_member(cluster, now, name);
    let dc_lacks_member = || cluster.replica().dc().is_some_and(|dc| lacks_member(&dc));
    (is_led_by_witness(cluster) || dc_lacks_member()) && !lacks_member(cluster.local())
}

/// Returns true if the voter `name` receives heartbeats from a node that is in the agreed node list but missing from
/// that voter's ha.cf. The local node does not count as missing.
///
/// Such a voter should be the DC only while no other voter can be, because it would not notice that the missing node is
/// waiting to be admitted (R-LEDGER-2).
fn has_unlisted_member(cluster: &Cluster, now: Timestamp, name: &NodeName) -> bool {
    let Some(state) = cluster.cluster_state().filter(|_| cluster.is_majority_mode()) else {
        return false;
    };
    let includes_member = |unlisted: &[NodeName]| {
        unlisted.iter().any(|name| *name != *cluster.local() && state.node_order.contains(name))
    };

    if *name == *cluster.local() {
        return cluster
            .unlisted()
            .unlisted_nodes(now, cluster.config().cluster.timing.deadtime)
            .is_some_and(|unlisted| includes_member(&unlisted));
    }
    let heartbeat = cluster.members().peer(name).and_then(|peer| peer.last_heartbeat.as_ref());
    heartbeat.and_then(|heartbeat| heartbeat.unlisted_nodes.as_deref()).is_some_and(includes_member)
}

/// Returns how long one round of the replicated log may take with these voters: four round trips to the slowest voter
/// over its fastest link, or the retry interval of a serial line if that is longer.
pub(crate) fn consensus_round_time(cluster: &Cluster, voters: &[&Voter]) -> Duration {
    let round_with = |voter: &&Voter| {
        let links = cluster.members().peer(&voter.name)?.links.values();
        let rtt = links.filter(|link| link.up && link.rtt_us > 0).map(|link| link.rtt_us).min().unwrap_or(0);
        Some((Duration::from_micros(rtt) * 4).max(cluster.retry_interval(&voter.name, Duration::ZERO)))
    };
    voters.iter().filter_map(round_with).max().unwrap_or_default()
}

/// Returns the tick interval of the replicated log. It is short enough that a lost message causes little delay, and
/// long enough that an idle cluster sends little traffic.
pub(crate) fn log_tick_interval(cluster: &Cluster) -> Duration {
    (cluster.config().cluster.timing.deadtime / 5).clamp(Duration::from_millis(50), Duration::from_secs(1))
}
