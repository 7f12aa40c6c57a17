//! The takeover decision for every combination of policy, situation and evidence.

use crate::table::{compare, decisions, flag, input};
use hearth_fencer::{
    ClusterSize, DiskLock, Evidence, HostProbe, LocalFault, OtherRules, PeerEvidence, Pings, SignOfLife, Situation,
    TakeoverDecision, TakeoverPolicy, Uncleared, WaitReason, decide,
};
use hearth_types::{PermitKind, Timestamp};

const NOW: Timestamp = Timestamp(1_000);
// Each deadline has a value of its own, so that the table can name it.
const LOST: Timestamp = Timestamp(1_001);
const STABLE: Timestamp = Timestamp(1_002);
const ANSWER: Timestamp = Timestamp(1_003);
const EXPIRY: Timestamp = Timestamp(1_004);
const RESET: Timestamp = Timestamp(1_005);

const MANUAL: TakeoverPolicy =
    TakeoverPolicy { fencing: false, tiebreaker_ping: false, tiebreaker_disk: false, unfenced: false };
/// Stronger protections are combined with weaker ones, which must never be used.
const POLICIES: [(&str, TakeoverPolicy); 6] = [
    ("manual", MANUAL),
    ("unfenced", TakeoverPolicy { unfenced: true, ..MANUAL }),
    ("ping", TakeoverPolicy { tiebreaker_ping: true, unfenced: true, ..MANUAL }),
    ("disk", TakeoverPolicy { tiebreaker_disk: true, ..MANUAL }),
    ("fencing", TakeoverPolicy { fencing: true, unfenced: true, ..MANUAL }),
    ("fencing and ping", TakeoverPolicy { fencing: true, tiebreaker_ping: true, ..MANUAL }),
];
const SITUATIONS: [(&str, Situation); 4] = [
    ("survivor", Situation::Survivor),
    ("first start", Situation::FirstStart),
    ("lost again", Situation::LostAgain),
    ("reboot", Situation::Reboot),
];
const FAULTS: [(&str, Option<LocalFault>); 6] = [
    ("fit", None),
    ("shutting down", Some(LocalFault::ShuttingDown)),
    ("isolated", Some(LocalFault::Isolated)),
    ("cannot write", Some(LocalFault::CannotWrite)),
    ("listening", Some(LocalFault::Listening)),
    ("too old", Some(LocalFault::VersionRefused)),
];
const SIZES: [(&str, ClusterSize); 3] = [
    ("two", ClusterSize::Pair),
    ("more in ha.cf", ClusterSize::MoreConfigured),
    ("more agreed", ClusterSize::MoreAgreed),
];
const SIGNS: [(&str, Option<SignOfLife>); 4] = [
    ("none", None),
    ("two-way", Some(SignOfLife::Heartbeat)),
    ("one-way", Some(SignOfLife::OneWayHeartbeat)),
    ("indirect", Some(SignOfLife::Indirect)),
];
const PINGS: [(&str, Pings); 3] = [
    ("minority", Pings::Minority),
    ("new majority", Pings::Majority { stable_at: STABLE }),
    ("majority", Pings::Majority { stable_at: NOW }),
];
const HOSTS: [(&str, HostProbe); 4] = [
    ("unknown", HostProbe::NoAddress),
    ("probing", HostProbe::Pending),
    ("answers", HostProbe::Answering { until: ANSWER }),
    ("silent", HostProbe::Silent),
];
const LOCKS: [(&str, Option<DiskLock>); 5] = [
    ("not held", None),
    ("new", Some(DiskLock { lease_expires_at: EXPIRY, reset_at: None })),
    ("lease over", Some(DiskLock { lease_expires_at: NOW, reset_at: None })),
    ("reset due", Some(DiskLock { lease_expires_at: NOW, reset_at: Some(RESET) })),
    ("reset over", Some(DiskLock { lease_expires_at: NOW, reset_at: Some(NOW) })),
];

fn names<T>(values: &[(&'static str, T)]) -> Vec<&'static str> {
    values.iter().map(|(name, _)| *name).collect()
}

fn case(indices: &[usize]) -> (TakeoverPolicy, Situation, PeerEvidence) {
    let &[released, fault, sign, lost, size, fenced, rules, situation, policy, pings, host, lock] = indices else {
        unreachable!("twelve inputs")
    };
    let peer = PeerEvidence {
        local_fault: FAULTS[fault].1,
        size: SIZES[size].1,
        released: released == 1,
        sign_of_life: SIGNS[sign].1,
        lost_at: if lost == 1 { NOW } else { LOST },
        fenced: fenced == 1,
        other_rules: (rules == 1).then_some(OtherRules::OtherConfiguration),
        pings: PINGS[pings].1,
        host: HOSTS[host].1,
        lock: LOCKS[lock].1,
    };
    (POLICIES[policy].1, SITUATIONS[situation].1, peer)
}

/// Checks the rule itself, so that a careless update of the table cannot hide a violation.
fn assert_rule(policy: TakeoverPolicy, situation: Situation, peer: &PeerEvidence, decision: TakeoverDecision) {
    let is_lost = peer.local_fault.is_none() && peer.sign_of_life.is_none() && peer.lost_at <= NOW;
    let same_rules = is_lost && peer.other_rules.is_none();
    let holds = match decision {
        TakeoverDecision::Wait { until, .. } => until.is_none_or(|at| at > NOW),
        TakeoverDecision::Fence => same_rules && policy.fencing,
        TakeoverDecision::KeepPermit => same_rules && situation == Situation::Reboot,
        TakeoverDecision::Permit { evidence: Evidence::Released, .. } => peer.released,
        TakeoverDecision::Permit { evidence: Evidence::Fenced, .. } => is_lost && peer.fenced,
        TakeoverDecision::Permit { evidence: Evidence::Expired, .. } => {
            same_rules && !policy.fencing && peer.lock.is_some_and(|lock| lock.lease_expires_at <= NOW)
        }
        TakeoverDecision::Permit { evidence: Evidence::Assumed, kind, .. } => {
            let is_configured = match kind {
                PermitKind::Tiebreaker => policy.tiebreaker_ping && peer.pings == PINGS[2].1,
                _ => policy == POLICIES[1].1,
            };
            same_rules && !policy.fencing && is_configured
        }
    };
    assert!(holds, "{decision:?} for {policy:?}, {situation:?}, {peer:?}");
}

fn describe(decision: TakeoverDecision) -> String {
    let deadline = |at: Timestamp| match at {
        LOST => "deadtime is over",
        STABLE => "the pings are stable",
        ANSWER => "the answer is old",
        EXPIRY => "the lease is over",
        RESET => "the reset",
        _ => unreachable!("the deadline is not one of the inputs"),
    };

    match decision {
        TakeoverDecision::Permit { evidence, kind, uncleared } => {
            let except = match uncleared {
                None => String::new(),
                Some(Uncleared::UntilHostIsSilent) => "; file systems wait for the host".to_owned(),
                Some(Uncleared::UntilConfirmed) => "; file systems wait for an operator".to_owned(),
                Some(Uncleared::UntilReset(at)) => format!("; only addresses until {}", deadline(at)),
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

/// R-PAIR-1, R-MEM-6, R-MEM-7, R-LEDGER-4
#[test]
fn only_evidence_lets_a_node_continue_alone() {
    let inputs = [
        flag("released"),
        input("this node", &names(&FAULTS)),
        input("sign of life", &names(&SIGNS)),
        flag("lost"),
        input("nodes", &names(&SIZES)),
        flag("fenced"),
        flag("other rules"),
        input("situation", &names(&SITUATIONS)),
        input("policy", &names(&POLICIES)),
        input("pings", &names(&PINGS)),
        input("host", &names(&HOSTS)),
        input("disk lock", &names(&LOCKS)),
    ];

    let text = decisions(&inputs, "decision", |indices| {
        let (policy, situation, peer) = case(indices);
        let decision = decide(policy, situation, &peer, NOW);
        assert_rule(policy, situation, &peer, decision);
        describe(decision)
    });

    let head = "Whether one node of a pair may continue alone (protocol section 5): every input of `fencer::decide`.\n\
                The columns are the fields of `PeerEvidence` in crates/fencer/src/evidence.rs. lost: silent for deadtime.";
    compare("takeover.txt", head, &text);
}
