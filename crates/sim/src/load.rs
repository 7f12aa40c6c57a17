//! A fault-free pair with many groups, for measuring the cost of the controllers. The caller's meter wraps the handling
//! of every input, and decides what to measure.

use crate::layout::{Layout, address, group, ms, script, us};
use hearth_api::{GroupSelector, Request};
use hearth_controller::{BarrierAction, Carrier, Controller, Input, Output, PersistBarrier, Start};
use hearth_types::{Incarnation, LinkId, NodeIdentity, OpAction, OpOutcome, OpResult, ResourceId, Timestamp};
use hearth_wire::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time that a packet takes from its sender to its receiver.
const PACKET_LATENCY: Duration = us(100);
/// The duration of a disk write.
const WRITE_TIME: Duration = ms(1);
/// The processor time of one script. Scripts that are started together finish one after the other.
const SCRIPT_TIME: Duration = us(2500);
/// The interval between two address probes.
const PROBE_INTERVAL: Duration = ms(20);

/// The category of an input, for measurements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum InputKind {
    /// A timer has expired.
    Deadline,
    /// A heartbeat from the peer.
    Heartbeat,
    /// Any other message from the peer.
    Message,
    /// An agent operation has finished.
    Operation,
    /// Any other input.
    Other,
}

/// A callback that receives the node, the kind of input and a closure that handles the input. It must call the closure,
/// and can measure that call.
pub type Meter<'a> = dyn FnMut(usize, InputKind, &mut dyn FnMut()) + 'a;

struct Host {
    controller: Controller,
    persist_barrier: PersistBarrier,
    running: BTreeSet<ResourceId>,
    /// The time until which scripts occupy the processor.
    busy_until: Timestamp,
    probes: BTreeSet<ResourceId>,
    /// True while an address probe is scheduled.
    is_probe_scheduled: bool,
    has_power: bool,
}

/// Two controllers with a minimal simulated environment.
pub struct LoadedPair {
    now: Timestamp,
    hosts: Vec<Host>,
    queue: BTreeMap<(Timestamp, u64), (usize, Input)>,
    next_sequence: u64,
    resources: usize,
    /// The number of evaluations since the last `take_evaluations`, and the most that a single input caused.
    evaluations: (u64, u64),
}

impl LoadedPair {
    /// Creates a pair that has not run yet. It has `scripts` groups of one script and `addresses` groups of one
    /// address.
    ///
    /// # Panics
    /// Does not panic in practice, because a controller without stored state can always be created.
    pub fn new(scripts: usize, addresses: usize) -> LoadedPair {
        LoadedPair::with_group_size(scripts, addresses, 1)
    }

    /// Creates a pair like [`LoadedPair::new`], but with `group_size` of the resources in each group.
    pub fn with_group_size(scripts: usize, addresses: usize, group_size: usize) -> LoadedPair {
        let mut layout = Layout::new(2);
        let scripts = (0..scripts).map(|number| script(&format!("service::r{number}")));
        let addresses = (0..addresses).map(|number| address(&format!("10.1.{}.{}", number / 250, 1 + number % 250)));
        let mut specs: Vec<_> = scripts.chain(addresses).collect();
        specs.iter_mut().for_each(|spec| (spec.monitor, spec.timeouts) = (Some(ms(10_000)), Default::default()));
        layout.variants = vec![specs.chunks(group_size).map(|members| group(&["a"], members.to_vec())).collect()];

        let timing = &mut layout.timing;
        (timing.keepalive, timing.warntime) = (ms(200), ms(1000));
        (timing.deadtime, timing.initdead, timing.deadping) = (ms(2000), ms(4000), ms(2000));

        let now = Timestamp(1_000_000_000);
        let mut pair = LoadedPair {
            now,
            hosts: Vec::new(),
            queue: BTreeMap::new(),
            next_sequence: 0,
            resources: specs.len(),
            evaluations: (0, 0),
        };

        for node in 0..2 {
            let number = node as u64 + 1;
            let start = Start {
                config: layout.config(node, 0),
                fresh_identity: NodeIdentity(1000 + number),
                incarnation: Incarnation(number),
                seed: number,
                state: None,
                log: Vec::new(),
                boot_note_json: None,
                previous_lease_end: None,
                adopt: false,
                written_ago: None,
                now,
                version: "crowd".into(),
            };
            let controller = Controller::new(start).expect("a controller without stored state should start");
            let (persist_barrier, running, probes) = (PersistBarrier::default(), BTreeSet::new(), BTreeSet::new());
            pair.hosts.push(Host {
                controller,
                persist_barrier,
                running,
                busy_until: now,
                probes,
                is_probe_scheduled: false,
                has_power: true,
            });

            pair.schedule(ms(0), node, Input::Deadline);
            for interface in ["eth0", "eth1"] {
                pair.schedule(ms(0), node, Input::CarrierChanged { interface: interface.into(), carrier: Carrier::Up });
            }
            for spec in layout.resources().into_iter().filter(|spec| spec.address().is_some()) {
                pair.schedule(
                    ms(0),
                    node,
                    Input::AddressInterface { resource: spec.id, interface: Some("eth0".into()) },
                );
            }
        }
        pair
    }

    /// Runs until all groups are running on `node`. Returns the time that this took, or `None` after a minute.
    pub fn run_until_all_started_on(&mut self, node: usize, meter: &mut Meter<'_>) -> Option<Duration> {
        let began = self.now;
        let is_done = |pair: &LoadedPair| {
            let host = &pair.hosts[node];
            host.running.len() == pair.resources && host.controller.groups_started()
        };

        while !is_done(self) {
            if self.now.since(began) > ms(60_000) {
                return None;
            }
            self.run(ms(10), meter);
        }
        Some(self.now.since(began))
    }

    /// Advances the simulation by `duration`.
    pub fn run(&mut self, duration: Duration, meter: &mut Meter<'_>) {
        let end = self.now + duration;
        loop {
            let due = |node: usize| self.hosts[node].controller.next_deadline().map(|(at, _)| (at, node));
            let deadline = (0..2).filter(|node| self.hosts[*node].has_power).filter_map(due).min();
            let next = self.queue.first_key_value().map(|((at, _), _)| *at);
            let earliest = deadline.map(|(at, _)| at).into_iter().chain(next).min();
            let at = earliest.unwrap_or(end).max(self.now);

            if at >= end {
                self.now = end;
                return;
            }

            self.now = at;
            if let Some(first) = self.queue.first_entry().filter(|first| first.key().0 <= at) {
                let (node, input) = first.remove();
                self.handle_input(node, input, meter);
            } else if let Some((_, node)) = deadline {
                self.handle_input(node, Input::Deadline, meter);
            }
        }
    }

    /// Runs `hb_standby` on `node`, which moves all its groups away.
    pub fn standby(&mut self, node: usize) {
        let request = Request::Standby { which: GroupSelector::All, wait: true };
        self.schedule(ms(0), node, Input::Request { token: 1, request, by: "root".into() });
    }

    /// Requests the full status from `node`.
    pub fn request_status(&mut self, node: usize) {
        self.schedule(ms(0), node, Input::Request { token: 2, request: Request::Status, by: "root".into() });
    }

    /// Cuts the power of `node`.
    pub fn power_off(&mut self, node: usize) {
        self.hosts[node].has_power = false;
        self.hosts[node].running.clear();
        self.queue.retain(|_, (target, _)| *target != node);
    }

    /// Returns the number of log entries that the first node has applied.
    pub fn log_entries(&self) -> u64 {
        self.hosts[0].controller.cluster_state().map_or(0, |state| state.applied.0)
    }

    /// Returns the number of evaluations since the last call, and the most that a single input caused.
    pub fn take_evaluations(&mut self) -> (u64, u64) {
        std::mem::take(&mut self.evaluations)
    }

    /// Returns the number of nodes that `node` considers offline.
    pub fn count_offline(&self, node: usize) -> usize {
        let status = self.hosts[node].controller.status(self.now);
        status.nodes.iter().filter(|node| !node.online).count()
    }

    fn schedule(&mut self, delay: Duration, node: usize, input: Input) {
        self.next_sequence += 1;
        self.queue.insert((self.now + delay, self.next_sequence), (node, input));
    }

    fn handle_input(&mut self, node: usize, mut input: Input, meter: &mut Meter<'_>) {
        if !self.hosts[node].has_power {
            return;
        }

        let kind = match &input {
            Input::Deadline => InputKind::Deadline,
            Input::Packet { message: Message::Heartbeat(_), .. } => InputKind::Heartbeat,
            Input::Packet { .. } => InputKind::Message,
            Input::OpFinished(_) => InputKind::Operation,
            _ => InputKind::Other,
        };

        if let Input::AddressProbesSent { resources } = &mut input {
            *resources = self.hosts[node].probes.iter().cloned().collect();
            if resources.is_empty() {
                self.hosts[node].is_probe_scheduled = false;
                return;
            }
            self.schedule(PROBE_INTERVAL, node, input.clone());
        }

        let persisted = if let Input::Persisted { ticket } = &input { Some(*ticket) } else { None };
        let (mut out, mut input, now) = (Vec::new(), Some(input), self.now);
        let controller = &mut self.hosts[node].controller;
        let before = controller.evaluation_count();
        meter(node, kind, &mut || {
            if let Some(input) = input.take() {
                controller.handle(now, input, &mut out);
            }
        });
        let evaluations = controller.evaluation_count() - before;
        self.evaluations = (self.evaluations.0 + evaluations, self.evaluations.1.max(evaluations));

        for output in out {
            if let Output::Persist { ticket, .. } = output {
                self.hosts[node].persist_barrier.begin_write(ticket);
                self.schedule(WRITE_TIME, node, Input::Persisted { ticket });
            } else if let Some(output) = self.hosts[node].persist_barrier.offer(output) {
                self.execute_output(node, output);
            }
        }

        for next in persisted.map(|ticket| self.hosts[node].persist_barrier.release(ticket, false)).unwrap_or_default()
        {
            match next {
                BarrierAction::Execute(output) => self.execute_output(node, output),
                BarrierAction::Report(input) => self.schedule(ms(0), node, input),
            }
        }
    }

    fn execute_output(&mut self, node: usize, output: Output) {
        match output {
            Output::Send { link, message, .. } => {
                let received_at = self.now + PACKET_LATENCY;
                self.schedule(
                    PACKET_LATENCY,
                    1 - node,
                    Input::Packet { link: LinkId(link.0), message, size: 200, received_at },
                );
            }
            Output::StartOp(request) => {
                let (host, id) = (&mut self.hosts[node], request.resource.id.clone());
                let outcome = match request.action {
                    OpAction::Probe | OpAction::Monitor if !host.running.contains(&id) => OpOutcome::NotRunning,
                    _ => OpOutcome::Ok,
                };

                match request.action {
                    OpAction::Start => drop(host.running.insert(id)),
                    OpAction::Stop => drop(host.running.remove(&id)),
                    _ => {}
                }

                host.busy_until = host.busy_until.max(self.now) + SCRIPT_TIME;
                let duration = host.busy_until.since(self.now);
                // As in hearthd, the driver repeats the monitor by itself (`Watched`) while the result stays the same.
                if outcome == OpOutcome::Ok || request.action == OpAction::Probe {
                    self.schedule(duration, node, Input::Watched { resource: request.resource.id.clone() });
                }
                self.schedule(
                    duration,
                    node,
                    Input::OpFinished(OpResult { id: request.id, outcome, duration, remark: None }),
                );
            }
            Output::ProbeAddresses { resources } => {
                self.hosts[node].probes = resources.into_iter().collect();
                if !std::mem::replace(&mut self.hosts[node].is_probe_scheduled, true) {
                    self.schedule(PROBE_INTERVAL, node, Input::AddressProbesSent { resources: Vec::new() });
                }
            }
            _ => {}
        }
    }
}
