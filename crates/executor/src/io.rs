//! What an executor is told and what it orders.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_cib::{Record, ReportKind};
use hearth_model::graph::Graph;
use hearth_types::{
    AssignmentId, FailurePolicy, GroupId, Incarnation, NodeName, OpAction, OpId, OpRequest, OpResult, ResourceId,
    ResourceSpec, Timestamp,
};
use serde::{Deserialize, Serialize};

use crate::StartedList;

/// What this node may do now (protocol section 3). Before the first one: keep, start nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rights {
    /// It may keep what it holds. When this ends, addresses are shut and stopped at once, all else by [`Policy`].
    pub keep: bool,
    /// It may start, restart and put back what the record assigns to it.
    pub start: bool,
    /// `start` holds only for what has run here since it was assigned: another node may run the rest (R-MEM-6).
    #[serde(default)]
    pub only_again: bool,
    /// Until when `start` holds; none: until told otherwise. Handed on to agents.
    pub not_after: Option<Timestamp>,
}

impl Rights {
    /// Whether `next` says the same as this one at `now`, except until when.
    pub(crate) fn goes_on_as(&self, next: &Rights, now: Timestamp) -> bool {
        let holds = |rights: &Rights| rights.not_after.is_none_or(|end| now < end);
        Rights { not_after: next.not_after, ..*self } == *next && holds(self) && holds(next)
    }
}

/// How this node is to act, from configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// When the right to keep ends, everything is stopped, not only addresses.
    pub stop_all_on_loss: bool,
    /// Kernel lifetime of an address when it is started (R-LEASE-11); none: unlimited.
    pub lifetime: Option<Duration>,
}

/// Circumstances of this node that the cluster state does not show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Context {
    /// The node is shutting down or is not a member. It stops what is not assigned to it, even if that is unmanaged.
    pub is_releasing: bool,
    /// A new resources.crm is being written. Changes wait for it, because it may alter the order or the management modes.
    pub awaits_files: bool,
    /// The node has started in maintenance mode without state, and is not a member yet. Services that it finds keep running.
    #[serde(default)]
    pub is_adopting: bool,
}

/// Why this node does not satisfy the `needs::` checks of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnmetCheck {
    /// This check has no result yet. Running members keep running, but none is started.
    Pending(String),
    /// This check fails. The group is stopped, whatever the cluster state says.
    Failed(String),
}

/// What somebody else, or the kernel, did to an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AddressChange {
    /// Somebody removed it: put back at once (R-TAKE-7).
    Removed,
    /// Its kernel lifetime ran out: not ours any more until the wire is clear (R-LEASE-11).
    Expired,
    /// Somebody changed its lifetime: put right at once.
    LifetimeChanged,
    /// Its interface is gone: put back as soon as there is one ([`ExecutorInput::AddressHome`]), tried once a second.
    InterfaceGone,
}

/// A resource with the parameters that it was started with, for the daemon after us (R-TAKE-4).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartedResource {
    /// As it was started.
    pub spec: ResourceSpec,
    /// Its group, and its place in it from 0: what has left the record is still stopped in order. Of a resource whose
    /// group nobody knows: its own name.
    pub group: Option<GroupId>,
    /// The place.
    pub position: usize,
}

/// A failure that waits for an operator (`on_fail block` and `stop`), for the next daemon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenFailure {
    /// A start has failed, and not a monitor.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_start: bool,
    /// Exit code of the agent.
    pub code: Option<i32>,
    /// In its own words.
    pub message: String,
}

/// Something that happened.
#[derive(Clone, Debug)]
pub enum ExecutorInput<'a> {
    /// The record as it is now. Also when it is another one than before (a rival epoch won).
    RecordChanged(&'a Record),
    /// What this node may do.
    Rights(Rights),
    /// How it is to act.
    Policy(Policy),
    /// The graph of this node's files. It takes effect when the cluster state has the same digest of resources; until then the
    /// previous graph stays in effect.
    Graph {
        /// The graph.
        graph: Graph,
        /// The digest of the resources in the same files.
        digest: u64,
    },
    /// The circumstances of this node.
    Context(Context),
    /// The groups whose `needs::` checks do not all pass on this node.
    UnmetChecks(BTreeMap<GroupId, UnmetCheck>),
    /// The other nodes that can respond to a change of the cluster state, each with its incarnation. Until this is given, all can.
    Peers(BTreeMap<NodeName, Incarnation>),
    /// What follows when something fails while it runs.
    Failing(FailurePolicy),
    /// What had failed under the daemon before us and waits for people, from /run. At most once, before the first record.
    OpenFailures(BTreeMap<ResourceId, OpenFailure>),
    /// An operation ended.
    OpFinished(OpResult),
    /// The kernel's list of addresses changed, and we did not do it.
    AddressChanged {
        /// The address resource.
        resource: ResourceId,
        /// What happened.
        change: AddressChange,
    },
    /// Whether this machine has an interface for an address; assumed until told otherwise.
    AddressHome {
        /// The address resource.
        resource: ResourceId,
        /// Whether there is one.
        present: bool,
    },
    /// All addresses that must not be added because a node already has them, each with the reason.
    ForeignAddresses(BTreeMap<ResourceId, String>),
    /// From the end of the operation that is under way the driver looks after a resource by itself: no look is due until it
    /// says that something is new.
    Watched {
        /// The resource.
        resource: ResourceId,
    },
    /// A process by which a service lives has ended, or a resource that is watched is not as it was: a look at it is due at
    /// once.
    ProcessEnded {
        /// The resource.
        resource: ResourceId,
    },
    /// What the wire says of an address of [`ExecutorOutput::NeedWire`] (R-TAKE-6).
    WireClear {
        /// The address resource.
        resource: ResourceId,
        /// Nobody answers, long enough.
        clear: bool,
        /// Hardware address of the machine that answers.
        answered_by: Option<String>,
    },
    /// What the daemon before us had started, from /run. At most once, before the first record.
    Started {
        /// Its last [`ExecutorOutput::Started`].
        adoptable: Vec<StartedResource>,
    },
    /// The other copies have heard what is about to be done ([`ExecutorOutput::TellCopies`]).
    CopiesTold {
        /// The resource of which they heard.
        resource: ResourceId,
        /// What they heard.
        action: OpAction,
    },
    /// A deadline of [`crate::Executor::next_deadline`] came due.
    Deadline,
    /// Everything is to be stopped in order, for good (R-LEAVE-1).
    StopEverything,
}

/// A report to the DC, repeated by the controller until [`crate::Executor::unconfirmed_reports`] lacks it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutgoingReport {
    /// Its number, for [`hearth_cib::Report::number`].
    pub number: u64,
    /// Of what.
    pub resource: ResourceId,
    /// Highest assignment id applied when it was measured or ordered.
    pub upto: AssignmentId,
    /// What.
    pub what: ReportKind,
}

impl OutgoingReport {
    /// Whether it gives its assignment back, so that another node may start the resource (R-TAKE-1).
    pub fn spends(&self) -> bool {
        matches!(self.what, ReportKind::Stopped | ReportKind::NotRunning | ReportKind::StartFailed { .. })
    }
}

/// Which kind of thing happened, for the name of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NoteKind {
    /// A start is ordered.
    Starting,
    /// A start ended well.
    Started,
    /// A stop is ordered.
    Stopping,
    /// A stop is confirmed.
    Stopped,
    /// A stop is confirmed, but TERM or KILL had to finish it (R-TAKE-8).
    StopForced,
    /// Found running where the record wants it: not touched (R-TAKE-4).
    Adopted,
    /// Found running where the record does not want it.
    FoundRunning,
    /// A probe gave no answer.
    ProbeFailed,
    /// A start failed.
    StartFailed,
    /// A stop failed; it is tried again.
    StopFailed,
    /// It ran, and then not, or not well.
    MonitorFailed,
    /// A start was given up because it is not wanted any more, or not allowed.
    StartCancelled,
    /// It has left for another node while it runs.
    Sent,
    /// It could not be sent, or not be taken in.
    MigrationFailed,
    /// Somebody removed or changed an address.
    AddressDisturbed,
    /// The address is back as it should be.
    AddressRepaired,
    /// A kernel lifetime ran out.
    AddressExpired,
    /// The right to keep what it holds has ended.
    RightsEnded,
    /// Changed parameters were applied without a restart.
    Reloaded,
    /// A reload failed; a restart follows.
    ReloadFailed,
}

/// Something that a person may want to know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    /// What kind.
    pub kind: NoteKind,
    /// The resource; none: all.
    pub resource: Option<ResourceId>,
    /// One sentence.
    pub text: String,
}

/// Something to be done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExecutorOutput {
    /// Run an operation.
    StartOp(OpRequest),
    /// End an operation; its `OpFinished` still comes. What is watched since one that has ended is watched no more.
    CancelOp(OpId),
    /// Tell the DC; to be persisted before it is sent (R-TAKE-1).
    Report(OutgoingReport),
    /// Everything of the record has been probed under this admission, and the record shows all reports of it.
    ProbesDone,
    /// Shut the gate for these addresses at once, and take them away before anything else (R-LEASE-5).
    Shut(Vec<ResourceId>),
    /// Announce an address (R-TAKE-7).
    Announce {
        /// Which.
        resource: ResourceId,
        /// A burst, or one round.
        burst: bool,
    },
    /// The complete set of addresses that must not be started before the wire is clear (R-TAKE-6).
    NeedWire(BTreeSet<ResourceId>),
    /// Why something that is wanted here does not run yet; none: it waits no more.
    Waiting {
        /// The resource.
        resource: ResourceId,
        /// Why.
        reason: Option<String>,
        /// True if the resource should start, and the wait will not end by itself soon.
        blocks_start: bool,
    },
    /// The other copies are to hear of an operation. Before it is done it waits for [`ExecutorInput::CopiesTold`].
    TellCopies {
        /// The copy, or the right to be promoted.
        resource: ResourceId,
        /// A start or a stop.
        action: OpAction,
        /// It is done.
        is_done: bool,
    },
    /// For the timeline.
    Note(Note),
    /// What to write into /run for the daemon after us; replaces what was there.
    Started(StartedList),
    /// The same of what has failed here and waits for people.
    OpenFailures(BTreeMap<ResourceId, OpenFailure>),
}

/// Why a deadline was set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ExecutorTimer {
    /// A stop, start or repair is tried again.
    Retry,
    /// A monitor is due.
    Monitor,
    /// An address is announced again.
    Announce,
}

/// A resource on this node, for the status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LocalState {
    /// Not probed yet.
    Unknown,
    /// Confirmed not running.
    Stopped,
    /// Being started.
    Starting,
    /// Running.
    Started,
    /// Being stopped.
    Stopping,
    /// Found failed; it is being restarted or stopped.
    Failed,
    /// A stop failed; it may be running and is tried again.
    Blocked,
}
