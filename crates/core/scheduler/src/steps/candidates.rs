//! Lists every node for one group, with its obstacle and its tier.

use super::{NodeInfo, Planner};
use crate::Cause;
use crate::Obstacle;
use crate::eligible::{Eligibility, NodeTier};
use crate::obstacle_search::obstacle_for_group;
use alloc::vec::Vec;
use hearth_types::{GroupSpec, NodeName};

/// A node that a group might run on.
pub(super) struct Candidate {
    pub(super) node: NodeName,
    /// The index of the node in the cluster state; `None` if ha.cf lacks it.
    pub(super) index: Option<usize>,
    /// The position of the node in the group's list of nodes. All unlisted nodes share the position after the last.
    pub(super) rank: usize,
    pub(super) obstacle: Option<Obstacle>,
    /// The tier of the node for this group alone. It is meaningful only if there is no obstacle.
    pub(super) tier: NodeTier,
}

impl Candidate {
    /// Returns true if the group could run there, but has failed there too often.
    fn has_soft_failure(&self) -> bool {
        self.obstacle.as_ref().is_some_and(|obstacle| obstacle.eviction() == Some(Cause::MonitorFailed))
    }
}

/// Returns the best tier among the candidates that have no obstacle.
pub(super) fn best_tier(candidates: &[Candidate]) -> Option<NodeTier> {
    candidates.iter().filter(|candidate| candidate.obstacle.is_none()).map(|candidate| candidate.tier).max()
}

impl Planner<'_> {
    /// Returns every node as a candidate for the group, with the group's preferred nodes first. Repeated monitor
    /// failures do not count as an obstacle if no other node is left.
    pub(super) fn candidates(&self, group: &GroupSpec) -> Vec<Candidate> {
        let mut candidates = self.nodes_with_obstacles(group);
        let current = self.cluster_state.assignments.get(&group.id).map(|assignment| &assignment.node);

        // If every node has an obstacle, allow those whose only obstacle is repeated monitor failures. A group that is
        // already on such a node is restarted there instead, so that it does not bounce between nodes.
        let all_have_obstacles = candidates.iter().all(|candidate| candidate.obstacle.is_some());
        if all_have_obstacles
            && !candidates.iter().any(|candidate| candidate.has_soft_failure() && Some(&candidate.node) == current)
        {
            candidates
                .iter_mut()
                .filter(|candidate| candidate.has_soft_failure())
                .for_each(|candidate| candidate.obstacle = None);
        }

        let owner = current.filter(|owner| {
            candidates.iter().any(|candidate| candidate.node == **owner && candidate.obstacle.is_none())
        });
        let groups = [group];
        let eligibility = Eligibility::new(&self.cluster_state, self.view, &groups, owner.as_slice());
        for candidate in candidates.iter_mut().filter(|candidate| candidate.obstacle.is_none()) {
            candidate.tier = eligibility.tier(&candidate.node);
        }
        candidates
    }

    /// Returns every node with its obstacle, but without a tier.
    pub(super) fn nodes_with_obstacles(&self, group: &GroupSpec) -> Vec<Candidate> {
        let preferred = &group.preferred_nodes;
        let candidate = |node: &NodeInfo, index: Option<usize>, rank: usize| {
            let obstacle = obstacle_for_group(&node.obstacles, &self.cluster_state, self.view, group, &node.name);
            Candidate { node: node.name.clone(), index, rank, obstacle, tier: NodeTier::default() }
        };

        let mut candidates: Vec<Candidate> = Vec::with_capacity(self.nodes.len());
        for (rank, name) in preferred.iter().enumerate() {
            // `nobody` ends a list, unless a node has that name.
            let is_node = !name.is_nobody() || self.cluster_state.nodes.contains_key(name);
            if is_node && !preferred[..rank].contains(name) {
                let position = self.nodes.iter().position(|node| node.name == *name);
                candidates.push(match position {
                    Some(index) => candidate(&self.nodes[index], position, rank),
                    None => candidate(&self.node_info(name), None, rank),
                });
            }
        }
        let others = self.nodes.iter().enumerate().filter(|(_, node)| !preferred.contains(&node.name));
        candidates.extend(others.map(|(index, node)| candidate(node, Some(index), preferred.len())));
        candidates
    }
}
