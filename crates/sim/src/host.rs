//! A simulated host: its kernel, disk, agents, clock and cables, and the driver of its daemon.

use crate::act::SwitchMode;
use crate::agent::{Agents, RunningOp};
use crate::clock::Clock;
use crate::disk::Disk;
use crate::disk_state::SharedDiskAccess;
use crate::duty_state::{DutyDriver, ExternalPrograms};
use crate::kernel::Kernel;
use crate::layout::{SERVICE_LINK, ms};
use crate::rng::Rng;
use crate::third_machines::ThirdMachineProber;
use crate::versions::{Installation, VersionStore};
use crate::world::results::PendingResults;
use hearth_api::{Reply, Status};
use hearth_config::Config;
use hearth_controller::{Controller, Event, Input, InvariantChecker, PersistBarrier};
use hearth_types::{EpochName, LinkId, NodeName, ResourceId, Timestamp};
use hearth_wire::KeyRing;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The epoch and membership that a node announced in its latest heartbeat.
#[derive(Clone, Debug, PartialEq)]
pub struct AnnouncedEpoch {
    /// The node's epoch, if it has one.
    pub epoch: Option<EpochName>,
    /// The number of voters in that epoch.
    pub voters: usize,
    /// True if the node has joined the cluster.
    pub is_member: bool,
}

/// An event of a daemon, with its time and origin.
#[derive(Clone, Debug)]
pub struct LoggedEvent {
    /// The real time at which the event was emitted.
    pub at: Timestamp,
    /// The incarnation of the daemon that emitted the event.
    pub incarnation: u64,
    /// The event as the controller emitted it.
    pub event: Event,
}

/// The simulated hardware and operating system of one node.
#[derive(Clone)]
pub struct Host {
    /// The configuration files on the host.
    pub config: Config,
    /// True if the daemon is started with `--adopt`.
    pub adopts: bool,
    /// True if another cluster manager has run on the host since its boot.
    pub had_other_manager: bool,
    /// The variant of the configuration files.
    pub variant: usize,
    /// The list of nodes in the configuration that the daemon has loaded.
    pub node_list: Vec<NodeName>,
    /// The time at which `node_list` last changed.
    pub node_list_since: Timestamp,
    /// The link of each of the daemon's heartbeat paths, in the same order.
    pub path_links: Vec<usize>,
    /// A bit set of the peers whose heartbeats to this node have announced an epoch. A bit is valid only if it is also
    /// set in `peers_seen_since_boot`.
    pub epoch_announcers: u128,
    /// The first epoch without a predecessor that the node was in, even if it has lost its state since.
    pub first_epoch: Option<EpochName>,
    /// The daemon's state machine; `None` while no daemon is running.
    pub controller: Option<Controller>,
    /// The host's boot-time clock.
    pub clock: Clock,
    /// The number of daemon starts on this host, which identifies the current daemon.
    pub incarnation: u64,
    /// True if the host has power.
    pub powered: bool,
    /// True if all processes are frozen.
    pub frozen: bool,
    /// The time at which the hypervisor paused the host, while it is paused.
    pub paused_at: Option<Timestamp>,
    /// True if the daemon has shut down cleanly.
    pub halted: bool,
    /// The real time since which the daemon has been dead or frozen.
    pub absent_since: Option<Timestamp>,
    /// True if the daemon was thawed but has not processed its backlog yet.
    pub is_waking: bool,
    /// The inputs that have queued up while the daemon was frozen.
    pub backlog: VecDeque<Input>,
    pub(crate) pending_results: PendingResults,
    /// The time at which the host was last thawed or resumed.
    pub thawed_at: Timestamp,
    /// The real time of the daemon's next deadline.
    pub deadline: Option<Timestamp>,

    /// The local disk.
    pub disk: Disk,
    /// The outputs that are held back until a write is durable.
    pub barrier: PersistBarrier,
    /// The note that the daemon keeps in /run for its successor.
    pub boot_note: Option<String>,
    /// The end of the lease, as stored in /run.
    pub stored_lease_end: Option<Timestamp>,
    /// The real time at which the watchdog resets the host unless it is petted; `None` if it is not armed.
    pub reset_at: Option<Timestamp>,
    /// The last incarnation that was notified that the watchdog is armed.
    pub armed_incarnation: u64,

    /// The host's access to the shared disk.
    pub slot: SharedDiskAccess,
    /// The number of times that the host was powered on.
    pub boots: u64,

    /// The addresses, address gates and running resources.
    pub kernel: Kernel,
    /// The state of the resource agents.
    pub agents: Agents,
    /// The behaviour of the checks, the hooks and the provider's program.
    pub programs: ExternalPrograms,
    /// The daemon's in-memory state for running checks, hooks and provider programs.
    pub driver: DutyDriver,
    /// The versions of the configuration files that are stored on the disk.
    pub versions: VersionStore,
    /// The version that the daemon is installing.
    pub installation: Option<Installation>,
    /// The checker for the daemon's own invariants.
    pub invariants: InvariantChecker,
    /// The time at which the daemon was started.
    pub started_at: Timestamp,
    /// The incarnation that has begun to shut down.
    pub leaving_incarnation: Option<u64>,
    /// The agent operations in progress.
    pub ops: BTreeMap<u64, RunningOp>,
    /// For each link, true if the interface has a carrier.
    pub carrier: Vec<bool>,
    /// For each link, true if this host's end of the cable is plugged in.
    pub plugged: Vec<bool>,
    /// For each link, true if the switch port forwards nothing, whether or not it has a carrier.
    pub silent_ports: Vec<bool>,
    /// The number of times that a cable was plugged back in.
    pub carrier_flaps: u32,
    /// True if a firewall drops the heartbeats that arrive over networks.
    pub drops_heartbeats: bool,
    /// True if another program occupies the heartbeat port.
    pub port_taken: bool,
    /// True if the ping target answers those requests of this host that arrive.
    pub pingable: bool,
    /// The daemon's probes for third machines.
    pub(crate) prober: ThirdMachineProber,
    /// The last time at which any daemon on this host received a packet from a peer.
    pub last_packet_at: Timestamp,
    /// True if the node knows that a peer has continued without it, and has not been in a cluster with a peer since.
    pub has_missed_writes: bool,
    /// The fence commands whose agents are still trying to reach their device, each with the incarnation that sent it.
    pub retrying_fences: BTreeSet<(u64, hearth_types::FenceId)>,
    /// The virtual IPs for which the daemon is probing the network.
    pub probed_addresses: BTreeSet<ResourceId>,
    /// The peers whose own addresses the daemon is probing.
    pub probed_peers: Vec<usize>,
    /// True while the next probe is scheduled.
    pub is_probing: bool,
    /// For each link, a bit set of the peers from which this incarnation has received packets.
    pub peers_seen_on_link: Vec<u128>,
    /// A bit set of the peers from which packets have arrived since the boot.
    pub peers_seen_since_boot: u128,
    /// A bit set of the peers that a fence device has reported as off since the boot.
    pub confirmed_off_since_boot: u128,
    /// The behaviour of the host's power switch.
    pub switch: SwitchMode,
    /// The power strips of the host's two supplies.
    pub strips: [PowerStrip; 2],
    /// True if the host has no power because both strips are off.
    pub is_unpowered_by_strips: bool,
    /// The daemon's keys, if the layout authenticates packets.
    pub key_ring: Option<KeyRing>,
    /// The newest wire version that the installed package supports. It takes effect at the next start of the daemon
    /// (R-WIRE-6).
    pub package_version: u8,
    /// The version that the heartbeats report for the cluster state, if the daemon poses as an older release.
    pub outdated_version: Option<u8>,
    /// True if the daemon will read a wrong key at its next start.
    pub wrong_key: bool,
    /// True if the daemon was started with the wrong key.
    pub uses_wrong_key: bool,

    /// The contents of the daemon's latest heartbeat.
    pub announced: Option<AnnouncedEpoch>,
    /// The number of resets by a power switch or watchdog that have not ended in a boot yet.
    pub pending_resets: u32,
    /// All events that daemons on this host have emitted.
    pub events: Vec<LoggedEvent>,
    /// The replies to commands, by token.
    pub replies: BTreeMap<u64, Reply>,
    /// The number of starts of each resource.
    pub start_counts: BTreeMap<ResourceId, u32>,
    /// The number of stops of all resources together.
    pub stop_count: u32,
    /// A status that was captured once and is never updated. Only the mutant `StaleStatus` reports it.
    pub stale_status: Option<Status>,
    /// The outage history on the disk.
    pub outage_history: hearth_controller::OutageHistory,
    /// The random generator for this host's disk and agents.
    pub rng: Rng,
}

impl Host {
    /// Records that the daemon now uses the list of nodes in its files.
    pub fn adopt_node_list(&mut self, now: Timestamp) {
        if self.node_list != self.config.cluster.nodes {
            self.node_list.clone_from(&self.config.cluster.nodes);
            self.node_list_since = now;
        }
    }

    /// Returns the daemon's id for the heartbeat path on a link, or `None` if it has no path there.
    pub fn path_on_link(&self, link: usize) -> Option<LinkId> {
        self.path_links.iter().position(|candidate| *candidate == link).map(|index| LinkId(index as u8))
    }

    /// Returns a host that is powered off and has an empty disk.
    pub fn new(config: Config, clock: Clock, links: usize, rng: Rng, probe_rng: Rng) -> Host {
        Host {
            config,
            adopts: false,
            had_other_manager: false,
            variant: 0,
            node_list: Vec::new(),
            node_list_since: Timestamp::ZERO,
            path_links: Vec::new(),
            first_epoch: None,
            epoch_announcers: 0,
            controller: None,
            clock,
            incarnation: 0,
            powered: false,
            frozen: false,
            paused_at: None,
            halted: false,
            absent_since: None,
            is_waking: false,
            backlog: VecDeque::new(),
            pending_results: PendingResults::default(),
            thawed_at: Timestamp::ZERO,
            deadline: None,
            disk: Disk::default(),
            barrier: PersistBarrier::default(),
            boot_note: None,
            stored_lease_end: None,
            reset_at: None,
            armed_incarnation: 0,
            slot: SharedDiskAccess::default(),
            boots: 0,
            kernel: Kernel::default(),
            agents: Agents::default(),
            programs: ExternalPrograms::default(),
            driver: DutyDriver::default(),
            versions: VersionStore::default(),
            installation: None,
            invariants: InvariantChecker::default(),
            started_at: Timestamp::ZERO,
            leaving_incarnation: None,
            ops: BTreeMap::new(),
            carrier: vec![true; links],
            plugged: vec![true; links],
            silent_ports: vec![false; links],
            carrier_flaps: 0,
            drops_heartbeats: false,
            port_taken: false,
            pingable: true,
            prober: ThirdMachineProber::new(probe_rng),
            last_packet_at: Timestamp::ZERO,
            has_missed_writes: false,
            retrying_fences: BTreeSet::new(),
            probed_addresses: BTreeSet::new(),
            probed_peers: Vec::new(),
            is_probing: false,
            peers_seen_on_link: vec![0; links],
            peers_seen_since_boot: 0,
            confirmed_off_since_boot: 0,
            switch: SwitchMode::Works,
            strips: [PowerStrip { on: true, mode: SwitchMode::Works }; 2],
            is_unpowered_by_strips: false,
            key_ring: None,
            package_version: hearth_wire::NEWEST_VERSION,
            outdated_version: None,
            wrong_key: false,
            uses_wrong_key: false,
            announced: None,
            pending_resets: 0,
            events: Vec::new(),
            replies: BTreeMap::new(),
            start_counts: BTreeMap::new(),
            stop_count: 0,
            stale_status: None,
            outage_history: Default::default(),
            rng,
        }
    }

    /// Returns true if the daemon is running, and is neither frozen nor paused.
    pub fn is_responsive(&self) -> bool {
        self.controller.is_some() && self.is_unfrozen()
    }

    /// Returns true if this node is a cluster member, has received a packet from `other` since its boot, and has seen
    /// `other` announce an epoch.
    pub fn has_been_member_with(&self, other: usize) -> bool {
        let has_heard = self.peers_seen_since_boot & self.epoch_announcers & (1 << other) != 0;
        has_heard && self.announced.as_ref().is_some_and(|announced| announced.is_member)
    }

    /// Returns true if the host is neither frozen nor paused.
    pub fn is_unfrozen(&self) -> bool {
        !self.frozen && self.paused_at.is_none()
    }

    /// Returns true if the host has power and is not paused by the hypervisor.
    pub fn is_kernel_running(&self) -> bool {
        self.powered && self.paused_at.is_none()
    }

    /// Returns true if the interface of a link has a carrier, and its switch port forwards packets.
    pub fn forwards(&self, link: usize) -> bool {
        self.carrier[link] && !self.silent_ports[link]
    }

    /// Returns true if every link has a carrier and forwards packets.
    pub fn has_working_ports(&self) -> bool {
        !self.carrier.contains(&false) && !self.silent_ports.contains(&true)
    }

    /// Returns true if the host's pings are answered.
    pub fn reaches_ping_node(&self) -> bool {
        self.pingable && self.forwards(SERVICE_LINK)
    }

    /// Returns the time until which the host answers clients on an address unless the gate is renewed; zero if it does
    /// not answer.
    pub fn answers_until(&self, resource: &ResourceId) -> Timestamp {
        if !self.is_kernel_running() || !self.forwards(SERVICE_LINK) {
            return Timestamp::ZERO;
        }
        self.kernel.gate_open_until(resource, self.config.cluster.gate)
    }

    /// Converts a real time to the time on this host's clock.
    pub fn local_time(&self, now: Timestamp) -> Timestamp {
        self.clock.to_local(now)
    }

    /// Sets `deadline` to the real time of the controller's next deadline. A frozen daemon has none.
    pub fn refresh_deadline(&mut self) {
        let controller = self.controller.as_ref().filter(|_| !self.frozen && self.paused_at.is_none());
        let deadline = controller.and_then(Controller::next_deadline).map(|(at, _)| at);
        self.deadline = deadline.map(|at| self.clock.to_real(at));
    }

    /// Returns the daemon's status, or `None` if no daemon is running.
    pub fn status(&self, now: Timestamp) -> Option<Status> {
        Some(self.controller.as_ref()?.status(self.local_time(now)))
    }

    /// Discards the daemon and its memory. Pending writes are lost, and a write in progress may be torn.
    pub fn discard_daemon(&mut self) {
        self.controller = None;
        (self.driver, self.installation, self.invariants, self.pending_results) = Default::default();
        self.frozen = false;
        self.is_waking = false;
        self.deadline = None;
        self.backlog.clear();
        self.barrier = PersistBarrier::default();

        self.slot.discard_daemon_state();
        self.probed_addresses.clear();
        self.probed_peers.clear();
        self.prober.reset();
        self.announced = None;
        self.peers_seen_on_link.fill(0);

        self.disk.crash(&mut self.rng);
        // The daemon adds and removes addresses itself, so those operations end with it. A script's process keeps
        // running.
        self.ops.retain(|_, op| op.spec.address().is_none());
    }
}

/// The power strip that feeds one power supply of a node.
#[derive(Clone, Copy, Debug)]
pub struct PowerStrip {
    /// True if the strip delivers power.
    pub on: bool,
    /// The behaviour of the strip.
    pub mode: SwitchMode,
}

/// The interval at which a watchdog is checked, and so the longest delay of its reset.
pub(crate) const WATCHDOG_INTERVAL: Duration = ms(100);
