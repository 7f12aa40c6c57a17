//! The duties of the DC: it keeps the cluster state in line with what is known about the nodes, and proposes the plan.

mod adoption;
mod configuration;
pub(crate) mod entry_events;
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
use crate::cluster::address_names::expand_address_list;
use crate::dc::failure_expiry::FailureAges;
use crate::dc::flap_damping::FlapDamping;
use crate::dc::placement_expiry::AcceptedFailures;
use crate::dc::plans::Plans;
use crate::dc::stop_reasons::StopReasons;
use crate::effects::Effects;
use crate::epoch::EpochState;
use crate::epoch::voters::learners;
use crate::fencing::Fencing;
use crate::fencing::failed_stop::waits_for_fence;
use hearth_cib::{ClusterState, Entry, MemberState, NodeState, Rejection};
use hearth_scheduler::LiveView;
use hearth_types::{
    EpochName, Incarnation, Index, MembershipGeneration, NodeIdentity, NodeName, PermitKind, ResourceId, Timestamp,
};
use hearth_wire::{Heartbeat, NodeStatus};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The state that a node keeps while it is the DC.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Dc {
    /// The inputs for which the last plan was made.
    planned: Option<(Index, LiveView, EpochName)>,
    /// The number of ping nodes that each node reaches, and the time since which that number has been stable.
    #[serde(rename = "standings")]
    ping_counts: BTreeMap<NodeName, (u16, Timestamp)>,
    failures: FailureAges,
    /// The nodes and resources that are flapping.
    flaps: FlapDamping,
    /// The number of placements that have been requested from the driver.
    #[serde(default)]
    #[serde(rename = "placements")]
    placement_count: u64,
    #[serde(default, skip_serializing_if = "StopReasons::is_empty")]
    stop_reasons: StopReasons,
    #[serde(default, skip_serializing_if = "AcceptedFailures::is_empty")]
    accepted_failures: AcceptedFailures,
    /// The groups that remain to be planned.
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

/// Returns true if a voter that is not admitted may be. With three or more nodes, it must be alive for a majority and
/// must not be leaving.
fn may_readmit(cluster: &Cluster, heartbeat: &Heartbeat) -> bool {
    let is_leaving = heartbeat.status == NodeStatus::Leaving;
    !cluster.is_majority_mode() || (cluster.is_alive_for_majority(&heartbeat.from) && !is_leaving)
}

fn read_only_nodes(cluster: &Cluster) -> BTreeSet<NodeName> {
    let names = cluster.config().cluster.nodes.iter();
    names.filter(|name| cluster.peer_cannot_write(name)).cloned().collect()
}

/// Proposes the first graph after the protocol version has been raised, and a new one when the fence devices have
/// changed.
pub(crate) fn propose_graph(cluster: &mut Cluster) {
    if let Some(entry) = cluster.state_with_pending().and_then(|state| cluster.missing_graph(state)) {
        cluster.propose(entry);
    }
}

/// Removes each node that is shutting down from the voters or members, once no resource may be active there
/// (R-LEAVE-1).
pub(crate) fn remove_leaving_nodes(cluster: &mut Cluster) {
    for name in cluster.leaving().clone() {
        let Some(state) = cluster.state_with_pending() else { return };
        let runs_nothing = state.active_on(&name).next().is_none();
        let votes = state.voters.iter().any(|voter| voter.name == name);
        let has_other_voters = state.voters.len() > 1;
        let member = state.nodes.get(&name).map(|node| node.member);
        if !runs_nothing {
            continue;
        }

        if votes && has_other_voters && !cluster.is_majority_mode() {
            if !cluster.replica().has_undecided() {
                cluster.replica_mut().remove_voters(&[name]);
            }
        } else if (!votes || cluster.is_majority_mode()) && member == Some(MemberState::Admitted) {
            cluster.propose(Entry::Left { node: name });
        }
    }
}

/// Proposes the admission of each node whose current incarnation is not a member yet (R-JOIN-3).
pub(crate) fn propose_admissions(
    cluster: &mut Cluster,
    fencing: &Fencing,
    epoch: &EpochState,
    fx: &mut Effects,
    now: Timestamp,
) {
    let Some(state) = cluster.state_with_pending() else { return };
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
    let identity = cluster.replica().identity();
    if is_new(cluster.local(), identity, cluster.incarnation()) {
        candidates.push((cluster.local().clone(), identity, cluster.incarnation(), Vec::new()));
    }

    let voters = state.voters.iter().map(|voter| (&voter.name, voter.identity));
    for (name, identity) in voters.chain(learners(cluster, state)) {
        let Some(peer) = cluster.members().peer(name).filter(|peer| peer.is_alive() && !peer.is_duplicated()) else {
            continue;
        };
        let heartbeat = peer
            .last_heartbeat
            .as_ref()
            .filter(|heartbeat| heartbeat.epoch.as_ref() == cluster.epoch() && heartbeat.identity == identity);
        // R-JOIN-3: a lost node must first have applied its loss. A node that is dead for the other voters would be
        // lost again.
        let may_admit = |heartbeat: &&Arc<Heartbeat>| {
            is_new(name, identity, heartbeat.incarnation)
                && state.nodes.get(name).is_none_or(|node| heartbeat.decided >= node.lost)
                && !cluster.is_incompatible(name)
                && !waits_for_fence(cluster, state, name)
                && cluster.rolled_back_from(name).is_none()
                && may_readmit(cluster, heartbeat)
        };
        if let Some(heartbeat) = heartbeat.filter(may_admit) {
            candidates.push((name.clone(), identity, heartbeat.incarnation, Vec::new()));
        }
    }

    for (name, join) in epoch.join_requests() {
        let current = cluster.members().peer(name).filter(|peer| peer.is_alive()).and_then(|peer| peer.incarnation);
        let is_new = is_new(name, join.identity, join.incarnation);
        if current == Some(join.incarnation) && !cluster.is_incompatible(name) && is_new {
            candidates.push((name.clone(), join.identity, join.incarnation, join.may_run.clone()));
        }
    }

    candidates.retain(|(name, ..)| !fencing.is_switching_off(cluster, name));
    for (name, identity, incarnation, may_run) in candidates {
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
    let Some(state) = cluster.state_with_pending() else { return };
    let Some(node_state) = state.nodes.get(&name) else { return };

    // A voter that is leaving is still admitted, or it could not even report that it runs nothing.
    let votes = state.voters.iter().any(|voter| voter.name == name);
    if cluster.is_majority_mode() && node_state.identity.is_some_and(|bound| bound != identity) {
        // The old identity must first be declared lost, and be released by the node's own report (R-LEDGER-3).
        return;
    }
    let has_left = cluster.is_majority_mode() && node_state.member == MemberState::Left;
    if cluster.leaving().contains(&name) && (!votes || has_left) {
        return;
    }

    let is_first_admission = node_state.generation == MembershipGeneration::default();
    let mut next = state.clone();
    let entry = Entry::Admit { node: name.clone(), identity, incarnation };
    if let Err(rejection) = next.apply(next.applied.next(), &entry) {
        // The node has started without its state and reports what it is running. That report replaces its old flags
        // (protocol section 5, `resigned`), and it becomes a new member (R-LEDGER-3).
        let resignation = Entry::Forced { node: name.clone(), permit: PermitKind::Resigned, node_silent: false };
        let has_new_identity =
            matches!(rejection, Rejection::Identity { .. }) && next.apply(next.applied.next(), &resignation).is_ok();
        if !has_new_identity {
            fx.report_problem(now, Severity::Error, "admission-refused", name.as_str(), rejection.without_rule_id());
            return;
        }
        cluster.propose(resignation);
    }

    // The node's resignation has cleared its old flags, so only this request shows what it is running now. A node that
    // has never been a member cannot be the loser of a split: its probes decide what is adopted.
    let adopts = is_first_admission && cluster.adopting_nodes().any(|node| *node == name);
    if !adopts && !may_run.is_empty() && !next.is_unclean_with(&name, &may_run) {
        let reason = "it ran resources independently during the split".to_owned();
        cluster.propose(Entry::Unclean { node: name, reason, running: may_run, identity: Some(identity) });
    }
    cluster.propose(entry);
}

impl Dc {
    /// Proposes what each node can serve, according to its heartbeats. Carrier changes are proposed at once, and ping
    /// counts when they have been stable for the duration of a lease.
    pub(crate) fn propose_connectivity(&mut self, cluster: &mut Cluster, now: Timestamp) {
        let timing = cluster.config().cluster.timing;
        let lease = timing.lease();
        let local = (
            cluster.connectivity().unservable(now, timing.carrier_grace),
            cluster.connectivity().pings(now, timing.deadping),
        );
        let alive = cluster.members().peers().filter(|(_, peer)| peer.is_alive());
        let heartbeats = alive.filter_map(|(name, peer)| Some((name, peer.last_heartbeat.as_deref()?)));

        // The counts are compared with each other, so they are proposed together, once all have been stable for a lease
        // (R-MEM-9).
        let mut settled = true;
        let counts = heartbeats.clone().map(|(name, heartbeat)| (name, heartbeat.pings.0));
        for (name, count) in counts.chain([(cluster.local(), local.1.0)]) {
            match self.ping_counts.get(name) {
                Some((previous, since)) if *previous == count => settled &= now.since(*since) >= lease,
                _ => {
                    self.ping_counts.insert(name.clone(), (count, now));
                    settled = false;
                }
            }
        }

        let Some(state) = cluster.state_with_pending() else { return };
        let mut entries: Vec<Entry> = Vec::new();
        entries.extend(connectivity_entry(state, cluster.local(), local.0.iter(), Some(local.1).filter(|_| settled)));
        for (name, heartbeat) in heartbeats {
            let pings = Some(heartbeat.pings).filter(|_| settled);
            let unservable = expand_address_list(state, &heartbeat.unservable);
            entries.extend(connectivity_entry(state, name, unservable.iter(), pings));
        }

        for entry in entries {
            cluster.propose(entry);
        }
    }

    /// Returns the next time at which the DC has work without any other input: groups remain to be planned, or a ping
    /// count will have been stable for a lease (R-MEM-9). Returns `None` if this node is not the DC.
    pub(crate) fn next_deadline(&self, cluster: &Cluster) -> Option<Timestamp> {
        let lease = cluster.config().cluster.timing.lease();
        let ends = self.ping_counts.values().map(|(_, since)| *since + lease);
        let settled = ends.filter(|at| *at > cluster.last_wake_at());
        settled.chain(self.planning_deadline(cluster)).filter(|_| cluster.is_dc()).min()
    }

    /// Returns the scheduler's view of which nodes are available.
    pub(crate) fn alive(&self, cluster: &Cluster) -> LiveView {
        let mut alive: BTreeSet<NodeName> =
            cluster.other_nodes().filter(|name| cluster.is_reachable(name)).cloned().collect();
        alive.insert(cluster.local().clone());
        let (leaving, read_only_nodes) = (cluster.leaving().clone(), read_only_nodes(cluster));
        let (quarantined, foreign) = (self.quarantined_nodes(cluster), cluster.foreign_addresses());
        LiveView {
            alive,
            leaving,
            without_disk: read_only_nodes,
            quarantined,
            foreign,
            blocked_ports: cluster.blocked_failbacks(),
            model: cluster.planning_model(),
        }
    }

    /// Forgets a node that ha.cf no longer names.
    pub(crate) fn forget_node(&mut self, node: &NodeName) {
        self.ping_counts.remove(node);
        self.flaps.forget_node(node);
    }
}

/// Returns the entry that updates a node's connectivity in the cluster state, if it has changed. `pings` is `None`
/// while the counts are not stable.
fn connectivity_entry<'a>(
    state: &ClusterState,
    name: &NodeName,
    unservable: impl Iterator<Item = &'a ResourceId> + Clone,
    pings: Option<(u16, u16)>,
) -> Option<Entry> {
    let node = state.nodes.get(name).filter(|node| node.member == MemberState::Admitted)?;
    let pings = pings.unwrap_or(node.pings);
    let configured = unservable.filter(|id| state.model.resource(id).is_some());
    if node.pings == pings && node.unservable.iter().eq(configured.clone()) {
        return None;
    }

    let unservable: BTreeSet<ResourceId> = configured.cloned().collect();
    let differs = node.unservable != unservable || node.pings != pings;
    differs.then(|| Entry::Connectivity { node: name.clone(), unservable, pings })
}
