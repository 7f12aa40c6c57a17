//! Why a group is on its node, in words. The record keeps them as they were said when it was decided, so that daemons of every
//! version can show them; what they say is read again in this file alone, beside those who write it.

use super::Planner;
use crate::verdict::{Obstacle, obstacle};
use alloc::format;
use alloc::string::String;
use core::fmt::Display;
use hearth_cib::Entry;
use hearth_placement::Score;
use hearth_types::{AutoFailback, GroupSpec, NodeName};

/// The group's own list has the node first.
pub(super) const PREFERRED: &str = "it is the preferred node";

/// It is preferred, and another node is lost.
pub(super) fn preferred_after(loss: &str) -> String {
    format!("{PREFERRED}, and {loss}")
}

/// `auto_failback on`.
pub(super) fn goes_home(home: &NodeName) -> String {
    format!("prefers {home}, and {FAILBACK} is on")
}

/// Another node reaches fewer ping targets (R-MEM-9).
pub(super) fn reaches_fewer(node: &NodeName) -> String {
    format!("{node} {REACHES}fewer ping nodes")
}

/// The same in figures.
pub(super) fn reaches_only(node: &NodeName, pings: u16, other: &NodeName, reach: u16) -> String {
    format!("{node} {REACHES}{pings} ping nodes, {other} {REACHES}{reach}")
}

/// resources.crm gives the node points for it.
pub(super) fn scored(score: Score) -> String {
    format!("{RULES} gives it {score} there")
}

/// What keeps a node from running it.
pub(super) fn hindered(node: &NodeName, by: impl Display) -> String {
    format!("{node} {by}")
}

const FAILBACK: &str = "auto_failback";
const RULES: &str = "resources.crm";
const REACHES: &str = "reaches ";

/// How the words of a claim begin, and what they become once it is over.
const PAST: [(&str, &str); 8] = [
    ("is ", "was "),
    ("has ", "had "),
    ("sends ", "sent "),
    ("cannot ", "could not "),
    ("lacks ", "lacked "),
    ("fails ", "failed "),
    (REACHES, "reached "),
    ("gives ", "gave "),
];

/// Something that a reason says of the present.
enum Clause<'a> {
    /// See [`PREFERRED`].
    Preferred,
    /// See [`goes_home`].
    GoesHome,
    /// See [`scored`]: the rest of the reason.
    Scored(&'a str),
    /// See [`reaches_fewer`].
    ReachesFewer(NodeName),
    /// See [`hindered`]: by what, and the rest of the reason behind it.
    Hindered(NodeName, &'a str),
}

impl Clause<'_> {
    /// What the next clause claims, its subject, and its verb now and once it is over; none: nothing of the present.
    fn read(rest: &str) -> Option<(Clause<'_>, &str, (&'static str, &'static str))> {
        let (subject, words) = rest.split_once(' ')?;
        let verb = PAST.into_iter().find(|(now, _)| words.starts_with(now))?;
        let claim = match subject {
            "it" => Clause::Preferred,
            FAILBACK => Clause::GoesHome,
            RULES => Clause::Scored(rest),
            node if verb.0 == REACHES => Clause::ReachesFewer(NodeName::new(node)),
            node => Clause::Hindered(NodeName::new(node), words),
        };
        Some((claim, subject, verb))
    }
}

/// A reason as one would say it now: what has ended since stands in the past tense.
///
/// Else somebody who was woken looks for a machine that is lost, and it is well.
fn as_of_now(reason: &str, is_over: impl Fn(&Clause<'_>) -> bool) -> String {
    let mut text = String::with_capacity(reason.len() + 8);
    let mut rest = reason;
    while !rest.is_empty() {
        if let Some((claim, subject, (now, then))) = Clause::read(rest)
            && is_over(&claim)
        {
            text.extend([subject, " ", then]);
            rest = &rest[subject.len() + 1 + now.len()..];
        }
        let (clause, next) = rest.split_at(clause_end(rest));
        text.push_str(clause);
        rest = next;
    }
    text
}

/// Where the next clause begins. What a script said stands in brackets, and is left as it was said.
fn clause_end(text: &str) -> usize {
    let mut depth = 0_usize;
    for (at, letter) in text.char_indices() {
        match letter {
            '(' => depth += 1,
            ')' => depth = depth.saturating_sub(1),
            ';' | ',' if depth == 0 => {
                let after = &text[at..];
                let joint = ["; ", ", and ", ", "].into_iter().find(|joint| after.starts_with(joint));
                if let Some(joint) = joint {
                    return at + joint.len();
                }
            }
            _ => {}
        }
    }
    text.len()
}

impl Planner<'_> {
    /// What once spoke for the node that a group stays on.
    pub(super) fn as_of_now(&self, group: &GroupSpec, reason: String) -> String {
        if self.record.assignments.get(&group.id).is_none_or(|assignment| assignment.reason != reason) {
            return reason;
        }
        let now = as_of_now(&reason, |claim| self.is_over(group, claim));
        let is_of_group = |entry: &Entry| matches!(entry, Entry::Assign { group: id, .. } if *id == group.id);
        // What this plan decides stands as it was decided.
        if now == reason || self.plan.actions.iter().any(|action| is_of_group(&action.entry)) { reason } else { now }
    }

    /// Whether that is so no more.
    fn is_over(&self, group: &GroupSpec, claim: &Clause<'_>) -> bool {
        let assignment = self.record.assignments.get(&group.id);
        match claim {
            Clause::Preferred => {
                group.preferred.first().is_some_and(|first| assignment.is_some_and(|at| at.node != *first))
            }
            Clause::GoesHome => self.record.model.auto_failback != AutoFailback::On,
            Clause::Scored(words) => {
                let wished = assignment.zip(self.targets.get(&group.id));
                wished.is_none_or(|(at, target)| self.merit(target, &at.node) != *words)
            }
            Clause::ReachesFewer(node) => {
                self.record.nodes.contains_key(node) && !assignment.is_some_and(|at| self.outreaches(&at.node))
            }
            Clause::Hindered(node, words) => {
                let is_so = |obstacle: Obstacle| words.starts_with(&obstacle.text);
                let still = obstacle(&self.record, self.view, group, node).is_some_and(is_so);
                self.record.nodes.contains_key(node) && !still
            }
        }
    }

    /// Whether another node reaches fewer ping targets.
    fn outreaches(&self, node: &NodeName) -> bool {
        let reached = self.record.nodes.get(node).map_or(0, |node| node.pings.0);
        self.record.nodes.values().any(|other| other.pings.0 < reached)
    }
}
