//! Handles epochs whose voters have lost their state, or run a version that cannot read it, in a cluster of three or
//! more.
//!
//! No new epoch is founded while any node still has the old one. The founders may not know about such a node, however.
//! If two epochs then meet, the one that can never have a majority again is abandoned (R-LEDGER-3, R-LEDGER-6).

use crate::Severity;
use crate::alerts::alert_locally;
use crate::cluster::Cluster;
use crate::context::ContextMut;
use crate::effects::alert::AlertKind;
use crate::epoch::EpochState;
use crate::epoch::split_brain::ContinuingPeer;
use crate::epoch::survivor::{has_just_met_voters, sender_has_majority};
use crate::lease::Lease;
use crate::resources::Resources;
use hearth_cib::{ClusterState, Entry, MemberState, Voter};
use hearth_ledger::EpochRelation;
use hearth_types::{EpochName, NodeName, Timestamp};
use hearth_wire::Heartbeat;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The other epochs that this node has learned of.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LostEpochs {
    /// The epoch that each peer has reported while this node has none.
    pub reported_epochs: BTreeMap<NodeName, EpochName>,
    /// The local epoch for which a diverged epoch has already been reported.
    split_reported_in: Option<EpochName>,
    /// The nodes that were seen in a diverged epoch, until they join the local one.
    pub diverged_nodes: BTreeSet<NodeName>,
}

/// Returns true if the sender has a majority in its diverged epoch, and has kept that epoch after it received this
/// node's heartbeat.
fn is_contending(cluster: &Cluster, heartbeat: &Heartbeat) -> bool {
    heartbeat.reports_alive(cluster.local()) && sender_has_majority(cluster, heartbeat)
}

impl EpochState {
    /// Records the epochs that peers report.
    ///
    /// No new epoch is founded alongside such an epoch, even while the node that has it is away. That node may return
    /// with all its resources still running.
    pub(crate) fn record_reported_epochs(&mut self, cluster: &Cluster) {
        if !cluster.is_majority_mode() {
            return;
        }

        let alive = cluster.members().peers().filter(|(_, peer)| peer.is_alive());
        let epochs = alive.filter_map(|(name, peer)| Some((name.clone(), peer.last_heartbeat.as_ref()?.epoch.clone())));
        for (name, epoch) in epochs {
            match epoch {
                Some(epoch) => _ = self.lost_epochs.reported_epochs.insert(name, epoch),
                None => _ = self.lost_epochs.reported_epochs.remove(&name),
            }
        }
    }

    /// Records the epoch of a listed node that has a different `ha.cf` and does not receive this node's heartbeats. The
    /// sender may be running resources, so no new epoch may be founded. The heartbeat could be a replay, so it has no
    /// other effect.
    pub(crate) fn record_one_way_epoch(&mut self, cluster: &Cluster, heartbeat: &Heartbeat) {
        let may_found = cluster.has_no_epoch() && cluster.is_majority_mode();
        if let Some(epoch) = heartbeat.epoch.as_ref().filter(|_| may_found && !cluster.has_same_settings(heartbeat)) {
            self.lost_epochs.reported_epochs.entry(heartbeat.from.clone()).or_insert_with(|| epoch.clone());
        }
    }

    /// Returns true if this node may consent to founding an epoch, because no peer has reported an existing one.
    pub(crate) fn may_consent_to_founding(&mut self, cluster: &Cluster) -> bool {
        self.record_reported_epochs(cluster);
        self.lost_epochs.reported_epochs.is_empty()
    }

    /// Explains what a node without an epoch is waiting for, if the nodes that have one cannot admit it by themselves.
    pub(crate) fn join_wait_reason(&self, cluster: &Cluster) -> Option<String> {
        let absent_holder =
            || self.lost_epochs.reported_epochs.iter().find(|(name, _)| !cluster.members().is_alive(name));
        let alive = cluster.members().peers().filter(|(_, peer)| peer.is_alive());
        let heartbeats: Vec<&Heartbeat> = alive
            .filter_map(|(_, peer)| peer.last_heartbeat.as_deref())
            .filter(|heartbeat| heartbeat.epoch.is_some())
            .collect();

        let Some(newest) = heartbeats.iter().max_by_key(|heartbeat| heartbeat.epoch.as_ref().map(|epoch| epoch.number))
        else {
            return absent_holder().map(|(name, epoch)| {
                format!(
                    "this node needs the cluster state (epoch {epoch}) from {name}, which has stopped sending \
                     heartbeats; if {name} is off for good, restart hearthd on every other node"
                )
            });
        };

        let votes =
            |name: &&NodeName| heartbeats.iter().any(|voter| voter.from == **name && voter.epoch == newest.epoch);
        let missing: Vec<&str> = newest.voters.iter().filter(|name| !votes(name)).map(NodeName::as_str).collect();
        let majority = (newest.voters.len() - missing.len()) * 2 > newest.voters.len();
        let text = || {
            format!(
                "{} cannot admit this node until a majority of the nodes has joined; missing: {}",
                newest.from,
                missing.join(", ")
            )
        };
        (!majority).then(text)
    }

    /// Returns the live voters that have lost their state of this epoch, if the remaining voters are no longer a
    /// majority. The epoch can then decide nothing (R-LEDGER-3), and the operator is notified.
    pub(crate) fn voters_without_state(&self, cluster: &Cluster) -> Option<Vec<String>> {
        let state = cluster.cluster_state().filter(|state| cluster.is_majority_mode() || state.node_order.len() > 2)?;
        self.lost_voter_majority(cluster, state)
    }

    fn lost_voter_majority(&self, cluster: &Cluster, state: &ClusterState) -> Option<Vec<String>> {
        let gone = state.voters.iter().filter(|voter| self.has_left_epoch(cluster, state, voter));
        let gone: Vec<String> = gone.map(|voter| voter.name.to_string()).collect();
        ((state.voters.len() - gone.len()) * 2 <= state.voters.len()).then_some(gone)
    }

    /// Returns true if a voter is alive, but has lost or abandoned its state of this epoch.
    pub(super) fn has_left_epoch(&self, cluster: &Cluster, state: &ClusterState, voter: &Voter) -> bool {
        let peer = cluster.members().peer(&voter.name).filter(|peer| peer.is_alive());
        let Some(heartbeat) = peer.and_then(|peer| peer.last_heartbeat.as_ref()) else { return false };
        if heartbeat.epoch.is_some() {
            let relation = cluster.replica().epoch_relation(heartbeat.epoch.as_ref(), &heartbeat.ancestors);
            return relation == EpochRelation::Diverged;
        }

        let abandoned =
            self.join_requests.get(&voter.name).is_some_and(|join| join.abandoned_epochs.contains(&state.epoch));
        // A voter whose state was rolled back will also take a new identity, but may not have reported it yet.
        abandoned || heartbeat.identity != voter.identity || cluster.rolled_back_from(&voter.name).is_some()
    }

    /// Abandons an epoch whose voters have lost their state before anything was decided. It holds nothing that an
    /// operator could want back.
    pub(super) fn abandon_empty_epoch(
        &mut self,
        cx: &mut ContextMut<'_>,
        resources: &mut Resources,
        lease: &mut Lease,
    ) {
        let is_empty = cx.cluster.cluster_state().is_some_and(|state| state.node_order.is_empty());
        let Some(gone) = is_empty.then(|| self.voters_without_state(cx.cluster)).flatten() else { return };

        let text = format!(
            "{} lost the cluster state before any change was committed, so a new cluster state is being created.",
            gone.join(", ")
        );
        cx.fx.events.record_cause(cx.now, Severity::Warning, "left-out", cx.cluster.local().clone(), text);
        self.stop_and_leave_epoch(cx, resources, lease);
    }

    /// Returns why the local epoch must yield to the diverged one in `heartbeat`, or `None` if it must not (R-LEDGER-6).
    ///
    /// The nodes exchange no offers. A side that is not serving yields at once. Between two sides that are, the one
    /// with more voters continues.
    fn reason_to_yield(&self, cluster: &Cluster, now: Timestamp, heartbeat: &Heartbeat) -> Option<String> {
        let (state, peer_epoch) = cluster.cluster_state().zip(heartbeat.epoch.as_ref())?;
        let epoch = &state.epoch;
        if let Some(gone) = self.lost_voter_majority(cluster, state) {
            return Some(format!(
                "Most nodes ({}) have lost their saved cluster state (epoch {epoch})",
                gone.join(", ")
            ));
        }
        if !cluster.has_three_or_more_nodes() {
            // The other node of this pair has formed a cluster with a third node. Both sides would otherwise wait for ever.
            // A cluster without a majority yields to this node, so this node must not yield to it.
            let is_outvoted =
                cluster.is_sole_voter() && heartbeat.voters.len() > 1 && is_contending(cluster, heartbeat);
            return is_outvoted.then(|| format!("Only this node still has the old cluster state (epoch {epoch})"));
        }

        let is_outdated = peer_epoch.number > epoch.number && has_just_met_voters(cluster, now);
        if sender_has_majority(cluster, heartbeat) && (is_outdated || self.lacks_majority(cluster, state)) {
            return Some(format!("{} continued without this node", heartbeat.from));
        }
        let is_smaller = (state.voters.len(), epoch) < (heartbeat.voters.len(), peer_epoch);
        (is_smaller && is_contending(cluster, heartbeat))
            .then(|| "The other side of the split takes precedence".to_owned())
    }

    /// Handles a diverged epoch that involves more than two nodes. Either voters have lost their state, or a node has
    /// continued without a majority (R-PAIR-7).
    pub(super) fn handle_diverged_multi_node(
        &mut self,
        cx: &mut ContextMut<'_>,
        resources: &mut Resources,
        lease: &mut Lease,
        heartbeat: &Heartbeat,
    ) {
        let now = cx.now;
        let Some(epoch) = cx.cluster.epoch().cloned() else { return };
        let peer_epoch = heartbeat.epoch.as_ref().map(ToString::to_string).unwrap_or_default();
        let peer = &heartbeat.from;

        let cause = self.reason_to_yield(cx.cluster, now, heartbeat);

        // With `quorum no`, every node that returns has a diverged epoch. That is a split only if both sides are serving.
        let is_split = !cx.cluster.allows_minority()
            || if cause.is_some() {
                !lease.held_addresses(resources).is_empty()
            } else {
                is_contending(cx.cluster, heartbeat)
            };
        if !is_split {
            if cause.is_some() {
                let text =
                    format!("{peer} continued without this node (epoch {peer_epoch}). This node is now rejoining.");
                cx.fx.events.record_cause(now, Severity::Info, "superseded", cx.cluster.local().clone(), text);
                self.stop_and_leave_epoch(cx, resources, lease);
            }
            return;
        }

        if self.lost_epochs.split_reported_in.as_ref() != Some(&epoch) {
            self.lost_epochs.split_reported_in = Some(epoch.clone());
            let text = format!(
                "Split-brain: {peer} and this node have formed separate clusters (epoch {peer_epoch} there, epoch \
                 {epoch} here)."
            );
            cx.fx.events.record_cause(now, Severity::Error, "split-found", peer, text);
        }

        self.lost_epochs.diverged_nodes.insert(peer.clone());
        let Some(cause) = cause else { return };

        let text = format!(
            "{cause}. This node is stopping its groups and joining the cluster that the other nodes have formed \
             (epoch {peer_epoch})."
        );
        cx.fx.events.record_cause(now, Severity::Error, "split-lost", cx.cluster.local().clone(), text);
        let alone_since = lease.last_contact_at().unwrap_or(self.epoch_began_at);
        self.abandon_epoch(cx, resources, lease, ContinuingPeer { peer, alone_since, has_diverged: true });
    }

    /// Marks the nodes that come from a diverged epoch as unclean. They may be running any resource until they report
    /// otherwise. Runs on the DC.
    pub(crate) fn propose_diverged_nodes_unclean(&mut self, cx: &mut ContextMut<'_>) {
        // With `quorum no`, an epoch that a peer reported long ago is usually just a predecessor of the local one.
        if let Some(state) = cx.cluster.cluster_state().filter(|_| !cx.cluster.allows_minority()) {
            // The local epoch may have been founded just as a node with another epoch was coming into contact.
            let is_diverged = |epoch: &EpochName| {
                epoch.number <= state.epoch.number && *epoch != state.epoch && !state.ancestors.contains(epoch)
            };
            // The reports are older than this epoch's decision to continue without a node. Acting on one would undo the
            // operator's confirmation that the node is off.
            let is_given_up = |name: &NodeName| {
                let node = cx.cluster.state_with_pending().and_then(|state| state.nodes.get(name));
                node.is_some_and(|node| node.member == MemberState::Lost) && !cx.cluster.members().is_alive(name)
            };
            let reported_epochs = std::mem::take(&mut self.lost_epochs.reported_epochs).into_iter();
            let diverged_nodes =
                reported_epochs.filter(|(name, epoch)| is_diverged(epoch) && !is_given_up(name)).map(|(name, _)| name);
            self.lost_epochs.diverged_nodes.extend(diverged_nodes);
        }

        for node in self.lost_epochs.diverged_nodes.clone() {
            let Some(state) = cx.cluster.state_with_pending() else { return };
            let Some(node_state) = state.nodes.get(&node) else { continue };
            if node_state.unclean.is_none() {
                let running = state.model.resources().map(|(_, spec)| spec.id.clone()).collect();
                let reason = "it was on the other side of a split".to_owned();
                let heartbeat = cx.cluster.members().peer(&node).and_then(|peer| peer.last_heartbeat.as_ref());
                let identity = heartbeat.map(|heartbeat| heartbeat.identity);
                let text = format!(
                    "{node} was on the other side of a split. It will stop the resources that it ran there, then \
                     rejoin."
                );
                alert_locally(&mut cx.fx.alerts, cx.cluster, cx.now, AlertKind::Split, &node, text);
                cx.cluster.propose(Entry::Unclean { node: node.clone(), reason, running, identity });
            }
            self.lost_epochs.diverged_nodes.remove(&node);
        }
    }
}
