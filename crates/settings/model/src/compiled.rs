//! The model in the form that the planner and the executor use.

use crate::Rules;
use crate::graph::Graph;
use hearth_types::FailurePolicy;

/// Everything apart from the groups that decides where resources run, and in which order. Cloning it is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompiledModel {
    /// The resources and constraints of resources.crm, for the scoring engine.
    pub rules: Rules,
    /// The order edges, management modes, operations and node checks.
    pub graph: Graph,
    /// The responses to failures.
    pub failure_policy: FailurePolicy,
}

impl CompiledModel {
    /// Compiles the resource graph of `rules`. The resulting graph has no node checks and no failback delay.
    pub fn new(rules: Rules, failure_policy: FailurePolicy) -> CompiledModel {
        CompiledModel { graph: Graph::compile(rules.model()), rules, failure_policy }
    }
}
