//! Checks that run on every node and choose among the nodes of a group.

use crate::{Compiled, Graph, is_true};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_types::GroupId;
use serde::{Deserialize, Serialize};

/// The checks of each group that has any.
pub type NodeChecks = BTreeMap<GroupId, Vec<NodeCheck>>;

/// A check whose result is a node attribute in the cluster state, so that a failover never waits for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCheck {
    /// The name of the attribute.
    pub attribute: String,
    /// True if a failure bans the node. Otherwise the group only prefers the nodes on which most checks pass.
    pub is_required: bool,
}

impl NodeCheck {
    /// Returns whether the check passes, given the value of its attribute. `None` means that the node has not reported it.
    pub fn result(value: Option<&str>) -> Option<bool> {
        value.map(is_true)
    }
}

impl Graph {
    /// Returns this graph with these node checks.
    #[must_use]
    pub fn with_checks(self, checks: NodeChecks) -> Graph {
        Graph(Arc::new(Compiled { checks, ..Arc::unwrap_or_clone(self.0) }))
    }

    /// Returns the node checks of all groups.
    pub fn checks(&self) -> &NodeChecks {
        &self.0.checks
    }
}
