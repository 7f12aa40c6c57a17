//! The stored form of the reason for a placement.
//!
//! The cluster state holds a reason as text, so that every release can show it. The text is a list of clauses. A clause of the form
//! `SUBJECT CONDITION [DETAIL]` describes something that can end, and only this module writes and parses its [`Condition`]. Any
//! other clause is opaque. To reword a condition, put the new spelling first and keep the others, because stored reasons use them.

use alloc::format;
use alloc::string::String;
use core::fmt::{self, Display};

/// A condition that was true when a group was placed, such as a node being down. It is displayed in the present tense,
/// without its subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the spelling of each variant describes it")]
pub enum Condition {
    Preferred,
    FailbackOn,
    Scored,
    Reaches,
    HasMoreGroups,
    NotConfigured,
    Witness,
    NotAllowed,
    Down,
    ShutDown,
    NotJoined,
    Unclean,
    Silent,
    CannotWrite,
    FenceTarget,
    ShuttingDown,
    Maintenance,
    Probing,
    Standby,
    Quarantined,
    CheckFails,
    CheckPending,
    NoLink,
    UnstableLink,
    LacksAgent,
    NotInSync,
}

impl Condition {
    /// Returns the condition followed by a detail, such as the name of a check.
    pub fn with_detail(self, detail: impl Display) -> String {
        format!("{self} {detail}")
    }
}

impl Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(CONDITION_SPELLINGS[*self as usize].1[0])
    }
}

impl From<Condition> for String {
    fn from(condition: Condition) -> String {
        format!("{condition}")
    }
}

/// A parsed clause of a reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReasonClause<'a> {
    /// The first word, which is the node's name in a condition of a node.
    pub subject: &'a str,
    /// The condition that the clause states about its subject.
    pub condition: Condition,
    /// The remainder of the reason, beginning with the condition's detail.
    pub rest: &'a str,
}

impl ReasonClause<'_> {
    fn parse(text: &str) -> Option<ReasonClause<'_>> {
        let (subject, predicate) = text.split_once(' ')?;
        CONDITION_SPELLINGS.iter().find_map(|&(condition, stored, _)| {
            let rest = stored.iter().find_map(|spelling| predicate.strip_prefix(spelling))?;
            (!rest.starts_with(char::is_alphanumeric)).then_some(ReasonClause { subject, condition, rest })
        })
    }
}

/// Returns a stored reason in the current wording, with the conditions that have ended in the past tense.
///
/// Without the past tense, an operator would look for a fault on a node that has long recovered.
pub fn render_reason(stored: &str, has_ended: impl Fn(&ReasonClause<'_>) -> bool) -> String {
    let mut text = String::with_capacity(stored.len() + 8);
    let mut rest = stored;
    while !rest.is_empty() {
        if let Some(clause) = ReasonClause::parse(rest) {
            let (_, present, past) = CONDITION_SPELLINGS[clause.condition as usize];
            text.extend([clause.subject, " ", if has_ended(&clause) { past } else { render_condition(present[0]) }]);
            rest = clause.rest;
        }

        let (detail, next) = rest.split_at(clause_end(rest));
        text.push_str(detail);
        rest = next;
    }
    text
}

/// Returns the wording for users of a condition without its subject. It differs from the stored spelling only for
/// [`Condition::Standby`], and any other text is returned unchanged.
pub fn render_condition(stored: &str) -> &str {
    if CONDITION_SPELLINGS[Condition::Standby as usize].1.contains(&stored) { "is drained" } else { stored }
}

/// Each condition in the order of its declaration, with its stored spellings (the current one first) and its past tense.
const CONDITION_SPELLINGS: &[(Condition, &[&str], &str)] = &[
    (Condition::Preferred, &["is the preferred node", "is preferred"], "was the preferred node"),
    (Condition::FailbackOn, &["is on"], "was on"),
    (Condition::Scored, &["gives it a score of", "gives it"], "gave it a score of"),
    (Condition::Reaches, &["reaches"], "reached"),
    (Condition::HasMoreGroups, &["has more groups"], "had more groups"),
    (Condition::NotConfigured, &["is not in ha.cf"], "was not in ha.cf"),
    (Condition::Witness, &["is a witness"], "was a witness"),
    (
        Condition::NotAllowed,
        &["is not one of its allowed nodes", "is not to run it"],
        "was not one of its allowed nodes",
    ),
    (Condition::Down, &["is down", "is lost"], "was down"),
    (Condition::ShutDown, &["has shut down cleanly", "has stopped in order"], "had shut down cleanly"),
    (Condition::NotJoined, &["has not joined yet"], "had not joined yet"),
    (Condition::Unclean, &["is unclean:"], "was unclean:"),
    (
        Condition::Silent,
        &["is not responding", "is not sending heartbeats", "sends no heartbeat", "is silent"],
        "was not responding",
    ),
    (Condition::CannotWrite, &["cannot write its state"], "could not write its state"),
    (Condition::FenceTarget, &["may still be switched off by a fence command"], "was being fenced"),
    (Condition::ShuttingDown, &["is shutting down", "is stopping"], "was shutting down"),
    (Condition::Maintenance, &["is in maintenance"], "was in maintenance"),
    (
        Condition::Probing,
        &[
            "is still probing its resources",
            "is still checking what runs there",
            "has not reported yet what runs there",
        ],
        "was still probing its resources",
    ),
    (Condition::Standby, &["is in standby", "is drained"], "was drained"),
    (Condition::Quarantined, &["is quarantined"], "was quarantined"),
    (Condition::CheckFails, &["fails the check"], "failed the check"),
    (Condition::CheckPending, &["has no result of the check"], "had no result of the check"),
    (Condition::NoLink, &["has no link for", "has no carrier for"], "had no link for"),
    (Condition::UnstableLink, &["has a recently flapping link for"], "had a flapping link for"),
    (Condition::LacksAgent, &["lacks"], "lacked"),
    (Condition::NotInSync, &["is not in sync"], "was not in sync"),
];

/// Returns the offset of the next clause. Parentheses quote an agent's output, so they contain no clause.
fn clause_end(text: &str) -> usize {
    let mut depth = 0_usize;
    for (offset, character) in text.char_indices() {
        match character {
            '(' => depth += 1,
            ')' => depth = depth.saturating_sub(1),
            ';' | ',' if depth == 0 => {
                let after = &text[offset..];
                let separator = ["; ", ", and ", ", "].into_iter().find(|separator| after.starts_with(separator));
                if let Some(separator) = separator {
                    return offset + separator.len();
                }
            }
            _ => {}
        }
    }
    text.len()
}
