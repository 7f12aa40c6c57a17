//! Builds the messages that explain why a group is placed on a node, or on none.

use super::{Candidate, Planner, conditions};
use crate::Cause;
use crate::eligible::{NodeTier, TierDeficit};
use crate::reason::{Condition, render_condition};
use crate::targets::GroupTarget;
use alloc::format;
use alloc::string::String;
use alloc::string::ToString;
use alloc::vec::Vec;
use hearth_model::graph::Management;
use hearth_types::{GroupSpec, NodeName};

/// The maximum number of nodes that a reason names. It is limited because the cluster state stores a reason for each
/// group.
const MAX_NAMED_NODES: usize = 4;
/// The reason for leaving a node with [`TierDeficit::Unrepaired`], phrased to follow its name.
const UNREPAIRED: &str = "still failed its check after a restart";

/// Returns why a group moves to a node in a better tier, if the cause is its priority, the number of ping nodes or of
/// passed checks, or a restart that has not helped.
pub(super) fn tier_change_reason(
    (from, old): (&NodeName, NodeTier),
    (to, new): (&NodeName, NodeTier),
) -> Option<(Cause, String)> {
    match old.deficit(new)? {
        TierDeficit::Pings { reached, best } => {
            Some((Cause::Pings, conditions::ping_counts_reason(from, reached, to, best)))
        }
        TierDeficit::Priority { own, best } => {
            Some((Cause::Wished, format!("its priority was {best} on {to}, and {own} on {from}")))
        }
        TierDeficit::Checks => Some((Cause::Wished, format!("more of its checks passed on {to} than on {from}"))),
        TierDeficit::Unrepaired => Some((Cause::MonitorFailed, conditions::obstacle_reason(from, UNREPAIRED))),
        _ => None,
    }
}

impl Planner<'_> {
    /// Returns why a group that has no node goes to `chosen`, and not to a node that it lists earlier.
    pub(super) fn initial_reason(&self, group: &GroupSpec, chosen: &Candidate, candidates: &[Candidate]) -> String {
        let passed_over = candidates.iter().take_while(|candidate| candidate.node != chosen.node);
        let omitted = passed_over.clone().count().saturating_sub(MAX_NAMED_NODES);
        let is_unrepaired = |candidate: &Candidate| self.cluster_state.is_unrepaired(&candidate.node, group);
        let describe = |candidate: &Candidate| match (&candidate.obstacle, candidate.tier.deficit(chosen.tier)) {
            (Some(obstacle), _) => conditions::obstacle_reason(&candidate.node, obstacle),
            (None, Some(TierDeficit::Quarantined)) => {
                conditions::obstacle_reason(&candidate.node, self.quarantine_reason(&candidate.node))
            }
            (None, Some(TierDeficit::Pings { .. })) => conditions::fewer_pings_reason(&candidate.node),
            (None, Some(TierDeficit::Priority { .. })) => {
                conditions::obstacle_reason(&candidate.node, "had a lower priority")
            }
            (None, Some(TierDeficit::Checks)) => {
                conditions::obstacle_reason(&candidate.node, "passed fewer of its checks")
            }
            (None, Some(TierDeficit::Unrepaired)) if is_unrepaired(candidate) => {
                conditions::obstacle_reason(&candidate.node, UNREPAIRED)
            }
            (None, Some(TierDeficit::Unrepaired | TierDeficit::Unready)) => {
                conditions::obstacle_reason(&candidate.node, "was not ready")
            }
            (None, _) => conditions::obstacle_reason(&candidate.node, Condition::HasMoreGroups),
        };

        let mut reasons: Vec<String> = passed_over.take(MAX_NAMED_NODES).map(describe).collect();
        reasons.extend((omitted > 0).then(|| format!("{omitted} more nodes were ruled out")));
        if !reasons.is_empty() {
            return reasons.join("; ");
        }

        // After a failover, the fault matters most, even if the survivor is the preferred node.
        let lost = candidates.iter().find_map(|candidate| {
            let loss = candidate.obstacle.as_ref().filter(|obstacle| obstacle.is_node_loss())?;
            Some(conditions::obstacle_reason(&candidate.node, loss))
        });
        let has_fault = |candidate: &&Candidate| match &candidate.obstacle {
            Some(obstacle) => obstacle.is_fault(),
            None => match candidate.tier.deficit(chosen.tier) {
                Some(TierDeficit::Unrepaired) => is_unrepaired(candidate),
                deficit => matches!(deficit, Some(TierDeficit::Pings { .. } | TierDeficit::Checks)),
            },
        };
        let faults: Vec<String> = candidates.iter().filter(has_fault).take(MAX_NAMED_NODES).map(describe).collect();
        match lost {
            Some(lost) if faults.len() == 1 => format!("{}, and {lost}", conditions::preferred_reason()),
            _ if !faults.is_empty() => faults.join("; "),
            _ => conditions::preferred_reason(),
        }
    }

    /// Returns the faults that keep other nodes from running an unassigned group of resources.crm. They explain a failover better
    /// than the score of the remaining node does.
    pub(super) fn fault_reason(&self, group: &GroupSpec, chosen: &NodeName) -> Option<String> {
        if group.is_instance() || self.cluster_state.assignments.contains_key(&group.id) {
            return None;
        }
        let others = self.nodes_with_obstacles(group).into_iter().filter(|candidate| candidate.node != *chosen);
        let faults = others.filter_map(|other| {
            Some(conditions::obstacle_reason(&other.node, &other.obstacle.filter(|obstacle| obstacle.is_fault())?))
        });
        Some(faults.take(MAX_NAMED_NODES).collect::<Vec<_>>().join("; ")).filter(|text| !text.is_empty())
    }

    fn quarantine_reason(&self, node: &NodeName) -> String {
        self.view.quarantined.get(node).cloned().unwrap_or_default()
    }

    /// Returns why a group of resources.crm goes to its target, if a tier has decided that.
    pub(super) fn tier_reason(&self, group: &GroupSpec, target: &GroupTarget) -> Option<(Cause, String)> {
        let with_tier = |index: usize| Some((&self.cluster_state.node_order[index], (*target.tiers.get(index)?)?));
        let chosen = with_tier(target.node_index?)?;
        let owner = self.cluster_state.assignments.get(&group.id).map(|assignment| &assignment.node);
        let others = (0..target.tiers.len()).filter_map(with_tier);
        others
            .filter(|(node, _)| owner.is_none_or(|owner| owner == *node))
            .find_map(|other| tier_change_reason(other, chosen))
    }

    /// Returns why a node does not have the group, phrased to follow the node's name. `rank` is the rank of the owner.
    pub(super) fn rejection_reason(
        &self,
        group: &GroupSpec,
        target: Option<&GroupTarget>,
        candidate: &Candidate,
        deficit: Option<TierDeficit>,
        rank: usize,
    ) -> String {
        if let Some(obstacle) = &candidate.obstacle {
            return render_condition(&obstacle.to_string()).into();
        }

        let precedes = |request: &str| format!("could run it, but {request} takes precedence");
        let is_preferred = target.is_some() || candidate.rank < rank;
        let and_preferred = if target.is_some() { "" } else { " and is preferred" };
        match deficit {
            Some(TierDeficit::Quarantined) => return self.quarantine_reason(&candidate.node),
            Some(TierDeficit::Pings { reached, best }) => {
                return format!("reaches {reached} ping nodes, while another node reaches {best}");
            }
            Some(TierDeficit::Request(index)) => {
                let request = self.cluster_state.placements.values().find(|request| request.index == index);
                return precedes(request.map_or("a move", |request| &request.by));
            }
            Some(TierDeficit::Priority { own, best }) => {
                return format!("could run it, but its priority of {own} is below {best}");
            }
            Some(TierDeficit::Checks) => return "could run it, but passes fewer of its checks".into(),
            Some(TierDeficit::Unrepaired) if self.cluster_state.is_unrepaired(&candidate.node, group) => {
                return format!("{UNREPAIRED}; `hearth clear` lets it try again");
            }
            Some(TierDeficit::Unrepaired | TierDeficit::Unready) => {
                return format!("could run it{and_preferred}, but is not ready");
            }
            Some(TierDeficit::BlockedPort) => {
                return format!("could run it{and_preferred}, but no heartbeats pass on its service interface");
            }
            Some(TierDeficit::FailbackDelay) if is_preferred => {
                return format!("could run it{and_preferred}, but the auto_failback delay has not passed yet");
            }
            Some(TierDeficit::FailbackDelay) | None => {}
        }

        if let Some((owner, _)) = self.cluster_state.broken_script(&group.id) {
            return format!("could run it{and_preferred}, but a broken script keeps it on {owner}");
        }
        if let Some(target) = target {
            return outscored_reason(target, candidate.index);
        }

        let is_assigned = self.cluster_state.assignments.contains_key(&group.id);
        if !is_assigned && let Err(rejection) = self.cluster_state.check_no_second_owner(group, &candidate.node) {
            return format!("waiting: {}", rejection.without_rule_id());
        }
        match self.cluster_state.placements.get(&group.id) {
            Some(request) => precedes(&request.by),
            None if !is_assigned => "could run it".into(),
            None if self.view.model.graph.priorities().contains_key(&group.id) => {
                "could run it, but has the owner's priority or does not preempt".into()
            }
            None if is_preferred => "could run it and is preferred, but auto_failback is off".into(),
            None => "could run it, but is not preferred".into(),
        }
    }

    /// Returns why the scores favour a node.
    pub(super) fn score_preference_reason(&self, target: &GroupTarget, node: &NodeName) -> String {
        let index = self.cluster_state.node_order.iter().position(|name| name == node);
        match index.and_then(|index| target.scores.get(index)).filter(|score| score.value() > 0) {
            Some(score) => conditions::score_reason(*score),
            None if target.scores.is_empty() => "one instance runs on each node".into(),
            None => "no other node scores higher in resources.crm".into(),
        }
    }

    /// Returns why a group has no node to go to.
    pub(super) fn unplaced_reason(&self, group: &GroupSpec) -> String {
        if self.view.model.rules.is_disabled(group.configured_name()) {
            return "disabled by target-role in resources.crm".into();
        }
        if let Some(reason) = self.targets.get(&group.id).and_then(provisional_reason) {
            return reason;
        }
        match self.list_obstacles(group) {
            None => "resources.crm allows it on no node; `hearth why RESOURCE NODE` shows the scores".into(),
            Some(obstacles) => format!("no node can run it: {obstacles}"),
        }
    }

    /// Lists the nodes that cannot run a group, each with its obstacle. Returns `None` if there is none.
    pub(super) fn list_obstacles(&self, group: &GroupSpec) -> Option<String> {
        let candidates = self.nodes_with_obstacles(group);
        let describe = |candidate: &Candidate| {
            Some(conditions::obstacle_reason(
                &candidate.node,
                render_condition(&candidate.obstacle.as_ref()?.to_string()),
            ))
        };
        let mut descriptions: Vec<String> = candidates.iter().filter_map(describe).collect();
        if (1..candidates.len()).contains(&descriptions.len())
            && self.view.model.rules.has_unit(group.configured_name())
        {
            descriptions.push("resources.crm excludes the other nodes (see `hearth why RESOURCE NODE`)".into());
        }
        (!descriptions.is_empty()).then(|| descriptions.join("; "))
    }
}

/// Returns why a group cannot move, if an obstacle keeps it on its `owner` or Hearth is not managing it.
pub(super) fn hold_reason(owner: Option<&Candidate>, management: Management) -> Option<String> {
    let obstacle = owner.and_then(|owner| Some((&owner.node, owner.obstacle.as_ref()?)));
    let cause = match (obstacle.filter(|(_, obstacle)| obstacle.eviction().is_none()), management) {
        (Some((node, obstacle)), _) => format!("{node} {}", render_condition(&obstacle.to_string())),
        (None, Management::Maintenance) => "the group is in maintenance".into(),
        (None, Management::Unmanaged) => "the group is unmanaged".into(),
        (None, Management::Managed) => return None,
    };
    Some(format!("would have to wait: {cause}"))
}

/// Returns why a promoted role is not running, if the placement is waiting for a promotion score.
pub(super) fn provisional_reason(target: &GroupTarget) -> Option<String> {
    target.awaited_instance.as_ref().map(|instance| format!("{instance} is still starting"))
}

/// Returns true if resources.crm allows the group on the node with this index, or does not define the group.
pub(super) fn is_node_allowed(target: Option<&GroupTarget>, node: Option<usize>) -> bool {
    let Some(target) = target else { return true };
    let is_scored = |index: usize| index < target.scores.len();
    target.node_index.is_some_and(|best| is_scored(best) && (Some(best) == node || node.is_some_and(is_scored)))
}

/// Returns the explanation for an eligible node that was not chosen because another node has a better score.
fn outscored_reason(target: &GroupTarget, node: Option<usize>) -> String {
    let score = |index: usize| target.scores.get(index).copied();
    let best = target.node.as_ref().zip(target.node_index).and_then(|(name, index)| Some((name, index, score(index)?)));
    let tier = |index: Option<usize>| *target.tiers.get(index?)?;

    match (node.and_then(score), best) {
        (_, Some((_, best, _))) if Some(best) == node => "could run it".into(),
        (Some(score_here), Some(_)) if score_here.value() >= 0 && tier(node) > tier(target.node_index) => {
            "could run it, but then another resource would have to stop".into()
        }
        (Some(score_here), Some((name, _, highest))) => {
            format!("could run it, but its score in resources.crm is {score_here} there and {highest} on {name}")
        }
        _ => "was not chosen by the constraints in resources.crm".into(),
    }
}
