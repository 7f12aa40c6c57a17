//! Clones: as many copies as there should be, each on a node that takes one more.

use super::wishes::Manner;
use super::{Placing, Seat, State};
use crate::score::arithmetic::{INFINITY, add};
use crate::score::cluster::{Edge, Item, Kind, Ties};
use alloc::vec;
use alloc::vec::Vec;
use hearth_model::Role;

/// Where the members of each copy went.
pub(crate) type Copies = Vec<Vec<Seat>>;

/// The node of a copy, if all of it that runs does so on one.
pub(super) fn home(seats: &[Seat]) -> Option<Seat> {
    let mut seats = seats.iter().filter(|seat| seat.node.is_some());
    let first = *seats.next()?;
    seats.all(|seat| seat.node == first.node).then_some(first)
}

/// The clone whose copies are being placed.
pub(super) struct Batch {
    pub(super) clone: usize,
    pub(super) unit: usize,
    /// The item of each copy, in the order in which they are placed.
    pub(super) order: Vec<usize>,
    /// How many copies each node has got.
    pub(super) count: Vec<usize>,
    /// Every wish for the clone counts for its copies, and not only what must be.
    takes_all: bool,
}

impl Placing<'_> {
    /// Places all copies of a clone.
    pub(super) fn spread(&mut self, clone: usize) {
        let cluster = self.cluster;
        let unit = cluster.items[clone].unit;
        let piece = &cluster.pieces[unit];
        let own = self.row(clone).to_vec();
        let mut row = own.clone();
        let manner = Manner { yields: true, only_gains: true, is_upward: false, keeps_unmanaged: false };
        for edge in cluster.items[clone].ties.leads.iter().map(|at| &cluster.edges[*at]) {
            self.hear(clone, edge.follower, &mut row, edge.factor(), manner, edge.constraint);
        }
        self.row_mut(clone).copy_from_slice(&row);
        let open = own.iter().filter(|score| **score > -INFINITY).count();
        let is_named = cluster.model.properties.symmetric != Some(false);
        let available = if is_named { self.facts.up.iter().filter(|up| **up).count() } else { open };
        let takes_all = piece.copies < available;
        let mut batch = Batch { clone, unit, order: Vec::new(), count: vec![0; self.width], takes_all };
        self.make_copies(&mut batch, &own);
        self.add_merits(&batch);
        self.sort_copies(&mut batch);
        self.distribute(&mut batch, piece.copies.checked_div(available).unwrap_or(0).max(1));
        if piece.promotable {
            self.give_roles(&mut batch);
        }
        let seats = |copy: &usize| self.members_of(*copy).map(|item| self.states[item].seat).collect();
        self.spread[unit] = batch.order.iter().map(seats).collect();
        let items = cluster.items.len();
        self.rows.truncate(items * self.width);
        self.states.truncate(items);
        self.copies.clear();
        self.homes.clear();
        self.inner.clear();
        let state = &mut self.states[clone];
        (state.is_begun, state.is_placed) = (false, true);
    }

    /// Items of the primitives of a copy.
    pub(super) fn members_of(&self, copy: usize) -> core::ops::Range<usize> {
        let parts = self.item(copy).parts.clone();
        if parts.is_empty() { copy..copy + 1 } else { parts }
    }

    /// One copy for each node where something of the clone runs, then others as far as there is a place for them.
    fn make_copies(&mut self, batch: &mut Batch, own: &[i32]) {
        let (cluster, facts) = (self.cluster, self.facts);
        let piece = &cluster.pieces[batch.unit];
        let mut homes: Vec<usize> =
            piece.members.clone().flat_map(|member| &facts.now[member]).map(|(node, _)| *node).collect();
        homes.sort_unstable();
        homes.dedup();
        if piece.per_node > 1 {
            homes = facts.now[piece.members.start].iter().map(|(node, _)| *node).collect();
        }
        homes.retain(|node| facts.up[*node]);
        let most = piece.copies.min(homes.len() + self.width * piece.per_node);
        let is_group = cluster.model.units[batch.unit].group.is_some();
        for copy in 0..most {
            let home = homes.get(copy).copied();
            let at = self.states.len();
            batch.order.push(at);
            let state = State { merit: piece.priority, ..State::default() };
            let item = |kind, members, parts, ties| Item {
                kind,
                unit: batch.unit,
                group: None,
                members,
                parts,
                ties,
                ties_in_group: None,
                locations: Vec::new(),
                around: Vec::new(),
            };
            if !is_group {
                self.copies.push(item(Kind::Primitive, piece.members.clone(), 0..0, Ties::default()));
                self.add_row(state, own, home.map(|home| (piece.members.start, home)));
                continue;
            }
            let parts = at + 1..at + 1 + piece.members.len();
            self.copies.push(item(Kind::Group, piece.members.clone(), parts.clone(), Ties::default()));
            self.add_row(state, own, None);
            self.homes[at - cluster.items.len()] = home;
            // What is said of the clone counts for the first member; the others go where that one is.
            let later: Vec<i32> = own.iter().map(|score| if *score <= -INFINITY { *score } else { 0 }).collect();
            for (member, part) in piece.members.clone().zip(parts.clone()) {
                let edge = |part: usize| cluster.edges.len() + self.inner.len() + part;
                let mut ties = Ties::default();
                if part > parts.start {
                    ties.follows.push(edge(0) - 1);
                }
                if part + 1 < parts.end {
                    ties.leads.push(edge(0));
                    let (follower_role, leader_role, weight) = (None, None, INFINITY);
                    let (follower, leader) = (part + 1, part);
                    self.inner.push(Edge { follower, follower_role, leader, leader_role, weight, constraint: None });
                }
                self.copies.push(item(Kind::Primitive, member..member + 1, 0..0, ties));
                let row = if part == parts.start { own } else { &later };
                let runs = home.filter(|home| facts.now[member].iter().any(|(node, _)| node == home));
                self.add_row(state, row, runs.map(|home| (member, home)));
            }
        }
    }

    fn add_row(&mut self, state: State, row: &[i32], home: Option<(usize, usize)>) {
        self.states.push(state);
        self.rows.extend(row);
        self.homes.push(home.map(|(_, node)| node));
        if let Some((member, node)) = home {
            let sticky = self.cluster.traits[member].sticky;
            let row = &mut self.rows[(self.states.len() - 1) * self.width..];
            if sticky > 0 {
                row[node] = add(row[node], sticky);
            }
        }
    }

    /// Sorts copies: those that can stay come first.
    fn sort_copies(&mut self, batch: &mut Batch) {
        let keys: Vec<_> = batch.order.iter().map(|copy| self.place_in_line(batch, *copy)).collect();
        let first = batch.order.first().copied().unwrap_or(0);
        let step = batch.order.get(1).map_or(1, |next| next - first);
        batch.order.sort_by_key(|copy| keys[(copy - first) / step]);
    }

    /// By what copies are sorted.
    pub(super) fn place_in_line(&mut self, batch: &Batch, copy: usize) -> (bool, i32, bool, i32) {
        let home = self.homes[copy - self.cluster.items.len()];
        let is_shut = home.is_some_and(|node| self.row(copy)[node] < 0);
        let merit = -self.states[copy].merit;
        let Some(home) = home.filter(|_| !is_shut) else { return (is_shut, merit, true, 0) };
        (false, merit, false, -self.worth_of(batch.clone, home))
    }

    /// What those would like who keep to the clone, or to whom it keeps, of that node alone.
    fn worth_of(&mut self, clone: usize, node: usize) -> i32 {
        let ties = &self.cluster.items[clone].ties;
        if ties.follows.is_empty() && ties.leads.is_empty() {
            return 0;
        }
        let mut row = vec![-INFINITY; self.width];
        row[node] = 0;
        for edge in ties.follows.iter().map(|at| &self.cluster.edges[*at]) {
            let manner = Manner { yields: false, only_gains: false, is_upward: false, keeps_unmanaged: false };
            self.listen(edge.leader, &mut row, edge, manner);
        }
        for edge in ties.leads.iter().map(|at| &self.cluster.edges[*at]) {
            let manner = Manner { yields: false, only_gains: true, is_upward: false, keeps_unmanaged: true };
            self.listen(edge.follower, &mut row, edge, manner);
        }
        row[node]
    }

    /// Hears somebody without a word about it.
    fn listen(&mut self, item: usize, row: &mut [i32], edge: &Edge, manner: Manner) {
        let story = self.story.take();
        self.hear(item, item, row, edge.factor(), manner, None);
        self.story = story;
    }

    /// First everybody who can stays, then the others go where there is a place.
    fn distribute(&mut self, batch: &mut Batch, fair: usize) {
        let piece = &self.cluster.pieces[batch.unit];
        let (mut placed, order) = (0, batch.order.clone());
        for copy in &order {
            let home = self.homes[copy - self.cluster.items.len()];
            let Some(home) = home.filter(|_| placed < piece.copies) else { continue };
            if batch.count[home] < fair && self.place_copy(batch, *copy, Some(home)) {
                placed += 1;
            }
        }
        for copy in &order {
            if self.states[*copy].is_placed || placed >= piece.copies {
                continue;
            }
            let is_there = self.place_copy(batch, *copy, None);
            placed += usize::from(is_there);
            // All that do not run yet are alike.
            if !is_there && self.homes[copy - self.cluster.items.len()].is_none() {
                break;
            }
        }
    }

    /// Finds a node for a copy; with `prefer` only that one.
    fn place_copy(&mut self, batch: &mut Batch, copy: usize, prefer: Option<usize>) -> bool {
        let cluster = self.cluster;
        let clone = &cluster.items[batch.clone];
        let parts = self.item(copy).parts.clone();
        // A copy that is asked a second time hears everything twice.
        let counts = |at: &usize| {
            let weight = cluster.edges[*at].weight;
            (batch.takes_all || weight < 0, weight >= INFINITY)
        };
        let follows: Vec<usize> =
            clone.ties.follows.iter().copied().filter(|at| counts(at) != (false, false)).collect();
        let leads: Vec<usize> = clone.ties.leads.iter().copied().filter(|at| counts(at).0).collect();
        let (first, last) = if parts.is_empty() { (copy, copy) } else { (parts.start, parts.end - 1) };
        let mut tie = |item: usize, follows: &[usize], leads: &[usize]| {
            let ties = &mut self.copies[item - cluster.items.len()].ties;
            ties.follows.extend(follows);
            ties.leads.extend(leads);
        };
        tie(first, &follows, &[]);
        tie(last, &[], &leads);
        if prefer.is_some_and(|node| self.row(copy)[node] < 0) {
            return false;
        }
        let most = cluster.pieces[batch.unit].per_node;
        for node in 0..self.width {
            if self.row(batch.clone)[node] < 0 || batch.count[node] >= most {
                (copy..parts.end.max(copy + 1)).for_each(|item| self.row_mut(item)[node] = -INFINITY);
            }
        }
        let before = self.row(copy).to_vec();
        // An instance of a cloned group that prefers another node waits until the instances there have kept their places.
        // Pacemaker 2.1.5 does not do that, and then puts two instances on one node.
        let may_undo = prefer.is_some();
        let rows: Vec<Vec<i32>> = parts.clone().filter(|_| may_undo).map(|part| self.row(part).to_vec()).collect();
        for item in self.members_of(copy) {
            if !self.states[item].is_placed {
                for at in self.ties(item).follows.clone() {
                    self.heed(item, at);
                }
                self.choose(item, prefer);
            }
        }
        if !parts.is_empty() {
            self.states[copy].is_placed = true;
        }
        let node = self.members_of(copy).find_map(|item| self.states[item].seat.node);
        if let (Some(node), Some(prefer)) = (node, prefer)
            && node != prefer
        {
            self.row_mut(copy).copy_from_slice(&before);
            if parts.is_empty() {
                self.unsettle(copy);
            }
            for (part, row) in parts.zip(rows) {
                self.unsettle(part);
                self.row_mut(part).copy_from_slice(&row);
                (self.states[part].is_placed, self.states[part].seat) = (false, Seat::default());
                self.states[copy].is_placed = false;
            }
            return false;
        }
        node.into_iter().for_each(|node| batch.count[node] += 1);
        node.is_some()
    }

    /// Lets a primitive keep to the copies of a clone.
    pub(super) fn follow_copies(&mut self, item: usize, edge: &Edge) {
        let cluster = self.cluster;
        let unit = cluster.items[edge.leader].unit;
        if !self.states[edge.leader].is_placed {
            return;
        }
        if let (Some(role), true) = (edge.leader_role, cluster.pieces[unit].promotable) {
            if !self.states[item].is_placed {
                return self.follow_role(item, unit, role, edge);
            }
            if edge.follower_role == Some(Role::Promoted) {
                return self.promote_beside_copy(item, unit, role, edge);
            }
        }
        let follower = &cluster.pieces[cluster.items[edge.follower].unit];
        let is_clone = cluster.items[edge.follower].kind == Kind::Clone;
        if is_clone && follower.interleave && follower.per_node == cluster.pieces[unit].per_node {
            match self.copy_beside(item, unit, None) {
                Some(copy) => self.keep_to_copy(item, unit, copy, edge),
                None if edge.weight >= INFINITY => self.settle(item, None, true),
                None => {}
            }
        } else if edge.weight >= INFINITY {
            let homes = self.spread[unit].iter().filter_map(|seats| home(seats)?.node);
            let there: Vec<usize> = homes.collect();
            let row = self.row_mut(item).iter_mut().enumerate();
            row.filter(|(node, _)| !there.contains(node)).for_each(|(_, score)| *score = -INFINITY);
        } else {
            (0..self.spread[unit].len()).for_each(|copy| self.keep_to_copy(item, unit, copy, edge));
        }
    }

    fn keep_to_copy(&mut self, item: usize, unit: usize, copy: usize, edge: &Edge) {
        let seats = &self.spread[unit][copy];
        let seat = if edge.weight >= INFINITY { seats.last() } else { seats.first() };
        if let Some(seat) = seat.copied() {
            self.keep_to(item, seat, edge);
        }
    }

    /// The copy of a clone that is where an item goes, or could go best.
    pub(super) fn copy_beside(&self, item: usize, unit: usize, role: Option<Role>) -> Option<usize> {
        let row = self.row(item);
        let is_there = |seats: &[Seat]| {
            let seat = home(seats).filter(|seat| role.is_none_or(|role| seat.next.is(role)))?;
            seat.node.filter(|node| self.states[item].seat.node.is_none_or(|own| own == *node))
        };
        let homes = self.spread[unit].iter().enumerate().filter_map(|(copy, seats)| Some((is_there(seats)?, copy)));
        let better = |best: (usize, usize), other: (usize, usize)| {
            if self.precedes(row, other.0, best.0, None) { other } else { best }
        };
        Some(homes.reduce(better)?.1)
    }
}
