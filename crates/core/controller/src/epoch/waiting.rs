//! The explanation of a takeover decision, for the status and the log.

use crate::cluster::Cluster;
use crate::cluster::signs_of_life::IndirectSignOfLife;
use crate::epoch::EpochState;
use crate::fencing::Fencing;
use crate::lease::Lease;
use crate::lease::isolation::describe_isolation;
use hearth_fencer::{BlockedResources, LocalFault, PermitEvidence, PolicyMismatch, SignOfLife, WaitReason};
use hearth_types::{NodeName, PermitKind, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The condition that a node is waiting for before it continues.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct WaitCondition {
    /// The explanation for operators.
    pub reason: String,
    /// The time at which this node may stop waiting without any other event.
    pub until: Option<Timestamp>,
    pub kind: WaitKind,
}

/// The events that can end a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum WaitKind {
    /// A timeout, or the return of the peer.
    Peer,
    /// The step that the explanation names.
    Operator,
    /// The repair of whatever makes this node reject the peer's packets.
    RejectedPackets,
}

impl WaitCondition {
    pub(super) fn new(reason: String) -> WaitCondition {
        WaitCondition { reason, until: None, kind: WaitKind::Peer }
    }

    /// Creates a wait condition whose explanation already tells the operator what to do.
    pub(super) fn with_remedy(reason: String) -> WaitCondition {
        WaitCondition { kind: WaitKind::Operator, ..WaitCondition::new(reason) }
    }

    pub(super) fn for_sign_of_life(sign: IndirectSignOfLife) -> WaitCondition {
        let kind = if sign.is_refused { WaitKind::RejectedPackets } else { WaitKind::Operator };
        WaitCondition { kind, ..WaitCondition::new(sign.text) }
    }

    /// Explains why this node does not take over from `peer`. `None` where the status reports the cause elsewhere.
    pub(super) fn for_reason(
        cluster: &Cluster,
        lease: &Lease,
        now: Timestamp,
        peer: &NodeName,
        reason: WaitReason,
    ) -> Option<WaitCondition> {
        let text = match reason {
            WaitReason::Local(LocalFault::CannotWrite | LocalFault::Listening | LocalFault::ShuttingDown) => {
                return None;
            }
            WaitReason::Local(LocalFault::VersionRefused) => cluster.local_incompatibility()?,
            WaitReason::Local(LocalFault::Isolated) => {
                let (cause, suspects) = describe_isolation(cluster);
                return Some(WaitCondition::with_remedy(format!(
                    "no {cause}; check {suspects}, or if {peer} is off, run `hearth node confirm-off {peer}`"
                )));
            }
            WaitReason::NotAPair => "the nodes in ha.cf here differ from the members of the cluster".to_owned(),
            WaitReason::Alive(SignOfLife::Heartbeat) => {
                format!("{peer} is alive, so this node cannot continue without it")
            }
            WaitReason::Alive(SignOfLife::OneWayHeartbeat) => {
                return Some(WaitCondition::with_remedy(format!(
                    "{peer} is alive but does not receive this node's heartbeats, so this node will not take over; check \
                     the firewall of {peer} and the heartbeat paths"
                )));
            }
            WaitReason::Alive(SignOfLife::Indirect) => {
                return cluster.any_sign_of_life(now).map(WaitCondition::for_sign_of_life);
            }
            WaitReason::NotLostYet => cluster.describe_silence(std::slice::from_ref(peer)),
            WaitReason::OtherRules(rules) => return Some(WaitCondition::for_rule_mismatch(cluster, peer, rules)),
            WaitReason::TooFewPings => {
                let (reached, total) = cluster.connectivity().ping_counts(now, cluster.config().cluster.timing.lease());
                format!("{peer} is unreachable, and only {reached} of {total} ping nodes answer this node")
            }
            WaitReason::PingsUnstable => {
                format!("{peer} is unreachable, and the ping nodes have only just begun to answer")
            }
            WaitReason::HostAnswers => {
                let lease = cluster.config().cluster.timing.lease();
                let evidence = cluster.connectivity().probes.host_evidence(now, peer, lease);
                return Some(WaitCondition::with_remedy(format!(
                    "no heartbeats are arriving from {peer}, but one of its addresses still answers{}: start hearthd there, or \
                     switch that machine off; if it is off, run `hearth node confirm-off {peer}`",
                    evidence.map(|evidence| format!(" ({evidence})")).unwrap_or_default()
                )));
            }
            WaitReason::ProbingHost => format!("this node is still checking whether the addresses of {peer} answer"),
            WaitReason::NoLock => {
                format!("{peer} is unreachable, and {}", lease.missing_lock_reason(cluster, now)?)
            }
            WaitReason::LeaseNotExpired => {
                format!("{peer} is unreachable and this node holds the disk lock, but {peer} may not have stopped yet")
            }
            WaitReason::Manual => {
                return Some(WaitCondition::with_remedy(format!(
                    "{peer} is unreachable, and `unfenced_takeover no` leaves the decision to you; if it is off, run `hearth \
                     node confirm-off {peer}`; otherwise start hearthd there"
                )));
            }
        };
        Some(WaitCondition::new(text))
    }

    fn for_rule_mismatch(cluster: &Cluster, peer: &NodeName, rules: PolicyMismatch) -> WaitCondition {
        let confirm = format!("`hearth node confirm-off {peer}`");
        WaitCondition::with_remedy(match rules {
            PolicyMismatch::OtherVoters => format!(
                "{peer} is in a cluster with {}, which ha.cf on this node does not list; make ha.cf the same on every \
                 node, then restart hearthd here",
                cluster.unlisted_voters(peer).join(", ")
            ),
            PolicyMismatch::OtherConfiguration => format!(
                "{peer} last reported a different ha.cf, and may be running with other nodes; make ha.cf the same on \
                 every node and start hearthd there; if it is off, run {confirm}"
            ),
            PolicyMismatch::NeedsNoLock => format!(
                "this node has no saved state, and {peer} has sent heartbeats since this node started, so it may be \
                 running alone; if {peer} is off, run {confirm}; otherwise start hearthd there"
            ),
            PolicyMismatch::TiebreakerRemoved => format!(
                "ha.cf no longer names the tiebreaker, which {peer} may have used since; start {peer}, restart hearthd \
                 here with the previous ha.cf, or if {peer} is off, run {confirm}"
            ),
            PolicyMismatch::StartsAlone | PolicyMismatch::PowerUnknown => format!(
                "{peer} may have run alone since then, and no fence device reports it as off; start {peer}, or \
                 if it is off, run {confirm}"
            ),
        })
    }

    /// Explains why a node that ran alone before its restart does not resume yet.
    pub(super) fn after_reboot(
        cluster: &Cluster,
        lease: &Lease,
        now: Timestamp,
        reason: WaitReason,
    ) -> Option<WaitCondition> {
        let peer = cluster.any_pair_peer().unwrap_or_else(|| NodeName::new("another node"));
        let waiting = WaitCondition::for_reason(cluster, lease, now, &peer, reason)?;
        Some(match reason {
            WaitReason::Local(LocalFault::VersionRefused) | WaitReason::Alive(SignOfLife::Indirect) => waiting,
            WaitReason::NotLostYet => WaitCondition::new(
                "this node ran alone before its restart, and the peer may have taken over since".to_owned(),
            ),
            _ => WaitCondition {
                reason: format!("this node ran alone before its restart, but {}", waiting.reason),
                ..waiting
            },
        })
    }

    /// Explains which resources of the peer cannot fail over despite the permit. Returns `None` if the status of the
    /// affected group already explains that.
    pub(super) fn for_unreleased_resources(peer: &NodeName, uncleared: BlockedResources) -> Option<WaitCondition> {
        match uncleared {
            BlockedResources::UntilHostIsSilent => None,
            BlockedResources::UntilConfirmed => Some(WaitCondition::with_remedy(format!(
                "file systems that {peer} may have mounted will not be taken over until {peer} is back, or until you \
                 run `hearth node confirm-off {peer}`"
            ))),
            BlockedResources::UntilReset(at) => {
                let text = format!(
                    "the resources of {peer} other than addresses will move once its watchdog timeout has passed"
                );
                Some(WaitCondition { until: Some(at), ..WaitCondition::new(text) })
            }
        }
    }
}

/// Returns the reason for a permit as one sentence without a full stop.
pub(super) fn permit_reason(
    cluster: &Cluster,
    fencing: &Fencing,
    now: Timestamp,
    peer: &NodeName,
    (evidence, kind): (PermitEvidence, PermitKind),
) -> String {
    match (evidence, kind) {
        (PermitEvidence::Released, _) => format!("{peer} started without saved state and is running no resources"),
        (PermitEvidence::Fenced, _) => {
            let confirmation = fencing.fencing_confirmation(cluster, peer).map(|confirmation| confirmation.to_string());
            format!("{peer} is off: {}", confirmation.unwrap_or_default())
        }
        (PermitEvidence::Expired, _) => format!("{peer} is unreachable, and this node holds the disk lock"),
        (PermitEvidence::Assumed, PermitKind::Tiebreaker) => {
            let (reached, total) = cluster.connectivity().ping_counts(now, cluster.config().cluster.timing.lease());
            format!("{peer} answers on none of its addresses, and this node reaches {reached} of {total} ping nodes")
        }
        (PermitEvidence::Assumed, _) if cluster.config().cluster.fencing.is_simulated() => {
            format!("no heartbeat from {peer} within deadtime, and the device `null` has switched nothing off")
        }
        (PermitEvidence::Assumed, _) => {
            format!("no heartbeat from {peer} within deadtime, and neither fencing nor a tiebreaker is configured")
        }
    }
}

impl EpochState {
    /// Returns a message suffix that states how much longer this node will wait, and how to shorten that time. Returns
    /// an empty string if the duration is unknown.
    pub(crate) fn describe_time_left(&self, now: Timestamp) -> String {
        // A wait that needs an operator, for example because packets are rejected, is prolonged again and again.
        let until = self
            .wait_condition
            .as_ref()
            .filter(|waiting| waiting.kind == WaitKind::Peer)
            .and_then(|waiting| waiting.until);
        let remaining = until.map_or(Duration::ZERO, |until| until.since(now));
        if remaining.is_zero() {
            String::new()
        } else {
            format!(" ({:.0} s more); start hearthd there", remaining.as_secs_f64().ceil())
        }
    }
}
