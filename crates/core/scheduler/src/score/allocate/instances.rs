//! Places the instances of a clone, up to `clone-max`, on the nodes that can take another one.

use super::colocation::MergeOptions;
use super::{Allocation, Allocator, ItemState};
use crate::score::arithmetic::{INFINITY, add_scores};
use crate::score::indexed::{ColocationEdge, Colocations, ItemKind, ScoredItem};
use alloc::vec;
use alloc::vec::Vec;
use hearth_model::Role;

/// The allocations of the members of each clone instance.
pub(crate) type InstanceAllocations = Vec<Vec<Allocation>>;

/// Returns the allocation of a clone instance, provided that all of its allocated members are on one node.
pub(super) fn common_allocation(allocations: &[Allocation]) -> Option<Allocation> {
    let mut allocations = allocations.iter().filter(|allocation| allocation.node.is_some());
    let first = *allocations.next()?;
    allocations.all(|allocation| allocation.node == first.node).then_some(first)
}

/// The clone whose instances are being placed.
pub(super) struct CloneBatch {
    pub(super) clone: usize,
    pub(super) unit: usize,
    /// The item of each instance, in the order in which they are placed.
    pub(super) order: Vec<usize>,
    /// The number of instances that have been allocated to each node.
    pub(super) count: Vec<usize>,
    /// True if the instances inherit all colocations of the clone, and not only the mandatory and negative ones.
    inherits_all_colocations: bool,
}

impl Allocator<'_> {
    /// Places all instances of a clone, and promotes some of them if it is promotable.
    pub(super) fn place_instances(&mut self, clone: usize) {
        let indexed = self.indexed;
        let unit = indexed.items[clone].unit;
        let unit_info = &indexed.units[unit];
        let base_scores = self.score_row(clone).to_vec();
        let mut row = base_scores.clone();

        let options =
            MergeOptions { is_optional: true, only_positive: true, toward_primaries: false, pins_unmanaged: false };
        for edge in indexed.items[clone].colocations.as_primary.iter().map(|index| &indexed.edges[*index]) {
            self.merge_colocated_scores(clone, edge.dependent, &mut row, edge.factor(), options, edge.constraint);
        }
        self.score_row_mut(clone).copy_from_slice(&row);

        let allowed = base_scores.iter().filter(|score| **score > -INFINITY).count();
        let is_symmetric = indexed.model.properties.symmetric != Some(false);
        let available =
            if is_symmetric { self.facts.online.iter().filter(|is_online| **is_online).count() } else { allowed };
        let inherits_all_colocations = unit_info.clone_max < available;
        let mut batch =
            CloneBatch { clone, unit, order: Vec::new(), count: vec![0; self.node_count], inherits_all_colocations };

        self.create_instances(&mut batch, &base_scores);
        self.add_promotion_scores(&batch);
        self.sort_instances(&mut batch);
        self.distribute_instances(&mut batch, unit_info.clone_max.checked_div(available).unwrap_or(0).max(1));
        if unit_info.promotable {
            self.assign_roles(&mut batch);
        }

        let allocations =
            |instance: &usize| self.members_of(*instance).map(|item| self.states[item].allocation).collect();
        self.clone_allocations[unit] = batch.order.iter().map(allocations).collect();

        let items = indexed.items.len();
        self.score_rows.truncate(items * self.node_count);
        self.states.truncate(items);
        self.instance_items.clear();
        self.current_nodes.clear();
        self.instance_edges.clear();
        let state = &mut self.states[clone];
        (state.in_progress, state.is_placed) = (false, true);
    }

    /// Returns the items of an instance's primitives.
    pub(super) fn members_of(&self, instance: usize) -> core::ops::Range<usize> {
        let children = self.item(instance).children.clone();
        if children.is_empty() { instance..instance + 1 } else { children }
    }

    /// Creates an instance for each node where a member of the clone is running, then further ones up to `clone-max` or
    /// the capacity of the nodes.
    fn create_instances(&mut self, batch: &mut CloneBatch, base_scores: &[i32]) {
        let (indexed, facts) = (self.indexed, self.facts);
        let unit_info = &indexed.units[batch.unit];
        let mut current_nodes: Vec<usize> =
            unit_info.members.clone().flat_map(|member| &facts.active[member]).map(|(node, _)| *node).collect();
        current_nodes.sort_unstable();
        current_nodes.dedup();
        if unit_info.clone_node_max > 1 {
            current_nodes = facts.active[unit_info.members.start].iter().map(|(node, _)| *node).collect();
        }
        current_nodes.retain(|node| facts.online[*node]);

        let limit = unit_info.clone_max.min(current_nodes.len() + self.node_count * unit_info.clone_node_max);
        let is_group = indexed.model.units[batch.unit].group.is_some();
        for instance in 0..limit {
            let current_node = current_nodes.get(instance).copied();
            let index = self.states.len();
            batch.order.push(index);
            let state = ItemState { promotion_priority: unit_info.priority, ..ItemState::default() };
            let item = |kind, members, children, colocations| ScoredItem {
                kind,
                unit: batch.unit,
                group: None,
                members,
                children,
                colocations,
                colocations_in_group: None,
                locations: Vec::new(),
                group_locations: Vec::new(),
            };

            if !is_group {
                self.instance_items.push(item(
                    ItemKind::Primitive,
                    unit_info.members.clone(),
                    0..0,
                    Colocations::default(),
                ));
                self.add_row(
                    state,
                    base_scores,
                    current_node.map(|current_node| (unit_info.members.start, current_node)),
                );
                continue;
            }

            let children = index + 1..index + 1 + unit_info.members.len();
            self.instance_items.push(item(
                ItemKind::Group,
                unit_info.members.clone(),
                children.clone(),
                Colocations::default(),
            ));
            self.add_row(state, base_scores, None);
            self.current_nodes[index - indexed.items.len()] = current_node;

            // The clone's scores apply to the first member. The other members are colocated with it.
            let later_scores: Vec<i32> =
                base_scores.iter().map(|score| if *score <= -INFINITY { *score } else { 0 }).collect();
            for (member, child) in unit_info.members.clone().zip(children.clone()) {
                let edge = |offset: usize| indexed.edges.len() + self.instance_edges.len() + offset;
                let mut colocations = Colocations::default();
                if child > children.start {
                    colocations.as_dependent.push(edge(0) - 1);
                }
                if child + 1 < children.end {
                    colocations.as_primary.push(edge(0));
                    let (dependent_role, primary_role, weight) = (None, None, INFINITY);
                    let (dependent, primary) = (child + 1, child);
                    self.instance_edges.push(ColocationEdge {
                        dependent,
                        dependent_role,
                        primary,
                        primary_role,
                        weight,
                        constraint: None,
                    });
                }

                self.instance_items.push(item(ItemKind::Primitive, member..member + 1, 0..0, colocations));
                let row = if child == children.start { base_scores } else { &later_scores };
                let running_on = current_node
                    .filter(|current_node| facts.active[member].iter().any(|(node, _)| node == current_node));
                self.add_row(state, row, running_on.map(|current_node| (member, current_node)));
            }
        }
    }

    /// Adds the state and scores of an instance item. `running_on` is the primitive and its node, which gets the
    /// stickiness.
    fn add_row(&mut self, state: ItemState, row: &[i32], running_on: Option<(usize, usize)>) {
        self.states.push(state);
        self.score_rows.extend(row);
        self.current_nodes.push(running_on.map(|(_, node)| node));
        if let Some((member, node)) = running_on {
            let stickiness = self.indexed.primitives[member].stickiness;
            let row = &mut self.score_rows[(self.states.len() - 1) * self.node_count..];
            if stickiness > 0 {
                row[node] = add_scores(row[node], stickiness);
            }
        }
    }

    /// Sorts the instances, so that those that can stay on their node come first.
    fn sort_instances(&mut self, batch: &mut CloneBatch) {
        let keys: Vec<_> = batch.order.iter().map(|instance| self.instance_sort_key(batch, *instance)).collect();
        let first = batch.order.first().copied().unwrap_or(0);
        let step = batch.order.get(1).map_or(1, |next| next - first);
        batch.order.sort_by_key(|instance| keys[(instance - first) / step]);
    }

    /// Returns the key by which instances are sorted.
    pub(super) fn instance_sort_key(&mut self, batch: &CloneBatch, instance: usize) -> (bool, i32, bool, i32) {
        let current_node = self.current_nodes[instance - self.indexed.items.len()];
        let is_banned = current_node.is_some_and(|node| self.score_row(instance)[node] < 0);
        let priority = -self.states[instance].promotion_priority;
        let Some(current_node) = current_node.filter(|_| !is_banned) else { return (is_banned, priority, true, 0) };
        (false, priority, false, -self.colocation_score(batch.clone, current_node))
    }

    /// Returns the score that the clone's primaries and dependents give to one node, ignoring all other nodes.
    fn colocation_score(&mut self, clone: usize, node: usize) -> i32 {
        let colocations = &self.indexed.items[clone].colocations;
        if colocations.as_dependent.is_empty() && colocations.as_primary.is_empty() {
            return 0;
        }
        let mut row = vec![-INFINITY; self.node_count];
        row[node] = 0;
        for edge in colocations.as_dependent.iter().map(|index| &self.indexed.edges[*index]) {
            let options = MergeOptions {
                is_optional: false,
                only_positive: false,
                toward_primaries: false,
                pins_unmanaged: false,
            };
            self.merge_untraced(edge.primary, &mut row, edge, options);
        }
        for edge in colocations.as_primary.iter().map(|index| &self.indexed.edges[*index]) {
            let options =
                MergeOptions { is_optional: false, only_positive: true, toward_primaries: false, pins_unmanaged: true };
            self.merge_untraced(edge.dependent, &mut row, edge, options);
        }
        row[node]
    }

    /// Merges the scores of an item without recording them in the trace.
    fn merge_untraced(&mut self, item: usize, row: &mut [i32], edge: &ColocationEdge, options: MergeOptions) {
        let trace = self.trace.take();
        self.merge_colocated_scores(item, item, row, edge.factor(), options, None);
        self.trace = trace;
    }

    /// Keeps the instances that can stay on their nodes, and then places the others on any allowed node.
    fn distribute_instances(&mut self, batch: &mut CloneBatch, fair_share: usize) {
        let unit_info = &self.indexed.units[batch.unit];
        let (mut placed, order) = (0, batch.order.clone());
        for instance in &order {
            let current_node = self.current_nodes[instance - self.indexed.items.len()];
            let Some(current_node) = current_node.filter(|_| placed < unit_info.clone_max) else { continue };
            if batch.count[current_node] < fair_share && self.place_instance(batch, *instance, Some(current_node)) {
                placed += 1;
            }
        }

        for instance in &order {
            if self.states[*instance].is_placed || placed >= unit_info.clone_max {
                continue;
            }
            let is_placed = self.place_instance(batch, *instance, None);
            placed += usize::from(is_placed);
            // The instances that are not running are all alike, so the remaining ones would fail too.
            if !is_placed && self.current_nodes[instance - self.indexed.items.len()].is_none() {
                break;
            }
        }
    }

    /// Finds a node for an instance, and returns true on success. With `preferred`, only that node is accepted.
    fn place_instance(&mut self, batch: &mut CloneBatch, instance: usize, preferred: Option<usize>) -> bool {
        let indexed = self.indexed;
        let clone = &indexed.items[batch.clone];
        let children = self.item(instance).children.clone();
        // If an instance is placed a second time, it receives each colocation twice.
        let is_inherited = |index: &usize| batch.inherits_all_colocations || indexed.edges[*index].weight < 0;
        let is_mandatory = |index: &usize| indexed.edges[*index].weight >= INFINITY;
        let as_dependent: Vec<usize> = clone
            .colocations
            .as_dependent
            .iter()
            .copied()
            .filter(|index| is_inherited(index) || is_mandatory(index))
            .collect();
        let as_primary: Vec<usize> = clone.colocations.as_primary.iter().copied().filter(is_inherited).collect();

        let (first, last) = if children.is_empty() { (instance, instance) } else { (children.start, children.end - 1) };
        let mut link = |item: usize, as_dependent: &[usize], as_primary: &[usize]| {
            let colocations = &mut self.instance_items[item - indexed.items.len()].colocations;
            colocations.as_dependent.extend(as_dependent);
            colocations.as_primary.extend(as_primary);
        };
        link(first, &as_dependent, &[]);
        link(last, &[], &as_primary);

        if preferred.is_some_and(|node| self.score_row(instance)[node] < 0) {
            return false;
        }

        let limit = indexed.units[batch.unit].clone_node_max;
        for node in 0..self.node_count {
            if self.score_row(batch.clone)[node] < 0 || batch.count[node] >= limit {
                (instance..children.end.max(instance + 1)).for_each(|item| self.score_row_mut(item)[node] = -INFINITY);
            }
        }

        let saved_scores = self.score_row(instance).to_vec();
        // An instance of a cloned group that prefers another node waits until the instances there have kept that node.
        // Pacemaker 2.1.5 does not do that, and then puts two instances on one node.
        let may_undo = preferred.is_some();
        let rows: Vec<Vec<i32>> =
            children.clone().filter(|_| may_undo).map(|child| self.score_row(child).to_vec()).collect();
        for item in self.members_of(instance) {
            if !self.states[item].is_placed {
                for index in self.colocations(item).as_dependent.clone() {
                    self.apply_colocation(item, index);
                }
                self.choose_node(item, preferred);
            }
        }
        if !children.is_empty() {
            self.states[instance].is_placed = true;
        }

        let node = self.members_of(instance).find_map(|item| self.states[item].allocation.node);
        if let (Some(node), Some(preferred)) = (node, preferred)
            && node != preferred
        {
            self.score_row_mut(instance).copy_from_slice(&saved_scores);
            if children.is_empty() {
                self.unassign(instance);
            }
            for (child, row) in children.zip(rows) {
                self.unassign(child);
                self.score_row_mut(child).copy_from_slice(&row);
                (self.states[child].is_placed, self.states[child].allocation) = (false, Allocation::default());
                self.states[instance].is_placed = false;
            }
            return false;
        }

        node.into_iter().for_each(|node| batch.count[node] += 1);
        node.is_some()
    }

    /// Applies a colocation whose primary is a clone to a primitive.
    pub(super) fn colocate_with_clone(&mut self, item: usize, edge: &ColocationEdge) {
        let indexed = self.indexed;
        let unit = indexed.items[edge.primary].unit;
        if !self.states[edge.primary].is_placed {
            return;
        }

        if let (Some(role), true) = (edge.primary_role, indexed.units[unit].promotable) {
            if !self.states[item].is_placed {
                return self.colocate_with_role(item, unit, role, edge);
            }
            if edge.dependent_role == Some(Role::Promoted) {
                return self.colocate_promotion_with_clone(item, unit, role, edge);
            }
        }

        let dependent = &indexed.units[indexed.items[edge.dependent].unit];
        let is_clone = indexed.items[edge.dependent].kind == ItemKind::Clone;
        // A replica that avoided only its counterpart would move next to another instance. Each move changes the promotion scores, so
        // the moves would never end.
        let avoids_all = edge.weight <= -INFINITY && edge.dependent_role == Some(Role::Unpromoted);
        if is_clone
            && dependent.interleave
            && !avoids_all
            && dependent.clone_node_max == indexed.units[unit].clone_node_max
        {
            match self.matching_instance(item, unit, None) {
                Some(instance) => self.colocate_with_instance(item, unit, instance, edge),
                None if edge.weight >= INFINITY => self.assign(item, None, true),
                None => {}
            }
        } else if edge.weight >= INFINITY {
            let nodes =
                self.clone_allocations[unit].iter().filter_map(|allocations| common_allocation(allocations)?.node);
            let instance_nodes: Vec<usize> = nodes.collect();
            let row = self.score_row_mut(item).iter_mut().enumerate();
            row.filter(|(node, _)| !instance_nodes.contains(node)).for_each(|(_, score)| *score = -INFINITY);
        } else {
            (0..self.clone_allocations[unit].len())
                .for_each(|instance| self.colocate_with_instance(item, unit, instance, edge));
        }
    }

    /// Applies a colocation with one instance. A mandatory colocation refers to its last member, and any other to its
    /// first.
    fn colocate_with_instance(&mut self, item: usize, unit: usize, instance: usize, edge: &ColocationEdge) {
        let allocations = &self.clone_allocations[unit][instance];
        let allocation = if edge.weight >= INFINITY { allocations.last() } else { allocations.first() };
        if let Some(allocation) = allocation.copied() {
            self.colocate_with_allocation(item, allocation, edge);
        }
    }

    /// Returns the clone instance on the item's assigned node or, if the item has none yet, the instance on the item's
    /// best node.
    pub(super) fn matching_instance(&self, item: usize, unit: usize, role: Option<Role>) -> Option<usize> {
        let row = self.score_row(item);
        let usable_node = |allocations: &[Allocation]| {
            let allocation = common_allocation(allocations)
                .filter(|allocation| role.is_none_or(|role| allocation.next_role.matches_role(role)))?;
            allocation.node.filter(|node| self.states[item].allocation.node.is_none_or(|assigned| assigned == *node))
        };

        let candidates = self.clone_allocations[unit]
            .iter()
            .enumerate()
            .filter_map(|(instance, allocations)| Some((usable_node(allocations)?, instance)));
        let better = |best: (usize, usize), other: (usize, usize)| {
            if self.ranks_before(row, other.0, best.0, None) { other } else { best }
        };
        Some(candidates.reduce(better)?.1)
    }
}
