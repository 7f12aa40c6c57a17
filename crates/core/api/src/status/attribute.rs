//! The attributes that agents set, as they appear in requests and in the status.

use alloc::string::String;
use serde::{Deserialize, Serialize};

/// The owner and lifetime of an attribute.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "of")]
pub enum AttributeScope {
    /// Until the node leaves.
    ///
    /// This is a node attribute with the lifetime `reboot`.
    Run {
        /// The node's name.
        node: String,
    },
    /// Permanent.
    ///
    /// This is a node attribute with the lifetime `forever`. It lasts as long as the node is in the node list.
    Node {
        /// The node's name.
        node: String,
    },
    /// A node's utilization.
    Capacity {
        /// The node's name.
        node: String,
    },
    /// A cluster property.
    ///
    /// The property belongs to a named set.
    Set {
        /// The name of the set.
        set: String,
    },
    /// Only in memory.
    ///
    /// This is a node attribute that the daemons do not store.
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
    /// An agent's attribute, or one of Hearth's: `unready::GROUP`, `older-files::GROUP`, `other-files::GROUP`,
    /// `upgrading::GROUP`, `start-blocked::GROUP`, `start-failed::RESOURCE`, `readiness-unknown`, `cannot-fence`,
    /// `cannot-lock-disk`, `no-carrier`, `link-settling`, `unusable-files`, `no-reserve`, `disabled-at-boot`,
    /// `quarantines`, `local-settings`, `reloading` and others.
    ///
    /// [`crate::NodeFact`] describes them all.
    pub name: String,
    /// The attribute's value.
    pub value: String,
    /// True until the cluster has committed the value.
    #[serde(default)]
    #[serde(rename = "waits")]
    pub is_pending: bool,
}
