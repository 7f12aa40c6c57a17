//! Real nodes as they are now, and where everything should be: what a daemon places by.

use crate::score::cluster::Cluster;
use crate::score::converge::{Arrangement, Position, converge};
use crate::score::orders;
use crate::score::place::{Facts, Running};
use crate::score::why::{self, Why};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use hearth_model::Score;
use hearth_model::{Model, Unit};

/// A cluster whose nodes can run nothing yet. Nodes are named by their place in the list.
pub struct Present<'a> {
    cluster: Cluster<'a>,
    facts: Facts,
    members: BTreeMap<&'a str, usize>,
}

/// Where one unit of the model should be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// The node of each instance of its first member.
    pub nodes: Vec<usize>,
    /// For each of these nodes, how many leading members should run there.
    pub members: Vec<usize>,
    /// Those of them where it should be promoted.
    pub promoted: Vec<usize>,
    /// What each node is worth for it.
    pub scores: Vec<Score>,
}

impl Place {
    /// Returns the number of primitives and promoted roles that run.
    pub fn running(&self) -> usize {
        self.members.iter().sum::<usize>() + self.promoted.len()
    }
}

impl<'a> Present<'a> {
    /// That model on these nodes.
    pub fn new(model: &'a Model, nodes: Vec<String>) -> Present<'a> {
        let cluster = Cluster::new(model, nodes);
        let (up, now) = (vec![false; cluster.nodes.len()], vec![Running::new(); cluster.stopped.len()]);
        let closed = BTreeSet::new();
        let (demoted, promotion_ranks) = (BTreeSet::new(), BTreeMap::new());
        let members = model.primitives().enumerate().map(|(at, (_, member))| (&*member.id.text, at)).collect();
        let facts = Facts { up, kept: BTreeSet::new(), now, closed, demoted, promotion_ranks, roles_only: Vec::new() };
        Present { cluster, facts, members }
    }

    /// That node can run something, unless the file sets it aside.
    pub fn open(&mut self, node: usize) {
        self.facts.up[node] = !self.cluster.is_set(node, "standby");
        if self.cluster.is_set(node, "maintenance") {
            self.keep(node);
        }
    }

    /// Replaces the nodes on which each unit is running, in the order of the model.
    pub fn set_positions(&mut self, positions: &[Position]) {
        for (piece, Position { nodes, promoted }) in self.cluster.pieces.iter().zip(positions) {
            let all = nodes.iter().chain(promoted.iter().filter(|node| !nodes.contains(node)));
            let mut running: Running = all.map(|node| (*node, promoted.contains(node))).collect();
            running.sort_unstable();
            self.facts.now[piece.members.clone()].fill(running);
        }
    }

    /// A resource cannot run there.
    pub fn close(&mut self, resource: &str, node: usize) {
        if let Some(at) = self.members.get(resource) {
            self.facts.closed.insert((*at, node));
        }
    }

    /// Nothing can run there that does not run there now.
    pub fn keep(&mut self, node: usize) {
        self.facts.up[node] = true;
        self.facts.kept.insert(node);
        let elsewhere = |running: &Running| !running.iter().any(|(at, _)| *at == node);
        let all = self.facts.now.iter().enumerate().filter(|(_, running)| elsewhere(running));
        self.facts.closed.extend(all.map(|(at, _)| (at, node)));
    }

    /// Treats a resource as if it had `target-role=Stopped`.
    pub fn disable(&mut self, resource: &str) {
        if let Some(at) = self.members.get(resource) {
            self.cluster.stopped[*at] = true;
        }
    }

    /// Ignores `target-role=Stopped` for a unit that nothing will stop, so that its dependents keep their places.
    pub fn suspend_target_role(&mut self, unit: usize) {
        self.cluster.stopped[self.cluster.pieces[unit].members.clone()].fill(false);
    }

    /// Treats a unit as if it had `is-managed=false`.
    pub fn unmanage(&mut self, unit: usize) {
        let piece = &mut self.cluster.pieces[unit];
        piece.managed = false;
        self.cluster.unmanaged[piece.members.clone()].fill(true);
    }

    /// Closes a node for a unit because the caller prefers other nodes, such as those in a better tier.
    pub fn demote(&mut self, unit: usize, node: usize) {
        self.facts.demoted.insert((unit, node));
    }

    /// Lets the instances on nodes with a lower `rank` be promoted first, whatever their scores.
    pub fn rank_promotion(&mut self, unit: usize, node: usize, rank: usize, is_requested: bool) {
        self.facts.promotion_ranks.insert((unit, node), (rank, is_requested));
    }

    /// What its agent says of a copy there: how good it would be to promote it.
    pub fn set_promotion(&mut self, resource: &str, node: usize, score: Score) {
        let Some(at) = self.members.get(resource) else { return };
        let scores = &mut self.cluster.promotion[*at];
        scores.resize(self.cluster.nodes.len(), None);
        scores[node] = Some(score.value());
    }

    /// Lets the promotion scores of these units choose only their roles. Otherwise they also count for the nodes of the instances.
    pub fn restrict_promotion_scores(&mut self, units: &[usize]) {
        self.facts.roles_only = units.to_vec();
    }

    /// An attribute that agents or people have given a node.
    pub fn set_attribute(&mut self, node: usize, name: &str, value: &str) {
        let width = self.cluster.nodes.len();
        let values = self.cluster.learned.entry(name.into()).or_insert_with(|| vec![None; width]);
        values[node] = Some(value.into());
    }

    /// Returns where every unit will be when the cluster has come to rest, in the order of the model.
    pub fn place_at_rest(mut self) -> Vec<Place> {
        let position = |running: &Running| Position {
            nodes: running.iter().map(|(node, _)| *node).collect(),
            promoted: running.iter().filter(|(_, promoted)| *promoted).map(|(node, _)| *node).collect(),
        };
        let occupied = |(unit, place): (&Unit, &Place)| match unit.is_fence_device() {
            true => Position::default(),
            false => Position { nodes: place.nodes.clone(), promoted: place.promoted.clone() },
        };
        let pieces = self.cluster.pieces.iter();
        let start: Vec<Position> = pieces.map(|piece| position(&self.facts.now[piece.members.start])).collect();
        let place = |positions: &[Position]| {
            self.set_positions(positions);
            let places = self.place();
            Arrangement { positions: self.cluster.model.units.iter().zip(&places).map(occupied).collect(), places }
        };
        converge(&start, place).places
    }

    /// Applies the rules once, and returns where they put every unit, in the order of the model. See [`converge`].
    pub fn place(&self) -> Vec<Place> {
        let orders::Outcome { placing, running, .. } = orders::place(&self.cluster, &self.facts, false);
        let mut places = Vec::new();
        for (unit, piece) in self.cluster.pieces.iter().enumerate() {
            let members = &running[piece.members.clone()];
            let count = |node: usize| members.iter().take_while(|it| it.iter().any(|(at, _)| *at == node)).count();
            let nodes: Vec<usize> = members[0].iter().map(|(node, _)| *node).collect();
            // The last member that should run is promoted only where all members are.
            let enabled = piece.members.clone().take_while(|member| !self.cluster.stopped[*member]).count();
            let promoted = members[enabled.saturating_sub(1)].iter().filter(|(_, promoted)| *promoted);
            let row = placing.scores(unit);
            places.push(Place {
                promoted: promoted.map(|(node, _)| *node).collect(),
                members: nodes.iter().map(|node| count(*node)).collect(),
                nodes,
                scores: row.iter().map(|score| Score::new(i64::from(*score))).collect(),
            });
        }
        places
    }

    /// Every score with what it comes from, for each unit of the model.
    pub fn why(&self) -> Vec<Why> {
        why::told(&self.cluster, &self.facts)
    }
}
