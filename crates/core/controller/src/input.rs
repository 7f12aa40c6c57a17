//! The inputs of a controller, as plain values.

#[cfg(doc)]
use crate::Output;
use hearth_api::Request;
use hearth_executor::AddressChange;
use hearth_types::{AlertId, FenceId, LinkId, MessageNumber, NodeName, OpResult, ResourceId, Timestamp};
use hearth_wire::{Message, PacketErrorKind};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time between two rounds of probes for third machines while nothing is wrong (R-MEM-11).
pub const THIRD_MACHINE_INTERVAL: Duration = Duration::from_secs(1);

/// An event that the driver reports to the controller.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(
    clippy::large_enum_variant,
    reason = "packets are the common case, and boxing each would cost more than it saves"
)]
pub enum Input {
    /// A packet that the driver has authenticated and decoded (`hearth-wire`), so that keys never reach a recording.
    Packet {
        /// The local number of the link on which the packet arrived. The sender may number its links differently.
        link: LinkId,
        /// The decoded content.
        message: Message,
        /// The size of the packet in bytes, for statistics.
        size: u32,
        /// The time at which the kernel received the packet, on the local clock. It equals `now` if the time is
        /// unknown.
        received_at: Timestamp,
    },
    /// The driver has refused packets since the last input of this kind (R-WIRE-1).
    PacketsRefused {
        /// The link on which the packets arrived.
        link: LinkId,
        /// The reason, as `hearth-wire` describes it.
        reason: String,
        /// The source of the packets.
        source: String,
        /// The number of refused packets.
        count: u64,
    },
    /// A heartbeat path was opened, has failed, has disappeared or has recovered.
    LinkChanged {
        /// The affected link.
        link: LinkId,
        /// The reason why the link cannot be used, or `None` if it is open.
        error: Option<String>,
    },
    /// The carrier of an interface, taken from its underlying physical ports (R-MEM-7). Sent once and then on each
    /// change, for the interfaces of heartbeat paths and virtual IPs.
    CarrierChanged {
        /// The name of the interface.
        interface: String,
        /// The new state of the carrier.
        carrier: Carrier,
    },
    /// The interface on which this node would serve a virtual IP. Sent at startup and on each change.
    AddressInterface {
        /// The address resource.
        resource: ResourceId,
        /// The name of the interface, or `None` if this node has no suitable one.
        interface: Option<String>,
    },
    /// All virtual IPs that this node has although Hearth did not add them; sent on change, before the addresses are probed.
    ForeignAddresses(BTreeMap<ResourceId, crate::ForeignAddress>),
    /// An ICMP echo reply with this node's payload has arrived.
    PingAnswered {
        /// The name of the ping node or ping group.
        target: String,
        /// The time at which the matching echo request was sent.
        sent_at: Timestamp,
        /// The member of a ping group that replied, or `None` for a single ping node.
        from: Option<std::net::IpAddr>,
    },
    /// A resource operation has finished.
    OpFinished(OpResult),
    /// The driver now watches this resource itself, so no recurring monitor is needed. It reports a change as
    /// [`Input::ProcessExited`]. This input directly precedes the result of an operation on the resource.
    Watched {
        /// The watched resource.
        resource: ResourceId,
    },
    /// A command to a fence device has finished ([`Output::Fence`]).
    FenceFinished {
        /// The id of the command.
        id: FenceId,
        /// The agent's output. `Ok` confirms the action, and `Err` means that its effect is unknown.
        result: Result<String, String>,
        /// The time that the command took.
        duration: Duration,
    },
    /// The timeouts that the fence agents recommend in their meta-data. They are stored in
    /// [`hearth_config::Fencing::recommended_timeouts`].
    FenceTimeouts(std::collections::BTreeMap<String, hearth_config::ActionTimeouts>),
    /// The offset of the wall clock, sent at startup and whenever the clock is set. Wall time is used to display when
    /// failures occurred, and to order conflicting commands in a merge.
    WallClock {
        /// The wall time at which the node's monotonic clock was zero, in milliseconds since 1970.
        boot_ms: u64,
    },
    /// An alert script has finished ([`Output::Alert`]).
    AlertFinished {
        /// The id of the script's invocation.
        id: AlertId,
        /// The script's last output if it exited with 0, or else the reason why the delivery is not confirmed.
        result: Result<String, String>,
        /// The time since the invocation was requested.
        duration: Duration,
    },
    /// One round of address probes was sent for all of these virtual IPs ([`Output::ProbeAddresses`]).
    AddressProbesSent {
        /// The address resources.
        resources: Vec<ResourceId>,
    },
    /// Another host has replied to an address probe in a way that shows that it is alive and has the address
    /// (R-TAKE-18).
    AddressProbeAnswered {
        /// The address resource.
        resource: ResourceId,
        /// The hardware address of the responder.
        hardware: String,
        /// Whether the evidence is an echo reply, and not an ARP reply or a neighbour advertisement.
        is_echo: bool,
    },
    /// An address probe could not be sent.
    AddressProbeFailed {
        /// The address resource.
        resource: ResourceId,
        /// The reason for the failure.
        error: String,
    },
    /// One of the peer's own addresses has replied to an ARP, ND or ICMP probe ([`Output::ProbePeer`]).
    PeerAnswered {
        /// The peer.
        node: NodeName,
        /// The hardware address that answered; `None` for an echo reply that may have been routed.
        hardware: Option<String>,
        /// Whether the evidence is an echo reply, and not an ARP reply or a neighbour advertisement.
        is_echo: bool,
    },
    /// An echo request of the peer's daemon has arrived. The driver reports these during [`Output::ProbePeer`].
    ProbedByPeer,
    /// An address was changed in the kernel by something other than Hearth.
    AddressChanged {
        /// The address resource.
        resource: ResourceId,
        /// The kind of change.
        change: AddressChange,
    },
    /// The result of an inspection of the address gate.
    GateChecked {
        /// True if the nftables table, chains and sets are intact.
        is_intact: bool,
        /// A description of the problem, if there is one.
        error: Option<String>,
    },
    /// The properties that the watchdog's driver reports once the watchdog is armed, or the reason why it could not be
    /// armed or has failed (R-LEASE-7).
    WatchdogStatus(Result<hearth_wire::Watchdog, String>),
    /// Whether [`Output::ResetSelf`] could reset this node. Sent at startup and after a reload if ha.cf enables
    /// self-fencing, and when a reset has failed.
    SelfFenceStatus(Result<(), String>),
    /// The result of reading this node's slot on the shared disk ([`Output::Slot`]).
    SlotRead(Result<crate::lease::fence_slot::SlotRead, String>),
    /// The result of an access to the tiebreaker disk ([`Output::Tiebreaker`]).
    TiebreakerRead(Result<crate::lease::disk_lock::TiebreakerResponse, String>),
    /// All writes up to and including this ticket are durable.
    Persisted {
        /// The ticket of an [`Output::Persist`].
        ticket: u64,
    },
    /// A write has failed. The node stops voting, but keeps sending heartbeats (R-LEDGER-3).
    PersistFailed {
        /// The ticket of an [`Output::Persist`], or 0 for the driver's periodic test of the disk.
        ticket: u64,
        /// The reason for the failure.
        error: String,
    },
    /// A request has arrived on the control socket.
    Request {
        /// The token that identifies the request in [`Output::Reply`].
        token: u64,
        /// The command or query.
        request: Request,
        /// The user name or uid of the client.
        by: String,
    },
    /// A packet of a peer came from this address, which can be probed if the peer falls silent.
    PeerAddress {
        /// The peer.
        node: NodeName,
        /// One of the peer's own addresses.
        address: std::net::IpAddr,
    },
    /// The client that was waiting for replies to a request has disconnected.
    ClientDisconnected {
        /// The token of the request.
        token: u64,
    },
    /// The configuration files were reloaded and are valid.
    Reconfigured(Box<hearth_config::Config>),
    /// The deadline from [`crate::Controller::next_deadline`] has expired.
    Deadline,
    /// The service manager or the system has requested a clean shutdown.
    Shutdown {
        /// The origin of the request, such as `SIGTERM` or `hearth stop`.
        by: String,
    },
    /// Whether any heartbeat path is open. Without one, the node cannot receive heartbeats. Sent on each change; at
    /// startup, the paths are assumed to be open.
    Listening(bool),
    /// A packet that claims to come from this peer was refused. The claim is not authenticated, but the peer may be
    /// using another key. The input is repeated while such packets arrive (R-MEM-6).
    PeerRefused {
        /// The peer.
        node: NodeName,
        /// The source address, or `None` for a serial line.
        address: Option<std::net::IpAddr>,
        /// The reason for the refusal.
        reason: PacketErrorKind,
    },
    /// A process that a service depends on has exited, or the state of a watched resource has changed.
    ProcessExited {
        /// The affected resource.
        resource: ResourceId,
    },
    /// Aligns this node's heartbeats with those of a peer. The next heartbeat is moved to `at` if that is earlier, and
    /// later ones follow from there.
    AlignHeartbeat {
        /// The proposed time of the next heartbeat.
        at: Timestamp,
    },
    /// The computation that [`Output::Plan`] requested has finished.
    Planned {
        /// The number from the output.
        number: u64,
    },
    /// The driver has sent a heartbeat again under new numbers, as [`crate::Repeater`] specifies (R-MEM-10).
    HeartbeatRepeated {
        /// The message number of the original heartbeat.
        original: MessageNumber,
        /// The message number of the last repetition.
        number: MessageNumber,
        /// The sequence number of the last repetition.
        sequence: u64,
    },
    /// A valid configuration was installed. Unlike [`Input::Reconfigured`], this input specifies whether its resources
    /// replace those of the cluster.
    Installed {
        /// The installed configuration.
        config: Box<hearth_config::Config>,
        /// Whether its resources replace those that the cluster runs.
        precedence: crate::ReloadPrecedence,
    },
    /// The configuration files that [`Output::InstallVersion`] requested could not be installed.
    InstallFailed {
        /// The number of the version.
        number: u64,
        /// The reason for the failure.
        reason: String,
    },
    /// Encrypted bytes for the driver of a peer, which gets [`Output::FromPeer`]. They may be lost.
    ToPeer {
        /// The peer.
        node: NodeName,
        /// The encrypted frame to send.
        payload: Vec<u8>,
    },
    /// A check of [`Output::RunChecks`] has produced its first result, or a different one.
    CheckResult {
        /// The check as it is written in haresources.
        name: String,
        /// The result of the node check. An error holds the reason for the failure.
        result: Result<(), String>,
    },
    /// The groups whose readiness tests are failing on this node.
    Readiness(crate::FailedTests),
    /// The start of a `check::` is waiting for its service, or a started resource for the package manager; or that wait has ended.
    StartWaiting {
        /// The resource.
        resource: hearth_types::ResourceId,
        /// The latest response, or `None` if the wait has ended.
        reason: Option<String>,
    },
    /// The driver has changed shared files, or has reloaded a service, as the text describes.
    FilesChanged(String),
    /// The state of the local server of a replicated resource has changed.
    Replication {
        /// The replicated resource.
        resource: ResourceId,
        /// The new state.
        report: Box<hearth_types::replication::ReplicationReport>,
    },
    /// A call of [`Output::Notify`] has failed.
    HookFailed {
        /// The path of the hook program.
        program: String,
        /// A description of the failed hook call, with the reason for the failure.
        text: String,
    },
    /// A result of the driver's work on [`crate::Controller::address_duties`].
    Address(crate::AddressReport),
    /// The driver's periodic test of the state disk is overdue (true), or has finally completed (false).
    DiskHung(bool),
    /// A hook of the group with these members was removed from the configuration. The response is
    /// [`Output::MembersStopped`].
    WatchMembers(std::collections::BTreeSet<ResourceId>),
    /// The result of an [`Output::Review`].
    Reviewed(crate::ConditionReport),
    /// The history that the previous daemon has saved, or an empty one. Without this input, the node keeps no outage records, and
    /// emits neither [`Output::SaveOutages`] nor [`Output::Review`].
    OutageHistory(crate::OutageHistory),
    /// The facts about the host have changed.
    Host(crate::HostFacts),
    /// Several operations have finished. This input has the effect of an [`Input::Watched`] for each of `watched` and
    /// an [`Input::OpFinished`] for each of `results`, but costs one evaluation and one message to the DC.
    OpsFinished {
        /// The resources that the driver now watches itself.
        watched: Vec<ResourceId>,
        /// The results, in the order in which the operations finished.
        results: Vec<OpResult>,
    },
    /// The driver has nothing left to do for an [`Output::InstallVersion`]. Any [`Input::Installed`] for that version precedes
    /// this input.
    InstallFinished {
        /// The id of the version.
        id: u64,
    },
    /// This node has no results of readiness tests until the next [`Input::Readiness`].
    ReadinessUnknown,
    /// A round of probes for third machines has ended (R-MEM-11). The driver of a pair, or of a cluster with `quorum no`,
    /// probes from its start, at the pace of [`Output::ProbeThirdMachines`].
    ThirdMachinesProbed(ThirdMachineProbe),
}

/// The result of one round of ARP or ND requests to the default routers and to recent neighbours on the service network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ThirdMachineProbe {
    /// A machine has answered that is not a node of the cluster.
    Answered,
    /// Only machines that might be a peer have answered. They show that the network works, but their later silence
    /// does not show that it has failed.
    Ambiguous,
    /// Nobody has answered, although this node has a default router, or a machine has answered earlier.
    Unanswered,
    /// Nobody has answered, and no answer was expected.
    NoTarget,
}

/// The carrier state of a network interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Carrier {
    /// The interface has carrier.
    Up,
    /// The interface has no carrier, does not exist, or is administratively down.
    Down,
    /// The interface has no underlying physical port, so it provides no evidence (R-MEM-7).
    Unknown,
}
