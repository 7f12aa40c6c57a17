//! A test harness with short methods to start a simulated cluster, inject faults and send requests. Its assertions use
//! the real state of the simulated hosts and the results of all checkers.

use hearth_api::{GroupSelector, Reply, Request, Status};
use hearth_controller::{Event, Output};
use hearth_sim::agent::AgentFault;
pub use hearth_sim::layout::{address, group, ms, script};
use hearth_sim::scenario::serves;
use hearth_sim::{Act, Layout, Simulator, timeline};
use hearth_types::{GroupSpec, NodeName, ResourceId, Timestamp};
use hearth_wire::{Heartbeat, Message};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

pub const A: usize = 0;
pub const B: usize = 1;
pub const C: usize = 2;
pub const NODE_NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// The virtual IP that most tests observe.
pub const IP: &str = "10.0.0.50";

/// The longest outage of a planned move, in milliseconds. It covers two operations and the decision between them, on
/// disks that occasionally need 40 ms for a write.
pub const PLANNED_GAP_MS: u64 = 60;

/// The interval at which an awaited condition is polled.
const POLL_INTERVAL: Duration = ms(1);
/// The maximum number of timeline lines in a failure report.
const MAX_REPORT_LINES: usize = 250;

pub struct TestCluster {
    world: Simulator,
    /// The total time for which an address had had two owners when the current measurement began.
    overlap_baseline: Duration,
}

impl Deref for TestCluster {
    type Target = Simulator;

    fn deref(&self) -> &Simulator {
        &self.world
    }
}

impl DerefMut for TestCluster {
    fn deref_mut(&mut self) -> &mut Simulator {
        &mut self.world
    }
}

impl TestCluster {
    /// Creates a cluster of `count` nodes, all switched off. A pair has no protection, so either node continues when
    /// its peer is silent. The operator of a larger cluster has accepted that services wait for a lost node.
    pub fn new(count: usize, groups: Vec<GroupSpec>) -> TestCluster {
        TestCluster::with_layout(count, groups, |_| {})
    }

    /// Like [`TestCluster::new`], but lets `configure` adjust the layout.
    pub fn with_layout(count: usize, groups: Vec<GroupSpec>, configure: impl FnOnce(&mut Layout)) -> TestCluster {
        let mut layout = Layout::new(count);
        layout.timing.initdead = ms(2000);
        layout.variants = vec![groups];
        layout.majority_unfenced_takeover = Some(false);
        configure(&mut layout);

        let mut world = Simulator::new(layout, 1, None);
        world.outputs = Some(Vec::new());
        TestCluster { world, overlap_baseline: Duration::ZERO }
    }

    /// Starts all nodes, waits until node a serves the address and the cluster is idle, and begins to measure the
    /// outages of the address.
    pub fn start_serving(mut self) -> TestCluster {
        self.start_all();
        self.wait_for(ms(1500), "a serves the address", |cluster| cluster.owner() == Some(A));
        self.run(ms(1500));
        self.restart_measurement();
        self
    }

    pub fn run(&mut self, duration: Duration) {
        self.world.run(duration);
    }

    pub fn start(&mut self, node: usize) {
        self.act(&Act::Start(node));
    }

    pub fn start_all(&mut self) {
        self.site.nodes().for_each(|node| self.start(node));
    }

    /// Kills the daemon of a node. The node's resources keep running.
    pub fn kill(&mut self, node: usize) {
        self.act(&Act::Kill(node));
    }

    pub fn power_off(&mut self, node: usize) {
        self.act(&Act::PowerOff(node));
    }

    pub fn freeze(&mut self, node: usize) {
        self.act(&Act::Freeze(node));
    }

    pub fn thaw(&mut self, node: usize) {
        self.act(&Act::Thaw(node));
    }

    pub fn lose_state(&mut self, node: usize) {
        self.act(&Act::LoseState(node));
    }

    /// Pulls all cables of a node.
    pub fn pull_cables(&mut self, node: usize) {
        (0..2).for_each(|link| self.act(&Act::Pull { node, link }));
    }

    pub fn plug_cables(&mut self, node: usize) {
        (0..2).for_each(|link| self.act(&Act::Plug { node, link }));
    }

    /// Silently drops all packets between two nodes.
    pub fn cut_links_between(&mut self, first: usize, second: usize) {
        for link in 0..self.site.layout.links.len() {
            self.act(&Act::Cut { from: first, to: second, link });
            self.act(&Act::Cut { from: second, to: first, link });
        }
    }

    pub fn split(&mut self, side: &[usize]) {
        self.act(&Act::Split(side.to_vec()));
    }

    pub fn heal(&mut self) {
        self.act(&Act::Heal);
    }

    /// Injects a fault into a resource's agent on a node, or repairs the agent if `fault` is `None`.
    pub fn set_agent_fault(&mut self, node: usize, resource: &str, fault: Option<AgentFault>) {
        self.act(&Act::Agent { node, resource: resource.to_owned(), fault });
    }

    /// Installs a daemon that supports wire versions up to `version`. It is used from the next start.
    pub fn install_version(&mut self, node: usize, version: u8) {
        self.act(&Act::InstallPackage(node, version));
    }

    /// Runs until `condition` holds. Panics with the timeline if that takes longer than `timeout`.
    pub fn wait_for(&mut self, timeout: Duration, description: &str, condition: impl Fn(&TestCluster) -> bool) {
        let end = self.site.now + timeout;
        while !condition(self) {
            assert!(self.site.now < end, "not within {timeout:?}: {description}\n{}", self.report());
            self.run(POLL_INTERVAL);
        }
    }

    /// Sends an operator's request, and waits for the reply.
    pub fn request_and_wait(&mut self, node: usize, request: Request) -> Reply {
        let token = self.request(node, request);
        self.wait_for(ms(8000), "an answer", |cluster| cluster.reply_for(token).is_some());
        self.reply_for(token).cloned().expect("an answer")
    }

    pub fn reply_for(&self, token: u64) -> Option<&Reply> {
        self.site.hosts.iter().find_map(|host| host.replies.get(&token))
    }

    /// Moves all groups to `node`, and waits until the move has completed.
    pub fn move_to(&mut self, node: usize) {
        self.request(node, Request::Takeover { which: GroupSelector::All, wait: true });
        self.wait_for(ms(1500), "the move", |cluster| cluster.owner() == Some(node));
        self.run(ms(1200));
    }

    /// Restarts the measurement of the address's outages and overlaps.
    pub fn restart_measurement(&mut self) {
        self.overlap_baseline = self.overlap_time();
        self.world.measure_gaps(IP);
    }

    /// Returns the nodes that run a resource. For an address, these are the nodes that answer for it.
    pub fn nodes_running(&self, resource: &str) -> Vec<usize> {
        self.site.nodes().filter(|node| serves(&self.site, *node, &ResourceId::from(resource))).collect()
    }

    /// Returns the first node that answers for [`IP`].
    pub fn owner(&self) -> Option<usize> {
        self.nodes_running(IP).first().copied()
    }

    /// Returns the total time for which two nodes have answered for the same address since the measurement began.
    pub fn overlap(&self) -> Duration {
        self.overlap_time().saturating_sub(self.overlap_baseline)
    }

    /// Asserts that, since the measurement began, the address has never had two owners and no outage has exceeded
    /// `max_gap_ms`. Also asserts that no checker has reported a violation.
    pub fn assert_max_gap(&self, max_gap_ms: u64) {
        assert_eq!(self.overlap(), Duration::ZERO, "two owners\n{}", self.report());
        assert!(self.longest_gap() <= ms(max_gap_ms), "a gap of {:?}\n{}", self.longest_gap(), self.report());
        self.assert_no_violations();
    }

    /// Asserts that every daemon reports its health as "ok".
    pub fn assert_healthy(&self) {
        for node in self.site.nodes() {
            assert_eq!(self.status(node).health, "ok", "{:?}\n{}", self.status(node), self.report());
        }
    }

    /// Asserts that no checker has reported a violation.
    pub fn assert_no_violations(&self) {
        assert!(self.violations.is_empty(), "{:?}\n{}", self.violations, self.report());
    }

    pub fn is_running(&self, node: usize, resource: &str) -> bool {
        self.site.hosts[node].kernel.is_running(&ResourceId::from(resource))
    }

    /// Returns the resources that are active on a node, including addresses.
    pub fn running_resources(&self, node: usize) -> Vec<&ResourceId> {
        self.site.hosts[node].kernel.running.keys().collect()
    }

    /// Returns the total number of resource starts and stops on a node.
    pub fn operation_count(&self, node: usize) -> u32 {
        let host = &self.site.hosts[node];
        host.start_counts.values().sum::<u32>() + host.stop_count
    }

    pub fn is_halted(&self, node: usize) -> bool {
        self.site.hosts[node].halted
    }

    /// Returns the contents of a node's disk: the stored state and the log.
    pub fn disk_contents(&self, node: usize) -> String {
        let disk = &self.site.hosts[node].disk;
        [disk.state.as_deref().unwrap_or_default(), &disk.log.join("\n")].concat()
    }

    /// Returns the node names in a node's ha.cf.
    pub fn configured_nodes(&self, node: usize) -> Vec<NodeName> {
        self.site.hosts[node].config.cluster.nodes.clone()
    }

    /// Returns the status as `node` reports it.
    pub fn status(&self, node: usize) -> Status {
        self.site.status(node).expect("the daemon is running")
    }

    pub fn voters(&self, node: usize) -> Vec<String> {
        self.status(node).epoch.map(|epoch| epoch.voters).unwrap_or_default()
    }

    /// Returns the DC, as reported by the first running node that knows one.
    pub fn dc(&self) -> usize {
        let dc = self.site.nodes().find_map(|node| self.site.status(node)?.dc).expect("a DC");
        self.site.layout.node(&dc).expect("a known name")
    }

    /// Returns the events that a node has emitted, with their times on the simulator's clock.
    pub fn events(&self, node: usize) -> impl DoubleEndedIterator<Item = (Timestamp, &Event)> {
        self.site.hosts[node].events.iter().map(|logged| (logged.at, &logged.event))
    }

    pub fn has_event(&self, node: usize, name: &str) -> bool {
        self.events(node).any(|(_, event)| event.name == name)
    }

    /// Returns the outputs of a node's daemons, with their times on the simulator's clock.
    pub fn outputs_of(&self, node: usize) -> impl DoubleEndedIterator<Item = (Timestamp, &Output)> {
        let all = self.outputs.iter().flatten();
        all.filter(move |(_, sender, _)| *sender == node).map(|(at, _, output)| (*at, output))
    }

    /// Returns the last heartbeat that a node has sent.
    pub fn last_heartbeat(&self, node: usize) -> Option<&Arc<Heartbeat>> {
        self.outputs_of(node).rev().find_map(|(_, output)| match output {
            Output::Send { message: Message::Heartbeat(heartbeat), .. } => Some(heartbeat),
            _ => None,
        })
    }

    /// Returns the end of the timeline and the current state, for failure messages.
    pub fn report(&self) -> String {
        let timeline = timeline::format_events(&self.site, Timestamp::ZERO, true);
        let lines: Vec<&str> = timeline.lines().collect();
        format!(
            "{}\n{}",
            lines[lines.len().saturating_sub(MAX_REPORT_LINES)..].join("\n"),
            timeline::format_state(&self.site)
        )
    }
}
