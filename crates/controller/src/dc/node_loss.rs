//! What the DC of three and more voters owes the record about nodes that are gone: loss, renewal, proof by time, and who
//! votes in their place (R-LEASE-2 .. 4, R-TAKE-2, R-LEDGER-4).

use crate::Severity;
use crate::cluster::Cluster;
use crate::cluster::address_names::names;
use crate::effects::Effects;
use crate::epoch::EpochState;
use crate::epoch::proofs::{must_keep_voters, provable_on, unproven};
use crate::epoch::voters::{gone_voters, has_spare};
use crate::fencing::Fencing;
use crate::fencing::failed_stop::lose_unstopped;
use crate::lease::{Lease, PETS_WITHIN};
use crate::requests::Requests;
use hearth_cib::{Entry, LEASE_VOTERS, MemberState, NodeRecord, Record};
use hearth_types::fence::reset::reset_within;
use hearth_types::{Admission, NodeName, ResourceId, Timestamp, by_any_clock};
use std::collections::BTreeSet;

fn is_revoked_somewhere(cluster: &Cluster, node: &NodeName, admission: Admission) -> bool {
    cluster.ledger().is_revoked(node, admission)
        || cluster.count_voters(false, |heartbeat| {
            let mut revoked = heartbeat.statement.iter().flat_map(|statement| &statement.revoked);
            revoked.any(|it| it.node == *node && it.admission >= admission)
        }) > 0
}

/// Everything that the DC owes about nodes that are gone.
pub(crate) fn judge_losses(
    cluster: &mut Cluster,
    requests: &Requests,
    lease: &Lease,
    fencing: &mut Fencing,
    epoch: &EpochState,
    fx: &mut Effects,
    now: Timestamp,
) {
    if !cluster.is_many() {
        return;
    }
    let Some(record) = cluster.record_with_pending() else { return };
    let settled = !cluster.ledger().has_undecided();
    let owed = |(name, known): (&NodeName, &NodeRecord)| {
        // What was only proposed nobody has judged yet.
        let applied = cluster.ledger().record().and_then(|record| record.nodes.get(name));
        let judged = applied.is_some_and(|applied| applied.admission == known.admission);
        let (node, admission) = (name, known.admission);
        if known.member != MemberState::Admitted || !judged {
            None
        } else if lease.is_dead_for_majority(cluster, now, node) {
            Some(Entry::Lost { node: node.clone(), admission })
        } else if settled && is_revoked_somewhere(cluster, node, admission) {
            // A `lost` that was accepted and overwritten: who accepted it vouches for that admission no more.
            Some(match cluster.is_alive_for_majority(node) {
                true => Entry::Renew { node: node.clone(), admission },
                false => Entry::Lost { node: node.clone(), admission },
            })
        } else {
            None
        }
    };
    let owed: Vec<Entry> = record.nodes.iter().filter_map(owed).collect();
    for entry in owed {
        cluster.propose(entry);
    }
    lose_unstopped(cluster, requests, lease, fx, now);
    prove(cluster, epoch, fx, now);
    fencing.fence_losses(cluster, requests, lease, now);
    take_resignations(cluster, epoch);
}

/// Machines of nodes that are lost, or left in order, which came up without their state, or are too old to use it, and,
/// by their own word, run nothing.
fn take_resignations(cluster: &mut Cluster, epoch: &EpochState) {
    for (node, join) in epoch.joins().clone() {
        let Some(record) = cluster.record_with_pending() else { return };
        let Some(known) = record.nodes.get(&node) else { continue };
        let admission = known.admission;
        // Once is enough: a machine whose daemon is too old asks again as long as it stays so.
        let owes = known.identity.is_some() || record.active_on(&node).next().is_some();
        let gone = matches!(known.member, MemberState::Lost | MemberState::Left);
        let another = known.identity.is_some_and(|identity| identity != join.identity);
        let current = cluster.members().peer(&node).filter(|peer| peer.is_alive()).and_then(|peer| peer.incarnation);
        if gone
            && owes
            && (another || cluster.is_refused(&node))
            && join.may_run.is_empty()
            && current == Some(join.incarnation)
        {
            cluster.propose(Entry::Resigned { node, admission });
        }
    }
}

/// Addresses of lost nodes whose lease has ended beyond doubt, and everything of those whose watchdog has reset them since
/// (R-LEASE-4, R-TAKE-2).
fn prove(cluster: &mut Cluster, epoch: &EpochState, fx: &mut Effects, now: Timestamp) {
    for (node, admission) in unproven(cluster.record_with_pending()) {
        let Some(silent) = epoch.proven_for(cluster, now, &node, admission) else { continue };
        let Some(record) = cluster.record_with_pending() else { return };
        let gated =
            cluster.members().peer(&node).and_then(|peer| peer.last_heartbeat.as_ref()).map(|claimed| &claimed.gated);
        let expired = silent >= cluster.ungated_outlasts(&node);
        let is_free = |id: &&ResourceId| expired || gated.is_some_and(|gated| names(gated, id));
        let addresses: BTreeSet<ResourceId> = provable_on(record, &node).filter(is_free).cloned().collect();
        let reset = record
            .nodes
            .get(&node)
            .and_then(|known| known.watchdog_ms)
            .is_some_and(|stated| silent >= by_any_clock(reset_within(stated)) + PETS_WITHIN);
        if reset {
            let text = format!("{node} has been reset by its watchdog, so nothing is running there.");
            fx.events.note(now, Severity::Info, "watchdog-over", &node, text);
            cluster.propose(Entry::Reset { node, admission });
        } else if !addresses.is_empty() {
            let text = format!("The lease of {node} has expired; its addresses can move.");
            fx.events.note(now, Severity::Info, "lease-over", &node, text);
            cluster.propose(Entry::Proven { node, admission, addresses });
        }
    }
}

/// Voters that are gone make room where nobody can take their vote (R-LEDGER-4): five shrink to three, three stay three.
/// Odd lists only, or a voter would be given up for nothing.
pub(crate) fn shrink_voters(cluster: &mut Cluster, lease: &Lease, now: Timestamp) {
    let Some(record) = cluster.ledger().record() else { return };
    let third = removed_third_voter(cluster, record);
    let mut gone = third.clone().map_or_else(|| gone_voters(lease, cluster, now, record), |voter| vec![voter]);
    let voters = record.voters.len();
    if gone.is_empty()
        || cluster.ledger().has_undecided()
        || !cluster.ledger().accepted_end().is_empty()
        || must_keep_voters(cluster, now)
    {
        return;
    }
    // Whom ha.cf does not name any more does not come back: its vote goes, whatever number stays.
    let listed = &cluster.config().cluster.nodes;
    let left: Vec<NodeName> = gone.iter().filter(|name| !listed.contains(name)).cloned().collect();
    if !left.is_empty() && (voters - left.len() >= LEASE_VOTERS || third.is_some()) {
        cluster.ledger_mut().remove_voters(&left);
        return;
    }
    if (voters - gone.len()).is_multiple_of(2) {
        gone.pop();
    }
    if !gone.is_empty() && voters - gone.len() >= LEASE_VOTERS && !has_spare(cluster) {
        cluster.ledger_mut().remove_voters(&gone);
    }
}

/// Returns the third voter if the other two are to become a pair (R-LEDGER-4): it runs nothing, and both have removed it from
/// their ha.cf. Neither gets a permit until the cluster state has dropped its name too, which needs both of them again.
fn removed_third_voter(cluster: &Cluster, record: &Record) -> Option<NodeName> {
    let peer = cluster.peer().filter(|_| record.voters.len() == LEASE_VOTERS)?;
    let heartbeat = cluster.voter_heartbeat(record.voters.iter().find(|voter| voter.name == peer)?)?;
    let third =
        record.voters.iter().map(|voter| &voter.name).find(|name| **name != peer && *name != cluster.local())?;
    (heartbeat.digest.0 == cluster.digest().0 && cluster.objection_to_loss(record, third).is_none())
        .then(|| third.clone())
}
