//! A cluster that a test starts, strikes and asks in short words. It is judged by what its machines really do, and by all
//! checkers.

use hearth_control::{Reply, Request, Status, Which};
use hearth_controller::{Event, Output};
use hearth_sim::agent::Flaw;
pub use hearth_sim::layout::{address, group, ms, script};
use hearth_sim::scenario::serves;
use hearth_sim::{Act, Layout, World, story};
use hearth_types::{GroupSpec, NodeName, ResourceId, Timestamp};
use hearth_wire::{Heartbeat, Message};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

pub const A: usize = 0;
pub const B: usize = 1;
pub const C: usize = 2;
pub const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// The address that most tests look at.
pub const IP: &str = "10.0.0.50";

/// How long clients wait for a planned move at most, in milliseconds: two operations and what is decided between them, on disks
/// that need 40 ms for a write now and then.
pub const PLANNED: u64 = 60;

/// How often it is looked whether what a test waits for has come about.
const LOOK_EVERY: Duration = ms(1);
/// Lines of its story that a failure shows.
const TOLD_MAX: usize = 250;

pub struct Cluster {
    world: World,
    /// For how long two machines had answered when the watch began.
    answered_twice: Duration,
}

impl Deref for Cluster {
    type Target = World;

    fn deref(&self) -> &World {
        &self.world
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut World {
        &mut self.world
    }
}

impl Cluster {
    /// So many machines, all off; two go on alone by silence.
    pub fn new(count: usize, groups: Vec<GroupSpec>) -> Cluster {
        Cluster::laid_out(count, groups, |_| {})
    }

    pub fn laid_out(count: usize, groups: Vec<GroupSpec>, lay_out: impl FnOnce(&mut Layout)) -> Cluster {
        let mut layout = Layout::new(count);
        layout.timing.initdead = ms(2000);
        layout.variants = vec![groups];
        lay_out(&mut layout);
        let mut world = World::new(layout, 1, None);
        world.ordered = Some(Vec::new());
        Cluster { world, answered_twice: Duration::ZERO }
    }

    /// All are started, a serves the address, and everything has come to rest.
    pub fn serving(mut self) -> Cluster {
        self.start_all();
        self.run_to(ms(1500), "a serves the address", |cluster| cluster.owner() == Some(A));
        self.run(ms(1500));
        self.watch();
        self
    }

    pub fn run(&mut self, span: Duration) {
        self.world.run(span);
    }

    pub fn start(&mut self, node: usize) {
        self.act(&Act::Start(node));
    }

    pub fn start_all(&mut self) {
        self.site.nodes().for_each(|node| self.start(node));
    }

    /// The daemon alone; what it started runs on.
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

    /// All cables of a machine.
    pub fn pull(&mut self, node: usize) {
        (0..2).for_each(|link| self.act(&Act::Pull { node, link }));
    }

    pub fn plug(&mut self, node: usize) {
        (0..2).for_each(|link| self.act(&Act::Plug { node, link }));
    }

    /// Nothing passes between two machines any more, silently.
    pub fn cut(&mut self, one: usize, other: usize) {
        for link in 0..self.site.layout.links.len() {
            self.act(&Act::Cut { from: one, to: other, link });
            self.act(&Act::Cut { from: other, to: one, link });
        }
    }

    pub fn split(&mut self, side: &[usize]) {
        self.act(&Act::Split(side.to_vec()));
    }

    pub fn heal(&mut self) {
        self.act(&Act::Heal);
    }

    /// How an agent is from now on.
    pub fn agent(&mut self, node: usize, resource: &str, flaw: Option<Flaw>) {
        self.act(&Act::Agent { node, resource: resource.to_owned(), flaw });
    }

    /// The next daemon is a program that speaks wire versions up to this one.
    pub fn install(&mut self, node: usize, version: u8) {
        self.act(&Act::Package(node, version));
    }

    /// Runs until the condition holds; panics at the deadline with the story so far.
    pub fn run_to(&mut self, span: Duration, what: &str, condition: impl Fn(&Cluster) -> bool) {
        let end = self.site.now + span;
        while !condition(self) {
            assert!(self.site.now < end, "not within {span:?}: {what}\n{}", self.story());
            self.run(LOOK_EVERY);
        }
    }

    /// What a person asks; waits for the answer.
    pub fn ask(&mut self, node: usize, request: Request) -> Reply {
        let token = self.request(node, request);
        self.run_to(ms(8000), "an answer", |cluster| cluster.answered(token).is_some());
        self.answered(token).cloned().expect("an answer")
    }

    pub fn answered(&self, token: u64) -> Option<&Reply> {
        self.site.machines.iter().find_map(|machine| machine.replies.get(&token))
    }

    /// Everything is moved to that machine.
    pub fn move_to(&mut self, node: usize) {
        self.request(node, Request::Takeover { which: Which::All, wait: true });
        self.run_to(ms(1500), "the move", |cluster| cluster.owner() == Some(node));
        self.run(ms(1200));
    }

    /// Begins to judge the address anew.
    pub fn watch(&mut self) {
        self.answered_twice = self.two_answered();
        self.world.watch(IP);
    }

    /// Who runs something; of an address, who answers for it.
    pub fn servers(&self, resource: &str) -> Vec<usize> {
        self.site.nodes().filter(|node| serves(&self.site, *node, &ResourceId::from(resource))).collect()
    }

    /// Who answers for the address.
    pub fn owner(&self) -> Option<usize> {
        self.servers(IP).first().copied()
    }

    /// For how long two answered for one address since the watch began.
    pub fn overlap(&self) -> Duration {
        self.two_answered().saturating_sub(self.answered_twice)
    }

    /// Since the watch began nobody waited for longer than so many milliseconds, and never were there two owners of anything.
    pub fn fine(&self, longest: u64) {
        assert_eq!(self.overlap(), Duration::ZERO, "two owners\n{}", self.story());
        assert!(self.longest_gap() <= ms(longest), "a gap of {:?}\n{}", self.longest_gap(), self.story());
        self.sound();
    }

    /// Every daemon says that all is well.
    pub fn healthy(&self) {
        for node in self.site.nodes() {
            assert_eq!(self.status(node).health, "ok", "{:?}\n{}", self.status(node), self.story());
        }
    }

    /// No checker has complained.
    pub fn sound(&self) {
        assert!(self.complaints.is_empty(), "{:?}\n{}", self.complaints, self.story());
    }

    pub fn runs(&self, node: usize, resource: &str) -> bool {
        self.site.machines[node].kernel.runs(&ResourceId::from(resource))
    }

    /// What runs on a machine, or is set there.
    pub fn running(&self, node: usize) -> Vec<&ResourceId> {
        self.site.machines[node].kernel.running.keys().collect()
    }

    /// How often something was started or stopped there.
    pub fn touched(&self, node: usize) -> u32 {
        let machine = &self.site.machines[node];
        machine.starts.values().sum::<u32>() + machine.stops
    }

    pub fn halted(&self, node: usize) -> bool {
        self.site.machines[node].halted
    }

    /// What is on the disk of a machine, log included.
    pub fn durable(&self, node: usize) -> String {
        let disk = &self.site.machines[node].disk;
        [disk.state.as_deref().unwrap_or_default(), &disk.log.join("\n")].concat()
    }

    /// Names in the ha.cf of a machine.
    pub fn named(&self, node: usize) -> Vec<NodeName> {
        self.site.machines[node].config.cluster.nodes.clone()
    }

    /// The state for people, as that machine sees it.
    pub fn status(&self, node: usize) -> Status {
        self.site.status(node).expect("its daemon runs")
    }

    pub fn voters(&self, node: usize) -> Vec<String> {
        self.status(node).epoch.map(|epoch| epoch.voters).unwrap_or_default()
    }

    /// Who leads, as the machines that run agree.
    pub fn dc(&self) -> usize {
        let dc = self.site.nodes().find_map(|node| self.site.status(node)?.dc).expect("a DC");
        self.site.layout.node(&dc).expect("a known name")
    }

    /// What a machine told, with the true time.
    pub fn events(&self, node: usize) -> impl DoubleEndedIterator<Item = (Timestamp, &Event)> {
        self.site.machines[node].events.iter().map(|told| (told.at, &told.event))
    }

    pub fn has_event(&self, node: usize, name: &str) -> bool {
        self.events(node).any(|(_, event)| event.name == name)
    }

    /// What a machine's daemons ordered, with the true time.
    pub fn orders(&self, node: usize) -> impl DoubleEndedIterator<Item = (Timestamp, &Output)> {
        let all = self.ordered.iter().flatten();
        all.filter(move |(_, by, _)| *by == node).map(|(at, _, output)| (*at, output))
    }

    /// The newest heartbeat of a machine.
    pub fn heartbeat(&self, node: usize) -> Option<&Arc<Heartbeat>> {
        self.orders(node).rev().find_map(|(_, output)| match output {
            Output::Send { message: Message::Heartbeat(heartbeat), .. } => Some(heartbeat),
            _ => None,
        })
    }

    /// What happened and what is now.
    pub fn story(&self) -> String {
        let told = story::told(&self.site, Timestamp::ZERO, true);
        let lines: Vec<&str> = told.lines().collect();
        format!("{}\n{}", lines[lines.len().saturating_sub(TOLD_MAX)..].join("\n"), story::now(&self.site))
    }
}
