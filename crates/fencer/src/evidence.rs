//! The observations of one node of a pair about its peer. The controller collects them, and [`crate::decide`] evaluates
//! them.

use hearth_types::Timestamp;

/// Everything that the takeover decision reads about the peer, and about this node's ability to observe it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerEvidence {
    /// The condition, if any, that keeps this node from acting on its observations.
    pub local_fault: Option<LocalFault>,
    /// Whether ha.cf and the cluster state describe a pair.
    pub size: ClusterSize,
    /// True if the peer's current daemon has reported which resources it runs, and that it no longer votes.
    pub released: bool,
    /// The strongest current sign that the peer is alive.
    pub sign_of_life: Option<SignOfLife>,
    /// The time at which the peer will have been silent for `deadtime` (`initdead` after a start). Every gap in this
    /// node's observation postpones it: a restart, a pause, a time without an open path, or a changed node list.
    pub lost_at: Timestamp,
    /// True if a fence device, a poison pill or an operator has confirmed since the peer's last packet that it was off.
    pub fenced: bool,
    /// The reason, if any, why the peer may not be following this node's [`crate::Policy`].
    pub other_rules: Option<OtherRules>,
    /// The answers of the ping nodes.
    pub pings: Pings,
    /// The answers of the peer's own IP addresses.
    pub host: HostProbe,
    /// The tiebreaker's disk lock, if this node holds it.
    pub lock: Option<DiskLock>,
}

/// A condition of this node that prevents a takeover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalFault {
    /// This node cannot write its state.
    CannotWrite,
    /// This node was paused or isolated, and has neither had contact with the cluster nor listened for `deadtime` since
    /// (R-MEM-5).
    Listening,
    /// This node does not support the cluster's wire version (R-WIRE-6).
    VersionRefused,
    /// This node is shutting down.
    ShuttingDown,
    /// None of this node's heartbeat paths has carrier (R-MEM-7).
    Isolated,
}

/// The number of nodes, which ha.cf and the cluster state can disagree on while the list changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterSize {
    /// Neither names more than two nodes.
    Pair,
    /// The cluster state names two nodes, and ha.cf names more, or only this one.
    MoreConfigured,
    /// The cluster state names more than two nodes.
    MoreAgreed,
}

/// An observation that shows the peer to be alive (R-MEM-6).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignOfLife {
    /// The nodes have two-way contact.
    Heartbeat,
    /// The peer's heartbeats arrive, but it does not receive this node's.
    OneWayHeartbeat,
    /// The peer's packets arrive and are rejected, or a virtual IP that it may hold answers ARP.
    Indirect,
}

/// A reason why the peer may continue alone without meeting the conditions of this node's policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OtherRules {
    /// The peer was seen in an epoch with further voters, which decide by majority.
    OtherVoters,
    /// The peer was seen with a different ha.cf, and may found an epoch with a third node (R-JOIN-2).
    OtherConfiguration,
    /// The peer may be running alone because this node released all resources, which needs no disk lock.
    NeedsNoLock,
    /// This node ran alone by a tiebreaker that its ha.cf no longer names. The peer may still use that tiebreaker.
    TiebreakerRemoved,
    /// With `wait_for_all no`, the peer may have started alone while this node was off (R-PAIR-6).
    StartsAlone,
}

/// The answers of the ping nodes within the last lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pings {
    /// At most half of the ping nodes answer.
    Minority,
    /// More than half of the ping nodes answer.
    Majority {
        /// The time at which they will have been answering for a whole lease.
        stable_at: Timestamp,
    },
}

/// The result of probing the peer's own addresses with ARP or neighbour solicitations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostProbe {
    /// No address of the peer is known.
    NoAddress,
    /// The addresses have not been probed for long enough.
    Pending,
    /// One of the addresses has answered within the last lease.
    Answering {
        /// The time at which that answer will be one lease old.
        until: Timestamp,
    },
    /// None of the addresses has answered for a whole lease.
    Silent,
}

/// The times that follow from holding the disk lock. Without the lock the peer cannot renew its lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskLock {
    /// The time at which the peer's lease will have expired, which silences its virtual IPs.
    pub lease_expires_at: Timestamp,
    /// The time by which the peer's hardware watchdog will have reset it, or `None` if it has not reported one.
    pub reset_at: Option<Timestamp>,
}
