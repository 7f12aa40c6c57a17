//! The outputs of a controller, as plain values.

#[cfg(doc)]
use crate::Input;
use crate::background::Deferred;
use crate::effects::alert::Alert;
use crate::effects::event::Event;
use hearth_api::Reply;
use hearth_config::FenceDevice;
use hearth_ledger::LazyText;
use hearth_scheduler::ComputedPlacement;
use hearth_types::{AlertId, FenceId, FenceTask, LinkId, NodeName, OpId, OpRequest, ResourceId, Timestamp};
use hearth_wire::Message;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// An action for the driver. The order matters: an output that follows an [`Output::Persist`] waits until that write is
/// durable (R-LEDGER-3). [`crate::bypasses_barrier`] lists the exceptions, such as heartbeats and renewals of the
/// address gate.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Output {
    /// Sign and send a message.
    Send {
        /// The link to send on.
        link: LinkId,
        /// The protocol version in which to encode the message (R-WIRE-6).
        version: u8,
        /// The message to sign and send.
        message: Message,
    },
    /// Run a resource operation.
    StartOp(OpRequest),
    /// Cancel an operation. Its [`Input::OpFinished`] still follows. If the operation has already finished, stop the
    /// watch that it began ([`Input::Watched`]).
    CancelOp(OpId),
    /// Send a command to a fence device. [`Input::FenceFinished`] follows unless the command is cancelled.
    Fence {
        /// The id of the command.
        id: FenceId,
        /// The device. The driver takes its secrets from the local configuration files.
        device: Box<FenceDevice>,
        /// The target node.
        node: NodeName,
        /// The fence action.
        task: FenceTask,
        /// The time limit for the command.
        timeout: Duration,
        /// The time of the last packet from the target, or `None` if this incarnation has received none.
        last_packet_at: Option<Timestamp>,
    },
    /// Kill the program of a fence command. Its result is no longer needed.
    CancelFence(FenceId),
    /// Run an alert script for one recipient. [`Input::AlertFinished`] always follows, and nothing waits for it.
    Alert {
        /// The id of this invocation.
        id: AlertId,
        /// The alert to deliver.
        alert: Box<Alert>,
        /// The path of the script.
        program: String,
        /// The recipient to pass to the script.
        recipient: Option<String>,
        /// The time limit for the script.
        timeout: Duration,
    },
    /// Open the address gate for these virtual IPs until `decided_at + hold` at the latest (R-LEASE-8). The driver
    /// chooses the longest timeout that ends no later, even if the host is suspended meanwhile. Does not wait for
    /// [`Output::Persist`].
    GateTick {
        /// The virtual IPs. The same allocation is reused while the set is unchanged, so hundreds cost no more than
        /// one.
        resources: Arc<BTreeSet<ResourceId>>,
        /// The time of the decision, from which `hold` is counted.
        decided_at: Timestamp,
        /// The longest time for which the gate may stay open.
        hold: Duration,
    },
    /// Close the address gate for these virtual IPs at once, and remove them before doing anything else. Does not wait
    /// for [`Output::Persist`].
    CloseGate {
        /// The virtual IPs.
        resources: Vec<ResourceId>,
    },
    /// Renew the kernel lifetime of these virtual IPs (R-LEASE-11). Does not wait for [`Output::Persist`].
    RenewLifetime {
        /// The virtual IPs, shared as in [`Output::GateTick`].
        resources: Arc<BTreeSet<ResourceId>>,
        /// The new lifetime, in whole seconds.
        lifetime: Duration,
        /// The time after which the renewal must not be sent to the kernel.
        not_after: Timestamp,
    },
    /// Ping the watchdog once, unless the ping would reach the device after `not_after`. The first ping opens the
    /// device, which arms it (R-LEASE-7). Does not wait for [`Output::Persist`].
    PetWatchdog {
        /// The device and its requested settings.
        device: hearth_config::WatchdogDevice,
        /// The time at which the permission to ping ends.
        not_after: Timestamp,
    },
    /// Read this node's slot on the shared disk periodically, and write the given state there before each read.
    Slot {
        /// The operation and its disk, or `None` to stop accessing the disk.
        command: Option<crate::lease::fence_slot::SlotCommand>,
    },
    /// Perform an operation on the tiebreaker disk, at once and then periodically.
    Tiebreaker {
        /// The operation and its disk, or `None` to stop accessing the disk.
        command: Option<crate::lease::disk_lock::TiebreakerCommand>,
    },
    /// Close the watchdog, which disarms it.
    CloseWatchdog,
    /// Reset this host at once, without notifying any process, because its resources may be started elsewhere
    /// (R-LEASE-6). Does not wait for [`Output::Persist`]. A failure is reported as [`Input::SelfFenceStatus`].
    ResetSelf {
        /// A description of the resources that did not stop.
        description: String,
    },
    /// Set the complete list of virtual IPs that the address gate filters, and whose kernel events the driver watches.
    /// An address is included as soon as the cluster state names it.
    ConfigureGate {
        /// The address resources.
        resources: Vec<hearth_types::ResourceSpec>,
    },
    /// Probe the network for exactly these virtual IPs every 20 ms, until the next output of this kind (R-TAKE-6). Does
    /// not wait for [`Output::Persist`], so it may precede the [`Output::ConfigureGate`] that names the addresses.
    ProbeAddresses {
        /// The virtual IPs.
        resources: Vec<ResourceId>,
    },
    /// Probe the host addresses of exactly these peers by ARP, ND and ICMP every 20 ms, until the next output of this
    /// kind. Does not wait for [`Output::Persist`].
    ProbePeer {
        /// The peers, each with the addresses to probe.
        nodes: BTreeMap<NodeName, Vec<std::net::IpAddr>>,
    },
    /// Announce virtual IPs by gratuitous ARP or unsolicited neighbour advertisements (R-TAKE-7).
    Announce {
        /// The virtual IPs.
        resources: Vec<ResourceId>,
        /// True for a burst (after a takeover, a healed split or a restored link), false for a single round.
        burst: bool,
    },
    /// Write durably. `state` replaces the state file, and the `log` lines are then appended to the log file.
    Persist {
        /// The number of this write, which is one more than that of the previous write.
        ticket: u64,
        /// The new content of the state file. Writing it truncates the log.
        state: Option<LazyText>,
        /// The lines to append to the log.
        log: Vec<String>,
    },
    /// Write the note in /run that the next daemon with the same boot id reads (R-TAKE-4). The note is not durable, and
    /// no output waits for it.
    WriteBootNote {
        /// The note as JSON.
        text: LazyText,
    },
    /// Store the end of the lease for the next daemon to inherit (R-TAKE-4). This is cheap, and happens at each
    /// renewal. Does not wait for [`Output::Persist`].
    WriteLeaseEnd {
        /// The end of the lease.
        until: Timestamp,
    },
    /// Reply to a request.
    Reply {
        /// The token of the request.
        token: u64,
        /// The reply to send.
        reply: Box<Reply>,
        /// True if further replies with this token will follow.
        more: bool,
    },
    /// Write an event to the log and the timeline.
    Event(Event),
    /// The shutdown is complete, and the daemon may exit.
    Halt {
        /// The reason for the exit.
        reason: String,
    },
    /// Treat these addresses as running if this node has them permanently, except for heartbeat addresses (R-TAKE-14).
    /// Precedes their [`Output::ConfigureGate`] and their probes. The first [`Output::GateTick`] for one puts it under the lease.
    AdoptAddresses {
        /// The address resources.
        resources: Vec<hearth_types::ResourceSpec>,
    },
    /// Install the files of the latest version, unless that has been done (R-JOIN-6).
    InstallVersion {
        /// The configuration version to install.
        version: hearth_types::ConfigVersion,
        /// The digest for [`crate::ReloadPrecedence::Over`].
        base: u64,
    },
    /// Deliver to the driver an encrypted frame that a peer's driver sent with [`Input::ToPeer`].
    FromPeer {
        /// The peer.
        node: NodeName,
        /// The encrypted frame.
        payload: Vec<u8>,
    },
    /// Run exactly these node checks from now on, and report each change as [`Input::CheckResult`].
    RunChecks {
        /// The checks, keyed by their text in haresources.
        checks: BTreeMap<String, hearth_types::resource::check::CheckSchedule>,
    },
    /// Give the local server of a replicated resource this duty, and report each change of its state as
    /// [`Input::Replication`].
    Replicate {
        /// The replicated resource.
        resource: Box<hearth_types::ResourceSpec>,
        /// The duty, which replaces the previous one.
        duty: Box<hearth_types::replication::ReplicationDuty>,
    },
    /// Call the hooks of a group, after all earlier calls. A failure is reported as [`Input::HookFailed`].
    Notify(Box<crate::HookNotification>),
    /// Compute a placement on another thread, and then send [`Input::Planned`].
    #[serde(skip_deserializing)]
    Plan {
        /// The number to return in [`Input::Planned`].
        number: u64,
        /// The placement of every group according to resources.crm.
        #[serde(skip)]
        placements: Deferred<ComputedPlacement>,
    },
    /// Compute the reply to a request on another thread, and then send it to the client.
    #[serde(skip_deserializing)]
    ReplyLater {
        /// The token of the request.
        token: u64,
        /// The reply to compute and send.
        #[serde(skip)]
        reply: Deferred<Reply>,
        /// True if further replies with this token will follow.
        more: bool,
    },
    /// Compute a review of the findings on another thread, and send its report as [`Input::Reviewed`]. A newer review replaces it.
    #[serde(skip_deserializing)]
    Review(#[serde(skip)] Deferred<crate::Review>),
    /// Store this history for the next daemon, in place of any earlier one.
    SaveOutages(crate::OutageHistory),
    /// Call the removed hooks of these resources for the last time, because none of the resources is running on this
    /// node. This is the response to [`Input::WatchMembers`].
    MembersStopped(std::collections::BTreeSet<ResourceId>),
    /// Probe for third machines with these settings, until the next output of this kind (R-MEM-11). A shorter interval
    /// begins with a round at once. Does not wait for [`Output::Persist`].
    ProbeThirdMachines {
        /// The time between two rounds. Before the first output, it is [`crate::THIRD_MACHINE_INTERVAL`].
        interval: Duration,
        /// The known addresses of the peers. A machine that has one of them is no third machine.
        peer_addresses: Vec<std::net::IpAddr>,
    },
    /// Pass these properties of [`hearth_api::WEIGHT_SET`] to the directors.
    SetWeights(BTreeMap<String, String>),
}
