//! The duties of the DC: it keeps the cluster state in line with what is known about the nodes, and proposes the plan.

pub(crate) mod admission;
mod adoption;
mod configuration;
mod connectivity;
mod drains;
pub(crate) mod entry_events;
pub(crate) mod failure_expiry;
pub(crate) mod flap_damping;
pub(crate) mod last_resort;
pub(crate) mod node_loss;
mod placement_expiry;
pub(crate) mod plans;
mod throttle;

use crate::cluster::Cluster;
use crate::dc::failure_expiry::FailureAges;
use crate::dc::flap_damping::FlapDamping;
use crate::dc::placement_expiry::AcceptedFailures;
use crate::dc::plans::PlanningState;
use crate::requests::Requests;
use hearth_cib::{ClusterState, DATA_RETURN_AUTHOR, Entry};
use hearth_scheduler::LiveView;
use hearth_types::{EpochName, Index, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The state that a node keeps while it is the DC.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Dc {
    /// The inputs for which the last plan was made.
    last_plan_inputs: Option<(Index, LiveView, EpochName)>,
    /// The number of ping nodes that each node reaches, and the time from which that number counts as stable.
    ping_counts: BTreeMap<NodeName, (u16, Timestamp)>,
    failure_ages: FailureAges,
    /// The nodes and resources that are flapping.
    flap_damping: FlapDamping,
    /// The last applied entry when the drains in progress were last evaluated.
    drains_checked_at: Option<Index>,
    /// The number of placements that have been requested from the driver.
    placement_count: u64,
    accepted_failures: AcceptedFailures,
    /// The groups that remain to be planned.
    planning: PlanningState,
    /// The digest of the configured resources, and the index at which this DC saw it change.
    config_change: Option<(u64, Index)>,
}

/// Getters for the other modules of the controller.
impl Dc {
    pub(crate) fn failure_ages(&self) -> &FailureAges {
        &self.failure_ages
    }

    pub(crate) fn flap_damping(&self) -> &FlapDamping {
        &self.flap_damping
    }

    pub(crate) fn planning(&self) -> &PlanningState {
        &self.planning
    }
}

fn read_only_nodes(cluster: &Cluster) -> BTreeSet<NodeName> {
    let names = cluster.config().cluster.nodes.iter();
    names.filter(|name| cluster.peer_cannot_write(name)).cloned().collect()
}

/// Proposes the action graph if the cluster state lacks a current one. That happens after the upgrade of an old stored
/// state, and when the fence devices have changed.
pub(crate) fn propose_graph(cluster: &mut Cluster) {
    if let Some(entry) = cluster.state_with_pending().and_then(|state| cluster.missing_graph_entry(state)) {
        cluster.propose(entry);
    }
}

/// Requests the return of each waiting data group to the node that used the data last, once that node has rejoined (R-TAKE-21).
pub(crate) fn propose_data_returns(cluster: &mut Cluster, requests: &mut Requests) {
    for (group, node) in cluster.data_owners().clone() {
        let is_due =
            |state: &ClusterState| state.check_node_assignable(&node).is_ok() && !state.placements.contains_key(&group);
        if cluster.state_with_pending().is_some_and(is_due) {
            let (request, by) = (requests.next_request(cluster), DATA_RETURN_AUTHOR.into());
            cluster.propose(Entry::Move { request, groups: vec![group], to: Some(node), away_from: None, by });
        }
    }
}

impl Dc {
    /// Returns the next time at which the DC has work without any other input: groups remain to be planned, or a ping
    /// count will have been stable for a lease (R-MEM-9). Returns `None` if this node is not the DC.
    pub(crate) fn next_deadline(&self, cluster: &Cluster) -> Option<Timestamp> {
        let lease = cluster.config().cluster.timing.lease();
        let ends = self.ping_counts.values().map(|(_, since)| *since + lease);
        let settled = ends.filter(|at| *at > cluster.last_wake_at());
        settled.chain(self.planning_deadline(cluster)).filter(|_| cluster.is_dc()).min()
    }

    /// Returns the scheduler's view of which nodes are available.
    pub(crate) fn live_view(&self, cluster: &Cluster) -> LiveView {
        let mut alive: BTreeSet<NodeName> =
            cluster.other_nodes().filter(|name| cluster.is_reachable(name)).cloned().collect();
        alive.insert(cluster.local().clone());
        let (leaving, read_only_nodes) = (cluster.leaving().clone(), read_only_nodes(cluster));
        let (quarantined, foreign_addresses) = (self.quarantined_nodes(cluster), cluster.foreign_addresses());
        LiveView {
            alive,
            leaving,
            without_disk: read_only_nodes,
            quarantined,
            foreign_addresses,
            blocked_ports: cluster.blocked_failbacks(),
            data_owners: cluster.data_owners().clone(),
            fence_targets: cluster.fence_targets(),
            model: cluster.planning_model(),
        }
    }

    /// Forgets a node that ha.cf no longer names.
    pub(crate) fn forget_node(&mut self, node: &NodeName) {
        self.flap_damping.forget_node(node);
    }
}
