//! The machine that decides which real servers get connections.

use crate::balance::{Agent, Change, Check, Held, Load, Method, RealServer, Service, Share, Shares, VirtualServer};
use crate::health::{Health, State};
use crate::table::{Table, after, changes};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use hearth_types::Timestamp;

/// Most checks that are open side by side.
pub const OPEN_MAX: usize = 256;

/// What this machine is to its virtual servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Looks at real servers, so that it knows them when it is needed; puts nothing into the table.
    Watch,
    /// Has the addresses, and keeps the table right.
    Own,
}

/// Number of a check; never used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CheckId(pub u64);

/// A real server as people name it: with a port, or all of its ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    /// Its address.
    pub ip: IpAddr,
    /// One of its ports; none: all.
    pub port: Option<u16>,
}

impl Target {
    fn is(&self, address: SocketAddr) -> bool {
        self.ip == address.ip() && self.port.is_none_or(|port| port == address.port())
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            Some(port) => write!(f, "{}", SocketAddr::new(self.ip, port)),
            None => write!(f, "{}", self.ip),
        }
    }
}

/// Another weight than the file has, by order of a person; 0 drains.
pub type Orders = BTreeMap<Target, u16>;

/// What happened.
#[derive(Clone, Debug)]
pub enum Input {
    /// This machine gets or loses the addresses. What stands in the table of these virtual servers goes with [`Role::Watch`].
    Role(Role),
    /// A check has ended, well or with what is wrong.
    CheckEnded(CheckId, Result<(), String>),
    /// A host did not answer on its wire: its real servers are looked at now.
    HostDoubted(IpAddr),
    /// It has not answered since then: they are out, but for those that were well when looked at since.
    HostSilent(IpAddr, Timestamp),
    /// The kernel's table was read: all of it.
    TableSeen(Table),
    /// What the agent of a real server says; none: it is silent, and the file counts.
    Loaded(SocketAddr, Agent, Option<Load>),
    /// People's orders, all that there are.
    Ordered(Orders),
    /// The files say something else now.
    Reconfigured(Vec<VirtualServer>),
    /// Whatever went out too often may come back.
    Forgiven,
    /// [`Director::next_deadline`] is reached.
    Deadline,
}

/// What is to be done.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Look, and say what came of it.
    StartCheck(CheckId, Check),
    /// Change the kernel's table, in this order.
    Change(Vec<Change>),
    /// Run a command with `start` or `stop`.
    Run(String, &'static str),
    /// For people.
    Tell(Event),
}

/// Something that people want to know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Stable name.
    pub name: &'static str,
    /// The real or virtual server.
    pub subject: String,
    /// One sentence.
    pub text: String,
    /// Whether it is bad news.
    pub is_bad: bool,
}

/// Decides. The same inputs give the same outputs.
pub struct Director {
    servers: Vec<VirtualServer>,
    /// None: nobody has said it yet, and the table is left as it is.
    role: Option<Role>,
    orders: Orders,
    loads: BTreeMap<(SocketAddr, Agent), Load>,
    checks: BTreeMap<Check, (CheckId, Health)>,
    names: BTreeMap<CheckId, Check>,
    next_id: u64,
    /// Our part of the kernel's table, as far as it was read.
    there: Option<Table>,
    /// Virtual servers of earlier files that are still to be taken out.
    former: BTreeSet<Service>,
    /// Virtual servers that answer by their fallback.
    fallen: BTreeSet<Service>,
}

impl Director {
    /// One that watches and knows nothing yet. Before its first [`Input::Role`] it changes nothing.
    pub fn new(now: Timestamp, servers: Vec<VirtualServer>) -> Director {
        let mut director = Director {
            servers: Vec::new(),
            role: None,
            orders: Orders::new(),
            loads: BTreeMap::new(),
            checks: BTreeMap::new(),
            names: BTreeMap::new(),
            next_id: 1,
            there: None,
            former: BTreeSet::new(),
            fallen: BTreeSet::new(),
        };
        director.reconfigure(now, servers);
        director
    }

    /// Takes what happened; what is to be done is added to `out`.
    pub fn handle(&mut self, now: Timestamp, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Role(role) => {
                self.role = Some(role);
                self.settle(out);
            }
            Input::CheckEnded(id, verdict) => self.ended(now, id, verdict, out),
            Input::HostDoubted(ip) => {
                let its = self.checks.iter_mut().filter(|(check, _)| check.ip == ip);
                its.for_each(|(_, (_, health))| health.hurry(now));
            }
            Input::HostSilent(ip, since) => self.host_silent(now, ip, since, out),
            Input::TableSeen(table) => self.seen(now, table, out),
            Input::Loaded(address, agent, load) => {
                let before = match load {
                    Some(load) => self.loads.insert((address, agent), load),
                    None => self.loads.remove(&(address, agent)),
                };
                if before != load {
                    self.settle(out);
                }
            }
            Input::Ordered(orders) => {
                self.orders = orders;
                self.settle(out);
            }
            Input::Reconfigured(servers) => {
                self.reconfigure(now, servers);
                self.settle(out);
            }
            Input::Forgiven => {
                self.checks.values_mut().for_each(|(_, health)| health.forgive(now));
                self.release(now, out);
            }
            Input::Deadline => self.release(now, out),
        }
        self.start_checks(now, out);
    }

    /// When [`Input::Deadline`] is due; none: only something else can change anything.
    pub fn next_deadline(&self) -> Option<Timestamp> {
        let is_full = self.open() >= OPEN_MAX;
        let due = self.checks.values().filter(|_| !is_full).filter_map(|(_, health)| health.deadline());
        due.min()
    }

    /// Marks services as this director's even if they are not configured, so that the next [`Input::TableSeen`] and
    /// [`Input::Role`] remove them. A previous process may have installed them from another version of the file.
    pub fn inherit(&mut self, services: impl IntoIterator<Item = Service>) {
        self.former.extend(services);
    }

    /// What this machine is.
    pub fn role(&self) -> Role {
        self.role.unwrap_or(Role::Watch)
    }

    /// Its virtual servers.
    pub fn servers(&self) -> &[VirtualServer] {
        &self.servers
    }

    /// Whether every check has ended at least once.
    pub fn knows_all(&self) -> bool {
        self.checks.values().all(|(_, health)| !matches!(health.state, State::New | State::Doubted))
    }

    /// The state of a real server, since when, and what was wrong last.
    pub fn state(&self, now: Timestamp, server: &RealServer) -> (State, Duration, &str) {
        self.checks.get(&server.check).map_or((State::New, Duration::ZERO, ""), |(_, health)| {
            (health.state, now.since(health.since), health.reason.as_str())
        })
    }

    /// The weight that a person gave a real server instead of the file's.
    pub fn ordered(&self, server: &RealServer) -> Option<u16> {
        // Of two orders the one with a port is the closer one.
        let found = self.orders.iter().filter(|(target, _)| target.is(server.address));
        found.max_by_key(|(target, _)| target.port.is_some()).map(|(_, weight)| *weight)
    }

    /// The share of a real server while it is up: by order of a person, else by the file and what its agent says of it.
    pub fn weight(&self, server: &RealServer) -> u16 {
        let load = server.agent.as_ref().and_then(|agent| self.loads.get(&(server.address, agent.clone())));
        self.ordered(server).unwrap_or_else(|| load.map_or(server.weight, |load| load.weight(server.weight)))
    }

    fn open(&self) -> usize {
        self.checks.values().filter(|(_, health)| health.is_open).count()
    }

    fn start_checks(&mut self, now: Timestamp, out: &mut Vec<Output>) {
        let mut room = OPEN_MAX.saturating_sub(self.open());
        let mut due: Vec<(&Check, &mut (CheckId, Health))> =
            self.checks.iter_mut().filter(|(_, (_, health))| !health.is_open && health.next_at <= now).collect();
        // Who waits longest is first.
        due.sort_by_key(|(_, (_, health))| health.next_at);
        for (check, (id, health)) in due {
            if room == 0 {
                break;
            }
            room -= 1;
            health.begin(now);
            out.push(Output::StartCheck(*id, check.clone()));
        }
    }

    fn ended(&mut self, now: Timestamp, id: CheckId, verdict: Result<(), String>, out: &mut Vec<Output>) {
        // One that the files do not want any more.
        let Some(check) = self.names.get(&id).cloned() else { return };
        let Some((_, health)) = self.checks.get_mut(&check) else { return };
        let before = health.state;
        if !health.end(now, &check.pace, verdict) {
            return;
        }
        out.extend(told(now, &check, before, health).map(Output::Tell));
        self.settle(out);
    }

    fn host_silent(&mut self, now: Timestamp, ip: IpAddr, since: Timestamp, out: &mut Vec<Output>) {
        let reason = if ip.is_ipv4() { "its host does not answer (ARP)" } else { "its host does not answer (ND)" };
        let mut is_other = false;
        for (check, (_, health)) in self.checks.iter_mut().filter(|(check, _)| check.ip == ip) {
            let before = health.state;
            if health.silent(now, since, reason) {
                is_other = true;
                out.extend(told(now, check, before, health).map(Output::Tell));
            }
        }
        if is_other {
            self.settle(out);
        }
    }

    fn release(&mut self, now: Timestamp, out: &mut Vec<Output>) {
        let mut is_other = false;
        for (check, (_, health)) in &mut self.checks {
            if health.release(now) {
                is_other = true;
                let place = SocketAddr::new(check.ip, check.port).to_string();
                let text = format!("{place} is back in service");
                out.push(Output::Tell(Event { name: "real-server-up", subject: place, text, is_bad: false }));
            }
        }
        if is_other {
            self.settle(out);
        }
    }

    /// What the kernel holds of ours is adopted: who was out before this process began stays out until somebody has looked.
    fn seen(&mut self, now: Timestamp, table: Table, out: &mut Vec<Output>) {
        let is_ours = |service: &Service| {
            self.former.contains(service) || self.servers.iter().any(|server| server.service == *service)
        };
        let table: Table = table.into_iter().filter(|(service, _)| is_ours(service)).collect();
        let is_first = self.there.is_none();
        for server in self.servers.iter().filter(|_| is_first) {
            let Some((_, shares)) = table.get(&server.service) else { continue };
            for real in server.servers.iter().filter(|real| real.weight > 0) {
                let is_out = shares.get(&real.address).is_none_or(|share| share.weight == 0);
                if let Some((_, health)) = self.checks.get_mut(&real.check)
                    && is_out
                    && health.state == State::New
                {
                    (health.state, health.since) = (State::Doubted, now);
                }
            }
        }
        if let Some(expected) = self.there.as_ref().filter(|expected| self.role() == Role::Own && **expected != table) {
            let wrong = changes(&table, expected).len();
            let text = format!("another program changed the table of virtual servers; correcting {wrong} entries");
            out.push(Output::Tell(Event { name: "table-put-right", subject: String::new(), text, is_bad: true }));
        }
        self.there = Some(table);
        self.settle(out);
    }

    fn reconfigure(&mut self, now: Timestamp, servers: Vec<VirtualServer>) {
        self.former.extend(self.servers.iter().map(|server| server.service));
        for server in &servers {
            self.former.remove(&server.service);
        }
        let mut old = core::mem::take(&mut self.checks);
        let known: BTreeMap<(IpAddr, u16), Health> =
            old.iter().map(|(check, (_, health))| ((check.ip, check.port), health.clone())).collect();
        self.names.clear();
        for check in servers.iter().flat_map(|server| &server.servers).map(|real| &real.check) {
            if self.checks.contains_key(check) {
                continue;
            }
            let (id, health) = old.remove(check).unwrap_or_else(|| {
                let id = CheckId(self.next_id);
                self.next_id += 1;
                // A server that is out is not let in because its check is another one now.
                let carried = known.get(&(check.ip, check.port)).map(|health| health.carried(now));
                (id, carried.unwrap_or_else(|| Health::new(now)))
            });
            self.names.insert(id, check.clone());
            self.checks.insert(check.clone(), (id, health));
        }
        self.servers = servers;
    }

    /// Whether a real server may have connections; in need also one that went out too often.
    fn is_usable(&self, server: &RealServer, in_need: bool) -> bool {
        let state = self.checks.get(&server.check).map_or(State::New, |(_, health)| health.state);
        matches!(state, State::New | State::Up) || (in_need && state == State::Held)
    }

    /// What stands behind one virtual server, and whether that is its fallback.
    fn shares(&self, server: &VirtualServer) -> (Shares, bool) {
        let weight = |real: &RealServer| self.weight(real);
        let has = |in_need| server.servers.iter().any(|real| weight(real) > 0 && self.is_usable(real, in_need));
        let in_need = !has(false);
        let mut shares = Shares::new();
        for real in &server.servers {
            let is_up = self.is_usable(real, in_need);
            // Who is drained keeps the connections that it has.
            if is_up || server.is_quiescent || self.ordered(real) == Some(0) {
                shares.insert(real.address, share(real, if is_up { weight(real) } else { 0 }));
            }
        }
        let fallback = server.fallback.as_ref().filter(|_| in_need && !has(true));
        if let Some(last) = fallback {
            shares.insert(last.address, share(last, last.weight));
        }
        (shares, in_need && !has(true))
    }

    /// Makes the table what it should be.
    fn settle(&mut self, out: &mut Vec<Output>) {
        let Some(role) = self.role else { return };
        let mut wanted = Table::new();
        if role == Role::Own {
            let all: Vec<(Shares, bool)> = self.servers.iter().map(|server| self.shares(server)).collect();
            for (server, (shares, is_lost)) in self.servers.iter().zip(all) {
                if is_lost != self.fallen.contains(&server.service) {
                    out.extend(turned(server, is_lost));
                    match is_lost {
                        true => self.fallen.insert(server.service),
                        false => self.fallen.remove(&server.service),
                    };
                }
                wanted.insert(server.service, (Held::from(server), shares));
            }
        } else {
            let fallen = core::mem::take(&mut self.fallen);
            let ended = self.servers.iter().filter(|server| fallen.contains(&server.service));
            out.extend(ended.filter_map(|server| Some(Output::Run(server.fallback_command.clone()?, "stop"))));
        }
        let Some(there) = &self.there else { return };
        let changes = changes(there, &wanted);
        if !changes.is_empty() {
            self.there = Some(after(there, &changes));
            out.push(Output::Change(changes));
        }
        self.former.clear();
    }
}

/// What people hear of a real server whose state is another one now.
fn told(now: Timestamp, check: &Check, before: State, health: &Health) -> Option<Event> {
    let place = SocketAddr::new(check.ip, check.port);
    let (name, text, is_bad) = match (before, health.state) {
        (_, State::Down) => ("real-server-down", format!("{place} is out of service: {}", health.reason), true),
        (State::Down, State::Held) => {
            let span = health.held_for(now).as_secs() + 1;
            let text = format!(
                "{place} is responding again, but has failed too often and stays out of service for another {span} s"
            );
            ("real-server-held", text, true)
        }
        (State::Down | State::Held, State::Up) => ("real-server-up", format!("{place} is back in service"), false),
        _ => return None,
    };
    Some(Event { name, subject: place.to_string(), text, is_bad })
}

fn share(real: &RealServer, weight: u16) -> Share {
    // The kernel knows one kind of NAT; the rest is done by rules.
    let method = if real.method == Method::FullNat { Method::Nat } else { real.method };
    Share { method, weight: weight.into(), upper: real.upper, lower: real.lower }
}

/// What is said and run when nobody is left behind a virtual server, and when somebody is back.
fn turned(server: &VirtualServer, is_lost: bool) -> Vec<Output> {
    let service = server.service;
    let text = match (&server.fallback, is_lost) {
        (_, false) => format!("{service} is served by its real servers again"),
        (Some(last), true) => format!("{service} HAS NO REAL SERVER LEFT: using the fallback server {}", last.address),
        (None, true) => format!("{service} HAS NO REAL SERVER LEFT and no fallback, so the service is down"),
    };
    let name = if is_lost { "virtual-server-lost" } else { "virtual-server-back" };
    let event = Event { name, subject: service.to_string(), text, is_bad: is_lost };
    let command = server.fallback_command.clone();
    let run = command.map(|command| Output::Run(command, if is_lost { "start" } else { "stop" }));
    run.into_iter().chain([Output::Tell(event)]).collect()
}
