//! What resources.crm wishes: where each of its groups should be now, and after whom it starts.

use crate::Alive;
use crate::choose::unmanaged::management;
use crate::verdict::obstacle;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;
use hearth_cib::{Record, ResourceState};
use hearth_graph::Management;
use hearth_placement::{Before, Model, Place, Present, Score, Unit};
use hearth_types::{
    FailurePolicy, GroupId, GroupSpec, NodeName, OnFail, OpAction, ResourceId, copy_name, plain_name, promoted_name,
};

/// What counts more than any score that people write, and less than what they ask for: who reaches more ping targets (R-MEM-9).
const REACH: i64 = 400_000;

/// Where one group should be.
#[derive(Clone, Debug, Default)]
pub(crate) struct Wish {
    /// Its node; none: nowhere.
    pub(crate) node: Option<NodeName>,
    /// The place of that node in the record.
    pub(crate) at: Option<usize>,
    /// What each node is worth for it, in the order of the record; empty for a copy, which has only one.
    pub(crate) scores: Vec<Score>,
    /// It runs there, and so does all that it may not run without.
    pub(crate) is_up: bool,
    /// It may be moved while it runs.
    pub(crate) migrates: bool,
    /// It runs, and goes where it should without a stop (R-TAKE-11).
    pub(crate) is_live: bool,
    /// Who starts before it.
    pub(crate) after: Vec<After>,
    /// Who stops before it does, and whether it may not run without this one.
    pub(crate) before: Vec<(GroupId, bool)>,
    /// Who has it among those that start before them.
    pub(crate) behind: Vec<GroupId>,
    /// Who has it among those that stop before them.
    pub(crate) ahead: Vec<GroupId>,
    /// Copies of it can be promoted: what they report says where.
    pub(crate) has_roles: bool,
}

impl Wish {
    /// Sees by the record whether it runs where it should, or goes there as it runs.
    fn look(&mut self, record: &Record, id: &GroupId) {
        self.is_up = is_there(record, id, self.node.as_ref());
        self.is_live = self.node.as_ref().is_some_and(|node| {
            self.migrates
                && match record.migration_of(id) {
                    Some(it) => it.is_under_way() && it.to == *node,
                    None => record.check_migration(id, node).is_ok(),
                }
        });
    }

    /// Whether a plan makes the same of both. What nodes are worth is only told.
    pub(crate) fn says_the_same(&self, other: &Wish) -> bool {
        (&self.node, self.is_up, self.is_live, &self.after, &self.before)
            == (&other.node, other.is_up, other.is_live, &other.after, &other.before)
    }
}

/// One that starts before another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct After {
    /// One of these is enough: copies of the same.
    pub(crate) any: Vec<GroupId>,
    /// The other may not start without it.
    pub(crate) is_strict: bool,
    /// The other may not keep running without it either. False for `symmetrical=false`.
    pub(crate) propagates: bool,
    /// Whatever else comes first with the same number is enough, too.
    pub(crate) choice: Option<usize>,
}

pub(crate) type Wishes = BTreeMap<GroupId, Wish>;

/// What the file wishes for the groups of the record; those that it does not name are left out.
pub(crate) fn wishes(record: &Record, view: &Alive) -> Wishes {
    if view.rules.is_empty() {
        return Wishes::new();
    }
    let all = Groups { record, model: view.rules.model() };
    let present = all.present(view);
    let mut wishes = Wishes::new();
    for (unit, place) in all.model.units.iter().zip(present.place()) {
        all.wish(unit, place, &mut wishes);
    }
    for before in present.orders() {
        all.put_in_order(&before, &mut wishes);
    }
    for end in present.ends() {
        all.put_ends_in_order(&end, &mut wishes);
    }
    tie(&mut wishes);
    all.see_what_is_up(&mut wishes);
    wishes
}

/// Lets each know who looks at it.
fn tie(wishes: &mut Wishes) {
    let mut ties: Vec<(GroupId, GroupId, bool)> = Vec::new();
    for (id, wish) in wishes.iter() {
        let first = wish.after.iter().flat_map(|after| &after.any);
        ties.extend(first.map(|first| (first.clone(), id.clone(), true)));
        ties.extend(wish.before.iter().map(|(later, _)| (later.clone(), id.clone(), false)));
    }
    for (id, other, is_behind) in ties {
        if let Some(wish) = wishes.get_mut(&id) {
            if is_behind { wish.behind.push(other) } else { wish.ahead.push(other) }
        }
    }
}

/// Brings what runs to the record, where something has changed of these groups. Gives those of which it is otherwise now.
pub(crate) fn see_again(record: &Record, wishes: &mut Wishes, changed: &BTreeSet<GroupId>) -> Vec<GroupId> {
    let mut open: Vec<GroupId> = changed.iter().cloned().collect();
    let mut before: BTreeMap<GroupId, (bool, bool)> = BTreeMap::new();
    while let Some(id) = open.pop() {
        let Some(wish) = wishes.get_mut(&id).filter(|_| !before.contains_key(&id)) else { continue };
        let was = (wish.is_up, wish.is_live);
        wish.look(record, &id);
        open.extend(wish.behind.iter().cloned());
        before.insert(id, was);
    }
    take_down(wishes, before.keys().cloned().collect());
    before.retain(|id, was| wishes.get(id).is_some_and(|wish| (wish.is_up, wish.is_live) != *was));
    before.into_keys().collect()
}

/// Whoever lacks one that it may not run without is not up, and neither is who needs it. What is down stays so.
fn take_down(wishes: &mut Wishes, mut open: Vec<GroupId>) {
    while let Some(id) = open.pop() {
        let lacks = |wish: &&Wish| (wish.is_up || wish.is_live) && !has_all(wish, wishes, false);
        let Some(behind) = wishes.get(&id).filter(lacks).map(|wish| wish.behind.clone()) else { continue };
        open.extend(behind);
        if let Some(wish) = wishes.get_mut(&id) {
            (wish.is_up, wish.is_live) = (false, false);
        }
    }
}

/// Whether a group runs where it should.
fn is_there(record: &Record, group: &GroupId, wished: Option<&NodeName>) -> bool {
    let assigned = record.assignments.get(group).map(|assignment| &assignment.node);
    wished.is_some_and(|node| assigned == Some(node) && runs(record, group, node))
}

fn runs(record: &Record, group: &GroupId, node: &NodeName) -> bool {
    let started = |id: &ResourceId| record.states.get(&(id.clone(), node.clone())) == Some(&ResourceState::Started);
    let spec = record.model.group(group);
    spec.is_some_and(|spec| spec.resources.iter().all(|member| started(&member.id)))
}

/// Units of the file and what they are called in the record.
struct Groups<'a> {
    record: &'a Record,
    model: &'a Model,
}

impl<'a> Groups<'a> {
    /// The group of a unit on a node: its copy there, or the only one.
    fn on(&self, unit: &Unit, node: &NodeName) -> GroupId {
        match &unit.clone {
            Some(_) => GroupId::from(copy_name(&unit.id().text, node.as_str())),
            None => GroupId::from(unit.id().text.as_str()),
        }
    }

    /// Rights to be promoted, as far as the record has them.
    fn rights(&self, unit: &Unit) -> Vec<GroupId> {
        let right = |number| GroupId::from(promoted_name(&unit.id().text, number));
        (0..self.record.node_order.len()).map(right).take_while(|id| self.record.model.group(id).is_some()).collect()
    }

    /// Every group of a unit, or every right.
    fn all(&self, unit: &Unit, promoted: bool) -> Vec<GroupId> {
        match (promoted && unit.clone.is_some(), &unit.clone) {
            (true, _) => self.rights(unit),
            (false, Some(_)) => self.record.node_order.iter().map(|node| self.on(unit, node)).collect(),
            (false, None) => vec![GroupId::from(unit.id().text.as_str())],
        }
    }

    fn node_of(&self, group: &GroupId) -> Option<usize> {
        let assignment = self.record.assignments.get(group)?;
        self.record.node_order.iter().position(|name| *name == assignment.node)
    }

    /// Nodes on which a unit is to run by the record.
    fn assigned(&self, unit: &Unit) -> Vec<usize> {
        let names = self.record.node_order.iter().enumerate();
        match &unit.clone {
            None => self.node_of(&GroupId::from(unit.id().text.as_str())).into_iter().collect(),
            Some(_) => {
                names.filter(|(at, node)| self.node_of(&self.on(unit, node)) == Some(*at)).map(|(at, _)| at).collect()
            }
        }
    }

    /// Whether a group is to run on a node, or may be active there.
    fn may_hold(&self, group: &GroupId, node: &NodeName) -> bool {
        let is_there = self.record.assignments.get(group).is_some_and(|assignment| assignment.node == *node);
        let spec = self.record.model.group(group);
        is_there || spec.is_some_and(|spec| spec.resources.iter().any(|it| self.record.flag(&it.id, node).is_some()))
    }

    /// Whether a group runs there, or has failed and is started again there.
    fn runs_or_will(&self, group: &GroupId, node: &NodeName) -> bool {
        let state = |id: &ResourceId| self.record.states.get(&(id.clone(), node.clone()));
        let is_there = |id: &ResourceId| matches!(state(id), Some(ResourceState::Started | ResourceState::Failed));
        let spec = self.record.model.group(group);
        spec.is_some_and(|spec| spec.resources.iter().all(|member| is_there(&member.id)))
    }

    /// The cluster as the record has it, for the rules of the file.
    fn present(&self, view: &Alive) -> Present<'a> {
        let record = self.record;
        let names: Vec<_> = record.node_order.iter().map(ToString::to_string).collect();
        let mut present = Present::new(self.model, names);
        for unit in &self.model.units {
            for at in self.assigned(unit) {
                unit.members.iter().for_each(|member| present.runs(&member.id.text, at, false));
                let node = &record.node_order[at];
                if unit.clone.is_some() && self.runs_or_will(&self.on(unit, node), node) {
                    for name in unit.members.iter().map(|member| &member.id.text) {
                        if let Some(score) = record.promotion_score(name, node).and_then(Score::parse) {
                            present.set_promotion(name, at, score);
                        }
                    }
                }
            }
            for at in self.rights(unit).iter().filter_map(|right| self.node_of(right)) {
                unit.members.iter().for_each(|member| present.runs(&member.id.text, at, true));
            }
        }
        let of_nodes = record.attributes.iter().filter_map(|(of, name, _)| Some((of.node()?, name)));
        for (node, name) in of_nodes {
            let at = record.node_order.iter().position(|known| known == node);
            if let Some((at, value)) = at.zip(record.attribute(node, name)) {
                present.set_attribute(at, name, value);
            }
        }
        let is_held =
            |id: &GroupId| record.model.group(id).is_some_and(|it| management(record, view, it) != Management::Managed);
        for (index, unit) in self.model.units.iter().enumerate() {
            if self.all(unit, false).iter().all(is_held) {
                present.suspend_target_role(index);
            }
        }
        self.open_nodes(view, &mut present);
        self.close_failed(view, &mut present);
        self.ask(&mut present);
        present
    }

    /// Who can run anything at all.
    fn open_nodes(&self, view: &Alive, present: &mut Present<'_>) {
        let record = self.record;
        let anything = GroupSpec { id: GroupId::from(""), preferred: Vec::new(), resources: Vec::new() };
        let against = |view: &Alive| -> Vec<_> {
            record.node_order.iter().map(|name| obstacle(record, view, &anything, name)).collect()
        };
        let mut obstacles = against(view);
        // Rather a node that flaps, or on which something failed, than none.
        let can_yield = !view.quarantined.is_empty() || view.failing.has(OnFail::Standby);
        if can_yield && obstacles.iter().all(Option::is_some) {
            let failing = FailurePolicy::default();
            obstacles = against(&Alive { quarantined: BTreeMap::new(), failing, ..view.clone() });
        }
        for (at, obstacle) in obstacles.iter().enumerate() {
            match obstacle {
                None => present.open(at),
                // What is there waits with it.
                Some(obstacle) if obstacle.leave.is_none() => present.keep(at),
                Some(_) => {}
            }
        }
        let pings = |at: usize| record.nodes.get(&record.node_order[at]).map_or(0, |node| node.pings.0);
        let open: Vec<usize> = (0..obstacles.len()).filter(|at| obstacles[*at].is_none()).collect();
        let most = open.iter().map(|at| pings(*at)).max().unwrap_or(0);
        if open.iter().any(|at| pings(*at) < most) {
            let single = self.model.units.iter().enumerate().filter(|(_, unit)| unit.clone.is_none());
            for (unit, _) in single {
                open.iter().filter(|at| pings(**at) == most).for_each(|at| present.like(unit, *at, Score::new(REACH)));
            }
        }
    }

    /// What failed there, and what the node has no carrier for.
    fn close_failed(&self, view: &Alive, present: &mut Present<'_>) {
        let place = |name: &NodeName| self.record.node_order.iter().position(|node| node == name);
        for (at, node) in self.record.node_order.iter().enumerate() {
            let unservable = self.record.nodes.get(node).into_iter().flat_map(|node| &node.unservable);
            unservable.for_each(|id| present.close(id.as_str(), at));
            // A group that is already assigned stays, and its address waits for the conflict to end.
            let elsewhere = view.foreign.keys().filter(|id| self.record.wants(id, node).is_none());
            elsewhere.for_each(|id| present.close(id.as_str(), at));
        }
        if self.record.failures.is_empty() {
            return;
        }
        let limits: BTreeMap<&str, i32> = self
            .model
            .primitives()
            .filter_map(|(unit, member)| {
                let limit = unit.meta_of(member, &self.model.defaults).threshold?.value();
                (limit > 0).then_some((&*member.id.text, limit))
            })
            .collect();
        for ((id, node, action), failure) in self.record.failures.iter() {
            let (name, is_right) = plain_name(id.as_str());
            let is_limit = |limit: &i32| u32::try_from(*limit).is_ok_and(|limit| failure.count >= limit);
            let closes = match action {
                OpAction::Start => true,
                // Where people want to look first it stays; what is ignored moves nothing.
                OpAction::Monitor if view.failing.on_fail(id) == OnFail::Ignore => false,
                OpAction::Monitor if view.failing.on_fail(id).waits_for_people() => false,
                OpAction::Monitor => limits.get(name).is_some_and(is_limit),
                _ => false,
            };
            match place(node).filter(|_| closes) {
                Some(at) if is_right => present.set_promotion(name, at, Score::NEVER),
                Some(at) => present.close(name, at),
                None => {}
            }
        }
    }

    /// What people asked for.
    fn ask(&self, present: &mut Present<'_>) {
        if self.record.placements.is_empty() {
            return;
        }
        for (at, unit) in self.model.units.iter().enumerate() {
            let rights = self.rights(unit);
            let asked = |group: &GroupId| self.record.placements.get(group);
            for (node, name) in self.record.node_order.iter().enumerate() {
                let single = unit.clone.is_none().then(|| self.on(unit, name));
                if single.as_ref().and_then(asked).is_some_and(|placement| placement.allows(name)) {
                    present.ask(at, node);
                }
                if rights.iter().filter_map(asked).any(|placement| placement.allows(name)) {
                    present.ask_promoted(at, node);
                }
            }
        }
    }

    fn wish(&self, unit: &Unit, place: Place, wishes: &mut Wishes) {
        let names = &self.record.node_order;
        if unit.clone.is_none() {
            let at = place.nodes.first().copied();
            let node = at.map(|at| names[at].clone());
            let is_live = |member| unit.meta_of(member, &self.model.defaults).migrates == Some(true);
            let migrates = unit.members.iter().all(is_live);
            let wish = Wish { node, at, scores: place.scores, migrates, ..Wish::default() };
            wishes.insert(GroupId::from(unit.id().text.as_str()), wish);
            return;
        }
        let rights = self.rights(unit);
        let has_roles = !rights.is_empty();
        for (at, name) in names.iter().enumerate() {
            let at = place.nodes.contains(&at).then_some(at);
            let node = at.map(|_| name.clone());
            wishes.insert(self.on(unit, name), Wish { node, at, has_roles, ..Wish::default() });
        }
        if unit.meta(&self.model.defaults).ordered == Some(true) {
            self.start_one_by_one(unit, wishes);
        }
        // Whoever has the right where it should be keeps it.
        let here = |right: &GroupId| self.node_of(right).filter(|at| place.promoted.contains(at));
        let kept: Vec<usize> = rights.iter().filter_map(here).collect();
        let mut free = place.promoted.iter().filter(|at| !kept.contains(at));
        for right in &rights {
            let at = here(right).or_else(|| free.next().copied());
            let node = at.map(|at| names[at].clone());
            let mut wish = Wish { node, at, scores: place.scores.clone(), has_roles, ..Wish::default() };
            // A copy is promoted while it runs, and demoted before it stops.
            for name in names {
                let copy = self.on(unit, name);
                if wish.node.as_ref() == Some(name) {
                    wish.after.push(After { any: vec![copy.clone()], is_strict: true, propagates: true, choice: None });
                }
                if self.may_hold(right, name)
                    && let Some(copy) = wishes.get_mut(&copy)
                {
                    copy.before.push((right.clone(), true));
                }
            }
            wishes.insert(right.clone(), wish);
        }
    }

    /// Lets the instances of a clone start in the order of their nodes, and stop in reverse.
    fn start_one_by_one(&self, unit: &Unit, wishes: &mut Wishes) {
        let all = self.all(unit, false);
        for (at, id) in all.iter().enumerate() {
            let Some(wish) = wishes.get_mut(id) else { continue };
            let after =
                |first: &GroupId| After { any: vec![first.clone()], is_strict: false, propagates: false, choice: None };
            wish.after.extend(all[..at].iter().map(after));
            wish.before.extend(all[at + 1..].iter().map(|later| (later.clone(), false)));
        }
    }

    fn put_in_order(&self, before: &Before, wishes: &mut Wishes) {
        let unit = |at: usize| &self.model.units[at];
        let firsts = self.all(unit(before.first), before.first_promoted);
        for then in self.all(unit(before.then), before.then_promoted) {
            let Some(node) = wishes.get(&then).map(|wish| wish.node.clone()) else { continue };
            // The copy beside it is the one that it needs.
            let beside = |group: &&GroupId| node.is_some() && wishes.get(*group).is_some_and(|wish| wish.node == node);
            let any = match firsts.iter().find(beside) {
                Some(first) => vec![first.clone()],
                None => firsts.clone(),
            };
            for first in any.iter().filter(|_| before.and_back) {
                if let Some(first) = wishes.get_mut(first) {
                    first.before.push((then.clone(), before.is_strict));
                }
            }
            let Some(wish) = wishes.get_mut(&then) else { continue };
            let is_same = |after: &&mut After| before.choice.is_some() && after.choice == before.choice;
            match wish.after.iter_mut().find(is_same) {
                Some(after) => after.any.extend(any),
                None => {
                    let Before { is_strict, and_back, choice, .. } = *before;
                    wish.after.push(After { any, is_strict, propagates: is_strict && and_back, choice });
                }
            }
        }
    }

    /// An address by which replicas hear their old primary goes after that has been demoted, though it comes after its promotion.
    fn put_ends_in_order(&self, end: &Before, wishes: &mut Wishes) {
        let unit = |at: usize| &self.model.units[at];
        let firsts = self.all(unit(end.first), end.first_promoted);
        for then in self.all(unit(end.then), end.then_promoted) {
            let is_turned = |first: &&GroupId| {
                let waits = |wish: &Wish| wish.before.iter().any(|(other, _)| *other == then);
                !wishes.get(*first).is_some_and(waits)
            };
            let firsts: Vec<(GroupId, bool)> =
                firsts.iter().filter(is_turned).map(|first| (first.clone(), false)).collect();
            if let Some(wish) = wishes.get_mut(&then) {
                wish.before.extend(firsts);
            }
        }
    }

    /// Who runs where it should, and so does all that it may not run without.
    fn see_what_is_up(&self, wishes: &mut Wishes) {
        for (group, wish) in wishes.iter_mut() {
            wish.look(self.record, group);
        }
        let all = wishes.keys().cloned().collect();
        take_down(wishes, all);
    }
}

/// Whether all run that it starts after: those that it may not run without, and at its start also those that are about to
/// start.
pub(crate) fn has_all(wish: &Wish, wishes: &Wishes, starts: bool) -> bool {
    missing(wish, wishes, starts).is_none()
}

/// The first of those that does not.
pub(crate) fn missing<'a>(wish: &'a Wish, wishes: &Wishes, starts: bool) -> Option<&'a GroupId> {
    let is_up = |group: &GroupId| wishes.get(group).is_none_or(|wish| wish.is_up || (wish.is_live && !starts));
    let comes = |group: &GroupId| wishes.get(group).is_some_and(|wish| wish.node.is_some());
    let lacks = |after: &&After| !after.any.iter().any(is_up);
    let counts = |after: &&After| after.propagates || (starts && (after.is_strict || after.any.iter().any(comes)));
    wish.after.iter().filter(counts).find(lacks).and_then(|after| after.any.first())
}
