//! Nodes and worlds that break a promise on purpose: a checker that does not see them would see nothing.

/// What is broken. Only tests make one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// Gates stay open and lifetimes never end: a node that forgets its lease.
    GateFailsOpen,
    /// Stops of scripts say that they are done and do nothing.
    StopLies,
    /// A node that skips its probes: they say that nothing runs.
    ProbeDenies,
    /// A node that adopts blindly: probes say that everything runs.
    ProbeAffirms,
    /// Time stands still for a daemon while it is frozen.
    ClockStops,
    /// Clocks drift by six times the margin.
    ClockDrifts,
    /// Nothing waits for the disk.
    VisibleBeforeDurable,
    /// The lease of the daemon before never ends.
    StaleLease,
    /// Node a has an eighth of the others' deadtime, and the heartbeats conceal the difference.
    Impatient,
    /// Node a believes replayed packets: they are renumbered so that no window refuses them.
    AcceptsReplays,
    /// Node a applies the last entry of its log twice when it restarts.
    AppliesTwice,
    /// Members of a group start all at once, whatever their order.
    StartsOutOfOrder,
    /// Every start is ordered twice.
    StartsTwice,
    /// Events lose their cause.
    ForgetsCauses,
    /// What a heal reports is a tenth of the truth.
    ReportsLittle,
    /// Requests are never answered.
    NeverAnswers,
    /// Status is the one of a second ago, for ever.
    StatusStandsStill,
    /// A daemon asks for the same deadline again and again.
    DeadlineSpins,
    /// Every order is given again and again, on one machine after the other.
    MovesForever,
    /// An owner without carrier keeps what it has.
    IgnoresIsolation,
    /// The watchdog is petted as long as the daemon runs, whatever it has no right to any more.
    PetsWhileUnclean,
    /// The watchdog is petted only where something runs.
    PetsOnlyOwners,
    /// Watchdogs reset five times as late as their drivers say.
    WatchdogIsLate,
    /// Machines state half of the time in which their watchdog has reset them: as if no daemon died while it has that open.
    ForgetsLastPet,
    /// Nobody is told how far a disk has come: one that was put back votes with what is left.
    IgnoresMarks,
    /// Nodes state of their disk what is not durable yet.
    MarksTooEarly,
    /// Nobody is told whom a voter that accepted the end of its epoch has named to vote next.
    ForgetsNextVoters,
    /// Every epoch is said to be old: a proof by time waits for nobody whom the voters before carried.
    EpochsAreOld,
    /// What a fence device is told to do counts as done before it answers.
    FencesUnconfirmed,
    /// The end of one daemon restarts a service, wherever that runs.
    RestartsForPeer,
    /// The daemons of an unfenced pair wait for an operator.
    NeverTakesOver,
    /// Power switches that count as working act after their timeout, in the peer's turn.
    SwitchesActLate,
    /// A node of a pair may fence as soon as it has booted: its token is that of the boot before.
    FencesWithoutToken,
    /// A machine is taken out of the list while it serves: nobody is asked.
    TakesOutUnasked,
    /// Node a counts majorities by the list of before when it restarts: without the machine that was added.
    CountsByOldList,
    /// A node that does not heed the pill in its slot.
    IgnoresPill,
    /// A pill counts as soon as it is written.
    PillProvesAtOnce,
    /// A node that cannot look at its slot goes on as if it had.
    LooksAtNothing,
    /// A node that reads that nobody has claimed, and then claims.
    ClaimsByOneRead,
    /// What did not stop blocks, whatever could end it: nobody is turned off who still talks.
    BlocksUnstopped,
    /// What flaps is let in again each time as if it had never failed: somebody releases it at once.
    TrustsEachTime,
    /// A failure counts until somebody clears it, whatever `failure_timeout` says.
    NeverForgets,
    /// A node whose carrier has come back a second time says that it can serve nothing, whoever else could.
    LeavesOutTheLast,
    /// A node whose media are all closed takes what it does not hear for silence.
    SilenceAccuses,
    /// Nobody minds packets that cannot be read: a peer with another key is taken for dead.
    IgnoresRefused,
    /// Nobody minds the heartbeats of a machine that goes by another ha.cf.
    IgnoresOtherFiles,
    /// Who loses a split, or asks to be let in, names other resources than those that it runs.
    MisnamesWhatRuns,
    /// Nobody hears who answers on the network for an address.
    IgnoresWire,
    /// Whatever a fence device says counts, whether or not that proves anything.
    BelievesAnyDevice,
    /// A full disk is not told to the daemon: its writes never end.
    HidesFullDisk,
    /// What a disk that hung has held back is started, whatever has become of its owner.
    StartsWhatWasHeldBack,
    /// While a write is under way nobody is asked whether it is there.
    AsksBehindWrites,
    /// The status of a script counts whatever its own start and stop have shown.
    BelievesStatus,
    /// Whatever is said to be in maintenance is looked after as before.
    ForgetsMaintenance,
    /// What a daemon has started ends with it.
    EndsServices,
    /// Nodes without a gate say that they have one for each address.
    ClaimsGates,
    /// A node is not told that its cables are out.
    HidesCarrier,
    /// A machine of the cluster that answers counts as a ping node like others.
    CountsMembers,
    /// What has come by a migration that failed stays: a machine stops only what it has started.
    KeepsArrivals,
    /// A daemon is not told under which numbers its heartbeat was repeated, and uses them again.
    RepeatsUntold,
    /// A voter that has lost its state says that it is who it was.
    HidesForgetting,
    /// The note for the next daemon says nothing of the watchdog.
    ForgetsArmed,
    /// Files are read as if a witness were a node like others.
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
    /// An address that has not arrived is never reported as overdue.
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
}
