//! Applies the takeover rule to a cluster of three or more (R-PAIR-7, R-PAIR-8). For a node without a majority, the absent
//! nodes together are the peer of a pair. For a majority, each lost node is.

use crate::Severity;
use crate::cluster::Cluster;
use crate::context::ContextMut;
use crate::epoch::evidence::{local_fault, takeover_policy};
use crate::epoch::takeover::{TakeoverPermit, force_epoch, release_lost_peer_resources};
use crate::epoch::voters::may_found_epoch;
use crate::epoch::{EpochState, WaitCondition};
use crate::fencing::Fencing;
use crate::lease::Lease;
use hearth_cib::{ClusterState, Entry, MAX_VOTERS, MemberState};
use hearth_fencer::{
    ClusterSize, HostProbe, PeerEvidence, SignOfLife, TakeoverDecision, TakeoverSituation, WaitReason, decide_takeover,
};
use hearth_ledger::EpochRelation;
use hearth_membership::{Liveness, PeerView};
use hearth_types::{NodeName, PermitKind, ResourceKind, Timestamp};
use hearth_wire::{Heartbeat, NodeStatus};
use std::cmp::Reverse;

/// Returns the newest heartbeat of every peer that is alive.
fn present_peers(cluster: &Cluster) -> impl Iterator<Item = &Heartbeat> {
    let alive = cluster.members().peers().filter(|(_, peer)| peer.is_alive());
    alive.filter_map(|(_, peer)| peer.last_heartbeat.as_deref())
}

fn relation_to(cluster: &Cluster, heartbeat: &Heartbeat) -> EpochRelation {
    cluster.replica().epoch_relation(heartbeat.epoch.as_ref(), &heartbeat.ancestors)
}

/// Returns true if the sender of a heartbeat from a diverged epoch is in contact with a majority of that epoch's voters.
pub(super) fn sender_has_majority(cluster: &Cluster, heartbeat: &Heartbeat) -> bool {
    let is_on_this_side = |voter: &NodeName| {
        voter == cluster.local()
            || present_peers(cluster).any(|peer| {
                peer.from == *voter && peer.epoch.as_ref().is_none_or(|epoch| Some(epoch) == cluster.epoch())
            })
    };
    let is_available =
        |voter: &&NodeName| **voter == heartbeat.from || (heartbeat.reports_alive(voter) && !is_on_this_side(voter));
    heartbeat.voters.iter().filter(is_available).count() * 2 > heartbeat.voters.len()
}

/// Returns true if this node has been in contact with the other voters of its epoch for less than `deadtime`.
pub(super) fn has_just_met_voters(cluster: &Cluster, now: Timestamp) -> bool {
    let voters = cluster.cluster_state().into_iter().flat_map(|state| &state.voters);
    let in_contact = voters.filter(|voter| cluster.voter_heartbeat(voter).is_some());
    let first_contact = in_contact.filter_map(|voter| Some(cluster.members().peer(&voter.name)?.alive_since)).min();
    first_contact.is_some_and(|at| now.since(at) < cluster.config().cluster.timing.deadtime)
}

/// Returns true while nothing may start, because another node may have continued alone while the voters were off.
///
/// Voters that boot together can form a majority before the first heartbeat of that node arrives, and would start the
/// resources that it is running. A voter that has seen the node fall silent was not off, and ends the wait (R-PAIR-7).
pub(crate) fn awaits_possible_survivor(cluster: &Cluster, now: Timestamp) -> bool {
    let has_seen_it_die = |heartbeat: &Heartbeat, node: &NodeName| {
        let report = heartbeat.quorum_report.as_ref();
        heartbeat.reports_dead(node) && report.is_some_and(|report| !report.never_seen.contains(node))
    };
    let may_run_alone = |(name, peer): (&NodeName, &PeerView)| match &peer.last_heartbeat {
        Some(heartbeat) if peer.liveness != Liveness::NeverSeen => {
            peer.is_receiving() && relation_to(cluster, heartbeat) == EpochRelation::Diverged
        }
        _ => cluster.count_voters(false, |heartbeat| has_seen_it_die(heartbeat, name)) == 0,
    };
    cluster.has_three_or_more_nodes()
        && cluster.members().peers().any(may_run_alone)
        && has_just_met_voters(cluster, now)
}

/// Returns true if a present peer should continue instead of this node: the one with the newest epoch, and among those
/// the one with the lowest name. Without this order, every node of a minority would found an epoch of its own.
fn is_outranked(cluster: &Cluster) -> bool {
    let local_rank = (cluster.epoch().map(|epoch| epoch.number), Reverse(cluster.local()));
    present_peers(cluster)
        .filter(|peer| peer.status != NodeStatus::Leaving && !cluster.peer_cannot_write(&peer.from))
        .any(|peer| (peer.epoch.as_ref().map(|epoch| epoch.number), Reverse(&peer.from)) > local_rank)
}

/// Returns true if a present voter has decided entries that this node has yet to apply.
fn is_catching_up(cluster: &Cluster) -> bool {
    let applied = cluster.replica().decided_index();
    cluster.count_voters(false, |heartbeat| heartbeat.decided_index > applied) > 0
}

/// Returns the sign that an absent node is alive, if there is one.
fn sign_of_life(cluster: &Cluster, now: Timestamp, node: &NodeName) -> Option<SignOfLife> {
    if cluster.members().peer(node).is_some_and(|peer| peer.liveness == Liveness::OneWay) {
        return Some(SignOfLife::OneWayHeartbeat);
    }
    let is_seen_by_others = present_peers(cluster).any(|peer| peer.reports_alive(node));
    (is_seen_by_others || cluster.sign_of_life(now, node).is_some()).then_some(SignOfLife::Indirect)
}

/// Returns the lost nodes whose resources only an unfenced takeover can release.
fn nodes_awaiting_release<'a>(cluster: &'a Cluster, state: &'a ClusterState) -> impl Iterator<Item = &'a NodeName> {
    let lost =
        state.nodes.iter().filter(|(name, node)| node.member == MemberState::Lost && !cluster.is_reachable(name));
    lost.filter(|(name, node)| {
        let mut specs = state.resources_active_on(name).filter_map(|id| state.spec(id));
        *name != cluster.local()
            && specs.any(|spec| if spec.address().is_some() { !node.uses_lease } else { !spec.is_stateless() })
    })
    .map(|(name, _)| name)
}

/// Returns the lost nodes whose own addresses the DC must probe before it takes over their file systems.
pub(super) fn hosts_to_probe(cluster: &Cluster) -> Vec<NodeName> {
    let may_release = cluster.config().cluster.permits.unfenced && cluster.has_three_or_more_nodes() && cluster.is_dc();
    let Some(state) = cluster.cluster_state().filter(|_| may_release) else { return Vec::new() };
    let has_mount = |node: &&NodeName| {
        let mut specs = state.resources_active_on(node).filter_map(|id| state.spec(id));
        specs.any(|spec| matches!(spec.kind, ResourceKind::Filesystem { .. }))
    };
    nodes_awaiting_release(cluster, state).filter(has_mount).cloned().collect()
}

impl EpochState {
    /// Returns true if the voters that are alive and still have this epoch are too few to decide anything.
    pub(super) fn lacks_majority(&self, cluster: &Cluster, state: &ClusterState) -> bool {
        let available = state.voters.iter().filter(|voter| {
            voter.name == *cluster.local()
                || (cluster.members().is_alive(&voter.name) && !self.has_left_epoch(cluster, state, voter))
        });
        available.count() < state.majority_size()
    }

    /// Returns true if this node belongs to a cluster of three or more, and cannot continue without some of the absent
    /// nodes.
    pub(crate) fn is_in_minority(&self, cluster: &Cluster, lease: &Lease) -> bool {
        if !cluster.has_three_or_more_nodes() {
            return false;
        }

        let Some(state) = cluster.cluster_state() else {
            let founders = 1 + present_peers(cluster).filter(|peer| may_found_epoch(cluster, &peer.from)).count();
            let can_found = founders * 2 > cluster.config().cluster.nodes.len().min(MAX_VOTERS)
                && self.lost_epochs.reported_epochs.is_empty();
            return !can_found && present_peers(cluster).all(|peer| peer.epoch.is_none());
        };

        // This node is about to follow or join such a peer.
        let is_superseding = |peer: &Heartbeat| match relation_to(cluster, peer) {
            EpochRelation::Ahead => true,
            EpochRelation::Diverged => sender_has_majority(cluster, peer),
            EpochRelation::Same | EpochRelation::Behind => false,
        };
        let is_unconfirmed_sole_voter =
            cluster.is_sole_voter() && !lease.confirmed() && !cluster.absent_nodes().is_empty();
        (is_unconfirmed_sole_voter || self.lacks_majority(cluster, state))
            && !present_peers(cluster).any(is_superseding)
    }

    /// Obtains the takeover decision of a node without a majority, and carries it out. Returns true if the cluster
    /// state has changed.
    pub(super) fn evaluate_minority(&mut self, cx: &mut ContextMut<'_>, lease: &mut Lease, fencing: &Fencing) -> bool {
        if !self.is_in_minority(cx.cluster, lease) {
            return false;
        }

        let (absent, members) = (cx.cluster.absent_nodes(), cx.cluster.members());
        // A fence device is no evidence here: nodes that it has rebooted could form a majority of their own.
        let is_confirmed = !absent.is_empty() && absent.iter().all(|node| fencing.is_confirmed_by_operator(node));
        let lost_at = |node: &NodeName| match is_confirmed {
            true => members.silence_deadline(node),
            false => members.lost_at(node).max(members.silent_since(node) + cx.cluster.longest_deadtime(node)),
        };
        let network_proven_at = if is_confirmed { Timestamp::ZERO } else { cx.cluster.network_proven_at() };
        let defers_to_peer = is_catching_up(cx.cluster) || (!is_confirmed && is_outranked(cx.cluster));
        let absent_sign = absent.iter().find_map(|node| sign_of_life(cx.cluster, cx.now, node));

        let evidence = PeerEvidence {
            local_fault: local_fault(cx.cluster, lease),
            sign_of_life: absent_sign.or(defers_to_peer.then_some(SignOfLife::Heartbeat)),
            lost_at: absent.iter().map(lost_at).fold(network_proven_at, Timestamp::max),
            is_fenced: is_confirmed,
            ..PeerEvidence::after_silence(ClusterSize::Minority)
        };
        let policy = takeover_policy(cx.cluster);
        match decide_takeover(policy, TakeoverSituation::Survivor, &evidence, cx.now) {
            TakeoverDecision::Permit { kind, .. } => {
                continue_without_majority(cx, lease, fencing, (kind, &absent));
                return true;
            }
            TakeoverDecision::Wait { reason, until } if policy.allows_minority || is_confirmed => {
                let waiting =
                    describe_wait(cx.cluster, reason).map(|text| WaitCondition { until, ..WaitCondition::new(text) });
                self.wait_condition = waiting.or(self.wait_condition.take());
            }
            _ => {}
        }
        false
    }

    /// Releases the resources of the lost nodes whose lease has expired, if the configuration allows a takeover without
    /// fencing. Runs on the DC (R-PAIR-8).
    pub(crate) fn release_unfenced_nodes(&self, cx: &mut ContextMut<'_>, lease: &Lease) {
        let now = cx.now;
        let permits = cx.cluster.config().cluster.permits;
        let may_release = (permits.unfenced || permits.without_majority) && cx.cluster.has_three_or_more_nodes();
        let Some(state) = cx.cluster.state_with_pending().filter(|_| may_release) else { return };
        let has_expired = |node: &&NodeName| {
            !state.has_leases() || self.expiry_proof_age(cx.cluster, now, node, state.nodes[*node].generation).is_some()
        };
        let expired: Vec<NodeName> = nodes_awaiting_release(cx.cluster, state).filter(has_expired).cloned().collect();

        for node in expired {
            let is_probed = self.probed_peers.contains(&node);
            let evidence = PeerEvidence {
                local_fault: local_fault(cx.cluster, lease),
                sign_of_life: cx.cluster.sign_of_life(now, &node).map(|_| SignOfLife::Indirect),
                host_probe: if is_probed { self.host_probe(cx.cluster, &node, now) } else { HostProbe::Pending },
                ..PeerEvidence::after_silence(ClusterSize::Majority)
            };
            let decision = decide_takeover(takeover_policy(cx.cluster), TakeoverSituation::LostAgain, &evidence, now);
            if let TakeoverDecision::Permit { kind, blocked_resources, .. } = decision {
                let reason = "its lease has ended, and ha.cf allows a takeover without fencing".to_owned();
                let permit =
                    TakeoverPermit { peer: &node, kind, releases_all_resources: blocked_resources.is_none(), reason };
                release_lost_peer_resources(cx, &permit);
            }
        }
    }
}

/// Explains why a node that may continue without a majority does not do so yet. Returns `None` where the status reports
/// the cause elsewhere.
fn describe_wait(cluster: &Cluster, reason: WaitReason) -> Option<String> {
    let absent = join_names(&cluster.absent_nodes());
    Some(match reason {
        WaitReason::NotLostYet => cluster.describe_silence(&cluster.absent_nodes()),
        WaitReason::Alive(SignOfLife::Heartbeat) => {
            format!("waiting for another node that has lost contact with {absent} too")
        }
        WaitReason::Alive(_) => {
            format!("there is no contact with {absent}, but a sign of life; check the heartbeat links")
        }
        _ => return None,
    })
}

fn join_names(nodes: &[NodeName]) -> String {
    Vec::from_iter(nodes.iter().map(NodeName::as_str)).join(", ")
}

/// Founds an epoch in which this node is the only voter, and releases the resources of the absent nodes (R-LEDGER-5).
fn continue_without_majority(
    cx: &mut ContextMut<'_>,
    lease: &mut Lease,
    fencing: &Fencing,
    (kind, absent): (PermitKind, &[NodeName]),
) {
    let reason = match kind {
        PermitKind::Fenced => format!("an operator has confirmed the loss of {}", join_names(absent)),
        _ if absent.is_empty() => "the other nodes have lost the cluster state, and ha.cf has `quorum no`".to_owned(),
        _ => format!("no heartbeat from {} within deadtime, and ha.cf has `quorum no`", join_names(absent)),
    };
    let text = format!("Continuing without a majority (permit: {kind}): {reason}.");
    cx.fx.events.record_cause(cx.now, Severity::Warning, "permit", cx.cluster.local().clone(), text);

    let mut entries = Vec::new();
    let state = cx.cluster.cluster_state().filter(|state| !state.node_order.is_empty());
    if state.is_none() {
        entries.push(cx.cluster.configuration_with_agreed_nodes());
    }

    // The present nodes leave the old epoch, stop their resources and join again. Their flags stay until they report.
    let members =
        state.into_iter().flat_map(|state| &state.nodes).filter(|(_, node)| node.member == MemberState::Admitted);
    let present = members.filter(|(name, _)| cx.cluster.members().is_alive(name));
    entries.extend(present.map(|(name, node)| Entry::Lost { node: name.clone(), generation: node.generation }));

    // A node that has already been declared lost, and runs nothing, needs no permit.
    let is_settled = |node: &&NodeName| {
        !cx.cluster.replica().has_undecided_entries()
            && state.is_some_and(|state| !state.is_admitted(node) && state.resources_active_on(node).next().is_none())
    };
    for node in absent.iter().filter(|node| !is_settled(node)) {
        let permit = TakeoverPermit { peer: node, kind, releases_all_resources: true, reason: String::new() };
        entries.push(permit.to_entry(cx.cluster, None));
        entries.extend(permit.confirmation_entry(cx.cluster, fencing));
    }
    force_epoch(cx.cluster, lease, kind, entries);
}
