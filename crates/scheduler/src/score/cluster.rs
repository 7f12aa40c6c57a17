//! The model with numbers in place of names, ready to be placed.

use crate::score::arithmetic::INFINITY;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_model::graph::Action;
use hearth_model::{Constraint, Kind as OrderKind, Model, Node, OrderEnd, OrderedPair, Role, Score, Target, Unit};

/// One resource that keeps to another, or away from it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Edge {
    pub(crate) follower: usize,
    /// Only in that role; none: whenever it runs.
    pub(crate) follower_role: Option<Role>,
    pub(crate) leader: usize,
    /// The same of the leader.
    pub(crate) leader_role: Option<Role>,
    pub(crate) weight: i32,
    /// Position of its constraint in the model; none: one member of a group goes where the one before it is.
    pub(crate) constraint: Option<usize>,
}

impl Edge {
    /// What a wish counts that comes through it.
    pub(crate) fn factor(&self) -> f32 {
        self.weight as f32 / INFINITY as f32
    }
}

/// What an item is; the greater ones are placed first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Primitive,
    Group,
    Clone,
}

/// What has scores of its own: a primitive, a group, or a clone of either.
#[derive(Clone, Debug)]
pub(crate) struct Item {
    pub(crate) kind: Kind,
    pub(crate) unit: usize,
    /// The group around it.
    pub(crate) group: Option<usize>,
    /// Its primitives.
    pub(crate) members: Range<usize>,
    /// Items of the members of a group.
    pub(crate) parts: Range<usize>,
    /// Edges in which it follows or leads, in the order in which they count.
    pub(crate) ties: Ties,
    /// The same as soon as its group is being placed: the first member follows for all, the last one leads.
    pub(crate) ties_in_group: Option<Ties>,
    /// Locations about it: position of the constraint.
    pub(crate) locations: Vec<usize>,
    /// Locations about its group, of which the first member has the scores.
    pub(crate) around: Vec<usize>,
}

/// Edges in which something follows or leads.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ties {
    pub(crate) follows: Vec<usize>,
    pub(crate) leads: Vec<usize>,
}

/// What is placed as one.
#[derive(Debug)]
pub(crate) struct Piece {
    /// Its members among all primitives.
    pub(crate) members: Range<usize>,
    /// Its first item; those of its members follow.
    pub(crate) item: usize,
    pub(crate) is_clone: bool,
    pub(crate) is_device: bool,
    pub(crate) interleave: bool,
    pub(crate) promotable: bool,
    pub(crate) may_promote: bool,
    pub(crate) priority: i32,
    pub(crate) copies: usize,
    /// `clone-min`; 0 for a unit that is no clone.
    pub(crate) min_instances: usize,
    pub(crate) per_node: usize,
    pub(crate) promoted_max: usize,
    pub(crate) managed: bool,
    pub(crate) has_ticket: bool,
    /// Something else starts after it.
    pub(crate) comes_first: bool,
}

/// What counts of a primitive where it is placed.
#[derive(Debug, Default)]
pub(crate) struct Traits {
    pub(crate) priority: i32,
    /// What speaks for the node where it runs.
    pub(crate) sticky: i32,
    /// What it takes of a node's room.
    pub(crate) needs: Vec<(usize, i64)>,
}

/// The model with numbers for names.
pub(crate) struct Cluster<'a> {
    pub(crate) model: &'a Model,
    pub(crate) nodes: Vec<String>,
    /// By node: its `node` line, if the file has one.
    pub(crate) definitions: Vec<Option<&'a Node>>,
    /// Place of each node when sorted by name as text.
    pub(crate) rank: Vec<usize>,
    pub(crate) room: Vec<Vec<i64>>,
    pub(crate) pieces: Vec<Piece>,
    pub(crate) items: Vec<Item>,
    /// By primitive.
    pub(crate) traits: Vec<Traits>,
    /// By primitive: it is not to run.
    pub(crate) stopped: Vec<bool>,
    /// By primitive: no hand touches it.
    pub(crate) unmanaged: Vec<bool>,
    pub(crate) edges: Vec<Edge>,
    /// The orders without whose first action a resource may not start.
    pub(crate) needs: Vec<OrderedPair>,
    /// By primitive and node: the agent's score for promotion, where it has set one.
    pub(crate) promotion: Vec<Vec<Option<i32>>>,
    /// What else agents have set: attribute, then node.
    pub(crate) learned: BTreeMap<String, Vec<Option<String>>>,
    places: BTreeMap<String, usize>,
}

impl<'a> Cluster<'a> {
    /// With these nodes, of which the model may say more.
    pub(crate) fn new(model: &'a Model, nodes: Vec<String>) -> Cluster<'a> {
        let mut sorted: Vec<usize> = (0..nodes.len()).collect();
        sorted.sort_by_key(|node| &nodes[*node]);
        let mut rank = vec![0; nodes.len()];
        sorted.iter().enumerate().for_each(|(place, node)| rank[*node] = place);
        let places = nodes.iter().enumerate().map(|(at, name)| (name.to_lowercase(), at)).collect();
        let mut cluster = Cluster {
            model,
            definitions: vec![None; nodes.len()],
            rank,
            room: vec![Vec::new(); nodes.len()],
            nodes,
            pieces: Vec::new(),
            items: Vec::new(),
            traits: Vec::new(),
            stopped: Vec::new(),
            unmanaged: Vec::new(),
            edges: Vec::new(),
            needs: Vec::new(),
            promotion: Vec::new(),
            learned: BTreeMap::new(),
            places,
        };
        cluster.pieces();
        cluster.constraints();
        cluster.needs = model.ordered_pairs();
        cluster.needs.iter().filter_map(starts_first).for_each(|unit| cluster.pieces[unit].comes_first = true);
        cluster.needs.retain(OrderedPair::is_requirement);
        cluster
    }

    fn pieces(&mut self) {
        let (model, mut kinds) = (self.model, BTreeMap::new());
        let (defaults, properties) = (&model.defaults, &model.properties);
        for unit in &model.units {
            let meta = unit.meta(defaults);
            let begin = self.stopped.len();
            let mut managed = false;
            for member in &unit.members {
                let own = unit.meta_of(member, defaults);
                let is_managed = own.managed.unwrap_or(true) && !own.maintenance.unwrap_or(false);
                managed |= is_managed;
                self.unmanaged.push(!is_managed || properties.maintenance == Some(true));
                self.stopped.push(own.target == Some(Target::Stopped) || properties.stop_all == Some(true));
                // Copies stay rather than change places.
                let sticky = own.stickiness.map_or(i32::from(unit.clone.is_some()), Score::value);
                let mut traits =
                    Traits { priority: own.priority.unwrap_or_default().value(), sticky, needs: Vec::new() };
                for (name, amount) in member.needs.iter().filter(|_| !unit.is_fence_device()) {
                    let next = kinds.len();
                    traits.needs.push((*kinds.entry(name.as_str()).or_insert(next), *amount));
                }
                self.traits.push(traits);
            }
            let (is_clone, promotable) = (unit.clone.is_some(), meta.promotable == Some(true));
            let (members, item) = (begin..self.stopped.len(), self.items.len());
            self.add_items(unit, members.clone());
            self.pieces.push(Piece {
                members,
                item,
                is_clone,
                is_device: unit.is_fence_device(),
                interleave: meta.interleave == Some(true),
                promotable: is_clone && promotable,
                may_promote: meta.target != Some(Target::Unpromoted),
                priority: if unit.is_fence_device() { defaults } else { &meta }.priority.unwrap_or_default().value(),
                copies: meta.copies.map_or(self.nodes.len(), |copies| copies as usize),
                min_instances: meta.min_instances.filter(|_| is_clone).unwrap_or(0) as usize,
                // Copies that are all alike cannot be told apart on one node.
                per_node: if meta.unique == Some(true) { meta.per_node.unwrap_or(1) as usize } else { 1 },
                promoted_max: meta.promoted_max.unwrap_or(1) as usize,
                managed: managed && properties.maintenance != Some(true),
                has_ticket: true,
                comes_first: false,
            });
        }
        self.promotion = vec![Vec::new(); self.stopped.len()];
        // Also what nobody needs speaks for the node that has more of it.
        for (name, _) in model.nodes.iter().flat_map(|node| &node.room) {
            let next = kinds.len();
            kinds.entry(name.as_str()).or_insert(next);
        }
        self.room = vec![vec![0; kinds.len()]; self.nodes.len()];
        for node in &model.nodes {
            let Some(at) = self.node(&node.name.text) else { continue };
            self.definitions[at] = Some(node);
            for (name, amount) in &node.room {
                self.room[at][kinds[name.as_str()]] = *amount;
            }
        }
    }

    /// The items of a unit: itself, and the members of a group that is no clone.
    fn add_items(&mut self, unit: &Unit, members: Range<usize>) {
        let (at, number) = (self.items.len(), self.pieces.len());
        let is_group = unit.group.is_some() && unit.clone.is_none();
        let kind = match (&unit.clone, &unit.group) {
            (Some(_), _) => Kind::Clone,
            (None, Some(_)) => Kind::Group,
            (None, None) => Kind::Primitive,
        };
        let parts = if is_group { at + 1..at + 1 + members.len() } else { 0..0 };
        let item = |kind, group, members, parts| Item {
            kind,
            unit: number,
            group,
            members,
            parts,
            ties: Ties::default(),
            ties_in_group: None,
            locations: Vec::new(),
            around: Vec::new(),
        };
        self.items.push(item(kind, None, members.clone(), parts));
        if is_group {
            let part = |member| item(Kind::Primitive, Some(at), member..member + 1, 0..0);
            self.items.extend(members.map(part));
        }
    }

    fn constraints(&mut self) {
        let model = self.model;
        // Of all constraints, only locations apply to fence devices.
        let (mut items, mut devices) = (BTreeMap::new(), BTreeMap::new());
        for (at, unit) in model.units.iter().enumerate() {
            let piece = &self.pieces[at];
            if piece.is_device {
                devices.extend(unit.names().map(|name| (name.text.as_str(), piece.item)));
                continue;
            }
            items.extend(unit.names().map(|name| (name.text.as_str(), piece.item)));
            items.extend(unit.members.iter().map(|it| it.id.text.as_str()).zip(self.items[piece.item].parts.clone()));
        }
        for (constraint, written) in model.constraints.iter().enumerate() {
            match written {
                Constraint::Location(location) => {
                    for item in
                        location.of.iter().filter_map(|name| items.get(&*name.text).or(devices.get(&*name.text)))
                    {
                        self.items[*item].locations.push(constraint);
                    }
                }
                Constraint::Ticket(_, of) => {
                    for item in of.iter().filter_map(|name| items.get(name.text.as_str())) {
                        self.pieces[self.items[*item].unit].has_ticket = false;
                    }
                }
                Constraint::Together(together) => together.pairs(|pair| {
                    let (Some(follower), Some(leader)) =
                        (items.get(pair.follower.text.as_str()), items.get(pair.leader.text.as_str()))
                    else {
                        return;
                    };
                    let role = |role: Option<Role>| role.filter(|role| *role != Role::Started);
                    if follower != leader && together.score != Score::default() {
                        self.edges.push(Edge {
                            follower: *follower,
                            follower_role: role(pair.follower_role),
                            leader: *leader,
                            leader_role: role(pair.leader_role),
                            weight: together.score.value(),
                            constraint: Some(constraint),
                        });
                    }
                }),
                Constraint::Order(_) => {}
            }
        }
        for group in 0..self.items.len() {
            let parts = self.items[group].parts.clone();
            for part in parts.clone().skip(1) {
                let (follower_role, leader_role, weight) = (None, None, INFINITY);
                let leader = part - 1;
                self.edges.push(Edge { follower: part, follower_role, leader, leader_role, weight, constraint: None });
            }
            let locations = self.items[group].locations.clone();
            for (place, part) in parts.enumerate() {
                let item = &mut self.items[part];
                if place == 0 { &mut item.locations } else { &mut item.around }.extend(&locations);
            }
        }
        self.tie();
    }

    /// Lets each item know its edges.
    fn tie(&mut self) {
        let mut ties = vec![Ties::default(); self.items.len()];
        for (at, edge) in self.edges.iter().enumerate() {
            ties[edge.follower].follows.push(at);
            ties[edge.leader].leads.push(at);
        }
        ties.iter_mut().for_each(|ties| self.sort(ties));
        for group in 0..self.items.len() {
            let parts = self.items[group].parts.clone();
            let (Some(first), Some(last)) = (parts.clone().next(), parts.last()) else { continue };
            let Ties { follows, leads } = ties[group].clone();
            let with = |part: usize, more: Ties| {
                let mut all = ties[part].clone();
                all.follows.extend(more.follows);
                all.leads.extend(more.leads);
                self.sort(&mut all);
                all
            };
            let more = if first == last { leads.clone() } else { Vec::new() };
            let first_ties = (!follows.is_empty()).then(|| with(first, Ties { follows, leads: more }));
            let last_ties = (!leads.is_empty()).then(|| with(last, Ties { follows: Vec::new(), leads }));
            self.items[last].ties_in_group = last_ties;
            if first_ties.is_some() {
                self.items[first].ties_in_group = first_ties;
            }
        }
        self.items.iter_mut().zip(ties).for_each(|(item, ties)| item.ties = ties);
    }

    /// Who has priority counts first, then clones, groups, and names as text.
    fn sort(&self, ties: &mut Ties) {
        let key = |item: usize| {
            let found = &self.items[item];
            let piece = &self.pieces[found.unit];
            let unit = &self.model.units[found.unit];
            let name = match found.group {
                Some(_) => &unit.members[found.members.start - piece.members.start].id,
                None => unit.id(),
            };
            (-self.priority(item), core::cmp::Reverse(found.kind), !piece.promotable, name.text.as_str())
        };
        // Of two between the same, the later one counts first.
        let leader = |at: &usize| (key(self.edges[*at].leader), core::cmp::Reverse(*at));
        let follower = |at: &usize| (key(self.edges[*at].follower), core::cmp::Reverse(*at));
        if ties.follows.len() > 1 {
            ties.follows.sort_by(|a, b| leader(a).cmp(&leader(b)));
        }
        if ties.leads.len() > 1 {
            ties.leads.sort_by(|a, b| follower(a).cmp(&follower(b)));
        }
    }

    /// Returns the primitives that one end of an order names.
    pub(crate) fn members_of(&self, end: OrderEnd) -> Range<usize> {
        let all = self.pieces[end.unit].members.clone();
        end.member.map_or(all.clone(), |member| all.start + member..all.start + member + 1)
    }

    /// The priority of an item.
    pub(crate) fn priority(&self, item: usize) -> i32 {
        let item = &self.items[item];
        match item.group {
            Some(_) => self.traits[item.members.start].priority,
            None => self.pieces[item.unit].priority,
        }
    }

    /// The number of a node.
    pub(crate) fn node(&self, name: &str) -> Option<usize> {
        self.places.get(&name.to_lowercase()).copied()
    }
}

/// Returns the unit whose start another start or promotion waits for. An order of stops implies the reverse order of starts.
fn starts_first(pair: &OrderedPair) -> Option<usize> {
    let (first, then) = if pair.orders(Action::Start) {
        (pair.first, pair.then)
    } else if pair.orders(Action::Stop) && pair.and_back && pair.kind != OrderKind::Serialize {
        (pair.then, pair.first)
    } else {
        return None;
    };
    // Members of one group start in its order.
    let is_implied = first.unit == then.unit && first.member.zip(then.member).is_some_and(|(first, then)| first < then);
    (!is_implied && !first.promoted).then_some(first.unit)
}
