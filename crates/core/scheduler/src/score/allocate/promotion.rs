//! Chooses the clone instances to promote, based on the agents' promotion scores, location constraints and colocations.

use super::colocation::MergeOptions;
use super::instances::{CloneBatch, common_allocation};
use super::{Allocation, Allocator, NextRole};
use crate::score::arithmetic::{INFINITY, add_scores};
use crate::score::indexed::ColocationEdge;
use alloc::vec::Vec;
use hearth_model::Role;

impl Allocator<'_> {
    /// Adds the agents' positive promotion scores to the node scores of the instances.
    pub(super) fn add_promotion_scores(&mut self, batch: &CloneBatch) {
        if !self.indexed.units[batch.unit].promotable || self.facts.role_only_clones.contains(&batch.unit) {
            return;
        }
        let current_nodes: Vec<usize> = self.current_nodes.iter().flatten().copied().collect();
        for instance in &batch.order {
            let current_node = self.current_nodes[instance - self.indexed.items.len()];
            for node in (0..self.node_count).filter(|node| self.facts.online[*node]) {
                // The score of a node that has another instance does not apply, unless this instance is not running
                // anywhere.
                let applies = current_node == Some(node) || current_node.is_none() || !current_nodes.contains(&node);
                let agent_score = self
                    .agent_score(*instance, node)
                    .or_else(|| self.presumed_score(batch.unit, *instance, node))
                    .filter(|score| *score > 0 && applies && self.score_row(*instance)[node] >= 0);
                if let Some(score) = agent_score {
                    let row = self.score_row_mut(*instance);
                    row[node] = add_scores(row[node], score);
                    let state = &mut self.states[*instance];
                    state.promotion_priority = state.promotion_priority.max(score);
                }
            }
        }
    }

    /// Returns the best score of the other primaries, if the one on `node` is still starting. Its dependents would otherwise
    /// move to them, and return when its score appears.
    fn presumed_score(&self, unit: usize, instance: usize, node: usize) -> Option<i32> {
        let primaries =
            self.facts.provisional_primaries.get(&unit).filter(|primaries| primaries.get(&node) == Some(&true))?;
        primaries.keys().filter_map(|other| self.agent_score(instance, *other)).max()
    }

    /// Returns the sum of the promotion scores that the agents of an instance have set on a node.
    fn agent_score(&self, instance: usize, node: usize) -> Option<i32> {
        let members = self.item(instance).members.clone();
        members.filter_map(|member| self.indexed.promotion_score(member, node)).reduce(add_scores)
    }

    /// Promotes the best instances, and marks the others as unpromoted or stopped.
    pub(super) fn assign_roles(&mut self, batch: &mut CloneBatch) {
        let indexed = self.indexed;
        let unit_info = &indexed.units[batch.unit];
        let mut location_scores = alloc::vec![0; self.node_count];
        indexed.for_each_preference(&indexed.items[batch.clone].locations, true, |node, score, _| {
            location_scores[node] = add_scores(location_scores[node], score)
        });

        let (ranks, unit) = (&self.facts.promotion_ranks, batch.unit);
        let rank_of = |node: Option<usize>| node.and_then(|node| ranks.get(&(unit, node))).copied().unwrap_or_default();
        for instance in batch.order.clone() {
            let Some(node) = self.instance_allocation(instance).and_then(|allocation| allocation.node) else {
                continue;
            };
            let agent_score = match self.facts.provisional_primaries.get(&unit).map(|primaries| primaries.get(&node)) {
                _ if !unit_info.may_promote => -INFINITY,
                Some(None) => -INFINITY,
                Some(Some(true)) => self.agent_score(instance, node).unwrap_or(0),
                Some(Some(false)) | None => self.agent_score(instance, node).unwrap_or(-1),
            };
            let priority = add_scores(agent_score, location_scores[node]);
            // Some agents score only the promoted instance, so a request overrides a finite negative score.
            let (_, is_requested) = rank_of(Some(node));
            self.states[instance].promotion_priority =
                if is_requested && priority > -INFINITY { priority.max(0) } else { priority };

            let colocations = if self.item(instance).children.is_empty() {
                self.colocations(instance).as_dependent.clone()
            } else {
                Vec::new()
            };
            for index in colocations {
                self.colocate_with_primary(instance, &self.edge(index));
            }
        }

        let priorities = self.promotion_priorities(batch);
        let was_promoted = |allocator: &Self, instance: usize| {
            let current_node = allocator.current_nodes[instance - indexed.items.len()];
            let is_promoted_there =
                |member: usize| current_node.is_some_and(|node| allocator.facts.active[member].contains(&(node, true)));
            unit_info.members.clone().any(is_promoted_there)
        };

        // An instance on a frozen node, which cannot start anything now, must not take the promoted role from an
        // instance that can keep it. Nor can the role leave such a node, so a planned move would only stop its dependents.
        let can_stay = |instance: &usize| {
            was_promoted(self, *instance)
                && self.instance_allocation(*instance).is_some()
                && self.states[*instance].promotion_priority >= 0
        };
        let primaries: Vec<usize> = batch.order.iter().copied().filter(can_stay).collect();

        // Sort the best candidate first. The key holds the negated priority.
        let mut candidates: Vec<_> = Vec::new();
        for (instance, priority) in batch.order.clone().into_iter().zip(priorities) {
            let node = self.instance_allocation(instance).and_then(|allocation| allocation.node);
            let deficit = node.and_then(|node| self.agent_score(instance, node)).map_or(1, |score| -score.min(0));
            let deficit = if rank_of(node).1 { deficit } else { 0 };
            let is_frozen = node.is_some_and(|node| self.facts.frozen_nodes.contains(&node));
            let is_deferred = is_frozen && !primaries.is_empty() && !was_promoted(self, instance);
            let is_kept = is_frozen && primaries.contains(&instance);
            // Keep every primary while scores are missing, because colocations pass one clone's scores to others.
            let awaits_scores = !self.facts.provisional_primaries.is_empty() && primaries.contains(&instance);
            let rank = (!is_kept, is_deferred, rank_of(node).0, !awaits_scores);
            candidates.push((
                (rank, -priority, deficit, !was_promoted(self, instance), self.instance_sort_key(batch, instance)),
                instance,
            ));
        }
        candidates.sort_by_key(|(key, _)| *key);
        batch.order = candidates.iter().map(|(_, instance)| *instance).collect();

        let (mut promoted, mut taken) = (0, alloc::vec![false; self.node_count]);
        for ((_, negated_priority, ..), instance) in candidates {
            let allocated_node = self.instance_allocation(instance).and_then(|allocation| allocation.node);
            let is_promoted = allocated_node.is_some_and(|node| match unit_info.managed {
                true => {
                    negated_priority <= 0
                        && promoted < unit_info.promoted_max
                        && self.states[instance].promotion_priority >= 0
                        && !taken[node]
                }
                false => was_promoted(self, instance),
            });
            if let (true, Some(node)) = (is_promoted, allocated_node) {
                (promoted, taken[node]) = (promoted + 1, true);
            }

            for member in self.members_of(instance) {
                let allocation = &mut self.states[member].allocation;
                allocation.next_role = match (allocation.node, is_promoted) {
                    (None, _) => NextRole::Stopped,
                    (_, true) => NextRole::Promoted,
                    (_, false) => NextRole::Unpromoted,
                };
            }
        }
    }

    fn instance_allocation(&self, instance: usize) -> Option<Allocation> {
        common_allocation(&self.members_of(instance).map(|item| self.states[item].allocation).collect::<Vec<_>>())
    }

    /// Returns the promotion priority of each instance, including the preferences of the resources that are colocated
    /// with the promoted role in either direction.
    fn promotion_priorities(&mut self, batch: &CloneBatch) -> Vec<i32> {
        let indexed = self.indexed;
        let mut row = self.score_row(batch.clone).to_vec();
        let nodes: Vec<Option<usize>> = batch
            .order
            .iter()
            .map(|instance| self.instance_allocation(*instance).and_then(|allocation| allocation.node))
            .collect();
        for (instance, node) in batch.order.iter().zip(&nodes) {
            if let (Some(node), priority @ 0..) = (node, self.states[*instance].promotion_priority) {
                row[*node] = add_scores(row[*node], priority);
            }
        }

        self.states[batch.clone].is_visiting = true;
        let colocations = &indexed.items[batch.clone].colocations;
        for edge in colocations.as_dependent.iter().map(|index| &indexed.edges[*index]) {
            if edge.dependent_role == Some(Role::Promoted) {
                let options = MergeOptions {
                    is_optional: edge.weight < INFINITY,
                    only_positive: false,
                    toward_primaries: false,
                    pins_unmanaged: false,
                };
                self.merge_colocated_scores(
                    batch.clone,
                    edge.primary,
                    &mut row,
                    edge.factor(),
                    options,
                    edge.constraint,
                );
            }
        }

        for edge in colocations.as_primary.iter().map(|index| &indexed.edges[*index]) {
            if edge.primary_role == Some(Role::Promoted) {
                let options = MergeOptions {
                    is_optional: true,
                    only_positive: true,
                    toward_primaries: false,
                    pins_unmanaged: true,
                };
                self.merge_colocated_scores(
                    batch.clone,
                    edge.dependent,
                    &mut row,
                    edge.factor(),
                    options,
                    edge.constraint,
                );
            }
        }
        self.states[batch.clone].is_visiting = false;

        let priority =
            |(instance, node): (&usize, Option<usize>)| match (self.states[*instance].promotion_priority, node) {
                (0.., Some(node)) => row[node],
                (priority, _) => priority,
            };
        batch.order.iter().zip(nodes).map(priority).collect()
    }

    /// Applies a colocation with one role of a clone to a primitive.
    pub(super) fn colocate_with_role(&mut self, item: usize, unit: usize, role: Role, edge: &ColocationEdge) {
        let allocations = self.clone_allocations[unit]
            .iter()
            .filter_map(|members| common_allocation(members))
            .filter(|allocation| allocation.next_role.matches_role(role));
        let role_nodes: Vec<(usize, i32)> =
            allocations.filter_map(|allocation| Some((allocation.node?, allocation.score))).collect();
        let row = self.score_row_mut(item);
        if edge.weight < INFINITY {
            role_nodes.iter().for_each(|(node, _)| row[*node] = add_scores(row[*node], edge.weight));
        } else if (edge.dependent_role, role) != (Some(Role::Promoted), Role::Promoted) {
            for (node, score) in row.iter_mut().enumerate() {
                let found = role_nodes.iter().find(|(candidate, _)| *candidate == node);
                *score = found.map_or(-INFINITY, |(_, instance_score)| add_scores(*score, *instance_score));
            }
        }
    }

    /// Adjusts the promotion priority of a placed instance for its colocation with a primitive.
    pub(super) fn colocate_promotion(
        &mut self,
        instance: usize,
        role: Role,
        primary: Allocation,
        edge: &ColocationEdge,
    ) {
        let (Some(instance_node), Some(primary_node)) = (self.states[instance].allocation.node, primary.node) else {
            return;
        };
        let priority = &mut self.states[instance].promotion_priority;
        if instance_node != primary_node {
            if edge.weight >= INFINITY && role == Role::Promoted {
                *priority = -INFINITY;
            }
        } else if edge.primary_role.is_none_or(|role| primary.next_role.matches_role(role)) {
            *priority = add_scores(if role == Role::Unpromoted { -edge.weight } else { edge.weight }, *priority);
        }
    }

    /// Adjusts the promotion priority of a placed instance for its colocation with a role of another clone.
    pub(super) fn colocate_promotion_with_clone(
        &mut self,
        instance: usize,
        unit: usize,
        role: Role,
        edge: &ColocationEdge,
    ) {
        let has_instance = self.matching_instance(instance, unit, Some(role)).is_some();
        let priority = &mut self.states[instance].promotion_priority;
        if has_instance {
            *priority = add_scores(*priority, edge.weight);
        } else if edge.weight >= INFINITY {
            *priority = -INFINITY;
        }
    }
}
