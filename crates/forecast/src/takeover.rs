//! The cluster state that the surviving nodes would agree on after a node has lost power.

use crate::readiness::{CANNOT_LOCK, NO_CARRIER, Watchdog, failing_device};
use crate::{ForecastInputs, Risk};
use alloc::boxed::Box;
use hearth_cib::{ClusterState, Entry};
use hearth_config::{ClusterConfig, HeartbeatPath};
use hearth_fencer::{
    ClusterSize, DiskLock, HostProbe, LocalFault, PeerEvidence, Pings, Situation, TakeoverDecision, TakeoverPolicy,
    Uncleared, decide,
};
use hearth_types::{NEWEST_WIRE_VERSION, NodeName, Timestamp};

/// A time at which every timeout of the takeover has passed.
const AFTER_TIMEOUTS: Timestamp = Timestamp(1);

/// Returns the protection that ha.cf configures. A tiebreaker has no effect on a single node.
pub fn policy(settings: &ClusterConfig) -> TakeoverPolicy {
    let has_peer = settings.nodes.len() > 1;
    TakeoverPolicy {
        fencing: settings.fencing.is_configured(),
        tiebreaker_ping: has_peer && settings.permits.tiebreaker_ping,
        tiebreaker_disk: has_peer && settings.tiebreaker_disk.is_some(),
        unfenced: settings.permits.unfenced,
    }
}

/// The state of the surviving nodes after a loss.
pub(crate) enum Takeover {
    /// The survivors lose their leases, and stop all resources.
    Halts(Risk),
    /// The survivors keep their resources.
    Continues {
        /// The cluster state that they reach without an operator, or `None` if they cannot change it.
        after: Option<Box<ClusterState>>,
        /// Why the resources that may still be active on the lost node do not start elsewhere.
        held_by: Risk,
    },
}

/// Returns the cluster state after an operator has confirmed that a node is off.
pub(crate) fn confirmed_off(state: &ClusterState, node: &NodeName) -> ClusterState {
    let (mut after, generation) = (state.clone(), state.nodes[node].generation);
    try_apply(&mut after, &Entry::Lost { node: node.clone(), generation });

    // Older versions express the same with other entries.
    after.wire_version = NEWEST_WIRE_VERSION;
    let upto = after.applied;
    try_apply(
        &mut after,
        &Entry::Fenced { node: node.clone(), generation, confirmation: "".into(), upto, request: None },
    );
    after.wire_version = state.wire_version;
    after
}

/// Applies an entry if the cluster state accepts it. A refusal is part of the forecast, because it leaves resources held.
pub(crate) fn try_apply(state: &mut ClusterState, entry: &Entry) {
    let _ = state.apply(state.applied.next(), entry);
}

impl ForecastInputs<'_> {
    pub(crate) fn takeover(&self, lost: &NodeName) -> Takeover {
        let mut others = self.cluster_state.node_order.iter().filter(|node| *node != lost);
        match (others.next(), others.next()) {
            (None, _) => Takeover::Halts(Risk::SingleNode),
            (Some(peer), None) => self.takeover_by_peer(lost, peer),
            _ => self.takeover_by_majority(lost),
        }
    }

    fn takeover_by_peer(&self, lost: &NodeName, peer: &NodeName) -> Takeover {
        let (policy, mut evidence) = (policy(self.settings), self.evidence(lost, peer));
        let blocked = |held_by: Risk| Takeover::Continues { after: None, held_by };

        // With a tiebreaker, the peer keeps its lease only while the tiebreaker favours it.
        let (reached, total) = self.cluster_state.nodes[peer].pings;
        let is_online = self.cluster_state.is_admitted(peer) && self.view.alive.contains(peer);
        if is_online && policy.tiebreaker_ping && evidence.pings == Pings::Minority {
            return Takeover::Halts(Risk::FewPings { node: peer.clone(), reached, total });
        }
        if is_online && policy.tiebreaker_disk && evidence.lock.is_none() {
            return Takeover::Halts(Risk::NoDiskLock { node: peer.clone() });
        }

        if evidence.local_fault == Some(LocalFault::Isolated) {
            return blocked(Risk::UnfitStandby { node: peer.clone(), text: "has no link on any network".into() });
        }

        let mut decision = decide(policy, Situation::Survivor, &evidence, AFTER_TIMEOUTS);
        if decision == TakeoverDecision::Fence {
            if let Some(risk) = self.fencing_risk(peer, lost) {
                return blocked(risk);
            }
            evidence.fenced = true;
            decision = decide(policy, Situation::Survivor, &evidence, AFTER_TIMEOUTS);
        }
        // Any other reason to wait is also an obstacle of the peer, which the planner names first.
        let TakeoverDecision::Permit { kind, uncleared, .. } = decision else { return blocked(Risk::Manual) };

        let mut after = self.cluster_state.clone();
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
        let (reached, total) = self.cluster_state.nodes[peer].pings;
        let has_network = self
            .settings
            .heartbeat_paths
            .iter()
            .any(|path| !matches!(path, HeartbeatPath::Serial { .. } | HeartbeatPath::Disk { .. }));
        let reset_at = (self.watchdogs.get(lost) == Some(&Watchdog::Hardware)).then_some(Timestamp::ZERO);
        let lock = DiskLock { lease_expires_at: Timestamp::ZERO, reset_at };
        let isolated = self.cluster_state.attribute(peer, NO_CARRIER).map(|_| LocalFault::Isolated);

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
            lock: self.cluster_state.attribute(peer, CANNOT_LOCK).is_none().then_some(lock),
        }
    }

    fn takeover_by_majority(&self, lost: &NodeName) -> Takeover {
        let ForecastInputs { cluster_state: state, view, .. } = *self;
        let can_vote = |node: &&NodeName| {
            *node != lost && state.is_admitted(node) && view.alive.contains(*node) && !view.without_disk.contains(*node)
        };
        let voters = || state.voters.iter().map(|voter| &voter.name).filter(can_vote);
        if voters().count() < state.majority() {
            return Takeover::Halts(Risk::NoQuorum);
        }

        // Only the DC fences, and any voter may be the DC by then.
        let can_fence = self.settings.fencing.is_configured();
        let fencing_risk = voters().filter(|_| can_fence).find_map(|voter| self.fencing_risk(voter, lost));
        if can_fence && fencing_risk.is_none() {
            return Takeover::Continues { after: Some(Box::new(confirmed_off(state, lost))), held_by: Risk::NoProof };
        }

        let (mut after, node, generation) = (state.clone(), lost.clone(), state.nodes[lost].generation);
        let addresses = state.active_on(lost).cloned().collect();
        try_apply(&mut after, &Entry::Lost { node: node.clone(), generation });
        try_apply(&mut after, &Entry::LeaseExpired { node: node.clone(), generation, addresses });
        try_apply(&mut after, &Entry::WatchdogReset { node, generation });

        Takeover::Continues {
            after: Some(Box::new(after)),
            held_by: fencing_risk.unwrap_or_else(|| self.unproven(lost)),
        }
    }

    /// Returns why the node `fencer` could not fence `target`.
    fn fencing_risk(&self, fencer: &NodeName, target: &NodeName) -> Option<Risk> {
        if self.settings.fencing.levels(fencer, target).is_empty() {
            return Some(Risk::NoFenceDevice { node: fencer.clone() });
        }
        let device = failing_device(self.cluster_state, fencer, target)?;
        Some(Risk::FenceDeviceFails { node: fencer.clone(), device: device.into() })
    }

    /// Returns why no timeout proves that a node is off.
    fn unproven(&self, node: &NodeName) -> Risk {
        let should_be_armed = self.settings.watchdog.is_some() && self.watchdogs.get(node) != Some(&Watchdog::Software);
        if should_be_armed { Risk::WatchdogUnarmed } else { Risk::NoProof }
    }
}
