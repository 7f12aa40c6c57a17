//! The parameters of one search.

/// The lease, in ticks.
pub const LEASE_TICKS: u8 = 2;
/// The deadtime, in ticks.
pub const DEADTIME_TICKS: u8 = 3;
/// The time from the last pet of a watchdog to the reset, in ticks.
pub const WATCHDOG_TICKS: u8 = 2;

/// The protection against split-brain that ha.cf configures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protection {
    Fencing,
    DiskLock,
    DiskLockAndWatchdog,
    Ping,
    /// `unfenced_takeover no`.
    Manual,
    Unfenced,
}

/// The kind of the resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResourceKind {
    /// A virtual IP, which stops answering when the lease ends.
    Address,
    /// A file system, which stays in use until its stop has finished. That may take any time.
    FileSystem,
}

/// The property that a search checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SafetyProperty {
    /// The resource is never in use on both nodes. When this property is checked, fence commands may be sent and
    /// executed at any time.
    OneOwner,
    /// Two nodes that are on never have fence commands under way at once.
    OneSurvives,
}

/// A kind of fault. Each may occur any number of times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    PowerLoss,
    DaemonCrash,
    /// The daemon is paused, and the kernel keeps running.
    Freeze,
    LostState,
    /// A node boots from a copy of its disk that was made while it had a peer.
    RestoredState,
    CarrierLoss,
    /// A node keeps its carrier, but reaches neither the peer nor the ping nodes.
    DeadUplink,
    /// The direct cable is pulled while a daemon is serving the address.
    PulledCable,
    /// The direct cable is pulled at any time, so both nodes may find the address unused at once.
    PulledCableWithoutOwner,
    /// Heartbeats are lost in one or both directions.
    Split,
    /// An operator truthfully confirms that a node is off.
    ConfirmOff,
    /// A hypervisor pauses a node together with its clock.
    GuestPause,
    /// A node boots from a copy of its disk that was made while it ran alone.
    RestoredAloneState,
    /// An operator confirms that the node which ran alone last is off.
    ConfirmOffLastOwner,
    /// [`Fault::DeadUplink`] at a node that is running alone.
    DeadUplinkWhileAlone,
    /// A node continues alone because its peer has resigned or was confirmed off, but has not written the disk lock
    /// yet.
    LateLock,
    /// A fence device reports "off" for a node that is on.
    LyingDevice,
    /// A fence device acts after its timeout.
    LateDevice,
    /// A restarted daemon fences its peer without ever having received a heartbeat from it.
    RestartInSplit,
    /// The nodes regain contact while a fence command is under way, and then lose it again.
    FlapDuringFence,
    /// Only one node learns of an assignment, so the nodes disagree about which of them has the first fencing time
    /// slot.
    SplitDuringMove,
}

/// A rule that a search can leave out, to show that it is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Safeguard {
    /// R-PAIR-3: a node that has booted must rejoin before it may fence.
    RightToFence,
    /// R-MEM-6: a packet of the peer cancels the confirmation that it was off.
    PacketCancelsFence,
    /// R-MEM-5: a node that was unable to receive for a while listens for its peer before it renews its lease.
    Listening,
    /// R-MEM-7: while the heartbeat cable is dark, a probe reply for the address counts like a heartbeat.
    RepliesReplaceHeartbeats,
    /// R-MEM-7: that also holds for a node that is listening, and so cannot know that the peer has the address.
    RepliesProlongListening,
    /// R-TAKE-2: a file system waits for the peer's watchdog.
    WaitForReset,
    /// The disk lock stays with a node that is off.
    PersistentLock,
    /// R-PAIR-2: the retry of a failed fence command also waits for the node's fencing time slot.
    RetriesTakeTurns,
    /// R-PAIR-2: a packet of the peer cancels the report that it is off.
    PacketCancelsOffReport,
    /// R-LEASE-14: a takeover waits for the longer of the two deadtimes.
    LongestDeadtime,
}

/// The parameters of one search of the two-node model.
#[derive(Clone, Debug)]
pub struct PairModel {
    /// The name of the search in the report.
    pub name: String,
    pub(super) safety_property: SafetyProperty,
    pub(super) protection: Protection,
    pub(super) resource: ResourceKind,
    pub(super) faults: Vec<Fault>,
    pub(super) omitted_safeguard: Option<Safeguard>,
    /// A fence command takes effect or fails in less than this many ticks.
    pub(super) fence_timeout: u8,
    /// The lease of node 0 is longer than [`LEASE_TICKS`] by this many ticks. Both nodes have stored that.
    pub(super) extra_lease_ticks: u8,
}

impl PairModel {
    pub(super) fn allows_fault(&self, fault: Fault) -> bool {
        self.faults.contains(&fault)
    }

    pub(super) fn enforces(&self, safeguard: Safeguard) -> bool {
        self.omitted_safeguard != Some(safeguard)
    }

    pub(super) fn uses_disk_lock(&self) -> bool {
        matches!(self.protection, Protection::DiskLock | Protection::DiskLockAndWatchdog)
    }

    /// Returns the length of a renewed lease. Where only fencing is checked, there are no leases and nothing is started.
    pub(super) fn lease(&self, node: usize) -> u8 {
        let longer_by = if node == 0 { self.extra_lease_ticks } else { 0 };
        if self.safety_property == SafetyProperty::OneOwner { LEASE_TICKS + longer_by } else { 0 }
    }

    /// Returns the ticks by which a takeover waits longer than the shorter timers require.
    pub(super) fn extra_wait(&self) -> u8 {
        if self.enforces(Safeguard::LongestDeadtime) { self.extra_lease_ticks } else { 0 }
    }

    /// Returns a search with far fewer states, in which nothing is ever paused.
    pub fn without_pauses(mut self) -> PairModel {
        self.faults.retain(|fault| ![Fault::Freeze, Fault::GuestPause].contains(fault));
        self
    }

    /// Returns the length of one node's fencing time slot, in ticks.
    pub(super) fn fence_slot_length(&self) -> u8 {
        self.fence_timeout + DEADTIME_TICKS
    }
}
