//! Admits the nodes that have joined, and removes those that are shutting down (R-JOIN-3, R-LEAVE-1).

use crate::Severity;
use crate::cluster::Cluster;
use crate::context::ContextMut;
use crate::epoch::EpochState;
use crate::epoch::voters::learners;
use crate::fencing::Fencing;
use crate::fencing::failed_stop::waits_for_fence;
use hearth_cib::{Entry, MemberState, NodeState, Rejection};
use hearth_types::{Incarnation, MembershipGeneration, NodeIdentity, NodeName, PermitKind, ResourceId};
use hearth_wire::{Heartbeat, NodeStatus};
use std::sync::Arc;

/// Removes each node that is shutting down from the voters or members, once no resource may be active there
/// (R-LEAVE-1).
pub(crate) fn remove_leaving_nodes(cluster: &mut Cluster) {
    for name in cluster.leaving().clone() {
        let Some(state) = cluster.state_with_pending() else { return };
        let runs_nothing = state.resources_active_on(&name).next().is_none();
        let votes = state.voters.iter().any(|voter| voter.name == name);
        let has_other_voters = state.voters.len() > 1;
        let member = state.nodes.get(&name).map(|node| node.member);
        if !runs_nothing {
            continue;
        }

        if votes && has_other_voters && !cluster.is_majority_mode() {
            if !cluster.replica().has_undecided_entries() {
                cluster.replica_mut().remove_voters(&[name]);
            }
        } else if (!votes || cluster.is_majority_mode()) && member == Some(MemberState::Admitted) {
            cluster.propose(Entry::Left { node: name });
        }
    }
}

/// Proposes the admission of each node whose current incarnation is not a member yet (R-JOIN-3).
pub(crate) fn propose_admissions(cx: &mut ContextMut<'_>, fencing: &Fencing, epoch: &EpochState) {
    let Some(state) = cx.cluster.state_with_pending() else { return };
    // This runs for every heartbeat and usually no node is new, so the cheap test comes first.
    let is_new = |name: &NodeName, identity: NodeIdentity, incarnation: Incarnation| {
        let is_admitted = |node: &NodeState| {
            // The identity can also change within one incarnation, if the node finds that its stored state was rolled
            // back.
            let same_daemon = node.incarnation == incarnation && node.identity == Some(identity);
            same_daemon && node.member == MemberState::Admitted
        };
        state.nodes.get(name).is_some_and(|node| !is_admitted(node))
    };

    let mut candidates = Vec::new();
    let identity = cx.cluster.replica().identity();
    if is_new(cx.cluster.local(), identity, cx.cluster.incarnation()) {
        candidates.push((cx.cluster.local().clone(), identity, cx.cluster.incarnation(), Vec::new()));
    }

    let voters = state.voters.iter().map(|voter| (&voter.name, voter.identity));
    for (name, identity) in voters.chain(learners(cx.cluster, state)) {
        let Some(peer) = cx.cluster.members().peer(name).filter(|peer| peer.is_alive() && !peer.is_duplicated()) else {
            continue;
        };
        let heartbeat = peer
            .last_heartbeat
            .as_ref()
            .filter(|heartbeat| heartbeat.epoch.as_ref() == cx.cluster.epoch() && heartbeat.identity == identity);
        // A lost node is admitted only after it has applied the log entry of its own loss (R-JOIN-3). A node that is
        // dead for the other voters is not admitted, because it would be declared lost again.
        let may_admit = |heartbeat: &&Arc<Heartbeat>| {
            is_new(name, identity, heartbeat.incarnation)
                && state.nodes.get(name).is_none_or(|node| heartbeat.decided_index >= node.lost_at_index)
                && !cx.cluster.is_incompatible(name)
                && !waits_for_fence(cx.cluster, state, name)
                && cx.cluster.rolled_back_from(name).is_none()
                && may_readmit(cx.cluster, heartbeat)
        };
        if let Some(heartbeat) = heartbeat.filter(may_admit) {
            candidates.push((name.clone(), identity, heartbeat.incarnation, Vec::new()));
        }
    }

    for (name, join) in epoch.join_requests() {
        let current = cx.cluster.members().peer(name).filter(|peer| peer.is_alive()).and_then(|peer| peer.incarnation);
        let is_new = is_new(name, join.identity, join.incarnation);
        if current == Some(join.incarnation) && !cx.cluster.is_incompatible(name) && is_new {
            candidates.push((name.clone(), join.identity, join.incarnation, join.possibly_active.clone()));
        }
    }

    candidates.retain(|(name, ..)| !fencing.is_switching_off(cx.cluster, name));
    for (name, identity, incarnation, may_run) in candidates {
        propose_admission(cx, name, identity, incarnation, may_run);
    }
}

/// Returns true if the heartbeat's sender may be admitted again. With three or more nodes, it must be alive for a
/// majority and must not be leaving.
fn may_readmit(cluster: &Cluster, heartbeat: &Heartbeat) -> bool {
    let is_leaving = heartbeat.status == NodeStatus::Leaving;
    !cluster.is_majority_mode() || (cluster.is_alive_for_majority(&heartbeat.from) && !is_leaving)
}

fn propose_admission(
    cx: &mut ContextMut<'_>,
    name: NodeName,
    identity: NodeIdentity,
    incarnation: Incarnation,
    may_run: Vec<ResourceId>,
) {
    let Some(state) = cx.cluster.state_with_pending() else { return };
    let Some(node_state) = state.nodes.get(&name) else { return };

    // A voter that is leaving is still admitted, or it could not even report that it runs nothing.
    let votes = state.voters.iter().any(|voter| voter.name == name);
    if cx.cluster.is_majority_mode() && node_state.identity.is_some_and(|bound| bound != identity) {
        // The old identity must first be declared lost, and be released by the node's own report (R-LEDGER-3).
        return;
    }
    let has_left = cx.cluster.is_majority_mode() && node_state.member == MemberState::Left;
    if cx.cluster.leaving().contains(&name) && (!votes || has_left) {
        return;
    }

    // A daemon may be restarted before it has learnt of its admission.
    let is_repeated = state.is_admitted(&name) && node_state.identity == Some(identity) && !node_state.has_probed;
    let is_first_admission = node_state.generation == MembershipGeneration::default() || is_repeated;
    let mut next = state.clone();
    let entry = Entry::Admit { node: name.clone(), identity, incarnation };
    if let Err(rejection) = next.apply(next.applied.next(), &entry) {
        // The node has started without its state and reports what it is running. That report replaces its old flags
        // (protocol section 5, `resigned`), and it becomes a new member (R-LEDGER-3).
        let resignation =
            Entry::Forced { node: name.clone(), permit: PermitKind::Resigned, node_silent: false, kept: [].into() };
        let has_new_identity =
            matches!(rejection, Rejection::Identity { .. }) && next.apply(next.applied.next(), &resignation).is_ok();
        if !has_new_identity {
            cx.report_problem(Severity::Error, "admission-refused", name.as_str(), rejection.without_rule_id());
            return;
        }
        cx.cluster.propose(resignation);
    }

    // The node's resignation has cleared its old flags, so only the join request shows what it is running now. An
    // adopting node that has never been a member is not marked unclean: it cannot have lost a split-brain, and its
    // probes decide what is adopted.
    let adopts = is_first_admission && cx.cluster.adopting_nodes().any(|node| *node == name);
    if !adopts && !may_run.is_empty() && !next.is_unclean_with(&name, &may_run) {
        let reason = "it ran resources independently during the split".to_owned();
        cx.cluster.propose(Entry::Unclean { node: name, reason, running: may_run, identity: Some(identity) });
    }
    cx.cluster.propose(entry);
}
