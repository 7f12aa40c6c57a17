//! The outputs of a controller, as plain values.

#[cfg(doc)]
use crate::Input;
use crate::effects::alert::Alert;
use crate::effects::event::Event;
use crate::later::Later;
use hearth_config::FenceDevice;
use hearth_control::Reply;
use hearth_ledger::Draft;
use hearth_scheduler::Wished;
use hearth_types::{AlertId, FenceId, FenceTask, LinkId, NodeName, OpId, OpRequest, ResourceId, Timestamp};
use hearth_wire::Message;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// An action for the driver. The order matters: every output that follows an [`Output::Persist`] waits until it is
/// durable, except heartbeats and gate ticks (R-LEDGER-3).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Output {
    /// Sign and send.
    Send {
        /// On which link.
        link: LinkId,
        /// In which wire version (R-WIRE-6).
        version: u8,
        /// The message.
        message: Message,
    },
    /// Run an operation.
    StartOp(OpRequest),
    /// End an operation; its `OpFinished` still comes. What is watched since one that has ended is watched no more.
    CancelOp(OpId),
    /// Tell a fence device to do something to a machine; `FenceFinished` always comes.
    Fence {
        /// Its number.
        id: FenceId,
        /// Which device. What is secret of it, the driver has from its own files.
        device: Box<FenceDevice>,
        /// Which machine.
        node: NodeName,
        /// The fence action.
        task: FenceTask,
        /// How long it may take.
        timeout: Duration,
        /// When that machine was last heard; none: never in this run.
        heard_at: Option<Timestamp>,
    },
    /// Run the script of an alert for one recipient; `AlertFinished` always comes, and nothing waits for it.
    Alert {
        /// Number of the run.
        id: AlertId,
        /// The alert to deliver.
        alert: Box<Alert>,
        /// The script.
        program: String,
        /// Its recipient.
        recipient: Option<String>,
        /// How long it may take.
        timeout: Duration,
    },
    /// Let these addresses answer for `hold` from `decided_at` (R-LEASE-8). The driver picks the longest mark that ends
    /// no later, also where the machine sleeps on the way. Overtakes Persist.
    GateTick {
        /// Addresses, the same list again while nothing has changed: hundreds cost no more than one.
        resources: Arc<BTreeSet<ResourceId>>,
        /// When it was decided.
        decided_at: Timestamp,
        /// For how long at most.
        hold: Duration,
    },
    /// Shut the gate for these addresses at once, and take the addresses away before anything else. Overtakes Persist.
    GateShut {
        /// Addresses.
        resources: Vec<ResourceId>,
    },
    /// Renew the kernel lifetime of these addresses (R-LEASE-11). Overtakes Persist.
    RenewLifetime {
        /// Addresses, as in [`Output::GateTick`].
        resources: Arc<BTreeSet<ResourceId>>,
        /// Lifetime in whole seconds.
        lifetime: Duration,
        /// Not sent after this moment.
        not_after: Timestamp,
    },
    /// Pet the watchdog once, unless it is later than `not_after` when that reaches the device; the first pet opens it,
    /// which arms it (R-LEASE-7). Overtakes Persist.
    PetWatchdog {
        /// Which, and what it is asked for.
        device: hearth_config::WatchdogDevice,
        /// End of the right to.
        not_after: Timestamp,
    },
    /// Look at this machine's slot on a shared disk, again and again, and state this there before each look; none: there
    /// is none any more.
    Slot {
        /// The operation and its disk.
        order: Option<crate::lease::fence_slot::SlotOrder>,
    },
    /// Ask the disk of the tiebreaker for that, at once and then again and again; none: there is none any more.
    Tiebreaker {
        /// The operation and its disk.
        order: Option<crate::lease::disk_claim::TiebreakerOrder>,
    },
    /// Close the watchdog, so that it resets nothing any more.
    CloseWatchdog,
    /// Reset this machine at once, without a word to anything that runs on it: what it holds may run elsewhere (R-LEASE-6).
    /// Overtakes Persist; if it fails, `SelfFenceSeen` comes.
    ResetSelf {
        /// A description of the resources that did not stop.
        what: String,
    },
    /// The complete set of addresses that the gate must hold from now on (made when the record names them), and all
    /// resources whose kernel events are watched.
    Guard {
        /// Address resources.
        resources: Vec<hearth_types::ResourceSpec>,
    },
    /// Ask the wire for these addresses, every 20 ms, until told otherwise; the complete set (R-TAKE-6). Overtakes
    /// Persist, so it may come before the `Guard` that names them.
    AskWire {
        /// Addresses.
        resources: Vec<ResourceId>,
    },
    /// Ask the peer's own addresses by ARP, ND and ICMP, every 20 ms, until told otherwise; the complete set. Overtakes Persist.
    ProbePeer {
        /// Peers with the addresses that ha.cf names for them.
        nodes: BTreeMap<NodeName, Vec<std::net::IpAddr>>,
    },
    /// Announce addresses: gratuitous ARP, unsolicited NA (R-TAKE-7).
    Announce {
        /// Addresses.
        resources: Vec<ResourceId>,
        /// A burst (taken, healed, link up) or one round.
        burst: bool,
    },
    /// Make durable. `state` replaces the state file; `log` lines are appended to the ledger's log after it.
    Persist {
        /// Rises by one.
        ticket: u64,
        /// New content of the state file; truncates the log.
        state: Option<Draft>,
        /// Lines to append to the log.
        log: Vec<String>,
    },
    /// Note in /run, readable by the next daemon with the same boot id (R-TAKE-4): volatile, never waited for.
    Volatile {
        /// JSON text.
        text: Draft,
    },
    /// The end of the lease that the next daemon inherits (R-TAKE-4); written at each tick, cheap. Overtakes Persist.
    VolatileLease {
        /// End of the right.
        until: Timestamp,
    },
    /// Change the list of nodes in ha.cf and read the files again, or, without `commit`, say whether that would go;
    /// `ListChanged` always comes.
    ChangeList {
        /// Its number.
        id: u64,
        /// The change of the node list.
        change: hearth_config::ListChange,
        /// To do it.
        commit: bool,
    },
    /// Write resources.crm, with the fence devices that stand there now, and read the files again; `ListChanged` comes if that
    /// fails.
    WriteResources {
        /// Its number.
        id: u64,
        /// The text without fence devices.
        text: String,
    },
    /// Answer a request. `more`: further replies with this token follow.
    Reply {
        /// Token of the request.
        token: u64,
        /// The answer.
        reply: Box<Reply>,
        /// Whether more follow.
        more: bool,
    },
    /// Something happened that a person may want to know; goes to log and timeline.
    Event(Event),
    /// The daemon is done and may exit.
    Halt {
        /// Why.
        reason: String,
    },
    /// Treat these addresses as running if this node has them permanently, except for heartbeat addresses (R-TAKE-14).
    /// Precedes their [`Output::Guard`] and their probes. The first [`Output::GateTick`] for one puts it under the lease.
    AdoptAddresses {
        /// Address resources.
        resources: Vec<hearth_types::ResourceSpec>,
    },
    /// Install the files of the latest version, unless that has been done (R-JOIN-6).
    InstallVersion {
        /// The version.
        version: hearth_types::ConfigVersion,
        /// The digest for [`crate::Precedence::Over`].
        base: u64,
    },
    /// The bytes of a peer's [`Input::ToPeer`].
    FromPeer {
        /// The peer.
        node: NodeName,
        /// The bytes.
        payload: Vec<u8>,
    },
    /// Run exactly these node checks from now on, and report each change as [`Input::CheckResult`].
    RunChecks {
        /// The checks by their words in haresources.
        checks: BTreeMap<String, hearth_types::resource::check::Schedule>,
    },
    /// Call the hooks of a group, after all earlier calls. A failure is reported as [`Input::HookFailed`].
    Notify(Box<crate::Notification>),
    /// Make this on another thread, then say [`Input::Planned`].
    #[serde(skip_deserializing)]
    Plan {
        /// Its number.
        number: u64,
        /// Where resources.crm puts every group.
        #[serde(skip)]
        wished: Later<Wished>,
    },
    /// As [`Output::Reply`], to be made on another thread.
    #[serde(skip_deserializing)]
    ReplyLater {
        /// Token of the request.
        token: u64,
        /// The answer.
        #[serde(skip)]
        reply: Later<Reply>,
        /// Whether more follow.
        more: bool,
    },
    /// Give the former hooks of these resources their last call: none of them is running here. Follows [`Input::WatchMembers`].
    MembersStopped(std::collections::BTreeSet<ResourceId>),
}
