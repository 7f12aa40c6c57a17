//! A table of the state machine of one resource: the effect of every event in every reachable state.
//!
//! The table is generated. Starting from a fresh daemon, every event is tried in every state found, until no new state
//! appears. The DC responds at once, which keeps the number of states small.
//!
//! In one file: the events, the harness and the exploration serve a single test.

#[path = "../../../../tests/cargo/table.rs"]
mod grid;

use crate::local::{DirtyReason, LocalResource, ResourcePhase};
use crate::*;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use alloc::{format, vec};
use core::time::Duration;
use grid::{Cells, compare};
use hearth_cib::{ClusterState, Entry, MemberState, Report, ReportKind, Voter};
use hearth_types::*;

const LOCAL_NODE: &str = "a";
const INCARNATION: Incarnation = Incarnation(11);
const ALL_PERMISSIONS: Permissions =
    Permissions { may_keep: true, may_start: true, restart_only: false, blocks_data: false, not_after: None };
/// The maximum number of states to explore. More states would mean that the fingerprint includes a counter, which must
/// be left out of it.
const MAX_STATES: usize = 20_000;

/// An event that can affect the resource.
#[derive(Clone, Debug)]
enum TableEvent {
    OpFinished(OpOutcome),
    Address(AddressChange),
    Interface(bool),
    ConflictProbe(bool),
    Assigned,
    Unassigned,
    DefinitionChanged,
    Lost,
    Rejoined,
    DivergedEpochWon,
    PermissionsChanged(Permissions),
    DeadlineExpired,
    MonitorDue,
    StopEverything,
}

fn failed_outcome(code: i32) -> OpOutcome {
    OpOutcome::Failed { code: Some(code), message: "no".into() }
}

fn all_events() -> Vec<TableEvent> {
    let outcomes = [
        OpOutcome::Ok,
        OpOutcome::NotRunning,
        failed_outcome(1),
        failed_outcome(5),
        OpOutcome::TimedOut { message: String::new() },
        OpOutcome::Cancelled,
    ];
    let changes = [
        AddressChange::Removed,
        AddressChange::Expired,
        AddressChange::LifetimeChanged,
        AddressChange::InterfaceGone,
        AddressChange::Silenced,
    ];
    let permissions = [
        ALL_PERMISSIONS,
        Permissions { may_start: false, ..ALL_PERMISSIONS },
        Permissions { may_keep: false, may_start: false, restart_only: false, blocks_data: false, not_after: None },
    ];
    let mut events: Vec<TableEvent> = outcomes.into_iter().map(TableEvent::OpFinished).collect();
    events.extend(changes.into_iter().map(TableEvent::Address));
    events.extend(
        [false, true].into_iter().flat_map(|value| [TableEvent::Interface(value), TableEvent::ConflictProbe(value)]),
    );
    events.extend(permissions.into_iter().map(TableEvent::PermissionsChanged));
    events.extend([
        TableEvent::Assigned,
        TableEvent::Unassigned,
        TableEvent::DefinitionChanged,
        TableEvent::Lost,
        TableEvent::Rejoined,
        TableEvent::DivergedEpochWon,
    ]);
    events.extend([TableEvent::DeadlineExpired, TableEvent::MonitorDue, TableEvent::StopEverything]);
    events
}

/// Returns the event's name in the table. Every name must occur in a table.
fn event_name(event: &TableEvent) -> &'static str {
    match event {
        TableEvent::OpFinished(OpOutcome::Ok) => "it ends well",
        TableEvent::OpFinished(OpOutcome::NotRunning) => "it ends: not running",
        TableEvent::OpFinished(OpOutcome::Failed { code: Some(5), .. }) => "it ends: not installed",
        TableEvent::OpFinished(OpOutcome::Failed { .. }) => "it fails",
        TableEvent::OpFinished(OpOutcome::TimedOut { .. }) => "it takes too long",
        TableEvent::OpFinished(OpOutcome::Cancelled) => "it ends cancelled",
        TableEvent::Address(AddressChange::Removed) => "kernel: removed by somebody",
        TableEvent::Address(AddressChange::Expired) => "kernel: lifetime ran out",
        TableEvent::Address(AddressChange::LifetimeChanged) => "kernel: lifetime changed",
        TableEvent::Address(AddressChange::InterfaceGone) => "kernel: interface gone",
        TableEvent::Address(AddressChange::Silenced) => "kernel: gate does not open",
        TableEvent::Interface(false) => "no interface for it",
        TableEvent::Interface(true) => "an interface for it",
        TableEvent::ConflictProbe(false) => "wire: somebody answers",
        TableEvent::ConflictProbe(true) => "wire: silent",
        TableEvent::Assigned => "record: assigned here",
        TableEvent::Unassigned => "record: not assigned any more",
        TableEvent::DefinitionChanged => "record: other parameters",
        TableEvent::Lost => "record: this node is lost",
        TableEvent::Rejoined => "record: admitted again",
        TableEvent::DivergedEpochWon => "record: that of a rival",
        TableEvent::PermissionsChanged(Permissions { may_keep: true, may_start: true, .. }) => "rights: all",
        TableEvent::PermissionsChanged(Permissions { may_keep: true, may_start: false, .. }) => {
            "rights: keep, start nothing"
        }
        TableEvent::PermissionsChanged(Permissions { may_keep: false, .. }) => "rights: none",
        TableEvent::DeadlineExpired => "a deadline",
        TableEvent::MonitorDue => "a monitor is due",
        TableEvent::StopEverything => "stop everything",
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
fn is_covered_by_table(input: &ExecutorInput<'_>) -> bool {
    match input {
        ExecutorInput::ClusterStateChanged(_)
        | ExecutorInput::Permissions(_)
        | ExecutorInput::OpFinished(_)
        | ExecutorInput::AddressChanged { .. }
        | ExecutorInput::InterfaceChanged { .. }
        | ExecutorInput::AddressProbed { .. }
        | ExecutorInput::Deadline
        | ExecutorInput::StopEverything => true,
        // This input only restores the previous daemon's failures.
        ExecutorInput::OpenFailures(_) => false,
        // A process exit only triggers a monitor earlier than it would run anyway.
        ExecutorInput::ProcessExited { .. } => false,
        // Delegating a monitor only postpones monitors that would find no change.
        ExecutorInput::MonitorDelegated { .. } => false,
        // They delay a start, or act like the end of an assignment; the tests of node checks cover both.
        ExecutorInput::UnmetChecks(_) => false,
        // Address conflicts and changes of the responsive peers only delay a start.
        ExecutorInput::ConflictingAddresses(_) | ExecutorInput::Peers(_) => false,
        // These inputs only delay a stop.
        ExecutorInput::LateDecisions | ExecutorInput::Intentions(_) | ExecutorInput::UndecidedGroups(_) => false,
        // Notifications concern only clones with `notify`.
        ExecutorInput::InstancesNotified { .. } => false,
        // These inputs come from the configuration, or set up the initial state.
        ExecutorInput::Policy(_) | ExecutorInput::FailurePolicy(_) | ExecutorInput::Started { .. } => false,
        // The graph and the node context concern only resources that are defined in resources.crm.
        ExecutorInput::Graph { .. } | ExecutorInput::Context(_) => false,
    }
}

fn resource_spec(address: bool, args: &[&str]) -> ResourceSpec {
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
        exclusive_objects: BTreeSet::from(["key".to_string()]),
        timeouts: OpTimeouts::default(),
        monitor: Some(Duration::from_secs(10)),
        on_stop_fail: OnStopFail::Block,
        probe_before_add: true,
        is_declared_data: false,
    }
}

fn single_resource_model(spec: ResourceSpec) -> ResourceModel {
    let group = GroupSpec { id: "g".into(), preferred_nodes: vec![LOCAL_NODE.into()], resources: vec![spec] };
    ResourceModel { groups: vec![group], auto_failback: AutoFailback::Off, witnesses: Vec::new() }
}

/// One node with one resource, and a DC that applies the node's reports at once.
#[derive(Clone)]
struct ResourceHarness {
    executor: Executor,
    cluster_state: ClusterState,
    is_address: bool,
    now: Timestamp,
}

impl ResourceHarness {
    fn new(is_address: bool, has_adoptable: bool) -> ResourceHarness {
        let executor = Executor::new(LOCAL_NODE.into(), INCARNATION);
        let now = Timestamp::ZERO + Duration::from_secs(1000);
        let mut harness =
            ResourceHarness { executor, cluster_state: ResourceHarness::initial_state(is_address, 1), is_address, now };
        if has_adoptable {
            let spec = resource_spec(is_address, &[]);
            harness.handle(ExecutorInput::Started {
                adoptable: vec![StartedResource {
                    spec,
                    group: None,
                    position: 0,
                    former_predecessor: None,
                    former_dependents: Vec::new(),
                    stop_edges: Vec::new(),
                    passed_after_ms: None,
                }],
            });
        }
        let state = harness.cluster_state.clone();
        harness.handle(ExecutorInput::ClusterStateChanged(&state));
        harness
    }

    fn initial_state(address: bool, epoch: u64) -> ClusterState {
        let name = EpochName { number: epoch, founder: LOCAL_NODE.into(), nonce: epoch };
        let voter = |name: &str, number| Voter { name: name.into(), identity: NodeIdentity(number) };
        let mut state = ClusterState::new(name, vec![voter(LOCAL_NODE, 1), voter("b", 2)]);
        let entries = [
            Entry::Configure {
                model: single_resource_model(resource_spec(address, &[])),
                digest: 1,
                nodes: vec![LOCAL_NODE.into(), "b".into()],
            },
            Entry::Admit { node: LOCAL_NODE.into(), identity: NodeIdentity(1), incarnation: INCARNATION },
            Entry::Admit { node: "b".into(), identity: NodeIdentity(2), incarnation: INCARNATION },
            Entry::Probed { node: "b".into(), incarnation: INCARNATION },
        ];
        for entry in entries {
            state.apply(state.applied.next(), &entry).expect("the initial entries apply");
        }
        state
    }

    fn id(&self) -> ResourceId {
        resource_spec(self.is_address, &[]).id
    }

    fn resource(&self) -> &LocalResource {
        &self.executor.resources[&self.id()]
    }

    /// Handles an input, and returns descriptions of the outputs, including those caused by the DC's responses.
    fn handle(&mut self, input: ExecutorInput<'_>) -> Vec<String> {
        assert!(
            is_covered_by_table(&input) || self.executor.cluster_state.is_none(),
            "this input is allowed only before the first cluster state"
        );
        let (mut out, mut descriptions) = (Vec::new(), Vec::new());
        self.executor.handle(self.now, input, &mut out);
        let mut decided = false;
        for output in out {
            if let ExecutorOutput::StartOp(op) = &output
                && op.action == OpAction::Start
            {
                let (permissions, has_lease) = (self.executor.permissions, self.executor.has_lease);
                let may_start = permissions.may_start
                    && has_lease
                    && self.executor.is_assigned_here(&self.id())
                    && self.resource().has_interface;
                assert!(may_start, "started without permission");
            }
            let is_wanted = self.executor.has_lease && self.executor.is_assigned_here(&self.id());
            assert!(
                is_wanted || !matches!(output, ExecutorOutput::Announce { .. }),
                "announced an address that is being given up"
            );
            descriptions.extend(self.describe_output(&output));
            decided |= self.apply_report(output);
        }

        if decided {
            let state = self.cluster_state.clone();
            descriptions.extend(self.handle(ExecutorInput::ClusterStateChanged(&state)));
        }

        let is_served = !self.executor.running_addresses().is_empty();
        assert!(!is_served || self.executor.has_lease, "an address is served without a lease");
        descriptions
    }

    fn apply_report(&mut self, output: ExecutorOutput) -> bool {
        let entry = match output {
            ExecutorOutput::Report(OutgoingReport { number, resource, applied_index, kind }) => Entry::Report(Report {
                node: LOCAL_NODE.into(),
                incarnation: INCARNATION,
                number,
                resource,
                up_to_assignment: applied_index,
                kind,
                wall_ms: None,
            }),
            ExecutorOutput::ProbesDone => Entry::Probed { node: LOCAL_NODE.into(), incarnation: INCARNATION },
            _ => return false,
        };
        self.cluster_state.apply(self.cluster_state.applied.next(), &entry).expect("the report is accepted");
        true
    }

    /// Describes an output. The match is exhaustive, so a new output has to be added here.
    fn describe_output(&self, output: &ExecutorOutput) -> Option<String> {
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
    fn apply_event(&mut self, event: &TableEvent) -> Option<Vec<String>> {
        let resource = self.id();
        let input = match event {
            TableEvent::OpFinished(outcome) => {
                let op = self.resource().op.as_ref()?;
                let changes_state = matches!(op.action, OpAction::Start | OpAction::Stop);
                if changes_state && *outcome == OpOutcome::NotRunning {
                    return None;
                }
                let duration = Duration::from_millis(10);
                ExecutorInput::OpFinished(OpResult { id: op.id, outcome: outcome.clone(), duration, remark: None })
            }
            TableEvent::Address(change) if self.is_address => {
                ExecutorInput::AddressChanged { resource, change: *change }
            }
            TableEvent::Interface(present) if self.is_address => {
                ExecutorInput::InterfaceChanged { resource, present: *present }
            }
            TableEvent::ConflictProbe(clear) if self.executor.conflict_probes.contains(&resource) => {
                ExecutorInput::AddressProbed {
                    resource,
                    is_unused: *clear,
                    answered_by: (!clear).then(|| "02:..".into()),
                }
            }
            TableEvent::Address(_) | TableEvent::Interface(_) | TableEvent::ConflictProbe(_) => return None,
            TableEvent::PermissionsChanged(permissions) => ExecutorInput::Permissions(*permissions),
            TableEvent::DeadlineExpired => {
                self.now = self.executor.next_deadline()?.0;
                ExecutorInput::Deadline
            }
            TableEvent::MonitorDue => {
                let due = self
                    .resource()
                    .monitor_at
                    .filter(|_| self.resource().op.is_none() && self.resource().state == ResourcePhase::Running)?;
                self.now = self.now.max(due);
                ExecutorInput::Deadline
            }
            TableEvent::StopEverything => ExecutorInput::StopEverything,
            TableEvent::Assigned
            | TableEvent::Unassigned
            | TableEvent::DefinitionChanged
            | TableEvent::Lost
            | TableEvent::Rejoined => {
                let entry = self.log_entry_for(event)?;
                self.cluster_state.apply(self.cluster_state.applied.next(), &entry).ok()?;
                let state = self.cluster_state.clone();
                return Some(self.handle(ExecutorInput::ClusterStateChanged(&state)));
            }
            TableEvent::DivergedEpochWon => {
                self.cluster_state =
                    ResourceHarness::initial_state(self.is_address, self.cluster_state.epoch.number + 1);
                let state = self.cluster_state.clone();
                return Some(self.handle(ExecutorInput::ClusterStateChanged(&state)));
            }
        };
        Some(self.handle(input))
    }

    fn log_entry_for(&self, event: &TableEvent) -> Option<Entry> {
        let node = self.cluster_state.nodes.get(&NodeName::from(LOCAL_NODE))?;
        Some(match event {
            TableEvent::Assigned => Entry::Assign { group: "g".into(), node: LOCAL_NODE.into(), reason: "test".into() },
            TableEvent::Unassigned => Entry::Unassign { group: "g".into(), reason: "test".into() },
            TableEvent::Lost => Entry::Lost { node: LOCAL_NODE.into(), generation: node.generation },
            TableEvent::Rejoined if node.member == MemberState::Lost => {
                Entry::Admit { node: LOCAL_NODE.into(), identity: NodeIdentity(1), incarnation: INCARNATION }
            }
            TableEvent::DefinitionChanged => {
                let changed = self.cluster_state.spec(&self.id())?.args.is_empty();
                let spec = resource_spec(self.is_address, if changed { &["other"] } else { &[] });
                Entry::Configure {
                    model: single_resource_model(spec),
                    digest: 1,
                    nodes: vec![LOCAL_NODE.into(), "b".into()],
                }
            }
            _ => return None,
        })
    }

    /// Returns the name of the current state in the table.
    fn state_description(&self) -> String {
        let resource = self.resource();
        let doing = match resource.op.as_ref().map(|op| (op.action, op.cancelled)) {
            None => String::new(),
            Some((action, false)) => format!(", {action} under way"),
            Some((action, true)) => format!(", {action} being cancelled"),
        };
        let intent = match (self.executor.is_assigned_here(&self.id()), self.executor.has_lease) {
            (true, true) if self.executor.permissions.may_start => "to run",
            (true, true) => "to run, nothing may be started",
            (true, false) if !self.is_address => "to be left as it is",
            _ => "to be stopped",
        };
        format!("{}{doing}; {intent}", state_name(&resource.state))
    }

    /// Returns the state that determines behaviour, without counters, ages and absolute times.
    fn fingerprint(&self) -> String {
        let (id, resource, now) = (self.id(), self.resource(), self.now);
        let node = &self.cluster_state.nodes[&NodeName::from(LOCAL_NODE)];
        let flag = self.cluster_state.active_flag(&id, &LOCAL_NODE.into());
        format!(
            "{} {:?} {:?} {:?} {:?} {:?}",
            self.state_description(),
            (
                resource.has_outdated_definition(),
                resource.restarting,
                resource.ownership,
                resource.pending_change.is_some(),
                resource.has_interface
            ),
            (
                resource.retry_at > now,
                resource.stop_retry_at > now,
                resource.started_at.is_some(),
                self.executor.conflict_results.contains_key(&id)
            ),
            (self.executor.permissions.may_start, self.executor.has_lease, self.executor.stop_everything),
            (
                node.member,
                node.has_probed,
                self.cluster_state.needs_address_probe.contains(&id),
                self.executor.adoptable_resources.len()
            ),
            (flag.is_some(), flag.is_some_and(|flag| flag <= resource.released_assignment)),
        )
    }
}

/// Returns the parts of the state's name that have changed.
fn changed_state_parts(before: &str, after: &str) -> Vec<String> {
    let halves = before.split("; ").zip(after.split("; "));
    let new: Vec<&str> = halves.filter(|(before, after)| before != after).map(|(_, after)| after).collect();
    if new.is_empty() { Vec::new() } else { vec![format!("-> {}", new.join("; "))] }
}

fn explore_all_states(address: bool) -> Cells {
    let (events, mut cells, mut seen) = (all_events(), Cells::default(), BTreeSet::new());
    let mut pending: VecDeque<ResourceHarness> =
        [false, true].map(|has_adoptable| ResourceHarness::new(address, has_adoptable)).into();
    while let Some(harness) = pending.pop_front() {
        for event in &events {
            let mut next = harness.clone();
            let Some(outputs) = next.apply_event(event) else { continue };
            let mut parts = changed_state_parts(&harness.state_description(), &next.state_description());
            if !outputs.is_empty() {
                parts.push(format!("[{}]", outputs.join(", ")));
            }
            let outcome = if parts.is_empty() { "-".into() } else { parts.join("  ") };
            cells.note(&harness.state_description(), event_name(event), outcome);
            if seen.insert(next.fingerprint()) {
                pending.push_back(next);
            }
        }
        assert!(seen.len() < MAX_STATES, "{} states so far; the fingerprint probably includes a counter", seen.len());
    }
    cells
}

#[test]
fn every_resource_state_and_event_matches_the_table() {
    let tables = [(true, "executor-address.txt"), (false, "executor-service.txt")];
    let explored = tables.map(|(address, file)| (explore_all_states(address), file));
    for event in all_events() {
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
        let head = "One resource on one node (crates/core/executor): what comes of every event in every state that can be reached.\n\
                    -> what is another in the state after it, [orders and reports, in order]. Where there are several, something else decides:\n\
                    whether it was ours before, whether the wire was asked, whether a retry is due, what the record shows.\n\
                    The DC takes every report at once. `to be stopped` is also what is not assigned and runs.";
        compare(file, head, &cells.print("-"));
    }
}
