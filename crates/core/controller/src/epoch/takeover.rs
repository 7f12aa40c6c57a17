//! Carries out the takeover decision of a pair (protocol section 5). `evidence.rs` collects the inputs and
//! `hearth_fencer::decide_takeover` decides; no condition here can grant or withhold a permit.

use crate::Severity;
use crate::cluster::Cluster;
use crate::context::{Context, ContextMut};
use crate::epoch::EpochState;
use crate::epoch::data::doubt_entry;
use crate::epoch::evidence::takeover_policy;
use crate::epoch::waiting::{WaitCondition, permit_reason};
use crate::fencing::Fencing;
use crate::lease::Lease;
use crate::requests::Requests;
use hearth_cib::{ClusterState, Entry, MemberState};
use hearth_fencer::{TakeoverDecision, TakeoverSituation, decide_takeover, releases_data};
use hearth_types::{NodeName, PermitKind, ResourceId, Timestamp};

/// A permit to continue without the peer.
pub(super) struct TakeoverPermit<'a> {
    pub peer: &'a NodeName,
    pub kind: PermitKind,
    /// True if the permit releases all resources of the peer, including file systems.
    pub releases_all_resources: bool,
    pub reason: String,
}

impl TakeoverPermit<'_> {
    /// Returns the entry for this permit. `state` is the cluster state to which it will apply.
    pub(super) fn to_entry(&self, cluster: &Cluster, state: Option<&ClusterState>) -> Entry {
        let (node, permit) = (self.peer.clone(), self.kind);
        let kept = state.filter(|_| self.keeps_data(cluster)).map(|state| state.data_users_on(&node));
        Entry::Forced { node, permit, node_silent: self.releases_all_resources, kept: kept.unwrap_or_default() }
    }

    /// Returns true if the groups that hold data must keep waiting. A larger cluster grants no permit in that case.
    fn keeps_data(&self, cluster: &Cluster) -> bool {
        !cluster.has_three_or_more_nodes()
            && !releases_data(takeover_policy(cluster), self.kind, cluster.has_missed_writes(self.peer))
    }

    /// Returns the entry that records who has confirmed that the peer is off, if the permit is `fenced`.
    pub(super) fn confirmation_entry(&self, cluster: &Cluster, fencing: &Fencing) -> Option<Entry> {
        let is_fenced = self.kind == PermitKind::Fenced;
        let confirmation = fencing.fencing_confirmation(cluster, self.peer).filter(|_| is_fenced)?.encode();
        let peer_state = cluster.cluster_state().and_then(|state| state.nodes.get(self.peer));
        let generation = peer_state.map(|node| node.generation).unwrap_or_default();
        let up_to_index = fencing.applied_at_command(self.peer);
        Some(Entry::Fenced { node: self.peer.clone(), generation, confirmation, up_to_index, request: None })
    }
}

impl EpochState {
    /// Obtains the takeover decision and carries it out. Returns true if the cluster state has changed.
    pub(crate) fn evaluate_takeover(
        &mut self,
        cx: &mut ContextMut<'_>,
        requests: &Requests,
        lease: &mut Lease,
        fencing: &mut Fencing,
    ) -> bool {
        let now = cx.now;
        lease.set_blocks_data(self.must_block_data(cx.cluster, lease, fencing, now));
        let Some(situation) = self.takeover_situation(cx.cluster, lease) else {
            return self.evaluate_minority(cx, lease, fencing);
        };
        let evidence = self.peer_evidence(cx.cluster, lease, fencing, situation, now);
        let decision = decide_takeover(takeover_policy(cx.cluster), situation, &evidence, now);

        match (decision, cx.cluster.any_pair_peer()) {
            (TakeoverDecision::Wait { reason, until }, peer) => {
                let waiting = match peer.filter(|_| situation != TakeoverSituation::Reboot) {
                    Some(peer) => WaitCondition::for_reason(cx.cluster, lease, now, &peer, reason),
                    None => WaitCondition::after_reboot(cx.cluster, lease, now, reason),
                };
                self.wait_condition =
                    waiting.map(|waiting| WaitCondition { until, ..waiting }).or(self.wait_condition.take());
            }
            (TakeoverDecision::Fence, Some(peer)) => {
                let is_deferred = fencing.is_deferred_by_maintenance(cx.cluster, requests, &peer);
                let reason = fencing.start_fencing(cx.cluster, requests, lease, now, &peer);
                self.wait_condition =
                    Some(if is_deferred { WaitCondition::new(reason) } else { WaitCondition::with_remedy(reason) });
            }
            (TakeoverDecision::Fence, None) => {}
            (TakeoverDecision::Permit { evidence, kind, blocked_resources }, Some(peer)) => {
                let reason = permit_reason(cx.cluster, fencing, now, &peer, (evidence, kind));
                if situation == TakeoverSituation::Reboot {
                    // A node must be able to reboot while the operator is working on its peer.
                    let is_in_doubt = blocked_resources.is_some() && !was_taken_out_of_service(cx.cluster, &peer);
                    let doubt = self.unknown_use_entry(cx.cluster, lease, &peer, false).filter(|_| is_in_doubt);
                    resume_alone(&mut cx.shared(), lease, (kind != PermitKind::Unfenced).then_some(reason));
                    return doubt.map(|entry| cx.cluster.propose(entry)).is_some();
                }
                self.wait_condition = blocked_resources
                    .and_then(|uncleared| WaitCondition::for_unreleased_resources(&peer, uncleared))
                    .or(self.wait_condition.take());
                let permit =
                    TakeoverPermit { peer: &peer, kind, releases_all_resources: blocked_resources.is_none(), reason };
                if situation == TakeoverSituation::LostAgain {
                    return release_lost_peer_resources(cx, &permit);
                }
                self.continue_alone(cx, lease, fencing, &permit);
                return true;
            }
            (TakeoverDecision::KeepPermit | TakeoverDecision::Permit { .. }, _) => {
                resume_alone(&mut cx.shared(), lease, None)
            }
        }
        false
    }

    /// Founds an epoch in which this node is the only voter (R-LEDGER-5).
    fn continue_alone(
        &mut self,
        cx: &mut ContextMut<'_>,
        lease: &mut Lease,
        fencing: &Fencing,
        permit: &TakeoverPermit<'_>,
    ) {
        let TakeoverPermit { peer, kind, reason, .. } = permit;

        // The new epoch treats every accepted entry as decided, and one of them may have given data to the peer.
        let mut accepted = cx.cluster.cluster_state().cloned();
        if let Some(state) = accepted.as_mut() {
            cx.cluster.replica().undecided_entries().for_each(|entry| drop(state.apply(state.applied.next(), entry)));
        }
        let forced = permit.to_entry(cx.cluster, accepted.as_ref());
        let text = format!("Continuing without {peer} (permit: {kind}): {reason}.");
        cx.fx.events.record_cause(cx.now, Severity::Warning, "permit", *peer, text);

        let mut entries = vec![forced];
        if cx.cluster.cluster_state().is_none() {
            entries.insert(0, cx.cluster.configuration_with_agreed_nodes());
            let cause = if cx.cluster.has_missed_writes(peer) { "had left the cluster" } else { "has no saved state" };
            entries.extend(doubt_entry(peer, cause, resources_not_released(cx.cluster, permit)));
        } else if permit.keeps_data(cx.cluster) || !(permit.releases_all_resources || lease.confirmed()) {
            entries.extend(self.unknown_use_entry(cx.cluster, lease, peer, permit.keeps_data(cx.cluster)));
        }

        let still_running =
            self.peer_still_running.take().filter(|(_, running)| *kind == PermitKind::Resigned && !running.is_empty());
        if let Some((_, running)) = still_running {
            let reason = "it has no cluster state, and has not stopped everything".to_owned();
            let heartbeat = cx.cluster.members().peer(peer).and_then(|view| view.last_heartbeat.as_ref());
            let identity = heartbeat.map(|heartbeat| heartbeat.identity);
            entries.push(Entry::Unclean { node: (*peer).clone(), reason, running, identity });
        }

        entries.extend(permit.confirmation_entry(cx.cluster, fencing));
        force_epoch(cx.cluster, lease, *kind, entries);
        self.peer_resigned_epoch = None;
    }

    /// Replaces the explanation of why this node is waiting with a more specific one, if a peer runs an older release,
    /// no heartbeat path is open, or the peer shows a sign of life.
    pub(crate) fn refine_wait_reason(&mut self, cluster: &Cluster, now: Timestamp) {
        if let Some(replacement) = self.older_founder_wait(cluster) {
            let until = self.wait_condition.as_ref().and_then(|waiting| waiting.until);
            self.wait_condition = Some(WaitCondition { until, ..replacement });
        }
        let Some(waiting) = self.wait_condition.as_mut() else { return };
        let sign = || cluster.pair_peer().and_then(|peer| cluster.sign_of_life(now, &peer));
        if let Some(replacement) = cluster
            .no_open_path_reason()
            .map(WaitCondition::new)
            .or_else(|| sign().map(WaitCondition::for_sign_of_life))
        {
            *waiting = WaitCondition { until: waiting.until, ..replacement };
        }
    }
}

/// Founds an epoch in which this node is the only voter, and whose first entries are `entries`.
pub(super) fn force_epoch(cluster: &mut Cluster, lease: &mut Lease, permit: PermitKind, entries: Vec<Entry>) {
    let weight = cluster.cluster_state().map_or(0, |state| state.resources_active_on(cluster.local()).count() as u32);
    let incarnation = cluster.incarnation();
    cluster.replica_mut().force_epoch(permit, weight, incarnation, entries);
    lease.set_confirmed();
}

/// Continues the epoch in which this node ran alone before its restart (R-MEM-8, R-JOIN-2).
fn resume_alone(cx: &mut Context<'_>, lease: &mut Lease, reason: Option<String>) {
    let text = match reason {
        Some(reason) => format!("Continuing without the peer, as before the restart: {reason}."),
        None => "No heartbeats from another node: continuing without the peer, as before the restart.".to_owned(),
    };

    lease.set_confirmed();
    cx.fx.state_changed = true;
    cx.fx.events.record_cause(cx.now, Severity::Info, "resumed-alone", cx.cluster.local().clone(), text);
}

/// Proposes the permit within the current epoch, if that releases any resource of the lost peer for failover. Returns
/// true if the permit was proposed.
pub(super) fn release_lost_peer_resources(cx: &mut ContextMut<'_>, permit: &TakeoverPermit<'_>) -> bool {
    let TakeoverPermit { peer, reason, .. } = permit;
    let Some(state) = cx.cluster.state_with_pending() else { return false };
    let (mut next, entry) = (state.clone(), permit.to_entry(cx.cluster, Some(state)));
    if next.apply(next.applied.next(), &entry).is_err()
        || next.resources_active_on(peer).count() >= state.resources_active_on(peer).count()
    {
        return false;
    }

    cx.fx.events.record_cause(
        cx.now,
        Severity::Warning,
        "permit",
        *peer,
        format!("The remaining groups of {peer} can fail over: {reason}."),
    );
    cx.cluster.propose(entry);
    true
}

/// Returns true if the saved state shows that `peer` was shut down cleanly, or was confirmed to be off.
fn was_taken_out_of_service(cluster: &Cluster, peer: &NodeName) -> bool {
    cluster.cluster_state().is_some_and(|state| {
        state.nodes.get(peer).is_some_and(|node| node.member == MemberState::Left)
            || state.permit == Some(PermitKind::Fenced)
    })
}

/// Returns the resources that `permit` would not release for failover, assuming that the peer may have been running
/// every resource.
fn resources_not_released(cluster: &Cluster, permit: &TakeoverPermit<'_>) -> Vec<ResourceId> {
    let peer = permit.peer;
    let Some(mut state) = cluster.empty_shadow_state() else { return Vec::new() };
    let running = state.model.resources().map(|(_, spec)| spec.id.clone()).collect();
    let everything = Entry::Unclean { node: peer.clone(), reason: String::new(), running, identity: None };

    if state.apply(state.applied.next(), &everything).is_err()
        || state.apply(state.applied.next(), &permit.to_entry(cluster, Some(&state))).is_err()
    {
        return Vec::new();
    }
    state.resources_active_on(peer).cloned().collect()
}
