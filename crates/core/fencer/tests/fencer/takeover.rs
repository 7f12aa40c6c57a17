//! The takeover decision for every combination of policy, situation and evidence.

use crate::table::{compare, decisions, flag, input};
use hearth_fencer::{
    BlockedResources, ClusterSize, DiskLock, HostProbe, LocalFault, PeerEvidence, PermitEvidence, PingResult,
    PolicyMismatch, SignOfLife, TakeoverDecision, TakeoverPolicy, TakeoverSituation, WaitReason, decide_takeover,
    releases_data,
};
use hearth_types::{PermitKind, Timestamp};

const NOW: Timestamp = Timestamp(1_000);
// Each deadline has a value of its own, so that the table can name it.
const PEER_LOST_AT: Timestamp = Timestamp(1_001);
const PINGS_STABLE_AT: Timestamp = Timestamp(1_002);
const HOST_ANSWER_EXPIRES_AT: Timestamp = Timestamp(1_003);
const LEASE_EXPIRES_AT: Timestamp = Timestamp(1_004);
const WATCHDOG_RESET_AT: Timestamp = Timestamp(1_005);

const MANUAL_POLICY: TakeoverPolicy = TakeoverPolicy {
    has_fencing: false,
    tiebreaker_ping: false,
    tiebreaker_disk: false,
    allows_unfenced: false,
    allows_unfenced_data: false,
    allows_minority: false,
};
/// The takeover policies to test. Some also enable a weaker protection, to show that the decision never falls back to
/// it.
const POLICIES: [(&str, TakeoverPolicy); 7] = [
    ("manual", MANUAL_POLICY),
    ("unfenced", TakeoverPolicy { allows_unfenced: true, ..MANUAL_POLICY }),
    ("ping", TakeoverPolicy { tiebreaker_ping: true, allows_unfenced: true, ..MANUAL_POLICY }),
    ("disk", TakeoverPolicy { tiebreaker_disk: true, ..MANUAL_POLICY }),
    ("fencing", TakeoverPolicy { has_fencing: true, allows_unfenced: true, ..MANUAL_POLICY }),
    ("fencing and ping", TakeoverPolicy { has_fencing: true, tiebreaker_ping: true, ..MANUAL_POLICY }),
    ("quorum no", TakeoverPolicy { allows_minority: true, ..MANUAL_POLICY }),
];
const SITUATIONS: [(&str, TakeoverSituation); 4] = [
    ("survivor", TakeoverSituation::Survivor),
    ("first start", TakeoverSituation::FirstStart),
    ("lost again", TakeoverSituation::LostAgain),
    ("reboot", TakeoverSituation::Reboot),
];
const LOCAL_FAULTS: [(&str, Option<LocalFault>); 6] = [
    ("fit", None),
    ("shutting down", Some(LocalFault::ShuttingDown)),
    ("isolated", Some(LocalFault::Isolated)),
    ("cannot write", Some(LocalFault::CannotWrite)),
    ("listening", Some(LocalFault::Listening)),
    ("too old", Some(LocalFault::VersionRefused)),
];
const CLUSTER_SIZES: [(&str, ClusterSize); 5] = [
    ("two", ClusterSize::Pair),
    ("more in ha.cf", ClusterSize::MoreConfigured),
    ("more agreed", ClusterSize::MoreAgreed),
    ("minority", ClusterSize::Minority),
    ("majority", ClusterSize::Majority),
];
const SIGNS_OF_LIFE: [(&str, Option<SignOfLife>); 4] = [
    ("none", None),
    ("two-way", Some(SignOfLife::Heartbeat)),
    ("one-way", Some(SignOfLife::OneWayHeartbeat)),
    ("indirect", Some(SignOfLife::Indirect)),
];
/// The values of `is_fenced` and `is_fence_simulated`.
const FENCE_RESULTS: [(&str, (bool, bool)); 3] =
    [("no", (false, false)), ("simulated", (true, true)), ("yes", (true, false))];
const PING_RESULTS: [(&str, PingResult); 3] = [
    ("minority", PingResult::Minority),
    ("new majority", PingResult::Majority { stable_at: PINGS_STABLE_AT }),
    ("majority", PingResult::Majority { stable_at: NOW }),
];
const HOST_PROBES: [(&str, HostProbe); 4] = [
    ("unknown", HostProbe::NoAddress),
    ("probing", HostProbe::Pending),
    ("answers", HostProbe::Answering { until: HOST_ANSWER_EXPIRES_AT }),
    ("silent", HostProbe::Silent),
];
const DISK_LOCKS: [(&str, Option<DiskLock>); 5] = [
    ("not held", None),
    ("new", Some(DiskLock { lease_expires_at: LEASE_EXPIRES_AT, reset_at: None })),
    ("lease over", Some(DiskLock { lease_expires_at: NOW, reset_at: None })),
    ("reset due", Some(DiskLock { lease_expires_at: NOW, reset_at: Some(WATCHDOG_RESET_AT) })),
    ("reset over", Some(DiskLock { lease_expires_at: NOW, reset_at: Some(NOW) })),
];

fn value_names<T>(values: &[(&'static str, T)]) -> Vec<&'static str> {
    values.iter().map(|(name, _)| *name).collect()
}

fn decision_inputs(indices: &[usize]) -> (TakeoverPolicy, TakeoverSituation, PeerEvidence) {
    let &[released, fault, sign, lost, size, fenced, rules, situation, policy, pings, host, lock] = indices else {
        unreachable!("twelve inputs")
    };
    let (is_fenced, is_fence_simulated) = FENCE_RESULTS[fenced].1;
    let peer = PeerEvidence {
        local_fault: LOCAL_FAULTS[fault].1,
        cluster_size: CLUSTER_SIZES[size].1,
        has_resigned: released == 1,
        sign_of_life: SIGNS_OF_LIFE[sign].1,
        lost_at: if lost == 1 { NOW } else { PEER_LOST_AT },
        is_fenced,
        is_fence_simulated,
        policy_mismatch: (rules == 1).then_some(PolicyMismatch::OtherConfiguration),
        pings: PING_RESULTS[pings].1,
        host_probe: HOST_PROBES[host].1,
        disk_lock: DISK_LOCKS[lock].1,
    };
    (POLICIES[policy].1, SITUATIONS[situation].1, peer)
}

/// Asserts the takeover rule independently of the stored table, so that a careless update of the table cannot hide a
/// violation.
fn assert_takeover_rule(
    policy: TakeoverPolicy,
    situation: TakeoverSituation,
    peer: &PeerEvidence,
    decision: TakeoverDecision,
) {
    let is_lost = peer.local_fault.is_none() && peer.sign_of_life.is_none() && peer.lost_at <= NOW;
    let size = if situation == TakeoverSituation::Reboot { ClusterSize::Pair } else { peer.cluster_size };
    let same_rules = is_lost && peer.policy_mismatch.is_none() && size == ClusterSize::Pair;
    let holds = match decision {
        TakeoverDecision::Wait { until, .. } => until.is_none_or(|at| at > NOW),
        TakeoverDecision::Fence => same_rules && policy.has_fencing,
        TakeoverDecision::KeepPermit => same_rules && situation == TakeoverSituation::Reboot,
        TakeoverDecision::Permit { evidence: PermitEvidence::Released, .. } => peer.has_resigned,
        TakeoverDecision::Permit { evidence: PermitEvidence::Fenced, .. } => {
            is_lost && peer.is_fenced && !peer.is_fence_simulated
        }
        TakeoverDecision::Permit { evidence: PermitEvidence::Expired, .. } => {
            same_rules && !policy.has_fencing && peer.disk_lock.is_some_and(|lock| lock.lease_expires_at <= NOW)
        }
        TakeoverDecision::Permit { evidence: PermitEvidence::Assumed, kind, .. } if peer.is_fenced => {
            is_lost && peer.is_fence_simulated && kind == PermitKind::Unfenced
        }
        TakeoverDecision::Permit { evidence: PermitEvidence::Assumed, .. } if size != ClusterSize::Pair => {
            let is_configured = match size {
                ClusterSize::Minority => policy.allows_minority,
                ClusterSize::Majority => policy.allows_minority || policy.allows_unfenced,
                _ => false,
            };
            is_lost && !policy.has_fencing && is_configured
        }
        TakeoverDecision::Permit { evidence: PermitEvidence::Assumed, kind, .. } => {
            let is_configured = match kind {
                PermitKind::Tiebreaker => policy.tiebreaker_ping && peer.pings == PING_RESULTS[2].1,
                _ => policy == POLICIES[1].1,
            };
            same_rules && !policy.has_fencing && is_configured
        }
    };
    assert!(holds, "{decision:?} for {policy:?}, {situation:?}, {peer:?}");

    // None of the policies has the operator's consent, so data needs proof (R-TAKE-20).
    if let TakeoverDecision::Permit { kind, .. } = decision {
        let has_proof = peer.has_resigned
            || (peer.is_fenced && !peer.is_fence_simulated)
            || (policy.tiebreaker_disk && peer.disk_lock.is_some_and(|lock| lock.reset_at.is_some()));
        assert!(has_proof || !releases_data(policy, kind, false), "{kind} releases data for {policy:?}, {peer:?}");
    }
}

fn describe_decision(decision: TakeoverDecision) -> String {
    let deadline = |at: Timestamp| match at {
        PEER_LOST_AT => "deadtime is over",
        PINGS_STABLE_AT => "the pings are stable",
        HOST_ANSWER_EXPIRES_AT => "the answer is old",
        LEASE_EXPIRES_AT => "the lease is over",
        WATCHDOG_RESET_AT => "the reset",
        _ => unreachable!("the deadline is not one of the inputs"),
    };

    match decision {
        TakeoverDecision::Permit { evidence, kind, blocked_resources } => {
            let except = match blocked_resources {
                None => String::new(),
                Some(BlockedResources::UntilHostIsSilent) => "; file systems wait for the host".to_owned(),
                Some(BlockedResources::UntilConfirmed) => "; file systems wait for an operator".to_owned(),
                Some(BlockedResources::UntilReset(at)) => format!("; only addresses until {}", deadline(at)),
            };
            format!("PERMIT {kind} ({evidence:?}){except}")
        }
        TakeoverDecision::KeepPermit => "KEEP the saved permit".to_owned(),
        TakeoverDecision::Fence => "FENCE".to_owned(),
        TakeoverDecision::Wait { reason, until } => {
            let reason = match reason {
                WaitReason::Local(_) => "Local".to_owned(),
                WaitReason::OtherRules(_) => "OtherRules".to_owned(),
                other => format!("{other:?}"),
            };
            format!("wait: {reason}{}", until.map(|at| format!(", until {}", deadline(at))).unwrap_or_default())
        }
    }
}

/// Checks the takeover decision for every combination of inputs. A node continues alone only with evidence that its
/// peer runs no resources (R-PAIR-1, R-MEM-6, R-MEM-7, R-LEDGER-4, R-TAKE-20).
#[test]
fn only_evidence_lets_a_node_continue_alone() {
    let inputs = [
        flag("released"),
        input("this node", &value_names(&LOCAL_FAULTS)),
        input("sign of life", &value_names(&SIGNS_OF_LIFE)),
        flag("lost"),
        input("nodes", &value_names(&CLUSTER_SIZES)),
        input("fenced", &value_names(&FENCE_RESULTS)),
        flag("other rules"),
        input("situation", &value_names(&SITUATIONS)),
        input("policy", &value_names(&POLICIES)),
        input("pings", &value_names(&PING_RESULTS)),
        input("host", &value_names(&HOST_PROBES)),
        input("disk lock", &value_names(&DISK_LOCKS)),
    ];

    let text = decisions(&inputs, "decision", |indices| {
        let (policy, situation, peer) = decision_inputs(indices);
        let decision = decide_takeover(policy, situation, &peer, NOW);
        assert_takeover_rule(policy, situation, &peer, decision);
        describe_decision(decision)
    });

    let head = "Whether a node may continue without its peer (protocol section 5): every input of `fencer::decide_takeover`.\n\
                The columns are the fields of `PeerEvidence` in crates/core/fencer/src/evidence.rs. lost: silent for deadtime.\n\
                simulated: only the device `null` has confirmed the fence.";
    compare("takeover.txt", head, &text);
}

/// Checks every permit under every policy (R-TAKE-20, R-MEM-12).
#[test]
fn data_fails_over_only_on_proof_or_with_consent_on_an_up_to_date_node() {
    // The columns are: without consent, with consent, and with consent on a node that has missed writes.
    let expectations = [
        (PermitKind::Fenced, [true, true, true]),
        (PermitKind::Resigned, [true, true, true]),
        (PermitKind::Watchdog, [true, true, true]),
        (PermitKind::Tiebreaker, [false, true, false]),
        (PermitKind::Unfenced, [false, true, false]),
    ];

    for (name, policy) in POLICIES {
        let consenting = TakeoverPolicy { allows_unfenced_data: true, ..policy };
        for (permit, expected) in expectations {
            let actual = [(policy, false), (consenting, false), (consenting, true)]
                .map(|(policy, has_missed_writes)| releases_data(policy, permit, has_missed_writes));
            assert_eq!(actual, expected, "{name}, {permit}");
            assert_eq!(releases_data(policy, permit, true), expected[0], "{name}, {permit}, missed writes");
        }
    }
}

/// The consent concerns only data. It must neither delay a virtual IP nor weaken a configured protection (R-TAKE-20).
#[test]
fn the_consent_for_data_changes_no_permit() {
    for (name, policy) in POLICIES {
        let consenting = TakeoverPolicy { allows_unfenced_data: true, ..policy };
        for ((_, situation), (_, size)) in SITUATIONS.into_iter().flat_map(|it| CLUSTER_SIZES.map(|size| (it, size))) {
            let peer = PeerEvidence::after_silence(size);
            let [without, with] = [policy, consenting].map(|policy| decide_takeover(policy, situation, &peer, NOW));
            assert_eq!(with, without, "{name}, {situation:?}, {size:?}");
        }
    }
}

/// The device `null` is flagged as simulated while its command is still running. That alone is no evidence (R-PAIR-1).
#[test]
fn an_unconfirmed_simulated_fence_grants_no_permit() {
    let policy = TakeoverPolicy { has_fencing: true, ..MANUAL_POLICY };
    let peer = PeerEvidence { is_fence_simulated: true, ..PeerEvidence::after_silence(ClusterSize::Pair) };
    assert_eq!(decide_takeover(policy, TakeoverSituation::Survivor, &peer, NOW), TakeoverDecision::Fence);
}

/// The peer may have taken over after an operator confirmed that this node was off (R-MEM-12).
#[test]
fn a_rebooted_node_does_not_resume_while_its_peer_may_be_on() {
    let policy = TakeoverPolicy { has_fencing: true, ..MANUAL_POLICY };
    let decide = |peer: PeerEvidence| decide_takeover(policy, TakeoverSituation::Reboot, &peer, NOW);
    let silent = PeerEvidence::after_silence(ClusterSize::Pair);
    let unknown = PeerEvidence { policy_mismatch: Some(PolicyMismatch::PowerUnknown), ..silent };

    assert_eq!(decide(silent), TakeoverDecision::KeepPermit);
    let reason = WaitReason::OtherRules(PolicyMismatch::PowerUnknown);
    assert_eq!(decide(unknown), TakeoverDecision::Wait { reason, until: None });
    let confirmed = decide(PeerEvidence { is_fenced: true, ..unknown });
    assert!(matches!(confirmed, TakeoverDecision::Permit { kind: PermitKind::Fenced, .. }), "{confirmed:?}");
}
