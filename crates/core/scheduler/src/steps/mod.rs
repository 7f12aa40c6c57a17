//! The planner: decides for each group what must happen next, whichever file defines it.

mod candidates;
mod conditions;
pub(crate) mod destination;
mod haresources;
mod held_groups;
mod limit;
mod messages;
mod moves;
mod order;
pub(crate) mod roles;
mod unmanaged;

use alloc::borrow::Cow;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_actions::ActionGraph;
use hearth_cib::{ClusterState, Entry, MemberState, Rejection};
use hearth_model::graph::Management;
use hearth_types::{GroupId, GroupSpec, MembershipGeneration, NodeName, ResourceId};

use crate::eligible::TierDeficit;
use crate::management::{is_in_maintenance, management_mode};
use crate::obstacle_search::{NodeObstacles, check_results};
use crate::targets::{Demand, Targets, compute_targets, group_demands};
use crate::{Alternative, Cause, GroupPlacement, LiveView, Plan, PlannedAction};
use candidates::{Candidate, best_tier};

/// Why a step cannot be added to the plan yet. Users see the message as the reason for which a group is waiting.
#[derive(Debug, thiserror::Error)]
enum StepError {
    #[error("{}", .0.without_rule_id())]
    Rejected(Rejection),
    #[error("{0} is being stopped")]
    MemberStopping(ResourceId),
    #[error("{member} has not stopped on {node} yet")]
    OldInstanceStopping { member: ResourceId, node: NodeName },
}

/// Returns the reason for waiting if a step was not added to the plan.
fn wait_reason(step: Result<(), StepError>) -> Option<String> {
    step.err().map(|error| error.to_string())
}

/// The node that was chosen for a group, with the reason.
struct NodeChoice {
    node: NodeName,
    cause: Cause,
    reason: String,
}

pub(crate) struct Planner<'a> {
    view: &'a LiveView,
    /// The cluster state with all actions so far applied, so that each group sees what earlier groups have claimed.
    cluster_state: ClusterState,
    plan: Plan,
    /// The targets of the groups of resources.crm.
    targets: Arc<Targets>,
    /// The actions that lead to those targets. The entries of one plan do not complete any of them.
    actions: Arc<ActionGraph>,
    /// Every node of the cluster state, in its order.
    nodes: Vec<NodeInfo>,
}

/// The facts about a node that are the same for all groups. They are computed once, because there may be thousands of
/// groups on a hundred nodes.
struct NodeInfo {
    name: NodeName,
    obstacles: NodeObstacles,
    /// The number of groups that are assigned to the node, including the actions so far.
    group_count: usize,
}

impl<'a> Planner<'a> {
    pub(crate) fn new(state: &ClusterState, view: &'a LiveView) -> Planner<'a> {
        Planner {
            view,
            cluster_state: state.clone(),
            plan: Plan::default(),
            targets: Arc::default(),
            actions: Arc::default(),
            nodes: Vec::new(),
        }
    }

    /// Creates a planner that uses these targets.
    pub(crate) fn with_targets(state: &ClusterState, view: &'a LiveView, targets: &Arc<Targets>) -> Planner<'a> {
        Planner { targets: targets.clone(), ..Planner::new(state, view) }
    }

    /// Computes the facts that all groups share. `cached` holds the targets and their actions for this cluster state, if they
    /// are known.
    fn prepare_shared_facts(&mut self, cached: Option<(&Arc<Targets>, &Arc<ActionGraph>)>) {
        self.confirm_clean_nodes();
        if let Some((targets, actions)) = cached.filter(|_| self.plan.actions.is_empty()) {
            (self.targets, self.actions) = (targets.clone(), actions.clone());
        } else {
            self.targets = Arc::new(compute_targets(&self.cluster_state, self.view, None).0);
            self.actions = Arc::new(self.new_action_graph());
        }
        self.describe_nodes();
    }

    fn describe_nodes(&mut self) {
        let mut groups: BTreeMap<&NodeName, usize> = BTreeMap::new();
        // Only groups that resources.crm does not place are balanced by the number of groups.
        if self.targets.len() < self.cluster_state.model.groups.len() {
            self.cluster_state
                .assignments
                .values()
                .for_each(|assignment| *groups.entry(&assignment.node).or_default() += 1);
        }

        let node =
            |name: &NodeName| NodeInfo { group_count: groups.get(name).copied().unwrap_or(0), ..self.node_info(name) };
        self.nodes = self.cluster_state.node_order.iter().map(node).collect();
    }

    /// Returns the facts about a node, with a group count of zero.
    fn node_info(&self, name: &NodeName) -> NodeInfo {
        NodeInfo {
            name: name.clone(),
            obstacles: NodeObstacles::evaluate(&self.cluster_state, self.view, name),
            group_count: 0,
        }
    }

    pub(crate) fn run(mut self) -> Plan {
        self.prepare_shared_facts(None);
        // This clone is cheap, because the data is shared.
        let model = self.cluster_state.model.clone();
        for (group, demand) in model.groups.iter().zip(group_demands(&self.cluster_state, self.view, &self.targets)) {
            let placement = self.plan_group(group, demand);
            self.plan.placements.push(placement);
        }
        self.plan
    }

    /// Plans only these groups, and skips the explanations for operators.
    pub(crate) fn run_for<'b>(
        mut self,
        groups: impl IntoIterator<Item = &'b GroupId>,
        cached: Option<(&Arc<Targets>, &Arc<ActionGraph>)>,
    ) -> Vec<PlannedAction> {
        self.prepare_shared_facts(cached);
        let model = self.cluster_state.model.clone();
        let positions: BTreeSet<usize> = groups.into_iter().filter_map(|id| model.group_position(id)).collect();
        for group in positions.into_iter().filter_map(|index| model.groups.get(index)) {
            self.decide_group(group);
        }
        self.plan.actions
    }

    /// Adds an entry to the plan. If the cluster state rejects it, returns the reason and adds nothing.
    fn propose(&mut self, entry: Entry, cause: Cause, reason: &str) -> Result<(), StepError> {
        let index = self.cluster_state.applied.next();
        let old = match &entry {
            Entry::Assign { group, .. } | Entry::Migrate { group, .. } | Entry::Unassign { group, .. } => {
                self.cluster_state.assignments.get(group)
            }
            _ => None,
        };
        let old = old.map(|assignment| assignment.node.clone());
        self.cluster_state.apply(index, &entry).map_err(StepError::Rejected)?;

        let new = match &entry {
            Entry::Assign { node, .. } | Entry::Migrate { node, .. } => Some(node),
            _ => None,
        };
        for node in &mut self.nodes {
            node.group_count += usize::from(Some(&node.name) == new);
            node.group_count = node.group_count.saturating_sub(usize::from(Some(&node.name) == old.as_ref()));
        }

        self.plan.actions.push(PlannedAction { entry, reason: reason.to_string(), cause });
        Ok(())
    }

    /// Ends a healed split-brain once the losing node has reported its probes and no resource may still be active there
    /// (R-LEDGER-6).
    fn confirm_clean_nodes(&mut self) {
        let waiting = self.cluster_state.nodes.iter().filter(|(_, node)| node.unclean.is_some() && node.has_probed);
        for node in waiting.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            // The entry is rejected while a resource is still flagged as active there. A later plan tries again.
            let reason = format!("{node} has confirmed that it has stopped everything it ran during the split");
            let _ = self.propose(Entry::ConfirmedClean { node }, Cause::Confirmed, &reason);
        }
    }

    /// Plans the actions for a group, and explains its placement.
    fn plan_group(&mut self, group: &GroupSpec, demand: Demand) -> GroupPlacement {
        let candidates = self.candidates(group);
        let (reason, blocked) = self.decide_group(group);
        let node = self.cluster_state.assignments.get(&group.id).map(|assignment| assignment.node.clone());

        let best = best_tier(&candidates).unwrap_or_default();
        let owner = candidates.iter().find(|candidate| Some(&candidate.node) == node.as_ref());
        let rank = owner.map_or(0, |owner| owner.rank);
        let targets = self.targets.clone();
        let target = targets.get(&group.id);

        let management = management_mode(&self.cluster_state, self.view, group);
        let hold = messages::hold_reason(owner, management).filter(|_| !group.is_instance());
        let alternatives = candidates
            .iter()
            .filter(|candidate| Some(&candidate.node) != node.as_ref())
            .map(|candidate| {
                let deficit = match target {
                    Some(target) => candidate.index.and_then(|index| target.tier_deficit(index)),
                    None => candidate.tier.deficit(best),
                };
                let held = hold.clone().filter(|_| candidate.obstacle.is_none());
                Alternative {
                    node: candidate.node.clone(),
                    rejection_reason: held
                        .unwrap_or_else(|| self.rejection_reason(group, target, candidate, deficit, rank)),
                    could_run: candidate.obstacle.is_none()
                        && deficit != Some(TierDeficit::Quarantined)
                        && messages::is_node_allowed(target, candidate.index),
                }
            })
            .collect();

        let is_held =
            |candidate: &Candidate| candidate.obstacle.as_ref().is_some_and(|obstacle| obstacle.awaits_operator());
        // If a group is waiting on its owner, the message describes only that node.
        let awaits_operator = match owner.filter(|_| blocked.is_some()) {
            Some(owner) => is_held(owner),
            None => candidates.iter().any(is_held),
        };

        let reason = self.render_reason(group, reason);
        let waits_for = target.and_then(|target| self.awaited_predecessor(group, target));
        GroupPlacement {
            group: group.id.clone(),
            reason,
            node,
            alternatives,
            blocked,
            awaits_operator,
            demand,
            waits_for,
        }
    }

    /// Plans the actions for a group. Returns the reason for its placement, and what it is waiting for.
    fn decide_group(&mut self, group: &GroupSpec) -> (String, Option<String>) {
        let current = self.cluster_state.assignments.get(&group.id).map(|assignment| assignment.node.clone());
        match management_mode(&self.cluster_state, self.view, group) {
            Management::Managed => {}
            Management::Unmanaged => return self.keep_unmanaged(group, current.as_ref(), "is unmanaged"),
            Management::Maintenance => return self.keep_unmanaged(group, current.as_ref(), "is in maintenance"),
        }

        if let Some(migration) =
            self.cluster_state.migration_of(&group.id).filter(|migration| migration.is_in_progress())
        {
            let progress = format!("it is moving from {} to {} by live migration", migration.from, migration.to);
            return (self.assignment_reason(group), Some(progress));
        }
        if let Some(outcome) = self.keep_disabled(group, current.as_ref()) {
            return outcome;
        }
        if current.as_ref().is_some_and(|node| self.awaits_revert(group, node)) {
            return (self.assignment_reason(group), Some("the latest change is being reverted".into()));
        }
        if let Some(failure) = self.holding_failure(group, current.as_ref()) {
            return self.keep_held_group(group, current.as_ref(), failure);
        }

        let targets = self.targets.clone();
        let target = targets.get(&group.id).map_or_else(|| Cow::Owned(self.haresources_target(group)), Cow::Borrowed);
        match &current {
            None => self.start_group(group, &target),
            Some(node) => self.reconcile_assigned(group, &target, node),
        }
    }

    /// Returns true if a group must stay on `node` as it is, because a failed start is about to be undone (R-JOIN-7). Constraints
    /// could pass that failure on to any group of resources.crm.
    fn awaits_revert(&self, group: &GroupSpec, node: &NodeName) -> bool {
        let is_scored = |group: &GroupSpec| self.targets.contains_key(&group.id);
        self.cluster_state
            .harmful_starts()
            .any(|(failed, ..)| failed.id == group.id || (is_scored(failed) && is_scored(group)))
            && NodeObstacles::evaluate(&self.cluster_state, self.view, node).is_available()
    }

    /// Leaves an unmanaged group as it is, whatever happens to it (R-TAKE-10). Only a node that is shutting down
    /// releases the group.
    fn keep_unmanaged(
        &mut self,
        group: &GroupSpec,
        current: Option<&NodeName>,
        description: &str,
    ) -> (String, Option<String>) {
        let Some(node) = current else {
            let is_assigned = self.return_interrupted_group(group) || self.adopt_group(group);
            let reason = if is_assigned { self.assignment_reason(group) } else { format!("it {description}") };
            return (reason, Some(format!("it {description}")));
        };

        if !self.view.leaving.contains(node) {
            // The node starts only the members that are managed.
            if self.cluster_state.maintenance_of(&group.id).is_none() {
                self.extend_assignment(group, node);
            }
            return (self.assignment_reason(group), Some(format!("it {description}")));
        }
        // The maintenance of a node covers only the groups that are on it, so another node may start this one.
        let state = &self.cluster_state;
        let is_due_to_node = state.maintenance.nodes.contains_key(node) || is_in_maintenance(state, self.view, node);
        self.release_from_leaving_node(group, node, (!is_due_to_node).then_some(description))
    }

    /// Returns a node whose report must arrive before the group is started (R-TAKE-4).
    ///
    /// Before a group is first placed, every online node must report what is running there. Later, the planner waits
    /// only for nodes that have never reported. It also waits for the first check results of a node that could outrank
    /// `chosen`. Otherwise, whichever node reports first would get the group.
    fn awaited_node(&self, group: &GroupSpec, chosen: &NodeName) -> Option<NodeName> {
        let has_report =
            |id: &ResourceId| self.cluster_state.states.range(|(resource, _)| resource.cmp(id)).next().is_some();
        let is_known = group
            .resources
            .iter()
            .any(|member| has_report(&member.id) || self.cluster_state.active_nodes(&member.id).next().is_some());

        let awaited = self.cluster_state.nodes.iter().find(|(name, node)| {
            let is_new = node.generation == MembershipGeneration::default().next();
            let is_awaited =
                node.member == MemberState::Admitted && (is_new || !is_known) && self.view.is_staying(name);
            is_awaited
                && (!node.has_probed
                    || (self.lacks_check_result(group, name) && self.could_outrank(group, name, chosen)))
        });
        awaited.map(|(name, _)| name.clone()).or_else(|| self.awaited_joining_node(group))
    }

    /// Returns true if `node` would be better than `chosen` if all its checks passed.
    fn could_outrank(&self, group: &GroupSpec, node: &NodeName, chosen: &NodeName) -> bool {
        let rank = |node: &NodeName| group.preferred_nodes.iter().take_while(|preferred| *preferred != node).count();
        let mut preferred = check_results(&self.cluster_state, self.view, (group, chosen), false);
        // The scores of resources.crm cannot be compared without a placement.
        group.preferred_nodes.is_empty()
            || rank(node) < rank(chosen)
            || preferred.any(|(_, result)| result != Some(true))
    }

    /// Returns true if a node could run the group, but has not yet reported one of the group's checks.
    fn lacks_check_result(&self, group: &GroupSpec, node: &NodeName) -> bool {
        let results = |is_required| check_results(&self.cluster_state, self.view, (group, node), is_required);
        results(true).chain(results(false)).any(|(_, result)| result.is_none())
            && NodeObstacles::evaluate(&self.cluster_state, self.view, node).is_available()
    }

    fn assignment_reason(&self, group: &GroupSpec) -> String {
        self.cluster_state.assignments.get(&group.id).map_or(String::new(), |assignment| assignment.reason.clone())
    }
}
