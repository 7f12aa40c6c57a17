//! Deliberate defects in nodes and their environment. Tests use them to prove that the checkers can detect violations.

/// A defect that is injected on purpose. Only tests use one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// Address gates stay open and address lifetimes never end, as if nodes ignored their lease.
    GateFailsOpen,
    /// The stop of a script reports success and does nothing.
    StopLies,
    /// Probes always report that the resource is stopped, as if the node skipped them.
    ProbesReportStopped,
    /// Probes always report that the resource is running, so the node adopts it blindly.
    ProbesReportRunning,
    /// A node's clock stops while its daemon is frozen.
    ClockStops,
    /// Clocks drift by six times the margin.
    ClockDrifts,
    /// Outputs do not wait until the preceding write is durable.
    VisibleBeforeDurable,
    /// The lease that the previous daemon has stored never ends.
    StaleLease,
    /// Node a has an eighth of the others' deadtime, and the heartbeats conceal the difference.
    ShortDeadtime,
    /// Node a accepts replayed packets, because they are renumbered to pass the replay window.
    AcceptsReplays,
    /// Node a applies the last entry of its log twice when it restarts.
    AppliesTwice,
    /// Members of a group start all at once, whatever their order.
    StartsOutOfOrder,
    /// Every start is executed twice.
    StartsTwice,
    /// Events lose their cause.
    ForgetsCauses,
    /// After a split, nodes report only a tenth of the time with two owners.
    UnderreportsOverlap,
    /// Requests are never answered.
    NeverAnswers,
    /// The status is captured once and never changes.
    StaleStatus,
    /// A daemon requests the same deadline again and again.
    DeadlineSpins,
    /// Every operator command is repeated endlessly, on one node after the other.
    MovesForever,
    /// An owner without a carrier keeps its addresses.
    IgnoresIsolation,
    /// The watchdog is petted as long as the daemon runs, even while it runs resources without a lease.
    PetsWhileUnclean,
    /// The watchdog is petted only on nodes that are running a resource.
    PetsOnlyOwners,
    /// Watchdogs take five times as long to reset as their drivers report.
    WatchdogIsLate,
    /// Nodes announce only half of their worst-case reset time. This ignores that the kernel pets the watchdog once
    /// more when a daemon dies with the device open.
    ForgetsLastPet,
    /// Nodes announce no write counters, so a node with a restored disk votes with its outdated state.
    IgnoresWriteCounters,
    /// Nodes announce a write counter that is not durable yet.
    AdvancesWriteCounterEarly,
    /// A voter that has accepted the end of its epoch does not announce the next voters.
    ForgetsNextVoters,
    /// Every epoch is announced as long established. A takeover that relies on lease expiry then does not wait for the
    /// leases that the previous voters granted.
    EpochsAreOld,
    /// A fence command counts as successful before the device has responded.
    FencesUnconfirmed,
    /// The death of one daemon restarts a service, on whichever node that runs.
    RestartsForPeer,
    /// The daemons of an unfenced pair wait for an operator.
    NeverTakesOver,
    /// Healthy power switches act only after the fence timeout, when the peer's fencing time slot has already begun.
    SwitchesActLate,
    /// A node of a pair may fence as soon as it has booted, because it keeps the token of the previous boot.
    FencesWithoutToken,
    /// A node is removed from ha.cf while it is running resources, because the daemons' reload checks are skipped.
    RemovesNodeUnchecked,
    /// After a restart, node a counts majorities by the old list of voters, without the node that was added.
    CountsByOldList,
    /// A node ignores the poison pill in its slot.
    IgnoresPill,
    /// A poison pill counts as proof as soon as it is written.
    PillProvesAtOnce,
    /// A node that cannot read its slot continues as if the read had succeeded.
    FakesSlotReads,
    /// A node takes the disk lock after a single read that found it free.
    LocksAfterOneRead,
    /// The release of the disk lock never reaches the disk.
    KeepsDiskLock,
    /// A failed stop blocks its resource, because a node that is still reachable is never fenced.
    NeverFencesFailedStop,
    /// Every quarantine of a flapping node or resource is released at once.
    SkipsQuarantine,
    /// A failure counts until an operator clears it, regardless of `failure_timeout`.
    NeverExpiresFailures,
    /// A node whose carrier has returned twice announces that it can serve no address, even if no other node can.
    ExcludesLastNode,
    /// A node whose heartbeat paths are all closed concludes that its peers are silent.
    HidesClosedPaths,
    /// Packets that fail authentication are ignored, so a peer with a different key counts as dead.
    IgnoresRefused,
    /// Heartbeats from a node whose ha.cf lists different nodes are ignored.
    IgnoresOtherNodeLists,
    /// A node that loses a split or asks to join reports other resources than those that it is running.
    MisnamesResources,
    /// Responses to address and peer probes never arrive.
    IgnoresProbeResponses,
    /// Every success of a fence device counts, even if it proves nothing.
    TrustsAnyDevice,
    /// A full disk is not reported to the daemon, so its writes never complete.
    HidesFullDisk,
    /// A start that a hanging disk has held back is executed, even if the resource has another owner by then.
    RunsObsoleteStarts,
    /// No probes are sent while a write is in progress.
    DropsProbesDuringWrites,
    /// The status of a script is trusted even after its start or stop has shown it to be wrong.
    TrustsStatus,
    /// Resources in maintenance are managed as before.
    ForgetsMaintenance,
    /// The services that a daemon has started die with it.
    EndsServices,
    /// Nodes without an address gate announce that every address is gated.
    FakesGates,
    /// A node is not notified that its cables are unplugged.
    HidesCarrier,
    /// A cluster node that answers pings counts like any other ping node.
    CountsMembersAsPingNodes,
    /// A resource that has arrived by a failed migration keeps running, because a node stops only what it has started.
    KeepsMigratedResources,
    /// A daemon is not notified of the message numbers that its repeated heartbeats used, so it uses those numbers
    /// again.
    HidesRepeatedHeartbeats,
    /// A voter that has lost its state announces its former identity.
    HidesStateLoss,
    /// The boot note for the next daemon omits the state of the watchdog.
    ForgetsArmed,
    /// A witness is configured as an ordinary node.
    WitnessRuns,
    /// The daemons ignore order constraints.
    IgnoresOrders,
    /// The daemons ignore location constraints.
    IgnoresLocations,
    /// The daemons ignore colocation constraints.
    IgnoresColocations,
    /// The daemons ignore `is-managed`, `maintenance` and `maintenance-mode`.
    IgnoresManagement,
    /// The daemons ignore changes to the parameters of a group's first member.
    IgnoresParameters,
    /// The daemons promote one instance more than `promoted-max`.
    PromotesTooMany,
    /// The daemons start only one instance of each clone.
    StartsOneInstance,
    /// The daemons restart a resource when its `migration-threshold` changes.
    RestartsForMeta,
    /// Every recurring monitor of an OCF agent reports a failure.
    MonitorsFail,
    /// The status gives no reason for a stopped group.
    GivesNoReasons,
    /// A failing `needs::` check is reported as passing.
    IgnoresNeeds,
    /// A failing `prefers::` check is reported as passing.
    IgnoresPrefers,
    /// Hooks are not called for the state `BACKUP`.
    SkipsBackupHooks,
    /// A new owner assumes that the provider points at it, and never requests the address.
    NeverRequestsAddress,
    /// Every query requests the address too, also on a standby.
    StandbyRequestsAddress,
    /// A virtual IP that the provider has not moved to its owner in time is never reported as overdue.
    HidesOverdue,
    /// A node in standby keeps its anycast addresses.
    NeverDrains,
    /// Stateless services are treated as exclusive.
    ForgetsStateless,
    /// All services are treated as stateless.
    MakesAllStateless,
    /// Ping nodes seem to respond to every node.
    HidesPingLoss,
    /// `hearth move` reports success and does nothing.
    MovesNothing,
    /// `hearth node standby` reports success and does nothing.
    IgnoresStandby,
    /// The daemons ignore `--adopt`.
    IgnoresAdoption,
    /// `hearth stop --all` stops only the local node.
    StopsOneNode,
    /// Node b never installs a version of the files.
    SkipsInstallation,
    /// The address gate is opened for two leases.
    TicksTooLong,
    /// The daemons act as if ha.cf had `unfenced_takeover yes`.
    AssumesConsent,
    /// Third machines seem to answer every probe, so a silent switch port looks like a dead peer.
    HidesSilentPort,
    /// A daemon that has booted does not know that it has a default router.
    ForgetsDefaultRouter,
    /// The probes for third machines stay slow while a takeover is waiting for them.
    IgnoresProbePace,
    /// A daemon starts without the outage history, so a time in which all nodes were off counts as served.
    ForgetsOutages,
    /// A primary stops waiting for a stalled replica before its removal has been decided.
    StopsWaitingEarly,
    /// A driver confirms a list of replicas before the server has loaded it and the replicas have caught up.
    ConfirmsEarly,
    /// A driver sends no report while a start is waiting for the duty of the primary.
    WithholdsStamp,
}
