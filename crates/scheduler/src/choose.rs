//! Which node each group gets, and the entries that bring it there.

mod by_rules;
mod held;
mod limit;
mod order;
mod since;
pub(crate) mod unmanaged;
mod words;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_cib::{Entry, MemberState, Record, RequestedPlacement};
use hearth_graph::Management;
use hearth_types::{Admission, AutoFailback, GroupId, GroupSpec, NodeName, OpAction, ResourceId};

use crate::verdict::{General, Obstacle, obstacle_by};
use crate::wanted::{Demand, Wishes, demands, missing, wishes};
use crate::{Alive, Alternative, Cause, Placement, Plan, Planned};
use words::{first_reason, nobody, nobody_else};

/// One node in the order in which a group would take it.
struct Candidate {
    node: NodeName,
    /// Its place in the record.
    at: Option<usize>,
    /// Place in the group's own list; all others come after it, equal among themselves.
    rank: usize,
    /// Ping targets reached.
    pings: u16,
    obstacle: Option<Obstacle>,
}

impl Candidate {
    /// It could run the group, and has had it fail too often.
    fn is_worn(&self) -> bool {
        self.obstacle.as_ref().is_some_and(|obstacle| obstacle.leave == Some(Cause::MonitorFailed))
    }
}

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
    /// Where resources.crm wishes the groups that it names.
    wishes: Arc<Wishes>,
    /// Every node of the record, in its order.
    nodes: Vec<Node>,
}

/// What is the same for all groups: for thousands of them on a hundred nodes it is found out once.
struct Node {
    name: NodeName,
    pings: u16,
    general: General,
    /// How many groups it has, with all actions so far.
    groups: usize,
}

impl<'a> Planner<'a> {
    pub(crate) fn new(record: &Record, view: &'a Alive) -> Planner<'a> {
        Planner { view, record: record.clone(), plan: Plan::default(), wishes: Arc::default(), nodes: Vec::new() }
    }

    /// Everything that is the same for all groups. `kept`: what is wished by this record, if that is known.
    fn prepare(&mut self, kept: Option<&Arc<Wishes>>) {
        self.confirm_clean();
        let kept = kept.filter(|_| self.plan.actions.is_empty()).cloned();
        self.wishes = kept.unwrap_or_else(|| Arc::new(wishes(&self.record, self.view)));
        let mut groups: BTreeMap<&NodeName, usize> = BTreeMap::new();
        // Only who is not placed by a file goes where the fewest are.
        if self.wishes.len() < self.record.model.groups.len() {
            self.record.assignments.values().for_each(|it| *groups.entry(&it.node).or_default() += 1);
        }
        let node = |name: &NodeName| Node { groups: groups.get(name).copied().unwrap_or(0), ..self.node(name) };
        self.nodes = self.record.node_order.iter().map(node).collect();
    }

    /// One that nobody has counted.
    fn node(&self, name: &NodeName) -> Node {
        let pings = self.record.nodes.get(name).map_or(0, |node| node.pings.0);
        Node { name: name.clone(), pings, general: General::of(&self.record, self.view, name), groups: 0 }
    }

    pub(crate) fn run(mut self) -> Plan {
        self.prepare(None);
        // A copy of it shares everything.
        let model = self.record.model.clone();
        for (group, demand) in model.groups.iter().zip(demands(&self.record, self.view, &self.wishes)) {
            let placement = self.place(group, demand);
            self.plan.placements.push(placement);
        }
        self.plan
    }

    /// The same for these groups, without what only people ask for.
    pub(crate) fn run_for<'b>(
        mut self,
        groups: impl IntoIterator<Item = &'b GroupId>,
        kept: Option<&Arc<Wishes>>,
    ) -> Vec<Planned> {
        self.prepare(kept);
        let model = self.record.model.clone();
        let places: BTreeSet<usize> = groups.into_iter().filter_map(|id| model.position(id)).collect();
        for group in places.into_iter().filter_map(|at| model.groups.get(at)) {
            // Where resources.crm puts it, nobody else is looked at.
            let is_wished = self.wishes.contains_key(&group.id);
            let candidates = if is_wished { Vec::new() } else { self.candidates(group) };
            self.decide(group, &candidates);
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
            let reason = format!("{node} has confirmed that nothing of the split runs there");
            let _ = self.act(Entry::Confirmed { node }, Cause::Confirmed, &reason);
        }
    }

    fn place(&mut self, group: &GroupSpec, demand: Demand) -> Placement {
        let candidates = self.candidates(group);
        let (reason, blocked) = self.decide(group, &candidates);
        let node = self.record.assignments.get(&group.id).map(|assignment| assignment.node.clone());
        let usable = candidates.iter().filter(|candidate| candidate.obstacle.is_none());
        let reach = usable.map(|candidate| candidate.pings).max().unwrap_or(0);
        let here = candidates.iter().find(|candidate| Some(&candidate.node) == node.as_ref());
        let rank = here.map_or(0, |here| here.rank);
        let wishes = self.wishes.clone();
        let wish = wishes.get(&group.id);
        let alternatives = candidates
            .iter()
            .filter(|candidate| Some(&candidate.node) != node.as_ref())
            .map(|candidate| Alternative {
                node: candidate.node.clone(),
                against: self.against(group, wish, candidate, reach, rank),
                could_run: candidate.obstacle.is_none() && by_rules::is_allowed(wish, candidate.at),
            })
            .collect();
        let says = |candidate: &Candidate| candidate.obstacle.as_ref().is_some_and(|obstacle| obstacle.says_way_out);
        // Of a group that has a node only that one is told of, while it waits.
        let says_way_out = match here.filter(|_| blocked.is_some()) {
            Some(here) => says(here),
            None => candidates.iter().any(says),
        };
        let reason = self.as_of_now(group, reason);
        let waits_for = wish.and_then(|wish| missing(wish, &wishes, self.included(group))).map(|it| it.group.clone());
        Placement { group: group.id.clone(), reason, node, alternatives, blocked, says_way_out, demand, waits_for }
    }

    /// Why it is where it will be, and what it waits for.
    fn decide(&mut self, group: &GroupSpec, candidates: &[Candidate]) -> (String, Option<String>) {
        let current = self.record.assignments.get(&group.id).map(|assignment| assignment.node.clone());
        match unmanaged::management(&self.record, self.view, group) {
            Management::Managed => {}
            Management::Unmanaged => return self.leave_alone(group, current.as_ref(), "is unmanaged"),
            Management::Maintenance => return self.leave_alone(group, current.as_ref(), "is in maintenance"),
        }
        if let Some(it) = self.record.migration_of(&group.id).filter(|it| it.is_under_way()) {
            let way = format!("it moves from {} to {} while it runs", it.from, it.to);
            return (self.reason_of(group), Some(way));
        }
        if let Some(outcome) = self.keep_disabled(group, current.as_ref()) {
            return outcome;
        }
        if let Some(held) = self.held(group, current.as_ref()) {
            return self.hold(group, current.as_ref(), held);
        }
        match &current {
            None => self.place_new(group, candidates),
            Some(node) => self.keep_or_move(group, candidates, node),
        }
    }

    fn candidates(&self, group: &GroupSpec) -> Vec<Candidate> {
        let preferred = &group.preferred;
        let candidate = |node: &Node, at: Option<usize>, rank: usize| Candidate {
            node: node.name.clone(),
            at,
            rank,
            pings: node.pings,
            obstacle: obstacle_by(&node.general, &self.record, self.view, group, &node.name),
        };
        let mut all: Vec<Candidate> = Vec::with_capacity(self.nodes.len());
        for (rank, name) in preferred.iter().enumerate() {
            // The word that closes a list is no candidate, unless a node is called so.
            let is_one = !name.is_nobody() || self.record.nodes.contains_key(name);
            if is_one && !preferred[..rank].contains(name) {
                let known = self.nodes.iter().position(|node| node.name == *name);
                all.push(match known {
                    Some(at) => candidate(&self.nodes[at], known, rank),
                    None => candidate(&self.node(name), None, rank),
                });
            }
        }
        let others = self.nodes.iter().enumerate().filter(|(_, node)| !preferred.contains(&node.name));
        all.extend(others.map(|(at, node)| candidate(node, Some(at), preferred.len())));
        // Rather a node that flaps than none.
        if !self.view.quarantined.is_empty() && all.iter().all(|candidate| candidate.obstacle.is_some()) {
            for candidate in &mut all {
                let general = General::without_quarantine(&self.record, self.view, &candidate.node);
                candidate.obstacle = obstacle_by(&general, &self.record, self.view, group, &candidate.node);
            }
        }
        // Rather one where it failed while it ran than none; where it is on such a one, it is started again there.
        let current = self.record.assignments.get(&group.id).map(|assignment| &assignment.node);
        let is_there = |worn: &Candidate| worn.is_worn() && Some(&worn.node) == current;
        if all.iter().all(|candidate| candidate.obstacle.is_some()) && !all.iter().any(is_there) {
            all.iter_mut().filter(|candidate| candidate.is_worn()).for_each(|worn| worn.obstacle = None);
        }
        all
    }

    /// Of the nodes that are as good for the group as the first the one that has the fewest, so that what a lost node ran is
    /// spread over those that are left.
    fn emptiest<'c>(&self, usable: &[&'c Candidate]) -> Option<&'c Candidate> {
        let first = usable.first()?;
        let mut equal = usable.iter().copied().filter(|candidate| candidate.rank == first.rank).peekable();
        let only = equal.next()?;
        if equal.peek().is_none() {
            return Some(only);
        }
        let groups = |name: &NodeName| self.nodes.iter().find(|node| node.name == *name).map_or(0, |node| node.groups);
        core::iter::once(only).chain(equal).min_by_key(|candidate| groups(&candidate.node))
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

    /// Nowhere yet, or no longer.
    fn place_new(&mut self, group: &GroupSpec, candidates: &[Candidate]) -> (String, Option<String>) {
        if let Some(wish) = self.wishes.clone().get(&group.id) {
            return self.begin(group, wish);
        }
        let Some(choice) = self.best(group, candidates, None) else {
            return (nobody(candidates), Some(nobody(candidates)));
        };
        let unheard = || self.unheard(group).map(|node| format!("{node} is still checking what runs there"));
        if let Some(why) = self.undefined_here(group).or_else(unheard) {
            return (format!("waits: {why}"), Some(why));
        }
        let reason = choice.reason.clone();
        match self.set_limit(group, &self.extent(group, None)).and_then(|()| self.assign(group, choice)) {
            Ok(()) => (reason, None),
            Err(why) => (format!("waits: {why}"), Some(why)),
        }
    }

    /// R-TAKE-4: before a group is placed for the first time everybody who is there says what runs. Later the flags know,
    /// except of a node that has never said anything: what was found of the group elsewhere says nothing of what runs there.
    fn unheard(&self, group: &GroupSpec) -> Option<NodeName> {
        let said = |id: &ResourceId| self.record.states.range(|(known, _)| known.cmp(id)).next().is_some();
        let is_known =
            group.resources.iter().any(|it| said(&it.id) || self.record.active_nodes(&it.id).next().is_some());
        let silent_or_leaving = |name: &NodeName| !self.view.alive.contains(name) || self.view.leaving.contains(name);
        let unheard = self.record.nodes.iter().find(|(name, node)| {
            let is_new = node.admission == Admission::default().next();
            let owes = node.member == MemberState::Admitted && !node.probed && (is_new || !is_known);
            owes && !silent_or_leaving(name)
        });
        unheard.map(|(name, _)| name.clone()).or_else(|| self.may_tell(group))
    }

    fn assign(&mut self, group: &GroupSpec, choice: Choice) -> Result<(), String> {
        // The cluster state would accept a stateless member beside its old instance. That is meant for lost nodes only.
        let stopping = group.resources.iter().filter(|member| member.is_stateless()).find_map(|member| {
            let is_old = |node: &&NodeName| **node != choice.node || self.record.orphans.contains_key(&member.id);
            let can_stop =
                |node: &&NodeName| self.record.is_admitted(node) && !self.record.is_blocked(&member.id, node);
            Some((&member.id, self.record.active_nodes(&member.id).filter(is_old).find(can_stop)?))
        });
        if let Some((member, node)) = stopping {
            return Err(format!("{member} is being stopped on {node}"));
        }
        let entry = Entry::Assign { group: group.id.clone(), node: choice.node, reason: choice.reason.clone() };
        self.act(entry, choice.cause, &choice.reason)
    }

    fn keep_or_move(
        &mut self,
        group: &GroupSpec,
        candidates: &[Candidate],
        current: &NodeName,
    ) -> (String, Option<String>) {
        if let Some(wish) = self.wishes.clone().get(&group.id) {
            return self.stay_or_go(group, wish, current);
        }
        let here = candidates.iter().find(|candidate| &candidate.node == current);
        let limited = self.apply_overrides(group, current);
        let obstacle = here.and_then(|here| here.obstacle.clone());
        let target = match &obstacle {
            // It stays where it is until that is decided: silence is no proof of anything, probes are under way.
            Some(Obstacle { leave: None, text, .. }) => {
                return (self.reason_of(group), Some(format!("{current} {text}")));
            }
            Some(Obstacle { leave: Some(cause), text, at_once, .. }) => match self.best(group, candidates, None) {
                Some(choice) => Some(Choice { cause: *cause, reason: since::hindered(current, text), ..choice }),
                None if *at_once => {
                    let reason = format!("{current} {text}, and no other node can run it");
                    let entry = Entry::Unassign { group: group.id.clone(), reason: reason.clone() };
                    let refused = self.act(entry, *cause, &reason).err();
                    return (reason.clone(), Some(refused.unwrap_or(reason)));
                }
                None => None,
            },
            None => self.best(group, candidates, Some(current)),
        };
        match target.filter(|choice| &choice.node != current) {
            Some(choice) => self.move_away(group, current, choice),
            None => {
                let trouble = obstacle.map(|obstacle| format!("{current} {}, and {}", obstacle.text, nobody_else()));
                let uncovered = self.cover_members(group, current);
                let refused = self.unmet_request(group, current);
                (self.reason_of(group), trouble.or(limited).or(uncovered).or(refused))
            }
        }
    }

    /// R-TAKE-5: stop now; start as soon as the stop is confirmed.
    fn move_away(&mut self, group: &GroupSpec, current: &NodeName, choice: Choice) -> (String, Option<String>) {
        // What a third node may hold would leave the group stopped for as long as that lasts.
        if let Some((resource, holder)) = self.held_elsewhere(group, current, &choice.node) {
            let why = format!("{resource} may still run on {holder}, so it cannot move to {}", choice.node);
            return (self.reason_of(group), Some(why));
        }
        let entry = Entry::Unassign { group: group.id.clone(), reason: choice.reason.clone() };
        if let Err(why) = self.act(entry, choice.cause, &choice.reason) {
            return (self.reason_of(group), Some(why));
        }
        let reason = format!("moves to {}: {}", choice.node, choice.reason);
        if let Some(member) = group.resources.iter().find(|member| self.record.flag(&member.id, current).is_some()) {
            return (reason, Some(format!("{} is being stopped on {current}", member.id)));
        }
        if let Some(instance) = self.wishes.get(&group.id).and_then(|wish| self.starting_instance(wish)) {
            return (reason, Some(format!("{instance} is still starting")));
        }
        let refused = self.assign(group, choice).err();
        (reason, refused)
    }

    /// R-TAKE-11: without a stop. Where the record refuses that, with one.
    fn move_live(&mut self, group: &GroupSpec, current: &NodeName, choice: Choice) -> (String, Option<String>) {
        let Choice { node, cause, reason } = &choice;
        let entry = Entry::Migrate { group: group.id.clone(), node: node.clone(), reason: reason.clone() };
        match self.act(entry, *cause, reason) {
            Ok(()) => (format!("moves to {node} while it runs: {reason}"), None),
            Err(_) => self.move_away(group, current, choice),
        }
    }

    fn held_elsewhere(&self, group: &GroupSpec, current: &NodeName, target: &NodeName) -> Option<(String, NodeName)> {
        let exclusive = group.resources.iter().filter(|member| !member.owns.is_empty());
        exclusive
            .flat_map(|member| self.record.active_nodes(&member.id).map(move |holder| (member, holder)))
            .find(|(_, holder)| *holder != current && *holder != target)
            .map(|(member, holder)| (member.id.to_string(), holder.clone()))
    }

    /// Members that came in since, or whose stop was reported while they should run, need a new assignment.
    fn cover_members(&mut self, group: &GroupSpec, node: &NodeName) -> Option<String> {
        let uncovered = self.record.included_members(group).iter().find(|member| {
            self.record.flag(&member.id, node).is_none()
                && self.record.failure_count(&member.id, node, OpAction::Start) == 0
        })?;
        let reason = format!("{} is to run there too", uncovered.id);
        // Why the group is there has not changed.
        let entry = Entry::Assign { group: group.id.clone(), node: node.clone(), reason: self.reason_of(group) };
        self.act(entry, Cause::Member, &reason).err()
    }

    /// Somebody asked for another node than the one that it stays on.
    fn unmet_request(&self, group: &GroupSpec, current: &NodeName) -> Option<String> {
        let placement = self.record.placements.get(&group.id)?;
        match &placement.to {
            Some(to) if to != current => Some(format!("{}: {to} cannot run it now", placement.by)),
            None if placement.away_from.as_ref() == Some(current) => {
                Some(format!("{}: no other node can run it now", placement.by))
            }
            _ => None,
        }
    }

    fn reason_of(&self, group: &GroupSpec) -> String {
        self.record.assignments.get(&group.id).map_or(String::new(), |assignment| assignment.reason.clone())
    }

    /// The node that the group should be on; with `current`, only if something speaks for leaving that.
    fn best(&self, group: &GroupSpec, candidates: &[Candidate], current: Option<&NodeName>) -> Option<Choice> {
        let usable: Vec<&Candidate> = candidates.iter().filter(|candidate| candidate.obstacle.is_none()).collect();
        let reach = usable.iter().map(|candidate| candidate.pings).max()?;
        // R-MEM-9: who reaches fewer targets than another that could run it is no choice.
        let reaching: Vec<&Candidate> = usable.into_iter().filter(|candidate| candidate.pings == reach).collect();
        let here = current.and_then(|current| reaching.iter().find(|candidate| &candidate.node == current));
        if let Some(placement) = self.record.placements.get(&group.id) {
            if let Some(node) = requested(placement, &reaching, here.map(|here| &here.node)) {
                return Some(Choice { node, cause: Cause::Requested, reason: placement.by.clone() });
            }
        } else if self.record.model.auto_failback == AutoFailback::On {
            let home = reaching.iter().find(|home| here.is_some_and(|here| home.rank < here.rank));
            if let Some(home) = home {
                let reason = since::goes_home(&home.node);
                return Some(Choice { node: home.node.clone(), cause: Cause::Failback, reason });
            }
        }
        if let Some(here) = here {
            return Some(Choice { node: here.node.clone(), cause: Cause::Placed, reason: "runs there".into() });
        }
        let first = self.emptiest(&reaching)?;
        let (cause, reason) = match current {
            Some(current) => {
                let pings = candidates.iter().find(|candidate| &candidate.node == current).map_or(0, |here| here.pings);
                (Cause::Pings, since::reaches_only(current, pings, &first.node, reach))
            }
            None => (Cause::Placed, first_reason(first, candidates)),
        };
        Some(Choice { node: first.node.clone(), cause, reason })
    }
}

/// What somebody asked for, if it can be had.
fn requested(placement: &RequestedPlacement, usable: &[&Candidate], here: Option<&NodeName>) -> Option<NodeName> {
    let here = here.filter(|here| placement.allows(here)).cloned();
    here.or_else(|| usable.iter().map(|candidate| &candidate.node).find(|node| placement.allows(node)).cloned())
}
