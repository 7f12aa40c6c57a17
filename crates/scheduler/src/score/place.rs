//! One placement: where Pacemaker's rules put every primitive, given where everything runs now.

mod copies;
mod promotion;
mod room;
mod wishes;

use crate::score::arithmetic::{INFINITY, add};
use crate::score::cluster::{Cluster, Edge, Item, Kind, Ties};
use crate::score::rank::Rank;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;
use copies::Copies;
use hearth_model::Score;
use hearth_model::{Role, Strategy};

/// Where a primitive runs: node, and whether promoted.
pub(crate) type Running = Vec<(usize, bool)>;

/// What is true before a placement.
pub(crate) struct Facts {
    /// By node: it may run something.
    pub(crate) up: Vec<bool>,
    /// The nodes that may only keep what they are running.
    pub(crate) kept: BTreeSet<usize>,
    /// By primitive, sorted by node.
    pub(crate) now: Vec<Running>,
    /// Primitive and node: closed by its failures.
    pub(crate) closed: BTreeSet<(usize, usize)>,
    /// The units and nodes that the eligibility rule has closed.
    pub(crate) demoted: BTreeSet<(usize, usize)>,
    /// By unit and node: the rank for a promotion, which outweighs the scores, and whether an operator has requested it.
    pub(crate) promotion_ranks: BTreeMap<(usize, usize), (usize, bool)>,
    /// The clones whose promotion scores choose only the roles, and not the nodes of the instances.
    pub(crate) roles_only: Vec<usize>,
}

/// What changed the score of a node.
#[derive(Clone, Copy)]
pub(crate) enum Because {
    /// The constraint at that position: this unit follows it.
    Follows(usize),
    /// Those who follow it through that constraint would like it.
    Followed(usize),
    /// No room.
    Room,
    /// It needs a copy of that unit beside it.
    Beside(usize),
}

/// By unit, what changed its scores: node, how much, why.
pub(crate) type Story = Vec<Vec<(usize, i32, Because)>>;

/// What something is to become.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Next {
    /// Whatever comes out.
    #[default]
    Open,
    Stopped,
    Unpromoted,
    Promoted,
}

impl Next {
    fn is(self, role: Role) -> bool {
        matches!((self, role), (Next::Unpromoted, Role::Unpromoted) | (Next::Promoted, Role::Promoted))
    }
}

/// What came out for a primitive.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Seat {
    pub(crate) node: Option<usize>,
    /// What that node was worth.
    pub(crate) score: i32,
    pub(crate) next: Next,
}

/// How far an item is.
#[derive(Clone, Copy, Debug, Default)]
struct State {
    is_placed: bool,
    /// It is being placed: who comes back to it has gone in a circle.
    is_begun: bool,
    is_heard: bool,
    seat: Seat,
    /// Of a copy: how much speaks for its promotion.
    merit: i32,
}

/// Work of the placement, done one after the other without recursion: chains may be as long as the file.
enum Task {
    /// Place an item, those that it follows first.
    Place(usize),
    /// Place a member whose group is placed or being placed.
    PlaceMember(usize),
    /// Let the leader of an edge speak.
    Heed(usize, usize),
    /// Choose a node.
    Choose(usize),
    /// Distribute copies.
    Spread(usize),
    /// All members of a group have been placed.
    Close(usize),
}

pub(crate) struct Placing<'a> {
    pub(crate) cluster: &'a Cluster<'a>,
    pub(crate) facts: &'a Facts,
    width: usize,
    /// What each node is worth, item by node.
    rows: Vec<i32>,
    states: Vec<State>,
    /// Items and edges of the copies of the clone that is being placed: they stand behind those of the cluster.
    copies: Vec<Item>,
    inner: Vec<Edge>,
    /// Where each of these items runs now.
    homes: Vec<Option<usize>>,
    /// By unit: where the copies of a clone went.
    spread: Vec<Copies>,
    /// How many wishes are still heard: a file with many ways to the same resource must end too.
    patience: usize,
    /// How many primitives each node has got.
    load: Vec<usize>,
    /// The same without fence devices.
    service_load: Vec<usize>,
    room: Vec<Vec<i64>>,
    strategy: Strategy,
    pub(crate) story: Option<Story>,
}

impl<'a> Placing<'a> {
    pub(crate) fn new(cluster: &'a Cluster<'a>, facts: &'a Facts, is_told: bool) -> Placing<'a> {
        let (width, units) = (cluster.nodes.len(), cluster.pieces.len());
        let mut placing = Placing {
            cluster,
            facts,
            width,
            rows: vec![0; cluster.items.len() * width],
            states: vec![State::default(); cluster.items.len()],
            copies: Vec::new(),
            inner: Vec::new(),
            homes: Vec::new(),
            spread: vec![Copies::new(); units],
            // Each costs as much as there are nodes.
            patience: (100_000 + 100 * units) * 16 / width.max(16),
            load: vec![0; width],
            service_load: vec![0; width],
            room: cluster.room.clone(),
            strategy: cluster.model.properties.strategy,
            story: is_told.then(|| vec![Vec::new(); units]),
        };
        let health = cluster.node_health();
        for item in 0..cluster.items.len() {
            placing.own_scores(item, &health);
        }
        placing
    }

    /// Places everything.
    pub(crate) fn run(&mut self) {
        let mut sequence: Vec<usize> = (0..self.cluster.pieces.len()).collect();
        let keys: Vec<Vec<i32>> = match self.strategy {
            Strategy::Default => Vec::new(),
            _ => sequence.iter().map(|unit| self.most_to_lose(*unit)).collect(),
        };
        sequence.sort_by_key(|unit| (-self.cluster.pieces[*unit].priority, keys.get(*unit)));
        for unit in sequence {
            self.work(Task::Place(self.cluster.pieces[unit].item));
        }
    }

    /// Where every primitive goes.
    pub(crate) fn running(&self) -> Vec<Running> {
        let mut running = vec![Running::new(); self.cluster.stopped.len()];
        for piece in &self.cluster.pieces {
            let item = &self.cluster.items[piece.item];
            match item.kind {
                Kind::Primitive => running[piece.members.start].extend(self.place_of(piece.item)),
                Kind::Group => {
                    item.parts.clone().zip(piece.members.clone()).for_each(|(part, member)| {
                        running[member].extend(self.place_of(part));
                    });
                }
                Kind::Clone => {
                    for seats in &self.spread[item.unit] {
                        for (seat, member) in seats.iter().zip(piece.members.clone()) {
                            running[member].extend(seat.node.map(|node| (node, seat.next == Next::Promoted)));
                        }
                    }
                    piece.members.clone().for_each(|member| running[member].sort_unstable());
                }
            }
        }
        running
    }

    fn place_of(&self, item: usize) -> Option<(usize, bool)> {
        self.states[item].seat.node.map(|node| (node, false))
    }

    /// What each node is worth for a unit.
    pub(crate) fn scores(&self, unit: usize) -> &[i32] {
        self.row(self.speaker(unit))
    }

    /// The item whose scores stand for a unit: of a group that is its first member.
    fn speaker(&self, unit: usize) -> usize {
        let item = self.cluster.pieces[unit].item;
        self.cluster.items[item].parts.clone().next().unwrap_or(item)
    }

    fn row(&self, item: usize) -> &[i32] {
        &self.rows[item * self.width..][..self.width]
    }

    fn row_mut(&mut self, item: usize) -> &mut [i32] {
        &mut self.rows[item * self.width..][..self.width]
    }

    fn item(&self, item: usize) -> &Item {
        self.cluster.items.get(item).unwrap_or_else(|| &self.copies[item - self.cluster.items.len()])
    }

    fn edge(&self, edge: usize) -> Edge {
        self.cluster.edges.get(edge).copied().unwrap_or_else(|| self.inner[edge - self.cluster.edges.len()])
    }

    /// The edges of an item that count now.
    fn ties(&self, item: usize) -> &Ties {
        let found = self.item(item);
        let is_begun = found.group.is_some_and(|group| self.states[group].is_begun || self.states[group].is_placed);
        found.ties_in_group.as_ref().filter(|_| is_begun).unwrap_or(&found.ties)
    }

    fn own_scores(&mut self, item: usize, health: &[i32]) {
        let (cluster, facts) = (self.cluster, self.facts);
        let row = &mut self.rows[item * self.width..][..self.width];
        cluster.preferences(item, row);
        let found = &cluster.items[item];
        if found.kind == Kind::Group {
            return;
        }
        let is_first = found.group.is_none_or(|group| cluster.items[group].parts.start == item);
        if is_first {
            cluster.health_scores(found.unit, health).for_each(|(node, score)| row[node] = add(row[node], score));
            let demoted = facts.demoted.range((found.unit, 0)..(found.unit + 1, 0));
            demoted.for_each(|(_, node)| row[*node] = -INFINITY);
        }
        if found.kind == Kind::Primitive {
            stick(cluster, facts, found.members.start, row);
        }
        if !facts.closed.is_empty() {
            let closed = facts.closed.range((found.members.start, 0)..(found.members.end, 0));
            closed.for_each(|(_, node)| row[*node] = -INFINITY);
        }
        if !cluster.pieces[found.unit].has_ticket {
            row.fill(-INFINITY);
        }
        row.iter_mut().zip(&facts.up).filter(|(_, up)| !**up).for_each(|(score, _)| *score = -INFINITY);
    }

    fn work(&mut self, first: Task) {
        let mut tasks = vec![first];
        while let Some(task) = tasks.pop() {
            match task {
                Task::Place(item) => {
                    let group = self.cluster.items[item].group.filter(|group| !self.states[*group].is_begun);
                    tasks.push(Task::PlaceMember(item));
                    tasks.extend(group.map(Task::Place));
                }
                Task::PlaceMember(item) => self.begin(item, &mut tasks),
                Task::Heed(item, edge) => self.heed(item, edge),
                Task::Choose(item) => self.choose(item, None),
                Task::Spread(clone) => self.spread(clone),
                Task::Close(group) => {
                    self.states[group].is_begun = false;
                    self.states[group].is_placed = true;
                }
            }
        }
    }

    fn begin(&mut self, item: usize, tasks: &mut Vec<Task>) {
        let state = &mut self.states[item];
        if state.is_placed || state.is_begun {
            return;
        }
        state.is_begun = true;
        let found = &self.cluster.items[item];
        if found.kind == Kind::Group {
            tasks.push(Task::Close(item));
            tasks.extend(found.parts.clone().rev().map(Task::Place));
            return;
        }
        let is_clone = found.kind == Kind::Clone;
        tasks.push(if is_clone { Task::Spread(item) } else { Task::Choose(item) });
        for at in self.ties(item).follows.iter().rev() {
            if !is_clone {
                tasks.push(Task::Heed(item, *at));
            }
            tasks.push(Task::Place(self.edge(*at).leader));
        }
    }

    /// Hears who follows it, and takes the best node. `prefer`: rather that one, if it is as good.
    fn choose(&mut self, item: usize, prefer: Option<usize>) {
        let found = self.item(item);
        let (member, is_copy) = (found.members.start, item >= self.cluster.items.len());
        self.hear_followers(item, is_copy);
        if self.cluster.stopped[member] {
            self.row_mut(item).fill(-INFINITY);
        }
        let now = self.now(item);
        if self.cluster.unmanaged[member] {
            self.settle(item, now, true);
        } else if !self.states[item].is_placed {
            let roomiest = self.close_full_nodes(item);
            let best = self.best(item, now, prefer.or(roomiest));
            self.settle(item, best, false);
        }
        self.states[item].is_begun = false;
    }

    /// Where a primitive runs; of a copy, where that one does.
    fn now(&self, item: usize) -> Option<usize> {
        let found = self.item(item);
        if let Some(copy) = item.checked_sub(self.cluster.items.len()) {
            return self.homes[copy];
        }
        let running = &self.facts.now[found.members.start];
        running.iter().map(|(node, _)| *node).find(|node| self.facts.up[*node])
    }

    /// The best node for a primitive; `prefer`, if that one is as good.
    fn best(&self, item: usize, now: Option<usize>, prefer: Option<usize>) -> Option<usize> {
        let row = self.row(item);
        let best_by = |load: &[usize]| {
            let better =
                |best: usize, node: usize| if self.precedes_by(load, row, node, best, now) { node } else { best };
            (0..self.width).filter(|node| self.facts.up[*node]).reduce(better)
        };
        // Fence devices count as they do in Pacemaker, but they are no reason to move a running resource.
        let best = now.filter(|_| best_by(&self.service_load) == now).or_else(|| best_by(&self.load))?;
        if let Some(node) = prefer.filter(|node| row[*node] >= row[best] && row[*node] >= 0) {
            return Some(node);
        }
        let stays = now.filter(|node| row[best] > 0 && row[*node] == row[best]);
        Some(stays.unwrap_or(best))
    }

    /// Whether a node comes before another: by score, room, load, and name.
    fn precedes(&self, row: &[i32], node: usize, other: usize, now: Option<usize>) -> bool {
        self.precedes_by(&self.load, row, node, other, now)
    }

    fn precedes_by(&self, load: &[usize], row: &[i32], node: usize, other: usize, now: Option<usize>) -> bool {
        let score = |node: usize| if self.facts.up[node] { row[node] } else { -INFINITY };
        let more_room = match self.strategy {
            Strategy::Balanced if score(node) == score(other) => room::against(&self.room[node], &self.room[other]),
            _ => 0,
        };
        let rank = |node: usize| {
            let (score, order) = (Score::new(score(node).into()), self.cluster.rank[node]);
            match self.strategy {
                Strategy::Minimal => Rank::new(score, 0, false, order),
                _ => Rank::new(score, load[node], now == Some(node), order),
            }
        };
        if more_room == 0 { rank(node) < rank(other) } else { more_room > 0 }
    }

    /// Gives a primitive its node; one that is not allowed only if it is `forced`.
    fn settle(&mut self, item: usize, node: Option<usize>, forced: bool) {
        self.unsettle(item);
        let node = node.filter(|node| forced || (self.row(item)[*node] >= 0 && self.facts.up[*node]));
        let score = node.map_or(0, |node| self.row(item)[node]);
        if let Some(node) = node {
            self.take(item, node, 1);
        }
        let state = &mut self.states[item];
        state.is_placed = true;
        let next = if node.is_none() { Next::Stopped } else { state.seat.next };
        state.seat = Seat { node, score, next };
    }

    /// Takes its node away again.
    fn unsettle(&mut self, item: usize) {
        if let Some(node) = self.states[item].seat.node.take() {
            self.states[item].is_placed = false;
            self.take(item, node, -1);
        }
    }

    /// Adds what a primitive needs to what is taken of a node, or takes it off.
    fn take(&mut self, item: usize, node: usize, times: i64) {
        let member = self.item(item).members.start;
        self.load[node] = self.load[node].saturating_add_signed(times as isize);
        if !self.cluster.pieces[self.item(item).unit].is_device {
            self.service_load[node] = self.service_load[node].saturating_add_signed(times as isize);
        }
        for (kind, amount) in &self.cluster.traits[member].needs {
            self.room[node][*kind] -= amount * times;
        }
    }
}

/// What speaks for the node where a primitive runs: nothing if that is none, or several.
fn stick(cluster: &Cluster<'_>, facts: &Facts, member: usize, row: &mut [i32]) {
    let sticky = cluster.traits[member].sticky;
    if let ([(node, _)], true) = (&facts.now[member][..], sticky > 0) {
        row[*node] = add(row[*node], sticky);
    }
}
