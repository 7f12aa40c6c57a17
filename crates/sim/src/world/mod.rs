//! The simulation's main loop, which advances virtual time and dispatches the next event.

mod iteration;
pub(crate) mod results;

use crate::act::Act;
use crate::check::{self, Checkers, Observation, Violation};
use crate::excuse;
use crate::layout::{Layout, ms};
use crate::mutant::Mutant;
use crate::queue::{EventQueue, SimEvent};
use crate::record::{Recorder, Recording};
use crate::rng::Rng;
use crate::site::{OperatorCommand, Site};
use fnv::FnvHasher;
use hearth_api::Request;
use hearth_controller::{Controller, Input, Output, Start};
use hearth_types::{Incarnation, LinkId, NodeIdentity, ResourceId, ResourceSpec, Timestamp};
use hearth_wire::Message;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::hash::Hasher;
use std::time::Duration;

/// The wall time at which every simulation begins, in milliseconds since 1970.
pub(crate) const WALL_CLOCK_ORIGIN_MS: i64 = 1_700_000_000_000;

/// The hashes of a run. Two builds with equal output hashes make the same decisions, however they represent their
/// state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunHashes {
    /// The hash of all outputs and deadlines so far, in order.
    pub outputs: u64,
    /// The hash of every daemon's state, which is computed at the end of the simulation.
    pub state: u64,
}

impl RunHashes {
    const FNV_OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
    const INITIAL: RunHashes = RunHashes { outputs: RunHashes::FNV_OFFSET_BASIS, state: RunHashes::FNV_OFFSET_BASIS };
}

/// A cluster in virtual time.
pub struct Simulator {
    /// The state that the checkers see.
    pub site: Site,
    pub(crate) queue: EventQueue,
    pub(crate) checkers: Checkers,
    /// The violations that the checkers have found.
    pub violations: Vec<Violation>,
    /// The hashes of the outputs and the state, if enabled.
    pub trace: Option<RunHashes>,
    /// The distinct times at which anything other than routine heartbeats happened, if enabled.
    pub event_times: Option<Vec<Timestamp>>,
    /// The last time at which anything other than heartbeats and monitors happened.
    pub(crate) last_activity_at: Timestamp,
    pub(crate) incarnation_rng: Rng,
    last_token: u64,
    last_key: u64,
    needed_time_checks: bool,
    output_buffer: Vec<Output>,
    /// A bit set of the nodes that have a duplicate on the network.
    pub(crate) duplicated_nodes: u128,
    pub(crate) duplicate_sequence: u64,
    /// The latest heartbeat of each node that has a duplicate, with its path and wire version.
    pub(crate) last_heartbeats: Vec<Option<(LinkId, u8, Message)>>,
    /// True if daemons are never idle. A cluster state that changes without any output then causes a panic.
    pub never_idle: bool,
    /// True if the handling of every routine input is compared with that of a clone that is never idle.
    pub compare_with_twins: bool,
    /// The lines that the hashes are computed from, if enabled.
    pub trace_lines: Option<Vec<String>>,
    /// All outputs of the daemons, each with its real time and node, if enabled.
    pub outputs: Option<Vec<(Timestamp, usize, Output)>>,
    /// The number of inputs that the daemons have handled.
    pub inputs: u64,
    /// The number of packets that the daemons have sent.
    pub packets_sent: u64,
    /// The number of writes that the daemons have requested.
    pub disk_writes: u64,
    recorder: Option<Recorder>,
}

impl Simulator {
    /// Returns a world in which all hosts are off. `seed` determines all random behaviour.
    pub fn new(layout: Layout, seed: u64, mutant: Option<Mutant>) -> Simulator {
        let last_heartbeats = vec![None; layout.names.len()];
        let (site, mut queue) = (Site::new(layout, seed, mutant), EventQueue::default());
        if !site.servers.is_empty() {
            queue.push(site.now, SimEvent::DatabaseTick);
        }
        Simulator {
            site,
            duplicated_nodes: 0,
            duplicate_sequence: 0,
            last_heartbeats,
            never_idle: false,
            compare_with_twins: false,
            trace_lines: None,
            outputs: None,
            queue,
            checkers: Checkers::all(),
            violations: Vec::new(),
            trace: None,
            event_times: None,
            last_activity_at: Timestamp::ZERO,
            incarnation_rng: Rng::new(seed, "incarnations"),
            last_token: 0,
            last_key: 0,
            needed_time_checks: false,
            output_buffer: Vec::new(),
            inputs: 0,
            packets_sent: 0,
            disk_writes: 0,
            recorder: None,
        }
    }

    /// Returns a world in which all daemons have been running for five seconds.
    ///
    /// # Panics
    /// Panics if the cluster is not healthy by then.
    pub fn with_healthy_cluster(layout: Layout, seed: u64, mutant: Option<Mutant>) -> Simulator {
        let mut world = Simulator::new(layout, seed, mutant);
        world.site.nodes().for_each(|node| world.act(&Act::Start(node)));
        world.run(Duration::from_secs(5));
        assert_eq!(check::health_problem(&world.site), None, "seed {seed}");
        world
    }

    /// Switches on all power strips and hosts, and starts every daemon that is not running.
    pub fn power_on_all(&mut self) {
        for node in self.site.nodes() {
            let host = &mut self.site.hosts[node];
            host.strips.iter_mut().for_each(|strip| strip.on = true);
            host.is_unpowered_by_strips = false;
            self.act(&Act::Start(node));
        }
    }

    /// Records the inputs of every daemon that starts after this call.
    pub fn start_recording(&mut self) {
        self.recorder = Some(Recorder::default());
    }

    /// Stops recording, and returns the recordings.
    pub fn take_recordings(&mut self) -> Vec<Recording> {
        self.recorder.take().map(Recorder::into_recordings).unwrap_or_default()
    }

    /// Hashes every output from now on (docs/internals/protocol.md, section 8, item 9).
    pub fn hash_outputs(&mut self) {
        self.trace = Some(RunHashes::INITIAL);
    }

    /// Appends a line to the timeline, with the current time.
    pub fn add_to_timeline(&mut self, text: impl Into<String>) {
        let at = self.site.now;
        self.site.timeline.push((at, text.into()));
    }

    /// Returns an independent copy that will behave exactly like this world. Returns `None` if a daemon cannot be
    /// cloned or is being recorded.
    pub fn fork(&self) -> Option<Simulator> {
        let daemons = self.site.hosts.iter().filter_map(|host| host.controller.as_ref());
        if self.recorder.is_some() || !daemons.into_iter().all(Controller::can_be_cloned) {
            return None;
        }

        Some(Simulator {
            site: self.site.clone(),
            queue: self.queue.clone(),
            checkers: self.checkers.fork(),
            violations: self.violations.clone(),
            trace: self.trace,
            event_times: self.event_times.clone(),
            last_activity_at: self.last_activity_at,
            incarnation_rng: self.incarnation_rng.clone(),
            last_token: self.last_token,
            last_key: self.last_key,
            needed_time_checks: self.needed_time_checks,
            output_buffer: Vec::new(),
            duplicated_nodes: self.duplicated_nodes,
            duplicate_sequence: self.duplicate_sequence,
            last_heartbeats: self.last_heartbeats.clone(),
            never_idle: self.never_idle,
            compare_with_twins: self.compare_with_twins,
            trace_lines: self.trace_lines.clone(),
            outputs: self.outputs.clone(),
            inputs: self.inputs,
            packets_sent: self.packets_sent,
            disk_writes: self.disk_writes,
            recorder: None,
        })
    }

    pub(crate) fn schedule(&mut self, delay: Duration, event: SimEvent) {
        self.queue.push(self.site.now + delay, event);
    }

    pub(crate) fn observe(&mut self, observation: &Observation<'_>) {
        self.checkers.observe(&self.site, observation, &mut self.violations);
    }

    /// Powers the host on if it is off, and starts its daemon. Does nothing if a daemon is running or the host is
    /// paused.
    pub fn start_daemon(&mut self, node: usize) {
        let now = self.site.now;
        let host = &self.site.hosts[node];
        if host.controller.is_some() || host.paused_at.is_some() {
            return;
        }

        let has_stale_lease = self.site.mutant == Some(Mutant::StaleLease);
        let applies_twice = self.site.mutant == Some(Mutant::AppliesTwice) && node == 0;
        let uses_old_list =
            self.site.mutant == Some(Mutant::CountsByOldList) && node == 0 && self.site.layout.adds_node;

        let random_id = self.incarnation_rng.next_u64();
        self.power_on(node);
        self.append_journal(crate::crm::JournalFact::DaemonStarted(node));

        if let Some(server) = self.site.servers.get_mut(node) {
            server.driver = Default::default();
        }
        let host = &mut self.site.hosts[node];
        host.incarnation += 1;
        host.adopt_node_list(now);
        host.path_links = self.site.layout.links_of_paths(node, &host.config.cluster.heartbeat_paths);
        host.config.cluster.wire_version = host.package_version;
        (host.halted, host.started_at) = (false, now);
        host.frozen = false;
        host.absent_since = None;
        host.disk.failed = false;

        if applies_twice {
            crate::disk::repeat_last_entry(&mut host.disk);
        }
        if let Some(added) = self.site.layout.names.last().filter(|_| uses_old_list) {
            crate::disk::forget_voter(&mut host.disk, added.as_str());
        }

        let start = Start {
            config: host.config.clone(),
            fresh_identity: NodeIdentity(random_id ^ 0xff),
            incarnation: Incarnation(random_id),
            seed: random_id,
            state: host.disk.state.clone(),
            log: host.disk.log.clone(),
            boot_note_json: host.boot_note.clone(),
            previous_lease_end: if has_stale_lease { Some(Timestamp(u64::MAX / 2)) } else { host.stored_lease_end },
            written_ago: host.disk.written_at.map(|at| now.since(at)),
            adopt: host.adopts,
            now: host.clock.to_local(now),
            version: "sim".into(),
        };

        if let Some(recorder) = self.recorder.as_mut() {
            recorder.begin_recording(node, &start);
        }
        match Controller::new(start) {
            Ok(controller) => host.controller = Some(controller),
            Err(hearth_controller::StartError::NewerVersion(_)) => {
                host.absent_since = Some(now);
                return self.add_to_timeline(format!("{} refuses its newer state", self.site.name(node)));
            }
            Err(error) => {
                let text = format!("{} does not start: {error:?}", self.site.name(node));
                self.violations.push(Violation { at: now, checker: "start", text });
                return;
            }
        }

        let incarnation = host.incarnation;
        self.note_wire_version(node);
        self.start_duties(node);
        self.load_key(node);
        for link in 0..self.site.layout.links.len() {
            self.report_carrier(node, link);
        }
        self.report_address_interfaces(node);
        self.report_wall_clock(node);
        if self.site.layout.records_outages {
            let is_lost = self.site.mutant == Some(Mutant::ForgetsOutages);
            let stored = (!is_lost).then(|| self.site.hosts[node].outage_history.clone());
            self.feed_input(node, Input::OutageHistory(stored.unwrap_or_default()));
        }
        self.configure_third_machine_probes(node);
        if self.site.layout.self_fence.is_some() {
            self.feed_input(node, Input::SelfFenceStatus(Ok(())));
        }
        if self.site.layout.has_ping_nodes() {
            self.schedule(ms(1), SimEvent::Ping { node, incarnation });
        }
    }

    /// Records the wire version in a node's cluster state.
    pub(crate) fn note_wire_version(&mut self, node: usize) {
        let site = &mut self.site;
        let state = site.hosts[node].controller.as_ref().and_then(Controller::cluster_state);
        site.wire_version = site.wire_version.max(state.map_or(0, |state| state.wire_version));
    }

    /// Reports the wall clock to a node's daemon, as its driver does at the start and when the clock is set.
    pub(crate) fn report_wall_clock(&mut self, node: usize) {
        let (clock, now) = (&self.site.hosts[node].clock, self.site.now);
        let boot_ms = WALL_CLOCK_ORIGIN_MS + clock.wall_ms(now) - (clock.to_local(now).0 / 1_000_000) as i64;
        self.feed_input(node, Input::WallClock { boot_ms: boot_ms.max(0) as u64 });
    }

    /// Reports the interface of every virtual IP in a node's files to its daemon.
    pub(crate) fn report_address_interfaces(&mut self, node: usize) {
        let model = &self.site.hosts[node].config.resources;
        let specs = model.resources().map(|(_, spec)| spec);
        let addresses: Vec<ResourceId> =
            specs.filter(|spec| spec.address().is_some()).map(|spec| spec.id.clone()).collect();
        self.report_interfaces_of(node, addresses);
    }

    /// Looks up the interfaces of those virtual IPs of the cluster state that are missing from a node's files.
    pub(crate) fn find_other_interfaces(&mut self, node: usize, resources: &[ResourceSpec]) {
        let host = &self.site.hosts[node];
        let known: BTreeSet<&ResourceId> = host.config.resources.resources().map(|(_, spec)| &spec.id).collect();
        let others = resources.iter().filter(|spec| spec.address().is_some() && !known.contains(&spec.id));
        let addresses: Vec<ResourceId> = others.map(|spec| spec.id.clone()).collect();
        if !addresses.is_empty() {
            self.schedule(Duration::ZERO, SimEvent::InterfacesFound { node, incarnation: host.incarnation, addresses });
        }
    }

    pub(crate) fn report_interfaces_of(&mut self, node: usize, addresses: Vec<ResourceId>) {
        for resource in addresses {
            self.feed_input(node, Input::AddressInterface { resource, interface: Some("eth0".into()) });
        }
    }

    /// Sends an operator's request to a node, and returns its token. The request is dropped if no daemon is running.
    pub fn request(&mut self, node: usize, request: Request) -> u64 {
        self.last_token += 1;
        let token = self.last_token;
        let incarnation = self.site.hosts[node].incarnation;
        if self.site.hosts[node].controller.is_none() {
            return token;
        }

        self.site.commands.insert(
            token,
            OperatorCommand { node, incarnation, request: request.clone(), at: self.site.now, done: false },
        );
        let request = match self.site.mutant {
            Some(mutant) => mutant.distort_request(request),
            None => request,
        };
        let request = match request {
            Request::NodeAdd { .. } | Request::NodeRemove { .. } => {
                Request::PrepareNodes { command: Box::new(request) }
            }
            request => request,
        };
        self.feed_input(node, Input::Request { token, request, by: "root".into() });
        token
    }

    pub(crate) fn next_key(&mut self) -> u64 {
        self.last_key += 1;
        self.last_key
    }

    /// Advances the simulation by `duration`.
    pub fn run(&mut self, duration: Duration) {
        let end = self.site.now + duration;
        self.run_until(end, |_| false);
    }

    /// Advances the simulation until `condition` holds, but not beyond `end`. Returns true if the condition holds.
    pub fn run_until(&mut self, end: Timestamp, condition: impl Fn(&Site) -> bool) -> bool {
        loop {
            if condition(&self.site) {
                return true;
            }
            if self.violations.len() >= check::VIOLATIONS_MAX {
                // More violations would add no information, and a broken cluster may never become idle.
                self.site.now = self.site.now.max(end);
                return false;
            }
            if !self.step(end) {
                self.advance_time(end.max(self.site.now));
                return condition(&self.site);
            }
        }
    }

    /// Handles all events before `end`, and leaves the time at the last of them. A fork that then runs to `end` behaves
    /// as if this world had never stopped.
    pub fn run_before(&mut self, end: Timestamp) {
        while self.violations.len() < check::VIOLATIONS_MAX && self.step(end) {}
    }

    /// Handles the next event or deadline before `end`. Returns false if there is none.
    fn step(&mut self, end: Timestamp) -> bool {
        let mut next = end;
        let mut due_node = None;
        for (node, host) in self.site.hosts.iter().enumerate() {
            if let Some(at) = host.deadline.map(|at| at.max(self.site.now)).filter(|at| *at < next) {
                next = at;
                due_node = Some(node);
            }
        }

        if let Some(at) = self.queue.next_at().filter(|at| *at <= next && *at < end) {
            self.advance_time(at.max(self.site.now));
            if let Some(event) = self.queue.pop() {
                self.dispatch_event(event);
            }
            return true;
        }

        let Some(node) = due_node else { return false };
        self.advance_time(next.max(self.site.now));
        self.feed_input(node, Input::Deadline);
        self.observe(&Observation::Deadline { node });
        true
    }

    /// Advances the time over an interval without events, in which only address gates can expire.
    fn advance_time(&mut self, until: Timestamp) {
        let needs_time_checks = self.site.needs_time_checks() || self.checkers.is_measuring_gaps();
        if needs_time_checks || self.needed_time_checks {
            excuse::update_excuses(&mut self.site);
            self.checkers.on_time_passing(&self.site, until, &mut self.violations);
            self.needed_time_checks = needs_time_checks;
        }
        self.site.now = until;
    }

    /// Runs the checks that are possible only at the end, and hashes the daemons' final state.
    pub fn run_final_checks(&mut self) {
        self.checkers.finish(&self.site, &mut self.violations);
        if let Some(trace) = self.trace.as_mut() {
            for controller in self.site.hosts.iter().filter_map(|host| host.controller.as_ref()) {
                add_to_hash(
                    &mut trace.state,
                    &mut self.trace_lines,
                    format_args!("{:?}", hearth_recording::checkpoint(controller)),
                );
            }
        }
    }

    /// Starts to measure the gaps in the service of an address.
    pub fn measure_gaps(&mut self, resource: &str) {
        let now = self.site.now;
        self.checkers.measure_gaps(now, ResourceId::from(resource));
    }

    /// Returns the longest time since [`Simulator::measure_gaps`] in which no node answered for the address.
    pub fn longest_gap(&self) -> Duration {
        self.checkers.longest_gap(self.site.now)
    }

    /// Returns the total time for which two nodes have really answered for the same address.
    pub fn overlap_time(&self) -> Duration {
        self.checkers.overlap_time()
    }
}

fn add_to_hash(digest: &mut u64, trace_lines: &mut Option<Vec<String>>, arguments: std::fmt::Arguments<'_>) {
    let mut text = String::new();
    // Writing to a string cannot fail.
    let _ = text.write_fmt(arguments);
    let mut hasher = FnvHasher::with_key(*digest);
    hasher.write(text.as_bytes());
    *digest = hasher.finish();
    if let Some(trace_lines) = trace_lines {
        trace_lines.push(text);
    }
}
