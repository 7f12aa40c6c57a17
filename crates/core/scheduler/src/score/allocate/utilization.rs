//! Applies utilization: nodes without enough free capacity are banned, and nodes with more of it may be preferred.

use super::colocation::MergeOptions;
use super::{Allocator, NextRole, ScoreSource};
use crate::score::arithmetic::INFINITY;
use crate::score::indexed::{ColocationEdge, ItemKind};
use alloc::vec;
use alloc::vec::Vec;
use hearth_model::{PlacementStrategy, Role};

impl Allocator<'_> {
    /// Returns the key by which resources are sorted for allocation when capacity is short, so that those with the
    /// highest scores go first. The key compares the score of the current node and then that of each node, including
    /// the preferences of the resource's colocation primaries.
    pub(super) fn allocation_order_key(&mut self, unit: usize) -> Vec<i32> {
        let item = self.indexed.units[unit].item;
        let entry = &self.indexed.items[item];
        // For a group, the colocations of the last member are merged first.
        let first = if entry.kind == ItemKind::Group { entry.children.end - 1 } else { item };
        let mut row = self.score_row(first).to_vec();

        let options =
            MergeOptions { is_optional: true, only_positive: false, toward_primaries: true, pins_unmanaged: false };
        for source in if first == item { vec![item] } else { vec![first, item] } {
            self.states[first].is_visiting = true;
            for index in self.colocations(source).as_dependent.clone() {
                let edge = self.edge(index);
                if row.iter().any(|score| *score >= 0) {
                    self.merge_colocated_scores(item, edge.primary, &mut row, edge.factor(), options, None);
                }
            }
            self.states[first].is_visiting = false;
        }

        let members = self.indexed.units[unit].members.clone();
        let current_nodes = members.flat_map(|member| &self.facts.active[member]).map(|(node, _)| *node);
        let current_score =
            current_nodes.filter(|node| self.facts.online[*node]).min().map_or(-INFINITY, |node| row[node]);

        // The location scores of offline nodes also count, but they are compared last.
        let mut location_scores = vec![0; self.node_count];
        self.indexed.location_scores(first, &mut location_scores);
        let mut nodes: Vec<usize> = (0..self.node_count).collect();
        nodes.sort_by_key(|node| (!self.facts.online[*node], self.indexed.name_order[*node]));
        let score = |node: usize| if self.facts.online[node] { -row[node] } else { -location_scores[node] };
        core::iter::once(-current_score).chain(nodes.into_iter().map(score)).collect()
    }

    /// Returns all items that must run on the same node as `start`, including `start` itself.
    fn colocated_items(&self, start: usize) -> Vec<usize> {
        let (mut items, mut stack) = (Vec::new(), vec![start]);
        let mut is_found = vec![false; self.states.len()];
        while let Some(item) = stack.pop() {
            if core::mem::replace(&mut is_found[item], true) {
                continue;
            }
            items.push(item);

            let (entry, colocations) = (self.item(item), self.colocations(item));
            stack.extend(entry.children.clone());
            let is_bound = |edge: &ColocationEdge, other: usize| {
                let fits = |role: Option<Role>, next: NextRole| role.is_none_or(|role| next.matches_role(role));
                let next = |item: usize| self.states[item].allocation.next_role;
                other != start
                    && edge.weight >= INFINITY
                    && fits(edge.dependent_role, next(edge.dependent))
                    && fits(edge.primary_role, next(edge.primary))
            };

            let primaries = colocations
                .as_dependent
                .iter()
                .map(|index| self.edge(*index))
                .filter(|edge| is_bound(edge, edge.primary));
            stack.extend(primaries.map(|edge| edge.primary));

            // The dependent of a clone may run with any of its instances.
            let is_loose = |edge: &ColocationEdge| {
                entry.kind == ItemKind::Clone && self.item(edge.dependent).kind != ItemKind::Clone
            };
            let dependents = colocations.as_primary.iter().map(|index| self.edge(*index));
            let dependents = dependents.filter(|edge| is_bound(edge, edge.dependent) && !is_loose(edge));
            stack.extend(dependents.map(|edge| edge.dependent));
        }
        items
    }

    /// Returns the total utilization of those items that are not placed yet. A clone counts as one instance.
    fn total_utilization(&self, items: &[usize]) -> Vec<(usize, i64)> {
        let mut totals: Vec<(usize, i64)> = Vec::new();
        let current_clone = self.instance_items.first().map(|instance| instance.unit);
        for item in items.iter().filter(|item| !self.states[**item].is_placed) {
            let entry = self.item(*item);
            let is_counted = match entry.kind {
                ItemKind::Primitive => true,
                ItemKind::Group => false,
                ItemKind::Clone => current_clone != Some(entry.unit),
            };
            for member in entry.members.clone().filter(|_| is_counted) {
                for (kind, amount) in &self.indexed.primitives[member].utilization {
                    match totals.iter_mut().find(|(existing, _)| existing == kind) {
                        Some((_, sum)) => *sum += amount,
                        None => totals.push((*kind, *amount)),
                    }
                }
            }
        }
        totals
    }

    /// Bans the nodes that lack the capacity for a primitive and everything that must run with it.
    ///
    /// If that would ban every node, only the nodes that lack the capacity for the primitive itself are banned. In that
    /// case, the node with the most free capacity is returned as the preferred one.
    pub(super) fn ban_full_nodes(&mut self, item: usize) -> Option<usize> {
        if self.strategy == PlacementStrategy::Default || self.free_capacity.iter().all(Vec::is_empty) {
            return None;
        }

        let fits = |needs: &[(usize, i64)], capacity: &[i64]| needs.iter().all(|(kind, need)| *need <= capacity[*kind]);
        let allowed: Vec<usize> = (0..self.node_count).filter(|node| self.score_row(item)[*node] >= 0).collect();
        let (mut required, mut most_free) = (self.total_utilization(&self.colocated_items(item)), None);
        if !allowed.iter().any(|node| fits(&required, &self.free_capacity[*node])) {
            required = self.indexed.primitives[self.item(item).members.start].utilization.clone();
            let more_free = |best: usize, node: usize| {
                if compare_capacity(&self.free_capacity[node], &self.free_capacity[best]) > 0 { node } else { best }
            };
            most_free = allowed.iter().copied().reduce(more_free);
        }

        let full: Vec<usize> =
            allowed.into_iter().filter(|node| !fits(&required, &self.free_capacity[*node])).collect();
        for node in full {
            self.ban_node(item, node, ScoreSource::Capacity);
        }
        most_free
    }
}

/// Returns the number of utilization attributes in which `a` has more capacity than `b`, minus the number in which it
/// has less.
pub(super) fn compare_capacity(a: &[i64], b: &[i64]) -> i64 {
    a.iter().zip(b).map(|(a, b)| (a - b).signum()).sum()
}
