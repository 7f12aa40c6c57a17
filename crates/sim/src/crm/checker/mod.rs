//! Checks the journal against the design.
//!
//! `actions` checks each agent action as it begins, `causes` checks the stops of a finished episode, and `idle` and
//! `status` check the state in which the cluster becomes idle.

mod actions;
mod causes;
mod edges;
mod idle;
mod sequences;
mod status;

use super::design::{CrmDesign, OrderKind, Role};
use super::event::{DesignEdit, Outage, PlanEvent};
use super::journal::{ActionResult, AgentAction, Instance, JournalEntry, JournalFact};
use super::parameters::ServiceParams;
use crate::layout::{ms, name as node_name};
use causes::EpisodeActivity;
use edges::{OrderEdge, OrderVertex};
use hearth_types::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// The time after which the other nodes know that a node has lost power: the deadtime, an election and the fencing.
const NODE_LOSS_KNOWN_AFTER: Duration = ms(2500);
/// The time from a daemon's decision to exit until it does so, which is two heartbeats, plus the delay of a message.
const EXIT_DELAY: Duration = ms(410);

/// The rule that was broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ViolationKind {
    /// A resource that is not cloned was started while it was active on another node.
    RunsTwice,
    /// More than `promoted-max` instances were promoted.
    TooManyPromoted,
    /// Two actions ran on one service at the same time.
    OverlappingActions,
    /// A start or promotion preceded its predecessor, whose loss was already known.
    EarlyStart,
    /// A stop or demotion preceded the stop of a dependent.
    EarlyStop,
    /// An action began during another that it is ordered after.
    OutOfSequence,
    /// A dependent kept running although its mandatory predecessor was stopped or restarted.
    NotRestarted,
    /// A stop, demotion or fencing had no cause.
    NeedlessStop,
    /// An unmanaged resource was acted on, or a resource in maintenance was monitored.
    UnmanagedTouched,
    /// The agents did not stop acting.
    Restless,
    /// A resource that could run or be promoted is not running or not promoted.
    NotRunning,
    /// A resource is running where the configuration forbids it.
    Misplaced,
    /// A resource is running with outdated parameters.
    StaleParameters,
    /// The status gives no reason for a stopped resource, or one that is untrue.
    WrongReason,
    /// The status disagrees with the nodes about what is running.
    WrongStatus,
    /// The health disagrees with the nodes about whether a wanted resource is down.
    WrongHealth,
    /// The daemon panicked, or a checker of the cluster protocol reported a violation.
    Protocol,
}

/// A broken rule.
#[derive(Clone, Debug, PartialEq)]
pub struct Violation {
    /// The time at which the rule was broken.
    pub at: Timestamp,
    /// The rule that was broken.
    pub kind: ViolationKind,
    /// The description of the violation.
    pub text: String,
}

impl Violation {
    pub(super) fn new(at: Timestamp, kind: ViolationKind, text: String) -> Violation {
        Violation { at, kind, text }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}: {}", self.at, self.kind, self.text)
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum InstancePhase {
    Starting,
    Up,
    Stopping,
    /// An action was cancelled or its daemon died, so the daemon cannot know whether the instance is running.
    Uncertain,
    /// The instance has died without being stopped. The time is when the daemon found that out.
    Lost(Option<Timestamp>),
}

/// The state of an instance that is not cleanly stopped.
#[derive(Clone, Debug)]
struct InstanceState {
    phase: InstancePhase,
    /// The time at which the last start or stop began.
    since: Timestamp,
    params: Option<ServiceParams>,
    /// The mandatory edges whose predecessor went down while this instance was running.
    broken_edges: Vec<OrderEdge>,
    /// True if an operator has requested a restart.
    must_restart: bool,
}

impl InstanceState {
    /// Returns true after a failed start.
    fn has_never_run(&self) -> bool {
        !self.is_active() && self.params.is_none()
    }

    fn is_active(&self) -> bool {
        !matches!(self.phase, InstancePhase::Lost(_))
    }
}

/// Checks the agent actions of a run against a design.
pub struct JournalChecker {
    design: CrmDesign,
    /// The edges of `design`.
    edges: Vec<OrderEdge>,
    /// The edges that actions must respect. During an edit, the daemon may use either version of a changed edge.
    binding_edges: Vec<OrderEdge>,
    /// The edges from removed members that are still active to the later members of their groups.
    former_edges: Vec<OrderEdge>,
    /// The design at the beginning of the episode.
    previous_design: CrmDesign,
    now: Timestamp,
    states: BTreeMap<Instance, InstanceState>,
    /// The action that is running, by primitive and node.
    running_actions: BTreeMap<(String, usize), &'static str>,
    unstartable: BTreeSet<(String, usize)>,
    /// The primitives whose promotion has failed since the failures were last cleared, each with its node.
    failed_promotions: BTreeSet<(String, usize)>,
    /// The primitives that were on the node with the attribute `maintenance` when that was set.
    in_node_maintenance: BTreeSet<String>,
    /// The nodes that have no power or are shutting down.
    down_nodes: BTreeSet<usize>,
    /// The nodes that have lost power, and that no daemon has declared lost yet.
    silent_nodes: BTreeSet<usize>,
    /// The nodes that were already down when all began to shut down, or that exited before they could know of that.
    exited_nodes: BTreeSet<usize>,
    /// The nodes that may lose their lease.
    isolated_nodes: BTreeSet<usize>,
    outage: Option<Outage>,
    activity: EpisodeActivity,
    violations: Vec<Violation>,
}

impl JournalChecker {
    /// Returns a checker for a cluster in which nothing is running.
    pub fn new(design: CrmDesign) -> JournalChecker {
        JournalChecker {
            edges: design.edges(),
            binding_edges: design.edges(),
            former_edges: Vec::new(),
            previous_design: design.clone(),
            design,
            now: Timestamp::ZERO,
            states: BTreeMap::new(),
            running_actions: BTreeMap::new(),
            unstartable: BTreeSet::new(),
            failed_promotions: BTreeSet::new(),
            in_node_maintenance: BTreeSet::new(),
            down_nodes: BTreeSet::new(),
            silent_nodes: BTreeSet::new(),
            exited_nodes: BTreeSet::new(),
            isolated_nodes: BTreeSet::new(),
            outage: None,
            activity: EpisodeActivity::default(),
            violations: Vec::new(),
        }
    }

    /// Records that a node is booting behind a silent switch port, so that a majority may fence it after `initdead`.
    pub fn mark_isolated(&mut self, node: usize) {
        self.isolated_nodes.insert(node);
    }

    /// Records an event that is about to happen.
    pub fn on_event(&mut self, now: Timestamp, event: &PlanEvent) {
        self.now = now;
        self.activity.on_event(now, event);

        let nodes = 0..self.design.nodes;
        match event {
            PlanEvent::Stop(node) => _ = self.down_nodes.insert(*node),
            PlanEvent::Repair => {
                self.unstartable.clear();
                self.failed_promotions.clear();
            }
            // The restart of a daemon clears the failures on its node, so their resources are tried there again.
            PlanEvent::RestartDaemon(node)
                if self.unstartable.union(&self.failed_promotions).any(|(_, broken_node)| broken_node == node) =>
            {
                self.activity.on_event(now, &PlanEvent::Repair);
            }
            // So does an edit of the failed resource.
            PlanEvent::DesignEdit(edits) if edits.iter().any(|edit| self.changes_unstartable_resource(edit)) => {
                self.activity.on_event(now, &PlanEvent::Repair);
            }
            PlanEvent::Restart(name) => {
                let instances = self
                    .states
                    .iter_mut()
                    .filter(|(instance, _)| instance.name == *name && instance.role == Role::Started);
                instances.for_each(|(_, state)| state.must_restart = true);
            }
            PlanEvent::Return => self.outage = None,
            PlanEvent::Outage(outage) => {
                self.outage = Some(*outage);
                match outage {
                    Outage::PowerFailure => {}
                    Outage::Shutdown(..) | Outage::StopAll(_) => {
                        self.exited_nodes.extend(&self.down_nodes);
                        self.down_nodes.extend(nodes);
                    }
                    // Either node of a pair can win the race to fence the other.
                    Outage::Partition(_) if nodes.len() == 2 => self.isolated_nodes.extend(nodes),
                    Outage::Partition(node) | Outage::LostMajority(node) => _ = self.isolated_nodes.insert(*node),
                }
            }
            _ => {}
        }
    }

    fn changes_unstartable_resource(&self, edit: &DesignEdit) -> bool {
        let mut edited = self.design.clone();
        edited.apply(edit);
        let is_changed = |name: &str| edited.primitive(name) != self.design.primitive(name);
        self.unstartable.union(&self.failed_promotions).any(|(name, _)| is_changed(name))
    }

    /// Records that the primitive's start fails on the node.
    pub fn mark_unstartable(&mut self, name: &str, node: usize) {
        self.unstartable.insert((name.to_owned(), node));
    }

    /// Switches to an edited design. A removed resource keeps its edges until it has stopped.
    pub fn reconfigure(&mut self, design: CrmDesign) {
        self.activity.postponed_restarts = self.postponed_restarts();
        let edges = design.edges();
        let is_new = |vertex: &OrderVertex| self.design.primitive(&vertex.0).is_none();
        let is_removed = |vertex: &OrderVertex| design.primitive(&vertex.0).is_none();
        let unit_of = |vertex: &OrderVertex| self.design.primitive(&vertex.0).map(|(unit, _)| &unit.name);
        let is_former = |edge: &&OrderEdge| is_removed(&edge.first) && unit_of(&edge.first) == unit_of(&edge.then);
        self.former_edges.extend(self.edges.iter().filter(is_former).cloned());
        self.binding_edges.retain(|edge| edges.contains(edge) || is_removed(&edge.then));
        self.binding_edges.extend(edges.iter().filter(|edge| is_new(&edge.then)).cloned());

        if design.node_in_maintenance != self.design.node_in_maintenance {
            let held = self.states.keys().filter(|instance| Some(instance.node) == design.node_in_maintenance);
            self.in_node_maintenance = held.map(|instance| instance.name.clone()).collect();
        }

        // An instance that has died while it was unmanaged is recovered now.
        let is_resumed = |instance: &Instance| {
            design.is_managed(&instance.name, instance.node) && !self.design.is_managed(&instance.name, instance.node)
        };
        let dead = self.states.iter().filter(|(instance, state)| !state.is_active() && is_resumed(instance));
        self.activity.failed_instances.extend(dead.map(|(instance, _)| instance.clone()));
        (self.design, self.edges) = (design, edges);
    }

    /// Returns true from an outage until the nodes return.
    pub fn is_in_outage(&self) -> bool {
        self.outage.is_some()
    }

    /// Returns true if an action is running on the service.
    pub fn is_busy(&self, name: &str, node: usize) -> bool {
        self.running_actions.contains_key(&(name.to_owned(), node))
    }

    /// Reads the next journal entry.
    pub fn read_entry(&mut self, entry: &JournalEntry) {
        self.now = entry.at;
        match &entry.fact {
            JournalFact::Began(instance, action) => self.begin_action(instance, *action),
            JournalFact::Ended(instance, action, result) => self.end_action(instance, *action, *result),
            JournalFact::Monitored(instance) => self.check_monitor(instance),
            JournalFact::FoundStopped(instance) => {
                let lost = self
                    .states
                    .iter_mut()
                    .filter(|(other, _)| *other == instance || other.in_role(Role::Started) == *instance);
                for (_, state) in lost.filter(|(_, state)| state.phase == InstancePhase::Lost(None)) {
                    state.phase = InstancePhase::Lost(Some(entry.at));
                }
            }
            JournalFact::Crashed(instance) => {
                [Role::Promoted, Role::Started]
                    .into_iter()
                    .for_each(|role| self.mark_lost(&instance.in_role(role), None));
            }
            JournalFact::PowerLost(node) => {
                if self.down_nodes.insert(*node) {
                    self.silent_nodes.insert(*node);
                }
                self.running_actions.retain(|(_, other), _| other != node);
                let instances: Vec<Instance> =
                    self.states.keys().filter(|instance| instance.node == *node).cloned().collect();
                instances.iter().for_each(|instance| self.mark_lost(instance, Some(entry.at + NODE_LOSS_KNOWN_AFTER)));
            }
            JournalFact::DeclaredLost(node) => _ = self.silent_nodes.remove(node),
            JournalFact::DaemonKilled(node) => {
                self.running_actions.retain(|(_, other), _| other != node);
                for (_, state) in self.states.iter_mut().filter(|(instance, _)| instance.node == *node) {
                    if matches!(state.phase, InstancePhase::Starting | InstancePhase::Stopping) {
                        state.phase = InstancePhase::Uncertain;
                    }
                }
            }
            JournalFact::DaemonExited(node) => {
                if let Some(Outage::Shutdown(_, pause)) = self.outage {
                    let last_began_at = self.activity.last_event_at + pause * (self.design.nodes as u32 - 1);
                    self.exited_nodes.extend((entry.at < last_began_at + EXIT_DELAY).then_some(*node));
                }
            }
            JournalFact::DaemonStarted(node) => {
                self.exited_nodes.remove(node);
                self.silent_nodes.remove(node);
                if self.down_nodes.remove(node) {
                    self.states.retain(|instance, state| instance.node != *node || state.is_active());
                }
            }
            JournalFact::Fenced(node) => {
                if !self.down_nodes.contains(node)
                    && !self.isolated_nodes.contains(node)
                    && !self.activity.follows_outage
                {
                    self.add_violation(
                        ViolationKind::NeedlessStop,
                        format!("{} is fenced without a cause", node_name(*node)),
                    );
                }
            }
        }
    }

    fn begin_action(&mut self, instance: &Instance, action: AgentAction) {
        self.check_action(instance, action);
        self.running_actions.insert((instance.name.clone(), instance.node), action.ocf_name(instance.role));
        match action {
            AgentAction::Start => {
                self.record_start(instance);
                let broken_edges = self.edges_without_predecessor(instance);
                let state = InstanceState {
                    phase: InstancePhase::Starting,
                    since: self.now,
                    params: None,
                    broken_edges,
                    must_restart: false,
                };
                self.states.insert(instance.clone(), state);
            }
            AgentAction::Stop => {
                self.record_stop(instance);
                if let Some(state) = self.states.get_mut(instance).filter(|state| state.is_active()) {
                    (state.phase, state.since) = (InstancePhase::Stopping, self.now);
                    self.break_edges(instance);
                }
            }
            AgentAction::Reload => {}
        }
    }

    fn end_action(&mut self, instance: &Instance, action: AgentAction, result: ActionResult) {
        let was_busy = self.running_actions.remove(&(instance.name.clone(), instance.node)).is_some();
        match (action, result, self.states.get_mut(instance)) {
            (AgentAction::Stop, ActionResult::Succeeded(_), _) if was_busy => {
                if self.states.remove(instance).is_some_and(|state| state.has_never_run()) {
                    self.activity.failed_starts.push((self.now, instance.clone()));
                }
                self.states.remove(&instance.in_role(Role::Promoted));
            }
            (AgentAction::Stop, ActionResult::Succeeded(_), _) => self.mark_lost(instance, None),
            (AgentAction::Start, ActionResult::Succeeded(params), Some(state)) => {
                state.params = Some(params);
                state.phase = InstancePhase::Up;
                self.activity.completed_starts.push((self.now, instance.clone()));
                self.forget_unnoticed_gap(instance);
                if instance.role == Role::Promoted {
                    self.failed_promotions.remove(&(instance.name.clone(), instance.node));
                }
                if !was_busy {
                    self.activity.failed_instances.insert(instance.clone());
                }
            }
            (AgentAction::Reload, ActionResult::Succeeded(params), _) => {
                let state = self.states.get_mut(&instance.in_role(Role::Started));
                state.into_iter().for_each(|state| state.params = Some(params));
            }
            (AgentAction::Start, ActionResult::Failed, _) => {
                if instance.role == Role::Promoted {
                    self.failed_promotions.insert((instance.name.clone(), instance.node));
                    self.activity.failed_starts.push((self.now, instance.in_role(Role::Started)));
                }
                self.mark_lost(instance, Some(self.now));
            }
            (AgentAction::Start | AgentAction::Stop, _, Some(state)) if state.is_active() => {
                state.phase = InstancePhase::Uncertain
            }
            _ => {}
        }
    }

    /// Marks an instance as dead. `known_at` is the time at which the daemons know that; `None` if it takes a monitor
    /// to find out.
    fn mark_lost(&mut self, instance: &Instance, known_at: Option<Timestamp>) {
        let Some(state) = self.states.get_mut(instance) else { return };
        let was_active = state.is_active();
        if was_active || state.phase == InstancePhase::Lost(None) {
            state.phase = InstancePhase::Lost(known_at);
        }
        if was_active {
            self.activity.failed_instances.insert(instance.clone());
            self.break_edges(instance);
        }
    }

    /// Marks the dependents that have just lost their last predecessor. They must be stopped.
    fn break_edges(&mut self, predecessor: &Instance) {
        let mandatory =
            |edge: &&OrderEdge| edge.kind == OrderKind::Mandatory && predecessor.is_instance_of(&edge.first);
        for edge in self.binding_edges.iter().filter(mandatory) {
            for dependent in self.stranded_dependents(edge, predecessor) {
                self.states.entry(dependent).and_modify(|state| state.broken_edges.push(edge.clone()));
            }
        }
    }

    /// Expects no restart of the dependents if an instance has restarted in place while the death of another was still unknown.
    fn forget_unnoticed_gap(&mut self, started: &Instance) {
        if !self.activity.stops.iter().any(|stop| stop.instance == *started) {
            return;
        }
        let is_unnoticed = |(instance, state): (&Instance, &InstanceState)| match state.phase {
            InstancePhase::Lost(known_at) => known_at.is_none() || self.silent_nodes.contains(&instance.node),
            _ => false,
        };
        for edge in self.binding_edges.iter().filter(|edge| started.is_instance_of(&edge.first) && !edge.same_node) {
            if self.predecessors(edge, started.node).any(is_unnoticed) {
                self.states.values_mut().for_each(|state| state.broken_edges.retain(|broken| broken != edge));
            }
        }
    }

    /// Returns the instances of a vertex that can serve a dependent on `node`.
    fn predecessors<'a>(
        &'a self,
        edge: &'a OrderEdge,
        node: usize,
    ) -> impl Iterator<Item = (&'a Instance, &'a InstanceState)> {
        self.states.iter().filter(move |(instance, _)| {
            instance.is_instance_of(&edge.first) && (!edge.same_node || instance.node == node)
        })
    }

    /// Returns the active dependents that no running instance other than `predecessor` serves.
    fn stranded_dependents(&self, edge: &OrderEdge, predecessor: &Instance) -> Vec<Instance> {
        let is_served = |node| {
            self.predecessors(edge, node).any(|(other, state)| other != predecessor && state.phase == InstancePhase::Up)
        };
        let dependents =
            self.states.iter().filter(|(dependent, state)| dependent.is_instance_of(&edge.then) && state.is_active());
        let affected = dependents.filter(|(dependent, _)| !edge.same_node || dependent.node == predecessor.node);
        affected.filter(|(dependent, _)| !is_served(dependent.node)).map(|(dependent, _)| dependent.clone()).collect()
    }

    fn is_up(&self, name: &str, role: Role, node: usize) -> bool {
        self.states
            .get(&Instance { name: name.to_owned(), role, node })
            .is_some_and(|state| state.phase == InstancePhase::Up)
    }

    /// Returns the nodes on which the primitive is running in the role.
    pub fn nodes_running(&self, name: &str, role: Role) -> Vec<usize> {
        (0..self.design.nodes).filter(|node| self.is_up(name, role, *node)).collect()
    }

    fn add_violation(&mut self, kind: ViolationKind, text: String) {
        self.violations.push(Violation::new(self.now, kind, text));
    }

    /// Returns the violations that the actions of the episode have caused, and prepares for the next episode.
    pub fn end_episode(&mut self) -> Vec<Violation> {
        let mut violations = std::mem::take(&mut self.violations);
        violations.extend(self.needless_stops());

        self.activity = EpisodeActivity::default();
        self.activity.missing_members = self.missing_members();
        self.activity.follows_outage = self.outage.is_some();
        if self.outage.is_none() {
            self.isolated_nodes.clear();
        }
        self.forget_reported_edges();
        self.former_edges.retain(|edge| self.states.keys().any(|instance| instance.is_instance_of(&edge.first)));
        (self.previous_design, self.binding_edges) = (self.design.clone(), self.edges.clone());
        violations
    }
}
