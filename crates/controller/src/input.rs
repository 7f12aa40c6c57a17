//! The inputs of a controller, as plain values.

#[cfg(doc)]
use crate::Output;
use hearth_control::Request;
use hearth_executor::AddressChange;
use hearth_types::{AlertId, FenceId, LinkId, MessageNumber, NodeName, OpResult, ResourceId, Timestamp};
use hearth_wire::{Message, RefusalKind};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Something that happened.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "packets are the common case: a box for each costs more than the room")]
pub enum Input {
    /// A packet that was authenticated and decoded at the edge (`hearth-wire`), so that keys never reach a recording.
    Packet {
        /// On which of this node's links it came in; the sender's number for it may be another.
        link: LinkId,
        /// What it says.
        message: Message,
        /// Bytes on the wire, for statistics.
        size: u32,
        /// When the kernel received it, on our clock; equal to `now` where unknown.
        received_at: Timestamp,
    },
    /// Packets refused at the edge since the last such input (R-WIRE-1).
    Refused {
        /// On which link.
        link: LinkId,
        /// Why, in words of the wire crate.
        reason: String,
        /// From where.
        source: String,
        /// How many.
        count: u64,
    },
    /// A medium was opened, failed, disappeared or came back.
    LinkChanged {
        /// Which.
        link: LinkId,
        /// None: open. Else why not.
        trouble: Option<String>,
    },
    /// Carrier of an interface (its lowest physical port, R-MEM-7). Sent for every interface at start and on change.
    CarrierChanged {
        /// Interface.
        interface: String,
        /// What is known.
        carrier: Carrier,
    },
    /// On which interface this machine would serve an address; sent at start and on change.
    AddressHome {
        /// The address resource.
        resource: ResourceId,
        /// Interface, none if the machine has none for it.
        interface: Option<String>,
    },
    /// All virtual IPs that this node has although Hearth did not add them; sent on change, before the addresses are probed.
    ForeignAddresses(BTreeMap<ResourceId, crate::ForeignAddress>),
    /// An ICMP echo answer with our payload.
    PingAnswered {
        /// Name of the target or group.
        target: String,
        /// When the answered request was sent.
        sent_at: Timestamp,
        /// Which machine of a group answered; none where the target is a single one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        from: Option<std::net::IpAddr>,
    },
    /// An operation ended.
    OpFinished(OpResult),
    /// After an operation on it, which is told next, the driver asks by itself whether the resource stays as it is, and says so
    /// when it does not (`ProcessEnded`): no monitor has to be ordered.
    Watched {
        /// The resource.
        resource: ResourceId,
    },
    /// An order to a fence device ended ([`Output::Fence`]).
    FenceFinished {
        /// Which.
        id: FenceId,
        /// What it said: it is done, or it is not known to be.
        result: Result<String, String>,
        /// How long it took.
        took: Duration,
    },
    /// The timeouts that the fence agents' meta-data ask for: the value for [`hearth_config::Fencing::advised`].
    FenceTimeouts(std::collections::BTreeMap<String, hearth_config::ActionTimeouts>),
    /// The wall clock, at the start and whenever it was set. It dates failures for display, and orders contrary commands in a merge.
    WallClock {
        /// Wall time at which the node's own clock was zero, in milliseconds since 1970.
        boot_ms: u64,
    },
    /// The script of an alert ended ([`Output::Alert`]).
    AlertFinished {
        /// Which run.
        id: AlertId,
        /// What it said last, if it ended with 0; else why it is not known to have told anybody.
        result: Result<String, String>,
        /// How long it took, from the order on.
        took: Duration,
    },
    /// The wire was asked for all of these in one round ([`Output::AskWire`]).
    WireRound {
        /// The address resources.
        resources: Vec<ResourceId>,
    },
    /// The wire was asked for one address alone, as older recordings have it.
    WireAsked {
        /// The address resource.
        resource: ResourceId,
    },
    /// Another machine has shown that it is alive and has an address (R-TAKE-18).
    WireAnswered {
        /// The address resource.
        resource: ResourceId,
        /// Its hardware address.
        hardware: String,
        /// Whether the evidence is an echo reply, and not an ARP reply or a neighbour advertisement.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_echo: bool,
    },
    /// The wire could not be asked.
    WireTrouble {
        /// The address resource.
        resource: ResourceId,
        /// Why not.
        trouble: String,
    },
    /// An address of the peer answered ARP, ND or ICMP while we probed it ([`Output::ProbePeer`]).
    PeerAnswered {
        /// The peer.
        node: NodeName,
        /// The hardware address that answered; `None` for an echo reply that may have been routed.
        #[serde(default)]
        hardware: Option<String>,
        /// Whether the evidence is an echo reply, and not an ARP reply or a neighbour advertisement.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_echo: bool,
    },
    /// The kernel's list of addresses changed, and we did not do it.
    AddressChanged {
        /// The address resource.
        resource: ResourceId,
        /// What happened.
        change: AddressChange,
    },
    /// The gate as it was seen.
    GateSeen {
        /// Whether table, chains and sets are whole.
        whole: bool,
        /// What is wrong.
        trouble: Option<String>,
    },
    /// The watchdog was armed, and what its driver says; or it could not be, or has failed: why (R-LEASE-7).
    WatchdogSeen(Result<hearth_wire::Watchdog, String>),
    /// Whether this machine could be reset by [`Output::ResetSelf`], told at the start and after a reload where ha.cf asks for
    /// it; or why it was not reset.
    SelfFenceSeen(Result<(), String>),
    /// A look at this machine's slot on the shared disk: good, or why not ([`Output::Slot`]).
    SlotSeen(Result<crate::lease::fence_slot::SlotSeen, String>),
    /// What the disk of the tiebreaker says, or why it says nothing ([`Output::Tiebreaker`]).
    TiebreakerSeen(Result<crate::lease::disk_claim::TiebreakerSeen, String>),
    /// Everything up to that ticket is durable.
    Persisted {
        /// Ticket of [`Output::Persist`].
        ticket: u64,
    },
    /// Writing failed; the voter stops, the heartbeats do not (R-LEDGER-3).
    PersistFailed {
        /// Ticket of [`Output::Persist`], or 0 for the driver's regular test of the disk.
        ticket: u64,
        /// Why.
        error: String,
    },
    /// Somebody asked over the control socket.
    Request {
        /// To be repeated in [`Output::Reply`].
        token: u64,
        /// What.
        request: Request,
        /// Who: user name or uid.
        by: String,
    },
    /// A packet of that peer came from this address: where it can be asked whether it is still there.
    PeerAddress {
        /// The peer.
        node: NodeName,
        /// One of its own addresses.
        address: std::net::IpAddr,
    },
    /// Whoever waited for answers to a request is gone.
    RequestEnded {
        /// Token of the request.
        token: u64,
    },
    /// The files were read again and are good.
    Reconfigured(Box<hearth_config::Config>),
    /// The files were changed, or could be ([`Output::ChangeList`]).
    ListChanged {
        /// Its number.
        id: u64,
        /// The first digest of the files with the change; else why not, for people. A daemon that changed them has been told
        /// of the new ones before.
        result: Result<u64, String>,
    },
    /// A deadline of [`crate::Controller::next_deadline`] came due.
    Deadline,
    /// The supervisor or system asks for an orderly stop.
    Shutdown {
        /// Who asked: `SIGTERM`, `hearth stop` ...
        by: String,
    },
    /// Whether any medium is open: with none nothing can be heard. Told when it changes; at the start they are about to be.
    Listening(bool),
    /// A packet was refused that says that it is of that peer. Nothing is proven, but whoever sends it may be that one, with
    /// another key; told again while they come (R-MEM-6).
    PeerRefused {
        /// The peer.
        node: NodeName,
        /// From where; none: over a serial line.
        address: Option<std::net::IpAddr>,
        /// Why.
        reason: RefusalKind,
    },
    /// A process by which a service lives has ended, or a resource that is watched is not as it was.
    ProcessEnded {
        /// The resource.
        resource: ResourceId,
    },
    /// The next heartbeat is due then, if that is sooner, and the others follow from there: a peer beats so.
    Rhythm {
        /// When.
        at: Timestamp,
    },
    /// What [`Output::Plan`] asked for is made.
    Planned {
        /// Its number.
        number: u64,
    },
    /// A heartbeat went out again under other numbers, as [`crate::Repeater`] says (R-MEM-10).
    Repeated {
        /// Its own number.
        of: MessageNumber,
        /// That of its last repetition.
        number: MessageNumber,
        /// The sequence number of that.
        sequence: u64,
    },
    /// A batch of idle heartbeats. Found only in recordings of an older release; causes no output.
    Pulsed(crate::Pulsed),
    /// Like [`Input::Reconfigured`], with an explicit precedence.
    Installed {
        /// The configuration.
        config: Box<hearth_config::Config>,
        /// Whether its resources replace those that the cluster runs.
        precedence: crate::Precedence,
    },
    /// The files of [`Output::InstallVersion`] are not in effect.
    NotInstalled {
        /// The number of the version.
        number: u64,
        /// Why.
        reason: String,
    },
    /// Encrypted bytes for the driver of a peer, which gets [`Output::FromPeer`]. They may be lost.
    ToPeer {
        /// The peer.
        node: NodeName,
        /// The bytes.
        payload: Vec<u8>,
    },
    /// A check of [`Output::RunChecks`] has its first result, or another one.
    CheckResult {
        /// Its word in haresources.
        name: String,
        /// The error is the reason for the failure.
        result: Result<(), String>,
    },
    /// A call of [`Output::Notify`] has failed.
    HookFailed {
        /// The program.
        program: String,
        /// The call and the reason.
        text: String,
    },
    /// A result of the driver's work on [`crate::Controller::address_duties`].
    Address(crate::AddressReport),
    /// The driver's regular test of the state disk is overdue (true), or has ended after all (false).
    DiskHung(bool),
    /// A hook of the group with these members has left the files. The response is [`Output::MembersStopped`].
    WatchMembers(std::collections::BTreeSet<ResourceId>),
    /// The driver, which follows the status, asks for an alert about a condition.
    Condition {
        /// The condition.
        condition: crate::Condition,
        /// False if it has ended.
        holds: bool,
        /// The text of the alert.
        text: String,
    },
}

/// Carrier of an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Carrier {
    /// Present.
    Up,
    /// Absent, or the interface is gone or set down.
    Down,
    /// There is no physical port below: no evidence (R-MEM-7).
    Unknown,
}
