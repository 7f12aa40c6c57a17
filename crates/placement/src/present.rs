//! Real nodes as they are now, and where everything should be: what a daemon places by.

use crate::cluster::{Cluster, Needs};
use crate::model::Model;
use crate::orders;
use crate::place::{Facts, Placing, Running};
use crate::score::{Score, add};
use crate::why::{self, Why};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

/// What somebody asked for counts more than any score that people write, and less than what must be.
const ASKED: i64 = 900_000;

/// A cluster whose nodes can run nothing yet. Nodes are named by their place in the list.
pub struct Present<'a> {
    cluster: Cluster<'a>,
    facts: Facts,
    members: BTreeMap<&'a str, usize>,
}

/// Where one unit of the model should be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// Its nodes, each once.
    pub nodes: Vec<usize>,
    /// Those of them where it should be promoted.
    pub promoted: Vec<usize>,
    /// What each node is worth for it.
    pub scores: Vec<Score>,
}

/// One unit that comes before another, both by their place in the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Before {
    /// Who starts first.
    pub first: usize,
    /// What is waited for is its promotion.
    pub first_promoted: bool,
    /// Who starts then.
    pub then: usize,
    /// What waits is its promotion.
    pub then_promoted: bool,
    /// The second may not run without the first.
    pub is_strict: bool,
    /// Stops go the other way round.
    pub and_back: bool,
    /// One of those that come first with the same number is enough.
    pub choice: Option<usize>,
}

impl<'a> Present<'a> {
    /// That model on these nodes.
    pub fn new(model: &'a Model, nodes: Vec<String>) -> Present<'a> {
        let cluster = Cluster::new(model, nodes);
        let (up, now) = (vec![false; cluster.nodes.len()], vec![Running::new(); cluster.stopped.len()]);
        let (closed, blocked, failed) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        let (asked, asked_promoted) = (BTreeMap::new(), BTreeMap::new());
        let members = model.primitives().enumerate().map(|(at, (_, member))| (&*member.id.text, at)).collect();
        let facts = Facts { up, now, closed, blocked, failed, asked, asked_promoted, keeps_groups_apart: true };
        Present { cluster, facts, members }
    }

    /// That node can run something, unless the file sets it aside.
    pub fn open(&mut self, node: usize) {
        self.facts.up[node] = !self.cluster.is_set(node, "standby");
        if self.cluster.is_set(node, "maintenance") {
            self.keep(node);
        }
    }

    /// A resource runs there.
    pub fn runs(&mut self, resource: &str, node: usize, promoted: bool) {
        let Some(running) = self.members.get(resource).map(|at| &mut self.facts.now[*at]) else { return };
        match running.iter_mut().find(|(at, _)| *at == node) {
            Some((_, was)) => *was |= promoted,
            None => running.push((node, promoted)),
        }
        running.sort_unstable();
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
        let elsewhere = |running: &Running| !running.iter().any(|(at, _)| *at == node);
        let all = self.facts.now.iter().enumerate().filter(|(_, running)| elsewhere(running));
        self.facts.closed.extend(all.map(|(at, _)| (at, node)));
    }

    /// Ignores `target-role=Stopped` for a unit that nothing will stop, so that its dependents keep their places.
    pub fn suspend_target_role(&mut self, unit: usize) {
        self.cluster.stopped[self.cluster.pieces[unit].members.clone()].fill(false);
    }

    /// Something that the file does not say speaks for a unit to be there.
    pub fn like(&mut self, unit: usize, node: usize, score: Score) {
        let liked = self.facts.asked.entry((unit, node)).or_default();
        *liked = add(*liked, score.value());
    }

    /// Somebody asked for a unit to be there.
    pub fn ask(&mut self, unit: usize, node: usize) {
        self.like(unit, node, Score::new(ASKED));
    }

    /// Somebody asked for it to be promoted there, where a copy can be.
    pub fn ask_promoted(&mut self, unit: usize, node: usize) {
        let liked = self.facts.asked_promoted.entry((unit, node)).or_default();
        *liked = add(*liked, Score::new(ASKED).value());
    }

    /// What its agent says of a copy there: how good it would be to promote it.
    pub fn set_promotion(&mut self, resource: &str, node: usize, score: Score) {
        let Some(at) = self.members.get(resource) else { return };
        let scores = &mut self.cluster.promotion[*at];
        scores.resize(self.cluster.nodes.len(), None);
        scores[node] = Some(score.value());
    }

    /// An attribute that agents or people have given a node.
    pub fn set_attribute(&mut self, node: usize, name: &str, value: &str) {
        let width = self.cluster.nodes.len();
        let values = self.cluster.learned.entry(name.into()).or_insert_with(|| vec![None; width]);
        values[node] = Some(value.into());
    }

    /// Where every unit should be, in the order of the model. A group runs as a whole or not at all.
    pub fn place(&self) -> Vec<Place> {
        let mut placing = Placing::new(&self.cluster, &self.facts, false);
        placing.run();
        let (running, _) = orders::settle(&mut placing);
        let mut places = Vec::new();
        for (unit, piece) in self.cluster.pieces.iter().enumerate() {
            // Whoever is the last to run in a group runs where all of it does.
            let ends = piece.members.clone().find(|member| self.cluster.stopped[*member]).unwrap_or(piece.members.end);
            let nodes = running[ends.saturating_sub(1).max(piece.members.start)].clone();
            let row = placing.scores(unit);
            places.push(Place {
                promoted: nodes.iter().filter(|(_, promoted)| *promoted).map(|(node, _)| *node).collect(),
                nodes: nodes.into_iter().map(|(node, _)| node).collect(),
                scores: row.iter().map(|score| Score::new(i64::from(*score))).collect(),
            });
        }
        places
    }

    /// Every score with what it comes from, for each unit of the model.
    pub fn why(&self) -> Vec<Why> {
        why::told(&self.cluster, &self.facts)
    }

    /// Who stops, or is demoted, before whom if both do.
    pub fn ends(&self) -> impl Iterator<Item = Before> {
        self.cluster.ends.iter().map(|needs| before(needs, false))
    }

    /// Who starts after whom.
    pub fn orders(&self) -> impl Iterator<Item = Before> {
        let strict = self.cluster.needs.iter().map(move |needs| before(needs, true));
        strict.chain(self.cluster.turns.iter().map(move |needs| before(needs, false)))
    }
}

fn before(needs: &Needs, is_strict: bool) -> Before {
    Before {
        first: needs.first.0,
        first_promoted: needs.promoted,
        then: needs.then.0,
        then_promoted: needs.then_promoted,
        is_strict,
        and_back: needs.and_back,
        choice: needs.choice,
    }
}
