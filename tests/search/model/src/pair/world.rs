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
    /// The fence device `null`, which reports success and switches nothing off.
    NullDevice,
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
    /// A service without data. It counts as running until its daemon has lost the lease and is therefore stopping it.
    Service,
    /// A resource that holds data, such as a promoted role. It stays in use until its stop has finished, and only
    /// `releases_data` protects it.
    Data,
}

/// A router, neighbour or ping node that both nodes probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ThirdMachine {
    /// The nodes have neither a default router nor a neighbour.
    Absent,
    Answering,
    /// The third machine fails and recovers at any time.
    Failing,
}

/// The property that a search checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SafetyProperty {
    /// The resource is never in use on both nodes. When this property is checked, fence commands may be sent and
    /// executed at any time.
    OneOwner,
    /// Two nodes that are on never have fence commands under way at once.
    OneSurvives,
    /// A node that knew a third machine when its port fell silent neither takes over nor fences, unless its peer has
    /// resigned.
    SilentNodeWaits,
    /// If the nodes have been in contact for a while and one loses power, the other can start the resource after deadtime.
    PowerLossFailsOver,
}

/// A kind of fault. Each may occur any number of times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    PowerLoss,
    DaemonCrash,
    /// The daemon is restarted while a second group, which holds no data, is running on its node, and before the node has
    /// received any packet.
    RestartWithOtherGroup,
    /// The daemon is paused, and the kernel keeps running.
    Freeze,
    LostState,
    /// A node boots from a copy of its disk that was made while it had a peer.
    RestoredState,
    CarrierLoss,
    /// A switch port keeps its link but forwards nothing, so its node reaches neither the peer nor the third machine.
    SilentPort,
    /// [`Fault::SilentPort`], but only until the node has received its first packet after a boot.
    SilentPortAtBoot,
    /// A node that has booted receives nothing for a minute, and stops waiting for its network.
    LongSilenceAtBoot,
    /// A single probe of the third machine is lost, or is sent too late, while the heartbeats arrive.
    LostProbe,
    /// The third machine fails at the same time as the peer.
    CommonPowerLoss,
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
    /// An operator confirms that the peer is off on a node that reaches no machine, which overrules its isolation.
    ConfirmOffWhileCutOff,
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
    /// R-PAIR-2: a turn lasts until its command has timed out, however quickly the device answers queries.
    TurnCoversTimeout,
    /// R-PAIR-2: the first node leaves its turn to a peer whose probes arrive.
    ProbedNodeYields,
    /// R-PAIR-9: a node leaves out its turn if the peer has reported a command in flight.
    TargetYields,
    /// R-PAIR-2: a packet of the peer cancels the report that it is off.
    PacketCancelsOffReport,
    /// R-LEASE-14: a takeover waits for the longer of the two deadtimes.
    LongestDeadtime,
    /// R-TAKE-20: data fails over only if `releases_data` allows it.
    DataNeedsProof,
    /// R-TAKE-20: the confirmation of the device `null` is no proof.
    NullIsNoProof,
    /// R-MEM-11: a node that has lost its peer and the third machine is isolated.
    Isolation,
    /// R-MEM-11: a takeover waits until the third machine has answered after the peer became late.
    WaitForReply,
    /// R-MEM-11: a node listens for its peer when its isolation ends.
    ListenAfterIsolation,
    /// R-MEM-11: the peer's silence counts only from the first reply of the third machine.
    DeadtimeAfterFirstReply,
    /// R-MEM-11: a third machine that fell silent while the peer still answered is no longer expected to answer.
    ForgetFailedThirdMachine,
    /// R-MEM-12: a node that has booted waits for a packet from any machine.
    WaitForNetwork,
    /// R-MEM-12: data keeps waiting for the network after the other groups have started.
    DataWaitsForNetwork,
    /// R-MEM-12: a node that has booted assumes that its peer may be using the data, whatever its saved state shows.
    BootedNodeDoubtsState,
    /// R-TAKE-20: data that is assigned to neither node also waits for proof, because the peer may start it as well.
    UnassignedDataWaits,
    /// R-MEM-11: a restarted daemon knows that the third machine answered its predecessor.
    RestartKeepsThirdMachine,
    /// R-MEM-12: a restarted daemon keeps holding back data if its predecessor did.
    RestartKeepsDataBlocked,
    /// R-MEM-11: only probes that go unanswered while heartbeats arrive count towards the failure of the third machine. The time for
    /// which the port was silent or the daemon was frozen does not count.
    OnlyProbesDuringContactCount,
}

/// The parameters of one search of the two-node model.
#[derive(Clone, Debug)]
pub struct PairModel {
    /// The name of the search in the report.
    pub name: String,
    pub(super) safety_property: SafetyProperty,
    pub(super) protection: Protection,
    pub(super) resource: ResourceKind,
    /// True with `unfenced_takeover yes`.
    pub(super) has_consent: bool,
    pub(super) third_machine: ThirdMachine,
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

    /// Returns true if the property concerns only node 0. Its peer then suffers no fault but power losses and splits, which
    /// reduces the number of states.
    pub(super) fn observes_one_node(&self) -> bool {
        matches!(self.safety_property, SafetyProperty::SilentNodeWaits | SafetyProperty::PowerLossFailsOver)
    }

    pub(super) fn has_fence_device(&self) -> bool {
        matches!(self.protection, Protection::Fencing | Protection::NullDevice)
    }

    pub(super) fn uses_disk_lock(&self) -> bool {
        matches!(self.protection, Protection::DiskLock | Protection::DiskLockAndWatchdog)
    }

    /// Returns the length of a renewed lease. Where only fencing is checked, there are no leases and nothing is started.
    pub(super) fn lease(&self, node: usize) -> u8 {
        let longer_by = if node == 0 { self.extra_lease_ticks } else { 0 };
        if self.safety_property == SafetyProperty::OneSurvives { 0 } else { LEASE_TICKS + longer_by }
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
        DEADTIME_TICKS + if self.enforces(Safeguard::TurnCoversTimeout) { self.fence_timeout } else { 1 }
    }
}
