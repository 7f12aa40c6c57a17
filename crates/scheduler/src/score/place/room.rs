//! Utilization: nodes without room are closed, and those with more of it may come first.

use super::wishes::Manner;
use super::{Because, Next, Placing};
use crate::score::arithmetic::INFINITY;
use crate::score::cluster::{Edge, Kind};
use alloc::vec;
use alloc::vec::Vec;
use hearth_model::{Role, Strategy};

impl Placing<'_> {
    /// Sorts who has most to lose to the front, where room is short: by the score where it runs, then on each node, with what
    /// those would like whom it follows.
    pub(super) fn most_to_lose(&mut self, unit: usize) -> Vec<i32> {
        let item = self.cluster.pieces[unit].item;
        let found = &self.cluster.items[item];
        // Of a group its last member speaks first.
        let first = if found.kind == Kind::Group { found.parts.end - 1 } else { item };
        let mut row = self.row(first).to_vec();
        let manner = Manner { yields: true, only_gains: false, is_upward: true, keeps_unmanaged: false };
        for speaker in if first == item { vec![item] } else { vec![first, item] } {
            self.states[first].is_heard = true;
            for at in self.ties(speaker).follows.clone() {
                let edge = self.edge(at);
                if row.iter().any(|score| *score >= 0) {
                    self.hear(item, edge.leader, &mut row, edge.factor(), manner, None);
                }
            }
            self.states[first].is_heard = false;
        }
        let members = self.cluster.pieces[unit].members.clone();
        let here = members.flat_map(|member| &self.facts.now[member]).map(|(node, _)| *node);
        let here = here.filter(|node| self.facts.up[*node]).min().map_or(-INFINITY, |node| row[node]);
        // What is wished of nodes that are away counts here all the same, though last.
        let mut wished = vec![0; self.width];
        self.cluster.preferences(first, &mut wished);
        let mut nodes: Vec<usize> = (0..self.width).collect();
        nodes.sort_by_key(|node| (!self.facts.up[*node], self.cluster.rank[*node]));
        let score = |node: usize| if self.facts.up[node] { -row[node] } else { -wished[node] };
        core::iter::once(-here).chain(nodes.into_iter().map(score)).collect()
    }

    /// Everything that must be where a primitive is, itself included.
    fn bound_to(&self, start: usize) -> Vec<usize> {
        let (mut found, mut open) = (Vec::new(), vec![start]);
        let mut is_found = vec![false; self.states.len()];
        while let Some(item) = open.pop() {
            if core::mem::replace(&mut is_found[item], true) {
                continue;
            }
            found.push(item);
            let (shape, ties) = (self.item(item), self.ties(item));
            open.extend(shape.parts.clone());
            let is_bound = |edge: &Edge, other: usize| {
                let fits = |role: Option<Role>, next: Next| role.is_none_or(|role| next.is(role));
                let next = |item: usize| self.states[item].seat.next;
                other != start
                    && edge.weight >= INFINITY
                    && fits(edge.follower_role, next(edge.follower))
                    && fits(edge.leader_role, next(edge.leader))
            };
            let leaders = ties.follows.iter().map(|at| self.edge(*at)).filter(|edge| is_bound(edge, edge.leader));
            open.extend(leaders.map(|edge| edge.leader));
            // Who follows a clone may be with any copy.
            let is_loose = |edge: &Edge| shape.kind == Kind::Clone && self.item(edge.follower).kind != Kind::Clone;
            let followers = ties.leads.iter().map(|at| self.edge(*at));
            let followers = followers.filter(|edge| is_bound(edge, edge.follower) && !is_loose(edge));
            open.extend(followers.map(|edge| edge.follower));
        }
        found
    }

    /// What all of these need that have no place yet. A clone needs as much as one copy.
    fn needs(&self, items: &[usize]) -> Vec<(usize, i64)> {
        let mut needs: Vec<(usize, i64)> = Vec::new();
        let begun = self.copies.first().map(|copy| copy.unit);
        for item in items.iter().filter(|item| !self.states[**item].is_placed) {
            let found = self.item(*item);
            let is_counted = match found.kind {
                Kind::Primitive => true,
                Kind::Group => false,
                Kind::Clone => begun != Some(found.unit),
            };
            for member in found.members.clone().filter(|_| is_counted) {
                for (kind, amount) in &self.cluster.traits[member].needs {
                    match needs.iter_mut().find(|(known, _)| known == kind) {
                        Some((_, sum)) => *sum += amount,
                        None => needs.push((*kind, *amount)),
                    }
                }
            }
        }
        needs
    }

    /// A node without room for a primitive and all that must be with it is closed; if that were every node, those without room
    /// for it alone. Then the one with most room comes first, which is given.
    pub(super) fn close_full_nodes(&mut self, item: usize) -> Option<usize> {
        if self.strategy == Strategy::Default || self.room.iter().all(Vec::is_empty) {
            return None;
        }
        let fits = |needs: &[(usize, i64)], room: &[i64]| needs.iter().all(|(kind, need)| *need <= room[*kind]);
        let open: Vec<usize> = (0..self.width).filter(|node| self.row(item)[*node] >= 0).collect();
        let (mut wanted, mut roomiest) = (self.needs(&self.bound_to(item)), None);
        if !open.iter().any(|node| fits(&wanted, &self.room[*node])) {
            wanted = self.cluster.traits[self.item(item).members.start].needs.clone();
            let roomier =
                |best: usize, node: usize| if against(&self.room[node], &self.room[best]) > 0 { node } else { best };
            roomiest = open.iter().copied().reduce(roomier);
        }
        let full: Vec<usize> = open.into_iter().filter(|node| !fits(&wanted, &self.room[*node])).collect();
        for node in full {
            self.close(item, node, Because::Room);
        }
        roomiest
    }
}

/// In how many more kinds one node has more room than another, less those in which it has less.
pub(super) fn against(one: &[i64], other: &[i64]) -> i64 {
    one.iter().zip(other).map(|(one, other)| (one - other).signum()).sum()
}
