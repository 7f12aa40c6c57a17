//! Brings a node into an epoch: it founds the first one, joins an existing one, or follows its own epoch into the next
//! (protocol section 7).

use crate::Severity;
use crate::agreement::message::PeerMessage;
use crate::agreement::{Agreement, RETRY_INTERVAL};
use crate::alerts::alert_locally;
use crate::cluster::Cluster;
use crate::cluster::replica::Transfer;
use crate::context::ContextMut;
use crate::effects::alert::AlertKind;
use crate::epoch::split_brain::{ContinuingPeer, MAX_STOP_WAIT};
use crate::epoch::voters::{alive_learners, may_found_epoch};
use crate::epoch::{EpochState, WaitCondition};
use crate::lease::Lease;
use crate::resources::Resources;
use hearth_cib::{ClusterState, MIN_VOTERS_FOR_LEASES};
use hearth_ledger::{JoinRequest, LogMessage, is_learner_of};
use hearth_types::{NodeName, PermitKind, ResourceId, Timestamp};
use hearth_wire::{Heartbeat, NodeStatus};
use std::time::Duration;

impl EpochState {
    /// Founds or rejoins an epoch if this node needs one. Returns false if this node is shutting down, is suspended,
    /// cannot write its state, or has an incompatible protocol version.
    pub(crate) fn found_or_rejoin_epoch(
        &mut self,
        cx: &mut ContextMut<'_>,
        resources: &mut Resources,
        lease: &mut Lease,
    ) -> bool {
        self.wait_condition = None;
        let is_stopping = cx.cluster.shutdown().is_some() && self.peer_resigned_epoch.is_none();
        if is_stopping || cx.cluster.disk_error().is_some() || lease.is_suspended() {
            return false;
        }

        self.rejoin_if_excluded(cx, resources, lease);
        self.abandon_empty_epoch(cx, resources, lease);
        if let Some(refusal) = cx.cluster.local_incompatibility() {
            self.wait_condition = Some(WaitCondition::new(refusal));
            return false;
        }

        self.try_found_epoch(cx.cluster, cx.now);
        true
    }

    /// Founds the first epoch with the reachable nodes, if no node reports an existing one.
    pub(crate) fn try_found_epoch(&mut self, cluster: &mut Cluster, now: Timestamp) {
        if !cluster.has_no_epoch() {
            return;
        }

        let reachable: Vec<NodeName> = cluster
            .members()
            .peers()
            .filter(|(name, peer)| peer.is_alive() && !peer.is_duplicated() && may_found_epoch(cluster, name))
            .filter(|(name, _)| !self.older_founders.contains(*name))
            .filter(|(_, peer)| {
                let heartbeat = peer.last_heartbeat.as_ref();
                heartbeat.is_some_and(|heartbeat| heartbeat.epoch.is_none() && cluster.has_same_settings(heartbeat))
            })
            .map(|(name, _)| name.clone())
            .collect();

        // If any node reports an epoch, nodes that have lost their state must not found a second one alongside it.
        self.record_reported_epochs(cluster);
        let epoch_exists = !self.lost_epochs.reported_epochs.is_empty();
        if epoch_exists {
            self.wait_condition = self.join_wait_reason(cluster).map(WaitCondition::new);
        }

        if cluster.config().cluster.nodes.len() == 1
            || (!reachable.is_empty() && !epoch_exists && may_found_epoch(cluster, cluster.local()))
        {
            let initdead_over = now >= cluster.members().boot_deadline() || cluster.members().are_unseen_peers_off();
            cluster.replica_mut().poll_founding(now, &reachable, initdead_over);
        }
    }

    /// Records that `peer` is trying to found an epoch with release 0.4.0, so that this node does not wait for its consent.
    pub(crate) fn note_older_founder(&mut self, peer: &NodeName) {
        self.older_founders.insert(peer.clone());
    }

    /// Explains why no epoch is founded, if this node and a peer with release 0.4.0 are both waiting for one.
    pub(super) fn older_founder_wait(&self, cluster: &Cluster) -> Option<WaitCondition> {
        let is_waiting = |name: &&NodeName| {
            let peer = cluster.members().peer(name).filter(|peer| peer.is_alive());
            peer.and_then(|peer| peer.last_heartbeat.as_ref()).is_some_and(|heartbeat| heartbeat.epoch.is_none())
        };
        let peer = self.older_founders.iter().find(is_waiting).filter(|_| cluster.has_no_epoch())?;
        Some(WaitCondition::with_remedy(format!(
            "{peer} is running an older release, and two releases cannot create a cluster state together; upgrade hearthd \
             on {peer}"
        )))
    }

    /// Abandons the epoch and prepares to rejoin if this node is no longer a member, although this daemon is not
    /// shutting down.
    ///
    /// An earlier daemon may have asked to leave, or the peer may have declared this node gone. A node is not a member
    /// if it has no vote in a pair, or if the cluster state knows it under another identity.
    pub(crate) fn rejoin_if_excluded(&mut self, cx: &mut ContextMut<'_>, resources: &mut Resources, lease: &mut Lease) {
        let left_out = !cx.cluster.has_no_epoch() && !cx.cluster.replica().is_member();
        let alive_peer =
            || cx.cluster.members().peers().find(|(_, peer)| peer.is_alive()).map(|(name, _)| name.clone());
        let Some(peer) = cx
            .cluster
            .pair_peer()
            .or_else(|| alive_peer().filter(|_| cx.cluster.is_majority_mode()))
            .filter(|_| left_out)
        else {
            return;
        };

        let text = format!("{peer} continued without this node. This node is now rejoining.");
        cx.fx.events.record_cause(cx.now, Severity::Warning, "left-out", cx.cluster.local().clone(), text);
        let other = ContinuingPeer { peer: &peer, alone_since: cx.now, has_diverged: false };
        self.abandon_epoch(cx, resources, lease, other);
        // Both nodes agreed on the change, so there was no split.
        self.lost_split = None;
    }

    /// Sends a join request to the DC that `heartbeat` names, or to the heartbeat's sender if that DC is unreachable or
    /// there is none.
    pub(super) fn request_join(
        &mut self,
        cx: &mut ContextMut<'_>,
        agreement: &mut Agreement,
        resources: &Resources,
        heartbeat: &Heartbeat,
    ) {
        let now = cx.now;
        cx.cluster.detect_former_membership(cx.fx, now, heartbeat);
        // The cluster must know what this node was running before it admits the node, so the probes have to finish
        // first.
        if !resources.shadow_probed() || cannot_admit(cx.cluster, heartbeat) {
            return;
        }

        // The join request reports for how long the split-brain may have had two owners, which is known only once all
        // local resources have stopped. The request is sent anyway if a stop hangs.
        if let Some(split) = self.lost_split.clone() {
            if now.since(split.lost_at) < MAX_STOP_WAIT {
                return;
            }
            if !split.overlap_reported {
                let overlap = now.since(split.overlap_began_at);
                self.report_overlap(&mut cx.shared(), &split.peer, overlap);
            }
        }

        let dc = heartbeat.dc.as_ref().filter(|dc| cx.cluster.is_majority_mode() && **dc != heartbeat.from);
        let recipient = dc.filter(|dc| cx.cluster.members().is_alive(dc)).unwrap_or(&heartbeat.from);
        let is_relayed = dc.is_some_and(|dc| dc != recipient);
        // A relayed request could overtake the report that this node is adopting, and the DC would make it stop everything.
        if (is_relayed && cx.cluster.adoptions().is_in_progress()) || !self.join_retries.try_send(recipient, now) {
            return;
        }

        let possibly_active: Vec<ResourceId> = resources.held_resources();
        let join = JoinRequest {
            identity: cx.cluster.replica().identity(),
            incarnation: cx.cluster.incarnation(),
            possibly_active,
            highest_epoch_number: cx.cluster.replica().highest_epoch_number(),
            overlap_ms: self.overlap_to_report.map(|overlap| overlap.as_millis() as u64),
            abandoned_epochs: cx.cluster.replica().abandoned_epochs().to_vec(),
        };
        if is_relayed {
            let message = Box::new(PeerMessage::Log(Box::new(LogMessage::Join(join))));
            let relay = PeerMessage::Relay { origin: cx.cluster.local().clone(), message };
            agreement.send_to(cx.cluster, recipient, &relay);
        } else {
            cx.cluster.replica_mut().send(recipient, Transfer::Join(join));
        }
    }

    /// Handles a peer's join request, which also lists the resources that may be running there.
    pub(crate) fn handle_join_request(
        &mut self,
        cx: &mut ContextMut<'_>,
        lease: &Lease,
        from: &NodeName,
        join: JoinRequest,
    ) {
        let now = cx.now;
        cx.cluster.replica_mut().observe_epoch_number(join.highest_epoch_number);
        // An unconfirmed node may have been waiting for this request. An immediate heartbeat lets the peer's response
        // confirm it.
        cx.fx.heartbeat_now |= !lease.confirmed();

        let heartbeat = cx.cluster.members().peer(from).and_then(|peer| peer.last_heartbeat.as_ref());
        if cx.cluster.rolled_back_from(from).is_some()
            && heartbeat.is_some_and(|heartbeat| heartbeat.identity == join.identity)
        {
            // The peer still uses the identity of its rolled-back state. This node's heartbeats will make it choose a
            // new one.
            return;
        }
        if join.possibly_active.is_empty() {
            self.idle_nodes.insert(from.clone(), join.incarnation);
        }

        let Some(state) = cx.cluster.cluster_state() else { return };
        // The peer's stop may hang, and nothing can be decided while the peer has a vote, so the waiting time is
        // limited.
        let is_stuck = |(since, _): &(Timestamp, _)| now.since(*since) >= MAX_STOP_WAIT;
        let has_waited = join.overlap_ms.is_some() || self.peer_still_running.as_ref().is_some_and(is_stuck);

        let voter = state.voters.iter().find(|voter| voter.name == *from).map(|voter| voter.identity);
        let abandoned = join.abandoned_epochs.contains(&state.epoch);
        match voter {
            Some(identity) if identity == join.identity && !abandoned && !cx.cluster.is_incompatible(from) => {
                cx.cluster.replica_mut().send(from, Transfer::EpochOffer)
            }
            Some(_) if cx.cluster.is_majority_mode() && cx.cluster.agreed_pair_peer().as_ref() != Some(from) => {
                _ = self.join_requests.insert(from.clone(), join)
            }
            Some(_) if !join.possibly_active.is_empty() && !has_waited => {
                self.peer_still_running.get_or_insert((now, join.possibly_active));
            }
            Some(_) => {
                // The voter has lost its state, or its daemon had to abandon the state (R-WIRE-6). The request is its
                // statement that it will not vote (protocol section 5).
                if self.peer_resigned_epoch.is_none() {
                    let condition = if join.possibly_active.is_empty() {
                        "is running no resources"
                    } else {
                        "has not stopped everything"
                    };
                    let text = format!("{from} started without the cluster state and {condition}.");
                    cx.fx.events.record_cause(now, Severity::Warning, "resigned", from, text);
                }
                self.peer_resigned_epoch = Some(state.epoch.clone());
                self.peer_still_running.get_or_insert((now, Vec::new())).1 = join.possibly_active;
            }
            None => {
                if let Some(ms) = join.overlap_ms.filter(|_| !self.join_requests.contains_key(from)) {
                    let text =
                        format!("Split-brain: {from} reports that both nodes may have served for up to {ms} ms.");
                    cx.fx.events.record_cause(now, Severity::Error, "two-owners-possible", from, text.clone());
                    let overlap = Duration::from_millis(ms);
                    (self.split_overlap, self.overlap_reported_at) = (Some(overlap), now);
                    alert_locally(&mut cx.fx.alerts, cx.cluster, now, AlertKind::SplitHealed { overlap }, from, text);
                }
                self.join_requests.insert(from.clone(), join);
            }
        }
    }

    /// Returns a peer that is alive again but has not reported its running resources. This applies only if the peer was
    /// excluded under a permit that does not prove that it was off. Its resources are unknown until it asks to join
    /// (R-MEM-8).
    pub(crate) fn unreported_peer(&self, cluster: &Cluster) -> Option<NodeName> {
        let peer_may_be_alive =
            |state: &&ClusterState| state.permit.is_some_and(|permit| permit <= PermitKind::Tiebreaker);
        let state = cluster.cluster_state().filter(peer_may_be_alive)?;

        let mut alive_members =
            cluster.members().peers().filter(|(name, peer)| peer.is_alive() && state.nodes.contains_key(*name));
        alive_members.find_map(|(name, peer)| {
            let heartbeat = peer.last_heartbeat.as_ref()?;
            let has_reported = heartbeat.status == NodeStatus::Leaving || self.join_requests.contains_key(name);
            (heartbeat.epoch.as_ref() != Some(&state.epoch) && !has_reported).then(|| name.clone())
        })
    }

    /// Drops the sender's join request once it has become a member without a vote.
    pub(crate) fn complete_join(&mut self, cluster: &Cluster, heartbeat: &Heartbeat) {
        let is_learner = |state: &ClusterState| is_learner_of(state, &heartbeat.from, heartbeat.identity);
        let has_request = self.join_requests.contains_key(&heartbeat.from);
        if has_request && cluster.is_majority_mode() && cluster.cluster_state().is_some_and(is_learner) {
            self.join_requests.remove(&heartbeat.from);
        }
    }

    /// Returns true while this node waits for the snapshot of a newer epoch in which it has no vote. The voters send
    /// the snapshot to every such member.
    pub(crate) fn awaits_snapshot(&mut self, cluster: &Cluster, now: Timestamp, heartbeat: &Heartbeat) -> bool {
        // An epoch with fewer voters has no such members.
        let has_leases = cluster.is_majority_mode()
            && cluster.has_majority_leases()
            && heartbeat.voters.len() >= MIN_VOTERS_FOR_LEASES;
        let since = *self.newer_epoch_seen_since.get_or_insert(now);
        has_leases && now.since(since) < cluster.config().cluster.timing.deadtime
    }

    /// Sends the snapshot of a new epoch to every member without a vote, if this node was the previous DC.
    pub(crate) fn send_snapshots(&mut self, cluster: &mut Cluster, resources: &Resources, now: Timestamp) {
        self.snapshots_sent.clear();
        self.newer_epoch_seen_since = None;
        let Some(state) = cluster.cluster_state().filter(|_| resources.last_dc() == Some(cluster.local())) else {
            return;
        };

        let names: Vec<NodeName> = alive_learners(cluster, state).map(|(name, _)| name.clone()).collect();
        for name in names {
            cluster.replica_mut().send(&name, Transfer::Snapshot);
            self.snapshots_sent.insert(name, now);
        }
    }

    /// Sends the snapshot to a member that is still in an earlier epoch. Any voter does so if the previous DC has not.
    pub(crate) fn send_snapshot_if_due(&mut self, cluster: &mut Cluster, now: Timestamp, heartbeat: &Heartbeat) {
        let is_learner = |state: &ClusterState| is_learner_of(state, &heartbeat.from, heartbeat.identity);
        if !cluster.is_majority_mode() || !cluster.cluster_state().is_some_and(is_learner) {
            return;
        }

        let last = self.snapshots_sent.get(&heartbeat.from).copied().unwrap_or(self.epoch_began_at);
        if now.since(last) >= RETRY_INTERVAL {
            self.snapshots_sent.insert(heartbeat.from.clone(), now);
            cluster.replica_mut().send(&heartbeat.from, Transfer::Snapshot);
        }
    }
}

/// Returns true if the sender cannot admit any node: it has no vote and knows no DC, while a voter of its epoch is
/// reachable.
fn cannot_admit(cluster: &Cluster, heartbeat: &Heartbeat) -> bool {
    let is_reachable = |voter: &NodeName| {
        let last =
            cluster.members().peer(voter).filter(|peer| peer.is_alive()).and_then(|peer| peer.last_heartbeat.as_ref());
        last.is_some_and(|last| last.epoch == heartbeat.epoch)
    };
    heartbeat.dc.is_none() && !heartbeat.voters.contains(&heartbeat.from) && heartbeat.voters.iter().any(is_reachable)
}
