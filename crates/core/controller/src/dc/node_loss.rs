//! Handles nodes that are gone, on the DC of a cluster of three or more: loss, renewal, proof of expiry, and the
//! removal of voters (R-LEASE-2 to R-LEASE-4, R-TAKE-2, R-LEDGER-4).

use crate::Severity;
use crate::cluster::Cluster;
use crate::cluster::address_names::address_list_contains;
use crate::context::ContextMut;
use crate::epoch::EpochState;
use crate::epoch::proofs::{clearable_addresses, must_keep_voters, nodes_awaiting_proof};
use crate::epoch::voters::{departed_voters, has_eligible_learner};
use crate::fencing::Fencing;
use crate::fencing::failed_stop::propose_loss_after_failed_stop;
use crate::lease::{Lease, MAX_WATCHDOG_PING_DELAY};
use crate::requests::Requests;
use hearth_cib::{ClusterState, Entry, MIN_VOTERS_FOR_LEASES, MemberState, NodeState};
use hearth_types::fence::reset::decode_reset_time;
use hearth_types::{NodeName, ResourceId, Timestamp, with_clock_drift};
use std::collections::BTreeSet;

/// Proposes all entries that are due for nodes that are gone.
pub(crate) fn evaluate_losses(
    cx: &mut ContextMut<'_>,
    requests: &Requests,
    lease: &Lease,
    fencing: &mut Fencing,
    epoch: &EpochState,
) {
    if !cx.cluster.is_majority_mode() {
        return;
    }

    let Some(state) = cx.cluster.state_with_pending() else { return };
    let settled = !cx.cluster.replica().has_undecided_entries();
    let due_entry = |(name, node_state): (&NodeName, &NodeState)| {
        // A membership generation that is only proposed is skipped, because the voters' reports do not refer to it yet.
        let applied = cx.cluster.cluster_state().and_then(|state| state.nodes.get(name));
        let is_applied = applied.is_some_and(|applied| applied.generation == node_state.generation);
        let (node, generation) = (name, node_state.generation);
        if node_state.member != MemberState::Admitted || !is_applied {
            None
        } else if lease.is_dead_for_majority(cx.cluster, cx.now, node) {
            Some(Entry::Lost { node: node.clone(), generation })
        } else if settled && cx.cluster.is_revoked_by_any_voter(node, generation) {
            // A `lost` entry was accepted and then overwritten. The voters that accepted it will never acknowledge that
            // generation again.
            Some(match cx.cluster.is_alive_for_majority(node) {
                true => Entry::Renew { node: node.clone(), generation },
                false => Entry::Lost { node: node.clone(), generation },
            })
        } else {
            None
        }
    };

    let entries: Vec<Entry> = state.nodes.iter().filter_map(due_entry).collect();
    for entry in entries {
        cx.cluster.propose(entry);
    }

    propose_loss_after_failed_stop(cx, requests, lease);
    propose_expiry_proofs(cx, epoch);
    epoch.release_unfenced_nodes(cx, lease);
    fencing.fence_lost_nodes(cx.cluster, requests, lease, cx.now);
    propose_resignations(cx.cluster, epoch);
}

/// Proposes `Resigned` for each lost or departed node that reports that it runs nothing, and has restarted without its
/// state or is too old to use it.
fn propose_resignations(cluster: &mut Cluster, epoch: &EpochState) {
    for (node, join) in epoch.join_requests().clone() {
        let Some(state) = cluster.state_with_pending() else { return };
        let Some(node_state) = state.nodes.get(&node) else { continue };
        let generation = node_state.generation;

        // One entry is enough, although a daemon that is too old keeps repeating its request.
        let needs_entry = node_state.identity.is_some() || state.resources_active_on(&node).next().is_some();
        let gone = matches!(node_state.member, MemberState::Lost | MemberState::Left);
        let has_new_identity = node_state.identity.is_some_and(|identity| identity != join.identity);
        let current = cluster.members().peer(&node).filter(|peer| peer.is_alive()).and_then(|peer| peer.incarnation);
        if gone
            && needs_entry
            && (has_new_identity || cluster.is_incompatible(&node))
            && join.possibly_active.is_empty()
            && current == Some(join.incarnation)
        {
            cluster.propose(Entry::Resigned { node, generation });
        }
    }
}

/// Clears the addresses of lost nodes whose lease has provably expired, and all resources of those that a watchdog must
/// have reset since (R-LEASE-4, R-TAKE-2).
fn propose_expiry_proofs(cx: &mut ContextMut<'_>, epoch: &EpochState) {
    for (node, generation) in nodes_awaiting_proof(cx.cluster.state_with_pending()) {
        let Some(proof_age) = epoch.expiry_proof_age(cx.cluster, cx.now, &node, generation) else { continue };
        let Some(state) = cx.cluster.state_with_pending() else { return };

        let gated = cx
            .cluster
            .members()
            .peer(&node)
            .and_then(|peer| peer.last_heartbeat.as_ref())
            .map(|heartbeat| &heartbeat.gated_addresses);
        let expired = proof_age >= cx.cluster.ungated_address_overrun(&node);
        let is_free = |id: &&ResourceId| expired || gated.is_some_and(|gated| address_list_contains(gated, id));
        let addresses: BTreeSet<ResourceId> = clearable_addresses(state, &node).filter(is_free).cloned().collect();
        let was_reset =
            state.nodes.get(&node).and_then(|node_state| node_state.watchdog_ms).is_some_and(|millis| {
                proof_age >= with_clock_drift(decode_reset_time(millis)) + MAX_WATCHDOG_PING_DELAY
            });

        if was_reset {
            let text = format!("{node} has been reset by its watchdog, so nothing is running there.");
            cx.note(Severity::Info, "watchdog-over", &node, text);
            cx.cluster.propose(Entry::WatchdogReset { node, generation });
        } else if !addresses.is_empty() {
            let text = format!("The lease of {node} has expired; its addresses can move.");
            cx.note(Severity::Info, "lease-over", &node, text);
            cx.cluster.propose(Entry::LeaseExpired { node, generation, addresses });
        }
    }
}

/// Removes lost or departed voters if no learner can replace them (R-LEDGER-4). Five voters shrink to three, and three
/// stay three. The number of voters must stay odd, because an even number tolerates no more failures than the next
/// lower odd one.
pub(crate) fn shrink_voters(cluster: &mut Cluster, lease: &Lease, now: Timestamp) {
    let Some(state) = cluster.cluster_state() else { return };
    let third = removed_third_voter(cluster, state);
    let mut gone = third.clone().map_or_else(|| departed_voters(lease, cluster, now, state), |voter| vec![voter]);
    let voters = state.voters.len();
    if gone.is_empty()
        || cluster.replica().has_undecided_entries()
        || !cluster.replica().pending_voters().is_empty()
        || must_keep_voters(cluster, now)
    {
        return;
    }

    // A node that was removed from `ha.cf` will not return, so it loses its vote even if an even number remains.
    let listed = &cluster.config().cluster.nodes;
    let unlisted: Vec<NodeName> = gone.iter().filter(|name| !listed.contains(name)).cloned().collect();
    if !unlisted.is_empty() && (voters - unlisted.len() >= MIN_VOTERS_FOR_LEASES || third.is_some()) {
        cluster.replica_mut().remove_voters(&unlisted);
        return;
    }

    if (voters - gone.len()).is_multiple_of(2) {
        gone.pop();
    }
    if !gone.is_empty() && voters - gone.len() >= MIN_VOTERS_FOR_LEASES && !has_eligible_learner(cluster) {
        cluster.replica_mut().remove_voters(&gone);
    }
}

/// Returns the third voter if the cluster is shrinking to a pair (R-LEDGER-4). That voter must run no resources, and
/// both remaining nodes must have removed it from their `ha.cf`.
///
/// Neither remaining node gets a permit until the cluster state has dropped the third name too, and that change needs
/// both of them.
fn removed_third_voter(cluster: &Cluster, state: &ClusterState) -> Option<NodeName> {
    let peer = cluster.pair_peer().filter(|_| state.voters.len() == MIN_VOTERS_FOR_LEASES)?;
    let heartbeat = cluster.voter_heartbeat(state.voters.iter().find(|voter| voter.name == peer)?)?;
    let third = state.voters.iter().map(|voter| &voter.name).find(|name| **name != peer && *name != cluster.local())?;
    (cluster.has_same_settings(heartbeat) && cluster.removal_refusal_reason(state, third).is_none())
        .then(|| third.clone())
}
