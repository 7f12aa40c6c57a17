//! The model in the form that the scoring engine uses, with indices in place of names.

use crate::score::arithmetic::INFINITY;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::ops::Range;
use hearth_model::graph::Action;
use hearth_model::{Constraint, Model, Node, OrderEnd, OrderKind, OrderedPair, PlacementUnit, Role, Score, TargetRole};

/// A colocation between two scored resources. A negative weight keeps them apart.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ColocationEdge {
    pub(crate) dependent: usize,
    /// The role in which the dependent is constrained, or `None` for any role.
    pub(crate) dependent_role: Option<Role>,
    pub(crate) primary: usize,
    /// The role of the primary to which the colocation refers, or `None` for any role.
    pub(crate) primary_role: Option<Role>,
    pub(crate) weight: i32,
    /// The index of the constraint in the model, or `None` for the implicit colocation of a group member with the
    /// previous one.
    pub(crate) constraint: Option<usize>,
}

impl ColocationEdge {
    /// Returns the factor by which scores are scaled when they propagate through this colocation.
    pub(crate) fn factor(&self) -> f32 {
        self.weight as f32 / INFINITY as f32
    }
}

/// The kind of a scored resource. Greater variants are placed first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ItemKind {
    Primitive,
    Group,
    Clone,
}

/// A resource that has its own node scores: a primitive, a group, or a clone of either.
#[derive(Clone, Debug)]
pub(crate) struct ScoredItem {
    pub(crate) kind: ItemKind,
    pub(crate) unit: usize,
    /// The item of the enclosing group.
    pub(crate) group: Option<usize>,
    /// The indices of the item's primitives.
    pub(crate) members: Range<usize>,
    /// The items of the members, if this item is a group.
    pub(crate) children: Range<usize>,
    /// The item's colocations, in the order in which they are applied.
    pub(crate) colocations: Colocations,
    /// The colocations that apply once the item's group is being placed. The first member inherits those in which the
    /// group is the dependent, and the last member those in which it is the primary.
    pub(crate) colocations_in_group: Option<Colocations>,
    /// The indices of the location constraints on this item.
    pub(crate) locations: Vec<usize>,
    /// The indices of the location constraints on the item's group, whose scores only the first member receives.
    pub(crate) group_locations: Vec<usize>,
}

/// The indices of the colocation edges in which an item is the dependent or the primary.
#[derive(Clone, Debug, Default)]
pub(crate) struct Colocations {
    pub(crate) as_dependent: Vec<usize>,
    pub(crate) as_primary: Vec<usize>,
}

/// The placement settings of one top-level resource.
#[derive(Debug)]
pub(crate) struct UnitInfo {
    /// The indices of the top-level resource's primitives.
    pub(crate) members: Range<usize>,
    /// The index of the top-level resource's own scored item. The items of its members follow it.
    pub(crate) item: usize,
    pub(crate) is_clone: bool,
    pub(crate) is_fence_device: bool,
    pub(crate) interleave: bool,
    pub(crate) promotable: bool,
    pub(crate) may_promote: bool,
    pub(crate) priority: i32,
    pub(crate) clone_max: usize,
    /// The value of `clone-min`, or 0 for a resource that is not a clone.
    pub(crate) min_instances: usize,
    pub(crate) clone_node_max: usize,
    pub(crate) promoted_max: usize,
    pub(crate) managed: bool,
    pub(crate) has_ticket: bool,
    /// True if another resource is ordered to start after this one.
    pub(crate) has_successors: bool,
}

/// The placement settings of one primitive.
#[derive(Debug, Default)]
pub(crate) struct PrimitiveInfo {
    pub(crate) priority: i32,
    /// The score that is added to the node where the primitive is running.
    pub(crate) stickiness: i32,
    /// The capacity that the primitive consumes, as pairs of a utilization attribute's index and an amount.
    pub(crate) utilization: Vec<(usize, i64)>,
}

/// The model with indices in place of names.
pub(crate) struct IndexedModel<'a> {
    pub(crate) model: &'a Model,
    pub(crate) nodes: Vec<String>,
    /// The `node` definition of each node, if the file has one.
    pub(crate) definitions: Vec<Option<&'a Node>>,
    /// The position of each node when the nodes are sorted by name.
    pub(crate) name_order: Vec<usize>,
    pub(crate) capacity: Vec<Vec<i64>>,
    pub(crate) units: Vec<UnitInfo>,
    pub(crate) items: Vec<ScoredItem>,
    /// The settings of each primitive.
    pub(crate) primitives: Vec<PrimitiveInfo>,
    /// For each primitive, true if it should be stopped.
    pub(crate) stopped: Vec<bool>,
    /// For each primitive, true if it is unmanaged or in maintenance.
    pub(crate) unmanaged: Vec<bool>,
    pub(crate) edges: Vec<ColocationEdge>,
    /// The mandatory orders between starts. The second resource of each may not start without the first.
    pub(crate) required_orders: Vec<OrderedPair>,
    /// The promotion score that the agent has set, indexed by primitive and node.
    pub(crate) promotion_scores: Vec<Vec<Option<i32>>>,
    /// The other node attributes that were set at run time, indexed by name and node.
    pub(crate) dynamic_attributes: BTreeMap<String, Vec<Option<String>>>,
    node_indices: BTreeMap<String, usize>,
}

impl<'a> IndexedModel<'a> {
    /// Indexes a model for these nodes. The model may define their attributes and capacities.
    pub(crate) fn new(model: &'a Model, nodes: Vec<String>) -> IndexedModel<'a> {
        let mut sorted: Vec<usize> = (0..nodes.len()).collect();
        sorted.sort_by_key(|node| &nodes[*node]);
        let mut name_order = vec![0; nodes.len()];
        sorted.iter().enumerate().for_each(|(position, node)| name_order[*node] = position);
        let node_indices = nodes.iter().enumerate().map(|(index, name)| (name.to_lowercase(), index)).collect();

        let mut indexed = IndexedModel {
            model,
            definitions: vec![None; nodes.len()],
            name_order,
            capacity: vec![Vec::new(); nodes.len()],
            nodes,
            units: Vec::new(),
            items: Vec::new(),
            primitives: Vec::new(),
            stopped: Vec::new(),
            unmanaged: Vec::new(),
            edges: Vec::new(),
            required_orders: Vec::new(),
            promotion_scores: Vec::new(),
            dynamic_attributes: BTreeMap::new(),
            node_indices,
        };

        indexed.index_units();
        indexed.index_constraints();
        indexed.required_orders = model.ordered_pairs();
        indexed
            .required_orders
            .iter()
            .filter_map(awaited_unit)
            .for_each(|unit| indexed.units[unit].has_successors = true);
        indexed.required_orders.retain(OrderedPair::is_requirement);
        indexed
    }

    fn index_units(&mut self) {
        let (model, mut utilization_indices) = (self.model, BTreeMap::new());
        let (defaults, properties) = (&model.defaults, &model.properties);
        for unit in &model.units {
            let meta = unit.meta(defaults);
            let begin = self.stopped.len();
            let mut managed = false;
            for member in &unit.members {
                let member_meta = unit.meta_of(member, defaults);
                let is_managed = member_meta.managed.unwrap_or(true) && !member_meta.maintenance.unwrap_or(false);
                managed |= is_managed;
                self.unmanaged.push(!is_managed || properties.maintenance == Some(true));
                self.stopped.push(member_meta.target == Some(TargetRole::Stopped) || properties.stop_all == Some(true));

                // Clone instances have a default stickiness of 1, so that they do not swap nodes.
                let stickiness = member_meta.stickiness.map_or(i32::from(unit.clone.is_some()), Score::value);
                let mut primitive = PrimitiveInfo {
                    priority: member_meta.priority.unwrap_or_default().value(),
                    stickiness,
                    utilization: Vec::new(),
                };
                for (name, amount) in member.utilization.iter().filter(|_| !unit.is_fence_device()) {
                    let next = utilization_indices.len();
                    primitive.utilization.push((*utilization_indices.entry(name.as_str()).or_insert(next), *amount));
                }
                self.primitives.push(primitive);
            }

            let (is_clone, promotable) = (unit.clone.is_some(), meta.promotable == Some(true));
            let (members, item) = (begin..self.stopped.len(), self.items.len());
            self.add_items(unit, members.clone());
            self.units.push(UnitInfo {
                members,
                item,
                is_clone,
                is_fence_device: unit.is_fence_device(),
                interleave: meta.interleave == Some(true),
                promotable: is_clone && promotable,
                may_promote: meta.target != Some(TargetRole::Unpromoted),
                priority: if unit.is_fence_device() { defaults } else { &meta }.priority.unwrap_or_default().value(),
                clone_max: meta.clone_max.map_or(self.nodes.len(), |clone_max| clone_max as usize),
                min_instances: meta.min_instances.filter(|_| is_clone).unwrap_or(0) as usize,
                // Anonymous instances cannot be distinguished on one node.
                clone_node_max: if meta.unique == Some(true) { meta.clone_node_max.unwrap_or(1) as usize } else { 1 },
                promoted_max: meta.promoted_max.unwrap_or(1) as usize,
                managed: managed && properties.maintenance != Some(true),
                has_ticket: true,
                has_successors: false,
            });
        }

        self.promotion_scores = vec![Vec::new(); self.stopped.len()];
        // A utilization attribute that no resource consumes still favours the node that has more of it.
        for (name, _) in model.nodes.iter().flat_map(|node| &node.capacity) {
            let next = utilization_indices.len();
            utilization_indices.entry(name.as_str()).or_insert(next);
        }

        self.capacity = vec![vec![0; utilization_indices.len()]; self.nodes.len()];
        for node in &model.nodes {
            let Some(index) = self.node_index(&node.name.text) else { continue };
            self.definitions[index] = Some(node);
            for (name, amount) in &node.capacity {
                self.capacity[index][utilization_indices[name.as_str()]] = *amount;
            }
        }
    }

    /// Adds the scored item of a top-level resource and, for a group that is not cloned, the items of its members.
    fn add_items(&mut self, unit: &PlacementUnit, members: Range<usize>) {
        let (index, number) = (self.items.len(), self.units.len());
        let is_group = unit.group.is_some() && unit.clone.is_none();
        let kind = match (&unit.clone, &unit.group) {
            (Some(_), _) => ItemKind::Clone,
            (None, Some(_)) => ItemKind::Group,
            (None, None) => ItemKind::Primitive,
        };
        let children = if is_group { index + 1..index + 1 + members.len() } else { 0..0 };

        let item = |kind, group, members, children| ScoredItem {
            kind,
            unit: number,
            group,
            members,
            children,
            colocations: Colocations::default(),
            colocations_in_group: None,
            locations: Vec::new(),
            group_locations: Vec::new(),
        };

        self.items.push(item(kind, None, members.clone(), children));
        if is_group {
            let child = |member| item(ItemKind::Primitive, Some(index), member..member + 1, 0..0);
            self.items.extend(members.map(child));
        }
    }

    fn index_constraints(&mut self) {
        let model = self.model;
        // Of all constraints, only locations apply to fence devices.
        let (mut items, mut devices) = (BTreeMap::new(), BTreeMap::new());
        for (index, unit) in model.units.iter().enumerate() {
            let unit_info = &self.units[index];
            if unit_info.is_fence_device {
                devices.extend(unit.names().map(|name| (name.text.as_str(), unit_info.item)));
                continue;
            }
            items.extend(unit.names().map(|name| (name.text.as_str(), unit_info.item)));
            items.extend(
                unit.members
                    .iter()
                    .map(|member| member.id.text.as_str())
                    .zip(self.items[unit_info.item].children.clone()),
            );
        }

        for (constraint, definition) in model.constraints.iter().enumerate() {
            match definition {
                Constraint::Location(location) => {
                    for item in
                        location.resources.iter().filter_map(|name| items.get(&*name.text).or(devices.get(&*name.text)))
                    {
                        self.items[*item].locations.push(constraint);
                    }
                }
                Constraint::Ticket(_, resources) => {
                    for item in resources.iter().filter_map(|name| items.get(name.text.as_str())) {
                        self.units[self.items[*item].unit].has_ticket = false;
                    }
                }
                Constraint::Colocation(colocation) => colocation.for_each_pair(
                    |name, role| Some((*items.get(name.text.as_str())?, role.filter(|role| *role != Role::Started))),
                    |(dependent, dependent_role), (primary, primary_role)| {
                        let (weight, constraint) = (colocation.score.value(), Some(constraint));
                        if dependent != primary && weight != 0 {
                            self.edges.push(ColocationEdge {
                                dependent,
                                dependent_role,
                                primary,
                                primary_role,
                                weight,
                                constraint,
                            });
                        }
                    },
                ),
                Constraint::Order(_) => {}
            }
        }

        for group in 0..self.items.len() {
            let children = self.items[group].children.clone();
            for child in children.clone().skip(1) {
                let (dependent_role, primary_role, weight) = (None, None, INFINITY);
                let primary = child - 1;
                self.edges.push(ColocationEdge {
                    dependent: child,
                    dependent_role,
                    primary,
                    primary_role,
                    weight,
                    constraint: None,
                });
            }

            let locations = self.items[group].locations.clone();
            for (position, child) in children.enumerate() {
                let item = &mut self.items[child];
                if position == 0 { &mut item.locations } else { &mut item.group_locations }.extend(&locations);
            }
        }

        if !self.edges.is_empty() {
            self.link_colocations();
        }
    }

    /// Fills in the colocation lists of each item from the edges.
    fn link_colocations(&mut self) {
        let mut unsorted = vec![Colocations::default(); self.items.len()];
        let mut colocations = unsorted.clone();
        for (index, edge) in self.edges.iter().enumerate().rev() {
            unsorted[edge.dependent].as_dependent.push(index);
            unsorted[edge.primary].as_primary.push(index);
        }
        // Visiting the other ends by rank gives the order of `sort` without comparing the edges of large sets.
        let (sorted, mut ranks) = (self.items_by_rank(), vec![0; self.items.len()]);
        for (rank, item) in sorted.into_iter().enumerate() {
            ranks[item] = rank;
            for index in &unsorted[item].as_primary {
                colocations[self.edges[*index].dependent].as_dependent.push(*index);
            }
            for index in &unsorted[item].as_dependent {
                colocations[self.edges[*index].primary].as_primary.push(*index);
            }
        }
        let sort = |colocations: &mut Colocations| {
            // Of two colocations between the same items, the later one is applied first.
            colocations.as_dependent.sort_by_cached_key(|index| (ranks[self.edges[*index].primary], Reverse(*index)));
            colocations.as_primary.sort_by_cached_key(|index| (ranks[self.edges[*index].dependent], Reverse(*index)));
        };

        for group in 0..self.items.len() {
            let children = self.items[group].children.clone();
            let (Some(first), Some(last)) = (children.clone().next(), children.last()) else { continue };
            let Colocations { as_dependent, as_primary } = colocations[group].clone();

            let merge = |child: usize, inherited: Colocations| {
                let mut all = colocations[child].clone();
                all.as_dependent.extend(inherited.as_dependent);
                all.as_primary.extend(inherited.as_primary);
                sort(&mut all);
                all
            };

            let inherited = if first == last { as_primary.clone() } else { Vec::new() };
            let first_colocations =
                (!as_dependent.is_empty()).then(|| merge(first, Colocations { as_dependent, as_primary: inherited }));
            let last_colocations =
                (!as_primary.is_empty()).then(|| merge(last, Colocations { as_dependent: Vec::new(), as_primary }));
            self.items[last].colocations_in_group = last_colocations;
            if first_colocations.is_some() {
                self.items[first].colocations_in_group = first_colocations;
            }
        }

        self.items.iter_mut().zip(colocations).for_each(|(item, colocations)| item.colocations = colocations);
    }

    /// Returns the items in the order of the colocations with them: higher priority first, then clones before groups
    /// before primitives, then promotable clones first, then by name.
    fn items_by_rank(&self) -> Vec<usize> {
        let key = |item: usize| {
            let entry = &self.items[item];
            let unit_info = &self.units[entry.unit];
            let unit = &self.model.units[entry.unit];
            let name = match entry.group {
                Some(_) => &unit.members[entry.members.start - unit_info.members.start].id,
                None => unit.id(),
            };
            (-self.priority(item), Reverse(entry.kind), !unit_info.promotable, name.text.as_str())
        };

        let mut sorted = Vec::from_iter(0..self.items.len());
        sorted.sort_by_cached_key(|item| key(*item));
        sorted
    }

    /// Returns the primitives that one end of an order names.
    pub(crate) fn members_of(&self, end: OrderEnd) -> Range<usize> {
        let all = self.units[end.unit].members.clone();
        end.member.map_or(all.clone(), |member| all.start + member..all.start + member + 1)
    }

    /// Returns the priority of an item.
    pub(crate) fn priority(&self, item: usize) -> i32 {
        let item = &self.items[item];
        match item.group {
            Some(_) => self.primitives[item.members.start].priority,
            None => self.units[item.unit].priority,
        }
    }

    /// Returns the index of a node. Names are compared without regard to case.
    pub(crate) fn node_index(&self, name: &str) -> Option<usize> {
        self.node_indices.get(&name.to_lowercase()).copied()
    }
}

/// Returns the top-level resource whose start another start or promotion waits for. An order of stops implies the
/// reverse order of starts.
fn awaited_unit(pair: &OrderedPair) -> Option<usize> {
    let (first, then) = if pair.has_action(Action::Start) {
        (pair.first, pair.then)
    } else if pair.has_action(Action::Stop) && pair.symmetrical && pair.kind != OrderKind::Serialize {
        (pair.then, pair.first)
    } else {
        return None;
    };

    // Members of one group start in its order.
    let is_implied = first.unit == then.unit && first.member.zip(then.member).is_some_and(|(first, then)| first < then);
    (!is_implied && !first.promoted).then_some(first.unit)
}
