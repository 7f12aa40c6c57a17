//! Lists every node for one group, with its obstacle and its tier.

use super::{Node, Planner};
use crate::Cause;
use crate::eligible::{Eligibility, Tier};
use crate::verdict::{Obstacle, obstacle_by};
use alloc::vec::Vec;
use hearth_types::{GroupSpec, NodeName};

/// A node that a group might run on.
pub(super) struct Candidate {
    pub(super) node: NodeName,
    /// The index of the node in the cluster state; `None` if ha.cf lacks it.
    pub(super) at: Option<usize>,
    /// The position of the node in the group's list of nodes. All unlisted nodes share the position after the last.
    pub(super) rank: usize,
    pub(super) obstacle: Option<Obstacle>,
    /// The tier of the node for this group alone. It has a meaning only if there is no obstacle.
    pub(super) tier: Tier,
}

impl Candidate {
    /// Returns true if the group could run there, but has failed there too often.
    fn is_worn(&self) -> bool {
        self.obstacle.as_ref().is_some_and(|obstacle| obstacle.leave == Some(Cause::MonitorFailed))
    }
}

/// Returns the best tier among the candidates that have no obstacle.
pub(super) fn best_tier(candidates: &[Candidate]) -> Option<Tier> {
    candidates.iter().filter(|it| it.obstacle.is_none()).map(|it| it.tier).max()
}

impl Planner<'_> {
    /// Returns every node, the listed ones first. Repeated monitor failures are no obstacle if no other node is left.
    pub(super) fn candidates(&self, group: &GroupSpec) -> Vec<Candidate> {
        let mut all = self.nodes_with_obstacles(group);
        let current = self.record.assignments.get(&group.id).map(|assignment| &assignment.node);

        // A group that is on such a node already is restarted there, so that it does not bounce between nodes.
        let is_hopeless = all.iter().all(|candidate| candidate.obstacle.is_some());
        if is_hopeless && !all.iter().any(|it| it.is_worn() && Some(&it.node) == current) {
            all.iter_mut().filter(|candidate| candidate.is_worn()).for_each(|worn| worn.obstacle = None);
        }

        let owner = current.filter(|owner| all.iter().any(|it| it.node == **owner && it.obstacle.is_none()));
        let groups = [group];
        let eligibility = Eligibility::new(&self.record, self.view, &groups, owner.as_slice());
        for candidate in all.iter_mut().filter(|it| it.obstacle.is_none()) {
            candidate.tier = eligibility.tier(&candidate.node);
        }
        all
    }

    /// Returns every node with its obstacle, but without a tier.
    pub(super) fn nodes_with_obstacles(&self, group: &GroupSpec) -> Vec<Candidate> {
        let preferred = &group.preferred;
        let candidate = |node: &Node, at: Option<usize>, rank: usize| {
            let obstacle = obstacle_by(&node.general, &self.record, self.view, group, &node.name);
            Candidate { node: node.name.clone(), at, rank, obstacle, tier: Tier::default() }
        };

        let mut all: Vec<Candidate> = Vec::with_capacity(self.nodes.len());
        for (rank, name) in preferred.iter().enumerate() {
            // `nobody` ends a list, unless a node has that name.
            let is_node = !name.is_nobody() || self.record.nodes.contains_key(name);
            if is_node && !preferred[..rank].contains(name) {
                let known = self.nodes.iter().position(|node| node.name == *name);
                all.push(match known {
                    Some(at) => candidate(&self.nodes[at], known, rank),
                    None => candidate(&self.node(name), None, rank),
                });
            }
        }
        let others = self.nodes.iter().enumerate().filter(|(_, node)| !preferred.contains(&node.name));
        all.extend(others.map(|(at, node)| candidate(node, Some(at), preferred.len())));
        all
    }
}
