//! What does not run after all, because something that must run first does not.

use crate::score::arithmetic::INFINITY;
use crate::score::cluster::{Cluster, Edge, Kind};
use crate::score::place::{Because, Facts, Placing, Running};
use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_model::{OrderEnd, OrderedPair, Role};

/// Why a primitive does not run though it has a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Down {
    /// It is not to run.
    Stopped,
    /// It has failed too often there.
    Failed,
    /// It cannot run where its group does.
    Apart,
    /// A member of its group before it does not run.
    Member,
    /// That unit must run first.
    After(usize),
}

struct Orders<'a, 'b> {
    placing: &'b mut Placing<'a>,
    running: Vec<Running>,
    down: Vec<Option<Down>>,
    /// By unit: orders in which it comes first.
    first: Vec<Vec<usize>>,
    changed: Vec<usize>,
    is_queued: Vec<bool>,
    /// By unit: it should be promoted, but a constraint prevents that.
    is_demoted: Vec<bool>,
    stranded: BTreeSet<Stranded>,
}

/// A placement after the orders have been applied.
pub(crate) struct Outcome<'a> {
    pub(crate) placing: Placing<'a>,
    /// By primitive: where it runs.
    pub(crate) running: Vec<Running>,
    /// By primitive: why it does not run.
    pub(crate) down: Vec<Option<Down>>,
}

/// An instance of an interleaved clone that lacks a predecessor on its node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Stranded {
    unit: usize,
    node: usize,
    predecessor: usize,
}

/// Places everything and applies the orders. If an instance lacks a predecessor on its node, and that matters to the placement,
/// the node is closed for its clone and everything is placed again.
pub(crate) fn place<'a>(cluster: &'a Cluster<'a>, facts: &'a Facts, is_told: bool) -> Outcome<'a> {
    let matters = |it: &Stranded| {
        let piece = &cluster.pieces[it.unit];
        let has_spare_node = piece.copies < facts.up.iter().filter(|up| **up).count();
        has_spare_node || cluster.items[piece.item].ties.leads.iter().any(|at| cluster.edges[*at].weight >= INFINITY)
    };
    let mut closed: BTreeSet<Stranded> = BTreeSet::new();
    loop {
        let mut placing = Placing::new(cluster, facts, is_told);
        for it in &closed {
            placing.close(cluster.pieces[it.unit].item, it.node, Because::Beside(it.predecessor));
        }
        placing.run();
        let (running, down, stranded) = apply(&mut placing);
        let count = closed.len();
        closed.extend(stranded.into_iter().filter(matters));
        if closed.len() == count {
            return Outcome { placing, running, down };
        }
    }
}

/// Removes what may not run. Returns where the rest runs, why something does not, and the instances without a local predecessor.
fn apply(placing: &mut Placing<'_>) -> (Vec<Running>, Vec<Option<Down>>, BTreeSet<Stranded>) {
    let cluster = placing.cluster;
    let running = placing.running();
    let mut down: Vec<Option<Down>> = cluster.stopped.iter().map(|stopped| stopped.then_some(Down::Stopped)).collect();
    for (member, down) in down.iter_mut().enumerate() {
        if down.is_none() && running[member].is_empty() && cluster.unmanaged[member] {
            *down = Some(Down::Stopped);
        }
    }
    for piece in cluster.pieces.iter().filter(|piece| !piece.is_clone) {
        let Some((node, _)) = running[piece.members.start].first().copied() else { continue };
        let left_out = piece.members.clone().find(|member| running[*member].is_empty() && down[*member].is_none());
        if let Some(member) = left_out {
            let is_closed = placing.facts.closed.contains(&(member, node));
            down[member] = Some(if is_closed { Down::Failed } else { Down::Apart });
        }
    }
    let mut first = vec![Vec::new(); cluster.pieces.len()];
    for (at, needs) in cluster.needs.iter().enumerate() {
        first[needs.first.unit].push(at);
    }
    let changed = (0..cluster.pieces.len()).rev().collect();
    let (is_queued, is_demoted) = (vec![true; cluster.pieces.len()], vec![false; cluster.pieces.len()]);
    let mut orders =
        Orders { placing, running, down, first, changed, is_queued, is_demoted, stranded: BTreeSet::new() };
    while let Some(unit) = orders.changed.pop() {
        orders.is_queued[unit] = false;
        orders.spread(unit);
    }
    let Orders { mut running, down, stranded, .. } = orders;
    for (member, _) in down.iter().enumerate().filter(|(_, down)| down.is_some()) {
        running[member].clear();
    }
    (running, down, stranded)
}

impl Orders<'_, '_> {
    fn runs(&self, end: OrderEnd) -> bool {
        let needed = self.placing.cluster.pieces[end.unit].min_instances.max(1);
        let is_there = |member: usize| {
            let counts = |(_, is_promoted): &&(usize, bool)| *is_promoted || !end.promoted;
            self.running[member].iter().filter(counts).count() >= needed
        };
        self.placing.cluster.members_of(end).all(|member| self.down[member].is_none() && is_there(member))
    }

    /// Whether something else runs that will do as well.
    fn has_another(&self, needs: &OrderedPair) -> bool {
        let is_like = |other: &&OrderedPair| {
            other.choice == needs.choice && (other.then.unit, other.then.member) == (needs.then.unit, needs.then.member)
        };
        let mut others = self.placing.cluster.needs.iter().filter(is_like);
        needs.choice.is_some() && others.any(|other| self.runs(other.first))
    }

    /// An order that says nothing of stops leaves alone what runs, and copies that look at those beside them alone.
    fn is_left(&self, needs: &OrderedPair) -> bool {
        let cluster = self.placing.cluster;
        let (first, then) = (&cluster.pieces[needs.first.unit], &cluster.pieces[needs.then.unit]);
        let now = &self.placing.facts.now;
        let stays =
            |member: usize| self.running[member].iter().all(|(node, _)| now[member].iter().any(|(at, _)| at == node));
        let is_beside = first.is_clone && then.is_clone && then.interleave && first.min_instances == 0;
        !needs.and_back && needs.choice.is_none() && (is_beside || cluster.members_of(needs.then).all(stays))
    }

    fn queue(&mut self, unit: usize) {
        if !core::mem::replace(&mut self.is_queued[unit], true) {
            self.changed.push(unit);
        }
    }

    fn take_down(&mut self, unit: usize, members: Range<usize>, why: Down) {
        for member in members {
            // An unmanaged resource keeps running without its predecessor, and so do its dependents.
            if self.down[member].is_none() && !self.placing.cluster.unmanaged[member] {
                self.down[member] = Some(why);
                self.queue(unit);
            }
        }
    }

    /// Nodes where all of a unit runs.
    fn nodes(&self, unit: usize, promoted: bool) -> Vec<usize> {
        let members = self.placing.cluster.pieces[unit].members.clone();
        let last = &self.running[members.end - 1];
        last.iter().filter(|(_, is_promoted)| *is_promoted || !promoted).map(|(node, _)| *node).collect()
    }

    /// Keeps the instances of an interleaved clone only beside their predecessors. With `symmetrical=false`, a running one stays.
    fn keep_beside(&mut self, needs: &OrderedPair) {
        let pieces = &self.placing.cluster.pieces;
        let (first, then) = (&pieces[needs.first.unit], &pieces[needs.then.unit]);
        let is_beside = first.is_clone && then.is_clone && then.interleave;
        if !is_beside || first.min_instances > 0 || !then.managed || needs.choice.is_some() {
            return;
        }
        let there = self.nodes(needs.first.unit, needs.first.promoted);
        // Who waits with its promotion alone may run beside any copy.
        let copies = self.nodes(needs.first.unit, needs.first.promoted && !needs.then.promoted);
        let (mut lost, mut changed) = (BTreeSet::new(), false);
        for member in then.members.clone() {
            let exempt = if needs.and_back { &[] } else { &self.placing.facts.now[member][..] };
            self.running[member].retain_mut(|(node, promoted)| {
                let is_demoted = *promoted && !there.contains(node) && !exempt.contains(&(*node, true));
                (changed, *promoted) = (changed || is_demoted, *promoted && !is_demoted);
                let stays = copies.contains(node) || exempt.iter().any(|(at, _)| at == node);
                lost.extend((!stays).then_some(*node));
                stays
            });
        }
        changed |= !lost.is_empty();
        let (unit, predecessor) = (needs.then.unit, needs.first.unit);
        for node in lost {
            self.placing.note(unit, node, -INFINITY, Because::Beside(predecessor));
            self.stranded.insert(Stranded { unit, node, predecessor });
        }
        if changed {
            self.queue(needs.then.unit);
        }
    }

    /// Everything that the state of a unit means for itself and for others.
    fn spread(&mut self, unit: usize) {
        let cluster = self.placing.cluster;
        let piece = &cluster.pieces[unit];
        let mut is_broken = false;
        for member in piece.members.clone() {
            is_broken |= self.down[member].is_some();
            if is_broken && self.down[member].is_none() {
                self.down[member] = Some(Down::Member);
            }
        }
        for at in core::mem::take(&mut self.first[unit]) {
            let needs = cluster.needs[at];
            if self.runs(needs.first) || self.has_another(&needs) || self.is_left(&needs) {
                self.first[unit].push(at);
                self.keep_beside(&needs);
            } else if needs.then.promoted {
                self.demote(needs.then.unit);
            } else {
                self.take_down(needs.then.unit, cluster.members_of(needs.then), Down::After(unit));
            }
        }
        if self.is_demoted[unit] {
            self.block_followers(unit, |edge| edge.leader_role == Some(Role::Promoted));
        }
        // Who should start and cannot takes along who must follow it.
        let is_stuck = |member: usize| match self.down[member] {
            Some(Down::After(_)) => true,
            _ if piece.is_clone || !piece.comes_first => false,
            Some(_) => true,
            None => self.running[member].is_empty(),
        };
        if cluster.items[piece.item].kind != Kind::Group && piece.members.clone().all(is_stuck) {
            self.block_followers(unit, |_| true);
        }
    }

    /// Keeps the followers of a unit's mandatory colocations from reaching their colocated role.
    fn block_followers(&mut self, unit: usize, applies: fn(&Edge) -> bool) {
        let cluster = self.placing.cluster;
        let edges = cluster.items[cluster.pieces[unit].item].ties.leads.iter().map(|at| &cluster.edges[*at]);
        for edge in edges.filter(|edge| edge.weight >= INFINITY && applies(edge)) {
            let follower = &cluster.items[edge.follower];
            match edge.follower_role {
                Some(Role::Promoted) => self.demote(follower.unit),
                _ => self.take_down(follower.unit, follower.members.clone(), Down::After(unit)),
            }
        }
    }

    /// Cancels the promotion of every instance of a unit.
    fn demote(&mut self, unit: usize) {
        let (piece, mut changed) = (&self.placing.cluster.pieces[unit], false);
        for member in piece.members.clone().filter(|_| piece.managed) {
            self.running[member].iter_mut().for_each(|(_, promoted)| changed |= core::mem::take(promoted));
        }
        if changed {
            self.is_demoted[unit] = true;
            self.queue(unit);
        }
    }
}
