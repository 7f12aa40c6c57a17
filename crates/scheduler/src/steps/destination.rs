//! Predicts the final node of each group after all planned steps, assuming that every operation succeeds.

use super::Planner;
use crate::LiveView;
use crate::management::management_mode;
use crate::targets::facts::promotion_score;
use crate::targets::{GroupTarget, missing_predecessor, propagate_stops};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_cib::ClusterState;
use hearth_model::graph::Management;
use hearth_types::{GroupId, GroupSpec, NodeName};

/// The predicted final placement of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Destination {
    /// The node that the planner chooses.
    pub node: Option<NodeName>,
    /// The number of leading members that will run there.
    pub members: usize,
    /// Why the group, or part of it, will not run properly.
    pub blocker: Option<DestinationBlocker>,
}

/// Why a group will not run properly at its destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DestinationBlocker {
    /// The group is unmanaged or in maintenance, so it is not started.
    Unmanaged,
    /// The caller's `is_held` prevents the start.
    Held,
    /// This predecessor must be running first, and will not be.
    Predecessor(GroupId),
    /// This node should run the group but has an obstacle. The text is phrased to follow the node's name.
    Obstacle(NodeName, String),
    /// The group is a promoted role, and the instance on this node has a negative promotion score or none.
    Unscored(NodeName),
    /// The group's constraints allow no node.
    Constraints,
}

/// Returns the destination of every group, in the order of the model. A group of haresources that is already assigned
/// stays on its node.
///
/// `is_held` is called for each group that would start on a node. If it returns true, neither the group nor its
/// dependents start.
pub fn destinations(
    state: &ClusterState,
    view: &LiveView,
    is_held: impl Fn(&GroupSpec, &NodeName) -> bool,
) -> Vec<Destination> {
    let mut planner = Planner::new(state, view);
    planner.prepare_shared_facts(None);
    let groups = &state.model.groups;
    let mut destinations: Vec<Destination> = groups.iter().map(|group| planner.destination(group, &is_held)).collect();

    let targets = Arc::make_mut(&mut planner.targets);
    for (group, destination) in groups.iter().zip(&destinations) {
        targets
            .entry(group.id.clone())
            .and_modify(|target| (target.running, target.is_migrating_live) = (destination.members, false));
    }

    let running = |id: &GroupId| {
        let Some(index) = state.model.group_position(id) else { return 0 };
        let stays = state
            .assignments
            .get(id)
            .is_some_and(|assignment| Some(&assignment.node) == destinations[index].node.as_ref());
        if stays { state.included_members(&groups[index]).len() } else { 0 }
    };
    propagate_stops(targets, targets.keys().cloned().collect(), running);

    let lacking = |group: &GroupSpec| {
        let target = targets.get(&group.id)?;
        Some((target.running, missing_predecessor(target, targets, running(&group.id))?.group.clone()))
    };
    let lacking: Vec<Option<(usize, GroupId)>> = groups.iter().map(lacking).collect();
    for (destination, lacking) in destinations.iter_mut().zip(lacking) {
        if let Some((members, predecessor)) = lacking.filter(|(members, _)| *members < destination.members) {
            (destination.members, destination.blocker) = (members, Some(DestinationBlocker::Predecessor(predecessor)));
        }
    }
    destinations
}

impl Planner<'_> {
    /// Returns the destination of a group, without regard to its predecessors.
    fn destination(&mut self, group: &GroupSpec, is_held: &impl Fn(&GroupSpec, &NodeName) -> bool) -> Destination {
        let current = self.cluster_state.assignments.get(&group.id).map(|assignment| assignment.node.clone());
        let scored = self.targets.get(&group.id).map(|target| GroupTarget {
            node: target.node.clone(),
            members: target.members,
            ..GroupTarget::default()
        });

        let is_managed = management_mode(&self.cluster_state, self.view, group) == Management::Managed;
        let must_wait = |node| self.obstacle_on_node(group, node).is_some_and(|obstacle| obstacle.eviction.is_none());
        if current.as_ref().is_some_and(|node| scored.is_none() || !is_managed || must_wait(node)) {
            return Destination { node: current, members: self.assigned_members(group), blocker: None };
        }
        if !is_managed {
            return Destination { blocker: Some(DestinationBlocker::Unmanaged), ..Destination::default() };
        }

        let GroupTarget { node, node_index: index, members, .. } =
            scored.unwrap_or_else(|| self.haresources_target(group));
        let Some(node) = node else {
            return Destination { blocker: Some(self.blocker(group)), ..Destination::default() };
        };

        let moves = current.as_ref() != Some(&node);
        if moves && is_held(group, &node) {
            return Destination { node: Some(node), members: 0, blocker: Some(DestinationBlocker::Held) };
        }
        if let Some(index) = index {
            self.nodes[index].group_count += 1;
        }

        // The last remaining node gets a group even if the group has failed there repeatedly, and gets part of a group
        // if a member has failed there. Report that obstacle along with the destination. A quarantine is not reported,
        // because it does not prevent the failover.
        let obstacle = self.obstacle_on_node(group, &node).filter(|_| moves && !group.is_instance());
        Destination {
            blocker: obstacle.map(|obstacle| DestinationBlocker::Obstacle(node.clone(), obstacle.text)),
            node: Some(node),
            members,
        }
    }

    /// Returns the reason why a group has no node. The most recently lost node is not given as the reason, because the
    /// forecast assumes its loss.
    fn blocker(&self, group: &GroupSpec) -> DestinationBlocker {
        let candidates = self.nodes_with_obstacles(group).into_iter();
        let obstacles = candidates.filter_map(|candidate| {
            Some((candidate.node, candidate.obstacle.filter(|obstacle| !obstacle.is_due_to_config())?))
        });
        let last_loss = self.cluster_state.nodes.values().map(|node| node.lost_at_index).max();
        let is_newest_loss =
            |node: &NodeName| self.cluster_state.nodes.get(node).map(|info| info.lost_at_index) == last_loss;
        let mut obstacles = obstacles.filter(|(node, obstacle)| !(obstacle.is_node_loss && is_newest_loss(node)));
        if let Some((node, obstacle)) = obstacles.next() {
            return DestinationBlocker::Obstacle(node, obstacle.text);
        }

        let name = group.resources[0].primitive();
        let is_unscored = |node: &&NodeName| {
            let score = promotion_score(&self.cluster_state, self.view.model.rules.model(), name, node);
            self.cluster_state.is_admitted(node)
                && !self.cluster_state.model.is_witness(node)
                && score.is_none_or(|score| score.value() < 0)
        };
        match self.cluster_state.node_order.iter().find(is_unscored).filter(|_| group.resources[0].is_promoted_role()) {
            Some(node) => DestinationBlocker::Unscored(node.clone()),
            None => DestinationBlocker::Constraints,
        }
    }
}
