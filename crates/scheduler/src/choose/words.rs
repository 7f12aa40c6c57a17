//! Why a group goes where it goes, or nowhere, in words.

use super::{Candidate, Planner, by_rules, since};
use crate::wanted::Wish;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_cib::RequestedPlacement;
use hearth_types::GroupSpec;

/// Nodes that a reason names. It stays in the record, for each group.
const NAMED: usize = 4;

/// Why that one is the first to be had.
pub(super) fn first_reason(first: &Candidate, candidates: &[Candidate]) -> String {
    let better = candidates.iter().take_while(|candidate| candidate.node != first.node);
    let more = better.clone().count().saturating_sub(NAMED);
    let mut better: Vec<String> = better
        .take(NAMED)
        .map(|candidate| match &candidate.obstacle {
            Some(obstacle) => since::hindered(&candidate.node, &obstacle.text),
            None if candidate.pings < first.pings => since::reaches_fewer(&candidate.node),
            None => format!("{} has more groups", candidate.node),
        })
        .collect();
    better.extend((more > 0).then(|| format!("{more} more were passed over")));
    if !better.is_empty() {
        return better.join("; ");
    }
    // After a takeover the loss is the news, also where the survivor is the preferred one.
    let gone = candidates.iter().find_map(|candidate| {
        let loss = candidate.obstacle.as_ref().filter(|obstacle| obstacle.is_loss)?;
        Some(since::hindered(&candidate.node, &loss.text))
    });
    match gone {
        Some(gone) => since::preferred_after(&gone),
        None => since::PREFERRED.into(),
    }
}

pub(super) fn nobody(candidates: &[Candidate]) -> String {
    let verdicts = candidates
        .iter()
        .filter_map(|candidate| candidate.obstacle.as_ref().map(|why| format!("{} {}", candidate.node, why.text)));
    let verdicts: Vec<String> = verdicts.collect();
    format!("no node can run it: {}", verdicts.join("; "))
}

pub(super) fn nobody_else() -> &'static str {
    "no other node can run it"
}

impl Planner<'_> {
    /// What speaks against a node that does not have the group. `reach`: how many ping targets the best one reaches; `rank`:
    /// that of the node that has it.
    pub(super) fn against(
        &self,
        group: &GroupSpec,
        wish: Option<&Wish>,
        candidate: &Candidate,
        reach: u16,
        rank: usize,
    ) -> String {
        if let Some(obstacle) = &candidate.obstacle {
            return obstacle.text.clone();
        }
        if let Some(wish) = wish {
            let wins = |placement: &&RequestedPlacement| wish.node.as_ref().is_some_and(|node| placement.allows(node));
            return match self.record.placements.get(&group.id).filter(wins) {
                Some(placement) if !placement.allows(&candidate.node) => format!("could run it; {} wins", placement.by),
                _ => by_rules::outscored(wish, candidate.at),
            };
        }
        if candidate.pings < reach {
            return format!("reaches {} ping targets, another reaches {reach}", candidate.pings);
        }
        let is_assigned = self.record.assignments.contains_key(&group.id);
        if !is_assigned && let Err(rejection) = self.record.check_exclusive(group, &candidate.node) {
            return format!("waits: {}", rejection.plain());
        }
        if let Some(placement) = self.record.placements.get(&group.id) {
            return format!("could run it; {} wins", placement.by);
        }
        match is_assigned {
            true if candidate.rank < rank => "could run it and is preferred; auto_failback is off".into(),
            true => "could run it; is not preferred".into(),
            false => "could run it".into(),
        }
    }
}
