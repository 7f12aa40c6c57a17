//! Why a group goes where it goes, or nowhere, in words.

use super::{Candidate, Planner, since};
use crate::reason::Condition;
use crate::wanted::Target;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_cib::RequestedPlacement;
use hearth_types::{GroupSpec, NodeName, plain_name};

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
            None => since::hindered(&candidate.node, Condition::HasMoreGroups),
        })
        .collect();
    better.extend((more > 0).then(|| format!("{more} more nodes were ruled out")));
    if !better.is_empty() {
        return better.join("; ");
    }
    // After a takeover the loss is the news, also where the survivor is the preferred one.
    let gone = candidates.iter().find_map(|candidate| {
        let loss = candidate.obstacle.as_ref().filter(|obstacle| obstacle.is_loss)?;
        Some(since::hindered(&candidate.node, &loss.text))
    });
    match gone {
        Some(gone) => format!("{}, and {gone}", since::preferred()),
        None => since::preferred(),
    }
}

impl Planner<'_> {
    /// Returns why a node does not have the group. `reach` is the highest ping count, and `rank` is the rank of the owner.
    pub(super) fn against(
        &self,
        group: &GroupSpec,
        target: Option<&Target>,
        candidate: &Candidate,
        reach: u16,
        rank: usize,
    ) -> String {
        if let Some(obstacle) = &candidate.obstacle {
            return obstacle.text.clone();
        }
        if let Some(target) = target {
            let wins =
                |placement: &&RequestedPlacement| target.node.as_ref().is_some_and(|node| placement.allows(node));
            return match self.record.placements.get(&group.id).filter(wins) {
                Some(placement) if !placement.allows(&candidate.node) => {
                    format!("could run it, but {} takes precedence", placement.by)
                }
                _ => outscored(target, candidate.at),
            };
        }
        if candidate.pings < reach {
            return format!("reaches {} ping nodes, while another node reaches {reach}", candidate.pings);
        }
        let is_assigned = self.record.assignments.contains_key(&group.id);
        if !is_assigned && let Err(rejection) = self.record.check_exclusive(group, &candidate.node) {
            return format!("waiting: {}", rejection.plain());
        }
        let request = self.record.placements.get(&group.id);
        let is_allowed = request.is_none_or(|request| request.allows(&candidate.node));
        let owner = self.record.assignments.get(&group.id).map(|assignment| &assignment.node);
        let passes_fewer = |owner| self.passed_checks(group, &candidate.node) < self.passed_checks(group, owner);
        if is_allowed && owner.is_some_and(passes_fewer) {
            return "could run it, but passes fewer of its checks".into();
        }
        if is_allowed && self.is_port_blocked(group, &candidate.node) {
            return "could run it and is preferred, but no heartbeats pass on its service interface".into();
        }
        if let Some(placement) = request {
            return format!("could run it, but {} takes precedence", placement.by);
        }
        match is_assigned {
            true if candidate.rank < rank && self.is_failback_delayed(&candidate.node) => {
                "could run it and is preferred, but the auto_failback delay has not passed yet".into()
            }
            true if candidate.rank < rank => "could run it and is preferred, but auto_failback is off".into(),
            true => "could run it, but is not preferred".into(),
            false => "could run it".into(),
        }
    }

    /// Returns why the scores favour a node.
    pub(super) fn merit(&self, target: &Target, node: &NodeName) -> String {
        let at = self.record.node_order.iter().position(|name| name == node);
        match at.and_then(|at| target.scores.get(at)).filter(|score| score.value() > 0) {
            Some(score) => since::scored(*score),
            None if target.scores.is_empty() => "one instance runs on each node".into(),
            None => "no other node scores higher in resources.crm".into(),
        }
    }

    /// Returns why a group has no node to go to.
    pub(super) fn nowhere(&self, group: &GroupSpec) -> String {
        if self.view.rules.is_off(plain_name(group.id.as_str()).0) {
            return "disabled by target-role in resources.crm".into();
        }
        match self.obstacles(group) {
            None => "resources.crm allows it on no node; `hearth why-not` shows the scores".into(),
            Some(obstacles) => format!("no node can run it: {obstacles}"),
        }
    }

    /// Lists the nodes that cannot run a group, each with its obstacle. Returns `None` if there is none.
    pub(super) fn obstacles(&self, group: &GroupSpec) -> Option<String> {
        let candidates = self.candidates(group);
        let against = |it: &Candidate| Some(since::hindered(&it.node, &it.obstacle.as_ref()?.text));
        let mut against: Vec<String> = candidates.iter().filter_map(against).collect();
        if (1..candidates.len()).contains(&against.len()) && self.view.rules.names(plain_name(group.id.as_str()).0) {
            against.push("resources.crm excludes the other nodes (see `hearth why-not`)".into());
        }
        (!against.is_empty()).then(|| against.join("; "))
    }
}

/// Whether resources.crm lets the node at that place of the record run the group, if it names that at all.
pub(super) fn is_allowed(target: Option<&Target>, node: Option<usize>) -> bool {
    let Some(target) = target else { return true };
    let is_scored = |at: usize| at < target.scores.len();
    target.at.is_some_and(|best| is_scored(best) && (Some(best) == node || node.is_some_and(is_scored)))
}

/// Returns why the scores favour another node than this eligible one.
fn outscored(target: &Target, node: Option<usize>) -> String {
    let score = |at: usize| target.scores.get(at).copied();
    let best = target.node.as_ref().zip(target.at).and_then(|(name, at)| Some((name, at, score(at)?)));
    match (node.and_then(score), best) {
        (_, Some((_, best, _))) if Some(best) == node => "could run it".into(),
        (Some(own), Some((name, _, highest))) => {
            format!("could run it, but its score in resources.crm is {own} there and {highest} on {name}")
        }
        _ => "was not chosen by the constraints in resources.crm".into(),
    }
}
