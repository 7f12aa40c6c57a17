//! The options that select how a failed or duplicated resource is recovered: `on-fail` and `multiple-active`.

use serde::{Deserialize, Serialize};

/// The response to a failed operation (`on-fail`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnFail {
    /// The resource is stopped and started again.
    Restart,
    /// The operation counts as successful.
    Ignore,
    /// The resource is left as it is, and no further operation runs on it.
    Block,
    /// The resource is stopped, and not started elsewhere.
    Stop,
    /// The instance is demoted, and may be promoted again.
    Demote,
    /// All resources leave the node.
    Standby,
    /// The node is fenced.
    Fence,
}

/// The response to a resource that is running on several nodes (`multiple-active`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MultipleActive {
    /// Only the instances on unexpected nodes are stopped.
    StopUnexpected,
    /// All instances are stopped, and one is started.
    StopStart,
    /// All instances are stopped.
    StopOnly,
    /// The resource becomes unmanaged.
    Block,
}
