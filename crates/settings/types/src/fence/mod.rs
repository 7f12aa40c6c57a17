//! Commands to fence devices, and the guarantees of a watchdog.

pub mod reset;

use core::fmt;
use serde::{Deserialize, Serialize};

/// The error with which [`FenceTask::Status`] fails if the node is on. After any other error, its power is unknown. Recordings
/// store this text.
pub const NODE_IS_ON: &str = "the device reports that the node is on";

/// Identifies a command to a fence device. It is unique within an incarnation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FenceId(pub u64);

/// The action that a fence device performs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FenceTask {
    /// Turn the node off and leave it off.
    Off,
    /// Turn the node off and on again.
    Reboot,
    /// Undo the fencing of the node by restoring the power or access that the device had cut.
    On,
    /// Check that the device would work, without affecting any node.
    Check,
    /// Query the power state, which succeeds only if the node is off. This affects no node, and does not count as
    /// fencing.
    Status,
}

impl fmt::Display for FenceTask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            FenceTask::Off => "off",
            FenceTask::Reboot => "reboot",
            FenceTask::On => "on",
            FenceTask::Check => "check",
            FenceTask::Status => "status",
        })
    }
}
