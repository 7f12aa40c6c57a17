//! Repeats a placement until placing again changes nothing.
//!
//! Pacemaker's rules depend on where everything is running, so their result is often not final. Some configurations never reach
//! a final one, such as two clones that avoid each other. Following each result on real nodes would move services for ever.

use crate::score::engine::UnitPlacement;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The most steps that [`converge`] takes. Random configurations repeat within a dozen.
const MAX_STEPS: usize = 64;

/// The nodes that one unit occupies, as sorted indices.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Occupancy {
    /// The node of each instance.
    pub nodes: Vec<usize>,
    /// The nodes where it is promoted.
    pub promoted: Vec<usize>,
}

impl Occupancy {
    /// Returns the instances and promoted roles that both positions have.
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

/// A placement of all units, in the order of the model.
#[derive(Clone, Debug, Default)]
pub struct Arrangement {
    /// The intended placement of each unit.
    pub places: Vec<UnitPlacement>,
    /// The nodes that each unit will occupy. These are fewer than in its placement if the caller does not run it, as
    /// for a fence device.
    pub positions: Vec<Occupancy>,
}

impl Arrangement {
    /// Keeps the scores that chose a node, so that a reason does not include the stickiness that the unit will have there.
    fn inherit_scores(&mut self, earlier: &Arrangement) {
        for unit in (0..self.places.len()).filter(|unit| self.positions[*unit] == earlier.positions[*unit]) {
            self.places[unit].scores.clone_from(&earlier.places[unit].scores);
        }
    }

    fn running(&self) -> usize {
        self.places.iter().map(UnitPlacement::running).sum()
    }
}

/// Returns the stable placement that the cluster reaches from the positions `start`.
///
/// `place` applies the rules once. If its results repeat in a cycle, the one that runs the most resources is chosen, and among those
/// the one that stops the fewest. Calling this function with the positions of its own result returns the same positions.
pub fn converge(start: &[Occupancy], mut place: impl FnMut(&[Occupancy]) -> Arrangement) -> Arrangement {
    let mut visited: Vec<Arrangement> = Vec::new();
    while visited.len() < MAX_STEPS {
        let current = visited.last().map_or(start, |last| &last.positions);
        let mut next = step(current, &mut place);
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
    let rank = |arrangement: &Arrangement| (arrangement.running(), kept(arrangement), arrangement.positions == start);
    visited.into_iter().max_by_key(rank).unwrap_or_default()
}

/// Places everything, and places it again as if the units that must leave their nodes had stopped. A unit that would return to its
/// node after that stop is not moved.
fn step(current: &[Occupancy], place: &mut impl FnMut(&[Occupancy]) -> Arrangement) -> Arrangement {
    let first = place(current);
    let staying = intersections(current, &first.positions);
    if staying == current {
        return first;
    }
    let second = place(&staying);
    if second.running() < first.running() { first } else { second }
}

fn intersections(a: &[Occupancy], b: &[Occupancy]) -> Vec<Occupancy> {
    a.iter().zip(b).map(|(a, b)| a.intersection(b)).collect()
}
