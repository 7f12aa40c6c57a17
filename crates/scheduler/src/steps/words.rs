//! Why a group goes where it goes, or nowhere, in words.

use super::{Candidate, Planner, since};
use crate::Cause;
use crate::eligible::{Demotion, Tier};
use crate::reason::Condition;
use crate::targets::Target;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_types::{GroupSpec, NodeName};

/// Nodes that a reason names. It stays in the record, for each group.
const NAMED: usize = 4;

/// Returns why a group leaves a node for one in a better tier, unless the reason is a request.
pub(super) fn leaves_for((from, old): (&NodeName, Tier), (to, new): (&NodeName, Tier)) -> Option<(Cause, String)> {
    match old.demotion(new)? {
        Demotion::Pings { reached, best } => Some((Cause::Pings, since::reaches_only(from, reached, to, best))),
        Demotion::Checks => Some((Cause::Wished, format!("more of its checks passed on {to} than on {from}"))),
        _ => None,
    }
}

impl Planner<'_> {
    /// Returns why a group that has no node goes to `chosen`, and not to a node that it lists earlier.
    pub(super) fn first_reason(&self, chosen: &Candidate, candidates: &[Candidate]) -> String {
        let passed_over = candidates.iter().take_while(|candidate| candidate.node != chosen.node);
        let more = passed_over.clone().count().saturating_sub(NAMED);
        let against = |it: &Candidate| match (&it.obstacle, it.tier.demotion(chosen.tier)) {
            (Some(obstacle), _) => since::hindered(&it.node, &obstacle.text),
            (None, Some(Demotion::Quarantined)) => since::hindered(&it.node, self.quarantine(&it.node)),
            (None, Some(Demotion::Pings { .. })) => since::reaches_fewer(&it.node),
            (None, Some(Demotion::Checks)) => since::hindered(&it.node, "passed fewer of its checks"),
            (None, _) => since::hindered(&it.node, Condition::HasMoreGroups),
        };
        let mut reasons: Vec<String> = passed_over.take(NAMED).map(against).collect();
        reasons.extend((more > 0).then(|| format!("{more} more nodes were ruled out")));
        if !reasons.is_empty() {
            return reasons.join("; ");
        }

        // After a takeover the loss matters most, even if the survivor is the preferred node.
        let lost = candidates.iter().find_map(|candidate| {
            let loss = candidate.obstacle.as_ref().filter(|obstacle| obstacle.is_loss)?;
            Some(since::hindered(&candidate.node, &loss.text))
        });
        match lost {
            Some(lost) => format!("{}, and {lost}", since::preferred()),
            None => since::preferred(),
        }
    }

    fn quarantine(&self, node: &NodeName) -> String {
        self.view.quarantined.get(node).cloned().unwrap_or_default()
    }

    /// Returns why a group of resources.crm goes to its target, if a tier has decided that.
    pub(super) fn tier_grounds(&self, group: &GroupSpec, target: &Target) -> Option<(Cause, String)> {
        let with_tier = |at: usize| Some((&self.record.node_order[at], (*target.tiers.get(at)?)?));
        let chosen = with_tier(target.at?)?;
        let owner = self.record.assignments.get(&group.id).map(|assignment| &assignment.node);
        let others = (0..target.tiers.len()).filter_map(with_tier);
        others.filter(|(node, _)| owner.is_none_or(|owner| owner == *node)).find_map(|it| leaves_for(it, chosen))
    }

    /// Returns why a node does not have the group, in words that continue its name. `rank` is the rank of the owner.
    pub(super) fn against(
        &self,
        group: &GroupSpec,
        target: Option<&Target>,
        candidate: &Candidate,
        demotion: Option<Demotion>,
        rank: usize,
    ) -> String {
        if let Some(obstacle) = &candidate.obstacle {
            return obstacle.text.clone();
        }
        let precedes = |by: &str| format!("could run it, but {by} takes precedence");
        let is_preferred = target.is_some() || candidate.rank < rank;
        let and_preferred = if target.is_some() { "" } else { " and is preferred" };
        match demotion {
            Some(Demotion::Quarantined) => return self.quarantine(&candidate.node),
            Some(Demotion::Pings { reached, best }) => {
                return format!("reaches {reached} ping nodes, while another node reaches {best}");
            }
            Some(Demotion::Request(index)) => {
                let request = self.record.placements.values().find(|request| request.index == index);
                return precedes(request.map_or("a move", |request| &request.by));
            }
            Some(Demotion::Checks) => return "could run it, but passes fewer of its checks".into(),
            Some(Demotion::BlockedPort) => {
                return format!("could run it{and_preferred}, but no heartbeats pass on its service interface");
            }
            Some(Demotion::FailbackDelay) if is_preferred => {
                return format!("could run it{and_preferred}, but the auto_failback delay has not passed yet");
            }
            Some(Demotion::FailbackDelay) | None => {}
        }
        if let Some(target) = target {
            return outscored(target, candidate.at);
        }

        let is_assigned = self.record.assignments.contains_key(&group.id);
        if !is_assigned && let Err(rejection) = self.record.check_exclusive(group, &candidate.node) {
            return format!("waiting: {}", rejection.plain());
        }
        match self.record.placements.get(&group.id) {
            Some(request) => precedes(&request.by),
            None if !is_assigned => "could run it".into(),
            None if is_preferred => "could run it and is preferred, but auto_failback is off".into(),
            None => "could run it, but is not preferred".into(),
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
        if self.view.model.rules.is_off(group.unit()) {
            return "disabled by target-role in resources.crm".into();
        }
        match self.obstacles(group) {
            None => "resources.crm allows it on no node; `hearth why-not` shows the scores".into(),
            Some(obstacles) => format!("no node can run it: {obstacles}"),
        }
    }

    /// Lists the nodes that cannot run a group, each with its obstacle. Returns `None` if there is none.
    pub(super) fn obstacles(&self, group: &GroupSpec) -> Option<String> {
        let candidates = self.nodes_with_obstacles(group);
        let against = |it: &Candidate| Some(since::hindered(&it.node, &it.obstacle.as_ref()?.text));
        let mut against: Vec<String> = candidates.iter().filter_map(against).collect();
        if (1..candidates.len()).contains(&against.len()) && self.view.model.rules.names(group.unit()) {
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
    let tier = |at: Option<usize>| *target.tiers.get(at?)?;
    match (node.and_then(score), best) {
        (_, Some((_, best, _))) if Some(best) == node => "could run it".into(),
        (Some(own), Some(_)) if own.value() >= 0 && tier(node) > tier(target.at) => {
            "could run it, but then another resource would have to stop".into()
        }
        (Some(own), Some((name, _, highest))) => {
            format!("could run it, but its score in resources.crm is {own} there and {highest} on {name}")
        }
        _ => "was not chosen by the constraints in resources.crm".into(),
    }
}
