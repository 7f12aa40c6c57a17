//! The takeover rule of a pair (protocol section 5):
//!
//! > A peer may be running every resource until there is evidence that it is not.
//!
//! [`decide`] is the only place that grants a permit. `tests/cargo/tables/takeover.txt` prints its result for every input, and
//! the two-node model in tests/search/model calls it.

use crate::evidence::{ClusterSize, HostProbe, LocalFault, OtherRules, PeerEvidence, Pings, SignOfLife};
use hearth_types::{PermitKind, Timestamp};

/// The protection that ha.cf configures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TakeoverPolicy {
    /// True if a fence device is configured, in which case no weaker permit is used.
    pub fencing: bool,
    /// True with `tiebreaker ping`.
    pub tiebreaker_ping: bool,
    /// True with `tiebreaker disk`.
    pub tiebreaker_disk: bool,
    /// True unless `unfenced_takeover` is `no`.
    pub unfenced: bool,
}

/// The reason why this node needs a takeover decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Situation {
    /// This node's saved state names the peer as a voter, or shows contact with the peer after this node began to run
    /// alone.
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
pub enum Evidence {
    /// The peer has reported that it has released its resources.
    Released,
    /// The peer was switched off.
    Fenced,
    /// The peer's lease has expired.
    Expired,
    /// The peer is silent, and the configuration accepts that.
    Assumed,
}

/// The resources that a permit does not clear yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Uncleared {
    /// File systems, until the peer's own addresses have stopped answering.
    UntilHostIsSilent,
    /// File systems, until the peer is back or an operator confirms that it is off.
    UntilConfirmed,
    /// Everything but virtual IPs, until the peer's watchdog has reset it.
    UntilReset(Timestamp),
}

/// The reason why this node does not continue without its peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitReason {
    /// This node cannot act.
    Local(LocalFault),
    /// The cluster is not a pair, so only a majority may decide (R-LEDGER-4).
    NotAPair,
    /// The peer is alive.
    Alive(SignOfLife),
    /// The peer has not been silent for long enough.
    NotLostYet,
    /// The peer may have continued alone by other rules.
    OtherRules(OtherRules),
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
    /// `unfenced_takeover no` leaves the decision to an operator.
    Manual,
}

/// The result of [`decide`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TakeoverDecision {
    /// Continue without the peer.
    Permit {
        /// The evidence on which the permit rests.
        evidence: Evidence,
        /// The name of the permit in the cluster state.
        kind: PermitKind,
        /// The resources that must still wait, if any.
        uncleared: Option<Uncleared>,
    },
    /// Continue by the permit in the saved state. Only in [`Situation::Reboot`].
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
pub fn decide(policy: TakeoverPolicy, situation: Situation, peer: &PeerEvidence, now: Timestamp) -> TakeoverDecision {
    // A node that ran alone resumes its own epoch and removes no voter, so the size of the cluster does not matter to it.
    let size = if situation == Situation::Reboot { ClusterSize::Pair } else { peer.size };

    // The peer's own report needs no observation. A node that is shutting down accepts it too: the peer can take over only
    // after it has been admitted.
    let accepts_report = matches!(peer.local_fault, None | Some(LocalFault::ShuttingDown | LocalFault::Isolated));
    if peer.released && accepts_report && size != ClusterSize::MoreAgreed {
        return permit(Evidence::Released, PermitKind::Resigned, None);
    }

    // All other evidence needs an unbroken observation of a silent peer.
    if let Some(fault) = peer.local_fault {
        return wait(WaitReason::Local(fault), None);
    }
    let lost_at = Some(peer.lost_at).filter(|at| now < *at);
    if let Some(sign) = peer.sign_of_life {
        return wait(WaitReason::Alive(sign), lost_at.filter(|_| sign != SignOfLife::Heartbeat));
    }
    if lost_at.is_some() {
        return wait(WaitReason::NotLostYet, lost_at);
    }
    if size != ClusterSize::Pair {
        return wait(WaitReason::NotAPair, None);
    }
    if peer.fenced {
        return permit(Evidence::Fenced, PermitKind::Fenced, None);
    }

    // Weaker evidence holds only for a peer that follows the same policy.
    if let Some(rules) = peer.other_rules {
        return wait(WaitReason::OtherRules(rules), None);
    }

    // The only exception to the rule: a saved permit replaces new evidence if the peer cannot have continued by itself,
    // because it has lost the right to fence (R-PAIR-3) and has no tiebreaker. The saved state cannot show that it is
    // an old copy, or that an operator has since confirmed this node off. docs/split-brain.md documents that risk.
    let has_tiebreaker = policy.tiebreaker_ping || policy.tiebreaker_disk;
    if situation == Situation::Reboot && !has_tiebreaker && (policy.fencing || !policy.unfenced) {
        return TakeoverDecision::KeepPermit;
    }

    // Only the strongest configured protection counts, also when it fails (R-PAIR-1).
    match policy {
        TakeoverPolicy { fencing: true, .. } => TakeoverDecision::Fence,
        TakeoverPolicy { tiebreaker_ping: true, .. } => decide_by_pings(peer, now),
        TakeoverPolicy { tiebreaker_disk: true, .. } => decide_by_lock(peer, now),
        TakeoverPolicy { unfenced: true, .. } => assume(PermitKind::Unfenced, peer.host),
        TakeoverPolicy { .. } => wait(WaitReason::Manual, None),
    }
}

fn decide_by_pings(peer: &PeerEvidence, now: Timestamp) -> TakeoverDecision {
    match (peer.pings, peer.host) {
        (Pings::Minority, _) => wait(WaitReason::TooFewPings, None),
        // A node whose network has just returned may reach the ping nodes before the peer's next heartbeat arrives.
        (Pings::Majority { stable_at }, _) if now < stable_at => wait(WaitReason::PingsUnstable, Some(stable_at)),
        (_, HostProbe::Answering { until }) => wait(WaitReason::HostAnswers, Some(until)),
        (_, HostProbe::Pending) => wait(WaitReason::ProbingHost, None),
        (_, host) => assume(PermitKind::Tiebreaker, host),
    }
}

fn decide_by_lock(peer: &PeerEvidence, now: Timestamp) -> TakeoverDecision {
    let Some(lock) = peer.lock else { return wait(WaitReason::NoLock, None) };
    if now < lock.lease_expires_at {
        return wait(WaitReason::LeaseNotExpired, Some(lock.lease_expires_at));
    }
    match lock.reset_at {
        Some(at) => permit(Evidence::Expired, PermitKind::Watchdog, (now < at).then_some(Uncleared::UntilReset(at))),
        // The node that lost the lock may be cut off and alive, so silence of its addresses proves nothing.
        None => permit(Evidence::Expired, PermitKind::Tiebreaker, Some(Uncleared::UntilConfirmed)),
    }
}

/// Grants a permit based on silence alone. File systems are not cleared while the peer's host may still be running.
fn assume(kind: PermitKind, host: HostProbe) -> TakeoverDecision {
    permit(Evidence::Assumed, kind, (host != HostProbe::Silent).then_some(Uncleared::UntilHostIsSilent))
}

fn permit(evidence: Evidence, kind: PermitKind, uncleared: Option<Uncleared>) -> TakeoverDecision {
    TakeoverDecision::Permit { evidence, kind, uncleared }
}

fn wait(reason: WaitReason, until: Option<Timestamp>) -> TakeoverDecision {
    TakeoverDecision::Wait { reason, until }
}
