//! The planner: decides for each group what must happen next, whichever file defines it.

mod candidates;
pub(crate) mod destination;
mod held;
mod limit;
mod line;
mod moves;
mod order;
pub(crate) mod sequence;
mod since;
mod unmanaged;
mod words;

use alloc::borrow::Cow;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_cib::{Entry, MemberState, Record};
use hearth_model::graph::Management;
use hearth_types::{Admission, GroupId, GroupSpec, NodeName, ResourceId};

use crate::eligible::Demotion;
use crate::management::management;
use crate::targets::{Demand, Targets, demands, missing, targets};
use crate::verdict::{General, check_results};
use crate::{Alive, Alternative, Cause, Placement, Plan, Planned};
use candidates::{Candidate, best_tier};

/// A node and why it.
struct Choice {
    node: NodeName,
    cause: Cause,
    reason: String,
}

pub(crate) struct Planner<'a> {
    view: &'a Alive,
    /// The record with all actions so far applied: what one group takes is taken for the next.
    record: Record,
    plan: Plan,
    /// The targets of the groups of resources.crm.
    targets: Arc<Targets>,
    /// Every node of the record, in its order.
    nodes: Vec<Node>,
}

/// What is the same for all groups: for thousands of them on a hundred nodes it is found out once.
struct Node {
    name: NodeName,
    general: General,
    /// How many groups it has, with all actions so far.
    groups: usize,
}

impl<'a> Planner<'a> {
    pub(crate) fn new(record: &Record, view: &'a Alive) -> Planner<'a> {
        Planner { view, record: record.clone(), plan: Plan::default(), targets: Arc::default(), nodes: Vec::new() }
    }

    /// Computes the facts that all groups share. `kept` holds the targets for this cluster state, if they are known.
    fn prepare(&mut self, kept: Option<&Arc<Targets>>) {
        self.confirm_clean();
        let kept = kept.filter(|_| self.plan.actions.is_empty()).cloned();
        self.targets = kept.unwrap_or_else(|| Arc::new(targets(&self.record, self.view, None).0));
        let mut groups: BTreeMap<&NodeName, usize> = BTreeMap::new();
        // Only who is not placed by a file goes where the fewest are.
        if self.targets.len() < self.record.model.groups.len() {
            self.record.assignments.values().for_each(|it| *groups.entry(&it.node).or_default() += 1);
        }
        let node = |name: &NodeName| Node { groups: groups.get(name).copied().unwrap_or(0), ..self.node(name) };
        self.nodes = self.record.node_order.iter().map(node).collect();
    }

    /// One that nobody has counted.
    fn node(&self, name: &NodeName) -> Node {
        Node { name: name.clone(), general: General::of(&self.record, self.view, name), groups: 0 }
    }

    pub(crate) fn run(mut self) -> Plan {
        self.prepare(None);
        // A copy of it shares everything.
        let model = self.record.model.clone();
        for (group, demand) in model.groups.iter().zip(demands(&self.record, self.view, &self.targets)) {
            let placement = self.place(group, demand);
            self.plan.placements.push(placement);
        }
        self.plan
    }

    /// The same for these groups, without what only people ask for.
    pub(crate) fn run_for<'b>(
        mut self,
        groups: impl IntoIterator<Item = &'b GroupId>,
        kept: Option<&Arc<Targets>>,
    ) -> Vec<Planned> {
        self.prepare(kept);
        let model = self.record.model.clone();
        let places: BTreeSet<usize> = groups.into_iter().filter_map(|id| model.position(id)).collect();
        for group in places.into_iter().filter_map(|at| model.groups.get(at)) {
            self.decide(group);
        }
        self.plan.actions
    }

    /// Proposes an entry; if the record would refuse it, says why and proposes nothing.
    fn act(&mut self, entry: Entry, cause: Cause, reason: &str) -> Result<(), String> {
        let index = self.record.applied.next();
        let old = match &entry {
            Entry::Assign { group, .. } | Entry::Migrate { group, .. } | Entry::Unassign { group, .. } => {
                self.record.assignments.get(group)
            }
            _ => None,
        };
        let old = old.map(|assignment| assignment.node.clone());
        self.record.apply(index, &entry).map_err(|rejection| rejection.plain())?;
        let new = match &entry {
            Entry::Assign { node, .. } | Entry::Migrate { node, .. } => Some(node),
            _ => None,
        };
        for node in &mut self.nodes {
            node.groups += usize::from(Some(&node.name) == new);
            node.groups = node.groups.saturating_sub(usize::from(Some(&node.name) == old.as_ref()));
        }
        self.plan.actions.push(Planned { entry, reason: reason.to_string(), cause });
        Ok(())
    }

    /// A healed split is over when its loser has reported and nothing of it may be active there (R-LEDGER-6).
    fn confirm_clean(&mut self) {
        let waiting = self.record.nodes.iter().filter(|(_, node)| node.unclean.is_some() && node.probed);
        for node in waiting.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            // Refused while a flag is left: then it is too early.
            let reason = format!("{node} has confirmed that it has stopped everything it ran during the split");
            let _ = self.act(Entry::Confirmed { node }, Cause::Confirmed, &reason);
        }
    }

    fn place(&mut self, group: &GroupSpec, demand: Demand) -> Placement {
        let candidates = self.candidates(group);
        let (reason, blocked) = self.decide(group);
        let node = self.record.assignments.get(&group.id).map(|assignment| assignment.node.clone());
        let best = best_tier(&candidates).unwrap_or_default();
        let here = candidates.iter().find(|candidate| Some(&candidate.node) == node.as_ref());
        let rank = here.map_or(0, |here| here.rank);
        let targets = self.targets.clone();
        let target = targets.get(&group.id);
        let alternatives = candidates
            .iter()
            .filter(|candidate| Some(&candidate.node) != node.as_ref())
            .map(|candidate| {
                let demotion = match target {
                    Some(target) => candidate.at.and_then(|at| target.demotion(at)),
                    None => candidate.tier.demotion(best),
                };
                Alternative {
                    node: candidate.node.clone(),
                    against: self.against(group, target, candidate, demotion, rank),
                    could_run: candidate.obstacle.is_none()
                        && demotion != Some(Demotion::Quarantined)
                        && words::is_allowed(target, candidate.at),
                }
            })
            .collect();
        let says = |candidate: &Candidate| candidate.obstacle.as_ref().is_some_and(|obstacle| obstacle.says_way_out);
        // Of a group that has a node only that one is told of, while it waits.
        let says_way_out = match here.filter(|_| blocked.is_some()) {
            Some(here) => says(here),
            None => candidates.iter().any(says),
        };
        let reason = self.as_of_now(group, reason);
        let waits_for =
            target.and_then(|target| missing(target, &targets, self.included(group))).map(|it| it.group.clone());
        Placement { group: group.id.clone(), reason, node, alternatives, blocked, says_way_out, demand, waits_for }
    }

    /// Why it is where it will be, and what it waits for.
    fn decide(&mut self, group: &GroupSpec) -> (String, Option<String>) {
        let current = self.record.assignments.get(&group.id).map(|assignment| assignment.node.clone());
        match management(&self.record, self.view, group) {
            Management::Managed => {}
            Management::Unmanaged => return self.leave_alone(group, current.as_ref(), "is unmanaged"),
            Management::Maintenance => return self.leave_alone(group, current.as_ref(), "is in maintenance"),
        }
        if let Some(it) = self.record.migration_of(&group.id).filter(|it| it.is_under_way()) {
            let way = format!("it is moving from {} to {} by live migration", it.from, it.to);
            return (self.reason_of(group), Some(way));
        }
        if let Some(outcome) = self.keep_disabled(group, current.as_ref()) {
            return outcome;
        }
        if let Some(held) = self.held(group, current.as_ref()) {
            return self.hold(group, current.as_ref(), held);
        }
        let targets = self.targets.clone();
        let target = targets.get(&group.id).map_or_else(|| Cow::Owned(self.target_of_line(group)), Cow::Borrowed);
        match &current {
            None => self.begin(group, &target),
            Some(node) => self.stay_or_go(group, &target, node),
        }
    }

    /// R-TAKE-10: whatever happens to it, it stays as it is; only a node that goes gives up what it has, to nobody.
    fn leave_alone(&mut self, group: &GroupSpec, current: Option<&NodeName>, why: &str) -> (String, Option<String>) {
        let Some(node) = current else {
            let reason = if self.adopt(group) { self.reason_of(group) } else { format!("it {why}") };
            return (reason, Some(format!("it {why}")));
        };
        if !self.view.leaving.contains(node) {
            // The node starts only the members that are managed.
            if self.record.maintenance_of(&group.id).is_none() {
                self.cover_members(group, node);
            }
            return (self.reason_of(group), Some(format!("it {why}")));
        }
        self.give_to_nobody(group, node, why)
    }

    /// Returns a node whose report the group must wait for (R-TAKE-4).
    ///
    /// Before a group is first placed, every online node reports what is running there. Later only a node that has never
    /// reported is waited for. A node whose checks could take the group from `chosen` also reports their first results, or the
    /// node that reports first would get it.
    fn unheard(&self, group: &GroupSpec, chosen: &NodeName) -> Option<NodeName> {
        let said = |id: &ResourceId| self.record.states.range(|(known, _)| known.cmp(id)).next().is_some();
        let is_known =
            group.resources.iter().any(|it| said(&it.id) || self.record.active_nodes(&it.id).next().is_some());
        let silent_or_leaving = |name: &NodeName| !self.view.alive.contains(name) || self.view.leaving.contains(name);
        let unheard = self.record.nodes.iter().find(|(name, node)| {
            let is_new = node.admission == Admission::default().next();
            let is_awaited = node.member == MemberState::Admitted && (is_new || !is_known) && !silent_or_leaving(name);
            is_awaited
                && (!node.probed || (self.lacks_check_result(group, name) && self.could_outrank(group, name, chosen)))
        });
        unheard.map(|(name, _)| name.clone()).or_else(|| self.may_tell(group))
    }

    /// Returns true if `node` would be better than `chosen` if all its checks passed.
    fn could_outrank(&self, group: &GroupSpec, node: &NodeName, chosen: &NodeName) -> bool {
        let rank = |node: &NodeName| group.preferred.iter().take_while(|it| *it != node).count();
        let mut preferred = check_results(&self.record, self.view, (group, chosen), false);
        // The scores of resources.crm cannot be compared without a placement.
        group.preferred.is_empty() || rank(node) < rank(chosen) || preferred.any(|(_, result)| result != Some(true))
    }

    /// Returns true if a node could run the group, but has not yet reported one of the group's checks.
    fn lacks_check_result(&self, group: &GroupSpec, node: &NodeName) -> bool {
        let results = |is_required| check_results(&self.record, self.view, (group, node), is_required);
        results(true).chain(results(false)).any(|(_, result)| result.is_none())
            && General::of(&self.record, self.view, node).lets_run()
    }

    fn reason_of(&self, group: &GroupSpec) -> String {
        self.record.assignments.get(&group.id).map_or(String::new(), |assignment| assignment.reason.clone())
    }
}
