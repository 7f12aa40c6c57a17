//! Scores a line of haresources: its list of nodes becomes a score for each, and `auto_failback` its stickiness.
//!
//! A line has no constraint on other groups. The scoring engine would only compare the [`Rank`] of each node in the best tier, so
//! the planner does that directly when it comes to the line.

use super::Planner;
use super::candidates::{Candidate, best_tier};
use super::since;
use super::words::leaves_for;
use crate::Cause;
use crate::score::Rank;
use crate::targets::{Target, permitted_members};
use crate::verdict::Obstacle;
use hearth_model::Score;
use hearth_types::{AutoFailback, GroupSpec, NodeName};

/// The score for each position by which a node precedes the unlisted ones.
const POSITION: i64 = 2;
/// The stickiness with `auto_failback on`. It only keeps a group from moving between nodes that the line does not list.
const WEAK_STICKINESS: i64 = 1;

impl Planner<'_> {
    /// Returns where a group that resources.crm does not define should be.
    pub(super) fn target_of_line(&self, group: &GroupSpec) -> Target {
        let candidates = self.candidates(group);
        let current = self.record.assignments.get(&group.id).map(|assignment| &assignment.node);
        let here = candidates.iter().find(|candidate| Some(&candidate.node) == current);
        let tier = best_tier(&candidates);
        let eligible = candidates.iter().filter(|it| it.obstacle.is_none() && Some(it.tier) == tier);
        let best = eligible.min_by_key(|it| self.rank(group, it, current));
        let chosen = match here.and_then(|here| here.obstacle.as_ref()) {
            Some(Obstacle { leave: None, .. }) => here,
            Some(Obstacle { at_once: false, .. }) => best.or(here),
            _ => best,
        };
        let Some(chosen) = chosen else { return Target::default() };

        let grounds = || match here {
            None => (Cause::Placed, self.first_reason(chosen, &candidates)),
            Some(here) => leaves_for((&here.node, here.tier), (&chosen.node, chosen.tier))
                .unwrap_or_else(|| (Cause::Failback, since::goes_home(&chosen.node))),
        };
        Target {
            node: Some(chosen.node.clone()),
            at: chosen.at,
            members: permitted_members(&self.record, group),
            grounds: (Some(&chosen.node) != current).then(grounds),
            ..Target::default()
        }
    }

    fn rank(&self, group: &GroupSpec, candidate: &Candidate, current: Option<&NodeName>) -> Rank {
        let is_current = Some(&candidate.node) == current;
        // An operator's move suspends failback, even while it cannot be carried out.
        let fails_back =
            self.record.model.auto_failback == AutoFailback::On && !self.record.placements.contains_key(&group.id);
        let preference = POSITION * (group.preferred.len() - candidate.rank) as i64;
        let score = match (is_current, fails_back) {
            (true, false) => Score::MUST,
            (true, true) => Score::new(preference + WEAK_STICKINESS),
            (false, _) => Score::new(preference),
        };
        let order = candidate.at.unwrap_or(usize::MAX);
        Rank::new(score, self.nodes.get(order).map_or(0, |node| node.groups), is_current, order)
    }
}
