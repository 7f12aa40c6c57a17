//! The node tiers to which resources of resources.crm are restricted.

use crate::eligible::NodeTier;
use crate::score::{ScoringEngine, UnitPlacement};
use alloc::vec::Vec;

/// A top-level resource of the model, or its promoted role, to which node tiers apply.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct TierSubject {
    pub(super) unit: usize,
    pub(super) is_promoted: bool,
}

impl TierSubject {
    pub(super) fn index(self) -> usize {
        2 * self.unit + usize::from(self.is_promoted)
    }
}

/// The node tiers that a set of resources may use. The resources are tied together by mandatory colocations.
#[derive(Clone)]
pub(super) struct TierRestriction {
    pub(super) subjects: Vec<TierSubject>,
    /// The tier of each node, or `None` for a node that is banned anyway.
    pub(super) tiers: Vec<Option<NodeTier>>,
    /// The lowest tier of nodes that the restricted resources may use.
    pub(super) lowest_tier: NodeTier,
}

impl TierRestriction {
    pub(super) fn apply(&self, engine: &mut ScoringEngine<'_>) {
        for (node, tier) in self.tiers.iter().enumerate() {
            for TierSubject { unit, is_promoted } in &self.subjects {
                if *is_promoted {
                    // Several instances may be promoted, so nodes in lower tiers are ranked last instead of being
                    // excluded.
                    let better =
                        self.tiers.iter().filter(|other| *tier < Some(self.lowest_tier) && *other > tier).count();
                    engine.rank_promotion(*unit, node, better, tier.is_some_and(NodeTier::is_requested));
                } else if self.is_excluded(node) {
                    engine.exclude_node(*unit, node);
                }
            }
        }
    }

    fn is_excluded(&self, node: usize) -> bool {
        self.tiers[node].is_some_and(|tier| tier < self.lowest_tier)
    }

    /// Returns true if a placement uses an excluded tier, or lacks a resource or promotion whose node was requested.
    pub(super) fn is_violated_by(&self, placements: &[UnitPlacement]) -> bool {
        self.subjects.iter().any(|TierSubject { unit, is_promoted }| {
            let nodes = if *is_promoted { &placements[*unit].promoted } else { &placements[*unit].nodes };
            let is_missing = nodes.is_empty() && self.lowest_tier.is_requested();
            // A further primary has to use a lower tier if the better nodes have one already.
            let has_better_node = |node: usize| {
                !is_promoted
                    || (0..self.tiers.len())
                        .any(|other| self.tiers[other] > self.tiers[node] && !nodes.contains(&other))
            };
            is_missing || nodes.iter().any(|node| self.is_excluded(*node) && has_better_node(*node))
        })
    }

    /// Opens the next tier. Returns false if all tiers were open.
    pub(super) fn open_next_tier(&mut self) -> bool {
        let next = self.tiers.iter().flatten().copied().filter(|tier| *tier < self.lowest_tier).max();
        self.lowest_tier = next.unwrap_or(self.lowest_tier);
        next.is_some()
    }
}
