//! A table of the state machine of one resource: the effect of every event in every reachable state.
//!
//! The table is generated. Starting from a fresh daemon, every event is tried in every state found, until no new state
//! appears. The DC responds at once, which keeps the number of states small.

#[path = "../../../tests/cargo/tables/table.rs"]
mod grid;

use crate::local::{DirtyReason, LocalResource, ResourcePhase};
use crate::*;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use grid::{Cells, compare};
use hearth_cib::{ClusterState, Entry, MemberState, Report, ReportKind, Voter};
use hearth_types::*;

const LOCAL: &str = "a";
const INCARNATION: Incarnation = Incarnation(11);
const ALL_PERMISSIONS: Permissions = Permissions { keep: true, start: true, restart_only: false, not_after: None };
/// More states would mean that the fingerprint includes a counter, which must be left out of [`Harness::fingerprint`].
const MAX_STATES: usize = 20_000;

/// An event that can affect the resource.
#[derive(Clone, Debug)]
enum Event {
    OpFinished(OpOutcome),
    Address(AddressChange),
    Interface(bool),
    ConflictProbe(bool),
    Wanted,
    Unwanted,
    Changed,
    Lost,
    Rejoined,
    DivergedEpochWon,
    Rights(Permissions),
    Time,
    MonitorDue,
    StopEverything,
}

fn failed(code: i32) -> OpOutcome {
    OpOutcome::Failed { code: Some(code), message: "no".into() }
}

fn events() -> Vec<Event> {
    let ends = [
        OpOutcome::Ok,
        OpOutcome::NotRunning,
        failed(1),
        failed(5),
        OpOutcome::TimedOut { message: String::new() },
        OpOutcome::Cancelled,
    ];
    let changes =
        [AddressChange::Removed, AddressChange::Expired, AddressChange::LifetimeChanged, AddressChange::InterfaceGone];
    let permissions = [
        ALL_PERMISSIONS,
        Permissions { start: false, ..ALL_PERMISSIONS },
        Permissions { keep: false, start: false, restart_only: false, not_after: None },
    ];
    let mut events: Vec<Event> = ends.into_iter().map(Event::OpFinished).collect();
    events.extend(changes.into_iter().map(Event::Address));
    events.extend([false, true].into_iter().flat_map(|value| [Event::Interface(value), Event::ConflictProbe(value)]));
    events.extend(permissions.into_iter().map(Event::Rights));
    events.extend([
        Event::Wanted,
        Event::Unwanted,
        Event::Changed,
        Event::Lost,
        Event::Rejoined,
        Event::DivergedEpochWon,
    ]);
    events.extend([Event::Time, Event::MonitorDue, Event::StopEverything]);
    events
}

/// Returns the event's name in the table. Every name must occur in a table.
fn event_name(event: &Event) -> &'static str {
    match event {
        Event::OpFinished(OpOutcome::Ok) => "it ends well",
        Event::OpFinished(OpOutcome::NotRunning) => "it ends: not running",
        Event::OpFinished(OpOutcome::Failed { code: Some(5), .. }) => "it ends: not installed",
        Event::OpFinished(OpOutcome::Failed { .. }) => "it fails",
        Event::OpFinished(OpOutcome::TimedOut { .. }) => "it takes too long",
        Event::OpFinished(OpOutcome::Cancelled) => "it ends cancelled",
        Event::Address(AddressChange::Removed) => "kernel: removed by somebody",
        Event::Address(AddressChange::Expired) => "kernel: lifetime ran out",
        Event::Address(AddressChange::LifetimeChanged) => "kernel: lifetime changed",
        Event::Address(AddressChange::InterfaceGone) => "kernel: interface gone",
        Event::Interface(false) => "no interface for it",
        Event::Interface(true) => "an interface for it",
        Event::ConflictProbe(false) => "wire: somebody answers",
        Event::ConflictProbe(true) => "wire: silent",
        Event::Wanted => "record: assigned here",
        Event::Unwanted => "record: not assigned any more",
        Event::Changed => "record: other parameters",
        Event::Lost => "record: this node is lost",
        Event::Rejoined => "record: admitted again",
        Event::DivergedEpochWon => "record: that of a rival",
        Event::Rights(Permissions { keep: true, start: true, .. }) => "rights: all",
        Event::Rights(Permissions { keep: true, start: false, .. }) => "rights: keep, start nothing",
        Event::Rights(Permissions { keep: false, .. }) => "rights: none",
        Event::Time => "a deadline",
        Event::MonitorDue => "a monitor is due",
        Event::StopEverything => "stop everything",
    }
}

/// Returns the state's name in the table. The match is exhaustive, so a new state has to be added here.
fn state_name(state: &ResourcePhase) -> &'static str {
    match state {
        ResourcePhase::Unknown => "unknown",
        ResourcePhase::Stopped => "stopped",
        ResourcePhase::Running => "running",
        ResourcePhase::Missing => "gone",
        ResourcePhase::Dirty(DirtyReason::StartFailed { .. }) => "dirty (start failed)",
        ResourcePhase::Dirty(DirtyReason::Cancelled) => "dirty (start given up)",
        ResourcePhase::Dirty(DirtyReason::Failed) => "dirty (failed)",
        ResourcePhase::Dirty(DirtyReason::Migrated) => "dirty (sent)",
    }
}

/// Returns true if the table covers this input. The match is exhaustive, so a new input needs a decision here.
fn has_event(input: &ExecutorInput<'_>) -> bool {
    match input {
        ExecutorInput::ClusterStateChanged(_)
        | ExecutorInput::Permissions(_)
        | ExecutorInput::OpFinished(_)
        | ExecutorInput::AddressChanged { .. }
        | ExecutorInput::InterfaceChanged { .. }
        | ExecutorInput::AddressProbed { .. }
        | ExecutorInput::Deadline
        | ExecutorInput::StopEverything => true,
        // This only restores the previous daemon's failures.
        ExecutorInput::OpenFailures(_) => false,
        // This only brings forward a monitor that would run anyway.
        ExecutorInput::ProcessEnded { .. } => false,
        // This only postpones monitors that would find no change.
        ExecutorInput::MonitorDelegated { .. } => false,
        // They delay a start, or act like the end of an assignment; the tests of node checks cover both.
        ExecutorInput::UnmetChecks(_) => false,
        // It only delays a start.
        ExecutorInput::ForeignAddresses(_) | ExecutorInput::Peers(_) => false,
        // This concerns only clones with `notify`.
        ExecutorInput::InstancesNotified { .. } => false,
        // These come from the configuration, or set up the initial state.
        ExecutorInput::Policy(_) | ExecutorInput::FailurePolicy(_) | ExecutorInput::Started { .. } => false,
        // They concern only resources of resources.crm.
        ExecutorInput::Graph { .. } | ExecutorInput::Context(_) => false,
    }
}

fn spec(address: bool, args: &[&str]) -> ResourceSpec {
    let ip = "10.0.0.1";
    let kind = match address {
        true => ResourceKind::Address(AddressSpec {
            ip: ip.parse().expect("an address"),
            prefix: None,
            interface: None,
            label: None,
            broadcast: None,
        }),
        false => ResourceKind::Script,
    };
    ResourceSpec {
        id: if address { ip } else { "web" }.into(),
        class: AgentClass::Native,
        agent: "agent".into(),
        args: args.iter().map(ToString::to_string).collect(),
        kind,
        owns: BTreeSet::from(["key".to_string()]),
        timeouts: OpTimeouts::default(),
        monitor: Some(Duration::from_secs(10)),
        on_stop_fail: OnStopFail::Block,
        wire_check: true,
    }
}

fn model(spec: ResourceSpec) -> ResourceModel {
    let group = GroupSpec { id: "g".into(), preferred: vec![LOCAL.into()], resources: vec![spec] };
    ResourceModel { groups: vec![group], auto_failback: AutoFailback::Off, witnesses: Vec::new() }
}

/// One node with one resource, and a DC that applies the node's reports at once.
#[derive(Clone)]
struct Harness {
    executor: Executor,
    cluster_state: ClusterState,
    address: bool,
    now: Timestamp,
}

impl Harness {
    fn new(address: bool, has_adoptable: bool) -> Harness {
        let executor = Executor::new(LOCAL.into(), INCARNATION);
        let now = Timestamp::ZERO + Duration::from_secs(1000);
        let mut harness = Harness { executor, cluster_state: Harness::initial_state(address, 1), address, now };
        if has_adoptable {
            let spec = spec(address, &[]);
            harness
                .handle(ExecutorInput::Started { adoptable: vec![StartedResource { spec, group: None, position: 0 }] });
        }
        let state = harness.cluster_state.clone();
        harness.handle(ExecutorInput::ClusterStateChanged(&state));
        harness
    }

    fn initial_state(address: bool, epoch: u64) -> ClusterState {
        let name = EpochName { number: epoch, founder: LOCAL.into(), nonce: epoch };
        let voter = |name: &str, number| Voter { name: name.into(), identity: NodeIdentity(number) };
        let mut state = ClusterState::new(name, vec![voter(LOCAL, 1), voter("b", 2)]);
        let entries = [
            Entry::Configure { model: model(spec(address, &[])), digest: 1, nodes: vec![LOCAL.into(), "b".into()] },
            Entry::Admit { node: LOCAL.into(), identity: NodeIdentity(1), incarnation: INCARNATION },
            Entry::Admit { node: "b".into(), identity: NodeIdentity(2), incarnation: INCARNATION },
        ];
        for entry in entries {
            state.apply(state.applied.next(), &entry).expect("the initial entries apply");
        }
        state
    }

    fn id(&self) -> ResourceId {
        spec(self.address, &[]).id
    }

    fn resource(&self) -> &LocalResource {
        &self.executor.resources[&self.id()]
    }

    /// Handles an input, and returns descriptions of the outputs, including those caused by the DC's responses.
    fn handle(&mut self, input: ExecutorInput<'_>) -> Vec<String> {
        assert!(has_event(&input) || self.executor.cluster_state.is_none(), "only in the beginning");
        let (mut out, mut descriptions) = (Vec::new(), Vec::new());
        self.executor.handle(self.now, input, &mut out);
        let mut decided = false;
        for output in out {
            if let ExecutorOutput::StartOp(op) = &output
                && op.action == OpAction::Start
            {
                let (permissions, has_lease) = (self.executor.permissions, self.executor.has_lease);
                let may_start = permissions.start
                    && has_lease
                    && self.executor.is_wanted(&self.id())
                    && self.resource().has_interface;
                assert!(may_start, "started without permission");
            }
            let is_wanted = self.executor.has_lease && self.executor.is_wanted(&self.id());
            assert!(
                is_wanted || !matches!(output, ExecutorOutput::Announce { .. }),
                "announced an address that is being given up"
            );
            descriptions.extend(self.describe(&output));
            decided |= self.decide(output);
        }

        if decided {
            let state = self.cluster_state.clone();
            descriptions.extend(self.handle(ExecutorInput::ClusterStateChanged(&state)));
        }

        let is_served = !self.executor.running_addresses().is_empty();
        assert!(!is_served || self.executor.has_lease, "an address is served without a lease");
        descriptions
    }

    fn decide(&mut self, output: ExecutorOutput) -> bool {
        let entry = match output {
            ExecutorOutput::Report(OutgoingReport { number, resource, upto, kind }) => Entry::Report(Report {
                node: LOCAL.into(),
                incarnation: INCARNATION,
                number,
                resource,
                upto,
                kind,
                wall_ms: None,
            }),
            ExecutorOutput::ProbesDone => Entry::Probed { node: LOCAL.into(), incarnation: INCARNATION },
            _ => return false,
        };
        self.cluster_state.apply(self.cluster_state.applied.next(), &entry).expect("the report is accepted");
        true
    }

    /// Describes an output. The match is exhaustive, so a new output has to be added here.
    fn describe(&self, output: &ExecutorOutput) -> Option<String> {
        let description = match output {
            ExecutorOutput::StartOp(op) => op.action.to_string(),
            ExecutorOutput::CancelOp(_) => "cancel".into(),
            ExecutorOutput::Report(report) => match &report.kind {
                ReportKind::Started => "says started".into(),
                ReportKind::Stopped => "says stopped".into(),
                ReportKind::NotRunning => "says not running".into(),
                ReportKind::Running => "says running".into(),
                ReportKind::ProbeFailed { .. } => "says may run".into(),
                ReportKind::StartFailed { .. } => "says start failed".into(),
                ReportKind::StopFailed { .. } => "says stop failed".into(),
                ReportKind::MonitorFailed { .. } => "says monitor failed".into(),
                ReportKind::StopForced { .. } => "says stop forced".into(),
                ReportKind::ActionFailed { action, .. } => alloc::format!("says {action} failed, and keeps it"),
                ReportKind::Unexpected { .. } => "says unexpected".into(),
                ReportKind::Sent => "says sent".into(),
                ReportKind::Outlook(_) => "says what to expect".into(),
                ReportKind::Stale => "says stale".into(),
                ReportKind::MigrationFailed { .. } => "says not sent".into(),
            },
            ExecutorOutput::OpenFailures(_) => return None,
            ExecutorOutput::ProbesDone => "says all is probed".into(),
            ExecutorOutput::WithdrawAddresses(_) => "shut".into(),
            ExecutorOutput::Announce { burst: true, .. } => "announce, a burst".into(),
            ExecutorOutput::Announce { burst: false, .. } => "announce".into(),
            ExecutorOutput::ProbeAddresses(need) if !need.is_empty() => "ask the wire".into(),
            ExecutorOutput::NotifyInstances { .. } => "tell the copies".into(),
            // These are for operators and for the next daemon.
            ExecutorOutput::ProbeAddresses(_)
            | ExecutorOutput::Waiting { .. }
            | ExecutorOutput::Event(_)
            | ExecutorOutput::Started(_) => return None,
        };
        Some(description)
    }

    /// Applies an event and describes the outputs, or returns `None` if the event cannot occur in this state.
    fn apply_event(&mut self, event: &Event) -> Option<Vec<String>> {
        let resource = self.id();
        let input = match event {
            Event::OpFinished(outcome) => {
                let op = self.resource().op.as_ref()?;
                let changes_state = matches!(op.action, OpAction::Start | OpAction::Stop);
                if changes_state && *outcome == OpOutcome::NotRunning {
                    return None;
                }
                let duration = Duration::from_millis(10);
                ExecutorInput::OpFinished(OpResult { id: op.id, outcome: outcome.clone(), duration, remark: None })
            }
            Event::Address(change) if self.address => ExecutorInput::AddressChanged { resource, change: *change },
            Event::Interface(present) if self.address => {
                ExecutorInput::InterfaceChanged { resource, present: *present }
            }
            Event::ConflictProbe(clear) if self.executor.conflict_probes.contains(&resource) => {
                ExecutorInput::AddressProbed { resource, clear: *clear, answered_by: (!clear).then(|| "02:..".into()) }
            }
            Event::Address(_) | Event::Interface(_) | Event::ConflictProbe(_) => return None,
            Event::Rights(permissions) => ExecutorInput::Permissions(*permissions),
            Event::Time => {
                self.now = self.executor.next_deadline()?.0;
                ExecutorInput::Deadline
            }
            Event::MonitorDue => {
                let due = self
                    .resource()
                    .monitor_at
                    .filter(|_| self.resource().op.is_none() && self.resource().state == ResourcePhase::Running)?;
                self.now = self.now.max(due);
                ExecutorInput::Deadline
            }
            Event::StopEverything => ExecutorInput::StopEverything,
            Event::Wanted | Event::Unwanted | Event::Changed | Event::Lost | Event::Rejoined => {
                let entry = self.entry(event)?;
                self.cluster_state.apply(self.cluster_state.applied.next(), &entry).ok()?;
                let state = self.cluster_state.clone();
                return Some(self.handle(ExecutorInput::ClusterStateChanged(&state)));
            }
            Event::DivergedEpochWon => {
                self.cluster_state = Harness::initial_state(self.address, self.cluster_state.epoch.number + 1);
                let state = self.cluster_state.clone();
                return Some(self.handle(ExecutorInput::ClusterStateChanged(&state)));
            }
        };
        Some(self.handle(input))
    }

    fn entry(&self, event: &Event) -> Option<Entry> {
        let node = self.cluster_state.nodes.get(&NodeName::from(LOCAL))?;
        Some(match event {
            Event::Wanted => Entry::Assign { group: "g".into(), node: LOCAL.into(), reason: "test".into() },
            Event::Unwanted => Entry::Unassign { group: "g".into(), reason: "test".into() },
            Event::Lost => Entry::Lost { node: LOCAL.into(), generation: node.generation },
            Event::Rejoined if node.member == MemberState::Lost => {
                Entry::Admit { node: LOCAL.into(), identity: NodeIdentity(1), incarnation: INCARNATION }
            }
            Event::Changed => {
                let changed = self.cluster_state.spec(&self.id())?.args.is_empty();
                let spec = spec(self.address, if changed { &["other"] } else { &[] });
                Entry::Configure { model: model(spec), digest: 1, nodes: vec![LOCAL.into(), "b".into()] }
            }
            _ => return None,
        })
    }

    /// Returns the name of the current state in the table.
    fn name(&self) -> String {
        let resource = self.resource();
        let doing = match resource.op.as_ref().map(|op| (op.action, op.cancelled)) {
            None => String::new(),
            Some((action, false)) => format!(", {action} under way"),
            Some((action, true)) => format!(", {action} being cancelled"),
        };
        let intent = match (self.executor.is_wanted(&self.id()), self.executor.has_lease) {
            (true, true) if self.executor.permissions.start => "to run",
            (true, true) => "to run, nothing may be started",
            (true, false) if !self.address => "to be left as it is",
            _ => "to be stopped",
        };
        format!("{}{doing}; {intent}", state_name(&resource.state))
    }

    /// Returns the state that determines behaviour, without counters, ages and absolute times.
    fn fingerprint(&self) -> String {
        let (id, resource, now) = (self.id(), self.resource(), self.now);
        let node = &self.cluster_state.nodes[&NodeName::from(LOCAL)];
        let flag = self.cluster_state.flag(&id, &LOCAL.into());
        format!(
            "{} {:?} {:?} {:?} {:?} {:?}",
            self.name(),
            (
                resource.is_outdated(),
                resource.restarting,
                resource.is_acquired,
                (resource.needs_conflict_probe, resource.withdrawn),
                resource.pending_change.is_some(),
                resource.has_interface
            ),
            (
                resource.retry_at > now,
                resource.stop_retry_at > now,
                resource.started_at.is_some(),
                self.executor.conflict_results.contains_key(&id)
            ),
            (self.executor.permissions.start, self.executor.has_lease, self.executor.stop_everything),
            (
                node.member,
                node.probed,
                self.cluster_state.needs_address_probe.contains(&id),
                self.executor.adoptable.len()
            ),
            (flag.is_some(), flag.is_some_and(|flag| flag <= resource.spent)),
        )
    }
}

/// Returns the parts of the state's name that have changed.
fn changed(before: &str, after: &str) -> Vec<String> {
    let halves = before.split("; ").zip(after.split("; "));
    let new: Vec<&str> = halves.filter(|(before, after)| before != after).map(|(_, after)| after).collect();
    if new.is_empty() { Vec::new() } else { vec![format!("-> {}", new.join("; "))] }
}

fn explore(address: bool) -> Cells {
    let (events, mut cells, mut seen) = (events(), Cells::default(), BTreeSet::new());
    let mut pending: VecDeque<Harness> = [false, true].map(|has_adoptable| Harness::new(address, has_adoptable)).into();
    while let Some(harness) = pending.pop_front() {
        for event in &events {
            let mut next = harness.clone();
            let Some(outputs) = next.apply_event(event) else { continue };
            let mut parts = changed(&harness.name(), &next.name());
            if !outputs.is_empty() {
                parts.push(format!("[{}]", outputs.join(", ")));
            }
            let outcome = if parts.is_empty() { "-".into() } else { parts.join("  ") };
            cells.note(&harness.name(), event_name(event), outcome);
            if seen.insert(next.fingerprint()) {
                pending.push_back(next);
            }
        }
        assert!(seen.len() < MAX_STATES, "{} states so far; the fingerprint probably includes a counter", seen.len());
    }
    cells
}

#[test]
fn every_state_of_a_resource_and_every_event() {
    let tables = [(true, "executor-address.txt"), (false, "executor-service.txt")];
    let explored = tables.map(|(address, file)| (explore(address), file));
    for event in events() {
        let name = event_name(&event);
        assert!(explored.iter().any(|(cells, _)| cells.has_event(name)), "{name}: is missing from the tables");
    }

    let failure = || DirtyReason::StartFailed { code: None, message: String::new() };
    let states = [
        ResourcePhase::Unknown,
        ResourcePhase::Stopped,
        ResourcePhase::Running,
        ResourcePhase::Missing,
        ResourcePhase::Dirty(failure()),
    ];
    for state in states.into_iter().chain([DirtyReason::Cancelled, DirtyReason::Failed].map(ResourcePhase::Dirty)) {
        let name = state_name(&state);
        let contains_state = |cells: &Cells| cells.states().iter().any(|row| row.starts_with(name));
        assert!(explored.iter().any(|(cells, _)| contains_state(cells)), "{name}: is missing from the tables");
    }

    for action in [OpAction::Probe, OpAction::Start, OpAction::Stop, OpAction::Monitor] {
        let doing = format!(", {action} under way");
        assert!(
            explored.iter().all(|(cells, _)| cells.states().iter().any(|row| row.contains(&doing))),
            "{doing}: nowhere"
        );
    }

    for (cells, file) in explored {
        let head = "One resource on one node (crates/executor): what comes of every event in every state that can be reached.\n\
                    -> what is another in the state after it, [orders and reports, in order]. Where there are several, something else decides:\n\
                    whether it was ours before, whether the wire was asked, whether a retry is due, what the record shows.\n\
                    The DC takes every report at once. `to be stopped` is also what is not assigned and runs.";
        compare(file, head, &cells.print("-"));
    }
}
