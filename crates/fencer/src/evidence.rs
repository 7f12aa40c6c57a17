//! What one node of a pair knows about its peer. The controller collects it, and [`crate::decide`] evaluates it.

use hearth_types::Timestamp;

/// Everything that the takeover decision reads about the peer, and about this node's ability to observe it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerEvidence {
    /// Why this node cannot act on its observations.
    pub local_fault: Option<LocalFault>,
    /// Whether ha.cf and the cluster state describe a pair.
    pub size: ClusterSize,
    /// The peer's current daemon has reported what it runs, and that it no longer votes.
    pub released: bool,
    /// The strongest current sign that the peer is alive.
    pub sign_of_life: Option<SignOfLife>,
    /// When the peer will have been silent for deadtime (initdead after a start). Every gap in this node's observation
    /// moves it: a restart, a pause, a time without an open link, a changed node list.
    pub lost_at: Timestamp,
    /// A fence device, a poison pill or an operator has confirmed since the peer's last packet that it was off.
    pub fenced: bool,
    /// Why the peer may not be following this node's [`crate::Policy`].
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
    /// It cannot write its state.
    CannotWrite,
    /// It was paused or isolated, and has neither heard the cluster nor listened for deadtime since (R-MEM-5).
    Listening,
    /// It does not support the cluster's wire version (R-WIRE-6).
    VersionRefused,
    /// It is shutting down.
    ShuttingDown,
    /// None of its heartbeat paths has a carrier (R-MEM-7).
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
    /// The two nodes hear each other.
    Heartbeat,
    /// Its heartbeats arrive, but it does not hear this node.
    OneWayHeartbeat,
    /// Its packets arrive and are refused, or a virtual IP that it may hold answers ARP.
    Indirect,
}

/// A reason why the peer may continue alone without meeting the conditions of this node's policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OtherRules {
    /// It was heard in an epoch with further voters, which decide by majority.
    OtherVoters,
    /// It was heard with a different ha.cf, and may found an epoch with a third node (R-JOIN-2).
    OtherConfiguration,
    /// It may be running alone because this node released everything, which needs no disk lock.
    NeedsNoLock,
    /// This node ran alone by a tiebreaker that its ha.cf no longer names. The peer may still use that tiebreaker.
    TiebreakerRemoved,
    /// With `wait_for_all no` it may have started alone while this node was off (R-PAIR-6).
    StartsAlone,
}

/// The answers of the ping nodes within the last lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pings {
    /// At most half of them answer.
    Minority,
    /// More than half of them answer.
    Majority {
        /// When they will have done so for a whole lease.
        stable_at: Timestamp,
    },
}

/// The result of probing the peer's own addresses with ARP or neighbour solicitations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostProbe {
    /// No address of the peer is known.
    NoAddress,
    /// They have not been probed for long enough.
    Pending,
    /// One of them has answered within the last lease.
    Answering {
        /// When that answer will be a lease old.
        until: Timestamp,
    },
    /// None of them has answered for a lease.
    Silent,
}

/// The times that follow from holding the disk lock. Without the lock the peer cannot renew its lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskLock {
    /// When the peer's lease will have expired, and with it its virtual IPs.
    pub lease_expires_at: Timestamp,
    /// When its hardware watchdog will have reset it. `None` if it has not reported one.
    pub reset_at: Option<Timestamp>,
}
