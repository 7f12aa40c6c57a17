//! Handles a peer's epoch, which may be the local epoch, a successor, an ancestor, or a diverged epoch.
//!
//! When two diverged epochs meet, the nodes exchange offers that decide which epoch wins. The losing node stops its
//! resources according to its own cluster state. It then reports the overlap: the time for which resources may have had
//! two owners (R-LEDGER-6).
//!
//! In one file: the handlers for each kind of epoch and the recovery from a split-brain share the state of the
//! comparison, and the code that abandons an epoch.

use crate::Severity;
use crate::agreement::message::PeerMessage;
use crate::agreement::retries::RetryTimers;
use crate::agreement::{Agreement, RETRY_INTERVAL};
use crate::alerts::alert_locally;
use crate::cluster::replica::Transfer;
use crate::cluster::{Cluster, Shutdown};
use crate::context::{Context, ContextMut};
use crate::effects::Effects;
use crate::effects::alert::AlertKind;
use crate::epoch::EpochState;
use crate::epoch::voters::involves_only_two_nodes;
use crate::lease::Lease;
use crate::requests::unmergeable_commands;
use crate::resources::Resources;
use hearth_cib::{ClusterState, Entry};
use hearth_ledger::{DivergenceOffer, LogMessage};
use hearth_types::{EpochName, NodeName, ResourceId, Timestamp};
use hearth_wire::Heartbeat;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The time for which a node that has lost a split waits for its resources to stop before it asks to join.
pub(super) const MAX_STOP_WAIT: Duration = Duration::from_secs(2);
/// The comparison of the local epoch with a diverged one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct EpochComparison {
    /// The node in the diverged epoch.
    peer: NodeName,
    local_offer: DivergenceOffer,
    peer_offer: Option<DivergenceOffer>,
    /// True once the peer has echoed the local offer.
    local_offer_echoed: bool,
    sent_at: Timestamp,
    local_epoch_won: bool,
}

impl EpochComparison {
    /// Returns the time at which the offer is resent, or `None` if this node has already won.
    pub(super) fn resend_at(&self) -> Option<Timestamp> {
        (!self.local_epoch_won).then(|| self.sent_at + RETRY_INTERVAL)
    }

    /// Returns what the offers show about the times at which the two nodes have served.
    fn overlap(&self) -> Overlap {
        match &self.peer_offer {
            Some(offer) if self.local_offer.had_no_overlap(offer) => Overlap::None,
            Some(offer) if offer.permit.and(self.local_offer.permit).is_none() => Overlap::Possible,
            _ => Overlap::Likely,
        }
    }
}

/// Whether two nodes have run alone at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Overlap {
    /// One node had stopped cleanly before the other began.
    None,
    /// One node is not serving, for example because it has just booted, and it is unknown when it served last.
    Possible,
    /// Both nodes are serving.
    Likely,
}

impl Overlap {
    /// Returns the beginning of a sentence that reports two nodes that have each run alone.
    fn describe(self, first: &str, second: &NodeName) -> String {
        match self {
            Overlap::Likely => format!("Split-brain: {first} and {second} both ran alone"),
            _ => format!("Possible split-brain: {first} and {second} each ran alone, perhaps at different times"),
        }
    }
}

/// The events that have been emitted about a split-brain between two epochs. The comparison of the epochs is repeated
/// if a daemon restarts or a channel is reopened, and this state prevents duplicate events.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SplitReport {
    local_epoch: EpochName,
    peer_epoch: EpochName,
    /// The resources that may be running on the peer, once this node has won.
    loser_resources: Option<Vec<ResourceId>>,
    /// True once the split has been reported to the operator.
    reported: bool,
}

/// A split-brain in which this node's epoch lost. Resources may have two owners until all of them have stopped on this
/// node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct LostSplit {
    pub overlap_began_at: Timestamp,
    pub lost_at: Timestamp,
    pub peer: NodeName,
    /// True if the time with two possible owners was reported before all local resources had stopped.
    pub overlap_reported: bool,
}

/// The peer that has continued without this node.
pub(crate) struct ContinuingPeer<'a> {
    pub peer: &'a NodeName,
    /// The earliest time at which the peer may have begun to run without this node.
    pub alone_since: Timestamp,
    /// True if both nodes ran alone.
    pub has_diverged: bool,
}

impl EpochState {
    /// Emits the split-brain event, unless it has already been emitted. Called when the two offers have shown that both
    /// nodes may have served at the same time.
    fn report_split(&mut self, fx: &mut Effects, now: Timestamp, peer: &NodeName, overlap: Overlap) {
        let Some(report) = self.split_report.as_mut().filter(|report| !report.reported) else { return };
        report.reported = true;
        let text = format!(
            "{} ({peer} in epoch {}). One of the two nodes must stop its groups.",
            overlap.describe("this node", peer),
            report.peer_epoch
        );
        fx.events.record_cause(now, Severity::Error, "split-found", peer, text);
    }

    /// Handles the peer's offer, and its echo of the local offer.
    pub(crate) fn handle_divergence_offer(
        &mut self,
        from: &NodeName,
        offer: DivergenceOffer,
        echo: Option<DivergenceOffer>,
    ) {
        let Some(comparison) =
            self.epoch_comparison.as_mut().filter(|comparison| comparison.peer == *from && offer.node == *from)
        else {
            return;
        };
        let echoed = echo.as_ref() == Some(&comparison.local_offer);
        let is_new = comparison.peer_offer.as_ref() != Some(&offer);
        if is_new || (echoed && !comparison.local_offer_echoed) {
            // Respond at once only to new information. If every offer got an immediate response, two nodes that reach
            // no result would flood the network.
            comparison.sent_at = Timestamp::ZERO;
        }

        // A peer that sends a new offer has not acted on the previous comparison, so this node compares again too.
        // Otherwise, after a channel was reopened, each node could continue on the result of a different comparison.
        comparison.local_epoch_won &= !is_new;
        comparison.peer_offer = Some(offer);
        comparison.local_offer_echoed |= echoed;
    }

    /// Reports that resources may have run on both this node and `peer` for the duration `overlap`.
    pub(super) fn report_overlap(&mut self, cx: &mut Context<'_>, peer: &NodeName, overlap: Duration) {
        self.split_overlap = Some(overlap);
        self.overlap_reported_at = cx.now;
        self.overlap_to_report = Some(overlap);
        let outcome = match self.lost_split.as_mut() {
            Some(split) => {
                split.overlap_reported = true;
                "Not everything has stopped here yet"
            }
            None => "This node has stopped its resources",
        };

        let text = format!(
            "There may have been a split-brain: both this node and {peer} may have served for up to {} ms. {outcome}.",
            overlap.as_millis()
        );
        cx.fx.events.record_cause(cx.now, Severity::Error, "two-owners-possible", cx.cluster.local().clone(), text);
    }

    /// Advances the recovery from a split-brain: the comparison with the diverged epoch, and the cleanup after it.
    ///
    /// This also runs on a node that is suspended (R-MEM-5), cannot write its state or is shutting down. Such a node
    /// would otherwise wait for ever to hand over to a peer that is in another epoch.
    pub(crate) fn advance_split_recovery(
        &mut self,
        cx: &mut ContextMut<'_>,
        agreement: &mut Agreement,
        resources: &mut Resources,
        lease: &mut Lease,
    ) {
        self.advance_comparison(cx, agreement, resources, lease);
        self.finish_lost_split(&mut cx.shared(), resources);
        self.propose_loser_resources(cx.cluster, agreement, cx.now);
    }

    /// Handles a heartbeat from a peer in the same epoch, or when one of the two nodes has no epoch.
    pub(crate) fn handle_same_epoch(
        &mut self,
        cx: &mut ContextMut<'_>,
        agreement: &mut Agreement,
        resources: &Resources,
        heartbeat: &Heartbeat,
    ) {
        if heartbeat.epoch.is_some() {
            self.lost_epochs.diverged_nodes.remove(&heartbeat.from);
            self.complete_join(cx.cluster, heartbeat);
        }

        if let Some(comparison) = self
            .epoch_comparison
            .take_if(|comparison| comparison.peer == heartbeat.from)
            .filter(|comparison| heartbeat.epoch.is_none() && !comparison.local_epoch_won)
        {
            // The peer abandoned its epoch before its last message of the comparison arrived. Its resources may still
            // be running.
            let all_resources = || {
                cx.cluster
                    .cluster_state()
                    .map(|state| state.model.resources().map(|(_, spec)| spec.id.clone()).collect())
            };
            let overlap = comparison.overlap();
            let running = comparison.peer_offer.map(|offer| offer.running).or_else(all_resources).unwrap_or_default();
            self.continue_as_winner(cx, heartbeat.from.clone(), running, overlap);
        }

        // A node that is shutting down normally does not join an epoch. If its stop hangs, it asks to join anyway,
        // because the peer may be waiting for its report of running resources.
        let is_stuck =
            |shutdown: &Shutdown| !shutdown.resources_stopped && cx.now.since(shutdown.since) >= MAX_STOP_WAIT;
        let is_staying = cx.cluster.shutdown().is_none_or(is_stuck);
        if heartbeat.epoch.is_some() && cx.cluster.has_no_epoch() && is_staying {
            self.request_join(cx, agreement, resources, heartbeat);
        }
    }

    /// Handles a heartbeat from a successor of the local epoch. Either this node is about to be offered that epoch, or
    /// the peer has continued without it.
    pub(crate) fn handle_newer_epoch(
        &mut self,
        cx: &mut ContextMut<'_>,
        resources: &mut Resources,
        lease: &mut Lease,
        heartbeat: &Heartbeat,
    ) {
        let now = cx.now;
        if heartbeat.voters.contains(cx.cluster.local()) {
            // This node is a voter of the new epoch, so the offer will arrive on the ordered channel.
            return;
        }
        if cx.cluster.allow_exit(now) {
            return;
        }
        if self.awaits_snapshot(cx.cluster, now, heartbeat) {
            return;
        }

        let epoch = heartbeat.epoch.as_ref().map(ToString::to_string).unwrap_or_default();
        let (severity, consequence) = match resources.executor().has_active_resources() {
            true => (Severity::Error, ": stopping all resources on this node"),
            // This is normal for a node that has just booted.
            false => (Severity::Info, ". This node is now rejoining"),
        };
        let text = format!("{} continued without this node (epoch {epoch}){consequence}.", heartbeat.from);
        cx.fx.events.record_cause(now, severity, "superseded", cx.cluster.local().clone(), text);

        let silent_since = self.epoch_began_at.max(now.saturating_sub(lease.max_split_duration(cx.cluster, now)));
        self.abandon_epoch(
            cx,
            resources,
            lease,
            ContinuingPeer { peer: &heartbeat.from, alone_since: silent_since, has_diverged: false },
        );
    }

    /// Handles a heartbeat from an ancestor of the local epoch.
    pub(crate) fn handle_older_epoch(&mut self, cluster: &mut Cluster, now: Timestamp, heartbeat: &Heartbeat) {
        let state = cluster.cluster_state();
        let votes = state.is_some_and(|state| state.voters.iter().any(|voter| voter.name == heartbeat.from));
        if votes && self.epoch_offers.try_send(&heartbeat.from, now) {
            cluster.replica_mut().send(&heartbeat.from, Transfer::EpochOffer);
        }
        self.send_snapshot_if_due(cluster, now, heartbeat);
    }

    /// Handles a heartbeat from a diverged epoch, and begins the comparison of offers (R-LEDGER-6).
    pub(crate) fn handle_diverged_epoch(
        &mut self,
        cx: &mut ContextMut<'_>,
        resources: &mut Resources,
        lease: &mut Lease,
        heartbeat: &Heartbeat,
    ) {
        let now = cx.now;
        let Some(epoch) = cx.cluster.epoch().cloned() else { return };
        if !involves_only_two_nodes(cx.cluster, heartbeat) {
            return self.handle_diverged_multi_node(cx, resources, lease, heartbeat);
        }

        // Among several sole voters, each compares with the one that has the lowest name, so two of them always choose
        // each other.
        let is_comparing = self
            .epoch_comparison
            .as_ref()
            .is_some_and(|comparison| comparison.local_offer.epoch == epoch && comparison.peer <= heartbeat.from);
        if is_comparing {
            return;
        }

        let Some(peer_epoch) = heartbeat.epoch.clone() else { return };
        if self
            .split_report
            .as_ref()
            .is_none_or(|report| (&report.local_epoch, &report.peer_epoch) != (&epoch, &peer_epoch))
        {
            self.split_report =
                Some(SplitReport { local_epoch: epoch.clone(), peer_epoch, loser_resources: None, reported: false });
        }

        let local_offer = self.create_offer(cx.cluster, lease, now, epoch);
        let peer = heartbeat.from.clone();
        self.epoch_comparison = Some(EpochComparison {
            peer,
            local_offer,
            peer_offer: None,
            local_offer_echoed: false,
            sent_at: Timestamp::ZERO,
            local_epoch_won: false,
        });
    }

    /// Sends the local offer when it is due, and acts on the result once both nodes have both offers.
    pub(super) fn advance_comparison(
        &mut self,
        cx: &mut ContextMut<'_>,
        agreement: &mut Agreement,
        resources: &mut Resources,
        lease: &mut Lease,
    ) {
        let now = cx.now;
        // With three or more nodes, either side can gain a voter or vanish, which ends the comparison.
        self.epoch_comparison.take_if(|comparison| {
            let peer = cx.cluster.members().peer(&comparison.peer).filter(|peer| peer.is_alive());
            let is_alone = peer
                .and_then(|peer| peer.last_heartbeat.as_ref())
                .is_some_and(|last| involves_only_two_nodes(cx.cluster, last));
            cx.cluster.has_three_or_more_nodes() && !is_alone
        });

        let Some(comparison) = self.epoch_comparison.as_mut() else { return };
        let peer = comparison.peer.clone();
        if now.since(comparison.sent_at) >= RETRY_INTERVAL || comparison.sent_at == Timestamp::ZERO {
            comparison.sent_at = now;
            let (offer, echo) = (comparison.local_offer.clone(), comparison.peer_offer.clone());
            agreement.send_to(cx.cluster, &peer, &PeerMessage::Log(Box::new(LogMessage::Diverged { offer, echo })));
        }

        let Some(comparison) = self.epoch_comparison.as_mut() else { return };
        // Neither node stops until it has both offers and knows that the other has them too (R-LEDGER-6).
        let (Some(peer_offer), true, false) =
            (comparison.peer_offer.clone(), comparison.local_offer_echoed, comparison.local_epoch_won)
        else {
            return;
        };

        let overlap = comparison.overlap();
        if comparison.local_offer.wins_against(&peer_offer) {
            comparison.local_epoch_won = true;
            // Clients may have learnt the other side's hardware address.
            cx.fx.announce_burst = true;
            self.continue_as_winner(cx, peer, peer_offer.running, overlap);
        } else if overlap == Overlap::None {
            let text = format!("{peer} ran alone while hearthd was stopped here. This node is now rejoining.");
            cx.fx.events.record_cause(now, Severity::Info, "took-turns", cx.cluster.local().clone(), text);
            self.stop_and_leave_epoch(cx, resources, lease);
        } else {
            self.report_split(cx.fx, now, &peer, overlap);
            // The age in the peer's offer may be outdated, because offers never change and may be in transit for a long
            // time. The overlap therefore counts from the earliest of three times: the start of either epoch, as far as
            // this node knows it, and the last contact.
            let peer_began = now.saturating_sub(Duration::from_millis(peer_offer.age_ms));
            // The start of an epoch that was restored from the disk is unknown.
            let began = self.epoch_began_at.max(cx.cluster.members().started_at()).min(peer_began);
            let alone_since = lease.last_contact_at().map_or(began, |contact| contact.min(began));
            let text =
                format!("To end the split-brain, this node is stopping its groups; {peer} keeps its groups running.");
            cx.fx.events.record_cause(now, Severity::Error, "split-lost", cx.cluster.local().clone(), text);
            self.abandon_epoch(cx, resources, lease, ContinuingPeer { peer: &peer, alone_since, has_diverged: true });
        }
    }

    /// Continues the local epoch, which the peer will join. Either this node has won a split, or one node had stopped
    /// before the other began to run alone.
    fn continue_as_winner(
        &mut self,
        cx: &mut ContextMut<'_>,
        peer: NodeName,
        running: Vec<ResourceId>,
        overlap: Overlap,
    ) {
        cx.cluster.note_data_used_by(&peer, &running);
        if overlap == Overlap::None && running.is_empty() {
            let text = format!("{peer} is rejoining. The two nodes never ran resources at the same time.");
            cx.fx.events.record_cause(cx.now, Severity::Info, "took-turns", &peer, text);
            return;
        }
        self.report_split(cx.fx, cx.now, &peer, overlap);
        self.mark_loser_unclean(cx, peer, running, overlap);
    }

    /// Marks the loser as unclean. Its resources may be active there until it reports otherwise (R-LEDGER-6).
    fn mark_loser_unclean(
        &mut self,
        cx: &mut ContextMut<'_>,
        peer: NodeName,
        running: Vec<ResourceId>,
        overlap: Overlap,
    ) {
        let unclean = cx
            .cluster
            .state_with_pending()
            .and_then(|state| state.nodes.get(&peer))
            .is_some_and(|node| node.unclean.is_some());
        let previous = self.split_report.as_mut().map(|report| report.loser_resources.replace(running.clone()));
        if previous.flatten().is_some_and(|recorded| unclean && running.iter().all(|id| recorded.contains(id))) {
            return;
        }

        let text = format!("This node keeps its groups running, and {peer} will stop its own.");
        cx.fx.events.record_cause(cx.now, Severity::Warning, "split-won", &peer, text);
        let local = cx.cluster.local();
        let finding = overlap.describe(peer.as_str(), local);
        let alert_text = format!("{finding}. {peer} will stop any groups that it is running, and {local} continues.");
        alert_locally(&mut cx.fx.alerts, cx.cluster, cx.now, AlertKind::Split, &peer, alert_text);

        let reason = "it also ran alone during the split".to_owned();
        let identity = cx
            .cluster
            .members()
            .peer(&peer)
            .and_then(|view| view.last_heartbeat.as_ref())
            .map(|heartbeat| heartbeat.identity);
        let had_resources = !running.is_empty();
        let entry = Entry::Unclean { node: peer, reason, running, identity };
        if !cx.cluster.propose(entry.clone()) && had_resources {
            self.unrecorded_split = Some((entry, Timestamp::ZERO));
        }
    }

    /// Resubmits the log entry that lists the resources on the losing side of a split-brain, until the cluster state
    /// shows them. Nothing can be decided without the losing node while it is still a voter, so the entry may need
    /// several attempts.
    pub(super) fn propose_loser_resources(&mut self, cluster: &mut Cluster, agreement: &mut Agreement, now: Timestamp) {
        let Some((entry, sent_at)) = self.unrecorded_split.as_mut() else { return };
        let is_recorded = |state: &ClusterState| match &*entry {
            Entry::Unclean { node, running, .. } if state.is_unclean_with(node, running) => true,
            entry => state.clone().apply(state.applied.next(), entry).is_err(),
        };

        let is_due = now.since(*sent_at) >= RETRY_INTERVAL && !cluster.cluster_state().is_none_or(is_recorded);
        if is_due && agreement.submit_entries(cluster, vec![entry.clone()]) {
            *sent_at = now;
        }

        // A sole voter applies the entry at once, and a permit may clear it again during this same input.
        if cluster.cluster_state().is_none_or(is_recorded) {
            self.unrecorded_split = None;
        }
    }

    /// Abandons the local epoch and records any overlap. The node stops everything according to its old cluster state,
    /// and then asks to join.
    pub(super) fn abandon_epoch(
        &mut self,
        cx: &mut ContextMut<'_>,
        resources: &mut Resources,
        lease: &mut Lease,
        other: ContinuingPeer<'_>,
    ) {
        let now = cx.now;
        let ContinuingPeer { peer, alone_since, has_diverged } = other;
        let holds_resources =
            !resources.executor().running_addresses().is_empty() || resources.executor().may_have_active_resources();
        // Serving without any peer counts as divergence even without a new epoch. A tiebreaker that both nodes reach
        // can allow that, for example if the local `ha.cf` lists more nodes.
        let has_diverged = has_diverged || lease.served_without_peers_until() > alone_since;

        if cx.cluster.has_majority_leases() && !cx.cluster.allows_minority() {
            // This node's lease ended before any of its resources could be taken over.
        } else if holds_resources && (has_diverged || lease.term().is_valid_at(now) && !lease.is_suspended()) {
            // If both nodes ran alone, this applies even without a lease, because the started resources may still be
            // running.
            self.lost_split = Some(LostSplit {
                overlap_began_at: alone_since,
                lost_at: now,
                peer: peer.clone(),
                overlap_reported: false,
            });
        } else if has_diverged && lease.last_held_resources_at() > alone_since {
            // This node lost its lease and stopped before it learned of the other epoch. Until then, both nodes served.
            let overlap = lease.last_held_resources_at().min(now).since(alone_since);
            self.report_overlap(&mut cx.shared(), peer, overlap);
        } else if lease.last_contact_at().is_none() && lease.gate_open_until() > alone_since {
            // This node served under the previous daemon's lease, while the peer may already have been running alone.
            let overlap = lease.gate_open_until().min(now).since(alone_since);
            self.report_overlap(&mut cx.shared(), peer, overlap);
        }

        self.stop_and_leave_epoch(cx, resources, lease);
    }

    /// Leaves the local epoch, and stops all resources according to its cluster state.
    pub(crate) fn stop_and_leave_epoch(
        &mut self,
        cx: &mut ContextMut<'_>,
        resources: &mut Resources,
        lease: &mut Lease,
    ) {
        lease.watchdog_mut().mark_resources_lost(resources.executor().possibly_active_resources());
        cx.fx.boot_note_dirty = true;

        let lost_requests = unmergeable_commands(cx.cluster);
        if !lost_requests.is_empty() {
            let text = format!("Commands given on this side of the split are lost: {}.", lost_requests.join("; "));
            cx.note(Severity::Error, "requests-lost", cx.cluster.local().clone(), text);
        }

        // A newly founded cluster state lists no resources yet. The local configuration then defines what may be
        // running.
        let mut shadow = cx.cluster.cluster_state().filter(|state| !state.node_order.is_empty()).cloned();
        if let Some(state) = shadow.as_mut() {
            state.assignments.clear();
        }

        cx.cluster.replica_mut().abandon_epoch();
        resources.set_shadow_state(shadow.or_else(|| cx.cluster.empty_shadow_state()));
        lease.revoke_confirmation(cx.now);
        cx.cluster.forget_proposals();
        self.epoch_comparison = None;
        self.newer_epoch_seen_since = None;
        self.join_retries = RetryTimers::default();
        resources.set_shadow_probed(false);
        cx.fx.state_changed = true;
    }

    /// Completes a split-brain that this node has lost. Once every local resource has stopped, reports for how long the
    /// resources may have had two owners.
    pub(super) fn finish_lost_split(&mut self, cx: &mut Context<'_>, resources: &Resources) {
        let Some(split) = self.lost_split.clone() else { return };
        if resources.executor().may_have_active_resources() {
            return;
        }

        self.lost_split = None;
        let overlap = cx.now.since(split.overlap_began_at);
        self.report_overlap(cx, &split.peer, overlap);
    }
}
