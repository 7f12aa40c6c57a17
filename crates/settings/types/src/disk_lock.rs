//! The lock on a shared disk that lets one node of a pair continue without its peer (`tiebreaker disk`).

use serde::{Deserialize, Serialize};

/// The action that this node requests on the disk lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiskLockRequest {
    /// Only check that the disk works.
    Idle,
    /// Release the lock if this node holds it.
    Release,
    /// Acquire the lock, or keep it.
    Hold {
        /// The number of the epoch that this node would create if it continued without its peer. The number is used
        /// only for display.
        epoch: u64,
        /// True if the peer is confirmed to be off, which voids any lock that it holds.
        peer_is_off: bool,
    },
}

/// The holder of the disk lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiskLockHolder {
    /// No node is known to hold the lock.
    Nobody,
    /// This node holds the lock.
    Local,
    /// The peer holds the lock.
    Peer,
}
