//! The cluster state that the surviving nodes would agree on after a node has lost power.

use crate::readiness::{CANNOT_LOCK, NO_CARRIER, Watchdog, failing_device};
use crate::{Facts, Risk};
use alloc::boxed::Box;
use hearth_cib::{Entry, Record};
use hearth_config::{ClusterConfig, Medium};
use hearth_fencer::{
    ClusterSize, Decision, DiskLock, HostProbe, LocalFault, PeerEvidence, Pings, Policy, Situation, Uncleared, decide,
};
use hearth_types::{NEWEST_WIRE_VERSION, NodeName, Timestamp};

/// A time at which every timeout of the takeover has passed.
const LATER: Timestamp = Timestamp(1);

/// Returns the protection that ha.cf configures. A tiebreaker has no effect on a single node.
pub fn policy(settings: &ClusterConfig) -> Policy {
    let has_peer = settings.nodes.len() > 1;
    Policy {
        fencing: settings.fencing.is_configured(),
        tiebreaker_ping: has_peer && settings.permits.tiebreaker_ping,
        tiebreaker_disk: has_peer && settings.tiebreaker_disk.is_some(),
        unfenced: settings.permits.unfenced,
    }
}

/// The state of the survivors.
pub(crate) enum Takeover {
    /// They lose their leases, and stop everything.
    Halts(Risk),
    /// They keep what they have.
    Continues {
        /// The cluster state that they reach without an operator; `None` if they cannot change it.
        after: Option<Box<Record>>,
        /// Why the resources that may still be active on the lost node do not start elsewhere.
        held_by: Risk,
    },
}

/// Returns the cluster state after an operator has confirmed that a node is off.
pub(crate) fn confirmed_off(record: &Record, node: &NodeName) -> Record {
    let (mut after, admission) = (record.clone(), record.nodes[node].admission);
    try_apply(&mut after, &Entry::Lost { node: node.clone(), admission });
    // Older versions express the same with other entries.
    after.wire_version = NEWEST_WIRE_VERSION;
    let upto = after.applied;
    try_apply(&mut after, &Entry::Fenced { node: node.clone(), admission, how: "".into(), upto, request: None });
    after.wire_version = record.wire_version;
    after
}

/// Applies an entry if the cluster state accepts it. A refusal is part of the forecast, because it leaves resources held.
pub(crate) fn try_apply(record: &mut Record, entry: &Entry) {
    let _ = record.apply(record.applied.next(), entry);
}

impl Facts<'_> {
    pub(crate) fn takeover(&self, lost: &NodeName) -> Takeover {
        let mut others = self.record.node_order.iter().filter(|node| *node != lost);
        match (others.next(), others.next()) {
            (None, _) => Takeover::Halts(Risk::SingleNode),
            (Some(peer), None) => self.takeover_by_peer(lost, peer),
            _ => self.takeover_by_majority(lost),
        }
    }

    fn takeover_by_peer(&self, lost: &NodeName, peer: &NodeName) -> Takeover {
        let (policy, mut evidence) = (policy(self.settings), self.evidence(lost, peer));
        let waits = |held_by: Risk| Takeover::Continues { after: None, held_by };

        // With a tiebreaker, the peer keeps its lease only while the tiebreaker favours it.
        let (reached, total) = self.record.nodes[peer].pings;
        let is_online = self.record.is_admitted(peer) && self.view.alive.contains(peer);
        if is_online && policy.tiebreaker_ping && evidence.pings == Pings::Minority {
            return Takeover::Halts(Risk::FewPings { node: peer.clone(), reached, total });
        }
        if is_online && policy.tiebreaker_disk && evidence.lock.is_none() {
            return Takeover::Halts(Risk::NoDiskLock { node: peer.clone() });
        }

        if evidence.local_fault == Some(LocalFault::Isolated) {
            return waits(Risk::UnfitStandby { node: peer.clone(), text: "has no link on any network".into() });
        }

        let mut decision = decide(policy, Situation::Survivor, &evidence, LATER);
        if decision == Decision::Fence {
            if let Some(risk) = self.fencing_risk(peer, lost) {
                return waits(risk);
            }
            evidence.fenced = true;
            decision = decide(policy, Situation::Survivor, &evidence, LATER);
        }
        // Any other reason to wait is also an obstacle of the peer, which the planner names first.
        let Decision::Permit { kind, uncleared, .. } = decision else { return waits(Risk::Manual) };

        let mut after = self.record.clone();
        after.voters.retain(|voter| voter.name != *lost);
        // The stored name of a permit depends on the version, but its effect does not.
        after.wire_version = NEWEST_WIRE_VERSION;
        try_apply(&mut after, &Entry::Forced { node: lost.clone(), permit: kind, node_silent: uncleared.is_none() });
        let held_by = match uncleared {
            Some(Uncleared::UntilHostIsSilent) => Risk::UnknownAddress,
            _ => self.unproven(lost),
        };
        Takeover::Continues { after: Some(Box::new(after)), held_by }
    }

    /// Returns what `peer` would know once `lost` has been silent for long enough.
    fn evidence(&self, lost: &NodeName, peer: &NodeName) -> PeerEvidence {
        let (reached, total) = self.record.nodes[peer].pings;
        let has_network =
            self.settings.media.iter().any(|it| !matches!(it, Medium::Serial { .. } | Medium::Disk { .. }));
        let reset_at = (self.watchdogs.get(lost) == Some(&Watchdog::Hardware)).then_some(Timestamp::ZERO);
        let lock = DiskLock { lease_expires_at: Timestamp::ZERO, reset_at };
        let isolated = self.record.attribute(peer, NO_CARRIER).map(|_| LocalFault::Isolated);
        PeerEvidence {
            local_fault: self.view.without_disk.contains(peer).then_some(LocalFault::CannotWrite).or(isolated),
            size: ClusterSize::Pair,
            released: false,
            sign_of_life: None,
            lost_at: Timestamp::ZERO,
            fenced: false,
            other_rules: None,
            pings: if reached * 2 > total { Pings::Majority { stable_at: Timestamp::ZERO } } else { Pings::Minority },
            host: if has_network { HostProbe::Silent } else { HostProbe::NoAddress },
            lock: self.record.attribute(peer, CANNOT_LOCK).is_none().then_some(lock),
        }
    }

    fn takeover_by_majority(&self, lost: &NodeName) -> Takeover {
        let Facts { record, view, .. } = *self;
        let can_vote = |node: &&NodeName| {
            *node != lost
                && record.is_admitted(node)
                && view.alive.contains(*node)
                && !view.without_disk.contains(*node)
        };
        let voters = || record.voters.iter().map(|voter| &voter.name).filter(can_vote);
        if voters().count() < record.majority() {
            return Takeover::Halts(Risk::NoQuorum);
        }

        // Only the DC fences, and any voter may be the DC by then.
        let can_fence = self.settings.fencing.is_configured();
        let fencing_risk = voters().filter(|_| can_fence).find_map(|voter| self.fencing_risk(voter, lost));
        if can_fence && fencing_risk.is_none() {
            return Takeover::Continues { after: Some(Box::new(confirmed_off(record, lost))), held_by: Risk::NoProof };
        }

        let (mut after, node, admission) = (record.clone(), lost.clone(), record.nodes[lost].admission);
        let addresses = record.active_on(lost).cloned().collect();
        try_apply(&mut after, &Entry::Lost { node: node.clone(), admission });
        try_apply(&mut after, &Entry::Proven { node: node.clone(), admission, addresses });
        try_apply(&mut after, &Entry::Reset { node, admission });
        Takeover::Continues {
            after: Some(Box::new(after)),
            held_by: fencing_risk.unwrap_or_else(|| self.unproven(lost)),
        }
    }

    /// Returns why `user` could not fence `target`.
    fn fencing_risk(&self, user: &NodeName, target: &NodeName) -> Option<Risk> {
        if self.settings.fencing.levels(user, target).is_empty() {
            return Some(Risk::NoFenceDevice { node: user.clone() });
        }
        let device = failing_device(self.record, user, target)?;
        Some(Risk::FenceDeviceFails { node: user.clone(), device: device.into() })
    }

    /// Returns why no timeout proves that a node is off.
    fn unproven(&self, node: &NodeName) -> Risk {
        let should_be_armed = self.settings.watchdog.is_some() && self.watchdogs.get(node) != Some(&Watchdog::Software);
        if should_be_armed { Risk::WatchdogUnarmed } else { Risk::NoProof }
    }
}
