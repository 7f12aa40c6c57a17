//! The state machine that decides which real servers receive connections.

use crate::balance::{
    Destination, Destinations, ForwardingMethod, LoadAgent, RealServer, ReportedLoad, ServerCheck, Service,
    ServiceSettings, TableChange, VirtualServer,
};
use crate::health::{HealthState, ServerHealth};
use crate::table::{Table, apply_changes, diff_tables};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use hearth_types::Timestamp;

/// The maximum number of checks that run at the same time.
pub const MAX_CONCURRENT_CHECKS: usize = 256;

/// The role of this node for its virtual servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectorRole {
    /// Checks the real servers so that their health is known at a takeover, but keeps the virtual servers out of the
    /// kernel's table.
    Standby,
    /// Holds the virtual IPs, and keeps the kernel's table up to date.
    Active,
}

/// The identifier of a check, which is never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CheckId(pub u64);

/// A real server as an operator names it: an address with one port or with all ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RealServerSelector {
    /// The address of the server.
    pub ip: IpAddr,
    /// The port; `None` for all ports.
    pub port: Option<u16>,
}

impl RealServerSelector {
    /// Returns true if `address` is one of the selected ones.
    pub fn matches(&self, address: SocketAddr) -> bool {
        self.ip == address.ip() && self.port.is_none_or(|port| port == address.port())
    }
}

impl fmt::Display for RealServerSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            Some(port) => write!(f, "{}", SocketAddr::new(self.ip, port)),
            None => write!(f, "{}", self.ip),
        }
    }
}

/// The weights that an operator has set in place of the configured ones. Weight 0 drains a server.
pub type WeightOverrides = BTreeMap<RealServerSelector, u16>;

/// An event that the director handles.
#[derive(Clone, Debug)]
pub enum Input {
    /// This node has gained or lost the virtual IPs. [`DirectorRole::Standby`] removes its virtual servers from the
    /// kernel's table.
    Role(DirectorRole),
    /// A check has succeeded, or has failed for the given reason.
    CheckFinished(CheckId, Result<(), String>),
    /// A host has missed a probe on its network, so its real servers are checked immediately.
    HostMissedProbe(IpAddr),
    /// A host has been silent since the given time. Its real servers are taken out of service, except those that have
    /// passed a check since then.
    HostSilent(IpAddr, Timestamp),
    /// The complete contents of the kernel's table.
    TableRead(Table),
    /// The load that a real server's agent has reported. `None` if the agent is not responding, in which case the
    /// configured weight applies.
    LoadReported(SocketAddr, LoadAgent, Option<ReportedLoad>),
    /// The complete set of weight overrides.
    OverridesChanged(WeightOverrides),
    /// The configuration has changed.
    Reconfigured(Vec<VirtualServer>),
    /// Ends the hold-down of all flapping servers.
    ResetHoldDowns,
    /// The time of [`Director::next_deadline`] has been reached.
    Deadline,
}

/// An action that the caller must carry out.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Run a check, and report its result.
    StartCheck(CheckId, ServerCheck),
    /// Apply these changes to the kernel's table, in this order.
    Change(Vec<TableChange>),
    /// Run a fallback command with the argument `start` or `stop`.
    RunCommand(String, &'static str),
    /// Report an event to the operator.
    Event(DirectorEvent),
}

/// An event for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectorEvent {
    /// A stable identifier of the kind of event.
    pub name: &'static str,
    /// The real or virtual server that the event concerns.
    pub subject: String,
    /// A description in one sentence.
    pub text: String,
    /// True if the event reports a problem.
    pub is_warning: bool,
}

/// The state machine of a director. The same inputs always produce the same outputs.
pub struct Director {
    servers: Vec<VirtualServer>,
    /// The role of this node, or `None` until the first [`Input::Role`]. The kernel's table is not changed before that.
    role: Option<DirectorRole>,
    overrides: WeightOverrides,
    loads: BTreeMap<(SocketAddr, LoadAgent), ReportedLoad>,
    checks: BTreeMap<ServerCheck, (CheckId, ServerHealth)>,
    checks_by_id: BTreeMap<CheckId, ServerCheck>,
    next_id: u64,
    /// The entries of the kernel's table that belong to this director; `None` until the table has been read.
    kernel_table: Option<Table>,
    /// The virtual servers of earlier configurations that still have to be removed from the table.
    removed_services: BTreeSet<Service>,
    /// The virtual servers that have no usable real server, and use their fallback if they have one.
    exhausted_services: BTreeSet<Service>,
}

impl Director {
    /// Creates a director with no check results. It changes nothing before its first [`Input::Role`].
    pub fn new(now: Timestamp, servers: Vec<VirtualServer>) -> Director {
        let mut director = Director {
            servers: Vec::new(),
            role: None,
            overrides: WeightOverrides::new(),
            loads: BTreeMap::new(),
            checks: BTreeMap::new(),
            checks_by_id: BTreeMap::new(),
            next_id: 1,
            kernel_table: None,
            removed_services: BTreeSet::new(),
            exhausted_services: BTreeSet::new(),
        };
        director.reconfigure(now, servers);
        director
    }

    /// Handles an input, and appends the resulting actions to `out`.
    pub fn handle(&mut self, now: Timestamp, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Role(role) => {
                self.role = Some(role);
                self.reconcile(out);
            }
            Input::CheckFinished(id, result) => self.on_check_finished(now, id, result, out),
            Input::HostMissedProbe(ip) => {
                let host_checks = self.checks.iter_mut().filter(|(check, _)| check.ip == ip);
                host_checks.for_each(|(_, (_, health))| health.check_now(now));
            }
            Input::HostSilent(ip, since) => self.on_host_silent(now, ip, since, out),
            Input::TableRead(table) => self.on_table_read(now, table, out),
            Input::LoadReported(address, agent, load) => {
                let before = match load {
                    Some(load) => self.loads.insert((address, agent), load),
                    None => self.loads.remove(&(address, agent)),
                };
                if before != load {
                    self.reconcile(out);
                }
            }
            Input::OverridesChanged(overrides) => {
                self.overrides = overrides;
                self.reconcile(out);
            }
            Input::Reconfigured(servers) => {
                self.reconfigure(now, servers);
                self.reconcile(out);
            }
            Input::ResetHoldDowns => {
                self.checks.values_mut().for_each(|(_, health)| health.reset_hold_down(now));
                self.release_hold_downs(now, out);
            }
            Input::Deadline => self.release_hold_downs(now, out),
        }

        self.start_checks(now, out);
    }

    /// Returns the time at which [`Input::Deadline`] is due, or `None` if only another input can cause a change.
    pub fn next_deadline(&self) -> Option<Timestamp> {
        let may_start_check = self.checks_in_progress() < MAX_CONCURRENT_CHECKS;
        self.checks.values().filter_map(|(_, health)| health.next_deadline(may_start_check)).min()
    }

    /// Marks `services` as belonging to this director even if they are not configured. A previous process may have
    /// installed them from another version of the file. They are removed after the next [`Input::TableRead`] and
    /// [`Input::Role`].
    pub fn inherit_services(&mut self, services: impl IntoIterator<Item = Service>) {
        self.removed_services.extend(services);
    }

    /// Returns the role of this node, which is standby until one has been set.
    pub fn role(&self) -> DirectorRole {
        self.role.unwrap_or(DirectorRole::Standby)
    }

    /// Returns the configured virtual servers.
    pub fn servers(&self) -> &[VirtualServer] {
        &self.servers
    }

    /// Returns true once every check has had a conclusive result.
    pub fn has_checked_all(&self) -> bool {
        self.checks
            .values()
            .all(|(_, health)| !matches!(health.state, HealthState::Unchecked | HealthState::PresumedDown))
    }

    /// Returns the state of a real server, the time that it has spent in that state, and the reason for its last
    /// failure.
    pub fn server_state(&self, now: Timestamp, server: &RealServer) -> (HealthState, Duration, &str) {
        self.checks.get(&server.check).map_or((HealthState::Unchecked, Duration::ZERO, ""), |(_, health)| {
            (health.state, now.since(health.since), health.reason.as_str())
        })
    }

    /// Returns the weight that an operator has set for a real server, if any.
    pub fn weight_override(&self, server: &RealServer) -> Option<u16> {
        // An override with a port takes precedence over one for all ports.
        let found = self.overrides.iter().filter(|(target, _)| target.matches(server.address));
        found.max_by_key(|(target, _)| target.port.is_some()).map(|(_, weight)| *weight)
    }

    /// Returns the weight of a real server while it is up: the operator's override, or else the configured weight as
    /// adjusted by the server's agent.
    pub fn effective_weight(&self, server: &RealServer) -> u16 {
        let load = server.agent.as_ref().and_then(|agent| self.loads.get(&(server.address, agent.clone())));
        self.weight_override(server).unwrap_or_else(|| load.map_or(server.weight, |load| load.weight(server.weight)))
    }

    fn checks_in_progress(&self) -> usize {
        self.checks.values().filter(|(_, health)| health.is_in_progress).count()
    }

    fn start_checks(&mut self, now: Timestamp, out: &mut Vec<Output>) {
        let mut free_slots = MAX_CONCURRENT_CHECKS.saturating_sub(self.checks_in_progress());
        let mut due: Vec<(&ServerCheck, &mut (CheckId, ServerHealth))> = self
            .checks
            .iter_mut()
            .filter(|(_, (_, health))| !health.is_in_progress && health.next_check_at <= now)
            .collect();
        // Start the most overdue checks first.
        due.sort_by_key(|(_, (_, health))| health.next_check_at);

        for (check, (id, health)) in due {
            if free_slots == 0 {
                break;
            }
            free_slots -= 1;
            health.on_check_started(now);
            out.push(Output::StartCheck(*id, check.clone()));
        }
    }

    fn on_check_finished(&mut self, now: Timestamp, id: CheckId, result: Result<(), String>, out: &mut Vec<Output>) {
        // Ignore the result of a check that is no longer configured.
        let Some(check) = self.checks_by_id.get(&id).cloned() else { return };
        let Some((_, health)) = self.checks.get_mut(&check) else { return };

        let before = health.state;
        if !health.on_check_finished(now, &check.timing, result) {
            return;
        }
        out.extend(health_event(now, &check, before, health).map(Output::Event));
        self.reconcile(out);
    }

    fn on_host_silent(&mut self, now: Timestamp, ip: IpAddr, since: Timestamp, out: &mut Vec<Output>) {
        let reason = if ip.is_ipv4() { "its host does not answer (ARP)" } else { "its host does not answer (ND)" };
        let mut has_changed = false;
        for (check, (_, health)) in self.checks.iter_mut().filter(|(check, _)| check.ip == ip) {
            let before = health.state;
            if health.on_host_silent(now, since, reason) {
                has_changed = true;
                out.extend(health_event(now, check, before, health).map(Output::Event));
            }
        }
        if has_changed {
            self.reconcile(out);
        }
    }

    fn release_hold_downs(&mut self, now: Timestamp, out: &mut Vec<Output>) {
        let mut has_changed = false;
        for (check, (_, health)) in &mut self.checks {
            if health.release_hold_down(now) {
                has_changed = true;
                let address = SocketAddr::new(check.ip, check.port).to_string();
                let text = format!("{address} is back in service");
                out.push(Output::Event(DirectorEvent {
                    name: "real-server-up",
                    subject: address,
                    text,
                    is_warning: false,
                }));
            }
        }
        if has_changed {
            self.reconcile(out);
        }
    }

    /// Adopts this director's entries of the kernel's table, and corrects them. On the first read, servers that were
    /// already out of service stay out until they have been checked.
    fn on_table_read(&mut self, now: Timestamp, table: Table, out: &mut Vec<Output>) {
        let is_ours = |service: &Service| {
            self.removed_services.contains(service) || self.servers.iter().any(|server| server.service == *service)
        };
        let table: Table = table.into_iter().filter(|(service, _)| is_ours(service)).collect();

        let is_first = self.kernel_table.is_none();
        for server in self.servers.iter().filter(|_| is_first) {
            let Some((_, destinations)) = table.get(&server.service) else { continue };
            for real in server.servers.iter().filter(|real| real.weight > 0) {
                let is_out = destinations.get(&real.address).is_none_or(|destination| destination.weight == 0);
                if let Some((_, health)) = self.checks.get_mut(&real.check)
                    && is_out
                    && health.state == HealthState::Unchecked
                {
                    (health.state, health.since) = (HealthState::PresumedDown, now);
                }
            }
        }

        if let Some(expected) =
            self.kernel_table.as_ref().filter(|expected| self.role() == DirectorRole::Active && **expected != table)
        {
            let change_count = diff_tables(&table, expected).len();
            let text =
                format!("another program changed the table of virtual servers; correcting {change_count} entries");
            out.push(Output::Event(DirectorEvent {
                name: "table-put-right",
                subject: String::new(),
                text,
                is_warning: true,
            }));
        }

        self.kernel_table = Some(table);
        self.reconcile(out);
    }

    fn reconfigure(&mut self, now: Timestamp, servers: Vec<VirtualServer>) {
        self.removed_services.extend(self.servers.iter().map(|server| server.service));
        for server in &servers {
            self.removed_services.remove(&server.service);
        }

        let mut old = core::mem::take(&mut self.checks);
        let health_by_address: BTreeMap<(IpAddr, u16), ServerHealth> =
            old.iter().map(|(check, (_, health))| ((check.ip, check.port), health.clone())).collect();
        self.checks_by_id.clear();

        for check in servers.iter().flat_map(|server| &server.servers).map(|real| &real.check) {
            if self.checks.contains_key(check) {
                continue;
            }
            let (id, health) = old.remove(check).unwrap_or_else(|| {
                let id = CheckId(self.next_id);
                self.next_id += 1;
                // A changed check must not return a failed server to service.
                let carried = health_by_address.get(&(check.ip, check.port)).map(|health| health.carry_over(now));
                (id, carried.unwrap_or_else(|| ServerHealth::new(now)))
            });
            self.checks_by_id.insert(id, check.clone());
            self.checks.insert(check.clone(), (id, health));
        }

        self.servers = servers;
    }

    /// Returns true if a real server may receive connections. `allow_held_down` also accepts a flapping server.
    fn is_usable(&self, server: &RealServer, allow_held_down: bool) -> bool {
        let state = self.checks.get(&server.check).map_or(HealthState::Unchecked, |(_, health)| health.state);
        matches!(state, HealthState::Unchecked | HealthState::Up) || (allow_held_down && state == HealthState::HeldDown)
    }

    /// Returns the table entries for the real servers of a virtual server, and true if none of the real servers is
    /// usable.
    fn destinations(&self, server: &VirtualServer) -> (Destinations, bool) {
        let weight = |real: &RealServer| self.effective_weight(real);
        let has_usable = |allow_held_down| {
            server.servers.iter().any(|real| weight(real) > 0 && self.is_usable(real, allow_held_down))
        };
        let allow_held_down = !has_usable(false);

        let mut destinations = Destinations::new();
        for real in &server.servers {
            let is_up = self.is_usable(real, allow_held_down);
            // A drained server stays in the table, so that it keeps its existing connections.
            if is_up || server.is_quiescent || self.weight_override(real) == Some(0) {
                destinations.insert(real.address, destination_of(real, if is_up { weight(real) } else { 0 }));
            }
        }

        let fallback = server.fallback.as_ref().filter(|_| allow_held_down && !has_usable(true));
        if let Some(fallback_server) = fallback {
            destinations.insert(fallback_server.address, destination_of(fallback_server, fallback_server.weight));
        }
        (destinations, allow_held_down && !has_usable(true))
    }

    /// Issues the changes that bring the kernel's table into the desired state, and starts or stops fallback commands.
    fn reconcile(&mut self, out: &mut Vec<Output>) {
        let Some(role) = self.role else { return };

        let mut desired = Table::new();
        if role == DirectorRole::Active {
            let evaluated: Vec<(Destinations, bool)> =
                self.servers.iter().map(|server| self.destinations(server)).collect();
            for (server, (destinations, is_exhausted)) in self.servers.iter().zip(evaluated) {
                if is_exhausted != self.exhausted_services.contains(&server.service) {
                    out.extend(fallback_outputs(server, is_exhausted));
                    match is_exhausted {
                        true => self.exhausted_services.insert(server.service),
                        false => self.exhausted_services.remove(&server.service),
                    };
                }
                desired.insert(server.service, (ServiceSettings::from(server), destinations));
            }
        } else {
            let exhausted_services = core::mem::take(&mut self.exhausted_services);
            let released = self.servers.iter().filter(|server| exhausted_services.contains(&server.service));
            out.extend(
                released.filter_map(|server| Some(Output::RunCommand(server.fallback_command.clone()?, "stop"))),
            );
        }

        let Some(kernel_table) = &self.kernel_table else { return };
        let changes = diff_tables(kernel_table, &desired);
        if !changes.is_empty() {
            self.kernel_table = Some(apply_changes(kernel_table, &changes));
            out.push(Output::Change(changes));
        }
        self.removed_services.clear();
    }
}

/// Returns the event, if any, for a real server whose state has changed.
fn health_event(
    now: Timestamp,
    check: &ServerCheck,
    before: HealthState,
    health: &ServerHealth,
) -> Option<DirectorEvent> {
    let address = SocketAddr::new(check.ip, check.port);
    let (name, text, is_warning) = match (before, health.state) {
        (_, HealthState::Down) => ("real-server-down", format!("{address} is out of service: {}", health.reason), true),
        (HealthState::Down, HealthState::HeldDown) => {
            let seconds = health.remaining_hold_down(now).as_secs() + 1;
            let text = format!(
                "{address} is responding again, but has failed too often and stays out of service for another {seconds} s"
            );
            ("real-server-held", text, true)
        }
        (HealthState::Down | HealthState::HeldDown, HealthState::Up) => {
            ("real-server-up", format!("{address} is back in service"), false)
        }
        _ => return None,
    };
    Some(DirectorEvent { name, subject: address.to_string(), text, is_warning })
}

fn destination_of(real: &RealServer, weight: u16) -> Destination {
    // IPVS has only plain NAT. Separate rules add the source translation of full NAT.
    let method = if real.method == ForwardingMethod::FullNat { ForwardingMethod::Nat } else { real.method };
    Destination {
        method,
        weight: weight.into(),
        upper_threshold: real.upper_threshold,
        lower_threshold: real.lower_threshold,
    }
}

/// Returns the command and the event for a virtual server that has lost its last real server, or has regained one.
fn fallback_outputs(server: &VirtualServer, is_exhausted: bool) -> Vec<Output> {
    let service = server.service;
    let text = match (&server.fallback, is_exhausted) {
        (_, false) => format!("{service} is served by its real servers again"),
        (Some(fallback_server), true) => {
            format!("{service} HAS NO REAL SERVER LEFT: using the fallback server {}", fallback_server.address)
        }
        (None, true) => format!("{service} HAS NO REAL SERVER LEFT and no fallback, so the service is down"),
    };
    let (name, is_warning) = if is_exhausted { ("virtual-server-lost", true) } else { ("virtual-server-back", false) };
    let event = DirectorEvent { name, subject: service.to_string(), text, is_warning };
    let command = server.fallback_command.clone();
    let run = command.map(|command| Output::RunCommand(command, if is_exhausted { "start" } else { "stop" }));
    run.into_iter().chain([Output::Event(event)]).collect()
}
