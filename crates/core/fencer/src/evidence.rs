//! The observations of a node about its peer. The controller collects them, and [`crate::decide_takeover`] evaluates
//! them.

use hearth_types::Timestamp;

/// Everything that the takeover decision reads about the peer, and about this node's ability to observe it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerEvidence {
    /// A condition of this node that prevents it from taking over, if there is one.
    pub local_fault: Option<LocalFault>,
    /// Whether ha.cf and the cluster state describe a pair.
    pub cluster_size: ClusterSize,
    /// True if the peer's current daemon has resigned: it has reported which resources it runs, and that it no longer
    /// votes.
    pub has_resigned: bool,
    /// The strongest current sign that the peer is alive.
    pub sign_of_life: Option<SignOfLife>,
    /// The time at which the peer will have been silent for `deadtime` (`initdead` after a start). Every gap in this
    /// node's observation postpones it: a restart, a pause, a time without an open path, or a changed node list.
    pub lost_at: Timestamp,
    /// True if a fence device, a poison pill or an operator has confirmed that the peer was powered off, and no packet
    /// from the peer has arrived since.
    pub is_fenced: bool,
    /// True if only the device `null` has confirmed the fence. It switches nothing off, so it proves no more than silence.
    pub is_fence_simulated: bool,
    /// The reason, if any, why the peer may not be following this node's [`crate::TakeoverPolicy`].
    pub policy_mismatch: Option<PolicyMismatch>,
    /// The result of pinging the ping nodes.
    pub pings: PingResult,
    /// The result of probing the peer's own IP addresses.
    pub host_probe: HostProbe,
    /// The tiebreaker's disk lock, if this node holds it.
    pub disk_lock: Option<DiskLock>,
}

impl PeerEvidence {
    /// Returns the evidence about a peer that has been silent for long enough, and of which nothing else is known.
    pub fn after_silence(cluster_size: ClusterSize) -> PeerEvidence {
        PeerEvidence {
            local_fault: None,
            cluster_size,
            has_resigned: false,
            sign_of_life: None,
            lost_at: Timestamp::ZERO,
            is_fenced: false,
            is_fence_simulated: false,
            policy_mismatch: None,
            pings: PingResult::Minority,
            host_probe: HostProbe::NoAddress,
            disk_lock: None,
        }
    }
}

/// A condition of this node that prevents a takeover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalFault {
    /// This node cannot write its state.
    CannotWrite,
    /// This node has just resumed after a pause or a loss of all heartbeat paths. It must first reach the cluster or
    /// listen for a whole `deadtime` (R-MEM-5).
    Listening,
    /// This node does not support the cluster's wire version (R-WIRE-6).
    VersionRefused,
    /// This node is shutting down.
    ShuttingDown,
    /// This node has no open heartbeat path, or neither its heartbeat nor its service interfaces have carrier (R-MEM-7), or
    /// the third machines that should answer do not (R-MEM-11).
    Isolated,
}

/// Whether the cluster is a pair. While the node list is changing, ha.cf and the cluster state can disagree on that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterSize {
    /// Neither ha.cf nor the cluster state names more than two nodes.
    Pair,
    /// The cluster state names two nodes, but ha.cf names either more than two or only this node.
    MoreConfigured,
    /// The cluster state names more than two nodes, but ha.cf does not.
    MoreAgreed,
    /// Both name more than two nodes, and this node has no majority. The peer stands for all absent nodes together.
    Minority,
    /// Both name more than two nodes, and this node is the DC. The peer is a lost node whose lease has expired.
    Majority,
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
pub enum PolicyMismatch {
    /// The peer was seen in an epoch with further voters, which decide by majority.
    OtherVoters,
    /// The peer was seen with a different ha.cf, and may found an epoch with a third node (R-JOIN-2).
    OtherConfiguration,
    /// This node had released all its resources. That allows the peer to continue alone without holding the disk lock.
    NeedsNoLock,
    /// This node continued alone because of a tiebreaker that has since been removed from its ha.cf. The peer may still
    /// be using that tiebreaker.
    TiebreakerRemoved,
    /// With `wait_for_all no`, the peer may have started alone while this node was off (R-PAIR-6).
    StartsAlone,
    /// An operator may have confirmed to the peer that this node is off, and nothing shows yet that the peer is not running
    /// (R-MEM-12).
    PowerUnknown,
}

/// The result of pinging the ping nodes during the last lease period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PingResult {
    /// At most half of the ping nodes answer.
    Minority,
    /// More than half of the ping nodes answer.
    Majority {
        /// The time at which a majority of the ping nodes will have been answering for a whole lease period.
        stable_at: Timestamp,
    },
}

/// The result of probing the peer's own addresses with ARP or neighbour solicitations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostProbe {
    /// No IP address of the peer is known.
    NoAddress,
    /// The peer's addresses have not been probed for long enough to give a result.
    Pending,
    /// One of the peer's addresses has answered within the last lease period.
    Answering {
        /// The time at which the last answer stops counting, one lease period after it arrived.
        until: Timestamp,
    },
    /// None of the peer's addresses has answered for a whole lease period.
    Silent,
}

/// The deadlines that apply to the peer while this node holds the disk lock. Without the lock, the peer cannot renew
/// its lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskLock {
    /// The time at which the peer's lease will have expired. Its virtual IPs stop answering then.
    pub lease_expires_at: Timestamp,
    /// The time by which the peer's hardware watchdog will have reset it, or `None` if it has not reported one.
    pub reset_at: Option<Timestamp>,
}
