//! Collects the inputs of `hearth_fencer::decide_takeover` from the other modules of the controller. Nothing here decides or
//! changes anything.

use crate::cluster::Cluster;
use crate::cluster::connectivity::third_machines::Reach;
use crate::epoch::EpochState;
use crate::fencing::Fencing;
use crate::lease::Lease;
use crate::lease::isolation::NETWORK_WAIT;
use crate::lease::participation::may_resume_alone;
use crate::lease::peer_reset::{
    peer_reset_proven_at, peer_reset_time, takeover_delay_after_lock, unseen_peer_reset_delay,
};
use hearth_fencer::{
    ClusterSize, DiskLock, HostProbe, LocalFault, PeerEvidence, PingResult, PolicyMismatch, SignOfLife, TakeoverPolicy,
    TakeoverSituation,
};
use hearth_membership::Liveness;
use hearth_types::{NodeName, PermitKind, Timestamp};
use std::time::Duration;

/// Returns the protection that ha.cf configures.
pub(crate) fn takeover_policy(cluster: &Cluster) -> TakeoverPolicy {
    hearth_forecast::takeover_policy(&cluster.config().cluster, cluster.cluster_state())
}

impl EpochState {
    /// Returns why this node needs a takeover decision. `None` if it is working with its peer, is running alone with
    /// nothing left to take over, or is not one of a pair.
    pub(super) fn takeover_situation(&self, cluster: &Cluster, lease: &Lease) -> Option<TakeoverSituation> {
        if may_resume_alone(cluster) && !lease.confirmed() {
            return Some(TakeoverSituation::Reboot);
        }

        let peer = cluster.any_pair_peer()?;
        let Some(state) = cluster.cluster_state() else { return Some(TakeoverSituation::FirstStart) };
        if !lease.confirmed() {
            Some(TakeoverSituation::Survivor)
        } else if cluster.members().is_alive(&peer) && !self.has_resigned(cluster) {
            None
        } else if cluster.is_sole_voter() {
            state.resources_active_on(&peer).next().map(|_| TakeoverSituation::LostAgain)
        } else {
            Some(TakeoverSituation::Survivor)
        }
    }

    /// Returns the evidence about the peer on which the takeover decision is based. After a reboot, the cluster may not
    /// have exactly one peer.
    pub(super) fn peer_evidence(
        &self,
        cluster: &Cluster,
        lease: &Lease,
        fencing: &Fencing,
        situation: TakeoverSituation,
        now: Timestamp,
    ) -> PeerEvidence {
        let (members, timing) = (cluster.members(), &cluster.config().cluster.timing);
        let other = cluster.any_pair_peer();
        let peer = other.as_ref();

        let lost_at = match (situation, peer) {
            // A peer that has taken over would already be sending heartbeats, so there is no need to wait for
            // `initdead`.
            (TakeoverSituation::Reboot, Some(peer)) => members.silent_since(peer) + timing.deadtime,
            (_, Some(peer)) => members.lost_at(peer),
            (_, None) => members.started_at() + timing.deadtime,
        };

        let is_fenced = peer.is_some_and(|peer| fencing.fencing_confirmation(cluster, peer).is_some());
        // A frozen peer answers until its own lease ends, and its deadtime may be longer than the local one (R-LEASE-14).
        let lost_at = match peer.filter(|_| !is_fenced) {
            Some(peer) => lost_at
                .max(members.silent_since(peer) + cluster.longest_deadtime(peer))
                .max(cluster.network_proven_at()),
            None => lost_at,
        };

        let sign_of_life = match peer.and_then(|peer| members.peer(peer)).map(|view| view.liveness) {
            Some(Liveness::Alive) => Some(SignOfLife::Heartbeat),
            Some(Liveness::OneWay) => Some(SignOfLife::OneWayHeartbeat),
            _ => cluster.any_sign_of_life(now).map(|_| SignOfLife::Indirect),
        };

        let awaits_power_status = situation == TakeoverSituation::Reboot
            && now < members.started_at() + NETWORK_WAIT
            && peer.is_some_and(|peer| self.may_peer_be_serving(cluster, lease, fencing, peer));

        PeerEvidence {
            local_fault: local_fault(cluster, lease),
            cluster_size: cluster_size(cluster),
            has_resigned: self.has_resigned(cluster),
            sign_of_life,
            lost_at,
            is_fenced,
            is_fence_simulated: peer.is_some_and(|peer| fencing.is_confirmation_simulated(cluster, peer)),
            policy_mismatch: peer
                .and_then(|peer| peer_rule_mismatch(cluster, fencing, situation, peer))
                .or(awaits_power_status.then_some(PolicyMismatch::PowerUnknown)),
            pings: ping_evidence(cluster, now),
            host_probe: peer.map_or(HostProbe::NoAddress, |peer| self.host_probe(cluster, peer, now)),
            disk_lock: peer.and_then(|peer| disk_lock_evidence(cluster, lease, peer, now)),
        }
    }

    pub(super) fn host_probe(&self, cluster: &Cluster, peer: &NodeName, now: Timestamp) -> HostProbe {
        let lease = cluster.config().cluster.timing.lease();
        match self.peer_replied_at.get(peer).map(|at| *at + lease) {
            Some(until) if now < until => HostProbe::Answering { until },
            _ if cluster.addresses_to_probe(peer).is_empty() => HostProbe::NoAddress,
            _ if self.peer_probed_since.is_some_and(|at| now.since(at) >= cluster.quiet_period()) => HostProbe::Silent,
            _ => HostProbe::Pending,
        }
    }

    /// Returns true if the other voter has reported that it no longer votes in this epoch.
    pub(crate) fn has_resigned(&self, cluster: &Cluster) -> bool {
        self.peer_resigned_epoch.as_ref().is_some_and(|epoch| Some(epoch) == cluster.epoch())
    }
}

/// Returns the most serious fault of this node.
pub(super) fn local_fault(cluster: &Cluster, lease: &Lease) -> Option<LocalFault> {
    let faults = [
        (cluster.disk_error().is_some(), LocalFault::CannotWrite),
        (lease.is_suspended(), LocalFault::Listening),
        (cluster.local_incompatibility().is_some(), LocalFault::VersionRefused),
        (cluster.shutdown().is_some(), LocalFault::ShuttingDown),
        (lease.is_cut_off(cluster) || cluster.reach(cluster.last_wake_at()) == Reach::Undecided, LocalFault::Isolated),
    ];
    faults.into_iter().find_map(|(applies, fault)| applies.then_some(fault))
}

fn cluster_size(cluster: &Cluster) -> ClusterSize {
    if cluster.cluster_state().is_some_and(|state| state.node_order.len() > 2) {
        ClusterSize::MoreAgreed
    } else if cluster.pair_peer().is_none() {
        ClusterSize::MoreConfigured
    } else {
        ClusterSize::Pair
    }
}

/// Returns the first reason why the peer may be following other takeover rules than this node.
fn peer_rule_mismatch(
    cluster: &Cluster,
    fencing: &Fencing,
    situation: TakeoverSituation,
    peer: &NodeName,
) -> Option<PolicyMismatch> {
    let policy = takeover_policy(cluster);
    let rules = match situation {
        TakeoverSituation::Survivor | TakeoverSituation::LostAgain => return None,
        TakeoverSituation::FirstStart => {
            let heartbeat = cluster.members().peer(peer).and_then(|view| view.last_heartbeat.as_ref());
            let was_in_epoch = heartbeat.is_some_and(|heartbeat| heartbeat.epoch.is_some());
            vec![
                (!cluster.unlisted_voters(peer).is_empty(), PolicyMismatch::OtherVoters),
                (cluster.peer_had_other_config(), PolicyMismatch::OtherConfiguration),
                (policy.tiebreaker_disk && was_in_epoch, PolicyMismatch::NeedsNoLock),
            ]
        }
        TakeoverSituation::Reboot => {
            let permit = cluster.cluster_state().and_then(|state| state.permit);
            let by_tiebreaker = matches!(permit, Some(PermitKind::Tiebreaker | PermitKind::Watchdog));
            let is_manual = !(cluster.has_tiebreaker() || policy.allows_unfenced || policy.has_fencing);
            vec![
                (by_tiebreaker && is_manual, PolicyMismatch::TiebreakerRemoved),
                (fencing.may_have_started_alone(cluster, peer), PolicyMismatch::StartsAlone),
            ]
        }
    };
    rules.into_iter().find_map(|(applies, rules)| applies.then_some(rules))
}

fn ping_evidence(cluster: &Cluster, now: Timestamp) -> PingResult {
    let lease = cluster.config().cluster.timing.lease();
    match cluster.connectivity().ping_counts(now, lease) {
        (reached, total) if reached * 2 <= total => PingResult::Minority,
        _ => PingResult::Majority {
            stable_at: now + lease.saturating_sub(cluster.connectivity().ping_majority_duration(now, lease)),
        },
    }
}

fn disk_lock_evidence(cluster: &Cluster, lease: &Lease, peer: &NodeName, now: Timestamp) -> Option<DiskLock> {
    cluster.config().cluster.tiebreaker_disk.as_ref()?;
    let since = lease.disk_lock_held_since(cluster, now)?;
    let reset = if lease.confirmed() { Duration::ZERO } else { unseen_peer_reset_delay(cluster, peer) };
    Some(DiskLock {
        lease_expires_at: since + takeover_delay_after_lock(cluster, peer).max(reset),
        reset_at: peer_reset_time(cluster, peer).map(|timeout| peer_reset_proven_at(cluster, peer, timeout, since)),
    })
}
