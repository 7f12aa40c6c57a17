//! Predicts the final node of each group after all planned steps, assuming that every operation succeeds.

use super::Planner;
use crate::LiveView;
use crate::Obstacle;
use crate::management::management_mode;
use crate::targets::facts::promotion_score;
use crate::targets::{GroupTarget, predict_targets};
use alloc::vec::Vec;
use core::cell::OnceCell;
use hearth_actions::{ActionGraph, BlockerKind, Control, Instance, Phase};
use hearth_cib::ClusterState;
use hearth_model::graph::{Action, Management};
use hearth_types::{GroupId, GroupSpec, NodeName, ResourceSpec};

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
    /// This node should run the group but has an obstacle.
    Obstacle(NodeName, Obstacle),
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
    DestinationSearch::default().run(state, view, is_held)
}

/// Repeats [`destinations`] for states that have the same resources and constraints, and derives their relations only once.
#[derive(Default)]
pub struct DestinationSearch(OnceCell<ActionGraph>);

impl DestinationSearch {
    /// Returns the result of [`destinations`].
    pub fn run(
        &self,
        state: &ClusterState,
        view: &LiveView,
        is_held: impl Fn(&GroupSpec, &NodeName) -> bool,
    ) -> Vec<Destination> {
        let mut planner = Planner::new(state, view);
        planner.confirm_clean_nodes();
        planner.targets = predict_targets(&planner.cluster_state, view).into();
        planner.describe_nodes();
        let mut destinations =
            Vec::from_iter(state.model.groups.iter().map(|group| planner.destination(group, &is_held)));

        let needs_predecessor = |(_, spec): (_, &ResourceSpec)| {
            let mut awaited = view.model.graph.edges(spec).into_iter().flat_map(|edges| &edges.start);
            spec.is_promoted_role() || awaited.any(|edge| edge.action == Action::Start)
        };
        if state.model.resources().any(needs_predecessor) {
            planner.exclude_unstartable_members(
                self.0.get_or_init(|| planner.empty_action_graph()).clone(),
                &mut destinations,
            );
        }
        destinations
    }
}

impl Planner<'_> {
    /// Reduces each destination to the members that will have their mandatory predecessors.
    fn exclude_unstartable_members(&self, mut actions: ActionGraph, destinations: &mut [Destination]) {
        let state = &self.cluster_state;
        let groups = || state.model.groups.iter().enumerate().filter(|(_, group)| self.targets.contains_key(&group.id));
        for (index, group) in groups() {
            let Destination { node: Some(node), members, .. } = &destinations[index] else { continue };
            let is_managed = management_mode(state, self.view, group) == Management::Managed;
            let stays = state.assignments.get(&group.id).is_some_and(|assignment| assignment.node == *node);
            let running = if stays { self.assigned_members(group) } else { 0 };
            for (position, member) in group.resources.iter().enumerate().take(*members) {
                let instance = Instance {
                    phase: if position < running { Phase::Running } else { Phase::Stopped },
                    is_wanted: true,
                    is_assigned: position < running,
                    control: if is_managed { Control::Managed } else { Control::Unmanaged },
                    ..Instance::stopped(node)
                };
                actions.set_instances(&member.id, Vec::from([instance]));
            }
        }
        actions.update();

        for (index, group) in groups() {
            let Some(node) = &destinations[index].node else { continue };
            let lacking = group.resources.iter().enumerate().find_map(|(position, member)| {
                let start = actions.verdict(&member.id, node)?.start.as_ref().filter(|start| !start.is_possible)?;
                let blocker =
                    start.outer_blocker.as_ref().filter(|blocker| blocker.kind == BlockerKind::Predecessor)?;
                Some((position, self.group_of(&blocker.resource)?.clone()))
            });
            if let Some((members, predecessor)) = lacking {
                destinations[index].members = members;
                destinations[index].blocker = Some(DestinationBlocker::Predecessor(predecessor));
            }
        }
    }

    /// Returns the destination of a group, without regard to its predecessors.
    fn destination(&mut self, group: &GroupSpec, is_held: &impl Fn(&GroupSpec, &NodeName) -> bool) -> Destination {
        let current = self.cluster_state.assignments.get(&group.id).map(|assignment| assignment.node.clone());
        let scored = self.targets.get(&group.id).map(|target| GroupTarget {
            node: target.node.clone(),
            members: target.members,
            ..GroupTarget::default()
        });

        let is_managed = management_mode(&self.cluster_state, self.view, group) == Management::Managed;
        let must_wait = |node| self.obstacle_on_node(group, node).is_some_and(|obstacle| obstacle.eviction().is_none());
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
            blocker: obstacle.map(|obstacle| DestinationBlocker::Obstacle(node.clone(), obstacle)),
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
        let mut obstacles = obstacles.filter(|(node, obstacle)| !(obstacle.is_node_loss() && is_newest_loss(node)));
        if let Some((node, obstacle)) = obstacles.next() {
            return DestinationBlocker::Obstacle(node, obstacle);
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
