//! The order in which nodes are chosen for a resource.

use core::cmp::Reverse;
use hearth_model::Score;

/// The criteria for choosing a node, most important first. The node with the least rank is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodeRank {
    score: Reverse<Score>,
    load: usize,
    is_elsewhere: bool,
    order: usize,
}

impl NodeRank {
    /// Ranks a node by its score, the number of resources that it has, whether the resource is running there, and its
    /// position in a fixed order of the nodes.
    pub fn new(score: Score, load: usize, is_current: bool, order: usize) -> NodeRank {
        NodeRank { score: Reverse(score), load, is_elsewhere: !is_current, order }
    }
}
