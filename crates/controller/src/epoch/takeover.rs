//! Carries out the takeover decision of a pair (protocol section 5). `evidence.rs` collects the inputs and
//! `hearth_fencer::decide` decides; no condition here can grant or withhold a permit.

use crate::Severity;
use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::epoch::EpochState;
use crate::epoch::evidence::policy;
use crate::epoch::waiting::{Waiting, permit_reason};
use crate::fencing::Fencing;
use crate::lease::Lease;
use crate::requests::Requests;
use hearth_cib::Entry;
use hearth_fencer::{Situation, TakeoverDecision, decide};
use hearth_types::{NodeName, PermitKind, ResourceId, Timestamp};

/// A permit to continue without the peer.
struct Permit<'a> {
    peer: &'a NodeName,
    kind: PermitKind,
    /// True if the permit also clears file systems.
    clears_all: bool,
    reason: String,
}

impl EpochState {
    /// Obtains the takeover decision and carries it out. Returns true if the cluster state has changed.
    pub(crate) fn evaluate_takeover(
        &mut self,
        cluster: &mut Cluster,
        requests: &Requests,
        lease: &mut Lease,
        fencing: &mut Fencing,
        fx: &mut Effects,
        now: Timestamp,
    ) -> bool {
        let Some(situation) = self.situation(cluster, lease) else { return false };
        let evidence = self.evidence(cluster, lease, fencing, situation, now);
        let decision = decide(policy(cluster), situation, &evidence, now);

        match (decision, cluster.any_pair_peer()) {
            (TakeoverDecision::Wait { reason, until }, peer) => {
                let waiting = match peer.filter(|_| situation != Situation::Reboot) {
                    Some(peer) => Waiting::for_reason(cluster, lease, now, &peer, reason),
                    None => Waiting::after_reboot(cluster, lease, now, reason),
                };
                self.waiting = waiting.map(|waiting| Waiting { until, ..waiting }).or(self.waiting.take());
            }
            (TakeoverDecision::Fence, Some(peer)) => {
                let is_deferred = fencing.is_deferred_by_maintenance(cluster, requests, &peer);
                let reason = fencing.start_fencing(cluster, requests, lease, now, &peer);
                self.waiting = Some(Waiting { includes_remedy: !is_deferred, ..Waiting::new(reason) });
            }
            (TakeoverDecision::Fence, None) => {}
            (TakeoverDecision::Permit { evidence, kind, uncleared }, Some(peer)) => {
                let reason = permit_reason(cluster, fencing, now, &peer, (evidence, kind));
                if situation == Situation::Reboot {
                    resume_alone(cluster, lease, fx, now, Some(reason).filter(|_| kind != PermitKind::Unfenced));
                    return false;
                }
                self.waiting =
                    uncleared.and_then(|uncleared| Waiting::for_uncleared(&peer, uncleared)).or(self.waiting.take());
                let permit = Permit { peer: &peer, kind, clears_all: uncleared.is_none(), reason };
                if situation == Situation::LostAgain {
                    return clear_lost_peer(cluster, fx, now, &permit);
                }
                self.continue_alone(cluster, lease, fencing, fx, now, &permit);
                return true;
            }
            (TakeoverDecision::KeepPermit | TakeoverDecision::Permit { .. }, _) => {
                resume_alone(cluster, lease, fx, now, None)
            }
        }
        false
    }

    /// Founds an epoch in which this node is the only voter (R-LEDGER-5).
    fn continue_alone(
        &mut self,
        cluster: &mut Cluster,
        lease: &mut Lease,
        fencing: &Fencing,
        fx: &mut Effects,
        now: Timestamp,
        permit: &Permit<'_>,
    ) {
        let Permit { peer, kind, reason, .. } = permit;
        if cluster.replica().retained_wire_version().is_some_and(|version| !cluster.supports_version(version)) {
            // The new epoch would inherit a version that this daemon does not support.
            cluster.replica_mut().discard_retained();
        }

        let (stored_kind, forced) = (cluster.encode_permit(*kind), forced_entry(cluster, permit));
        let weight = cluster.cluster_state().map_or(0, |state| state.active_on(cluster.local()).count() as u32);
        let text = format!("Continuing without {peer} (permit: {kind}): {reason}.");
        fx.events.record_cause(now, Severity::Warning, "permit", *peer, text);

        let unclean = |reason, running, identity| Entry::Unclean { node: (*peer).clone(), reason, running, identity };
        let mut entries = vec![forced.clone()];
        if cluster.cluster_state().is_none() {
            entries.insert(0, cluster.configuration_with_agreed_nodes());
            let uncleared = not_cleared_by(cluster, &forced, peer);
            if !uncleared.is_empty() {
                let reason = format!("this node has no saved state and cannot tell what {peer} has mounted");
                entries.push(unclean(reason, uncleared, None));
            }
        }

        let still_running =
            self.peer_still_running.take().filter(|(_, running)| *kind == PermitKind::Resigned && !running.is_empty());
        if let Some((_, running)) = still_running {
            let reason = "it has no cluster state, and has not stopped everything".to_owned();
            let heartbeat = cluster.members().peer(peer).and_then(|view| view.last_heartbeat.as_ref());
            entries.push(unclean(reason, running, heartbeat.map(|heartbeat| heartbeat.identity)));
        }

        let confirmation = fencing.fencing_confirmation(cluster, peer).map(|confirmation| confirmation.encode());
        if let Some(confirmation) = confirmation.filter(|_| stored_kind == PermitKind::Fenced) {
            let peer_state = cluster.cluster_state().and_then(|state| state.nodes.get(*peer));
            let generation = peer_state.map(|node| node.generation).unwrap_or_default();
            let upto = fencing.applied_at_command(peer);
            entries.push(Entry::Fenced { node: (*peer).clone(), generation, confirmation, upto, request: None });
        }

        cluster.replica_mut().force_epoch(stored_kind, weight, entries);
        lease.set_confirmed();
        self.resigned = None;
    }

    /// Replaces the explanation of a wait if this node cannot receive, or the peer shows that it is alive.
    pub(crate) fn explain_waiting(&mut self, cluster: &Cluster, now: Timestamp) {
        let Some(waiting) = self.waiting.as_mut() else { return };
        let sign = || cluster.pair_peer().and_then(|peer| cluster.sign_of_life(now, &peer));
        if let Some(replacement) =
            cluster.no_open_path_reason().map(Waiting::new).or_else(|| sign().map(Waiting::for_sign))
        {
            *waiting = Waiting { until: waiting.until, ..replacement };
        }
    }
}

/// Continues the epoch in which this node ran alone before its restart (R-MEM-8, R-JOIN-2).
fn resume_alone(cluster: &Cluster, lease: &mut Lease, fx: &mut Effects, now: Timestamp, reason: Option<String>) {
    let text = match reason {
        Some(reason) => format!("Continuing without the peer, as before the restart: {reason}."),
        None => "No heartbeats from another node: continuing without the peer, as before the restart.".to_owned(),
    };

    lease.set_confirmed();
    fx.state_changed = true;
    fx.events.record_cause(now, Severity::Info, "resumed-alone", cluster.local().clone(), text);
}

/// Proposes the permit within the current epoch if it clears anything. Returns true if it does.
fn clear_lost_peer(cluster: &mut Cluster, fx: &mut Effects, now: Timestamp, permit: &Permit<'_>) -> bool {
    let Permit { peer, reason, .. } = permit;
    let Some(state) = cluster.cluster_state() else { return false };
    let (mut next, entry) = (state.clone(), forced_entry(cluster, permit));
    if next.apply(next.applied.next(), &entry).is_err() || next.active_on(peer).count() >= state.active_on(peer).count()
    {
        return false;
    }

    fx.events.record_cause(
        now,
        Severity::Warning,
        "permit",
        *peer,
        format!("The remaining groups of {peer} can fail over: {reason}."),
    );
    cluster.propose(entry);
    true
}

fn forced_entry(cluster: &Cluster, permit: &Permit<'_>) -> Entry {
    let kind = cluster.encode_permit(permit.kind);
    Entry::Forced { node: permit.peer.clone(), permit: kind, node_silent: permit.clears_all }
}

/// Returns what may still be running on a peer after `permit`, if it may have been running everything before.
fn not_cleared_by(cluster: &Cluster, permit: &Entry, peer: &NodeName) -> Vec<ResourceId> {
    let Some(mut state) = cluster.empty_shadow() else { return Vec::new() };
    let running = state.model.resources().map(|(_, spec)| spec.id.clone()).collect();
    let everything = Entry::Unclean { node: peer.clone(), reason: String::new(), running, identity: None };

    for entry in [&everything, permit] {
        if state.apply(state.applied.next(), entry).is_err() {
            return Vec::new();
        }
    }
    state.active_on(peer).cloned().collect()
}
