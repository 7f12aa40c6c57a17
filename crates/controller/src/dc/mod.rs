//! What the DC does: keeps the record true to what is known of the nodes, and proposes the plan.

mod adoption;
mod configuration;
pub(crate) mod decided;
pub(crate) mod failure_expiry;
pub(crate) mod flap_damping;
pub(crate) mod last_resort;
pub(crate) mod node_loss;
mod placement_expiry;
pub(crate) mod plans;
mod stop_reasons;
mod throttle;

use crate::Severity;
use crate::cluster::Cluster;
use crate::cluster::address_names::spelt_out;
use crate::dc::failure_expiry::FailureAges;
use crate::dc::flap_damping::FlapDamping;
use crate::dc::placement_expiry::AcceptedFailures;
use crate::dc::plans::Plans;
use crate::dc::stop_reasons::StopReasons;
use crate::effects::Effects;
use crate::epoch::EpochState;
use crate::epoch::voters::without_a_vote;
use crate::fencing::Fencing;
use crate::fencing::failed_stop::waits_for_fence;
use hearth_cib::{Entry, MemberState, NodeRecord, Record, Rejection};
use hearth_scheduler::Alive;
use hearth_types::{
    Admission, EpochName, Incarnation, Index, NodeIdentity, NodeName, PermitKind, ResourceId, Timestamp,
};
use hearth_wire::{Heartbeat, NodeStatus};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What a node keeps while it leads.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Dc {
    /// What the plan was last made for.
    planned: Option<(Index, Alive, EpochName)>,
    standings: BTreeMap<NodeName, (u16, Timestamp)>,
    failures: FailureAges,
    /// Machines and resources that flap.
    flaps: FlapDamping,
    /// How many placements the driver was asked for.
    #[serde(default)]
    placements: u64,
    #[serde(default, skip_serializing_if = "StopReasons::is_empty")]
    stop_reasons: StopReasons,
    #[serde(default, skip_serializing_if = "AcceptedFailures::is_empty")]
    accepted_failures: AcceptedFailures,
    /// What is still to be planned.
    #[serde(default)]
    plans: Plans,
    /// The digest of the configured resources, and the index at which this DC saw it change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    configured: Option<(u64, Index)>,
}

/// Read access for the other parts.
impl Dc {
    pub(crate) fn failures(&self) -> &FailureAges {
        &self.failures
    }

    pub(crate) fn flaps(&self) -> &FlapDamping {
        &self.flaps
    }

    pub(crate) fn stop_reasons(&self) -> &StopReasons {
        &self.stop_reasons
    }

    pub(crate) fn plans(&self) -> &Plans {
        &self.plans
    }
}

/// Whether a voter that is not admitted may be: among more than two it must be alive for a majority, and not on its
/// way out.
fn may_come_back(cluster: &Cluster, claimed: &Heartbeat) -> bool {
    let leaves = claimed.status == NodeStatus::Leaving;
    !cluster.is_many() || (cluster.is_alive_for_majority(&claimed.from) && !leaves)
}

fn without_disk(cluster: &Cluster) -> BTreeSet<NodeName> {
    let names = cluster.config().cluster.nodes.iter();
    names.filter(|name| cluster.says_it_cannot_write(name)).cloned().collect()
}

/// Proposes the first graph after the wire version has been raised, and a new one when the fence devices have changed.
pub(crate) fn propose_graph(cluster: &mut Cluster) {
    if let Some(entry) = cluster.record_with_pending().and_then(|record| cluster.missing_graph(record)) {
        cluster.propose(entry);
    }
}

/// A node that wants to stop leaves the voters when nothing may be active there (R-LEAVE-1).
pub(crate) fn let_leavers_go(cluster: &mut Cluster) {
    for name in cluster.leaving().clone() {
        let Some(record) = cluster.record_with_pending() else { return };
        let free = record.active_on(&name).next().is_none();
        let votes = record.voters.iter().any(|voter| voter.name == name);
        let others = record.voters.len() > 1;
        let member = record.nodes.get(&name).map(|node| node.member);
        if !free {
            continue;
        }
        if votes && others && !cluster.is_many() {
            if !cluster.ledger().has_undecided() {
                cluster.ledger_mut().remove_voters(&[name]);
            }
        } else if (!votes || cluster.is_many()) && member == Some(MemberState::Admitted) {
            cluster.propose(Entry::Left { node: name });
        }
    }
}

pub(crate) fn propose_admissions(
    cluster: &mut Cluster,
    fencing: &Fencing,
    epoch: &EpochState,
    fx: &mut Effects,
    now: Timestamp,
) {
    let Some(record) = cluster.record_with_pending() else { return };
    // Most of the time nobody is new, and this is asked at every beat.
    let is_new = |name: &NodeName, identity: NodeIdentity, incarnation: Incarnation| {
        let is_known = |known: &NodeRecord| {
            // In one run with another identity, too: its disk was found to be an older copy, and it has given that up.
            let run = known.incarnation == incarnation && known.identity == Some(identity);
            run && known.member == MemberState::Admitted
        };
        record.nodes.get(name).is_some_and(|known| !is_known(known))
    };
    let mut wanted = Vec::new();
    let identity = cluster.ledger().identity();
    if is_new(cluster.local(), identity, cluster.incarnation()) {
        wanted.push((cluster.local().clone(), identity, cluster.incarnation(), Vec::new()));
    }
    let voters = record.voters.iter().map(|voter| (&voter.name, voter.identity));
    for (name, identity) in voters.chain(without_a_vote(cluster, record)) {
        let Some(peer) = cluster.members().peer(name).filter(|peer| peer.is_alive() && !peer.is_cloned()) else {
            continue;
        };
        let claimed = peer
            .last_heartbeat
            .as_ref()
            .filter(|claimed| claimed.epoch.as_ref() == cluster.ledger().epoch() && claimed.identity == identity);
        // R-JOIN-3: whoever was lost has applied that first; and who is dead for the others would be lost again.
        let back = |claimed: &&Arc<Heartbeat>| {
            is_new(name, identity, claimed.incarnation)
                && record.nodes.get(name).is_none_or(|node| claimed.decided >= node.lost)
                && !cluster.is_refused(name)
                && !waits_for_fence(cluster, record, name)
                && cluster.rolled_back_from(name).is_none()
                && may_come_back(cluster, claimed)
        };
        if let Some(claimed) = claimed.filter(back) {
            wanted.push((name.clone(), identity, claimed.incarnation, Vec::new()));
        }
    }
    for (name, join) in epoch.joins() {
        let current = cluster.members().peer(name).filter(|peer| peer.is_alive()).and_then(|peer| peer.incarnation);
        let is_new = is_new(name, join.identity, join.incarnation);
        if current == Some(join.incarnation) && !cluster.is_refused(name) && is_new {
            wanted.push((name.clone(), join.identity, join.incarnation, join.may_run.clone()));
        }
    }
    wanted.retain(|(name, ..)| !fencing.is_switching_off(cluster, name));
    for (name, identity, incarnation, may_run) in wanted {
        propose_admission(cluster, fx, now, name, identity, incarnation, may_run);
    }
}

fn propose_admission(
    cluster: &mut Cluster,
    fx: &mut Effects,
    now: Timestamp,
    name: NodeName,
    identity: NodeIdentity,
    incarnation: Incarnation,
    may_run: Vec<ResourceId>,
) {
    let Some(record) = cluster.record_with_pending() else { return };
    let Some(known) = record.nodes.get(&name) else { return };
    // A voter that leaves before this run of it was admitted could not even report that nothing runs there.
    let votes = record.voters.iter().any(|voter| voter.name == name);
    if cluster.is_many() && known.identity.is_some_and(|known| known != identity) {
        // First what it was is lost and given up by its own word (R-LEDGER-3).
        return;
    }
    let gone = cluster.is_many() && known.member == MemberState::Left;
    if cluster.leaving().contains(&name) && (!votes || gone) {
        return;
    }
    let is_first_admission = known.admission == Admission::default();
    let mut next = record.clone();
    let entry = Entry::Admit { node: name.clone(), identity, incarnation };
    if let Err(rejection) = next.apply(next.applied.next(), &entry) {
        // The machine came up without its state and says what it runs: that is the word on what it ran (section 5,
        // `resigned`), and it is a new member from now on (R-LEDGER-3).
        let word = Entry::Forced { node: name.clone(), permit: PermitKind::Resigned, node_silent: false };
        let new = matches!(rejection, Rejection::Identity { .. }) && next.apply(next.applied.next(), &word).is_ok();
        if !new {
            fx.problem(now, Severity::Error, "admission-refused", name.as_str(), rejection.plain());
            return;
        }
        cluster.propose(word);
    }
    // Its own word has cleared what was known before: what it runs by now stands in this request alone.
    // A node that has never been a member cannot be the loser of a split: its probes decide what is adopted.
    let adopts = is_first_admission && cluster.adopting_nodes().any(|node| *node == name);
    if !adopts && !may_run.is_empty() && !next.is_unclean_with(&name, &may_run) {
        let reason = "it ran resources independently during the split".to_owned();
        cluster.propose(Entry::Unclean { node: name, reason, running: may_run, identity: Some(identity) });
    }
    cluster.propose(entry);
}

impl Dc {
    /// What nodes can serve, as their heartbeats say: carriers at once, ping counts when they have stood for a lease.
    pub(crate) fn propose_standings(&mut self, cluster: &mut Cluster, now: Timestamp) {
        let timing = cluster.config().cluster.timing;
        let lease = timing.lease();
        let own = (
            cluster.connectivity().unservable(now, timing.carrier_grace),
            cluster.connectivity().pings(now, timing.deadping),
        );
        let alive = cluster.members().peers().filter(|(_, peer)| peer.is_alive());
        let claims = alive.filter_map(|(name, peer)| Some((name, peer.last_heartbeat.as_deref()?)));
        // Counts are compared with each other: they are taken over together, when all have stood for a lease (R-MEM-9).
        let mut settled = true;
        let counts = claims.clone().map(|(name, claimed)| (name, claimed.pings.0));
        for (name, count) in counts.chain([(cluster.local(), own.1.0)]) {
            match self.standings.get(name) {
                Some((known, since)) if *known == count => settled &= now.since(*since) >= lease,
                _ => {
                    self.standings.insert(name.clone(), (count, now));
                    settled = false;
                }
            }
        }
        let Some(record) = cluster.pending_record().or(cluster.ledger().record()) else { return };
        let mut entries: Vec<Entry> = Vec::new();
        entries.extend(standing_entry(record, cluster.local(), own.0.iter(), Some(own.1).filter(|_| settled)));
        for (name, claimed) in claims {
            let pings = Some(claimed.pings).filter(|_| settled);
            let unservable = spelt_out(record, &claimed.unservable);
            entries.extend(standing_entry(record, name, unservable.iter(), pings));
        }
        for entry in entries {
            cluster.propose(entry);
        }
    }

    /// When time alone lets the DC go on: with groups that are left to be planned, or with a count of ping targets that will
    /// have stood for a lease (R-MEM-9). None: it is not for this node to say.
    pub(crate) fn settled_at(&self, cluster: &Cluster) -> Option<Timestamp> {
        let lease = cluster.config().cluster.timing.lease();
        let ends = self.standings.values().map(|(_, since)| *since + lease);
        let settled = ends.filter(|at| *at > cluster.last_wake_at());
        settled.chain(self.plans_due(cluster)).filter(|_| cluster.ledger().is_dc()).min()
    }

    /// Who is there, for the scheduler.
    pub(crate) fn alive(&self, cluster: &Cluster) -> Alive {
        let mut alive: BTreeSet<NodeName> = cluster.others().filter(|name| cluster.is_there(name)).cloned().collect();
        alive.insert(cluster.local().clone());
        let (leaving, without_disk) = (cluster.leaving().clone(), without_disk(cluster));
        let (quarantined, foreign) = (self.quarantined(cluster), cluster.foreign_addresses());
        Alive {
            alive,
            leaving,
            without_disk,
            quarantined,
            foreign,
            blocked_ports: cluster.blocked_failbacks(),
            model: cluster.planning_model(),
        }
    }

    /// Forgets a node that ha.cf no longer names.
    pub(crate) fn forget_node(&mut self, node: &NodeName) {
        self.standings.remove(node);
        self.flaps.forget_node(node);
    }
}

/// What the record is to be told of a node's standing, if it differs; `pings` only where they may be taken over.
fn standing_entry<'a>(
    record: &Record,
    name: &NodeName,
    unservable: impl Iterator<Item = &'a ResourceId> + Clone,
    pings: Option<(u16, u16)>,
) -> Option<Entry> {
    let node = record.nodes.get(name).filter(|node| node.member == MemberState::Admitted)?;
    let pings = pings.unwrap_or(node.pings);
    let known = unservable.filter(|id| record.model.resource(id).is_some());
    if node.pings == pings && node.unservable.iter().eq(known.clone()) {
        return None;
    }
    let unservable: BTreeSet<ResourceId> = known.cloned().collect();
    let differs = node.unservable != unservable || node.pings != pings;
    differs.then(|| Entry::Standing { node: name.clone(), unservable, pings })
}
