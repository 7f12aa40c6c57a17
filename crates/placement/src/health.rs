//! Node health: the scores that the `#health*` attributes of a node give to every resource.

use crate::cluster::Cluster;
use crate::score::{Score, add};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The prefix of the node attributes that describe health.
const PREFIX: &str = "#health";

/// `node-health-strategy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum HealthStrategy {
    /// Health has no effect.
    #[default]
    None,
    /// A red attribute bans the node.
    MigrateOnRed,
    /// A red or yellow attribute bans the node.
    OnlyGreen,
    /// Each colour has a configured score, and the base score is added.
    Progressive,
    /// Each colour has a configured score.
    Custom,
}

/// The `node-health-*` properties.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeHealth {
    /// `node-health-strategy`.
    pub strategy: HealthStrategy,
    /// `node-health-base`.
    pub base: Option<Score>,
    /// `node-health-green`.
    pub green: Option<Score>,
    /// `node-health-yellow`.
    pub yellow: Option<Score>,
    /// `node-health-red`.
    pub red: Option<Score>,
}

impl NodeHealth {
    /// Returns the score of an attribute value: a colour or a number. Any other text counts as 0.
    pub(crate) fn score(&self, value: &str) -> Score {
        let score = match (&*value.to_ascii_lowercase(), self.strategy) {
            ("red" | "yellow" | "green", HealthStrategy::None) => None,
            ("red", HealthStrategy::MigrateOnRed) | ("red" | "yellow", HealthStrategy::OnlyGreen) => Some(Score::NEVER),
            ("yellow" | "green", HealthStrategy::MigrateOnRed | HealthStrategy::OnlyGreen) => None,
            ("red", _) => self.red.or(Some(Score::NEVER)),
            ("yellow", _) => self.yellow,
            ("green", _) => self.green,
            _ => Score::parse(value),
        };
        score.unwrap_or_default()
    }
}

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
