//! Which copies are promoted: by what their agents say of them, by locations, and by what those wish who keep to them.

use super::copies::{Batch, home};
use super::wishes::Manner;
use super::{Next, Placing, Seat};
use crate::score::arithmetic::{INFINITY, add};
use crate::score::cluster::Edge;
use alloc::vec::Vec;
use hearth_model::Role;

impl Placing<'_> {
    /// What agents say of promotion speaks for the node, too.
    pub(super) fn add_merits(&mut self, batch: &Batch) {
        if !self.cluster.pieces[batch.unit].promotable || self.facts.roles_only.contains(&batch.unit) {
            return;
        }
        let homes: Vec<usize> = self.homes.iter().flatten().copied().collect();
        for copy in &batch.order {
            let home = self.homes[copy - self.cluster.items.len()];
            for node in (0..self.width).filter(|node| self.facts.up[*node]) {
                // Of a node that has another copy this one knows nothing, unless it has never run.
                let applies = home == Some(node) || home.is_none() || !homes.contains(&node);
                let said = self.said(*copy, node).filter(|score| *score > 0 && applies && self.row(*copy)[node] >= 0);
                if let Some(score) = said {
                    let row = self.row_mut(*copy);
                    row[node] = add(row[node], score);
                    let state = &mut self.states[*copy];
                    state.merit = state.merit.max(score);
                }
            }
        }
    }

    /// The score that agents give a copy there.
    fn said(&self, copy: usize, node: usize) -> Option<i32> {
        let members = self.item(copy).members.clone();
        members.filter_map(|member| self.cluster.promotion_score(member, node)).reduce(add)
    }

    /// Promotes the best copies.
    pub(super) fn give_roles(&mut self, batch: &mut Batch) {
        let cluster = self.cluster;
        let piece = &cluster.pieces[batch.unit];
        let mut extra = alloc::vec![0; self.width];
        cluster.wishes(&cluster.items[batch.clone].locations, true, |node, score, _| {
            extra[node] = add(extra[node], score)
        });
        let (ranks, unit) = (&self.facts.promotion_ranks, batch.unit);
        let ranked = |node: Option<usize>| node.and_then(|node| ranks.get(&(unit, node))).copied().unwrap_or_default();
        for copy in batch.order.clone() {
            let Some(node) = self.home_of(copy).and_then(|seat| seat.node) else { continue };
            let said = if piece.may_promote { self.said(copy, node).unwrap_or(-1) } else { -INFINITY };
            let merit = add(said, extra[node]);
            // Some agents score only the promoted instance, so a request overrides a finite negative score.
            let (_, is_requested) = ranked(Some(node));
            self.states[copy].merit = if is_requested && merit > -INFINITY { merit.max(0) } else { merit };
            let follows = if self.item(copy).parts.is_empty() { self.ties(copy).follows.clone() } else { Vec::new() };
            for at in follows {
                self.follow(copy, &self.edge(at));
            }
        }
        let merits = self.weigh(batch);
        let was = |placing: &Self, copy: usize| {
            let home = placing.homes[copy - cluster.items.len()];
            let now = |member: usize| home.is_some_and(|node| placing.facts.now[member].contains(&(node, true)));
            piece.members.clone().any(now)
        };
        // A node that can start nothing at the moment does not take the role from an instance that can keep it.
        let can_stay =
            |copy: &usize| was(self, *copy) && self.home_of(*copy).is_some() && self.states[*copy].merit >= 0;
        let has_primary = batch.order.iter().any(can_stay);
        let mut line: Vec<_> = Vec::new();
        for (copy, merit) in batch.order.clone().into_iter().zip(merits) {
            let node = self.home_of(copy).and_then(|seat| seat.node);
            let deficit = node.and_then(|node| self.said(copy, node)).map_or(1, |score| -score.min(0));
            let deficit = if ranked(node).1 { deficit } else { 0 };
            let is_deferred = has_primary && !was(self, copy) && node.is_some_and(|it| self.facts.kept.contains(&it));
            let rank = (is_deferred, ranked(node).0);
            line.push(((rank, -merit, deficit, !was(self, copy), self.place_in_line(batch, copy)), copy));
        }
        line.sort_by_key(|(key, _)| *key);
        batch.order = line.iter().map(|(_, copy)| *copy).collect();
        let (mut promoted, mut taken) = (0, alloc::vec![false; self.width]);
        for ((_, merit, ..), copy) in line {
            let place = self.home_of(copy).and_then(|seat| seat.node);
            let is_good = place.is_some_and(|node| match piece.managed {
                true => merit <= 0 && promoted < piece.promoted_max && self.states[copy].merit >= 0 && !taken[node],
                false => was(self, copy),
            });
            if let (true, Some(node)) = (is_good, place) {
                (promoted, taken[node]) = (promoted + 1, true);
            }
            for member in self.members_of(copy) {
                let seat = &mut self.states[member].seat;
                seat.next = match (seat.node, is_good) {
                    (None, _) => Next::Stopped,
                    (_, true) => Next::Promoted,
                    (_, false) => Next::Unpromoted,
                };
            }
        }
    }

    fn home_of(&self, copy: usize) -> Option<Seat> {
        home(&self.members_of(copy).map(|item| self.states[item].seat).collect::<Vec<_>>())
    }

    /// What speaks for the promotion of each copy, with the wishes of those who keep to the promoted one, and of those to whom
    /// it keeps.
    fn weigh(&mut self, batch: &Batch) -> Vec<i32> {
        let cluster = self.cluster;
        let mut row = self.row(batch.clone).to_vec();
        let places: Vec<Option<usize>> =
            batch.order.iter().map(|copy| self.home_of(*copy).and_then(|seat| seat.node)).collect();
        for (copy, node) in batch.order.iter().zip(&places) {
            if let (Some(node), merit @ 0..) = (node, self.states[*copy].merit) {
                row[*node] = add(row[*node], merit);
            }
        }
        self.states[batch.clone].is_heard = true;
        let ties = &cluster.items[batch.clone].ties;
        for edge in ties.follows.iter().map(|at| &cluster.edges[*at]) {
            if edge.follower_role == Some(Role::Promoted) {
                let manner = Manner {
                    yields: edge.weight < INFINITY,
                    only_gains: false,
                    is_upward: false,
                    keeps_unmanaged: false,
                };
                self.hear(batch.clone, edge.leader, &mut row, edge.factor(), manner, edge.constraint);
            }
        }
        for edge in ties.leads.iter().map(|at| &cluster.edges[*at]) {
            if edge.leader_role == Some(Role::Promoted) {
                let manner = Manner { yields: true, only_gains: true, is_upward: false, keeps_unmanaged: true };
                self.hear(batch.clone, edge.follower, &mut row, edge.factor(), manner, edge.constraint);
            }
        }
        self.states[batch.clone].is_heard = false;
        let merit = |(copy, node): (&usize, Option<usize>)| match (self.states[*copy].merit, node) {
            (0.., Some(node)) => row[node],
            (merit, _) => merit,
        };
        batch.order.iter().zip(places).map(merit).collect()
    }

    /// A primitive follows copies in one role.
    pub(super) fn follow_role(&mut self, item: usize, unit: usize, role: Role, edge: &Edge) {
        let homes = self.spread[unit].iter().filter_map(|seats| home(seats)).filter(|seat| seat.next.is(role));
        let there: Vec<(usize, i32)> = homes.filter_map(|seat| Some((seat.node?, seat.score))).collect();
        let row = self.row_mut(item);
        if edge.weight < INFINITY {
            there.iter().for_each(|(node, _)| row[*node] = add(row[*node], edge.weight));
        } else if (edge.follower_role, role) != (Some(Role::Promoted), Role::Promoted) {
            for (node, score) in row.iter_mut().enumerate() {
                let found = there.iter().find(|(there, _)| *there == node);
                *score = found.map_or(-INFINITY, |(_, worth)| add(*score, *worth));
            }
        }
    }

    /// A copy that has its place is promoted rather beside a primitive, or away from it.
    pub(super) fn promote_beside(&mut self, copy: usize, role: Role, leader: Seat, edge: &Edge) {
        let (Some(own), Some(there)) = (self.states[copy].seat.node, leader.node) else { return };
        let merit = &mut self.states[copy].merit;
        if own != there {
            if edge.weight >= INFINITY && role == Role::Promoted {
                *merit = -INFINITY;
            }
        } else if edge.leader_role.is_none_or(|role| leader.next.is(role)) {
            *merit = add(if role == Role::Unpromoted { -edge.weight } else { edge.weight }, *merit);
        }
    }

    /// The same beside a copy of another clone.
    pub(super) fn promote_beside_copy(&mut self, copy: usize, unit: usize, role: Role, edge: &Edge) {
        let is_there = self.copy_beside(copy, unit, Some(role)).is_some();
        let merit = &mut self.states[copy].merit;
        if is_there {
            *merit = add(*merit, edge.weight);
        } else if edge.weight >= INFINITY {
            *merit = -INFINITY;
        }
    }
}
