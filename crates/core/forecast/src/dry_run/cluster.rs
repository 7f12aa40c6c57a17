//! The loop that connects the cluster state, the planner and the executors, in virtual time.

use super::agents::ScriptedAgents;
use super::{AgentCall, CanReload, DryRunEvent, DryRunTrace, InitialState};
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;
use hearth_cib::{AttributeChange, AttributeOwner, ClusterState, Entry, Rejection, Report};
use hearth_config::Config;
use hearth_executor::{Executor, ExecutorInput, ExecutorOutput, Permissions, PlannerIntentions};
use hearth_model::graph::Graph;
use hearth_scheduler::{IncrementalPlanner, LiveView, promotion_score};
use hearth_types::{
    Incarnation, Index, Instance, NodeName, OpAction, OpOutcome, OpRequest, OpResult, ResourceId, ResourceSpec,
    Timestamp,
};

/// The duration of every operation.
const OPERATION_DURATION: Duration = Duration::from_millis(1);
/// The time without an action after which the cluster counts as settled. It is longer than an executor's pause between restarts.
const QUIET_PERIOD: Duration = Duration::from_secs(3);
/// The number of actions per resource after which the cluster counts as never settling.
const MAX_ACTIONS_PER_RESOURCE: usize = 32;
/// The number of exchanges between the planner and the executors, without any operation, after which the cluster counts
/// as never settling.
const MAX_EXCHANGES: usize = 1000;

/// The promotion score of a newly started instance. It is low, so that it displaces no instance that has a real score.
const ASSUMED_PROMOTION_SCORE: i32 = 1;

struct VirtualNode {
    name: NodeName,
    incarnation: Incarnation,
    executor: Executor,
    agents: ScriptedAgents,
    /// Operations that have begun and not ended.
    operations: Vec<OpRequest>,
}

pub(crate) struct VirtualCluster<'a> {
    pub(crate) cluster_state: ClusterState,
    pub(crate) view: LiveView,
    /// The promotion score that the agent of each primitive reports when an instance starts.
    pub(crate) promotion_scores: BTreeMap<String, i32>,
    /// The promotion score of all other primitives, or `None` if they report none.
    pub(crate) default_score: Option<i32>,
    planner: IncrementalPlanner,
    /// False while groups are being started on given nodes, which the planner must not change.
    is_planning: bool,
    nodes: Vec<VirtualNode>,
    can_reload: CanReload<'a>,
    now: Timestamp,
    /// The last entry that the planner and the executors have seen.
    last_seen_index: Option<Index>,
    event: usize,
    pub(crate) trace: DryRunTrace,
}

impl<'a> VirtualCluster<'a> {
    /// Creates the virtual cluster, with an executor for each live member. Each executor probes its resources, as a
    /// restarted daemon does to adopt those that are running.
    pub(crate) fn new(state: &InitialState, can_reload: CanReload<'a>) -> VirtualCluster<'a> {
        let mut cluster = VirtualCluster {
            cluster_state: state.cluster_state.clone(),
            view: state.view.clone(),
            promotion_scores: BTreeMap::new(),
            default_score: Some(ASSUMED_PROMOTION_SCORE),
            planner: IncrementalPlanner::default(),
            is_planning: true,
            nodes: Vec::new(),
            can_reload,
            now: Timestamp::ZERO,
            last_seen_index: None,
            event: 0,
            trace: DryRunTrace { is_settled: true, ..DryRunTrace::default() },
        };

        let members = state.view.alive.iter().filter(|name| state.cluster_state.is_admitted(name));
        cluster.start_daemons(members);
        cluster
    }

    fn start_daemons<'n>(&mut self, members: impl Iterator<Item = &'n NodeName>) {
        for name in members {
            let incarnation = self.cluster_state.nodes[name].incarnation;
            let (executor, agents) =
                (Executor::new(name.clone(), incarnation), ScriptedAgents::new(name, &self.cluster_state));
            self.nodes.push(VirtualNode { name: name.clone(), incarnation, executor, agents, operations: Vec::new() });
        }

        self.broadcast_configuration();
        let is_probing = |node: &VirtualNode| node.operations.iter().any(|request| request.action == OpAction::Probe);
        while self.nodes.iter().any(is_probing) {
            self.finish_operations();
        }

        self.broadcast(&ExecutorInput::Permissions(Permissions {
            may_keep: true,
            may_start: true,
            restart_only: false,
            blocks_data: false,
            not_after: None,
        }));
    }

    /// Loads a configuration, and starts each group on its node in `owners` without asking the planner.
    pub(crate) fn start_on(&mut self, config: &Config, owners: &[Option<NodeName>]) -> Result<(), Rejection> {
        self.is_planning = false;
        self.handle(0, DryRunEvent::Configure(config))?;
        // A promoted role can only start once its instance is running.
        for is_role in [false, true] {
            let groups = config.resources.groups.iter().zip(owners);
            for (group, owner) in groups.filter(|(group, _)| group.resources[0].is_promoted_role() == is_role) {
                let Some(node) = owner.clone() else { continue };
                self.submit_entry(&Entry::Assign { group: group.id.clone(), node, reason: String::new() });
            }
            self.handle(0, DryRunEvent::Wait(Duration::ZERO))?;
        }
        (self.is_planning, self.last_seen_index) = (true, None);
        Ok(())
    }

    /// Turns a node off, and records that it was lost and fenced.
    pub(crate) fn lose_node(&mut self, name: &NodeName) {
        let Some(generation) = self.cluster_state.nodes.get(name).map(|node| node.generation) else { return };
        self.nodes.retain(|node| node.name != *name);
        self.view.alive.remove(name);
        self.submit_entry(&Entry::Lost { node: name.clone(), generation });
        let up_to_index = self.cluster_state.applied;
        self.submit_entry(&Entry::Fenced {
            node: name.clone(),
            generation,
            confirmation: "assumed".into(),
            up_to_index,
            request: None,
        });
    }

    /// Starts a node that was lost.
    pub(crate) fn join_node(&mut self, name: &NodeName) {
        let info = self.cluster_state.nodes.get(name).and_then(|node| Some((node.identity?, node.incarnation)));
        let Some((identity, previous)) = info.filter(|_| self.view.alive.insert(name.clone())) else { return };
        self.submit_entry(&Entry::Admit { node: name.clone(), identity, incarnation: Incarnation(previous.0 + 1) });
        self.start_daemons([name].into_iter());
    }

    /// Makes the monitor of a resource exit with `code`, and advances the time until that monitor is due.
    pub(crate) fn fail_monitor(&mut self, spec: &ResourceSpec, host: &NodeName, code: i32) {
        self.nodes
            .iter_mut()
            .filter(|node| node.name == *host)
            .for_each(|node| node.agents.fail_next_monitor(spec, code));
        let operations = self.view.model.graph.operations(spec);
        let delays =
            operations.iter().flat_map(|operations| operations.explicit_monitors()).map(|monitor| monitor.start_delay);
        let interval = operations.map_or(spec.monitor, |operations| operations.applied_to(spec).monitor);
        self.now = self.now + interval.unwrap_or_default() + delays.max().unwrap_or_default();
    }

    /// Sets attributes of a node, as its agents would.
    pub(crate) fn set_attributes(&mut self, name: &NodeName, values: impl Iterator<Item = (String, String)>) {
        let Some(incarnation) = self.nodes.iter().find(|node| node.name == *name).map(|node| node.incarnation) else {
            return;
        };
        let change = |(attribute, value)| AttributeChange {
            owner: AttributeOwner::Transient(name.clone()),
            name: attribute,
            value: Some(value),
        };
        let changes: Vec<AttributeChange> = values.map(change).collect();
        let number = self.cluster_state.attributes.last_update_number(name, incarnation) + 1;
        if !changes.is_empty() {
            self.submit_entry(&Entry::Attributes { node: name.clone(), incarnation, number, changes });
        }
    }

    /// Returns true if a resource is running on a node, and the cluster state knows that.
    pub(crate) fn is_running(&self, spec: &ResourceSpec, name: &NodeName) -> bool {
        self.cluster_state.active_flag(&spec.id, name).is_some()
            && self.nodes.iter().any(|node| node.name == *name && node.agents.is_running(spec))
    }

    /// Applies an event and runs until the cluster has settled.
    pub(crate) fn handle(&mut self, index: usize, event: DryRunEvent<'_>) -> Result<(), Rejection> {
        self.event = index;
        let mut duration = QUIET_PERIOD;
        match event {
            DryRunEvent::Configure(config) => self.configure(config)?,
            DryRunEvent::Wait(time) => duration = time.max(QUIET_PERIOD),
            DryRunEvent::Crash(name, host) => {
                let specs = self.cluster_state.model.resources().filter(|(_, spec)| spec.primitive() == name);
                for (_, spec) in specs {
                    self.nodes
                        .iter_mut()
                        .filter(|node| node.name == *host)
                        .for_each(|node| node.agents.crash_resource(spec));
                }
            }
        }

        self.trace.is_settled &= self.settle(self.now + duration);
        Ok(())
    }

    pub(crate) fn into_trace(mut self) -> DryRunTrace {
        let mut placement: BTreeMap<_, BTreeSet<NodeName>> = BTreeMap::new();
        for (id, node) in self.cluster_state.may_be_active.keys() {
            if self.cluster_state.spec(id).is_some_and(|spec| self.is_running(spec, node)) {
                placement.entry(id.clone()).or_default().insert(node.clone());
            }
        }
        self.trace.placement = placement;
        self.trace
    }

    fn configure(&mut self, config: &Config) -> Result<(), Rejection> {
        let is_managed =
            |graph: &Graph, spec: &ResourceSpec, node: &NodeName| self.cluster_state.crm_manages(graph, spec, node);
        self.trace.resumes_management |= self.cluster_state.may_be_active.keys().any(|(id, node)| {
            let resumes =
                |spec| !is_managed(&self.view.model.graph, spec, node) && is_managed(&config.model.graph, spec, node);
            self.cluster_state.spec(id).is_some_and(resumes)
        });

        let (mut model, nodes) = (config.resources.clone(), config.cluster.nodes.clone());
        let state = &self.cluster_state;
        let is_missing = |id: &ResourceId| state.nodes.values().any(|node| node.unservable_resources.contains(id));
        state.model.keep_agent_classes(&mut model, is_missing);
        let entry = Entry::Configure { model, digest: hearth_config::config_digests(config).1, nodes };
        self.apply(&self.cluster_state.with_kept_assignments(entry))?;
        self.view.model = config.model.clone();
        self.assume_checks_pass();
        self.broadcast_configuration();
        Ok(())
    }

    /// Reports a success for each node check that has no result yet.
    fn assume_checks_pass(&mut self) {
        let graph = self.view.model.graph.clone();
        for node in self.cluster_state.node_order.clone() {
            let checks = graph.checks().values().flatten().map(|check| check.attribute.clone());
            let new: BTreeSet<String> =
                checks.filter(|name| self.cluster_state.attribute(&node, name).is_none()).collect();
            self.set_attributes(
                &node,
                new.into_iter().map(|name| (name, hearth_model::graph::NodeCheck::attribute_value(Ok(())))),
            );
        }
    }

    fn broadcast_configuration(&mut self) {
        self.broadcast(&ExecutorInput::FailurePolicy(self.view.model.failure_policy.clone()));
        self.broadcast(&ExecutorInput::Graph {
            graph: self.view.model.graph.clone(),
            digest: self.cluster_state.digest,
        });
        self.broadcast_cluster_state();
    }

    fn broadcast_cluster_state(&mut self) {
        let retained_promotions = hearth_scheduler::retained_promotions(&self.cluster_state, || self.view.clone());
        let leaving = self.view.leaving.clone();
        self.broadcast(&ExecutorInput::Intentions(PlannerIntentions { leaving, retained_promotions }));
        self.broadcast(&ExecutorInput::ClusterStateChanged(&self.cluster_state.clone()));
    }

    /// Runs at least until `end`, and until nothing has been done for [`QUIET_PERIOD`]. Returns false if that does not happen.
    fn settle(&mut self, mut end: Timestamp) -> bool {
        let mut budget = MAX_ACTIONS_PER_RESOURCE
            * (self.cluster_state.model.resources().count() + self.cluster_state.orphaned_resources.len() + 1);
        while self.exchange_state() {
            if self.nodes.iter().any(|node| !node.operations.is_empty()) {
                let actions = self.finish_operations();
                let Some(remaining) = budget.checked_sub(actions) else { break };
                budget = remaining;
                if actions > 0 {
                    end = end.max(self.now + QUIET_PERIOD);
                }
                continue;
            }

            let deadlines = self
                .nodes
                .iter()
                .enumerate()
                .filter_map(|(index, node)| Some((node.executor.next_deadline()?.0, index)));
            let Some((due, node)) = deadlines.min().filter(|(due, _)| *due <= end) else {
                self.now = self.now.max(end);
                return true;
            };
            self.now = due.max(self.now + OPERATION_DURATION);
            self.send_to_executor(node, ExecutorInput::Deadline);
        }
        false
    }

    /// Passes the cluster state to the executors and the planner until neither changes it. Returns false if they never
    /// stop.
    fn exchange_state(&mut self) -> bool {
        for _ in 0..MAX_EXCHANGES {
            if self.last_seen_index.replace(self.cluster_state.applied) == Some(self.cluster_state.applied) {
                return true;
            }

            self.fence_after_failures();
            self.broadcast_cluster_state();

            if !self.is_planning {
                continue;
            }
            let all = || self.cluster_state.model.groups.iter().map(|group| group.id.clone()).collect();
            let affected = self.planner.advance(&self.cluster_state, &self.view).unwrap_or_else(all);
            for planned in self.planner.plan_for(&affected) {
                self.submit_entry(&planned.entry);
            }
        }
        false
    }

    /// Fences each node on which a start or monitor with `on-fail=fence` has failed.
    fn fence_after_failures(&mut self) {
        let is_fatal = |(id, node, _): &&(ResourceId, NodeName, OpAction)| {
            self.cluster_state.has_fatal_failure(&self.view.model.failure_policy, id, node)
                && self.cluster_state.is_admitted(node)
        };
        let nodes: BTreeSet<NodeName> =
            self.cluster_state.failures.keys().filter(is_fatal).map(|key| key.1.clone()).collect();
        nodes.iter().for_each(|node| self.lose_node(node));
    }

    /// Ends all operations that have begun. Returns how many of them were neither probes nor monitors.
    fn finish_operations(&mut self) -> usize {
        let time = self.now.since(Timestamp::ZERO);
        self.now = self.now + OPERATION_DURATION;
        let mut actions = 0;

        for index in 0..self.nodes.len() {
            for request in core::mem::take(&mut self.nodes[index].operations) {
                let (outcome, was_called) = self.nodes[index].agents.run(&request, self.can_reload);
                if request.action == OpAction::Start {
                    self.assume_score(index, &request.resource);
                }

                let result = OpResult { id: request.id, outcome, duration: OPERATION_DURATION, remark: None };
                actions += usize::from(!matches!(request.action, OpAction::Probe | OpAction::Monitor));
                if was_called {
                    self.trace.calls.push(AgentCall {
                        time,
                        event: self.event,
                        node: self.nodes[index].name.clone(),
                        request,
                    });
                }
                self.send_to_executor(index, ExecutorInput::OpFinished(result));
            }
        }
        actions
    }

    /// Sets the promotion score that the agent of a promotable clone is expected to report when its instance starts.
    fn assume_score(&mut self, index: usize, spec: &ResourceSpec) {
        let name = spec.primitive();
        let model = self.view.model.rules.model();
        let has_score = |node: &VirtualNode| promotion_score(&self.cluster_state, model, name, &node.name).is_some();
        if spec.is_promoted_role()
            || self.cluster_state.model.resource(&Instance::Promoted(0).id(name)).is_none()
            || has_score(&self.nodes[index])
        {
            return;
        }

        let runs_without_score = |node: &VirtualNode| {
            let instance = self.cluster_state.spec(&Instance::OnNode(node.name.as_str()).id(name));
            instance.is_some_and(|instance| instance.id != spec.id && node.agents.is_running(instance))
                && !has_score(node)
        };
        if self.nodes.iter().any(runs_without_score) && !self.nodes.iter().any(has_score) {
            // Other instances are running without a promotion score, so this agent evidently does not report one.
            return;
        }

        let Some(score) = self.promotion_scores.get(name).copied().or(self.default_score) else { return };
        let node = self.nodes[index].name.clone();
        self.set_attributes(&node, [(format!("master-{name}"), score.to_string())].into_iter());
        self.trace.assumed_scores.insert(name.into());
    }

    fn apply(&mut self, entry: &Entry) -> Result<(), Rejection> {
        self.cluster_state.apply(self.cluster_state.applied.next(), entry)
    }

    /// Applies an entry that may be refused. As in the daemon, a refused entry has no effect.
    fn submit_entry(&mut self, entry: &Entry) {
        let _ = self.apply(entry);
    }

    fn broadcast(&mut self, input: &ExecutorInput<'_>) {
        (0..self.nodes.len()).for_each(|index| self.send_to_executor(index, input.clone()));
    }

    /// Passes an input to one executor, and handles its outputs as the controller does. Peers and address probes
    /// respond at once.
    fn send_to_executor(&mut self, index: usize, input: ExecutorInput<'_>) {
        let (node, incarnation) = (self.nodes[index].name.clone(), self.nodes[index].incarnation);
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let mut outputs = Vec::new();
            self.nodes[index].executor.handle(self.now, input, &mut outputs);
            for output in outputs {
                match output {
                    ExecutorOutput::StartOp(request) => self.nodes[index].operations.push(request),
                    ExecutorOutput::CancelOp(id) => {
                        let is_start = |request: &mut OpRequest| request.id == id && request.action == OpAction::Start;
                        let (outcome, duration) = (OpOutcome::Cancelled, Duration::ZERO);
                        if self.nodes[index].operations.extract_if(.., is_start).next().is_some() {
                            inputs.push_back(ExecutorInput::OpFinished(OpResult {
                                id,
                                outcome,
                                duration,
                                remark: None,
                            }));
                        }
                    }
                    ExecutorOutput::Report(report) => self.submit_entry(&Entry::Report(Report {
                        node: node.clone(),
                        incarnation,
                        number: report.number,
                        resource: report.resource,
                        up_to_assignment: report.applied_index,
                        kind: report.kind,
                        wall_ms: None,
                    })),
                    ExecutorOutput::ProbesDone => self.submit_entry(&Entry::Probed { node: node.clone(), incarnation }),
                    ExecutorOutput::ProbeAddresses(addresses) => {
                        inputs.extend(addresses.into_iter().map(|resource| ExecutorInput::AddressProbed {
                            resource,
                            is_unused: true,
                            answered_by: None,
                        }))
                    }
                    ExecutorOutput::NotifyInstances { resource, action, is_done: false } => {
                        inputs.push_back(ExecutorInput::InstancesNotified { resource, action });
                    }
                    _ => {}
                }
            }
        }
    }
}
