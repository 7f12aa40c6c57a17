//! Proof by time that a lost node of three or more has stopped (R-LEASE-4, R-LEASE-12, R-TAKE-2).

use crate::cluster::Cluster;
use crate::cluster::vouches::Revoked;
use crate::epoch::EpochState;
use hearth_cib::{MemberState, NodeRecord, Record};
use hearth_types::{Admission, NodeName, ResourceId, Timestamp, by_any_clock};
use std::time::Duration;

/// Lost nodes of which time could still clear something.
pub(crate) fn unproven(record: Option<&Record>) -> Vec<(NodeName, Admission)> {
    let Some(record) = record.filter(|record| record.has_leases()) else { return Vec::new() };
    let waits = |(name, node): &(&NodeName, &NodeRecord)| {
        node.member == MemberState::Lost
            && node.leased
            && left_by_loss(record, name).any(|id| node.watchdog_ms.is_some() || is_address(record, id))
    };
    record.nodes.iter().filter(waits).map(|(name, node)| (name.clone(), node.admission)).collect()
}

/// Returns true if a new epoch could delay the failover of an address, because a proof of expiry waits until its epoch is
/// older than a lease (R-LEASE-12). That is the case while a proof is in progress, and while an owner is missing heartbeats.
///
/// A proof by watchdog does not count: it takes longer than the cluster should be short of a voter.
pub(crate) fn must_keep_voters(cluster: &Cluster, now: Timestamp) -> bool {
    let Some(record) = cluster.ledger().record().filter(|record| record.has_leases()) else { return false };
    let is_proving = unproven(Some(record)).iter().any(|(node, _)| provable_on(record, node).next().is_some());

    // The upper bound ends the wait for an owner that is silent for this node, but alive for a majority.
    let timing = cluster.config().cluster.timing;
    let overdue = timing.keepalive * 2..timing.deadtime * 2;
    let is_overdue_owner = |node: &NodeName| {
        node != cluster.local()
            && record.is_admitted(node)
            && overdue.contains(&now.since(cluster.members().silent_since(node)))
            && addresses_on(record, node).next().is_some()
    };
    is_proving || record.nodes.keys().any(is_overdue_owner)
}

/// Asks the wire for addresses that somebody who is late may have to give up (R-TAKE-6).
pub(crate) fn holder_is_late(cluster: &Cluster, now: Timestamp) -> bool {
    let Some(record) = cluster.ledger().record() else { return false };
    let warntime = cluster.config().cluster.timing.warntime;
    let late = |name: &NodeName| {
        !cluster.members().is_alive(name) || now.since(cluster.members().silent_since(name)) >= warntime
    };
    let others = record.nodes.keys().filter(|name| **name != *cluster.local());
    // What was cleared without its old owner's word is asked for until somebody has it.
    let owed = !record.check_wire.is_empty();
    owed || others.into_iter().any(|name| addresses_on(record, name).next().is_some() && late(name))
}

impl EpochState {
    /// For how long the proof has stood: a majority has stated the revocation, for the youngest of them 1.05 L has passed
    /// since it last vouched, and the epoch is as old (R-LEASE-4, 12). None: there is no proof yet.
    pub(crate) fn proven_for(
        &self,
        cluster: &Cluster,
        now: Timestamp,
        node: &NodeName,
        admission: Admission,
    ) -> Option<Duration> {
        let record = cluster.ledger().record()?;
        let known = record.nodes.get(node)?;
        if known.member != MemberState::Lost || known.admission != admission {
            // Applied first: what was only proposed proves nothing.
            return None;
        }
        let mut ages = Vec::new();
        let mut epoch_age = self.epoch_age(cluster, now);
        for voter in &record.voters {
            if voter.name == *cluster.local() {
                let durable = |it: &&Revoked| it.admission >= admission && it.ticket <= cluster.durable_ticket();
                let stated = cluster.revoked().get(node).filter(durable);
                ages.extend(stated.map(|stated| now.since(cluster.last_vouched_at(node, stated))));
                continue;
            }
            let Some(heartbeat) = cluster.voter_heartbeat(voter) else { continue };
            let Some(statement) = &heartbeat.statement else { continue };
            // What was stated has grown older since it arrived.
            let heard_at = cluster.members().peer(&voter.name).map_or(now, |peer| peer.last_heard_at);
            let since = now.since(heard_at);
            epoch_age = epoch_age.max(Duration::from_millis(statement.epoch_age_ms.into()) + since);
            let revoked = statement.revoked.iter().find(|it| it.node == *node && it.admission >= admission);
            ages.extend(revoked.map(|it| Duration::from_micros(it.age_us.into()) + since));
        }
        ages.sort_unstable_by(|one, other| other.cmp(one));
        let youngest = ages.get(record.majority() - 1)?;
        let margin = by_any_clock(cluster.longest_lease(node));
        youngest.min(&epoch_age).checked_sub(margin)
    }
}

fn is_address(record: &Record, id: &ResourceId) -> bool {
    record.spec(id).is_some_and(|spec| spec.address().is_some())
}

/// Native addresses that may be active on a node.
fn addresses_on<'a>(record: &'a Record, node: &'a NodeName) -> impl Iterator<Item = &'a ResourceId> {
    record.active_on(node).filter(|id| is_address(record, id))
}

/// What may be active on a lost node since before that: what it said to run after it was lost is no matter of that lease.
fn left_by_loss<'a>(record: &'a Record, node: &'a NodeName) -> impl Iterator<Item = &'a ResourceId> {
    let lost = record.nodes.get(node).map(|node| node.lost.0);
    record.active_on(node).filter(move |id| record.flag(id, node).map(|flag| flag.0) <= lost)
}

/// The addresses among it, which the end of the lease clears.
pub(crate) fn provable_on<'a>(record: &'a Record, node: &'a NodeName) -> impl Iterator<Item = &'a ResourceId> {
    left_by_loss(record, node).filter(|id| is_address(record, id))
}
