//! One pass of Pacemaker's placement rules, which assigns a node to every primitive based on where the resources are
//! running now.

mod colocation;
mod instances;
mod promotion;
mod utilization;

use crate::score::arithmetic::{INFINITY, add_scores};
use crate::score::indexed::{ColocationEdge, Colocations, IndexedModel, ItemKind, ScoredItem};
use crate::score::orders::{predecessors_of_promotables, predecessors_of_unmanaged};
use crate::score::rank::NodeRank;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;
use hearth_model::{PlacementStrategy, Role, Score};
use instances::InstanceAllocations;

/// The nodes on which a primitive is running, each with true if it is promoted there.
pub(crate) type ActiveNodes = Vec<(usize, bool)>;

/// The state of the nodes and resources before a placement.
pub(crate) struct PlacementFacts {
    /// For each node, true if it may run resources.
    pub(crate) online: Vec<bool>,
    /// The nodes that may only keep what they are running.
    pub(crate) frozen_nodes: BTreeSet<usize>,
    /// The nodes on which each primitive is running, sorted by node.
    pub(crate) active: Vec<ActiveNodes>,
    /// The instances in `active` that are stopped and cannot start. Each entry has the primitive, the node, and true if
    /// only the promoted role is meant.
    pub(crate) stalled: BTreeSet<(usize, usize, bool)>,
    /// The pairs of a primitive and a node on which it is banned, for example because of failures.
    pub(crate) banned: BTreeSet<(usize, usize)>,
    /// The pairs of a top-level resource and a node that is excluded for it because other nodes are in a better tier.
    pub(crate) outranked: BTreeSet<(usize, usize)>,
    /// For each clone and node, the rank for a promotion, which outweighs the scores, and whether an operator has
    /// requested that promotion.
    pub(crate) promotion_ranks: BTreeMap<(usize, usize), (usize, bool)>,
    /// The clones whose promotion scores choose only the roles, and not the nodes of the instances.
    pub(crate) role_only_clones: Vec<usize>,
    /// The clones that may be promoted only on certain nodes. The flag is true where no promotion score is needed.
    pub(crate) provisional_primaries: BTreeMap<usize, BTreeMap<usize, bool>>,
}

/// The cause of a change to a node's score.
#[derive(Clone, Copy)]
pub(crate) enum ScoreSource {
    /// The colocation with this index, in which the scored resource is the dependent.
    Primary(usize),
    /// The preferences of the scored resource's dependents, through the colocation with this index.
    Dependent(usize),
    /// The node lacks capacity.
    Capacity,
    /// The node lacks an instance of the clone with this index, which must start first.
    Predecessor(usize),
}

/// For each top-level resource, the changes to its scores: the node, the amount and the cause.
pub(crate) type ScoreTrace = Vec<Vec<(usize, i32, ScoreSource)>>;

/// The role that a resource will have after the placement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NextRole {
    /// The role has not been decided.
    #[default]
    Undecided,
    Stopped,
    Unpromoted,
    Promoted,
}

impl NextRole {
    fn matches_role(self, role: Role) -> bool {
        matches!((self, role), (NextRole::Unpromoted, Role::Unpromoted) | (NextRole::Promoted, Role::Promoted))
    }
}

/// The node and role that were chosen for a primitive.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Allocation {
    pub(crate) node: Option<usize>,
    /// The score of that node.
    pub(crate) score: i32,
    pub(crate) next_role: NextRole,
}

/// The progress of an item's placement.
#[derive(Clone, Copy, Debug, Default)]
struct ItemState {
    is_placed: bool,
    /// True while the item is being placed. Reaching it again means that the colocations form a cycle.
    in_progress: bool,
    is_visiting: bool,
    allocation: Allocation,
    /// For a clone instance, the score for its promotion.
    promotion_priority: i32,
}

/// A step of the placement. Steps are kept on an explicit stack, because a chain of colocations may be as long as the
/// file.
enum PlacementTask {
    /// Places an item, after its group and its primaries.
    Place(usize),
    /// Places an item whose group, if it has one, is placed or is being placed.
    PlaceMember(usize),
    /// Applies a colocation edge (the second field) to its dependent item (the first).
    ApplyColocation(usize, usize),
    /// Chooses a node for a primitive.
    ChooseNode(usize),
    /// Distributes the instances of a clone.
    PlaceInstances(usize),
    /// Marks a group as placed, after all of its members.
    FinishGroup(usize),
}

/// The working state of one placement pass.
pub(crate) struct Allocator<'a> {
    pub(crate) indexed: &'a IndexedModel<'a>,
    pub(crate) facts: &'a PlacementFacts,
    node_count: usize,
    /// The score of each node for each item, with one row per item.
    score_rows: Vec<i32>,
    states: Vec<ItemState>,
    /// The temporary items and edges for the instances of the clone that is being placed. Their indices continue after
    /// those of the model.
    instance_items: Vec<ScoredItem>,
    instance_edges: Vec<ColocationEdge>,
    /// The node on which each temporary clone instance item is currently running.
    current_nodes: Vec<Option<usize>>,
    /// For each clone, the allocations of its instances.
    clone_allocations: Vec<InstanceAllocations>,
    /// The number of items whose scores may still be merged. It bounds the run time if many chains of colocations lead
    /// to the same resource.
    merge_budget: usize,
    /// The number of primitives that have been allocated to each node.
    load: Vec<usize>,
    /// The number of primitives that have been allocated to each node, not counting fence devices.
    service_load: Vec<usize>,
    free_capacity: Vec<Vec<i64>>,
    strategy: PlacementStrategy,
    /// The top-level resources that cannot stop, because an unmanaged resource would have to stop first.
    held_units: BTreeSet<usize>,
    /// The top-level resources that do not move to even out the load, because that would interrupt a primary.
    unbalanced_units: BTreeSet<usize>,
    pub(crate) trace: Option<ScoreTrace>,
}

impl<'a> Allocator<'a> {
    pub(crate) fn new(indexed: &'a IndexedModel<'a>, facts: &'a PlacementFacts, explain: bool) -> Allocator<'a> {
        let (node_count, units) = (indexed.nodes.len(), indexed.units.len());
        let mut allocator = Allocator {
            indexed,
            facts,
            node_count,
            score_rows: vec![0; indexed.items.len() * node_count],
            states: vec![ItemState::default(); indexed.items.len()],
            instance_items: Vec::new(),
            instance_edges: Vec::new(),
            current_nodes: Vec::new(),
            clone_allocations: vec![InstanceAllocations::new(); units],
            // The cost of each merge is proportional to the number of nodes.
            merge_budget: (100_000 + 100 * units) * 16 / node_count.max(16),
            load: vec![0; node_count],
            service_load: vec![0; node_count],
            free_capacity: indexed.capacity.clone(),
            strategy: indexed.model.properties.strategy,
            held_units: predecessors_of_unmanaged(indexed, facts),
            unbalanced_units: predecessors_of_promotables(indexed),
            trace: explain.then(|| vec![Vec::new(); units]),
        };

        let health = indexed.node_health();
        for item in 0..indexed.items.len() {
            allocator.init_scores(item, &health);
        }
        allocator
    }

    /// Places all top-level resources, in the order of their priority.
    pub(crate) fn run(&mut self) {
        let mut sequence: Vec<usize> = (0..self.indexed.units.len()).collect();
        let keys: Vec<Vec<i32>> = match self.strategy {
            PlacementStrategy::Default => Vec::new(),
            _ => sequence.iter().map(|unit| self.allocation_order_key(*unit)).collect(),
        };
        sequence.sort_by_key(|unit| (-self.indexed.units[*unit].priority, keys.get(*unit)));

        for unit in sequence {
            self.run_tasks(PlacementTask::Place(self.indexed.units[unit].item));
        }
    }

    /// Returns the nodes that were allocated to each primitive.
    pub(crate) fn allocated_nodes(&self) -> Vec<ActiveNodes> {
        let mut running = vec![ActiveNodes::new(); self.indexed.stopped.len()];
        for unit_info in &self.indexed.units {
            let item = &self.indexed.items[unit_info.item];
            match item.kind {
                ItemKind::Primitive => running[unit_info.members.start].extend(self.node_of(unit_info.item)),
                ItemKind::Group => {
                    item.children.clone().zip(unit_info.members.clone()).for_each(|(child, member)| {
                        running[member].extend(self.node_of(child));
                    });
                }
                ItemKind::Clone => {
                    for allocations in &self.clone_allocations[item.unit] {
                        for (allocation, member) in allocations.iter().zip(unit_info.members.clone()) {
                            running[member]
                                .extend(allocation.node.map(|node| (node, allocation.next_role == NextRole::Promoted)));
                        }
                    }
                    unit_info.members.clone().for_each(|member| running[member].sort_unstable());
                }
            }
        }
        running
    }

    fn node_of(&self, item: usize) -> Option<(usize, bool)> {
        self.states[item].allocation.node.map(|node| (node, false))
    }

    /// Returns the score of each node for a top-level resource.
    pub(crate) fn scores(&self, unit: usize) -> &[i32] {
        self.score_row(self.representative_item(unit))
    }

    /// Returns the item whose scores represent a top-level resource. For a group, this is its first member.
    fn representative_item(&self, unit: usize) -> usize {
        let item = self.indexed.units[unit].item;
        self.indexed.items[item].children.clone().next().unwrap_or(item)
    }

    fn score_row(&self, item: usize) -> &[i32] {
        &self.score_rows[item * self.node_count..][..self.node_count]
    }

    pub(super) fn score_row_mut(&mut self, item: usize) -> &mut [i32] {
        &mut self.score_rows[item * self.node_count..][..self.node_count]
    }

    fn item(&self, item: usize) -> &ScoredItem {
        self.indexed.items.get(item).unwrap_or_else(|| &self.instance_items[item - self.indexed.items.len()])
    }

    fn edge(&self, edge: usize) -> ColocationEdge {
        self.indexed.edges.get(edge).copied().unwrap_or_else(|| self.instance_edges[edge - self.indexed.edges.len()])
    }

    /// Returns the colocations that currently apply to an item.
    fn colocations(&self, item: usize) -> &Colocations {
        let entry = self.item(item);
        let in_progress =
            entry.group.is_some_and(|group| self.states[group].in_progress || self.states[group].is_placed);
        entry.colocations_in_group.as_ref().filter(|_| in_progress).unwrap_or(&entry.colocations)
    }

    /// Computes an item's initial scores from location constraints, node health, stickiness and bans.
    fn init_scores(&mut self, item: usize, health: &[i32]) {
        let (indexed, facts) = (self.indexed, self.facts);
        let row = &mut self.score_rows[item * self.node_count..][..self.node_count];
        indexed.location_scores(item, row);

        let entry = &indexed.items[item];
        if entry.kind == ItemKind::Group {
            return;
        }

        let is_first = entry.group.is_none_or(|group| indexed.items[group].children.start == item);
        if is_first {
            indexed
                .health_scores(entry.unit, health)
                .for_each(|(node, score)| row[node] = add_scores(row[node], score));
            let outranked = facts.outranked.range((entry.unit, 0)..(entry.unit + 1, 0));
            outranked.for_each(|(_, node)| row[*node] = -INFINITY);
        }
        if entry.kind == ItemKind::Primitive {
            add_stickiness(indexed, facts, entry.members.start, row);
        }

        if !facts.banned.is_empty() {
            let banned = facts.banned.range((entry.members.start, 0)..(entry.members.end, 0));
            banned.for_each(|(_, node)| row[*node] = -INFINITY);
        }
        if !indexed.units[entry.unit].has_ticket {
            row.fill(-INFINITY);
        }
        row.iter_mut()
            .zip(&facts.online)
            .filter(|(_, is_online)| !**is_online)
            .for_each(|(score, _)| *score = -INFINITY);
    }

    fn run_tasks(&mut self, first: PlacementTask) {
        let mut tasks = vec![first];
        while let Some(task) = tasks.pop() {
            match task {
                PlacementTask::Place(item) => {
                    let group = self.indexed.items[item].group.filter(|group| !self.states[*group].in_progress);
                    tasks.push(PlacementTask::PlaceMember(item));
                    tasks.extend(group.map(PlacementTask::Place));
                }
                PlacementTask::PlaceMember(item) => self.begin_item(item, &mut tasks),
                PlacementTask::ApplyColocation(item, edge) => self.apply_colocation(item, edge),
                PlacementTask::ChooseNode(item) => self.choose_node(item, None),
                PlacementTask::PlaceInstances(clone) => self.place_instances(clone),
                PlacementTask::FinishGroup(group) => {
                    self.states[group].in_progress = false;
                    self.states[group].is_placed = true;
                }
            }
        }
    }

    fn begin_item(&mut self, item: usize, tasks: &mut Vec<PlacementTask>) {
        let state = &mut self.states[item];
        if state.is_placed || state.in_progress {
            return;
        }
        state.in_progress = true;

        let entry = &self.indexed.items[item];
        if entry.kind == ItemKind::Group {
            tasks.push(PlacementTask::FinishGroup(item));
            tasks.extend(entry.children.clone().rev().map(PlacementTask::Place));
            return;
        }

        let is_clone = entry.kind == ItemKind::Clone;
        tasks.push(if is_clone { PlacementTask::PlaceInstances(item) } else { PlacementTask::ChooseNode(item) });
        for edge in self.colocations(item).as_dependent.iter().rev() {
            if !is_clone {
                tasks.push(PlacementTask::ApplyColocation(item, *edge));
            }
            tasks.push(PlacementTask::Place(self.edge(*edge).primary));
        }
    }

    /// Merges the preferences of an item's dependents, and assigns the best node. `preferred` wins if its score is as
    /// good.
    fn choose_node(&mut self, item: usize, preferred: Option<usize>) {
        let entry = self.item(item);
        let (member, is_instance) = (entry.members.start, item >= self.indexed.items.len());
        let current = self.current_node(item);
        // Planning a move that cannot happen would only stop the dependents on other nodes.
        let is_held =
            |node: usize| !is_instance && self.held_units.contains(&entry.unit) && self.score_row(item)[node] >= 0;
        let frozen = current.filter(|node| self.facts.frozen_nodes.contains(node) || is_held(*node));
        let unmerged = (is_instance && frozen.is_none()).then(|| self.score_row(item).to_vec());
        if frozen.is_none() {
            self.merge_dependent_scores(item, is_instance, true);
        }
        if self.indexed.stopped[member] {
            self.score_row_mut(item).fill(-INFINITY);
        }

        if self.indexed.unmanaged[member] {
            self.assign(item, current, true);
        } else if !self.states[item].is_placed {
            let most_free = self.ban_full_nodes(item);
            let kept = frozen.filter(|node| self.score_row(item)[*node] >= 0);
            let best = kept.or_else(|| self.best_node(item, current, preferred.or(most_free)));
            self.assign(item, best, false);
        }

        // The resources of a promoted role inherit the score of its instance.
        match (unmerged, self.states[item].allocation) {
            // An unmanaged dependent holds an instance on its node, but must not draw those resources there.
            (Some(row), Allocation { node: Some(node), score: INFINITY, .. }) => {
                self.score_row_mut(item).copy_from_slice(&row);
                self.merge_dependent_scores(item, true, false);
                self.states[item].allocation.score = self.score_row(item)[node].max(0);
            }
            // An unmanaged instance stays on a node whatever its score there, and so do those resources.
            (row, Allocation { node: Some(node), score: ..0, .. }) if is_instance => {
                self.states[item].allocation.score = row.map_or(0, |row| row[node].max(0));
            }
            _ => {}
        }
        self.states[item].in_progress = false;
    }

    /// Returns the online node on which a primitive or clone instance is running.
    fn current_node(&self, item: usize) -> Option<usize> {
        let entry = self.item(item);
        if let Some(instance) = item.checked_sub(self.indexed.items.len()) {
            return self.current_nodes[instance];
        }
        let running = &self.facts.active[entry.members.start];
        running.iter().map(|(node, _)| *node).find(|node| self.facts.online[*node])
    }

    /// Returns the best node for a primitive, or `preferred` if its score is as good.
    fn best_node(&self, item: usize, current: Option<usize>, preferred: Option<usize>) -> Option<usize> {
        let row = self.score_row(item);
        let best_by = |load: &[usize]| {
            let better = |best: usize, node: usize| {
                if self.ranks_before_by_load(load, row, node, best, current) { node } else { best }
            };
            (0..self.node_count).filter(|node| self.facts.online[*node]).reduce(better)
        };

        // Fence devices count as they do in Pacemaker, but they are no reason to move a running resource.
        let best = current.filter(|_| best_by(&self.service_load) == current).or_else(|| best_by(&self.load))?;
        if let Some(node) = preferred.filter(|node| row[*node] >= row[best] && row[*node] >= 0) {
            return Some(node);
        }

        let keeps_tie = row[best] > 0 || self.unbalanced_units.contains(&self.item(item).unit);
        let stays = current.filter(|node| keeps_tie && row[*node] == row[best]);
        Some(stays.unwrap_or(best))
    }

    /// Returns true if `node` ranks before `other` by score, free capacity, load and name.
    fn ranks_before(&self, row: &[i32], node: usize, other: usize, current: Option<usize>) -> bool {
        self.ranks_before_by_load(&self.load, row, node, other, current)
    }

    fn ranks_before_by_load(
        &self,
        load: &[usize],
        row: &[i32],
        node: usize,
        other: usize,
        current: Option<usize>,
    ) -> bool {
        let score = |node: usize| if self.facts.online[node] { row[node] } else { -INFINITY };
        let capacity_order = match self.strategy {
            PlacementStrategy::Balanced if score(node) == score(other) => {
                utilization::compare_capacity(&self.free_capacity[node], &self.free_capacity[other])
            }
            _ => 0,
        };

        let rank = |node: usize| {
            let (score, order) = (Score::new(score(node).into()), self.indexed.name_order[node]);
            match self.strategy {
                PlacementStrategy::Minimal => NodeRank::new(score, 0, false, order),
                _ => NodeRank::new(score, load[node], current == Some(node), order),
            }
        };
        if capacity_order == 0 { rank(node) < rank(other) } else { capacity_order > 0 }
    }

    /// Assigns a node to a primitive. A banned or offline node is assigned only if `forced` is set.
    fn assign(&mut self, item: usize, node: Option<usize>, forced: bool) {
        self.unassign(item);
        let node = node.filter(|node| forced || (self.score_row(item)[*node] >= 0 && self.facts.online[*node]));
        let score = node.map_or(0, |node| self.score_row(item)[node]);
        if let Some(node) = node {
            self.adjust_load(item, node, 1);
        }

        let state = &mut self.states[item];
        state.is_placed = true;
        let next_role = if node.is_none() { NextRole::Stopped } else { state.allocation.next_role };
        state.allocation = Allocation { node, score, next_role };
    }

    /// Reverts the assignment of a primitive.
    fn unassign(&mut self, item: usize) {
        if let Some(node) = self.states[item].allocation.node.take() {
            self.states[item].is_placed = false;
            self.adjust_load(item, node, -1);
        }
    }

    /// Adds a primitive's load and utilization to a node (`delta` is 1), or removes them (`delta` is -1).
    fn adjust_load(&mut self, item: usize, node: usize, delta: i64) {
        let member = self.item(item).members.start;
        self.load[node] = self.load[node].saturating_add_signed(delta as isize);
        if !self.indexed.units[self.item(item).unit].is_fence_device {
            self.service_load[node] = self.service_load[node].saturating_add_signed(delta as isize);
        }
        for (kind, amount) in &self.indexed.primitives[member].utilization {
            self.free_capacity[node][*kind] -= amount * delta;
        }
    }
}

/// Adds the stickiness to the node where a primitive is running. Does nothing unless it is running on exactly one node.
fn add_stickiness(indexed: &IndexedModel<'_>, facts: &PlacementFacts, member: usize, row: &mut [i32]) {
    let stickiness = indexed.primitives[member].stickiness;
    if let ([(node, _)], true) = (&facts.active[member][..], stickiness > 0) {
        row[*node] = add_scores(row[*node], stickiness);
    }
}
