//! A dry run of a new cluster, for `hearth simulate`: a first start, then lost nodes and failed monitors.

use super::cluster::VirtualCluster;
use super::{DryRunEvent, InitialState};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;
use hearth_cib::Entry;
use hearth_config::{failure_policy, fits_cluster_state, placeholder_groups};
use hearth_crm::assumed_attributes;
use hearth_model::{Model, PlacementUnit, Role, Rules};
use hearth_scheduler::score::UnitExplanation;
use hearth_scheduler::{explain_scores, unit_placements};
use hearth_types::{GroupSpec, NodeName, OnFail, OpAction, ResourceModel, ResourceSpec};

/// The promotion score that every agent is assumed to report.
const PROMOTION_SCORE: i32 = 10;

/// The instances of each primitive, by node.
pub type SimulatedPlacement = BTreeMap<String, BTreeMap<String, Instance>>;

/// A primitive on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Instance {
    /// The role that the primitive has on the node.
    pub role: Role,
    /// True if the primitive has failed and is left as it is (`on-fail=block`).
    pub is_blocked: bool,
}

/// Writes the instance as Pacemaker's status does, such as `Promoted (blocked)`.
impl fmt::Display for Instance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = match self.role {
            Role::Started => "Started",
            Role::Unpromoted => "Unpromoted",
            Role::Promoted => "Promoted",
        };
        write!(f, "{role}{}", if self.is_blocked { " (blocked)" } else { "" })
    }
}

/// One action of an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentStep {
    /// The action, such as `start` or `promote`.
    pub action: String,
    /// The name of the primitive.
    pub resource: String,
    /// The node on which the action runs.
    pub node: String,
}

impl fmt::Display for AgentStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.action, self.resource, self.node)
    }
}

/// A name that the simulated cluster does not have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnknownName {
    /// An unknown node.
    Node(String),
    /// An unknown primitive.
    Resource(String),
}

/// A new cluster whose agents succeed, report promotion scores, and set the attributes that rules test.
pub struct Simulation {
    cluster: VirtualCluster<'static>,
    /// The names of the nodes in order, in the upper or lower case that the file uses.
    node_spellings: Vec<String>,
    /// The attributes that agents have yet to set.
    attributes: BTreeMap<String, String>,
    /// False if the configuration is too large for the cluster state. It is then placed once, and nothing is run.
    is_executable: bool,
}

impl Simulation {
    /// Returns a cluster of these nodes in which nothing is running yet. `groups` are the resources as hearthd reads them, or
    /// `None` if it refuses the file.
    pub fn new(model: &Model, nodes: &[String], groups: Option<Vec<GroupSpec>>) -> Simulation {
        let names: Vec<NodeName> = nodes.iter().map(|name| NodeName::new(name)).collect();
        let rules = Rules::new(model.clone(), 0);
        let mut groups = groups.unwrap_or_else(|| placeholder_groups(rules.model(), &names));
        let is_executable = fits_cluster_state(&groups, &names);
        if !is_executable {
            groups.clear();
        }

        let (mut state, policy) = (InitialState::empty(&names), failure_policy(&rules, &groups));
        state.view.model = hearth_model::CompiledModel::new(rules, policy);
        let configure =
            Entry::Configure { model: ResourceModel { groups, ..Default::default() }, digest: 0, nodes: names };
        let is_executable =
            state.cluster_state.apply(state.cluster_state.applied.next(), &configure).is_ok() && is_executable;

        let mut cluster = VirtualCluster::new(&state, &|_, _| false);
        cluster.default_score = None;
        // The agents of a globally unique clone name their scores by instance number, so nothing is assumed for them.
        let scored = model.primitives().filter(|(unit, _)| unit.meta(&model.defaults).unique != Some(true));
        cluster.promotion_scores = scored.map(|(_, member)| (member.id.text.clone(), PROMOTION_SCORE)).collect();
        Simulation { cluster, node_spellings: nodes.to_vec(), attributes: assumed_attributes(model), is_executable }
    }

    /// Returns a new simulated cluster of these nodes that has completed its first start.
    pub fn start(model: &Model, nodes: &[String], groups: Option<Vec<GroupSpec>>) -> Simulation {
        let mut simulation = Simulation::new(model, nodes, groups);
        simulation.settle();
        simulation
    }

    /// Runs until nothing is left to do.
    pub fn settle(&mut self) {
        (self.cluster.trace.calls, self.cluster.trace.is_settled) = (Vec::new(), true);
        self.wait();

        let attributes = core::mem::take(&mut self.attributes);
        if attributes.is_empty() {
            return;
        }

        let rules = self.cluster.view.model.rules.clone();
        for name in self.cluster.cluster_state.node_order.clone() {
            let definitions = rules.model().nodes.iter().filter(|node| NodeName::new(&node.name.text) == name);
            let is_configured = |attribute: &String| {
                definitions.clone().flat_map(|node| &node.attributes).any(|(key, _)| key == attribute)
            };
            self.cluster.set_attributes(&name, attributes.clone().into_iter().filter(|(key, _)| !is_configured(key)));
        }
        self.wait();
    }

    fn wait(&mut self) {
        // Only a new configuration can be refused.
        let _ = self.cluster.handle(0, DryRunEvent::Wait(Duration::ZERO));
    }

    /// Turns a node off. The cluster does not react until [`Simulation::settle`] is called.
    ///
    /// # Errors
    /// There is no such node.
    pub fn lose_node(&mut self, node: &str) -> Result<(), UnknownName> {
        self.node(node).map(|node| self.cluster.lose_node(&node))
    }

    /// Starts a node that was lost.
    ///
    /// # Errors
    /// There is no such node.
    pub fn join_node(&mut self, node: &str) -> Result<(), UnknownName> {
        self.node(node).map(|node| self.cluster.join_node(&node))
    }

    /// Sets the promotion scores of a primitive, by node, in place of the assumed one.
    ///
    /// # Errors
    /// There is no such node.
    pub fn set_promotion_scores(&mut self, resource: &str, scores: &[(&str, &str)]) -> Result<(), UnknownName> {
        self.cluster.promotion_scores.remove(resource);
        for (node, score) in scores {
            let node = self.node(node)?;
            self.cluster.set_attributes(&node, [(format!("master-{resource}"), score.to_string())].into_iter());
        }
        Ok(())
    }

    /// Makes the monitor of a primitive exit with `code` on the first node by name where it is running, and settles.
    /// Returns that node, or `None` if the primitive is not running.
    ///
    /// # Errors
    /// There is no such primitive.
    pub fn fail_monitor(&mut self, resource: &str, code: i32) -> Result<Option<String>, UnknownName> {
        let nodes = self.placement().remove(resource).ok_or_else(|| UnknownName::Resource(resource.into()))?;
        let Some(spelling) = nodes.into_keys().next() else { return Ok(None) };

        let (node, model) = (self.node(&spelling)?, self.cluster.cluster_state.model.clone());
        let specs = model.resources().map(|(_, spec)| spec).filter(|spec| spec.primitive() == resource);
        let running: Vec<&ResourceSpec> = specs.filter(|spec| self.cluster.is_running(spec, &node)).collect();
        // The monitor of the promoted role replaces that of its instance.
        if let Some(spec) = running.into_iter().max_by_key(|spec| spec.is_promoted_role()) {
            self.cluster.fail_monitor(spec, &node, code);
        }
        self.settle();
        Ok(Some(spelling))
    }

    fn node(&self, name: &str) -> Result<NodeName, UnknownName> {
        Some(NodeName::new(name))
            .filter(|node| self.cluster.cluster_state.nodes.contains_key(node))
            .ok_or_else(|| UnknownName::Node(name.into()))
    }

    fn node_spelling(&self, node: &NodeName) -> String {
        let spelling = self.node_spellings.iter().find(|spelling| spelling.eq_ignore_ascii_case(node.as_str()));
        spelling.cloned().unwrap_or_else(|| node.to_string())
    }

    /// Returns false if the configuration is too large to be run, so that there are no steps and no promotions.
    pub fn is_executable(&self) -> bool {
        self.is_executable
    }

    /// Returns false if the cluster kept performing actions after the last event, so that the simulation was cut off.
    pub fn is_settled(&self) -> bool {
        self.cluster.trace.is_settled
    }

    /// Returns the actions that followed the last event, in the order in which they began.
    pub fn steps(&self) -> Vec<AgentStep> {
        let step = |call: &super::AgentCall| AgentStep {
            action: call.action(),
            resource: call.resource().into(),
            node: self.node_spelling(&call.node),
        };
        self.cluster.trace.actions().map(step).collect()
    }

    /// Returns the node scores of each top-level resource of the model, with their sources.
    pub fn scores(&self) -> Vec<UnitExplanation> {
        let mut explanations = explain_scores(&self.cluster.cluster_state, &self.cluster.view);
        for (node, ..) in explanations.iter_mut().flat_map(|explanation| &mut explanation.nodes) {
            *node = self.node_spelling(&NodeName::new(node));
        }
        explanations
    }

    /// Returns where everything is running. A fence device is listed on the node for which it is counted.
    pub fn placement(&self) -> SimulatedPlacement {
        let VirtualCluster { cluster_state: state, view, .. } = &self.cluster;
        let model = view.model.rules.scored_model();
        let mut placement: SimulatedPlacement = BTreeMap::new();
        let mut roles = BTreeMap::new();

        for (unit, planned_placement) in model.units.iter().zip(unit_placements(state, view)) {
            let is_promotable = unit.clone.is_some() && unit.meta(&model.defaults).promotable == Some(true);
            let role = if is_promotable { Role::Unpromoted } else { Role::Started };
            for (position, member) in unit.members.iter().enumerate() {
                let planned = planned_placement
                    .nodes
                    .iter()
                    .zip(&planned_placement.members)
                    .filter(|(_, count)| position < **count);
                let instance = |(index, _): (&usize, _)| {
                    (self.node_spelling(&state.node_order[*index]), Instance { role, is_blocked: false })
                };
                placement.insert(
                    member.id.text.clone(),
                    planned.filter(|_| !self.is_executed(unit)).map(instance).collect(),
                );
                roles.insert(member.id.text.as_str(), role);
            }
        }

        for (id, node) in state.may_be_active.keys() {
            let Some(spec) = state.spec(id) else { continue };
            let policy =
                (state.failure_count(id, node, OpAction::Monitor) > 0).then(|| view.model.failure_policy.on_fail(id));
            let is_listed =
                self.cluster.is_running(spec, node) || matches!(policy, Some(OnFail::Block | OnFail::Ignore));
            let entry = placement.get_mut(spec.primitive()).zip(roles.get(spec.primitive()));
            let Some((nodes, role)) = entry.filter(|_| is_listed) else { continue };

            let instance = nodes.entry(self.node_spelling(node)).or_insert(Instance { role: *role, is_blocked: false });
            instance.is_blocked |= policy == Some(OnFail::Block);
            if spec.is_promoted_role() {
                instance.role = Role::Promoted;
            }
        }
        placement
    }

    /// Returns true if the executors run a top-level resource. Otherwise the planner only places it.
    fn is_executed(&self, unit: &PlacementUnit) -> bool {
        self.is_executable && !unit.is_fence_device()
    }
}
