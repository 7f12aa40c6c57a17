//! The run of things: what happens next.

mod turn;

use crate::act::Act;
use crate::check::{self, Checkers, Complaint, Seen};
use crate::excuse;
use crate::layout::{Layout, ms};
use crate::mutant::Mutant;
use crate::queue::{Queue, What};
use crate::record::{Recorder, Recording};
use crate::rng::Rng;
use crate::site::{Order, Site};
use hearth_control::Request;
use hearth_controller::{Carrier, Controller, Input, Output, Start};
use hearth_types::{Incarnation, LinkId, NodeIdentity, ResourceId, Timestamp};
use hearth_wire::Message;
use std::fmt::Write as _;
use std::time::Duration;

/// The wall time at which every story begins, in milliseconds since 1970.
const WALL_CLOCK_ORIGIN_MS: i64 = 1_700_000_000_000;

/// What a run comes to, as hashes: two builds with equal outputs decide the same, whatever the state is made of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trace {
    /// Of every output and every deadline so far, in order.
    pub outputs: u64,
    /// Of what each daemon knows, once the world is closed.
    pub state: u64,
}

impl Trace {
    const EMPTY: u64 = 0xcbf2_9ce4_8422_2325;
    const START: Trace = Trace { outputs: Trace::EMPTY, state: Trace::EMPTY };
}

/// A cluster in virtual time.
pub struct World {
    /// What checkers see.
    pub site: Site,
    pub(crate) queue: Queue,
    pub(crate) checkers: Checkers,
    /// What checkers complained of.
    pub complaints: Vec<Complaint>,
    /// Hashes of what was ordered and of what is known, if wanted.
    pub trace: Option<Trace>,
    /// When something other than the beat of keepalives happened, each moment once, if wanted.
    pub moments: Option<Vec<Timestamp>>,
    /// When something other than keepalives and looks at what runs last happened.
    pub(crate) stirred_at: Timestamp,
    pub(crate) incarnations: Rng,
    token: u64,
    key: u64,
    was_hot: bool,
    spare: Vec<Output>,
    /// Machines, as bits, that have a clone.
    pub(crate) ghosts: u128,
    pub(crate) ghost_number: u64,
    /// Newest heartbeats of machines that have a clone, with their wire versions.
    pub(crate) last_beats: Vec<Option<(LinkId, u8, Message)>>,
    /// Whether no daemon ever rests, and each is watched that its record does not change without a word.
    pub restless: bool,
    /// Whether every turn of a daemon to which only time or a look has come is compared with the same turn of a clone that
    /// does not rest.
    pub twins: bool,
    /// What the hash is made of, a line each, if wanted.
    pub lines: Option<Vec<String>>,
    /// Everything that daemons ordered, with the machine and the true time, if wanted.
    pub ordered: Option<Vec<(Timestamp, usize, Output)>>,
    /// Inputs fed, for figures.
    pub inputs: u64,
    /// Packets that daemons sent, for figures.
    pub sent: u64,
    /// Writes that daemons ordered, for figures.
    pub written: u64,
    recorder: Option<Recorder>,
}

impl World {
    /// All machines off. `seed` decides everything that chance decides.
    pub fn new(layout: Layout, seed: u64, mutant: Option<Mutant>) -> World {
        let last_beats = vec![None; layout.names.len()];
        World {
            site: Site::new(layout, seed, mutant),
            ghosts: 0,
            ghost_number: 0,
            last_beats,
            restless: false,
            twins: false,
            lines: None,
            ordered: None,
            queue: Queue::default(),
            checkers: Checkers::all(),
            complaints: Vec::new(),
            trace: None,
            moments: None,
            stirred_at: Timestamp::ZERO,
            incarnations: Rng::new(seed, "incarnations"),
            token: 0,
            key: 0,
            was_hot: false,
            spare: Vec::new(),
            inputs: 0,
            sent: 0,
            written: 0,
            recorder: None,
        }
    }

    /// Every machine on and its daemon started, five seconds later.
    ///
    /// # Panics
    /// Not all is well by then.
    pub fn settled(layout: Layout, seed: u64, mutant: Option<Mutant>) -> World {
        let mut world = World::new(layout, seed, mutant);
        world.site.nodes().for_each(|node| world.act(&Act::Start(node)));
        world.run(Duration::from_secs(5));
        assert!(check::unwell(&world.site).is_none(), "seed {seed}");
        world
    }

    /// A person switches on what was left off, and starts every daemon that does not run.
    pub fn switch_on(&mut self) {
        for node in self.site.nodes() {
            let machine = &mut self.site.machines[node];
            machine.strips.iter_mut().for_each(|strip| strip.on = true);
            machine.dark = false;
            self.act(&Act::Start(node));
        }
    }

    /// Records what every daemon is told from its start on, if it starts after this.
    pub fn record(&mut self) {
        self.recorder = Some(Recorder::default());
    }

    /// The recordings so far; none are made any more.
    pub fn recordings(&mut self) -> Vec<Recording> {
        self.recorder.take().map(Recorder::end).unwrap_or_default()
    }

    /// Hashes every output from now on (protocol section 8, 9).
    pub fn hash_outputs(&mut self) {
        self.trace = Some(Trace::START);
    }

    /// Notes in the story what was done.
    pub fn tell(&mut self, text: impl Into<String>) {
        let at = self.site.now;
        self.site.story.push((at, text.into()));
    }

    /// A second world that goes on exactly as this one does, and shares nothing with it; none where one of its daemons
    /// cannot be cloned, or is recorded.
    pub fn fork(&self) -> Option<World> {
        let daemons = self.site.machines.iter().filter_map(|machine| machine.controller.as_ref());
        if self.recorder.is_some() || !daemons.into_iter().all(Controller::can_be_cloned) {
            return None;
        }
        Some(World {
            site: self.site.clone(),
            queue: self.queue.clone(),
            checkers: self.checkers.fork(),
            complaints: self.complaints.clone(),
            trace: self.trace,
            moments: self.moments.clone(),
            stirred_at: self.stirred_at,
            incarnations: self.incarnations.clone(),
            token: self.token,
            key: self.key,
            was_hot: self.was_hot,
            spare: Vec::new(),
            ghosts: self.ghosts,
            ghost_number: self.ghost_number,
            last_beats: self.last_beats.clone(),
            restless: self.restless,
            twins: self.twins,
            lines: self.lines.clone(),
            ordered: self.ordered.clone(),
            inputs: self.inputs,
            sent: self.sent,
            written: self.written,
            recorder: None,
        })
    }

    pub(crate) fn push(&mut self, after: Duration, what: What) {
        self.queue.push(self.site.now + after, what);
    }

    pub(crate) fn see(&mut self, seen: &Seen<'_>) {
        self.checkers.see(&self.site, seen, &mut self.complaints);
    }

    /// Power on if it is off, then the daemon starts.
    pub fn start(&mut self, node: usize) {
        let now = self.site.now;
        let machine = &self.site.machines[node];
        if machine.controller.is_some() || machine.paused.is_some() {
            return;
        }
        let stale = self.site.mutant == Some(Mutant::StaleLease);
        let twice = self.site.mutant == Some(Mutant::AppliesTwice) && node == 0;
        let old_list = self.site.mutant == Some(Mutant::CountsByOldList) && node == 0 && self.site.layout.is_to_come;
        let incarnation = self.incarnations.next_u64();
        self.power_on(node);
        self.log(crate::crm::Fact::DaemonStarted(node));
        let machine = &mut self.site.machines[node];
        machine.run += 1;
        machine.take_list(now);
        machine.media = self.site.layout.links_of(node, &machine.config.cluster.media);
        machine.config.cluster.wire_version = machine.package;
        (machine.halted, machine.started_at) = (false, now);
        machine.frozen = false;
        machine.absent_since = None;
        machine.disk.failed = false;
        if twice {
            crate::disk::repeat_last_entry(&mut machine.disk);
        }
        if let Some(added) = self.site.layout.names.last().filter(|_| old_list) {
            crate::disk::forget_voter(&mut machine.disk, added.as_str());
        }
        let start = Start {
            config: machine.config.clone(),
            fresh_identity: NodeIdentity(incarnation ^ 0xff),
            incarnation: Incarnation(incarnation),
            seed: incarnation,
            state: machine.disk.state.clone(),
            log: machine.disk.log.clone(),
            volatile: machine.volatile.clone(),
            volatile_lease: if stale { Some(Timestamp(u64::MAX / 2)) } else { machine.lease },
            written_ago: machine.disk.written_at.map(|at| now.since(at)),
            adopt: machine.adopts,
            now: machine.clock.local(now),
            version: "sim".into(),
        };
        if let Some(recorder) = self.recorder.as_mut() {
            recorder.begin(node, &start);
        }
        match Controller::new(start) {
            Ok(controller) => machine.controller = Some(controller),
            Err(error) => {
                let text = format!("{} does not start: {error:?}", self.site.name(node));
                self.complaints.push(Complaint { at: now, checker: "start", text });
                return;
            }
        }
        let run = machine.run;
        self.note_wire_version(node);
        self.start_duties(node);
        self.make_ring(node);
        for link in 0..self.site.layout.links.len() {
            self.tell_carrier(node, link);
        }
        self.tell_homes(node);
        self.tell_wall_clock(node);
        if self.site.layout.self_fence.is_some() {
            self.feed(node, Input::SelfFenceSeen(Ok(())));
        }
        if self.site.layout.has_ping_nodes() {
            self.push(ms(1), What::Ping { node, run });
        }
    }

    /// Notes the wire version that a node has in use. A daemon that is too old for that may have to give up its state.
    pub(crate) fn note_wire_version(&mut self, node: usize) {
        let site = &mut self.site;
        let record = site.machines[node].controller.as_ref().and_then(Controller::record);
        site.wire_version = site.wire_version.max(record.map_or(0, |record| record.wire_version));
        let forgets = site.nodes().any(|node| site.is_outdated(node) && site.machines[node].disk.state.is_some());
        site.excuse.forgot |= forgets;
    }

    /// Reports the wall clock to a node's daemon, as its driver does at the start and when the clock is set.
    pub(crate) fn tell_wall_clock(&mut self, node: usize) {
        let (clock, now) = (&self.site.machines[node].clock, self.site.now);
        let boot_ms = WALL_CLOCK_ORIGIN_MS + clock.wall_ms(now) - (clock.local(now).0 / 1_000_000) as i64;
        self.feed(node, Input::WallClock { boot_ms: boot_ms.max(0) as u64 });
    }

    pub(crate) fn tell_carrier(&mut self, node: usize, link: usize) {
        let Some(interface) = self.site.layout.interface(link) else { return };
        let carrier = if self.site.machines[node].carrier[link] { Carrier::Up } else { Carrier::Down };
        self.feed(node, Input::CarrierChanged { interface, carrier });
    }

    pub(crate) fn tell_homes(&mut self, node: usize) {
        let model = &self.site.machines[node].config.resources;
        let addresses: Vec<ResourceId> =
            model.resources().filter(|(_, it)| it.address().is_some()).map(|(_, it)| it.id.clone()).collect();
        for resource in addresses {
            self.feed(node, Input::AddressHome { resource, interface: Some("eth0".into()) });
        }
    }

    /// Orders something on a node; returns the token of the order.
    pub fn request(&mut self, node: usize, request: Request) -> u64 {
        self.token += 1;
        let token = self.token;
        let run = self.site.machines[node].run;
        if self.site.machines[node].controller.is_none() {
            return token;
        }
        self.site.orders.insert(token, Order { node, run, request: request.clone(), at: self.site.now, done: false });
        let request = match self.site.mutant {
            Some(mutant) => mutant.misread(request),
            None => request,
        };
        self.feed(node, Input::Request { token, request, by: "root".into() });
        token
    }

    pub(crate) fn next_key(&mut self) -> u64 {
        self.key += 1;
        self.key
    }

    /// Lets time pass.
    pub fn run(&mut self, span: Duration) {
        let end = self.site.now + span;
        self.run_until(end, |_| false);
    }

    /// Lets time pass until something holds, at most to `end`. True if it holds.
    pub fn run_until(&mut self, end: Timestamp, holds: impl Fn(&Site) -> bool) -> bool {
        loop {
            if holds(&self.site) {
                return true;
            }
            if self.complaints.len() >= check::COMPLAINTS_MAX {
                // Nothing new is learnt, and what is broken may never come to rest.
                self.site.now = self.site.now.max(end);
                return false;
            }
            if !self.go_on(end) {
                self.pass(end.max(self.site.now));
                return holds(&self.site);
            }
        }
    }

    /// Lets everything happen that comes before a moment, and time stand at the last of it: a fork that runs on to that
    /// moment is as if this world had never stopped.
    pub fn run_before(&mut self, end: Timestamp) {
        while self.complaints.len() < check::COMPLAINTS_MAX && self.go_on(end) {}
    }

    /// The next thing happens, if it comes before `end`.
    fn go_on(&mut self, end: Timestamp) -> bool {
        let mut next = end;
        let mut due = None;
        for (node, machine) in self.site.machines.iter().enumerate() {
            if let Some(at) = machine.due.map(|at| at.max(self.site.now)).filter(|at| *at < next) {
                next = at;
                due = Some(node);
            }
        }
        if let Some(at) = self.queue.next_at().filter(|at| *at <= next && *at < end) {
            self.pass(at.max(self.site.now));
            if let Some(what) = self.queue.pop() {
                self.happen(what);
            }
            return true;
        }
        let Some(node) = due else { return false };
        self.pass(next.max(self.site.now));
        self.feed(node, Input::Deadline);
        self.see(&Seen::Deadline { node });
        true
    }

    /// Time passes, and nothing happens in it but gates that run out.
    fn pass(&mut self, until: Timestamp) {
        let hot = self.site.is_hot() || self.checkers.watches();
        if hot || self.was_hot {
            excuse::update(&mut self.site);
            self.checkers.pass(&self.site, until, &mut self.complaints);
            self.was_hot = hot;
        }
        self.site.now = until;
    }

    /// Ends the judgement: what is only known at the end is judged now.
    pub fn close(&mut self) {
        self.checkers.end(&self.site, &mut self.complaints);
        if let Some(trace) = self.trace.as_mut() {
            for controller in self.site.machines.iter().filter_map(|machine| machine.controller.as_ref()) {
                hash(&mut trace.state, &mut self.lines, format_args!("{:?}", hearth_recording::checkpoint(controller)));
            }
        }
    }

    /// From now on the gaps of an address are measured.
    pub fn watch(&mut self, resource: &str) {
        let now = self.site.now;
        self.checkers.watch(now, ResourceId::from(resource));
    }

    /// The longest time since [`World::watch`] in which nobody answered for the address.
    pub fn longest_gap(&self) -> Duration {
        self.checkers.longest_gap(self.site.now)
    }

    /// For how long two machines really answered for one address so far.
    pub fn two_answered(&self) -> Duration {
        self.checkers.two_answered()
    }
}

fn hash(sum: &mut u64, lines: &mut Option<Vec<String>>, said: std::fmt::Arguments<'_>) {
    let mut text = String::new();
    // Writing to a string cannot fail.
    let _ = text.write_fmt(said);
    *sum = text.bytes().fold(*sum, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
    if let Some(lines) = lines {
        lines.push(text);
    }
}
