//! How colocations carry wishes: a leader changes the scores of its followers, and hears what they would like.

use super::{Because, Next, Placing, Seat};
use crate::score::arithmetic::{INFINITY, add, part};
use crate::score::cluster::{Edge, Kind};
use alloc::borrow::Cow;
use alloc::vec;
use alloc::vec::Vec;
use hearth_model::Role;

/// Of a node that a follower spoils: it stays out while wishes are added up.
const SPOILT: i32 = -100 * INFINITY;

/// How wishes are added up.
#[derive(Clone, Copy)]
pub(super) struct Manner {
    /// Whoever would leave no node open is not heard, and nobody behind it.
    pub(super) yields: bool,
    /// A node that is worth something is not closed by what somebody dislikes.
    pub(super) only_gains: bool,
    /// Those whom it follows are heard, in place of those who follow it.
    pub(super) is_upward: bool,
    /// An unmanaged follower insists on its node. This is false where the scores of a clone as a whole are added up, because those
    /// also choose the promoted instance.
    pub(super) keeps_unmanaged: bool,
}

/// Work of one hearing.
enum Open {
    /// An item, what its wishes count, whether it may be passed over, and the constraint that led to it.
    Enter(usize, f32, bool, Option<usize>),
    /// A group whose members were heard: now those behind it.
    Behind(usize, f32, Option<usize>),
    /// It was heard with everybody behind it; whether its own wishes counted.
    Leave(usize, bool),
}

impl Placing<'_> {
    /// An infinite wish closes nodes; a finite one counts, unless no node would be left.
    pub(super) fn heed(&mut self, item: usize, at: usize) {
        let edge = self.edge(at);
        let is_told = self.story.is_some();
        let is_soft = edge.follower_role == Some(Role::Promoted) || (-INFINITY < edge.weight && edge.weight < 0);
        let before = (is_told || is_soft).then(|| self.row(item).to_vec());
        self.follow(item, &edge);
        let Some(before) = before else { return };
        if is_soft && !self.row(item).iter().any(|score| *score >= 0) {
            self.row_mut(item).copy_from_slice(&before);
        }
        if let (Some(constraint), true) = (edge.constraint, is_told) {
            let now = self.row(item).to_vec();
            self.tell(item, &now, &before, Because::Follows(constraint));
        }
    }

    /// Lets the leader of an edge change what nodes are worth for a primitive; where that one has its place already, how
    /// much speaks for its promotion.
    pub(super) fn follow(&mut self, item: usize, edge: &Edge) {
        let leader = self.item(edge.leader);
        match leader.kind {
            Kind::Primitive => {
                if self.states[edge.leader].is_placed {
                    self.keep_to(item, self.states[edge.leader].seat, edge);
                }
            }
            // All of a group has to run for who must follow it.
            Kind::Group if self.states[edge.leader].is_placed => {
                let parts = leader.parts.clone();
                let part = if edge.weight >= INFINITY { parts.end - 1 } else { parts.start };
                self.keep_to(item, self.states[part].seat, edge);
            }
            Kind::Group => {}
            Kind::Clone => self.follow_copies(item, edge),
        }
    }

    /// The same for one primitive that has its place.
    pub(super) fn keep_to(&mut self, item: usize, leader: Seat, edge: &Edge) {
        let (own, is_placed) = (self.states[item].seat, self.states[item].is_placed);
        if is_placed {
            let is_promotable = self.cluster.pieces[self.item(item).unit].promotable;
            if let (Some(role), true) = (edge.follower_role, is_promotable) {
                self.promote_beside(item, role, leader, edge);
            }
            return;
        }
        let fits = |role: Option<Role>, next: Next| role.is_none_or(|role| next.is(role) == (edge.weight > 0));
        if !fits(edge.follower_role, own.next) || !fits(edge.leader_role, leader.next) {
            return;
        }
        let (up, row) = (&self.facts.up, &mut self.rows[item * self.width..][..self.width]);
        let change = |node: usize, score: i32| match leader.node {
            // What is nowhere repels as much as it would attract.
            None if edge.weight > 0 => add(score, -edge.weight),
            Some(there) if there == node && edge.weight < INFINITY => add(score, edge.weight),
            Some(there) if there != node && edge.weight >= INFINITY => -INFINITY,
            _ => score,
        };
        let is_strict = edge.weight.abs() >= INFINITY;
        let is_left = row.iter().enumerate().any(|(node, score)| up[node] && change(node, *score) >= 0);
        if is_strict || is_left {
            row.iter_mut().enumerate().for_each(|(node, score)| *score = change(node, *score));
        }
    }

    /// Adds what the followers of a primitive wish, each by the weight of its colocation.
    pub(super) fn hear_followers(&mut self, item: usize, is_copy: bool) {
        let leads = self.ties(item).leads.clone();
        if leads.is_empty() {
            return;
        }
        let mut row = self.row(item).to_vec();
        // Where one node is left, there is nothing to wish for.
        if !is_copy && row.iter().filter(|score| **score >= 0).count() < 2 {
            return;
        }
        let manner = Manner { yields: true, only_gains: false, is_upward: false, keeps_unmanaged: true };
        for at in leads {
            let edge = self.edge(at);
            self.hear(item, edge.follower, &mut row, edge.factor(), manner, edge.constraint);
        }
        self.row_mut(item).copy_from_slice(&row);
    }

    /// Adds to a row what an item and all behind it wish, turned round by each on the way that keeps apart. `listener`: who
    /// hears it, and because of which constraint.
    pub(super) fn hear(
        &mut self,
        listener: usize,
        item: usize,
        row: &mut [i32],
        factor: f32,
        manner: Manner,
        constraint: Option<usize>,
    ) {
        let mut open = vec![Open::Enter(item, factor, manner.yields, constraint)];
        let mut heard = vec![0; row.len()];
        while let Some(next) = open.pop() {
            match next {
                Open::Enter(item, factor, yields, via) => {
                    if self.states[item].is_heard || self.patience == 0 {
                        continue;
                    }
                    self.patience -= 1;
                    self.states[item].is_heard = true;
                    let found = self.item(item);
                    if found.kind == Kind::Group {
                        open.push(Open::Leave(item, false));
                        open.push(Open::Behind(item, factor, via));
                        open.push(Open::Enter(found.parts.start, factor, yields, via));
                        continue;
                    }
                    let is_left = sum(
                        row,
                        &self.preferences(item, manner.keeps_unmanaged && factor.abs() >= 1.0),
                        factor,
                        manner.only_gains,
                        &mut heard,
                    );
                    if is_left || !yields {
                        if let (Some(constraint), Some(_)) = (via, &self.story) {
                            let before = row.to_vec();
                            self.tell(listener, &heard, &before, Because::Followed(constraint));
                        }
                        row.copy_from_slice(&heard);
                    }
                    open.push(Open::Leave(item, is_left || !yields));
                    if is_left {
                        self.queue(item, factor, manner, via, &mut open);
                    }
                }
                Open::Behind(group, factor, via) => {
                    if row.iter().any(|score| *score >= 0) {
                        let last = self.item(group).parts.end - 1;
                        self.queue(if manner.is_upward { group } else { last }, factor, manner, via, &mut open);
                    }
                }
                Open::Leave(item, counted) => {
                    self.states[item].is_heard = false;
                    if manner.only_gains && counted {
                        row.iter_mut().filter(|score| **score == SPOILT).for_each(|score| *score = 1);
                    }
                }
            }
        }
    }

    /// Returns the scores that an item passes on. Through a mandatory colocation, an unmanaged primitive insists on its node,
    /// because it cannot follow.
    fn preferences(&self, item: usize, is_mandatory: bool) -> Cow<'_, [i32]> {
        let (found, mut row) = (self.item(item), Cow::Borrowed(self.row(item)));
        let is_fixed = found.kind == Kind::Primitive && self.cluster.unmanaged[found.members.start];
        if let Some(node) = (is_fixed && is_mandatory).then(|| self.now(item)).flatten() {
            row.to_mut()[node] = INFINITY;
        }
        row
    }

    /// Those who are heard behind an item.
    fn queue(&self, item: usize, factor: f32, manner: Manner, via: Option<usize>, open: &mut Vec<Open>) {
        let ties = self.ties(item);
        let edges = if manner.is_upward { &ties.follows } else { &ties.leads };
        for edge in edges.iter().rev().map(|at| self.edge(*at)) {
            let next = if manner.is_upward { edge.leader } else { edge.follower };
            let sign = if factor < 0.0 { -1.0 } else { 1.0 };
            open.push(Open::Enter(next, sign * edge.factor(), true, via.or(edge.constraint)));
        }
    }

    /// A unit cannot run there.
    pub(crate) fn close(&mut self, item: usize, node: usize, because: Because) {
        self.row_mut(item)[node] = -INFINITY;
        let unit = self.item(item).unit;
        self.note(unit, node, -INFINITY, because);
    }

    /// Writes down something that counts against a node or for it.
    pub(crate) fn note(&mut self, unit: usize, node: usize, score: i32, because: Because) {
        if let Some(story) = &mut self.story {
            story[unit].push((node, score, because));
        }
    }

    /// Writes down what changed for the item that stands for its unit.
    fn tell(&mut self, item: usize, row: &[i32], before: &[i32], because: Because) {
        let unit = self.item(item).unit;
        if self.story.is_none() || self.speaker(unit) != item {
            return;
        }
        for (node, (now, before)) in row.iter().zip(before).enumerate().filter(|(_, (now, was))| now != was) {
            let change = if *now <= -INFINITY { -INFINITY } else { *now - before };
            self.note(unit, node, change, because);
        }
    }
}

/// What nodes are worth with a part of what somebody wishes; false: none would be left open.
fn sum(row: &[i32], wishes: &[i32], factor: f32, only_gains: bool, heard: &mut [i32]) -> bool {
    let all = heard.iter_mut().zip(row).zip(wishes);
    let mut best = -INFINITY;
    // All of it: what is wished most often, for thousands of resources on a hundred nodes.
    if factor == 1.0 && !only_gains {
        for ((heard, score), wish) in all {
            *heard = add(*score, *wish);
            best = best.max(*heard);
        }
        return best >= 0;
    }
    for ((heard, score), wish) in all {
        let sum = add(*score, part(*wish, factor));
        *heard = match only_gains && sum < 0 {
            _ if *score == SPOILT || (factor < 0.0 && *wish < 0) => *score,
            true if *score > 0 => SPOILT,
            true if *score == 0 => 0,
            _ => sum,
        };
        best = best.max(*heard);
    }
    best >= 0
}
