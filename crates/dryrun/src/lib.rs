//! Predicts what the daemons will do, by running their own code against scripted agents.
//!
//! [`Simulation`] does this for a new cluster, and [`dry_run`] from any state.
//!
//! A dry run connects [`Record::apply`], the planner and one executor per node. It has no rules of its own about what starts or
//! stops. It assumes that every operation succeeds and takes the same time, and that a running resource was
//! started with the definition in the cluster state. It leaves out clone notifications, and fencing always succeeds at once.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod agents;
mod cluster;
mod simulation;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_cib::{Entry, Record, Rejection};
use hearth_config::Config;
use hearth_model::{CompiledModel, Rules};
use hearth_scheduler::Alive;
use hearth_types::{
    EpochName, FailurePolicy, Incarnation, NEWEST_WIRE_VERSION, NodeIdentity, NodeName, OpAction, OpRequest,
    ResourceId, ResourceSpec,
};
use serde::Deserialize;

pub use agents::NOT_RUNNING;
pub use simulation::{Instance, Placement, Simulation, Step, Unknown};

/// The state from which a dry run begins. A daemon sends it as JSON in reply to the control request `state`.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "StateReply")]
pub struct State {
    /// The cluster state.
    pub record: Record,
    /// The live nodes, and the model in force.
    pub alive: Alive,
}

/// The JSON form of [`State`], in which `alive` has no model.
#[derive(Deserialize)]
struct StateReply {
    record: Record,
    alive: Alive,
    rules: Rules,
    failing: FailurePolicy,
}

impl From<StateReply> for State {
    fn from(StateReply { record, alive, rules, failing }: StateReply) -> State {
        State { record, alive: Alive { model: CompiledModel::new(rules, failing), ..alive } }
    }
}

impl State {
    /// Returns a new cluster in which these nodes are online and no resource is configured.
    pub fn empty(nodes: &[NodeName]) -> State {
        let founder = nodes.first().cloned().unwrap_or_else(|| NodeName::new("nobody"));
        let mut record = Record::found(EpochName { number: 1, founder, nonce: 0 }, Vec::new());
        record.wire_version = NEWEST_WIRE_VERSION;
        let configure = Entry::Configure { model: Default::default(), digest: 0, nodes: nodes.to_vec() };
        let admit = |(node, number): (&NodeName, u64)| Entry::Admit {
            node: node.clone(),
            identity: NodeIdentity(number),
            incarnation: Incarnation::default(),
        };
        let entries = [configure].into_iter().chain(nodes.iter().zip(1..).map(admit));
        for entry in entries {
            // Only the second admission of a repeated name is refused.
            let _ = record.apply(record.applied.next(), &entry);
        }
        let alive = Alive { alive: nodes.iter().cloned().collect(), ..Alive::default() };
        State { record, alive }
    }
}

/// Something that happens to the cluster. The cluster settles after each event.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// All nodes load this configuration.
    Configure(&'a Config),
    /// Time passes, and recurring monitors run.
    Wait(Duration),
    /// A resource dies on a node, which the next monitor will find. The name is the primitive's.
    Crash(&'a str, &'a NodeName),
}

/// Returns true if a resource's agent can apply these changed parameters without a restart.
pub type CanReload<'a> = &'a dyn Fn(&ResourceSpec, &[String]) -> bool;

/// One call of an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The time since the beginning of the dry run.
    pub at: Duration,
    /// The index of the last event before the call.
    pub event: usize,
    /// The node that calls the agent.
    pub node: NodeName,
    /// The executor's request, with the agent's parameters, variables and timeout.
    pub request: OpRequest,
}

impl Call {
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
pub struct Trace {
    /// All calls in the order of their beginning, including probes and monitors.
    pub calls: Vec<Call>,
    /// The nodes on which each resource is running at the end. Clone instances and promoted roles have their own ids.
    pub placement: BTreeMap<ResourceId, BTreeSet<NodeName>>,
    /// Promotable primitives that got a score from the script, because the real agent only reports one when it runs.
    pub assumed_scores: BTreeSet<String>,
    /// True if Hearth resumes managing a resource. If its parameters were changed meanwhile, it will be restarted or reloaded,
    /// which the calls do not show: only its own node knows the parameters that it is running with.
    pub resumes_management: bool,
    /// False if the actions did not come to an end, so that the dry run was cut off.
    pub is_settled: bool,
}

impl Trace {
    /// Returns the calls that change a resource: all but probes and monitors.
    pub fn actions(&self) -> impl Iterator<Item = &Call> {
        self.calls.iter().filter(|call| !matches!(call.request.action, OpAction::Probe | OpAction::Monitor))
    }
}

/// Returns what the cluster will do from `state` on, when `events` happen. Actions that are already due in `state` are included.
///
/// # Errors
/// The cluster state refuses a configuration.
pub fn dry_run(state: &State, events: &[Event<'_>], can_reload: CanReload<'_>) -> Result<Trace, Rejection> {
    let mut cluster = cluster::Cluster::new(state, can_reload);
    for (index, event) in events.iter().enumerate() {
        cluster.handle(index, *event)?;
    }
    if events.is_empty() {
        cluster.handle(0, Event::Wait(Duration::ZERO))?;
    }
    Ok(cluster.finish())
}
