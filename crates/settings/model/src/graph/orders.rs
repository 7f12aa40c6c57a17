//! Compiles the [`OrderedPair`]s of a model, and the orders that colocations imply, into edges.

use crate::graph::cycles::WaitGraph;
use crate::graph::{Action, Edge, EdgeStrength, Vertex};
use crate::{Colocation, Constraint, Model, Name, OrderEnd as End, OrderKind, OrderedPair, Role, Score};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;

/// An action of a vertex, and an edge that it waits for.
type WaitingAction = (Vertex, Action, Edge);

/// A top-level resource in one role: its index in the model, and whether the role is the promoted one.
type UnitRole = (usize, bool);

/// The properties of an [`Edge`] apart from its ends.
#[derive(Clone, Copy)]
struct EdgeOptions {
    strength: EdgeStrength,
    same_node: bool,
    propagates: bool,
    awaits_peers: bool,
}

struct OrderCompiler<'a> {
    model: &'a Model,
    /// For each resource name, the index of its top-level resource and, for a primitive, its position among the
    /// members.
    names: BTreeMap<&'a str, (usize, Option<usize>)>,
    /// For each top-level resource, the resources that mandatory colocations tie to its node.
    dependents: BTreeMap<UnitRole, Vec<UnitRole>>,
    /// The transitive closure of `dependents`, cached for the resources that have been queried.
    colocated: BTreeMap<UnitRole, BTreeSet<UnitRole>>,
    /// For each top-level resource, the position of its last enabled member.
    last_enabled: Vec<usize>,
    waits: Vec<WaitingAction>,
}

/// Returns the edges of all order constraints.
pub(crate) fn compile_orders(model: &Model) -> Vec<WaitingAction> {
    let mut compiler = OrderCompiler::new(model);
    // Edges keep the order of their constraints, which decides the edge that is dropped from a cycle.
    let mut pairs = model.ordered_pairs().into_iter().peekable();
    for (number, constraint) in model.constraints.iter().enumerate() {
        while let Some(pair) = pairs.next_if(|pair| pair.constraint == number) {
            compiler.add_pair(&pair);
        }
        if let Constraint::Colocation(colocation) = constraint
            && colocation.score == Score::NEVER
        {
            compiler.add_anti_colocation(colocation);
        }
    }
    compiler.add_role_followers();

    let mut waits = core::mem::take(&mut compiler.waits);
    for action in [Action::Start, Action::Stop] {
        drop_cycles(&mut waits, action, compiler.implicit_order_graph(action));
    }
    waits
}

/// Removes the edges between two actions of one kind that close a cycle. Whether the other edges close one depends on
/// the pending actions, so the action graph checks that.
fn drop_cycles(waits: &mut Vec<WaitingAction>, action: Action, mut acyclic: WaitGraph) {
    let can_deadlock = |(_, waiting_action, edge): &WaitingAction| {
        *waiting_action == action && edge.action == action && edge.strength != EdgeStrength::Exclusive
    };
    let mut all = acyclic.clone();
    waits.iter().filter(|wait| can_deadlock(wait)).for_each(|(vertex, _, edge)| all.add_edge(vertex, &edge.other));
    if all.has_cycle() {
        waits.sort_by_key(|(_, _, edge)| edge.strength == EdgeStrength::Optional);
        waits.retain_mut(|wait| {
            if !can_deadlock(wait) || acyclic.add_if_acyclic(&wait.0, &wait.2.other) {
                return true;
            }

            // As in Pacemaker, a resource that needs itself never starts.
            let (vertex, _, edge) = wait;
            (edge.other, edge.same_node, edge.propagates, edge.awaits_peers) = (vertex.clone(), true, false, false);
            (action, edge.strength) == (Action::Start, EdgeStrength::Mandatory)
        });
    }
}

impl<'a> OrderCompiler<'a> {
    fn new(model: &'a Model) -> OrderCompiler<'a> {
        let (names, dependents, colocated) = (model.name_positions(), BTreeMap::new(), BTreeMap::new());
        let last_enabled =
            model.units.iter().map(|unit| unit.enabled_members(&model.defaults).len().saturating_sub(1)).collect();
        let mut compiler = OrderCompiler { model, names, dependents, colocated, last_enabled, waits: Vec::new() };
        compiler.collect_colocations();
        compiler
    }

    fn collect_colocations(&mut self) {
        let mut dependents: BTreeMap<UnitRole, Vec<UnitRole>> = BTreeMap::new();
        for unit in (0..self.model.units.len()).filter(|unit| self.is_promotable(*unit)) {
            dependents.entry((unit, false)).or_default().push((unit, true));
        }

        let unit_role = |name: &Name, role: Option<Role>| {
            let (unit, _) = *self.names.get(name.text.as_str())?;
            Some((unit, role == Some(Role::Promoted) && self.is_promotable(unit)))
        };

        for constraint in &self.model.constraints {
            let Constraint::Colocation(colocation) = constraint else { continue };
            if colocation.score != Score::MUST {
                continue;
            }
            colocation
                .for_each_pair(unit_role, |dependent, primary| dependents.entry(primary).or_default().push(dependent));
        }
        self.dependents = dependents;
    }

    fn is_promotable(&self, unit: usize) -> bool {
        let unit = &self.model.units[unit];
        unit.clone.is_some() && unit.meta(&self.model.defaults).promotable == Some(true)
    }

    /// Returns one side of an order as the executor sees it. A promotion of a resource that is not promotable counts as
    /// its start.
    fn effective_end(&self, end: End) -> End {
        End { promoted: end.promoted && self.is_promotable(end.unit), ..end }
    }

    fn vertex(&self, (unit, promoted): UnitRole, member: usize) -> Vertex {
        Vertex { resource: self.model.units[unit].members[member].id.text.clone(), promoted }
    }

    fn vertices(&self, end: End) -> Vec<Vertex> {
        let all = 0..self.model.units[end.unit].members.len();
        end.member
            .map_or(all, |member| member..member + 1)
            .map(|member| self.vertex((end.unit, end.promoted), member))
            .collect()
    }

    /// Returns the group member at which the action of `end` begins, or at which it completes if `completes` is true.
    fn member_of(&self, end: End, completes: bool) -> Vertex {
        let last = self.model.units[end.unit].members.len() - 1;
        let is_last_member = (end.action == Action::Start) == completes;
        self.vertex((end.unit, end.promoted), end.member.unwrap_or(if is_last_member { last } else { 0 }))
    }

    /// Returns true if `then` needs the instance of `first` on its own node. This is always false if `first` is not a
    /// clone, because it then has only one instance.
    fn needs_local_instance(&mut self, first: End, then: End, is_choice: bool) -> bool {
        let (first, then) = ((first.unit, first.promoted), (then.unit, then.promoted));
        let (units, defaults) = (&self.model.units, &self.model.defaults);
        if units[first.0].clone.is_none() {
            return false;
        }

        let is_interleaved = units[then.0].clone.is_some() && units[then.0].meta(defaults).interleave == Some(true);
        // An instance that waits for a promotion elsewhere may run on the same node as any instance.
        // `require-all=false` and `clone-min` count the instances of all nodes.
        let counts_instances = is_choice || units[first.0].meta(defaults).min_instances.is_some_and(|min| min > 0);
        if is_interleaved && !first.1 && !counts_instances {
            return true;
        }

        let dependents = &self.dependents;
        let colocated = self.colocated.entry(first).or_insert_with(|| {
            let (mut found, mut stack) = (BTreeSet::new(), vec![first]);
            while let Some(unit) = stack.pop() {
                stack.extend(dependents.get(&unit).into_iter().flatten().filter(|dependent| found.insert(**dependent)));
            }
            found
        });
        colocated.contains(&then)
    }

    fn add_pair(&mut self, pair: &OrderedPair) {
        let (first, then) = (self.effective_end(pair.first), self.effective_end(pair.then));
        if pair.kind == OrderKind::Serialize {
            return self.add_serialization(first, then);
        }

        let is_choice = pair.choice.is_some();
        let same_node = match (first.action, then.action) {
            (Action::Start, Action::Start) => self.needs_local_instance(first, then, is_choice),
            (Action::Stop, Action::Stop) => {
                self.needs_local_instance(first, then, false) || self.needs_local_instance(then, first, false)
            }
            _ => false,
        };

        let is_mandatory = pair.kind == OrderKind::Mandatory && !is_choice;
        let propagates = is_mandatory && pair.has_action(Action::Start) && pair.symmetrical;
        let has_one_predecessor = self.model.units[first.unit].clone.is_none();
        let awaits_peers = !(same_node || is_choice || (propagates && has_one_predecessor));

        // Only a start may wait without a time limit. A stop may do so only if the predecessor's stop forces its
        // dependent to stop.
        let strength = move |then: End| match is_mandatory && (propagates || then.action == Action::Start) {
            true => EdgeStrength::Mandatory,
            false => EdgeStrength::Optional,
        };
        let forward = pair.choice.map_or(strength(then), EdgeStrength::AnyOf);
        let propagates = propagates || (is_choice && pair.symmetrical);
        self.add_order_edges(first, then, EdgeOptions { strength: forward, same_node, propagates, awaits_peers });

        if pair.symmetrical {
            let same_node = match (first.action, then.action) {
                (Action::Stop, Action::Stop) => self.needs_local_instance(then, first, false),
                _ => same_node,
            };
            let awaits_peers = !same_node && (awaits_peers || is_choice);
            let options =
                EdgeOptions { strength: strength(first.inverse()), same_node, propagates: false, awaits_peers };
            self.add_order_edges(then.inverse(), first.inverse(), options);
        }
    }

    fn add_order_edges(
        &mut self,
        first: End,
        then: End,
        EdgeOptions { strength, same_node, propagates, awaits_peers }: EdgeOptions,
    ) {
        // An action that is only delayed waits for the part of a group that is enabled.
        let is_needed = then.action == Action::Start && strength != EdgeStrength::Optional;
        let last_enabled = self.last_enabled[first.unit];
        let member = first.member.or((first.action == Action::Start && !is_needed).then_some(last_enabled));
        let (other, action) = (self.member_of(End { member, ..first }, true), first.action);
        let edge = Edge { other, action, strength, same_node, propagates, awaits_peers };
        // If the whole group stops with its predecessor, only the first member to act needs an edge, because the others
        // wait for that one. Any other order needs an edge to every member, because later members may act alone.
        let may_outlive_predecessor = strength == EdgeStrength::Mandatory && action == Action::Start && !propagates;
        let is_inherited = action == then.action && strength != EdgeStrength::Optional && !may_outlive_predecessor;
        let waiting = if is_inherited { vec![self.member_of(then, false)] } else { self.vertices(then) };
        // The cluster state lacks a disabled member, so an edge to it delays nothing once it has stopped.
        let enabled =
            self.vertex((first.unit, first.promoted), first.member.map_or(last_enabled, |it| it.min(last_enabled)));
        let fallback =
            (may_outlive_predecessor && enabled != edge.other).then(|| Edge { other: enabled, ..edge.clone() });
        for edge in [Some(edge), fallback].into_iter().flatten() {
            self.waits.extend(waiting.iter().map(|vertex| (vertex.clone(), then.action, edge.clone())));
        }
    }

    /// Adds edges so that neither resource starts on a node before the other one has stopped there.
    fn add_anti_colocation(&mut self, colocation: &Colocation) {
        let end = |name: &Name, role: Option<Role>| {
            let (unit, member) = *self.names.get(name.text.as_str()).filter(|_| role != Some(Role::Unpromoted))?;
            Some(self.effective_end(End {
                unit,
                member,
                promoted: role == Some(Role::Promoted),
                action: Action::Start,
            }))
        };
        let mut pairs = Vec::new();
        colocation.for_each_pair(end, |first, second| pairs.push((first, second)));
        let options =
            EdgeOptions { strength: EdgeStrength::Mandatory, same_node: true, propagates: false, awaits_peers: false };
        for (first, second) in pairs.into_iter().filter(|(first, second)| first.unit != second.unit) {
            self.add_order_edges(first.inverse(), second, options);
            self.add_order_edges(second.inverse(), first, options);
        }
    }

    /// Delays the start of a resource that must run with a promoted role while the instance on its node is starting. That
    /// instance has no current promotion score yet, so the role may still go elsewhere.
    fn add_role_followers(&mut self) {
        let start = |(unit, promoted): UnitRole| End { unit, member: None, promoted, action: Action::Start };
        let options =
            EdgeOptions { strength: EdgeStrength::Optional, same_node: true, propagates: false, awaits_peers: false };
        for ((clone, _), followers) in self.dependents.clone().into_iter().filter(|((_, promoted), _)| *promoted) {
            followers
                .into_iter()
                .for_each(|follower| self.add_order_edges(start((clone, false)), start(follower), options));
        }
    }

    /// Adds edges so that no start or stop of one end overlaps a start or stop of the other. If both are due to start,
    /// `first` begins.
    fn add_serialization(&mut self, first: End, then: End) {
        let same_node = self.needs_local_instance(first, then, false);
        let options =
            EdgeOptions { strength: EdgeStrength::Optional, same_node, propagates: false, awaits_peers: !same_node };
        self.add_order_edges(first, then, options);

        let (firsts, thens) = (self.vertices(first), self.vertices(then));
        let pairs = firsts.iter().flat_map(|a| thens.iter().flat_map(move |b| [(a, b), (b, a)]));
        for (vertex, other) in pairs {
            for action in [Action::Start, Action::Stop] {
                let (other, strength) = (other.clone(), EdgeStrength::Exclusive);
                let edge = Edge { other, action, strength, same_node: true, propagates: false, awaits_peers: false };
                self.waits.push((vertex.clone(), action, edge));
            }
        }
    }

    /// Returns the graph of the implicit orders: those between the members of a group, and between a clone instance and
    /// its promoted role.
    fn implicit_order_graph(&self, action: Action) -> WaitGraph {
        let mut waits = WaitGraph::default();
        let mut add = |first: Vertex, then: Vertex| match action {
            Action::Start => waits.add_edge(&then, &first),
            Action::Stop => waits.add_edge(&first, &then),
        };

        for (index, unit) in self.model.units.iter().enumerate() {
            let is_promotable = self.is_promotable(index);
            for member in 0..unit.members.len() {
                for promoted in [false, true].into_iter().filter(|promoted| member > 0 && (is_promotable || !promoted))
                {
                    add(self.vertex((index, promoted), member - 1), self.vertex((index, promoted), member));
                }
                if is_promotable {
                    add(self.vertex((index, false), member), self.vertex((index, true), member));
                }
            }
        }
        waits
    }
}
