//! A minimal simulation of two recorded nodes in virtual time.

use hearth_config::{Config, Environment, InterfaceFacts, Sources};
use hearth_controller::{Carrier, Controller, Input, Output, Start};
use hearth_recording::{Checksum, InitialState, RecordingHead, RecordingWriter};
use hearth_types::{
    AgentClass, Incarnation, NodeIdentity, NodeName, OpAction, OpOutcome, OpResult, ResourceId, Timestamp,
};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

const LATENCY: Duration = Duration::from_micros(100);
pub const AUTH_KEY: &str = "5ecret-0f-this-test";

struct FakeEnvironment(&'static str);

impl Environment for FakeEnvironment {
    fn host_name(&self) -> String {
        self.0.into()
    }
    fn interface(&self, name: &str) -> Option<InterfaceFacts> {
        let addresses = vec![("10.0.0.1".parse().ok()?, 24)];
        (name == "eth0").then_some(InterfaceFacts { addresses, has_broadcast: true, is_up: true })
    }
    fn interfaces(&self) -> Vec<String> {
        vec!["eth0".into()]
    }
    fn resolve(&self, host: &str) -> Result<Vec<IpAddr>, String> {
        host.parse().map(|address| vec![address]).map_err(|_| "no such host".to_owned())
    }
    fn script(&self, name: &str) -> Option<(AgentClass, String)> {
        (name == "web").then(|| (AgentClass::Heartbeat, "/etc/ha.d/resource.d/web".to_owned()))
    }
    fn scripts(&self) -> Vec<String> {
        vec!["web".into()]
    }
    fn is_character_device(&self, _: &str) -> bool {
        false
    }
    fn program_error(&self, _: &str) -> Option<String> {
        Some("does not exist".into())
    }

    fn fence_program(&self, _: &str) -> Option<String> {
        None
    }
    fn read_file(&self, _: &str) -> Result<String, String> {
        Err("no such file".into())
    }
    fn is_local_address(&self, _: IpAddr) -> bool {
        false
    }
}

pub fn config(local: &'static str, keepalive: &str) -> Config {
    let sources = Sources {
        ha_cf: Some(format!("keepalive {keepalive}\ndeadtime 2\ninitdead 4\nbcast eth0\nnode a b\n")),
        haresources: Some("a 10.0.0.9/24/eth0 web\n".into()),
        authkeys: Some(format!("auth 1\n1 sha256 {AUTH_KEY}\n")),
        authkeys_mode: Some(0o600),
        ..Sources::default()
    };
    let parsed = hearth_config::parse(&sources, &FakeEnvironment(local));
    parsed.config.unwrap_or_else(|| panic!("{:?}", parsed.diagnostics))
}

enum PendingEvent {
    Input(usize, Input),
    OpFinished(usize, OpAction, ResourceId, OpResult),
}

pub struct RecordedNode {
    pub controller: Controller,
    pub writer: RecordingWriter<Vec<u8>>,
    pub inputs: Vec<(Timestamp, Input, Vec<Output>)>,
    running: BTreeSet<ResourceId>,
    pub powered: bool,
}

pub struct RecordedPair {
    pub now: Timestamp,
    queue: BTreeMap<(Timestamp, u64), PendingEvent>,
    sequence: u64,
    pub nodes: Vec<RecordedNode>,
}

impl RecordedPair {
    pub fn new(keepalive: &str) -> RecordedPair {
        let now = Timestamp(5_000_000_000);
        let nodes = ["a", "b"].into_iter().zip(1..).map(|(name, number)| {
            let start = Start {
                config: config(name, keepalive),
                fresh_identity: NodeIdentity(number),
                incarnation: Incarnation(70 + number),
                seed: number,
                state: None,
                log: Vec::new(),
                boot_note_json: None,
                previous_lease_end: None,
                adopt: false,
                written_ago: None,
                now,
                version: "test".into(),
            };

            let head = RecordingHead {
                version: "test".into(),
                node: NodeName::new(name),
                incarnation: start.incarnation,
                inputs_before: 0,
                at: now,
                wall_ms: 1_700_000_000_000,
                checksum: Checksum::default().value(),
                initial_state: InitialState::Start(Box::new(start.clone())),
            };
            RecordedNode {
                controller: Controller::new(start).expect("no state"),
                writer: RecordingWriter::new(Vec::new(), &head).expect("memory"),
                inputs: Vec::new(),
                running: BTreeSet::new(),
                powered: true,
            }
        });

        let mut pair = RecordedPair { now, queue: BTreeMap::new(), sequence: 0, nodes: nodes.collect() };
        for node in [0, 1] {
            pair.feed_input(node, Input::CarrierChanged { interface: "eth0".into(), carrier: Carrier::Up });
            let resource = ResourceId::from("10.0.0.9/24/eth0");
            pair.feed_input(node, Input::AddressInterface { resource, interface: Some("eth0".into()) });
        }
        pair
    }

    pub fn feed_input(&mut self, node: usize, input: Input) {
        let (now, target) = (self.now, &mut self.nodes[node]);
        if !target.powered {
            return;
        }

        let mut out = Vec::new();
        target.controller.handle(now, input.clone(), &mut out);
        target.writer.write_input(now, &input, &out).expect("memory");
        target.inputs.push((now, input, out.clone()));
        for output in out {
            self.execute_output(node, output);
        }
    }

    fn schedule(&mut self, duration: Duration, pending: PendingEvent) {
        self.sequence += 1;
        self.queue.insert((self.now + duration, self.sequence), pending);
    }

    fn execute_output(&mut self, node: usize, output: Output) {
        match output {
            Output::Send { link, message, .. } => {
                let received_at = self.now + LATENCY;
                self.schedule(
                    LATENCY,
                    PendingEvent::Input(1 - node, Input::Packet { link, message, size: 300, received_at }),
                );
            }
            Output::Persist { ticket, .. } => {
                self.schedule(LATENCY * 3, PendingEvent::Input(node, Input::Persisted { ticket }))
            }
            Output::StartOp(request) => {
                let is_running = self.nodes[node].running.contains(&request.resource.id);
                let is_check = matches!(request.action, OpAction::Probe | OpAction::Monitor);
                let outcome = if is_check && !is_running { OpOutcome::NotRunning } else { OpOutcome::Ok };
                let result = OpResult { id: request.id, outcome, duration: LATENCY, remark: None };
                self.schedule(
                    LATENCY * 20,
                    PendingEvent::OpFinished(node, request.action, request.resource.id.clone(), result),
                );
            }
            Output::ProbeAddresses { resources } => {
                self.schedule(LATENCY, PendingEvent::Input(node, Input::AddressProbesSent { resources }));
            }
            _ => {}
        }
    }

    pub fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        loop {
            let queued = self.queue.keys().next().map(|(at, _)| *at);
            let timers = [0, 1].map(|node| {
                let node = &self.nodes[node];
                node.controller.next_deadline().map(|(at, _)| at.max(self.now)).filter(|_| node.powered)
            });
            let next = timers.into_iter().flatten().chain(queued).min();
            let Some(next) = next.filter(|next| *next < end) else { break };

            self.now = next;
            if queued == Some(next) {
                match self.queue.pop_first() {
                    Some((_, PendingEvent::Input(node, input))) => self.feed_input(node, input),
                    Some((_, PendingEvent::OpFinished(node, action, resource, result))) => {
                        match action {
                            OpAction::Start => _ = self.nodes[node].running.insert(resource),
                            OpAction::Stop => _ = self.nodes[node].running.remove(&resource),
                            _ => {}
                        }
                        self.feed_input(node, Input::OpFinished(result));
                    }
                    None => {}
                }
            } else {
                let node = usize::from(timers[0] != Some(next));
                self.feed_input(node, Input::Deadline);
            }
        }
        self.now = end;
    }

    /// Returns a pair in which both nodes have started, the owner has lost power, and the other node has taken over.
    pub fn takeover() -> RecordedPair {
        let mut pair = RecordedPair::new("200ms");
        pair.run(Duration::from_secs(8));
        pair.nodes[0].powered = false;
        pair.run(Duration::from_secs(6));
        pair
    }

    /// Returns the time, name and subject of every event in a node's outputs.
    pub fn event_log(inputs: &[(Timestamp, Input, Vec<Output>)]) -> Vec<String> {
        let outputs = inputs.iter().flat_map(|(_, _, outputs)| outputs);
        let events = outputs.filter_map(|output| match output {
            Output::Event(event) => Some(format!("{} {} {}", event.at, event.name, event.subject)),
            _ => None,
        });
        events.collect()
    }

    pub fn recording(&mut self, node: usize) -> Vec<u8> {
        let writer = &mut self.nodes[node].writer;
        writer.flush().expect("memory");
        writer.get_ref().clone()
    }
}
