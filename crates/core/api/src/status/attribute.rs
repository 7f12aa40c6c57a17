//! The attributes that agents set, as they appear in requests and in the status.

use alloc::string::String;
use serde::{Deserialize, Serialize};

/// The owner and lifetime of an attribute.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "of")]
pub enum AttributeScope {
    /// A node attribute that lasts until the node leaves the cluster (lifetime `reboot`).
    Run {
        /// The node's name.
        node: String,
    },
    /// A node attribute that lasts as long as the node is in the node list (lifetime `forever`).
    Node {
        /// The node's name.
        node: String,
    },
    /// A capacity of a node (utilization).
    Capacity {
        /// The node's name.
        node: String,
    },
    /// A cluster attribute in a named set.
    Set {
        /// The name of the set.
        set: String,
    },
    /// A node attribute that exists only in the memory of the daemons.
    Private {
        /// The node's name.
        node: String,
    },
}

/// An attribute in the status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttributeView {
    /// The attribute's owner and lifetime.
    #[serde(flatten)]
    pub of: AttributeScope,
    /// The attribute's name.
    pub name: String,
    /// The attribute's value.
    pub value: String,
    /// True if this node has accepted the value, but the cluster has not committed it yet.
    #[serde(default)]
    #[serde(rename = "waits")]
    pub is_pending: bool,
}
