//! The queue of scheduled events, ordered by time.

use hearth_api::Request;
use hearth_controller::{SlotRead, TiebreakerResponse};
use hearth_types::{AlertId, FenceId, LinkId, OpAction, OpId, ResourceId, ResourceSpec, Timestamp};
use hearth_wire::Message;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;
use std::time::Duration;

/// The contents of a packet in transit.
#[derive(Clone, Debug)]
pub enum PacketPayload {
    /// A message with its wire version (R-WIRE-6), for layouts that do not simulate encoding and authentication.
    Plain(u8, Message),
    /// An encoded and authenticated packet.
    Sealed(Vec<u8>),
    /// A plain message that was corrupted in transit.
    Corrupted,
}

/// An event that is scheduled to happen in the simulation.
#[derive(Clone, Debug)]
pub enum SimEvent {
    /// A packet arrives.
    Packet { from: usize, to: usize, link: LinkId, payload: PacketPayload, replayed: Option<Timestamp> },
    /// A disk write completes.
    WriteCompletes { node: usize, incarnation: u64 },
    /// An agent operation ends.
    OpDone { node: usize, key: u64 },
    /// A daemon handles the results of operations that have queued up.
    ResultsDue { node: usize },
    /// A driver runs the checks, hooks and calls to providers that are due.
    Duties { node: usize, incarnation: u64 },
    /// The servers of the replicated resource and their drivers work.
    DatabaseTick,
    /// A provider carries out a node's request for an address.
    AddressArrives { ip: std::net::IpAddr, node: usize },
    /// A driver has looked up the interfaces of the virtual IPs in the cluster state.
    InterfacesFound { node: usize, incarnation: u64, addresses: Vec<ResourceId> },
    /// A driver tries to install the latest version of the files.
    Install { node: usize, incarnation: u64 },
    /// A driver repeats a monitor or probe by itself.
    DriverCheck(DriverMonitor),
    /// A node probes the network for addresses and peers.
    Probe { node: usize },
    /// A node pings its ping targets.
    Ping { node: usize, incarnation: u64 },
    /// A round of probes for third machines ends, unless it was abandoned.
    RoundEnds { node: usize, round: u64 },
    /// The answer of a third machine arrives.
    ThirdMachineAnswers { node: usize, incarnation: u64 },
    /// The kernel lifetime of an address may have ended.
    AddressExpiry { node: usize, resource: ResourceId },
    /// The duplicate of a node sends a heartbeat.
    DuplicateHeartbeat { node: usize },
    /// A node's watchdog is checked for expiry.
    Watchdog { node: usize },
    /// A daemon is notified that its watchdog is armed.
    WatchdogArmed { node: usize, incarnation: u64 },
    /// A power switch carries out an operator's power cycle.
    PowerCycled { node: usize },
    /// A power switch carries out a fence command. A node that has no power stays off.
    Fenced { node: usize },
    /// The retries of a node's fence agent reach the power switch of `target`.
    FenceDelivered { node: usize, incarnation: u64, id: FenceId, target: usize },
    /// A power strip switches one supply of a node.
    StripSwitches { node: usize, side: usize, on: bool },
    /// A fence device responds.
    FenceResponse { node: usize, incarnation: u64, id: FenceId, result: Result<String, String>, duration: Duration },
    /// A daemon reads its slot on the shared disk.
    SlotPoll { node: usize, incarnation: u64 },
    /// The result of a slot read reaches the daemon.
    SlotResult { node: usize, incarnation: u64, result: Result<SlotRead, String> },
    /// A daemon begins an attempt on the disk lock. Only the latest wakeup counts.
    LockAttempt { node: usize, incarnation: u64, wakeup: u64 },
    /// A daemon makes the next disk access of its current attempt on the disk lock.
    LockAccess { node: usize, incarnation: u64 },
    /// The result of an attempt on the disk lock reaches the daemon.
    LockResult { node: usize, incarnation: u64, result: Result<TiebreakerResponse, String> },
    /// A fence command that uses the shared disk times out.
    PillTimeout { node: usize, incarnation: u64, id: FenceId },
    /// An alert script has exited.
    AlertDone { node: usize, incarnation: u64, id: AlertId },
    /// The driver continues a `hearth node add` or `hearth node remove`.
    ChangeNodeList(Box<crate::node_list::NodeListTransaction>),
    /// A node that was reset has booted.
    Boot { node: usize },
    /// A booting node raises or drops the link of the direct cable.
    BootFlap { node: usize, is_up: bool },
    /// A daemon's planning thread has finished.
    Planned { node: usize, incarnation: u64, number: u64 },
    /// A driver has computed a review of the findings.
    Reviewed { node: usize, incarnation: u64, report: hearth_controller::ConditionReport },
    /// A thawed daemon begins to process its backlog.
    Wake { node: usize, incarnation: u64 },
    /// A mutant issues a request, and repeats it `remaining` more times.
    RepeatRequest { node: usize, request: Request, remaining: u32 },
}

/// A heap entry: the time of an event, and the index of the slot that stores the event. `sequence` is unique, and
/// breaks ties.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct QueueEntry {
    at: Timestamp,
    sequence: u64,
    slot: usize,
}

/// The scheduled events. Events with the same time happen in the order in which they were scheduled.
#[derive(Clone, Default)]
pub struct EventQueue {
    heap: BinaryHeap<Reverse<QueueEntry>>,
    sequence: u64,
    /// The events themselves, kept outside the heap so that they need not be moved.
    slots: Vec<Option<SimEvent>>,
    free_slots: Vec<usize>,
}

impl EventQueue {
    /// Schedules an event at the time `at`.
    pub fn push(&mut self, at: Timestamp, event: SimEvent) {
        self.sequence += 1;
        let slot = match self.free_slots.pop() {
            Some(slot) => {
                self.slots[slot] = Some(event);
                slot
            }
            None => {
                self.slots.push(Some(event));
                self.slots.len() - 1
            }
        };
        self.heap.push(Reverse(QueueEntry { at, sequence: self.sequence, slot }));
    }

    /// Returns the time of the next event.
    pub fn next_at(&self) -> Option<Timestamp> {
        self.heap.peek().map(|Reverse(item)| item.at)
    }

    /// Removes and returns the next event.
    pub fn pop(&mut self) -> Option<SimEvent> {
        let Reverse(QueueEntry { slot, .. }) = self.heap.pop()?;
        self.free_slots.push(slot);
        self.slots[slot].take()
    }
}

/// A monitor or probe that a driver repeats.
#[derive(Clone, Debug)]
pub struct DriverMonitor {
    /// The node on which the monitor runs.
    pub node: usize,
    /// The incarnation of the daemon for which the monitor runs.
    pub incarnation: u64,
    /// The simulator's key of the operation after which this monitor began. The monitor stops once a later operation on
    /// the resource replaces that key.
    pub key: u64,
    /// The daemon's id of the operation after which this monitor began.
    pub id: OpId,
    /// A monitor for a running resource, or a probe for a stopped one.
    pub action: OpAction,
    /// The resource that is checked.
    pub spec: Arc<ResourceSpec>,
}
