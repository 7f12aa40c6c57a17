//! Builds the reasons for a placement, and checks which of their conditions have ended since.

use super::Planner;
use crate::Obstacle;
use crate::obstacle_search::find_obstacle;
use crate::reason::{Condition, ReasonClause, render_reason};
use alloc::format;
use alloc::string::String;
use alloc::string::ToString;
use core::fmt::Display;
use hearth_cib::Entry;
use hearth_model::Score;
use hearth_types::{AutoFailback, GroupSpec, NodeName};

/// Returns the placement reason for a group that runs on the first node in its list.
pub(super) fn preferred_reason() -> String {
    format!("it {}", Condition::Preferred)
}

/// Returns the reason for an automatic failback.
pub(super) fn failback_reason(preferred_node: &NodeName) -> String {
    format!("it prefers {preferred_node}, and auto_failback {}", Condition::FailbackOn)
}

/// Returns the reason why a node was not chosen: it reaches fewer ping nodes than another node (R-MEM-9).
pub(super) fn fewer_pings_reason(node: &NodeName) -> String {
    obstacle_reason(node, Condition::Reaches.with_detail("fewer ping nodes"))
}

/// Returns the reason why a node was not chosen because it reaches fewer ping nodes, including the counts of both
/// nodes.
pub(super) fn ping_counts_reason(node: &NodeName, pings: u16, other: &NodeName, other_pings: u16) -> String {
    let noun = if pings == 1 { "node" } else { "nodes" };
    format!(
        "{node} {} ping {noun}, and {other} {}",
        Condition::Reaches.with_detail(pings),
        Condition::Reaches.with_detail(other_pings)
    )
}

/// Returns the placement reason for a node that was chosen because of its positive score.
pub(super) fn score_reason(score: Score) -> String {
    format!("resources.crm {} there", Condition::Scored.with_detail(score))
}

/// Returns the reason why a node with an obstacle was not chosen.
pub(super) fn obstacle_reason(node: &NodeName, obstacle: impl Display) -> String {
    format!("{node} {obstacle}")
}

impl Planner<'_> {
    /// Renders `reason` for users if it is the stored reason of the group's assignment.
    pub(super) fn render_reason(&self, group: &GroupSpec, reason: String) -> String {
        let Some(assignment) =
            self.cluster_state.assignments.get(&group.id).filter(|assignment| assignment.reason == reason)
        else {
            return reason;
        };
        let is_of_group = |entry: &Entry| matches!(entry, Entry::Assign { group: id, .. } if *id == group.id);
        // An assignment that this plan makes keeps the present tense.
        let is_new = || self.plan.actions.iter().any(|action| is_of_group(&action.entry));
        render_reason(&reason, |clause| self.has_condition_ended(group, &assignment.node, clause) && !is_new())
    }

    /// Returns true if a clause no longer holds for a group that is assigned to `owner`.
    fn has_condition_ended(&self, group: &GroupSpec, owner: &NodeName, clause: &ReasonClause<'_>) -> bool {
        let ReasonClause { subject, condition, rest } = *clause;
        let node = NodeName::new(subject);
        match condition {
            Condition::Preferred => group.preferred_nodes.first().is_some_and(|first| first != owner),
            Condition::FailbackOn => self.cluster_state.model.auto_failback != AutoFailback::On,
            Condition::Scored => {
                let stored = format!("{subject} {condition}{rest}");
                self.targets.get(&group.id).is_none_or(|target| self.score_preference_reason(target, owner) != stored)
            }
            _ if !self.cluster_state.nodes.contains_key(&node) => false,
            Condition::Reaches => !self.reaches_more_ping_nodes(owner),
            _ => {
                // Both sides are encoded with the current spelling, so this compares the condition and its detail.
                let is_same = |obstacle: Obstacle| format!("{condition}{rest}").starts_with(&obstacle.to_string());
                !find_obstacle(&self.cluster_state, self.view, group, &node).is_some_and(is_same)
            }
        }
    }

    /// Returns true if another node reaches fewer ping nodes.
    fn reaches_more_ping_nodes(&self, node: &NodeName) -> bool {
        let reached = self.cluster_state.nodes.get(node).map_or(0, |node| node.ping_counts.0);
        self.cluster_state.nodes.values().any(|other| other.ping_counts.0 < reached)
    }
}
