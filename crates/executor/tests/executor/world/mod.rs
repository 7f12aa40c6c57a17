//! A test node with one executor, one cluster state, and agents that the test controls.

use hearth_cib::{ClusterState, Entry, Report, RequestId, Voter};
use hearth_executor::{
    AddressChange, Executor, ExecutorInput, ExecutorOutput, ExecutorPolicy, LocalState, OpenFailure, Permissions,
    ResourceEventKind, StartedResource,
};
use hearth_types::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

pub const LOCAL: &str = "a";
pub const PEER: &str = "b";
pub const ALL_PERMISSIONS: Permissions = Permissions { keep: true, start: true, restart_only: false, not_after: None };
pub const NO_PERMISSIONS: Permissions = Permissions { keep: false, start: false, restart_only: false, not_after: None };

/// Returns a definition based on the id. `10.0.0.1` is an address, `/srv` a file system, and anything else a script.
/// `mail`, a `check` and a clone instance such as `db@a` own nothing exclusively.
pub fn resource(id: &str) -> ResourceSpec {
    let (class, kind, key) = match id.chars().next() {
        Some('0'..='9') => {
            let ip = id.parse().expect("an address");
            let spec = AddressSpec { ip, prefix: None, interface: None, label: None, broadcast: None };
            (AgentClass::Native, ResourceKind::Address(spec), format!("address:{id}"))
        }
        Some('/') => {
            let (device, fstype, options) = (format!("/dev{id}"), "ext4".to_string(), String::new());
            let kind = ResourceKind::Filesystem { device, directory: id.to_string(), fstype, options };
            (AgentClass::Native, kind, format!("mount:{id}"))
        }
        _ => (AgentClass::Lsb, ResourceKind::Script, format!("script:{id}")),
    };
    let (is_check, is_instance) = (id.starts_with("check"), id.contains('@'));
    let owns = if id.starts_with("mail") || is_check || is_instance { BTreeSet::new() } else { BTreeSet::from([key]) };
    ResourceSpec {
        id: id.into(),
        class,
        agent: if is_check { "check" } else { id }.to_string(),
        args: meta_arguments(id),
        kind,
        owns,
        timeouts: OpTimeouts::default(),
        monitor: Some(Duration::from_secs(10)),
        on_stop_fail: OnStopFail::Block,
        wire_check: true,
    }
}

/// Returns the arguments that make `db@a` a clone instance with notifications, `disk@a` one without, and `db:promoted`
/// a promoted role.
fn meta_arguments(id: &str) -> Vec<String> {
    let notify = if id.starts_with("db") { "CRM_meta_notify=true" } else { "CRM_meta_notify=false" };
    let argument = if id.contains('@') { notify } else { "CRM_meta_role=Promoted" };
    let is_marked = id.contains('@') || id.contains(":promoted");
    is_marked.then(|| argument.to_owned()).into_iter().collect()
}

/// Returns a group with the given members, such as `10.0.0.1 /srv web`. It is named after its first member.
pub fn group(members: &str) -> GroupSpec {
    let resources: Vec<ResourceSpec> = members.split_whitespace().map(resource).collect();
    GroupSpec { id: resources[0].id.as_str().into(), preferred: vec![LOCAL.into()], resources }
}

pub fn model(groups: &[&str]) -> ResourceModel {
    ResourceModel {
        groups: groups.iter().map(|members| group(members)).collect(),
        auto_failback: AutoFailback::Off,
        witnesses: Vec::new(),
    }
}

/// Compiles crm text. A primitive is defined for each of the usual names that the text does not define itself.
pub fn graph(text: &str) -> hearth_model::graph::Graph {
    let is_missing = |name: &&str| !text.contains(&format!("primitive {name} "));
    let names = ["one", "two", "three", "disk", "app", "10.0.0.1"].into_iter().filter(is_missing);
    let primitives: String = names.map(|name| format!("primitive {name} Dummy\n")).collect();
    let (model, diagnostics) = hearth_crm::read(&(primitives + text));
    let errors: Vec<_> = diagnostics.iter().filter(|diagnostic| diagnostic.level == hearth_crm::Level::Error).collect();
    assert!(errors.is_empty(), "{errors:?}");
    hearth_model::graph::Graph::compile(&model)
}

pub struct World {
    pub executor: Executor,
    pub incarnation: Incarnation,
    pub cluster_state: ClusterState,
    /// The cluster state as last passed to the executor.
    pub last_seen: ClusterState,
    pub now: Timestamp,
    pub permissions: Permissions,
    /// The operations in progress, oldest first.
    pub ops: Vec<OpRequest>,
    pub cancelled: BTreeSet<OpId>,
    /// The resources that are really running, with the parameters they were started with.
    pub active: BTreeMap<ResourceId, Arc<ResourceSpec>>,
    /// The outputs since the test last cleared them.
    pub out: Vec<ExecutorOutput>,
    /// The reports that this incarnation has sent.
    pub sent: Vec<hearth_executor::OutgoingReport>,
    /// The assignments given back by reports, as stored on disk for the next daemon (R-TAKE-1).
    pub spent: BTreeMap<ResourceId, AssignmentId>,
    pub started: Vec<StartedResource>,
    pub failures: BTreeMap<ResourceId, OpenFailure>,
    pub conflict_probes: BTreeSet<ResourceId>,
    /// The operations issued so far, in the form `start web`.
    pub history: Vec<String>,
    /// The remark to attach to the results of operations.
    pub remark: Option<String>,
    /// True if the driver takes over monitoring after a successful operation.
    pub delegates_monitors: bool,
    /// True if the kernel fails to remove withdrawn addresses.
    pub removal_fails: bool,
}

impl World {
    /// Creates a node that has joined a cluster with these groups. Nothing is assigned or probed yet.
    pub fn new(groups: &[&str]) -> World {
        let epoch = EpochName { number: 1, founder: LOCAL.into(), nonce: 1 };
        let voter = |name: &str, number| Voter { name: name.into(), identity: NodeIdentity(number) };
        let state = ClusterState::new(epoch, vec![voter(LOCAL, 1), voter(PEER, 2)]);
        let incarnation = Incarnation(11);
        let mut world = World {
            last_seen: state.clone(),
            executor: Executor::new(LOCAL.into(), incarnation),
            incarnation,
            cluster_state: state,
            now: Timestamp(1_000_000_000_000),
            permissions: NO_PERMISSIONS,
            ops: Vec::new(),
            cancelled: BTreeSet::new(),
            active: BTreeMap::new(),
            out: Vec::new(),
            sent: Vec::new(),
            spent: BTreeMap::new(),
            started: Vec::new(),
            failures: BTreeMap::new(),
            conflict_probes: BTreeSet::new(),
            history: Vec::new(),
            remark: None,
            delegates_monitors: false,
            removal_fails: false,
        };

        world.decide(Entry::Configure { model: model(groups), digest: 1, nodes: vec![LOCAL.into(), PEER.into()] });
        world.decide(Entry::Admit { node: PEER.into(), identity: NodeIdentity(2), incarnation: Incarnation(22) });
        world.decide(Entry::Probed { node: PEER.into(), incarnation: Incarnation(22) });
        world.decide(Entry::Admit { node: LOCAL.into(), identity: NodeIdentity(1), incarnation });
        world
    }

    /// Like `new`, but with all resources probed and all permissions granted.
    pub fn ready(groups: &[&str]) -> World {
        let mut world = World::new(groups);
        world.set_permissions(ALL_PERMISSIONS);
        world.sync_state();
        world.run();
        world
    }

    /// Like `ready`, but with all groups assigned to this node and running.
    pub fn running(groups: &[&str]) -> World {
        let mut world = World::ready(groups);
        for members in groups {
            world.assign(group(members).id.as_str());
        }
        world.run();
        world.history.clear();
        world.out.clear();
        world
    }

    pub fn handle(&mut self, input: ExecutorInput<'_>) {
        let (mut out, mut twin_out) = (Vec::new(), Vec::new());
        // A twin without an index evaluates every resource, and must produce the same outputs.
        let mut twin = self.executor.clone();
        twin.invalidate_index();
        twin.handle(self.now, input.clone(), &mut twin_out);
        self.executor.handle(self.now, input, &mut out);
        assert_eq!(out, twin_out, "the index missed a group that the input affects");
        assert_eq!(self.executor.next_deadline(), twin.next_deadline());
        assert_eq!(self.executor.holds_anything(), !self.executor.held_resources().is_empty());
        assert_eq!(self.executor.running_addresses(), twin.running_addresses());

        for output in &out {
            self.execute(output);
        }
        self.out.extend(out);
    }

    fn execute(&mut self, output: &ExecutorOutput) {
        match output {
            ExecutorOutput::StartOp(op) => {
                let busy = self.ops.iter().any(|other| other.resource.id == op.resource.id);
                assert!(!busy, "two operations on {} at once", op.resource.id);
                self.history.push(format!("{} {}", op.action, op.resource.id));
                self.check_start(op);
                self.ops.push(op.clone());
            }
            ExecutorOutput::CancelOp(id) => {
                assert!(self.cancelled.insert(*id), "cancelled twice");
            }
            ExecutorOutput::Report(report) => {
                if report.releases_assignment() {
                    self.spent.insert(report.resource.clone(), report.upto);
                }
                self.sent.push(report.clone());
            }
            ExecutorOutput::WithdrawAddresses(addresses) if !self.removal_fails => {
                addresses.iter().for_each(|id| drop(self.active.remove(id)));
            }
            ExecutorOutput::Started(started) => self.started = started.iter().cloned().collect(),
            ExecutorOutput::OpenFailures(failures) => self.failures.clone_from(failures),
            ExecutorOutput::ProbeAddresses(addresses) => self.conflict_probes = addresses.clone(),
            ExecutorOutput::ProbesDone => {
                let entry = Entry::Probed { node: LOCAL.into(), incarnation: self.incarnation };
                self.decide(entry);
            }
            _ => {}
        }
    }

    /// Checks the preconditions of every start.
    fn check_start(&self, op: &OpRequest) {
        if op.action != OpAction::Start {
            return;
        }

        let id = &op.resource.id;
        assert!(self.permissions.keep && self.permissions.start, "{id} started without permission");
        assert!(self.last_seen.assignment_for(id, &LOCAL.into()).is_some(), "{id} started without an assignment");
        assert!(
            !self.conflict_probes.contains(id) || self.conflict_probe_was_clear(id),
            "{id} started without a conflict probe"
        );
        // Restoring an address is not a start, so the earlier members of its group do not matter.
        if self.executor.local_state(id) == LocalState::Starting {
            let (group, _) = self.last_seen.model.resource(id).expect("a started resource is in the model");
            for before in group.resources.iter().take_while(|member| &member.id != id) {
                let state = self.executor.local_state(&before.id);
                assert_eq!(state, LocalState::Started, "{id} starts before {}", before.id);
            }
        }
    }

    fn conflict_probe_was_clear(&self, id: &ResourceId) -> bool {
        self.history.iter().rev().any(|line| line == &format!("clear {id}"))
    }

    pub fn decide(&mut self, entry: Entry) {
        let index = self.cluster_state.applied.next();
        self.cluster_state.apply(index, &entry).unwrap_or_else(|rejection| panic!("{entry:?} refused: {rejection}"));
    }

    pub fn try_decide(&mut self, entry: Entry) -> bool {
        let index = self.cluster_state.applied.next();
        self.cluster_state.apply(index, &entry).is_ok()
    }

    pub fn sync_state(&mut self) {
        let state = self.cluster_state.clone();
        self.last_seen = state.clone();
        self.handle(ExecutorInput::ClusterStateChanged(&state));
    }

    pub fn set_permissions(&mut self, permissions: Permissions) {
        self.permissions = permissions;
        self.handle(ExecutorInput::Permissions(permissions));
    }

    /// Gives the executor the graph of this crm text, as if from files that match the cluster state.
    pub fn graph(&mut self, text: &str) {
        self.handle(ExecutorInput::Graph { graph: graph(text), digest: self.cluster_state.digest });
    }

    /// Finishes all operations, advances time by `duration`, and returns the actions since the last call, without
    /// monitors and probes.
    pub fn actions(&mut self, duration: Duration) -> Vec<String> {
        let until = self.now + duration;
        self.run();
        while self.executor.next_deadline().is_some_and(|(at, _)| at <= until) {
            self.advance_to_deadline();
            self.run();
        }
        self.now = until;
        let history = std::mem::take(&mut self.history);
        history.into_iter().filter(|action| !action.starts_with("monitor") && !action.starts_with("probe")).collect()
    }

    /// Lets time pass until the resource is monitored, and fails that monitor.
    pub fn fail_monitor(&mut self, id: &str) {
        let monitor = format!("monitor {id}");
        while !self.pending_ops().contains(&monitor) {
            self.run();
            assert!(self.advance_to_deadline(), "{id} is not monitored");
        }
        self.fail(&monitor);
    }

    pub fn stop_all_on_loss(&mut self) {
        self.handle(ExecutorInput::Policy(ExecutorPolicy {
            stop_all_on_loss: true,
            lifetime: Some(Duration::from_secs(2)),
        }));
    }

    pub fn assign(&mut self, group: &str) {
        self.decide(Entry::Assign { group: group.into(), node: LOCAL.into(), reason: "test".into() });
        self.sync_state();
    }

    pub fn unassign(&mut self, group: &str) {
        self.decide(Entry::Unassign { group: group.into(), reason: "test".into() });
        self.sync_state();
    }

    pub fn configure(&mut self, groups: &[&str]) {
        self.configure_as(model(groups));
    }

    pub fn configure_as(&mut self, model: ResourceModel) {
        self.decide(Entry::Configure { model, digest: 2, nodes: vec![LOCAL.into(), PEER.into()] });
        self.sync_state();
    }

    pub fn change_address(&mut self, id: &str, change: AddressChange) {
        if change != AddressChange::LifetimeChanged {
            self.active.remove(&ResourceId::from(id));
        }
        self.handle(ExecutorInput::AddressChanged { resource: id.into(), change });
    }

    pub fn answer_conflict_probe(&mut self, id: &str, answered_by: Option<&str>) {
        let clear = answered_by.is_none();
        if clear {
            self.history.push(format!("clear {id}"));
        }
        let answered_by = answered_by.map(String::from);
        self.handle(ExecutorInput::AddressProbed { resource: id.into(), clear, answered_by });
    }

    /// Finishes one operation and applies its effect.
    pub fn finish_at(&mut self, position: usize, outcome: Option<OpOutcome>) {
        let op = self.ops.remove(position);
        let id = op.resource.id.clone();
        let cancelled = self.cancelled.remove(&op.id);
        let default_outcome = match op.action {
            OpAction::Start if cancelled => OpOutcome::Cancelled,
            OpAction::Probe | OpAction::Monitor if self.active.contains_key(&id) => OpOutcome::Ok,
            OpAction::Probe | OpAction::Monitor => OpOutcome::NotRunning,
            _ => OpOutcome::Ok,
        };
        let outcome = outcome.unwrap_or(default_outcome);

        match (&outcome, op.action) {
            (OpOutcome::Ok, OpAction::Start | OpAction::MigrateFrom) => {
                drop(self.active.insert(id, op.resource.clone()))
            }
            // A start that was cancelled or timed out may still have taken effect.
            (OpOutcome::Cancelled | OpOutcome::TimedOut { .. }, OpAction::Start) => {
                drop(self.active.insert(id, op.resource.clone()))
            }
            (OpOutcome::Ok, OpAction::Stop | OpAction::MigrateTo) => drop(self.active.remove(&id)),
            _ => {}
        }

        let (remark, duration) = (self.remark.take(), Duration::from_millis(3));
        if self.delegates_monitors && matches!(outcome, OpOutcome::Ok | OpOutcome::NotRunning) {
            self.handle(ExecutorInput::MonitorDelegated { resource: op.resource.id.clone() });
        }
        self.handle(ExecutorInput::OpFinished(OpResult { id: op.id, outcome, duration, remark }));
    }

    /// Finishes the named operation, such as `start web`, with the given outcome or else its natural one.
    pub fn finish(&mut self, name: &str, outcome: Option<OpOutcome>) {
        let matches = |op: &OpRequest| format!("{} {}", op.action, op.resource.id) == name;
        let position =
            self.ops.iter().position(matches).unwrap_or_else(|| panic!("no {name} among {:?}", self.pending_ops()));
        self.finish_at(position, outcome);
    }

    pub fn fail(&mut self, name: &str) {
        self.finish(name, Some(OpOutcome::Failed { code: Some(1), message: "no".into() }));
    }

    pub fn pending_ops(&self) -> Vec<String> {
        self.ops.iter().map(|op| format!("{} {}", op.action, op.resource.id)).collect()
    }

    /// Applies the pending reports to the cluster state, as the DC would.
    pub fn deliver_reports(&mut self) {
        let waiting: Vec<_> = self.executor.unconfirmed_reports().cloned().collect();
        if waiting.is_empty() {
            return;
        }
        for report in waiting {
            let node = self.cluster_state.nodes[&NodeName::from(LOCAL)].clone();
            if report.number <= node.reported || node.incarnation != self.incarnation {
                continue;
            }
            self.decide(Entry::Report(Report {
                node: LOCAL.into(),
                incarnation: self.incarnation,
                number: report.number,
                resource: report.resource,
                upto: report.upto,
                kind: report.kind,
                wall_ms: None,
            }));
        }
        self.sync_state();
    }

    /// Finishes operations successfully and delivers reports until the node is idle.
    pub fn run(&mut self) {
        for _ in 0..200 {
            if !self.ops.is_empty() {
                self.finish_at(0, None);
            } else if self.executor.unconfirmed_reports().next().is_some() {
                self.deliver_reports();
            } else if self.cluster_state.applied != self.last_seen.applied {
                self.sync_state();
            } else {
                return;
            }
        }
        panic!("the node never becomes idle; pending: {:?}", self.pending_ops());
    }

    /// Moves time to the next deadline.
    pub fn advance_to_deadline(&mut self) -> bool {
        let Some((at, _)) = self.executor.next_deadline() else { return false };
        assert!(at > self.now, "a deadline that is due already: the driver would spin");
        self.now = at;
        self.handle(ExecutorInput::Deadline);
        true
    }

    pub fn advance(&mut self, duration: Duration) {
        let until = self.now + duration;
        while self.executor.next_deadline().is_some_and(|(at, _)| at <= until) {
            self.advance_to_deadline();
        }
        self.now = until;
    }

    /// Replaces the daemon with a new one, which has the files in /run and the cluster state on disk.
    pub fn restart(&mut self) {
        self.ops.clear();
        self.cancelled.clear();
        self.sent.clear();
        self.conflict_probes.clear();

        self.incarnation = Incarnation(self.incarnation.0 + 100);
        self.executor = Executor::new(LOCAL.into(), self.incarnation);
        self.executor.restore_spent_assignments(self.cluster_state.epoch.clone(), self.spent.clone());
        self.permissions = Permissions { keep: true, start: false, restart_only: false, not_after: None };
        let adoptable = self.started.clone();
        self.handle(ExecutorInput::Started { adoptable });
        self.handle(ExecutorInput::OpenFailures(self.failures.clone()));
        self.sync_state();
    }

    pub fn admit(&mut self) {
        self.decide(Entry::Admit { node: LOCAL.into(), identity: NodeIdentity(1), incarnation: self.incarnation });
        self.sync_state();
    }

    pub fn running_ids(&self) -> Vec<String> {
        self.active.keys().map(ToString::to_string).collect()
    }

    pub fn reports(&self) -> Vec<String> {
        self.sent.iter().map(|report| format!("{} {:?}", report.resource, report.kind)).collect()
    }

    pub fn count_events(&self, kind: ResourceEventKind) -> usize {
        self.out.iter().filter(|output| matches!(output, ExecutorOutput::Event(event) if event.kind == kind)).count()
    }

    pub fn wait_reason(&self, id: &str) -> Option<String> {
        self.out.iter().rev().find_map(|output| match output {
            ExecutorOutput::Waiting { resource, reason, .. } if resource.as_str() == id => Some(reason.clone()),
            _ => None,
        })?
    }
}

pub fn request(number: u64) -> RequestId {
    RequestId { origin: LOCAL.into(), incarnation: Incarnation(11), number }
}
