//! The action graph: the pending starts and stops, and the order between them.
//!
//! The graph is a pure function of the [`Definitions`] and of each [`Instance`], which is a resource on one node. Nothing else
//! decides which resources stop with a predecessor, which action waits for which, or which actions cannot happen. The
//! planner and the executors describe the instances as they know them, and then ask whether an action has a [`Blocker`].
//!
//! There is no transition to abort. A stop is pending for as long as its cause lasts, and a restarted daemon derives the
//! same graph. The function is evaluated for each connected component, and only if one of its instances has changed.
//!
//! Invariants:
//! * No actions wait for each other in a cycle (`cycles`).
//! * An action waits for an action that cannot happen only if a mandatory order, or an order between two stops, requires
//!   that.
//! * An executor waits only for actions that the planner has released or that follow from a restart. The planner sees all
//!   of those, so the two cannot wait for each other.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod cycles;
mod delays;
mod disjoint_sets;
mod instance;
mod interruption;
mod postponement;
mod requirements;
mod solver;
mod topology;
mod verdict;

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use hearth_model::graph::Action;
use hearth_types::{NodeName, ResourceId};

pub use disjoint_sets::DisjointSets;
pub use instance::{Control, Instance, Phase, Presence, StopCause};
pub use topology::{Definitions, RemovedResource, Replacement};
use topology::{Need, Topology};
pub use verdict::{Blocker, BlockerKind, PendingAction, Verdict};

/// The pending actions of all instances, as the planner or one node sees them.
#[derive(Clone, Debug, Default)]
pub struct ActionGraph {
    topology: Arc<Topology>,
    /// The instances of each resource of the topology.
    instances: Vec<Vec<Instance>>,
    verdicts: Vec<Vec<Verdict>>,
    outdated_components: BTreeSet<usize>,
}

impl ActionGraph {
    /// Creates a graph without instances.
    pub fn new(definitions: &Definitions<'_>) -> ActionGraph {
        let topology = Topology::new(definitions);
        let count = topology.resources.len();
        ActionGraph {
            topology: Arc::new(topology),
            instances: vec![Vec::new(); count],
            verdicts: vec![Vec::new(); count],
            outdated_components: BTreeSet::new(),
        }
    }

    /// Replaces the instances of a resource: one for each node on which it may be active or should run. This takes
    /// effect with the next [`ActionGraph::update`].
    pub fn set_instances(&mut self, id: &ResourceId, instances: Vec<Instance>) {
        if let Some(index) = self.topology.index_of(id).filter(|index| self.instances[*index] != instances) {
            self.instances[index] = instances;
            self.outdated_components.insert(self.topology.resources[index].component);
        }
    }

    /// Evaluates the components whose instances have changed, and returns the resources that have a new verdict.
    pub fn update(&mut self) -> Vec<ResourceId> {
        let mut changed = Vec::new();
        for component in core::mem::take(&mut self.outdated_components) {
            let members = &self.topology.components[component].resources;
            for (index, verdicts) in members.iter().zip(solver::solve(&self.topology, members, &self.instances)) {
                if self.verdicts[*index] != verdicts {
                    self.verdicts[*index] = verdicts;
                    changed.push(self.topology.resources[*index].id.clone());
                }
            }
        }
        changed
    }

    /// Returns the verdict for a resource on a node, or `None` if it has no instance there.
    pub fn verdict(&self, id: &ResourceId, node: &NodeName) -> Option<&Verdict> {
        self.verdicts[self.topology.index_of(id)?].iter().find(|verdict| verdict.node == *node)
    }

    /// Returns the start or stop of a resource on a node, if it is pending.
    pub fn pending(&self, id: &ResourceId, node: &NodeName, action: Action) -> Option<&PendingAction> {
        let verdict = self.verdict(id, node)?;
        if action == Action::Start { verdict.start.as_ref() } else { verdict.stop.as_ref() }
    }

    /// Returns the number of a resource's component. Actions of different components do not affect each other.
    pub fn component_of(&self, id: &ResourceId) -> Option<usize> {
        Some(self.topology.resources[self.topology.index_of(id)?].component)
    }

    /// Returns the resources of a component that have an action on `node` that waits for no other.
    pub fn ready_resources(&self, component: usize, node: &NodeName) -> impl Iterator<Item = &ResourceId> {
        let is_ready = move |verdict: &Verdict| {
            verdict.node == *node && verdict.start.iter().chain(&verdict.stop).any(|action| action.blocker.is_none())
        };
        let resources = self.topology.components[component].resources.iter();
        resources
            .filter(move |index| self.verdicts[**index].iter().any(is_ready))
            .map(|index| &self.topology.resources[*index].id)
    }

    /// Returns true if the actions of a resource may depend on instances on other nodes.
    pub fn spans_nodes(&self, id: &ResourceId) -> bool {
        self.component_of(id).is_some_and(|component| self.topology.components[component].spans_nodes)
    }

    /// Returns the resources for which [`ActionGraph::spans_nodes`] is true.
    pub fn resources_spanning_nodes(&self) -> impl Iterator<Item = &ResourceId> {
        let components = self.topology.components.iter().filter(|component| component.spans_nodes);
        components.flat_map(|component| &component.resources).map(|index| &self.topology.resources[*index].id)
    }

    /// Returns the resources that were given as [`Definitions::removed`].
    pub fn removed_resources(&self) -> Vec<ResourceId> {
        let removed = self.topology.resources.iter().rev().take_while(|resource| resource.group.is_none());
        removed.map(|resource| resource.id.clone()).collect()
    }

    /// Returns the address whose action may follow that of `id` without waiting for its result.
    pub fn next_in_run(&self, id: &ResourceId, action: Action) -> Option<&ResourceId> {
        let resource = &self.topology.resources[self.topology.index_of(id)?];
        let next = &self.topology.resources[if action == Action::Start { resource.next? } else { resource.previous? }];
        resource.is_in_run_with(next).then_some(&next.id)
    }

    /// Returns the addresses whose pending action on `node` follows that of `id`.
    pub fn followers(&self, id: &ResourceId, node: &NodeName) -> impl Iterator<Item = &ResourceId> {
        let follower = move |action| {
            let next = self.next_in_run(id, action)?;
            self.pending(next, node, action)?.follows.is_some().then_some(next)
        };
        [Action::Start, Action::Stop].into_iter().filter_map(follower)
    }

    /// Returns a mandatory predecessor of a resource that is not running on any node.
    pub fn missing_predecessor(&self, id: &ResourceId) -> Option<&ResourceId> {
        let is_up = |index: usize| self.verdicts[index].iter().any(|verdict| verdict.is_up);
        let needs = &self.topology.vertex_of(self.topology.index_of(id)?).needs;
        let need = needs.iter().find(|need| !self.topology.providers(need).any(is_up))?;
        Some(&self.topology.resources[self.topology.providers(need).next()?].id)
    }

    /// Returns true if a dependent on another node is still active, although only the instance on `node` can serve it. A
    /// dependent that Hearth may not or cannot stop does not count.
    pub fn has_unstopped_dependent(&self, id: &ResourceId, node: &NodeName) -> bool {
        let Some(index) = self.topology.index_of(id) else { return false };
        let is_served = |need: &Need| {
            let mut others = self.topology.providers(need).filter(|provider| *provider != index);
            others.any(|provider| self.instances[provider].iter().any(|other| other.phase == Phase::Running))
        };

        self.topology.dependents_of(index).any(|(dependent, _, need)| {
            let must_stop = |instance: &Instance| {
                instance.node != *node && instance.is_active() && instance.control == Control::Managed
            };
            !need.same_node
                && !self.topology.resources[dependent].is_pinned
                && self.instances[dependent].iter().any(must_stop)
                && !is_served(need)
        })
    }
}
