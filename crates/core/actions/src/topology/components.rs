//! Divides the resources into connected components, and ranks each resource after its predecessors.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;

use hearth_model::graph::{Action, EdgeStrength};

use super::{Component, Topology};
use crate::DisjointSets;

impl Topology {
    /// Fills in the components, the ranks and the reverse edges of the needs.
    pub(super) fn divide_into_components(&mut self) {
        let sorted = self.sorted_vertices();
        self.drop_cyclic_needs(&sorted);
        self.link_dependents();

        let (mut sets, mut numbers) = (self.connected_sets(), BTreeMap::new());
        for vertex in sorted.iter().map(|vertex| &self.vertices[*vertex]) {
            let spans_nodes = vertex.role.is_some()
                || vertex.needs.iter().any(|need| !need.same_node)
                || vertex.orders.iter().any(|order| !order.same_node);
            for index in &vertex.resources {
                let number = *numbers.entry(sets.root(*index)).or_insert_with(|| {
                    self.components.push(Component::default());
                    self.components.len() - 1
                });

                let (component, resource) = (&mut self.components[number], &mut self.resources[*index]);
                (resource.component, resource.rank) = (number, component.resources.len());
                component.resources.push(*index);
                component.spans_nodes |= spans_nodes || !resource.starts_after.is_empty();
            }
        }
    }

    /// Returns the vertices whose start precedes that of `vertex`.
    fn earlier_vertices(&self, vertex: usize) -> BTreeSet<usize> {
        let vertex = &self.vertices[vertex];
        let resources = vertex.resources.iter().map(|index| &self.resources[*index]);
        let members = resources.flat_map(|resource| &resource.previous);
        let ordered = vertex.orders.iter().filter(|order| {
            (order.action, order.other_action) == (Action::Start, Action::Start)
                && order.strength != EdgeStrength::Exclusive
        });
        members
            .map(|index| self.resources[*index].vertex)
            .chain(vertex.needs.iter().flat_map(|need| need.vertices.iter().copied()))
            .chain(ordered.map(|order| order.other))
            .collect()
    }

    /// Returns the vertices, each after its predecessors.
    ///
    /// A compiled graph has no cycle, but it may come from other files than the groups. A cycle is then broken at its first
    /// vertex in the model, which keeps the order within each group. The configured order takes precedence over that of removed members.
    fn sorted_vertices(&self) -> Vec<usize> {
        let count = self.vertices.len();
        // Each vertex has separate counts of its configured and its former predecessors.
        let (mut later, mut unsorted_predecessors) = (vec![Vec::new(); count], vec![[0_usize; 2]; count]);
        let configured = (0..count)
            .flat_map(|vertex| self.earlier_vertices(vertex).into_iter().map(move |earlier| (earlier, vertex, 0)));
        let former = self.resources.iter().flat_map(|resource| {
            resource.former_followers.iter().map(|follower| (resource.vertex, self.resources[*follower].vertex, 1))
        });
        for (earlier, vertex, kind) in configured.chain(former).filter(|(earlier, vertex, _)| earlier != vertex) {
            later[earlier].push((vertex, kind));
            unsorted_predecessors[vertex][kind] += 1;
        }

        let key = |vertex: usize, counts: [usize; 2]| (counts.map(|count| count > 0), vertex);
        let mut remaining: BTreeSet<_> = (0..count).map(|vertex| key(vertex, unsorted_predecessors[vertex])).collect();
        let mut sorted = Vec::with_capacity(count);
        while let Some((_, vertex)) = remaining.pop_first() {
            sorted.push(vertex);
            for &(next, kind) in &later[vertex] {
                let is_remaining = remaining.remove(&key(next, unsorted_predecessors[next]));
                unsorted_predecessors[next][kind] -= 1;
                remaining.extend(is_remaining.then(|| key(next, unsorted_predecessors[next])));
            }
        }
        sorted
    }

    fn drop_cyclic_needs(&mut self, sorted: &[usize]) {
        let mut is_earlier = vec![false; sorted.len()];
        for vertex in sorted {
            is_earlier[*vertex] = true;
            self.vertices[*vertex].needs.retain_mut(|need| {
                need.vertices.retain(|other| is_earlier[*other]);
                !need.vertices.is_empty()
            });
        }
    }

    fn link_dependents(&mut self) {
        for vertex in 0..self.vertices.len() {
            let needs = self.vertices[vertex].needs.iter().enumerate().filter(|(_, need)| need.propagates);
            let links: Vec<(usize, usize)> =
                needs.flat_map(|(position, need)| need.vertices.iter().map(move |other| (*other, position))).collect();
            links.into_iter().for_each(|(other, position)| self.vertices[other].dependents.push((vertex, position)));
        }
    }

    fn connected_sets(&self) -> DisjointSets {
        let mut sets = DisjointSets::new(self.resources.len());
        for (index, resource) in self.resources.iter().enumerate() {
            let related = [&resource.former_followers, &resource.conflicts, &resource.starts_after];
            sets.join(related.into_iter().flatten().chain(&resource.previous).copied().chain([index]));
        }

        for (index, vertex) in self.vertices.iter().enumerate() {
            sets.join(vertex.resources.iter().copied().filter(|_| vertex.max_instances.is_some()));
            let needed = vertex.needs.iter().flat_map(|need| need.vertices.iter().copied());
            for other in needed.chain(vertex.orders.iter().map(|order| order.other)).chain(vertex.instances) {
                sets.join(
                    [index, other].into_iter().flat_map(|vertex| self.vertices[vertex].resources.iter().copied()),
                );
            }
        }

        // Colocated resources affect each other only if a dependent can prevent the move of one of them.
        let indices = || 0..self.resources.len();
        let predecessors: BTreeMap<usize, usize> = indices()
            .filter(|index| !self.vertex_of(*index).dependents.is_empty())
            .filter_map(|index| Some((self.resources[index].colocation_set?, index)))
            .collect();
        for (index, resource) in self.resources.iter().enumerate() {
            sets.join(
                resource.colocation_set.and_then(|set| predecessors.get(&set).copied()).into_iter().chain([index]),
            );
        }

        sets.join(indices().filter(|index| self.resources[*index].uses_capacity));
        if self.resources.iter().any(|resource| resource.is_replacement) {
            let is_exchanged =
                |index: &usize| self.resources[*index].is_replacement || self.resources[*index].group.is_none();
            sets.join(indices().filter(is_exchanged));
        }
        sets
    }
}
