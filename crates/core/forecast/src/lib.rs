//! Predicts what the loss of each node would do to each group. [`dry_run`] predicts the agent calls that a change would cause.
//!
//! The crate has no rules of its own. It passes the evidence that a power loss would produce to the takeover decision,
//! and applies the resulting entries to a copy of the cluster state. It then asks the planner where the groups would
//! go. `hearth status` does this for the live cluster state, and `hearth check` for a [`HealthyPreview`] of a healthy
//! cluster.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod cache;
mod change;
mod choice;
pub mod dry_run;
mod preview;
mod readiness;
mod risk;
mod summary;
mod takeover;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use alloc::{format, vec};
use hearth_api::LossView;
use hearth_cib::ClusterState;
use hearth_config::ClusterConfig;
use hearth_model::graph::NodeCheck;
use hearth_scheduler::{Destination, DestinationBlocker, LiveView, Obstacle, destinations};
use hearth_types::{GroupId, GroupSpec, NodeName};

pub use change::groups_stranded_by;
pub use preview::HealthyPreview;
pub use readiness::{Watchdog, cannot_fence_value, move_objection, readiness_risk};
pub use risk::Risk;
pub use summary::{describe_choice, protection_summary, status_summary};
pub use takeover::{releases_data_unfenced, takeover_policy};

use cache::ModelCache;
use takeover::TakeoverOutcome;

/// The inputs of a forecast.
#[derive(Clone, Copy)]
pub struct ForecastInputs<'a> {
    /// The settings of ha.cf.
    pub settings: &'a ClusterConfig,
    /// The cluster state, which includes what each node has reported about ping nodes, checks, agents and fence devices.
    pub cluster_state: &'a ClusterState,
    /// The planner's other inputs.
    pub view: &'a LiveView,
    /// The watchdog that each node has armed.
    pub watchdogs: &'a BTreeMap<NodeName, Watchdog>,
    /// True if the peer's own ha.cf has the fence devices for this node, which `settings` omits.
    pub peer_has_own_devices: bool,
    /// True if a node loses only its daemon and still answers on the network, and false if it loses power.
    pub is_host_up: bool,
}

/// The effect of the loss of one node on one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeLoss {
    /// The node that is lost.
    pub node: NodeName,
    /// The node that the planner would choose for the group.
    pub successor: Option<NodeName>,
    /// Why the group would be down or impaired; `None` if it would fail over.
    pub risk: Option<Risk>,
}

/// The effects of the loss of each node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Forecast {
    /// For each group, in the order of the model, the node losses that would move or stop it. The loss of the group's
    /// owner comes first.
    pub groups: Vec<Vec<NodeLoss>>,
}

impl NodeLoss {
    /// Returns the effect of this node loss in the form that the status shows. The remedy is derived from `state`.
    pub fn to_status_view(&self, state: &ClusterState, group: &GroupSpec) -> LossView {
        LossView {
            node: self.node.to_string(),
            successor: self.successor.as_ref().map(ToString::to_string),
            reason: self.risk.as_ref().map(|risk| risk.reason(&self.node)),
            remedy: self.risk.as_ref().and_then(|risk| risk.remedy(state, group, &self.node)),
            is_configured: self.risk.as_ref().is_some_and(Risk::is_due_to_config),
            is_uncertain: self.risk.as_ref().is_some_and(Risk::is_uncertain),
        }
    }
}

impl Forecast {
    /// Returns each risk with the index of its group and its loss.
    pub fn risks(&self) -> impl Iterator<Item = (usize, &NodeLoss, &Risk)> {
        let losses =
            self.groups.iter().enumerate().flat_map(|(index, losses)| losses.iter().map(move |loss| (index, loss)));
        losses.filter_map(|(index, loss)| Some((index, loss, loss.risk.as_ref()?)))
    }
}

/// Returns the groups of a node that could not be moved away because the other nodes have obstacles or failing tests, each with a
/// description of the obstacle. Unlike the loss of a node, a planned move needs no fencing and does not reduce the
/// number of voters.
pub fn groups_stranded_without<'a>(
    state: &'a ClusterState,
    view: &LiveView,
    node: &NodeName,
) -> Vec<(&'a GroupSpec, String)> {
    let stranded = |(group, destination): (&'a GroupSpec, Destination)| {
        let is_owner = state.assignments.get(&group.id).is_some_and(|assignment| assignment.node == *node);
        let successor = destination.node.as_ref().filter(|_| is_owner);
        if let Some(risk) = successor.and_then(|other| move_objection(state, group, node, other)) {
            return Some((group, risk.reason(node)));
        }
        match destination.blocker.filter(|_| is_owner && !group.is_instance() && destination.members == 0)? {
            DestinationBlocker::Obstacle(other, obstacle) => Some((group, format!("{other} {obstacle}"))),
            _ => None,
        }
    };
    state.model.groups.iter().zip(destinations_without(state, view, node)).filter_map(stranded).collect()
}

/// Returns the groups of a node that no other node would be ready to run after its clean shutdown. A group that the configuration confines to
/// the node is not among them, because it can never have another.
pub fn groups_without_other_node<'a>(
    settings: &ClusterConfig,
    state: &'a ClusterState,
    view: &LiveView,
    node: &NodeName,
) -> Vec<&'a GroupSpec> {
    let is_stranded = |(group, destination): &(&GroupSpec, Destination)| {
        let is_owner = state.assignments.get(&group.id).is_some_and(|assignment| assignment.node == *node);
        let objects = |other| readiness_risk(state, group, other).is_some();
        let is_wanted = !group.is_instance() && !state.overrides.enabled_members(group).is_empty();
        is_owner && is_wanted && destination.node.as_ref().is_none_or(objects)
    };
    let groups = state.model.groups.iter().zip(destinations_without(state, view, node));
    let (watchdogs, mut confined) = (&BTreeMap::new(), None);
    let inputs = ForecastInputs {
        settings,
        cluster_state: state,
        view,
        watchdogs,
        peer_has_own_devices: false,
        is_host_up: false,
    };
    let stranded = groups.filter(is_stranded).map(|(group, _)| group);
    stranded
        .filter(|group| {
            !confined.get_or_insert_with(|| inputs.groups_confined_to(node, &ModelCache::default())).contains(&group.id)
        })
        .collect()
}

fn destinations_without(state: &ClusterState, view: &LiveView, node: &NodeName) -> Vec<Destination> {
    let mut view = view.clone();
    view.alive.remove(node);
    destinations(&takeover::state_after_confirm_off(state, node), &view, |_, _| false)
}

impl ForecastInputs<'_> {
    /// Computes the forecast for the groups that have a node. It costs one placement for each node that runs anything.
    pub fn forecast(&self) -> Forecast {
        self.forecast_with(&ModelCache::default())
    }

    fn forecast_with(&self, cache: &ModelCache) -> Forecast {
        let state = self.cluster_state;
        let mut groups = vec![Vec::new(); state.model.groups.len()];
        for node in state.node_order.iter().filter(|node| state.is_admitted(node) && self.view.alive.contains(*node)) {
            for (index, loss) in self.group_losses(node, cache) {
                let is_owner = self.owner(&state.model.groups[index]) == Some(node);
                let position = if is_owner { 0 } else { groups[index].len() };
                groups[index].insert(position, loss);
            }
        }
        Forecast { groups }
    }

    fn owner(&self, group: &GroupSpec) -> Option<&NodeName> {
        self.cluster_state.assignments.get(&group.id).map(|assignment| &assignment.node)
    }

    /// Returns true if a failed start keeps a group off a node, and would be retried once the group runs nowhere.
    fn would_retry_start(&self, group: &GroupSpec, node: &NodeName) -> bool {
        let (state, policy) = (self.cluster_state, &self.view.model.failure_policy);
        state.is_admitted(node)
            && !state.overrides.standby.contains_key(node)
            && group.resources.iter().any(|member| state.is_banned_by_failed_start(policy, &member.id, node))
            && group.resources.iter().all(|member| state.blocking_failure(policy, &member.id, node).is_none())
    }

    /// Returns the groups that the loss of a node would affect, by their indices.
    fn group_losses(&self, lost: &NodeName, cache: &ModelCache) -> Vec<(usize, NodeLoss)> {
        let groups = &self.cluster_state.model.groups;
        let is_enabled = |group: &GroupSpec| !self.cluster_state.overrides.enabled_members(group).is_empty();
        let running =
            || groups.iter().enumerate().filter(|(_, group)| self.owner(group).is_some() && is_enabled(group));
        let loss = |successor: Option<NodeName>, risk: Option<Risk>| NodeLoss { node: lost.clone(), successor, risk };

        let (after, blocking_risk) = match self.predict_takeover(lost) {
            TakeoverOutcome::Halts(risk) => {
                return running().map(|(index, _)| (index, loss(None, Some(risk.clone())))).collect();
            }
            TakeoverOutcome::Continues { after, blocking_risk } => (after, blocking_risk),
        };
        if running().all(|(_, group)| self.owner(group) != Some(lost)) {
            return Vec::new();
        }

        let mut view = self.view.clone();
        view.alive.remove(lost);
        let is_held = |group: &GroupSpec, node: &NodeName| match &after {
            Some(after) => self.owner(group) == Some(lost) && after.check_no_second_owner(group, node).is_err(),
            None => true,
        };
        let predicted =
            cache.destinations(&takeover::state_after_confirm_off(self.cluster_state, lost), &view, is_held);
        let mut outcome =
            LossOutcome { inputs: self, cache, lost, destinations: &predicted, blocking_risk, confined_groups: None };

        // A clone survives as long as one instance in the same role does.
        let is_served = |(_, destination): &(&GroupSpec, &Destination)| destination.members > 0;
        let served: BTreeSet<_> =
            groups.iter().zip(&*predicted).filter(is_served).filter_map(|(group, _)| group.clone_role()).collect();

        let mut losses = Vec::new();
        for (index, group) in running() {
            let Destination { node, members, .. } = &predicted[index];
            let is_whole = *members >= expected_members(self.cluster_state, group);
            let is_covered = *members == 0 && group.clone_role().is_some_and(|role| served.contains(&role));
            if !is_covered && (node.as_ref() != self.owner(group) || !is_whole) {
                losses.push((index, loss(node.clone(), outcome.risk(index, groups.len()))));
            }
        }
        losses
    }
}

/// Returns the number of members that should survive. A member that has just been disabled is still included in the assignment.
fn expected_members(state: &ClusterState, group: &GroupSpec) -> usize {
    state.included_members(group).len().min(state.overrides.enabled_members(group).len())
}

/// The planner's result for the loss of one node.
struct LossOutcome<'a> {
    inputs: &'a ForecastInputs<'a>,
    cache: &'a ModelCache,
    lost: &'a NodeName,
    destinations: &'a [Destination],
    /// Why resources of the lost node may not start elsewhere.
    blocking_risk: Risk,
    /// The groups that the configuration allows only on the lost node. They are computed on first use.
    confined_groups: Option<BTreeSet<GroupId>>,
}

impl LossOutcome<'_> {
    /// Returns the risk of the group with this index. `depth` bounds the chain of predecessors, because orders may form
    /// a cycle.
    fn risk(&mut self, index: usize, depth: usize) -> Option<Risk> {
        let state = self.inputs.cluster_state;
        let (group, Destination { node, members, blocker }) = (&state.model.groups[index], &self.destinations[index]);
        let is_whole = *members >= expected_members(state, group);
        match blocker {
            Some(DestinationBlocker::Held) => return Some(self.blocking_risk.clone()),
            Some(DestinationBlocker::Unmanaged) => return Some(Risk::Unmanaged),
            Some(DestinationBlocker::Predecessor(predecessor)) => {
                let position = state.model.group_position(predecessor).filter(|_| depth > 0);
                let assigned = position.filter(|index| self.inputs.owner(&state.model.groups[*index]).is_some());
                if let Some(risk) = assigned.and_then(|index| self.risk(index, depth - 1)) {
                    return Some(risk);
                }
            }
            Some(DestinationBlocker::Obstacle(node, obstacle)) if is_whole && *members > 0 => {
                return Some(Risk::LastResort { node: node.clone(), obstacle: obstacle.clone() });
            }
            None if is_whole => {
                return node
                    .as_ref()
                    .and_then(|node| self.ping_risk(node).or_else(|| readiness_risk(state, group, node)));
            }
            _ => {}
        }

        let confined =
            self.confined_groups.get_or_insert_with(|| self.inputs.groups_confined_to(self.lost, self.cache));
        Some(match blocker {
            _ if !is_whole && confined.contains(&group.id) => Risk::Confined,
            Some(DestinationBlocker::Unscored(_) | DestinationBlocker::Constraints)
                if self.awaits_primary_election() =>
            {
                Risk::AgentElects
            }
            Some(DestinationBlocker::Obstacle(_, Obstacle::CheckFails(check, reason)))
                if NodeCheck::finds_replica(check, reason) =>
            {
                Risk::AgentElects
            }
            Some(DestinationBlocker::Unscored(node)) => Risk::Unscored { node: node.clone() },
            Some(DestinationBlocker::Obstacle(node, obstacle)) if self.inputs.would_retry_start(group, node) => {
                Risk::LastResort { node: node.clone(), obstacle: obstacle.clone() }
            }
            Some(DestinationBlocker::Obstacle(node, obstacle)) => {
                Risk::StandbyObstacle { node: node.clone(), obstacle: obstacle.clone() }
            }
            _ => Risk::Constraints,
        })
    }

    /// Returns a risk if the successor reaches fewer ping nodes than the lost node, because clients may not reach it either.
    fn ping_risk(&self, successor: &NodeName) -> Option<Risk> {
        let pings = |node: &NodeName| self.inputs.cluster_state.nodes.get(node).map_or((0, 0), |info| info.ping_counts);
        let (reached, total) = pings(successor);
        (total > 0 && reached < pings(self.lost).0).then(|| Risk::FewerPings {
            node: successor.clone(),
            reached,
            total,
        })
    }

    /// Returns true if MariaDB would have no primary yet. Its agent scores the replicas only after the primary has gone.
    fn awaits_primary_election(&self) -> bool {
        let mut groups = self.inputs.cluster_state.model.groups.iter().zip(self.destinations);
        groups.any(|(group, destination)| {
            matches!(destination.blocker, Some(DestinationBlocker::Unscored(_)))
                && group.resources[0].agent == "ocf:heartbeat:mariadb"
        })
    }
}
