//! Bans resources from nodes in the scoring engine because of failures.

use super::facts::{PlacementContext, PlacementExceptions};
use super::tiers::units_running_less;
use crate::score::{ScoringEngine, UnitPlacement};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;
use hearth_model::{Constraint, Name, Score};
use hearth_types::{FailureScope, Instance, NodeName, OnFail, OpAction, ResourceId};

impl PlacementContext<'_> {
    /// Moves the resources with which a failed resource must be colocated, if more of the failed resource can then run
    /// and no other resource has to stop.
    ///
    /// The scores usually have that effect already. However, Pacemaker's rules do not propagate scores through a group
    /// in the middle of a chain of colocations.
    pub(super) fn evict_primaries_of_failed(
        &self,
        exceptions: &mut PlacementExceptions,
        mut placements: Vec<UnitPlacement>,
    ) -> Vec<UnitPlacement> {
        let failed: BTreeSet<&str> = self.cluster_state.failures.keys().map(|(id, ..)| id.as_str()).collect();
        for (index, unit) in self.model.units.iter().enumerate().filter(|_| !failed.is_empty()) {
            let has_failed = unit.members.iter().any(|member| failed.contains(member.id.text.as_str()));
            if !has_failed
                || self.colocated_count(index, &placements) >= unit.enabled_members(&self.model.defaults).len()
            {
                continue;
            }

            let is_misplaced =
                |primary: &usize| !self.is_unmanaged(unit) || placements[*primary].nodes != placements[index].nodes;
            let primaries = self.colocation_primaries(index).into_iter().filter(is_misplaced);
            let evicted: Vec<_> =
                primaries.filter_map(|primary| Some((primary, *placements[primary].nodes.first()?))).collect();
            if evicted.is_empty() {
                continue;
            }

            let mut trial = exceptions.clone();
            trial.evicted_units.extend(evicted);
            let moved = self.build_engine(&trial).place();
            if self.colocated_count(index, &moved) > self.colocated_count(index, &placements)
                && units_running_less(&placements, &moved).next().is_none()
            {
                (*exceptions, placements) = (trial, moved);
            }
        }
        placements
    }

    /// Returns the number of members that run on the node of their primaries. An unmanaged resource keeps running without them.
    fn colocated_count(&self, index: usize, placements: &[UnitPlacement]) -> usize {
        let is_elsewhere = |primary: &usize| placements[*primary].nodes != placements[index].nodes;
        let is_left_behind =
            self.is_unmanaged(&self.model.units[index]) && self.colocation_primaries(index).iter().any(is_elsewhere);
        if is_left_behind { 0 } else { placements[index].running_count() }
    }

    /// Returns the top-level resources, other than clones, with which `dependent` must be colocated, directly or
    /// indirectly.
    fn colocation_primaries(&self, dependent: usize) -> BTreeSet<usize> {
        let units = self.model.units.iter().enumerate().filter(|(_, unit)| unit.clone.is_none());
        let indices: BTreeMap<&str, usize> =
            units.flat_map(|(index, unit)| unit.names().map(move |name| (name.text.as_str(), index))).collect();

        let mut direct: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for constraint in &self.model.constraints {
            let Constraint::Colocation(colocation) = constraint else { continue };
            let resolve = |name: &Name, _| indices.get(name.text.as_str()).filter(|_| colocation.score == Score::MUST);
            colocation
                .for_each_pair(resolve, |dependent, primary| direct.entry(*dependent).or_default().push(*primary));
        }

        let (mut found, mut stack) = (BTreeSet::new(), vec![dependent]);
        while let Some(unit) = stack.pop() {
            stack.extend(direct.get(&unit).into_iter().flatten().filter(|primary| found.insert(**primary)));
        }
        found
    }

    /// Bans resources from the nodes on which they have failed, or which cannot serve them.
    pub(super) fn ban_failed_nodes(&self, engine: &mut ScoringEngine<'_>) {
        let view = self.view;
        let index_of = |name: &NodeName| self.cluster_state.node_order.iter().position(|node| node == name);
        for (index, node) in self.cluster_state.node_order.iter().enumerate() {
            let unservable = self.cluster_state.nodes.get(node).into_iter().flat_map(|node| &node.unservable_resources);
            // A service keeps running if its agent disappears, because it could not be stopped without the agent.
            let is_running_service = |id: &ResourceId| {
                let is_service =
                    self.cluster_state.model.resource(id).is_some_and(|(_, spec)| spec.address().is_none());
                is_service && self.cluster_state.is_started(id, node)
            };
            unservable.filter(|id| !is_running_service(id)).for_each(|id| engine.ban_resource(id.as_str(), index));
            // A group that is already assigned stays, and its address waits for the conflict to end.
            let unassigned =
                view.foreign_addresses.keys().filter(|id| self.cluster_state.assignment_for(id, node).is_none());
            unassigned.for_each(|id| engine.ban_resource(id.as_str(), index));
        }

        if self.cluster_state.failures.is_empty() {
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
        for ((id, node, action), failure) in self.cluster_state.failures.iter() {
            let (name, instance) = Instance::split(id.as_str());
            let scope =
                self.cluster_state.spec(id).map_or(FailureScope::Instance, |spec| spec.failure_scope(failure.code));
            // An ignored failure moves nothing, and a blocked resource waits for the operator where it is.
            let on_fail = view.model.failure_policy.on_fail(id);
            let (bans, counts) = match action {
                OpAction::Start => (
                    self.cluster_state.is_banned_by_failed_start(&view.model.failure_policy, id, node),
                    instance.is_promoted(),
                ),
                OpAction::Monitor if on_fail == OnFail::Ignore || on_fail.needs_operator() => (false, false),
                OpAction::Monitor => (scope != FailureScope::Instance, true),
                _ => (false, false),
            };

            if counts {
                let total: &mut u32 = totals.entry((name, node)).or_default();
                *total = total.saturating_add(failure.count);
            }
            match index_of(node).filter(|_| bans) {
                Some(_) if scope == FailureScope::Cluster => {
                    (0..self.cluster_state.node_order.len()).for_each(|index| engine.ban_resource(name, index));
                }
                Some(index) if instance.is_promoted() => engine.set_promotion_score(name, index, Score::NEVER),
                Some(index) => engine.ban_resource(name, index),
                None => {}
            }
        }

        for ((name, node), total) in totals {
            let is_reached = limits.get(name).is_some_and(|limit| total >= limit.unsigned_abs());
            index_of(node).filter(|_| is_reached).into_iter().for_each(|index| engine.ban_resource(name, index));
        }
    }
}
