//! Checks that run on every node and influence which node gets a group.

use crate::graph::{CompiledGraph, Graph};
use crate::is_true;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_types::GroupId;
use hearth_types::resource::check::CheckSchedule;
use serde::{Deserialize, Serialize};

/// The node attribute that is true once the node has been ready for the failback delay.
pub const FAILBACK_ATTRIBUTE: &str = "ready-for-failback";

const CHECK_FAILURE_PREFIX: &str = "no: ";

/// The checks of each group that has any.
pub type NodeChecks = BTreeMap<GroupId, Vec<NodeCheck>>;

/// A check whose result is a node attribute in the cluster state, so that a failover never waits for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCheck {
    /// The name of the attribute.
    pub attribute: String,
    /// True if a failure bans the node. Otherwise the group only prefers the nodes on which most checks pass.
    pub is_required: bool,
    /// The schedule on which each node runs the check.
    #[serde(default, skip_serializing_if = "CheckSchedule::is_default")]
    pub schedule: CheckSchedule,
}

impl NodeCheck {
    /// Returns true if an attribute holds the result of a check.
    pub fn is_attribute(name: &str) -> bool {
        name.starts_with("needs::") || name.starts_with("prefers::")
    }

    /// Returns the value of the attribute for a result.
    pub fn attribute_value(result: Result<(), &str>) -> String {
        result.map_or_else(|reason| [CHECK_FAILURE_PREFIX, reason].concat(), |()| "yes".into())
    }

    /// Returns the reason for a failure, given the value of the attribute.
    pub fn failure_reason(value: &str) -> Option<&str> {
        value.strip_prefix(CHECK_FAILURE_PREFIX)
    }

    /// Returns true if a check asks Patroni whether its node is the primary, and so should pass on exactly one node.
    pub fn asks_for_primary(name: &str) -> bool {
        let url = ["needs::http://", "needs::https://"].iter().find_map(|prefix| name.strip_prefix(prefix));
        let path = url.and_then(|url| url.split_once('/')?.1.split(['?', ':']).next());
        matches!(path, Some("primary" | "master" | "leader" | "read-write" | "standby-leader"))
    }

    /// Returns true if such a check has failed only because another node is the primary.
    pub fn finds_replica(name: &str, reason: &str) -> bool {
        NodeCheck::asks_for_primary(name) && reason.ends_with("HTTP status 503")
    }

    /// Returns whether the check passes, given the value of its attribute. `None` means that the node has not reported it.
    pub fn parse_result(value: Option<&str>) -> Option<bool> {
        value.map(is_true)
    }
}

impl Graph {
    /// Returns this graph with these node checks.
    #[must_use]
    pub fn with_checks(self, checks: NodeChecks) -> Graph {
        Graph(Arc::new(CompiledGraph { checks, ..Arc::unwrap_or_clone(self.0) }))
    }

    /// Returns this graph with the failback delay that `auto_failback on TIME` sets.
    #[must_use]
    pub fn with_failback_delay(self, failback_delay: Option<Duration>) -> Graph {
        Graph(Arc::new(CompiledGraph { failback_delay, ..Arc::unwrap_or_clone(self.0) }))
    }

    /// Returns how long a node must have been ready before groups return to it.
    pub fn failback_delay(&self) -> Option<Duration> {
        self.0.failback_delay
    }

    /// Returns the node checks of all groups.
    pub fn checks(&self) -> &NodeChecks {
        &self.0.checks
    }
}
