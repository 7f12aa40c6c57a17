//! Protocol identifiers: incarnations, epochs, membership generations and log indices.

use crate::NodeName;
use core::fmt;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Encode, Decode,
        )]
        #[cbor(transparent)]
        #[serde(transparent)]
        pub struct $name(#[n(0)] pub u64);

        impl $name {
            /// Returns the following number. It saturates, because a file or a peer can supply any value.
            pub fn next(self) -> Self {
                $name(self.0.saturating_add(1))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }
    };
}

number! {
    /// A random number that identifies one run of a daemon. Its value says nothing about which run came first.
    Incarnation
}
number! {
    /// The number under which the cluster state accepted a node as a member.
    MembershipGeneration
}
number! {
    /// The position of an entry in the history of the cluster state. It is counted across all epochs and never
    /// decreases.
    Index
}
number! {
    /// The index of the entry that assigned a resource to a node (R-TAKE-1).
    AssignmentId
}
number! {
    /// The sequence number of a heartbeat within one incarnation. It is the same on all heartbeat paths.
    MessageNumber
}

/// The name of an epoch, which is one configuration of the replicated log.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Encode, Decode)]
pub struct EpochName {
    /// The epoch number, which is greater than that of every ancestor.
    #[n(0)]
    pub number: u64,
    /// The node that founded the epoch.
    #[n(1)]
    pub founder: NodeName,
    /// A random value that distinguishes epochs with the same founder and number.
    #[n(2)]
    pub nonce: u64,
}

impl fmt::Display for EpochName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{:08x}", self.number, self.founder, self.nonce as u32)
    }
}

/// The reason why one node of a pair may continue without its peer (protocol section 5), ordered from weakest to
/// strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Encode, Decode)]
#[serde(rename_all = "lowercase")]
pub enum PermitKind {
    /// No protection is configured, and the peer has been silent for `deadtime`. Heartbeat behaved the same way.
    #[n(0)]
    Unfenced,
    /// This node holds the disk lock, or more than half of the ping nodes answer while no address of the peer does.
    #[n(1)]
    Tiebreaker,
    /// This node holds the disk lock, and the peer had reported that a hardware watchdog resets it.
    #[n(4)]
    Watchdog,
    /// The peer has reported that it has no cluster state and is running no resources.
    #[n(2)]
    Resigned,
    /// A fence device or an operator has confirmed that the peer is powered off or has been rebooted.
    #[n(3)]
    Fenced,
}

impl fmt::Display for PermitKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            PermitKind::Unfenced => "unfenced",
            PermitKind::Tiebreaker => "tiebreaker",
            PermitKind::Watchdog => "watchdog",
            PermitKind::Resigned => "resigned",
            PermitKind::Fenced => "fenced",
        })
    }
}
