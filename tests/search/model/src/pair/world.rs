//! The parameters of one search.

/// The lease, in ticks.
pub const LEASE: u8 = 2;
/// The deadtime, in ticks.
pub const DEADTIME: u8 = 3;
/// The time from the last pet of a watchdog to the reset, in ticks.
pub const WATCHDOG: u8 = 2;

/// The settings of ha.cf.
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
pub enum Resource {
    /// A virtual IP, which stops answering when the lease ends.
    Address,
    /// A file system, which stays in use until its stop has finished. That may take any time.
    FileSystem,
}

/// The property that a search checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// The resource is never in use on both nodes. Fence commands are given and carried out at any time here.
    OneOwner,
    /// Two fence commands are never under way at once.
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
    /// A node continues by a release or a confirmation, and has not written the disk lock yet.
    LateLock,
    /// A fence device reports "off" for a node that is on.
    LyingDevice,
    /// A fence device acts after its timeout.
    LateDevice,
    /// A restarted daemon fences without having heard its peer.
    RestartInSplit,
    /// The nodes regain contact while a fence command is under way, and then lose it again.
    FlapDuringFence,
    /// Only one node learns of an assignment, so they disagree on who has the first turn.
    SplitDuringMove,
}

/// A rule that a search can leave out, to show that it is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Safeguard {
    /// R-PAIR-3: a node that has booted must rejoin before it may fence.
    RightToFence,
    /// R-MEM-6: a packet of the peer cancels the confirmation that it was off.
    PacketCancelsFence,
    /// R-MEM-5: after a gap, a node listens before it renews its lease.
    Listening,
    /// R-TAKE-2: a file system waits for the peer's watchdog.
    WaitForReset,
    /// The disk lock stays with a node that is off.
    PersistentLock,
    /// R-PAIR-2: a repeated command also waits for the node's turn.
    RetriesTakeTurns,
    /// R-LEASE-14: a takeover waits for the longer of the two deadtimes.
    LongestDeadtime,
}

/// One search.
#[derive(Clone, Debug)]
pub struct World {
    /// The name of the search in the report.
    pub name: String,
    pub(super) claim: Claim,
    pub(super) protection: Protection,
    pub(super) resource: Resource,
    pub(super) faults: Vec<Fault>,
    pub(super) without: Option<Safeguard>,
    /// A fence command takes effect or fails in less than this many ticks.
    pub(super) fence_timeout: u8,
    /// The lease of node 0 is longer than [`LEASE`] by this many ticks. Both nodes have stored that.
    pub(super) longer_by: u8,
}

impl World {
    pub(super) fn allows(&self, fault: Fault) -> bool {
        self.faults.contains(&fault)
    }

    pub(super) fn keeps(&self, safeguard: Safeguard) -> bool {
        self.without != Some(safeguard)
    }

    pub(super) fn has_lock(&self) -> bool {
        matches!(self.protection, Protection::DiskLock | Protection::DiskLockAndWatchdog)
    }

    /// Returns the length of a renewed lease. Where only fencing is checked, there are no leases and nothing is started.
    pub(super) fn lease(&self, node: usize) -> u8 {
        let longer_by = if node == 0 { self.longer_by } else { 0 };
        if self.claim == Claim::OneOwner { LEASE + longer_by } else { 0 }
    }

    /// Returns the ticks by which a takeover waits longer than the shorter timers require.
    pub(super) fn extra_wait(&self) -> u8 {
        if self.keeps(Safeguard::LongestDeadtime) { self.longer_by } else { 0 }
    }

    /// Returns a search with far fewer states, in which nothing is ever paused.
    pub fn without_pauses(mut self) -> World {
        self.faults.retain(|fault| ![Fault::Freeze, Fault::GuestPause].contains(fault));
        self
    }

    /// Returns the length of one node's turn, in ticks.
    pub(super) fn turn(&self) -> u8 {
        self.fence_timeout + DEADTIME
    }
}
