//! The cluster properties that turn the `#health*` attributes of a node into scores.

use crate::score::Score;
use serde::{Deserialize, Serialize};

/// The way in which node health attributes affect placement (`node-health-strategy`).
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
    /// The way in which health attributes become scores (`node-health-strategy`).
    pub strategy: HealthStrategy,
    /// The score that the progressive strategy adds to every node (`node-health-base`).
    pub base: Option<Score>,
    /// The score of a green health attribute (`node-health-green`).
    pub green: Option<Score>,
    /// The score of a yellow health attribute (`node-health-yellow`).
    pub yellow: Option<Score>,
    /// The score of a red health attribute (`node-health-red`).
    pub red: Option<Score>,
}

impl NodeHealth {
    /// Returns the score of an attribute value: a colour or a number. Any other text counts as 0.
    pub fn score(&self, value: &str) -> Score {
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
