//! Runs resource agents, their recurring monitors and the checks of this node.

mod monitors;
pub(crate) mod node_checks;
pub(crate) mod operations;
pub(crate) mod readiness;
