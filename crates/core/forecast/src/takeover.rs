//! The cluster state that the surviving nodes would agree on after a node has lost its power or its daemon.

use crate::readiness::{Watchdog, failing_device};
use crate::{ForecastInputs, Risk};
use alloc::boxed::Box;
use alloc::vec::Vec;
use hearth_cib::{ClusterState, Entry, Voter};
use hearth_config::{ClusterConfig, HeartbeatPath, tolerates_split};
use hearth_fencer::{
    BlockedResources, ClusterSize, DiskLock, HostProbe, LocalFault, PeerEvidence, PingResult, TakeoverDecision,
    TakeoverPolicy, TakeoverSituation, WaitReason, decide_takeover, releases_data,
};
use hearth_types::NodeFact;
use hearth_types::{NodeName, PermitKind, ResourceId, Timestamp};

/// A timestamp by which every timeout of the takeover decision has passed.
const AFTER_TIMEOUTS: Timestamp = Timestamp(1);

/// Returns the protection that ha.cf configures. A tiebreaker has no effect on a single node.
///
/// `quorum no` has no effect while the cluster state has a resource that needs a majority. Such a resource can come from
/// another node's files, or still be stopping after its removal.
pub fn takeover_policy(settings: &ClusterConfig, state: Option<&ClusterState>) -> TakeoverPolicy {
    let tolerates_splits = |state: &ClusterState| {
        state.model.resources().map(|(_, spec)| spec).chain(state.orphaned_resources.values()).all(tolerates_split)
    };
    let has_peer = settings.nodes.len() > 1;
    TakeoverPolicy {
        has_fencing: settings.fencing.is_configured(),
        tiebreaker_ping: has_peer && settings.permits.tiebreaker_ping,
        tiebreaker_disk: has_peer && settings.tiebreaker_disk.is_some(),
        allows_unfenced: settings.permits.unfenced,
        allows_unfenced_data: settings.unfenced_takeover == Some(true),
        allows_minority: settings.permits.without_majority && state.is_none_or(tolerates_splits),
    }
}

/// Returns true if the resources of `lost` may fail over without proof as far as data is concerned (R-TAKE-20).
pub fn releases_data_unfenced(settings: &ClusterConfig, state: &ClusterState, lost: &NodeName) -> bool {
    releases_data(takeover_policy(settings, None), PermitKind::Unfenced, false) || state.data_users_on(lost).is_empty()
}

/// The state of the surviving nodes after a loss.
pub(crate) enum TakeoverOutcome {
    /// The survivors lose their leases, and stop all resources.
    Halts(Risk),
    /// The survivors keep their resources.
    Continues {
        /// The cluster state that they reach without an operator, or `None` if they cannot change it.
        after: Option<Box<ClusterState>>,
        /// Why the resources that may still be active on the lost node do not start elsewhere.
        blocking_risk: Risk,
    },
}

/// Returns the cluster state after an operator has confirmed that a node is off. The state may lack the node, because a new
/// cluster has not been configured yet, or because the node has been removed.
pub(crate) fn state_after_confirm_off(state: &ClusterState, node: &NodeName) -> ClusterState {
    let mut after = state.clone();
    let Some(generation) = state.nodes.get(node).map(|node| node.generation) else { return after };
    try_apply(&mut after, &Entry::Lost { node: node.clone(), generation });

    let up_to_index = after.applied;
    try_apply(
        &mut after,
        &Entry::Fenced { node: node.clone(), generation, confirmation: "".into(), up_to_index, request: None },
    );

    // The last node that is left does not wait for its link to settle (R-MEM-7).
    let is_settling = |name: &NodeName| state.fact(name, NodeFact::LinkSettling).is_some();
    let can_serve = |name: &&NodeName| {
        after.is_admitted(name) && !state.model.is_witness(name) && !state.overrides.standby.contains_key(*name)
    };
    let survivors: Vec<&NodeName> = state.node_order.iter().filter(can_serve).collect();
    if survivors.iter().all(|name| is_settling(name)) {
        let is_address = |id: &ResourceId| state.model.resource(id).is_some_and(|(_, spec)| spec.address().is_some());
        for (_, info) in after.nodes.iter_mut().filter(|(name, _)| survivors.contains(name)) {
            info.unservable_resources.retain(|id| !is_address(id));
        }
    }
    after
}

/// Applies an entry if the cluster state accepts it. A rejection is a valid result for the forecast, because it means
/// that the lost node's resources stay blocked.
pub(crate) fn try_apply(state: &mut ClusterState, entry: &Entry) {
    let _ = state.apply(state.applied.next(), entry);
}

impl ForecastInputs<'_> {
    pub(crate) fn predict_takeover(&self, lost: &NodeName) -> TakeoverOutcome {
        let mut others = self.cluster_state.node_order.iter().filter(|node| *node != lost);
        match (others.next(), others.next()) {
            (None, _) => TakeoverOutcome::Halts(Risk::SingleNode),
            (Some(peer), None) => self.takeover_by_peer(lost, peer),
            _ => self.takeover_by_majority(lost),
        }
    }

    fn takeover_by_peer(&self, lost: &NodeName, peer: &NodeName) -> TakeoverOutcome {
        let (policy, mut evidence) = (takeover_policy(self.settings, None), self.peer_evidence(lost, peer));
        let blocked = |blocking_risk: Risk| TakeoverOutcome::Continues { after: None, blocking_risk };

        // With a tiebreaker, the peer keeps its lease only while the tiebreaker favours it.
        let (reached, total) = self.cluster_state.nodes[peer].ping_counts;
        let is_online = self.cluster_state.is_admitted(peer) && self.view.alive.contains(peer);
        if is_online && policy.tiebreaker_ping && evidence.pings == PingResult::Minority {
            return TakeoverOutcome::Halts(Risk::FewPings { node: peer.clone(), reached, total });
        }
        if is_online && policy.tiebreaker_disk && evidence.disk_lock.is_none() {
            return TakeoverOutcome::Halts(Risk::NoDiskLock { node: peer.clone() });
        }

        if evidence.local_fault == Some(LocalFault::Isolated) {
            return blocked(Risk::Isolated { node: peer.clone() });
        }

        // A node whose ha.cf already lists a third one never continues alone.
        if self.settings.nodes.len() > 2 {
            return blocked(Risk::NoQuorum);
        }

        let mut decision = decide_takeover(policy, TakeoverSituation::Survivor, &evidence, AFTER_TIMEOUTS);
        if decision == TakeoverDecision::Fence {
            if let Some(risk) = self.fencing_risk(peer, lost) {
                return blocked(risk);
            }
            (evidence.is_fenced, evidence.is_fence_simulated) = (true, self.settings.fencing.is_simulated());
            decision = decide_takeover(policy, TakeoverSituation::Survivor, &evidence, AFTER_TIMEOUTS);
        }
        if let TakeoverDecision::Wait { reason: WaitReason::HostAnswers, .. } = decision {
            return blocked(Risk::HostAnswers);
        }
        // Any other reason to wait is also an obstacle on the peer, and the planner reports that obstacle first.
        let TakeoverDecision::Permit { kind, blocked_resources, .. } = decision else { return blocked(Risk::Manual) };

        let mut after = self.cluster_state.clone();
        after.voters.retain(|voter| voter.name != *lost);
        let kept = if releases_data(policy, kind, false) { [].into() } else { after.data_users_on(lost) };
        let (node_silent, keeps_data) = (blocked_resources.is_none(), !kept.is_empty());
        try_apply(&mut after, &Entry::Forced { node: lost.clone(), permit: kind, node_silent, kept });

        let blocking_risk = match blocked_resources {
            // Without the disk lock, the peer cannot know when a watchdog fires.
            _ if keeps_data && !policy.tiebreaker_disk => Risk::NoProof,
            Some(BlockedResources::UntilHostIsSilent) if evidence.host_probe != HostProbe::NoAddress => {
                Risk::HostAnswers
            }
            Some(BlockedResources::UntilHostIsSilent) => Risk::UnknownAddress,
            _ => self.unproven_off_risk(lost),
        };
        TakeoverOutcome::Continues { after: Some(Box::new(after)), blocking_risk }
    }

    /// Returns what `peer` would know once `lost` has been silent for long enough.
    fn peer_evidence(&self, lost: &NodeName, peer: &NodeName) -> PeerEvidence {
        let (reached, total) = self.cluster_state.nodes[peer].ping_counts;
        let reset_at = (self.watchdogs.get(lost) == Some(&Watchdog::Hardware)).then_some(Timestamp::ZERO);
        let lock = DiskLock { lease_expires_at: Timestamp::ZERO, reset_at };
        let isolated = self.cluster_state.fact(peer, NodeFact::NoCarrier).map(|_| LocalFault::Isolated);

        PeerEvidence {
            local_fault: self.view.without_disk.contains(peer).then_some(LocalFault::CannotWrite).or(isolated),
            pings: if reached * 2 > total {
                PingResult::Majority { stable_at: Timestamp::ZERO }
            } else {
                PingResult::Minority
            },
            disk_lock: self.cluster_state.fact(peer, NodeFact::CannotLockDisk).is_none().then_some(lock),
            ..self.evidence_after_loss(ClusterSize::Pair)
        }
    }

    fn evidence_after_loss(&self, size: ClusterSize) -> PeerEvidence {
        let mut paths = self.settings.heartbeat_paths.iter();
        let has_network = paths.any(|path| !matches!(path, HeartbeatPath::Serial { .. } | HeartbeatPath::Disk { .. }));
        let host_probe = match (has_network, self.is_host_up) {
            (false, _) => HostProbe::NoAddress,
            (true, false) => HostProbe::Silent,
            (true, true) => HostProbe::Answering { until: AFTER_TIMEOUTS },
        };
        PeerEvidence { host_probe, ..PeerEvidence::after_silence(size) }
    }

    /// Returns the entry with which one side of a cluster of three or more would release the resources of `lost`, or
    /// `None` if it would get no permit.
    fn permit_entry(&self, side: ClusterSize, lost: &NodeName) -> Option<Entry> {
        let policy = takeover_policy(self.settings, Some(self.cluster_state));
        match decide_takeover(policy, TakeoverSituation::Survivor, &self.evidence_after_loss(side), AFTER_TIMEOUTS) {
            TakeoverDecision::Permit { kind, blocked_resources, .. } => Some(Entry::Forced {
                node: lost.clone(),
                permit: kind,
                node_silent: blocked_resources.is_none(),
                kept: [].into(),
            }),
            _ => None,
        }
    }

    /// Returns the outcome for the nodes that are left without a majority.
    fn takeover_by_minority(&self, lost: &NodeName, survivor: Option<&NodeName>) -> TakeoverOutcome {
        let Some((survivor, entry)) = survivor.zip(self.permit_entry(ClusterSize::Minority, lost)) else {
            return TakeoverOutcome::Halts(Risk::NoQuorum);
        };

        let mut after = self.cluster_state.clone();
        let voter = after.nodes[survivor].identity.map(|identity| Voter { name: survivor.clone(), identity });
        after.voters = voter.into_iter().collect();
        try_apply(&mut after, &entry);
        TakeoverOutcome::Continues { after: Some(Box::new(after)), blocking_risk: Risk::NoProof }
    }

    fn takeover_by_majority(&self, lost: &NodeName) -> TakeoverOutcome {
        let ForecastInputs { cluster_state: state, view, .. } = *self;
        let can_vote = |node: &&NodeName| {
            *node != lost && state.is_admitted(node) && view.alive.contains(*node) && !view.without_disk.contains(*node)
        };
        let voters = || state.voters.iter().map(|voter| &voter.name).filter(can_vote);
        if voters().count() < state.majority_size() {
            return self.takeover_by_minority(lost, state.nodes.keys().find(can_vote));
        }

        // Only the DC fences, and any voter may be the DC by then.
        let can_fence = self.settings.fencing.is_configured();
        let fencing_risk = voters().filter(|_| can_fence).find_map(|voter| self.fencing_risk(voter, lost));
        let is_proof = !self.settings.fencing.is_simulated() || releases_data_unfenced(self.settings, state, lost);
        if can_fence && fencing_risk.is_none() && is_proof {
            return TakeoverOutcome::Continues {
                after: Some(Box::new(state_after_confirm_off(state, lost))),
                blocking_risk: Risk::NoProof,
            };
        }

        let (mut after, node, generation) = (state.clone(), lost.clone(), state.nodes[lost].generation);
        let addresses = state.resources_active_on(lost).cloned().collect();
        try_apply(&mut after, &Entry::Lost { node: node.clone(), generation });
        try_apply(&mut after, &Entry::LeaseExpired { node: node.clone(), generation, addresses });
        try_apply(&mut after, &Entry::WatchdogReset { node, generation });
        let permit = self.permit_entry(ClusterSize::Majority, lost).inspect(|entry| try_apply(&mut after, entry));
        let host_risk = (permit.is_some() && self.is_host_up).then_some(Risk::HostAnswers);

        TakeoverOutcome::Continues {
            after: Some(Box::new(after)),
            blocking_risk: fencing_risk.or(host_risk).unwrap_or_else(|| self.unproven_off_risk(lost)),
        }
    }

    /// Returns why the node `fencer` could not fence `target`.
    fn fencing_risk(&self, fencer: &NodeName, target: &NodeName) -> Option<Risk> {
        if self.settings.fencing.levels(fencer, target).is_empty() && !self.peer_has_own_devices {
            return Some(Risk::NoFenceDevice { node: fencer.clone() });
        }
        let device = failing_device(self.cluster_state, fencer, target)?;
        Some(Risk::FenceDeviceFails { node: fencer.clone(), device: device.into() })
    }

    /// Returns the risk that explains why no watchdog timeout can prove that a node is off.
    fn unproven_off_risk(&self, node: &NodeName) -> Risk {
        let should_be_armed = self.settings.watchdog.is_some() && self.watchdogs.get(node) != Some(&Watchdog::Software);
        if should_be_armed { Risk::WatchdogUnarmed } else { Risk::NoProof }
    }
}
