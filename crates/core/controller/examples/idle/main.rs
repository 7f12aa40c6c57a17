//! Measures the cost of an idle cluster, by running its controllers in virtual time without any fault.
//!
//!     cargo run -p hearth-controller --example idle [NODES] [BEATS]
//!
//! The program prints the nanoseconds and allocations for receiving one packet and for sending one heartbeat. To
//! profile these without noise from the host, run it under `valgrind --tool=callgrind
//! --toggle-collect='*Cluster::receive*'` (or `*Cluster::wake*`).

mod sys;

use hearth_config::{ClusterConfig, Config, HeartbeatPath, Keys, Timing};
use hearth_controller::{Carrier, Controller, Input, Output, Start};
use hearth_types::{
    AddressSpec, AgentClass, AutoFailback, GroupId, GroupSpec, Incarnation, LinkId, NodeIdentity, NodeName, OnStopFail,
    OpAction, OpOutcome, OpResult, OpTimeouts, ResourceId, ResourceKind, ResourceModel, ResourceSpec, Timestamp,
};
use hearth_wire::Message;
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

#[global_allocator]
static COUNTING_ALLOCATOR: sys::CountingAllocator = sys::CountingAllocator;

/// The time that a packet takes from its sender to the receivers.
const PACKET_LATENCY: Duration = Duration::from_micros(100);
/// The virtual time that a cluster gets to found its epoch and to start all resources.
const SETTLE_DURATION: Duration = Duration::from_secs(30);

/// The accumulated cost of one kind of work.
#[derive(Default)]
struct WorkCost {
    count: u64,
    elapsed: Duration,
    allocations: u64,
}

impl WorkCost {
    fn measure<T>(&mut self, count: u64, work: impl FnOnce() -> T) -> T {
        let (allocations, began) = (sys::allocations(), Instant::now());
        let result = work();
        self.elapsed += began.elapsed();
        self.allocations += sys::allocations() - allocations;
        self.count += count;
        result
    }

    fn print(&self, label: &str) {
        let count = self.count.max(1);
        let (ns, allocations) = (self.elapsed.as_nanos() as u64 / count, self.allocations as f64 / count as f64);
        println!("{label:>12}: {:>9} x {ns:>6} ns, {allocations:>6.2} allocations", self.count);
    }
}

struct Packet {
    from: usize,
    link: LinkId,
    message: Message,
}

struct Cluster {
    now: Timestamp,
    nodes: Vec<Controller>,
    out: Vec<Output>,
    packets: Vec<Packet>,
    /// The queued inputs, each with the index of its node.
    inputs: VecDeque<(usize, Input)>,
    running: Vec<BTreeMap<ResourceId, ()>>,
    receptions: WorkCost,
    heartbeats: WorkCost,
    deadlines: WorkCost,
}

impl Cluster {
    fn new(count: usize) -> Cluster {
        let mut cluster = Cluster {
            now: Timestamp(1_000_000_000),
            nodes: Vec::new(),
            out: Vec::new(),
            packets: Vec::new(),
            inputs: VecDeque::new(),
            running: vec![BTreeMap::new(); count],
            receptions: WorkCost::default(),
            heartbeats: WorkCost::default(),
            deadlines: WorkCost::default(),
        };

        for node in 0..count {
            // Stagger the starts, so that the heartbeats of different nodes never coincide.
            cluster.now = cluster.now + Duration::from_micros(61_300);
            let number = node as u64 + 1;
            let start = Start {
                config: config(node, count),
                fresh_identity: NodeIdentity(1000 + number),
                incarnation: Incarnation(number),
                seed: number,
                state: None,
                log: Vec::new(),
                boot_note_json: None,
                previous_lease_end: None,
                adopt: false,
                written_ago: None,
                now: cluster.now,
                version: "bench".into(),
            };
            cluster.nodes.push(Controller::new(start).expect("a node without stored state always starts"));
            for interface in ["eth0", "eth1"] {
                cluster.send_input(node, Input::CarrierChanged { interface: interface.into(), carrier: Carrier::Up });
            }
            for (resource, _) in addresses() {
                cluster.send_input(node, Input::AddressInterface { resource, interface: Some("eth0".into()) });
            }
        }
        cluster
    }

    fn send_input(&mut self, node: usize, input: Input) {
        self.inputs.push_back((node, input));
        while let Some((node, input)) = self.inputs.pop_front() {
            self.nodes[node].handle(self.now, input, &mut self.out);
            self.execute_outputs(node);
        }
    }

    fn execute_outputs(&mut self, node: usize) {
        for output in std::mem::take(&mut self.out) {
            match output {
                Output::Send { link, message, .. } => self.packets.push(Packet { from: node, link, message }),
                Output::StartOp(request) => {
                    let id = request.resource.id.clone();
                    let is_running = self.running[node].contains_key(&id);
                    let outcome = match request.action {
                        OpAction::Probe | OpAction::Monitor if !is_running => OpOutcome::NotRunning,
                        _ => OpOutcome::Ok,
                    };
                    match request.action {
                        OpAction::Start => drop(self.running[node].insert(id, ())),
                        OpAction::Stop => drop(self.running[node].remove(&id)),
                        _ => {}
                    }
                    let result = OpResult { id: request.id, outcome, duration: Duration::from_millis(1), remark: None };
                    self.inputs.push_back((node, Input::OpFinished(result)));
                }
                Output::Persist { ticket, .. } => self.inputs.push_back((node, Input::Persisted { ticket })),
                _ => {}
            }
        }
    }

    /// Passes one deadline to a node.
    #[inline(never)]
    fn wake(&mut self, node: usize) {
        let (nodes, out) = (&mut self.nodes, &mut self.out);
        let mut cost = WorkCost::default();
        cost.measure(1, || nodes[node].handle(self.now, Input::Deadline, out));

        let sent_heartbeat =
            out.iter().any(|output| matches!(output, Output::Send { message: Message::Heartbeat(_), .. }));
        let sum = if sent_heartbeat { &mut self.heartbeats } else { &mut self.deadlines };
        sum.count += 1;
        sum.elapsed += cost.elapsed;
        sum.allocations += cost.allocations;

        self.execute_outputs(node);
        while let Some((node, input)) = self.inputs.pop_front() {
            self.send_input(node, input);
        }
    }

    /// Delivers each packet in transit to all nodes except its sender.
    #[inline(never)]
    fn receive(&mut self) {
        self.now = self.now + PACKET_LATENCY;
        let packets = std::mem::take(&mut self.packets);
        for to in 0..self.nodes.len() {
            let inputs: Vec<Input> = packets
                .iter()
                .filter(|packet| packet.from != to)
                .map(|packet| Input::Packet {
                    link: packet.link,
                    message: packet.message.clone(),
                    size: 200,
                    received_at: self.now,
                })
                .collect();
            let (node, out, now) = (&mut self.nodes[to], &mut self.out, self.now);
            self.receptions.measure(inputs.len() as u64, || {
                for input in inputs {
                    node.handle(now, input, out);
                }
            });
            self.execute_outputs(to);
        }
        while let Some((node, input)) = self.inputs.pop_front() {
            self.send_input(node, input);
        }
    }

    fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            if !self.packets.is_empty() {
                self.receive();
                continue;
            }
            let due = |node: usize| self.nodes[node].next_deadline().map(|(due, _)| (due, node));
            let Some((due, node)) = (0..self.nodes.len()).filter_map(due).min() else { return };
            self.now = self.now.max(due);
            self.wake(node);
        }
    }
}

fn addresses() -> impl Iterator<Item = (ResourceId, [u8; 4])> {
    (0..3u8).map(|group| ([10, 0, 0, 50 + group], group)).map(|(ip, _)| {
        let text = std::net::IpAddr::from(ip).to_string();
        (ResourceId::from(text.as_str()), ip)
    })
}

/// Returns three groups, each with an address and two scripts.
fn groups(count: usize) -> Vec<GroupSpec> {
    let script = |name: String| ResourceSpec {
        id: ResourceId::from(name.as_str()),
        class: AgentClass::Heartbeat,
        agent: name.clone(),
        args: Vec::new(),
        kind: ResourceKind::Script,
        exclusive_objects: [format!("script:{name}")].into(),
        timeouts: OpTimeouts::default(),
        monitor: Some(Duration::from_secs(10)),
        on_stop_fail: OnStopFail::Block,
        probe_before_add: true,
        is_declared_data: false,
    };
    let group = |(index, (id, ip)): (usize, (ResourceId, [u8; 4]))| {
        let address = ResourceSpec {
            id: id.clone(),
            class: AgentClass::Native,
            agent: "IPaddr".into(),
            args: vec![id.to_string()],
            kind: ResourceKind::Address(AddressSpec {
                ip: ip.into(),
                prefix: Some(24),
                interface: Some("eth0".into()),
                label: None,
                broadcast: None,
            }),
            exclusive_objects: [format!("address:{id}")].into(),
            ..script(id.to_string())
        };
        GroupSpec {
            id: GroupId::from(id.as_str()),
            preferred_nodes: vec![node_name(index % count)],
            resources: vec![address, script(format!("db{index}")), script(format!("web{index}"))],
        }
    };
    addresses().enumerate().map(group).collect()
}

fn node_name(node: usize) -> NodeName {
    NodeName::new(&format!("node{}", node + 1))
}

fn config(local: usize, count: usize) -> Config {
    let bcast = |interface: &str| HeartbeatPath::Bcast { interface: interface.into(), port: 694 };
    let defaults = ClusterConfig::new(node_name(local));
    Config {
        scripts: Vec::new(),
        cluster: ClusterConfig {
            name: "bench".into(),
            nodes: (0..count).map(node_name).collect(),
            heartbeat_paths: vec![bcast("eth0"), bcast("eth1")],
            timing: Timing { initdead: Duration::from_secs(4), ..defaults.timing },
            ..defaults
        },
        resources: ResourceModel { groups: groups(count), auto_failback: AutoFailback::Off, witnesses: Vec::new() },
        model: Default::default(),
        source: Default::default(),
        mounts: Default::default(),
        configured_timeouts: Default::default(),
        readiness_tests: Default::default(),
        names: Default::default(),
        hooks: Default::default(),
        addressing: Default::default(),
        keys: Keys { signing: 1, keys: BTreeMap::new() },
    }
}

fn main() {
    let mut numbers = std::env::args().skip(1).map(|text| text.parse::<u64>());
    let count = numbers.next().and_then(Result::ok).unwrap_or(2) as usize;
    let heartbeats = numbers.next().and_then(Result::ok).unwrap_or(100_000);

    let mut cluster = Cluster::new(count);
    cluster.run(SETTLE_DURATION);
    let running: usize = cluster.running.iter().map(BTreeMap::len).sum();
    println!("{count} nodes, {} of 9 resources run", running);

    (cluster.receptions, cluster.heartbeats, cluster.deadlines) = Default::default();
    cluster.run(Duration::from_millis(200 * heartbeats / count as u64));
    cluster.receptions.print("reception");
    cluster.heartbeats.print("beat");
    cluster.deadlines.print("other");
}
