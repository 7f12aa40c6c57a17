//! Predicts what the daemons will do, by running their own code against scripted agents.
//!
//! [`Simulation`] does this for a new cluster, and [`dry_run`] from any state.
//!
//! A dry run connects [`ClusterState::apply`], the planner and one executor per node. It has no rules of its own about what starts or
//! stops. It assumes that every operation succeeds and takes the same time, and that a running resource was
//! started with the definition in the cluster state. It leaves out clone notifications, and fencing always succeeds at once.

mod agents;
mod cluster;
mod simulation;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_cib::{ClusterState, Entry, Rejection};
use hearth_config::Config;
use hearth_model::graph::Management;
use hearth_model::{CompiledModel, Rules};
use hearth_scheduler::LiveView;
use hearth_types::{
    FailurePolicy, GroupSpec, Incarnation, NodeIdentity, NodeName, OpAction, OpRequest, ResourceId, ResourceSpec,
};
use serde::Deserialize;

pub use agents::OCF_NOT_RUNNING;
pub use simulation::{AgentStep, Instance, SimulatedPlacement, Simulation, UnknownName};

/// The state from which a dry run begins. A daemon sends it as JSON in reply to the control request `state`.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "StateReply")]
pub struct InitialState {
    /// The cluster state from which the dry run begins.
    #[serde(rename = "record")]
    pub cluster_state: ClusterState,
    /// The live nodes, and the model in force.
    #[serde(rename = "alive")]
    pub view: LiveView,
}

/// The JSON form of [`InitialState`], in which `alive` has no model.
#[derive(Deserialize)]
struct StateReply {
    #[serde(rename = "record")]
    cluster_state: ClusterState,
    alive: LiveView,
    rules: Rules,
    #[serde(rename = "failing")]
    failure_policy: FailurePolicy,
}

impl From<StateReply> for InitialState {
    fn from(StateReply { cluster_state, alive, rules, failure_policy }: StateReply) -> InitialState {
        InitialState { cluster_state, view: LiveView { model: CompiledModel::new(rules, failure_policy), ..alive } }
    }
}

impl InitialState {
    /// Returns a new cluster in which these nodes are online and no resource is configured.
    pub fn empty(nodes: &[NodeName]) -> InitialState {
        let mut state = crate::preview::new_cluster_state(nodes, Vec::new(), Default::default());
        let admit = |(node, number): (&NodeName, u64)| Entry::Admit {
            node: node.clone(),
            identity: NodeIdentity(number),
            incarnation: Incarnation::default(),
        };
        for entry in nodes.iter().zip(1..).map(admit) {
            // Only the second admission of a repeated name is refused.
            let _ = state.apply(state.applied.next(), &entry);
        }

        let view = LiveView { alive: nodes.iter().cloned().collect(), ..LiveView::default() };
        InitialState { cluster_state: state, view }
    }
}

/// An event that happens to the cluster. The cluster settles after each event.
#[derive(Clone, Copy, Debug)]
pub enum DryRunEvent<'a> {
    /// All nodes load this configuration.
    Configure(&'a Config),
    /// Time passes, and recurring monitors run.
    Wait(Duration),
    /// A resource dies on a node, which the next monitor will detect. The name is that of the primitive.
    Crash(&'a str, &'a NodeName),
}

/// Returns true if a resource's agent can apply these changed parameters without a restart.
pub type CanReload<'a> = &'a dyn Fn(&ResourceSpec, &[String]) -> bool;

/// One call of an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentCall {
    /// The time since the beginning of the dry run.
    pub time: Duration,
    /// The index of the last event before the call.
    pub event: usize,
    /// The node that calls the agent.
    pub node: NodeName,
    /// The executor's request, with the agent's parameters, variables and timeout.
    pub request: OpRequest,
}

impl AgentCall {
    /// Returns the resource's name as it is configured, without the suffix of a clone instance or promoted role.
    pub fn resource(&self) -> &str {
        self.request.resource.primitive()
    }

    /// Returns the name of the action, such as `start`, `promote` or `reload`.
    pub fn action(&self) -> String {
        match self.request.action {
            OpAction::Start if self.request.resource.is_promoted_role() => "promote".into(),
            OpAction::Stop if self.request.resource.is_promoted_role() => "demote".into(),
            action => alloc::format!("{action}"),
        }
    }
}

/// The result of a dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DryRunTrace {
    /// All calls in the order of their beginning, including probes and monitors.
    pub calls: Vec<AgentCall>,
    /// The nodes on which each resource is running at the end. Clone instances and promoted roles have their own ids.
    pub placement: BTreeMap<ResourceId, BTreeSet<NodeName>>,
    /// The promotable primitives whose score was assumed, because the real agent only reports one when it runs.
    pub assumed_scores: BTreeSet<String>,
    /// True if Hearth resumes managing a resource. If the resource's parameters were changed while it was unmanaged, it
    /// will be restarted or reloaded. The calls do not show that, because only the resource's node knows which
    /// parameters it is running with.
    pub resumes_management: bool,
    /// False if the dry run was cut off because the cluster kept performing actions.
    pub is_settled: bool,
}

impl DryRunTrace {
    /// Returns the calls that change a resource: all but probes and monitors.
    pub fn actions(&self) -> impl Iterator<Item = &AgentCall> {
        self.calls.iter().filter(|call| !matches!(call.request.action, OpAction::Probe | OpAction::Monitor))
    }
}

/// Predicts what the cluster will do from `state` on when `events` happen. Actions that are already due in `state` are
/// included.
///
/// # Errors
/// The cluster state refuses a configuration.
pub fn dry_run(
    state: &InitialState,
    events: &[DryRunEvent<'_>],
    can_reload: CanReload<'_>,
) -> Result<DryRunTrace, Rejection> {
    let mut cluster = cluster::VirtualCluster::new(state, can_reload);
    for (index, event) in events.iter().enumerate() {
        cluster.handle(index, *event)?;
    }
    if events.is_empty() {
        cluster.handle(0, DryRunEvent::Wait(Duration::ZERO))?;
    }
    Ok(cluster.into_trace())
}

/// Predicts where the groups will be once Hearth manages a cluster in which they are running on `owners`.
///
/// `owners` and the result have an entry for each group, in the order of the configuration. `attributes` are the node
/// attributes, each with its node and name. A check without an attribute passes, and agents set no further scores.
///
/// # Errors
/// The cluster state refuses the configuration.
pub fn predict_owners(
    config: &Config,
    owners: &[Option<NodeName>],
    attributes: &[(NodeName, String, String)],
) -> Result<Vec<Option<NodeName>>, Rejection> {
    let mut cluster = cluster::VirtualCluster::new(&InitialState::empty(&config.cluster.nodes), &|_, _| false);
    cluster.default_score = None;
    cluster.start_on(config, owners)?;
    for (node, name, value) in attributes {
        cluster.set_attributes(node, [(name.clone(), value.clone())].into_iter());
    }
    cluster.handle(0, DryRunEvent::Wait(Duration::ZERO))?;

    let graph = &config.model.graph;
    let predict = |(group, owner): (&GroupSpec, &Option<NodeName>)| {
        // The dry run could not start an unmanaged group, but Hearth will leave it where it is.
        let is_unmanaged = group.resources.iter().any(|spec| graph.management(spec) != Management::Managed)
            || owner.as_ref().is_some_and(|node| graph.is_node_in_maintenance(node, None));
        let assigned = cluster.cluster_state.assignments.get(&group.id).map(|assignment| &assignment.node);
        if is_unmanaged { owner.clone() } else { assigned.cloned() }
    };
    Ok(config.resources.groups.iter().zip(owners).map(predict).collect())
}
