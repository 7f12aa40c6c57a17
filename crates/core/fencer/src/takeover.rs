//! The takeover rule (protocol section 5):
//!
//! > A peer may be running every resource until there is evidence that it is not.
//!
//! [`decide_takeover`] is the only place that grants a permit. `crates/core/fencer/tests/tables/takeover.txt` lists its result for
//! every input, and the models in tests/search/model call it.

use crate::evidence::{ClusterSize, HostProbe, LocalFault, PeerEvidence, PingResult, PolicyMismatch, SignOfLife};
use hearth_types::{PermitKind, Timestamp};

/// The protection that ha.cf configures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TakeoverPolicy {
    /// True if a fence device is configured, in which case no weaker permit is used.
    pub has_fencing: bool,
    /// True with `tiebreaker ping`.
    pub tiebreaker_ping: bool,
    /// True with `tiebreaker disk`.
    pub tiebreaker_disk: bool,
    /// True if silence is enough to continue: by default in a pair, or with `unfenced_takeover yes`.
    pub allows_unfenced: bool,
    /// True only with a written `unfenced_takeover yes`, which is the consent to fail data over without proof.
    pub allows_unfenced_data: bool,
    /// True with `quorum no`, provided that every resource may run on both sides of a split.
    pub allows_minority: bool,
}

/// The reason why this node needs a takeover decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TakeoverSituation {
    /// This node has lost contact with a peer that matters. Its saved state either names the peer as a voter, or shows
    /// contact with the peer after this node began to run alone.
    Survivor,
    /// This node has no saved state.
    FirstStart,
    /// This node was running alone, has had no contact with the peer since, and has restarted.
    Reboot,
    /// This node is running alone. The peer came back, may have started resources, and was lost again.
    LostAgain,
}

/// The evidence that the peer is not running resources, strongest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PermitEvidence {
    /// The peer has reported that it has released its resources.
    Released,
    /// The peer was switched off.
    Fenced,
    /// The peer's lease has expired.
    Expired,
    /// The peer is silent, and the configuration allows this node to assume that it is down.
    Assumed,
}

/// The resources that may not be taken over yet, although a permit has been granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlockedResources {
    /// File systems are blocked until the peer's own addresses have stopped answering.
    UntilHostIsSilent,
    /// File systems are blocked until the peer is back or an operator confirms that it is off.
    UntilConfirmed,
    /// All resources except virtual IPs are blocked until the given time, by which the peer's watchdog has reset it.
    UntilReset(Timestamp),
}

/// The reason why this node does not continue without its peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitReason {
    /// A local fault prevents this node from taking over.
    Local(LocalFault),
    /// The cluster is not a pair, so only a majority may decide (R-LEDGER-4).
    NotAPair,
    /// The peer is alive.
    Alive(SignOfLife),
    /// The peer has not been silent for long enough.
    NotLostYet,
    /// The peer may have continued alone under a different takeover policy.
    OtherRules(PolicyMismatch),
    /// At most half of the ping nodes answer.
    TooFewPings,
    /// The ping nodes have answered for less than a lease.
    PingsUnstable,
    /// One of the peer's own addresses answers.
    HostAnswers,
    /// The peer's own addresses are still being probed.
    ProbingHost,
    /// This node does not hold the disk lock.
    NoLock,
    /// This node holds the disk lock, but the peer's lease may not have expired yet.
    LeaseNotExpired,
    /// The configuration leaves the decision to an operator.
    Manual,
}

/// The result of [`decide_takeover`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TakeoverDecision {
    /// Continue without the peer.
    Permit {
        /// The evidence on which the permit rests.
        evidence: PermitEvidence,
        /// The name of the permit in the cluster state.
        kind: PermitKind,
        /// The resources that may not be taken over yet, if any.
        blocked_resources: Option<BlockedResources>,
    },
    /// Continue without the peer, using the permit in the saved state. This is decided only after a reboot
    /// ([`TakeoverSituation::Reboot`]).
    KeepPermit,
    /// Fence the peer first.
    Fence,
    /// Do nothing yet.
    Wait {
        /// The reason for waiting.
        reason: WaitReason,
        /// The time at which the decision may change without any other event.
        until: Option<Timestamp>,
    },
}

/// Decides whether this node may continue without its peer.
pub fn decide_takeover(
    policy: TakeoverPolicy,
    situation: TakeoverSituation,
    peer: &PeerEvidence,
    now: Timestamp,
) -> TakeoverDecision {
    // A node that ran alone resumes its own epoch and removes no voter, so the size of the cluster does not matter to it.
    let size = if situation == TakeoverSituation::Reboot { ClusterSize::Pair } else { peer.cluster_size };

    // A peer that has resigned need not be observed, so some local faults do not matter. Even a node that is shutting
    // down accepts the resignation, because the peer can take over only after this node has admitted it as a member.
    let accepts_resignation = matches!(peer.local_fault, None | Some(LocalFault::ShuttingDown | LocalFault::Isolated));
    if peer.has_resigned && accepts_resignation && matches!(size, ClusterSize::Pair | ClusterSize::MoreConfigured) {
        return permit_decision(PermitEvidence::Released, PermitKind::Resigned, None);
    }

    // All other evidence requires that this node has observed the peer's silence without interruption.
    if let Some(fault) = peer.local_fault {
        return wait_decision(WaitReason::Local(fault), None);
    }
    let lost_at = Some(peer.lost_at).filter(|at| now < *at);
    if let Some(sign) = peer.sign_of_life {
        return wait_decision(WaitReason::Alive(sign), lost_at.filter(|_| sign != SignOfLife::Heartbeat));
    }
    if lost_at.is_some() {
        return wait_decision(WaitReason::NotLostYet, lost_at);
    }
    if matches!(size, ClusterSize::MoreConfigured | ClusterSize::MoreAgreed) {
        return wait_decision(WaitReason::NotAPair, None);
    }
    if peer.is_fenced && peer.is_fence_simulated {
        return permit_decision(PermitEvidence::Assumed, PermitKind::Unfenced, None);
    }
    if peer.is_fenced {
        return permit_decision(PermitEvidence::Fenced, PermitKind::Fenced, None);
    }

    // A cluster of three or more has no tiebreaker, and only its DC fences. Silence is the only other evidence there.
    if size != ClusterSize::Pair {
        let is_allowed = policy.allows_minority || (policy.allows_unfenced && size == ClusterSize::Majority);
        return match is_allowed && !policy.has_fencing {
            true => permit_on_silence(PermitKind::Unfenced, peer.host_probe),
            false => wait_decision(WaitReason::Manual, None),
        };
    }

    // The remaining, weaker kinds of evidence are valid only if the peer follows the same takeover policy.
    if let Some(rules) = peer.policy_mismatch {
        return wait_decision(WaitReason::OtherRules(rules), None);
    }

    // This is the only case in which a node continues without new evidence. After a reboot, the saved permit is enough
    // if the peer cannot have continued alone in the meantime. That holds if the peer has lost the right to fence
    // (R-PAIR-3) and has no tiebreaker.
    //
    // The saved state cannot show that it is an old copy, or that an operator has since confirmed that this node is
    // off. The node has therefore made sure that it would receive the heartbeats of such a peer (R-MEM-12).
    let has_tiebreaker = policy.tiebreaker_ping || policy.tiebreaker_disk;
    let peer_cannot_continue = !has_tiebreaker && (policy.has_fencing || !policy.allows_unfenced);
    if situation == TakeoverSituation::Reboot && peer_cannot_continue {
        return TakeoverDecision::KeepPermit;
    }

    // Only the strongest configured protection is used. If it fails, there is no fallback to a weaker one (R-PAIR-1).
    match policy {
        TakeoverPolicy { has_fencing: true, .. } => TakeoverDecision::Fence,
        TakeoverPolicy { tiebreaker_ping: true, .. } => decide_by_pings(peer, now),
        TakeoverPolicy { tiebreaker_disk: true, .. } => decide_by_lock(peer, now),
        TakeoverPolicy { allows_unfenced: true, .. } => permit_on_silence(PermitKind::Unfenced, peer.host_probe),
        TakeoverPolicy { .. } => wait_decision(WaitReason::Manual, None),
    }
}

/// Returns true if `permit` also lets the groups that hold data fail over (R-TAKE-20).
///
/// Silence is no proof, because the peer may be cut off and still be writing. An operator can accept that risk, but not on
/// a node that `has_missed_writes`: its data is known to be older than the peer's (R-MEM-12).
pub fn releases_data(policy: TakeoverPolicy, permit: PermitKind, has_missed_writes: bool) -> bool {
    match permit {
        PermitKind::Resigned | PermitKind::Fenced | PermitKind::Watchdog => true,
        PermitKind::Unfenced | PermitKind::Tiebreaker => policy.allows_unfenced_data && !has_missed_writes,
    }
}

fn decide_by_pings(peer: &PeerEvidence, now: Timestamp) -> TakeoverDecision {
    match (peer.pings, peer.host_probe) {
        (PingResult::Minority, _) => wait_decision(WaitReason::TooFewPings, None),
        // A node whose network has just returned may reach the ping nodes before the peer's next heartbeat arrives.
        (PingResult::Majority { stable_at }, _) if now < stable_at => {
            wait_decision(WaitReason::PingsUnstable, Some(stable_at))
        }
        (_, HostProbe::Answering { until }) => wait_decision(WaitReason::HostAnswers, Some(until)),
        (_, HostProbe::Pending) => wait_decision(WaitReason::ProbingHost, None),
        (_, host) => permit_on_silence(PermitKind::Tiebreaker, host),
    }
}

fn decide_by_lock(peer: &PeerEvidence, now: Timestamp) -> TakeoverDecision {
    let Some(lock) = peer.disk_lock else { return wait_decision(WaitReason::NoLock, None) };
    if now < lock.lease_expires_at {
        return wait_decision(WaitReason::LeaseNotExpired, Some(lock.lease_expires_at));
    }
    match lock.reset_at {
        Some(at) => permit_decision(
            PermitEvidence::Expired,
            PermitKind::Watchdog,
            (now < at).then_some(BlockedResources::UntilReset(at)),
        ),
        // The node that lost the lock may be cut off and alive, so silence of its addresses proves nothing.
        None => {
            permit_decision(PermitEvidence::Expired, PermitKind::Tiebreaker, Some(BlockedResources::UntilConfirmed))
        }
    }
}

/// Grants a permit based on silence alone. File systems are not cleared while the peer's host may still be running.
fn permit_on_silence(kind: PermitKind, host: HostProbe) -> TakeoverDecision {
    permit_decision(
        PermitEvidence::Assumed,
        kind,
        (host != HostProbe::Silent).then_some(BlockedResources::UntilHostIsSilent),
    )
}

fn permit_decision(
    evidence: PermitEvidence,
    kind: PermitKind,
    blocked_resources: Option<BlockedResources>,
) -> TakeoverDecision {
    TakeoverDecision::Permit { evidence, kind, blocked_resources }
}

fn wait_decision(reason: WaitReason, until: Option<Timestamp>) -> TakeoverDecision {
    TakeoverDecision::Wait { reason, until }
}
