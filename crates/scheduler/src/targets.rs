//! Where resources.crm puts each of its groups, and how much of each is running with its predecessors.

pub(crate) mod confined;
mod demand;
mod facts;
mod failures;
mod orders;
mod tiers;
mod transition;

use crate::eligible::{Demotion, Tier};
use crate::management::management;
use crate::score::Place;
use crate::{Alive, Cause};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use hearth_cib::{OVERRIDES_FROM, Record, ResourceState};
use hearth_model::graph::Management;
use hearth_model::{Score, Unit};
use hearth_types::{GroupId, GroupSpec, NodeName, OnFail, ResourceSpec};

pub use demand::Demand;
pub(crate) use demand::demands;
pub(crate) use facts::Groups;
pub(crate) use transition::Transition;

/// Where one group should be.
#[derive(Clone, Debug, Default)]
pub(crate) struct Target {
    /// Its node; none: nowhere.
    pub(crate) node: Option<NodeName>,
    /// The place of that node in the record.
    pub(crate) at: Option<usize>,
    /// What each node is worth for it, in the order of the record; empty for a copy, which has only one.
    pub(crate) scores: Vec<Score>,
    /// The tier of each node, in the same order, or `None` for a node that is closed anyway. Empty if the tiers are equal.
    pub(crate) tiers: Vec<Option<Tier>>,
    /// Why it goes to that node, if the reason is not in `scores`.
    pub(crate) grounds: Option<(Cause, String)>,
    /// The number of leading members that should run there.
    pub(crate) members: usize,
    /// The number of those that are running there, with all their mandatory predecessors.
    pub(crate) up: usize,
    /// It is unmanaged or in maintenance, so it keeps running without its predecessors.
    pub(crate) is_unmanaged: bool,
    /// It may be moved while it runs.
    pub(crate) migrates: bool,
    /// It runs, and goes where it should without a stop (R-TAKE-11).
    pub(crate) is_live: bool,
    /// Who starts before it.
    pub(crate) after: Vec<After>,
    /// The groups that stop before it.
    pub(crate) before: Vec<Dependent>,
    /// Who has it among those that start before them.
    pub(crate) behind: Vec<GroupId>,
    /// Who has it among those that stop before them.
    pub(crate) ahead: Vec<GroupId>,
    /// Copies of it can be promoted: what they report says where.
    pub(crate) has_roles: bool,
    /// For a promoted role, all instances of its clone.
    pub(crate) instances: Vec<GroupId>,
}

impl Target {
    /// Updates how much of the group is running on its node, and whether it can migrate there.
    fn observe(&mut self, record: &Record, view: &Alive, id: &GroupId) {
        let assigned = record.assignments.get(id).map(|assignment| &assignment.node);
        self.is_unmanaged =
            record.model.group(id).is_some_and(|it| management(record, view, it) != Management::Managed);
        let here = record.model.group(id).zip(assigned).filter(|_| assigned == self.node.as_ref());
        // An unmanaged group keeps its target when its node shuts down, but it stops all the same.
        self.up = here.filter(|(_, node)| !view.leaving.contains(*node)).map_or(0, |(group, node)| {
            let runs = |member: &&ResourceSpec| match record.states.get(&(member.id.clone(), node.clone())) {
                Some(ResourceState::Failed) => view.model.failing.on_fail(&member.id) == OnFail::Ignore,
                state => state == Some(&ResourceState::Started),
            };
            record.included_members(group).iter().take(self.members).take_while(runs).count()
        });
        self.is_live = self.node.as_ref().is_some_and(|node| {
            self.migrates
                && self.members > 0
                && match record.migration_of(id) {
                    Some(it) => it.is_under_way() && it.to == *node,
                    None => record.check_migration(id, node).is_ok(),
                }
        });
    }

    /// Returns why the node at `at` is in a lower tier than the chosen one.
    pub(crate) fn demotion(&self, at: usize) -> Option<Demotion> {
        let tier = |at: usize| *self.tiers.get(at)?;
        tier(at)?.demotion(tier(self.at?)?)
    }

    /// Returns true if the scores allow another node than the chosen one.
    pub(crate) fn has_alternative(&self) -> bool {
        let is_open = |(at, score): (usize, &Score)| score.value() >= 0 || self.demotion(at).is_some();
        self.scores.iter().enumerate().any(|it| Some(it.0) != self.at && is_open(it))
    }

    /// Whether a plan makes the same of both. What nodes are worth is only told.
    pub(crate) fn says_the_same(&self, other: &Target) -> bool {
        (&self.node, self.members, self.up, self.is_live, &self.after, &self.before)
            == (&other.node, other.members, other.up, other.is_live, &other.after, &other.before)
    }
}

/// A predecessor of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct After {
    /// The groups of which one is enough, each with the number of its leading members that are needed.
    pub(crate) any: Vec<(GroupId, usize)>,
    /// The position of the first member that waits.
    pub(crate) from: usize,
    /// The other may not start without it.
    pub(crate) is_strict: bool,
    /// The other may not keep running without it either. False for `symmetrical=false`.
    pub(crate) propagates: bool,
    /// Whatever else comes first with the same number is enough, too.
    pub(crate) choice: Option<usize>,
}

/// A group that stops before another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Dependent {
    pub(crate) group: GroupId,
    /// The position of its first member that must stop.
    pub(crate) from: usize,
    /// The number of leading members of the other group that it uses.
    pub(crate) needs: usize,
    /// It may not run without them.
    pub(crate) is_strict: bool,
    /// Another instance of the same clone can serve it instead.
    pub(crate) has_alternative: bool,
}

pub(crate) type Targets = BTreeMap<GroupId, Target>;

/// Returns the targets of the groups that resources.crm names, and the transition to them. `earlier` is that of the previous plan.
pub(crate) fn targets(record: &Record, view: &Alive, earlier: Option<&Transition>) -> (Targets, Option<Transition>) {
    let mut targets = Targets::new();
    if view.model.rules.is_empty() {
        return (targets, None);
    }
    let all = Groups::new(record, view);
    let (places, transition) = all.place(earlier);
    for (unit, place) in all.model.units.iter().zip(places).filter(|(unit, _)| !unit.is_fence_device()) {
        all.add_targets(unit, place, &mut targets);
    }
    all.add_tiers(&mut targets);
    all.add_orders(&mut targets);
    for (group, target) in &mut targets {
        target.observe(record, view, group);
    }
    let groups = targets.keys().cloned().collect();
    take_down(&mut targets, groups, |_| ALL);
    (targets, transition)
}

/// Brings what runs to the record, where something has changed of these groups. Gives those of which it is otherwise now.
pub(crate) fn see_again(
    record: &Record,
    view: &Alive,
    targets: &mut Targets,
    changed: &BTreeSet<GroupId>,
) -> Vec<GroupId> {
    let mut open: Vec<GroupId> = changed.iter().cloned().collect();
    let mut before: BTreeMap<GroupId, (usize, bool)> = BTreeMap::new();
    while let Some(id) = open.pop() {
        let Some(target) = targets.get_mut(&id).filter(|_| !before.contains_key(&id)) else { continue };
        let was = (target.up, target.is_live);
        target.observe(record, view, &id);
        open.extend(target.behind.iter().cloned());
        before.insert(id, was);
    }
    take_down(targets, before.keys().cloned().collect(), |_| ALL);
    before.retain(|id, was| targets.get(id).is_some_and(|target| (target.up, target.is_live) != *was));
    before.into_keys().collect()
}

/// Counts as down the members that lack a mandatory predecessor, beginning with these groups and following their dependents.
/// `running` returns the argument of that name for [`missing`].
pub(crate) fn take_down(targets: &mut Targets, mut open: Vec<GroupId>, running: impl Fn(&GroupId) -> usize) {
    while let Some(id) = open.pop() {
        let Some(target) = targets.get(&id).filter(|target| !target.is_unmanaged) else { continue };
        let lacking = missing(target, targets, running(&id)).map(|missing| missing.from);
        let Some(from) = lacking.filter(|from| *from < target.up || target.is_live) else { continue };
        open.extend(target.behind.iter().cloned());
        if let Some(target) = targets.get_mut(&id) {
            (target.up, target.is_live) = (target.up.min(from), false);
        }
    }
}

/// A number of members that stands for the whole group.
pub(crate) const ALL: usize = usize::MAX;

/// A predecessor that is not running.
#[derive(Clone, Copy)]
pub(crate) struct Missing<'a> {
    pub(crate) group: &'a GroupId,
    /// The position of the first member that waits for it.
    pub(crate) from: usize,
}

/// Returns the missing predecessor that holds back the most members of a group.
///
/// The first `running` members need only the predecessors that they may not run without. The others have yet to start, and
/// also wait for predecessors that are about to start.
pub(crate) fn missing<'a>(target: &'a Target, targets: &Targets, running: usize) -> Option<Missing<'a>> {
    missing_except(target, targets, running, |_, _| false)
}

/// Does the same, but a running member does not miss a predecessor for which `is_excused` holds. It receives the group and the
/// number of its members that are needed.
pub(crate) fn missing_except<'a>(
    target: &'a Target,
    targets: &Targets,
    running: usize,
    is_excused: impl Fn(&GroupId, usize) -> bool,
) -> Option<Missing<'a>> {
    let is_unmet = |after: &&After| {
        let starts = after.from >= running;
        let is_up = |(group, needs): &(GroupId, usize)| {
            targets.get(group).is_none_or(|target| target.up >= *needs || (target.is_live && !starts))
        };
        let comes =
            |(group, needs): &(GroupId, usize)| targets.get(group).is_some_and(|target| target.members >= *needs);
        let counts = after.propagates || (starts && (after.is_strict || after.any.iter().any(comes)));
        counts && !after.any.iter().any(is_up) && (starts || !after.any.iter().any(|it| is_excused(&it.0, it.1)))
    };
    let after = target.after.iter().filter(is_unmet).min_by_key(|after| after.from)?;
    after.any.first().map(|(group, _)| Missing { group, from: after.from })
}

/// Returns true if the cluster can run part of a group. Before that wire version, a group runs as a whole or not at all.
pub(crate) fn has_limits(record: &Record) -> bool {
    record.wire_version >= OVERRIDES_FROM
}

/// Returns the number of leading members that no operator has disabled or is restarting.
pub(crate) fn permitted_members(record: &Record, group: &GroupSpec) -> usize {
    let enabled = record.overrides.enabled_members(group);
    enabled.iter().take_while(|member| !record.overrides.restarting.contains(&member.id)).count()
}

impl Groups<'_> {
    /// Returns the target of a group on the node at `at`, where the placement runs `placed` members of its unit.
    fn on_node(&self, unit: &Unit, id: &GroupId, at: Option<usize>, placed: usize) -> Target {
        // The cluster state may be newer than this node's file and have more members.
        let is_whole = placed >= unit.running(&self.model.defaults).len();
        let at = at.filter(|_| is_whole || has_limits(self.record));
        let group = self.record.model.group(id).filter(|_| at.is_some());
        let permitted = group.map_or(0, |group| permitted_members(self.record, group));
        let members = if is_whole { permitted } else { permitted.min(placed) };
        Target { node: at.map(|at| self.record.node_order[at].clone()), at, members, ..Target::default() }
    }

    /// Returns the index in `place.nodes` for each instance of a clone. A numbered instance stays on its node if it can.
    fn seats(&self, unit: &Unit, instances: &[GroupId], place: &Place) -> Vec<Option<usize>> {
        if !self.is_numbered(unit) {
            return (0..instances.len()).map(|at| place.nodes.iter().position(|node| *node == at)).collect();
        }
        let mut free: Vec<usize> = (0..place.nodes.len()).collect();
        let mut keep = |id: &GroupId| {
            let node = self.node_of(id)?;
            Some(free.remove(free.iter().position(|seat| place.nodes[*seat] == node)?))
        };
        let kept: Vec<Option<usize>> = instances.iter().map(&mut keep).collect();
        let mut free = free.into_iter();
        kept.into_iter().map(|seat| seat.or_else(|| free.next())).collect()
    }

    fn add_targets(&self, unit: &Unit, place: Place, targets: &mut Targets) {
        if unit.clone.is_none() {
            let id = GroupId::from(unit.id().text.as_str());
            let is_live = |member| unit.meta_of(member, &self.model.defaults).migrates == Some(true);
            let migrates = unit.members.iter().all(is_live);
            let target =
                self.on_node(unit, &id, place.nodes.first().copied(), place.members.first().copied().unwrap_or(0));
            targets.insert(id, Target { scores: place.scores, migrates, ..target });
            return;
        }
        let (rights, instances) = (self.rights(unit), self.all(unit, false));
        let has_roles = !rights.is_empty();
        for (id, seat) in instances.iter().zip(self.seats(unit, &instances, &place)) {
            let target =
                self.on_node(unit, id, seat.map(|seat| place.nodes[seat]), seat.map_or(0, |seat| place.members[seat]));
            targets.insert(id.clone(), Target { has_roles, ..target });
        }
        if unit.meta(&self.model.defaults).ordered == Some(true) {
            self.start_one_by_one(&instances, targets);
        }
        // A role stays on a node that should have one. An adoption can put two on one node, and then the first stays.
        let mut free = place.promoted.clone();
        let mut keep = |right: &GroupId| {
            let node = self.node_of(right)?;
            Some(free.remove(free.iter().position(|at| *at == node)?))
        };
        let kept: Vec<Option<usize>> = rights.iter().map(&mut keep).collect();
        let mut free = free.into_iter();
        for (right, kept) in rights.iter().zip(kept) {
            let target = self.on_node(unit, right, kept.or_else(|| free.next()), ALL);
            targets.insert(
                right.clone(),
                Target { scores: place.scores.clone(), has_roles, instances: instances.clone(), ..target },
            );
            self.order_role(right, &instances, targets);
        }
    }
}
