//! A pair with many groups and without any fault, for what its controllers cost: whoever asks gets every input by its kind,
//! and measures it in its own way.

use crate::layout::{Layout, address, group, ms, script, us};
use hearth_control::{Request, Which};
use hearth_controller::{Carrier, Controller, Input, Next, Output, PersistBarrier, Start};
use hearth_types::{Incarnation, LinkId, NodeIdentity, OpAction, OpOutcome, OpResult, ResourceId, Timestamp};
use hearth_wire::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// From a sender to its receiver.
const TRIP: Duration = us(100);
/// A write to the disk.
const WRITE: Duration = ms(1);
/// A script has the processor to itself for so long: what is ordered at once ends one after the other.
const SCRIPT: Duration = us(2500);
/// Between two questions on the wire.
const ASKS: Duration = ms(20);

/// What an input is, for whoever counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Time alone.
    Deadline,
    /// A heartbeat of the other machine.
    Heartbeat,
    /// A message of it.
    Message,
    /// An operation ended.
    Operation,
    /// Anything else.
    Other,
}

/// Runs one input through a controller; what it does besides is its own matter.
pub type Meter<'a> = dyn FnMut(usize, Kind, &mut dyn FnMut()) + 'a;

struct Machine {
    controller: Controller,
    held: PersistBarrier,
    runs: BTreeSet<ResourceId>,
    /// Until when its processor is taken by scripts.
    busy_until: Timestamp,
    asks: BTreeSet<ResourceId>,
    /// A round of questions is due.
    asking: bool,
    on: bool,
}

/// Both machines.
pub struct Crowd {
    now: Timestamp,
    machines: Vec<Machine>,
    queue: BTreeMap<(Timestamp, u64), (usize, Input)>,
    number: u64,
    groups: usize,
    /// Looks at groups since they were last asked for, and the most that one input took.
    looks: (u64, u64),
}

impl Crowd {
    /// Two machines that have not begun yet, with so many groups of one script each, and so many of one address.
    ///
    /// # Panics
    /// Never: a node without state can always be made.
    pub fn new(scripts: usize, addresses: usize) -> Crowd {
        let mut layout = Layout::new(2);
        let scripts = (0..scripts).map(|number| script(&format!("service::r{number}")));
        let addresses = (0..addresses).map(|number| address(&format!("10.1.{}.{}", number / 250, 1 + number % 250)));
        let slow = |mut spec: hearth_types::ResourceSpec| {
            (spec.monitor, spec.timeouts) = (Some(ms(10_000)), Default::default());
            group(&["a"], vec![spec])
        };
        layout.variants = vec![scripts.chain(addresses).map(slow).collect()];
        let timing = &mut layout.timing;
        (timing.keepalive, timing.warntime) = (ms(200), ms(1000));
        (timing.deadtime, timing.initdead, timing.deadping) = (ms(2000), ms(4000), ms(2000));
        let groups = layout.variants[0].len();
        let now = Timestamp(1_000_000_000);
        let mut crowd = Crowd { now, machines: Vec::new(), queue: BTreeMap::new(), number: 0, groups, looks: (0, 0) };
        for node in 0..2 {
            let number = node as u64 + 1;
            let start = Start {
                config: layout.config(node, 0),
                fresh_identity: NodeIdentity(1000 + number),
                incarnation: Incarnation(number),
                seed: number,
                state: None,
                log: Vec::new(),
                volatile: None,
                volatile_lease: None,
                adopt: false,
                written_ago: None,
                now,
                version: "crowd".into(),
            };
            let controller = Controller::new(start).expect("no state is a good state");
            let (held, runs, asks) = (PersistBarrier::default(), BTreeSet::new(), BTreeSet::new());
            crowd.machines.push(Machine { controller, held, runs, busy_until: now, asks, asking: false, on: true });
            crowd.later(ms(0), node, Input::Deadline);
            for interface in ["eth0", "eth1"] {
                crowd.later(ms(0), node, Input::CarrierChanged { interface: interface.into(), carrier: Carrier::Up });
            }
            for spec in layout.resources().into_iter().filter(|spec| spec.address().is_some()) {
                crowd.later(ms(0), node, Input::AddressHome { resource: spec.id, interface: Some("eth0".into()) });
            }
        }
        crowd
    }

    /// Lets time pass until everything runs on that machine; how long it took, or none after a minute.
    pub fn until_all_run_on(&mut self, node: usize, meter: &mut Meter<'_>) -> Option<Duration> {
        let began = self.now;
        let is_done = |crowd: &Crowd| {
            let machine = &crowd.machines[node];
            machine.runs.len() == crowd.groups && machine.controller.groups_started()
        };
        while !is_done(self) {
            if self.now.since(began) > ms(60_000) {
                return None;
            }
            self.run(ms(10), meter);
        }
        Some(self.now.since(began))
    }

    /// Lets time pass.
    pub fn run(&mut self, span: Duration, meter: &mut Meter<'_>) {
        let end = self.now + span;
        loop {
            let due = |node: usize| self.machines[node].controller.next_deadline().map(|(at, _)| (at, node));
            let deadline = (0..2).filter(|node| self.machines[*node].on).filter_map(due).min();
            let next = self.queue.first_key_value().map(|((at, _), _)| *at);
            let at = deadline.map(|(at, _)| at).into_iter().chain(next).min().unwrap_or(end).max(self.now);
            if at >= end {
                self.now = end;
                return;
            }
            self.now = at;
            if let Some(first) = self.queue.first_entry().filter(|first| first.key().0 <= at) {
                let (node, input) = first.remove();
                self.tell(node, input, meter);
            } else if let Some((_, node)) = deadline {
                self.tell(node, Input::Deadline, meter);
            }
        }
    }

    /// Somebody on that machine orders all of its groups away.
    pub fn standby(&mut self, node: usize) {
        let request = Request::Standby { which: Which::All, wait: true };
        self.later(ms(0), node, Input::Request { token: 1, request, by: "root".into() });
    }

    /// Somebody looks at the whole state.
    pub fn ask_status(&mut self, node: usize) {
        self.later(ms(0), node, Input::Request { token: 2, request: Request::Status, by: "root".into() });
    }

    /// That machine has no power any more.
    pub fn power_off(&mut self, node: usize) {
        self.machines[node].on = false;
        self.machines[node].runs.clear();
        self.queue.retain(|_, (of, _)| *of != node);
    }

    /// How often groups were looked at since this was asked last, and how many of them with one input at most.
    pub fn take_looks(&mut self) -> (u64, u64) {
        std::mem::take(&mut self.looks)
    }

    /// How many machines that one does not see online.
    pub fn offline(&self, node: usize) -> usize {
        let status = self.machines[node].controller.status(self.now);
        status.nodes.iter().filter(|node| !node.online).count()
    }

    fn later(&mut self, after: Duration, node: usize, input: Input) {
        self.number += 1;
        self.queue.insert((self.now + after, self.number), (node, input));
    }

    fn tell(&mut self, node: usize, mut input: Input, meter: &mut Meter<'_>) {
        if !self.machines[node].on {
            return;
        }
        let kind = match &input {
            Input::Deadline => Kind::Deadline,
            Input::Packet { message: Message::Heartbeat(_), .. } => Kind::Heartbeat,
            Input::Packet { .. } => Kind::Message,
            Input::OpFinished(_) => Kind::Operation,
            _ => Kind::Other,
        };
        if let Input::WireRound { resources } = &mut input {
            *resources = self.machines[node].asks.iter().cloned().collect();
            if resources.is_empty() {
                self.machines[node].asking = false;
                return;
            }
            self.later(ASKS, node, input.clone());
        }
        let written = if let Input::Persisted { ticket } = &input { Some(*ticket) } else { None };
        let (mut out, mut input, now) = (Vec::new(), Some(input), self.now);
        let controller = &mut self.machines[node].controller;
        let before = controller.looks();
        meter(node, kind, &mut || {
            if let Some(input) = input.take() {
                controller.handle(now, input, &mut out);
            }
        });
        let looks = controller.looks() - before;
        self.looks = (self.looks.0 + looks, self.looks.1.max(looks));
        for output in out {
            if let Output::Persist { ticket, .. } = output {
                self.machines[node].held.barrier(ticket);
                self.later(WRITE, node, Input::Persisted { ticket });
            } else if let Some(output) = self.machines[node].held.offer(output) {
                self.carry_out(node, output);
            }
        }
        for next in written.map(|ticket| self.machines[node].held.release(ticket, false)).unwrap_or_default() {
            match next {
                Next::Do(output) => self.carry_out(node, output),
                Next::Tell(input) => self.later(ms(0), node, input),
            }
        }
    }

    fn carry_out(&mut self, node: usize, output: Output) {
        match output {
            Output::Send { link, message, .. } => {
                let received_at = self.now + TRIP;
                self.later(TRIP, 1 - node, Input::Packet { link: LinkId(link.0), message, size: 200, received_at });
            }
            Output::StartOp(request) => {
                let (machine, id) = (&mut self.machines[node], request.resource.id.clone());
                let outcome = match request.action {
                    OpAction::Probe | OpAction::Monitor if !machine.runs.contains(&id) => OpOutcome::NotRunning,
                    _ => OpOutcome::Ok,
                };
                match request.action {
                    OpAction::Start => drop(machine.runs.insert(id)),
                    OpAction::Stop => drop(machine.runs.remove(&id)),
                    _ => {}
                }
                machine.busy_until = machine.busy_until.max(self.now) + SCRIPT;
                let took = machine.busy_until.since(self.now);
                // Its driver looks after what stays as it is (`Watched`), as hearthd does.
                if outcome == OpOutcome::Ok || request.action == OpAction::Probe {
                    self.later(took, node, Input::Watched { resource: request.resource.id.clone() });
                }
                self.later(took, node, Input::OpFinished(OpResult { id: request.id, outcome, took, remark: None }));
            }
            Output::AskWire { resources } => {
                self.machines[node].asks = resources.into_iter().collect();
                if !std::mem::replace(&mut self.machines[node].asking, true) {
                    self.later(ASKS, node, Input::WireRound { resources: Vec::new() });
                }
            }
            _ => {}
        }
    }
}
