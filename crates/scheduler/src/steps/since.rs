//! Builds the reasons for a placement, and checks which of their conditions have ended since.

use super::Planner;
use crate::reason::{Clause, Condition, render};
use crate::verdict::{Obstacle, obstacle};
use alloc::format;
use alloc::string::String;
use core::fmt::Display;
use hearth_cib::Entry;
use hearth_model::Score;
use hearth_types::{AutoFailback, GroupSpec, NodeName};

/// Returns the reason for the first node in a group's list.
pub(super) fn preferred() -> String {
    format!("it {}", Condition::Preferred)
}

/// Returns the reason for an automatic failback.
pub(super) fn goes_home(home: &NodeName) -> String {
    format!("it prefers {home}, and auto_failback {}", Condition::FailbackOn)
}

/// Returns the reason against a node that reaches fewer ping nodes (R-MEM-9).
pub(super) fn reaches_fewer(node: &NodeName) -> String {
    hindered(node, Condition::Reaches.with("fewer ping nodes"))
}

/// Returns the same reason with the counts of both nodes.
pub(super) fn reaches_only(node: &NodeName, pings: u16, other: &NodeName, reach: u16) -> String {
    let noun = if pings == 1 { "node" } else { "nodes" };
    format!("{node} {} ping {noun}, and {other} {}", Condition::Reaches.with(pings), Condition::Reaches.with(reach))
}

/// Returns the reason for a node with a positive score.
pub(super) fn scored(score: Score) -> String {
    format!("resources.crm {} there", Condition::Scored.with(score))
}

/// Returns the reason against a node that has an obstacle.
pub(super) fn hindered(node: &NodeName, by: impl Display) -> String {
    format!("{node} {by}")
}

impl Planner<'_> {
    /// Renders `reason` for users if it is the stored reason of the group's assignment.
    pub(super) fn as_of_now(&self, group: &GroupSpec, reason: String) -> String {
        let Some(assignment) = self.record.assignments.get(&group.id).filter(|it| it.reason == reason) else {
            return reason;
        };
        let is_of_group = |entry: &Entry| matches!(entry, Entry::Assign { group: id, .. } if *id == group.id);
        // An assignment that this plan makes keeps the present tense.
        let is_new = || self.plan.actions.iter().any(|action| is_of_group(&action.entry));
        render(&reason, |clause| self.has_ended(group, &assignment.node, clause) && !is_new())
    }

    /// Returns true if a clause no longer holds for a group that is assigned to `owner`.
    fn has_ended(&self, group: &GroupSpec, owner: &NodeName, clause: &Clause<'_>) -> bool {
        let Clause { subject, condition, rest } = *clause;
        let node = NodeName::new(subject);
        match condition {
            Condition::Preferred => group.preferred.first().is_some_and(|first| first != owner),
            Condition::FailbackOn => self.record.model.auto_failback != AutoFailback::On,
            Condition::Scored => {
                let stored = format!("{subject} {condition}{rest}");
                self.targets.get(&group.id).is_none_or(|target| self.merit(target, owner) != stored)
            }
            _ if !self.record.nodes.contains_key(&node) => false,
            Condition::Reaches => !self.outreaches(owner),
            _ => {
                // Both sides are encoded with the current spelling, so this compares the condition and its detail.
                let is_same = |obstacle: Obstacle| format!("{condition}{rest}").starts_with(&obstacle.text);
                !obstacle(&self.record, self.view, group, &node).is_some_and(is_same)
            }
        }
    }

    /// Returns true if another node reaches fewer ping nodes.
    fn outreaches(&self, node: &NodeName) -> bool {
        let reached = self.record.nodes.get(node).map_or(0, |node| node.pings.0);
        self.record.nodes.values().any(|other| other.pings.0 < reached)
    }
}
