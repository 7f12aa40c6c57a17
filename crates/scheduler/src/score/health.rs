//! The scores that the `#health*` attributes of a node give to every resource.

use crate::score::arithmetic::add;
use crate::score::cluster::Cluster;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use hearth_model::HealthStrategy;

/// The prefix of the node attributes that describe health.
const PREFIX: &str = "#health";

impl Cluster<'_> {
    /// Returns the health score of each node, or an empty list if there is no health strategy.
    pub(crate) fn node_health(&self) -> Vec<i32> {
        let health = &self.model.properties.health;
        let base = match health.strategy {
            HealthStrategy::None => return Vec::new(),
            HealthStrategy::Progressive => health.base.unwrap_or_default().value(),
            _ => 0,
        };
        let of_node = |node: usize| {
            let written = self.definitions[node].into_iter().flat_map(|it| &it.attributes).map(|it| (&it.0, &it.1));
            let learned = self.learned.iter().filter_map(|(name, values)| Some((name, values[node].as_ref()?)));
            // A value that an agent has set replaces the one in the file.
            let values: BTreeMap<_, _> = written.chain(learned).filter(|(name, _)| name.starts_with(PREFIX)).collect();
            values.values().map(|value| health.score(value).value()).fold(base, add)
        };
        (0..self.nodes.len()).map(of_node).collect()
    }

    /// Returns what the `health` of each node adds to the score of a unit, without the nodes where that is nothing.
    pub(crate) fn health_scores(&self, unit: usize, health: &[i32]) -> impl Iterator<Item = (usize, i32)> {
        let is_exempt =
            !health.is_empty() && self.model.units[unit].meta(&self.model.defaults).allows_unhealthy == Some(true);
        health.iter().copied().enumerate().filter(move |(_, score)| *score > 0 || (*score < 0 && !is_exempt))
    }
}
