//! The loop that connects the cluster state, the planner and the executors, in virtual time.

use crate::agents::Agents;
use crate::{Call, CanReload, Event, State, Trace};
use alloc::collections::VecDeque;
use alloc::format;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_cib::{AttributeChange, Entry, Holder, Record, Rejection, Report};
use hearth_config::Config;
use hearth_executor::{Executor, ExecutorInput, ExecutorOutput, Rights};
use hearth_graph::{Graph, MAINTENANCE_ATTRIBUTE, Management};
use hearth_scheduler::{Alive, plan_for};
use hearth_types::{
    Incarnation, Index, NodeName, OpAction, OpRequest, OpResult, ResourceSpec, Timestamp, copy_name, plain_name,
    promoted_name,
};

/// The duration of every operation.
const OPERATION: Duration = Duration::from_millis(1);
/// The time without an action after which the cluster counts as settled. It is longer than an executor's pause between restarts.
const QUIET: Duration = Duration::from_secs(3);
/// The number of actions per resource after which the cluster counts as never settling.
const ACTIONS_PER_RESOURCE: usize = 32;
/// The number of exchanges between planner and executors, without any operation, after which the same holds.
const EXCHANGES: usize = 1000;
/// The promotion score of a newly started instance. It is low, so that it displaces no instance that has a real score.
const ASSUMED_SCORE: &str = "1";

struct Node {
    name: NodeName,
    incarnation: Incarnation,
    executor: Executor,
    agents: Agents,
    /// Operations that have begun and not ended.
    operations: Vec<OpRequest>,
}

pub(crate) struct Cluster<'a> {
    record: Record,
    alive: Alive,
    nodes: Vec<Node>,
    can_reload: CanReload<'a>,
    now: Timestamp,
    /// The last entry that the planner and the executors have seen.
    seen: Option<Index>,
    event: usize,
    trace: Trace,
}

impl<'a> Cluster<'a> {
    /// Creates an executor for each live member and lets it probe, which is how a restarted daemon adopts what is running.
    pub(crate) fn new(state: &State, can_reload: CanReload<'a>) -> Cluster<'a> {
        let record = state.record.clone();
        let members =
            record.nodes.iter().filter(|(name, _)| record.is_admitted(name) && state.alive.alive.contains(*name));
        let nodes = members.map(|(name, node)| Node {
            name: name.clone(),
            incarnation: node.incarnation,
            executor: Executor::new(name.clone(), node.incarnation),
            agents: Agents::new(name, &record),
            operations: Vec::new(),
        });
        let (rules, graph) = (state.rules.clone(), Graph::compile(state.rules.model()));
        let alive = Alive { rules, graph, failing: state.failing.clone(), ..state.alive.clone() };
        let (nodes, trace) = (nodes.collect(), Trace { is_settled: true, ..Trace::default() });
        let mut cluster =
            Cluster { record, alive, nodes, can_reload, now: Timestamp::ZERO, seen: None, event: 0, trace };
        cluster.broadcast_configuration();
        let is_probing = |node: &Node| node.operations.iter().any(|request| request.action == OpAction::Probe);
        while cluster.nodes.iter().any(is_probing) {
            cluster.finish_operations();
        }
        cluster.broadcast(&ExecutorInput::Rights(Rights {
            keep: true,
            start: true,
            only_again: false,
            not_after: None,
        }));
        cluster
    }

    /// Applies an event and runs until the cluster has settled.
    pub(crate) fn handle(&mut self, index: usize, event: Event<'_>) -> Result<(), Rejection> {
        self.event = index;
        let mut duration = QUIET;
        match event {
            Event::Configure(config) => self.configure(config)?,
            Event::Wait(time) => duration = time.max(QUIET),
            Event::Crash(name, on) => {
                let specs = self.record.model.resources().filter(|(_, spec)| plain_name(spec.id.as_str()).0 == name);
                for (_, spec) in specs {
                    self.nodes.iter_mut().filter(|node| node.name == *on).for_each(|node| node.agents.crash(spec));
                }
            }
        }
        self.trace.is_settled &= self.settle(self.now + duration);
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Trace {
        for spec in self.record.model.resources().map(|(_, spec)| spec).chain(self.record.orphans.values()) {
            let is_active =
                |node: &&Node| node.agents.is_running(spec) && self.record.flag(&spec.id, &node.name).is_some();
            for node in self.nodes.iter().filter(is_active) {
                self.trace.placement.entry(spec.id.clone()).or_default().insert(node.name.clone());
            }
        }
        self.trace
    }

    fn configure(&mut self, config: &Config) -> Result<(), Rejection> {
        let is_managed = |graph: &Graph, spec: &ResourceSpec, node: &NodeName| {
            graph.management(spec) == Management::Managed
                && !graph.is_node_in_maintenance(node, self.record.attribute(node, MAINTENANCE_ATTRIBUTE))
        };
        self.trace.resumes_management |= self.record.may_be_active.keys().any(|(id, node)| {
            let resumes = |spec| !is_managed(&self.alive.graph, spec, node) && is_managed(&config.graph, spec, node);
            self.record.spec(id).is_some_and(resumes)
        });
        let (model, nodes) = (config.resources.clone(), config.cluster.nodes.clone());
        self.apply(&Entry::Configure { model, digest: hearth_config::digest(config).1, nodes })?;
        (self.alive.rules, self.alive.failing) = (config.rules.clone(), config.failing.clone());
        self.alive.graph = config.graph.clone();
        self.broadcast_configuration();
        Ok(())
    }

    fn broadcast_configuration(&mut self) {
        self.broadcast(&ExecutorInput::Failing(self.alive.failing.clone()));
        self.broadcast(&ExecutorInput::Graph { graph: self.alive.graph.clone(), digest: self.record.digest });
        self.broadcast(&ExecutorInput::RecordChanged(&self.record.clone()));
    }

    /// Runs at least until `end`, and until nothing has been done for [`QUIET`]. Returns false if that does not happen.
    fn settle(&mut self, mut end: Timestamp) -> bool {
        let mut budget = ACTIONS_PER_RESOURCE * (self.record.model.resources().count() + self.record.orphans.len() + 1);
        while self.exchange() {
            if self.nodes.iter().any(|node| !node.operations.is_empty()) {
                let actions = self.finish_operations();
                let Some(left) = budget.checked_sub(actions) else { break };
                budget = left;
                if actions > 0 {
                    end = end.max(self.now + QUIET);
                }
                continue;
            }
            let deadlines =
                self.nodes.iter().enumerate().filter_map(|(at, node)| Some((node.executor.next_deadline()?.0, at)));
            let Some((due, node)) = deadlines.min().filter(|(due, _)| *due <= end) else {
                self.now = self.now.max(end);
                return true;
            };
            self.now = due.max(self.now + OPERATION);
            self.send(node, ExecutorInput::Deadline);
        }
        false
    }

    /// Shows the cluster state to the executors and the planner until neither changes it. Returns false if they never stop.
    fn exchange(&mut self) -> bool {
        for _ in 0..EXCHANGES {
            if self.seen.replace(self.record.applied) == Some(self.record.applied) {
                return true;
            }
            self.broadcast(&ExecutorInput::RecordChanged(&self.record.clone()));
            for planned in plan_for(&self.record, &self.alive, self.record.model.groups.iter().map(|group| &group.id)) {
                self.submit(&planned.entry);
            }
        }
        false
    }

    /// Ends all operations that have begun. Returns how many of them were neither probes nor monitors.
    fn finish_operations(&mut self) -> usize {
        let at = self.now.since(Timestamp::ZERO);
        self.now = self.now + OPERATION;
        let mut actions = 0;
        for index in 0..self.nodes.len() {
            for request in core::mem::take(&mut self.nodes[index].operations) {
                let (outcome, was_called) = self.nodes[index].agents.run(&request, self.can_reload);
                if request.action == OpAction::Start {
                    self.assume_score(index, &request.resource);
                }
                let result = OpResult { id: request.id, outcome, took: OPERATION, remark: None };
                actions += usize::from(!matches!(request.action, OpAction::Probe | OpAction::Monitor));
                if was_called {
                    self.trace.calls.push(Call {
                        at,
                        event: self.event,
                        node: self.nodes[index].name.clone(),
                        request,
                    });
                }
                self.send(index, ExecutorInput::OpFinished(result));
            }
        }
        actions
    }

    /// Sets the promotion score that the agent of a promotable clone is expected to report when its instance starts.
    fn assume_score(&mut self, index: usize, spec: &ResourceSpec) {
        let (name, is_role) = plain_name(spec.id.as_str());
        let has_score = |node: &Node| self.record.promotion_score(name, &node.name).is_some();
        if is_role
            || self.record.model.resource(&promoted_name(name, 0).into()).is_none()
            || has_score(&self.nodes[index])
        {
            return;
        }
        let runs_without_score = |node: &Node| {
            let instance = self.record.spec(&copy_name(name, node.name.as_str()).into());
            instance.is_some_and(|instance| instance.id != spec.id && node.agents.is_running(instance))
                && !has_score(node)
        };
        if self.nodes.iter().any(runs_without_score) && !self.nodes.iter().any(has_score) {
            // This agent reports no scores.
            return;
        }
        let Node { name: node, incarnation, .. } = &self.nodes[index];
        let (of, value) = (Holder::Run(node.clone()), Some(ASSUMED_SCORE.into()));
        let changes = [AttributeChange { of, name: format!("master-{name}"), value }].into();
        let number = self.record.attributes.said_by(node, *incarnation) + 1;
        self.submit(&Entry::Attributes { node: node.clone(), incarnation: *incarnation, number, changes });
        self.trace.assumed_scores.insert(name.into());
    }

    fn apply(&mut self, entry: &Entry) -> Result<(), Rejection> {
        self.record.apply(self.record.applied.next(), entry)
    }

    /// Applies an entry that may be refused. As in the daemon, a refused entry has no effect.
    fn submit(&mut self, entry: &Entry) {
        let _ = self.apply(entry);
    }

    fn broadcast(&mut self, input: &ExecutorInput<'_>) {
        (0..self.nodes.len()).for_each(|index| self.send(index, input.clone()));
    }

    /// Gives an input to one executor and does what the controller does with its outputs. Peers and the network agree at once.
    fn send(&mut self, index: usize, input: ExecutorInput<'_>) {
        let (node, incarnation) = (self.nodes[index].name.clone(), self.nodes[index].incarnation);
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let mut outputs = Vec::new();
            self.nodes[index].executor.handle(self.now, input, &mut outputs);
            for output in outputs {
                match output {
                    ExecutorOutput::StartOp(request) => self.nodes[index].operations.push(request),
                    ExecutorOutput::Report(report) => self.submit(&Entry::Report(Report {
                        node: node.clone(),
                        incarnation,
                        number: report.number,
                        resource: report.resource,
                        upto: report.upto,
                        what: report.what,
                        wall_ms: None,
                    })),
                    ExecutorOutput::ProbesDone => self.submit(&Entry::Probed { node: node.clone(), incarnation }),
                    ExecutorOutput::NeedWire(addresses) => {
                        inputs.extend(addresses.into_iter().map(|resource| ExecutorInput::WireClear {
                            resource,
                            clear: true,
                            answered_by: None,
                        }))
                    }
                    ExecutorOutput::TellCopies { resource, action, is_done: false } => {
                        inputs.push_back(ExecutorInput::CopiesTold { resource, action });
                    }
                    _ => {}
                }
            }
        }
    }
}
