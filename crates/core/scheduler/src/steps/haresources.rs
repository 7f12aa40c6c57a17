//! Chooses the node for a group of haresources. The group's list of nodes becomes a score for each node, and
//! `auto_failback` determines its stickiness.
//!
//! Such a group has no constraints on other groups. The scoring engine would only compare the [`NodeRank`] of each node
//! in the best tier, so the planner does that directly.

use super::candidates::{Candidate, best_tier};
use super::messages::tier_change_reason;
use super::{Planner, conditions};
use crate::Cause;
use crate::eligible::TierDeficit;
use crate::score::NodeRank;
use crate::targets::{GroupTarget, permitted_members};
use hearth_model::Score;
use hearth_types::{AutoFailback, GroupSpec, NodeName};

/// The score that a node gains for each position by which it precedes the end of the group's node list.
const SCORE_PER_POSITION: i64 = 2;
/// The stickiness of a group with `auto_failback on`. It is too weak to prevent a failback, and only keeps the group
/// from moving between nodes that haresources does not list for it.
const WEAK_STICKINESS: i64 = 1;

impl Planner<'_> {
    /// Returns the target node of a group that resources.crm does not define.
    pub(super) fn haresources_target(&self, group: &GroupSpec) -> GroupTarget {
        let candidates = self.candidates(group);
        let current = self.cluster_state.assignments.get(&group.id).map(|assignment| &assignment.node);
        let owner = candidates.iter().find(|candidate| Some(&candidate.node) == current);

        let tier = best_tier(&candidates);
        let eligible =
            candidates.iter().filter(|candidate| candidate.obstacle.is_none() && Some(candidate.tier) == tier);
        let best = eligible.min_by_key(|candidate| self.rank_candidate(group, candidate, current));

        // Only a fault moves a group with a broken script, because its stop will fail.
        let is_faultless = |owner: &Candidate| {
            !matches!(
                tier.and_then(|best| owner.tier.deficit(best)),
                Some(TierDeficit::Pings { .. } | TierDeficit::Unrepaired)
            )
        };
        let chosen = match owner.and_then(|owner| owner.obstacle.as_ref()) {
            Some(obstacle) if obstacle.eviction().is_none() => owner,
            Some(obstacle) if !obstacle.is_immediate() => best.or(owner),
            None if owner.is_some_and(is_faultless) && self.cluster_state.broken_script(&group.id).is_some() => owner,
            _ => best,
        };
        let Some(chosen) = chosen else { return GroupTarget::default() };

        let move_reason = || match owner {
            None => (Cause::Placed, self.initial_reason(group, chosen, &candidates)),
            Some(owner) => tier_change_reason((&owner.node, owner.tier), (&chosen.node, chosen.tier))
                .unwrap_or_else(|| (Cause::Failback, conditions::failback_reason(&chosen.node))),
        };
        GroupTarget {
            node: Some(chosen.node.clone()),
            node_index: chosen.index,
            members: permitted_members(&self.cluster_state, group),
            move_reason: (Some(&chosen.node) != current).then(move_reason),
            ..GroupTarget::default()
        }
    }

    fn rank_candidate(&self, group: &GroupSpec, candidate: &Candidate, current: Option<&NodeName>) -> NodeRank {
        let is_current = Some(&candidate.node) == current;
        // An operator's move suspends failback, even while it cannot be carried out. With priorities, the tier decides
        // on a failback.
        let fails_back = self.cluster_state.model.auto_failback == AutoFailback::On
            && !self.view.model.graph.priorities().contains_key(&group.id)
            && !self.cluster_state.placements.contains_key(&group.id);

        let preference = SCORE_PER_POSITION * (group.preferred_nodes.len() - candidate.rank) as i64;
        let score = match (is_current, fails_back) {
            (true, false) => Score::MUST,
            (true, true) => Score::new(preference + WEAK_STICKINESS),
            (false, _) => Score::new(preference),
        };
        let order = candidate.index.unwrap_or(usize::MAX);
        NodeRank::new(score, self.nodes.get(order).map_or(0, |node| node.group_count), is_current, order)
    }
}
