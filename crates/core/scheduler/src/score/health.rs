//! The scores that the `#health*` attributes of a node give to every resource.

use crate::score::arithmetic::add_scores;
use crate::score::indexed::IndexedModel;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use hearth_model::HealthStrategy;

/// The prefix of the node attributes that describe health.
const HEALTH_ATTRIBUTE_PREFIX: &str = "#health";

impl IndexedModel<'_> {
    /// Returns the health score of each node, or an empty list if there is no health strategy.
    pub(crate) fn node_health(&self) -> Vec<i32> {
        let health = &self.model.properties.health;
        let base = match health.strategy {
            HealthStrategy::None => return Vec::new(),
            HealthStrategy::Progressive => health.base.unwrap_or_default().value(),
            _ => 0,
        };

        let node_score = |node: usize| {
            let configured =
                self.definitions[node].into_iter().flat_map(|node| &node.attributes).map(|(name, value)| (name, value));
            let dynamic =
                self.dynamic_attributes.iter().filter_map(|(name, values)| Some((name, values[node].as_ref()?)));
            // A value that an agent has set replaces the one in the file.
            let values: BTreeMap<_, _> =
                configured.chain(dynamic).filter(|(name, _)| name.starts_with(HEALTH_ATTRIBUTE_PREFIX)).collect();
            values.values().map(|value| health.score(value).value()).fold(base, add_scores)
        };
        (0..self.nodes.len()).map(node_score).collect()
    }

    /// Returns the amount that each node's `health` adds to the score of a top-level resource. Nodes for which it adds
    /// nothing are omitted.
    pub(crate) fn health_scores(&self, unit: usize, health: &[i32]) -> impl Iterator<Item = (usize, i32)> {
        let is_exempt =
            !health.is_empty() && self.model.units[unit].meta(&self.model.defaults).allows_unhealthy == Some(true);
        health.iter().copied().enumerate().filter(move |(_, score)| *score > 0 || (*score < 0 && !is_exempt))
    }
}
