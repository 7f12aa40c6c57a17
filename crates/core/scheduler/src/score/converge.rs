//! Repeats a placement until placing again changes nothing.
//!
//! Pacemaker's rules depend on where everything is running, so their result is often not final. Some configurations never reach
//! a final one, such as two clones that avoid each other. Following each result on real nodes would move services for ever.

use alloc::vec::Vec;
use hearth_model::Score;
use serde::{Deserialize, Serialize};

/// The most steps that [`converge`] takes. Random configurations repeat within a dozen.
const MAX_CONVERGENCE_STEPS: usize = 64;

/// The nodes that one top-level resource occupies, as sorted node indices.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Occupancy {
    /// The node of each instance.
    pub nodes: Vec<usize>,
    /// The nodes on which an instance is promoted.
    pub promoted: Vec<usize>,
}

impl Occupancy {
    /// Returns the instances and promoted roles that are in both `self` and `other`.
    #[must_use]
    pub fn intersection(&self, other: &Occupancy) -> Occupancy {
        let common = |ours: &[usize], theirs: &[usize]| {
            let mut unmatched = theirs.to_vec();
            let claim = |node: &usize| unmatched.binary_search(node).map(|index| unmatched.remove(index)).is_ok();
            ours.iter().copied().filter(claim).collect()
        };
        Occupancy { nodes: common(&self.nodes, &other.nodes), promoted: common(&self.promoted, &other.promoted) }
    }

    /// Returns the number of instances and promoted roles.
    pub fn count(&self) -> usize {
        self.nodes.len() + self.promoted.len()
    }
}

/// A placement of all top-level resources, in the order of the model.
#[derive(Clone, Debug, Default)]
pub struct Arrangement {
    /// The intended placement of each top-level resource.
    pub placements: Vec<UnitPlacement>,
    /// The nodes that each top-level resource will occupy. A resource that the caller does not run, such as a fence
    /// device, occupies fewer nodes than its placement lists.
    pub positions: Vec<Occupancy>,
}

impl Arrangement {
    /// Copies the scores from `earlier` for each resource that has not moved since. The displayed reason then shows the
    /// scores that chose the node, without the stickiness that the resource gains once it is running there.
    fn inherit_scores(&mut self, earlier: &Arrangement) {
        for unit in (0..self.placements.len()).filter(|unit| self.positions[*unit] == earlier.positions[*unit]) {
            self.placements[unit].scores.clone_from(&earlier.placements[unit].scores);
        }
    }

    fn running_count(&self) -> usize {
        self.placements.iter().map(UnitPlacement::running_count).sum()
    }
}

/// Returns the stable placement that the cluster reaches from the positions `start`.
///
/// `place` applies the rules once. If its results repeat in a cycle, the one that runs the most resources is chosen, and among those
/// the one that stops the fewest. Calling this function with the positions of its own result returns the same positions.
pub fn converge(start: &[Occupancy], mut place: impl FnMut(&[Occupancy]) -> Arrangement) -> Arrangement {
    let mut visited: Vec<Arrangement> = Vec::new();
    while visited.len() < MAX_CONVERGENCE_STEPS {
        let current = visited.last().map_or(start, |last| &last.positions);
        let mut next = convergence_step(current, &mut place);
        if let Some(last) = visited.last() {
            next.inherit_scores(last);
        }
        if next.positions == current {
            return next;
        }

        let repeated = visited.iter().position(|earlier| earlier.positions == next.positions);
        let is_cycle = repeated.is_some() || next.positions == start;
        visited.drain(..repeated.map_or(0, |index| index + 1));
        visited.push(next);
        if is_cycle {
            break;
        }
    }

    let kept = |arrangement: &Arrangement| {
        intersections(start, &arrangement.positions).iter().map(Occupancy::count).sum::<usize>()
    };
    let rank =
        |arrangement: &Arrangement| (arrangement.running_count(), kept(arrangement), arrangement.positions == start);
    visited.into_iter().max_by_key(rank).unwrap_or_default()
}

/// Places all resources, and then places them again as if those that must leave their nodes had already stopped. A
/// resource that would return to its node after that stop is not moved.
fn convergence_step(current: &[Occupancy], place: &mut impl FnMut(&[Occupancy]) -> Arrangement) -> Arrangement {
    let first = place(current);
    let staying = intersections(current, &first.positions);
    if staying == current {
        return first;
    }
    let second = place(&staying);
    if second.running_count() < first.running_count() { first } else { second }
}

fn intersections(a: &[Occupancy], b: &[Occupancy]) -> Vec<Occupancy> {
    a.iter().zip(b).map(|(a, b)| a.intersection(b)).collect()
}

/// The intended placement of one top-level resource of the model.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnitPlacement {
    /// The node of each instance of the resource's first member.
    pub nodes: Vec<usize>,
    /// For each node in `nodes`, the number of leading members that should run there.
    pub members: Vec<usize>,
    /// The nodes on which an instance of the clone should be promoted.
    pub promoted: Vec<usize>,
    /// The score of each node for this resource.
    pub scores: Vec<Score>,
}

impl UnitPlacement {
    /// Returns the number of primitives and promoted roles that run.
    pub fn running_count(&self) -> usize {
        self.members.iter().sum::<usize>() + self.promoted.len()
    }
}
