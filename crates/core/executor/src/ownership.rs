//! Tracks whether a virtual IP is this node's own, or another machine may be using it (R-TAKE-6).

use serde::{Deserialize, Serialize};

/// This node's claim to a virtual IP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Ownership {
    /// The node does not hold the address. The cluster state decides whether a start needs a conflict probe.
    Free,
    /// Another machine may be using the address, so a conflict probe must precede the next start.
    Contested,
    /// The node has added or adopted the address, and can repair it without a conflict probe.
    Acquired,
    /// The node holds the address as in `Acquired`, but it will be `Contested` once it has stopped.
    Disputed,
    /// The address was removed because the lease ended. It will be `Contested` once it has stopped.
    Withdrawn,
}

impl Ownership {
    /// Records that the address was found running, and is kept.
    pub(crate) fn adopt(&mut self) {
        *self = match *self {
            Ownership::Free => Ownership::Acquired,
            Ownership::Contested => Ownership::Disputed,
            other => other,
        };
    }

    /// Records that another machine may have the address.
    pub(crate) fn contest(&mut self) {
        *self = match *self {
            Ownership::Free => Ownership::Contested,
            Ownership::Acquired => Ownership::Disputed,
            other => other,
        };
    }

    /// Records that the address has stopped.
    pub(crate) fn release(&mut self) {
        *self = match *self {
            Ownership::Free | Ownership::Acquired => Ownership::Free,
            Ownership::Contested | Ownership::Disputed | Ownership::Withdrawn => Ownership::Contested,
        };
    }
}
