//! Tracks the liveness of nodes and heartbeat paths, and the acknowledgements that renew this node's lease.
//!
//! The input is authenticated, decoded heartbeats and the time. The crate reports whether each peer and link is up,
//! late or dead (R-MEM-2 .. R-MEM-5), which incarnation of a peer is current (R-WIRE-4), and when the lease ends
//! (R-LEASE-1).
//!
//! The crate knows nothing about resources or epochs. The death of a peer does not by itself permit a takeover.
//!
//! Invariants:
//! * A peer is alive only if a packet arrived within deadtime that names this node's current incarnation and shows that
//!   the peer receives this node's heartbeats.
//! * A replaced incarnation is ignored while the new one is sending.
//! * Time in which this node was not running never counts towards a peer's deadtime.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod event;
mod link;
mod members;
mod peer;
mod peers;

pub use event::{LateCause, PeerEvent};
pub use link::PeerLink;
pub use members::{Membership, MembershipParams};
pub use peer::{Liveness, PeerView, RejectedPackets};
