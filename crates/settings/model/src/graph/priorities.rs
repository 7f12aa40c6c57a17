//! Numeric priorities of nodes, which the results of `prefers::` checks raise or lower as in keepalived.

use crate::graph::{CompiledGraph, Graph};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use hearth_types::{GroupId, NodeName};
use serde::{Deserialize, Serialize};

/// The priorities of the nodes for each group that has `priority::`. A node without an entry has priority 0.
pub type Priorities = BTreeMap<GroupId, BTreeMap<NodeName, NodePriority>>;

/// The priority of one node for one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePriority {
    /// The priority before weights, from 1 to 255.
    pub base: u8,
    /// False if the node never takes the group from an owner with a lower priority (`nopreempt::`).
    pub preempts: bool,
    /// The weights of the checks, by attribute. A positive weight applies while its check passes, and a negative
    /// weight while its check fails.
    pub weights: BTreeMap<String, i16>,
}

impl NodePriority {
    /// The highest priority. No weight changes it, and no weight raises another priority to it.
    pub const FIXED: u8 = 255;

    /// Returns the priority with the weights that apply. `passes` returns the result of a check.
    pub fn effective(&self, passes: impl Fn(&str) -> bool) -> u8 {
        if self.base == NodePriority::FIXED {
            return self.base;
        }
        let applicable = self.weights.iter().filter(|(check, weight)| passes(check) == (**weight > 0));
        let sum = applicable.fold(i32::from(self.base), |sum, (_, weight)| sum + i32::from(*weight));
        u8::try_from(sum.max(1)).unwrap_or(u8::MAX).min(NodePriority::FIXED - 1)
    }
}

impl Graph {
    /// Returns this graph with these priorities.
    #[must_use]
    pub fn with_priorities(self, priorities: Priorities) -> Graph {
        Graph(Arc::new(CompiledGraph { priorities, ..Arc::unwrap_or_clone(self.0) }))
    }

    /// Returns the priorities of all groups.
    pub fn priorities(&self) -> &Priorities {
        &self.0.priorities
    }
}
