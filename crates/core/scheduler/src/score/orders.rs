//! Applies order constraints to a placement: a resource does not run if a mandatory predecessor does not.

use crate::score::allocate::{ActiveNodes, Allocator, PlacementFacts, ScoreSource};
use crate::score::arithmetic::INFINITY;
use crate::score::indexed::{ColocationEdge, IndexedModel, ItemKind};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_model::{OrderEnd, OrderedPair, Role};

/// The reason why a primitive is not run although its group or clone has a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopReason {
    /// The primitive is configured to be stopped, or is unmanaged and not running.
    Stopped,
    /// The primitive has failed too often on the node.
    Failed,
    /// The primitive cannot run on the node of its group.
    NotWithGroup,
    /// An earlier member of its group is not running.
    PreviousMember,
    /// The top-level resource with this index must be running first.
    Predecessor(usize),
}

struct OrderPass<'a, 'b> {
    allocator: &'b mut Allocator<'a>,
    running: Vec<ActiveNodes>,
    stop_reasons: Vec<Option<StopReason>>,
    /// For each top-level resource, the mandatory orders in which it comes first.
    orders_by_first: Vec<Vec<usize>>,
    /// For each top-level resource, the orders with `require-all=false` in which it waits.
    choices_by_then: Vec<Vec<&'a OrderedPair>>,
    queue: Vec<usize>,
    is_queued: Vec<bool>,
    /// For each top-level resource, true if a constraint prevents its promotion.
    is_demoted: Vec<bool>,
    stranded: BTreeSet<StrandedInstance>,
}

/// A placement after the orders have been applied.
pub(crate) struct OrderedPlacement<'a> {
    pub(crate) allocator: Allocator<'a>,
    /// The nodes on which each primitive will run.
    pub(crate) running: Vec<ActiveNodes>,
    /// For each primitive, why it will not run.
    pub(crate) stop_reasons: Vec<Option<StopReason>>,
}

/// A clone instance that lacks a predecessor on its node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct StrandedInstance {
    unit: usize,
    node: usize,
    predecessor: usize,
}

/// Places all units and applies the orders. If an instance lacks a predecessor on its node, the node is banned for
/// its clone and the placement is repeated. Otherwise that instance would attract or repel resources although it never runs.
pub(crate) fn place_with_orders<'a>(
    indexed: &'a IndexedModel<'a>,
    facts: &'a PlacementFacts,
    explain: bool,
) -> OrderedPlacement<'a> {
    let mut banned: BTreeSet<StrandedInstance> = BTreeSet::new();
    let (mut lifted, mut pinned) = (BTreeSet::new(), BTreeMap::<usize, Vec<usize>>::new());
    loop {
        let mut allocator = Allocator::new(indexed, facts, explain);
        for instance in &banned {
            allocator.ban_node(
                indexed.units[instance.unit].item,
                instance.node,
                ScoreSource::Predecessor(instance.predecessor),
            );
        }
        for (unit, nodes) in &pinned {
            for node in (0..facts.online.len()).filter(|node| !nodes.contains(node)) {
                allocator.score_row_mut(indexed.units[*unit].item)[node] = -INFINITY;
            }
        }
        allocator.run();
        let (running, stop_reasons, stranded) = apply_orders(&mut allocator);

        let count = banned.len();
        banned.extend(stranded);
        if banned.len() > count {
            continue;
        }

        // A later ban may have moved the predecessor to the node after all. If that happens again, the ban itself is attracting the
        // predecessor by lowering the node's load, so the predecessor is pinned. No ban is lifted a third time, so the loop ends.
        banned.retain(|ban| {
            let predecessors = &running[indexed.units[ban.predecessor].members.end - 1];
            let nodes: Vec<usize> = predecessors.iter().map(|(node, _)| *node).collect();
            let round = (0..2).find(|round| nodes.contains(&ban.node) && lifted.insert((*ban, *round)));
            if round == Some(1) {
                pinned.insert(ban.predecessor, nodes);
            }
            round.is_none()
        });
        if banned.len() == count {
            return OrderedPlacement { allocator, running, stop_reasons };
        }
    }
}

/// Returns the top-level resources that may stop only after an unmanaged resource that is running.
pub(super) fn predecessors_of_unmanaged(indexed: &IndexedModel<'_>, facts: &PlacementFacts) -> BTreeSet<usize> {
    let is_fixed = |member: usize| indexed.unmanaged[member] && !facts.active[member].is_empty();
    let fixed = (0..indexed.units.len()).filter(|unit| indexed.units[*unit].members.clone().any(is_fixed));
    let is_fixed_primary =
        |member: usize| indexed.unmanaged[member] && facts.active[member].iter().any(|(_, is_promoted)| *is_promoted);
    predecessors_of(indexed, fixed.collect(), |order| {
        !order.then.promoted || indexed.members_of(order.then).any(is_fixed_primary)
    })
}

/// Returns the top-level resources whose stop would interrupt a promotable clone.
pub(super) fn predecessors_of_promotables(indexed: &IndexedModel<'_>) -> BTreeSet<usize> {
    let promotables = (0..indexed.units.len()).filter(|unit| indexed.units[*unit].promotable);
    predecessors_of(indexed, promotables.collect(), |_| true)
}

/// Returns the direct and indirect predecessors of the top-level resources in `stack`, along the orders that propagate a stop and
/// for which `is_active` holds.
fn predecessors_of(
    indexed: &IndexedModel<'_>,
    mut stack: Vec<usize>,
    is_active: impl Fn(&OrderedPair) -> bool,
) -> BTreeSet<usize> {
    if stack.is_empty() {
        return BTreeSet::new();
    }

    let binding = |order: &&OrderedPair| order.symmetrical && order.choice.is_none() && is_active(order);
    let edges: BTreeSet<(usize, usize)> =
        indexed.required_orders.iter().filter(binding).map(|order| (order.then.unit, order.first.unit)).collect();
    let mut found = BTreeSet::new();
    while let Some(unit) = stack.pop() {
        stack.extend(
            edges.range((unit, 0)..(unit + 1, 0)).map(|(_, first)| *first).filter(|first| found.insert(*first)),
        );
    }
    found
}

/// Removes the resources that may not run. Returns the nodes of the others, the reasons for the removals, and the
/// instances without a local predecessor.
fn apply_orders(
    allocator: &mut Allocator<'_>,
) -> (Vec<ActiveNodes>, Vec<Option<StopReason>>, BTreeSet<StrandedInstance>) {
    let indexed = allocator.indexed;
    let running = allocator.allocated_nodes();
    let mut stop_reasons: Vec<Option<StopReason>> =
        indexed.stopped.iter().map(|stopped| stopped.then_some(StopReason::Stopped)).collect();
    for (member, reason) in stop_reasons.iter_mut().enumerate() {
        if reason.is_none() && running[member].is_empty() && indexed.unmanaged[member] {
            *reason = Some(StopReason::Stopped);
        }
    }

    for unit_info in indexed.units.iter().filter(|unit_info| !unit_info.is_clone) {
        let Some((node, _)) = running[unit_info.members.start].first().copied() else { continue };
        let unplaced =
            unit_info.members.clone().find(|member| running[*member].is_empty() && stop_reasons[*member].is_none());
        if let Some(member) = unplaced {
            let is_banned = allocator.facts.banned.contains(&(member, node));
            stop_reasons[member] = Some(if is_banned { StopReason::Failed } else { StopReason::NotWithGroup });
        }
    }

    let mut orders_by_first = vec![Vec::new(); indexed.units.len()];
    let mut choices_by_then = vec![Vec::new(); indexed.units.len()];
    for (index, order) in indexed.required_orders.iter().enumerate() {
        orders_by_first[order.first.unit].push(index);
        choices_by_then[order.then.unit].extend(order.choice.map(|_| order));
    }

    let queue = (0..indexed.units.len()).rev().collect();
    let (is_queued, is_demoted) = (vec![true; indexed.units.len()], vec![false; indexed.units.len()]);
    let mut orders = OrderPass {
        allocator,
        running,
        stop_reasons,
        orders_by_first,
        choices_by_then,
        queue,
        is_queued,
        is_demoted,
        stranded: BTreeSet::new(),
    };
    while let Some(unit) = orders.queue.pop() {
        orders.is_queued[unit] = false;
        orders.propagate_unit_state(unit);
    }

    let OrderPass { mut running, stop_reasons, stranded, .. } = orders;
    for (member, _) in stop_reasons.iter().enumerate().filter(|(_, reason)| reason.is_some()) {
        running[member].clear();
    }
    (running, stop_reasons, stranded)
}

impl OrderPass<'_, '_> {
    fn is_running(&self, end: OrderEnd) -> bool {
        let needed = self.allocator.indexed.units[end.unit].min_instances.max(1);
        let has_enough = |member: usize| {
            let counts = |(_, is_promoted): &&(usize, bool)| *is_promoted || !end.promoted;
            self.running[member].iter().filter(counts).count() >= needed
        };
        self.allocator.indexed.members_of(end).all(|member| self.stop_reasons[member].is_none() && has_enough(member))
    }

    /// Returns true if another predecessor of a `require-all=false` order is running.
    fn has_alternative(&self, order: &OrderedPair) -> bool {
        let is_alternative =
            |other: &&&OrderedPair| other.choice == order.choice && other.then.member == order.then.member;
        let mut others = self.choices_by_then[order.then.unit].iter().filter(is_alternative);
        order.choice.is_some() && others.any(|other| self.is_running(other.first))
    }

    /// Returns the instances of an order's dependent that may stay without the predecessor. With `symmetrical=false`,
    /// these are the ones that do not have to start.
    fn exempt_instances(&self, order: &OrderedPair) -> ActiveNodes {
        let (facts, member) = (self.allocator.facts, self.allocator.indexed.members_of(order.then).start);
        let is_up = |node: usize, promoted: bool| !facts.stalled.contains(&(member, node, promoted));
        let running = facts.active[member].iter().filter(|(node, _)| !order.symmetrical && is_up(*node, false));
        running.map(|(node, promoted)| (*node, *promoted && is_up(*node, true))).collect()
    }

    /// Returns true if an order with `symmetrical=false` does not apply, because the dependent stays where it is
    /// running. Interleaved clones are exempt too, because each instance depends only on its own node.
    fn is_order_exempt(&self, order: &OrderedPair) -> bool {
        let indexed = self.allocator.indexed;
        let (first, then) = (&indexed.units[order.first.unit], &indexed.units[order.then.unit]);
        let exempt = self.exempt_instances(order);
        let stays = |member: usize| {
            self.running[member].iter().all(|(node, _)| exempt.iter().any(|(current, _)| current == node))
        };
        let is_interleaved = first.is_clone && then.is_clone && then.interleave && first.min_instances == 0;
        !order.symmetrical && order.choice.is_none() && (is_interleaved || indexed.members_of(order.then).all(stays))
    }

    /// Applies an order with `symmetrical=false` whose predecessor is not running: the dependent's running instances stay,
    /// and none starts or moves. Returns false if the order is of another kind, or if no instance stays.
    fn keep_only_current_instances(&mut self, order: &OrderedPair) -> bool {
        let (unit, members) = (order.then.unit, self.allocator.indexed.units[order.then.unit].members.clone());
        let exempt = self.exempt_instances(order);
        let (kept, new): (Vec<usize>, Vec<usize>) = self.running[members.start]
            .iter()
            .map(|(node, _)| *node)
            .partition(|node| exempt.iter().any(|(other, _)| other == node));
        if order.choice.is_some() || exempt.is_empty() || new.is_empty() {
            return false;
        }

        members.for_each(|member| self.running[member].retain(|(node, _)| kept.contains(node)));
        self.strand_instances(order, new);
        self.enqueue(unit);
        !kept.is_empty()
    }

    /// Records that the dependent's instances on these nodes lack their predecessor.
    fn strand_instances(&mut self, order: &OrderedPair, nodes: impl IntoIterator<Item = usize>) {
        let (unit, predecessor) = (order.then.unit, order.first.unit);
        for node in nodes {
            self.allocator.trace_change(unit, node, -INFINITY, ScoreSource::Predecessor(predecessor));
            self.stranded.insert(StrandedInstance { unit, node, predecessor });
        }
    }

    fn enqueue(&mut self, unit: usize) {
        if !core::mem::replace(&mut self.is_queued[unit], true) {
            self.queue.push(unit);
        }
    }

    fn stop_members(&mut self, unit: usize, members: Range<usize>, reason: StopReason) {
        for member in members {
            // An unmanaged resource keeps running without its predecessor, and so do its dependents.
            if self.stop_reasons[member].is_none() && !self.allocator.indexed.unmanaged[member] {
                self.stop_reasons[member] = Some(reason);
                self.enqueue(unit);
            }
        }
    }

    /// Returns the nodes on which all members of a top-level resource run.
    fn running_nodes(&self, unit: usize, promoted: bool) -> Vec<usize> {
        let members = self.allocator.indexed.units[unit].members.clone();
        let last = &self.running[members.end - 1];
        last.iter().filter(|(_, is_promoted)| *is_promoted || !promoted).map(|(node, _)| *node).collect()
    }

    /// Keeps the instances of an interleaved clone only on nodes that run their predecessor. With `symmetrical=false`,
    /// a running instance stays.
    fn enforce_interleave(&mut self, order: &OrderedPair) {
        let units = &self.allocator.indexed.units;
        let (first, then) = (&units[order.first.unit], &units[order.then.unit]);
        let is_interleaved = first.is_clone && then.is_clone && then.interleave;
        if !is_interleaved || first.min_instances > 0 || !then.managed || order.choice.is_some() {
            return;
        }

        let predecessor_nodes = self.running_nodes(order.first.unit, order.first.promoted);
        // An instance that waits only with its promotion may run on a node with a predecessor in any role.
        let instance_nodes = self.running_nodes(order.first.unit, order.first.promoted && !order.then.promoted);

        let exempt = self.exempt_instances(order);
        let (mut lost, mut changed) = (BTreeSet::new(), false);
        for member in then.members.clone() {
            self.running[member].retain_mut(|(node, promoted)| {
                let may_promote = !order.then.promoted || predecessor_nodes.contains(node);
                let is_demoted = *promoted && !may_promote && !exempt.contains(&(*node, true));
                changed |= is_demoted;
                *promoted &= !is_demoted;
                let stays = instance_nodes.contains(node) || exempt.iter().any(|(current, _)| current == node);
                lost.extend((!stays).then_some(*node));
                stays
            });
        }

        changed |= !lost.is_empty();
        self.strand_instances(order, lost);
        if changed {
            self.enqueue(order.then.unit);
        }
    }

    /// Propagates the state of a top-level resource to its later members, its successors and its colocated dependents.
    fn propagate_unit_state(&mut self, unit: usize) {
        let indexed = self.allocator.indexed;
        let unit_info = &indexed.units[unit];
        let mut is_broken = false;
        for member in unit_info.members.clone() {
            is_broken |= self.stop_reasons[member].is_some();
            if is_broken && self.stop_reasons[member].is_none() {
                self.stop_reasons[member] = Some(StopReason::PreviousMember);
            }
        }

        for index in core::mem::take(&mut self.orders_by_first[unit]) {
            let order = indexed.required_orders[index];
            if self.is_running(order.first) || self.has_alternative(&order) || self.is_order_exempt(&order) {
                self.orders_by_first[unit].push(index);
                self.enforce_interleave(&order);
            } else if order.then.promoted {
                self.demote(order.then.unit);
            } else if !self.keep_only_current_instances(&order) {
                self.stop_members(order.then.unit, indexed.members_of(order.then), StopReason::Predecessor(unit));
            }
        }

        if self.is_demoted[unit] {
            self.block_dependents(unit, |edge| edge.primary_role == Some(Role::Promoted));
        }

        // A resource that should start but cannot also blocks the dependents of its mandatory colocations.
        let is_stuck = |member: usize| match self.stop_reasons[member] {
            Some(StopReason::Predecessor(_)) => true,
            _ if unit_info.is_clone || !unit_info.has_successors => false,
            Some(_) => true,
            None => self.running[member].is_empty(),
        };
        if indexed.items[unit_info.item].kind != ItemKind::Group && unit_info.members.clone().all(is_stuck) {
            self.block_dependents(unit, |_| true);
        }
    }

    /// Prevents the dependents of a resource's mandatory colocations from reaching their colocated role.
    fn block_dependents(&mut self, unit: usize, applies: fn(&ColocationEdge) -> bool) {
        let indexed = self.allocator.indexed;
        let edges =
            indexed.items[indexed.units[unit].item].colocations.as_primary.iter().map(|index| &indexed.edges[*index]);
        for edge in edges.filter(|edge| edge.weight >= INFINITY && applies(edge)) {
            let dependent = &indexed.items[edge.dependent];
            match edge.dependent_role {
                Some(Role::Promoted) => self.demote(dependent.unit),
                _ => self.stop_members(dependent.unit, dependent.members.clone(), StopReason::Predecessor(unit)),
            }
        }
    }

    /// Cancels the promotion of every instance of a clone.
    fn demote(&mut self, unit: usize) {
        let (unit_info, mut changed) = (&self.allocator.indexed.units[unit], false);
        for member in unit_info.members.clone().filter(|_| unit_info.managed) {
            self.running[member].iter_mut().for_each(|(_, promoted)| changed |= core::mem::take(promoted));
        }
        if changed {
            self.is_demoted[unit] = true;
            self.enqueue(unit);
        }
    }
}
