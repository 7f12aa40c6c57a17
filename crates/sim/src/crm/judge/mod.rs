//! Judges the journal against the design.
//!
//! `actions` checks each agent action as it begins, `causes` checks the stops of a finished episode, and `rest` and
//! `status` check the state in which the cluster comes to rest.

mod actions;
mod causes;
mod edges;
mod rest;
mod sequences;
mod status;

use super::design::{Design, OrderKind, Role};
use super::event::{Event, Outage};
use super::journal::{Action, Ending, Entry, Fact, Instance};
use super::service::Params;
use crate::layout::{ms, name as node_name};
use causes::Activity;
use edges::{Edge, Vertex};
use hearth_types::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// The time after which the other nodes know that a node has lost power: the deadtime, an election and the fencing.
const NODE_LOSS_KNOWN_AFTER: Duration = ms(2500);

/// The rule that was broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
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
    /// Actions did not cease.
    Restless,
    /// A resource that could run or be promoted is not.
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
    /// The daemon panicked, or a checker of the cluster protocol objected.
    Protocol,
}

/// A circumstance by which a known gap is recognised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Circumstance {
    /// The node cannot run the whole of a cloned group.
    PartialClonedGroup,
    /// `promoted-max` was lowered or several promoted instances were adopted, and one that stays promoted was demoted in between.
    RenumberedPromotion,
}

/// A broken rule.
#[derive(Clone, Debug, PartialEq)]
pub struct Violation {
    /// When it was broken.
    pub at: Timestamp,
    /// The rule.
    pub kind: Kind,
    pub(super) circumstance: Option<Circumstance>,
    /// What happened.
    pub text: String,
}

impl Violation {
    pub(super) fn new(at: Timestamp, kind: Kind, text: String) -> Violation {
        Violation { at, kind, circumstance: None, text }
    }

    fn in_circumstance(self, circumstance: Circumstance, applies: bool) -> Violation {
        Violation { circumstance: applies.then_some(circumstance), ..self }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}: {}", self.at, self.kind, self.text)
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Phase {
    Starting,
    Up,
    Stopping,
    /// An action was cancelled or its daemon died, so the daemon cannot know whether the instance is running.
    Uncertain,
    /// It is not running, but was not stopped. The time is when the daemon found that out.
    Lost(Option<Timestamp>),
}

/// What is known about an instance that is not cleanly stopped.
#[derive(Clone, Debug)]
struct State {
    phase: Phase,
    /// When its last start or stop began.
    since: Timestamp,
    params: Option<Params>,
    /// The mandatory edges whose predecessor went down under it.
    broken_edges: Vec<Edge>,
    /// An operator has asked for its restart.
    must_restart: bool,
}

impl State {
    fn is_active(&self) -> bool {
        !matches!(self.phase, Phase::Lost(_))
    }
}

/// Follows a run.
pub struct Judge {
    design: Design,
    /// The edges of `design`.
    edges: Vec<Edge>,
    /// The edges that actions must respect. During an edit, the daemon may use either version of a changed edge.
    binding: Vec<Edge>,
    /// The design at the beginning of the episode.
    previous: Design,
    now: Timestamp,
    states: BTreeMap<Instance, State>,
    /// The action that is running, by primitive and node.
    busy: BTreeMap<(String, usize), &'static str>,
    unstartable: BTreeSet<(String, usize)>,
    /// The primitives that were on the node with the attribute `maintenance` when that was set.
    held_by_node: BTreeSet<String>,
    /// Nodes that have no power or were told to stop.
    down: BTreeSet<usize>,
    /// Nodes that may lose their lease.
    isolated: BTreeSet<usize>,
    outage: Option<Outage>,
    activity: Activity,
    violations: Vec<Violation>,
}

impl Judge {
    /// Returns a judge for a cluster in which nothing is running.
    pub fn new(design: Design) -> Judge {
        Judge {
            edges: design.edges(),
            binding: design.edges(),
            previous: design.clone(),
            design,
            now: Timestamp::ZERO,
            states: BTreeMap::new(),
            busy: BTreeMap::new(),
            unstartable: BTreeSet::new(),
            held_by_node: BTreeSet::new(),
            down: BTreeSet::new(),
            isolated: BTreeSet::new(),
            outage: None,
            activity: Activity::default(),
            violations: Vec::new(),
        }
    }

    /// Takes note of an event that is about to happen.
    pub fn announce(&mut self, now: Timestamp, event: &Event) {
        self.now = now;
        self.activity.announce(now, event);
        let nodes = 0..self.design.nodes;
        match event {
            Event::Stop(node) => _ = self.down.insert(*node),
            Event::Repair => self.unstartable.clear(),
            // The restart of a daemon clears the failures on its node, so their resources are tried there again.
            Event::RestartDaemon(node) if self.unstartable.iter().any(|(_, at)| at == node) => {
                self.activity.announce(now, &Event::Repair);
            }
            Event::Restart(name) => {
                let instances = self.states.iter_mut().filter(|(it, _)| it.name == *name && it.role == Role::Started);
                instances.for_each(|(_, state)| state.must_restart = true);
            }
            Event::Return => self.outage = None,
            Event::Outage(outage) => {
                self.outage = Some(*outage);
                match outage {
                    Outage::PowerFailure => {}
                    Outage::Shutdown(..) | Outage::StopAll(_) => self.down.extend(nodes),
                    // Either node of a pair can win the race to fence the other.
                    Outage::Partition(_) if nodes.len() == 2 => self.isolated.extend(nodes),
                    Outage::Partition(node) | Outage::LostMajority(node) => _ = self.isolated.insert(*node),
                }
            }
            _ => {}
        }
    }

    /// Takes note that the primitive's start fails on the node.
    pub fn mark_unstartable(&mut self, name: &str, node: usize) {
        self.unstartable.insert((name.to_owned(), node));
    }

    /// Switches to an edited design. A removed resource keeps its edges until it has stopped.
    pub fn reconfigure(&mut self, design: Design) {
        let edges = design.edges();
        let is_new = |vertex: &Vertex| self.design.primitive(&vertex.0).is_none();
        let is_removed = |vertex: &Vertex| design.primitive(&vertex.0).is_none();
        self.binding.retain(|edge| edges.contains(edge) || is_removed(&edge.then));
        self.binding.extend(edges.iter().filter(|edge| is_new(&edge.then)).cloned());
        if design.node_in_maintenance != self.design.node_in_maintenance {
            let held = self.states.keys().filter(|it| Some(it.node) == design.node_in_maintenance);
            self.held_by_node = held.map(|it| it.name.clone()).collect();
        }
        // An instance that has died while it was unmanaged is recovered now.
        let is_resumed =
            |it: &Instance| design.is_managed(&it.name, it.node) && !self.design.is_managed(&it.name, it.node);
        let dead = self.states.iter().filter(|(it, state)| !state.is_active() && is_resumed(it));
        self.activity.failed.extend(dead.map(|(it, _)| it.clone()));
        (self.design, self.edges) = (design, edges);
    }

    /// Returns true if an action is running on the service.
    pub fn is_busy(&self, name: &str, node: usize) -> bool {
        self.busy.contains_key(&(name.to_owned(), node))
    }

    /// Reads the next journal entry.
    pub fn read(&mut self, entry: &Entry) {
        self.now = entry.at;
        match &entry.fact {
            Fact::Began(instance, action) => self.begin(instance, *action),
            Fact::Ended(instance, action, ending) => self.end(instance, *action, *ending),
            Fact::Monitored(instance) => self.check_monitor(instance),
            Fact::FoundStopped(instance) => {
                let lost =
                    self.states.iter_mut().filter(|(it, _)| it.name == instance.name && it.node == instance.node);
                for (_, state) in lost.filter(|(_, state)| state.phase == Phase::Lost(None)) {
                    state.phase = Phase::Lost(Some(entry.at));
                }
            }
            Fact::Crashed(instance) => {
                [Role::Promoted, Role::Started].into_iter().for_each(|role| self.lose(&instance.in_role(role), None));
            }
            Fact::PowerLost(node) => {
                self.down.insert(*node);
                self.busy.retain(|(_, other), _| other != node);
                let instances: Vec<Instance> = self.states.keys().filter(|it| it.node == *node).cloned().collect();
                instances.iter().for_each(|it| self.lose(it, Some(entry.at + NODE_LOSS_KNOWN_AFTER)));
            }
            Fact::DaemonKilled(node) => {
                self.busy.retain(|(_, other), _| other != node);
                for (_, state) in self.states.iter_mut().filter(|(it, _)| it.node == *node) {
                    if matches!(state.phase, Phase::Starting | Phase::Stopping) {
                        state.phase = Phase::Uncertain;
                    }
                }
            }
            Fact::DaemonStarted(node) => {
                if self.down.remove(node) {
                    self.states.retain(|instance, state| instance.node != *node || state.is_active());
                }
            }
            Fact::Fenced(node) => {
                if !self.down.contains(node) && !self.isolated.contains(node) && !self.activity.follows_outage {
                    self.object(Kind::NeedlessStop, format!("{} is fenced without a cause", node_name(*node)));
                }
            }
        }
    }

    fn begin(&mut self, instance: &Instance, action: Action) {
        self.check_action(instance, action);
        self.busy.insert((instance.name.clone(), instance.node), action.word(instance.role));
        match action {
            Action::Start => {
                self.record_start(instance);
                let broken_edges = self.edges_without_predecessor(instance);
                let state =
                    State { phase: Phase::Starting, since: self.now, params: None, broken_edges, must_restart: false };
                self.states.insert(instance.clone(), state);
            }
            Action::Stop => {
                self.record_stop(instance);
                if let Some(state) = self.states.get_mut(instance).filter(|state| state.is_active()) {
                    (state.phase, state.since) = (Phase::Stopping, self.now);
                    self.break_edges(instance);
                }
            }
            Action::Reload => {}
        }
    }

    fn end(&mut self, instance: &Instance, action: Action, ending: Ending) {
        let is_own = self.busy.remove(&(instance.name.clone(), instance.node)).is_some();
        match (action, ending, self.states.get_mut(instance)) {
            (Action::Stop, Ending::Succeeded(_), _) if is_own => {
                self.states.remove(instance);
                self.states.remove(&instance.in_role(Role::Promoted));
            }
            (Action::Stop, Ending::Succeeded(_), _) => self.lose(instance, None),
            (Action::Start, Ending::Succeeded(params), Some(state)) => {
                state.params = Some(params);
                state.phase = Phase::Up;
                self.activity.completed.push((self.now, instance.clone()));
                if !is_own {
                    self.activity.failed.insert(instance.clone());
                }
            }
            (Action::Reload, Ending::Succeeded(params), _) => {
                let state = self.states.get_mut(&instance.in_role(Role::Started));
                state.into_iter().for_each(|state| state.params = Some(params));
            }
            (Action::Start, Ending::Failed, _) => self.lose(instance, Some(self.now)),
            (Action::Start | Action::Stop, _, Some(state)) if state.is_active() => state.phase = Phase::Uncertain,
            _ => {}
        }
    }

    /// Marks an instance as dead. `known_at` is when the daemons know that, if it does not take a monitor.
    fn lose(&mut self, instance: &Instance, known_at: Option<Timestamp>) {
        let Some(state) = self.states.get_mut(instance) else { return };
        let was_active = state.is_active();
        if was_active || state.phase == Phase::Lost(None) {
            state.phase = Phase::Lost(known_at);
        }
        if was_active {
            self.activity.failed.insert(instance.clone());
            self.break_edges(instance);
        }
    }

    /// Marks the dependents that have just lost their last predecessor. They must be stopped.
    fn break_edges(&mut self, predecessor: &Instance) {
        let mandatory = |edge: &&Edge| edge.kind == OrderKind::Mandatory && predecessor.is(&edge.first);
        for edge in self.binding.iter().filter(mandatory) {
            for dependent in self.stranded_dependents(edge, predecessor) {
                self.states.entry(dependent).and_modify(|state| state.broken_edges.push(edge.clone()));
            }
        }
    }

    /// Returns the instances of a vertex that can serve a dependent on `node`.
    fn predecessors<'a>(&'a self, edge: &'a Edge, node: usize) -> impl Iterator<Item = (&'a Instance, &'a State)> {
        self.states.iter().filter(move |(it, _)| it.is(&edge.first) && (!edge.same_node || it.node == node))
    }

    /// Returns the active dependents that no running instance other than `predecessor` serves.
    fn stranded_dependents(&self, edge: &Edge, predecessor: &Instance) -> Vec<Instance> {
        let is_served =
            |node| self.predecessors(edge, node).any(|(it, state)| it != predecessor && state.phase == Phase::Up);
        let dependents = self.states.iter().filter(|(it, state)| it.is(&edge.then) && state.is_active());
        let affected = dependents.filter(|(it, _)| !edge.same_node || it.node == predecessor.node);
        affected.filter(|(it, _)| !is_served(it.node)).map(|(it, _)| it.clone()).collect()
    }

    fn is_up(&self, name: &str, role: Role, node: usize) -> bool {
        self.states.get(&Instance { name: name.to_owned(), role, node }).is_some_and(|state| state.phase == Phase::Up)
    }

    /// Returns the nodes on which the primitive is running in the role.
    pub fn nodes_running(&self, name: &str, role: Role) -> Vec<usize> {
        (0..self.design.nodes).filter(|node| self.is_up(name, role, *node)).collect()
    }

    fn object(&mut self, kind: Kind, text: String) {
        self.violations.push(Violation::new(self.now, kind, text));
    }

    /// Returns the violations by the actions of the episode, and prepares for the next one.
    pub fn end_episode(&mut self) -> Vec<Violation> {
        let mut violations = std::mem::take(&mut self.violations);
        violations.extend(self.needless_stops());
        self.activity = Activity::default();
        self.activity.follows_outage = self.outage.is_some();
        if self.outage.is_none() {
            self.isolated.clear();
        }
        self.forget_reported_edges();
        (self.previous, self.binding) = (self.design.clone(), self.edges.clone());
        violations
    }
}
