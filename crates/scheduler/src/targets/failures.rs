//! Tells the scoring engine where resources cannot run because of failures.

use super::facts::{Exceptions, Groups};
use super::tiers::harmed_units;
use crate::score::{Place, Present};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;
use hearth_model::{Constraint, Score};
use hearth_types::{FailureScope, Instance, NodeName, OnFail, OpAction};

impl Groups<'_> {
    /// Moves the units that a failed unit is colocated with, if more of it can run elsewhere and nothing else is harmed.
    ///
    /// The scores do that by themselves, except that Pacemaker's rules pass nothing on through a group in the middle of a chain.
    pub(super) fn follow_failed(&self, exceptions: &mut Exceptions, mut places: Vec<Place>) -> Vec<Place> {
        let failed: BTreeSet<&str> = self.record.failures.keys().map(|(id, ..)| id.as_str()).collect();
        for (index, unit) in self.model.units.iter().enumerate().filter(|_| !failed.is_empty()) {
            let has_failed = unit.members.iter().any(|member| failed.contains(member.id.text.as_str()));
            if !has_failed || places[index].running() >= unit.running(&self.model.defaults).len() {
                continue;
            }
            let leaders = self.leaders(index).into_iter();
            let evicted: Vec<_> = leaders.filter_map(|leader| Some((leader, *places[leader].nodes.first()?))).collect();
            if evicted.is_empty() {
                continue;
            }
            let mut trial = exceptions.clone();
            trial.evicted.extend(evicted);
            let moved = self.present(&trial).place();
            if moved[index].running() > places[index].running() && harmed_units(&places, &moved).next().is_none() {
                (*exceptions, places) = (trial, moved);
            }
        }
        places
    }

    /// Returns the units other than clones that a unit must run with, directly or through others.
    fn leaders(&self, follower: usize) -> BTreeSet<usize> {
        let units = self.model.units.iter().enumerate().filter(|(_, unit)| unit.clone.is_none());
        let indices: BTreeMap<&str, usize> =
            units.flat_map(|(index, unit)| unit.names().map(move |name| (name.text.as_str(), index))).collect();
        let mut direct: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for constraint in &self.model.constraints {
            let Constraint::Together(together) = constraint else { continue };
            together.pairs(|pair| {
                let ends = indices.get(pair.follower.text.as_str()).zip(indices.get(pair.leader.text.as_str()));
                if let Some((follower, leader)) = ends.filter(|_| together.score == Score::MUST) {
                    direct.entry(*follower).or_default().push(*leader);
                }
            });
        }
        let (mut found, mut open) = (BTreeSet::new(), vec![follower]);
        while let Some(unit) = open.pop() {
            open.extend(direct.get(&unit).into_iter().flatten().filter(|leader| found.insert(**leader)));
        }
        found
    }

    /// Covers the failures on a node, and the resources for which it has no carrier.
    pub(super) fn close_failed(&self, present: &mut Present<'_>) {
        let view = self.view;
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
        // The failures of an instance and of its promoted role count together, and ban the whole instance.
        let mut totals = BTreeMap::new();
        for ((id, node, action), failure) in self.record.failures.iter() {
            let (name, instance) = Instance::split(id.as_str());
            let scope = self.record.spec(id).map_or(FailureScope::Instance, |spec| spec.failure_scope(failure.code));
            // An ignored failure moves nothing, and a blocked resource waits for the operator where it is.
            let on_fail = view.model.failing.on_fail(id);
            let (closes, counts) = match action {
                OpAction::Start => {
                    (self.record.is_banned_by_start(&view.model.failing, id, node), instance.is_promoted())
                }
                OpAction::Monitor if on_fail == OnFail::Ignore || on_fail.waits_for_people() => (false, false),
                OpAction::Monitor => (scope != FailureScope::Instance, true),
                _ => (false, false),
            };
            if counts {
                let total: &mut u32 = totals.entry((name, node)).or_default();
                *total = total.saturating_add(failure.count);
            }
            match place(node).filter(|_| closes) {
                Some(_) if scope == FailureScope::Cluster => {
                    (0..self.record.node_order.len()).for_each(|at| present.close(name, at));
                }
                Some(at) if instance.is_promoted() => present.set_promotion(name, at, Score::NEVER),
                Some(at) => present.close(name, at),
                None => {}
            }
        }
        for ((name, node), total) in totals {
            let is_reached = limits.get(name).is_some_and(|limit| total >= limit.unsigned_abs());
            place(node).filter(|_| is_reached).into_iter().for_each(|at| present.close(name, at));
        }
    }
}
